//! Recognises records in bytes without an element table.

use super::record::{KEY_TAG, is_consistent, offset_of, revision};
use crate::{
    formats::{pb::wire::KeyValueRef, protobuf},
    keyspace::schema::{RecordKey, revision::REVISION_LEN},
};

// The field numbers of `mvccpb.KeyValue`.
const KEY: u8 = 1;
const CREATE_REVISION: u8 = 2;
const MOD_REVISION: u8 = 3;
const VERSION: u8 = 4;
const VALUE: u8 = 5;
const LEASE: u8 = 6;

/// The tag of the field `value`.
const VALUE_TAG: u8 = 0x2a;
/// The tags of the fields `create_revision`, `mod_revision`, `version` and `lease`.
const VARINT_TAGS: [u8; 4] = [0x10, 0x18, 0x20, 0x30];

/// A message whose end may be missing.
pub(super) struct PartialMessage<'a> {
    pub(super) kv: KeyValueRef<'a>,
    /// Number of bytes that were found.
    pub(super) len: usize,
    pub(super) complete: bool,
}

/// Reads an `mvccpb.KeyValue` with its fields in the order in which servers write them, up to the
/// end of the message or of `bytes`. The message has no length, so it ends where no higher field
/// number follows.
pub(super) fn decode_partial(bytes: &[u8]) -> Option<PartialMessage<'_>> {
    let mut kv = KeyValueRef::default();
    let mut offset = 0;
    let mut last_field = 0;
    loop {
        let done = |complete| Some(PartialMessage { kv, len: offset, complete });
        let Some(&tag) = bytes.get(offset) else {
            return done(last_field == VALUE || last_field == LEASE || last_field == VERSION);
        };
        let field = tag >> 3;
        let is_varint = VARINT_TAGS.contains(&tag);
        if field <= last_field
            || !(is_varint || matches!(tag, KEY_TAG | VALUE_TAG))
            || last_field == 0 && tag != KEY_TAG
        {
            return if last_field == 0 { None } else { done(true) };
        }
        let Some((number, rest)) = protobuf::varint(bytes.get(offset + 1..).unwrap_or_default())
        else {
            return if last_field == 0 { None } else { done(false) };
        };

        let next = bytes.len() - rest.len();
        if is_varint {
            match field {
                CREATE_REVISION => kv.create_revision = number.cast_signed(),
                MOD_REVISION => kv.mod_revision = number.cast_signed(),
                VERSION => kv.version = number.cast_signed(),
                _ => kv.lease = number.cast_signed(),
            }
            offset = next;
        } else {
            let declared_len = usize::try_from(number).ok()?;
            let content = rest.get(..declared_len.min(rest.len())).unwrap_or_default();
            if field == KEY {
                if content.len() < declared_len || declared_len == 0 {
                    return None;
                }
                kv.key = content;
            } else {
                kv.value = content;
            }
            offset = next + content.len();
            if content.len() < declared_len {
                return Some(PartialMessage { kv, len: offset, complete: false });
            }
        }
        last_field = field;
    }
}

/// Returns all records in `bytes`: the offset of each, followed by the result of
/// [`decode_fragment`].
pub(super) fn fragments(
    bytes: &[u8],
) -> impl Iterator<Item = (usize, RecordKey, usize, PartialMessage<'_>)> {
    let mut from = 0;
    std::iter::from_fn(move || {
        loop {
            let at = next_revision(bytes, from)?;
            from = at + 1;
            if let Some((key, len, message)) = decode_fragment(bytes.get(at..)?) {
                from = at + len + message.len;
                return Some((at, key, len, message));
            }
        }
    })
}

