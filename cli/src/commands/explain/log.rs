//! Finds the known messages in a log. JSON, plain lines and the prefixes of journald or a container runtime all keep
//! the words of a message, so no format is parsed.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fs::File,
    io::{self, BufRead, BufReader, Read as _},
    os::fd::AsFd as _,
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;

use super::{
    cause_and_advice,
    feed::Feed,
    line::Line,
    messages::{self, DOCTOR, ELECTIONS, INDEX_PANIC, Message},
    panic::Panic,
    quote::quote,
    speaker::{Speaker, announced_errors},
};
use crate::{
    args::Format,
    context::Context,
    exit::{Answer, Exit, say},
    output::{self, Table, Tone, verdict_line, wrapped},
};

/// etcd can quote a request of 1.5 MiB in a line, with four bytes for each.
const LINE_BYTES: usize = 8 << 20;
/// How much of a file is looked at to tell whether it is text.
const HEAD_BYTES: u64 = 64;
/// A line without a mark of its program takes that of a line at most this far away.
const NEAR_LINES: u64 = 100;

const UNKNOWN: &str = "the text is not a finding code and contains no recognised messages. This does not mean that \
                       the member is healthy, so check its files with `etcdsnap doctor`. To check a backup, use `etcdsnap verify`.";
const EMPTY: &str =
    "the input is empty. etcd writes its log to standard error, so a pipe may need 2>&1";
const NO_CAUSE: &str = "These messages do not necessarily mean that etcd has stopped, because they can also be logged while a member is running. If etcd has exited, check its files with `etcdsnap doctor`.";

/// A message that the log has.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Seen {
    #[serde(flatten)]
    message: &'static Message,
    /// How many lines have it.
    lines: u64,
    last_line: u64,
    /// The words of that line that matched, with `…` for what lies between them.
    quote: String,
}

/// A line that has a known message.
struct MatchedLine {
    message: &'static Message,
    number: u64,
    quote: String,
}

#[derive(Serialize)]
struct Json<'j> {
    messages: &'j [Seen],
    /// Those of the first message.
    commands: &'j [&'j str],
}

/// Explains text from the command line.
pub fn of_text(format: Format, text: &str) -> Result<Answer> {
    let mut seen = search(text.as_bytes())?;
    if seen.is_empty() {
        // A terminal or a chat may have wrapped the line.
        seen = search(Vec::from_iter(text.split_whitespace()).join(" ").as_bytes())?;
    }
    answer_unless_empty(format, Some(seen).filter(|_| !text.trim().is_empty()))
}

/// Explains the log on standard input.
pub fn of_input(context: &Context) -> Result<Answer> {
    let open = || io::stdin().as_fd().try_clone_to_owned().map(File::from);
    of_feed(context.global.format, Feed::start(context, open), "read standard input")
}

/// Explains the log in a file.
pub fn of_file(context: &Context, path: &Path) -> Result<Answer> {
    let name = path.display().to_string();
    ensure!(
        !path.is_dir(),
        "{name}: this is a directory, not a log file. To check a data dir, use `etcdsnap doctor`"
    );
    let path = path.to_owned();
    of_feed(context.global.format, Feed::start(context, move || File::open(path)), &name)
}

/// Explains a log, or the part of it that was read. `name` comes before each error.
fn of_feed(format: Format, mut feed: Feed<'_>, name: &str) -> Result<Answer> {
    let seen = search_stream(&mut feed).with_context(|| name.to_owned())?;
    let Some(why) = feed.finish().with_context(|| name.to_owned())? else {
        return answer_unless_empty(format, seen);
    };

    let seen = seen.unwrap_or_default();
    ensure!(!seen.is_empty(), "{name}: {why}");
    say(&output::escape(&format!("error: {name}: {why}")));
    say("warning: only the part that was read is explained, so later messages may be missing");
    let mut partial = answer(format, &seen)?;
    partial.exit = Exit::Failure;
    Ok(partial)
}

/// Searches a log. Returns `None` if it is empty.
fn search_stream(log: &mut Feed<'_>) -> Result<Option<Vec<Seen>>> {
    let mut head = Vec::new();
    log.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
    if head.len() < HEAD_BYTES as usize && head.trim_ascii().is_empty() {
        return Ok(None);
    }
    // Docker's API puts a binary header before each line.
    let is_framed = matches!(*head, [1 | 2, 0, 0, 0, ..]);
    // The values in a db may quote any error. Zeros prove nothing: a truncated log or one in UTF-16 has them.
    ensure!(
        is_framed || !head.iter().any(|byte| (1..=8).contains(byte)),
        "the input is neither plain text nor text compressed with gzip, zstd, xz or bzip2. If the file is compressed in another format, unpack it \
         first. To read a systemd journal, use `journalctl --file`. To check a backup, use `etcdsnap verify`"
    );
    search(BufReader::new(head.as_slice().chain(log))).map(Some)
}

