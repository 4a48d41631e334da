//! Says which point in time was read, and how close it is to the requested one.

use std::time::Duration;

use super::{ArchivePosition, Moment, ReplayGoal, ReplayStart, position::TimeWindow};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::time::Time,
    input::continuous::WalArchiverRun,
};

/// A state that may be further from the requested time gets a warning.
const TIME_TOLERANCE: Duration = Duration::from_secs(2);

/// Returns a note about the position that was reached. Another finding follows if damage, the
/// archiver's clock or a gap may have kept the replay from its goal.
pub(super) fn describe_replay(
    start: &ReplayStart,
    position: &ArchivePosition,
    goal: ReplayGoal,
    archiver_runs: &[WalArchiverRun],
) -> Vec<Finding> {
    let mut findings = vec![position_note(start, position)];

    if let Some(damage) = &position.damage {
        let message = format!(
            "{damage}; the data ends at entry {} and includes every write before {}",
            position.index, position.includes_all_commits_before
        );
        findings.push(Finding::damage(Code::ArchiveLost, Place::File, message));
    } else if let Some(message) = &position.backwards_clock_warning
        && goal.time().is_some()
    {
        findings.push(warning(Code::ArchiveClock, message.clone()));
    } else if goal.index.is_none() {
        let is_newest_run = archiver_runs.last() == Some(&start.archiver_run);
        let gap = describe_gap_to_goal(position, goal, is_newest_run);
        findings.extend(gap.map(|message| warning(Code::ArchiveGap, message)));
    }
    findings
}

fn position_note(start: &ReplayStart, position: &ArchivePosition) -> Finding {
    let ArchivePosition { index, revision, .. } = position;
    let entries = counted(position.applied_entries, "entry", "entries");
    let last_write = match position.last_entry_time {
        Some(window) => format!(", the last written {}", describe_window(window)),
        None => String::new(),
    };

    let message = format!(
        "read the continuous archive at revision {revision} (entry {index}, timeline {}) using the base snapshot from {} and {entries}{last_write}",
        start.archiver_run.timeline_number, start.base_snapshot.time
    );
    Finding::note(Code::ArchiveMoment, Place::File, message)
}

/// Says how the state may differ from the requested time, or from the newest data. Returns `None`
/// if it is within [`TIME_TOLERANCE`], or the goal is a revision.
fn describe_gap_to_goal(
    position: &ArchivePosition,
    goal: ReplayGoal,
    is_newest_run: bool,
) -> Option<String> {
    let includes_all_commits_before = position.includes_all_commits_before;
    let wants_newest_data = goal.point_in_time.is_none();
    if wants_newest_data && !is_newest_run {
        return Some(format!(
            "the newest archiver run has no base snapshot, so changes made after {includes_all_commits_before} may be missing"
        ));
    }

    let requested_time = goal.time()?;
    if matches!(goal.point_in_time, Some(Moment::At(_)))
        && let Some(last_entry) = position.last_entry_time
        && last_entry.latest.since(requested_time) > TIME_TOLERANCE
    {
        return Some(format!(
            "the result may include writes made after {requested_time}: the last applied WAL entries were written {}",
            describe_window(last_entry)
        ));
    }

    if requested_time.since(includes_all_commits_before) <= TIME_TOLERANCE {
        return None;
    }
    Some(match position.next_entry_time {
        Some(next_entry) => format!(
            "the result may be missing writes made before {requested_time}: the first WAL entries that were not applied were written {}",
            describe_window(next_entry)
        ),
        None if is_newest_run => {
            format!(
                "the continuous archive ends at {includes_all_commits_before}, before {requested_time}"
            )
        }
        None => format!(
            "the continuous archive is missing any changes that were written {}",
            describe_window(TimeWindow {
                earliest: includes_all_commits_before,
                latest: requested_time
            })
        ),
    })
}

fn describe_window(window: TimeWindow) -> String {
    let TimeWindow { earliest, latest } = window;
    let seconds = latest.since(earliest).as_secs_f64();
    format!("between {earliest} and {latest}, an interval of {seconds:.1} s")
}

pub(super) fn mismatch_finding(noticed_at: Time) -> Finding {
    let message = format!(
        "the keys in the continuous archive did not match the member's keys at {noticed_at}, so the data read from the archive may be wrong"
    );
    Finding::damage(Code::ArchiveMismatch, Place::File, message)
}

pub(super) fn warning(code: Code, message: String) -> Finding {
    Finding::warning(code, Place::File, message)
}
