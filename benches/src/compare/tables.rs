//! Arranges results in lines and tables. The front end escapes and draws them.

use std::path::Path;

use etcdsnap_engine::{
    finding::counted,
    internal::{archive::is_url, text::size},
    schema::compacted,
};

use super::{
    answer::{Answer, Failure, Figures, FileAnswer, JobAnswer, PeerAnswer, ScaledAnswer},
    cache::Cache,
    contender::OURS,
    jobs::COMPRESS,
    live::{DIRECT, LIVE, Latency, Reads},
    machine::Machine,
    peers::YARDSTICKS,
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

/// How much the tables show.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// What fits 80 columns.
    Brief,
    /// Also spreads, memory, limits, and the programs that only read or hash.
    Full,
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
    pub(super) fn blocks(&self, detail: Detail) -> Vec<Block> {
        let is_shown = |banner: &&String| detail == Detail::Full || banner.starts_with("etcd");
        let peers = Vec::from_iter(self.machine.peers.iter().filter(is_shown).cloned());
        let files = self.files.iter().flat_map(|one| file(one, self.rounds, detail));
        machine(&self.machine, &peers).into_iter().chain(files).chain(growth(&self.files)).collect()
    }
}

impl JobAnswer {
    fn label(&self) -> String {
        label(self.name, self.etcd.as_deref(), self.level, self.cache)
    }
}

/// Names a job with the conditions that distinguish it from others of its name.
pub fn label(name: &str, etcd: Option<&str>, level: Option<i32>, cache: Cache) -> String {
    let level = level.map(|level| format!(", level {level}")).unwrap_or_default();
    let etcd = etcd.map(|version| format!(" {version}")).unwrap_or_default();
    format!("{name}{etcd}{level}{}", if cache == Cache::Cold { ", cold" } else { "" })
}

fn machine(machine: &Machine, peers: &[String]) -> [Block; 2] {
    let Machine { cpu, arch, cores, kernel, filesystem, program, .. } = machine;
    let load: Vec<String> = machine.load_average.iter().map(|load| format!("{load:.2}")).collect();
    let load = load.join(" ");
    let memory = machine.memory_bytes.map_or_else(|| "unknown".to_owned(), size);
    let disk = machine.disk.as_ref().map(|disk| format!(" on {disk}")).unwrap_or_default();
    let system = format!("Linux {kernel}, {filesystem}{disk}, load {load}");
    let build = if machine.debug_build { " (a debug build, which is much slower)" } else { "" };
    let programs = [&[format!("{program}{build}")], peers].concat();
    [format!("{cpu}, {arch}, {cores} cores, {memory} memory, {system}"), programs.join("; ")]
        .map(Block::Line)
}

fn title(file: &FileAnswer, rounds: usize) -> String {
    let source = file.path.as_deref().or(file.endpoint.as_deref()).unwrap_or("a synthetic file");
    let scale = file.scale.map(|factor| format!(" scaled by {factor}")).unwrap_or_default();
    let compaction = file.compact_revision.map(|revision| format!(", {}", compacted(revision)));
    format!(
        "{} of {source}{scale}, revision {}{}; {}, medians",
        size(file.bytes),
        file.revision,
        compaction.unwrap_or_default(),
        counted(rounds as u64, "round", "rounds"),
    )
}

fn full_table(jobs: &[JobAnswer]) -> Block {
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
    Block::table(&headers, jobs.iter().flat_map(rows))
}

/// The first lines of the output have the versions, so a row needs them only if there are several.
fn brief_table(jobs: &[JobAnswer]) -> Block {
    let is_shown = |who: &str| !YARDSTICKS.contains(&who);
    let rows = jobs.iter().flat_map(|job| {
        let has_twin = jobs.iter().any(|other| other.name == job.name && other.etcd != job.etcd);
        let ours = [
            label(job.name, job.etcd.as_deref().filter(|_| has_twin), job.level, job.cache),
            format!("{:.3}", job.ours.median_seconds),
            rate(job.bytes_per_second),
        ];
        let peers = job.peers.iter().filter(|peer| is_shown(&peer.who)).map(|peer| {
            let has_twin = job.peers.iter().filter(|other| other.who == peer.who).count() > 1;
            let version = if has_twin { peer.version.as_str() } else { "" };
            let seconds = format!("{:.3}", peer.figures.median_seconds);
            [format!("{} {version}", peer.who), seconds, ratio(&job.ours, peer)]
        });
        beside(ours, peers.collect())
    });
    Block::table(&["JOB", "OUR SECONDS", "BYTES/S", "PEER", "PEER SECONDS", "RATIO"], rows)
}

