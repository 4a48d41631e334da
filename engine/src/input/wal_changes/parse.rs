//! Decodes the request in an entry without copying its keys and values.
//!
//! Field numbers are those of etcd's `raft_internal.proto` and `rpc.proto`, as in `formats::pb`.

#[cfg(feature = "search")]
use std::collections::BTreeSet;

use super::{Branch, WriteKind};
use crate::formats::{
    pb::{
        etcdserverpb::AlarmType,
        kvpb::{CompareResult, CompareTarget},
        requestpb::AlarmAction,
        wire::EntryRef,
    },
    protobuf::{Field, Reader, Stored},
};

// The fields of `InternalRaftRequest`.
const V2: u32 = 2;
const PUT: u32 = 4;
const DELETE_RANGE: u32 = 5;
const TXN: u32 = 6;
const COMPACTION: u32 = 7;
const LEASE_GRANT: u32 = 8;
const LEASE_REVOKE: u32 = 9;
const ALARM: u32 = 10;
const LEASE_CHECKPOINT: u32 = 11;
const HEADER: u32 = 100;
const AUTH_ENABLE: u32 = 1000;
const AUTH_DISABLE: u32 = 1011;

// The fields of `TxnRequest`.
const TXN_COMPARE: u32 = 1;
const TXN_SUCCESS: u32 = 2;
const TXN_FAILURE: u32 = 3;

// The fields of `RequestOp`.
const OP_RANGE: u32 = 1;
const OP_PUT: u32 = 2;
const OP_DELETE_RANGE: u32 = 3;
const OP_TXN: u32 = 4;

/// What a request is about, as far as that affects its outcome or that of other requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    /// A put, a deletion or a transaction.
    Keys,
    /// Grants this lease.
    Grant(i64),
    /// Revokes this lease.
    Revoke(i64),
    /// Compacts the history up to this revision.
    Compaction(i64),
    RaiseAlarm,
    DisarmAlarm,
    /// Enables or disables authentication.
    SwitchAuth,
    /// Changes a user or a role.
    ChangeAuth,
    /// No server refuses it, and it changes no key.
    NeverRefused,
    /// A request for a user's key in the v2 store, whose result is not computed.
    V2,
    #[default]
    Other,
}

/// A branch of one of the transactions in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TxnBranch {
    /// Position in [`ParsedRequest::txns`].
    pub txn: usize,
    pub branch: Branch,
    /// The branch of the outermost transaction that contains this one.
    pub outermost: Branch,
}

/// The field that a comparison reads, with the value to compare it with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target<'a> {
    Version(i64),
    CreateRevision(i64),
    ModRevision(i64),
    Lease(i64),
    Value(&'a [u8]),
}

/// A comparison of a transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Comparison<'a> {
    /// Position in [`ParsedRequest::txns`].
    pub txn: usize,
    pub key: &'a [u8],
    /// The target and the operator. `None` if it compares a range of keys, or has a target or an
    /// operator that etcd does not define.
    pub test: Option<(Target<'a>, CompareResult)>,
}

/// A write as the request states it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Operation<'a> {
    pub kind: WriteKind,
    pub key: &'a [u8],
    pub range_end: &'a [u8],
    /// `None` unless it is a put with its own value.
    pub value: Option<&'a [u8]>,
    /// `None` unless it is a put with its own lease, or a revocation.
    pub lease: Option<i64>,
    /// `None` outside a transaction.
    pub(super) place: Option<TxnBranch>,
}

/// A read in a transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read<'a> {
    #[cfg_attr(not(feature = "search"), expect(dead_code, reason = "only a search needs the key"))]
    pub key: &'a [u8],
    /// The revision to read, or 0 for the newest. A server refuses the read if that revision is not
    /// available.
    pub revision: i64,
    pub place: TxnBranch,
}

