//! Arranges results in lines and tables. The front end escapes and draws them.

use etcdsnap_engine::{finding::counted, internal::text::size, schema::compacted};

use super::{
    answer::{Answer, Failure, Figures, FileAnswer, JobAnswer, ScaledAnswer},
    cache::Cache,
    machine::Machine,
};

/// A part of the output for people.
#[derive(Debug)]
pub enum Block {
    /// One line, without its line break.
    Line(String),
    /// A table.
    Table {
        /// The name of each column.
        headers: Vec<String>,
        /// The rows, with one cell for each column.
        rows: Vec<Vec<String>>,
    },
}

impl Block {
    const GAP: Self = Self::Line(String::new());

    pub(super) fn table(headers: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Self {
        let headers = headers.iter().map(ToString::to_string).collect();
        Self::Table { headers, rows: rows.collect() }
    }
}

impl Answer {
    /// Describes the machine and the results for each file.
    pub fn blocks(&self) -> Vec<Block> {
        self.blocks_with_versions(&self.machine.peers)
    }

    pub(super) fn blocks_with_versions(&self, peers: &[String]) -> Vec<Block> {
        let files = self.files.iter().flat_map(|one| file(one, self.rounds));
        machine(&self.machine, peers).into_iter().chain(files).chain(growth(&self.files)).collect()
    }
}

impl JobAnswer {
    fn label(&self) -> String {
        label(self.name, self.etcd.as_deref(), self.cache)
    }
}

/// Names a job with the conditions that distinguish it from others of its name.
pub fn label(name: &str, etcd: Option<&str>, cache: Cache) -> String {
    let etcd = etcd.map(|version| format!(" {version}")).unwrap_or_default();
    format!("{name}{etcd}{}", if cache == Cache::Cold { ", cold" } else { "" })
}

fn machine(machine: &Machine, peers: &[String]) -> [Block; 2] {
    let Machine { cpu, arch, cores, kernel, filesystem, program, .. } = machine;
    let load: Vec<String> = machine.load_average.iter().map(|load| format!("{load:.2}")).collect();
    let (memory, load) = (size(machine.memory_bytes), load.join(" "));
    let disk = machine.disk.as_ref().map(|disk| format!(" on {disk}")).unwrap_or_default();
    let system = format!("Linux {kernel}, {filesystem}{disk}, load {load}");
    let build = if machine.debug_build { " (a debug build, which is much slower)" } else { "" };
    let programs = [&[format!("{program}{build}")], peers].concat();
    [format!("{cpu}, {arch}, {cores} cores, {memory} memory, {system}"), programs.join("; ")]
        .map(Block::Line)
}

fn file(file: &FileAnswer, rounds: usize) -> Vec<Block> {
    let title = format!(
        "{} of {}, revision {}, {}; {}, medians",
        size(file.bytes),
        file.path.as_deref().unwrap_or("a synthetic file"),
        file.revision,
        compacted(file.compact_revision),
        counted(rounds as u64, "round", "rounds"),
    );
    let headers = [
        "JOB",
        "OUR SECONDS",
        "SPREAD",
        "BYTES/S",
        "MEMORY",
        "PEER",
        "PEER SECONDS",
        "PEER SPREAD",
        "PEER MEMORY",
        "RATIO",
    ];
    let table = Block::table(&headers, file.jobs.iter().flat_map(rows));
    let mut blocks = vec![Block::GAP, Block::Line(title), table];
    for job in file.jobs.iter().filter(|job| job.ours.seconds.len() < rounds) {
        let (name, done) = (job.label(), job.ours.seconds.len());
        blocks.push(Block::Line(format!("{name} was stopped after {done} of {rounds} rounds")));
    }
    for Failure { job, who, why } in &file.failures {
        blocks.push(Block::Line(format!("{job} has no result for {who}: {why}")));
    }
    blocks.extend(scaling(&file.jobs));
    blocks
}

/// Shows the seconds and the speedup of each job for each number of threads, if they were measured.
fn scaling(jobs: &[JobAnswer]) -> Vec<Block> {
    let Some(first) = jobs.iter().find(|job| !job.scaling.is_empty()) else { return Vec::new() };
    let threads = first.scaling.iter().map(|one| counted(one.threads as u64, "THREAD", "THREADS"));
    let headers = ["SECONDS (SPEEDUP)".to_owned()].into_iter().chain(threads).collect();
    let rows = jobs.iter().filter(|job| job.scaling.len() == first.scaling.len()).map(|job| {
        let cell =
            |one: &ScaledAnswer| format!("{:.3} ({:.1})", one.figures.median_seconds, one.speedup);
        [job.label()].into_iter().chain(job.scaling.iter().map(cell)).collect()
    });
    vec![Block::GAP, Block::Table { headers, rows: rows.collect() }]
}

/// Formats a row for each tool and for the theoretical limit. The first row also has the results of this program.
fn rows(job: &JobAnswer) -> Vec<Vec<String>> {
    let ours = [
        job.label(),
        format!("{:.3}", job.ours.median_seconds),
        spread(&job.ours),
        format!("{}/s", size(job.bytes_per_second as u64)),
        size(job.ours.rss_anon_bytes),
    ];
    let peers = job.peers.iter().map(|peer| {
        [
            format!("{} {} {}", peer.who, peer.version, peer.command),
            format!("{:.3}", peer.figures.median_seconds),
            spread(&peer.figures),
            size(peer.figures.rss_anon_bytes),
            format!("{:.*}", if peer.ratio < 1.0 { 2 } else { 1 }, peer.ratio),
        ]
    });
    let limit = job.limit.iter().map(|limit| {
        let (what, seconds) = (format!("limit: {}", limit.what), format!("{:.3}", limit.seconds));
        [what, seconds, String::new(), String::new(), format!("{:.2}", 1.0 / limit.ratio)]
    });
    let mut others: Vec<[String; 5]> = peers.chain(limit).collect();
    if others.is_empty() {
        others.push(Default::default());
    }
    let ours = std::iter::once(ours).chain(std::iter::repeat_with(Default::default));
    ours.zip(others).map(|(ours, other)| ours.into_iter().chain(other).collect()).collect()
}

/// The distance between the fastest and the slowest round, as a share of the median. One round shows none.
fn spread(Figures { seconds, median_seconds, .. }: &Figures) -> String {
    let [first, _, ..] = seconds[..] else { return "-".to_owned() };
    let (least, most) =
        seconds.iter().fold((first, first), |(least, most), one| (one.min(least), one.max(most)));
    format!("{:.0}%", 100.0 * (most - least) / median_seconds)
}

/// Describes how the time of each job grows with the size of the file, if there are several.
fn growth(files: &[FileAnswer]) -> Vec<Block> {
    let [first, _, ..] = files else { return Vec::new() };
    let sizes = files.iter().map(|file| size(file.bytes));
    let headers = ["SECONDS PER GB".to_owned()].into_iter().chain(sizes).collect();
    let rows = first.jobs.iter().map(JobAnswer::label).filter_map(|name| {
        let seconds = |file: &FileAnswer| {
            let job = file.jobs.iter().find(|job| job.label() == name)?;
            Some(format!("{:.3}", job.ours.median_seconds * 1e9 / file.bytes as f64))
        };
        [Some(name.clone())].into_iter().chain(files.iter().map(seconds)).collect()
    });
    vec![Block::GAP, Block::Table { headers, rows: rows.collect() }]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spread_needs_two_rounds() {
        let of = |seconds: &[f64]| {
            spread(&Figures { median_seconds: 2.0, seconds: seconds.into(), rss_anon_bytes: 0 })
        };
        assert_eq!([of(&[2.0, 2.4, 1.9]), of(&[2.0])], ["25%", "-"]);
    }
}
