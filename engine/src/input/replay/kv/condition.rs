//! A condition of a transaction, evaluated for a single key or for many at once.

use std::{borrow::Borrow, cmp::Ordering, sync::Arc};

use crate::formats::pb::{
    kvpb::{Compare, CompareResult, CompareTarget, TargetUnion},
    wire::KeyValueRef,
};

/// Bytes that are either in the db, or shared because they were written by an entry.
#[derive(Clone, Debug)]
pub(super) enum Bytes<'a> {
    Db(&'a [u8]),
    Shared(Arc<[u8]>),
}

impl Bytes<'_> {
    pub(super) fn shared(bytes: &[u8]) -> Self {
        Self::Shared(bytes.into())
    }

    pub(super) fn as_slice(&self) -> &[u8] {
        match self {
            Self::Db(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}

impl PartialEq for Bytes<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for Bytes<'_> {}

impl PartialOrd for Bytes<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Bytes<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_slice().cmp(other.as_slice())
    }
}

impl Borrow<[u8]> for Bytes<'_> {
    fn borrow(&self) -> &[u8] {
        self.as_slice()
    }
}

// Indexes in `Fields::numbers`.
const VERSION: usize = 0;
const CREATE_REV: usize = 1;
const MOD_REV: usize = 2;
const LEASE: usize = 3;

/// The fields of a key that a condition can compare.
#[derive(Clone, Debug)]
pub(super) struct Fields<'a> {
    /// Version, create revision, mod revision and lease.
    pub(super) numbers: [i64; 4],
    pub(super) value: Bytes<'a>,
}

impl<'a> Fields<'a> {
    pub(super) fn new(kv: &KeyValueRef<'_>, value: Bytes<'a>) -> Self {
        let numbers = [kv.version, kv.create_revision, kv.mod_revision, kv.lease];
        Self { numbers, value }
    }
}

/// The field that a condition compares, and the value that it compares it with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operand<'c> {
    /// A number to compare with the element of [`Fields::numbers`] at this index.
    Number(usize, i64),
    /// Bytes to compare with the value of a key.
    Value(&'c [u8]),
    /// Servers do not know this target. They treat all keys as equal to it.
    Unknown,
}

/// A condition of a transaction.
#[derive(Clone, Copy, Debug)]
pub struct Condition<'c> {
    pub(super) operand: Operand<'c>,
    /// `None` if servers do not know the operator. The condition then always holds.
    pub(super) result: Option<CompareResult>,
}

impl<'c> Condition<'c> {
    /// Interprets a comparison of a transaction as etcd does.
    pub fn new(compare: &'c Compare) -> Self {
        use TargetUnion::{CreateRevision, Lease, ModRevision, Value, Version};
        // If the number belongs to a different target, it counts as zero.
        let union = compare.target_union.as_ref();
        let operand = match (CompareTarget::try_from(compare.target), union) {
            (Ok(CompareTarget::Version), Some(Version(number))) => {
                Operand::Number(VERSION, *number)
            }
            (Ok(CompareTarget::Version), _) => Operand::Number(VERSION, 0),
            (Ok(CompareTarget::Create), Some(CreateRevision(number))) => {
                Operand::Number(CREATE_REV, *number)
            }
            (Ok(CompareTarget::Create), _) => Operand::Number(CREATE_REV, 0),
            (Ok(CompareTarget::Mod), Some(ModRevision(number))) => {
                Operand::Number(MOD_REV, *number)
            }
            (Ok(CompareTarget::Mod), _) => Operand::Number(MOD_REV, 0),
            (Ok(CompareTarget::Lease), Some(Lease(number))) => Operand::Number(LEASE, *number),
            (Ok(CompareTarget::Lease), _) => Operand::Number(LEASE, 0),
            (Ok(CompareTarget::Value), Some(Value(value))) => Operand::Value(value),
            (Ok(CompareTarget::Value), _) => Operand::Value(&[]),
            (Err(_), _) => Operand::Unknown,
        };
        Self { operand, result: CompareResult::try_from(compare.result).ok() }
    }

    /// Whether the result depends on the value of a key.
    pub(crate) fn compares_values(&self) -> bool {
        matches!(self.operand, Operand::Value(_))
    }

    /// Whether the condition holds for an existing key.
    pub(crate) fn holds_for(&self, kv: &KeyValueRef<'_>) -> bool {
        let numbers = [kv.version, kv.create_revision, kv.mod_revision, kv.lease];
        self.accepts(self.compare(&numbers, kv.value))
    }

    /// Whether the condition holds for a missing key. Conditions on the value are never met; all
    /// others are evaluated with zeros.
    pub(crate) fn holds_for_missing_key(&self) -> bool {
        !matches!(self.operand, Operand::Value(_)) && self.holds_for(&KeyValueRef::default())
    }

    /// Compares the condition's field of a key with the operand.
    pub(super) fn compare(&self, numbers: &[i64; 4], value: &[u8]) -> Ordering {
        match self.operand {
            Operand::Number(field, operand) => {
                numbers.get(field).copied().unwrap_or_default().cmp(&operand)
            }
            Operand::Value(operand) => value.cmp(operand),
            Operand::Unknown => Ordering::Equal,
        }
    }

    /// Whether the operator is satisfied if the field compares to the operand as `ordering`.
    fn accepts(&self, ordering: Ordering) -> bool {
        match self.result {
            Some(CompareResult::Equal) => ordering.is_eq(),
            Some(CompareResult::NotEqual) => ordering.is_ne(),
            Some(CompareResult::Greater) => ordering.is_gt(),
            Some(CompareResult::Less) => ordering.is_lt(),
            None => true,
        }
    }

    /// Whether the condition holds for all keys, given the comparisons for the smallest and the
    /// greatest field. This is sufficient for every operator except "not equal".
    pub(super) fn holds_between(&self, least: Ordering, greatest: Ordering) -> bool {
        self.accepts(least) && self.accepts(greatest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(target: i32, result: i32, union: Option<TargetUnion>) -> Compare {
        Compare { result, target, key: Vec::new(), target_union: union, range_end: Vec::new() }
    }

    #[test]
    fn a_condition_is_what_etcd_means() {
        let kv = KeyValueRef { version: 2, value: b"m", lease: 7, ..KeyValueRef::default() };
        let holds =
            |target, result, union| Condition::new(&compare(target, result, union)).holds_for(&kv);
        assert!(holds(0, 0, Some(TargetUnion::Version(2))) && holds(0, 1, None));
        assert!(holds(4, 2, Some(TargetUnion::Lease(8))) && !holds(4, 2, None));
        assert!(holds(3, 3, Some(TargetUnion::Value(b"n".to_vec()))));
        // A number for another target, and an unknown target and operator.
        assert!(holds(0, 1, Some(TargetUnion::Lease(9))));
        assert!(holds(9, 0, None) && !holds(9, 3, None) && holds(0, 9, None));
    }

    #[test]
    fn nothing_is_zeros_but_has_no_value() {
        let nothing =
            |target, result| Condition::new(&compare(target, result, None)).holds_for_missing_key();
        assert!(nothing(2, 0) && !nothing(2, 1) && !nothing(3, 0) && !nothing(3, 3));
    }
}
