//! Records that a file could not be read for lack of memory.

use std::sync::OnceLock;

use crate::base::memory_watch::{MemoryWatch, Shortage};

static FIRST_IN_PROCESS: OnceLock<String> = OnceLock::new();

/// Describes the first file that this process could not map, read or unpack for lack of memory, if
/// there was one. The value is never cleared.
#[deprecated(note = "each job reports its own shortage: use `Error::is_out_of_memory`")]
pub fn memory_shortage() -> Option<&'static str> {
    FIRST_IN_PROCESS.get().map(String::as_str)
}

/// Reports the failure to the job that runs on this thread.
pub(crate) fn note_shortage(description: &dyn ToString) {
    let description = description.to_string();
    MemoryWatch::current().record_shortage(&Shortage::Described(description.clone()));
    FIRST_IN_PROCESS.get_or_init(|| description);
}
