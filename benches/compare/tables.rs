//! Arranges results in lines and tables. The front end escapes and draws them.

use etcdsnap_engine::{finding::counted, jobs::compacted, text::size};

use super::{
    answer::{Answer, FileAnswer, JobAnswer},
    jobs::NAMES,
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
        let files = self.files.iter().flat_map(|one| file(one, self.rounds));
        machine(&self.machine).into_iter().chain(files).chain(growth(&self.files)).collect()
    }
}

fn machine(machine: &Machine) -> [Block; 2] {
    let Machine { cpu, cores, kernel, filesystem, version, .. } = machine;
    let load: Vec<String> = machine.load_average.iter().map(|load| format!("{load:.2}")).collect();
    let (memory, load) = (size(machine.memory_bytes), load.join(" "));
    let programs = [&[format!("etcdsnap {version}")], machine.peers.as_slice()].concat();
    [
        format!("{cpu}, {cores} cores, {memory} memory, Linux {kernel}, {filesystem}, load {load}"),
        programs.join(", "),
    ]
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
    let headers = ["JOB", "SECONDS", "BYTES/S", "RSSANON", "PEER", "SECONDS", "RSSANON", "RATIO"];
    let table = Block::table(&headers, file.jobs.iter().flat_map(rows));
    let mut blocks = vec![Block::GAP, Block::Line(title), table];
    for job in file.jobs.iter().filter(|job| job.ours.seconds.len() < rounds) {
        let (name, done) = (job.name, job.ours.seconds.len());
        blocks.push(Block::Line(format!("{name} was stopped after {done} of {rounds} rounds")));
    }
    blocks
}

/// Formats a row for each tool and for the theoretical limit. The first row also has the results of this program.
fn rows(job: &JobAnswer) -> Vec<Vec<String>> {
    let ours = [
        job.name.to_owned(),
        format!("{:.3}", job.ours.median_seconds),
        format!("{}/s", size(job.bytes_per_second as u64)),
        size(job.ours.rss_anon_bytes),
    ];
    let peers = job.peers.iter().map(|peer| {
        [
            format!("{} {}", peer.who, peer.command),
            format!("{:.3}", peer.figures.median_seconds),
            size(peer.figures.rss_anon_bytes),
            format!("{:.1}", peer.ratio),
        ]
    });
    let limit = job.limit.iter().map(|limit| {
        let (what, seconds) = (format!("limit: {}", limit.what), format!("{:.3}", limit.seconds));
        [what, seconds, String::new(), format!("{:.2}", 1.0 / limit.ratio)]
    });
    let mut others: Vec<[String; 4]> = peers.chain(limit).collect();
    if others.is_empty() {
        others.push(Default::default());
    }
    let ours = std::iter::once(ours).chain(std::iter::repeat_with(Default::default));
    ours.zip(others).map(|(ours, other)| ours.into_iter().chain(other).collect()).collect()
}

/// Describes how the time of each job grows with the size of the file, if there are several.
fn growth(files: &[FileAnswer]) -> Vec<Block> {
    if files.len() < 2 {
        return Vec::new();
    }
    let sizes = files.iter().map(|file| size(file.bytes));
    let headers = ["SECONDS PER GB".to_owned()].into_iter().chain(sizes).collect();
    let rows = NAMES.into_iter().filter_map(|name| {
        let seconds = |file: &FileAnswer| {
            let job = file.jobs.iter().find(|job| job.name == name)?;
            Some(format!("{:.3}", job.ours.median_seconds * 1e9 / file.bytes as f64))
        };
        [Some(name.to_owned())].into_iter().chain(files.iter().map(seconds)).collect()
    });
    vec![Block::GAP, Block::Table { headers, rows: rows.collect() }]
}
