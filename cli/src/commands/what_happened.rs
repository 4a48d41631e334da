//! `what-happened`: lists what stands out in a history.

use std::cmp::Reverse;

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    finding::counted,
    jobs::what_happened::{
        Answer as Happened, Covered, Event, EventKind, Options, Scope, what_happened,
    },
};
use serde::Serialize;

use super::Context;
use crate::{
    args::{At, Format, WhatHappened},
    exit::{Answer, Exit},
    input,
    output::{self, Table, Tone, visible},
    request::Request,
};

/// The answer fits a terminal of this size, together with the prompt after it.
const COLUMNS: usize = 80;
const ROWS: usize = 23;
/// Of more events than this, the smaller ones are only counted.
const MAX_NAMED: usize = 7;
const INDENT: &str = "  ";

/// Lists the events. The exit code only says whether the inputs are intact.
pub fn run(context: &Context, args: &WhatHappened) -> Result<Answer> {
    ensure!(
        args.paths.len() == 1 || args.wal_dir.is_none(),
        "--wal-dir applies to a single member, but {} paths were specified",
        args.paths.len()
    );
    let mut options = Options::default();
    options.reading = input::options(context, &args.reading())?;
    let (since, at) = input::period(context, args.period(), At::default())?;
    input::say_assumed_zone(context, at);
    (options.since, options.until) = (since, at.at.map(|it| it.time));
    let answer = what_happened(&args.paths, &options, &context.ui)?;

    // The first line says what is covered, and damage is an event.
    for input in answer.inputs.iter().filter(|it| it.state.running || output::is_verbose()) {
        let name = output::escape(&input.path.display().to_string());
        context.say_named_state(&input.state, (answer.inputs.len() > 1).then_some(&name));
    }
    let typed = Request::of_process();
    let events = answer.events.iter().map(|event| Listed {
        event,
        summary: event.to_string(),
        command: super::event_details::command(event, &typed),
    });
    let events = Vec::from_iter(events);
    let text = match context.global.format {
        Format::Simple => text(&answer, &events, since.or(options.until).is_some()),
        Format::Json => output::json(&serde_json::json!({
            "integrity": answer.integrity,
            "inputs": answer.inputs,
            "events": events,
        }))?,
        Format::Fields => events.iter().map(|it| output::fields(&it.fields()) + "\n").collect(),
        Format::Table => table(&events),
    };
    Ok(Answer::new(text, Exit::from(answer.integrity)))
}

#[derive(Serialize)]
struct Listed<'e> {
    #[serde(flatten)]
    event: &'e Event,
    summary: String,
    command: Option<String>,
}

impl Listed<'_> {
    fn paragraph(&self) -> String {
        let place = self.event.place().map(|place| place + ": ").unwrap_or_default();
        let mut text = output::hanging(&(place + &self.summary));
        let circumstances = self.event.circumstances();
        if !circumstances.is_empty() {
            text += &output::wrapped(INDENT, &circumstances);
        }
        text.extend(self.command.as_ref().map(|command| output::command_line(INDENT, command)));
        text
    }

    /// Returns as much of the summary as fits one row.
    fn one_row(&self) -> String {
        let columns = output::columns().unwrap_or(COLUMNS).saturating_sub(2);
        let wrapped = output::within(INDENT, &self.summary, Some(columns));
        let mut rows = wrapped.lines();
        format!(
            "{}{}\n",
            rows.next().unwrap_or_default(),
            if rows.next().is_some() { " …" } else { "" }
        )
    }

    fn fields(&self) -> Vec<(&'static str, String)> {
        let quoted = |text: &str| format!("\"{}\"", output::escape(text));
        vec![
            ("StandsOut", self.event.stands_out.to_string()),
            ("Place", quoted(&self.event.place().unwrap_or_default())),
            ("Time", output::short_interval(&self.event.span.time)),
            ("Users", quoted(&self.event.users.join(","))),
            ("Summary", quoted(&self.summary)),
            ("Command", quoted(self.command.as_deref().unwrap_or_default())),
        ]
    }
}

