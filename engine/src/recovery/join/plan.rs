//! Decides where the joined records end and the replay of the joined WAL begins.

use std::{cmp::Reverse, collections::BTreeSet, ops::RangeInclusive};

use super::{
    anchors::{RevisionAtIndex, infer_wal_revisions},
    chain::JoinedWal,
    copy::{intact_bucket, scheduled_compact_revision},
    cut::{RecordSelection, gaps_up_to},
    family::SameHistoryCopies,
    fill::fill_history_from_wal,
    history::{add_unverified_records, merge_db_records},
    slot::{EMPTY_STORE_REVISION, HistoryItem, last_txn_up_to},
    tables::{BboltCommits, EMPTY_STORE_INDEX, MergedBucketCopies, NonKeyBucketGroup},
};
use crate::{
    base::progress::{Interrupted, Progress},
    forensics::salvage::SalvagedCommit,
    formats::pb::{requestpb::AlarmAction, wire::EntryRef},
    input::member::Proof,
    keyspace::schema::{auth, bucket},
};

/// Each start that is tried takes a pass over all records.
const MAX_TRIED_STARTS: usize = 8;

/// A db at `wal_replay_start`, to which the entries up to `last_index` are applied.
pub(super) struct DbRebuildPlan<'a> {
    pub wal_replay_start: RevisionAtIndex,
    pub last_index: u64,
    pub records: RecordSelection<'a>,
    /// In the order of [`NonKeyBucketGroup::ALL`].
    pub non_key_buckets: [MergedBucketCopies; 3],
    /// The entries that the replay needs, but that no WAL has.
    pub missing_indexes: Vec<RangeInclusive<u64>>,
}

impl DbRebuildPlan<'_> {
    /// Whether the cluster had these keys and values at `last_index`. Old revisions may be missing.
    pub fn yields_complete_state(&self) -> bool {
        !self.wal_replay_start.is_revision_guessed
            && self.missing_indexes.is_empty()
            && self.records.has_all_live_keys()
            && self.non_key_buckets.iter().all(|buckets| buckets.is_complete)
    }

    /// Whether the state is complete, no key is unverified, and the copies of the other buckets
    /// agree.
    pub fn yields_verified_state(&self) -> bool {
        self.yields_complete_state()
            && self.records.unverified_keys_by_reason.is_empty()
            && !self.non_key_buckets.iter().any(|buckets| buckets.copies_differ)
    }

    pub fn is_fully_verified(&self) -> bool {
        self.yields_verified_state() && self.records.has_full_history
    }
}

/// The entries to replay: those after `start`, up to `last_index`.
#[derive(Clone, Copy)]
struct ReplayRange {
    last_index: u64,
    start: RevisionAtIndex,
}

/// The records, bbolt commits and WAL entries of all copies of a family.
pub(super) struct MergedDbsAndWals<'f, 'a> {
    pub inputs: &'f SameHistoryCopies<'a>,
    pub wal: JoinedWal<'a>,
    pub bbolt_commits: BboltCommits<'f, 'a>,
    history: Vec<HistoryItem<'a>>,
    /// The positions from which the WAL could be replayed, ascending.
    replay_start_candidates: Vec<RevisionAtIndex>,
    /// The highest index and revision of any db. They can come from different dbs, so the pair is
    /// only a guess.
    newest_db_position: RevisionAtIndex,
    guessed_tombstone_revisions: Vec<i64>,
}

