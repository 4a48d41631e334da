//! Diagnoses the files of one or more members and recommends the next command.

use std::path::{Path, PathBuf};

use super::{Words, examine::Examiner};
use crate::{
    archive,
    error::{Cause, Error},
    finding::counted,
    member::Options,
    progress::Progress,
    shell,
};

pub use crate::diagnose::{
    Way,
    cluster::{Answer, DifferenceAnswer, LackingAnswer, MemberAnswer, QuorumAnswer, Step, Task},
};

/// Diagnoses one member, or several members of one cluster together. If some of them cannot be read, diagnoses the
/// others. `wal_dirs` is empty, or contains the directory of the log for each data dir in `paths`.
///
/// # Errors
/// If the number of `wal_dirs` is wrong, if no path can be read, for example because a server keeps changing the files,
/// or if a page turns out to be damaged after the check found it sound.
pub fn doctor(
    paths: &[PathBuf],
    wal_dirs: &[PathBuf],
    reading: &Options,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Answer, Error> {
    let outside = paths.iter().find_map(|path| outside(path));
    let absolute = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone());
    let (paths, wal_dirs) = match outside {
        Some(_) => (paths.iter().map(absolute).collect(), wal_dirs.iter().map(absolute).collect()),
        None => (paths.to_vec(), wal_dirs.to_vec()),
    };
    let readings = readings(&paths, &wal_dirs, reading)?;
    let mut examiner = Examiner::new(&paths, &readings, progress, words);
    loop {
        let examined = examiner.examine()?;
        let answer = examiner.answer(&examined);
        let opened = examined.iter().map(|one| one.opened.as_ref()).enumerate();
        if !examiner.held_still(opened.filter_map(|(place, opened)| Some((place, opened?)))) {
            continue;
        }
        let mut answer = answer?;
        if let Some(outside) = outside.filter(|_| !answer.next.is_empty()) {
            let why =
                "leave the data dir: the next commands write to the current directory".to_owned();
            let command = shell::line(["cd".as_ref(), &*shell::operand(&outside)]);
            answer.next.insert(0, Step { only_if: None, why, command });
        }
        return Ok(answer);
    }
}

/// The directory that contains the data dir `path`, if the current directory is inside that data dir.
fn outside(path: &Path) -> Option<PathBuf> {
    let (path, current) = (path.canonicalize().ok()?, std::env::current_dir().ok()?);
    current.canonicalize().ok()?.starts_with(&path).then(|| path.parent().map(Path::to_path_buf))?
}

/// Returns how to read each of `paths`. The data dirs among them use `wal_dirs` in order.
fn readings(
    paths: &[PathBuf],
    wal_dirs: &[PathBuf],
    reading: &Options,
) -> Result<Vec<Options>, Error> {
    // With several inputs, the logs belong to the members.
    let has_log = |path: &PathBuf| paths.len() == 1 || !archive::is_file(path);
    let dirs = paths.iter().filter(|path| has_log(path)).count();
    if !wal_dirs.is_empty() && wal_dirs.len() != dirs {
        let message = format!(
            "{} given for {}: give one for each data dir, in the same order",
            counted(wal_dirs.len() as u64, "WAL directory was", "WAL directories were"),
            counted(dirs as u64, "data dir", "data dirs"),
        );
        return Err(Cause::Option(message.into()).into());
    }
    let mut wal_dirs = wal_dirs.iter();
    let mut one = |path: &PathBuf| {
        let own = if has_log(path) { wal_dirs.next().cloned() } else { None };
        let wal_dir = own.or_else(|| reading.wal_dir.clone());
        Options { wal_dir, ..reading.clone() }
    };
    Ok(paths.iter().map(&mut one).collect())
}
