//! Classifies the failures that the machine causes, so that a front end can give advice without
//! reading messages.

use std::{error::Error, io};

/// Describes a problem of the machine, and not of the content of a file. [`SystemFault::of`] finds
/// it among the causes of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SystemFault {
    /// The file system is full, or the user's disk quota is used up.
    NoSpace,
    /// The disk reported an I/O error, or a mapped page could not be read.
    DiskError,
    /// The file system is mounted read-only.
    ReadOnly,
    /// The owner or mode of a file or directory does not allow the access.
    PermissionDenied,
    /// The process cannot allocate more memory.
    OutOfMemory,
    /// Decrypted data does not fit into memory, and must not be written to a disk.
    PlaintextTooLarge,
    /// Another process changed a file while it was read.
    FileChanged,
    /// The file system refuses to map a file into memory. It may still allow reading it.
    CannotMap,
    /// The file system can only append to a file, but the output has to be written in another
    /// order.
    AppendOnly,
}

impl SystemFault {
    /// Finds a failed system call or a [`FlattenedError`] in `error` and its sources.
    pub(crate) fn of_system_call(error: &(dyn Error + 'static)) -> Option<Self> {
        if let Some(flattened) = error.downcast_ref::<FlattenedError>() {
            return flattened.fault;
        }
        #[cfg(target_os = "linux")]
        if let Some(errno) = error.downcast_ref::<rustix::io::Errno>() {
            return Self::of_io(&io::Error::from(*errno));
        }
        match error.downcast_ref::<io::Error>() {
            Some(error) => Self::of_io(error),
            None => Self::of_system_call(error.source()?),
        }
    }

    /// Classifies an I/O error by its kind or its error number. If it has no number, the error that
    /// it wraps decides.
    fn of_io(error: &io::Error) -> Option<Self> {
        // These numbers are the same on every Unix. `ErrorKind` has no name for the first, and
        // merges the second with EPERM.
        const EIO: i32 = 5;
        const EACCES: i32 = 13;
        match (error.kind(), error.raw_os_error()) {
            (io::ErrorKind::OutOfMemory, _) => Some(Self::OutOfMemory),
            // Without an error number, the kind may describe the answer of an object store.
            (_, None) => Self::of_system_call(error.get_ref()?),
            (io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded, _) => Some(Self::NoSpace),
            (io::ErrorKind::ReadOnlyFilesystem, _) => Some(Self::ReadOnly),
            (_, Some(EIO)) if cfg!(unix) => Some(Self::DiskError),
            (_, Some(EACCES)) if cfg!(unix) => Some(Self::PermissionDenied),
            _ => None,
        }
    }
}

/// Holds an error that was reduced to its message. Unlike a plain string, it keeps the
/// [`SystemFault`] that caused it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct FlattenedError {
    /// The message, including all causes.
    pub message: String,
    /// The problem of the machine that caused the error, if any.
    pub fault: Option<SystemFault>,
}

impl FlattenedError {
    /// Creates the error.
    pub fn new(message: impl Into<String>, fault: Option<SystemFault>) -> Self {
        Self { message: message.into(), fault }
    }
}
