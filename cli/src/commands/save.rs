//! `save` and `convert`: write a snapshot.

use anyhow::{Context as _, Result, bail, ensure};
use etcdsnap_engine::{
    archive::Recipients,
    jobs::{
        convert,
        prune::{self, Pruned},
        save::{Options, Saved, is_shelf, save},
        writing::{Packing, sources},
    },
    shelf::Suspect,
    time::Time,
};
use serde::Serialize;

use super::{
    Context, measured, node_files,
    shelf::say_falls,
    written::{DRY_RUN, Fact, Summary, applied, left_out},
};
use crate::{
    args::{self, Connection, Format, Reading},
    exit::{Answer, Exit, say},
    input,
    output::{self, Table, escape},
    secret,
};

/// What the metrics say about a run, also if it fails later.
#[derive(Default)]
struct Kept {
    saved: Option<Saved>,
    falls: Option<usize>,
    uncounted: Option<usize>,
}

/// Writes the snapshot and the metrics. Without an input, asks the server of `connection`.
pub fn run(
    context: &Context,
    args: &args::Save,
    connection: Option<&Connection>,
) -> Result<Answer> {
    let (path, out) = (args.source()?, args.out());
    let mut options = Options::default();
    options.reading = input::options(context, &args.reading)?;
    (options.compact, options.read_back, options.dry_run) =
        (args.compact, args.read_back, args.dry_run);
    let sources = path.map(|path| sources(path, &options.reading)).unwrap_or_default();
    let metrics = args.metrics.as_ref().filter(|_| !args.dry_run);
    let metrics = measured::begin(context, metrics, &args.metrics_label, (&sources, out))?;
    let mut kept = Kept::default();
    let answer = write(context, args, connection, options.clone(), &mut kept);
    let measured = metrics.map_or(Ok(()), |mut metrics| {
        metrics.folder(kept.falls, kept.uncounted);
        metrics.finish_save(kept.saved.as_ref(), answer.is_ok())
    });
    answer.and_then(|answer| Ok(measured.map(|()| answer)?))
}

/// Saves and prunes.
fn write(
    context: &Context,
    args: &args::Save,
    connection: Option<&Connection>,
    mut options: Options,
    kept: &mut Kept,
) -> Result<Answer> {
    if *args.keep != args::Keep::default() {
        ensure!(
            is_shelf(args.out()),
            "the --keep flags require a directory to prune; end the output path with a slash, as in /backups/"
        );
        ensure!(
            !args.keep.policy().is_empty(),
            "no retention rule would keep any backups; set at least one --keep flag to a value greater than 0"
        );
    }
    options.packing = packing(&args.packing)?;
    options.node_files.clone_from(&args.node_files);
    ensure!(
        args.node_files.is_none() || options.packing.recipients.is_some(),
        "--node-files saves the cluster's private keys, so the backup must be encrypted: add --encrypt or --passphrase"
    );
    match (args.source()?, connection) {
        (Some(path), _) => {
            input::revision(context, path, &mut options.reading, (args.when.rev, args.when.at))?;
            let saved = &save(path, args.out(), &options, &context.ui)?;
            let source = applied(saved.state.entries_applied(), saved.committed);
            finish(context, (args, &options), saved, saved, Vec::from_iter(source), kept)
        }
        (None, Some(_)) if args.when.moment().is_some() => bail!(
            "a running member can only provide its latest data. Save a snapshot first, then run `save` on that file with --rev, --at or --before"
        ),
        #[cfg(feature = "live")]
        (None, Some(connection)) => {
            crate::live::save(context, args, connection, &options, |received, source| {
                finish(context, (args, &options), &received.saved, received, source, kept)
            })
        }
        _ => bail!(
            "specify an input and an output: `etcdsnap save PATH OUT`, or `etcdsnap save --endpoints URL OUT` for a running member"
        ),
    }
}

