//! `top`: shows which keys use the most space, and how much compaction and defragmentation would free.

mod disk_usage;

use std::os::unix::ffi::OsStrExt as _;

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    internal::schema::compacted,
    jobs::{
        StateRead,
        keys::Which,
        top::{After, Key, Options, Prediction, Records, Sums, Top, top},
    },
    mvcc::stats::{Account, Grouping, MAX_PREFIXES},
};

use super::{Context, no_match::NoMatch};
use crate::{
    args::{self, Format},
    exit::{Answer, say},
    input,
    output::{self, Table, shown_key},
};

/// The first keys of a list have a row each, even if their figures are equal.
const SEPARATE_KEYS: usize = 3;

/// Measures and prints the space usage.
pub fn run(context: &Context, args: &args::Top) -> Result<Answer> {
    let mut options = Options::default();
    options.reading = input::options(context, &args.input.reading)?;
    options.grouping = Grouping {
        prefix: args.prefix.as_bytes().to_vec(),
        separator: args.separator.as_bytes().to_vec(),
        depth: args.depth,
    };
    let path = &args.input.path;
    options.revision =
        input::select_revision(context, path, &mut options.reading, (args.rev, args.at))?;
    options.compaction = args.compaction;
    options.limit = args.limit;
    let answered = context.with_input_notes_printed(top(&args.input.path, &options, &context.ui)?);
    say_salvaged_sizes(context, &answered.state);
    let (answer, hex) = (&answered.answer, args.hex);
    if answer.prefixes.is_empty() && args.limit > 0 && !args.prefix.is_empty() {
        let (revision, state) = (options.revision, &answered.state);
        NoMatch { context, path, reading: &options.reading, revision, state }
            .say_no_keys(&Which::Prefix(args.prefix.as_bytes().to_vec()));
    }
    if answer.depth < args.depth {
        context.warn(&format!(
            "there are more than {MAX_PREFIXES} prefixes at depth {}, so they are shown at depth {}. Use --prefix to inspect one prefix in more detail",
            args.depth, answer.depth
        ));
    }
    if let Some(error) = &answer.disk_error {
        say(&output::escape(&format!("warning: the disk space was not measured: {error}")));
    }
    for unreadable in answer.disk.iter().flat_map(|disk| &disk.unreadable) {
        say(&output::escape(&format!("warning: the disk space does not include {unreadable}")));
    }
    Ok(Answer::success(match context.global.format {
        Format::Json => output::json(&answered)?,
        Format::Fields => fields(answer, hex),
        Format::Simple => simple(answer, &answered.state, hex),
        Format::Table => table(answer, hex),
    }))
}

/// Warns that a salvaged db has other pages than the file.
pub fn say_salvaged_sizes(context: &Context, state: &StateRead) {
    if state.losses.is_some() {
        context.warn("warning: the total size and the free space refer to the salvaged data, not to the damaged file");
    }
}

/// A damaged db may have lost the record of its compaction.
pub fn last_compaction(state: &StateRead, revision: i64) -> String {
    let has_holes = state.losses.as_ref().is_some_and(|losses| !losses.complete);
    if has_holes && revision < 0 {
        "no compaction on record".to_owned()
    } else {
        compacted(revision)
    }
}

