//! `history` and `log`: list the changes of one key or of all keys, in order.

use std::{
    os::unix::ffi::OsStrExt as _,
    path::Path,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use anyhow::{Result, anyhow};
use etcdsnap_engine::{
    clock::Bound,
    finding::counted,
    jobs::{
        Change, ChangeType, Record, ShownValues, Sink as _, StateRead, history as key_history,
        keys::Which,
        log as change_log,
        trace::{self, Shelf},
    },
    mvcc::KeyName,
};

use super::{
    Context,
    deletion::MissingKeys,
    no_match::NoMatch,
    past::{self, Row, Rows, number},
    traced,
};
use crate::{
    args::{self, Events, Format, Period, Reading, Values, When},
    exit::{Answer, Exit},
    input,
    output::{self, Listing, LongText, Piece, Table, shown_key},
};

/// Lists the changes of one key, or with `--prefix` those of all keys that begin with it.
pub fn history(context: &Context, args: &args::History) -> Result<Answer> {
    let (values, format) = (args.values, context.global.format);
    let (path, moments) = (&args.input.path, (When { rev: args.rev, at: args.at }, args.period));
    if let Some(shelf) = traced::shelf(context, path, &args.input.reading, moments, args.past)? {
        return history_in_backups(context, args, &shelf);
    } else if args.prefix {
        let mut options = log_options(context, path, &args.input.reading, moments, args.past)?;
        options.prefix = args.key.as_bytes().to_vec();
        return list_changes(context, path, options, values, None);
    }

    let mut options = key_history::Options::default();
    options.reading = input::options(context, &args.input.reading)?.keeping_open();
    options.key = args.key.as_bytes().to_vec();
    let (since, at) = input::period(context, args.period, args.at)?;
    (options.since, options.past) = (since, args.past);
    options.revision =
        input::last_revision(context, path, &mut options.reading, (args.rev, at), args.past)?;
    (options.no_values, options.show_secrets) = (omits_values(format, values), values.values);

    let lost = MissingKeys {
        context,
        path,
        which: &Which::Key(options.key.clone()),
        reading: &options.reading,
    };
    let answered = context.with_input_notes_printed(
        key_history::history(path, &options, &context.ui)
            .inspect_err(|error| lost.after_error(error))?,
    );
    let changes = Vec::from_iter(answered.answer.in_order());

    if changes.is_empty() {
        let when = since.map(|since| format!(" since {since}")).unwrap_or_default();
        let scope = match (&answered.state.coverage, context.in_covered_history()) {
            (None, "") if answered.answer.compact_revision > 0 => " in the remaining history",
            (_, scope) => scope,
        };
        context.warn(&format!("note: there is no record of this key{when}{scope}"));
    }
    past::say_conflicts(context, answered.answer.wal);
    if since.is_none() {
        past::say_compaction(context, &answered.state, answered.answer.compact_revision, args.past);
    }
    let (revision, state) = (options.revision, &answered.state);
    let is_deleted = lost.after_history(state, &answered.answer);
    if changes.is_empty() && !is_deleted {
        NoMatch { context, path, reading: &options.reading, revision, state }
            .suggest_keys(lost.which);
    }

    let key = &answered.answer.key;
    Ok(Answer::success(match format {
        Format::Json => output::json(&answered)?,
        Format::Simple => match Listing::on_terminal().filter(|_| !changes.is_empty()) {
            Some(listing) => {
                let mut text = LongText::after(terminal_header(listing, ""));
                changes
                    .iter()
                    .try_for_each(|change| text.push(terminal_row(listing, change, values)))?;
                return Ok(Answer::long(text.finish("", false)?, Exit::Success));
            }
            None => changes.iter().map(|change| line(change, values)).collect(),
        },
        Format::Table => {
            let mut table = empty_table(values);
            changes.iter().for_each(|change| table.row(cells(change, key, values)));
            table.render()
        }
        Format::Fields => changes.iter().map(|change| fields(change, key, values)).collect(),
    }))
}

/// Lists the versions of the keys in a directory of backups. The exit code reports a gap in the
/// backups that were read.
fn history_in_backups(context: &Context, args: &args::History, shelf: &Shelf) -> Result<Answer> {
    let (key, format) = (args.key.as_bytes().to_vec(), context.global.format);
    let which = if args.prefix { Which::Prefix(key) } else { Which::Key(key) };
    let shown = ShownValues::new(omits_values(format, args.values), !args.values.values);
    let found = trace::keys(shelf, &which, shown, &context.ui)?;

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
        context.warn(match args.prefix {
            true => "note: none of the backups that were read contains a key with this prefix; use `etcdsnap find` to search for any part of a key",
            false => "note: none of the backups that were read contains this key; add --prefix to match keys by prefix, or search with `etcdsnap find`",
        });
    }
    Ok(Answer::new(text, Exit::success_if(!has_gap)))
}

