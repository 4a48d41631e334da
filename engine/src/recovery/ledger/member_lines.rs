//! Writes the lines of a db and its log, so that they do not tell the same loss twice.

use super::{
    account::Ledger,
    line::{History, LedgerLine, Part},
    log_entries::LogEntries,
    logs::highest_named,
    parts::{DbAndLog, Error, Input},
    proof::{ContainedLog, Proof},
    reason::LedgerStatus,
    remains::Remains,
};
use crate::input::member::{Options, RunLog};

/// What is known about a db and its log before their lines are written.
#[derive(Default)]
pub(super) struct FirstResults {
    /// The line of the db, if that is intact.
    pub db_line: Option<LedgerLine>,
    /// The doubt whether the log continues the db that it was applied to.
    pub splice_doubt: Option<LedgerLine>,
    pub contained_log: Option<ContainedLog>,
}

impl Ledger {
    /// Adds the lines of the db and the log of `input`. Returns whether the state has all that their member ever applied.
    pub(super) fn add_db_and_log(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &DbAndLog<'_>,
        results: FirstResults,
    ) -> Result<bool, Error> {
        let FirstResults { mut db_line, splice_doubt, mut contained_log } = results;
        let mut log_lines = Vec::from_iter(splice_doubt);
        let mut has_all_writes = false;
        if let Some(log) = &input.log {
            let line = proof.best_line_of_log(input, log, db_line.as_ref(), &mut contained_log)?;
            has_all_writes = !line.is_open() && contained_log.is_some();
            self.note_revisions_of_log(proof, input, log, &line, contained_log.is_some());
            let is_all_in_db = input.replayed_db().is_some_and(|db| log.promised <= db.index);
            match &mut db_line {
                Some(db_line) if is_all_in_db && db_line.is_open() && line.is_open() => {
                    merge_into_db_line(db_line, line, contained_log.is_some());
                }
                _ if line.is_open() || log_lines.is_empty() => log_lines.push(line),
                _ => {}
            }
            for overridden in &log.dropped {
                log_lines.extend(proof.line_of_overridden_entries(log, overridden)?);
            }
        }
        self.note_revision(input.db.as_ref().map_or(0, |db| db.revision));
        if let Some(bytes) = input.damaged_db {
            let line = self.judge_damaged_db(proof, bytes, contained_log, has_all_writes)?;
            if !db_line.as_ref().is_some_and(LedgerLine::is_open) {
                db_line = Some(line);
            } else if line.is_open() {
                self.add_line(&input.path, Part::Db, line);
            }
        } else if input.is_from_log {
            // Such a db is no file of the input, so only a loss is worth a line.
            db_line = db_line.filter(LedgerLine::is_open);
        }
        if let Some(line) = db_line {
            let kind = if input.is_archived { Part::History } else { line.kind };
            self.add_line(&input.path, kind, line);
        }
        for line in log_lines {
            self.add_line(&input.path, Part::Log, line);
        }
        Ok(has_all_writes)
    }

    /// Adds the lines of a member or a backup that the caller did not name. It is no evidence for other inputs. Returns whether the
    /// state has all that its member ever applied.
    pub(super) fn add_unnamed_input(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &Input<'_>,
        archived_log: Option<&RunLog>,
        options: &Options,
    ) -> Result<bool, Error> {
        let has_all_writes = DbAndLog::of(0, input, archived_log).and_then(|parts| {
            let contained_log = parts.log.as_ref().and_then(|log| proof.shared_entries(log));
            let mut results = FirstResults { contained_log, ..FirstResults::default() };
            if let Some(db) = &parts.db {
                results.db_line = Some(proof.line_of_db(&parts, db, &mut results.contained_log)?);
            }
            if let Ok(opened) = input.opened {
                self.check_lost_commit(proof, &parts, opened, options)?;
            }
            self.add_db_and_log(proof, &parts, results)
        });
        // If the files changed, another error may only be a consequence of that.
        if let Ok(opened) = input.opened {
            opened.check()?;
        }
        has_all_writes
    }

    /// Notes how high the revisions of the member of `input` may have been, given the `line` of its `log`. `is_located` says whether
    /// the state is shown to have a part of that log.
    fn note_revisions_of_log(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &DbAndLog<'_>,
        log: &LogEntries<'_>,
        line: &LedgerLine,
        is_located: bool,
    ) {
        if line.is_open() {
            // Each lacking entry has made at most one revision.
            let (first, last) = line.entries.unwrap_or_default();
            let (index, revision) = match input.replayed_db() {
                Some(db) => (db.index, db.revision),
                None => (first.saturating_sub(1), proof.state.revision),
            };
            self.note_revision(revision.saturating_add_unsigned(last.saturating_sub(index)));
            self.note_revision(highest_named(log));
        }
        // Without a db or a place in the state's history, nothing shows at which revision the log began.
        if input.replayed_db().is_none() && !is_located {
            self.is_unbounded |= line.is_open() || log.restored.is_some();
        }
    }

    /// Returns the line of the damaged db file `bytes`, and notes its revisions. `contained_log` is how far the state has the log of
    /// its member, and `has_whole_log` whether that is all of it.
    fn judge_damaged_db(
        &mut self,
        proof: &Proof<'_, '_>,
        bytes: &[u8],
        contained_log: Option<ContainedLog>,
        has_whole_log: bool,
    ) -> Result<LedgerLine, Error> {
        let remains = Remains::read(proof, bytes)?;
        let is_within_log = remains.last_index().zip(contained_log).is_none_or(|(index, log)| {
            index <= log.index || (log.is_own_log && index <= proof.state.index)
        });
        let line = remains.line(proof, has_whole_log && is_within_log)?;
        self.note_revision(remains.highest_revision.unwrap_or_default());
        self.is_unbounded |= line.is_open();
        Ok(line)
    }
}

/// Makes one line of the open lines of a db and of the log that it has applied, because both tell the same loss. The `log_line` wins
/// if it proves the loss and the log `is_located` in the state's history, because it can count the writes.
fn merge_into_db_line(db_line: &mut LedgerLine, log_line: LedgerLine, is_located: bool) {
    if log_line.is_forked() {
        db_line.mark_as_forked();
    }
    let says_more = log_line.status == LedgerStatus::LeftOut
        && (log_line.shares_log_entries()
            || (db_line.status == LedgerStatus::Unknown && is_located));
    if says_more {
        let history = History::new(log_line.shares_log_entries(), db_line.is_forked());
        *db_line = LedgerLine { revisions: db_line.revisions, history, ..log_line };
    }
    db_line.kind = Part::DbAndLog;
}
