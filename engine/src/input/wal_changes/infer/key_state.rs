//! Sets of possible numbers, and of possible states of a key. An operation that would leave an
//! empty set returns `None`.

use std::cmp::Ordering;

use crate::{formats::pb::kvpb::CompareResult, input::wal_changes::parse::Target};

/// The numbers from `low` to `high`, both inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub low: i64,
    pub high: i64,
}

impl Span {
    pub const fn at_least(low: i64) -> Self {
        Self { low, high: i64::MAX }
    }

    pub const fn at_most(high: i64) -> Self {
        Self { low: i64::MIN, high }
    }

    pub const fn exactly(number: i64) -> Self {
        Self { low: number, high: number }
    }

    /// The number, if only one is possible.
    pub fn exact(self) -> Option<i64> {
        (self.low == self.high).then_some(self.low)
    }

    pub fn intersect(self, other: Self) -> Option<Self> {
        let (low, high) = (self.low.max(other.low), self.high.min(other.high));
        (low <= high).then_some(Self { low, high })
    }

    /// The smallest span that contains both.
    pub fn union(self, other: Self) -> Self {
        Self { low: self.low.min(other.low), high: self.high.max(other.high) }
    }

    /// Adds `number` to both ends. An open upper end stays open.
    pub fn plus(self, number: i64) -> Self {
        let high = if self.high == i64::MAX { i64::MAX } else { self.high.saturating_add(number) };
        Self { low: self.low.saturating_add(number), high }
    }

    /// The numbers whose comparison with `operand` has this `result`.
    fn assuming(self, operator: CompareResult, operand: i64, result: bool) -> Option<Self> {
        let (above, below) = (operand.saturating_add(1), operand.saturating_sub(1));
        self.intersect(match (operator, result) {
            (CompareResult::Equal, true) | (CompareResult::NotEqual, false) => {
                Self::exactly(operand)
            }
            (CompareResult::Greater, true) => Self::at_least(above),
            (CompareResult::Greater, false) => Self::at_most(operand),
            (CompareResult::Less, true) => Self::at_most(below),
            (CompareResult::Less, false) => Self::at_least(operand),
            // A span cannot exclude a number in its middle.
            _ if self.low == operand => Self::at_least(above),
            _ if self.high == operand => Self::at_most(below),
            _ => self,
        })
    }
}

/// The possible fields of a key that exists. `None` allows any lease or value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fields<'a> {
    pub mod_revision: Span,
    pub create_revision: Span,
    pub version: Span,
    pub lease: Option<i64>,
    pub value: Option<&'a [u8]>,
}

impl<'a> Fields<'a> {
    /// An empty store is at revision 1, so the first write has revision 2.
    pub const ANY: Self = Self {
        mod_revision: Span::at_least(2),
        create_revision: Span::at_least(2),
        version: Span::at_least(1),
        lease: None,
        value: None,
    };

    /// Returns the fields that both allow, or `None` if they contradict each other.
    pub fn intersect(&self, other: &Self) -> Option<Self> {
        let fields = Self {
            mod_revision: self.mod_revision.intersect(other.mod_revision)?,
            create_revision: self.create_revision.intersect(other.create_revision)?,
            version: self.version.intersect(other.version)?,
            lease: self.lease.or(other.lease),
            value: self.value.or(other.value),
        };
        let differs = self.lease.zip(other.lease).is_some_and(|(one, other)| one != other)
            || self.value.zip(other.value).is_some_and(|(one, other)| !is_same_value(one, other));
        if differs { None } else { fields.created_before_modified() }
    }

    /// Keeps the cases in which the key was last written at `revision` or earlier.
    pub fn written_up_to(self, revision: i64) -> Option<Self> {
        let mod_revision = self.mod_revision.intersect(Span::at_most(revision))?;
        Self { mod_revision, ..self }.created_before_modified()
    }

    /// Narrows both revisions by the rule that `create_revision` is at most `mod_revision`.
    fn created_before_modified(self) -> Option<Self> {
        let (created, modified) = (self.create_revision, self.mod_revision);
        Some(Self {
            create_revision: created.intersect(Span::at_most(modified.high))?,
            mod_revision: modified.intersect(Span::at_least(created.low))?,
            ..self
        })
    }

    /// Returns the narrowest fields that include both.
    fn union(&self, other: &Self) -> Self {
        Self {
            mod_revision: self.mod_revision.union(other.mod_revision),
            create_revision: self.create_revision.union(other.create_revision),
            version: self.version.union(other.version),
            lease: self.lease.filter(|lease| other.lease == Some(*lease)),
            value: self
                .value
                .filter(|value| other.value.is_some_and(|it| is_same_value(value, it))),
        }
    }

