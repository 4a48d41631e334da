//! Reads the JSON of an earlier benchmark. Any release may have written it, so these types need as few fields as
//! possible, and ignore all others.

use std::{fmt, path::Path};

use anyhow::{Context as _, Result};
use etcdsnap_engine::internal::edited;
use serde::Deserialize;
use serde_json::Value;

use super::{cache::Cache, tables::label};

/// The facts of a machine that affect the times, besides its memory.
const FACTS: [&str; 7] = ["cpu", "arch", "cores", "kernel", "filesystem", "disk", "debugBuild"];

/// One run of `bench`.
#[derive(Debug, Deserialize)]
pub struct Recorded {
    machine: Value,
    pub files: Vec<File>,
}

/// One input with its results.
#[derive(Debug, Deserialize)]
pub struct File {
    pub bytes: u64,
    revision: i64,
    sha256: Option<String>,
    pub jobs: Vec<Job>,
}

/// The times of one job.
#[derive(Debug, Deserialize)]
pub struct Job {
    pub name: String,
    #[serde(default)]
    pub cache: Cache,
    pub etcd: Option<String>,
    pub level: Option<i32>,
    seconds: Vec<f64>,
    #[serde(default)]
    scaling: Vec<Scaled>,
    pub peers: Vec<Peer>,
}

#[derive(Debug, Deserialize)]
struct Scaled {
    threads: usize,
    seconds: Vec<f64>,
}

/// The times of another program.
#[derive(Debug, Deserialize)]
pub struct Peer {
    #[serde(flatten)]
    pub program: Program,
    pub seconds: Vec<f64>,
}

/// Identifies another program.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Program {
    pub who: String,
    version: Option<String>,
}

impl Recorded {
    /// Reads the file at `path`.
    pub fn read(path: &Path) -> Result<Self> {
        let bytes = edited::read_bytes(path).with_context(|| format!("read {}", path.display()))?;
        serde_json::from_slice(&bytes).with_context(|| {
            format!(
                "{}: expected the JSON of a benchmark, as `bench -w json` prints it",
                path.display()
            )
        })
    }

    /// Describes each fact that both runs have recorded with different values.
    pub fn machine_differences(&self, other: &Self) -> Vec<String> {
        let both = |fact| Some((fact, self.machine.get(fact)?, other.machine.get(fact)?));
        let facts = FACTS.into_iter().filter_map(both).filter(|(_, a, b)| a != b);
        // The kernel reserves a slightly different amount after each boot.
        let memory = both("memoryBytes").filter(|(_, a, b)| {
            a.as_u64().zip(b.as_u64()).is_some_and(|(a, b)| a.abs_diff(b) > a / 100)
        });
        let describe = |(fact, a, b)| format!("the machines differ: {fact} is {a} in A, {b} in B");
        facts.chain(memory).map(describe).collect()
    }
}

impl File {
    /// Whether everything that both have recorded about their input is equal.
    pub fn is_same_input(&self, other: &Self) -> bool {
        (self.bytes, self.revision) == (other.bytes, other.revision)
            && self.sha256.as_ref().zip(other.sha256.as_ref()).is_none_or(|(a, b)| a == b)
    }

    /// Returns the job that measured the same as `job`.
    pub fn job_like(&self, job: &Job) -> Option<&Job> {
        self.jobs.iter().find(|own| own.label() == job.label())
    }
}

impl fmt::Display for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes at revision {}", self.bytes, self.revision)?;
        self.sha256.iter().try_for_each(|digest| write!(f, " (SHA-256 {digest:.12})"))
    }
}

impl Job {
    /// Returns the name with the conditions.
    pub fn label(&self) -> String {
        label(&self.name, self.etcd.as_deref(), self.level, self.cache)
    }

    /// Returns the times with all cores, and then with each number of threads.
    pub fn series(&self) -> impl Iterator<Item = (Option<usize>, &[f64])> {
        let scaled = self.scaling.iter().map(|one| (Some(one.threads), one.seconds.as_slice()));
        [(None, self.seconds.as_slice())].into_iter().chain(scaled)
    }
}
