//! `explain`: explains findings, and the messages of etcd, its tools and the API server.

mod feed;
mod line;
mod log;
mod messages;
mod panic;
mod quote;
mod speaker;

use anyhow::Result;
use etcdsnap_engine::finding::Code;
use serde::Serialize;

use super::Context;
use crate::{
    args::{Explain, Format, Question},
    exit::Answer,
    hint,
    output::{self, Table, Tone, command_line, verdict_line, wrapped},
};

/// The JSON form of an explanation.
#[derive(Serialize)]
struct Json {
    code: Code,
    severities: Vec<String>,
    about: &'static str,
    summary: &'static str,
    meaning: &'static str,
    advice: &'static str,
    commands: Vec<&'static str>,
}

impl Json {
    fn of(code: Code) -> Self {
        let entry = code.entry();
        Self {
            code,
            severities: entry.severities.iter().map(ToString::to_string).collect(),
            about: entry.area.title(),
            summary: entry.summary,
            meaning: entry.meaning,
            advice: entry.advice,
            commands: entry.actions.iter().map(|action| hint::command(*action)).collect(),
        }
    }
}

/// Explains a code or a log, or lists what it knows.
pub fn run(context: &Context, args: &Explain) -> Result<Answer> {
    let format = context.global.format;
    Ok(Answer::success(match &args.question {
        Some(Question::Code(code)) => one(format, &Json::of(*code))?,
        Some(Question::Text(text)) => return log::of_text(format, text),
        Some(Question::File(path)) => return log::of_file(context, path),
        Some(Question::Log) => return log::of_input(context),
        None if args.messages => log::all(format)?,
        None => all(format)?,
    }))
}

fn all(format: Format) -> Result<String> {
    let codes = Code::ALL.iter().map(|code| Json::of(*code));
    Ok(match format {
        Format::Json => output::json(&codes.collect::<Vec<_>>())?,
        Format::Table => table(codes),
        Format::Fields => output::fields(
            &codes.map(|one| (one.code.as_str(), one.summary.to_owned())).collect::<Vec<_>>(),
        ),
        Format::Simple => {
            let width = Code::ALL.iter().map(|code| code.as_str().len()).max().unwrap_or_default();
            codes.map(|one| wrapped(&format!("{:<width$}  ", one.code), one.summary)).collect()
        }
    })
}

fn one(format: Format, one: &Json) -> Result<String> {
    let severities = one.severities.join(" or ");
    Ok(match format {
        Format::Json => output::json(one)?,
        Format::Table => table([one].into_iter()),
        Format::Fields => output::fields(&[
            ("Code", one.code.to_string()),
            ("Severity", severities),
            ("About", one.about.to_owned()),
            ("Summary", one.summary.to_owned()),
            ("Meaning", one.meaning.to_owned()),
            ("Advice", one.advice.to_owned()),
            ("Commands", one.commands.join("; ")),
        ]),
        Format::Simple => {
            let worst = one.code.entry().severities.first().copied();
            verdict_line(one.code.as_str(), worst.map_or(Tone::Plain, Tone::from), one.summary)
                + &wrapped("severity: ", &severities)
                + &cause_and_advice(one.meaning, one.advice, &one.commands)
        }
    })
}

/// Formats what follows the first line of an explanation. No command is marked with `next:`, because the advice says which of them
/// apply, and when.
fn cause_and_advice(cause: &str, advice: &str, commands: &[&str]) -> String {
    let mut text = wrapped("cause: ", cause) + &wrapped("what to do: ", advice);
    if !commands.is_empty() {
        text += "commands:\n";
        text.extend(commands.iter().map(|command| command_line("  ", command)));
    }
    text
}

fn table(codes: impl Iterator<Item = impl std::borrow::Borrow<Json>>) -> String {
    let mut table = Table::new(&["CODE", "SEVERITY", "SUMMARY"])
        .left_aligned()
        .with_essential_columns(&["SUMMARY"]);
    for one in codes {
        let one = one.borrow();
        table.row(vec![one.code.to_string(), one.severities.join(" or "), one.summary.to_owned()]);
    }
    table.render()
}