/// Prunes the shelf if there are rules for it, and answers.
fn finish(
    context: &Context,
    (args, saving): (&args::Save, &Options),
    saved: &Saved,
    json: impl Serialize,
    source: Vec<Fact<'_>>,
    kept: &mut Kept,
) -> Result<Answer> {
    #[derive(Serialize)]
    struct Json<'j, T> {
        #[serde(flatten)]
        json: T,
        pruned: &'j Pruned,
    }
    kept.saved = Some(saved.clone());
    let mut summary = summary(saved);
    summary.facts.extend(source);
    if let Some(suspect) = saved.suspect {
        let answer = answer(context, saved, output::json(&json)?, summary)?;
        say(&escape(&format!(
            "error: {} is {}, so it does not count as a backup and nothing was pruned. Back up a healthy member and run `etcdsnap doctor` on the affected member",
            saved.output.path.display(),
            suspect.as_str()
        )));
        // The shipped unit repeats only a run that could not do its work, and an election soon ends.
        let exit = if suspect == Suspect::Corrupt { Exit::Damage } else { Exit::CouldNot };
        return Ok(Answer { exit, ..answer });
    }
    node_files::require(saved).inspect_err(|_| warn_of_kept_backup(saved))?;
    let mut options = prune::Options::default();
    (options.reading.unpacking, options.policy) =
        (saving.reading.unpacking.clone(), args.keep.policy());
    options.reading.access = saving.reading.access;
    if options.policy.is_empty() {
        // A job that does not prune may lack the right to list.
        if is_shelf(args.out())
            && let Ok(falls) = prune::falls_beside(saved, &options.reading)
        {
            say_falls(&falls);
            kept.falls = Some(falls.len());
        }
        return answer(context, saved, output::json(&json)?, summary);
    }
    let pruned = prune::prune_beside(saved, &options, &context.ui).with_context(|| {
        format!(
            "{} was saved, but its backup directory was not pruned",
            saved.output.path.display()
        )
    })?;
    (kept.falls, kept.uncounted) = (Some(pruned.falls.len()), Some(pruned.uncounted().count()));
    summary.details = report(context, saved, &pruned);
    answer(context, saved, output::json(&Json { json, pruned: &pruned })?, summary)
}

/// Warns of the backups that stay beyond the rules, and returns the lines about those that went.
fn report(context: &Context, saved: &Saved, pruned: &Pruned) -> String {
    say_falls(&pruned.falls);
    for one in pruned.uncounted() {
        let (path, why) = (one.backup.path.display(), one.reasons.join(", "));
        say(&escape(&format!(
            "warning: {path} is kept, but does not count towards any --keep flag: {why}"
        )));
    }
    if pruned.backups.iter().all(|one| one.backup.path != saved.output.path) {
        context
            .warn("note: another `save` run has already replaced the backup that was just saved");
    }
    let (gone, kept): (Vec<_>, Vec<_>) = pruned.backups.iter().partition(|one| one.removed);
    let verb = if pruned.dry_run { "would remove" } else { "removed" };
    let paths = gone.iter().map(|one| &one.backup.path).chain(&pruned.also_removed);
    let lines = paths.map(|path| format!("{verb}: {}\n", escape(&path.display().to_string())));
    String::from_iter(lines) + &format!("backups kept: {}\n", kept.len())
}

/// Writes the same snapshot in another form.
pub fn convert(context: &Context, args: &args::Convert) -> Result<Answer> {
    let mut options = convert::Options::default();
    options.reading = input::options(context, &Reading::default())?;
    (options.packing, options.dry_run) = (packing(&args.packing)?, args.dry_run);
    let saved = convert::convert(&args.path, &args.out, &options, &context.ui)?;
    answer(context, &saved, output::json(&saved)?, summary(&saved))
}

