//! Applies the rules for replacing a file to the file that is really replaced.
//!
//! Another run may take the name of an output while that is written. The rules are therefore
//! checked again right before the rename, while the directory is locked.

use std::path::Path;

use super::{OutputKind, require_replaceable};
use crate::{
    base::{
        os::SystemFault,
        progress::{Progress, Step},
        staging::{FileStamp, Stage, lock_directory, parent},
    },
    error::Error,
};

/// How often files are examined if other runs keep replacing them.
const MAX_EXAMINATIONS: usize = 20;

/// The result of examining some files, and the versions of the files to which it applies.
pub(super) struct Examined<T, const N: usize> {
    pub stamps: [Option<FileStamp>; N],
    pub verdict: T,
}

/// Calls `look`, which reads `files`, and calls it again if one of them has changed meanwhile.
pub(super) fn examine<T, const N: usize>(
    files: [&Path; N],
    mut look: impl FnMut() -> Result<T, Error>,
) -> Result<Examined<T, N>, Error> {
    let is_disturbed = |error: &Error| {
        error.is_due_to_changed_files() || SystemFault::of(error) == Some(SystemFault::FileChanged)
    };
    let mut attempts = 1;
    loop {
        let stamps = files.map(FileStamp::of);
        let verdict = look();
        let is_outdated =
            stamps != files.map(FileStamp::of) || verdict.as_ref().is_err_and(is_disturbed);
        if !is_outdated || attempts == MAX_EXAMINATIONS {
            return verdict.map(|verdict| Examined { stamps, verdict });
        }
        attempts += 1;
    }
}

/// Gives the file in `stage` its name, if an output of this `kind` may replace the file that has
/// that name now. A backup is published by its `Replacement` instead.
///
/// # Errors
/// As [`require_replaceable`], and if the file cannot be stored.
pub fn publish(stage: Stage, kind: OutputKind, progress: &dyn Progress) -> Result<(), Error> {
    let stage = stage.finish()?;
    let file = stage.target();
    progress.step(Step::Rename, file);
    let _lock = match kind {
        // A bundle is written under the lock that was taken for its backup.
        OutputKind::CertificateBundle => None,
        _ => lock_directory(parent(file), progress)?,
    };
    let [stamp] = examine([file], || require_replaceable(file, kind))?.stamps;
    Ok(stage.commit_over(stamp)?)
}
