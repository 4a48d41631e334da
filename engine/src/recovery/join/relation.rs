//! Compares two inputs for signs that they share a raft log, and for signs that they diverged.

use super::{
    copy::{BOOTSTRAP_TERM, ReadableCopy},
    requests::always_creates_revision,
};
use crate::{
    base::ids::MemberId,
    forensics::salvage::{SalvagedCommit, SalvagedRecord, SectorDamageSign},
    formats::pb::wire::KeyValueRef,
    input::replay::matching::writes::can_have_written,
    keyspace::schema::bucket,
};

/// Limits of the search for the last revisions of a db in a WAL.
const MAX_COMPARED_REVISIONS: i64 = 8;
const MAX_SEARCHED_ENTRIES: usize = 256;

/// A copy with its intact records sorted for comparison.
pub(super) struct ComparableCopy<'a> {
    /// Its position among the copies of all families.
    pub position: usize,
    pub copy: &'a ReadableCopy<'a>,
    /// Ascending by revision.
    intact_records: Vec<&'a SalvagedRecord<'a>>,
}

impl<'a> ComparableCopy<'a> {
    pub fn new(position: usize, copy: &'a ReadableCopy<'a>) -> Self {
        let mut intact_records = Vec::from_iter(
            copy.db.records.iter().filter(|record| record.damage_sign == SectorDamageSign::None),
        );
        intact_records.sort_by_key(|record| record.revision());
        intact_records.dedup_by_key(|record| record.revision());
        Self { position, copy, intact_records }
    }

    fn first_record_of_txn(&self, revision: i64) -> Option<&'a SalvagedRecord<'a>> {
        let position =
            self.intact_records.partition_point(|record| record.revision().main < revision);
        self.intact_records
            .get(position)
            .copied()
            .filter(|record| record.revision().main == revision)
    }

    /// Whether the last writes of this copy's db are in the WAL of `other`, up to the same raft
    /// index.
    fn has_applied_wal_of(&self, other: &ReadableCopy<'_>) -> bool {
        self.copy.unfreed_commits().any(|db_commit| self.last_puts_match_wal(db_commit, other))
    }

    /// Whether `other` has logged the last writes of `db_commit` in order, including a put.
    fn last_puts_match_wal(&self, db_commit: &SalvagedCommit, other: &ReadableCopy<'_>) -> bool {
        let Some(last_revision) = db_commit.revision else { return false };
        let Some(last_applied) = other.entry_at(db_commit.index) else { return false };
        if db_commit.term.is_some_and(|term| term != last_applied.entry.term) {
            return false;
        }

        let mut requests_newest_first = other
            .entries_up_to(db_commit.index)
            .iter()
            .rev()
            .take_while(|wal_entry| !wal_entry.is_separated_by_damage_from(last_applied))
            .take(MAX_SEARCHED_ENTRIES)
            .filter_map(|wal_entry| wal_entry.entry.request());

        let mut has_matching_put = false;
        let first_compared_revision = last_revision - MAX_COMPARED_REVISIONS + 1;
        for revision in (first_compared_revision..=last_revision).rev() {
            let Some(record) = self.first_record_of_txn(revision) else { break };
            let Ok(kv) = KeyValueRef::decode(record.encoded_key_value) else { return false };

            for request in requests_newest_first.by_ref() {
                if can_have_written(&request, record.tombstone, &kv) {
                    has_matching_put |= !record.tombstone;
                    break;
                }
                let must_have_written = always_creates_revision(&request);
                if must_have_written {
                    return false;
                }
            }
        }
        has_matching_put
    }
}

/// What the comparisons of one copy with those of a family have shown.
#[derive(Default)]
pub(super) struct CopyRelation {
    agrees_at_some_raft_index: bool,
    has_same_members: bool,
    pub has_diverged: bool,
    pub last_shared_revision: i64,
}

impl CopyRelation {
    pub fn shares_raft_log(&self) -> bool {
        self.agrees_at_some_raft_index && !self.has_diverged
    }

    pub fn may_share_records(&self) -> bool {
        let has_common_put = self.last_shared_revision > 0;
        has_common_put || (self.has_same_members && !self.has_diverged)
    }

    /// Compares the records, bbolt commits and WALs of two copies, and adds what they show.
    pub fn add_comparison(&mut self, left: &ComparableCopy<'_>, right: &ComparableCopy<'_>) {
        let records = compare_records(left, right);
        self.last_shared_revision = self.last_shared_revision.max(records.last_equal_put_revision);
        self.has_diverged |= records.has_diverged
            || cluster_ids_differ(left.copy, right.copy)
            || may_have_forced_out(left.copy, right.copy)
            || may_have_forced_out(right.copy, left.copy);
        self.agrees_at_some_raft_index |=
            left.has_applied_wal_of(right.copy) || right.has_applied_wal_of(left.copy);

        let has_equal_put = records.last_equal_put_revision > 0;
        for left_commit in left.copy.unfreed_commits() {
            for right_commit in right.copy.unfreed_commits() {
                self.has_same_members |= have_same_member_ids(left_commit, right_commit);
                self.agrees_at_some_raft_index |=
                    has_equal_put && are_at_same_entry(left_commit, right_commit);
            }
        }

        self.compare_wals(left.copy, right.copy);
    }

