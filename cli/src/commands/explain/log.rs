//! Finds the known messages in a log. JSON, plain lines and the prefixes of journald or a container
//! runtime all keep the words of a message, so no format is parsed.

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
    lines::Lines,
    messages::{self, DOCTOR, ELECTIONS, INDEX_PANIC, Message},
    panic::Panic,
    quote::quote,
    speaker::{Speaker, announced_errors},
    wordings::Wordings,
};
use crate::{
    args::Format,
    context::Context,
    exit::{Answer, Exit, say},
    output::{self, Table, Tone, verdict_line, wrapped},
};

/// How much of a file is looked at to tell whether it is text.
const HEAD_BYTES: u64 = 64;
/// A line that does not identify its program is attributed to the program of another line at most
/// this far away.
const NEAR_LINES: u64 = 100;

const UNKNOWN: &str = "the text is not a finding code and contains no recognised messages. This does not mean that \
                       the member is healthy, so check its files with `etcdsnap doctor`. To check a backup, use `etcdsnap verify`.";
const EMPTY: &str =
    "the input is empty. etcd writes its log to standard error, so a pipe may need 2>&1";
const NO_CAUSE: &str = "These messages do not necessarily mean that etcd has stopped, because they can also be logged while a member is running. If etcd has exited, check its files with `etcdsnap doctor`.";

/// A known message that occurs in the log.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SeenMessage {
    #[serde(flatten)]
    message: &'static Message,
    /// The number of lines that contain it.
    lines: u64,
    last_line: u64,
    /// The words of the last line that matched, with `…` for what lies between them.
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
    messages: &'j [SeenMessage],
    /// The commands of the first message.
    commands: &'j [&'j str],
}

/// Explains text from the command line.
pub fn explain_text(format: Format, text: &str) -> Result<Answer> {
    let mut seen = search(text.as_bytes())?;
    if seen.is_empty() {
        // A terminal or a chat may have wrapped the line.
        seen = search(Vec::from_iter(text.split_whitespace()).join(" ").as_bytes())?;
    }
    answer_unless_empty(format, (!text.trim().is_empty()).then_some(seen))
}

/// Explains the log on standard input.
pub fn explain_stdin(context: &Context) -> Result<Answer> {
    let open = || io::stdin().as_fd().try_clone_to_owned().map(File::from);
    explain_feed(context.global.format, Feed::start(context, open), "read standard input")
}

/// Explains the log in a file.
pub fn explain_file(context: &Context, path: &Path) -> Result<Answer> {
    let name = path.display().to_string();
    ensure!(
        !path.is_dir(),
        "{name}: this is a directory, not a log file. To check a data dir, use `etcdsnap doctor`"
    );
    let path = path.to_owned();
    explain_feed(context.global.format, Feed::start(context, move || File::open(path)), &name)
}

/// Explains a log, or the part of it that was read. `name` comes before each error.
fn explain_feed(format: Format, mut feed: Feed<'_>, name: &str) -> Result<Answer> {
    let seen = search_stream(&mut feed).with_context(|| name.to_owned())?;
    let Some(reason) = feed.finish().with_context(|| name.to_owned())? else {
        return answer_unless_empty(format, seen);
    };

    let seen = seen.unwrap_or_default();
    ensure!(!seen.is_empty(), "{name}: {reason}");
    say(&output::escape(&format!("error: {name}: {reason}")));
    say("warning: only the part that was read is explained, so later messages may be missing");
    let mut partial_answer = answer(format, &seen)?;
    partial_answer.exit = Exit::Failure;
    Ok(partial_answer)
}

/// Checks that a log is text, and searches it. Returns `None` if it is empty.
fn search_stream(log: &mut Feed<'_>) -> Result<Option<Vec<SeenMessage>>> {
    let mut head = Vec::new();
    log.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
    if head.len() < HEAD_BYTES as usize && head.trim_ascii().is_empty() {
        return Ok(None);
    }

    // Docker's API puts a binary header before each line, which begins with the number of the
    // stream.
    let is_framed = matches!(*head, [1 | 2, 0, 0, 0, ..]);
    // Reject binary files, because the values in a db may quote any error. The control characters 1
    // to 8 identify them. Zeros do not, because a truncated log or one in UTF-16 has them too.
    ensure!(
        is_framed || !head.iter().any(|byte| (1..=8).contains(byte)),
        "the input is neither plain text nor text compressed with gzip, zstd, xz or bzip2. If the file is compressed in another format, unpack it \
         first. To read a systemd journal, use `journalctl --file`. To check a backup, use `etcdsnap verify`"
    );
    search(BufReader::new(head.as_slice().chain(log))).map(Some)
}

