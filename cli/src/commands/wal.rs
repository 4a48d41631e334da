//! `wal`: lists the records of a member's WAL.

use std::os::unix::ffi::OsStrExt as _;

use anyhow::Result;
use etcdsnap_engine::jobs::wal::{Line, Mark, MarkType, Options, Record, wal_with};
use serde::Serialize;

use super::Context;
use crate::{
    args::{Format, Wal},
    exit::{Answer, Exit, say},
    input,
    output::{self, LongText, Piece, for_terminal, short_interval},
};

/// Maximum number of characters of a request to print, unless the terminal is narrower.
const SHOWN: usize = 200;

/// Lists the records in order. Records after damage are listed too, and marked.
pub fn run(context: &Context, args: &Wal) -> Result<Answer> {
    let mut options = Options::default();
    options.access = input::access(context)?;
    options.wal_dir = args.wal_dir.clone();
    (options.from, options.to, options.types) = (args.from, args.to, args.types.clone());
    options.key_prefix = args.key_prefix.as_ref().map(|prefix| prefix.as_bytes().to_vec());
    (options.passwords, options.no_values) = (args.show_passwords, args.no_values);
    let columns = output::columns();
    let render = |of: Line| match (context.global.format, of) {
        (Format::Json, of) => Piece::json(&of),
        (Format::Fields, Line::Record(record)) => Piece::text(fields(&record) + "\n"),
        (_, Line::Record(record)) => Piece::text(line(&record, columns) + "\n"),
        (_, Line::Mark(of)) => Piece::text(output::wrapped("", &mark(&of))),
    };
    let listed = wal_with(&args.path, &context.unpacking, &options, render, LongText::lines)?;
    if let Some(alone) = &listed.head.alone {
        context.warn(&format!("a log without a db: {alone}"));
    }
    if let Some(damage) = &listed.head.damage {
        say(&for_terminal(format!("damage: {damage}").as_bytes()));
    }
    let exit = if listed.head.damage.is_some() { Exit::Damage } else { Exit::Sound };
    Ok(Answer::long(listed.sink.finish("", false)?, exit))
}

/// Formats a mark for stderr.
fn mark(of: &Mark) -> String {
    let detail = match (of.r#type, of.follows.as_str()) {
        (MarkType::Damage, "") => "the log is damaged here".to_owned(),
        (MarkType::Damage, follows) => format!("the log is damaged here; {follows}"),
        _ => of.detail.clone(),
    };
    format!("{}+{:#x} {}: {detail}", of.segment, of.offset, of.r#type.as_str())
}

fn number(value: Option<u64>) -> String {
    value.map_or_else(String::new, |value| value.to_string())
}

fn fields(record: &Record) -> String {
    output::fields(&[
        ("Segment", format!("\"{}\"", record.segment)),
        ("Offset", record.offset.to_string()),
        ("Type", format!("\"{}\"", record.r#type)),
        ("Index", number(record.index)),
        ("Term", number(record.term)),
        ("Kind", format!("\"{}\"", record.kind.unwrap_or_default())),
        ("Proposer", record.proposer.map(|member| member.to_string()).unwrap_or_default()),
        ("ProposerStart", record.proposer_start.map(|time| time.to_string()).unwrap_or_default()),
        ("Written", record.written.as_ref().map(short_interval).unwrap_or_default()),
        ("Request", for_terminal(json_text(&record.request).as_bytes())),
    ])
}

/// Formats a record as a line of at most `columns` characters. On a terminal, the position is short and the proposer
/// comes last, because the request needs the space. On a narrow one, the time also follows the request.
fn line(record: &Record, columns: Option<usize>) -> String {
    let request = cut(for_terminal(changes_first(record).as_bytes()), SHOWN);
    let segment = record.segment.split('-').next().unwrap_or_default();
    let proposer = record.proposer.map_or_else(|| "a member".to_owned(), |id| id.to_string());
    let proposer = record.proposer_start.map(|start| format!("by {proposer} up since {start:.0}"));
    let time = record.written.as_ref().map(short_interval).filter(|time| time != "?");
    let (place, words) = match columns {
        Some(columns) => {
            let sequence = segment.trim_start_matches('0');
            let sequence = if sequence.is_empty() { "0" } else { sequence };
            let words = match columns {
                ..120 => [Some(request), time, proposer],
                _ => [time, Some(request), proposer],
            };
            (format!("{sequence}+{:#x}", record.offset), words)
        }
        None => (format!("{segment:016}+{:#09x}", record.offset), [time, proposer, Some(request)]),
    };
    let line = format!(
        "{place:<9} {:<8} {:>8} {:>4} {:<12} {}{}{}",
        record.r#type,
        number(record.index),
        number(record.term),
        record.kind.unwrap_or_default(),
        if record.behind { "(after the gap) " } else { "" },
        if record.overridden { "(overridden) " } else { "" },
        words.into_iter().flatten().collect::<Vec<_>>().join(" "),
    );
    match columns {
        Some(columns) => cut(line, columns.saturating_sub(1)),
        None => line,
    }
}

/// Formats the request as JSON text. A transaction begins with its changes, because the line is cut.
fn changes_first(record: &Record) -> String {
    let mut fields = Vec::from_iter(&record.request);
    fields.sort_by_key(|(name, _)| *name != "success");
    let fields = fields.iter().map(|(name, value)| format!("{}:{value}", json_text(name)));
    format!("{{{}}}", Vec::from_iter(fields).join(","))
}

/// Cuts `text` after `most` characters, and marks the cut.
fn cut(mut text: String, most: usize) -> String {
    if let Some((end, _)) = text.char_indices().nth(most) {
        text.truncate(end);
        text.push('…');
    }
    text
}

/// Formats a name as JSON text, which cannot fail.
fn json_text(of: &impl Serialize) -> String {
    serde_json::to_string(of).unwrap_or_default()
}