pub(super) fn packing(args: &args::Packing) -> Result<Packing> {
    let mut packing = Packing::default();
    packing.level = args.compress.map(Option::unwrap_or_default);
    packing.created = args.created.map(|seconds| Time::from_seconds(seconds.into()));
    packing.recipients = match args.encrypt.as_slice() {
        _ if args.passphrase => Some(Recipients::passphrase(secret::new_passphrase()?)),
        [] => None,
        words => Some(Recipients::parse(words)?),
    };
    Ok(packing)
}

/// Formats the answer, which for people has this `summary`. If the snapshot went to standard output, nothing else goes there.
pub(super) fn answer(
    context: &Context,
    saved: &Saved,
    json: String,
    summary: Summary<'_>,
) -> Result<Answer> {
    context.say_source(&saved.findings, &saved.state);
    let is_alone = saved.output.to_standard_output;
    if is_alone || context.global.format != Format::Simple {
        left_out(&saved.v2).lines().for_each(|line| context.warn(line));
    }
    context.say_replaced(&saved.output);
    warn_of_kept_backup(saved);
    if is_alone {
        return Ok(Answer::sound(String::new()));
    }
    let path = escape(&saved.output.path.display().to_string());
    let sha256 = saved.digest.map(|digest| digest.to_string()).unwrap_or_default();
    Ok(Answer::sound(match context.global.format {
        Format::Simple => simple(saved, summary),
        Format::Table => {
            let mut table = Table::new(&["PATH", "SIZE", "SHA256"]);
            table.row(vec![path, output::bytes(saved.bytes), sha256]);
            table.render()
        }
        Format::Fields => {
            let size = saved.bytes.to_string();
            output::fields(&[("Path", path), ("Size", size), ("SHA256", sha256)])
        }
        Format::Json => json,
    }))
}

/// Nightly jobs pass `--quiet`, so that does not hide this warning.
fn warn_of_kept_backup(saved: &Saved) {
    let Some(kept) = &saved.kept_backup else { return };
    let verb = if saved.output.dry_run { "would be" } else { "is" };
    say(&escape(&format!(
        "warning: the revision went backwards from {} to {}: the cluster was emptied or restored, or this is a different cluster or an earlier state. The previous backup {verb} kept as {} until you remove it",
        kept.revision,
        saved.revision,
        kept.path.display()
    )));
}

/// The verdict and the first facts of `save` and `convert`. The verdict equals etcdctl's line.
fn summary(saved: &Saved) -> Summary<'static> {
    let path = escape(&saved.output.path.display().to_string());
    let verb = if saved.output.dry_run { "would be saved" } else { "saved" };
    Summary {
        verdict: format!("Snapshot {verb} at {path}\n"),
        facts: vec![("revision", saved.revision.to_string()), ("keys", saved.keys.to_string())],
        ..Summary::default()
    }
}

/// Formats the answer for people.
fn simple(saved: &Saved, summary: Summary<'_>) -> String {
    let Summary { verdict, mut facts, details, next } = summary;
    facts.push(("size", format!("{} ({} bytes)", output::bytes(saved.bytes), saved.bytes)));
    if let Some(packed) = saved.packed {
        let (kind, plain) = (packed.kind.as_str(), output::bytes(packed.snapshot_bytes));
        facts.push(("format", format!("{kind}, zstd level {}, from {plain}", packed.level)));
    }
    // The checksum inside the snapshot is easily mistaken for that of the whole file, which `sha256sum` prints.
    if output::is_verbose() || saved.file_digest.is_none() {
        facts.extend(saved.digest.map(|digest| ("checksum", digest.to_string())));
    }
    facts.extend(saved.file_digest.map(|digest| ("sha256sum", digest.to_string())));
    let mut text = verdict + &output::fact_lines(&facts);
    text.extend([node_files::lines(saved), details, left_out(&saved.v2)]);
    if saved.output.dry_run {
        return text + &output::planned(&saved.planned) + &next + DRY_RUN;
    }
    text + &next
}
