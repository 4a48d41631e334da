//! Compares the contents of members, and finds data that only one of them has.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use crate::recovery::diagnose::{Difference, compare, records};
use crate::{
    base::collections::SharedSort,
    base::progress::Progress,
    formats::{bolt::Bucket, pb::requestpb::KeyWrite, wal::Log},
    keyspace::mvcc::{Error, KeySpace, Record, View, is_readable},
    keyspace::schema::{Revision, Store},
};

/// Maximum number of keys to list.
const MAX_LISTED_KEYS: usize = 20;

/// Groups of paths with equal contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The paths with equal contents, by index. The largest group comes first. A path that agrees with several groups is in
    /// none.
    pub groups: Vec<Vec<usize>>,
    /// The differences between the groups.
    pub differences: Vec<Differing>,
    /// The paths whose db differs from their own log, so their contents are wrong.
    pub changed: Vec<usize>,
}

/// The differences between two states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Differing {
    /// Index of one path.
    pub one: usize,
    /// Index of the other path.
    pub other: usize,
    /// The differences.
    pub difference: Difference,
}

/// The records of a path.
#[derive(Debug)]
pub struct Content<'a> {
    /// Index of the path.
    pub place: usize,
    /// Raft index of the last entry in it, if all members have the same contents after that.
    pub applied: Option<u64>,
    /// All records.
    pub store: Store<'a>,
    /// The records of keys.
    pub space: KeySpace<'a>,
}

/// The result of comparing two inputs.
pub(crate) enum Likeness {
    Equal,
    Different(Difference),
    /// They need not be equal, for example because a restore may lie between them.
    Unknown,
}

impl Content<'_> {
    /// Compares this member's data with that of `newer`, whose revision is at least as high.
    ///
    /// A member that merely lags behind is `Equal`. The two are `Different` if they disagree at a revision that both have, if
    /// `newer` has more extra revisions than extra raft entries, or if their other buckets differ at the same applied index.
    pub(crate) fn likeness(
        &self,
        newer: &Content<'_>,
        progress: &dyn Progress,
    ) -> Result<Likeness, Error> {
        if let Some(difference) = compare(&newer.space, &self.space, progress)? {
            return Ok(Likeness::Different(difference));
        }
        let Some((own_index, other_index)) = self.applied.zip(newer.applied) else {
            return Ok(Likeness::Equal);
        };
        // An entry makes at most one revision.
        let revision = newer.space.current_revision();
        if revision.abs_diff(self.space.current_revision()) > other_index.saturating_sub(own_index)
        {
            return self.lacks_revisions_of(newer).map(Likeness::Different);
        }
        if own_index != other_index {
            return Ok(Likeness::Equal);
        }
        // After the same entry, members also have the same leases, users and roles.
        let keys = records::differing(&self.store, &newer.store)?;
        if keys.is_empty() {
            return Ok(Likeness::Equal);
        }
        Ok(Likeness::Different(Difference {
            first_revision: None,
            compared_to: revision,
            keys_at: revision,
            count: keys.len() as u64,
            keys: keys.into_iter().take(MAX_LISTED_KEYS).collect(),
            other_revisions: true,
        }))
    }

    /// Describes the revisions that `newer` has beyond this db's current revision as a difference, with the keys that they
    /// change. The caller has found that replication lag does not explain them.
    pub(crate) fn lacks_revisions_of(&self, newer: &Content<'_>) -> Result<Difference, Error> {
        let (own_revision, newer_revision) =
            (self.space.current_revision(), newer.space.current_revision());
        let missing_writes = Held::behind(&newer.space, own_revision)?;
        Ok(Difference {
            first_revision: Some(own_revision.saturating_add(1)),
            compared_to: newer_revision,
            keys_at: newer_revision,
            keys: missing_writes.keys,
            count: missing_writes.count,
            other_revisions: true,
        })
    }
}

