//! Remembers that an input could not be read for lack of memory. The limit applies to the whole process, and so does this record.

use std::sync::OnceLock;

static FIRST: OnceLock<String> = OnceLock::new();

/// Describes the first file that this process could not map, read or unpack for lack of memory, if there was one.
///
/// Many jobs go on without a file that they cannot read, and then find that data is missing. So ask here before you
/// call an input damaged, or stop such a job through [`Progress`](crate::progress::Progress).
pub fn memory_shortage() -> Option<&'static str> {
    FIRST.get().map(String::as_str)
}

/// Records a failure for [`memory_shortage`].
pub(crate) fn note_shortage(description: &dyn ToString) {
    FIRST.get_or_init(|| description.to_string());
}
