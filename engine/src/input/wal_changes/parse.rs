//! Decodes the request in an entry without copying its keys and values.
//!
//! Field numbers are those of etcd's `raft_internal.proto` and `rpc.proto`, as in `formats::pb`.

use super::{Branch, WriteKind};
use crate::base::collections::StableSort;
#[cfg(feature = "search")]
use crate::base::collections::set_of;
use crate::formats::{
    pb::{
        etcdserverpb::AlarmType,
        kvpb::{CompareResult, CompareTarget},
        requestpb::AlarmAction,
        wire::EntryRef,
    },
    protobuf::{Field, Reader, Stored},
};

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
pub(super) struct Place {
    /// Position in [`Parsed::txns`].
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
    /// Position in [`Parsed::txns`].
    pub txn: usize,
    pub key: &'a [u8],
    /// `None` if it compares a range of keys, or has a target or an operator that etcd does not define.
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
    pub(super) place: Option<Place>,
}

/// A read in a transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read<'a> {
    #[cfg_attr(not(feature = "search"), expect(dead_code, reason = "only a search needs the key"))]
    pub key: &'a [u8],
    /// 0 for the newest. A server refuses the read if another revision is not available.
    pub revision: i64,
    pub place: Place,
}

/// The request in an entry.
#[derive(Debug, Default)]
pub(super) struct Parsed<'a> {
    pub kind: Kind,
    pub id: u64,
    pub user: &'a [u8],
    pub auth_revision: u64,
    /// The time to live of a grant, in seconds.
    pub ttl: i64,
    /// For each transaction, the branch that contains it. The outermost is the first, and has none.
    pub txns: Vec<Option<Place>>,
    /// Sorted by transaction.
    pub comparisons: Vec<Comparison<'a>>,
    /// In the order of execution.
    pub operations: Vec<Operation<'a>>,
    pub reads: Vec<Read<'a>>,
}

/// The writes in `entry`, in both branches of its transactions. This does not say whether they ran.
pub(crate) fn operations<'a>(entry: &EntryRef<'a>) -> Vec<Operation<'a>> {
    Parsed::of(entry).operations
}

/// The places in `entry` where a comparison or a read names a key that the entry also writes.
#[cfg(feature = "search")]
pub(crate) fn named_keys<'a>(entry: &EntryRef<'a>) -> Vec<&'a [u8]> {
    let parsed = Parsed::of(entry);
    let written = set_of(parsed.operations.iter().map(|it| it.key));
    let compared = parsed.comparisons.iter().map(|comparison| comparison.key);
    compared
        .chain(parsed.reads.iter().map(|read| read.key))
        .filter(|key| written.contains(key))
        .collect()
}

impl Operation<'_> {
    /// Whether it is a put that keeps the old value or lease.
    pub(super) fn keeps(&self) -> bool {
        self.kind == WriteKind::Put && (self.value.is_none() || self.lease.is_none())
    }
}

impl<'a> Parsed<'a> {
    /// Decodes `entry`. Data that is not a valid request has [`Kind::Other`].
    pub fn of(entry: &EntryRef<'a>) -> Self {
        if !entry.is_normal() {
            return Self::default();
        }
        if entry.data.is_empty() {
            return Self { kind: Kind::NeverRefused, ..Self::default() };
        }
        Self::request(entry.data).unwrap_or_default()
    }

