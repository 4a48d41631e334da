//! Unnamed temporary files, which the system removes however the job ends.

use std::{fs::File, io, path::Path};

use crate::{
    base::{os, staging::parent},
    input::member::Opened,
    keyspace::mvcc::rules::MAX_IN_MEMORY_BYTES,
};

/// Creates an unnamed file on the filesystem of `output`. Returns `None` if that may be a mounted
/// bucket, which would upload the file and keep it.
///
/// # Errors
/// If the system cannot create the file.
pub fn unnamed(output: &Path) -> io::Result<Option<File>> {
    let directory = nearest_existing_ancestor(output);
    (!os::is_fuse(directory)).then(|| tempfile::tempfile_in(directory)).transpose()
}

/// Returns the nearest existing directory above `output`.
pub(crate) fn nearest_existing_ancestor(output: &Path) -> &Path {
    let existing =
        parent(output).ancestors().find(|above| above.is_dir()).unwrap_or(Path::new("."));
    if existing.as_os_str().is_empty() { Path::new(".") } else { existing }
}

/// Creates an unnamed file for data that does not fit into memory, on the filesystem of `output` or
/// in the system's temporary directory. Returns `None` if the system cannot create it; the job then
/// needs more memory.
pub fn scratch(output: Option<&Path>) -> Option<File> {
    output.map_or(Ok(None), unnamed).ok()?.or_else(|| tempfile::tempfile().ok())
}

/// Like [`scratch`], for a job that only reads. A small input needs none.
pub(crate) fn scratch_for(input: &Opened) -> Option<File> {
    (input.bytes().len() as u64 > MAX_IN_MEMORY_BYTES).then(|| scratch(None)).flatten()
}
