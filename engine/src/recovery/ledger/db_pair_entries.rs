//! Checks whether the WAL entries between two dbs lead from the old one to the new one.

use super::{
    db_pair::OldAndNewDb,
    line::LedgerLine,
    log_entries::BEFORE_FIRST_INDEX,
    reason::LossCheckOutcome,
    records::RecordComparison,
    simulation::{SimulationResult, simulate_and_compare},
    vanished::find_vanished_keys,
    wal_match::WalMatch,
};
use crate::keyspace::mvcc::Error;

/// What the entries between the old db and the new one show.
pub(super) enum WalSimulationVerdict {
    /// The entries after the old db's index lead to the new db.
    NewContinuesOld,
    /// The entries after a restore of the old db lead to the new db.
    NewRestoredFromOld,
    /// The entries lead to other keys, or another revision, than the new db has.
    NewDbHasWrongKeys(Box<LedgerLine>),
    /// The entries after the old db's index do not lead to the new db, but the old db may just
    /// belong to another raft log.
    NewDoesNotContinueOld,
    Inconclusive,
}

/// A raft index from which the new db's entries may continue the old db.
struct WalSimulationStart {
    raft_index: u64,
    /// The verdict if the simulation from `raft_index` gives the keys of the new db.
    verdict_on_match: WalSimulationVerdict,
}