impl Contents {
    /// Compares the data of several members, and groups those that agree. More than one group means that they have diverged.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn compare(spaces: &[Content<'_>], progress: &dyn Progress) -> Result<Self, Error> {
        Self::group(&newest_first(spaces), |first, other| other.likeness(first, progress))
    }

    /// Sorts the inputs in `spaces` into groups that hold the same data, the largest group first, and records the differences.
    ///
    /// Each input is compared with the first of every group. It joins a group if it equals only that one, and starts a new
    /// group if it equals none and differs from at least one. Otherwise it is left out. `likeness` gets its two arguments in
    /// the order of `spaces`.
    pub(crate) fn group<'a>(
        spaces: &[&Content<'a>],
        likeness: impl Fn(&Content<'a>, &Content<'a>) -> Result<Likeness, Error>,
    ) -> Result<Self, Error> {
        let mut groups: Vec<Vec<&Content<'_>>> = Vec::new();
        let mut differences = Vec::new();
        for space in spaces {
            let (mut equal_groups, earlier_difference_count) = (Vec::new(), differences.len());
            for (number, group) in groups.iter().enumerate() {
                let Some(first) = group.first() else { continue };
                match likeness(first, space)? {
                    Likeness::Equal => equal_groups.push(number),
                    Likeness::Different(difference) => {
                        let (one, other) = (first.place, space.place);
                        differences.push(Differing { one, other, difference });
                    }
                    Likeness::Unknown => {}
                }
            }
            match equal_groups.as_slice() {
                [] if groups.is_empty() || differences.len() > earlier_difference_count => {
                    // An input that agrees with the new group too does not show which group is right.
                    for group in &mut groups {
                        let mut kept = Vec::from_iter(group.first().copied());
                        for other in group.iter().skip(1) {
                            if !matches!(likeness(other, space)?, Likeness::Equal) {
                                kept.push(*other);
                            }
                        }
                        *group = kept;
                    }
                    groups.push(vec![space]);
                }
                [only] => groups.get_mut(*only).into_iter().for_each(|group| group.push(space)),
                // It is unrelated, or it ends before the others differ.
                _ => {}
            }
        }
        let mut groups: Vec<Vec<usize>> = groups
            .into_iter()
            .map(|group| group.into_iter().map(|one| one.place).collect())
            .collect();
        groups.shared_sort_by_key(|group| (Reverse(group.len()), group.first().copied()));
        Ok(Self { groups, differences, changed: Vec::new() })
    }

    /// The indexes of the inputs whose data is taken to be correct: the group with more than half of the grouped inputs, or
    /// else the only group with a db that its own WAL does not contradict. Returns `None` if neither rule selects a group.
    pub fn right(&self) -> Option<&[usize]> {
        if self.has_majority() {
            return self.groups.first().map(Vec::as_slice);
        }
        let is_contradicted_by_wal =
            |group: &&Vec<usize>| group.iter().all(|place| self.changed.contains(place));
        let mut plausible_groups =
            self.groups.iter().filter(|group| !is_contradicted_by_wal(group));
        let only = plausible_groups.next()?;
        plausible_groups.next().is_none().then_some(only)
    }

    /// How the data of the inputs at the indexes `one` and `other` differs. The result comes from comparing one representative
    /// of each input's group. Returns `None` if both are in one group, either is in none, or no difference was recorded.
    pub fn between(&self, one: usize, other: usize) -> Option<&Difference> {
        let group = |place: usize| self.groups.iter().position(|group| group.contains(&place));
        let pair = [group(one)?, group(other)?];
        let differing = self.differences.iter().find(|found| {
            let found = [group(found.one), group(found.other)];
            found == pair.map(Some) || found == [Some(pair[1]), Some(pair[0])]
        });
        differing.map(|found| &found.difference)
    }

    /// Whether the largest group of inputs with equal data has more than half of all grouped inputs. This counts inputs, not
    /// raft voters.
    pub fn has_majority(&self) -> bool {
        let input_count: usize = self.groups.iter().map(Vec::len).sum();
        self.groups.first().is_some_and(|largest| largest.len() * 2 > input_count)
    }
}

