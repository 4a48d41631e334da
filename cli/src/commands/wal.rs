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

/// Maximum number of characters to print of a request, or of one of its fields.
const SHOWN: usize = 200;

/// Lists the records in order. Records after damage are listed too, and marked.
pub fn run(context: &Context, args: &Wal) -> Result<Answer> {
    let mut options = Options::default();
    options.access = input::access(context)?;
    options.wal_dir = args.wal_dir.clone();
    (options.from, options.to, options.types) = (args.from, args.to, args.types.clone());
    options.key_prefix = args.key_prefix.as_ref().map(|prefix| prefix.as_bytes().to_vec());
    (options.passwords, options.no_values) = (args.show_passwords, args.no_values);
    (options.no_secrets, options.tail) = (!args.show_secrets, args.tail);
    let format = context.global.format;
    let listing =
        Listing::on_terminal().filter(|_| matches!(format, Format::Simple | Format::Table));
    if listing.is_some() && options.types.is_empty() && !output::is_verbose() {
        // A hard state follows nearly every entry.
        options.types =
            TYPES.into_iter().filter(|name| *name != "state").map(String::from).collect();
    }
    let columns = listing.and_then(|_| output::columns());
    let piece = |of: Line| match (format, of, listing) {
        (Format::Json, of, _) => Piece::json(&of),
        (Format::Fields, Line::Record(record), _) => Piece::text(fields(&record) + "\n"),
        (_, Line::Record(record), Some(listing)) => {
            Listing::dated(terminal_row(listing, &record), record.written.as_ref())
        }
        (_, Line::Record(record), None) => Piece::text(line(&record) + "\n"),
        (_, Line::Mark(of), _) => Piece::text(output::within("", &mark(&of), columns)),
    };
    let any_record = OnceLock::new();
    let render = |of: Line| {
        if matches!(of, Line::Record(_)) {
            any_record.get_or_init(|| ());
        }
        piece(of)
    };
    let header = padded(["INDEX", "TERM", Listing::TIME, "OUTCOME", "OP"]);
    let begin = || LongText::after(listing.map(|it| it.row(&header, "KEY")).unwrap_or_default());
    let listed = wal_with(&args.path, &context.unpacking, &options, render, begin)?;
    if any_record.get().is_none() && args.key_prefix.is_some() && args.tail != Some(0) {
        context.warn(
            "note: no WAL entry matches. The --key-prefix value must start at the first character of the key, for example /registry/pods/",
        );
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
    let exit = if listed.head.damage.is_some() { Exit::Damage } else { Exit::Success };
    Ok(Answer::long(listed.sink.finish("", false)?, exit))
}

/// Formats a mark for stderr.
fn mark(of: &Mark) -> String {
    let detail = match (of.r#type, of.follows.as_str()) {
        (MarkType::Damage, "") => "the WAL is damaged here".to_owned(),
        (MarkType::Damage, follows) => format!("the WAL is damaged here; {follows}"),
        _ => of.detail.clone(),
    };
    format!("{}+{:#x} {}: {detail}", of.segment, of.offset, of.r#type.as_str())
}

fn number(value: Option<u64>) -> String {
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
        ("Index", number(record.index)),
        ("Term", number(record.term)),
        ("Outcome", quoted(record.outcome)),
        ("Branch", quoted(record.branch)),
        ("Revision", record.revision.map(|revision| revision.to_string()).unwrap_or_default()),
        ("Kind", format!("\"{}\"", record.kind.unwrap_or_default())),
        ("Proposer", record.proposer.map(|member| member.to_string()).unwrap_or_default()),
        ("ProposerStart", record.proposer_start.map(|time| time.to_string()).unwrap_or_default()),
        ("Written", record.written.as_ref().map(short_interval).unwrap_or_default()),
        ("Request", visible(json_text(&readable(&record.request, usize::MAX)).as_bytes())),
    ])
}

