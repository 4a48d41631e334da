//! A record of the joined history, and what may be missing after it.

use std::borrow::Cow;

use crate::{formats::pb::wire::KeyValueRef, keyspace::schema::Revision};

/// As [`Slot::after`]: nothing is missing.
pub(super) const DENSE: i64 = 0;
/// No compaction is known to have removed it.
pub(super) const NEVER: i64 = i64::MAX;

#[derive(Clone, Debug)]
pub(super) enum Body<'a> {
    /// No record: it only divides what may be missing.
    Mark,
    Stored(&'a [u8]),
    Logged(Box<KeyValueRef<'a>>),
}

/// Why a record, or the key that has it last, may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Doubt {
    /// The log proves its value, but the key's earlier records are gone.
    Version,
    /// Intact copies differ.
    Disputed,
    /// Every copy shows damage.
    Torn,
    /// Only a file whose checksum fails has it.
    Discredited,
    /// The log cannot have written it.
    Contradicted,
    /// It is the likeliest, but not proven.
    Guessed,
    /// A later record of its key may be missing.
    Outdated,
}

#[derive(Clone, Debug)]
pub(super) struct Slot<'a> {
    pub at: Revision,
    pub tombstone: bool,
    pub body: Body<'a>,
    /// A compaction to this revision removes every record that is missing before the next slot.
    pub after: i64,
    /// Up to this revision, no later record of its key is missing.
    pub alive_at: i64,
    /// A compaction to this revision removes it.
    pub dead_by: i64,
    /// The copies that have it.
    pub copies: u64,
    pub doubt: Option<Doubt>,
    /// Whether another intact copy differs.
    pub is_contested: bool,
}

impl<'a> Slot<'a> {
    pub fn mark(at: Revision, after: i64) -> Self {
        Self {
            at,
            tombstone: false,
            body: Body::Mark,
            after,
            alive_at: at.main,
            dead_by: NEVER,
            copies: 0,
            doubt: None,
            is_contested: false,
        }
    }

    pub fn is_record(&self) -> bool {
        !matches!(self.body, Body::Mark)
    }

    /// Returns `None` for a mark.
    pub fn kv(&self) -> Option<KeyValueRef<'a>> {
        match &self.body {
            Body::Mark => None,
            Body::Stored(message) => KeyValueRef::decode(message).ok(),
            Body::Logged(kv) => Some(**kv),
        }
    }

    pub fn message(&self) -> Cow<'a, [u8]> {
        match &self.body {
            Body::Mark => Cow::default(),
            Body::Stored(message) => Cow::Borrowed(message),
            Body::Logged(kv) => Cow::Owned(kv.encode()),
        }
    }

    /// Whether the log may overrule it.
    pub fn is_shaky(&self) -> bool {
        self.doubt.is_some() || self.is_contested
    }
}

/// The highest transaction that can have a record before `at`.
pub(super) fn last_before(at: Revision) -> i64 {
    at.main - i64::from(at.sub <= 0)
}

/// Whether the numbers leave no room between the two.
pub(super) fn are_adjacent(one: Revision, next: Revision) -> bool {
    (one.main, one.sub + 1) == (next.main, next.sub)
}

/// The slots of the transactions after `after`, up to `to`.
pub(super) fn within<'s, 'a>(slots: &'s [Slot<'a>], after: i64, to: i64) -> &'s [Slot<'a>] {
    let count = |main: i64| slots.partition_point(|slot| slot.at.main <= main);
    slots.get(count(after)..count(to)).unwrap_or_default()
}

/// [`Slot::after`] for a slot at `at`.
pub(super) fn missing_at(slots: &[Slot<'_>], at: Revision) -> i64 {
    let (earlier, later) = slots.split_at(slots.partition_point(|slot| slot.at <= at));
    match later.first() {
        Some(next) if at.sub < 0 && are_adjacent(at, next.at) => DENSE,
        _ => earlier.last().map_or(NEVER, |slot| slot.after),
    }
}