/// Returns how the bytes of the database are used, as names with sizes.
fn shares(of: &Account, records: &Records) -> [(&'static str, u64, Option<u64>); 9] {
    [
        ("live keys", of.live, Some(records.live)),
        ("old versions of live keys", of.superseded, Some(records.superseded)),
        ("deleted keys", of.deleted, Some(records.deleted)),
        ("later revisions", of.later, Some(records.later)),
        ("other buckets", of.other_buckets, None),
        ("bbolt overhead", of.structure, None),
        ("unused space in pages", of.slack, None),
        ("free pages", of.free, None),
        ("unreachable pages", of.unreachable, None),
    ]
}

/// Formats how the bytes of the database are used, and how many of them can be freed.
pub(super) fn usage(
    of: &Account,
    records: &Records,
    prediction: &Prediction,
    is_data_dir: bool,
) -> String {
    let mut text = String::new();
    for (what, size, records) in shares(of, records) {
        if size > 0 || output::is_verbose() {
            let records =
                records.map(|count| format!(" ({})", counted(count, "record", "records")));
            text += &format!("{:>10}  {what}{}\n", output::size(size), records.unwrap_or_default());
        }
    }
    text.extend(predictions(prediction, is_data_dir).iter().map(|line| output::wrapped("", line)));
    text
}

/// Describes how much space would be freed.
fn predictions(prediction: &Prediction, is_data_dir: bool) -> Vec<String> {
    let command = if is_data_dir { "defrag" } else { "compact" };
    let line = |what: &str, after: &After| {
        format!(
            "{what} would free {} and leave {} ({} with `etcdsnap {command}`).",
            output::size(prediction.bytes.saturating_sub(after.defragmented_bytes)),
            output::size(after.defragmented_bytes),
            output::size(after.compacted_bytes)
        )
    };
    let compaction = match &prediction.compaction {
        Some(of) => line(
            &format!(
                "Compacting to revision {} would remove {} ({}). Defragmenting after that",
                of.revision,
                counted(of.records_removed, "record", "records"),
                output::size(of.bytes_removed)
            ),
            &of.after,
        ),
        None => "The history is already compacted.".to_owned(),
    };
    let mut lines = vec![line("Defragmenting", &prediction.defragmentation), compaction];
    if is_data_dir {
        lines.push("These sizes include the WAL entries that were applied to the db, and exclude preallocated space.".to_owned());
    }
    lines
}

/// Formats the listed prefixes, and the total of all others.
fn prefixes(top: &Top, hex: bool) -> Vec<(String, &Sums)> {
    let listed = top.prefixes.iter();
    let mut rows: Vec<_> = listed.map(|one| (shown_key(&one.prefix.0, hex), &one.sums)).collect();
    let others = &top.other_prefixes;
    if others.prefixes > 0 {
        rows.push((format!("({} more prefixes)", others.prefixes), &others.sums));
    }
    rows
}

fn simple(top: &Top, state: &StateRead, hex: bool) -> String {
    let total = format!(
        "{} in {}, {} at revision {}, {}",
        output::size(top.bytes.total),
        counted(top.pages.total, "page", "pages"),
        counted(top.keys, "key", "keys"),
        top.revision,
        last_compaction(state, top.compact_revision)
    );
    let mut text = output::wrapped("", &total)
        + &usage(&top.bytes, &top.records, &top.prediction, is_data_dir(top));
    text.extend(top.disk.as_ref().map(disk_usage::simple));
    text += "\nSpace by prefix:\n     TOTAL       LIVE      KEYS  PREFIX\n";
    for (name, sums) in prefixes(top, hex) {
        let name = if name.is_empty() { "(no prefix)" } else { &name };
        let (all, live) = (output::size(sums.bytes), output::size(sums.live_bytes));
        text += &format!("{all:>10} {live:>10} {:>9}  {name}\n", sums.keys);
    }

    let largest = key_rows(&top.largest, hex, |key| output::size(key.value_bytes));
    let rewritten = key_rows(&top.rewritten, hex, |key| key.version.to_string());
    text += &format!("\nLargest values:\n{}", largest.concat());
    text += &format!("\nKeys with the most writes since their creation:\n{}", rewritten.concat());
    if largest.len() < top.largest.len() || rewritten.len() < top.rewritten.len() {
        text += "\nAdd --verbose to list keys with equal figures separately.\n";
    }
    text
}

/// Formats a sorted list of keys. Without `--verbose`, keys with the same `figure` share a row.
fn key_rows(keys: &[Key], hex: bool, figure: fn(&Key) -> String) -> Vec<String> {
    let separate = if output::is_verbose() { keys.len() } else { SEPARATE_KEYS.min(keys.len()) };
    let (first, rest) = keys.split_at(separate);
    let tied = rest.chunk_by(|one, other| figure(one) == figure(other));
    let mut groups = first.chunks(1).chain(tied).peekable();

    let mut rows = Vec::new();
    while let Some([key, others @ ..]) = groups.next() {
        let more = match others.len() {
            0 => String::new(),
            // `--limit` may have cut the last group.
            count if groups.peek().is_none() => format!(" (and at least {count} more)"),
            count => format!(" (and {count} more)"),
        };
        rows.push(format!("{:>10}  {}{more}\n", figure(key), shown_key(&key.key.0, hex)));
    }
    rows
}

fn table(top: &Top, hex: bool) -> String {
    let mut bytes = Table::new(&["BYTES", "RECORDS", "WHAT"]);
    for (what, size, records) in shares(&top.bytes, &top.records) {
        let records = records.map(|count| count.to_string()).unwrap_or_default();
        bytes.row(vec![size.to_string(), records, what.to_owned()]);
    }
    let headers = ["PREFIX", "KEYS", "BYTES", "LIVE BYTES", "HISTORY RECORDS", "HISTORY BYTES"];
    let mut by_prefix = Table::new(&headers);
    for (name, sums) in prefixes(top, hex) {
        let history = [
            sums.superseded_records.saturating_add(sums.deleted_records),
            sums.superseded_bytes.saturating_add(sums.deleted_bytes),
        ];
        let numbers = [sums.keys, sums.bytes, sums.live_bytes, history[0], history[1]];
        by_prefix.row([vec![name], numbers.map(|number| number.to_string()).to_vec()].concat());
    }
    let keys = |list: &[Key]| {
        let headers = ["KEY", "VALUE BYTES", "VERSION", "CREATE REVISION", "MOD REVISION"];
        let mut table = Table::new(&headers);
        for of in list {
            table.row(vec![
                shown_key(&of.key.0, hex),
                of.value_bytes.to_string(),
                of.version.to_string(),
                of.create_revision.to_string(),
                of.mod_revision.to_string(),
            ]);
        }
        table.render()
    };
    let predictions = predictions(&top.prediction, is_data_dir(top)).join("\n") + "\n";
    let disk = top.disk.as_ref().map(disk_usage::table).unwrap_or_default();
    [
        bytes.render(),
        predictions,
        by_prefix.render(),
        keys(&top.largest),
        keys(&top.rewritten),
        disk,
    ]
    .concat()
}

fn fields(top: &Top, hex: bool) -> String {
    let (of, prediction) = (&top.bytes, &top.prediction);
    let mut pairs = vec![
        ("Revision", top.revision.to_string()),
        ("CompactRevision", top.compact_revision.to_string()),
        ("Keys", top.keys.to_string()),
        ("Bytes", of.total.to_string()),
        ("LiveBytes", of.live.to_string()),
        ("SupersededBytes", of.superseded.to_string()),
        ("DeletedBytes", of.deleted.to_string()),
        ("LaterBytes", of.later.to_string()),
        ("OtherBuckets", of.other_buckets.to_string()),
        ("Structure", of.structure.to_string()),
        ("Slack", of.slack.to_string()),
        ("Free", of.free.to_string()),
        ("Unreachable", of.unreachable.to_string()),
        ("Defragmented", prediction.defragmentation.defragmented_bytes.to_string()),
        ("Compacted", prediction.defragmentation.compacted_bytes.to_string()),
    ];
    if let Some(of) = &prediction.compaction {
        pairs.extend([
            ("Compaction", of.revision.to_string()),
            ("RecordsRemoved", of.records_removed.to_string()),
            ("DefragmentedAfterCompaction", of.after.defragmented_bytes.to_string()),
            ("CompactedAfterCompaction", of.after.compacted_bytes.to_string()),
        ]);
    }
    pairs.extend(top.disk.iter().flat_map(disk_usage::fields));
    let mut text = output::fields(&pairs);
    for one in &top.prefixes {
        text += "\n";
        text += &output::fields(&[
            ("Prefix", format!("\"{}\"", shown_key(&one.prefix.0, hex))),
            ("Keys", one.sums.keys.to_string()),
            ("Bytes", one.sums.bytes.to_string()),
            ("LiveBytes", one.sums.live_bytes.to_string()),
        ]);
    }
    text
}

fn is_data_dir(top: &Top) -> bool {
    top.disk.is_some() || top.disk_error.is_some()
}
