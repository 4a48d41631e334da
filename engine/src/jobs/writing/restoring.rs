//! Plans the data dirs that a job creates.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{directory, report_remains, require_outside_input};
use crate::{
    base::{progress::Progress, staging::remains},
    error::{Error, Hint},
    recovery::restore::{self, Options, Plan, Target},
};

/// Plans new data dirs from `options`, without looking at the contents of the input. `sources`
/// are the paths of the input.
///
/// # Errors
/// If a data dir lies inside a source, the options do not describe a valid cluster, or a file
/// already exists at a target.
pub fn restore_plan(
    sources: &[&Path],
    options: &Options,
    progress: &dyn Progress,
) -> Result<Plan, Error> {
    let output_dirs = resolve_output_dirs(&options.target)?;
    let refuse_if_inside_input = |output_dir: &PathBuf| require_outside_input(sources, output_dir);
    output_dirs.iter().try_for_each(refuse_if_inside_input)?;

    for output_dir in &output_dirs {
        report_remains(output_dir, progress);
    }

    let plan = Plan::new(options).map_err(|error| explain_planning_error(error, &output_dirs))?;
    for target in plan.targets() {
        let is_already_reported = output_dirs.iter().any(|output_dir| output_dir == target);
        if !is_already_reported {
            report_remains(target, progress);
        }
    }
    Ok(plan)
}

/// Adds a hint to `error`, and says which files are in the way or may be left from a killed
/// restore.
fn explain_planning_error(error: restore::Error, output_dirs: &[PathBuf]) -> Error {
    let files_in_the_way = restore::describe_files_in_the_way(&error);

    let mut context = nothing_written_message(output_dirs);
    if let Some(files_in_the_way) = files_in_the_way {
        context += &format!("; {files_in_the_way}");
    }
    restore_error(error).with_message_prefix(context)
}

/// Adds a hint to an error of a restore.
pub fn restore_error(error: restore::Error) -> Error {
    let hint = match &error {
        restore::Error::MarkWithoutBump => Some(Hint::BumpAndMark),
        restore::Error::DataDir { .. } => Some(Hint::OtherDataDir),
        restore::Error::Orphans { .. } => Some(Hint::OrphanLeases),
        _ => None,
    };

    let error: Error = error.into();
    match hint {
        Some(hint) => error.hint(hint),
        None => error,
    }
}

/// Returns the directories that the restore creates, as far as `target` names them, with their
/// symbolic links resolved.
fn resolve_output_dirs(target: &Target) -> Result<Vec<PathBuf>, Error> {
    match target {
        Target::One { data_dir, wal_dir, .. } => {
            let data_dir = directory(data_dir)?;
            let member_dir = data_dir.join("member");
            let wal_dir = wal_dir.as_deref().map(directory).transpose()?;
            Ok([data_dir, member_dir].into_iter().chain(wal_dir).collect())
        }
        Target::All { root, wal_root } => {
            let roots = [Some(root.as_path()), wal_root.as_deref()];
            roots.into_iter().flatten().map(directory).collect()
        }
    }
}

/// Returns the message that nothing was written. A killed restore can leave finished WAL dirs, or
/// the data dirs of some members, so the message names the existing dirs if temporary files suggest
/// that.
fn nothing_written_message(output_dirs: &[PathBuf]) -> String {
    let has_leftovers = output_dirs.iter().any(|output_dir| {
        let leftovers_beside_dir = remains(output_dir);
        !leftovers_beside_dir.is_empty() || contains_temporary_file(output_dir)
    });
    let existing_dirs: Vec<String> = output_dirs
        .iter()
        .filter(|output_dir| output_dir.exists())
        .map(|output_dir| output_dir.display().to_string())
        .collect();
    if !has_leftovers || existing_dirs.is_empty() {
        return "nothing was written".to_owned();
    }

    format!(
        "nothing was written, but a killed restore may have left {} behind (check the contents before you remove anything)",
        existing_dirs.join(" and ")
    )
}

/// Whether the name of an entry in `directory` ends in `.tmp-` and a number.
fn contains_temporary_file(directory: &Path) -> bool {
    let Ok(entries) = fs::read_dir(directory) else { return false };

    let has_temporary_suffix = |path: &str| {
        path.rsplit_once(".tmp-").is_some_and(|(_, number)| number.parse::<u64>().is_ok())
    };
    entries.flatten().any(|entry| has_temporary_suffix(&entry.path().to_string_lossy()))
}
