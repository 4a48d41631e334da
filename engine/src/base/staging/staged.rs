//! Finished files that do not have their final name yet.

use std::path::PathBuf;

use super::{Stage, TargetError};
use crate::base::progress::{Progress, Step};

/// Holds a finished file under a temporary name, already synced and, if requested, read back. `T`
/// describes the file.
///
/// First check that the source did not change while it was read
/// ([`Source::check`](crate::source::Source::check)), then call `Staged::publish`. If this value is
/// dropped before that, the file is removed.
#[derive(Debug)]
#[must_use = "call `publish` to give the file its final name"]
pub struct Staged<T> {
    stage: Stage,
    target: PathBuf,
    about: T,
}

impl<T> Staged<T> {
    /// Wraps the finished file in `stage`, which will be renamed to `target`.
    pub(crate) fn new(stage: Stage, target: PathBuf, about: T) -> Self {
        Self { stage, target, about }
    }

    pub(crate) fn map<U>(self, change: impl FnOnce(T) -> U) -> Staged<U> {
        Staged { stage: self.stage, target: self.target, about: change(self.about) }
    }

    /// Returns the description and the file, for a job that applies the rules for replacing a file.
    pub(crate) fn into_parts(self) -> (T, Stage) {
        (self.about, self.stage)
    }

    /// Returns the description of the file.
    pub fn about(&self) -> &T {
        &self.about
    }

    /// Renames the file to its final name, and syncs the directory.
    ///
    /// # Errors
    /// Those of [`Stage::commit`].
    pub fn publish(self, progress: &dyn Progress) -> Result<T, TargetError> {
        progress.step(Step::Rename, &self.target);
        self.stage.commit()?;
        Ok(self.about)
    }
}
