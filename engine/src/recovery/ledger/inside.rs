//! The lines of what an input holds besides its own state: other runs of an archive, deltas, and a lost commit.

use std::path::Path;

use super::{
    abandoned::ABANDONED,
    account::{Known, Ledger},
    align::{Fit, fit},
    line::{LedgerLine, LedgerStatus, Origin, Part},
    parts::{DbAndLog, Error, Input},
    proof::Proof,
    remains::Remains,
    stored::Stored,
    strays::Strays,
};
use crate::{
    base::{finding::Code, limits::Limits},
    formats::bolt::Db,
    input::archive::UnappliedKind,
    input::member::{Opened, Options, RunLog},
};

impl Ledger {
    pub(super) fn inside(&mut self, around: &Strays<'_>) -> Result<(), Error> {
        let Strays { proof, owner: opened, given, options, .. } = *around;
        around.account(self)?;
        let from = self.lines.len();
        let is_new =
            |path: &Path| path != opened.located().db && given.iter().all(|one| one.path != path);
        if let Some(archived) = &opened.archived {
            self.saw(archived.highest);
            for run in opened.other_runs().filter(|run| is_new(&run.path)) {
                if archived.moment.is_some() {
                    let line = LedgerLine::new(
                        LedgerStatus::AsAsked,
                        "the wanted point in time is in another run",
                    );
                    self.add(&run.path, Part::History, line);
                    continue;
                }
                let (end, log) = RunLog::with_end(run, options, proof.progress)?;
                // Each history numbers its own entries, so they cannot show that this run is the later one.
                let is_later = opened.own_run().is_some_and(|own| own.history < run.history);
                let (first, is_replaced) =
                    (self.lines.len(), || opened.is_restored_after(run, options));
                let next = || opened.revision_after(run, options);
                let opened = end.as_ref().ok_or("");
                if !self.other(
                    proof,
                    &Input { path: &run.path, opened, is_sound: true, siblings: &[] },
                    Some(&log),
                    options,
                )? && end.is_none()
                    && (log.has_base || (is_later && log.promised > 0))
                {
                    self.add(
                        &run.path,
                        Part::History,
                        LedgerLine::unknown("none of its bases can be read"),
                    );
                }
                if let Some(end) = &end
                    && self.may_be_abandoned(first)
                    && is_replaced()
                    && proof.has_parted_from(&Stored::of(end)?)?
                {
                    self.note(first, (&run.path, Part::History), ABANDONED);
                }
                // A compaction can erase each trace of a step back from the state, but not from the archive.
                if let Some((from, _)) = end.as_ref().and_then(Opened::known_revisions)
                    && from < proof.state.compacted
                    && !self.lines.iter().skip(first).any(LedgerLine::is_open)
                    && let Some(to) = next().filter(|to| *to < from && !is_replaced())
                {
                    let why = format!(
                        "the revision in this archive falls from {from} to {to}, as after an empty start or on a machine that was set back"
                    );
                    self.lines.truncate(first);
                    self.add(&run.path, Part::History, LedgerLine::unknown(why));
                }
            }
        }
        for part in opened
            .unapplied
            .iter()
            .filter(|part| given.iter().all(|one| !is_within(&part.path, one, opened)))
        {
            let next = proof.state.revision.saturating_add(1);
            let line = match part.last_revision.filter(|last| *last >= next) {
                Some(last) => {
                    LedgerLine { revisions: Some((next, last)), ..LedgerLine::left_out(&part.why) }
                }
                None if part.kind == UnappliedKind::Declined => {
                    LedgerLine::new(LedgerStatus::AsAsked, "another entry was chosen")
                }
                None => LedgerLine::unknown(&part.why),
            };
            self.saw(part.last_revision.unwrap_or_default());
            self.is_unbounded |= line.is_open() && part.last_revision.is_none();
            self.add(
                &part.path,
                if part.last_revision.is_some() { Part::Delta } else { Part::File },
                line,
            );
        }
        self.lines.iter_mut().skip(from).for_each(|line| line.origin = Origin::Unapplied);
        Ok(())
    }