    /// Keeps the cases in which the comparison of `target` has this `result`.
    fn assuming(
        mut self,
        target: Target<'a>,
        operator: CompareResult,
        result: bool,
    ) -> Option<Self> {
        let narrow = |span: Span, operand| span.assuming(operator, operand, result);
        let known_order = match target {
            Target::Version(operand) => {
                self.version = narrow(self.version, operand)?;
                None
            }
            Target::CreateRevision(operand) => {
                self.create_revision = narrow(self.create_revision, operand)?;
                None
            }
            Target::ModRevision(operand) => {
                self.mod_revision = narrow(self.mod_revision, operand)?;
                None
            }
            Target::Lease(operand) => self.lease.map(|lease| lease.cmp(&operand)),
            Target::Value(operand) => {
                if (operator, result) == (CompareResult::Equal, true) {
                    self.value.get_or_insert(operand);
                }
                self.value.map(|value| value.cmp(operand))
            }
        };
        if known_order.is_some_and(|order| operator_holds(operator, order) != result) {
            return None;
        }
        self.created_before_modified()
    }
}

/// The possible states of a key.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyState<'a> {
    pub may_be_absent: bool,
    /// `None` if the key cannot exist.
    pub fields: Option<Fields<'a>>,
}

impl<'a> KeyState<'a> {
    pub const ANY: Self = Self { may_be_absent: true, fields: Some(Fields::ANY) };
    pub const ABSENT: Self = Self { may_be_absent: true, fields: None };

    pub fn new(may_be_absent: bool, fields: Option<Fields<'a>>) -> Option<Self> {
        (may_be_absent || fields.is_some()).then_some(Self { may_be_absent, fields })
    }

    pub fn present(fields: Fields<'a>) -> Self {
        Self { may_be_absent: false, fields: Some(fields) }
    }

    /// The fields, if the key certainly exists.
    pub fn existing_fields(&self) -> Option<&Fields<'a>> {
        if self.may_be_absent { None } else { self.fields.as_ref() }
    }

    pub fn intersect(&self, other: &Self) -> Option<Self> {
        let both = self.fields.as_ref().zip(other.fields.as_ref());
        let fields = both.and_then(|(one, other)| one.intersect(other));
        Self::new(self.may_be_absent && other.may_be_absent, fields)
    }

    pub fn union(&self, other: &Self) -> Self {
        let fields = match (&self.fields, &other.fields) {
            (Some(one), Some(other)) => Some(one.union(other)),
            (one, other) => one.or(*other),
        };
        Self { may_be_absent: self.may_be_absent || other.may_be_absent, fields }
    }

    /// The states that are possible while the store is at `revision` or earlier.
    pub fn written_up_to(&self, revision: i64) -> Option<Self> {
        Self::new(self.may_be_absent, self.fields.and_then(|fields| fields.written_up_to(revision)))
    }

    /// The states in which a comparison has this `result`. A missing key has zeros, and fails every
    /// comparison of its value.
    pub fn assuming(
        &self,
        (target, operator): (Target<'a>, CompareResult),
        result: bool,
    ) -> Option<Self> {
        let result_if_absent = match target {
            Target::Value(_) => false,
            Target::Version(operand)
            | Target::CreateRevision(operand)
            | Target::ModRevision(operand)
            | Target::Lease(operand) => operator_holds(operator, 0.cmp(&operand)),
        };
        let fields = self.fields.and_then(|fields| fields.assuming(target, operator, result));
        Self::new(self.may_be_absent && result_if_absent == result, fields)
    }

    /// Whether `subset`, which must be a subset of these states, excludes any of them.
    pub fn is_wider_than(&self, subset: &Self) -> bool {
        let constraints = |state: &Self| {
            state.fields.map(|it| {
                (it.mod_revision, it.create_revision, it.version, it.lease, it.value.is_some())
            })
        };
        self.may_be_absent != subset.may_be_absent || constraints(self) != constraints(subset)
    }
}

/// Whether a comparison with `operator` is true if its two sides have this `order`.
fn operator_holds(operator: CompareResult, order: Ordering) -> bool {
    match operator {
        CompareResult::Equal => order.is_eq(),
        CompareResult::NotEqual => order.is_ne(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
    }
}

/// Compares the addresses first, because most values that are compared are the same bytes in
/// memory.
fn is_same_value(one: &[u8], other: &[u8]) -> bool {
    std::ptr::eq(one, other) || one == other
}
