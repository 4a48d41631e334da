//! Compares the JSON of two benchmarks, and tells changes from noise.

use std::path::Path;

use anyhow::{Result, ensure};
use serde::Serialize;

use super::{
    cache::Cache,
    measured::median,
    recorded::{File, Job, Recorded},
    tables::{Block, label},
};

/// A normal distribution exceeds this many standard deviations in 1% of all cases.
const SIGNIFICANT: f64 = 2.576;
/// Two runs of the same program can differ by a few percent in every round, so a change must exceed this ratio.
const MIN_RATIO: f64 = 1.05;

/// How the second benchmark differs from the first.
#[derive(Debug, Default, Serialize)]
pub struct Changes {
    /// Differences other than the program, which may explain a change.
    pub warnings: Vec<String>,
    /// The jobs that both have measured.
    jobs: Vec<Change>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Change {
    name: String,
    cache: Cache,
    etcd: Option<String>,
    /// `None` for all cores.
    threads: Option<usize>,
    /// Size of the first benchmark's input.
    bytes: u64,
    before_seconds: f64,
    after_seconds: f64,
    /// The second median divided by the first.
    ratio: f64,
    verdict: Verdict,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Verdict {
    Faster,
    Slower,
    WithinNoise,
    TooFewRounds,
}

impl Changes {
    /// Compares two files that `bench -w json` wrote.
    ///
    /// # Errors
    /// If a file cannot be read or has other content, or if the two have no job in common.
    pub fn between(before: &Path, after: &Path) -> Result<Self> {
        let (a, b) = (Recorded::read(before)?, Recorded::read(after)?);
        let mut changes = Self { warnings: a.machine_differences(&b), jobs: Vec::new() };
        if a.files.len() != b.files.len() {
            changes.warnings.push("A and B measured a different number of inputs".to_owned());
        }
        for (at, file) in a.files.iter().enumerate() {
            let same = b.files.iter().find(|other| file.is_same_input(other));
            let has_no_partner =
                |other: &&File| !a.files.iter().any(|one| one.is_same_input(other));
            if let Some(other) = same.or(b.files.get(at).filter(has_no_partner)) {
                changes.file(file, other);
            } else {
                changes.warnings.push(format!("only A measured {file}"));
            }
        }
        let (before, after) = (before.display(), after.display());
        ensure!(!changes.jobs.is_empty(), "{before} and {after} have no job in common");
        Ok(changes)
    }

    /// Whether a job became slower beyond noise.
    pub fn has_slower(&self) -> bool {
        self.jobs.iter().any(|job| job.verdict == Verdict::Slower)
    }

    /// Describes the changes in a table.
    pub fn blocks(&self) -> Vec<Block> {
        let headers = ["JOB", "INPUT", "SECONDS A", "SECONDS B", "CHANGE", "VERDICT"];
        vec![Block::table(&headers, self.jobs.iter().map(Change::row))]
    }

    fn file(&mut self, a: &File, b: &File) {
        if !a.is_same_input(b) {
            self.warnings.push(format!("the inputs differ: {a} in A, {b} in B"));
        }
        for job in &a.jobs {
            match b.job_like(job) {
                Some(other) => self.job(a.bytes, job, other),
                None => self.warnings.push(format!("only A measured {}", job.label())),
            }
        }
        let added = b.jobs.iter().filter(|job| a.job_like(job).is_none());
        self.warnings.extend(added.map(|job| format!("only B measured {}", job.label())));
    }

    fn job(&mut self, bytes: u64, a: &Job, b: &Job) {
        let changes = a.series().filter_map(|(threads, before)| {
            let (_, after) = b.series().find(|(other, _)| *other == threads)?;
            let (before_seconds, after_seconds) = (median(before)?, median(after)?);
            Some(Change {
                name: a.name.clone(),
                cache: a.cache,
                etcd: a.etcd.clone(),
                threads,
                bytes,
                before_seconds,
                after_seconds,
                ratio: after_seconds / before_seconds,
                verdict: verdict(before, after),
            })
        });
        self.jobs.extend(changes);
        // The same version of another program shows whether the machine was equally fast.
        let drifted = a.peers.iter().find(|peer| {
            let same = b.peers.iter().find(|other| other.program == peer.program);
            let verdict = same.map(|other| verdict(&peer.seconds, &other.seconds));
            matches!(verdict, Some(Verdict::Faster | Verdict::Slower))
        });
        self.warnings.extend(drifted.map(|peer| {
            let (job, who) = (a.label(), &peer.program.who);
            format!("{job}: the time of {who} changed, so the conditions may have differed")
        }));
    }
}

impl Change {
    fn row(&self) -> Vec<String> {
        let threads = self.threads.map(|count| format!(", --threads {count}")).unwrap_or_default();
        let verdict = match self.verdict {
            Verdict::Faster => "faster",
            Verdict::Slower => "slower",
            Verdict::WithinNoise => "within noise",
            Verdict::TooFewRounds => "too few rounds",
        };
        vec![
            label(&self.name, self.etcd.as_deref(), self.cache) + &threads,
            etcdsnap_engine::internal::text::size(self.bytes),
            format!("{:.3}", self.before_seconds),
            format!("{:.3}", self.after_seconds),
            format!("{:+.1}%", (self.ratio - 1.0) * 100.0),
            verdict.to_owned(),
        ]
    }
}

/// Applies the Mann-Whitney test. It only uses the order of the times, so one disturbed round cannot fake a change.
fn verdict(before: &[f64], after: &[f64]) -> Verdict {
    let (n, m) = (before.len() as f64, after.len() as f64);
    // Each pair of rounds counts +1 if the second is slower, and -1 if it is faster.
    let signs = before.iter().flat_map(|a| after.iter().map(|b| f64::from(b.total_cmp(a) as i8)));
    let (lead, needed) = (signs.sum::<f64>(), SIGNIFICANT * (n * m * (n + m + 1.0) / 3.0).sqrt());
    match median(before).zip(median(after)) {
        _ if n * m <= needed => Verdict::TooFewRounds,
        Some((a, b)) if lead > needed && b > a * MIN_RATIO => Verdict::Slower,
        Some((a, b)) if -lead > needed && a > b * MIN_RATIO => Verdict::Faster,
        _ => Verdict::WithinNoise,
    }
}
