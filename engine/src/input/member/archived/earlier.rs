//! Names the earlier timelines of an archive.
//!
//! A cluster that has lost its data and started empty begins a new timeline too. The newest point
//! in time is then not the one that anybody wants, and only the keys show that.

use super::{
    ReplayGoal, ReplayStart, choose::ReplayedSnapshot, findings::warning,
    runs::is_followed_by_restore,
};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::progress::Progress,
    input::continuous::WalArchiverRun,
    input::member::{Error, Opened, Options},
    keyspace::mvcc::{self, KeySpace, View},
    keyspace::schema::Store,
};

/// The number of comparisons is limited, because each one costs a replay.
const MAX_COMPARED_TIMELINES: usize = 3;

struct TimelineComparison {
    /// A phrase that follows "Timeline N".
    description: String,
    /// Whether somebody has given it up, or the selected state is known to have all its keys.
    is_harmless: bool,
}

impl TimelineComparison {
    fn unverified(description: String) -> Self {
        Self { description, is_harmless: false }
    }
}

/// Returns a finding for each timeline before the selected one, the newest first. It is a note if a
/// restore ended that timeline or the selected state has all its keys, and otherwise a warning.
pub(super) fn describe_earlier_timelines(
    selected: &ReplayedSnapshot,
    archiver_runs: &[WalArchiverRun],
    options: &Options,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Error> {
    let selected_timeline = selected.start.archiver_run.timeline_number;

    let mut findings = Vec::new();
    for timeline_runs in
        archiver_runs.chunk_by(|run, next| run.timeline_number == next.timeline_number).rev()
    {
        let Some(last_run) = timeline_runs.last() else { continue };
        let timeline = last_run.timeline_number;
        if timeline >= selected_timeline {
            continue;
        }

        let last_base = timeline_runs
            .iter()
            .rev()
            .find_map(|run| ReplayStart::list_for_run(run, options).ok()?.pop());
        let comparison = match &last_base {
            _ if is_followed_by_restore(timeline, archiver_runs, options) => TimelineComparison {
                description: "ended with a restore".to_owned(),
                is_harmless: true,
            },
            Some(start) if findings.len() < MAX_COMPARED_TIMELINES => {
                compare_end_of_timeline(start, &selected.opened, options, progress).unwrap_or_else(
                    |error| {
                        TimelineComparison::unverified(format!(
                            "cannot be compared with the selected timeline ({error})"
                        ))
                    },
                )
            }
            _ => TimelineComparison::unverified(
                "was not compared with the selected timeline".to_owned(),
            ),
        };
        progress.go_on()?;

        let run_to_read = last_base.as_ref().map_or(last_run, |start| &start.archiver_run);
        let message = format!(
            "this data is from timeline {selected_timeline}. Timeline {} {}. To read that timeline, {}",
            timeline,
            comparison.description,
            how_to_select_run(run_to_read, options)
        );
        findings.push(if comparison.is_harmless {
            Finding::note(Code::ArchiveHistory, Place::File, message)
        } else {
            warning(Code::ArchiveHistory, message)
        });
    }
    Ok(findings)
}

/// Returns a phrase that tells the user how to open `run`.
pub(super) fn how_to_select_run(run: &WalArchiverRun, options: &Options) -> String {
    let is_in_tar_or_zip =
        run.path.parent().is_some_and(|dir| options.unpacking.cached_series(dir).is_some());
    if is_in_tar_or_zip {
        format!("choose the entry {}", run.path.file_name().unwrap_or_default().display())
    } else {
        format!("pass {}", run.path.display())
    }
}

/// Replays an earlier timeline from its `last_base` to its end, and compares its keys with those of
/// `selected`.
fn compare_end_of_timeline(
    last_base: &ReplayStart,
    selected: &Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<TimelineComparison, Error> {
    let (final_state, position) =
        last_base.replay(ReplayGoal::LAST_ARCHIVED_ENTRY, options, progress)?;
    let keys = count_missing_keys(&final_state, selected, progress)
        .map_err(|error| last_base.replay_error(error))?;
    final_state.check()?;

    let is_damaged = position.damage.is_some();
    let description = format!(
        "{} revision {} with {} ({}), including {} missing from this data",
        if is_damaged { "is damaged after" } else { "ends at" },
        position.revision,
        counted(keys.total, "key", "keys"),
        position.includes_all_commits_before,
        keys.missing
    );
    Ok(TimelineComparison { description, is_harmless: keys.missing == 0 && !is_damaged })
}

struct KeyCounts {
    total: u64,
    missing: u64,
}

/// Counts the keys of `earlier`, and those that `selected` has neither in that version nor in a
/// later one.
fn count_missing_keys(
    earlier: &Opened,
    selected: &Opened,
    progress: &dyn Progress,
) -> Result<KeyCounts, mvcc::Error> {
    let live_keys = |opened| {
        let keyspace = KeySpace::open(&Store::new(Opened::database(opened)?))?;
        View::latest(&keyspace, progress)
    };
    let earlier_keys = live_keys(earlier)?;
    let selected_keys = live_keys(selected)?;

    let mut counts = KeyCounts { total: 0, missing: 0 };
    for item in earlier_keys.all_records() {
        let (_, old) = item?;
        let is_kept_or_updated = selected_keys.get(old.kv.key)?.is_some_and(|new| {
            let is_unchanged = new.kv.version == old.kv.version && new.kv.value == old.kv.value;
            let is_updated = new.kv.version > old.kv.version;
            new.kv.create_revision == old.kv.create_revision && (is_unchanged || is_updated)
        });

        counts.total += 1;
        if !is_kept_or_updated {
            counts.missing += 1;
        }
    }
    Ok(counts)
}
