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
const NAMED: usize = 20;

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
    /// Compares it with `newer`, which has at least as many revisions.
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
            keys: keys.into_iter().take(NAMED).collect(),
            other_revisions: true,
        }))
    }

    /// The difference that consists of the revisions that only `newer` has.
    pub(crate) fn lacks_revisions_of(&self, newer: &Content<'_>) -> Result<Difference, Error> {
        let (own, other) = (self.space.current_revision(), newer.space.current_revision());
        let lacking = Held::behind(&newer.space, own)?;
        Ok(Difference {
            first_revision: Some(own.saturating_add(1)),
            compared_to: other,
            keys_at: other,
            keys: lacking.keys,
            count: lacking.count,
            other_revisions: true,
        })
    }
}

impl Contents {
    /// Compares key spaces.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn compare(spaces: &[Content<'_>], progress: &dyn Progress) -> Result<Self, Error> {
        Self::group(&newest_first(spaces), |first, other| other.likeness(first, progress))
    }

    /// Groups `spaces`. `likeness` gets the first input of a group and another input, in the order of `spaces`.
    pub(crate) fn group<'a>(
        spaces: &[&Content<'a>],
        likeness: impl Fn(&Content<'a>, &Content<'a>) -> Result<Likeness, Error>,
    ) -> Result<Self, Error> {
        let mut groups: Vec<Vec<&Content<'_>>> = Vec::new();
        let mut differences = Vec::new();
        for space in spaces {
            let (mut equal, known) = (Vec::new(), differences.len());
            for (number, group) in groups.iter().enumerate() {
                let Some(first) = group.first() else { continue };
                match likeness(first, space)? {
                    Likeness::Equal => equal.push(number),
                    Likeness::Different(difference) => {
                        let (one, other) = (first.place, space.place);
                        differences.push(Differing { one, other, difference });
                    }
                    Likeness::Unknown => {}
                }
            }
            match equal.as_slice() {
                [] if groups.is_empty() || differences.len() > known => {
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

    /// The paths with the right contents: the group that has more than half of all paths, or the only one that is not
    /// known to be wrong.
    pub fn right(&self) -> Option<&[usize]> {
        if self.has_majority() {
            return self.groups.first().map(Vec::as_slice);
        }
        let is_changed =
            |group: &&Vec<usize>| group.iter().all(|place| self.changed.contains(place));
        let mut unchanged = self.groups.iter().filter(|group| !is_changed(group));
        let only = unchanged.next()?;
        unchanged.next().is_none().then_some(only)
    }

    /// The difference between the contents of two paths. Only one path of each group was compared.
    pub fn between(&self, one: usize, other: usize) -> Option<&Difference> {
        let group = |place: usize| self.groups.iter().position(|group| group.contains(&place));
        let pair = [group(one)?, group(other)?];
        let differing = self.differences.iter().find(|found| {
            let found = [group(found.one), group(found.other)];
            found == pair.map(Some) || found == [Some(pair[1]), Some(pair[0])]
        });
        differing.map(|found| &found.difference)
    }

    /// Whether more than half of all paths agree.
    pub fn has_majority(&self) -> bool {
        let all: usize = self.groups.iter().map(Vec::len).sum();
        self.groups.first().is_some_and(|largest| largest.len() * 2 > all)
    }
}

/// Sorts by revision, because an older state does not show what differs only later.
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
    fn of(entries: u64, keys: BTreeSet<Vec<u8>>) -> Self {
        let count = keys.len() as u64;
        Self { entries, keys: keys.into_iter().take(NAMED).collect(), count }
    }

    /// The keys that the entries from index `from` to `to` write, unless `lacking` has the same value. For a deleted
    /// range, only its first key is listed. Returns `None` if `lacking` has all of the values.
    ///
    /// # Errors
    /// If a record of `lacking` is damaged.
    pub fn in_log(
        log: &Log<'_>,
        (from, to): (u64, u64),
        lacking: Option<&View<'_>>,
    ) -> Result<Option<Self>, Error> {
        let mut last = BTreeMap::new();
        let mut entries = BTreeSet::new();
        let all = log.effective();
        for logged in all.iter().filter(|logged| (from..=to).contains(&logged.entry.index)) {
            entries.insert(logged.entry.index);
            if let Some(request) = logged.request() {
                last.extend(request.writes().map(|write| match write {
                    KeyWrite::Put(put) => (put.key.clone(), Some(put.value.clone())),
                    KeyWrite::Delete(delete) => (delete.key.clone(), None),
                }));
            }
        }
        let mut keys = BTreeSet::new();
        let has_written = !last.is_empty();
        for (key, value) in last {
            let found = lacking.map(|view| view.get(&key)).transpose()?;
            let is_equal = found
                .is_some_and(|record| record.map(|record| record.kv.value) == value.as_deref());
            if !is_equal {
                keys.insert(key);
            }
        }
        let held = Self::of(entries.len() as u64, keys);
        Ok((held.count > 0 || !has_written).then_some(held))
    }

    /// The keys that all changes after `revision` write.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn behind(space: &KeySpace<'_>, revision: i64) -> Result<Self, Error> {
        let start = Revision { main: revision.max(0).saturating_add(1), sub: 0 }.encode();
        let (mut keys, mut mains) = (BTreeSet::new(), BTreeSet::new());
        for item in space.bucket().map(Bucket::items).into_iter().flatten() {
            let item = item?;
            if item.key < start.as_slice() {
                continue;
            }
            let record = Record::decode(&item)?;
            mains.insert(record.key.revision.main);
            if is_readable(record.kv.key) {
                keys.insert(record.kv.key.to_vec());
            }
        }
        Ok(Self::of(mains.len() as u64, keys))
    }
}
