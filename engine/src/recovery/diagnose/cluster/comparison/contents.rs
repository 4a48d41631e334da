//! Compares the data of members, and finds the writes that only one of them has.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use crate::recovery::diagnose::{Difference, compare, records};
use crate::{
    base::progress::Progress,
    base::progress::Silent,
    formats::{bolt::Bucket, pb::requestpb::KeyWrite, wal::Log},
    input::member::Opened,
    keyspace::mvcc::{Error, KeySpace, Record, View, is_readable_by_clients},
    keyspace::schema::{Revision, Store},
    recovery::input_index::InputIndex,
};

/// Maximum number of keys to list.
const MAX_LISTED_KEYS: usize = 20;

/// Groups of paths with equal contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The paths with equal contents. The largest group comes first. A path that agrees
    /// with several groups is in none.
    pub groups: Vec<Vec<InputIndex>>,
    /// The differences between the groups.
    pub differences: Vec<DifferingPair>,
    /// The paths whose db differs from their own log, so their contents are wrong.
    pub contradicted_by_wal: Vec<InputIndex>,
}

/// The differences between two states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DifferingPair {
    pub one: InputIndex,
    pub other: InputIndex,
    /// The differences.
    pub difference: Difference,
}

/// The records of a path.
#[derive(Debug)]
pub struct Content<'a> {
    pub input: InputIndex,
    /// Raft index of the last entry in it, if all members have the same contents after that.
    pub applied: Option<u64>,
    /// All records.
    pub store: Store<'a>,
    /// The records of keys.
    pub space: KeySpace<'a>,
}

/// The result of comparing two inputs.
pub(crate) enum DataComparison {
    Equal,
    Different(Difference),
    /// They need not be equal, for example because a restore may lie between them.
    Unknown,
}

impl DifferingPair {
    pub(super) fn inputs(&self) -> [InputIndex; 2] {
        [self.one, self.other]
    }
}

impl<'a> Content<'a> {
    /// Returns `None` if `opened` has no database.
    pub(super) fn open(
        input: InputIndex,
        opened: &'a Opened,
        applied_index: Option<u64>,
    ) -> Result<Option<Self>, Error> {
        let Ok(db) = opened.database() else { return Ok(None) };
        let store = Store::new(db);
        let key_space = KeySpace::open(&store)?;

        Ok(Some(Self { input, applied: applied_index, store, space: key_space }))
    }

    /// Compares this member's data with that of `newer`, whose revision is at least as high.
    ///
    /// A member that merely lags behind is `Equal`. The two are `Different` if they disagree at a
    /// revision that both have, if `newer` has more extra revisions than extra raft entries, or if
    /// their other buckets differ at the same applied index.
    pub(super) fn compare_with_newer(
        &self,
        newer: &Content<'_>,
        progress: &dyn Progress,
    ) -> Result<DataComparison, Error> {
        if let Some(difference) = compare(&newer.space, &self.space, progress)? {
            return Ok(DataComparison::Different(difference));
        }

        let Some(older_raft_index) = self.applied else { return Ok(DataComparison::Equal) };
        let Some(newer_raft_index) = newer.applied else { return Ok(DataComparison::Equal) };

        // An entry makes at most one revision.
        let newer_revision = newer.space.current_revision();
        let extra_revisions = newer_revision.abs_diff(self.space.current_revision());
        let extra_entries = newer_raft_index.saturating_sub(older_raft_index);
        let can_lag_explain_revisions = extra_revisions <= extra_entries;
        if !can_lag_explain_revisions {
            return self.describe_missing_revisions(newer).map(DataComparison::Different);
        }
        let must_other_buckets_match = older_raft_index == newer_raft_index;
        if !must_other_buckets_match {
            return Ok(DataComparison::Equal);
        }

        let differing_keys = records::differing_non_key_records(&self.store, &newer.store)?;
        Ok(difference_in_keys(differing_keys, newer_revision)
            .map_or(DataComparison::Equal, DataComparison::Different))
    }

