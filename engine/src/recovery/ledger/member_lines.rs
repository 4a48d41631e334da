//! Writes the lines of a db and its log, so that they do not tell the same loss twice.

use super::{
    account::Ledger,
    line::{History, LedgerLine, Part},
    log_entries::LogEntries,
    logs::highest_revision_seen_by_clients,
    parts::{DbAndLog, Error, Input},
    proof::{ContainedLog, Proof},
    reason::LedgerStatus,
    remains::Remains,
};
use crate::input::member::{Options, RunLog};

/// What is known about a db and its log before their lines are written.
#[derive(Default)]
pub(super) struct EarlierResults {
    /// The line of the db, if that is intact.
    pub db_line: Option<LedgerLine>,
    /// The doubt whether the log continues the db that it was applied to.
    pub replay_doubt: Option<LedgerLine>,
    pub contained_log: Option<ContainedLog>,
}

impl Ledger {
    /// Adds lines to this report that say whether the recovered state, which `proof` has, contains the writes in the db and in
    /// the WAL of `input`, the db first. Returns whether it is proven to have the whole WAL, and so all that this member ever
    /// applied.
    ///
    /// `earlier_results` has what is already known: the verdict on an intact db, up to which entry the state has the WAL, and a
    /// warning (`replay_doubt`) if the WAL was replayed onto a db that it may not belong to.
    pub(super) fn add_db_and_log(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &DbAndLog<'_>,
        mut earlier_results: EarlierResults,
    ) -> Result<bool, Error> {
        let mut log_lines = Vec::from_iter(earlier_results.replay_doubt.take());
        let has_all_writes = match &input.log {
            Some(log) => self.judge_log(proof, input, log, &mut earlier_results, &mut log_lines)?,
            None => false,
        };
        self.add_db_lines(proof, input, earlier_results, has_all_writes)?;
        for line in log_lines {
            self.add_line(&input.path, Part::Log, line);
        }
        Ok(has_all_writes)
    }

    /// Checks whether the recovered state has the writes in `log`, the WAL of `input`, and returns whether that is proven for all of
    /// them. Appends the results to `log_lines`; each is a line of the report on which writes the state has.
    ///
    /// If the db has applied the whole WAL and both report a possible loss, that is one loss. It then goes into the db's line in
    /// `earlier_results`.
    ///
    /// `earlier_results` has what is already known of this input: the verdict on its db (`db_line`), and up to which entry the
    /// state has its WAL (`contained_log`). Entries that `--force-new-cluster` has `overridden` get lines of their own.
    fn judge_log(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &DbAndLog<'_>,
        log: &LogEntries<'_>,
        earlier_results: &mut EarlierResults,
        log_lines: &mut Vec<LedgerLine>,
    ) -> Result<bool, Error> {
        let line = proof.compare_log_with_all_evidence(
            input,
            log,
            earlier_results.db_line.as_ref(),
            &mut earlier_results.contained_log,
        )?;
        let has_common_entries = earlier_results.contained_log.is_some();
        let has_whole_log = has_common_entries && !line.may_lack_writes();
        self.note_highest_revision_served(proof, input, log, &line, has_common_entries);
        let has_db_applied_all =
            input.replayed_db().is_some_and(|db| log.last_known_index <= db.index);
        match &mut earlier_results.db_line {
            Some(db_line)
                if has_db_applied_all && db_line.may_lack_writes() && line.may_lack_writes() =>
            {
                merge_into_db_line(db_line, line, has_common_entries);
            }
            // An earlier line has raised a doubt about this WAL, and a second one must not call it contained.
            _ if !line.may_lack_writes() && !log_lines.is_empty() => {}
            _ => log_lines.push(line),
        }
        for overridden in &log.overridden {
            log_lines.extend(proof.line_of_overridden_entries(log, overridden)?);
        }
        Ok(has_whole_log)
    }

    /// Reports whether the recovered state has the writes in the db of `input`. The line of an intact db is in `earlier_results`.
    /// A damaged db file is scanned here; `has_whole_log` says whether the state has the whole WAL of the same member.
    fn add_db_lines(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &DbAndLog<'_>,
        earlier_results: EarlierResults,
        has_whole_log: bool,
    ) -> Result<(), Error> {
        self.note_revision(input.db.as_ref().map_or(0, |db| db.revision));
        let mut db_line = earlier_results.db_line;
        if let Some(bytes) = input.damaged_db {
            let line =
                self.judge_damaged_db(proof, bytes, earlier_results.contained_log, has_whole_log)?;
            // The input may also have data that was rebuilt from its WAL. A possible loss in that must stay in the ledger.
            if !db_line.as_ref().is_some_and(LedgerLine::may_lack_writes) {
                db_line = Some(line);
            } else if line.may_lack_writes() {
                self.add_line(&input.path, Part::Db, line);
            }
        } else if input.is_rebuilt_from_wal {
            // This db was rebuilt from the WAL and is no file of the input, so only a possible loss is worth a line.
            db_line = db_line.filter(LedgerLine::may_lack_writes);
        }
        if let Some(line) = db_line {
            let kind = if input.is_archived { Part::History } else { line.kind };
            self.add_line(&input.path, kind, line);
        }
        Ok(())
    }