fn file(file: &FileAnswer, rounds: usize, detail: Detail) -> Vec<Block> {
    let table = match detail {
        Detail::Brief => brief_table(&file.jobs),
        Detail::Full => full_table(&file.jobs),
    };
    let mut blocks = vec![Block::GAP, Block::Line(title(file, rounds)), table];
    blocks.extend(unequal_work(file).map(|line| Block::Line(line.to_owned())));
    for job in file.jobs.iter().filter(|job| job.ours.seconds.len() < rounds) {
        let (name, done) = (job.label(), job.ours.seconds.len());
        blocks.push(Block::Line(format!("{name} was stopped after {done} of {rounds} rounds")));
    }
    for Failure { job, who, why } in &file.failures {
        blocks.push(Block::Line(format!("{job} has no result for {who}: {why}")));
    }
    blocks.extend(
        file.jobs
            .iter()
            .flat_map(|job| [stages(job), server_cpu(job), reads(job)].into_iter().flatten()),
    );
    blocks.extend(compression(file));
    blocks.extend(scaling(&file.jobs));
    blocks
}

/// Says where a ratio compares different work.
fn unequal_work(file: &FileAnswer) -> impl Iterator<Item = &'static str> {
    let compared =
        || file.jobs.iter().filter(|job| job.peers.iter().any(|it| it.who.starts_with("etcd")));
    let is_downloaded =
        file.scale.is_none() && file.path.as_deref().map(Path::new).is_some_and(is_url);
    let is_packed = |job: &JobAnswer| job.stages.iter().any(|stage| stage.name == "write");
    [
        (
            compared().any(|job| job.name == "verify"),
            "The peer of verify is `snapshot status`, which skips the checksum.",
        ),
        (
            compared().any(|job| [LIVE, DIRECT].contains(&job.name) && is_packed(job)),
            "etcdctl only writes a plain snapshot, to --dir or the temporary directory.",
        ),
        (
            is_downloaded && compared().next().is_some(),
            "Only the times of etcdsnap include the download.",
        ),
    ]
    .into_iter()
    .filter_map(|(applies, line)| applies.then_some(line))
}

/// Shows the rate of each stage, and names the one that limits the job.
fn stages(job: &JobAnswer) -> Vec<Block> {
    let Some(limiting) = &job.limiting_stage else { return Vec::new() };
    let whole: f64 = job.stages.iter().map(|stage| stage.seconds).sum();
    let rows = job.stages.iter().map(|stage| {
        vec![
            stage.name.clone(),
            format!("{:.3}", stage.seconds),
            format!("{:.0}%", 100.0 * stage.seconds / whole),
            stage.bytes_per_second.map_or("-".to_owned(), rate),
        ]
    });
    let meaning = match limiting.as_str() {
        "receive" if job.name == DIRECT => " (SHA-256, the db file and the destination)",
        "receive" => " (the member, the network and SHA-256)",
        "write" if job.ours.saved_bytes.is_some() => {
            " (compression, encryption and the destination)"
        }
        "sync" => " (the disk)",
        "other" => " (starting, connecting and finishing)",
        _ => "",
    };
    let name = job.label();
    let mut blocks = vec![
        Block::GAP,
        Block::Line(format!("{name} is limited by the stage {limiting}{meaning}")),
        Block::table(&["STAGE", "SECONDS", "SHARE", "INPUT BYTES/S"], rows),
    ];
    // The rates count the bytes of the db, so they exceed what reaches the destination.
    let writing = job.stages.iter().filter(|stage| ["write", "sync"].contains(&&*stage.name));
    let seconds: f64 = writing.map(|stage| stage.seconds).sum();
    blocks.extend(job.ours.saved_bytes.map(|bytes| {
        let has_written =
            job.stages.iter().any(|stage| stage.name == "write" && stage.seconds > 0.0);
        let speed =
            has_written.then(|| format!(", and was stored at {}", rate(bytes as f64 / seconds)));
        Block::Line(format!("The saved snapshot has {}{}.", size(bytes), speed.unwrap_or_default()))
    }));
    blocks
}

