//! `verify`: verifies inputs as far as possible without a restore.

use anyhow::Result;
use etcdsnap_engine::{
    finding::{Severity, causes, counted},
    jobs::{
        Answered,
        verify::Verified,
        verify_many::{Options, verify_shelves},
    },
};

use super::Context;
use crate::{
    args::{self, Format},
    exit::{Answer, Exit, fail_code, say_error, sentence},
    input,
    output::{self, Table, Tone, escape},
};

/// Verifies each input in turn. The worst result determines the exit code.
pub fn run(context: &Context, args: &args::Verify) -> Result<Answer> {
    let format = context.global.format;
    let mut options = Options::default();
    options.each.reading = input::options(context, &args.inputs.reading)?;
    (options.each.against_log, options.state) = (args.against_wal, args.state.clone());
    (options.subset, options.max_duration) = (args.subset, args.max_duration);
    let (mut texts, mut worst) = (Vec::new(), Exit::Sound);
    let ended = verify_shelves(&args.inputs.paths, &options, &context.ui, |path, verified| {
        let (text, exit) = match verified.map_err(anyhow::Error::from) {
            Ok(verified) => {
                let verified = context.told(verified);
                if verified.state.db_alone {
                    context.warn(&format!(
                        "{}: only the db file was verified, not its WAL",
                        path.display()
                    ));
                }
                let exit = if verified.answer.sound { Exit::Sound } else { Exit::Damage };
                (render(format, &verified), exit)
            }
            // A file that cannot be read gets a line in the output too, and does not stop the others from being
            // verified.
            Err(error) => {
                say_error(&error);
                let unreadable = Verified::unreadable(path, sentence(&error));
                let text = match format {
                    Format::Json => output::json(&Answered::unread(path, unreadable)),
                    _ => Ok(String::new()),
                };
                (text, fail_code(&error))
            }
        };
        texts.push(text);
        worst = worst.max(exit);
    });
    // Print the results so far even if the run was interrupted.
    match ended {
        Ok(companions) => super::shelf::say_skipped(context, &companions),
        Err(error) => {
            say_error(&error.into());
            worst = Exit::CouldNot;
        }
    }
    Ok(Answer::new(texts.into_iter().collect::<Result<String>>()?, worst))
}

/// Formats the report of one input.
fn render(format: Format, verified: &Answered<Verified>) -> Result<String> {
    let Verified { path, sound, checks, findings, .. } = &verified.answer;
    let shown = escape(&path.display().to_string());
    let lines = |indent: &str| -> String {
        let lines = output::findings(findings);
        lines.iter().map(|line| output::finding_line(indent, line)).collect()
    };
    Ok(match format {
        Format::Json => output::json(verified)?,
        Format::Table => {
            let mut table = Table::new(&["CHECK", "SOUND", "DETAIL"]).left();
            for check in checks {
                let name = check.name.to_owned();
                table.row(vec![name, check.sound.to_string(), escape(&check.detail)]);
            }
            format!("{shown}\n{}{}", table.render(), lines(""))
        }
        Format::Fields => {
            let mut pairs = vec![("Path", shown), ("Sound", sound.to_string())];
            pairs.extend(checks.iter().map(|check| (check.name, check.sound.to_string())));
            output::fields(&pairs)
        }
        Format::Simple => {
            let causes = causes(findings);
            let damage = causes.iter().filter(|one| one.finding.severity == Severity::Damage);
            let verdict = if *sound {
                output::coloured("sound", Tone::Good)
            } else {
                let found = counted(damage.count() as u64, "finding", "findings");
                format!("{}, {found}", output::coloured("DAMAGED", Tone::Bad))
            };
            let mut text = format!("{shown}: {verdict}\n");
            for check in checks {
                let (mark, tone) = match check.sound {
                    true => ("ok  ", Tone::Good),
                    false => ("BAD ", Tone::Bad),
                };
                let first = format!("  {:<9} {} ", check.name, output::coloured(mark, tone));
                text += &output::wrapped(&first, &escape(&check.detail));
            }
            text + &lines("  ")
        }
    })
}