/// The request in an entry.
#[derive(Debug, Default)]
pub(super) struct ParsedRequest<'a> {
    pub kind: Kind,
    pub id: u64,
    pub user: &'a [u8],
    pub auth_revision: u64,
    /// The time to live of a grant, in seconds.
    pub ttl: i64,
    /// For each transaction, the branch that contains it. The outermost is the first, and has none.
    pub txns: Vec<Option<TxnBranch>>,
    /// Sorted by transaction.
    pub comparisons: Vec<Comparison<'a>>,
    /// In the order of execution.
    pub operations: Vec<Operation<'a>>,
    pub reads: Vec<Read<'a>>,
}

/// The writes in `entry`, in both branches of its transactions. This does not say whether they ran.
pub(crate) fn operations<'a>(entry: &EntryRef<'a>) -> Vec<Operation<'a>> {
    ParsedRequest::of(entry).operations
}

/// Returns the keys of the comparisons and reads in `entry` that the entry also writes. Each is a
/// slice of the entry's data.
#[cfg(feature = "search")]
pub(crate) fn named_keys<'a>(entry: &EntryRef<'a>) -> Vec<&'a [u8]> {
    let parsed = ParsedRequest::of(entry);
    let written = BTreeSet::from_iter(parsed.operations.iter().map(|it| it.key));
    let compared = parsed.comparisons.iter().map(|comparison| comparison.key);
    compared
        .chain(parsed.reads.iter().map(|read| read.key))
        .filter(|key| written.contains(key))
        .collect()
}

impl Operation<'_> {
    /// Whether it is a put that keeps the old value or lease.
    pub(super) fn keeps_value_or_lease(&self) -> bool {
        self.kind == WriteKind::Put && (self.value.is_none() || self.lease.is_none())
    }
}

impl<'a> ParsedRequest<'a> {
    /// Decodes `entry`. Data that is not a valid request has [`Kind::Other`].
    pub fn of(entry: &EntryRef<'a>) -> Self {
        if !entry.is_normal() {
            return Self::default();
        }
        if entry.data.is_empty() {
            return Self { kind: Kind::NeverRefused, ..Self::default() };
        }
        Self::decode_request(entry.data).unwrap_or_default()
    }

    /// Returns the `mod_revision` that the key of `operation` must have for it to run. Only an
    /// operation in a success branch can have one.
    pub fn required_mod_revision(&self, operation: &Operation<'_>) -> Option<i64> {
        /// etcd's default limit for the comparisons of a transaction.
        const MAX_TXN_OPS: usize = 128;
        let place = operation.place.filter(|place| place.branch == Branch::Success)?;
        let mut comparisons = self.comparisons_of(place.txn).iter().take(MAX_TXN_OPS);
        comparisons.find_map(|comparison| match comparison.test? {
            (Target::ModRevision(revision), CompareResult::Equal)
                if comparison.key == operation.key =>
            {
                Some(revision)
            }
            _ => None,
        })
    }

    /// The comparisons of one transaction.
    pub fn comparisons_of(&self, txn: usize) -> &[Comparison<'a>] {
        let start = self.comparisons.partition_point(|comparison| comparison.txn < txn);
        let end = self.comparisons.partition_point(|comparison| comparison.txn <= txn);
        &self.comparisons[start..end]
    }

    /// Decodes an `InternalRaftRequest`: its header, and the one other field that a server
    /// executes. Returns `None` if it is not valid or has no such field.
    fn decode_request(data: &'a [u8]) -> Option<Self> {
        let (mut parsed, mut body) = (Self::default(), None::<(u32, &[u8])>);
        let mut fields = Reader::new(data, 0);
        while let Some(Field { number, stored }) = fields.next().ok()? {
            let Stored::Bytes(message) = stored else { continue };
            match number {
                HEADER => {
                    let [id, user, auth_revision] = first_fields(message.bytes())?;
                    (parsed.id, parsed.user) = (id.number.cast_unsigned(), user.bytes);
                    parsed.auth_revision = auth_revision.number.cast_unsigned();
                }
                // Servers set one field. Of several, they execute the one with the lowest number.
                _ if body.is_some_and(|(body_number, _)| body_number < number) => {}
                _ => body = Some((number, message.bytes())),
            }
        }

        let (number, message) = body?;
        parsed.kind = parsed.decode_body(number, message, data)?;
        Some(parsed)
    }

