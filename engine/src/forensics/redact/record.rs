//! Decides for each type of record which bytes to copy.

use std::ops::Range;

use prost::Message as _;

use super::{
    message::{ALARM, Field, KEY_VALUE, LEASE, ROLE, USER, add_message_ops},
    survey::Class,
};
use crate::{
    base::raw::Raw,
    formats::pb::{authpb, etcdserverpb::AlarmMember, leasepb, wire::KeyValueRef},
    keyspace::schema::{RecordKey, SETTINGS, auth, bucket, meta, revision},
};

/// What to do with a range of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Op {
    /// Copy them.
    Keep,
    /// Replace them by the filler text.
    Filler,
    /// Replace them by zeros.
    Zero,
    /// Replace a varint by zero, encoded in the same number of bytes.
    ZeroVarint,
    /// Keep or replace a key that a client wrote.
    Key,
    /// Keep or replace the name of a user or role, or a key in a bucket that is not etcd's.
    Name,
    /// Replace the contents of strings in JSON.
    Json,
}

/// The operations for a page. Bytes without an operation are not copied.
#[derive(Debug, Default)]
pub(super) struct Ops {
    intact: Vec<(Op, Range<usize>)>,
    /// Operations for records that cannot be decoded. Those for intact records take precedence.
    broken: Vec<(Op, Range<usize>)>,
    /// Whether new operations are added to `broken`.
    into_broken: bool,
}

impl Ops {
    pub(super) fn push(&mut self, op: Op, range: Range<usize>) {
        if !range.is_empty() {
            if self.into_broken { &mut self.broken } else { &mut self.intact }.push((op, range));
        }
    }

    /// Returns the operations in the order in which to apply them. Those of intact records come
    /// last, and among these the replacements, so that bytes which two intact records claim are
    /// replaced.
    pub(super) fn in_order(&self) -> impl Iterator<Item = &(Op, Range<usize>)> {
        let keeps = |(op, _): &&(Op, Range<usize>)| matches!(op, Op::Keep | Op::Name);
        let replaces = move |op: &&(Op, Range<usize>)| !keeps(op);
        let broken = self.broken.iter().filter(replaces).chain(self.broken.iter().filter(keeps));
        broken.chain(self.intact.iter().filter(keeps)).chain(self.intact.iter().filter(replaces))
    }
}

/// An element of a leaf: its key, its value, and the offset of the key in the page. The value
/// directly follows the key.
#[derive(Clone, Copy)]
pub(super) struct Element<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
    pub(super) key_offset: usize,
}

/// Maximum length in bytes of the name of a bucket, user or role.
const MAX_NAME_BYTES: usize = 256;

/// Adds the operations for a record of a bucket of class `class`.
pub(super) fn add_record_ops(class: Class, element: &Element<'_>, ops: &mut Ops) {
    let Element { key, value, key_offset } = *element;
    let class = if class == Class::Unknown { guess_class(element) } else { class };
    let value_offset = key_offset + key.len();
    let Some(kind) = value_kind(class, key, value) else {
        ops.into_broken = true;
        add_broken_record_ops(class, element, ops);
        ops.into_broken = false;
        return;
    };

    if class == Class::Alarm {
        // In this bucket, the key contains the message.
        add_message_ops(key, key_offset, ALARM, AlarmMember::decode(key).is_ok(), ops);
    } else {
        ops.push(key_op(class, key), key_offset..value_offset);
    }
    match kind {
        ValueKind::Message(schema) => add_message_ops(value, value_offset, schema, true, ops),
        ValueKind::Bytes(op) => ops.push(op, value_offset..value_offset + value.len()),
    }
}

