//! Keeps a lack of memory from being reported as damage, or as a missing file.
//!
//! Many jobs go on without a file that they cannot read. That is right for a broken file, but not
//! for one that only did not fit into memory.

use crate::{
    base::{
        memory_watch::{MemoryWatch, Shortage},
        os::SystemFault,
    },
    error::{Error, ErrorKind},
    input::archive,
};

/// Runs `work`, and discards its result if it could not read a file for lack of memory.
///
/// The jobs do this themselves. Use it around your own calls of functions that return no error for
/// an unreadable file, such as those that list the old data dirs of a node.
///
/// ```
/// use etcdsnap_engine::{Reader, jobs::require_enough_memory};
///
/// // `ok` hides a missing file, but it cannot hide a lack of memory.
/// let backup = require_enough_memory(|| Ok(Reader::open("missing.db").ok()))?;
/// assert!(backup.is_none());
/// # Ok::<(), etcdsnap_engine::Error>(())
/// ```
///
/// # Errors
/// One for which [`Error::is_out_of_memory`] is true, or else that of `work`.
pub fn require_enough_memory<T>(work: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    with_memory_watch(|| {
        let result = work()?;
        fail_if_memory_ran_out()?;
        Ok(result)
    })
}

/// Runs `work`, and replaces its error if memory ran out meanwhile. Unlike
/// [`require_enough_memory`], this keeps a success, because `work` may have written an output.
pub(crate) fn with_memory_watch<T>(work: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    MemoryWatch::for_new_job().during(|| work().map_err(prefer_out_of_memory_error))
}

/// Fails if the current job has been unable to read a file for lack of memory.
pub(crate) fn fail_if_memory_ran_out() -> Result<(), Error> {
    match MemoryWatch::current().shortage().cloned() {
        Some(Shortage::Described(what)) => Err(archive::Error::OutOfMemory(what).into()),
        Some(Shortage::Plaintext(directory)) => Err(archive::Error::Plaintext { directory }.into()),
        None => Ok(()),
    }
}

/// Replaces `error` with the recorded lack of memory, unless it is an interruption or a fault of
/// the system.
fn prefer_out_of_memory_error(error: Error) -> Error {
    let has_own_cause = error.kind() == ErrorKind::Interrupted || SystemFault::of(&error).is_some();
    if has_own_cause { error } else { fail_if_memory_ran_out().err().unwrap_or(error) }
}