impl OldAndNewDb<'_> {
    /// Applies the new db's WAL entries to the keys of the old db, and checks that they lead to the
    /// keys of the new db. `log_match` says whether the entries before the old db's
    /// index have made the old db.
    pub fn simulate_later_entries(
        &self,
        comparison: &RecordComparison<'_>,
        last_old_write_revision: i64,
        log_match: WalMatch,
    ) -> Result<WalSimulationVerdict, Error> {
        let Self { new_db_evidence, old_db, new_db, old_db_position, .. } = *self;
        let is_last_write_compacted = old_db.compact_revision > last_old_write_revision;
        if is_last_write_compacted {
            return Ok(WalSimulationVerdict::Inconclusive);
        }

        let mut verdict = WalSimulationVerdict::Inconclusive;
        for start in self.simulation_starts(comparison, last_old_write_revision, log_match) {
            let later = new_db_evidence.entries_after(start.raft_index);
            if !later.is_complete {
                continue;
            }
            let is_nothing_to_simulate =
                later.entries.is_empty() && last_old_write_revision == new_db.revision;
            if is_nothing_to_simulate {
                return Ok(WalSimulationVerdict::Inconclusive);
            }

            let start_revision = comparison.new_bumped_to.unwrap_or(old_db_position.revision);
            let simulation = simulate_and_compare(
                old_db,
                last_old_write_revision,
                start_revision,
                &later.entries,
                new_db,
                new_db_evidence.progress,
            )?;
            let matches_except_for_missing_keys = simulation.final_revision == new_db.revision
                && simulation.differing_keys.is_empty();
            if matches_except_for_missing_keys && simulation.missing_keys.is_empty() {
                return Ok(start.verdict_on_match);
            }

            // A mismatch only counts against the new db if the simulation began at the right index.
            let is_start_index_confirmed =
                log_match == WalMatch::Confirmed || matches_except_for_missing_keys;
            let is_old_freshly_restored = self.is_old_db_freshly_restored(&start, log_match);
            let has_lost_writes_since_restore =
                is_old_freshly_restored && simulation.final_revision > new_db.revision;
            let is_new_db_at_fault = is_start_index_confirmed || has_lost_writes_since_restore;
            if simulation.is_certain && is_new_db_at_fault {
                return Ok(WalSimulationVerdict::NewDbHasWrongKeys(Box::new(
                    self.describe_mismatch(&simulation),
                )));
            }

            let assumes_same_raft_log =
                matches!(start.verdict_on_match, WalSimulationVerdict::NewContinuesOld);
            if simulation.is_certain && assumes_same_raft_log {
                verdict = WalSimulationVerdict::NewDoesNotContinueOld;
            }
        }

        match self.check_for_vanished_keys(last_old_write_revision, log_match)? {
            Some(report) => Ok(WalSimulationVerdict::NewDbHasWrongKeys(Box::new(report))),
            None => Ok(verdict),
        }
    }

    /// Whether the old db seems to be the one that the restore of the new cluster created. No write
    /// can prove that, but its raft index then lies before the first write in the restored
    /// cluster's WAL.
    fn is_old_db_freshly_restored(&self, start: &WalSimulationStart, log_match: WalMatch) -> bool {
        let starts_at_end_of_old_db = start.raft_index == self.old_db_position.applied_index;
        let is_match_undecided = log_match == WalMatch::Unknown;
        starts_at_end_of_old_db
            && is_match_undecided
            && self.new_db_evidence.is_freshly_restored_at(start.raft_index)
    }

    /// The raft indexes from which the new db's entries may continue the old db: the beginning of a
    /// restored raft log, in case the old db is the restored backup, and the old db's own index.
    fn simulation_starts(
        &self,
        comparison: &RecordComparison<'_>,
        last_old_write_revision: i64,
        log_match: WalMatch,
    ) -> Vec<WalSimulationStart> {
        // A restore with `--bump-revision` shows the backup's revision. Without it, only a lower
        // bound is known.
        let may_end_at_restored_revision = match comparison.new_restored_from {
            Some(restored_revision) => restored_revision == last_old_write_revision,
            None => last_old_write_revision >= self.new_db.min_start_revision(),
        };
        let old_may_be_restored_backup =
            log_match != WalMatch::Confirmed && may_end_at_restored_revision;

        let mut starts = Vec::new();
        if old_may_be_restored_backup && let Some(raft_index) = self.new_db_evidence.restore_index()
        {
            starts.push(WalSimulationStart {
                raft_index,
                verdict_on_match: WalSimulationVerdict::NewRestoredFromOld,
            });
        }
        let may_share_raft_log = log_match != WalMatch::Contradicted;
        if may_share_raft_log {
            starts.push(WalSimulationStart {
                raft_index: self.old_db_position.applied_index,
                verdict_on_match: WalSimulationVerdict::NewContinuesOld,
            });
        }
        starts
    }

    /// Reports that the simulation gave another revision or other keys than the new db has.
    fn describe_mismatch(&self, simulation: &SimulationResult) -> LedgerLine {
        let reason = if simulation.final_revision == self.new_db.revision {
            LossCheckOutcome::EntriesGiveOtherKeys
        } else {
            LossCheckOutcome::EntriesGiveOtherRevision {
                expected: simulation.final_revision,
                found: self.new_db.revision,
            }
        };

        let affected_keys = &simulation.missing_keys | &simulation.differing_keys;
        LedgerLine::new(reason).with_affected_keys(&affected_keys)
    }

    /// Looks for keys that the old db had at `last_old_write_revision`, and that the new db lacks
    /// although no WAL entry deletes them. They show that the new db has lost
    /// data. This is only checked if the new db has compacted past that revision, so that the
    /// tombstones may be gone.
    fn check_for_vanished_keys(
        &self,
        last_old_write_revision: i64,
        log_match: WalMatch,
    ) -> Result<Option<LedgerLine>, Error> {
        let Self { new_db_evidence, old_db, new_db, old_db_position, .. } = *self;
        let is_covered_by_record_comparison = new_db.compact_revision <= last_old_write_revision;
        if is_covered_by_record_comparison {
            return Ok(None);
        }

        // All entries between both dbs can only be known if they are proven to have one raft log.
        let is_same_raft_log = log_match == WalMatch::Confirmed;
        let start_index =
            if is_same_raft_log { old_db_position.applied_index } else { BEFORE_FIRST_INDEX };
        let later = new_db_evidence.entries_after(start_index);
        let are_all_deletions_known = later.is_complete && is_same_raft_log;

        let vanished_keys = find_vanished_keys(
            old_db,
            last_old_write_revision,
            &later.entries,
            are_all_deletions_known,
            new_db,
            new_db_evidence.progress,
        )?;
        if vanished_keys.is_empty() {
            return Ok(None);
        }

        let report =
            LedgerLine::new(LossCheckOutcome::KeysVanished).with_affected_keys(&vanished_keys);
        Ok(Some(report))
    }
}
