//! `bench`: measures how long each job takes, and compares it with etcd's own tools if they are installed.

use std::path::Path;

use anyhow::{Context as _, Result};
use etcdsnap_benches::compare::{
    Answer, Event, FileAnswer, JobAnswer, Machine, NAMES, Options, Peers, Subject, Synthetic,
    compare,
};
use etcdsnap_engine::{
    finding::counted,
    jobs::compacted,
    staging::{Filesystem, Space},
};

use super::{
    Context,
    target::{file_target, name_replaced},
    written::DRY_RUN,
};
use crate::{
    args::{Bench, Format, Reading},
    exit::{self, Exit, fail_code, say_error},
    input::options,
    output::{self, Table},
};

/// Default size of the synthetic snapshot.
const DEFAULT_SIZE: u64 = 2 << 30;

/// Runs the benchmark, or only writes the synthetic snapshot.
pub fn run(context: &Context, args: &Bench) -> Result<exit::Answer> {
    let synthetic = |size_bytes| Synthetic {
        size_bytes,
        keys: args.keys,
        value_bytes: args.value_size.0,
        seed: args.seed,
    };
    let sizes = if args.size.is_empty() { &[DEFAULT_SIZE] } else { args.size.as_slice() };
    if let Some(target) = &args.make {
        let size = sizes.first().copied().unwrap_or(DEFAULT_SIZE);
        return make(context, &synthetic(size), target, args.dry_run);
    }
    let root = args.dir.clone().unwrap_or_else(std::env::temp_dir);
    let work = tempfile::Builder::new()
        .prefix("etcdsnap-bench-")
        .tempdir_in(&root)
        .with_context(|| format!("work in {}", root.display()))?;
    let peers = Peers::on_path();
    for (name, _) in peers.named().iter().filter(|(_, path)| path.is_none()) {
        context.warn(&format!("note: {name} is not on PATH, so it is not compared"));
    }
    let subject = match &args.path {
        Some(path) => Subject::File(path.clone()),
        None => Subject::Synthetic(sizes.iter().copied().map(synthetic).collect()),
    };
    let reading = Reading { no_wal: true, ..Reading::default() };
    let options = Options {
        program: std::env::current_exe().context("find this program")?,
        peers,
        rounds: args.rounds.into(),
        jobs: args.job.clone(),
        work: work.path().to_owned(),
        reading: options(context, &reading)?,
    };
    let answer = compare(&subject, &options, &context.ui, &|event| tell(context, &event))?;
    answer.ended.iter().for_each(say_error);
    let exit = answer.ended.as_ref().map_or(Exit::Sound, fail_code);
    let text = match context.global.format {
        Format::Json => output::json(&answer)?,
        _ => render(&answer),
    };
    Ok(exit::Answer::new(text, exit))
}

/// Writes a synthetic snapshot to `target`. A dry run only checks the target and its space.
fn make(
    context: &Context,
    synthetic: &Synthetic,
    target: &Path,
    dry_run: bool,
) -> Result<exit::Answer> {
    let to = file_target(context, &[], target)?;
    let bytes = if dry_run {
        let space = Space::of([(&Filesystem::of(to.require_file()?), synthetic.size_bytes)]);
        space.iter().try_for_each(Space::check)?;
        synthetic.size_bytes
    } else {
        synthetic.write(target, &context.ui)?
    };
    name_replaced(context, &to, dry_run);
    let (path, replaced) = (target.display().to_string(), to.replaces());
    Ok(exit::Answer::sound(match context.global.format {
        Format::Json => output::json(
            &serde_json::json!({ "dryRun": dry_run, "path": path, "replaced": replaced, "bytes": bytes }),
        )?,
        _ if dry_run => {
            let (path, size) = (output::escape(&path), output::bytes(bytes));
            format!("would create {path} (about {size})\n{DRY_RUN}")
        }
        _ => format!("created {} ({})\n", output::escape(&path), output::bytes(bytes)),
    }))
}

fn tell(context: &Context, event: &Event<'_>) {
    context.warn(&match event {
        Event::Run { round, job, who } => format!("round {round}: {job} by {who}"),
        Event::Serve => "starting a server with the data".to_owned(),
        Event::NotServed(error) => format!("note: save is not compared with a server: {error:#}"),
    });
}

fn render(answer: &Answer) -> String {
    let mut text = machine(&answer.machine);
    for file in &answer.files {
        text += &format!(
            "\n{} of {}, revision {}, {}; {}, medians\n",
            output::bytes(file.bytes),
            file.path.as_deref().map_or_else(|| "a synthetic file".to_owned(), output::escape),
            file.revision,
            compacted(file.compact_revision),
            counted(answer.rounds as u64, "round", "rounds"),
        );
        let mut table = Table::new(&[
            "JOB", "SECONDS", "BYTES/S", "RSSANON", "PEER", "SECONDS", "RSSANON", "RATIO",
        ]);
        file.jobs.iter().flat_map(rows).for_each(|row| table.row(row));
        text += &table.render();
        for job in file.jobs.iter().filter(|job| job.ours.seconds.len() < answer.rounds) {
            let done = job.ours.seconds.len();
            text += &format!("{} was stopped after {done} of {} rounds\n", job.name, answer.rounds);
        }
    }
    text + &growth(&answer.files)
}

/// Describes the machine.
fn machine(machine: &Machine) -> String {
    let Machine { cpu, cores, kernel, filesystem, version, .. } = machine;
    let load: Vec<String> = machine.load_average.iter().map(|load| format!("{load:.2}")).collect();
    let memory = output::bytes(machine.memory_bytes);
    let load = load.join(" ");
    let mut text = format!(
        "{cpu}, {cores} cores, {memory} memory, Linux {kernel}, {filesystem}, load {load}\netcdsnap {version}"
    );
    machine.peers.iter().for_each(|peer| text += &format!(", {peer}"));
    text + "\n"
}

/// Formats a row for each tool and for the theoretical limit. The first row also has the results of this program.
fn rows(job: &JobAnswer) -> Vec<Vec<String>> {
    let ours = [
        job.name.to_owned(),
        format!("{:.3}", job.ours.median_seconds),
        format!("{}/s", output::bytes(job.bytes_per_second as u64)),
        output::bytes(job.ours.rss_anon_bytes),
    ];
    let peers = job.peers.iter().map(|peer| {
        [
            format!("{} {}", peer.who, peer.command),
            format!("{:.3}", peer.figures.median_seconds),
            output::bytes(peer.figures.rss_anon_bytes),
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
fn growth(files: &[FileAnswer]) -> String {
    if files.len() < 2 {
        return String::new();
    }
    let sizes: Vec<String> = files.iter().map(|file| output::bytes(file.bytes)).collect();
    let header: Vec<&str> =
        ["SECONDS PER GB"].into_iter().chain(sizes.iter().map(String::as_str)).collect();
    let mut table = Table::new(&header);
    for name in NAMES {
        let seconds = |file: &FileAnswer| {
            let job = file.jobs.iter().find(|job| job.name == name)?;
            Some(format!("{:.3}", job.ours.median_seconds * 1e9 / file.bytes as f64))
        };
        let row: Option<Vec<String>> = files.iter().map(seconds).collect();
        if let Some(row) = row {
            table.row([name.to_owned()].into_iter().chain(row).collect());
        }
    }
    format!("\n{}", table.render())
}
