//! Options and messages that the `kube` commands share.

use std::{collections::BTreeMap, ffi::OsString};

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    internal::shell,
    jobs::{Answered, Closed, StateRead, kube::Options, kube_history::Compared},
    time::Time,
};

use super::Context;
use crate::{
    args::{
        At, Format, Period,
        kube::{Input, Output, Survey},
    },
    commands::{deletion::input_flags, no_match::NoMatch},
    exit::say_unwrapped,
    input,
    output::{escape, visible},
};

/// Maximum number of key prefixes in a message.
pub const MAX_PREFIXES: usize = 5;

/// Converts the arguments to the engine's options.
pub fn options(context: &Context, args: &Input) -> Result<Options> {
    options_at(context, args, args.objects.at, false)
}

/// Like [`options`], for a command that examines all objects, optionally within one namespace.
pub fn survey_options(context: &Context, args: &Survey) -> Result<Options> {
    let mut options = options(context, &args.input)?;
    options.within.clone_from(&args.within.namespace);
    Ok(options)
}

/// Returns the format of `-o`, or else that of `-w`.
pub fn format(context: &Context, form: Output) -> Format {
    form.output.unwrap_or(context.global.format)
}

/// Returns the options that select the end of a period, and the time at which the period begins.
pub fn period_options(
    context: &Context,
    args: &Input,
    period: Period,
) -> Result<(Options, Option<Time>)> {
    past_period_options(context, args, period, false)
}

/// Like [`period_options`]. With `past`, the period may end before the last compaction.
pub fn past_period_options(
    context: &Context,
    args: &Input,
    period: Period,
    past: bool,
) -> Result<(Options, Option<Time>)> {
    let (since, at) = input::period(context, period, args.objects.at)?;
    let mut options = latest_options(context, args)?;
    let end = (args.objects.rev, at);
    options.revision = input::last_revision(context, &args.path, &mut options.reading, end, past)?;
    Ok((options, since))
}

/// Like [`options`], at the time `at`.
pub fn options_at(context: &Context, args: &Input, at: At, past: bool) -> Result<Options> {
    let mut options = latest_options(context, args)?;
    let revision = (args.objects.rev, at);
    options.revision =
        input::past_revision(context, &args.path, &mut options.reading, revision, past)?;
    Ok(options)
}

/// Like [`options`], without a revision or a time.
fn latest_options(context: &Context, args: &Input) -> Result<Options> {
    let mut options = Options::default();
    options.reading = input::options(context, &args.objects.reading)?;
    options.encryption_config = args.objects.encryption_config.clone();
    options.prefix = args.objects.etcd_prefix.clone();
    Ok(options)
}

/// Prints notes on the state and the objects that a job read, and returns its answer.
pub fn with_notes_printed<T>(context: &Context, answered: Answered<T>) -> Answered<T> {
    say_state(context, &answered.state);
    answered
}

/// Prints notes on the state that a job read, and on the stored objects that it did not read.
pub fn say_state(context: &Context, state: &StateRead) {
    context.say_state(state);
    say_coverage(context, state);
}

/// Prints notes on the stored objects that a job did not read.
pub fn say_coverage(context: &Context, state: &StateRead) {
    let (path, coverage) = (escape(&state.path.display().to_string()), &state.kube);
    if coverage.clusters.len() > 1 {
        let prefixes = short_list(&coverage.clusters, MAX_PREFIXES);
        context.warn(&format!(
            "warning: {path}: the output may combine the clusters under the prefixes {prefixes}; select one with --etcd-prefix"
        ));
    }
    if !coverage.other_prefixes.is_empty() {
        let objects =
            counted(coverage.other_prefixes.values().sum::<u64>(), "object is", "objects are");
        let prefixes =
            short_list(&Vec::from_iter(coverage.other_prefixes.keys().cloned()), MAX_PREFIXES);
        context.warn(&format!(
            "note: {path}: {objects} below {prefixes}, which --etcd-prefix leaves out"
        ));
    }
    if let Some(key) = &coverage.first_stray {
        let (objects, key) = (counted(coverage.strays, "object is", "objects are"), visible(key));
        context.warn(&format!(
            "warning: {path}: {objects} omitted because the etcd key is not in the format that the API server uses. The first affected key is {key}; use `etcdsnap get` to print its value"
        ));
    }
}

