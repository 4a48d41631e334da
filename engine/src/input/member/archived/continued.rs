//! Continues the state of an archive with a member's WAL, but never past the wanted moment.

use std::path::Path;

use super::{Archived, Goal, Moment, Start, choose::warning};
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    base::progress::Progress,
    input::archive::Unapplied,
    input::continuous::Run,
    input::member::{Error, LogEnd, Opened, Options},
};

/// What becomes of the caller's WAL.
pub(super) enum Wal<'o> {
    None,
    /// The archive has the moment itself.
    Needless,
    /// Nothing shows which of its entries were written by the wanted time.
    Untimed(&'o Path),
    Applied(&'o Path),
}

/// Decides about the WAL, once the archive has `reached` what it can.
pub(super) fn wal<'o>(
    goal: &Goal,
    (start, runs): (&Start, &[Run]),
    reached: &mut Archived,
    options: &'o Options,
) -> Result<Wal<'o>, Error> {
    let Some(dir) = options.wal_dir.as_deref().filter(|_| !options.no_wal) else {
        return Ok(Wal::None);
    };
    if goal.is_reached(reached) {
        return Ok(Wal::Needless);
    }
    let Some(moment @ (Moment::At(_) | Moment::Before(_))) = goal.moment else {
        return Ok(Wal::Applied(dir));
    };
    // The log of a later history repeats the indexes of this one.
    if runs.last().is_some_and(|last| last.history != start.run.history) {
        return Ok(Wal::Untimed(dir));
    }
    let files = options.unpacking.log_files(&start.run.path, dir)?;
    let raft = options.raft_files(&files).map_err(Error::Wal)?;
    let log = raft.as_log();
    // A replay may go on behind damage.
    reached.time_is_in_wal =
        log.last_index() > Some(reached.index) || matches!(log.end, LogEnd::Damaged(..));
    // A log without later entries adds nothing, but another history must show.
    Ok(match moment {
        Moment::Before(_) if reached.time_is_in_wal => Wal::Untimed(dir),
        _ => Wal::Applied(dir),
    })
}

impl Wal<'_> {
    /// Carries out the decision on the state of the archive.
    pub fn after(
        self,
        mut opened: Opened,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Opened, Error> {
        match self {
            Self::None => {}
            Self::Needless => {
                let message = "the continuous archive already covers the requested point in time, so the WAL was not read";
                opened.remarks.push(Finding::note(Code::ArchiveMoment, Place::File, message));
            }
            Self::Untimed(dir) => {
                let why = "the continuous archive ends before the requested time, and the entries in this WAL cannot be selected by time; specify a revision instead";
                let message = format!("not applied: {}: {why}", dir.display());
                opened.remarks.push(warning(Code::MomentNotReached, message));
                opened.unapplied.push(Unapplied::unknown(dir, why));
            }
            Self::Applied(dir) => return apply(opened, dir, options, progress),
        }
        Ok(opened)
    }
}

fn apply(
    opened: Opened,
    dir: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let lost_to = opened.deltas_lost_to;
    let mut opened = opened.continued(dir, options, progress)?;
    if opened.archived().is_some_and(|archived| archived.time_is_in_wal) {
        let message =
            "WAL entries have no timestamps, so some may be later than the requested time";
        opened.remarks.push(warning(Code::MomentUncertain, message.to_owned()));
    }
    if lost_to.is_none() || !replaces_pieces(&opened, options)? {
        return Ok(Opened { deltas_lost_to: lost_to, ..opened });
    }
    opened.remarks.retain(|it| (it.code, it.severity) != (Code::ArchiveLost, Severity::Damage));
    let lost = opened.origin.archived_mut().and_then(|archived| archived.lost.take());
    opened.remarks.extend(
        lost.map(|lost| warning(Code::ArchiveLost, format!("{lost}; the WAL has these entries"))),
    );
    Ok(opened)
}

/// Whether the WAL has led as far as the caller wants, or as the names of the pieces go.
fn replaces_pieces(opened: &Opened, options: &Options) -> Result<bool, Error> {
    let run = opened.archived().and_then(|archived| archived.runs.last());
    let (Some(report), Some(run)) = (opened.report(), run) else { return Ok(false) };
    let unread = |error| Error::of_archive(&run.path, error);
    let contents = run.contents(&options.unpacking).map_err(unread)?;
    let piece = run.last_piece(&contents, &options.unpacking).map_err(unread)?;
    let promised = piece.map(|piece| piece.end.index).max(contents.folders.last().copied());
    let has_revision = matches!((options.moment, opened.known_revisions()), (Some(Moment::Revision(wanted)), Some((revision, _))) if revision >= wanted);
    Ok(has_revision || options.to.or(promised).is_some_and(|end| report.applied_to() >= end))
}