    /// The `mod_revision` that the key of `operation` must have for it to run.
    pub fn required_mod_revision(&self, operation: &Operation<'_>) -> Option<i64> {
        /// etcd's default limit for the comparisons of a transaction.
        const SEARCHED: usize = 128;
        let place = operation.place.filter(|place| place.branch == Branch::Success)?;
        let mut comparisons = self.comparisons_of(place.txn).iter().take(SEARCHED);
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

    fn request(data: &'a [u8]) -> Option<Self> {
        let (mut parsed, mut body) = (Self::default(), None::<(u32, &[u8])>);
        let mut fields = Reader::new(data, 0);
        while let Some(Field { number, stored }) = fields.next().ok()? {
            let Stored::Bytes(message) = stored else { continue };
            match number {
                100 => {
                    let [id, user, auth_revision] = first_fields(message.bytes())?;
                    (parsed.id, parsed.user) = (id.number.cast_unsigned(), user.bytes);
                    parsed.auth_revision = auth_revision.number.cast_unsigned();
                }
                // Servers set one field. Of several, they execute the one with the lowest number.
                _ if body.is_some_and(|(known, _)| known < number) => {}
                _ => body = Some((number, message.bytes())),
            }
        }
        let (number, message) = body?;
        parsed.kind = parsed.body(number, message, data)?;
        Some(parsed)
    }

    /// Decodes the field `number` of the request `data`.
    fn body(&mut self, number: u32, message: &'a [u8], data: &[u8]) -> Option<Kind> {
        Some(match number {
            2 => {
                // A v2 request is either this field, or the whole data with its method in this field.
                let is_internal = |request| {
                    first_fields(request).is_some_and(|[_, _, path]| path.bytes.starts_with(b"/0/"))
                };
                if is_internal(message) || is_internal(data) {
                    Kind::NeverRefused
                } else {
                    Kind::V2
                }
            }
            4 => {
                self.operations.push(put(message, None)?);
                Kind::Keys
            }
            5 => {
                self.operations.push(delete(message, None)?);
                Kind::Keys
            }
            6 => {
                self.transactions(message)?;
                Kind::Keys
            }
            7 => Kind::Compaction(first_fields::<1>(message)?[0].number),
            8 => {
                let [ttl, lease] = first_fields(message)?;
                self.ttl = ttl.number;
                Kind::Grant(lease.number)
            }
            9 => {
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
            10 => alarm(message)?,
            1000 | 1011 => Kind::SwitchAuth,
            1100 | 1101 | 1103..=1105 | 1200 | 1201 | 1203 | 1204 => Kind::ChangeAuth,
            11 | 1300..=1302 => Kind::NeverRefused,
            _ => Kind::Other,
        })
    }

    /// Decodes a transaction and all that are nested in it. Nesting can be very deep, so this does not recurse.
    fn transactions(&mut self, outermost: &'a [u8]) -> Option<()> {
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
            if number == 1 {
                self.comparisons.push(comparison(message.bytes(), txn)?);
            } else if number <= 3 {
                let branch = Branch::of(number == 2);
                let outermost = self.txns[txn].map_or(branch, |parent| parent.outermost);
                let place = Place { txn, branch, outermost };
                if let Some(nested) = self.operation(message, place)? {
                    suspended.push(current);
                    current = (self.txns.len(), nested);
                    self.txns.push(Some(place));
                }
            }
        }
        self.comparisons.stable_sort_by_key(|comparison| comparison.txn);
        Some(())
    }

    /// Decodes one operation of a transaction. If it is a transaction itself, returns its fields.
    fn operation(&mut self, mut fields: Reader<'a>, place: Place) -> Option<Option<Reader<'a>>> {
        let Some(Field { number, stored: Stored::Bytes(message) }) = fields.next().ok()? else {
            return Some(None);
        };
        match number {
            1 => {
                let [key, _, _, revision] = first_fields(message.bytes())?;
                self.reads.push(Read { key: key.bytes, revision: revision.number, place });
            }
            2 => self.operations.push(put(message.bytes(), Some(place))?),
            3 => self.operations.push(delete(message.bytes(), Some(place))?),
            4 => return Some(Some(message)),
            _ => {}
        }
        Some(None)
    }
}

/// The value of a field. An absent field is 0 and empty.
#[derive(Clone, Copy, Default)]
struct Value<'a> {
    number: i64,
    bytes: &'a [u8],
}

/// The fields 1 to `N` of a message, or `None` if it is not valid.
fn first_fields<const N: usize>(message: &[u8]) -> Option<[Value<'_>; N]> {
    fields_and_others(message, |_, _| {})
}

/// Like [`first_fields`], and passes each field with a higher number to `take_other`.
fn fields_and_others<'a, const N: usize>(
    message: &'a [u8],
    mut take_other: impl FnMut(u32, Stored<'a>),
) -> Option<[Value<'a>; N]> {
    let (mut values, mut fields) = ([Value::default(); N], Reader::new(message, 0));
    while let Some(Field { number, stored }) = fields.next().ok()? {
        let slot = usize::try_from(number).ok()?.checked_sub(1)?;
        match (values.get_mut(slot), stored) {
            (Some(value), Stored::Integer(number)) => value.number = number.cast_signed(),
            (Some(value), Stored::Bytes(bytes)) => value.bytes = bytes.bytes(),
            (None, stored) => take_other(number, stored),
            _ => {}
        }
    }
    Some(values)
}

fn put(message: &[u8], place: Option<Place>) -> Option<Operation<'_>> {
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

fn delete(message: &[u8], place: Option<Place>) -> Option<Operation<'_>> {
    let [key, range_end] = first_fields(message)?.map(|field| field.bytes);
    let kind = if range_end.is_empty() { WriteKind::Delete } else { WriteKind::DeleteRange };
    Some(Operation { kind, key, range_end, value: None, lease: None, place })
}

fn comparison(message: &[u8], txn: usize) -> Option<Comparison<'_>> {
    const RANGE_END: u32 = 64;
    let mut is_range = false;
    let [result, target, key, version, created, modified, value, lease] =
        fields_and_others(message, |number, stored| {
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

fn alarm(message: &[u8]) -> Option<Kind> {
    let [action, _, alarm] = first_fields(message)?.map(|field| field.number as i32);
    let restricts =
        matches!(AlarmType::try_from(alarm), Ok(AlarmType::Nospace | AlarmType::Corrupt));
    Some(match AlarmAction::try_from(action) {
        Ok(AlarmAction::Activate) if restricts => Kind::RaiseAlarm,
        Ok(AlarmAction::Deactivate) if restricts => Kind::DisarmAlarm,
        _ => Kind::NeverRefused,
    })
}