/// Shows the size and the time of each level of compression, if they were measured.
fn compression(file: &FileAnswer) -> Vec<Block> {
    let row = |job: &JobAnswer, who: &str, figures: &Figures| {
        let bytes = figures.saved_bytes?;
        let share = format!("{:.1}%", 100.0 * bytes as f64 / file.bytes as f64);
        let seconds = format!("{:.3}", figures.median_seconds);
        Some(vec![job.label(), who.to_owned(), size(bytes), share, seconds])
    };
    let jobs = file.jobs.iter().filter(|job| job.name == COMPRESS);
    let rows = Vec::from_iter(jobs.flat_map(|job| {
        let peers = job.peers.iter().filter_map(move |peer| row(job, &peer.who, &peer.figures));
        row(job, OURS, &job.ours).into_iter().chain(peers)
    }));
    if rows.is_empty() {
        return Vec::new();
    }
    let headers = ["JOB", "PROGRAM", "SIZE", "OF THE DB", "SECONDS"];
    vec![Block::GAP, Block::table(&headers, rows.into_iter())]
}

/// Shows how much CPU time the member used during the saves of each program.
fn server_cpu(job: &JobAnswer) -> Vec<Block> {
    let peers = job.peers.iter().map(|peer| (peer.who.as_str(), &peer.figures));
    let times = [(OURS, &job.ours)].into_iter().chain(peers).filter_map(|(who, figures)| {
        Some(format!("{:.2} s with {who}", figures.etcd_cpu_seconds?))
    });
    let times = Vec::from_iter(times).join(", ");
    Vec::from_iter((!times.is_empty()).then(|| Block::Line(format!("CPU time of etcd: {times}."))))
}

/// Shows the latency of reads from a live member.
fn reads(job: &JobAnswer) -> Vec<Block> {
    let Some(ours) = &job.ours.reads else { return Vec::new() };
    let row = |period: String, latency: &Latency| {
        let times = [latency.p50_seconds, latency.p99_seconds, latency.max_seconds];
        let counts = [period, latency.count.to_string(), latency.failed.to_string()];
        let millis =
            |time: Option<f64>| time.map_or("-".to_owned(), |it| format!("{:.1}", it * 1e3));
        counts.into_iter().chain(times.map(millis)).collect()
    };
    let rows = |(who, Reads { before, during }): (&str, &Reads)| {
        [row(format!("before {who}"), before), row(format!("during {who}"), during)]
    };
    let peers =
        job.peers.iter().filter_map(|peer| Some((peer.who.as_str(), peer.figures.reads.as_ref()?)));
    let all = [(OURS, ours)].into_iter().chain(peers);
    let headers = ["READ LATENCY", "READS", "FAILED", "P50 MS", "P99 MS", "MAX MS"];
    vec![Block::GAP, Block::table(&headers, all.flat_map(rows))]
}

fn rate(bytes_per_second: f64) -> String {
    format!("{}/s", size(bytes_per_second as u64))
}

