//! The line of an intact db.

use super::{
    db_pair::DbPair,
    line::LedgerLine,
    parts::DbAndLog,
    proof::{ContainedLog, Proof},
    reason::{LedgerStatus, LogEvidence, Reason},
    stored::{Point, Stored},
};
use crate::keyspace::mvcc::Error;

impl Proof<'_, '_> {
    /// Checks whether the recovered state has the writes of `db`, the intact db of `input`. If it has, it also has the WAL entries that
    /// this db applied, so `contained_log`, which says how far the state has that WAL, is extended to them.
    pub fn line_of_db(
        &self,
        input: &DbAndLog<'_>,
        db: &Stored<'_>,
        contained_log: &mut Option<ContainedLog>,
    ) -> Result<LedgerLine, Error> {
        let mut point = db.end();
        let mut line = self.line_of_db_at(input, db, point, *contained_log)?;
        // We have replayed the whole WAL onto `db`, also last entries that may not be committed. Those are reported with the WAL, so
        // try again without them.
        if line.may_lack_writes()
            && let Some(committed) = input.committed
        {
            let mut committed_line = self.line_of_db_at(input, db, committed, *contained_log)?;
            if !committed_line.may_lack_writes() {
                // The check of the WAL needs to know that these last entries made other revisions than the state has.
                if line.is_forked() {
                    committed_line.mark_as_forked();
                }
                (point, line) = (committed, committed_line);
            }
        }
        // Evidence from the WAL itself is stronger than that from its db. So it stays if the db adds only entries that change nothing.
        let shows_more_entries = contained_log.is_none_or(|log| {
            log.index < point.index && !self.lacks_only_idle_entries(input, log, point.index)
        });
        // The db only speaks for a WAL that was replayed onto it, and a db without any write speaks for nothing.
        if input.is_replayed && !line.may_lack_writes() && !db.is_blank() && shows_more_entries {
            *contained_log = Some(ContainedLog {
                index: point.index,
                is_own_log: line.shares_log_entries(),
                evidence: LogEvidence::DbContained,
            });
        }
        Ok(line)
    }

    /// Checks whether the recovered state has the writes that `db`, the db of `input`, had at `point`. `contained_log` is how far the
    /// state has the WAL of that input.
    ///
    /// The state may have compacted the revisions that would decide this. Then `db` is also compared with the next newer db that the
    /// state is known to contain.
    ///
    /// `point` is a raft index with its revision. The result is one line of the recovery's report: a status and its reason.
    fn line_of_db_at(
        &self,
        input: &DbAndLog<'_>,
        db: &Stored<'_>,
        point: Point,
        contained_log: Option<ContainedLog>,
    ) -> Result<LedgerLine, Error> {
        if db.is_blank() {
            return Ok(LedgerLine::new(Reason::HasNoWrites));
        }
        let pair = DbPair {
            new_history: self,
            input,
            old: db,
            old_end: point,
            new: self.state,
            contained_log,
        };
        // A db that was rebuilt from a WAL in which a forced start overrode entries may differ from the db that the member really had.
        // Comparing its records would raise a false alarm, so it is enough that the state has applied the same entries.
        let has_forced_start = input.log.as_ref().is_some_and(|log| !log.overridden.is_empty());
        if input.is_rebuilt_from_wal && has_forced_start && pair.new_has_all_entries_of_old() {
            return Ok(LedgerLine::new(Reason::MadeByEntriesOfState));
        }
        let line = pair.check_containment()?;
        // Ask the next db if evidence is merely lacking, or if the state seems to contain `db` but its compaction may hide a fork.
        let needs_second_opinion = if line.may_lack_writes() {
            line.status == LedgerStatus::Unknown && !line.cause.is_contradicted_by_entries()
        } else {
            self.state.compacted > point.revision && !pair.new_has_all_entries_of_old()
        };
        if needs_second_opinion
            && let Some(next @ DbAndLog { db: Some(next_db), .. }) = self.next_contained_db(point)
        {
            let is_rebuilt_from_wal = false;
            let new_history = &Proof::new(next_db, is_rebuilt_from_wal, self.inputs, self.progress);
            let second = DbPair { new_history, new: next_db, contained_log: None, ..pair }
                .check_containment()?;
            return Ok(with_second_opinion(line, second, next.path.display().to_string()));
        }
        Ok(line)
    }

    /// Of the inputs whose dbs the recovered state is known to contain, the oldest one that has at least the revision of `point`. A
    /// copy of the state itself does not count.
    fn next_contained_db(&self, point: Point) -> Option<&DbAndLog<'_>> {
        let with_end =
            self.contained_dbs.iter().filter_map(|it| Some((*it, it.db.as_ref()?.end())));
        let later =
            with_end.filter(|(_, end)| end.revision >= point.revision && *end != self.state.end());
        later.min_by_key(|(_, end)| (end.revision, end.index)).map(|(input, _)| input)
    }
}

/// Combines two results for one old db: `against_state` from comparing it with the recovered state, and `against_later_db` from
/// comparing it with `later_db`, a newer db that the state contains.
///
/// If that newer db has the old one's writes, the state has them too. If it shows a fork that the state's compaction has hidden, that
/// raises a doubt. A result that only `deserves_note` is plausible but unproven, so a proven one replaces it.
fn with_second_opinion(
    against_state: LedgerLine,
    against_later_db: LedgerLine,
    later_db: String,
) -> LedgerLine {
    if against_later_db.may_lack_writes() {
        let shows_new_fork = !against_state.may_lack_writes() && against_later_db.is_forked();
        return if shows_new_fork {
            LedgerLine::new(Reason::ForksFrom { later_db })
        } else {
            against_state
        };
    }
    if against_later_db.cause.deserves_note() {
        if against_state.may_lack_writes() { against_later_db } else { against_state }
    } else if against_state.may_lack_writes() || against_state.cause.deserves_note() {
        LedgerLine::new(Reason::ContainedThrough { later_db })
    } else {
        against_state
    }
}
