//! `bench`: measures how long each job takes, and compares it with etcd's own tools if they are
//! installed.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use etcdsnap_benches::compare::{Block, Changes, Options, Report, Saving, Subject, Synthetic};
use etcdsnap_engine::{archive::Recipients, internal::writing::OutputKind, jobs::Input};

use super::{
    Context,
    target::{file_target, name_replaced},
    written::DRY_RUN,
};
use crate::{
    args::{Bench, Connection, Format, Reading},
    exit::{self, Exit, fail_code, say, say_error},
    input::options,
    output::{self, Table},
    passphrase,
};

/// Default size of the synthetic snapshot.
const DEFAULT_SIZE: u64 = 2 << 30;

/// Without --verbose, the output fits this width even in a pipe, so that it can be pasted.
const BRIEF_COLUMNS: usize = 80;

/// The columns that a table keeps on a narrow terminal.
const ESSENTIAL_COLUMNS: [&str; 6] =
    ["OUR SECONDS", "PEER", "PEER SECONDS", "RATIO", "CHANGE", "VERDICT"];

/// Runs the benchmark, compares two results, or only writes the synthetic snapshot.
pub fn run(context: &Context, args: &Bench, connection: &Connection) -> Result<exit::Answer> {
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
        return write_synthetic(context, &synthetic(size), target, args.dry_run);
    }

    let options = benchmark_options(context, args)?;
    if args.is_live(connection) {
        #[cfg(feature = "live")]
        {
            if args.data_dir.is_some() {
                context.warn("warning: etcd counts each direct copy as a failed request, so this benchmark can fire its alert on failed gRPC requests");
            }
            let member = crate::live::ProbedMember::connect(
                context,
                connection,
                args.any,
                args.data_dir.as_deref(),
            )?;
            return measure(context, &Subject::Live(member.describe()?), &options);
        }
        #[cfg(not(feature = "live"))]
        anyhow::bail!(super::OFFLINE);
    }

    let Some(path) = &args.path else {
        if connection.has_endpoint() && args.size.is_empty() {
            context.warn("note: this run uses a synthetic snapshot. To measure the member that the ETCDCTL_* variables name, add --live");
        }
        let subject = Subject::Synthetic(sizes.iter().copied().map(synthetic).collect());
        return measure(context, &subject, &options);
    };
    refuse_plaintext_copies(context, path, &options)?;
    let subject = match args.scale.is_empty() {
        true => Subject::File(path.clone()),
        false => Subject::Scaled(path.clone(), args.scale.clone()),
    };
    measure(context, &subject, &options)
}

fn benchmark_options(context: &Context, args: &Bench) -> Result<Options> {
    let global = &context.global;
    let reading = Reading { no_wal: true, ..Reading::default() };
    Ok(Options {
        program: std::env::current_exe().context("find the etcdsnap executable")?,
        installations: args.etcd.clone(),
        cold: args.cold,
        scaling: args.scaling,
        rounds: args.rounds.into(),
        jobs: args.job.clone(),
        dir: args.dir.clone().unwrap_or_else(std::env::temp_dir),
        reading: options(context, &reading)?,
        decrypting_flags: Vec::from_iter(global.plaintext_flag().map(Into::into)),
        saving: save_options(context, args)?,
        allows_plaintext: (args.dir.is_some() || global.allow_plaintext_temp)
            && !global.no_plaintext_temp,
    })
}

/// Collects the flags and environment variables for the `save` commands that are measured.
fn save_options(context: &Context, args: &Bench) -> Result<Saving> {
    let is_default_level = args.compress.as_ref().is_some_and(Vec::is_empty);
    let mut flags = Vec::from_iter(is_default_level.then(|| "--compress".to_owned()));
    if !args.encrypt.is_empty() {
        // A wrong recipient must fail before anything is measured.
        Recipients::parse(&args.encrypt)?;
        flags.extend(args.encrypt.iter().map(|recipient| format!("--encrypt={recipient}")));
    }
    let switches = [
        ("--passphrase", args.passphrase),
        ("--compact", args.compact),
        ("--read-back", args.read_back),
    ];
    flags.extend(
        switches.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()),
    );

    let mut saving = Saving {
        flags: flags.into_iter().map(Into::into).collect(),
        levels: args.compress.clone().unwrap_or_default(),
        is_encrypted: args.passphrase || !args.encrypt.is_empty(),
        destination: args.destination.clone(),
        ..Saving::default()
    };
    if saving.is_encrypted {
        saving.flags.extend(context.global.plaintext_flag().map(Into::into));
    }
    if args.passphrase {
        saving
            .variables
            .0
            .push((passphrase::VARIABLE.to_owned(), passphrase::for_new_file()?.into()));
    }
    #[cfg(feature = "stores")]
    {
        // These requests ignore signals, because they must remove the uploaded objects even after
        // Ctrl-C.
        saving.stores = Some(crate::input::stores(&context.global, Default::default()));
    }
    Ok(saving)
}

