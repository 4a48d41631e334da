//! The lines of what an input holds besides its own state: other runs of an archive, deltas, and a lost commit.

use std::path::Path;

use super::{
    account::Ledger,
    align::{Fit, fit},
    line::{LedgerLine, Origin, Part},
    log_entries::LogEntries,
    parts::{DbAndLog, Error, Input},
    proof::Proof,
    reason::Reason,
    remains::Remains,
    stored::Stored,
    strays::NearbyFiles,
};
use crate::{
    base::{finding::Code, limits::Limits},
    formats::bolt::Db,
    input::archive::{Unapplied, UnappliedKind},
    input::continuous::Run,
    input::member::{Opened, Options, RunLog},
};

impl Ledger {
    /// Reports on everything that an input holds outside the data that was read from it: stray files in its data dir, the other
    /// backups of its folder, and deltas that were not applied. A continuous archive has one run for each start of its writer,
    /// and the runs that were not read are reported too. `nearby` names the input. What another given input accounts for is left
    /// out.
    pub(super) fn add_other_parts(&mut self, nearby: &NearbyFiles<'_>) -> Result<(), Error> {
        let NearbyFiles { proof, main_input, given, .. } = *nearby;
        nearby.add_lines(self)?;
        let first_line = self.lines.len();
        if let Some(archived) = main_input.archived() {
            self.note_revision(archived.highest);
            for run in main_input.other_runs() {
                if run.path == main_input.located().db || given.iter().any(|it| it.path == run.path)
                {
                    continue;
                }
                match archived.moment {
                    // The user has asked for a point in time, and so has chosen the run.
                    Some(_) => self.add_reason(&run.path, Part::History, Reason::OtherRunChosen),
                    None => self.add_other_run(nearby, run)?,
                }
            }
        }
        for part in &main_input.unapplied {
            if !given.iter().any(|input| has_read_part(input, &part.path, main_input)) {
                self.add_unapplied_part(part, proof.state.revision);
            }
        }
        // Other runs and deltas are parts of the input itself that were not applied, unlike the files near it.
        for line in &mut self.lines[first_line..] {
            line.origin = Origin::Unapplied;
        }
        Ok(())
    }

    /// A continuous archive is a backup that consists of runs: folders with base snapshots and the raft entries that follow
    /// them without a gap. One run of the archive `nearby.main_input` was read for the recovery. This reports whether the
    /// recovered state also has the writes of another `run`.
    ///
    /// A run from before a deliberate restore is only noted. If the revision goes backwards after it without a restore, that is
    /// a possible loss. `run.history` numbers the cluster's timelines, and `log.promised` is the last raft index in the run's
    /// file names.
    fn add_other_run(&mut self, nearby: &NearbyFiles<'_>, run: &Run) -> Result<(), Error> {
        let NearbyFiles { proof, main_input: archive, options, .. } = *nearby;
        let first_line = self.lines.len();
        let (end, log) = RunLog::with_end(run, options, proof.progress)?;
        let input = Input {
            path: &run.path,
            opened: end.as_ref().ok_or(""),
            is_sound: true,
            siblings: &[],
        };
        let has_all_writes = self.add_nearby_input(proof, &input, Some(&log), options)?;
        // `end` is the state at the end of the run. Without it, none of the snapshots in the run can be read.
        let Some(end) = end else {
            // That is a doubt if the run had a snapshot, or if it has entries and belongs to a later history. Raft indexes cannot
            // order two histories, because each counts from 1.
            let is_later = archive.own_run().is_some_and(|own| own.history < run.history);
            if !has_all_writes && (log.has_base || (is_later && log.promised > 0)) {
                self.add_reason(&run.path, Part::History, Reason::NoBaseReadable);
            }
            return Ok(());
        };
        if self.restore_may_explain(first_line)
            && archive.is_restored_after(run, options)
            && proof.records_allow_restore_after(&Stored::of(&end)?)?
        {
            self.replace_lines(first_line, &run.path, Part::History, Reason::AbandonedByRestore);
        }
        // A compaction can erase each trace of a step back from the state, but not from the archive.
        if let Some((from, _)) = end.known_revisions()
            && from < proof.state.compacted
            && self.possible_losses_from(first_line).next().is_none()
            && let Some(to) = archive.revision_after(run, options)
            && to < from
            && !archive.is_restored_after(run, options)
        {
            let reason = Reason::RevisionFallsInArchive { from, to };
            self.replace_lines(first_line, &run.path, Part::History, reason);
        }
        Ok(())
    }

