//! `wal`: lists the records of a member's WAL.

use std::{os::unix::ffi::OsStrExt as _, sync::OnceLock};

use anyhow::Result;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_engine::jobs::wal::{
    Branch, Line, Mark, MarkType, Options, Outcome, Record, TYPES, wal_with,
};
use serde::{Serialize, Serializer as _};
use serde_json::{Map, Value};

use super::Context;
use crate::{
    args::{Format, Wal},
    exit::{Answer, Exit, say},
    input,
    output::{self, Listing, LongText, Piece, short_interval, visible},
};

/// The maximum number of characters to print of a request, or of one of its fields.
const MAX_CHARS: usize = 200;

/// Lists the records in order. Records after damage are listed too, and marked.
pub fn run(context: &Context, args: &Wal) -> Result<Answer> {
    let mut options = Options::default();
    options.access = input::access(context)?;
    options.wal_dir = args.wal_dir.clone();
    (options.from, options.to, options.types) = (args.from, args.to, args.types.clone());
    options.key_prefix = args.key_prefix.as_ref().map(|prefix| prefix.as_bytes().to_vec());
    (options.passwords, options.no_values) = (args.show_passwords, args.no_values);
    (options.show_secrets, options.tail) = (args.show_secrets, args.tail);

    let format = context.global.format;
    let listing =
        Listing::on_terminal().filter(|_| matches!(format, Format::Simple | Format::Table));
    if listing.is_some() && options.types.is_empty() && !output::is_verbose() {
        // A hard state follows nearly every entry.
        options.types =
            TYPES.into_iter().filter(|name| *name != "state").map(String::from).collect();
    }

    let columns = listing.and_then(|_| output::columns());
    let format_line = |line: Line| match (format, line, listing) {
        (Format::Json, line, _) => Piece::json(&line),
        (Format::Fields, Line::Record(record), _) => Piece::text(fields(&record) + "\n"),
        (_, Line::Record(record), Some(listing)) => {
            Listing::dated(terminal_row(listing, &record), record.written.as_ref())
        }
        (_, Line::Record(record), None) => Piece::text(pipe_line(&record) + "\n"),
        (_, Line::Mark(mark), _) => Piece::text(output::within("", &mark_line(&mark), columns)),
    };
    let any_record = OnceLock::new();
    let render = |line: Line| {
        if matches!(line, Line::Record(_)) {
            any_record.get_or_init(|| ());
        }
        format_line(line)
    };
    let header = pad_columns(["INDEX", "TERM", Listing::TIME, "OUTCOME", "OP"]);
    let new_sink = || LongText::after(listing.map(|it| it.row(&header, "KEY")).unwrap_or_default());
    let listed = wal_with(&args.path, &context.unpacking, &options, &context.ui, render, new_sink)?;

    if any_record.get().is_none() && args.key_prefix.is_some() && args.tail != Some(0) {
        context.warn(
            "note: no WAL entry matches. The --key-prefix value must start at the first character of the key, for example /registry/pods/",
        );
    }
    if listed.head.has_unnamed_lease_keys {
        context.warn("note: the files do not name all keys of the leases that ended, so such entries may be missing; `--type lease-revoke` without --key-prefix lists them all");
    }
    if listed.head.contradicts_db {
        say(
            "warning: the db does not match this WAL, so the outcome of some WAL entries is unknown. Run `etcdsnap verify` to compare the db with the WAL",
        );
    }
    if let Some(reason) = &listed.head.unused_db {
        let warning = format!(
            "warning: the WAL was not compared with its db, so the listing may not show the outcome of every entry and may be missing the last entries: {reason}"
        );
        say(&visible(warning.as_bytes()));
    }
    if let Some(alone) = &listed.head.alone {
        context.warn(&format!("a WAL without a db: {alone}"));
    }
    if let Some(damage) = &listed.head.damage {
        say(&visible(format!("damage: {damage}").as_bytes()));
    }
    let exit = Exit::success_if(listed.head.damage.is_none());
    Ok(Answer::long(listed.sink.finish("", false)?, exit))
}

