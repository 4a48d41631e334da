//! The steps of opening a continuous archive.

use std::path::Path;

use super::{
    ReplayGoal,
    choose::{BaseSnapshotChooser, ReplayedSnapshot},
    continued::WalDecision,
    earlier::describe_earlier_timelines,
    findings::{describe_replay, report_gap, warning},
    history::merge_key_history,
};
use crate::{
    base::finding::{Code, Finding},
    base::progress::Progress,
    input::archive,
    input::continuous::{
        ArchiverClockJumps, WalArchiverRun, describe_misordered_runs, list_archive_runs,
    },
    input::member::{Error, Opened, Options, origin::StateOrigin},
};

/// Opens the point in time that `options` name, or else the newest.
pub(in crate::input::member) fn open_point_in_time(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let archive_error = |error| Error::from_archive_error(path, error);
    let goal = ReplayGoal { index: options.to, point_in_time: options.moment };
    let mut remarks = Vec::new();

    let archiver_runs = list_archive_runs(path, &options.unpacking).map_err(archive_error)?;
    let clock_corrections = read_archiver_clock_jumps(&archiver_runs, goal, options, &mut remarks)
        .map_err(archive_error)?;
    let wants_wal_without_snapshot = options.from_wal;
    if wants_wal_without_snapshot {
        let why = "WAL chunks in a continuous archive cannot be read without a base snapshot";
        return Err(Error::point_in_time_unavailable(path, why.to_owned()));
    }

    let chooser = BaseSnapshotChooser {
        path,
        archiver_runs: &archiver_runs,
        archiver_clock_jumps: clock_corrections.into(),
        goal,
        options,
        progress,
    };
    let mut replayed = chooser.replay_from_nearest_base(&mut remarks)?;
    remarks.extend(describe_replay(&replayed.start, &replayed.position, goal));
    remarks.extend(report_gap(&mut replayed, goal, &archiver_runs, options, progress)?);
    let wal_decision = WalDecision::decide(&mut replayed, goal, &archiver_runs, options)?;

    if let Some(mut wanted_history) = options.job.wanted_key_history.clone() {
        // A transaction in the WAL may read any key, so all keys must be kept for it.
        let will_apply_wal = matches!(wal_decision, WalDecision::Apply(_));
        if will_apply_wal {
            wanted_history.key_filter = None;
        }
        replayed = merge_key_history(
            replayed,
            &archiver_runs,
            &wanted_history,
            &mut remarks,
            options,
            progress,
        )?;
    } else {
        // A merged history has its own warning about earlier timelines.
        remarks.extend(describe_earlier_timelines(&replayed, &archiver_runs, options, progress)?);
    }

    let highest_revision =
        highest_archived_revision(&replayed, &archiver_runs, options).map_err(archive_error)?;
    let ReplayedSnapshot { mut opened, mut position, .. } = replayed;
    position.highest_revision = highest_revision;
    position.archiver_runs = archiver_runs.into();
    if position.damage.is_some() {
        let first_lost_revision = position.revision.saturating_add(1);
        opened.max_lost_revision = Some(highest_revision.max(first_lost_revision));
    }
    path.clone_into(&mut opened.paths.path);

    let opened = Opened { remarks, origin: StateOrigin::from_archive(position), ..opened };
    wal_decision.execute(opened, options, progress)
}

/// Reads the jumps of the archiver's clock, and adds warnings about them to `remarks`. Only a query
/// about a time needs them, but runs that are out of order always get a warning.
fn read_archiver_clock_jumps(
    archiver_runs: &[WalArchiverRun],
    goal: ReplayGoal,
    options: &Options,
    remarks: &mut Vec<Finding>,
) -> Result<ArchiverClockJumps, archive::Error> {
    let clock_warning = |message| warning(Code::ArchiveClock, message);
    let misordered_runs_message = describe_misordered_runs(archiver_runs);
    remarks.extend(misordered_runs_message.map(clock_warning));

    let changes_since = options.job.wanted_key_history.as_ref().and_then(|changes| changes.since);
    let Some(requested_time) = changes_since.or(goal.time()) else {
        return Ok(ArchiverClockJumps::default());
    };

    // Listing all WAL chunks would cost a request for each folder.
    let list_thoroughly = false;
    let clock_corrections =
        ArchiverClockJumps::read(archiver_runs, list_thoroughly, &options.unpacking)?;
    if changes_since.is_some() {
        remarks.extend(
            clock_corrections.describe_clock_jumps_since(requested_time).map(clock_warning),
        );
    } else {
        remarks.extend(
            clock_corrections.describe_clock_jumps(Some(requested_time)).map(clock_warning),
        );
    }
    Ok(clock_corrections)
}

/// Returns the highest revision of any timeline of the archive. The end of a run is not looked up
/// again if the replay has reached it.
fn highest_archived_revision(
    replayed: &ReplayedSnapshot,
    archiver_runs: &[WalArchiverRun],
    options: &Options,
) -> Result<i64, archive::Error> {
    let is_replayed_to_end =
        options.moment.is_none() && options.to.is_none() && replayed.position.damage.is_none();

    let mut highest_revision = replayed.position.highest_revision;
    for timeline_runs in
        archiver_runs.chunk_by(|run, next| run.timeline_number == next.timeline_number)
    {
        let Some(last_run) = timeline_runs.last() else { continue };
        let is_known_from_replay = is_replayed_to_end && *last_run == replayed.start.archiver_run;
        if is_known_from_replay {
            continue;
        }
        highest_revision = highest_revision.max(last_run.highest_revision(&options.unpacking)?);
    }
    Ok(highest_revision)
}