    /// Reports `part`, an incremental backup (a delta) or another file that was found in an input but not used for the
    /// recovered state, which ends at `revision`.
    ///
    /// It is a loss if its name shows later revisions. Otherwise it is a possible loss, unless the user chose another file
    /// instead (`Declined`). Its last revision is noted, or marked as unknown, because a new cluster must begin above all
    /// earlier revisions.
    fn add_unapplied_part(&mut self, part: &Unapplied, revision: i64) {
        let cause = part.why.clone();
        let line = match part.last_revision {
            Some(last) if last > revision => LedgerLine {
                revisions: Some((revision + 1, last)),
                ..LedgerLine::new(Reason::LaterButNotApplied { cause })
            },
            _ if part.kind == UnappliedKind::Declined => LedgerLine::new(Reason::OtherEntryChosen),
            _ => LedgerLine::new(Reason::NotApplied { cause }),
        };
        if let Some(last) = part.last_revision {
            self.note_revision(last);
            self.add_line(&part.path, Part::Delta, line);
        } else {
            self.is_top_revision_unknown |= line.may_lack_writes();
            self.add_line(&part.path, Part::File, line);
        }
    }

    /// Reports a possible loss if the db of `opened` has lost the bbolt meta page of its last commit, and that commit has writes which
    /// neither the WAL of `input` nor the recovered state has. etcd goes on from the older meta page, so only a scan of all pages finds
    /// these writes.
    pub(super) fn check_lost_commit(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &DbAndLog<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), Error> {
        // A damaged db, or one without a WAL replay, is scanned elsewhere if it needs it. A db rebuilt from the WAL has lost no
        // commit.
        if input.damaged_db.is_some() || opened.report().is_none() || input.is_rebuilt_from_wal {
            return Ok(());
        }
        let has_lost_meta_page = opened.file_findings().iter().any(|it| it.code == Code::TornMeta)
            || opened.database()?.metas().slots.iter().any(Result::is_err);
        if !has_lost_meta_page {
            return Ok(());
        }
        let file = opened.db_file(options.access)?;
        let remains = Remains::read(proof, file.bytes())?;
        let is_ahead_of = |db: &Stored<'_>| {
            remains.highest_revision > Some(db.revision) || remains.last_index() > Some(db.index)
        };
        if is_ahead_of(proof.state) && input.db.as_ref().is_some_and(is_ahead_of) {
            let is_covered_by_wal = false;
            let line = remains.line(proof, is_covered_by_wal)?;
            self.note_revision(remains.highest_revision.unwrap_or_default());
            self.add_line(&input.path, Part::Db, line);
        }
        Ok(file.check().map_err(|source| opened.moved(source))?)
    }

    /// Reports a doubt if replaying the WAL of `input`, which was `opened`, may have applied entries that its db already had.
    ///
    /// After a lost write, the db's root page can point to the newest keys, but hold an old consistent index. Usually the writes before
    /// that index reveal the mismatch, but the WAL of a restored member may have none.
    pub(super) fn check_double_replay(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &DbAndLog<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), Error> {
        let (Some(report), Some(log), Some(_)) = (opened.report(), &input.log, opened.files())
        else {
            return Ok(());
        };
        let index = report.consistent_index;
        // The sign is that the revisions which the db had before the replay match entries after its consistent index.
        if report.applied == 0
            || !proof.is_before_first_write(index)
            || !later_entries_made(proof.state, report.revision_before, log, index)?
        {
            return Ok(());
        }
        // A client can repeat the last writes of a backup, which looks the same. So the previous commit of the db decides, if it can
        // be read: with the same members and a higher index, it shows that the index has fallen back.
        let file = opened.db_file(options.access)?;
        let db = Db::from_bytes(file.bytes(), Limits::default()).ok();
        let previous_commit = db.and_then(|db| Stored::read(db.before_last_commit()?).ok());
        let may_index_have_fallen = previous_commit.is_none_or(|db| {
            db.index > index
                && db.index <= log.last_known_index
                && db.members == proof.state.members
        });
        file.check().map_err(|source| opened.moved(source))?;
        // A raft snapshot that is ahead of the db, on which etcd would refuse to start, shows that too.
        if may_index_have_fallen || report.refused_at.is_some() {
            self.add_reason(&input.path, Part::Log, Reason::MayBeAppliedTwice);
        }
        Ok(())
    }
}

/// Whether the revisions of `db` up to `revision` match the writes of the WAL `log` up to some entry after the raft `index`. The db
/// then had applied more than that index says.
fn later_entries_made(
    db: &Stored<'_>,
    revision: i64,
    log: &LogEntries<'_>,
    index: u64,
) -> Result<bool, Error> {
    /// How many of the last entries are tried as the true end of the db.
    const TRIED: usize = 256;
    for end in log.after(index).iter().rev().take(TRIED) {
        if fit(db, revision, log.up_to(end.index))? == Fit::Yes {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether another `input` of the recovery covers `path`, which was found in `main_input` but not used there. It then need not
/// be reported as unused.
///
/// The path may be that input itself, be one of the incremental backups (`deltas`) that were applied to it, or, if that input
/// is a continuous backup, lie in one of its folders (`runs`).
fn has_read_part(input: &Input<'_>, path: &Path, main_input: &Opened) -> bool {
    let Ok(other) = input.opened else { return false };
    let mut runs = other.archived().into_iter().flat_map(|archived| archived.runs.iter());
    !std::ptr::eq(other, main_input)
        && (input.path == path
            || other.applied_deltas().iter().any(|delta| delta == path)
            || runs.any(|run| path.starts_with(&run.path)))
}