/// Reads a record at the beginning of `bytes`. Returns its revision, the length of the revision,
/// and the message.
fn decode_fragment(bytes: &[u8]) -> Option<(RecordKey, usize, PartialMessage<'_>)> {
    // A deletion has a mark where the message of a put begins.
    let is_deletion = bytes.get(REVISION_LEN) == Some(&b't');
    let len = REVISION_LEN + usize::from(is_deletion);
    let key = revision(bytes.get(..len)?)?;
    let mut partial = decode_partial(bytes.get(len..)?)?;
    if key.tombstone {
        // The message contains only the key.
        let user_key = partial.kv.key;
        let end = offset_of(bytes, user_key) as usize + user_key.len() - len;
        partial = PartialMessage {
            kv: KeyValueRef { key: user_key, ..KeyValueRef::default() },
            len: end,
            complete: true,
        };
    }

    let main = key.revision.main;
    let is_plausible_start = !partial.complete
        && (partial.kv.mod_revision == main
            || partial.kv.mod_revision == 0 && (1..=main).contains(&partial.kv.create_revision));
    (is_consistent(key, &partial.kv) || is_plausible_start).then_some((key, len, partial))
}

/// Returns the first position at or after `from` where a revision can begin: eight bytes for the
/// main revision, `_`, and eight for the sub revision.
fn next_revision(bytes: &[u8], from: usize) -> Option<usize> {
    const MAIN_LEN: usize = 8;
    let mut separator = from.checked_add(MAIN_LEN)?;
    loop {
        let rest = bytes.get(separator..)?;
        separator += memchr::memchr(b'_', rest)?;
        let start = separator - MAIN_LEN;
        // No store has more than 2^56 revisions, no transaction has 2^32 changes, and the message
        // after the revision begins with the key.
        let head = bytes.get(start..)?;
        if head.first() == Some(&0)
            && head.get(9..13) == Some(&[0; 4])
            && matches!(head.get(REVISION_LEN).copied(), Some(KEY_TAG | b't'))
        {
            return Some(start);
        }
        separator += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(main: u8, key: &[u8], value: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0, 0, 0, 0, 0, 0, 0, main, b'_', 0, 0, 0, 0, 0, 0, 0, 0];
        bytes.extend([0x0a, key.len() as u8]);
        bytes.extend(key);
        bytes.extend([0x10, main, 0x18, main, 0x20, 1, 0x2a, value.len() as u8]);
        bytes.extend(value);
        bytes
    }

    #[test]
    fn a_record_is_found_in_any_bytes_whole_or_cut() {
        let record = put(9, b"key", b"the value");
        let bytes = [&b"_rubbish_\0"[..], &record, &[0; 20]].concat();
        let at = next_revision(&bytes, 0).unwrap();
        assert_eq!(at, 10);
        let (key, len, found) = decode_fragment(&bytes[at..]).unwrap();
        assert_eq!((key.revision.main, len, found.complete), (9, 17, true));
        assert_eq!((found.kv.key, found.kv.value), (&b"key"[..], &b"the value"[..]));
        let (_, _, found) = decode_fragment(&record[..record.len() - 3]).unwrap();
        assert_eq!((found.kv.value, found.complete), (&b"the va"[..], false));
    }

    #[test]
    fn what_only_looks_like_a_record_is_none() {
        let mut other = put(9, b"key", b"value");
        // The message now has another revision than the record.
        other[7] = 8;
        assert!(decode_fragment(&other).is_none());
        assert!(decode_fragment(&put(9, b"", b"value")).is_none());
        assert!(next_revision(b"\0\0\0\0\0\0\0\x09_\0\0\0\0\0\0\0\0", 0).is_none());
    }

    #[test]
    fn a_deletion_ends_with_its_key() {
        let mut bytes =
            vec![0, 0, 0, 0, 0, 0, 0, 9, b'_', 0, 0, 0, 0, 0, 0, 0, 1, b't', 0x0a, 1, b'k'];
        bytes.extend(put(10, b"next", b"value"));
        let (key, len, found) = decode_fragment(&bytes).unwrap();
        assert!(key.tombstone);
        assert_eq!((found.kv.key, found.complete), (&b"k"[..], true));
        assert_eq!(len + found.len, 21);
    }
}
