//! `verify`: verifies inputs. `series` checks that the newest backups are recent and can be
//! restored.

mod series;
mod text;
mod totals;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    Error, ErrorKind,
    internal::edited,
    internal::metrics::{Counts, Metrics},
    jobs::{
        Answered,
        verify::Verified,
        verify_many::{Job, Options, verify_jobs},
    },
    snapshot::CheckStatus,
};
use serde::Serialize;

use self::series::{SeriesChecker, SeriesReport};
use super::{Context, measured, shelf::report_non_backup_files};
use crate::{
    args::{self, Format},
    exit::{Answer, Exit, fail_code, say_error, sentence},
    input,
    output::{self, Table, escape},
};

/// The result for one input, which is also its line of JSON.
#[derive(Serialize)]
struct InputReport {
    #[serde(flatten)]
    verified: Answered<Verified>,
    /// The checks of the whole series, if this input is its newest backup.
    #[serde(flatten)]
    backup_series: Option<SeriesReport>,
    #[serde(skip)]
    exit: Exit,
    /// The kind of the error, if the input could not be read.
    #[serde(skip)]
    read_error: Option<ErrorKind>,
}

/// Verifies each input in turn. The worst result determines the exit code.
pub fn run(context: &Context, args: &args::Verify) -> Result<Answer> {
    let metrics = begin_metrics(context, args)?;

    let mut counts = None;
    let result = verify_inputs(context, args, &mut counts);

    let is_success = result.as_ref().is_ok_and(|answer| context.exit(answer.exit) == Exit::Success);
    let metrics_result =
        metrics.map_or(Ok(()), |metrics| metrics.finish_verify(counts, is_success));

    let mut answer = result?;
    if let Err(error) = metrics_result {
        say_error(&error.into());
        answer.exit = Exit::Failure;
    }
    Ok(answer)
}

/// Prepares the `--metrics` file. It refuses a file of `save` or `archive`, whose metrics would be
/// overwritten.
fn begin_metrics(context: &Context, args: &args::Verify) -> Result<Option<Metrics>> {
    let Some(metrics_path) = &args.metrics else { return Ok(None) };

    // The metrics may lie in a backup directory, but not in a data dir.
    let inputs = args.inputs.paths.iter().map(PathBuf::as_path);
    let protected_data_dirs = Vec::from_iter(inputs.filter(|path| holds_member_data(path)));
    let no_snapshot_file = Path::new("-");
    let metrics = measured::prepare_metrics_file(
        context,
        Some(metrics_path),
        &args.metrics_label,
        &protected_data_dirs,
        no_snapshot_file,
    )?;

    let old_metrics = edited::read_text(metrics_path).unwrap_or_default();
    let is_from_other_command =
        old_metrics.contains("etcdsnap_save_") || old_metrics.contains("etcdsnap_archive_");
    ensure!(
        !is_from_other_command,
        "the --metrics file contains metrics from another command: use a separate file for each command"
    );
    Ok(metrics)
}

/// Returns whether `path` is a data dir, or the `member` directory of one.
fn holds_member_data(path: &Path) -> bool {
    path.join("member").is_dir() || path.join("snap").is_dir()
}

fn options_from_args(context: &Context, args: &args::Verify) -> Result<Options> {
    let checks_backup_series = args.max_age.is_some() || args.rehearse.is_some();

    let mut options = Options::default();
    let per_input_options = &mut options.each;
    per_input_options.reading = input::options(context, &args.inputs.reading)?;
    per_input_options.against_log = args.against_wal;

    options.state.clone_from(&args.state);
    options.subset = args.subset;
    options.max_duration = args.max_duration;
    options.shard = args.shard;
    options.with_jobs = checks_backup_series;
    options.needs_node_files = args.node_files;
    Ok(options)
}

/// Verifies the inputs and their backup series, and formats the answer. `counts_for_metrics` is
/// only set if the run was completed.
fn verify_inputs(
    context: &Context,
    args: &args::Verify,
    counts_for_metrics: &mut Option<Counts>,
) -> Result<Answer> {
    let options = options_from_args(context, args)?;
    let series_checker = SeriesChecker::new(context, args)?;

    let mut reports = Vec::new();
    let run_result = verify_jobs(&args.inputs.paths, &options, &context.ui, |path, result| {
        reports.push(match result {
            Ok(verified) => report_verified_input(context, path, verified),
            Err(error) => report_unreadable_input(path, error),
        });
    });

    say_states(context, &reports);

    let run_exit = match run_result {
        Ok(summary) => {
            report_non_backup_files(context, &summary.companions);
            let series_exit = check_backup_series(&series_checker, summary.jobs, &mut reports);
            if reports.is_empty() {
                context.warn("note: this shard contains no backups");
            }
            *counts_for_metrics = Some(count_results(&reports, args));
            series_exit
        }
        Err(error) => {
            say_error(&error.into());
            Exit::Failure
        }
    };

    // Print the results so far even if the run was interrupted.
    let worst_exit = reports.iter().map(|report| report.exit).fold(run_exit, Exit::max);
    Ok(match context.global.format {
        Format::Simple => Answer::judging(
            totals::judge(&args.inputs.paths, &reports, context.exit(worst_exit)),
            worst_exit,
        ),
        format => Answer::new(render_reports(format, &reports)?, worst_exit),
    })
}

