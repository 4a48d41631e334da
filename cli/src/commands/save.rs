//! `save` and `convert`: write a snapshot.

use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};
use etcdsnap_engine::{
    archive::Recipients,
    jobs::{
        convert,
        prune::{self, Pruned},
        save::{Options, Saved, is_shelf, save},
        writing::{Packing, sources},
    },
    time::Time,
};
use serde::Serialize;

use super::{
    Context, measured,
    written::{DRY_RUN, applied, left_out},
};
use crate::{
    args::{self, Connection, Format, Reading},
    exit::{Answer, say},
    input,
    output::{self, Table, escape},
    secret,
};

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
    let mut kept = None;
    let answer = write(context, args, connection, options.clone(), &mut kept);
    let measured =
        metrics.map_or(Ok(()), |metrics| metrics.finish_save(kept.as_ref(), answer.is_ok()));
    answer.and_then(|answer| Ok(measured.map(|()| answer)?))
}

/// Saves and prunes. `kept` gets the snapshot, also if pruning fails.
fn write(
    context: &Context,
    args: &args::Save,
    connection: Option<&Connection>,
    mut options: Options,
    kept: &mut Option<Saved>,
) -> Result<Answer> {
    if *args.keep != args::Keep::default() {
        ensure!(
            is_shelf(args.out()),
            "the --keep flags prune a folder: end the output with a slash, as in /backups/"
        );
        ensure!(!args.keep.policy().is_empty(), "no rule keeps a backup: give a number above 0");
    }
    options.packing = packing(&args.packing)?;
    match (args.source()?, connection) {
        (Some(path), _) => {
            input::revision(context, path, &mut options.reading, (args.when.rev, args.when.at))?;
            let saved = &*kept.insert(save(path, args.out(), &options, &context.ui)?);
            finish(context, (args, &options), saved, saved, &applied(&saved.state, saved.committed))
        }
        (None, Some(_)) if args.when.moment().is_some() => bail!(
            "a running member sends only its newest state: save that, then give the file to `save` with --rev, --at or --before"
        ),
        #[cfg(feature = "live")]
        (None, Some(connection)) => {
            crate::live::save(context, args, connection, &options, |received, source| {
                finish(
                    context,
                    (args, &options),
                    kept.insert(received.saved.clone()),
                    received,
                    source,
                )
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
) -> Result<Answer> {
    #[derive(Serialize)]
    struct Json<'j, T> {
        #[serde(flatten)]
        json: T,
        pruned: &'j Pruned,
    }
    let mut options = prune::Options::default();
    (options.reading.unpacking, options.policy) =
        (saving.reading.unpacking.clone(), args.keep.policy());
    options.reading.access = saving.reading.access;
    if options.policy.is_empty() {
        return answer(context, saved, output::json(&json)?, source);
    }
    let pruned = prune::prune_beside(saved, &options, &context.ui).with_context(|| {
        format!("{} was saved, but its shelf was not pruned", saved.output.path.display())
    })?;
    let mut text = source.to_owned();
    for one in &pruned.backups {
        let path = escape(&one.backup.path.display().to_string());
        if one.removed {
            text +=
                &format!("{}: {path}\n", if pruned.dry_run { "would remove" } else { "removed" });
        } else if one.backup.damaged
            || one.backup.problem.is_some()
            || one.backup.revision.is_none()
            || one.backup.time > SystemTime::now().into()
        {
            say(&format!(
                "warning: {path} stays and counts for no rule: {}",
                one.reasons.join(", ")
            ));
        }
    }
    text +=
        &format!("backups kept: {}\n", pruned.backups.iter().filter(|one| !one.removed).count());
    answer(context, saved, output::json(&Json { json, pruned: &pruned })?, &text)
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
    text += source;
    text += &left_out(&saved.v2);
    text + if output.dry_run { DRY_RUN } else { "" }
}
