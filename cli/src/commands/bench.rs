//! `bench`: measures how long each job takes, and compares it with etcd's own tools if they are installed.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use etcdsnap_benches::compare::{Block, Changes, Options, Report, Subject, Synthetic};
use etcdsnap_engine::internal::writing::OutputKind;
use etcdsnap_engine::jobs::Input;

use super::{
    Context,
    target::{file_target, name_replaced},
    written::DRY_RUN,
};
use crate::{
    args::{Bench, Format, Reading},
    exit::{self, Exit, fail_code, say, say_error},
    input::options,
    output::{self, Table},
};

/// Default size of the synthetic snapshot.
const DEFAULT_SIZE: u64 = 2 << 30;

const ESSENTIAL_COLUMNS: [&str; 6] =
    ["OUR SECONDS", "PEER", "PEER SECONDS", "RATIO", "CHANGE", "VERDICT"];

/// Runs the benchmark, compares two results, or only writes the synthetic snapshot.
pub fn run(context: &Context, args: &Bench) -> Result<exit::Answer> {
    if let [before, after] = args.compare.as_slice() {
        let changes = Changes::between(before, after)?;
        changes.warnings.iter().for_each(|warning| context.warn(&format!("warning: {warning}")));
        changes.undecided.iter().for_each(|line| say(&output::escape(&format!("error: {line}"))));
        let exit = match changes.undecided.is_empty() {
            _ if changes.has_slower() => Exit::Damage,
            true => Exit::Success,
            false => Exit::Failure,
        };
        return Ok(exit::Answer::new(render(context, &changes, changes.blocks())?, exit));
    }
    let synthetic = |size_bytes| Synthetic {
        size_bytes,
        keys: args.keys,
        value_bytes: args.value_size,
        seed: args.seed,
    };
    let sizes = if args.size.is_empty() { &[DEFAULT_SIZE] } else { args.size.as_slice() };
    if let Some(target) = &args.make {
        let size = sizes.first().copied().unwrap_or(DEFAULT_SIZE);
        return make(context, &synthetic(size), target, args.dry_run);
    }
    let subject = match &args.path {
        Some(path) => Subject::File(path.clone()),
        None => Subject::Synthetic(sizes.iter().copied().map(synthetic).collect()),
    };
    let reading = Reading { no_wal: true, ..Reading::default() };
    let options = Options {
        program: std::env::current_exe().context("find the etcdsnap executable")?,
        installations: args.etcd.clone(),
        cold: args.cold,
        scaling: args.scaling,
        rounds: args.rounds.into(),
        jobs: args.job.clone(),
        dir: args.dir.clone().unwrap_or_else(std::env::temp_dir),
        reading: options(context, &reading)?,
        decrypting_flags: Vec::from_iter(context.global.plaintext_flag().map(Into::into)),
    };
    let is_allowed = args.dir.is_some() || context.global.allow_plaintext_temp;
    if let Some(path) =
        args.path.as_ref().filter(|_| !is_allowed || context.global.no_plaintext_temp)
    {
        Input::open(path, &options.reading, &context.ui)?;
        let remedy = match context.global.no_plaintext_temp {
            true => "and remove --no-plaintext-temp",
            false => "or pass --allow-plaintext-temp to use TMPDIR",
        };
        ensure!(
            !options.reading.unpacking.has_plaintext(),
            "bench must write a decrypted copy of the backup to a disk. Set --dir to a trusted directory, {remedy}"
        );
    }
    if cfg!(debug_assertions) {
        context.warn(
            "warning: this build is not optimised, so it is much slower than a release build. For realistic timings, build etcdsnap with `cargo install --locked --path cli`",
        );
    }
    let report = Report::measure(&subject, &options, &context.ui, &|note| context.warn(note))?;
    report.warnings.iter().for_each(|warning| context.warn(&format!("warning: {warning}")));
    report.answer.ended.iter().for_each(say_error);
    let exit = report.answer.ended.as_ref().map_or(Exit::Success, fail_code);
    let blocks = if output::is_verbose() { report.blocks() } else { report.brief_blocks() };
    Ok(exit::Answer::new(render(context, &report, blocks)?, exit))
}

/// Writes a synthetic snapshot to `target`. A dry run only checks the target and its space.
fn make(
    context: &Context,
    synthetic: &Synthetic,
    target: &Path,
    dry_run: bool,
) -> Result<exit::Answer> {
    let to = file_target(context, &[], target, OutputKind::Synthetic)?;
    let bytes = match dry_run {
        true => synthetic.check_space(to.require_file()?)?,
        false => synthetic.write(target, &context.ui)?,
    };
    name_replaced(context, &to, dry_run);
    let (path, replaced) = (target.display().to_string(), to.replaces());
    Ok(exit::Answer::success(match context.global.format {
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

fn render(context: &Context, json: &impl serde::Serialize, blocks: Vec<Block>) -> Result<String> {
    let render = |block| match block {
        Block::Line(line) => output::for_terminal(line.as_bytes()) + "\n",
        Block::Table { headers, rows } => {
            let mut table = Table::new(&Vec::from_iter(headers.iter().map(String::as_str)))
                .with_essential_columns(&ESSENTIAL_COLUMNS);
            rows.into_iter().for_each(|row| table.row(row));
            table.render()
        }
    };
    match context.global.format {
        Format::Json => output::json(json),
        _ => Ok(blocks.into_iter().map(render).collect()),
    }
}