/// Prints the notes about the state of each input. Among several inputs, the default format skips
/// these notes for a damaged one, because its findings say enough.
fn say_states(context: &Context, reports: &[InputReport]) {
    let is_brief =
        reports.len() > 1 && context.global.format == Format::Simple && !output::is_verbose();
    for InputReport { verified, .. } in reports {
        let name = escape(&verified.answer.path.display().to_string());
        if verified.answer.sound || !is_brief {
            context.say_named_state(&verified.state, (reports.len() > 1).then_some(&name));
        }
    }
}

/// Checks each series, and adds the result to the report of its newest backup. Returns the worst
/// exit code.
fn check_backup_series(
    checker: &SeriesChecker<'_>,
    all_series: Vec<Job>,
    reports: &mut [InputReport],
) -> Exit {
    let mut worst_exit = Exit::Success;
    for series in all_series {
        let newest_report =
            reports.iter_mut().find(|report| report.verified.answer.path == series.newest);

        let series_report = checker.check(series);
        worst_exit = worst_exit.max(series_report.exit_code());
        if let Some(report) = newest_report {
            report.backup_series = Some(series_report);
        }
    }
    worst_exit
}

fn report_verified_input(
    context: &Context,
    path: &Path,
    verified: Answered<Verified>,
) -> InputReport {
    if verified.state.db_alone {
        context.warn(&format!("{}: only the db file was verified, not its WAL", path.display()));
    }

    let exit = Exit::from(verified.answer.integrity());
    InputReport { verified, backup_series: None, exit, read_error: None }
}

/// Prints the error, and returns a report, so that the input also gets a line of JSON. The error
/// does not stop the other inputs from being verified.
fn report_unreadable_input(path: &Path, error: Error) -> InputReport {
    let read_error = Some(error.kind());
    let error = anyhow::Error::from(error);
    say_error(&error);

    let verified =
        Answered::with_only_input_path(path, Verified::unreadable(path, sentence(&error)));
    InputReport { verified, backup_series: None, exit: fail_code(&error), read_error }
}

/// Counts the results for the metrics. An input that is too damaged to be read, or that is not from
/// etcd, counts as damaged.
fn count_results(reports: &[InputReport], args: &args::Verify) -> Counts {
    let mut counts = Counts::default();
    for report in reports {
        match report.read_error {
            None if report.verified.answer.sound => counts.sound += 1,
            None | Some(ErrorKind::Damage | ErrorKind::NotEtcd) => counts.damaged += 1,
            Some(_) => counts.unverified += 1,
        }
    }

    let all_series = || reports.iter().filter_map(|report| report.backup_series.as_ref());
    if args.max_age.is_some() {
        counts.stale_jobs = Some(all_series().filter(|series| series.is_stale()).count());
    }
    if args.rehearse.is_some() {
        counts.failed_rehearsals =
            Some(all_series().filter(|series| series.has_failed_test_restore()).count());
    }
    counts
}

fn render_reports(format: Format, reports: &[InputReport]) -> Result<String> {
    let mut text = String::new();
    for report in reports {
        text += &render_report(format, report)?;
    }
    for series in reports.iter().filter_map(|report| report.backup_series.as_ref()) {
        text += &series.render(format);
    }
    Ok(text)
}

fn render_report(format: Format, report: &InputReport) -> Result<String> {
    Ok(match format {
        Format::Json => output::json(report)?,
        _ if report.read_error.is_some() => String::new(),
        Format::Fields => render_fields(&report.verified.answer),
        Format::Table | Format::Simple => render_table(&report.verified.answer),
    })
}

fn render_table(verified: &Verified) -> String {
    let mut table = Table::new(&["CHECK", "PASSED", "DETAIL"])
        .left_aligned()
        .with_essential_columns(&["PASSED", "DETAIL"]);
    for check in &verified.checks {
        let name = text::display_name(verified, check).to_owned();
        let passed = match verified.status(check) {
            CheckStatus::Skipped => "-".to_owned(),
            _ => check.sound.to_string(),
        };
        table.row(vec![name, passed, escape(&check.detail)]);
    }

    let path = escape(&verified.path.display().to_string());
    let findings = output::findings(&verified.findings);
    let findings = String::from_iter(findings.iter().map(|line| output::finding_line(line)));
    format!("{path}\n{}{findings}", table.render())
}

fn render_fields(verified: &Verified) -> String {
    let path = escape(&verified.path.display().to_string());
    let mut fields = vec![("Path", path), ("Sound", verified.sound.to_string())];
    fields.extend(verified.checks.iter().map(|check| (check.name, check.sound.to_string())));
    output::fields(&fields)
}
