//! `history` and `log`: list the changes of one key or of all keys, in order.

use std::{
    os::unix::ffi::OsStrExt as _,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
};

use anyhow::{Result, anyhow};
use etcdsnap_engine::{
    clock::Bound,
    finding::counted,
    jobs::{
        Change, KeyName, Record, history as of_key,
        keys::Which,
        log::{self as of_all},
        trace::{self, Shelf},
    },
};

use super::{Context, deletion::Lost, traced};
use crate::{
    args::{self, Events, Format, Period, Reading, Values, When},
    exit::{Answer, Exit},
    input,
    output::{self, LongText, Piece, Table, shown_key},
};

/// Lists the changes of one key.
pub fn history(context: &Context, args: &args::History) -> Result<Answer> {
    let (values, format) = (args.values, context.global.format);
    let (path, moments) = (&args.input.path, (When { rev: args.rev, at: args.at }, args.period));
    if let Some(shelf) = traced::shelf(context, path, &args.input.reading, moments, args.past)? {
        return on_shelf(context, args, &shelf);
    } else if args.prefix {
        let mut options = log_options(context, path, &args.input.reading, moments)?;
        options.prefix = args.key.as_bytes().to_vec();
        return list(context, path, options, values, None);
    }
    let mut options = of_key::Options::default();
    options.reading = input::options(context, &args.input.reading)?.keeping_open();
    options.key = args.key.as_bytes().to_vec();
    let (since, at) = input::period(context, args.period, args.at)?;
    options.since = since;
    options.revision = input::revision(context, path, &mut options.reading, (args.rev, at))?;
    options.no_values = without_values(format, values);
    let lost =
        Lost { context, path, which: &Which::Key(options.key.clone()), reading: &options.reading };
    let answered = context.told(
        of_key::history(path, &options, &context.ui)
            .inspect_err(|error| lost.after_error(error))?,
    );
    let changes = &answered.answer.changes;
    if changes.is_empty() {
        let when = since.map(|since| format!(" since {since}")).unwrap_or_default();
        context.warn(&format!("there is no record of this key{when}"));
    }
    lost.after_history(&answered.state, &answered.answer);
    let key = &answered.answer.key;
    Ok(Answer::sound(match format {
        Format::Json => output::json(&answered)?,
        Format::Simple => changes.iter().map(|one| line(one, values)).collect(),
        Format::Table => {
            let mut table = Table::new(&headers(values));
            changes.iter().for_each(|one| table.row(cells(one, key, values)));
            table.render()
        }
        Format::Fields => changes.iter().map(|one| fields(one, key, values)).collect(),
    }))
}

fn on_shelf(context: &Context, args: &args::History, shelf: &Shelf) -> Result<Answer> {
    let (key, format) = (args.key.as_bytes().to_vec(), context.global.format);
    let which = if args.prefix { Which::Prefix(key) } else { Which::Key(key) };
    let found = trace::keys(shelf, &which, !without_values(format, args.values), &context.ui)?;
    let details = |put: &Record| {
        let Record { mod_revision, version, value_bytes, .. } = put;
        let value = put.value.as_ref().map(|value| shown_key(value, args.values.hex));
        [format!("revision {mod_revision}, version {version}, {value_bytes} bytes")]
            .into_iter()
            .chain(value)
            .collect()
    };
    let text = traced::render(context, format, &found, &traced::Words::of(&details))?;
    let has_gap = traced::say_backups(context, &found);
    if found.traces.is_empty() {
        context.warn("none of the backups that were read has this key");
    }
    Ok(Answer::new(text, if has_gap { Exit::Damage } else { Exit::Sound }))
}

/// Lists all changes.
pub fn log(context: &Context, args: &args::Log) -> Result<Answer> {
    if let (Some(from), Some(to)) = (args.from, args.to)
        && from > to
    {
        return Err(anyhow!("--from {from} is after --to {to}"));
    }
    let last = When { rev: args.to.unwrap_or(args.when.rev), ..args.when };
    let mut options =
        log_options(context, &args.path, &args.reading.reading(), (last, args.period))?;
    (options.span.from, options.prefix) = (args.from, args.prefix.bytes()?);
    list(context, &args.path, options, args.values, args.output)
}

fn log_options(
    context: &Context,
    path: &Path,
    reading: &Reading,
    (last, period): (When, Period),
) -> Result<of_all::Options> {
    let mut options = of_all::Options::default();
    options.reading = input::options(context, reading)?;
    let (since, at) = input::period(context, period, last.at)?;
    let last = input::revision(context, path, &mut options.reading, (last.rev, at))?;
    (options.since, options.span.to) = (since, (last > 0).then_some(last));
    Ok(options)
}