/// Notes which values were not compared with the WAL. For those, nothing confirms that the named
/// client wrote them.
pub fn say_wal_comparison(context: &Context, compared: Compared) {
    let limitation = match compared {
        _ if context.lacks_db() => return,
        Compared::All => return,
        Compared::Newest => {
            "the beginning of the WAL is missing, so older values were not checked against the WAL"
        }
        Compared::Oldest => {
            "the WAL is damaged, so newer values may not have been checked against the WAL"
        }
        _ => "the values were not compared with a WAL",
    };
    context.warn(&format!(
        "note: {limitation}. Without this check, a direct edit of the db file looks like a normal client write"
    ));
}

/// Warns about objects that could not be read, and gives the reasons.
pub fn warn_unreadable(context: &Context, args: &Input, closed: &[Closed]) {
    for Closed { resource, reason, objects, .. } in closed {
        let (resource, reason) = (escape(resource), escape(reason));
        context.warn(&format!("warning: {resource}: {objects} not checked: {reason}"));
    }
    suggest_encryption_config(context, args, closed.len());
}

/// Says how many Secrets and similar objects of each resource are not printed.
pub fn say_hidden(context: &Context, hidden: &BTreeMap<String, u64>) {
    for (resource, count) in hidden {
        let resource = escape(resource);
        let objects = match resource.as_str() {
            "secrets" => counted(*count, "Secret is", "Secrets are"),
            _ => counted(*count, "confidential object is", "confidential objects are"),
        };
        context.warn(&format!("note: {objects} omitted; specify the type `{resource}` or pass --show-secrets to print them"));
    }
}

/// Suggests an encryption configuration if `unreadable` objects could not be read without one.
pub fn suggest_encryption_config(context: &Context, args: &Input, unreadable: usize) {
    if unreadable > 0 && args.objects.encryption_config.is_none() {
        context.warn("note: use --encryption-config to read objects encrypted by the API server");
    }
}

/// Suggests another `kube` command, with the flags that it needs to read the same input. `label`
/// begins the line.
pub fn suggest_command(
    context: &Context,
    args: &Input,
    label: &str,
    command: &str,
    arguments: &[&str],
) {
    let Input { path, objects, .. } = args;
    let mut line = Vec::from(["etcdsnap", "kube", command].map(OsString::from));
    line.push(shell::operand(path).into_owned());
    line.extend(arguments.iter().map(OsString::from));
    let config =
        objects.encryption_config.iter().map(|it| ["--encryption-config".into(), it.into()]);
    let prefix = objects.etcd_prefix.iter().map(|it| ["--etcd-prefix".into(), OsString::from(it)]);
    line.extend(config.chain(prefix).flatten());
    line.extend(input_flags(context, objects.reading.wal_dir.as_deref()));
    if context.salvage {
        line.push("--salvage".into());
    }

    if !context.global.quiet {
        say_unwrapped(&format!("{label}: {}", visible(shell::line(line).as_bytes())));
    }
}

/// Suggests the command that prints `missing` objects, each a TYPE/NAME, if they were deleted.
pub fn suggest_kube_deleted(
    context: &Context,
    args: &Input,
    missing: &[String],
    namespace: Option<&str>,
) {
    if !missing.is_empty() {
        let mut words = Vec::from_iter(missing.iter().map(String::as_str));
        words.extend(namespace.into_iter().flat_map(|name| ["-n", name]).chain(["--clean"]));
        suggest_command(context, args, "if it was deleted", "deleted", &words);
    }
}

/// Prepares the notes for an answer without objects.
pub fn no_match<'n>(
    context: &'n Context,
    args: &'n Input,
    options: &'n Options,
    state: &'n StateRead,
) -> NoMatch<'n> {
    NoMatch {
        context,
        path: &args.path,
        reading: &options.reading,
        revision: options.revision,
        state,
    }
}

/// Joins the first `limit` of `words` with commas, and says how many more there are.
pub fn short_list(words: &[String], limit: usize) -> String {
    let shown: Vec<_> = words.iter().take(limit).map(|word| escape(word)).collect();
    let shown = shown.join(", ");
    match words.len().saturating_sub(limit) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
