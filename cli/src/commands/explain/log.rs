//! Finds the known messages in a log of etcd. JSON, plain lines and the prefixes of journald or a container runtime all keep
//! the words of a message, so no format is parsed.

use std::io::{self, BufRead, Read as _};

use anyhow::{Context as _, Result};
use serde::Serialize;

use super::messages::{ALL, DOCTOR, Message};
use crate::{
    args::Format,
    exit::{Answer, Exit},
    output::{self, Table, wrapped},
};

/// A longer line is searched in pieces of this size.
const PIECE_BYTES: u64 = 1 << 20;

const UNKNOWN: &str = "This is no code of a finding, and has no message of etcd that etcdsnap knows. That does not mean that the \
                       member is healthy: let doctor read its files.";

/// A message that the log has.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Seen {
    #[serde(flatten)]
    message: &'static Message,
    /// How many lines have it.
    lines: u64,
    last_line: u64,
}

#[derive(Serialize)]
struct Json<'j> {
    messages: &'j [Seen],
    /// Those of the latest message.
    commands: &'j [&'j str],
}

/// Explains text from the command line.
pub fn of_text(format: Format, text: &str) -> Result<Answer> {
    let mut seen = search(text.as_bytes())?;
    if seen.is_empty() {
        // A terminal or a chat may have wrapped the line.
        seen = search(Vec::from_iter(text.split_whitespace()).join(" ").as_bytes())?;
    }
    answer(format, &seen)
}

/// Explains the log on standard input.
pub fn of_input(format: Format) -> Result<Answer> {
    answer(format, &search(io::stdin().lock()).context("read standard input")?)
}

/// Lists all messages.
pub fn all(format: Format) -> Result<String> {
    match format {
        Format::Json => output::json(&ALL),
        _ => Ok(list(format, ALL.iter().map(|message| (message, String::new())))),
    }
}

/// Returns the messages, the latest first: a long log also has troubles that are over.
fn search(mut log: impl BufRead) -> io::Result<Vec<Seen>> {
    let signs = |message: &Message| {
        let all = message.variants.iter().chain([&message.text]);
        Vec::from_iter(all.map(|sign| Vec::from_iter(sign.split('…').map(str::to_ascii_lowercase))))
    };
    let mut all = Vec::from_iter(
        ALL.iter().map(|message| (signs(message), Seen { message, lines: 0, last_line: 0 })),
    );
    let (mut piece, mut number) = (Vec::new(), 1);
    while log.by_ref().take(PIECE_BYTES).read_until(b'\n', &mut piece)? > 0 {
        // JSON escapes quotes, once for each layer. Zeros come from UTF-16.
        let line =
            String::from_utf8_lossy(&piece).replace("\\u0027", "'").replace(['\\', '\0'], "");
        let line = line.replace('’', "'").to_ascii_lowercase();
        if let Some((_, seen)) =
            all.iter_mut().find(|(signs, _)| signs.iter().any(|parts| has(&line, parts)))
        {
            (seen.lines, seen.last_line) = (seen.lines + 1, number);
        }
        number += u64::from(piece.ends_with(b"\n"));
        piece.clear();
    }
    let mut seen =
        Vec::from_iter(all.into_iter().map(|(_, seen)| seen).filter(|seen| seen.lines > 0));
    seen.sort_by_key(|seen| std::cmp::Reverse(seen.last_line));
    Ok(seen)
}

/// Whether `line` has the `parts` in this order.
fn has(line: &str, parts: &[String]) -> bool {
    parts.iter().try_fold(line, |rest, part| Some(rest.split_once(part.as_str())?.1)).is_some()
}

fn answer(format: Format, seen: &[Seen]) -> Result<Answer> {
    let commands = seen.first().map_or(&[DOCTOR][..], |latest| latest.message.commands);
    let place = |one: &Seen| match (one.lines, one.last_line) {
        (_, 1) if seen.len() == 1 => String::new(),
        (1, line) => format!(" (line {line})"),
        (lines, last) => format!(" ({lines} lines, the last is line {last})"),
    };
    let text = match format {
        Format::Json => output::json(&Json { messages: seen, commands })?,
        _ if seen.is_empty() => format!("{}  {DOCTOR}\n", wrapped("", UNKNOWN)),
        _ => list(format, seen.iter().map(|one| (one.message, place(one)))),
    };
    Ok(Answer::new(text, if seen.is_empty() { Exit::CouldNot } else { Exit::Sound }))
}

/// Formats messages, each with its place in the log.
fn list(format: Format, messages: impl Iterator<Item = (&'static Message, String)>) -> String {
    if format == Format::Table {
        let mut table = Table::new(&["MESSAGE", "CAUSE", "COMMANDS"]).left();
        for (one, place) in messages {
            table.row(vec![
                format!("{}{place}", one.text),
                one.cause.to_owned(),
                one.commands.join("; "),
            ]);
        }
        return table.render();
    }
    let each = messages.map(|(one, place)| match format {
        Format::Fields => output::fields(&[
            ("Text", one.text.to_owned()),
            ("Cause", one.cause.to_owned()),
            ("Advice", one.advice.to_owned()),
            ("Commands", one.commands.join("; ")),
        ]),
        _ => format!(
            "{}{}{}  {}\n",
            wrapped("etcd: ", &format!("{}{place}", one.text)),
            wrapped("cause: ", one.cause),
            wrapped("what to do: ", one.advice),
            one.commands.join("\n  ")
        ),
    });
    Vec::from_iter(each).join("\n")
}