impl<'f, 'a> MergedDbsAndWals<'f, 'a> {
    /// Joins the WALs and merges the records of the dbs. The gaps are only filled by `fill_gaps`.
    pub fn new(
        inputs: &'f SameHistoryCopies<'a>,
        progress: &dyn Progress,
    ) -> Result<Self, Interrupted> {
        let wal = JoinedWal::new(inputs);
        let bbolt_commits = BboltCommits::collect(inputs, &wal);
        let replay_start_candidates =
            drop_contradicted_positions(&db_commit_positions(&bbolt_commits));
        let applied_index =
            bbolt_commits.iter().map(|commit| commit.index).max().unwrap_or_default();

        let db_compact_revision =
            bbolt_commits.iter().map(scheduled_compact_revision).fold(0, i64::max);
        let unapplied_entries = wal.entries_between(applied_index, u64::MAX);
        let max_compact_revision = unapplied_entries
            .iter()
            .filter_map(|entry| Some(entry.request()?.compaction?.revision))
            .fold(db_compact_revision, i64::max);
        let history = merge_db_records(inputs, max_compact_revision, progress)?;

        let last_revision =
            history.last().map_or(EMPTY_STORE_REVISION, |last| last_txn_up_to(last.revision));
        let newest_db_position = RevisionAtIndex {
            index: applied_index,
            revision: last_revision.max(db_compact_revision),
            is_revision_guessed: true,
        };

        Ok(Self {
            inputs,
            wal,
            bbolt_commits,
            history,
            replay_start_candidates,
            newest_db_position,
            guessed_tombstone_revisions: Vec::new(),
        })
    }