    /// Reports whether the recovered state has the writes of `input`, a member or a backup that was found near the paths that the user
    /// gave. Unlike those, it is no evidence for other inputs. Returns whether the state has all that its member ever applied.
    ///
    /// `proof` has the state and the evidence from the given inputs. If `input` is a continuous backup, `archived_log` has its
    /// raft entries, which stand in for a WAL.
    pub(super) fn add_nearby_input(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &Input<'_>,
        archived_log: Option<&RunLog>,
        options: &Options,
    ) -> Result<bool, Error> {
        let has_all_writes = DbAndLog::of(0, input, archived_log).and_then(|parts| {
            let contained_log = parts.log.as_ref().and_then(|log| proof.shared_entries(log));
            let mut results = EarlierResults { contained_log, ..EarlierResults::default() };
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

    /// Estimates the highest revision that the member of `input` may have served, so that a new cluster can begin above it.
    /// `line` is the result of comparing its WAL `log` with the recovered state, and `has_common_entries` says whether the state
    /// has some of those entries.
    fn note_highest_revision_served(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &DbAndLog<'_>,
        log: &LogEntries<'_>,
        line: &LedgerLine,
        has_common_entries: bool,
    ) {
        if line.may_lack_writes() {
            // Each lacking entry has made at most one revision.
            let (first, last) = line.entries.unwrap_or_default();
            let (index, revision) = match input.replayed_db() {
                Some(db) => (db.index, db.revision),
                None => (first.saturating_sub(1), proof.state.revision),
            };
            self.note_revision(revision.saturating_add_unsigned(last.saturating_sub(index)));
            self.note_revision(highest_revision_seen_by_clients(log));
        }
        // Without a db or a place in the state's history, nothing shows at which revision the log began.
        if input.replayed_db().is_none() && !has_common_entries {
            self.is_top_revision_unknown |= line.may_lack_writes() || log.restore_index.is_some();
        }
    }

    /// Scans the damaged db file `bytes` for writes that the recovered state lacks, and returns the result as a line of the ledger. It
    /// also notes the highest revision in the file, which a revision bump must exceed.
    ///
    /// The unreadable pages may hide further writes. That is ruled out if the state has the whole WAL of the same member
    /// (`has_whole_log`), and the db has not applied more than that WAL. `contained_log` is the index up to which the state has that
    /// WAL.
    fn judge_damaged_db(
        &mut self,
        proof: &Proof<'_, '_>,
        bytes: &[u8],
        contained_log: Option<ContainedLog>,
        has_whole_log: bool,
    ) -> Result<LedgerLine, Error> {
        let remains = Remains::read(proof, bytes)?;
        // A db may be ahead of its WAL. If that WAL is the state's own log, the state has every entry up to its own index anyway.
        let is_ahead_of_log =
            remains.last_index().zip(contained_log).is_some_and(|(index, log)| {
                index > log.index && !(log.is_own_log && index <= proof.state.index)
            });
        let has_all_its_entries = has_whole_log && !is_ahead_of_log;
        let line = remains.line(proof, has_all_its_entries)?;
        self.note_revision(remains.highest_revision.unwrap_or_default());
        self.is_top_revision_unknown |= line.may_lack_writes();
        Ok(line)
    }
}

/// A db and the WAL that it has applied both report that the recovered state may lack their writes. That is one loss, so this makes one
/// line of them, in `db_line`.
///
/// `log_line` can count the lost writes, so it wins if it proves the loss and its entries are comparable with the state's: they are in
/// the same raft log, or the WAL `has_common_entries` with the state while the db's line proves nothing.
fn merge_into_db_line(db_line: &mut LedgerLine, log_line: LedgerLine, has_common_entries: bool) {
    if log_line.is_forked() {
        db_line.mark_as_forked();
    }
    let is_log_line_more_precise = log_line.status == LedgerStatus::LeftOut
        && (log_line.shares_log_entries()
            || (db_line.status == LedgerStatus::Unknown && has_common_entries));
    if is_log_line_more_precise {
        let history = History::new(log_line.shares_log_entries(), db_line.is_forked());
        *db_line = LedgerLine { revisions: db_line.revisions, history, ..log_line };
    }
    db_line.kind = Part::DbAndLog;
}
