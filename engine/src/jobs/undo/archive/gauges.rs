//! Writes the metrics every second. It has a thread of its own, so that the lag rises whatever else hangs.

use std::time::{Duration, Instant};

use super::shared::{Archiver, POLL, Trouble, now};
use crate::{
    base::{progress::Progress as _, time::Time},
    error::Error,
    jobs::backup::metrics::Metrics,
};

pub(super) fn run(archiver: &Archiver<'_>, metrics: &Metrics) {
    let (started, mut due, mut writing) =
        (now(), Instant::now(), Trouble::new("writing the metrics"));
    while !archiver.interrupted() {
        if Instant::now() >= due {
            due = Instant::now() + Duration::from_secs(1);
            writing.check(archiver, write(archiver, metrics, started));
        }
        std::thread::sleep(POLL);
    }
}

fn write(archiver: &Archiver<'_>, metrics: &Metrics, started: Time) -> Result<(), Error> {
    let mut shared = archiver.shared();
    // Without a base, the entries of a run restore nothing.
    let usable = shared
        .stored
        .as_ref()
        .filter(|(run, _)| shared.based.is_some_and(|(based, _)| based == run.number));
    shared.newest = usable.map(|(_, end)| end.current).or(shared.newest);
    let seconds = |time: Option<Time>| time.map(|time| time.seconds().to_string());
    let lag = format!("{:.3}", now().since(shared.newest.unwrap_or(started)).as_secs_f64());
    let gauges = [
        ("lag_seconds", "Age of the newest moment that can be restored.", Some(lag)),
        (
            "newest_timestamp_seconds",
            "The newest moment that can be restored.",
            seconds(shared.newest),
        ),
        (
            "oldest_timestamp_seconds",
            "The oldest moment that can be restored.",
            seconds(shared.oldest),
        ),
        (
            "base_timestamp_seconds",
            "When the newest base was made.",
            seconds(shared.based.map(|(_, time)| time)),
        ),
        (
            "gaps",
            "How often the archive could not go on, and began anew.",
            Some(shared.gaps.to_string()),
        ),
        (
            "mismatches",
            "How often the archive gave another HashKV than the member.",
            Some(shared.mismatches.to_string()),
        ),
    ];
    drop(shared);
    metrics.write(
        "archive",
        gauges.into_iter().filter_map(|(name, help, value)| Some(((name, help), value?))),
    )
}