    /// A member goes on from the older of its meta pages if the other is lost. If its log has lost its end too, only the pages of
    /// that commit show its last writes.
    pub(super) fn lost_commit(
        &mut self,
        proof: &Proof<'_, '_>,
        holder: &DbAndLog<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), Error> {
        if holder.remains.is_some() || opened.report().is_none() || holder.is_from_log {
            return Ok(());
        }
        let is_torn = opened.file_findings().iter().any(|it| it.code == Code::TornMeta)
            || opened.database()?.metas().slots.iter().any(Result::is_err);
        let Some(file) = is_torn.then(|| opened.db_file(options.access)).transpose()? else {
            return Ok(());
        };
        let remains = Remains::read(proof, file.bytes())?;
        let is_ahead = |db: &Stored<'_>| {
            remains.highest > Some(db.revision) || remains.index() > Some(db.index)
        };
        if is_ahead(proof.state) && holder.db.as_ref().is_some_and(is_ahead) {
            let line = remains.line(proof, false)?;
            self.saw(remains.highest.unwrap_or_default());
            self.add(&holder.path, Part::Db, line);
        }
        Ok(file.check().map_err(|source| opened.moved(source))?)
    }

    /// A stale root page can point to the newest keys, but hold an old consistent index. The replay then applies the later entries
    /// twice. The writes before that index would reveal the mismatch, but the log of a restored member may have none.
    pub(super) fn applied_twice(
        &mut self,
        proof: &Proof<'_, '_>,
        holder: &DbAndLog<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), Error> {
        /// How many of the last entries are tried as the true end of the db.
        const TRIED: usize = 256;
        let (Some(report), Some(log), Some(_)) = (opened.report(), &holder.log, opened.files())
        else {
            return Ok(());
        };
        let index = report.consistent_index;
        if report.applied == 0 || !proof.is_before_writes(index) {
            return Ok(());
        }
        let ends = log.after(index).iter().rev().take(TRIED);
        let mut fits = ends.map(|end| fit(proof.state, report.revision_before, log.to(end.index)));
        if fits.find(|fit| !matches!(fit, Ok(Fit::No | Fit::Open))).transpose()?.is_none() {
            return Ok(());
        }
        // A job can repeat the last writes of the backup, so the previous commit decides, if it can be read.
        let file = opened.db_file(options.access)?;
        let db = Db::from_bytes(file.bytes(), Limits::default()).ok();
        let previous = db.and_then(|db| Stored::read(db.before_last_commit()?).ok());
        let may_be_further = previous.is_none_or(|db| {
            db.index > index && db.index <= log.promised && db.members == proof.state.members
        });
        file.check().map_err(|source| opened.moved(source))?;
        if may_be_further || report.refused_at.is_some() {
            let why = "the db has writes from after its consistent index, so the replay may have applied those entries twice";
            self.add(&holder.path, Part::Log, LedgerLine::unknown(why));
        }
        Ok(())
    }

    /// Adds the lines of a db and its log that are no evidence for others, so that only one of them is open at a time. Returns
    /// whether the state has all that their member ever applied.
    pub(super) fn other(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &Input<'_>,
        run: Option<&RunLog>,
        options: &Options,
    ) -> Result<bool, Error> {
        let is_whole = DbAndLog::of(0, input, run).and_then(|holder| {
            let reach = holder.log.as_ref().and_then(|log| proof.shared(log));
            let (db, by_db) =
                holder.db.as_ref().map(|db| proof.db(&holder, db, reach)).transpose()?.unzip();
            input
                .opened
                .map_or(Ok(()), |opened| self.lost_commit(proof, &holder, opened, options))?;
            self.holder(proof, &holder, Known { db, log: None, reach: by_db.unwrap_or(reach) })
        });
        input.opened.map_or(Ok(()), Opened::check)?;
        is_whole
    }
}

/// Whether another input than `owner` has read the part at `path`, and so accounts for it.
fn is_within(path: &Path, input: &Input<'_>, owner: &Opened) -> bool {
    input.opened.is_ok_and(|other| {
        let mut runs = other.archived.iter().flat_map(|it| it.runs.iter());
        !std::ptr::eq(other, owner)
            && (input.path == path
                || other.deltas.iter().any(|it| it == path)
                || runs.any(|run| path.starts_with(&run.path)))
    })
}
