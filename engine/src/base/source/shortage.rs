//! Records that a file could not be read for lack of memory.

use crate::base::memory_watch::{MemoryWatch, Shortage};

/// Reports the failure to the job that runs on this thread.
pub(crate) fn note_shortage(description: &dyn ToString) {
    MemoryWatch::current().record_shortage(&Shortage::Described(description.to_string()));
}