/// Orders the inputs by descending revision, and equal ones by their index. The first input of a group represents it in
/// comparisons, and an older state would hide differences in later revisions.
pub(crate) fn newest_first<'s, 'a>(spaces: &'s [Content<'a>]) -> Vec<&'s Content<'a>> {
    let mut spaces: Vec<_> = spaces.iter().collect();
    spaces.shared_sort_by_key(|one| (Reverse(one.space.current_revision()), one.place));
    spaces
}

/// Data that one path has and another one lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// Number of raft entries, or of revisions for a snapshot file.
    pub entries: u64,
    /// The first keys that it writes or deletes, in order.
    pub keys: Vec<Vec<u8>>,
    /// The total number of keys.
    pub count: u64,
}

impl Held {
    /// Summarizes, for a report, writes that one input has and another lacks. They span `entry_count` raft entries or
    /// revisions, and change `keys`. All keys are counted, but at most `MAX_LISTED_KEYS` are listed.
    fn of(entry_count: u64, keys: BTreeSet<Vec<u8>>) -> Self {
        let count = keys.len() as u64;
        Self { entries: entry_count, keys: keys.into_iter().take(MAX_LISTED_KEYS).collect(), count }
    }

    /// Summarizes what is lost without the WAL entries `from..=to`: the keys that they put or delete. For a deleted range, only
    /// its first key is listed.
    ///
    /// `lacking` is the key space of a member without these entries. A key is left out if it already has its final value there.
    /// Returns `None` if the entries write keys and all of them are left out.
    ///
    /// # Errors
    /// If a record of `lacking` is damaged.
    pub fn in_log(
        log: &Log<'_>,
        (from, to): (u64, u64),
        lacking: Option<&View<'_>>,
    ) -> Result<Option<Self>, Error> {
        let mut final_values = BTreeMap::new();
        let mut entry_indexes = BTreeSet::new();
        let log_entries = log.effective();
        for logged in log_entries.iter().filter(|logged| (from..=to).contains(&logged.entry.index))
        {
            entry_indexes.insert(logged.entry.index);
            if let Some(request) = logged.request() {
                final_values.extend(request.writes().map(|write| match write {
                    KeyWrite::Put(put) => (put.key.clone(), Some(put.value.clone())),
                    KeyWrite::Delete(delete) => (delete.key.clone(), None),
                }));
            }
        }
        let mut keys = BTreeSet::new();
        let has_written = !final_values.is_empty();
        for (key, value) in final_values {
            let found = lacking.map(|view| view.get(&key)).transpose()?;
            let is_equal = found
                .is_some_and(|record| record.map(|record| record.kv.value) == value.as_deref());
            if !is_equal {
                keys.insert(key);
            }
        }
        let held = Self::of(entry_indexes.len() as u64, keys);
        Ok((held.count > 0 || !has_written).then_some(held))
    }

    /// Summarizes the changes in `space` after `revision`, which a db at that revision lacks: the number of revisions, and the
    /// keys that they put or delete.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn behind(space: &KeySpace<'_>, revision: i64) -> Result<Self, Error> {
        let start = Revision { main: revision.max(0).saturating_add(1), sub: 0 }.encode();
        let (mut keys, mut main_revisions) = (BTreeSet::new(), BTreeSet::new());
        for item in space.bucket().map(Bucket::items).into_iter().flatten() {
            let item = item?;
            if item.key < start.as_slice() {
                continue;
            }
            let record = Record::decode(&item)?;
            main_revisions.insert(record.key.revision.main);
            if is_readable(record.kv.key) {
                keys.insert(record.kv.key.to_vec());
            }
        }
        Ok(Self::of(main_revisions.len() as u64, keys))
    }
}
