//! Measures the backup of a member of the user's cluster, and the latency of reads meanwhile. Nothing here writes to that cluster.

use std::{
    fmt::Debug,
    io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use etcdsnap_engine::internal::datadir::OpenDb;
use procfs::process::Process;
use serde::Serialize;

use super::{
    command::Variables,
    contender::{Contender, OURS},
    jobs::{Job, other, words_of},
    peers::Peer,
};

/// The name of the job that takes the snapshot of a running server.
pub const LIVE: &str = "save-live";
/// The name of the job that copies the db of a running server directly.
pub const DIRECT: &str = "save-direct";

/// How long to read before each save.
const BASELINE: Duration = Duration::from_millis(500);
/// The pause after each read, which limits the load on the member to 200 reads a second.
const PAUSE: Duration = Duration::from_millis(5);

/// A connection to a running member.
pub trait Probe: Debug + Sync {
    /// Sends one small linearizable read.
    ///
    /// # Errors
    /// If the member refuses it, or does not answer.
    fn read(&self) -> io::Result<()>;
}

/// A running member of the user's cluster.
#[derive(Clone, Debug)]
pub struct LiveMember<'m> {
    /// Its address.
    pub endpoint: String,
    /// Size of its db in bytes.
    pub db_bytes: u64,
    /// Its revision before the benchmark.
    pub revision: i64,
    /// The `ETCDCTL_*` variables that lead to it. Other users could read a password in a command line.
    pub connection: Variables,
    /// Its data dir, if its db may be copied directly.
    pub data_dir: Option<PathBuf>,
    /// Reads from it.
    pub probe: &'m dyn Probe,
}

/// The reads of one period, over all rounds.
#[derive(Clone, Debug, Default)]
pub struct Samples {
    /// The time of each read that was answered.
    seconds: Vec<f64>,
    failed: usize,
}

/// The latency of reads around the saves of one program.
#[derive(Debug, Serialize)]
pub struct Reads {
    /// Just before each save.
    pub before: Latency,
    /// While the command ran.
    pub during: Latency,
}

/// The latency of the reads in one period.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Latency {
    /// Number of reads.
    pub count: usize,
    /// How many of them ended with an error.
    pub failed: usize,
    /// The median of the answered reads; `None` if all have failed, as they do on a learner.
    pub p50_seconds: Option<f64>,
    /// Their 99th percentile.
    pub p99_seconds: Option<f64>,
    /// The slowest of them.
    pub max_seconds: Option<f64>,
}

impl Samples {
    /// Reads at least once, and then until `is_over`.
    fn collect(probe: &dyn Probe, is_over: impl Fn() -> bool) -> Self {
        let mut samples = Self::default();
        loop {
            let start = Instant::now();
            match probe.read() {
                Ok(()) => samples.seconds.push(start.elapsed().as_secs_f64()),
                Err(_) => samples.failed += 1,
            }
            thread::sleep(PAUSE);
            if is_over() {
                return samples;
            }
        }
    }

    /// Adds the reads of another round.
    pub fn extend(&mut self, round: Self) {
        self.seconds.extend(round.seconds);
        self.failed += round.failed;
    }

    fn latency(&self) -> Option<Latency> {
        let mut sorted = self.seconds.clone();
        sorted.sort_by(f64::total_cmp);
        let percentile = |percent: usize| {
            sorted.get((sorted.len() * percent).div_ceil(100).checked_sub(1)?).copied()
        };
        let count = sorted.len() + self.failed;
        (count > 0).then(|| Latency {
            count,
            failed: self.failed,
            p50_seconds: percentile(50),
            p99_seconds: percentile(99),
            max_seconds: percentile(100),
        })
    }
}

impl Reads {
    /// Returns `None` if nothing was read.
    pub(super) fn new([before, during]: &[Samples; 2]) -> Option<Self> {
        Some(Self { before: before.latency()?, during: during.latency()? })
    }
}

/// Runs `save`, and returns the reads before and during it.
pub fn with_reads(probe: &dyn Probe, save: impl FnOnce() -> Result<()>) -> Result<[Samples; 2]> {
    let start = Instant::now();
    let before = Samples::collect(probe, || start.elapsed() >= BASELINE);

    let (is_saved, mut during) = (AtomicBool::new(false), Samples::default());
    thread::scope(|scope| {
        scope.spawn(|| during = Samples::collect(probe, || is_saved.load(Ordering::Relaxed)));
        let saved = save();
        is_saved.store(true, Ordering::Relaxed);
        saved
    })?;
    Ok([before, during])
}

/// Returns the CPU time that the server on `data_dir` has used since its start, or `None` if it cannot be seen.
pub fn server_cpu_seconds(data_dir: &Path) -> Option<f64> {
    let stat = Process::new(OpenDb::open(data_dir).ok()?.lock_holder()?.id).ok()?.stat().ok()?;
    Some((stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64)
}

/// Returns the name of the job for a server whose `data_dir` may be known.
pub fn name(data_dir: Option<&Path>) -> &'static str {
    data_dir.map_or(LIVE, |_| DIRECT)
}

/// This program and each etcdctl take a snapshot with `flags`. This program copies the db directly if it gets the
/// `data_dir`. etcdctl always writes into `work`. The command of this program still lacks its output.
pub fn job<'p>(
    program: &Path,
    etcdctls: impl IntoIterator<Item = &'p Peer>,
    (flags, variables): (&[&str], &Variables),
    data_dir: Option<&Path>,
    work: &Path,
) -> Job {
    let (save, out) = ([&["snapshot", "save"], flags].concat(), work.join("out.db"));
    let connected = |one: Contender| Contender { variables: variables.clone(), ..one };
    let theirs = etcdctls.into_iter().map(|etcdctl| {
        let outputs = vec![out.clone(), out.with_extension("db.part")];
        connected(other(etcdctl, &save, &[&out]).making(outputs))
    });
    let direct =
        data_dir.iter().flat_map(|dir| [Path::new("--live"), Path::new("--data-dir"), dir]);
    let ours = connected(Contender::new(OURS, words_of(program, &save, &[]))).with(direct);
    let server_data_dir = data_dir.map(Path::to_owned);
    Job { server_data_dir, ..Job::new(name(data_dir), ours, theirs.collect()) }
}