/// How to redact a value: field by field, or with one operation for all of its bytes.
enum ValueKind {
    Message(&'static [(u32, Field)]),
    Bytes(Op),
}

/// Returns the type of the record's value, or `None` if the record is damaged or does not belong to
/// this class.
fn value_kind(class: Class, key: &[u8], value: &[u8]) -> Option<ValueKind> {
    let name = |name: &str| key == name.as_bytes();
    Some(match class {
        Class::Key => {
            RecordKey::parse(key).ok()?;
            KeyValueRef::decode(value).ok()?;
            ValueKind::Message(KEY_VALUE)
        }
        Class::Lease => {
            leasepb::Lease::decode(value).ok()?;
            ValueKind::Message(LEASE)
        }
        Class::Users => {
            authpb::User::decode(value).ok()?;
            ValueKind::Message(USER)
        }
        Class::Roles => {
            authpb::Role::decode(value).ok()?;
            ValueKind::Message(ROLE)
        }
        Class::Alarm => ValueKind::Bytes(Op::Filler),
        Class::Members => ValueKind::Bytes(json_or_filler(value)),
        Class::Removed if value == b"removed" => ValueKind::Bytes(Op::Keep),
        Class::Meta if name(meta::CONSISTENT_INDEX) || name(meta::TERM) => keep_if_len(value, 8),
        Class::Auth if name(auth::REVISION) => keep_if_len(value, 8),
        Class::Auth if name(auth::ENABLED) => keep_if_len(value, 1),
        Class::Meta if name(meta::CONF_STATE) => ValueKind::Bytes(json_or_filler(value)),
        Class::Meta if name(meta::SCHEDULED_COMPACT) || name(meta::FINISHED_COMPACT) => {
            ValueKind::Bytes(if is_revision(value) { Op::Keep } else { Op::Filler })
        }
        Class::Meta if name(meta::STORAGE_VERSION) => keep_if_version(value),
        Class::Cluster if name(meta::CLUSTER_VERSION) => keep_if_version(value),
        // These are versions in JSON, which only servers write.
        Class::Cluster if name(meta::DOWNGRADE) => {
            let is_plausible = value.len() <= 64 && json_or_filler(value) == Op::Json;
            ValueKind::Bytes(if is_plausible { Op::Keep } else { Op::Filler })
        }
        _ => ValueKind::Bytes(Op::Filler),
    })
}

/// Returns whether this is an intact record of the bucket `key`.
pub(super) fn is_record(element: &Element<'_>) -> bool {
    value_kind(Class::Key, element.key, element.value).is_some()
}

/// Adds the operations for a record that cannot be decoded. Enough of it stays to show the cause.
fn add_broken_record_ops(class: Class, element: &Element<'_>, ops: &mut Ops) {
    let Element { key, value, key_offset } = *element;
    let value_offset = key_offset + key.len();
    ops.push(key_op(class, key), key_offset..value_offset);
    let schema = match class {
        Class::Key => KEY_VALUE,
        Class::Lease => LEASE,
        Class::Users => USER,
        Class::Roles => ROLE,
        _ => return ops.push(Op::Filler, value_offset..value_offset + value.len()),
    };
    add_message_ops(value, value_offset, schema, false, ops);
}

/// Returns the operation for the key of a leaf or branch element. A key is only kept if it has the
/// format that its class requires.
pub(super) fn key_op(class: Class, key: &[u8]) -> Op {
    let is_kept = match class {
        Class::Key => is_revision(key),
        Class::Lease => key.len() == 8,
        Class::Members | Class::Removed => key.len() <= 16 && key.iter().all(u8::is_ascii_hexdigit),
        Class::Meta | Class::Cluster | Class::Auth => {
            SETTINGS.iter().any(|name| key == name.as_bytes())
        }
        Class::Buckets => key.len() <= MAX_NAME_BYTES,
        Class::Users | Class::Roles if key.len() > MAX_NAME_BYTES => false,
        Class::Users | Class::Roles | Class::Other => return Op::Name,
        Class::Alarm => return Op::Zero,
        Class::Unknown => {
            is_revision(key)
                || SETTINGS.into_iter().chain(bucket::known()).any(|name| key == name.as_bytes())
        }
        Class::Freelist => false,
    };
    if is_kept { Op::Keep } else { Op::Filler }
}

/// Returns whether `key` is a revision, or a revision with one damaged byte. Revisions are small
/// numbers in many bytes.
fn is_revision(key: &[u8]) -> bool {
    let length = revision::REVISION_LEN;
    RecordKey::parse(key).is_ok()
        || ((length..=length + 1).contains(&key.len())
            && key.iter().filter(|byte| **byte == 0).count() >= 6)
}

fn keep_if_len(value: &[u8], len: usize) -> ValueKind {
    ValueKind::Bytes(if value.len() == len { Op::Keep } else { Op::Filler })
}

/// Keeps a short value that begins with a digit, such as `3.6.0`.
fn keep_if_version(value: &[u8]) -> ValueKind {
    let is_plausible = value.len() <= 20 && value.first().is_some_and(u8::is_ascii_digit);
    ValueKind::Bytes(if is_plausible { Op::Keep } else { Op::Filler })
}

fn json_or_filler(value: &[u8]) -> Op {
    if value.starts_with(b"{") { Op::Json } else { Op::Filler }
}

/// Guesses the class of a record on a page that no tree reaches.
fn guess_class(element: &Element<'_>) -> Class {
    let Element { key, value, .. } = *element;
    let named = |name: &str| key == name.as_bytes();
    if RecordKey::parse(key).is_ok() {
        return Class::Key;
    }
    if named(meta::CLUSTER_VERSION) || named(meta::DOWNGRADE) {
        return Class::Cluster;
    }
    if named(auth::ENABLED) || named(auth::REVISION) {
        return Class::Auth;
    }
    if SETTINGS.iter().any(|name| named(name)) {
        return Class::Meta;
    }

    let id = (key.len() == 8).then(|| Raw::new(key).u64_be(0)).flatten();
    if id.is_some_and(|id| {
        leasepb::Lease::decode(value).is_ok_and(|lease| lease.id.cast_unsigned() == id)
    }) {
        return Class::Lease;
    }

    if key_op(Class::Members, key) == Op::Keep {
        if value == b"removed" {
            return Class::Removed;
        }
        if value.starts_with(b"{\"id\":") {
            return Class::Members;
        }
    }
    if !key.is_empty() && authpb::User::decode(value).is_ok_and(|user| user.name == key) {
        return Class::Users;
    }
    if !key.is_empty() && authpb::Role::decode(value).is_ok_and(|role| role.name == key) {
        return Class::Roles;
    }
    Class::Unknown
}
