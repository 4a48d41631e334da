//! `explain`: explains findings, and the messages of etcd, its tools and the API server.

mod feed;
mod line;
mod lines;
mod log;
mod messages;
mod panic;
mod quote;
mod speaker;
mod wordings;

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

/// The explanation of a finding code, which is also its JSON form.
#[derive(Serialize)]
struct Explanation {
    code: Code,
    severities: Vec<String>,
    consequence: String,
    about: &'static str,
    summary: &'static str,
    meaning: &'static str,
    advice: &'static str,
    commands: Vec<&'static str>,
}

impl Explanation {
    fn of(code: Code) -> Self {
        let entry = code.entry();
        Self {
            code,
            severities: entry.severities.iter().map(ToString::to_string).collect(),
            consequence: entry.describe_consequences(),
            about: entry.area.title(),
            summary: entry.summary,
            meaning: entry.meaning,
            advice: entry.advice,
            commands: entry.actions.iter().map(|action| hint::command(*action)).collect(),
        }
    }
}

/// Explains a finding code or a log. Without a question, lists all codes or all known messages.
pub fn run(context: &Context, args: &Explain) -> Result<Answer> {
    let format = context.global.format;
    Ok(Answer::success(match &args.question {
        Some(Question::Code(code)) => explain_code(format, &Explanation::of(*code))?,
        Some(Question::Text(text)) => return log::explain_text(format, text),
        Some(Question::File(path)) => return log::explain_file(context, path),
        Some(Question::Log) => return log::explain_stdin(context),
        None if args.messages => log::list_messages(format)?,
        None => list_codes(format)?,
    }))
}

fn list_codes(format: Format) -> Result<String> {
    let codes = Code::ALL.iter().map(|code| Explanation::of(*code));
    Ok(match format {
        Format::Json => output::json(&codes.collect::<Vec<_>>())?,
        Format::Table => table(codes),
        Format::Fields => output::fields(
            &codes
                .map(|explanation| (explanation.code.as_str(), explanation.summary.to_owned()))
                .collect::<Vec<_>>(),
        ),
        Format::Simple => {
            let width = Code::ALL.iter().map(|code| code.as_str().len()).max().unwrap_or_default();
            codes
                .map(|explanation| {
                    wrapped(&format!("{:<width$}  ", explanation.code), explanation.summary)
                })
                .collect()
        }
    })
}

fn explain_code(format: Format, explanation: &Explanation) -> Result<String> {
    let severities = explanation.severities.join(" or ");
    Ok(match format {
        Format::Json => output::json(explanation)?,
        Format::Table => table([explanation].into_iter()),
        Format::Fields => output::fields(&[
            ("Code", explanation.code.to_string()),
            ("Severity", severities),
            ("Consequence", explanation.consequence.clone()),
            ("About", explanation.about.to_owned()),
            ("Summary", explanation.summary.to_owned()),
            ("Meaning", explanation.meaning.to_owned()),
            ("Advice", explanation.advice.to_owned()),
            ("Commands", explanation.commands.join("; ")),
        ]),
        Format::Simple => {
            let worst = explanation.code.entry().severities.first().copied();
            verdict_line(
                explanation.code.as_str(),
                worst.map_or(Tone::Plain, Tone::from),
                explanation.summary,
            ) + &wrapped("severity: ", &severities)
                + &wrapped("consequence: ", &explanation.consequence)
                + &cause_and_advice(explanation.meaning, explanation.advice, &explanation.commands)
        }
    })
}

/// Formats what follows the first line of an explanation. No command is marked with `next:`,
/// because the advice says which of them apply, and when.
fn cause_and_advice(cause: &str, advice: &str, commands: &[&str]) -> String {
    let mut text = wrapped("cause: ", cause) + &wrapped("what to do: ", advice);
    if !commands.is_empty() {
        text += "commands:\n";
        text.extend(commands.iter().map(|command| command_line("  ", command)));
    }
    text
}

fn table(codes: impl Iterator<Item = impl std::borrow::Borrow<Explanation>>) -> String {
    let mut table = Table::new(&["CODE", "SEVERITY", "SUMMARY"])
        .left_aligned()
        .with_essential_columns(&["SUMMARY"]);
    for explanation in codes {
        let explanation = explanation.borrow();
        table.row(vec![
            explanation.code.to_string(),
            explanation.severities.join(" or "),
            explanation.summary.to_owned(),
        ]);
    }
    table.render()
}
