//! Errors of sources.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use super::note_shortage;
use crate::base::os::SystemFault;

/// Explains why a source could not be read, or why its bytes cannot be trusted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file cannot be opened, or its metadata cannot be read.
    #[error("cannot open {}", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// The error of the system call.
        source: io::Error,
    },
    /// Reading the file failed.
    #[error("cannot read {} at offset {offset:#x}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Offset of the first byte that was not read, from the start of the file.
        offset: u64,
        /// The error of the system call.
        source: io::Error,
    },
    /// The path is not a regular file or block device.
    #[error("{} is a {kind}, expected a regular file or a block device", path.display())]
    NotAFile {
        /// The path.
        path: PathBuf,
        /// What it is instead.
        kind: Kind,
    },
    /// The file does not fit into memory or the address space.
    #[error("{} is too large to load into memory ({len_bytes} bytes): memory-map the file or raise the limit", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// Its length.
        len_bytes: u64,
        /// The memory of this machine, what its cgroup leaves, or the size of its address space.
        limit_bytes: u64,
    },
    /// The kernel refused to map the file; [`Source::read`](super::Source::read) may still work.
    #[error("cannot map {} ({len_bytes} bytes) into memory", path.display())]
    Map {
        /// The file.
        path: PathBuf,
        /// Its length.
        len_bytes: u64,
        /// The error of the system call.
        source: io::Error,
    },
    /// The signal handler cannot watch more maps. [`Source::read`](super::Source::read) has no such
    /// limit.
    #[error("cannot map {}: {limit} files are already mapped; read the file instead", path.display())]
    TooManyMaps {
        /// The file.
        path: PathBuf,
        /// How many files can be mapped at the same time.
        limit: usize,
    },
    /// The file is shorter than the part of it that should be kept.
    #[error("{len_bytes} bytes, expected at least {wanted_bytes}")]
    Beyond {
        /// Length of the file in bytes.
        len_bytes: u64,
        /// Length of the part to keep, in bytes.
        wanted_bytes: u64,
    },
    /// There is not enough memory.
    #[error("no memory for {len_bytes} bytes")]
    NoMemory {
        /// The number of bytes that were requested.
        len_bytes: u64,
    },
    /// The kernel refused the handler of [`FaultGuard::install`](super::FaultGuard::install).
    #[error("cannot install the SIGBUS handler that guards mapped files")]
    Guard {
        /// The error of the system call.
        source: io::Error,
    },
    /// A mapped page could not be read, because the disk failed or the file was truncated. Readers
    /// saw zeros instead.
    #[error("{} could not be read at offset {offset:#x}: the disk failed or the file was truncated", path.display())]
    Fault {
        /// The file.
        path: PathBuf,
        /// Start of the first page that could not be read, from the start of the file.
        offset: u64,
    },
    /// The file changed since it was opened.
    #[error("{} changed while it was read: {change}", path.display())]
    Changed {
        /// The file.
        path: PathBuf,
        /// What changed.
        change: Change,
    },
}

impl Error {
    /// Returns the problem of the machine that caused this error, if any.
    pub(crate) fn system_fault(&self) -> Option<SystemFault> {
        match self {
            Self::Fault { .. } => Some(SystemFault::DiskError),
            Self::Changed { .. } => Some(SystemFault::FileChanged),
            Self::TooLarge { .. } | Self::NoMemory { .. } => Some(SystemFault::OutOfMemory),
            Self::Map { .. } => match SystemFault::of_system_call(self) {
                // The file is open already, so its mode is not the cause.
                None | Some(SystemFault::PermissionDenied) => Some(SystemFault::CannotMap),
                other => other,
            },
            _ => SystemFault::of_system_call(self),
        }
    }

    /// Whether the file only has another name, owner or mode, so an open descriptor still reads
    /// the same bytes.
    pub(crate) fn leaves_contents_unchanged(&self) -> bool {
        use Change::{Removed, Replaced, Status};
        matches!(self, Self::Changed { change: Removed | Replaced | Status, .. })
    }

    /// Returns the file that the message names.
    pub(crate) fn path(&self) -> Option<&Path> {
        match self {
            Self::Open { path, .. }
            | Self::Read { path, .. }
            | Self::NotAFile { path, .. }
            | Self::TooLarge { path, .. }
            | Self::Map { path, .. }
            | Self::TooManyMaps { path, .. }
            | Self::Fault { path, .. }
            | Self::Changed { path, .. } => Some(path),
            Self::Beyond { .. } | Self::NoMemory { .. } | Self::Guard { .. } => None,
        }
    }

    /// Reports this error to the current job if it is a lack of memory.
    pub(super) fn note_if_shortage(self) -> Self {
        match &self {
            Self::Map { source, .. } if source.kind() != io::ErrorKind::OutOfMemory => {}
            Self::Map { path, len_bytes, .. } | Self::TooLarge { path, len_bytes, .. } => {
                note_shortage(&format!("cannot allocate {len_bytes} bytes for {}", path.display()));
            }
            Self::NoMemory { .. } => note_shortage(&self),
            _ => {}
        }
        self
    }
}

/// Names the type of a file that is neither a regular file nor a block device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// A directory.
    Directory,
    /// A named pipe.
    Fifo,
    /// A socket.
    Socket,
    /// A character device.
    CharDevice,
    /// Anything else.
    Other,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Directory => "directory",
            Kind::Fifo => "named pipe",
            Kind::Socket => "socket",
            Kind::CharDevice => "character device",
            Kind::Other => "special file",
        })
    }
}

/// Describes how a file differs from the one that was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Its length changed.
    Length {
        /// Length in bytes when it was opened.
        opened: u64,
        /// Length in bytes now, or the number of bytes that could be read.
        now: u64,
    },
    /// Another file has its path now. The bytes are those of the old file.
    Replaced,
    /// Its path no longer exists.
    Removed,
    /// It was written to: its modification time changed.
    Written,
    /// Its owner, mode, links or times were changed: only its change time differs.
    Status,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Length { opened, now } => {
                write!(f, "the size changed from {opened} to {now} bytes")
            }
            Change::Replaced => f.write_str("the file was replaced"),
            Change::Removed => f.write_str("the file was moved or deleted"),
            Change::Written => f.write_str("its modification time changed"),
            Change::Status => {
                f.write_str("the file's owner, mode, link count or timestamps changed")
            }
        }
    }
}