    /// Decodes `message`, which is the field `number` of the request `data`, and returns the kind
    /// of the request.
    fn decode_body(&mut self, number: u32, message: &'a [u8], data: &[u8]) -> Option<Kind> {
        Some(match number {
            V2 => {
                // A v2 request is either this field, or the whole data with its method in this
                // field. etcd keeps its own v2 keys, such as the members, below `/0/`.
                let is_internal = |request| {
                    first_fields(request).is_some_and(|[_, _, path]| path.bytes.starts_with(b"/0/"))
                };
                if is_internal(message) || is_internal(data) {
                    Kind::NeverRefused
                } else {
                    Kind::V2
                }
            }
            PUT => {
                self.operations.push(decode_put(message, None)?);
                Kind::Keys
            }
            DELETE_RANGE => {
                self.operations.push(decode_delete(message, None)?);
                Kind::Keys
            }
            TXN => {
                self.decode_txns(message)?;
                Kind::Keys
            }
            COMPACTION => Kind::Compaction(first_fields::<1>(message)?[0].number),
            LEASE_GRANT => {
                let [ttl, lease] = first_fields(message)?;
                self.ttl = ttl.number;
                Kind::Grant(lease.number)
            }
            LEASE_REVOKE => {
                let [lease] = first_fields(message)?;
                self.operations.push(Operation {
                    kind: WriteKind::RevokeLease,
                    key: &[],
                    range_end: &[],
                    value: None,
                    lease: Some(lease.number),
                    place: None,
                });
                Kind::Revoke(lease.number)
            }
            ALARM => alarm_kind(message)?,
            AUTH_ENABLE | AUTH_DISABLE => Kind::SwitchAuth,
            // These add, delete or change a user (11xx) or a role (12xx).
            1100 | 1101 | 1103..=1105 | 1200 | 1201 | 1203 | 1204 => Kind::ChangeAuth,
            // 1300 to 1302 set the cluster version, a member's attributes and the downgrade state.
            LEASE_CHECKPOINT | 1300..=1302 => Kind::NeverRefused,
            _ => Kind::Other,
        })
    }

    /// Decodes a transaction and all that are nested in it. Nesting can be very deep, so this does
    /// not recurse.
    fn decode_txns(&mut self, outermost: &'a [u8]) -> Option<()> {
        self.txns.push(None);
        let (mut current, mut suspended) = ((0, Reader::new(outermost, 0)), Vec::new());
        loop {
            let txn = current.0;
            let Some(Field { number, stored }) = current.1.next().ok()? else {
                let Some(outer) = suspended.pop() else { break };
                current = outer;
                continue;
            };
            let Stored::Bytes(message) = stored else { continue };
            if number == TXN_COMPARE {
                self.comparisons.push(decode_comparison(message.bytes(), txn)?);
            } else if number <= TXN_FAILURE {
                let branch = Branch::of(number == TXN_SUCCESS);
                let outermost = self.txns[txn].map_or(branch, |parent| parent.outermost);
                let place = TxnBranch { txn, branch, outermost };
                if let Some(nested) = self.decode_operation(message, place)? {
                    suspended.push(current);
                    current = (self.txns.len(), nested);
                    self.txns.push(Some(place));
                }
            }
        }
        self.comparisons.sort_by_key(|comparison| comparison.txn);
        Some(())
    }

    /// Decodes one operation of a transaction. Returns `None` if it is not valid, and
    /// `Some(Some(fields))` if it is a nested transaction, which the caller decodes.
    fn decode_operation(
        &mut self,
        mut fields: Reader<'a>,
        place: TxnBranch,
    ) -> Option<Option<Reader<'a>>> {
        let Some(Field { number, stored: Stored::Bytes(message) }) = fields.next().ok()? else {
            return Some(None);
        };
        match number {
            OP_RANGE => {
                let [key, _, _, revision] = first_fields(message.bytes())?;
                self.reads.push(Read { key: key.bytes, revision: revision.number, place });
            }
            OP_PUT => self.operations.push(decode_put(message.bytes(), Some(place))?),
            OP_DELETE_RANGE => self.operations.push(decode_delete(message.bytes(), Some(place))?),
            OP_TXN => return Some(Some(message)),
            _ => {}
        }
        Some(None)
    }
}