/// Lists all changes.
pub fn log(context: &Context, args: &args::Log) -> Result<Answer> {
    if let (Some(from), Some(to)) = (args.from, args.to)
        && from > to
    {
        return Err(anyhow!("--from {from} is after --to {to}: swap the two revisions"));
    }
    let last = When { rev: args.to.unwrap_or(args.when.rev), ..args.when };
    let mut options =
        log_options(context, &args.path, &args.reading.reading(), (last, args.period), args.past)?;
    options.tail = args.tail;
    (options.span.from, options.prefix) = (args.from, args.prefix.bytes()?);
    list_changes(context, &args.path, options, args.values, args.output)
}

/// Converts the arguments to the options of the `log` job. `last` selects the last revision to
/// list.
fn log_options(
    context: &Context,
    path: &Path,
    reading: &Reading,
    (last, period): (When, Period),
    past: bool,
) -> Result<change_log::Options> {
    let mut options = change_log::Options::default();
    options.reading = input::options(context, reading)?;
    let (since, at) = input::period(context, period, last.at)?;
    let last_revision =
        input::last_revision(context, path, &mut options.reading, (last.rev, at), past)?;
    options.past = past;
    (options.since, options.span.to) = (since, (last_revision > 0).then_some(last_revision));
    Ok(options)
}

/// Runs the `log` job, and formats each change as it arrives. Timesketch events need a time, so
/// that output omits the changes whose time is unknown.
fn list_changes(
    context: &Context,
    path: &Path,
    mut options: change_log::Options,
    values: Values,
    events: Option<Events>,
) -> Result<Answer> {
    let mut format = context.global.format;
    (options.no_values, options.show_secrets) = (omits_values(format, values), values.values);
    let without_time = AtomicU64::new(0);
    if events == Some(Events::Timesketch) {
        (format, options.no_values) = (Format::Simple, !values.values);
    }
    let listing = Listing::on_terminal()
        .filter(|_| format == Format::Simple && events != Some(Events::Timesketch));

    let is_empty = AtomicBool::new(true);
    let render = |change: Change| {
        // Load first, because an atomic store for each change would make the threads contend.
        if is_empty.load(Ordering::Relaxed) {
            is_empty.store(false, Ordering::Relaxed);
        }
        if events == Some(Events::Timesketch) {
            return Row::Listed(match change.timesketch() {
                Some(event) => Piece::json(&event),
                None => {
                    without_time.fetch_add(1, Ordering::Relaxed);
                    Piece::text("")
                }
            });
        }
        let empty_key = KeyName(Vec::new());
        let key = change.key.as_ref().unwrap_or(&empty_key);
        Row::Listed(match format {
            Format::Json => return Row::json(&change, change.has_revision()),
            Format::Simple => match listing {
                Some(listing) => terminal_row(listing, &change, values),
                None => Piece::text(line(&change, values)),
            },
            Format::Fields => Piece::text(fields(&change, key, values)),
            Format::Table => Piece::Row(cells(&change, key, values)),
        })
    };
    // The job calls this again if it has to retry, so it resets the counters.
    let begin = || {
        without_time.store(0, Ordering::Relaxed);
        is_empty.store(true, Ordering::Relaxed);
        Rows::new(match (format, listing) {
            (Format::Table, _) => LongText::table(empty_table(values)),
            (_, Some(listing)) => LongText::after(terminal_header(listing, "KEY")),
            _ => LongText::lines(),
        })
    };
    let answered = change_log::log(path, &options, &context.ui, render, begin)?;
    let answered = context.with_input_notes_printed(answered);
    let answer = answered.answer;

    past::say_conflicts(context, answer.head.wal);
    if options.past || options.span.from.is_none() && options.since.is_none() {
        past::say_compaction(context, &answered.state, answer.head.compact_revision, options.past);
    }
    if is_empty.into_inner() && options.tail != Some(0) {
        say_no_changes(context, path, &options, &answered.state);
    }
    if let count @ 1.. = without_time.into_inner() {
        context
            .warn(&format!("left out: {} with unknown times", counted(count, "change", "changes")));
    }

    let text = match format {
        Format::Json => {
            answer.sink.finish_json_lines(answered.state.coverage.as_ref(), options.past)?
        }
        _ => answer.sink.finish(String::new())?,
    };
    Ok(Answer::long(text, Exit::Success))
}

