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
    /// Adds the lines of all that the owner of `nearby` holds outside its state: stray files, the other backups of its folder, the
    /// other runs of its archive, and the parts that were not applied. What another input accounts for is left out.
    pub(super) fn add_other_parts(&mut self, nearby: &NearbyFiles<'_>) -> Result<(), Error> {
        let NearbyFiles { proof, owner, given, .. } = *nearby;
        nearby.add_lines(self)?;
        let first_line = self.lines.len();
        if let Some(archived) = &owner.archived {
            self.note_revision(archived.highest);
            for run in owner.other_runs() {
                if run.path == owner.located().db || given.iter().any(|it| it.path == run.path) {
                    continue;
                }
                match archived.moment {
                    Some(_) => self.add_reason(&run.path, Part::History, Reason::OtherRunChosen),
                    None => self.add_other_run(nearby, run)?,
                }
            }
        }
        for part in &owner.unapplied {
            if !given.iter().any(|input| has_read_part(input, &part.path, owner)) {
                self.add_unapplied_part(part, proof.state.revision);
            }
        }
        for line in &mut self.lines[first_line..] {
            line.origin = Origin::Unapplied;
        }
        Ok(())
    }

    /// Adds the lines of a `run` of the continuous archive that `nearby` belongs to. The archive's own state comes from another run.
    fn add_other_run(&mut self, nearby: &NearbyFiles<'_>, run: &Run) -> Result<(), Error> {
        let NearbyFiles { proof, owner: archive, options, .. } = *nearby;
        let first_line = self.lines.len();
        let (end, log) = RunLog::with_end(run, options, proof.progress)?;
        let input = Input {
            path: &run.path,
            opened: end.as_ref().ok_or(""),
            is_sound: true,
            siblings: &[],
        };
        let has_all_writes = self.add_unnamed_input(proof, &input, Some(&log), options)?;
        let Some(end) = end else {
            // Each history numbers its own entries, so they cannot show that this run is the later one.
            let is_later = archive.own_run().is_some_and(|own| own.history < run.history);
            if !has_all_writes && (log.has_base || (is_later && log.promised > 0)) {
                self.add_reason(&run.path, Part::History, Reason::NoBaseReadable);
            }
            return Ok(());
        };
        if self.may_be_abandoned(first_line)
            && archive.is_restored_after(run, options)
            && proof.may_have_left_by_restore(&Stored::of(&end)?)?
        {
            self.replace_lines(first_line, &run.path, Part::History, Reason::AbandonedByRestore);
        }
        // A compaction can erase each trace of a step back from the state, but not from the archive.
        if let Some((from, _)) = end.known_revisions()
            && from < proof.state.compacted
            && self.open_lines_from(first_line).next().is_none()
            && let Some(to) = archive.revision_after(run, options)
            && to < from
            && !archive.is_restored_after(run, options)
        {
            let reason = Reason::RevisionFallsInArchive { from, to };
            self.replace_lines(first_line, &run.path, Part::History, reason);
        }
        Ok(())
    }

    /// Adds the line of a `part` that the reader of an input has not applied, for a state that ends at `revision`.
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
            self.is_unbounded |= line.is_open();
            self.add_line(&part.path, Part::File, line);
        }
    }

    /// Adds a line if the db of `opened` has lost the meta page of its last commit, and that commit has writes that neither its log nor
    /// the state has. A member goes on from the older meta page, so only the free pages show these writes.
    pub(super) fn check_lost_commit(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &DbAndLog<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), Error> {
        if input.damaged_db.is_some() || opened.report().is_none() || input.is_from_log {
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
            let line = remains.line(proof, false)?;
            self.note_revision(remains.highest_revision.unwrap_or_default());
            self.add_line(&input.path, Part::Db, line);
        }
        Ok(file.check().map_err(|source| opened.moved(source))?)
    }

    /// Adds a line if the replay of the log of `opened` may have applied entries that its db already had.
    ///
    /// A stale root page can point to the newest keys, but hold an old consistent index. The writes before that index would reveal
    /// the mismatch, but the log of a restored member may have none.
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
        if report.applied == 0
            || !proof.is_before_first_write(index)
            || !later_entries_made(proof.state, report.revision_before, log, index)?
        {
            return Ok(());
        }
        // A client can repeat the last writes of the backup, so the previous commit of the db decides, if it can be read.
        let file = opened.db_file(options.access)?;
        let db = Db::from_bytes(file.bytes(), Limits::default()).ok();
        let previous = db.and_then(|db| Stored::read(db.before_last_commit()?).ok());
        let may_have_been_further = previous.is_none_or(|db| {
            db.index > index && db.index <= log.promised && db.members == proof.state.members
        });
        file.check().map_err(|source| opened.moved(source))?;
        if may_have_been_further || report.refused_at.is_some() {
            self.add_reason(&input.path, Part::Log, Reason::MayBeAppliedTwice);
        }
        Ok(())
    }
}

/// Whether the revisions of `db` up to `revision` were made by entries of `log` that end after `index`.
fn later_entries_made(
    db: &Stored<'_>,
    revision: i64,
    log: &LogEntries<'_>,
    index: u64,
) -> Result<bool, Error> {
    /// How many of the last entries are tried as the true end of the db.
    const TRIED: usize = 256;
    for end in log.after(index).iter().rev().take(TRIED) {
        if fit(db, revision, log.to(end.index))? == Fit::Yes {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether `input` is another one than `owner`, and has read the part at `path`: as itself, as a delta, or in a run of its archive.
fn has_read_part(input: &Input<'_>, path: &Path, owner: &Opened) -> bool {
    let Ok(other) = input.opened else { return false };
    let mut runs = other.archived.iter().flat_map(|archived| archived.runs.iter());
    !std::ptr::eq(other, owner)
        && (input.path == path
            || other.deltas.iter().any(|delta| delta == path)
            || runs.any(|run| path.starts_with(&run.path)))
}