    pub fn selected_records(
        &self,
        plan: &DbRebuildPlan<'_>,
    ) -> impl Iterator<Item = &HistoryItem<'a>> {
        plan.records.history_positions.iter().map(|position| &self.history[*position])
    }

    /// Returns what is proven about `item`. A tombstone from the WAL may be only assumed, because
    /// even a proven transaction may have deleted other keys than those that seem to exist.
    pub fn proof_of(&self, item: &HistoryItem<'_>) -> Proof {
        let is_guessed_tombstone = item.tombstone
            && !item.is_in_any_db()
            && self.guessed_tombstone_revisions.binary_search(&item.revision.main).is_ok();
        if is_guessed_tombstone { Proof::Assumed } else { item.proof() }
    }

    /// Whether `plan` is verified, has its full history, and two members have each of its records
    /// without dispute. If so, the WAL has nothing to add to them.
    pub fn is_confirmed_by_two_members(&self, plan: &DbRebuildPlan<'_>) -> bool {
        let is_confirmed = |item: &HistoryItem<'_>| {
            !item.do_intact_dbs_disagree
                && self.inputs.count_distinct_members(item.found_in_dbs) > 1
        };
        plan.is_fully_verified() && self.selected_records(plan).all(is_confirmed)
    }

    /// Fills the gaps in the history with the records that the WAL proves, and then with those that
    /// are only likely.
    pub fn fill_gaps(&mut self, progress: &dyn Progress) -> Result<(), Interrupted> {
        let wal_parts = infer_wal_revisions(
            &self.wal,
            &self.history,
            &self.replay_start_candidates,
            self.first_rejectable_index(),
        );
        let filled = fill_history_from_wal(
            self.inputs,
            &self.history,
            &wal_parts,
            &self.replay_start_candidates,
            self.newest_db_position,
            progress,
        )?;

        self.history = filled.history;
        self.guessed_tombstone_revisions = filled.guessed_tombstone_revisions;
        self.replay_start_candidates.extend(filled.replay_start_candidates);
        self.replay_start_candidates.sort_unstable();
        self.replay_start_candidates.dedup();

        add_unverified_records(&mut self.history, self.inputs);
        Ok(())
    }

    /// The first entry that servers may have refused, because of authentication or an alarm.
    fn first_rejectable_index(&self) -> u64 {
        const FROM_THE_START: u64 = 0;
        const NEVER: u64 = u64::MAX;

        let mut indexes_with_auth_or_alarm = Vec::new();
        let mut indexes_without_either = Vec::new();
        for commit in self.bbolt_commits.iter() {
            match has_auth_or_alarm(commit) {
                Some(true) => indexes_with_auth_or_alarm.push(commit.index),
                Some(false) => indexes_without_either.push(commit.index),
                None => {}
            }
        }
        if self.bbolt_commits.cluster_began_empty {
            indexes_without_either.push(EMPTY_STORE_INDEX);
        }
        if let Some(entry) = self.wal.entries.iter().find(|entry| switches_auth_or_alarm(entry)) {
            indexes_with_auth_or_alarm.push(entry.index);
        }

        let Some(first_with_auth_or_alarm) = indexes_with_auth_or_alarm.into_iter().min() else {
            let is_nothing_known = indexes_without_either.is_empty();
            return if is_nothing_known { FROM_THE_START } else { NEVER };
        };

        let last_without_either = indexes_without_either
            .into_iter()
            .filter(|index| *index < first_with_auth_or_alarm)
            .max();
        match last_without_either {
            Some(index) => {
                let last_index_before_wal_gap = self.wal.last_index_reachable_from(index);
                last_index_before_wal_gap.min(first_with_auth_or_alarm)
            }
            None => FROM_THE_START,
        }
    }

    /// Plans a db with the newest records and entries, even if earlier ones are missing.
    pub fn plan_up_to_newest_entry(&self) -> DbRebuildPlan<'a> {
        let after_all_dbs = self
            .replay_start_candidates
            .iter()
            .filter(|candidate| candidate.has_reached(self.newest_db_position));
        let preferably_proven =
            after_all_dbs.min_by_key(|candidate| candidate.is_revision_guessed).copied();
        let start = preferably_proven.unwrap_or_else(|| self.guess_position_after_all_dbs());

        let last_wal_index = self.wal.entries.last().map_or(0, |last| last.index);
        self.plan_replay(ReplayRange { start, last_index: last_wal_index.max(start.index) })
    }

    /// Guesses a start for the replay if no candidate has reached the newest db.
    fn guess_position_after_all_dbs(&self) -> RevisionAtIndex {
        let last_candidate =
            self.replay_start_candidates.last().copied().unwrap_or(self.newest_db_position);
        let revision = self.newest_db_position.revision.max(last_candidate.revision);

        // A db can have records beyond its last readable commit. Each revision took an entry.
        let min_extra_entries = revision.abs_diff(last_candidate.revision);
        let index = last_candidate
            .index
            .saturating_add(min_extra_entries)
            .max(self.newest_db_position.index);
        RevisionAtIndex { index, revision, is_revision_guessed: true }
    }

    /// Returns the plans that give a complete state from a proven start, those that reach furthest
    /// first. Only the best [`MAX_TRIED_STARTS`] starts and the empty store are tried.
    pub fn complete_plans(&self) -> Vec<DbRebuildPlan<'a>> {
        let mut ranges = Vec::new();
        for &start in
            self.replay_start_candidates.iter().filter(|candidate| !candidate.is_revision_guessed)
        {
            if self.are_gaps_compacted(start.revision) {
                let last_index = self.wal.last_index_reachable_from(start.index);
                ranges.push(ReplayRange { last_index, start });
            }
        }
        ranges.sort_by_key(|range| Reverse((range.last_index, range.start)));

        let mut plans = Vec::new();
        for (rank, range) in ranges.into_iter().enumerate() {
            let replays_from_empty_store = range.start.index == EMPTY_STORE_INDEX;
            if rank < MAX_TRIED_STARTS || replays_from_empty_store {
                let plan = self.plan_replay(range);
                if plan.yields_complete_state() {
                    plans.push(plan);
                }
            }
        }
        plans
    }

    fn are_gaps_compacted(&self, revision: i64) -> bool {
        gaps_up_to(&self.history, revision)
            .all(|gap| gap.kind.is_explained_by_compaction_at(revision))
    }

    /// Selects the records of the db at `position`. The leases in `non_key_buckets` show which keys
    /// have probably been deleted with their lease.
    pub fn select_records_at(
        &self,
        position: RevisionAtIndex,
        min_compact_revision: i64,
        non_key_buckets: &[MergedBucketCopies; 3],
    ) -> RecordSelection<'a> {
        let [leases, ..] = non_key_buckets;
        let are_leases_known = leases.is_complete
            && !leases.copies_differ
            && self.wal.last_index_reachable_from(leases.applied_index) >= position.index;
        let stored_leases = leases.buckets.get(bucket::LEASE.as_bytes());

        let later_entries = self.wal.entries_between(leases.applied_index, position.index).iter();
        let granted_later = BTreeSet::from_iter(
            later_entries.filter_map(|entry| Some(entry.request()?.lease_grant?.id)),
        );

        let is_lease_revoked = |id: i64| {
            are_leases_known
                && !granted_later.contains(&id)
                && stored_leases
                    .is_some_and(|stored| !stored.contains_key(id.to_be_bytes().as_slice()))
        };
        RecordSelection::at_revision(
            &self.history,
            position.revision,
            min_compact_revision,
            &is_lease_revoked,
        )
    }

    /// Chooses the buckets and records of the db at the start of `range`, and finds the entries
    /// that the replay lacks.
    fn plan_replay(&self, range: ReplayRange) -> DbRebuildPlan<'a> {
        let ReplayRange { start, last_index } = range;
        let non_key_buckets = NonKeyBucketGroup::ALL
            .map(|group| self.bbolt_commits.choose_buckets(group, start.index, &self.wal));

        let min_compact_revision = self
            .bbolt_commits
            .up_to_index(start.index)
            .map(|commit| scheduled_compact_revision(commit).min(start.revision))
            .fold(0, i64::max);
        let mut records = self.select_records_at(start, min_compact_revision, &non_key_buckets);
        let is_in_uncompacted_history =
            |&revision: &i64| revision > records.compact_revision && revision <= start.revision;
        if self.guessed_tombstone_revisions.iter().any(is_in_uncompacted_history) {
            records.has_full_history = false;
        }

        // Incomplete buckets are reported as lost, whichever entries exist.
        let oldest_applied_index = non_key_buckets
            .iter()
            .filter(|buckets| buckets.is_complete)
            .map(|buckets| buckets.applied_index)
            .fold(start.index, u64::min);
        let missing_indexes = self.wal.missing_indexes(oldest_applied_index, last_index).collect();

        DbRebuildPlan {
            wal_replay_start: start,
            last_index,
            records,
            non_key_buckets,
            missing_indexes,
        }
    }
}

