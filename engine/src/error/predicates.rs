//! Recognises the errors that callers often handle, whichever module has reported them.

use std::io;

use super::{Error, fault::causes};
use crate::{base::os::SystemFault, input::archive, keyspace::mvcc};

impl Error {
    /// Returns whether a file, a directory or an object does not exist. An absent key is not an
    /// error.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// assert!(etcdsnap_engine::Reader::open("missing.db").unwrap_err().is_not_found());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_not_found(&self) -> bool {
        let mut io_errors = causes(self).filter_map(|cause| cause.downcast_ref::<io::Error>());
        io_errors.any(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// Returns whether the requested revision has been compacted.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// assert!(kv.at(1).unwrap_err().is_compacted());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_compacted(&self) -> bool {
        #[cfg(feature = "serve")]
        if matches!(self.cause(), super::Cause::Api(crate::serve::Error::Compacted)) {
            return true;
        }
        matches!(self.key_space_error(), Some(mvcc::Error::Compacted { .. }))
    }

    /// Returns whether the requested revision is later than the last one of the input.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// assert!(kv.at(kv.revision() + 1).unwrap_err().is_future_revision());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_future_revision(&self) -> bool {
        #[cfg(feature = "serve")]
        if matches!(self.cause(), super::Cause::Api(crate::serve::Error::Future)) {
            return true;
        }
        matches!(self.key_space_error(), Some(mvcc::Error::Future { .. }))
    }

    /// Returns whether the job could not load, map or decompress a file for lack of memory. The
    /// file may be intact.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// use etcdsnap_engine::Reader;
    ///
    /// let backup = match Reader::open("backup.db") {
    ///     Err(error) if error.is_out_of_memory() => Reader::open_mapped("backup.db")?,
    ///     opened => opened?,
    /// };
    /// assert_eq!(backup.kv()?.revision(), 5);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_out_of_memory(&self) -> bool {
        SystemFault::of(self) == Some(SystemFault::OutOfMemory)
    }

    /// Returns whether the same attempt keeps failing until somebody changes a permission, a mount
    /// or a key. A full disk and a missing answer may pass by themselves.
    pub(crate) fn is_permanent(&self) -> bool {
        let is_denied = |error: &io::Error| error.kind() == io::ErrorKind::PermissionDenied;
        matches!(SystemFault::of(self), Some(SystemFault::PermissionDenied | SystemFault::ReadOnly))
            || causes(self).any(|cause| {
                cause.downcast_ref().is_some_and(is_denied)
                    || matches!(cause.downcast_ref(), Some(archive::Error::Key(_)))
            })
    }

    fn key_space_error(&self) -> Option<&mvcc::Error> {
        causes(self).find_map(|cause| cause.downcast_ref())
    }
}