/// Lists as many of the events that stand out as fit a screen, or with `--verbose` all events.
fn text(answer: &Happened, events: &[Listed<'_>], has_period: bool) -> String {
    let unusual = events.iter().filter(|it| it.event.stands_out).count();
    let head = headline(answer, unusual, has_period);
    let wal_end = match answer.inputs.as_slice() {
        [only] => only.describe_wal_end().map(|it| output::hanging(&it)).unwrap_or_default(),
        _ => String::new(),
    };
    let paragraphs = |listed: &[usize]| {
        String::from_iter(listed.iter().map(|place| format!("\n{}", events[*place].paragraph())))
    };
    let places = |stands_out| {
        Vec::from_iter((0..events.len()).filter(|it| events[*it].event.stands_out == stands_out))
    };

    if output::is_verbose() {
        let inputs = answer.inputs.iter().filter(|_| answer.inputs.len() > 1).map(|input| {
            let (path, end) = (input.path.display().to_string(), input.describe_wal_end());
            let line =
                format!("{}: {input}. {}", visible(path.as_bytes()), end.unwrap_or_default());
            output::hanging(line.trim_end())
        });
        let routine = places(false);
        let heading = if routine.is_empty() { "" } else { "\nRoutine:\n" };
        let parts = [paragraphs(&places(true)), heading.to_owned(), paragraphs(&routine)];
        return head + &String::from_iter(inputs) + &wal_end + &parts.concat();
    }

    let mut by_weight = places(true);
    by_weight.sort_by_key(|place| Reverse(events[*place].event.weight));
    by_weight.truncate(MAX_NAMED);
    let tail = wal_end + &remainder(answer, events, unusual - by_weight.len());
    let with_paragraphs = |count: usize| {
        let (mut full, mut brief) = (by_weight[..count].to_vec(), by_weight[count..].to_vec());
        full.sort_unstable();
        brief.sort_unstable();
        let lines = String::from_iter(brief.iter().map(|place| events[*place].one_row()));
        let rest = if lines.is_empty() { tail.clone() } else { format!("Also:\n{lines}{tail}") };
        let hint = hint(events.len(), count);
        let gap = if rest.is_empty() && hint.is_empty() { "" } else { "\n" };
        format!("{head}{}{gap}{rest}{hint}", paragraphs(&full))
    };
    let fitting = (2..=by_weight.len()).rev().map(with_paragraphs).find(|it| rows(it) <= ROWS);
    fitting.unwrap_or_else(|| with_paragraphs(unusual.min(1)))
}

fn headline(answer: &Happened, unusual: usize, has_period: bool) -> String {
    let (title, tone) = match unusual {
        0 => ("NOTHING STANDS OUT".to_owned(), Tone::Good),
        count => (counted(count as u64, "EVENT STANDS", "EVENTS STAND") + " OUT", Tone::Uneasy),
    };
    let period = if has_period { "the requested period of " } else { "" };
    let covered = match answer.inputs.as_slice() {
        [only] => only.to_string(),
        inputs => {
            let first = inputs.iter().filter_map(|it| it.span.first_revision.or(it.revision)).min();
            let last = inputs.iter().filter_map(|input| input.revision).max();
            let range = first
                .zip(last)
                .map(|(first, last)| format!(", within revisions {first} to {last}"));
            let is_whole = |it: &Covered| {
                matches!(it.scope, Scope::WholeWal | Scope::WholeDb | Scope::Archive)
            };
            let gaps =
                if inputs.iter().any(is_whole) { "" } else { "; parts of it may be compacted" };
            format!("the history of {} inputs{}{gaps}", inputs.len(), range.unwrap_or_default())
        }
    };
    let line = output::hanging(&format!("{title} in {period}{covered}"));
    line.replacen(&title, &output::coloured(&title, tone), 1)
}

/// Says what is not listed. The largest routine stands for the others.
fn remainder(answer: &Happened, events: &[Listed<'_>], omitted: usize) -> String {
    let routine = events.iter().filter(|it| it.event.kind == EventKind::Turnover);
    let is_busy = events.iter().filter(|it| it.event.stands_out).count() > 2;
    output::hanging(&match (omitted, routine.max_by_key(|it| it.event.weight)) {
        (1.., _) => counted(omitted as u64, "smaller event is", "smaller events are") + " not shown.",
        _ if answer.inputs.iter().all(|input| input.is_only_setup) => {
            "This history hardly changes existing keys, so what it adds counts as the set-up of a new cluster.".to_owned()
        }
        (0, Some(routine)) if !is_busy => format!("Routine: {}.", routine.summary),
        _ => return String::new(),
    })
}

fn hint(events: usize, shown_in_full: usize) -> String {
    match events {
        _ if events == shown_in_full => String::new(),
        1 => "Add --verbose to see the routine event.\n".to_owned(),
        count => format!("Add --verbose to see all {count} events.\n"),
    }
}

/// Counts the rows of `text` on a terminal, also if it is written to a pipe.
fn rows(text: &str) -> usize {
    let columns = output::columns().unwrap_or(COLUMNS);
    text.lines().map(|line| output::within("", line, Some(columns)).lines().count().max(1)).sum()
}

fn table(events: &[Listed<'_>]) -> String {
    let mut table = Table::new(&["PLACE", "TIME", "USERS", "EVENT"]).left_aligned();
    for Listed { event, summary, .. } in events {
        if event.stands_out || output::is_verbose() {
            table.row(vec![
                event.place().unwrap_or_default(),
                output::short_interval(&event.span.time),
                visible(event.users.join(", ").as_bytes()),
                if event.stands_out { summary.clone() } else { format!("(routine) {summary}") },
            ]);
        }
    }
    table.render()
}
