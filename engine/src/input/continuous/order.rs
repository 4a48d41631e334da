//! Puts the runs of an archive in order.
//!
//! Their numbers give the order, unless a writer has counted anew: one that started before its file system was mounted saw no run.

use super::WalArchiverRun;
use crate::base::collections::StableSort;
use crate::input::archive::{Error, Unpacking};

/// Sorts `runs`, the oldest first, and lets their histories rise.
pub(super) fn sort(runs: &mut [WalArchiverRun], unpacking: &Unpacking) -> Result<(), Error> {
    runs.stable_sort_by_key(|run| (run.number, run.started));
    let mut is_counted_anew = false;
    for (one, next) in runs.iter().zip(runs.iter().skip(1)) {
        // A later start alone may come from a wrong clock.
        is_counted_anew |= one.number == next.number
            || (one.started > next.started
                && may_follow(one, runs.last().unwrap_or(next), unpacking)?);
    }
    if !is_counted_anew {
        return Ok(());
    }
    runs.stable_sort_by_key(|run| run.started);
    let named = runs.to_vec();
    let mut history = named.first().map_or(0, |run| run.timeline_number);
    for (before, run) in named.iter().zip(runs.iter_mut().skip(1)) {
        let is_same = run.cluster == before.cluster
            && (run.timeline_number == before.timeline_number
                || match run.number > before.number {
                    true => run.timeline_number == history,
                    false => may_follow(run, before, unpacking)?,
                });
        history =
            if is_same { history } else { run.timeline_number.max(history.saturating_add(1)) };
        run.timeline_number = history;
    }
    Ok(())
}

/// Whether the log of `run` begins where that of `earlier` ends, or after it.
fn may_follow(
    run: &WalArchiverRun,
    earlier: &WalArchiverRun,
    unpacking: &Unpacking,
) -> Result<bool, Error> {
    let (own, other) = (run.contents(unpacking)?, earlier.contents(unpacking)?);
    let ends = run.last_log_file(&own, unpacking)?.zip(earlier.last_log_file(&other, unpacking)?);
    Ok(run.cluster == earlier.cluster
        && ends.is_some_and(|(last, before)| {
            own.raft_index_before_each_wal_dir.first() >= Some(&before.end.index)
                && last.end.term >= before.end.term
        }))
}

/// Names two sorted runs whose numbers and times contradict each other.
pub fn describe_misordered_runs(runs: &[WalArchiverRun]) -> Option<String> {
    let mut pairs = runs.iter().zip(runs.iter().skip(1));
    let (one, next) =
        pairs.rfind(|(one, next)| one.number > next.number || one.started > next.started)?;
    Some(format!(
        "the sequence numbers of two archiver runs do not match the order of their start times, possibly because the volume was mounted late or a clock was wrong. {} is treated as newer than {}",
        next.path.display(),
        one.path.display()
    ))
}
