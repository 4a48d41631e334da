//! Checks whether the recovered data has the writes of an intact db.

use super::{
    db_pair::OldAndNewDb,
    intact_db::{DbPosition, IntactDb},
    line::LedgerLine,
    parts::{DbAndWal, InputWithDb},
    proof::{RecoveredPrefix, RecoveryEvidence},
    reason::{LossCheckOutcome, WalEvidence},
};
use crate::keyspace::mvcc::Error;

impl RecoveryEvidence<'_, '_> {
    /// Checks whether the recovered data has the writes of `db`, the intact db of `input`. If it
    /// has, it also has the WAL entries that this db applied, so `recovered_wal_prefix`, which says
    /// how far the recovered data has that WAL, is extended to them.
    pub fn check_db(
        &self,
        input: &DbAndWal<'_>,
        db: &IntactDb<'_>,
        recovered_wal_prefix: &mut Option<RecoveredPrefix>,
    ) -> Result<LedgerLine, Error> {
        let mut checked_position = db.position();
        let mut report = self.check_db_up_to(input, db, checked_position, *recovered_wal_prefix)?;

        // The whole WAL was replayed onto `db`, including a tail of entries that may not be
        // committed. Those are reported with the WAL, so try again without them.
        if report.is_possible_loss()
            && let Some(committed_position) = input.committed_position
        {
            let mut committed_report =
                self.check_db_up_to(input, db, committed_position, *recovered_wal_prefix)?;
            if !committed_report.is_possible_loss() {
                // The check of the WAL needs to know that these last entries made other revisions
                // than the recovered data has.
                let has_tail_diverged = report.has_diverged();
                if has_tail_diverged {
                    committed_report.mark_as_diverged();
                }
                checked_position = committed_position;
                report = committed_report;
            }
        }

        // Evidence from the WAL itself is stronger than that from its db. So it stays if the db
        // adds only entries that change nothing.
        let checked_index = checked_position.applied_index;
        let db_covers_more_entries = recovered_wal_prefix.is_none_or(|recovered_prefix| {
            recovered_prefix.last_index < checked_index
                && !self.lacks_only_no_op_entries(input, recovered_prefix, checked_index)
        });
        let is_replay_contained =
            input.is_wal_replayed && !report.is_possible_loss() && !db.is_blank();
        if is_replay_contained && db_covers_more_entries {
            let evidence = if report.cause.is_assumed_before_backup() {
                WalEvidence::AppliedToDbBeforeRestoredBackup
            } else {
                WalEvidence::AppliedToDbInRecoveredData
            };
            *recovered_wal_prefix = Some(RecoveredPrefix {
                last_index: checked_index,
                is_same_raft_log: report.shares_raft_log(),
                evidence,
            });
        }
        Ok(report)
    }

    /// Checks whether the recovered data has the writes that `db`, the db of `input`, had at
    /// `position`. `recovered_wal_prefix` is how far the recovered data has the WAL of that input.
    ///
    /// The recovered data may have compacted the revisions that would decide this. Then `db` is
    /// also compared with the next newer db that the recovered data is known to contain.
    fn check_db_up_to(
        &self,
        input: &DbAndWal<'_>,
        db: &IntactDb<'_>,
        position: DbPosition,
        recovered_wal_prefix: Option<RecoveredPrefix>,
    ) -> Result<LedgerLine, Error> {
        if db.is_blank() {
            return Ok(LedgerLine::new(LossCheckOutcome::HasNoWrites));
        }
        let pair = OldAndNewDb {
            new_db_evidence: self,
            old_input: input,
            old_db: db,
            old_db_position: position,
            new_db: self.recovered_db,
            old_wal_prefix: recovered_wal_prefix,
        };

        // A db that was rebuilt from a WAL in which a forced start discarded entries may differ
        // from the db that the member really had. Comparing its records would raise a false alarm,
        // so it is enough that the recovered data has applied the same entries.
        let has_wal_discarded_entries =
            input.wal.as_ref().is_some_and(|wal| !wal.discarded_runs.is_empty());
        let may_differ_from_original = input.is_rebuilt_from_wal && has_wal_discarded_entries;
        if may_differ_from_original && pair.new_has_old_entries() {
            return Ok(LedgerLine::new(LossCheckOutcome::ProducedByRecoveredEntries));
        }

        let mut report = pair.check_for_unrecovered_writes()?;
        let relies_on_assumed_entries = pair.new_has_old_entries()
            && recovered_wal_prefix.is_some_and(|prefix| prefix.is_only_assumed());
        if relies_on_assumed_entries && !report.is_possible_loss() {
            report = LedgerLine::new(LossCheckOutcome::BeforeRestoredBackup);
        }

        let is_inconclusive = if report.is_possible_loss() {
            report.is_inconclusive() && !report.cause.is_simulation_mismatch()
        } else {
            let compaction_may_hide_divergence =
                self.recovered_db.compact_revision > position.revision;
            compaction_may_hide_divergence && !pair.new_has_old_entries()
        };
        if !is_inconclusive {
            return Ok(report);
        }
        let Some(later) = self.oldest_contained_input_from(position.revision) else {
            return Ok(report);
        };

        // An assumption about the later db cannot prove anything about this one.
        let mut against_later_db = self.check_against_later_db(pair, &later)?;
        let is_later_db_unproven = self.assumed_inputs.contains(&later.input.input_index);
        if is_later_db_unproven && !against_later_db.is_possible_loss() {
            against_later_db = LedgerLine::new(LossCheckOutcome::BeforeRestoredBackup);
        }

        Ok(combine_reports(report, against_later_db, later.input.path.display().to_string()))
    }