/// Fails if the benchmark would write the content of an encrypted input in plaintext, either to the
/// destination or to a directory that the user has not allowed.
fn refuse_plaintext_copies(context: &Context, path: &Path, options: &Options) -> Result<()> {
    let has_plain_destination =
        options.saving.destination.is_some() && !options.saving.is_encrypted;
    if options.allows_plaintext && !has_plain_destination {
        return Ok(());
    }

    // Opening the input records in the options whether anything had to be decrypted.
    Input::open(path, &options.reading, &context.ui)?;
    if !options.reading.unpacking.has_plaintext() {
        return Ok(());
    }

    let remedy = match context.global.no_plaintext_temp {
        true => "and remove --no-plaintext-temp",
        false => "or pass --allow-plaintext-temp to use TMPDIR",
    };
    ensure!(
        options.allows_plaintext,
        "bench must write a decrypted copy of the backup to a disk. Set --dir to a trusted directory, {remedy}"
    );
    ensure!(
        !has_plain_destination,
        "the input is encrypted, but the snapshots at the destination would not be: add --encrypt or --passphrase"
    );
    Ok(())
}

/// Runs the benchmark and formats its report. If an error ends the run early, the results so far
/// are still printed.
fn measure(context: &Context, subject: &Subject<'_>, options: &Options) -> Result<exit::Answer> {
    // The snapshot at the destination must also be removed if the terminal is closed.
    #[cfg(feature = "serve")]
    context.ui.catch_hangup()?;
    if cfg!(debug_assertions) {
        context.warn(
            "warning: this build is not optimised, so it is much slower than a release build. For realistic timings, build etcdsnap with `cargo install --locked --path cli`",
        );
    }

    let report = Report::measure(subject, options, &context.ui, &|note| context.warn(note))?;
    report.warnings.iter().for_each(|warning| context.warn(&format!("warning: {warning}")));
    report.answer.ended.iter().for_each(say_error);
    let exit = report.answer.ended.as_ref().map_or(Exit::Success, fail_code);
    let blocks = if output::is_verbose() { report.blocks() } else { report.brief_blocks() };
    Ok(exit::Answer::new(render(context, &report, blocks)?, exit))
}

/// Writes a synthetic snapshot to `target`. A dry run only checks the target and its space.
fn write_synthetic(
    context: &Context,
    synthetic: &Synthetic,
    target: &Path,
    dry_run: bool,
) -> Result<exit::Answer> {
    let checked_target = file_target(context, &[], target, OutputKind::Synthetic)?;
    let bytes = match dry_run {
        true => synthetic.check_space(checked_target.require_file()?)?,
        false => synthetic.write(target, &context.ui)?,
    };
    name_replaced(context, &checked_target, dry_run);

    let (path, replaced) = (target.display().to_string(), checked_target.replaces());
    Ok(exit::Answer::success(match context.global.format {
        Format::Json => output::json(
            &serde_json::json!({ "dryRun": dry_run, "path": path, "replaced": replaced, "bytes": bytes }),
        )?,
        _ if dry_run => {
            let (path, size) = (output::escape(&path), output::size(bytes));
            format!("would create {path} (about {size})\n{DRY_RUN}")
        }
        _ => format!("created {} ({})\n", output::escape(&path), output::size(bytes)),
    }))
}

/// Formats `json` for `-w json`, and `blocks` for every other format.
fn render(context: &Context, json: &impl serde::Serialize, blocks: Vec<Block>) -> Result<String> {
    let render_block = |block| match block {
        Block::Line(line) if line.is_empty() || output::is_verbose() => {
            output::visible(line.as_bytes()) + "\n"
        }
        Block::Line(line) => {
            output::within("", &output::visible(line.as_bytes()), Some(BRIEF_COLUMNS))
        }
        Block::Table { headers, rows } => {
            let mut table = Table::new(&Vec::from_iter(headers.iter().map(String::as_str)))
                .with_essential_columns(&ESSENTIAL_COLUMNS);
            rows.into_iter().for_each(|row| table.row(row));
            table.render()
        }
    };
    match context.global.format {
        Format::Json => output::json(json),
        _ => Ok(blocks.into_iter().map(render_block).collect()),
    }
}