/// Explains an empty list of changes.
fn say_no_changes(
    context: &Context,
    path: &Path,
    options: &change_log::Options,
    state: &StateRead,
) {
    let keys = match options.prefix.as_slice() {
        [] => String::new(),
        prefix => format!(" to keys with the prefix '{}'", shown_key(prefix, false)),
    };
    let period = match (options.since, options.span.from.or(options.span.to)) {
        (Some(_), _) => " in the requested period; to see older changes, omit --since",
        (None, Some(_)) => " in the requested revisions",
        (None, None) => "",
    };
    context.warn(&format!(
        "note: no changes{keys} were found{}{period}",
        context.in_covered_history()
    ));
    let revision = options.span.to.unwrap_or_default();
    NoMatch { context, path, reading: &options.reading, revision, state }
        .suggest_keys(&Which::Prefix(options.prefix.clone()));
}

/// Returns whether to omit values. JSON includes them by default, other formats do not.
fn omits_values(format: Format, values: Values) -> bool {
    if format == Format::Json { values.no_values } else { !values.values }
}

/// Describes a jump in the version of a key that skips `count` versions. Returns `None` for zero.
pub fn missing_versions(count: u64) -> Option<String> {
    let versions = (count > 0).then(|| counted(count, "version is", "versions are"))?;
    Some(format!("at least {versions} missing from the history before this change"))
}

/// Returns all remarks on a change, each in parentheses: that it may be uncommitted, that it
/// follows missing versions, and its [`origin_marks`].
fn marks(change: &Change) -> String {
    let uncommitted = change.uncommitted.then(|| "possibly uncommitted".to_owned());
    let marks = uncommitted.into_iter().chain(missing_versions(change.missing_versions));
    marks.map(|mark| format!(" ({mark})")).collect::<String>() + &origin_marks(change)
}

/// Returns the remarks that say how certain a change is, and what caused it.
fn origin_marks(change: &Change) -> String {
    let mut marks = past::outcome_marks(change.from_wal.as_ref());
    if change.version_guessed {
        marks += " (version guessed)";
    }
    if change.assumed {
        marks += " (assumed)";
    }
    if change.lease_ended {
        marks += " (lease ended)";
    }
    marks + &past::user_mark(change.user())
}

