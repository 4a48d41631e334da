//! `top`: shows which keys use the most space, and how much compaction and defragmentation would
//! free.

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

/// The number of keys at the top of a list that get a row each, even if their figures are equal.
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

/// Warns if the sizes are those of a salvaged db, whose pages differ from those of the file.
pub fn say_salvaged_sizes(context: &Context, state: &StateRead) {
    if state.losses.is_some() {
        context.warn("warning: the total size and the free space refer to the salvaged data, not to the damaged file");
    }
}

/// Describes the compact revision. It does not claim that a damaged db was never compacted, because
/// the record of the compaction may be lost.
pub fn last_compaction(state: &StateRead, revision: i64) -> String {
    let has_holes = state.losses.as_ref().is_some_and(|losses| !losses.complete);
    if has_holes && revision < 0 {
        "no compaction on record".to_owned()
    } else {
        compacted(revision)
    }
}

/// Returns the name and size of each category of space, and its number of records if it has any.
fn space_categories(account: &Account, records: &Records) -> [(&'static str, u64, Option<u64>); 9] {
    [
        ("live keys", account.live, Some(records.live)),
        ("old versions of live keys", account.superseded, Some(records.superseded)),
        ("deleted keys", account.deleted, Some(records.deleted)),
        ("later revisions", account.later, Some(records.later)),
        ("other buckets", account.other_buckets, None),
        ("bbolt overhead", account.structure, None),
        ("unused space in pages", account.slack, None),
        ("free pages", account.free, None),
        ("unreachable pages", account.unreachable, None),
    ]
}

/// Formats how the bytes of the database are used, and how many of them can be freed.
pub(super) fn usage(
    account: &Account,
    records: &Records,
    prediction: &Prediction,
    is_data_dir: bool,
) -> String {
    let mut text = String::new();
    for (label, size, records) in space_categories(account, records) {
        if size > 0 || output::is_verbose() {
            let records =
                records.map(|count| format!(" ({})", counted(count, "record", "records")));
            text +=
                &format!("{:>10}  {label}{}\n", output::size(size), records.unwrap_or_default());
        }
    }
    text.extend(predictions(prediction, is_data_dir).iter().map(|line| output::wrapped("", line)));
    text
}

/// Describes how much space defragmentation would free, without and with a compaction before it.
fn predictions(prediction: &Prediction, is_data_dir: bool) -> Vec<String> {
    let command = if is_data_dir { "defrag" } else { "compact" };
    let describe = |label: &str, after: &After| {
        format!(
            "{label} would free {} and leave {} ({} with `etcdsnap {command}`).",
            output::size(prediction.bytes.saturating_sub(after.defragmented_bytes)),
            output::size(after.defragmented_bytes),
            output::size(after.compacted_bytes)
        )
    };
    let compaction_line = match &prediction.compaction {
        Some(compaction) => describe(
            &format!(
                "Compacting to revision {} would remove {} ({}). Defragmenting after that",
                compaction.revision,
                counted(compaction.records_removed, "record", "records"),
                output::size(compaction.bytes_removed)
            ),
            &compaction.after,
        ),
        None => "The history is already compacted.".to_owned(),
    };
    let mut lines = vec![describe("Defragmenting", &prediction.defragmentation), compaction_line];
    if is_data_dir {
        lines.push("These sizes include the WAL entries that were applied to the db, and exclude preallocated space.".to_owned());
    }
    lines
}

/// Returns the name and the totals of each listed prefix, followed by those of all others together.
fn prefixes(top: &Top, hex: bool) -> Vec<(String, &Sums)> {
    let listed = top.prefixes.iter();
    let mut rows: Vec<_> =
        listed.map(|usage| (shown_key(&usage.prefix.0, hex), &usage.sums)).collect();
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
        let (total_size, live_size) = (output::size(sums.bytes), output::size(sums.live_bytes));
        text += &format!("{total_size:>10} {live_size:>10} {:>9}  {name}\n", sums.keys);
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
    for (label, size, records) in space_categories(&top.bytes, &top.records) {
        let records = records.map(|count| count.to_string()).unwrap_or_default();
        bytes.row(vec![size.to_string(), records, label.to_owned()]);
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

    let key_table = |list: &[Key]| {
        let headers = ["KEY", "VALUE BYTES", "VERSION", "CREATE REVISION", "MOD REVISION"];
        let mut table = Table::new(&headers);
        for key in list {
            table.row(vec![
                shown_key(&key.key.0, hex),
                key.value_bytes.to_string(),
                key.version.to_string(),
                key.create_revision.to_string(),
                key.mod_revision.to_string(),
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
        key_table(&top.largest),
        key_table(&top.rewritten),
        disk,
    ]
    .concat()
}

fn fields(top: &Top, hex: bool) -> String {
    let (account, prediction) = (&top.bytes, &top.prediction);
    let mut pairs = vec![
        ("Revision", top.revision.to_string()),
        ("CompactRevision", top.compact_revision.to_string()),
        ("Keys", top.keys.to_string()),
        ("Bytes", account.total.to_string()),
        ("LiveBytes", account.live.to_string()),
        ("SupersededBytes", account.superseded.to_string()),
        ("DeletedBytes", account.deleted.to_string()),
        ("LaterBytes", account.later.to_string()),
        ("OtherBuckets", account.other_buckets.to_string()),
        ("Structure", account.structure.to_string()),
        ("Slack", account.slack.to_string()),
        ("Free", account.free.to_string()),
        ("Unreachable", account.unreachable.to_string()),
        ("Defragmented", prediction.defragmentation.defragmented_bytes.to_string()),
        ("Compacted", prediction.defragmentation.compacted_bytes.to_string()),
    ];
    if let Some(compaction) = &prediction.compaction {
        pairs.extend([
            ("Compaction", compaction.revision.to_string()),
            ("RecordsRemoved", compaction.records_removed.to_string()),
            ("DefragmentedAfterCompaction", compaction.after.defragmented_bytes.to_string()),
            ("CompactedAfterCompaction", compaction.after.compacted_bytes.to_string()),
        ]);
    }
    pairs.extend(top.disk.iter().flat_map(disk_usage::fields));

    let mut text = output::fields(&pairs);
    for prefix in &top.prefixes {
        text += "\n";
        text += &output::fields(&[
            ("Prefix", format!("\"{}\"", shown_key(&prefix.prefix.0, hex))),
            ("Keys", prefix.sums.keys.to_string()),
            ("Bytes", prefix.sums.bytes.to_string()),
            ("LiveBytes", prefix.sums.live_bytes.to_string()),
        ]);
    }
    text
}

/// Returns whether the input is a data dir. The engine only tries to measure the disk space of
/// those.
fn is_data_dir(top: &Top) -> bool {
    top.disk.is_some() || top.disk_error.is_some()
}