/// Formats a record for a pipe. What happened comes first, and the fields of the request last.
fn line(record: &Record) -> String {
    let outcome = record.outcome.map(|outcome| outcome.to_string()).unwrap_or_default();
    let (index, term) = (number(record.index), number(record.term));
    let gap = if record.behind { "(after the gap) " } else { "" };
    let (place, words) = (place(record), words(record).join(" "));
    format!("{place} {:<8} {index:>8} {term:>4} {outcome:<17} {gap}{words}", record.r#type)
}

/// Formats the sequence number of the segment, and the offset in it.
fn place(record: &Record) -> String {
    let segment = record.segment.split('-').next().unwrap_or_default();
    format!("{segment:016}+{:#09x}", record.offset)
}

/// Pads the columns before the key. Long outcomes are rare, so they borrow space from the operation.
fn padded([index, term, time, outcome, operation]: [&str; 5]) -> String {
    format!("{index:>8} {term:>4}  {time}  {:<21}", format!("{outcome:<7}  {operation}"))
}

/// Formats a record for a terminal. With `--verbose`, its position, its proposer and its request follow on further lines.
fn terminal_row(listing: Listing, record: &Record) -> String {
    let outcome = record.outcome.map(|outcome| outcome.to_string()).unwrap_or_default();
    let (index, term) = (number(record.index), number(record.term));
    let (operation, keys) = match (record.kind, record.keys.split_once(' ')) {
        (Some("txn"), Some(("put", keys))) => ("txn put", keys),
        (Some("txn"), Some(("delete", keys))) => ("txn delete", keys),
        (kind, _) => (kind.unwrap_or(record.r#type), record.keys.as_str()),
    };
    let cells =
        padded([&index, &term, &Listing::time(record.written.as_ref()), &outcome, operation]);
    let mut last = if keys.is_empty() { summary(record) } else { vec![keys.to_owned()] };
    // These two outcomes already tell which branch ran.
    if !matches!(record.outcome, Some(Outcome::Applied | Outcome::ComparisonFailed)) {
        last.extend(record.branch.map(|branch| format!("({branch} branch)")));
    }
    last.extend(user(record).map(|user| format!("({user})")));
    last.extend(record.overridden.then(|| "(overridden)".to_owned()));
    last.extend(record.behind.then(|| "(after the gap)".to_owned()));
    let mut text = listing.row(&cells, &last.join(" "));
    if output::is_verbose() {
        let mut facts = vec![format!("{} at {}", record.r#type, place(record))];
        facts.extend(record.revision.map(|revision| format!("revision {revision}")));
        facts.extend(proposer(record).map(|proposer| format!("proposed {proposer}")));
        text += &listing.continued(&facts.join(", "));
        text += &Listing::value(&request(record));
    }
    text
}

/// Describes a record that writes no key by its fields, such as `commit=815`.
fn summary(record: &Record) -> Vec<String> {
    let field = |(name, value): (String, Value)| {
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        format!("{name}={}", cut(&visible(value.as_bytes()), SHOWN))
    };
    let fields = readable(&record.request, SHOWN).into_iter();
    fields
        .filter(|(name, _)| !matches!(name.as_str(), "username" | "requestId"))
        .map(field)
        .collect()
}

fn user(record: &Record) -> Option<String> {
    let user = record.request.get("username")?.as_str()?;
    // The leader revokes an expired lease under root's name.
    let may_be_expiry = user == "root" && record.kind == Some("lease-revoke");
    let expiry = if may_be_expiry { "expiry or " } else { "" };
    Some(format!("{expiry}user {}", visible(user.as_bytes())))
}

fn proposer(record: &Record) -> Option<String> {
    let start = record.proposer_start?;
    let proposer = record.proposer.map_or_else(|| "a member".to_owned(), |id| id.to_string());
    Some(format!("by {proposer} up since {start:.0}"))
}

/// Formats the beginning of the request as JSON text.
fn request(record: &Record) -> String {
    cut(&visible(&changes_first(record)), SHOWN)
}

/// Describes a record, beginning with what matters most.
fn words(record: &Record) -> Vec<String> {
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
    words.push(request(record));
    words
}

/// Formats the request as JSON text. A transaction begins with the branch that ran, because the line is cut.
fn changes_first(record: &Record) -> Vec<u8> {
    let first = match record.branch {
        Some(Branch::Success) => "success",
        Some(Branch::Failure) => "failure",
        _ => "compare",
    };
    let mut fields = Vec::from_iter(readable(&record.request, SHOWN));
    fields.sort_by_key(|(name, _)| name != first);
    let mut json = Vec::with_capacity(4 * SHOWN);
    // Writing JSON values to memory cannot fail.
    let _ = serde_json::Serializer::new(&mut json).collect_map(fields);
    json
}

/// Replaces base64 by text. A value that is binary is replaced by its length, and any other is cut after
/// `most_chars` characters. The engine limits the nesting of transactions, and with it this recursion.
fn readable(fields: &Map<String, Value>, most_chars: usize) -> Map<String, Value> {
    let mut readable = Map::new();
    // In text, the length in the place of a value is mark enough.
    for (name, value) in fields.iter().filter(|(name, _)| !name.ends_with("Omitted")) {
        let (Some(name), Some(encoded)) = (name.strip_suffix("Base64"), value.as_str()) else {
            readable.insert(name.clone(), readable_value(value, most_chars));
            continue;
        };
        let bytes = STANDARD.decode(encoded).unwrap_or_default();
        let (name, value) = match str::from_utf8(&bytes) {
            Ok(text) if matches!(name, "key" | "rangeEnd") => (name.to_owned(), text.into()),
            Err(_) if matches!(name, "key" | "rangeEnd") => {
                (name.to_owned(), visible(&bytes).into())
            }
            Ok(text) if !is_binary(text) => (name.to_owned(), cut(text, most_chars).into()),
            _ => (format!("{name}Bytes"), bytes.len().into()),
        };
        readable.insert(name, value);
    }
    readable
}

fn readable_value(value: &Value, most_chars: usize) -> Value {
    match value {
        Value::Object(fields) => readable(fields, most_chars).into(),
        Value::Array(items) => items.iter().map(|item| readable_value(item, most_chars)).collect(),
        other => other.clone(),
    }
}

/// Cuts `text` after `most` characters, and marks the cut.
fn cut(text: &str, most: usize) -> String {
    // `Chars` skips whole blocks of text, which `CharIndices` does not.
    let mut rest = text.chars();
    match rest.nth(most) {
        Some(next) => [&text[..text.len() - rest.as_str().len() - next.len_utf8()], "…"].concat(),
        None => text.to_owned(),
    }
}

/// Whether `text` contains a control character other than white space.
fn is_binary(text: &str) -> bool {
    // Eight bytes are checked at once. A byte below ' ' or above '~' sets its highest bit in the difference or in the sum.
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let is_printable = |bytes: &&[u8; 8]| {
        let word = u64::from_le_bytes(**bytes);
        (word.wrapping_sub(0x20 * ONES) | word.wrapping_add(ONES)) & (0x80 * ONES) == 0
    };
    let printable_words = text.as_bytes().as_chunks().0.iter().take_while(is_printable).count();
    text[printable_words * 8..].chars().any(|c| c.is_control() && !c.is_whitespace())
}

/// Formats a value as JSON text, which cannot fail.
fn json_text(of: &impl Serialize) -> String {
    serde_json::to_string(of).unwrap_or_default()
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
        assert_eq!([1, 2, 3, usize::MAX].map(|most| cut("aéü", most)), ["a…", "aé…", "aéü", "aéü"]);
    }
}
