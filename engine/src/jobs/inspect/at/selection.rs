//! Decides what a revision or a time means for an input.

use std::path::Path;

use super::{At, RevisionChoice, choose};
use crate::{
    base::{progress::Progress, time::Time},
    error::{Cause, Error, Hint},
    input::member::{InputKind, Moment, NeededContent, Options},
    jobs::{Input, ask, reading::past::WalHistory, require_non_negative_revision},
};

/// How a job reads one moment of an input.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Selected {
    /// The options for the job.
    pub reading: Options,
    /// The revision for a job that takes one; 0 for the latest that `reading` gives.
    pub revision: i64,
    /// How a time became that revision; `None` for a continuous archive, which has measured its
    /// times.
    pub at: Option<At>,
}

/// Decides how a job reads `moment` of the input at `path`, whatever its kind. The job reports any
/// remaining uncertainty in [`StateRead::findings`](crate::jobs::StateRead::findings).
///
/// # Errors
/// As [`before`](super::before). The job itself refuses a revision that the input does not have.
pub fn select(
    path: &Path,
    reading: &Options,
    moment: Moment,
    progress: &dyn Progress,
) -> Result<Selected, Error> {
    select_as(path, reading, (moment, RevisionChoice::Certain), progress)
}

/// Works like [`select`], for a job that also reads compacted revisions from the WAL. A time may
/// lie before the last compaction if the WAL reaches back to it.
///
/// # Errors
/// As [`select`].
pub fn select_past(
    path: &Path,
    reading: &Options,
    moment: Moment,
    progress: &dyn Progress,
) -> Result<Selected, Error> {
    let (Moment::At(time) | Moment::Before(time)) = moment else {
        return select(path, reading, moment, progress);
    };
    if matches!(InputKind::of(path, reading), Ok(InputKind::ContinuousArchive)) {
        return select(path, reading, moment, progress);
    }

    let is_before = matches!(moment, Moment::Before(_));
    let search_wal = |input: &Input| compacted_revision_at(input, time, is_before, progress);
    let Some(at) = ask(
        path,
        &reading
            .with_needed_content(NeededContent::Records)
            .without_hash_check()
            .accepting_loss()
            .following_moment(),
        progress,
        search_wal,
    )?
    .answer
    else {
        return select(path, reading, moment, progress).map_err(|error| match error.next() {
            // The caller has already followed this hint.
            Some(Hint::Past) => error.hint(Hint::PastVersions),
            _ => error,
        });
    };

    let moment = Some(Moment::Revision(at.revision));
    let reading = Options {
        moment,
        ..reading.with_job(|job| job.time_to_revision_warnings = at.findings(time))
    };
    Ok(Selected { reading, revision: at.revision, at: Some(at) })
}

/// Works like [`select_past`], for the end of a list of changes. If a damaged input does not show
/// the revision of a time, the job lists the changes by their own times.
///
/// # Errors
/// As [`select`].
pub fn select_until(
    path: &Path,
    reading: &Options,
    moment: Moment,
    progress: &dyn Progress,
) -> Result<Selected, Error> {
    let is_time = matches!(moment, Moment::At(_) | Moment::Before(_));
    match select_past(path, reading, moment, progress) {
        Err(error) if is_time && matches!(error.cause(), Cause::Incomplete(_)) => {
            let reading = Options { moment: Some(moment), ..reading.clone() };
            Ok(Selected { reading, revision: 0, at: None })
        }
        selected => selected,
    }
}

/// Looks up the revision of `time` in the WAL. Returns `None` if the WAL does not show it, or if
/// the db can still be read at that revision.
fn compacted_revision_at(
    input: &Input,
    time: Time,
    is_before: bool,
    progress: &dyn Progress,
) -> Result<Option<At>, Error> {
    let space = input.key_space(progress)?;
    let wal_history = WalHistory::read(input, &space, &|_| false, progress)?;
    let Some(possible) = wal_history.newest_possibly_written(time).filter(|revision| *revision > 0)
    else {
        return Ok(None);
    };
    let certain = wal_history.newest_certainly_written(time).map(|certain| certain.min(possible));
    let Some(revision) = (if is_before { certain } else { Some(possible) }) else {
        return Ok(None);
    };
    if space.readable(Some(revision)).is_ok() {
        return Ok(None);
    }

    let next = revision.saturating_add(1);
    let next = Some((next, wal_history.write_time_bounds(next)));
    Ok(Some(At {
        revision,
        written: wal_history.write_time_bounds(revision),
        certain,
        possible,
        next,
    }))
}

