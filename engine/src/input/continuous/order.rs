//! Puts the runs of an archive in order.
//!
//! Their numbers give the order, unless a writer has begun again at 1: one that started before its
//! file system was mounted saw no run.

use super::WalArchiverRun;
use crate::input::archive::{Error, Unpacking};

/// Sorts `runs`, the oldest first. If their numbers have restarted, it sorts them by their start
/// times, and renumbers their timelines so that these never fall.
pub(super) fn sort(runs: &mut [WalArchiverRun], unpacking: &Unpacking) -> Result<(), Error> {
    runs.sort_by_key(|run| (run.number, run.started));
    let mut has_numbering_restarted = false;
    for (run, next) in runs.iter().zip(runs.iter().skip(1)) {
        // A later start alone may come from a wrong clock.
        has_numbering_restarted |= run.number == next.number
            || (run.started > next.started
                && may_follow(run, runs.last().unwrap_or(next), unpacking)?);
    }
    if !has_numbering_restarted {
        return Ok(());
    }

    runs.sort_by_key(|run| run.started);
    let original = runs.to_vec();
    let mut timeline = original.first().map_or(0, |run| run.timeline_number);
    for (previous, run) in original.iter().zip(runs.iter_mut().skip(1)) {
        let is_same_timeline = run.cluster == previous.cluster
            && (run.timeline_number == previous.timeline_number
                || match run.number > previous.number {
                    true => run.timeline_number == timeline,
                    false => may_follow(run, previous, unpacking)?,
                });
        timeline = if is_same_timeline {
            timeline
        } else {
            run.timeline_number.max(timeline.saturating_add(1))
        };
        run.timeline_number = timeline;
    }
    Ok(())
}

/// Whether the log of `run` begins where that of `earlier` ends, or after it.
fn may_follow(
    run: &WalArchiverRun,
    earlier: &WalArchiverRun,
    unpacking: &Unpacking,
) -> Result<bool, Error> {
    let (listing, earlier_listing) = (run.contents(unpacking)?, earlier.contents(unpacking)?);
    let ends = run
        .last_log_file(&listing, unpacking)?
        .zip(earlier.last_log_file(&earlier_listing, unpacking)?);
    Ok(run.cluster == earlier.cluster
        && ends.is_some_and(|(last, earlier_last)| {
            listing.wal_dir_starts.first() >= Some(&earlier_last.end.index)
                && last.end.term >= earlier_last.end.term
        }))
}

/// Names two sorted runs whose numbers and times contradict each other.
pub fn describe_misordered_runs(runs: &[WalArchiverRun]) -> Option<String> {
    let mut pairs = runs.iter().zip(runs.iter().skip(1));
    let (older, newer) = pairs
        .rfind(|(older, newer)| older.number > newer.number || older.started > newer.started)?;
    Some(format!(
        "the sequence numbers of two archiver runs do not match the order of their start times, possibly because the volume was mounted late or a clock was wrong. {} is treated as newer than {}",
        newer.path.display(),
        older.path.display()
    ))
}
