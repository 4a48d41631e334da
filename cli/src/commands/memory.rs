//! Keeps a lack of memory from being reported as damage.
//!
//! Many jobs go on without a file that they cannot read, and then find that data is missing. That is right for a broken
//! file, but not for one that only did not fit into memory.

use anyhow::{Error, Result};
use etcdsnap_engine::{ErrorKind, FlattenedError, SystemFault, source::memory_shortage};

use super::Context;
use crate::{
    args::Command,
    exit::{self, Answer, Exit},
};

/// What a command does after a file could not be read for lack of memory.
#[derive(Clone, Copy)]
pub(super) struct Policy {
    /// Whether it stops at once, because it would otherwise choose or judge the data without that file.
    pub stops: bool,
    /// Whether it changes a node or a cluster, so that its answer must say what it has done.
    has_effects: bool,
}

impl Policy {
    pub(super) fn of(command: &Command) -> Self {
        use Command::{Defrag, Doctor, PutBack, Recover, Report, Salvage};
        let changes_node = command.is_on_node() && !matches!(command, Doctor(_));
        Self {
            stops: matches!(command, Doctor(_) | Recover(_) | Report(_) | Salvage(_)),
            has_effects: changes_node || matches!(command, Defrag(_) | PutBack(_)),
        }
    }

    /// Returns the `answer` of the command, unless the lack of memory may have made it wrong.
    pub(super) fn judge(self, context: &Context, answer: Answer) -> Result<Answer> {
        let Some(shortage) = memory_shortage() else { return Ok(answer) };
        if !self.has_effects && (self.stops || answer.exit == Exit::Damage) {
            return Err(error(shortage));
        }
        // With exit code 2, the command has already said what it could not read.
        if answer.exit != Exit::CouldNot {
            context.warn(&format!(
                "warning: a file was not read because there is not enough memory: {shortage}"
            ));
        }
        Ok(answer)
    }

    /// Replaces a `failure` that may only follow from the lack of memory, such as a folder that seems to have no good backup.
    pub(super) fn cause(self, failure: Error) -> Error {
        let Some(shortage) = memory_shortage() else { return failure };
        // A failed system call has its own advice, and a failed step on a node says how to go on.
        let is_independent = exit::is_system_failure(&failure)
            || (self.has_effects && matches!(exit::kind(&failure), None | Some(ErrorKind::Cannot)));
        if is_independent { failure } else { error(shortage) }
    }
}

fn error(shortage: &str) -> Error {
    FlattenedError::new(format!("out of memory: {shortage}"), Some(SystemFault::OutOfMemory)).into()
}