/// Lists all known messages.
pub fn list_messages(format: Format) -> Result<String> {
    match format {
        Format::Json => output::json(&Vec::from_iter(messages::all())),
        _ => Ok(render_messages(
            format,
            messages::all().map(|message| Listed {
                message,
                words: message.text.to_owned(),
                place: String::new(),
            }),
        )),
    }
}

/// Returns the known messages in `log`. The latest comes first, because a long log also contains
/// problems that are over. Symptoms follow all other messages.
fn search(log: impl BufRead) -> Result<Vec<SeenMessage>> {
    let wordings = Wordings::new(messages::all().flat_map(|message| {
        message.variants.iter().chain([&message.text]).map(move |text| (message, *text))
    }));
    let fewest_letters = wordings.fewest_letters().min(Speaker::fewest_letters());

    let (mut tally, mut lines, mut bytes) = (Tally::default(), Lines::new(log), Vec::new());
    while lines.read(&mut bytes)? {
        let (line, number) = (Line::new(&bytes), lines.number);
        let matched = wordings.first_in(&line).map(|wording| MatchedLine {
            message: wording.meaning,
            number,
            quote: quote(&bytes, &wording.parts),
        });
        tally.read(&line, number, matched);
        if tally.is_idle(number) {
            lines.skip_short(fewest_letters)?;
        }
    }
    tally.finish();

    let mut seen =
        Vec::from_iter(messages::all().filter_map(|message| tally.seen.remove(message.id)));
    seen.sort_by_key(|seen| Reverse((!seen.message.is_symptom()).then_some(seen.last_line)));
    Ok(seen)
}

/// Counts messages, each in the meaning that it has for the program that printed it.
#[derive(Default)]
struct Tally {
    seen: BTreeMap<&'static str, SeenMessage>,
    /// Whether a message other than a symptom has occurred.
    has_cause: bool,
    /// The server or tool that was identified last, and the number of its latest line.
    last_speaker: Option<(Speaker, u64)>,
    /// The last line of the errors that a tool has announced. The list can be longer than
    /// [`NEAR_LINES`].
    error_list_end: u64,
    /// Messages that are not counted yet, because a stack trace may still show who printed them.
    /// Each has its likely speaker.
    pending: Vec<(MatchedLine, Option<Speaker>)>,
    /// A panic whose stack trace has not yet shown whether it came from bbolt.
    panic: Option<(Panic, MatchedLine)>,
}

impl Tally {
    /// Returns whether a line after line `number` only matters if it contains a known wording.
    fn is_idle(&self, number: u64) -> bool {
        self.pending.is_empty() && self.panic.is_none() && number >= self.error_list_end
    }

    /// Processes line `number` of the log. `matched` is the known message that it contains, if any.
    fn read(&mut self, line: &Line, number: u64, matched: Option<MatchedLine>) {
        let is_near = |earlier: u64| number - earlier <= NEAR_LINES;
        let line_speaker = Speaker::of(line);
        if self
            .pending
            .first()
            .is_some_and(|(first, _)| line_speaker.is_some() || !is_near(first.number))
        {
            self.count_pending(Speaker::from_stack_frame(line));
        }
        if let Some(speaker @ (Speaker::Server | Speaker::Tool)) = line_speaker {
            self.last_speaker = Some((speaker, number));
            self.error_list_end = number.saturating_add(announced_errors(line).unwrap_or(0));
        } else if let Some((_, last_line)) =
            self.last_speaker.as_mut().filter(|_| number <= self.error_list_end)
        {
            *last_line = number;
        }

        // Every healthy member starts an election too, so elections only count until a leader is
        // elected.
        if line.has(&["raft.node: ", " elected leader "]) {
            self.pending.retain(|(matched, _)| matched.message.id != ELECTIONS.id);
            self.seen.remove(ELECTIONS.id);
        }

        let Some(matched) = self.filter_panic(line, number, matched) else { return };
        if self.has_cause && matched.message.is_end_of_crash() {
            return;
        }
        self.has_cause |= !matched.message.is_symptom();
        let likely_speaker =
            self.speaker_near(matched.number).or_else(|| Speaker::from_protobuf_error(line));
        self.pending.push((matched, likely_speaker));
        if line_speaker.is_some() {
            self.count_pending(line_speaker);
        }
    }

