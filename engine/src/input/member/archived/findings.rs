//! Says which point in time was read, and how close it is to the requested one.

use super::{
    ArchivePosition, Moment, ReplayGoal, ReplayStart, choose::ReplayedSnapshot, gap::UndatedWrites,
    position::TimeWindow,
};
use crate::{
    base::finding::{Code, Exemption, Finding, Place, counted},
    base::progress::Progress,
    base::time::Time,
    input::continuous::WalArchiverRun,
    input::member::{Error, Options},
};

/// Returns a note about the position that was reached. Another finding follows if damage or the
/// archiver's clock may have kept the replay from its goal.
pub(super) fn describe_replay(
    start: &ReplayStart,
    position: &ArchivePosition,
    goal: ReplayGoal,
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
    }
    findings
}

/// Warns if a gap of the archive may have kept the replay from its goal, and records the writes in
/// that gap in the position.
pub(super) fn report_gap(
    replayed: &mut ReplayedSnapshot,
    goal: ReplayGoal,
    archiver_runs: &[WalArchiverRun],
    options: &Options,
    progress: &dyn Progress,
) -> Result<Option<Finding>, Error> {
    let is_newest_run = archiver_runs.last() == Some(&replayed.start.archiver_run);
    let is_gap_the_limit = goal.index.is_none() && replayed.position.damage.is_none();
    let gap = describe_gap_to_goal(&replayed.position, goal, is_newest_run);
    let Some(mut message) = gap.filter(|_| is_gap_the_limit) else { return Ok(None) };

    let writes = match goal.time() {
        Some(time) => UndatedWrites::around(time, replayed, archiver_runs, options, progress)?,
        None => UndatedWrites { may_have_more: true, ..UndatedWrites::default() },
    };
    match writes.revisions {
        Some((first, last)) if first == last => {
            message += &format!("; the time of revision {first} is not known more precisely");
        }
        Some((first, last)) => {
            message +=
                &format!("; the times of revisions {first} to {last} are not known more precisely");
        }
        None => {}
    }
    let finding =
        warning(Code::ArchiveGap, message).exempt_if(writes.is_empty(), Exemption::NoWriteInGap);
    replayed.position.undated_writes = writes.into();
    Ok(Some(finding))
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
/// if it is close enough, or the goal is a revision.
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
        && position.is_undated(last_entry, requested_time)
    {
        return Some(format!(
            "the result may include writes made after {requested_time}: the last applied WAL entries were written {}",
            describe_window(last_entry)
        ));
    }

    let is_next_entry_undated =
        position.next_entry_time.is_some_and(|it| position.is_undated(it, requested_time));
    if !position.falls_short_of(requested_time) && !is_next_entry_undated {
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
