//! How a front end describes errors and tasks in the answers of jobs that read several inputs.

use std::path::Path;

use crate::{error::Error, recovery::diagnose::cluster::Task};

/// Describes inputs that a job cannot read while it continues with the others, and what to do next.
pub trait Words {
    /// Describes the error and what to do next in one sentence, which the job puts into its answer.
    fn sentence(&self, error: &Error) -> String;

    /// Writes a task as a command line, which the job puts into the next steps.
    fn command(&self, task: &Task) -> String;

    /// Reports immediately that the input at `path` cannot be read.
    fn refused(&self, _path: &Path, _error: &Error) {}
}

/// Describes errors and tasks by their `Debug` output, for a program without commands of its own.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlainWords;

impl Words for PlainWords {
    fn sentence(&self, error: &Error) -> String {
        format!("{error:?}")
    }

    fn command(&self, task: &Task) -> String {
        format!("{task:?}")
    }
}