/// Works like [`select`], but `before` decides which revision a [`Moment::Before`] stands for.
pub(crate) fn select_as(
    path: &Path,
    reading: &Options,
    (moment, before): (Moment, RevisionChoice),
    progress: &dyn Progress,
) -> Result<Selected, Error> {
    let mut selected = match moment {
        Moment::Revision(revision) => select_revision(path, reading, revision, progress),
        Moment::At(time) => {
            select_time(path, reading, moment, (time, RevisionChoice::Possible), progress)
        }
        Moment::Before(time) => select_time(path, reading, moment, (time, before), progress),
    }?;
    selected.reading.job.selected_moment = selected.reading.moment;
    Ok(selected)
}

/// Turns `time` into a revision and records what is uncertain about it. If a continuous archive has
/// measured the times, the selection keeps `moment` instead, and the archive is opened at it.
fn select_time(
    path: &Path,
    reading: &Options,
    moment: Moment,
    (time, wanted): (Time, RevisionChoice),
    progress: &dyn Progress,
) -> Result<Selected, Error> {
    let with_moment = |moment| Options { moment: Some(moment), ..reading.clone() };
    let by_archive_times = Selected { reading: with_moment(moment), revision: 0, at: None };
    if reading.wal_dir.is_none()
        && matches!(InputKind::of(path, reading), Ok(InputKind::ContinuousArchive))
    {
        return Ok(by_archive_times);
    }

    // The state at the newest possible revision contains all candidates.
    let widest = with_moment(Moment::At(time))
        .with_needed_content(NeededContent::Records)
        .without_hash_check()
        .accepting_loss()
        .following_moment();
    let at = ask(path, &widest, progress, |input| {
        choose_unless_measured(input, time, wanted, progress)
    })?
    .answer;
    Ok(at.map_or(by_archive_times, |at| Selected {
        reading: with_moment(Moment::Revision(at.revision))
            .with_job(|job| job.time_to_revision_warnings = at.findings(time)),
        revision: at.revision,
        at: Some(at),
    }))
}

/// Chooses the revision of `time`, or returns `None` if the times of a continuous archive decide.
/// They do so unless a member's WAL, which has no measured times, continues the archive.
fn choose_unless_measured(
    input: &Input,
    time: Time,
    wanted: RevisionChoice,
    progress: &dyn Progress,
) -> Result<Option<At>, Error> {
    let Some(archived) = input.position_in_wal_archive() else {
        return choose(input, time, wanted, progress).map(Some);
    };
    match (
        archived.wal_may_overshoot.then(|| choose(input, time, wanted, progress)).transpose(),
        wanted,
    ) {
        (chosen, RevisionChoice::Possible) => chosen,
        // The end of the archive is certainly early enough, whatever the WAL has compacted.
        (Err(error), _) if matches!(error.cause(), Cause::Option(_)) => Ok(None),
        (chosen, _) => Ok(chosen?.filter(|at| at.certain > Some(archived.revision))),
    }
}

/// Selects `revision`. In a directory of full and delta snapshots, this stops reading at `revision`
/// if only an earlier chain of snapshots still has it.
fn select_revision(
    path: &Path,
    reading: &Options,
    revision: i64,
    progress: &dyn Progress,
) -> Result<Selected, Error> {
    let mut reading = Options { moment: None, ..reading.clone() }
        .at_revision(require_non_negative_revision(revision)?);
    // The newest full snapshot may have compacted what an earlier chain still has.
    if revision > 0
        && reading.to.is_none()
        && let Ok(InputKind::DirOfSnapshotsAndDeltas(links)) = InputKind::of(path, &reading)
        && let Some((newest, earlier)) = links.chains.split_last()
        && earlier
            .iter()
            .any(|it| it.timeline == newest.timeline && it.revisions().contains(&revision))
        && ask(
            path,
            &reading.without_hash_check().accepting_loss().following_moment(),
            progress,
            Input::revisions,
        )?
        .answer
        .compacted
            > revision
    {
        reading.to = Some(revision.unsigned_abs());
    }
    Ok(Selected { reading, revision, at: None })
}
