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
    written::{DRY_RUN, applied, left_out},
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
            "the --keep flags prune a folder: end the output with a slash, as in /backups/"
        );
        ensure!(!args.keep.policy().is_empty(), "no rule keeps a backup: give a number above 0");
    }
    options.packing = packing(&args.packing)?;
    options.node_files.clone_from(&args.node_files);
    ensure!(
        args.node_files.is_none() || options.packing.recipients.is_some(),
        "--node-files keeps the keys to the cluster: add --encrypt or --passphrase"
    );
    match (args.source()?, connection) {
        (Some(path), _) => {
            input::revision(context, path, &mut options.reading, (args.when.rev, args.when.at))?;
            let saved = &save(path, args.out(), &options, &context.ui)?;
            finish(
                context,
                (args, &options),
                saved,
                saved,
                &applied(&saved.state, saved.committed),
                kept,
            )
        }
        (None, Some(_)) if args.when.moment().is_some() => bail!(
            "a running member sends only its newest state: save that, then give the file to `save` with --rev, --at or --before"
        ),
        #[cfg(feature = "live")]
        (None, Some(connection)) => {
            crate::live::save(context, args, connection, &options, |received, source| {
                finish(context, (args, &options), &received.saved, received, source, kept)
            })
        }
        _ => bail!(
            "give an input and an output: `etcdsnap save PATH OUT`, or `etcdsnap save --endpoints URL OUT` for a running member"
        ),
    }
}

/// Prunes the shelf if there are rules for it, and answers.
fn finish(
    context: &Context,
    (args, saving): (&args::Save, &Options),
    saved: &Saved,
    json: impl Serialize,
    source: &str,
    kept: &mut Kept,
) -> Result<Answer> {
    #[derive(Serialize)]
    struct Json<'j, T> {
        #[serde(flatten)]
        json: T,
        pruned: &'j Pruned,
    }
    kept.saved = Some(saved.clone());
    if let Some(suspect) = saved.suspect {
        let answer = answer(context, saved, output::json(&json)?, source)?;
        say(&escape(&format!(
            "error: {} is {}, so it counts as no backup and nothing was pruned: save from a healthy member, and run `etcdsnap doctor` on this one",
            saved.output.path.display(),
            suspect.as_str()
        )));
        // The shipped unit repeats only a run that could not do its work, and an election soon ends.
        let exit = if suspect == Suspect::Corrupt { Exit::Damage } else { Exit::CouldNot };
        return Ok(Answer { exit, ..answer });
    }
    node_files::require(saved)?;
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
        return answer(context, saved, output::json(&json)?, source);
    }
    let pruned = prune::prune_beside(saved, &options, &context.ui).with_context(|| {
        format!("{} was saved, but its backup folder was not pruned", saved.output.path.display())
    })?;
    (kept.falls, kept.uncounted) = (Some(pruned.falls.len()), Some(pruned.uncounted().count()));
    let text = source.to_owned() + &report(context, saved, &pruned);
    answer(context, saved, output::json(&Json { json, pruned: &pruned })?, &text)
}

/// Warns of the backups that stay beyond the rules, and returns the lines about those that went.
fn report(context: &Context, saved: &Saved, pruned: &Pruned) -> String {
    say_falls(&pruned.falls);
    for one in pruned.uncounted() {
        let (path, why) = (one.backup.path.display(), one.reasons.join(", "));
        say(&escape(&format!("warning: {path} stays and counts for no rule: {why}")));
    }
    if pruned.backups.iter().all(|one| one.backup.path != saved.output.path) {
        context.warn("note: the backup of another run has already taken the place of this one");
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
    answer(context, &saved, output::json(&saved)?, "")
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

/// Formats the answer, with a line about its `source`. If the snapshot went to standard output, nothing else goes there.
pub(super) fn answer(
    context: &Context,
    saved: &Saved,
    json: String,
    source: &str,
) -> Result<Answer> {
    context.say_source(&saved.findings, &saved.state);
    let is_alone = saved.output.to_standard_output;
    if is_alone || context.global.format != Format::Simple {
        left_out(&saved.v2).lines().for_each(|line| context.warn(line));
    }
    context.say_replaced(&saved.output);
    if is_alone {
        return Ok(Answer::sound(String::new()));
    }
    let path = escape(&saved.output.path.display().to_string());
    let sha256 = saved.digest.map(|digest| digest.to_string()).unwrap_or_default();
    Ok(Answer::sound(match context.global.format {
        Format::Simple => simple(saved, &path, source),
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

/// Formats the answer for people. The first line equals etcdctl's.
fn simple(saved: &Saved, path: &str, source: &str) -> String {
    let Saved { output, bytes, revision, keys, .. } = saved;
    let mut text = if output.dry_run {
        output::planned(&saved.planned)
    } else {
        format!("Snapshot saved at {path}\n")
    };
    let size = output::bytes(*bytes);
    text += &format!("revision: {revision}\nkeys: {keys}\nsize: {size} ({bytes} bytes)\n");
    if let Some(packed) = saved.packed {
        let (kind, plain) = (packed.kind.as_str(), output::bytes(packed.snapshot_bytes));
        text += &format!("{kind}: zstd level {}, from {plain}\n", packed.level);
    }
    if let Some(digest) = &saved.digest {
        text += &format!("trailer sha256: {digest}\n");
    }
    if let Some(digest) = &saved.file_digest {
        text += &format!("file sha256: {digest}\n");
    }
    text += &node_files::lines(saved);
    text += source;
    text += &left_out(&saved.v2);
    text + if output.dry_run { DRY_RUN } else { "" }
}
