//! `check`: checks the page tree.

use anyhow::Result;
use etcdsnap_engine::jobs::check::check;

use super::Context;
use crate::{
    args::{File, Format, Reading},
    exit::{Answer, Exit},
    input,
    output::{self, Table, escape},
};

/// Checks the page tree and prints all findings.
pub fn run(context: &Context, args: &File) -> Result<Answer> {
    let reading = input::options(context, &Reading::default())?;
    let pages = context.with_input_notes_printed(check(&args.path, &reading, &context.ui)?).answer;
    let text = match context.global.format {
        Format::Json => output::json(&pages)?,
        Format::Table => {
            let mut table = Table::new(&["SEVERITY", "WHERE", "CODE", "MESSAGE"])
                .left_aligned()
                .with_essential_columns(&["MESSAGE"]);
            for finding in &pages.findings {
                let (severity, place) = (finding.severity.to_string(), finding.place.to_string());
                let code = finding.code.to_string();
                table.row(vec![severity, place, code, escape(&finding.message)]);
            }
            table.render()
        }
        Format::Fields => output::fields(&[
            ("Sound", pages.sound.to_string()),
            ("Findings", pages.findings.len().to_string()),
        ]),
        Format::Simple => {
            // These lines have bbolt's format without codes, because scripts parse them.
            output::unnamed(pages.findings.iter().map(|finding| finding.code));
            let lines = pages.findings.iter().map(|finding| escape(&finding.message) + "\n");
            let end = match pages.damage() {
                0 => "OK\n".to_owned(),
                damage => format!("{damage} errors found\n"),
            };
            lines.chain([end]).collect()
        }
    };
    Ok(Answer::new(text, if pages.sound { Exit::Success } else { Exit::Damage }))
}