/// Formats a remark about a position in the WAL, such as the beginning of damage.
fn mark_line(mark: &Mark) -> String {
    let detail = match (mark.r#type, mark.follows.as_str()) {
        (MarkType::Damage, "") => "the WAL is damaged here".to_owned(),
        (MarkType::Damage, follows) => format!("the WAL is damaged here; {follows}"),
        _ => mark.detail.clone(),
    };
    format!("{}+{:#x} {}: {detail}", mark.segment, mark.offset, mark.r#type.as_str())
}

fn number_or_empty(value: Option<u64>) -> String {
    value.map_or_else(String::new, |value| value.to_string())
}

fn quoted(word: Option<impl ToString>) -> String {
    format!("\"{}\"", word.map(|word| word.to_string()).unwrap_or_default())
}

fn fields(record: &Record) -> String {
    output::fields(&[
        ("Segment", format!("\"{}\"", record.segment)),
        ("Offset", record.offset.to_string()),
        ("Type", format!("\"{}\"", record.r#type)),
        ("Index", number_or_empty(record.index)),
        ("Term", number_or_empty(record.term)),
        ("Outcome", quoted(record.outcome)),
        ("Branch", quoted(record.branch)),
        ("Revision", record.revision.map(|revision| revision.to_string()).unwrap_or_default()),
        ("Kind", format!("\"{}\"", record.kind.unwrap_or_default())),
        ("Proposer", record.proposer.map(|member| member.to_string()).unwrap_or_default()),
        ("ProposerStart", record.proposer_start.map(|time| time.to_string()).unwrap_or_default()),
        ("Written", record.written.as_ref().map(short_interval).unwrap_or_default()),
        ("Request", visible(json_text(&readable_fields(&record.request, usize::MAX)).as_bytes())),
    ])
}

/// Formats a record for a pipe. What happened comes first, and the fields of the request last.
fn pipe_line(record: &Record) -> String {
    let outcome = record.outcome.map(|outcome| outcome.to_string()).unwrap_or_default();
    let (index, term) = (number_or_empty(record.index), number_or_empty(record.term));
    let gap = if record.behind { "(after the gap) " } else { "" };
    let (position, words) = (position(record), describe_record(record).join(" "));
    format!("{position} {:<8} {index:>8} {term:>4} {outcome:<17} {gap}{words}", record.r#type)
}

/// Formats the sequence number of the segment, and the offset in it.
fn position(record: &Record) -> String {
    let segment = record.segment.split('-').next().unwrap_or_default();
    format!("{segment:016}+{:#09x}", record.offset)
}

/// Pads the columns before the key. Long outcomes are rare, so they borrow space from the
/// operation.
fn pad_columns([index, term, time, outcome, operation]: [&str; 5]) -> String {
    format!("{index:>8} {term:>4}  {time}  {:<21}", format!("{outcome:<7}  {operation}"))
}

/// Formats a record for a terminal. With `--verbose`, its position, its proposer and its request
/// follow on further lines.
fn terminal_row(listing: Listing, record: &Record) -> String {
    let outcome = record.outcome.map(|outcome| outcome.to_string()).unwrap_or_default();
    let (index, term) = (number_or_empty(record.index), number_or_empty(record.term));
    let (operation, keys) = match (record.kind, record.keys.split_once(' ')) {
        (Some("txn"), Some(("put", keys))) => ("txn put", keys),
        (Some("txn"), Some(("delete", keys))) => ("txn delete", keys),
        (kind, _) => (kind.unwrap_or(record.r#type), record.keys.as_str()),
    };
    let cells =
        pad_columns([&index, &term, &Listing::time(record.written.as_ref()), &outcome, operation]);

    let mut key_column =
        if keys.is_empty() { field_summary(record) } else { vec![keys.to_owned()] };
    // These two outcomes already tell which branch ran.
    if !matches!(record.outcome, Some(Outcome::Applied | Outcome::ComparisonFailed)) {
        key_column.extend(record.branch.map(|branch| format!("({branch} branch)")));
    }
    key_column.extend(user(record).map(|user| format!("({user})")));
    key_column.extend(record.overridden.then(|| "(overridden)".to_owned()));
    key_column.extend(record.behind.then(|| "(after the gap)".to_owned()));
    let mut text = listing.row(&cells, &key_column.join(" "));

    if output::is_verbose() {
        let mut facts = vec![format!("{} at {}", record.r#type, position(record))];
        facts.extend(record.revision.map(|revision| format!("revision {revision}")));
        facts.extend(proposer(record).map(|proposer| format!("proposed {proposer}")));
        text += &listing.continued(&facts.join(", "));
        text += &Listing::value(&short_request(record));
    }
    text
}

/// Describes a record that writes no key by its fields, such as `commit=815`.
fn field_summary(record: &Record) -> Vec<String> {
    let field = |(name, value): (String, Value)| {
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        format!("{name}={}", cut(&visible(value.as_bytes()), MAX_CHARS))
    };
    let fields = readable_fields(&record.request, MAX_CHARS).into_iter();
    fields
        .filter(|(name, _)| !matches!(name.as_str(), "username" | "requestId"))
        .map(field)
        .collect()
}

/// Names the etcd user who sent the request, if the entry records one.
fn user(record: &Record) -> Option<String> {
    let user = record.request.get("username")?.as_str()?;
    // The leader revokes an expired lease under root's name.
    let may_be_expiry = user == "root" && record.kind == Some("lease-revoke");
    let expiry = if may_be_expiry { "expiry or " } else { "" };
    Some(format!("{expiry}user {}", visible(user.as_bytes())))
}

/// Names the member that proposed the entry, and the time at which that member started.
fn proposer(record: &Record) -> Option<String> {
    let start = record.proposer_start?;
    let proposer = record.proposer.map_or_else(|| "a member".to_owned(), |id| id.to_string());
    Some(format!("by {proposer} up since {start:.0}"))
}

/// Formats the beginning of the request as JSON text.
fn short_request(record: &Record) -> String {
    cut(&visible(&request_json(record)), MAX_CHARS)
}

/// Describes a record, beginning with what matters most.
fn describe_record(record: &Record) -> Vec<String> {
    let mut words = Vec::from_iter(record.kind.map(str::to_owned));
    words.extend(record.branch.map(|branch| format!("({branch})")));
    if !record.keys.is_empty() {
        words.push(record.keys.clone());
    }
    words.extend(user(record));
    words.extend(record.revision.map(|revision| format!("revision {revision}")));
    if record.overridden {
        words.push("(overridden)".to_owned());
    }
    words.extend(record.written.as_ref().map(short_interval).filter(|time| time != "?"));
    words.extend(proposer(record));
    words.push(short_request(record));
    words
}

/// Formats the request as JSON text. A transaction begins with the branch that ran, or else with
/// its comparisons, because the end of the line is cut off.
fn request_json(record: &Record) -> Vec<u8> {
    let first_field = match record.branch {
        Some(Branch::Success) => "success",
        Some(Branch::Failure) => "failure",
        _ => "compare",
    };
    let mut fields = Vec::from_iter(readable_fields(&record.request, MAX_CHARS));
    fields.sort_by_key(|(name, _)| name != first_field);
    let mut json = Vec::with_capacity(4 * MAX_CHARS);
    // Writing JSON values to memory cannot fail.
    let _ = serde_json::Serializer::new(&mut json).collect_map(fields);
    json
}

/// Replaces base64 by text. A value that is binary is replaced by its length, and any other is cut
/// after `max_chars` characters. The engine limits the nesting of transactions, and with it this
/// recursion.
fn readable_fields(fields: &Map<String, Value>, max_chars: usize) -> Map<String, Value> {
    let mut readable = Map::new();
    // The `…Omitted` fields are dropped, because a length in place of a value already shows that.
    for (name, value) in fields.iter().filter(|(name, _)| !name.ends_with("Omitted")) {
        let (Some(name), Some(encoded)) = (name.strip_suffix("Base64"), value.as_str()) else {
            readable.insert(name.clone(), readable_value(value, max_chars));
            continue;
        };
        let bytes = STANDARD.decode(encoded).unwrap_or_default();
        let (name, value) = match str::from_utf8(&bytes) {
            Ok(text) if matches!(name, "key" | "rangeEnd") => (name.to_owned(), text.into()),
            Err(_) if matches!(name, "key" | "rangeEnd") => {
                (name.to_owned(), visible(&bytes).into())
            }
            Ok(text) if !is_binary(text) => (name.to_owned(), cut(text, max_chars).into()),
            _ => (format!("{name}Bytes"), bytes.len().into()),
        };
        readable.insert(name, value);
    }
    readable
}

fn readable_value(value: &Value, max_chars: usize) -> Value {
    match value {
        Value::Object(fields) => readable_fields(fields, max_chars).into(),
        Value::Array(items) => items.iter().map(|item| readable_value(item, max_chars)).collect(),
        other => other.clone(),
    }
}

/// Cuts `text` after `max_chars` characters, and marks the cut.
fn cut(text: &str, max_chars: usize) -> String {
    // `Chars` skips whole blocks of text, which `CharIndices` does not.
    let mut rest = text.chars();
    match rest.nth(max_chars) {
        Some(next) => [&text[..text.len() - rest.as_str().len() - next.len_utf8()], "…"].concat(),
        None => text.to_owned(),
    }
}

/// Returns whether `text` contains a control character other than white space.
fn is_binary(text: &str) -> bool {
    // Eight bytes are checked at once. A byte below ' ' or above '~' sets its highest bit in the
    // difference or in the sum.
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let is_printable = |bytes: &&[u8; 8]| {
        let word = u64::from_le_bytes(**bytes);
        (word.wrapping_sub(0x20 * ONES) | word.wrapping_add(ONES)) & (0x80 * ONES) == 0
    };
    let printable_words = text.as_bytes().as_chunks().0.iter().take_while(is_printable).count();
    text[printable_words * 8..].chars().any(|c| c.is_control() && !c.is_whitespace())
}

/// Formats a value as JSON text, which cannot fail.
fn json_text(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_control_character_is_found_at_any_position() {
        for before in 0..100 {
            let with = |middle: &str| "a".repeat(before) + middle + &"b".repeat(40);
            assert!(
                ["\0", "\x7f", "\u{9b}", "é\x1b"].iter().all(|middle| is_binary(&with(middle)))
            );
            assert!(!is_binary(&with("\n\té")));
        }
    }

    #[test]
    fn text_is_cut_between_characters() {
        assert_eq!(
            [1, 2, 3, usize::MAX].map(|max_chars| cut("aéü", max_chars)),
            ["a…", "aé…", "aéü", "aéü"]
        );
    }
}