/// A ratio of rounds that overlap would mostly show what else the machine was doing.
fn ratio(ours: &Figures, PeerAnswer { figures, ratio, .. }: &PeerAnswer) -> String {
    match ours.overlaps(figures) {
        true => "no clear difference".to_owned(),
        false => format!("{ratio:.*}", if *ratio < 1.0 { 2 } else { 1 }),
    }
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
        rate(job.bytes_per_second),
        size(job.ours.rss_anon_bytes),
    ];
    let peers = job.peers.iter().map(|peer| {
        [
            format!("{} {} {}", peer.who, peer.version, peer.command),
            format!("{:.3}", peer.figures.median_seconds),
            spread(&peer.figures),
            size(peer.figures.rss_anon_bytes),
            ratio(&job.ours, peer),
        ]
    });
    let limit = job.limit.iter().map(|limit| {
        let (what, seconds) = (format!("limit: {}", limit.what), format!("{:.3}", limit.seconds));
        [what, seconds, String::new(), String::new(), format!("{:.2}", 1.0 / limit.ratio)]
    });
    beside(ours, peers.chain(limit).collect())
}

/// Makes a row of each of `others`, and puts the cells of this program into the first one.
fn beside<const N: usize>(ours: [String; N], mut others: Vec<[String; N]>) -> Vec<Vec<String>> {
    let empty = || std::array::from_fn(|_| String::new());
    if others.is_empty() {
        others.push(empty());
    }
    let ours = std::iter::once(ours).chain(std::iter::repeat_with(empty));
    ours.zip(others).map(|(ours, other)| ours.into_iter().chain(other).collect()).collect()
}

/// The distance between the fastest and the slowest round, as a share of the median. One round shows none.
fn spread(figures: &Figures) -> String {
    let Some((least, most)) = figures.extremes() else { return "-".to_owned() };
    format!("{:.0}%", 100.0 * (most - least) / figures.median_seconds)
}

/// Shows the time of each job for each size of the file, if there are several. A time per byte would mislead, because
/// much of etcd's start does not depend on the size.
fn growth(files: &[FileAnswer]) -> Vec<Block> {
    let [first, _, ..] = files else { return Vec::new() };
    let sizes = files.iter().map(|file| size(file.bytes));
    let headers = ["SECONDS".to_owned()].into_iter().chain(sizes).collect();
    let rows = first.jobs.iter().map(JobAnswer::label).filter_map(|name| {
        let seconds = |file: &FileAnswer| {
            let job = file.jobs.iter().find(|job| job.label() == name)?;
            Some(format!("{:.3}", job.ours.median_seconds))
        };
        [Some(name.clone())].into_iter().chain(files.iter().map(seconds)).collect()
    });
    vec![Block::GAP, Block::Table { headers, rows: rows.collect() }]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(seconds: &[f64]) -> Figures {
        Figures {
            median_seconds: 2.0,
            seconds: seconds.into(),
            rss_anon_bytes: 0,
            reads: None,
            etcd_cpu_seconds: None,
            saved_bytes: None,
        }
    }

    #[test]
    fn the_spread_needs_two_rounds() {
        let of = |seconds: &[f64]| spread(&figures(seconds));
        assert_eq!([of(&[2.0, 2.4, 1.9]), of(&[2.0])], ["25%", "-"]);
    }

    #[test]
    fn rounds_that_overlap_give_no_ratio() {
        let against = |seconds: &[f64]| {
            let (who, version, command) = Default::default();
            let peer = PeerAnswer { who, version, command, figures: figures(seconds), ratio: 1.5 };
            ratio(&figures(&[1.9, 2.0, 2.8]), &peer)
        };
        assert_eq!(against(&[2.7, 3.0, 3.1]), "no clear difference");
        assert_eq!(against(&[2.9, 3.0, 3.1]), "1.5");
    }

    #[test]
    fn unknown_memory_is_not_shown_as_zero() {
        let described = Machine {
            cpu: "EPYC".to_owned(),
            arch: "x86_64",
            cores: 2,
            memory_bytes: None,
            kernel: "6.1".to_owned(),
            filesystem: "ext4".to_owned(),
            disk: None,
            load_average: Vec::new(),
            version: "0.1.8",
            program: "etcdsnap 0.1.8".to_owned(),
            debug_build: false,
            peers: Vec::new(),
        };
        let [hardware, _] = machine(&described, &[]);
        assert!(matches!(hardware, Block::Line(line) if line.contains("2 cores, unknown memory")));
    }
}