/// Lists all messages.
pub fn all(format: Format) -> Result<String> {
    match format {
        Format::Json => output::json(&Vec::from_iter(messages::all())),
        _ => Ok(list(
            format,
            messages::all().map(|message| Listed {
                message,
                words: message.text.to_owned(),
                place: String::new(),
            }),
        )),
    }
}

/// Returns the messages, the latest first: a long log also has troubles that are over. Symptoms follow all others.
fn search(mut log: impl BufRead) -> Result<Vec<Seen>> {
    let signs = Vec::from_iter(messages::all().flat_map(|message| {
        let all = message.variants.iter().chain([&message.text]);
        all.map(move |sign| (message, Vec::from_iter(sign.split('…').map(str::to_ascii_lowercase))))
    }));
    let (mut tally, mut bytes, mut number, mut last_end) = (Tally::default(), Vec::new(), 0, 0);
    while let Some(end) = next_line(&mut log, &mut bytes)? {
        if std::mem::replace(&mut last_end, end) == b'\r' && bytes.is_empty() {
            continue;
        }
        number += 1;
        ensure!(
            bytes.len() <= LINE_BYTES,
            "line {number} is longer than {} MiB. If this is a log file, shorten its lines with `cut -b -100000`",
            LINE_BYTES >> 20
        );
        let line = Line::new(&bytes);
        let found = signs.iter().find(|(_, parts)| line.has(parts));
        let matched = found.map(|(message, parts)| MatchedLine {
            message,
            number,
            quote: quote(&bytes, parts),
        });
        tally.read(&line, number, matched);
    }
    tally.finish();
    let mut seen = Vec::from_iter(messages::all().filter_map(|one| tally.seen.remove(one.id)));
    seen.sort_by_key(|seen| Reverse((!seen.message.is_symptom()).then_some(seen.last_line)));
    Ok(seen)
}