/// The value of a field. An absent field is 0 and empty.
#[derive(Clone, Copy, Default)]
struct FieldValue<'a> {
    number: i64,
    bytes: &'a [u8],
}

/// The fields 1 to `N` of a message, or `None` if it is not valid.
fn first_fields<const N: usize>(message: &[u8]) -> Option<[FieldValue<'_>; N]> {
    first_fields_with(message, |_, _| {})
}

/// Like [`first_fields`], and passes each field with a higher number to `on_other_field`.
fn first_fields_with<'a, const N: usize>(
    message: &'a [u8],
    mut on_other_field: impl FnMut(u32, Stored<'a>),
) -> Option<[FieldValue<'a>; N]> {
    let (mut values, mut fields) = ([FieldValue::default(); N], Reader::new(message, 0));
    while let Some(Field { number, stored }) = fields.next().ok()? {
        let slot = usize::try_from(number).ok()?.checked_sub(1)?;
        match (values.get_mut(slot), stored) {
            (Some(value), Stored::Integer(number)) => value.number = number.cast_signed(),
            (Some(value), Stored::Bytes(bytes)) => value.bytes = bytes.bytes(),
            (None, stored) => on_other_field(number, stored),
            _ => {}
        }
    }
    Some(values)
}

fn decode_put(message: &[u8], place: Option<TxnBranch>) -> Option<Operation<'_>> {
    let [key, value, lease, _, ignore_value, ignore_lease] = first_fields(message)?;
    Some(Operation {
        kind: WriteKind::Put,
        key: key.bytes,
        range_end: &[],
        value: (ignore_value.number == 0).then_some(value.bytes),
        lease: (ignore_lease.number == 0).then_some(lease.number),
        place,
    })
}

fn decode_delete(message: &[u8], place: Option<TxnBranch>) -> Option<Operation<'_>> {
    let [key, range_end] = first_fields(message)?.map(|field| field.bytes);
    let kind = if range_end.is_empty() { WriteKind::Delete } else { WriteKind::DeleteRange };
    Some(Operation { kind, key, range_end, value: None, lease: None, place })
}

/// Decodes a `Compare` message of the transaction `txn`.
fn decode_comparison(message: &[u8], txn: usize) -> Option<Comparison<'_>> {
    const RANGE_END: u32 = 64;
    let mut is_range = false;
    let [result, target, key, version, created, modified, value, lease] =
        first_fields_with(message, |number, stored| {
            if let (RANGE_END, Stored::Bytes(end)) = (number, stored) {
                is_range = !end.bytes().is_empty();
            }
        })?;

    let target = CompareTarget::try_from(target.number as i32).ok().map(|target| match target {
        CompareTarget::Version => Target::Version(version.number),
        CompareTarget::Create => Target::CreateRevision(created.number),
        CompareTarget::Mod => Target::ModRevision(modified.number),
        CompareTarget::Value => Target::Value(value.bytes),
        CompareTarget::Lease => Target::Lease(lease.number),
    });
    let operator = CompareResult::try_from(result.number as i32).ok();
    let test = if is_range { None } else { target.zip(operator) };
    Some(Comparison { txn, key: key.bytes, test })
}

/// Classifies an `AlarmRequest`. Only the alarms `NOSPACE` and `CORRUPT` affect other requests.
fn alarm_kind(message: &[u8]) -> Option<Kind> {
    let [action, _, alarm] = first_fields(message)?.map(|field| field.number as i32);
    let restricts_requests =
        matches!(AlarmType::try_from(alarm), Ok(AlarmType::Nospace | AlarmType::Corrupt));
    Some(match AlarmAction::try_from(action) {
        Ok(AlarmAction::Activate) if restricts_requests => Kind::RaiseAlarm,
        Ok(AlarmAction::Deactivate) if restricts_requests => Kind::DisarmAlarm,
        _ => Kind::NeverRefused,
    })
}