/// Formats the position of a change as `REVISION/SUB`, or as its WAL entry if the revision is
/// unknown.
fn position(change: &Change) -> String {
    match change.raft_index.filter(|_| !change.has_revision()) {
        Some(index) => format!("entry {index}"),
        None => format!("{}/{}", change.revision, sub_revision(change)),
    }
}

/// Formats the sub-revision, which the engine sets to -1 if it is unknown.
fn sub_revision(change: &Change) -> String {
    if change.sub == -1 { "?".to_owned() } else { change.sub.to_string() }
}

fn verb(change: &Change) -> &'static str {
    match change.r#type {
        ChangeType::Put => "put",
        ChangeType::Delete => "delete",
    }
}

/// Formats the end of a range deletion whose keys are unknown.
fn range_end(change: &Change, values: Values) -> Option<String> {
    Some(shown_key(change.from_wal.as_ref()?.range_end.as_ref()?, values.hex))
}

/// Formats the lease of a put with `format_known`, or returns `?` if the put keeps a lease that is
/// unknown.
fn lease(change: &Change, format_known: impl FnOnce() -> String) -> String {
    if change.from_wal.as_ref().is_some_and(|wal| wal.lease_unknown) {
        "?".to_owned()
    } else {
        format_known()
    }
}

/// Formats a time, or returns an empty text if it is unknown.
fn time(bound: Option<Bound>) -> String {
    bound.map(|bound| bound.time.to_string()).unwrap_or_default()
}

/// Formats a change for a pipe. A log can have millions of lines, so the parts are appended to one
/// buffer.
fn line(change: &Change, values: Values) -> String {
    let mut line = String::with_capacity(192);
    line.extend([
        position(change).as_str(),
        " ",
        &output::short_interval(&change.written),
        " ",
        verb(change),
    ]);
    if let Some(key) = &change.key {
        line.extend([" ", &shown_key(&key.0, values.hex)]);
    }
    if let Some(put) = &change.record {
        line.extend([" version ", &number(put.version), " created ", &number(put.create_revision)]);
        let lease = lease(change, || format!("{:x}", put.lease));
        if lease != "0" {
            line.extend([" lease ", &lease]);
        }
        line.extend([" ", &put.value_bytes.to_string(), " bytes"]);
    } else if let Some(end) = range_end(change, values) {
        line.extend([" up to ", &end]);
    }
    line += &marks(change);
    if let Some(value) = change.record.as_ref().and_then(|put| put.value.as_ref()) {
        line.extend([" ", &shown_key(value, values.hex)]);
    }
    line + "\n"
}

/// Pads the columns before the key.
fn pad_columns([revision, time, operation, version, size]: [&str; 5]) -> String {
    format!("{revision:<10}  {time}  {operation:<6}  {version:>7}  {size:>6}")
}

fn terminal_header(listing: Listing, last_column: &str) -> String {
    listing.row(&pad_columns(["REVISION", Listing::TIME, "OP", "VERSION", "SIZE"]), last_column)
}

/// Formats a change for a terminal. Its key is followed by whatever is unusual about it.
fn terminal_row(listing: Listing, change: &Change, values: Values) -> Piece {
    let put = change.record.as_ref();
    let (position, time) = (position(change), Listing::time(Some(&change.written)));
    let version = put.map(|put| number(put.version)).unwrap_or_default();
    let size = put.map(|put| output::size(put.value_bytes as u64)).unwrap_or_default();
    // Most revisions have only one change, whose sub-revision is 0.
    let cells =
        pad_columns([position.trim_end_matches("/0"), &time, verb(change), &version, &size]);

    let mut last_column =
        change.key.as_ref().map(|key| shown_key(&key.0, values.hex)).unwrap_or_default();
    last_column.extend(range_end(change, values).map(|end| format!(" up to {end}")));
    if let Some(put) = put {
        let lease = lease(change, || format!("{:x}", put.lease));
        if lease != "0" {
            last_column += &format!(" (lease {lease})");
        }
        if output::is_verbose() {
            last_column += &format!(" (created at revision {})", number(put.create_revision));
        }
    }
    last_column += &marks(change);

    let mut text = listing
        .row(&cells, if change.key.is_some() { &last_column } else { last_column.trim_start() });
    let value = put.and_then(|put| put.value.as_ref());
    text.extend(value.map(|value| Listing::value(&shown_key(value, values.hex))));
    Listing::dated(text, Some(&change.written))
}