    /// Describes the revisions that `newer` has beyond this db's current revision as a difference,
    /// with the keys that they change. The caller has found that replication lag does not explain
    /// them.
    pub(super) fn describe_missing_revisions(
        &self,
        newer: &Content<'_>,
    ) -> Result<Difference, Error> {
        let older_revision = self.space.current_revision();
        let last_compared_revision = newer.space.current_revision();
        let first_missing_revision = older_revision.saturating_add(1);
        let missing_writes = UnsharedWrites::writes_after(&newer.space, &self.space)?;

        Ok(Difference {
            first_revision: Some(first_missing_revision),
            ..difference_beyond_values(
                missing_writes.keys,
                missing_writes.count,
                last_compared_revision,
            )
        })
    }
}

impl Contents {
    /// Sorts `inputs` into groups with equal data, the largest first.
    ///
    /// Each input is compared with the first of every group. It joins a group if it equals only
    /// that one, and starts a new group if it equals none and differs from at least one. Otherwise
    /// it is left out. `compare_data` gets its two arguments in the order of `inputs`.
    pub(super) fn group_by_equal_data<'a>(
        inputs: &[&Content<'a>],
        compare_data: impl Fn(&Content<'a>, &Content<'a>) -> Result<DataComparison, Error>,
    ) -> Result<Self, Error> {
        let mut groups: Vec<EqualDataGroup<'_, 'a>> = Vec::new();
        let mut differences = Vec::new();

        for &input in inputs {
            let is_first_input = groups.is_empty();
            let mut revision_of_difference = None;
            let mut equal_groups = Vec::new();
            for group in &mut groups {
                match compare_data(group.representative, input)? {
                    DataComparison::Equal => equal_groups.push(group),
                    DataComparison::Different(difference) => {
                        let revision = difference.first_revision.unwrap_or(difference.keys_at);
                        revision_of_difference = revision_of_difference.max(Some(revision));
                        differences.push(DifferingPair {
                            one: group.representative.input,
                            other: input.input,
                            difference,
                        });
                    }
                    DataComparison::Unknown => {}
                }
            }

            match equal_groups.as_mut_slice() {
                [] if is_first_input || revision_of_difference.is_some() => {
                    for group in &mut groups {
                        group.remove_undecided_inputs(
                            input,
                            revision_of_difference,
                            &compare_data,
                        )?;
                    }
                    groups.push(EqualDataGroup { representative: input, equal_inputs: Vec::new() });
                }
                [only_equal_group] => only_equal_group.equal_inputs.push(input),
                // The input cannot be compared, or is older than the divergence.
                _ => {}
            }
        }

        let mut groups = Vec::from_iter(groups.iter().map(EqualDataGroup::input_indexes));
        groups.sort_by_key(|group| (Reverse(group.len()), group.first().copied()));
        Ok(Self { groups, differences, ..Self::default() })
    }

    pub(crate) fn has_different_data(&self) -> bool {
        self.groups.len() > 1
    }

    pub(crate) fn is_in_any_group(&self, input: InputIndex) -> bool {
        self.group_number_of(input).is_some()
    }

    /// Whether `input` was compared, and is outside the group whose data is taken to be correct.
    pub(crate) fn has_wrong_data(&self, input: InputIndex) -> bool {
        self.is_in_any_group(input)
            && self
                .inputs_with_correct_data()
                .is_some_and(|correct_inputs| !correct_inputs.contains(&input))
    }

    fn group_number_of(&self, input: InputIndex) -> Option<usize> {
        self.groups.iter().position(|group| group.contains(&input))
    }

    pub(crate) fn mark_contradicted_by_wal(
        &mut self,
        inputs: impl IntoIterator<Item = InputIndex>,
    ) {
        self.contradicted_by_wal.extend(inputs);
    }

    pub(super) fn is_contradicted_by_wal(&self, input: InputIndex) -> bool {
        self.contradicted_by_wal.contains(&input)
    }

    /// The inputs whose data is taken to be correct: the group with more than half
    /// of the grouped inputs, or else the only group with a db that its own WAL does not
    /// contradict. Returns `None` if neither rule selects a group.
    pub(crate) fn inputs_with_correct_data(&self) -> Option<&[InputIndex]> {
        if self.has_majority() {
            let largest_group = self.groups.first()?;
            return Some(largest_group);
        }

        let mut plausible_groups = self
            .groups
            .iter()
            .filter(|group| group.iter().any(|&input| !self.is_contradicted_by_wal(input)));
        let first_plausible_group = plausible_groups.next()?;
        let is_only_plausible_group = plausible_groups.next().is_none();

        is_only_plausible_group.then_some(first_plausible_group)
    }