    /// Returns the message to count at this line. An [`INDEX_PANIC`] is held back until its stack
    /// trace shows bbolt, and is dropped if the panic turns out to come from other code.
    fn filter_panic(
        &mut self,
        line: &Line,
        number: u64,
        mut matched: Option<MatchedLine>,
    ) -> Option<MatchedLine> {
        if let Some(first_line) = matched.take_if(|it| it.message.id == INDEX_PANIC.id) {
            self.panic = Some((Panic::new(number), first_line));
        }
        if let Some(is_in_bbolt) =
            self.panic.as_mut().and_then(|(panic, _)| panic.read(line, number))
            && let Some((_, first_line)) = self.panic.take().filter(|_| is_in_bbolt)
        {
            return Some(first_line);
        }
        matched
    }

    /// Returns the last server or tool, if its latest line is within [`NEAR_LINES`] of line
    /// `number`.
    fn speaker_near(&self, number: u64) -> Option<Speaker> {
        self.last_speaker
            .filter(|(_, last_line)| number.abs_diff(*last_line) <= NEAR_LINES)
            .map(|(speaker, _)| speaker)
    }

    /// Counts what is still undecided at the end of the log. A panic without a stack trace counts,
    /// because it may have come from bbolt.
    fn finish(&mut self) {
        if let Some((panic, first_line)) = self.panic.take().filter(|(it, _)| !it.has_stack()) {
            self.pending.push((first_line, self.speaker_near(panic.line_number)));
        }
        self.count_pending(None);
    }

    /// Counts the pending messages as printed by the `certain` speaker, or else by their likely
    /// ones.
    fn count_pending(&mut self, certain: Option<Speaker>) {
        for (MatchedLine { message, number, quote }, likely) in self.pending.drain(..) {
            let Some(message) = message.meaning_for(certain.or(likely)) else { continue };
            let lines = self.seen.get(message.id).map_or(0, |seen| seen.lines) + 1;
            self.seen.insert(message.id, SeenMessage { message, lines, last_line: number, quote });
        }
    }
}

/// Formats the messages. `seen` is `None` if the input was empty, which is an error.
fn answer_unless_empty(format: Format, seen: Option<Vec<SeenMessage>>) -> Result<Answer> {
    if seen.is_none() {
        // JSON output still gets an empty list, for scripts.
        ensure!(format == Format::Json, EMPTY);
        say(&format!("error: {EMPTY}"));
    }
    answer(format, &seen.unwrap_or_default())
}

/// Formats the messages that were found. The command fails if there are none.
fn answer(format: Format, seen: &[SeenMessage]) -> Result<Answer> {
    let commands = seen.first().map_or(&[DOCTOR][..], |latest| latest.message.commands);
    let place = |found: &SeenMessage| match (found.lines, found.last_line) {
        (_, 1) if seen.len() == 1 => String::new(),
        (1, line) => format!(" (line {line})"),
        (lines, last) => format!(" ({lines} times, last on line {last})"),
    };
    let mut text = match format {
        Format::Json => output::json(&Json { messages: seen, commands })?,
        _ if seen.is_empty() => {
            verdict_line("UNKNOWN", Tone::Uneasy, UNKNOWN) + &output::next_line(DOCTOR)
        }
        _ => render_messages(
            format,
            seen.iter().map(|found| Listed {
                message: found.message,
                words: output::escape(&found.quote),
                place: place(found),
            }),
        ),
    };

    let has_only_symptoms = seen.iter().all(|found| found.message.is_symptom());
    if format == Format::Simple && has_only_symptoms && seen.iter().any(|found| found.last_line > 1)
    {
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

/// Formats each message with its cause, and what to do about it.
fn render_messages(format: Format, messages: impl Iterator<Item = Listed>) -> String {
    if format == Format::Table {
        let mut table = Table::new(&["MESSAGE", "CAUSE", "COMMANDS"])
            .left_aligned()
            .with_essential_columns(&["CAUSE"]);
        for Listed { message, words, place } in messages {
            table.row(vec![
                format!("{words}{place}"),
                message.cause.to_owned(),
                message.commands.join("; "),
            ]);
        }
        return table.render();
    }

    let paragraphs = messages.map(|Listed { message, words, place }| match format {
        Format::Fields => output::fields(&[
            ("Text", words),
            ("Cause", message.cause.to_owned()),
            ("Advice", message.advice.to_owned()),
            ("Commands", message.commands.join("; ")),
        ]),
        _ => {
            wrapped("message: ", &format!("{words}{place}"))
                + &cause_and_advice(message.cause, message.advice, message.commands)
        }
    });
    Vec::from_iter(paragraphs).join("\n")
}
