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
/// A larger ratio of the medians is never dismissed as noise.
const LARGE_RATIO: f64 = 1.25;
/// With fewer rounds than the Mann-Whitney test needs, only a gap of this ratio between the rounds is a clear change.
const WIDE_GAP: f64 = 1.5;
/// The same gap for enough rounds, of which one is an outlier.
const NARROW_GAP: f64 = 1.15;
/// Fewer rounds cannot show which of them is an outlier.
const FEWEST_ROUNDS: usize = 3;

/// How the second benchmark differs from the first.
#[derive(Debug, Default, Serialize)]
pub struct Changes {
    /// Differences other than the program, which may explain a change.
    pub warnings: Vec<String>,
    /// What must still be measured before one can say that no job became slower.
    pub undecided: Vec<String>,
    /// The jobs that both have measured.
    jobs: Vec<Change>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Change {
    name: String,
    cache: Cache,
    etcd: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    level: Option<i32>,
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
        let mut changes = Self { warnings: a.machine_differences(&b), ..Self::default() };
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
                changes
                    .undecided
                    .push(format!("only A measured {file}: measure B with that input too"));
            }
        }
        let (before, after) = (before.display(), after.display());
        ensure!(
            !changes.jobs.is_empty(),
            "{before} and {after} have no job in common: measure the same jobs on the same file"
        );
        Ok(changes)
    }

    /// Whether a job clearly became slower.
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
                None => self.undecided.push(only_in_a(&job.label(), job)),
            }
        }
        let added = b.jobs.iter().filter(|job| a.job_like(job).is_none());
        self.warnings.extend(added.map(|job| format!("only B measured {}", job.label())));
    }

    fn job(&mut self, bytes: u64, a: &Job, b: &Job) {
        for (threads, before) in a.series() {
            let Some(before_seconds) = median(before) else { continue };
            let name = a.label() + &threads_suffix(threads);
            let after = b.series().find(|(other, _)| *other == threads).unwrap_or_default().1;
            let Some(after_seconds) = median(after) else {
                self.undecided.push(only_in_a(&name, a));
                continue;
            };

            let (ratio, verdict) = (after_seconds / before_seconds, verdict(before, after));
            if verdict == Verdict::TooFewRounds && may_be_slower(before, after) {
                let rounds = (2 * before.len().max(after.len())).clamp(5, u8::MAX.into());
                self.undecided.push(format!(
                    "{name} took {:.0}% longer, but the rounds cannot show whether that is noise: measure A and B again with --job {} --rounds {rounds}",
                    (ratio - 1.0) * 100.0,
                    a.name
                ));
            }
            self.jobs.push(Change {
                name: a.name.clone(),
                cache: a.cache,
                etcd: a.etcd.clone(),
                level: a.level,
                threads,
                bytes,
                before_seconds,
                after_seconds,
                ratio,
                verdict,
            });
        }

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
        let verdict = match self.verdict {
            Verdict::Faster => "faster",
            Verdict::Slower => "slower",
            Verdict::WithinNoise => "within noise",
            Verdict::TooFewRounds => "too few rounds",
        };
        vec![
            label(&self.name, self.etcd.as_deref(), self.level, self.cache)
                + &threads_suffix(self.threads),
            etcdsnap_engine::internal::text::size(self.bytes),
            format!("{:.3}", self.before_seconds),
            format!("{:.3}", self.after_seconds),
            format!("{:+.1}%", (self.ratio - 1.0) * 100.0),
            verdict.to_owned(),
        ]
    }
}

fn threads_suffix(threads: Option<usize>) -> String {
    threads.map(|count| format!(", --threads {count}")).unwrap_or_default()
}

fn only_in_a(label: &str, job: &Job) -> String {
    format!("only A measured {label}: measure B with --job {} and the other options of A", job.name)
}

fn verdict(before: &[f64], after: &[f64]) -> Verdict {
    if is_slower(before, after) {
        Verdict::Slower
    } else if is_slower(after, before) {
        Verdict::Faster
    } else if !has_enough_rounds(before, after) || may_be_slower(before, after) {
        Verdict::TooFewRounds
    } else {
        Verdict::WithinNoise
    }
}

/// Whether `after` is clearly slower, by the Mann-Whitney test or by the gap between the rounds. The test only uses the
/// order of the times, so it misses any slowdown if there are few rounds, or if one of five is an outlier.
fn is_slower(before: &[f64], after: &[f64]) -> bool {
    // Each pair of rounds counts +1 if the second is slower, and -1 if it is faster.
    let signs = before.iter().flat_map(|a| after.iter().map(|b| f64::from(b.total_cmp(a) as i8)));
    let is_significant = signs.sum::<f64>() > significant_lead(before, after);

    let clear_gap = if has_enough_rounds(before, after) { NARROW_GAP } else { WIDE_GAP };
    let has_gap = before.len().min(after.len()) >= FEWEST_ROUNDS && gap(before, after) > clear_gap;
    median_ratio(before, after) > MIN_RATIO && (is_significant || has_gap)
}

/// Whether `after` took so much longer, or so consistently, that it must not pass.
fn may_be_slower(before: &[f64], after: &[f64]) -> bool {
    let ratio = median_ratio(before, after);
    ratio > LARGE_RATIO || (ratio > MIN_RATIO && gap(before, after) > MIN_RATIO)
}

fn significant_lead(before: &[f64], after: &[f64]) -> f64 {
    let (n, m) = (before.len() as f64, after.len() as f64);
    SIGNIFICANT * (n * m * (n + m + 1.0) / 3.0).sqrt()
}

/// Whether the Mann-Whitney test can be significant at all.
fn has_enough_rounds(before: &[f64], after: &[f64]) -> bool {
    (before.len() * after.len()) as f64 > significant_lead(before, after)
}

fn median_ratio(before: &[f64], after: &[f64]) -> f64 {
    median(before).zip(median(after)).map_or(1.0, |(a, b)| b / a)
}

/// The fastest round of `after` divided by the slowest of `before`, without the one round that narrows this gap most.
fn gap(before: &[f64], after: &[f64]) -> f64 {
    let (mut before, mut after) = (before.to_vec(), after.to_vec());
    before.sort_by(|a, b| b.total_cmp(a));
    after.sort_by(f64::total_cmp);
    match (&before[..], &after[..]) {
        ([slowest, second_slowest, _, ..], [fastest, second_fastest, _, ..]) => {
            (fastest / second_slowest).max(second_fastest / slowest)
        }
        ([slowest, ..], [fastest, ..]) => fastest / slowest,
        _ => 1.0,
    }
}
