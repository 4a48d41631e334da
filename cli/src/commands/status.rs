//! `status`: prints the same as `etcdutl snapshot status`.

use anyhow::Result;
use etcdsnap_engine::{
    finding::{Integrity, Severity},
    jobs::{
        Answered,
        status::{Checked, Status, status},
    },
};

use super::Context;
use crate::{
    args::{Format, InputAt},
    exit::{Answer, Exit, say, say_command},
    input,
    output::{self, Table},
    suggest,
};

/// Checks the page tree and prints the statistics. Like etcdutl, fails if the tree is damaged.
pub fn run(context: &Context, args: &InputAt) -> Result<Answer> {
    let mut reading = input::options(context, &args.input.reading)?;
    input::select_revision(context, &args.input.path, &mut reading, (args.when.rev, args.when.at))?;
    let answered =
        context.with_input_notes_printed(status(&args.input.path, &reading, &context.ui)?);
    let Answered { answer: Checked { findings, status, .. }, committed, state } = answered;

    let damage_count =
        findings.iter().filter(|finding| finding.severity == Severity::Damage).count();
    if damage_count > 0 {
        say(&format!("snapshot file integrity check failed. {damage_count} errors found."));
    }
    for finding in findings
        .iter()
        .filter(|finding| !context.global.quiet || finding.severity == Severity::Damage)
    {
        say(&output::finding(finding));
    }

    let exit = Exit::from(Integrity::of_files(&findings));
    let text = match status {
        Some(answer) => render(context.global.format, &Answered { answer, committed, state })?,
        None => {
            let doctor = suggest::doctor_of_input();
            say_command("next: ", doctor.as_deref().unwrap_or("etcdsnap doctor PATH"));
            String::new()
        }
    };
    Ok(Answer::new(text, exit))
}

fn render(format: Format, answered: &Answered<Status>) -> Result<String> {
    let status = &answered.answer;
    let (hash, size) = (format!("{:x}", status.hash), output::size(status.total_size));
    let (revision, keys) = (status.revision.to_string(), status.total_key.to_string());
    let version = output::escape(&status.version);
    Ok(match format {
        Format::Simple => format!("{hash}, {revision}, {keys}, {size}, {version}\n"),
        Format::Table => {
            let mut table =
                Table::new(&["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"]);
            table.row(vec![hash, revision, keys, size, version]);
            table.render()
        }
        Format::Fields => output::fields(&[
            ("Hash", status.hash.to_string()),
            ("Revision", revision),
            ("Keys", keys),
            ("Size", status.total_size.to_string()),
            ("Version", version),
        ]),
        Format::Json => output::json(answered)?,
    })
}
