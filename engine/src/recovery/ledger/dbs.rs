//! The line of an intact db.

use super::{
    db_pair::DbPair,
    intact_db::{DbPosition, IntactDb},
    line::LedgerLine,
    parts::{DbAndWal, InputWithDb},
    proof::{ContainedWal, ContainmentProof},
    reason::{LedgerReason, LedgerStatus, WalEvidence},
};
use crate::keyspace::mvcc::Error;

impl ContainmentProof<'_, '_> {
    /// Checks whether the recovered data has the writes of `db`, the intact db of `input`. If it
    /// has, it also has the WAL entries that this db applied, so `contained_wal`, which says how
    /// far the recovered data has that WAL, is extended to them.
    pub fn check_db(
        &self,
        input: &DbAndWal<'_>,
        db: &IntactDb<'_>,
        contained_wal: &mut Option<ContainedWal>,
    ) -> Result<LedgerLine, Error> {
        let mut checked_position = db.position();
        let mut line = self.check_db_up_to(input, db, checked_position, *contained_wal)?;

        // We have replayed the whole WAL onto `db`, also last entries that may not be committed.
        // Those are reported with the WAL, so try again without them.
        if line.may_lack_writes()
            && let Some(committed_position) = input.position_before_uncommitted
        {
            let mut committed_line =
                self.check_db_up_to(input, db, committed_position, *contained_wal)?;
            if !committed_line.may_lack_writes() {
                // The check of the WAL needs to know that these last entries made other revisions
                // than the recovered data has.
                let uncommitted_entries_have_diverged = line.has_diverged();
                if uncommitted_entries_have_diverged {
                    committed_line.mark_as_diverged();
                }
                checked_position = committed_position;
                line = committed_line;
            }
        }

        // Evidence from the WAL itself is stronger than that from its db. So it stays if the db
        // adds only entries that change nothing.
        let checked_index = checked_position.applied_index;
        let db_covers_more_entries = contained_wal.is_none_or(|contained| {
            contained.last_index < checked_index
                && !self.lacks_only_no_op_entries(input, contained, checked_index)
        });
        let is_db_evidence_for_wal =
            input.is_wal_replayed && !line.may_lack_writes() && !db.is_blank();
        if is_db_evidence_for_wal && db_covers_more_entries {
            *contained_wal = Some(ContainedWal {
                last_index: checked_index,
                is_same_raft_log: line.shares_log_entries(),
                evidence: WalEvidence::DbContained,
            });
        }
        Ok(line)
    }

    /// Checks whether the recovered data has the writes that `db`, the db of `input`, had at
    /// `position`. `contained_wal` is how far the recovered data has the WAL of that input.
    ///
    /// The recovered data may have compacted the revisions that would decide this. Then `db` is
    /// also compared with the next newer db that the recovered data is known to contain.
    fn check_db_up_to(
        &self,
        input: &DbAndWal<'_>,
        db: &IntactDb<'_>,
        position: DbPosition,
        contained_wal: Option<ContainedWal>,
    ) -> Result<LedgerLine, Error> {
        if db.is_blank() {
            return Ok(LedgerLine::new(LedgerReason::HasNoWrites));
        }
        let pair = DbPair {
            new_history: self,
            old_input: input,
            old_db: db,
            old_position: position,
            new_db: self.recovered_db,
            contained_wal,
        };

        // A db that was rebuilt from a WAL in which a forced start discarded entries may differ
        // from the db that the member really had. Comparing its records would raise a false alarm,
        // so it is enough that the recovered data has applied the same entries.
        let has_forced_start =
            input.wal.as_ref().is_some_and(|wal| !wal.discarded_by_forced_starts.is_empty());
        let rebuilt_db_may_differ_from_real_one = input.is_rebuilt_from_wal && has_forced_start;
        if rebuilt_db_may_differ_from_real_one && pair.new_has_all_entries_of_old() {
            return Ok(LedgerLine::new(LedgerReason::ProducedByRecoveredEntries));
        }

        let line = pair.check_containment()?;
        let is_inconclusive = if line.may_lack_writes() {
            line.status == LedgerStatus::Unknown && !line.cause.is_contradicted_by_entries()
        } else {
            let compaction_may_hide_divergence =
                self.recovered_db.compact_revision > position.revision;
            compaction_may_hide_divergence && !pair.new_has_all_entries_of_old()
        };
        if !is_inconclusive {
            return Ok(line);
        }
        let Some(later) = self.oldest_contained_db_from(position.revision) else { return Ok(line) };

        let is_rebuilt_from_wal = false;
        let later_history =
            ContainmentProof::new(later.db, is_rebuilt_from_wal, self.inputs, self.progress);
        let pair_with_later_db =
            DbPair { new_history: &later_history, new_db: later.db, contained_wal: None, ..pair };
        let against_later_db = pair_with_later_db.check_containment()?;
        Ok(combine_comparisons(line, against_later_db, later.input.path.display().to_string()))
    }

    /// A copy of the recovered db itself does not count.
    fn oldest_contained_db_from(&self, min_revision: i64) -> Option<InputWithDb<'_, '_>> {
        self.inputs_with_contained_db
            .iter()
            .filter_map(|input| input.with_intact_db())
            .filter(|candidate| candidate.db.revision >= min_revision)
            .filter(|candidate| candidate.db.position() != self.recovered_db.position())
            .min_by_key(|candidate| (candidate.db.revision, candidate.db.applied_index))
    }
}

/// Combines two results for one old db: `against_recovered_db` from comparing it with the recovered
/// data, and `against_later_db` from comparing it with `later_db`, a newer db that the recovered
/// data contains.
///
/// If that newer db has the old one's writes, the recovered data has them too. If it shows a fork
/// that the recovered data's compaction has hidden, that is a possible loss. A result that only
/// `deserves_note` is plausible but unproven, so a proven one replaces it.
fn combine_comparisons(
    against_recovered_db: LedgerLine,
    against_later_db: LedgerLine,
    later_db: String,
) -> LedgerLine {
    let seems_contained = !against_recovered_db.may_lack_writes();
    if against_later_db.may_lack_writes() {
        if seems_contained && against_later_db.has_diverged() {
            return LedgerLine::new(LedgerReason::DivergesFrom { later_db });
        }
        return against_recovered_db;
    }

    let is_only_assumed_in_later_db = against_later_db.cause.deserves_note();
    if is_only_assumed_in_later_db {
        return if seems_contained { against_recovered_db } else { against_later_db };
    }

    let is_proven_directly = seems_contained && !against_recovered_db.cause.deserves_note();
    if is_proven_directly {
        against_recovered_db
    } else {
        LedgerLine::new(LedgerReason::ContainedThrough { later_db })
    }
}