    /// How the data of the inputs `a` and `b` differs. The result comes from
    /// comparing one representative of each input's group. Returns `None` if both are in one group,
    /// either is in none, or no difference was recorded.
    pub(crate) fn difference_between(&self, a: InputIndex, b: InputIndex) -> Option<&Difference> {
        let group_a = self.group_number_of(a)?;
        let group_b = self.group_number_of(b)?;

        let differing_pair = self.differences.iter().find(|pair| {
            let groups = pair.inputs().map(|input| self.group_number_of(input));
            groups == [Some(group_a), Some(group_b)] || groups == [Some(group_b), Some(group_a)]
        })?;

        Some(&differing_pair.difference)
    }

    /// Whether the largest group of inputs with equal data has more than half of all grouped
    /// inputs. This counts inputs, not raft voters.
    pub fn has_majority(&self) -> bool {
        let input_count: usize = self.groups.iter().map(Vec::len).sum();
        self.groups.first().is_some_and(|largest| largest.len() * 2 > input_count)
    }

    pub(crate) fn has_compared_inputs(&self) -> bool {
        !self.groups.is_empty()
    }
}

/// Orders the inputs by descending revision, and equal ones by their index. The first input of a
/// group represents it in comparisons, and an older state would hide differences in later
/// revisions.
pub(super) fn newest_first<'s, 'a>(inputs: &'s [Content<'a>]) -> Vec<&'s Content<'a>> {
    let mut sorted = Vec::from_iter(inputs);
    sorted.sort_by_key(|content| (Reverse(content.space.current_revision()), content.input));
    sorted
}

/// Inputs with equal data. Further inputs are compared only with the `representative`.
struct EqualDataGroup<'s, 'a> {
    representative: &'s Content<'a>,
    equal_inputs: Vec<&'s Content<'a>>,
}

impl<'a> EqualDataGroup<'_, 'a> {
    /// Removes the inputs that do not show whether this group or another one is right: those that
    /// agree with the other group too, and old copies that cannot be compared with it and end
    /// before the difference.
    fn remove_undecided_inputs(
        &mut self,
        input_of_other_group: &Content<'a>,
        revision_of_difference: Option<i64>,
        compare_data: &impl Fn(&Content<'a>, &Content<'a>) -> Result<DataComparison, Error>,
    ) -> Result<(), Error> {
        for input in std::mem::take(&mut self.equal_inputs) {
            let ends_before_difference = revision_of_difference
                .is_some_and(|revision| input.space.current_revision() < revision);
            let predates_divergence = match compare_data(input, input_of_other_group)? {
                DataComparison::Equal => true,
                DataComparison::Different(_) => false,
                DataComparison::Unknown => ends_before_difference,
            };
            if !predates_divergence {
                self.equal_inputs.push(input);
            }
        }

        Ok(())
    }

    fn input_indexes(&self) -> Vec<InputIndex> {
        std::iter::once(&self.representative)
            .chain(&self.equal_inputs)
            .map(|content| content.input)
            .collect()
    }
}

/// Describes `differing_keys` as a difference whose first revision is unknown. Returns `None` if
/// there are no such keys.
pub(super) fn difference_in_keys(
    differing_keys: Vec<Vec<u8>>,
    revision: i64,
) -> Option<Difference> {
    if differing_keys.is_empty() {
        return None;
    }

    let key_count = differing_keys.len() as u64;
    let listed_keys = differing_keys.into_iter().take(MAX_LISTED_KEYS).collect();
    Some(difference_beyond_values(listed_keys, key_count, revision))
}

/// A difference that changed values alone do not explain, such as a missing key.
fn difference_beyond_values(
    listed_keys: Vec<Vec<u8>>,
    key_count: u64,
    last_compared_revision: i64,
) -> Difference {
    Difference {
        first_revision: None,
        compacted_start: None,
        compared_to: last_compared_revision,
        keys_at: last_compared_revision,
        keys: listed_keys,
        count: key_count,
        other_revisions: true,
    }
}

/// Data that one path has and another one lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnsharedWrites {
    /// Number of raft entries, or of revisions for a snapshot file.
    pub entries: u64,
    /// Whether that number is a lower bound.
    pub may_be_more: bool,
    /// The first keys that it writes or deletes, in order.
    pub keys: Vec<Vec<u8>>,
    /// The total number of keys.
    pub count: u64,
}

