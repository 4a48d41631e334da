//! Commands that repeat the diagnosis, with the same or with other paths.

use std::path::{Path, PathBuf};

use super::{context::AdviceContext, task::Task};
use crate::recovery::{
    diagnose::cluster::comparison::{facts::Facts, given::RecoverySettings},
    input_index::{InputIndex, PerInput},
};

/// Returns the `doctor` command line for the inputs at `indexes`, with the WAL directories passed
/// for them.
pub(super) fn doctor_command(context: &AdviceContext<'_>, indexes: &[InputIndex]) -> String {
    let inputs: Vec<&Facts> =
        indexes.iter().filter_map(|index| context.facts.for_input(*index)).collect();
    let paths = inputs.iter().map(|input| input.path.clone()).collect();
    let wal_dirs = inputs.iter().filter_map(|input| input.given_wal_dir.clone()).collect();
    context.command_line(&Task::Doctor { paths, wal_dirs })
}

pub(super) fn doctor_command_for_all(context: &AdviceContext<'_>) -> String {
    context.command_line(&Task::Doctor {
        paths: context.input_paths(),
        wal_dirs: context.given_wal_dirs(),
    })
}

/// Returns the `doctor` command line for all inputs and `additional_file`.
pub(super) fn doctor_command_with_file(
    context: &AdviceContext<'_>,
    additional_file: &Path,
) -> String {
    let mut paths = context.input_paths();
    paths.push(additional_file.to_path_buf());
    context.command_line(&Task::Doctor { paths, wal_dirs: context.given_wal_dirs() })
}

/// Returns a `doctor` task for the paths that the user passed. Where `replacement` returns a path
/// for an input, that path is used instead.
pub(super) fn doctor_task_with_replacements(
    context: &AdviceContext<'_>,
    user_options: &RecoverySettings,
    replacement: impl Fn(&Facts) -> Option<PathBuf>,
) -> Task {
    let mut paths = Vec::new();
    for argument in user_options.paths_as_given(context.facts) {
        let input = context.facts.iter().find(|input| input.path == argument.path);
        paths.push(input.and_then(&replacement).unwrap_or(argument.path));
    }
    Task::Doctor { paths, wal_dirs: context.given_wal_dirs() }
}
