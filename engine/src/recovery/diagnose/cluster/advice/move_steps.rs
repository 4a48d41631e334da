//! The steps that move old data out of etcd's way. They delete nothing.

use std::path::{Path, PathBuf};

use super::step::{Step, step};
use crate::{base::shell, recovery::diagnose::cluster::comparison::facts::Facts};

/// People usually name copies of the data dirs, but these commands must run on the originals.
pub(super) const USE_ORIGINAL_DIR_HINT: &str = "Use the path of the real data dir, not a copy";

/// Returns the step that stops the member called `display_name` and renames its `data_dir` and any
/// separate WAL dir. The member can then rejoin without data, and nothing is deleted.
pub(super) fn move_data_dir_away_step(data_dir: &Facts, display_name: &str) -> Step {
    let dirs = [Some(&data_dir.path), data_dir.given_wal_dir.as_ref()];
    let moves: Vec<String> =
        dirs.into_iter().flatten().map(|dir| rename_command(dir, ".damaged")).collect();
    let why = format!(
        "move the old data dir away on that node. {USE_ORIGINAL_DIR_HINT}. If the data dir is a \
         mount point, move its `member` directory instead"
    );
    step(why, moves.join(" && ")).with_preparations([stop_before_move(display_name)])
}

/// Returns the instruction to stop the member `display_name` before its data dir is moved.
fn stop_before_move(display_name: &str) -> String {
    format!("stop {display_name} on its node. It must not restart automatically")
}

/// Returns the step that stops the member called `display_name` and renames its data dir. Only a
/// snapshot of that member is among the inputs, so the user must fill in the path.
pub(super) fn move_unknown_dir_away_step(display_name: &str) -> Step {
    let why = "move the old data dir away on that node, together with any separate WAL dir. \
        Replace DATA-DIR with the path of the data dir";
    step(why, rename_command(Path::new("DATA-DIR"), ".damaged"))
        .with_preparations([stop_before_move(display_name)])
}

/// Returns a command that renames `files`, so that etcd ignores them and nothing is lost.
pub(super) fn move_files_aside_command(files: &[PathBuf]) -> String {
    match files {
        [file] => rename_command(file, ".aside"),
        _ => {
            let files = shell::line(files.iter().map(shell::operand));
            format!("for file in {files}; do mv \"$file\" \"$file.aside\"; done")
        }
    }
}

/// Returns the `mv` command that appends `suffix` to the name of `path`, ignoring a trailing slash.
fn rename_command(path: &Path, suffix: &str) -> String {
    let without_trailing_slash = path.components().as_path();
    let mut new_path = without_trailing_slash.as_os_str().to_owned();
    new_path.push(suffix);
    shell::line(["mv".as_ref(), &*shell::operand(path), &shell::operand(&new_path)])
}