/// Formats a change for `-w fields`. `key` is used if the change has no key of its own.
fn fields(change: &Change, key: &KeyName, values: Values) -> String {
    let quoted = |bytes: &[u8]| format!("\"{}\"", shown_key(bytes, values.hex));
    let mut pairs = vec![
        ("Type", verb(change).to_uppercase()),
        ("Revision", number(change.revision)),
        ("Sub", sub_revision(change)),
        ("Key", quoted(&change.key.as_ref().unwrap_or(key).0)),
        ("NotBefore", time(change.written.not_before)),
        ("NotAfter", time(change.written.not_after)),
        ("RaftIndex", change.raft_index.map(|index| index.to_string()).unwrap_or_default()),
        ("Proposer", change.proposer.map(|member| member.to_string()).unwrap_or_default()),
    ];
    for (name, is_set) in [
        ("Uncommitted", change.uncommitted),
        ("VersionGuessed", change.version_guessed),
        ("Assumed", change.assumed),
        ("LeaseEnded", change.lease_ended),
    ] {
        pairs.extend(is_set.then(|| (name, "true".to_owned())));
    }
    pairs.extend(change.from_wal.as_ref().map(|wal| ("Outcome", wal.outcome.to_string())));
    pairs.extend(change.from_wal.as_ref().and_then(past::branch).map(|it| ("Branch", it)));
    pairs.extend(range_end(change, values).map(|end| ("RangeEnd", format!("\"{end}\""))));
    if change.missing_versions > 0 {
        pairs.push(("MissingVersions", change.missing_versions.to_string()));
    }
    if let Some(put) = &change.record {
        pairs.extend([
            ("CreateRevision", number(put.create_revision)),
            ("ModRevision", number(put.mod_revision)),
            ("Version", number(put.version)),
            ("Lease", lease(change, || put.lease.to_string())),
            ("ValueBytes", put.value_bytes.to_string()),
        ]);
        pairs.extend(put.value.as_ref().map(|value| ("Value", quoted(value))));
    }
    output::fields(&pairs) + "\n"
}

fn empty_table(values: Values) -> Table {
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
    Table::new(&headers).with_essential_columns(&["TYPE", "KEY", "VALUE"])
}

/// Returns the row of a change in an [`empty_table`]. A deletion leaves the cells about the value
/// empty.
fn cells(change: &Change, key: &KeyName, values: Values) -> Vec<String> {
    let put = change.record.as_ref();
    let put_cell = |cell: &dyn Fn(&Record) -> String| put.map(cell).unwrap_or_default();
    let mut cells = vec![
        position(change),
        output::short_interval(&change.written),
        verb(change).to_owned()
            + if change.uncommitted { " ?" } else { "" }
            + &origin_marks(change),
        match (&change.key, range_end(change, values)) {
            (Some(start), Some(end)) => format!("{} up to {end}", shown_key(&start.0, values.hex)),
            _ => shown_key(&key.0, values.hex),
        },
        put_cell(&|put| number(put.create_revision)),
        put_cell(&|put| match change.missing_versions {
            0 => number(put.version),
            missing => format!("{} ({missing} missing)", put.version),
        }),
        put_cell(&|put| lease(change, || format!("{:x}", put.lease))),
        put_cell(&|put| put.value_bytes.to_string()),
    ];
    if values.values {
        let value = put.and_then(|put| put.value.as_ref());
        cells.push(value.map(|value| shown_key(value, values.hex)).unwrap_or_default());
    }
    cells
}
