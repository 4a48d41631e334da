//! `verify`: verifies inputs, and with `jobs` whether the newest ones are recent and boot.

mod jobs;
mod text;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    Error, ErrorKind,
    jobs::{
        Answered,
        metrics::Counts,
        verify::Verified,
        verify_many::{Options, verify_jobs},
    },
    snapshot::CheckStatus,
};
use serde::Serialize;

use self::jobs::{Judge, Judged};
use super::{Context, measured};
use crate::{
    args::{self, Format},
    exit::{Answer, Exit, fail_code, say_error, sentence},
    input,
    output::{self, Table, escape},
};

/// The result for one input.
#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    verified: Answered<Verified>,
    /// If it is the newest of its job.
    #[serde(flatten)]
    job: Option<Judged>,
    #[serde(skip)]
    exit: Exit,
    /// The kind of the error that kept it from being read.
    #[serde(skip)]
    unread: Option<ErrorKind>,
}

/// Verifies each input in turn. The worst result determines the exit code.
pub fn run(context: &Context, args: &args::Verify) -> Result<Answer> {
    // The metrics may lie on a shelf, but not in a member.
    let paths = args.inputs.paths.iter().map(PathBuf::as_path);
    let sources = Vec::from_iter(
        paths.filter(|it| ["member", "snap"].iter().any(|own| it.join(own).is_dir())),
    );
    let metrics = measured::begin(
        context,
        args.metrics.as_ref(),
        &args.metrics_label,
        (&sources, Path::new("-")),
    )?;
    let before = args
        .metrics
        .as_ref()
        .and_then(|file| std::fs::read_to_string(file).ok())
        .unwrap_or_default();
    let is_foreign =
        ["etcdsnap_save_", "etcdsnap_archive_"].iter().any(|name| before.contains(name));
    ensure!(
        !is_foreign,
        "the --metrics file contains metrics from another command: use a separate file for each command"
    );
    let mut counts = None;
    let answer = verify(context, args, &mut counts);
    let is_success = answer.as_ref().is_ok_and(|answer| context.exit(answer.exit) == Exit::Sound);
    let measured = metrics.map_or(Ok(()), |metrics| metrics.finish_verify(counts, is_success));
    let mut answer = answer?;
    if let Err(error) = measured {
        say_error(&error.into());
        answer.exit = Exit::CouldNot;
    }
    Ok(answer)
}

fn verify(context: &Context, args: &args::Verify, counts: &mut Option<Counts>) -> Result<Answer> {
    let mut options = Options::default();
    options.each.reading = input::options(context, &args.inputs.reading)?;
    (options.each.against_log, options.state) = (args.against_wal, args.state.clone());
    (options.subset, options.max_duration) = (args.subset, args.max_duration);
    (options.shard, options.with_jobs) =
        (args.shard, args.max_age.is_some() || args.rehearse.is_some());
    options.needs_node_files = args.node_files;
    let judge = Judge::new(context, args)?;
    let (mut reports, mut worst) = (Vec::new(), Exit::Sound);
    let ended = verify_jobs(&args.inputs.paths, &options, &context.ui, |path, verified| {
        reports.push(Report::new(context, path, verified));
    });
    // Print the results so far even if the run was interrupted.
    match ended {
        Ok(summary) => {
            super::shelf::say_skipped(context, &summary.companions);
            for job in summary.jobs {
                let report = reports.iter_mut().find(|it| it.verified.answer.path == job.newest);
                let judged = judge.judge(job);
                worst = worst.max(judged.exit);
                if let Some(report) = report {
                    report.job = Some(judged);
                }
            }
            if reports.is_empty() {
                context.warn("note: this shard contains no backups");
            }
            *counts = Some(count(&reports, args));
        }
        Err(error) => {
            say_error(&error.into());
            worst = Exit::CouldNot;
        }
    }
    let format = context.global.format;
    let mut text =
        reports.iter().map(|report| render(format, report)).collect::<Result<String>>()?;
    text.extend(reports.iter().filter_map(|report| Some(report.job.as_ref()?.render(format))));
    if format == Format::Simple {
        text.extend(reports.iter().find_map(|report| text::next_step(&report.verified.answer)));
    }
    Ok(Answer::new(text, reports.iter().map(|report| report.exit).fold(worst, Exit::max)))
}

impl Report {
    fn new(context: &Context, path: &Path, verified: Result<Answered<Verified>, Error>) -> Self {
        match verified {
            Ok(verified) => {
                let verified = context.told(verified);
                if verified.state.db_alone {
                    context.warn(&format!(
                        "{}: only the db file was verified, not its WAL",
                        path.display()
                    ));
                }
                let exit = if verified.answer.sound { Exit::Sound } else { Exit::Damage };
                Self { verified, job: None, exit, unread: None }
            }
            // A file that cannot be read gets a line in the JSON too, and does not stop the others from being verified.
            Err(error) => {
                let (unread, error) = (Some(error.kind()), error.into());
                say_error(&error);
                let verified = Answered::unread(path, Verified::unreadable(path, sentence(&error)));
                Self { verified, job: None, exit: fail_code(&error), unread }
            }
        }
    }
}

fn count(reports: &[Report], args: &args::Verify) -> Counts {
    let mut counts = Counts::default();
    for report in reports {
        *match report.unread {
            None if report.verified.answer.sound => &mut counts.sound,
            None | Some(ErrorKind::Damage | ErrorKind::NotEtcd) => &mut counts.damaged,
            Some(_) => &mut counts.unverified,
        } += 1;
    }
    let jobs = |has: fn(&Judged) -> bool| {
        reports.iter().filter(|it| it.job.as_ref().is_some_and(has)).count()
    };
    counts.stale_jobs = args.max_age.map(|_| jobs(Judged::is_stale));
    counts.failed_rehearsals = args.rehearse.as_ref().map(|_| jobs(Judged::has_failed));
    counts
}

/// Formats the report of one input.
fn render(format: Format, report: &Report) -> Result<String> {
    let verified = &report.verified.answer;
    let Verified { path, sound, checks, .. } = verified;
    let shown = escape(&path.display().to_string());
    Ok(match format {
        Format::Json => output::json(report)?,
        _ if report.unread.is_some() => String::new(),
        Format::Table => {
            let mut table =
                Table::new(&["CHECK", "PASSED", "DETAIL"]).left().keeping(&["PASSED", "DETAIL"]);
            for check in checks {
                let name = text::name(verified, check).to_owned();
                let sound = match verified.status(check) {
                    CheckStatus::Skipped => "-".to_owned(),
                    _ => check.sound.to_string(),
                };
                table.row(vec![name, sound, escape(&check.detail)]);
            }
            format!("{shown}\n{}{}", table.render(), text::findings(verified, ""))
        }
        Format::Fields => {
            let mut pairs = vec![("Path", shown), ("Sound", sound.to_string())];
            pairs.extend(checks.iter().map(|check| (check.name, check.sound.to_string())));
            output::fields(&pairs)
        }
        Format::Simple => text::simple(&report.verified),
    })
}