    /// Compares the entries that both WALs have at the same index. An equal request shows a shared
    /// raft log. A difference shows divergence, unless a later leader can have replaced one of the
    /// entries.
    fn compare_wals(&mut self, left_copy: &ReadableCopy<'_>, right_copy: &ReadableCopy<'_>) {
        let commit_index =
            |copy: &ReadableCopy<'_>| copy.commit_index_by_term.values().copied().max();
        let committed_in_both = commit_index(left_copy).min(commit_index(right_copy));

        for left in &left_copy.wal_entries {
            let Some(right) = right_copy.entry_at(left.entry.index) else { continue };
            let is_same_term = left.entry.term == right.entry.term;
            if is_same_term && left.entry.data == right.entry.data {
                // Only a request has an id that no other history repeats.
                let has_unique_request_id = left.entry.is_normal() && !left.entry.data.is_empty();
                self.agrees_at_some_raft_index |= has_unique_request_id;
                continue;
            }

            // Each member writes the entries of term 1 itself.
            let are_both_bootstrap_entries =
                left.entry.term.max(right.entry.term) <= BOOTSTRAP_TERM;
            if !are_both_bootstrap_entries {
                let are_both_known_committed = Some(left.entry.index) <= committed_in_both
                    && !left_copy.may_be_overwritten_unseen(left)
                    && !right_copy.may_be_overwritten_unseen(right);
                let may_be_overwritten = !is_same_term && !are_both_known_committed;
                self.has_diverged |= !may_be_overwritten;
            }
        }
    }
}

struct RecordComparison {
    /// The revision of the last put that both copies have before any divergence, or 0.
    last_equal_put_revision: i64,
    has_diverged: bool,
}

/// Compares the intact records that both copies have at the same revision, up to the first
/// difference that damage cannot explain.
fn compare_records(
    left_copy: &ComparableCopy<'_>,
    right_copy: &ComparableCopy<'_>,
) -> RecordComparison {
    let mut right_records = right_copy.intact_records.iter().peekable();
    let mut last_equal_put_revision = 0;

    for left in &left_copy.intact_records {
        let revision = left.revision();
        while right_records.next_if(|right| right.revision() < revision).is_some() {}
        let Some(right) = right_records.next_if(|right| right.revision() == revision) else {
            continue;
        };

        let is_equal = left.encoded_key_value == right.encoded_key_value;
        if !is_equal
            && !can_damage_explain_difference(left.encoded_key_value, right.encoded_key_value)
        {
            return RecordComparison { last_equal_put_revision, has_diverged: true };
        }
        if is_equal && !left.tombstone {
            last_equal_put_revision = revision.main;
        }
    }
    RecordComparison { last_equal_put_revision, has_diverged: false }
}

/// Whether two encoded records can be the same one with damage. Damage changes one byte, or a part
/// of the value, and never the length.
fn can_damage_explain_difference(left: &[u8], right: &[u8]) -> bool {
    let without_value =
        |record| KeyValueRef::decode(record).ok().map(|kv| KeyValueRef { value: &[], ..kv });

    left.len() == right.len()
        && (without_value(left) == without_value(right) || count_differing_bytes(left, right) == 1)
}

pub(super) fn count_differing_bytes(left: &[u8], right: &[u8]) -> usize {
    left.iter().zip(right).filter(|(left, right)| left != right).count()
}

fn cluster_ids_differ(left: &ReadableCopy<'_>, right: &ReadableCopy<'_>) -> bool {
    match (left.wal_owner, right.wal_owner) {
        (Some(left), Some(right)) => left.cluster_id() != right.cluster_id(),
        _ => false,
    }
}

fn have_same_member_ids(left: &SalvagedCommit, right: &SalvagedCommit) -> bool {
    match (left.non_key_bucket(bucket::MEMBERS), right.non_key_bucket(bucket::MEMBERS)) {
        (Some(left), Some(right)) => left.records.keys().eq(right.records.keys()),
        _ => false,
    }
}

/// Whether two commits have the same index and term, and the same revision if both know it.
fn are_at_same_entry(left: &SalvagedCommit, right: &SalvagedCommit) -> bool {
    let are_revisions_known = left.revision.is_some() && right.revision.is_some();
    let revisions_differ = are_revisions_known && left.revision != right.revision;
    left.index == right.index && left.term == right.term && !revisions_differ
}

/// Whether `copy` may have removed the member of `other` with `--force-new-cluster`. A WAL shows
/// whether a removal was forced, but a db does not, so there any removal counts.
fn may_have_forced_out(copy: &ReadableCopy<'_>, other: &ReadableCopy<'_>) -> bool {
    let Some(owner) = other.wal_owner else { return false };
    let member = MemberId(owner.node_id());

    let is_removed_in_db = copy
        .unfreed_commits()
        .filter_map(|db_commit| db_commit.non_key_bucket(bucket::MEMBERS_REMOVED))
        .any(|removed| removed.records.contains_key(member.to_string().as_bytes()));
    let mut removals = copy.wal_entries.iter().filter_map(|wal_entry| wal_entry.entry.removal());
    is_removed_in_db || removals.any(|removal| removal.is_forced && removal.member == member)
}