/// Reads up to a CR or LF, and returns that byte. Stops early in a line that is too long.
fn next_line(log: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<Option<u8>> {
    line.clear();
    loop {
        let bytes = log.fill_buf()?;
        if bytes.is_empty() || line.len() > LINE_BYTES {
            return Ok((!line.is_empty()).then_some(b'\n'));
        }
        let text = bytes.split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default();
        // Zeros come from UTF-16, and from the hole in a log that was truncated while it was open.
        line.extend(text.iter().filter(|byte| **byte != 0));
        let (len, end) = (text.len(), bytes.get(text.len()).copied());
        log.consume(len + usize::from(end.is_some()));
        if end.is_some() {
            return Ok(end);
        }
    }
}

/// Counts messages, each in the meaning that it has for the program that printed it.
#[derive(Default)]
struct Tally {
    seen: BTreeMap<&'static str, Seen>,
    has_cause: bool,
    /// The last server or tool that a line gave away, and that line.
    running: Option<(Speaker, u64)>,
    /// The last line of the errors that a tool has announced. The list can be longer than [`NEAR_LINES`].
    list_end: u64,
    /// Messages that a stack trace may still follow, each with its likely speaker.
    open: Vec<(MatchedLine, Option<Speaker>)>,
    panic: Option<(Panic, MatchedLine)>,
}

impl Tally {
    fn read(&mut self, line: &Line, number: u64, matched: Option<MatchedLine>) {
        let is_near = |earlier: u64| number - earlier <= NEAR_LINES;
        let own = Speaker::of(line);
        if self.open.first().is_some_and(|(first, _)| own.is_some() || !is_near(first.number)) {
            self.settle(Speaker::of_frame(line));
        }
        if let Some(speaker @ (Speaker::Server | Speaker::Tool)) = own {
            self.running = Some((speaker, number));
            self.list_end = number.saturating_add(announced_errors(line).unwrap_or(0));
        } else if let Some((_, at)) = self.running.as_mut().filter(|_| number <= self.list_end) {
            *at = number;
        }
        // Every healthy member starts an election too.
        if line.has(&["raft.node: ", " elected leader "]) {
            self.open.retain(|(matched, _)| matched.message.id != ELECTIONS.id);
            self.seen.remove(ELECTIONS.id);
        }
        let Some(matched) = self.unless_foreign_panic(line, number, matched) else { return };
        if self.has_cause && matched.message.is_last_words() {
            return;
        }
        self.has_cause |= !matched.message.is_symptom();
        let likely = self.running_at(matched.number).or_else(|| Speaker::of_field(line));
        self.open.push((matched, likely));
        if own.is_some() {
            self.settle(own);
        }
    }

    /// Holds a panic back until the stack shows bbolt.
    fn unless_foreign_panic(
        &mut self,
        line: &Line,
        number: u64,
        mut matched: Option<MatchedLine>,
    ) -> Option<MatchedLine> {
        if let Some(first_line) = matched.take_if(|it| it.message.id == INDEX_PANIC.id) {
            self.panic = Some((Panic::new(number), first_line));
        }
        if let Some(is_of_db) = self.panic.as_mut().and_then(|(panic, _)| panic.read(line, number))
            && let Some((_, first_line)) = self.panic.take().filter(|_| is_of_db)
        {
            return Some(first_line);
        }
        matched
    }

    fn running_at(&self, number: u64) -> Option<Speaker> {
        self.running
            .filter(|(_, at)| number.abs_diff(*at) <= NEAR_LINES)
            .map(|(speaker, _)| speaker)
    }

    fn finish(&mut self) {
        if let Some((panic, first_line)) = self.panic.take().filter(|(it, _)| !it.has_stack()) {
            self.open.push((first_line, self.running_at(panic.at)));
        }
        self.settle(None);
    }

    fn settle(&mut self, certain: Option<Speaker>) {
        for (MatchedLine { message, number, quote }, likely) in self.open.drain(..) {
            let Some(message) = message.said_by(certain.or(likely)) else { continue };
            let lines = self.seen.get(message.id).map_or(0, |seen| seen.lines) + 1;
            self.seen.insert(message.id, Seen { message, lines, last_line: number, quote });
        }
    }
}

fn answer_unless_empty(format: Format, seen: Option<Vec<Seen>>) -> Result<Answer> {
    if seen.is_none() {
        // Scripts still get their empty list.
        ensure!(format == Format::Json, EMPTY);
        say(&format!("error: {EMPTY}"));
    }
    answer(format, &seen.unwrap_or_default())
}

fn answer(format: Format, seen: &[Seen]) -> Result<Answer> {
    let commands = seen.first().map_or(&[DOCTOR][..], |latest| latest.message.commands);
    let place = |one: &Seen| match (one.lines, one.last_line) {
        (_, 1) if seen.len() == 1 => String::new(),
        (1, line) => format!(" (line {line})"),
        (lines, last) => format!(" ({lines} times, last on line {last})"),
    };
    let mut text = match format {
        Format::Json => output::json(&Json { messages: seen, commands })?,
        _ if seen.is_empty() => {
            verdict_line("UNKNOWN", Tone::Uneasy, UNKNOWN) + &output::next_line(DOCTOR)
        }
        _ => list(
            format,
            seen.iter().map(|one| Listed {
                message: one.message,
                words: output::escape(&one.quote),
                place: place(one),
            }),
        ),
    };
    let has_only_symptoms = seen.iter().all(|one| one.message.is_symptom());
    if format == Format::Simple && has_only_symptoms && seen.iter().any(|one| one.last_line > 1) {
        text += &format!("\n{}{}", wrapped("", NO_CAUSE), output::next_line(DOCTOR));
    }
    Ok(Answer::new(text, if seen.is_empty() { Exit::Failure } else { Exit::Success }))
}

/// A message with the words and the place to show for it.
struct Listed {
    message: &'static Message,
    words: String,
    place: String,
}

fn list(format: Format, messages: impl Iterator<Item = Listed>) -> String {
    if format == Format::Table {
        let mut table = Table::new(&["MESSAGE", "CAUSE", "COMMANDS"])
            .left_aligned()
            .with_essential_columns(&["CAUSE"]);
        for Listed { message: one, words, place } in messages {
            table.row(vec![
                format!("{words}{place}"),
                one.cause.to_owned(),
                one.commands.join("; "),
            ]);
        }
        return table.render();
    }
    let each = messages.map(|Listed { message: one, words, place }| match format {
        Format::Fields => output::fields(&[
            ("Text", words),
            ("Cause", one.cause.to_owned()),
            ("Advice", one.advice.to_owned()),
            ("Commands", one.commands.join("; ")),
        ]),
        _ => {
            wrapped("message: ", &format!("{words}{place}"))
                + &cause_and_advice(one.cause, one.advice, one.commands)
        }
    });
    Vec::from_iter(each).join("\n")
}
