//! The results of a benchmark. The program prints them as JSON.

use serde::Serialize;

use super::{
    cache::Cache,
    contender::Contender,
    jobs::Job,
    live::Reads,
    machine::Machine,
    measured::{Measured, median},
    stages::{self, Stage},
};

/// The results for all files.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Answer {
    /// The machine on which the benchmark ran.
    pub machine: Machine,
    /// The requested number of rounds. A job that was interrupted has fewer results.
    pub rounds: usize,
    /// The files, in the order in which they were measured.
    pub files: Vec<FileAnswer>,
    /// Load averages of 1, 5 and 15 minutes, after the last run.
    pub load_average_after: Vec<f64>,
    /// Why the benchmark ended early; `None` if it did not.
    #[serde(skip)]
    pub ended: Option<anyhow::Error>,
}

/// The results for one file.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FileAnswer {
    /// The path as the caller gave it; `None` for a synthetic file or a live member.
    pub path: Option<String>,
    /// The address of a live member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// How many times as large as the input the measured file is, if it was scaled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scale: Option<u16>,
    /// Size of the database in bytes.
    pub bytes: u64,
    /// SHA-256 of the whole file, in hex; `None` for a live member.
    pub sha256: Option<String>,
    /// Revision of the last record.
    pub revision: i64,
    /// Revision of the last compaction; `None` for a live member.
    pub compact_revision: Option<i64>,
    /// The jobs that have results.
    pub jobs: Vec<JobAnswer>,
    /// The other programs that could not do a job with this file.
    pub failures: Vec<Failure>,
}

/// A job that another program could not do.
#[derive(Debug, Serialize)]
pub struct Failure {
    /// The job with its conditions.
    pub job: String,
    /// The program with its version.
    pub who: String,
    /// The first line of the error.
    pub why: String,
}

/// The results for one job.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct JobAnswer {
    /// The name of this program's command.
    pub name: &'static str,
    /// Where the input was when each run started.
    pub cache: Cache,
    /// The version of the server, if the job starts one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd: Option<String>,
    /// The level of the job `compress`, if the user has chosen it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub level: Option<i32>,
    /// The results of this program.
    #[serde(flatten)]
    pub ours: Figures,
    /// Size of the database divided by the program's median time.
    pub bytes_per_second: f64,
    /// The stages of this program's command, for a save or a restore.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<Stage>,
    /// The name of the longest stage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limiting_stage: Option<String>,
    /// The theoretical limit of the machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<LimitAnswer>,
    /// The results of other programs for the same job.
    pub peers: Vec<PeerAnswer>,
    /// The results of this program for each number of threads, if they were requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scaling: Vec<ScaledAnswer>,
}

/// The results of this program with a certain number of threads.
#[derive(Debug, Serialize)]
pub struct ScaledAnswer {
    /// The value of `--threads`.
    pub threads: usize,
    /// The results.
    #[serde(flatten)]
    pub figures: Figures,
    /// The time with one thread divided by this time.
    pub speedup: f64,
}

/// The results of one program.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    /// The median time.
    pub median_seconds: f64,
    /// The time of each round.
    pub seconds: Vec<f64>,
    /// The highest peak of memory, without mapped files.
    pub rss_anon_bytes: u64,
    /// The latency of reads from a live member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reads: Option<Reads>,
    /// The median CPU time that the member used meanwhile, for all of its work.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd_cpu_seconds: Option<f64>,
    /// Size of the snapshot that was saved or compressed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saved_bytes: Option<u64>,
}

/// The shortest possible time for a job on this machine.
#[derive(Debug, Serialize)]
pub struct LimitAnswer {
    /// What was measured.
    pub what: &'static str,
    /// The median time.
    pub seconds: f64,
    /// The program's time divided by this limit.
    pub ratio: f64,
}

/// The results of another program.
#[derive(Debug, Serialize)]
pub struct PeerAnswer {
    /// The name of the program.
    pub who: String,
    /// Its version; empty if it is unknown.
    pub version: String,
    /// The subcommand.
    pub command: String,
    /// The results.
    #[serde(flatten)]
    pub figures: Figures,
    /// The time of the other program divided by ours.
    pub ratio: f64,
}

impl JobAnswer {
    /// Combines the measurements of this program with those of the others. `limit` describes the theoretical limit,
    /// with its median in seconds. Returns `None` if the first round has not finished.
    pub(super) fn new(
        name: &'static str,
        job: &Job,
        cache: Cache,
        bytes: u64,
        measured: Vec<(Contender, Measured)>,
        limit: Option<(&'static str, f64)>,
    ) -> Option<Self> {
        let mut measured = measured.into_iter();
        let (_, ours) = measured.next()?;
        let stages = stages::summarize(&ours);
        let ours = Figures::new(ours)?;
        let median = ours.median_seconds;
        let (scaled, peers): (Vec<_>, Vec<_>) = measured.partition(|(one, _)| one.is_ours());
        let single = scaled.first().and_then(|(_, measured)| measured.median());
        let scaling = scaled.into_iter().filter_map(|(contender, measured)| {
            let figures = Figures::new(measured)?;
            let speedup = single? / figures.median_seconds;
            Some(ScaledAnswer { threads: contender.threads?, figures, speedup })
        });
        let peers = peers.into_iter().filter_map(|(contender, measured)| {
            let figures = Figures::new(measured)?;
            Some(PeerAnswer {
                command: contender.subcommand(),
                who: contender.who,
                version: contender.version,
                ratio: figures.median_seconds / median,
                figures,
            })
        });
        Some(Self {
            name,
            cache,
            etcd: job.etcd().map(str::to_owned),
            scaling: scaling.collect(),
            bytes_per_second: bytes as f64 / median,
            limiting_stage: stages::limiting(&stages).map(|stage| stage.name.clone()),
            stages,
            level: job.level,
            limit: limit.map(|(what, seconds)| LimitAnswer {
                what,
                seconds,
                ratio: median / seconds,
            }),
            peers: peers.collect(),
            ours,
        })
    }
}

impl Figures {
    /// Returns the times of the fastest and the slowest round, or `None` if there was only one.
    pub(super) fn extremes(&self) -> Option<(f64, f64)> {
        let [first, _, ..] = self.seconds[..] else { return None };
        let widen = |(least, most): (f64, f64), one: &f64| (one.min(least), one.max(most));
        Some(self.seconds.iter().fold((first, first), widen))
    }

    /// Whether neither program was faster than the other in all rounds.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let both = self.extremes().zip(other.extremes());
        both.is_some_and(|(own, other)| own.0 <= other.1 && other.0 <= own.1)
    }

    /// Returns `None` if the first round has not finished.
    pub(super) fn new(measured: Measured) -> Option<Self> {
        Some(Self {
            median_seconds: measured.median()?,
            rss_anon_bytes: measured.memory(),
            reads: Reads::new(&measured.reads),
            etcd_cpu_seconds: median(&measured.server_cpu_seconds),
            saved_bytes: measured.saved_bytes,
            seconds: measured.seconds,
        })
    }
}
