//! `check`: checks the page tree.

use anyhow::Result;
use etcdsnap_engine::{finding::Integrity, jobs::check::check};

use super::Context;
use crate::{
    args::{File, Format, Reading},
    exit::Answer,
    input,
    output::{self, Table, escape},
};

/// Checks the page tree and prints all findings.
pub fn run(context: &Context, args: &File) -> Result<Answer> {
    let reading = input::options(context, &Reading::default())?;
    let report = context.with_input_notes_printed(check(&args.path, &reading, &context.ui)?).answer;
    let text = match context.global.format {
        Format::Json => output::json(&report)?,
        Format::Table => {
            let mut table = Table::new(&["SEVERITY", "WHERE", "CODE", "MESSAGE"])
                .left_aligned()
                .with_essential_columns(&["MESSAGE"]);
            for finding in &report.findings {
                let (severity, place) = (finding.severity.to_string(), finding.place.to_string());
                let code = finding.code.to_string();
                table.row(vec![severity, place, code, escape(&finding.message)]);
            }
            table.render()
        }
        Format::Fields => output::fields(&[
            ("Sound", report.sound.to_string()),
            ("Findings", report.findings.len().to_string()),
        ]),
        Format::Simple => {
            // These lines have bbolt's format, which lacks the finding codes, because scripts parse
            // them.
            output::record_omitted_codes(report.findings.iter().map(|finding| finding.code));
            let lines = report.findings.iter().map(|finding| escape(&finding.message) + "\n");
            let summary = match report.damage() {
                0 => "OK\n".to_owned(),
                damage => format!("{damage} errors found\n"),
            };
            lines.chain([summary]).collect()
        }
    };
    Ok(Answer::new(text, Integrity::of_files(&report.findings).into()))
}
