//! Creates and completes the files inside a staged directory.

use std::{
    fs::File,
    io::{self, Write as _},
    path::Path,
};

use super::IoError;
use crate::base::os::{self, FlattenedError, OpenOptionsExt as _, SystemFault};

/// Creates a file of a data dir, for reading and writing at any offset. Fails on a file system that
/// can only append.
pub(crate) fn create_file(path: &Path, mode: u32) -> Result<File, IoError> {
    let created = File::options().read(true).write(true).create_new(true).mode(mode).open(path);
    let mut file = created.map_err(IoError::at("create", path))?;
    if os::is_append_only(&file).map_err(IoError::at("write", path))? {
        // Write one byte, because such a mount would upload an empty file in the background, after
        // the directory was removed.
        let _ = file.write(&[0]);
        let message = "this file system can only append to files, so it cannot hold a data dir";
        let error = FlattenedError::new(message, Some(SystemFault::AppendOnly));
        return Err(IoError::at("write", path)(io::Error::other(error)));
    }
    Ok(file)
}

/// Syncs a written file, and closes it as [`close`] does.
pub(crate) fn sync_and_close(file: File, path: &Path) -> Result<(), IoError> {
    file.sync_all().map_err(IoError::at("sync", path))?;
    close(file, path)
}

/// Closes a written file that is already synced. Unlike `drop`, this reports a failure.
pub(crate) fn close(file: File, path: &Path) -> Result<(), IoError> {
    os::close(file).map_err(IoError::at("close", path))
}
