//! Checks that the WALs which a recovery has applied really continue the db that it started from.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    account::{DataLossLedger, RecoveredData},
    damaged_db::DamagedDbScan,
    intact_db::{EMPTY_DB_REVISION, IntactDb},
    leases_and_auth::has_write,
    line::{LedgerLine, RelationToRecoveredData},
    log_entries::WalEntries,
    parts::{DbAndWal, LedgerError, RecoveryInput},
    proof::{RecoveredPrefix, RecoveryEvidence},
    reason::{LossCheckOutcome, WalEvidence},
    requests::{RevisionCondition, highest_named_revision, may_put_key, revision_conditions},
    wal_match::{WalMatch, find_last_applied_write, match_wal_with_db},
};
use crate::{
    formats::pb::wire::{EntryRef, KeyValueRef},
    input::member::Opened,
    keyspace::mvcc,
    recovery::input_index::{InputIndex, PerInput},
};

/// The claim that the WAL of an input was applied to another db than its own.
/// [`DataLossLedger::check_inputs`] verifies that the two belong together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedWal {
    /// Index of the input.
    pub input_index: InputIndex,
    /// The consistent index and the revision of the db before the first applied entry.
    pub consistent_index_before: u64,
    pub revision_before: i64,
    /// Index of the last applied entry.
    pub last_index: u64,
}

impl AppliedWal {
    /// Records the last WAL replay on `opened`, for a later check that the WAL belongs to that db.
    /// Returns `None` if no WAL was replayed.
    pub fn from_last_replay(wal_input_index: InputIndex, opened: &Opened) -> Option<Self> {
        let replay = opened.wal_replay()?;
        Some(Self {
            input_index: wal_input_index,
            consistent_index_before: replay.consistent_index,
            revision_before: replay.revision_before_replay,
            last_index: replay.applied_to(),
        })
    }

    /// What a restore must have added to a backup at `backup_revision` before this replay began.
    fn revision_bump_from(self, backup_revision: i64) -> i64 {
        self.revision_before - backup_revision
    }

    /// Whether the replay began right after the entries that a restore wrote into `wal`.
    fn starts_at_restore(self, wal: &WalEntries<'_>) -> bool {
        wal.restore_index == Some(self.consistent_index_before)
    }
}

