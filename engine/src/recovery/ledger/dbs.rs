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
    /// Compares `db`, the intact db of `input`, with the state. If the state contains it, it also has the entries that made it, so
    /// this extends `contained_log`.
    pub fn line_of_db(
        &self,
        input: &DbAndLog<'_>,
        db: &Stored<'_>,
        contained_log: &mut Option<ContainedLog>,
    ) -> Result<LedgerLine, Error> {
        let mut point = db.end();
        let mut line = self.line_of_db_at(input, db, point, *contained_log)?;
        // The line of the log accounts for the entries that may not be committed.
        if line.is_open()
            && let Some(committed) = input.committed
        {
            let mut without_them = self.line_of_db_at(input, db, committed, *contained_log)?;
            if !without_them.is_open() {
                if line.is_forked() {
                    without_them.mark_as_forked();
                }
                (point, line) = (committed, without_them);
            }
        }
        let shows_more_entries = contained_log.is_none_or(|log| {
            log.index < point.index && !self.lacks_only_idle_entries(input, log, point.index)
        });
        if input.is_replayed && !line.is_open() && !db.is_blank() && shows_more_entries {
            *contained_log = Some(ContainedLog {
                index: point.index,
                is_own_log: line.shares_log_entries(),
                evidence: LogEvidence::DbContained,
            });
        }
        Ok(line)
    }

    /// Compares `db` with the state, as far as it went at `point`. If the state has compacted the revisions that would decide, the
    /// next newer db gives a second opinion.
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
        let pair = DbPair { proof: self, input, old: db, point, new: self.state, contained_log };
        // After a forced start has overridden entries, the log alone need not give the db that its member had.
        let has_forced_start = input.log.as_ref().is_some_and(|log| !log.dropped.is_empty());
        if input.is_from_log && has_forced_start && pair.has_all_entries() {
            return Ok(LedgerLine::new(Reason::MadeByEntriesOfState));
        }
        let line = pair.line()?;
        let needs_second_opinion = if line.is_open() {
            line.status == LedgerStatus::Unknown && !line.cause.is_contradicted_by_entries()
        } else {
            self.state.compacted > point.revision && !pair.has_all_entries()
        };
        if needs_second_opinion
            && let Some(next @ DbAndLog { db: Some(next_db), .. }) = self.next_contained_db(point)
        {
            let proof = &Proof::new(next_db, false, self.inputs, self.progress);
            let second = DbPair { proof, new: next_db, contained_log: None, ..pair }.line()?;
            return Ok(with_second_opinion(line, second, next.path.display().to_string()));
        }
        Ok(line)
    }

    /// Of the inputs whose dbs the state contains, the oldest one that has at least the revision of `point`. A copy of the state
    /// itself does not count.
    fn next_contained_db(&self, point: Point) -> Option<&DbAndLog<'_>> {
        let with_end =
            self.contained_dbs.iter().filter_map(|it| Some((*it, it.db.as_ref()?.end())));
        let later =
            with_end.filter(|(_, end)| end.revision >= point.revision && *end != self.state.end());
        later.min_by_key(|(_, end)| (end.revision, end.index)).map(|(input, _)| input)
    }
}

/// Combines the `line` from comparing a db with the state, and the `second` one from comparing it with `later_db`, which the state
/// contains. That db can show that the state has its writes too, or that it has another history.
fn with_second_opinion(line: LedgerLine, second: LedgerLine, later_db: String) -> LedgerLine {
    if second.is_open() {
        let shows_new_fork = !line.is_open() && second.is_forked();
        return if shows_new_fork { LedgerLine::new(Reason::ForksFrom { later_db }) } else { line };
    }
    if second.cause.deserves_note() {
        if line.is_open() { second } else { line }
    } else if line.is_open() || line.cause.deserves_note() {
        LedgerLine::new(Reason::ContainedThrough { later_db })
    } else {
        line
    }
}