    /// Compares the old db of `pair` with `later` instead of the recovered db.
    fn check_against_later_db(
        &self,
        pair: OldAndNewDb<'_>,
        later: &InputWithDb<'_, '_>,
    ) -> Result<LedgerLine, Error> {
        // Without the WALs of the later db, a db from another raft log could pass as an earlier
        // state of it.
        let is_rebuilt_from_wal = false;
        let mut later_db_evidence =
            RecoveryEvidence::new(later.db, is_rebuilt_from_wal, self.inputs, self.progress);
        if later.input.is_wal_replayed {
            later_db_evidence.record_applied_wal(later.input.input_index, later.db.applied_index);
        }
        later_db_evidence.record_matching_wals()?;

        let pair_with_later_db = OldAndNewDb {
            new_db_evidence: &later_db_evidence,
            new_db: later.db,
            old_wal_prefix: None,
            ..pair
        };
        pair_with_later_db.check_for_unrecovered_writes()
    }

    /// The oldest db that the recovered data is known to contain and that has reached
    /// `min_revision`. A copy of the recovered db itself does not count.
    fn oldest_contained_input_from(&self, min_revision: i64) -> Option<InputWithDb<'_, '_>> {
        let is_copy_of_recovered_db =
            |db: &IntactDb<'_>| db.position() == self.recovered_db.position();

        self.contained_inputs
            .iter()
            .filter_map(|input| input.with_intact_db())
            .filter(|candidate| candidate.db.revision >= min_revision)
            .filter(|candidate| !is_copy_of_recovered_db(candidate.db))
            .min_by_key(|candidate| (candidate.db.revision, candidate.db.applied_index))
    }
}

/// Combines two results for one old db: `against_recovered_db` from comparing it with the recovered
/// data, and `against_later_db` from comparing it with `later_db`, a newer db that the recovered
/// data contains.
///
/// If that newer db has the old one's writes, the recovered data has them too. If it shows a fork
/// that the recovered data's compaction has hidden, that is a possible loss. A proven result
/// replaces one that is only assumed.
fn combine_reports(
    against_recovered_db: LedgerLine,
    against_later_db: LedgerLine,
    later_db: String,
) -> LedgerLine {
    let seems_recovered = !against_recovered_db.is_possible_loss();
    if against_later_db.is_possible_loss() {
        if seems_recovered && against_later_db.has_diverged() {
            return LedgerLine::new(LossCheckOutcome::DivergesFromLaterDb { later_db });
        }
        return against_recovered_db;
    }

    let is_only_assumed = against_later_db.cause.is_only_assumed_harmless();
    if is_only_assumed {
        return if seems_recovered { against_recovered_db } else { against_later_db };
    }

    let is_proven_directly =
        seems_recovered && !against_recovered_db.cause.is_only_assumed_harmless();
    if is_proven_directly {
        against_recovered_db
    } else {
        LedgerLine::new(LossCheckOutcome::RecoveredViaLaterDb { later_db })
    }
}