impl UnsharedWrites {
    /// Summarizes, for a report, writes that one input has and another lacks. They span
    /// `entry_count` raft entries or revisions, and change `keys`. All keys are counted, but at
    /// most `MAX_LISTED_KEYS` are listed.
    fn summarize(entry_count: u64, keys: BTreeSet<Vec<u8>>) -> Self {
        let count = keys.len() as u64;
        let keys = keys.into_iter().take(MAX_LISTED_KEYS).collect();
        Self { entries: entry_count, may_be_more: false, keys, count }
    }

    /// Summarizes what is lost without the WAL entries in `raft_indexes`: the keys
    /// that they put or delete. For a deleted range, only its first key is listed.
    ///
    /// `lacking_view` is the key space of a member without these entries. A key
    /// is left out if it already has its final value there. Returns `None` if the entries write
    /// keys and all of them are left out.
    ///
    /// # Errors
    /// If a record of `lacking_view` is damaged.
    pub(crate) fn from_wal_entries(
        log: &Log<'_>,
        raft_indexes: RangeInclusive<u64>,
        lacking_view: Option<&View<'_>>,
    ) -> Result<Option<Self>, Error> {
        let mut final_values = BTreeMap::new();
        let mut entry_indexes = BTreeSet::new();
        let effective_entries = log.effective();
        for logged in
            effective_entries.iter().filter(|logged| raft_indexes.contains(&logged.entry.index))
        {
            entry_indexes.insert(logged.entry.index);
            if let Some(request) = logged.request() {
                final_values.extend(request.writes().map(|write| match write {
                    KeyWrite::Put(put) => (put.key.clone(), Some(put.value.clone())),
                    KeyWrite::Delete(delete) => (delete.key.clone(), None),
                }));
            }
        }

        let has_writes = !final_values.is_empty();
        let mut changed_keys = BTreeSet::new();
        for (key, final_value) in final_values {
            let already_has_value = match lacking_view {
                Some(view) => {
                    view.get(&key)?.map(|record| record.kv.value) == final_value.as_deref()
                }
                None => false,
            };
            if !already_has_value {
                changed_keys.insert(key);
            }
        }

        let are_all_writes_redundant = has_writes && changed_keys.is_empty();
        if are_all_writes_redundant {
            return Ok(None);
        }

        Ok(Some(Self::summarize(entry_indexes.len() as u64, changed_keys)))
    }

    /// Summarizes the changes in `key_space` that the `older` one lacks: the number of revisions,
    /// and the keys that they put or delete. Compacted keys count if the two differ in them.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub(crate) fn writes_after(
        key_space: &KeySpace<'_>,
        older: &KeySpace<'_>,
    ) -> Result<Self, Error> {
        let (after_revision, mut last_bump) = (older.current_revision(), None);
        let first_record_key =
            Revision { main: after_revision.max(0).saturating_add(1), sub: 0 }.encode();
        let mut changed_keys = BTreeSet::new();
        let mut later_revisions = BTreeSet::new();

        for item in key_space.bucket().map(Bucket::items).into_iter().flatten() {
            let item = item?;
            if item.key < first_record_key.as_slice() {
                continue;
            }

            let record = Record::decode(&item)?;
            later_revisions.insert(record.key.revision.main);
            // A restore raises the revision by writing a record with an empty key.
            if is_readable_by_clients(record.kv.key) {
                changed_keys.insert(record.kv.key.to_vec());
            } else {
                last_bump = Some(record.key.revision.main);
            }
        }

        if key_space.compact_revision() > after_revision {
            let (old, new) = (View::latest(older, &Silent)?, View::latest(key_space, &Silent)?);
            let is_deleted = |key: &&&[u8]| new.all_keys().binary_search(key).is_err();
            changed_keys.extend(old.all_keys().iter().filter(is_deleted).map(|key| key.to_vec()));
        }
        // A bump skips revisions, so before it only those with a record are known.
        let counted_from = last_bump.unwrap_or(after_revision);
        let count = later_revisions.range(..=counted_from).count() as u64
            + key_space.current_revision().saturating_sub(counted_from).max(0).unsigned_abs();
        Ok(Self { may_be_more: last_bump.is_some(), ..Self::summarize(count, changed_keys) })
    }
}
