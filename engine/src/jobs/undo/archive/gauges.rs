//! The metrics and the health of the archiver. They have threads of their own, so that the reported
//! lag keeps rising if another thread hangs.

use std::{
    path::Path,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use super::{
    Options,
    clock::Now,
    plan::lock::PATIENCE,
    shared::{Archiver, Role, Shared, locked},
};
use crate::{
    base::{progress::Silent, staging::parent, time::Time},
    error::Error,
    input::continuous::MAX_IDLE_PAUSE,
    jobs::backup::metrics::{Labels, Metrics},
};

/// Shows a running archiver to other threads, such as those of an HTTP server. Clones show the same
/// one.
#[derive(Clone, Debug, Default)]
pub struct Monitor(Arc<Mutex<Option<Status>>>);

/// What a [`Monitor`] shows.
#[derive(Debug)]
struct Status {
    metrics: String,
    health: Result<&'static str, &'static str>,
}

impl Monitor {
    /// Returns the metrics in the text format of Prometheus. They are empty until the archiver has
    /// started.
    pub fn metrics(&self) -> String {
        locked(&self.0).as_ref().map(|status| status.metrics.clone()).unwrap_or_default()
    }

    /// Returns `writer` if the archive is current, and `standby` if this archiver could take it
    /// over.
    ///
    /// # Errors
    /// A sentence that says why neither holds.
    pub fn health(&self) -> Result<&'static str, &'static str> {
        locked(&self.0).as_ref().map_or(Err("the archiver is starting"), |status| status.health)
    }
}

/// Publishes the metrics to a file and to a [`Monitor`].
pub(super) struct Gauges<'g> {
    sources: &'g [&'g Path],
    dest: &'g Path,
    labels: Labels,
    file: OnceLock<Metrics>,
}

impl<'g> Gauges<'g> {
    /// Checks the labels and the metrics file. If the file's directory is missing, it is checked
    /// later, because it may still appear.
    pub fn new(options: &Options, sources: &'g [&'g Path], dest: &'g Path) -> Result<Self, Error> {
        let mut gauges = Self { sources, dest, labels: Labels::default(), file: OnceLock::new() };
        options.labels.iter().try_for_each(|(name, value)| gauges.labels.add(name, value))?;
        if let Some(file) = options.metrics.as_ref().filter(|file| parent(file).is_dir()) {
            gauges.metrics_file(file)?;
        }
        Ok(gauges)
    }

    /// Returns the metrics file, which is checked on first use.
    fn metrics_file(&self, file: &Path) -> Result<&Metrics, Error> {
        if let Some(metrics) = self.file.get() {
            return Ok(metrics);
        }
        let mut metrics = Metrics::begin(file, self.sources, self.dest, &Silent)?;
        metrics.labels = self.labels.clone();
        Ok(self.file.get_or_init(|| metrics))
    }

    /// Writes the metrics file, if there is one.
    pub fn write(&self, archiver: &Archiver<'_>) -> Result<(), Error> {
        let Some(file) = &archiver.options.metrics else { return Ok(()) };
        self.metrics_file(file)?.write("archive", values(archiver))
    }

    /// Updates the monitor, if there is one.
    pub fn show(&self, archiver: &Archiver<'_>) {
        if let Some(monitor) = &archiver.options.monitor {
            let (metrics, health) =
                (self.labels.text("archive", values(archiver)), health(archiver));
            *locked(&monitor.0) = Some(Status { metrics, health });
        }
    }
}

/// Updates the newest moment that can be restored, and returns its age.
fn update_lag(shared: &mut Shared, now: Now) -> Duration {
    let turn = &shared.turn;
    // Without a base, the entries of a run restore nothing.
    let usable = turn
        .stored
        .as_ref()
        .zip(turn.newest_base.as_ref())
        .filter(|(end, base)| end.0.path == base.0);
    shared.newest = usable
        .map(|((_, end), _)| (end.next_commit_not_before, turn.complete_until))
        .or(shared.newest);
    match shared.newest {
        Some((_, Some(complete_until))) => now.since(complete_until),
        Some((time, None)) => now.wall.since(time).max(now.since(turn.began)),
        None => now.running,
    }
}

/// Returns the result for [`Monitor::health`].
fn health(archiver: &Archiver<'_>) -> Result<&'static str, &'static str> {
    let (now, mut shared) = (archiver.now(), archiver.shared());
    let overdue = update_lag(&mut shared, now).saturating_sub(archiver.options.interval);
    match shared.role {
        _ if shared.unconfirmed_since.is_some_and(|since| now.since(since) > PATIENCE) => {
            Err("the member is down or disconnected from its cluster")
        }
        Role::Standby => Ok("standby"),
        Role::Waiting | Role::Leaving => {
            Err("this archiver does not hold the lock and has not detected another active archiver")
        }
        Role::Writer if shared.newest.is_none() => {
            Err("the continuous archive has no base snapshot yet")
        }
        Role::Writer if !shared.turn.has_stored => {
            Err("this archiver has not stored anything since it took the lock")
        }
        Role::Writer if overdue > 2 * MAX_IDLE_PAUSE => {
            Err("the continuous archive lags behind the member")
        }
        Role::Writer => Ok("writer"),
    }
}

/// Returns the name, the help and the value of each gauge. A standby omits those about the archive,
/// which it knows nothing about.
fn values(archiver: &Archiver<'_>) -> impl Iterator<Item = ((&'static str, &'static str), String)> {
    let mut shared = archiver.shared();
    let (lag, role) = (update_lag(&mut shared, archiver.now()), shared.role);
    let seconds = |time: Option<Time>| time.map(|time| time.seconds().to_string());
    let number = |number: usize| Some(number.to_string());
    let archive_gauges = [
        (
            "lag_seconds",
            "Age of the newest point in time that can be restored.",
            Some(format!("{:.3}", lag.as_secs_f64())),
        ),
        (
            "newest_timestamp_seconds",
            "The newest point in time that can be restored.",
            seconds(shared.newest.map(|(time, _)| time)),
        ),
        (
            "oldest_timestamp_seconds",
            "The oldest point in time that can be restored.",
            seconds(shared.oldest),
        ),
        (
            "base_timestamp_seconds",
            "Creation time of the newest base snapshot.",
            seconds(shared.turn.newest_base.as_ref().map(|(_, time)| *time)),
        ),
        (
            "gaps",
            "Number of times the continuous archive had to restart after a gap.",
            number(shared.gaps),
        ),
        (
            "mismatches",
            "Number of times the continuous archive had a different HashKV than the member.",
            number(shared.mismatches),
        ),
    ];
    let own_gauges = [
        ("writer", "Whether this archiver holds the lock.", number((role == Role::Writer).into())),
        (
            "clock_steps",
            "Number of clock jumps detected by this archiver.",
            number(shared.clock_steps),
        ),
    ];
    let all = archive_gauges.into_iter().filter(move |_| role != Role::Standby).chain(own_gauges);
    all.filter_map(|(name, help, value)| Some(((name, help), value?)))
}
