//! `report`: writes an HTML report about one or more members.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result, anyhow};
use etcdsnap_engine::{
    Error,
    finding::counted,
    internal::{
        staging::Stage,
        writing::{OutputKind, publish},
    },
    jobs::{
        Planned, Words,
        doctor::Task,
        report::{
            Part, Report,
            html::{self, Section},
        },
    },
    progress::{Progress as _, Step},
    staging::{Filesystem, IoError, Space, Target},
};
use serde::Serialize;

use super::{
    Context,
    target::{name_replaced, target},
    written::DRY_RUN,
};
use crate::{
    args::{self, Format},
    exit::{Answer, Exit, engine_sentence, say},
    input,
    output::{self, Table, visible},
    request::Request,
    task,
};

/// Reads all inputs, and writes the report to a file or a stream.
pub fn run(context: &Context, args: &args::Report) -> Result<Answer> {
    let (paths, reading) = (&args.input.paths, &args.input.reading);
    if paths.len() > 1 && (reading.wal_dir.is_some() || reading.until.to.is_some()) {
        return Err(anyhow!(
            "--wal-dir and --to apply to a single member, but {} paths were specified",
            paths.len()
        ));
    }

    let encryption_config = args.encryption_config.as_deref();
    let sources: Vec<&Path> = paths
        .iter()
        .map(PathBuf::as_path)
        .chain(reading.wal_dir.as_deref())
        .chain(encryption_config)
        .collect();
    let target = target(context, &sources, &args.out, OutputKind::Report)?;
    let stream = if args.dry_run { None } else { target.open(&|| context.ui.interrupted())? };

    let options = input::options(context, reading)?;
    let report = html::read(
        paths,
        &options,
        encryption_config,
        now()?,
        &context.ui,
        &ReportWords(Request::of_process()),
    )?;
    report.parts.iter().flat_map(|part| &part.read).for_each(|read| context.say_state(&read.state));
    let request = Request::of_process().without(&["--no-mmap"]);
    let page = html::page(&report, &|event| super::event_details::command(event, &request));
    let exit = Exit::success_if(report.is_sound());

    let filesystem = target.file().map(Filesystem::of);
    let space = Space::of(filesystem.iter().map(|it| (it, page.len() as u64)));
    space.iter().try_for_each(Space::check)?;
    match stream {
        _ if target.is_standard_output() => return Ok(Answer::new(page, exit)),
        Some(mut stream) => {
            stream.write_all(page.as_bytes()).map_err(IoError::at("write", &args.out))?;
        }
        None if args.dry_run => {}
        None => write_atomically(context, &target, page.as_bytes())?,
    }

    name_replaced(context, &target, args.dry_run);
    let written =
        WrittenPage { report: &report, bytes: page.len() as u64, replaced: target.replaces() };
    Ok(Answer::new(render(context.global.format, args, &written, &space)?, exit))
}

/// Returns the current time, or the one in `SOURCE_DATE_EPOCH` for reproducible output.
fn now() -> Result<SystemTime> {
    match std::env::var("SOURCE_DATE_EPOCH") {
        Ok(seconds) => seconds
            .parse()
            .ok()
            .and_then(|seconds| SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds)))
            .context("SOURCE_DATE_EPOCH must be a valid number of seconds"),
        Err(_) => Ok(SystemTime::now()),
    }
}

/// Writes the page to a temporary file next to `target`, syncs it, and renames it.
fn write_atomically(context: &Context, target: &Target, page: &[u8]) -> Result<()> {
    context.ui.step(Step::Create, target.given());
    let stage = Stage::of(target)?;
    context.ui.step(Step::Write, stage.path());
    stage.handle().write_all(page).map_err(IoError::at("write", stage.path()))?;
    context.ui.step(Step::Sync, stage.path());
    Ok(publish(stage, OutputKind::Report, &context.ui)?)
}

/// Words the errors and commands in the page, based on the user's command line. It also prints the
/// errors about inputs that cannot be read.
struct ReportWords(Request);

impl Words for ReportWords {
    fn sentence(&self, error: &Error) -> String {
        engine_sentence(error)
    }

    fn command(&self, task: &Task) -> String {
        task::command(task, &self.0)
    }

    fn refused(&self, path: &Path, error: &Error) {
        let sentence = engine_sentence(error);
        let line = match error.names_input(path) {
            true => format!("error: {sentence}"),
            false => format!("error: {}: {sentence}", path.display()),
        };
        say(&visible(line.as_bytes()));
    }
}

/// A page that was written, or would be written.
struct WrittenPage<'r> {
    report: &'r Report<Section>,
    bytes: u64,
    replaced: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Json<'a> {
    dry_run: bool,
    path: String,
    replaced: bool,
    bytes: u64,
    #[serde(flatten)]
    report: &'a Report<Section>,
    #[serde(flatten)]
    planned: Planned,
}

fn render(
    format: Format,
    args: &args::Report,
    written: &WrittenPage<'_>,
    space: &[Space],
) -> Result<String> {
    let &WrittenPage { report, bytes, replaced } = written;
    let (dry_run, path) = (args.dry_run, args.out.display().to_string());
    let planned = Planned::new(vec![(args.out.clone(), bytes)], space.to_vec());
    match format {
        Format::Simple if dry_run => Ok(output::render_planned_files(&planned) + DRY_RUN),
        Format::Simple => Ok(render_verdicts(report, &path)),
        Format::Json => output::json(&Json { dry_run, path, replaced, bytes, report, planned }),
        Format::Fields => Ok(output::fields(&fields(written, &path))),
        Format::Table => Ok(Table::of_fields(fields(written, &path)).render()),
    }
}

fn fields(written: &WrittenPage<'_>, path: &str) -> Vec<(&'static str, String)> {
    let mut fields = vec![
        ("Path", output::escape(path)),
        ("Size", written.bytes.to_string()),
        ("Sound", written.report.is_sound().to_string()),
    ];
    match written.report.parts.as_slice() {
        [Part { read: Ok(read), .. }] => {
            fields
                .extend([("Findings", read.findings.to_string()), ("SHA256", read.sha256.clone())]);
        }
        parts => fields.push(("Members", parts.len().to_string())),
    }
    fields
}

fn render_verdicts(report: &Report<Section>, out: &str) -> String {
    let is_explained = report.is_sound() || report.parts.iter().any(|part| !part.is_sound());
    let line = |part: &Part<Section>| {
        let verdict = match &part.read {
            Err(_) => "NOT READ".to_owned(),
            Ok(_) if !is_explained => title(report.answer.verdict.as_str()),
            Ok(read) if read.sound => "OK".to_owned(),
            Ok(read) if read.damage > 0 => {
                format!("DAMAGED: {}", counted(read.damage, "problem", "problems"))
            }
            Ok(read) if !read.state.integrity().is_intact() => "POSSIBLY INCOMPLETE".to_owned(),
            Ok(read) => title(read.verdict),
        };
        let input = output::escape(&part.path.display().to_string());
        format!("{input}: {verdict}; wrote the report to the file {}\n", output::escape(out))
    };
    report.parts.iter().map(line).collect()
}

fn title(verdict: &str) -> String {
    verdict.replace('-', " ").to_uppercase()
}