fn list(
    context: &Context,
    path: &Path,
    mut options: of_all::Options,
    values: Values,
    events: Option<Events>,
) -> Result<Answer> {
    let mut format = context.global.format;
    options.no_values = without_values(format, values);
    let timeless = AtomicU64::new(0);
    if events == Some(Events::Timesketch) {
        (format, options.no_values) = (Format::Simple, !values.values);
    }
    let render = |change: Change| {
        if events == Some(Events::Timesketch) {
            return match change.timesketch() {
                Some(event) => Piece::json(&event),
                None => {
                    timeless.fetch_add(1, Ordering::Relaxed);
                    Piece::text("")
                }
            };
        }
        let unknown = KeyName(Vec::new());
        let key = change.key.as_ref().unwrap_or(&unknown);
        match format {
            Format::Json => Piece::json(&change),
            Format::Simple => Piece::text(line(&change, values)),
            Format::Fields => Piece::text(fields(&change, key, values)),
            Format::Table => Piece::Row(cells(&change, key, values)),
        }
    };
    let begin = || {
        timeless.store(0, Ordering::Relaxed);
        match format {
            Format::Table => LongText::table(&headers(values), false),
            _ => LongText::lines(),
        }
    };
    let answered = of_all::log(path, &options, &context.ui, render, begin)?;
    let answer = context.told(answered).answer;
    if options.span.from.is_none() && options.since.is_none() && answer.head.compact_revision > 0 {
        context.warn(&format!(
            "history is compacted to revision {0}: before it only what was live then is left; --from {0} begins there",
            answer.head.compact_revision
        ));
    }
    if let count @ 1.. = timeless.into_inner() {
        context
            .warn(&format!("left out: {} with unknown times", counted(count, "change", "changes")));
    }
    Ok(Answer::long(answer.sink.finish("", false)?, Exit::Sound))
}

/// Returns whether to omit values. JSON includes them by default, other formats do not.
fn without_values(format: Format, values: Values) -> bool {
    if format == Format::Json { values.no_values } else { !values.values }
}

/// Describes a jump in the version of a key; `None` if there is none.
pub fn missing_versions(count: u64) -> Option<String> {
    let versions = counted(count, "version is", "versions are");
    (count > 0).then(|| format!("at least {versions} missing before this one"))
}

/// Marks a change that comes from an entry not known to be committed, or follows missing versions.
fn mark(change: &Change) -> String {
    let uncommitted = change.uncommitted.then(|| "not known to be committed".to_owned());
    let marks = uncommitted.into_iter().chain(missing_versions(change.missing_versions));
    marks.map(|mark| format!(" ({mark})")).collect()
}

fn at(change: &Change) -> String {
    format!("{}/{}", change.revision, change.sub)
}

/// Formats a time, or returns an empty text if it is unknown.
fn time(bound: Option<Bound>) -> String {
    bound.map(|bound| bound.time.to_string()).unwrap_or_default()
}

fn line(change: &Change, values: Values) -> String {
    let (at, mark) =
        (format!("{} {}", at(change), output::short_interval(&change.written)), mark(change));
    let key = change.key.as_ref().map(|key| format!(" {}", shown_key(&key.0, values.hex)));
    let key = key.unwrap_or_default();
    let Some(put) = &change.record else { return format!("{at} delete{key}{mark}\n") };
    let lease = if put.lease == 0 { String::new() } else { format!(" lease {:x}", put.lease) };
    let value = put.value.as_ref().map(|value| format!(" {}", shown_key(value, values.hex)));
    format!(
        "{at} put{key} version {} created {}{lease} {} bytes{mark}{}\n",
        put.version,
        put.create_revision,
        put.value_bytes,
        value.unwrap_or_default()
    )
}

fn fields(change: &Change, key: &KeyName, values: Values) -> String {
    let quoted = |bytes: &[u8]| format!("\"{}\"", shown_key(bytes, values.hex));
    let mut pairs = vec![
        ("Type", (if change.record.is_none() { "DELETE" } else { "PUT" }).to_owned()),
        ("Revision", change.revision.to_string()),
        ("Sub", change.sub.to_string()),
        ("Key", quoted(&key.0)),
        ("NotBefore", time(change.written.not_before)),
        ("NotAfter", time(change.written.not_after)),
        ("RaftIndex", change.raft_index.map(|index| index.to_string()).unwrap_or_default()),
        ("Proposer", change.proposer.map(|member| member.to_string()).unwrap_or_default()),
    ];
    if change.uncommitted {
        pairs.push(("Uncommitted", "true".to_owned()));
    }
    if change.missing_versions > 0 {
        pairs.push(("MissingVersions", change.missing_versions.to_string()));
    }
    if let Some(put) = &change.record {
        pairs.extend([
            ("CreateRevision", put.create_revision.to_string()),
            ("ModRevision", put.mod_revision.to_string()),
            ("Version", put.version.to_string()),
            ("Lease", put.lease.to_string()),
            ("ValueBytes", put.value_bytes.to_string()),
        ]);
        pairs.extend(put.value.as_ref().map(|value| ("Value", quoted(value))));
    }
    output::fields(&pairs) + "\n"
}

fn headers(values: Values) -> Vec<&'static str> {
    let mut headers = vec![
        "REVISION",
        "WRITTEN",
        "TYPE",
        "KEY",
        "CREATE REVISION",
        "VERSION",
        "LEASE",
        "VALUE BYTES",
    ];
    headers.extend(values.values.then_some("VALUE"));
    headers
}

fn cells(change: &Change, key: &KeyName, values: Values) -> Vec<String> {
    let put = change.record.as_ref();
    let of = |number: &dyn Fn(&Record) -> String| put.map(number).unwrap_or_default();
    let mut cells = vec![
        at(change),
        output::short_interval(&change.written),
        (if put.is_none() { "delete" } else { "put" }).to_owned()
            + if change.uncommitted { " ?" } else { "" },
        shown_key(&key.0, values.hex),
        of(&|put| put.create_revision.to_string()),
        of(&|put| match change.missing_versions {
            0 => put.version.to_string(),
            missing => format!("{} ({missing} missing)", put.version),
        }),
        of(&|put| format!("{:x}", put.lease)),
        of(&|put| put.value_bytes.to_string()),
    ];
    if values.values {
        let value = put.and_then(|put| put.value.as_ref());
        cells.push(value.map(|value| shown_key(value, values.hex)).unwrap_or_default());
    }
    cells
}