impl DataLossLedger {
    /// Checks each WAL that was applied to build the `recovered` data, and records in `evidence`
    /// that the recovered data has those entries.
    ///
    /// A WAL of another member, or one from after a restore, may not belong to the db that it was
    /// applied to. For each such WAL that is not proven to fit, the result has a report of
    /// the doubt, by the index of its input.
    pub(super) fn check_applied_wals(
        &mut self,
        evidence: &mut RecoveryEvidence<'_, '_>,
        recovered: &RecoveredData<'_>,
        given_inputs: &[RecoveryInput<'_>],
    ) -> Result<BTreeMap<InputIndex, LedgerLine>, LedgerError> {
        let inputs = evidence.inputs;
        let base_input = inputs.for_input(recovered.base_input);
        let mut warnings = BTreeMap::new();

        if let Some(joined_entries) = recovered.joined_entries {
            if let Some(last_index) =
                last_applied_joined_index(evidence.recovered_db, joined_entries, base_input)?
            {
                let joined_wal_index = InputIndex::new(given_inputs.len());
                evidence.record_applied_wal(joined_wal_index, last_index);
            }
            return Ok(warnings);
        }

        // The db before any other input's WAL was applied to it is not available if it was opened
        // with such a WAL.
        let standalone_replay = replay_on_standalone_db_file(recovered, given_inputs);
        let mut db_before_replay = None;
        if standalone_replay.is_none()
            && let Some(base_input) = base_input
        {
            db_before_replay = base_input.db.as_ref();
            evidence.record_base_wal(base_input, recovered.applied_wals.first());
        }

        for &replay in standalone_replay.iter().chain(recovered.applied_wals) {
            let Some(input) = inputs.for_input(replay.input_index) else { continue };
            let Some(wal) = &input.wal else { continue };

            let mut wal_match = evidence.check_wal_continues_db(
                wal,
                replay,
                db_before_replay,
                recovered.is_restore_from_base_confirmed,
            )?;
            if wal_match == WalMatch::Unknown
                && evidence.damaged_db_confirms_replay(input, replay, db_before_replay)?
            {
                wal_match = WalMatch::Confirmed;
            }
            if let Some(warning) = warning_about_replay(replay, wal, wal_match) {
                warnings.insert(replay.input_index, warning);
            }

            self.has_mismatched_wal |= wal_match == WalMatch::Contradicted;
            // Without a confirmed match, the real cluster may have had any revision.
            self.is_highest_served_revision_unknown |= wal_match != WalMatch::Confirmed;
            let restore_may_have_bumped_revision = wal.restore_index.is_some();
            let may_have_higher_revisions =
                wal_match != WalMatch::Confirmed || restore_may_have_bumped_revision;
            if may_have_higher_revisions {
                self.raise_highest_revision(highest_named_revision(wal));
            }
            evidence.record_applied_wal(replay.input_index, replay.last_index);
        }
        Ok(warnings)
    }
}

/// The raft index up to which `recovered_db` counts as having applied `joined_entries`. Both were
/// joined from the intact parts of several damaged inputs, of which `input_with_newest_db` has the
/// newest db. Returns `None` if the recovered data's revisions contradict the entries.
///
/// If the log ends before the recovered data does, the recovered data has normally applied all of
/// it, unless there was a forced start, or the db belongs to another cluster.
fn last_applied_joined_index(
    recovered_db: &IntactDb<'_>,
    joined_entries: &[EntryRef<'_>],
    input_with_newest_db: Option<&DbAndWal<'_>>,
) -> Result<Option<u64>, LedgerError> {
    let applied_index = recovered_db.applied_index;
    let ends_at_applied_index =
        joined_entries.last().is_some_and(|entry| entry.index == applied_index);
    if ends_at_applied_index {
        let wal_match = match_wal_with_db(recovered_db, recovered_db.revision, joined_entries)?;
        return Ok((wal_match != WalMatch::Contradicted).then_some(applied_index));
    }

    // A forced start in the lost end of the WAL drops uncommitted entries. So an entry counts only
    // if it was committed, or if its writes are found in the recovered data.
    if recovered_db.may_have_forced_new_cluster() {
        let commit_index = input_with_newest_db
            .and_then(|input| input.wal.as_ref())
            .map_or(0, |wal| wal.commit_index);
        let last_matched_index = find_last_applied_write(recovered_db, joined_entries)?
            .map_or(0, |write| write.raft_index);
        let last_surely_kept_index = last_matched_index.max(commit_index);
        return Ok(Some(last_surely_kept_index.min(applied_index)));
    }

    // Someone may have copied an old db into a cluster that had just started. Then the WAL begins
    // at index 1, and the db has none of its puts, although the db's index is higher.
    let starts_at_bootstrap = joined_entries.first().is_some_and(|entry| entry.index == 1);
    let has_put =
        joined_entries.iter().filter_map(EntryRef::request).any(|request| may_put_key(&request));
    let is_db_from_other_cluster = starts_at_bootstrap
        && has_put
        && find_last_applied_write(recovered_db, joined_entries)?.is_none();
    Ok((!is_db_from_other_cluster).then_some(applied_index))
}

/// Whether a restore of `backup` with a usual bump gives the revision at which `replay` began.
fn has_plausible_bump(backup: &IntactDb<'_>, replay: AppliedWal) -> bool {
    let is_plausible_bump_from =
        |revision: i64| is_plausible_bump(replay.revision_bump_from(revision));
    is_plausible_bump_from(backup.revision)
        || is_plausible_bump_from(backup.key_space.last_record())
}

/// Whether a restore is likely to have added this many revisions. It keeps the revision, or people
/// add a round number to it. Any other distance suggests the wrong backup.
fn is_plausible_bump(added_revisions: i64) -> bool {
    const ROUND_NUMBER: i64 = 1000;
    added_revisions % ROUND_NUMBER == 0
}

/// The replay on the db that the recovery started from, if that is not in a data dir. The caller
/// may have given a db file together with the WAL of some member, so the two need not belong
/// together.
fn replay_on_standalone_db_file(
    recovered: &RecoveredData<'_>,
    given_inputs: &[RecoveryInput<'_>],
) -> Option<AppliedWal> {
    let base = given_inputs.for_input(recovered.base_input)?.opened.ok()?;
    let is_data_dir = base.located().member.is_some();
    if is_data_dir { None } else { AppliedWal::from_last_replay(recovered.base_input, base) }
}

/// Warns about entries that were applied to another db than their own, unless they are proven to
/// continue it. Either way they count as a part of the recovered raft log.
fn warning_about_replay(
    replay: AppliedWal,
    wal: &WalEntries<'_>,
    wal_match: WalMatch,
) -> Option<LedgerLine> {
    let reason = match wal_match {
        WalMatch::Confirmed => return None,
        WalMatch::Contradicted => LossCheckOutcome::AppliedToDivergedTimeline,
        WalMatch::Unknown if replay.starts_at_restore(wal) => {
            LossCheckOutcome::AppliedToUnprovenBackup
        }
        WalMatch::Unknown => LossCheckOutcome::AppliedToUnprovenDb,
    };

    let has_applied_entries = replay.consistent_index_before < replay.last_index;
    let applied_range =
        has_applied_entries.then(|| (replay.consistent_index_before + 1, replay.last_index));
    Some(LedgerLine {
        entries: applied_range,
        timeline: RelationToRecoveredData::SameRaftLog,
        ..LedgerLine::new(reason)
    })
}

impl<'a> RecoveryEvidence<'_, 'a> {
    /// Records that the recovered data itself has applied the WAL of an input up to `last_index`.
    pub fn record_applied_wal(&mut self, input_index: InputIndex, last_index: u64) {
        let recovered_prefix = RecoveredPrefix::in_same_raft_log(last_index, WalEvidence::Applied);
        self.record_recovered_prefix(input_index, recovered_prefix);
    }

    /// Records the WAL of `base_input`, whose db the recovery started from, as a part of the
    /// recovered log, unless `next_replay` applies a new log that a restore began.
    fn record_base_wal(&mut self, base_input: &DbAndWal<'_>, next_replay: Option<&AppliedWal>) {
        let is_before_restore = next_replay.is_some_and(|replay| {
            let next_wal =
                self.inputs.for_input(replay.input_index).and_then(|input| input.wal.as_ref());
            next_wal.is_some_and(|wal| replay.starts_at_restore(wal))
        });

        if base_input.is_wal_replayed && !is_before_restore {
            let last_index = next_replay
                .map_or(self.recovered_db.applied_index, |replay| replay.consistent_index_before);
            self.record_applied_wal(base_input.input_index, last_index);
        }
    }

    /// `wal` was applied to a db from another input. Checks whether both have one timeline. A
    /// conflict with another applied WAL is a contradiction too.
    ///
    /// `db_before_replay` is that db as it was before, unless the user gave it together with the
    /// WAL.
    fn check_wal_continues_db(
        &self,
        wal: &WalEntries<'_>,
        replay: AppliedWal,
        db_before_replay: Option<&IntactDb<'_>>,
        has_user_confirmed_restore: bool,
    ) -> Result<WalMatch, mvcc::Error> {
        if self.first_conflict(wal).is_some() {
            return Ok(WalMatch::Contradicted);
        }

        let entries_before_replay = wal.up_to(replay.consistent_index_before);
        let wal_begins_with_new_cluster = wal.has_entry(1) && wal.restore_index.is_none();
        let starts_on_empty_db = replay.revision_before <= EMPTY_DB_REVISION
            && wal_begins_with_new_cluster
            && !has_write(entries_before_replay);
        if starts_on_empty_db || self.shares_recovered_entries(wal) {
            return Ok(WalMatch::Confirmed);
        }

        // The WAL of a restored cluster has no entry from before the restore that could be compared
        // with the db.
        if replay.starts_at_restore(wal) {
            let may_be_restored_backup =
                db_before_replay.is_none_or(|db| has_plausible_bump(db, replay));
            let is_proven = has_user_confirmed_restore
                || (may_be_restored_backup && self.compares_confirm_replay(wal, replay)?);
            return Ok(if is_proven { WalMatch::Confirmed } else { WalMatch::Unknown });
        }

        // If the WAL reaches back to the db's consistent index, its writes up to there must match
        // the db's last revisions.
        let wal_overlaps_db = wal.has_entry(replay.consistent_index_before);
        if wal_overlaps_db {
            let wal_match = match_wal_with_db(
                self.recovered_db,
                replay.revision_before,
                entries_before_replay,
            )?;
            if wal_match != WalMatch::Unknown {
                return Ok(wal_match);
            }
        }

        let is_proven = self.compares_confirm_replay(wal, replay)?;
        Ok(if is_proven { WalMatch::Confirmed } else { WalMatch::Unknown })
    }

    /// Whether the clients in `wal` saw the same revisions that replaying it, as `replay`
    /// describes, has given the recovered data.
    ///
    /// Their transactions compare keys with revisions. If most of those that lie after the start of
    /// the replay exist in the recovered data, with the same keys, then the WAL was applied to the
    /// right db.
    fn compares_confirm_replay(
        &self,
        wal: &WalEntries<'_>,
        replay: AppliedWal,
    ) -> Result<bool, mvcc::Error> {
        let mut versions_seen_by_clients = BTreeSet::new();
        for request in
            wal.after(replay.consistent_index_before).iter().filter_map(EntryRef::request)
        {
            for RevisionCondition { revision, key } in revision_conditions(&request) {
                if revision > replay.revision_before {
                    versions_seen_by_clients.insert((revision, key.to_vec()));
                }
            }
        }
        if versions_seen_by_clients.is_empty() {
            return Ok(false);
        }

        let mut matching_records = 0;
        for item in self.recovered_db.raw_records() {
            let kv = KeyValueRef::decode(item?.value).unwrap_or_default();
            let is_from_replay = kv.mod_revision > replay.revision_before;
            if is_from_replay
                && versions_seen_by_clients.contains(&(kv.mod_revision, kv.key.to_vec()))
            {
                matching_records += 1;
            }
        }

        let is_majority_in_recovered_db = 2 * matching_records > versions_seen_by_clients.len();
        Ok(is_majority_in_recovered_db)
    }

    /// Whether the damaged db of `input` still has records that equal those which its WAL made when
    /// it was applied to `db_before_replay`. That proves that the WAL continues this backup. It
    /// only counts if no revision bump was assumed, because any backup gives the same revisions
    /// with a bump that was chosen to fit.
    fn damaged_db_confirms_replay(
        &self,
        input: &DbAndWal<'a>,
        replay: AppliedWal,
        db_before_replay: Option<&IntactDb<'_>>,
    ) -> Result<bool, mvcc::Error> {
        let Some(damaged_db) = input.damaged_db else { return Ok(false) };
        let is_unbumped = db_before_replay.is_some_and(|db| db.revision == replay.revision_before);
        if !is_unbumped {
            return Ok(false);
        }

        let page_scan = DamagedDbScan::read(self, damaged_db)?;
        Ok(page_scan.agrees_after(replay.revision_before))
    }
}