/// Returns the raft index and revision of each bbolt commit that has both, and of the empty store
/// if the cluster began with one.
fn db_commit_positions(bbolt_commits: &BboltCommits<'_, '_>) -> Vec<RevisionAtIndex> {
    let mut positions = Vec::new();
    if bbolt_commits.cluster_began_empty {
        positions.push(RevisionAtIndex {
            index: EMPTY_STORE_INDEX,
            revision: EMPTY_STORE_REVISION,
            is_revision_guessed: false,
        });
    }

    for commit in bbolt_commits.iter() {
        if let Some(revision) = commit.revision {
            positions.push(RevisionAtIndex {
                index: commit.index,
                revision,
                is_revision_guessed: false,
            });
        }
    }
    positions
}

/// Keeps the positions that have more supporters than each one that contradicts them, and sorts
/// them. One of two dbs that contradict each other is damaged, or has lost a write.
fn drop_contradicted_positions(positions: &[RevisionAtIndex]) -> Vec<RevisionAtIndex> {
    let count_supporters = |position: &RevisionAtIndex| {
        positions.iter().filter(|other| position.is_consistent_with(**other)).count()
    };
    let wins_every_conflict = |position: &RevisionAtIndex| {
        let mut conflicting =
            positions.iter().filter(|other| !position.is_consistent_with(**other));
        conflicting.all(|other| count_supporters(other) < count_supporters(position))
    };

    let mut kept = Vec::from_iter(positions.iter().copied().filter(wins_every_conflict));
    kept.sort_unstable();
    kept.dedup();
    kept
}

/// Whether authentication is enabled or an alarm is active. Returns `None` if damage hides the
/// answer.
fn has_auth_or_alarm(commit: &SalvagedCommit) -> Option<bool> {
    let enabled_flag = intact_bucket(commit, bucket::AUTH)?.get(auth::ENABLED.as_bytes());
    let is_auth_enabled = enabled_flag.is_some_and(|flag| *flag == [1]);
    Some(is_auth_enabled || !intact_bucket(commit, bucket::ALARM)?.is_empty())
}

fn switches_auth_or_alarm(entry: &EntryRef<'_>) -> bool {
    let Some(request) = entry.request() else { return false };
    request.auth_enable.is_some()
        || request.auth_disable.is_some()
        || request.alarm.is_some_and(|alarm| alarm.action != AlarmAction::Get as i32)
}
