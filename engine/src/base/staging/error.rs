//! Errors of writing files.

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::base::progress::Interrupted;

/// Holds an I/O error together with the action and the path that caused it.
#[derive(Debug, thiserror::Error)]
#[error("{}: {action}", path.display())]
pub struct IoError {
    /// The action that failed.
    pub action: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The error of the system call.
    pub source: io::Error,
}

impl IoError {
    /// Converts an I/O error of `action` on `path`, for use with `map_err`.
    pub fn at<'p>(action: &'static str, path: &'p Path) -> impl FnOnce(io::Error) -> IoError + 'p {
        move |source| IoError { action, path: path.to_path_buf(), source }
    }
}

/// Explains why nothing can be written to a path.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TargetError {
    /// The path refers to something that is never written to.
    #[error("{} {reason}", path.display())]
    Refused {
        /// The path as the caller gave it.
        path: PathBuf,
        /// What it refers to.
        reason: Refusal,
    },
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// The caller interrupted the wait for a reader of the FIFO.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
}

/// Describes what a path refers to, if it must not be written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// A directory, or a path that can only name a directory.
    #[error("is a directory; pass the name of a file to write")]
    Directory,
    /// A block device.
    #[error("is a block device, which etcdsnap never writes to; pass the name of a file to write")]
    BlockDevice,
    /// A socket.
    #[error("is a socket, which etcdsnap cannot write to; pass the name of a file to write")]
    Socket,
    /// A mount point, which a rename cannot replace.
    #[error("is a mount point, which cannot be replaced; pass the name of a file to write")]
    MountPoint,
    /// Standard output, a FIFO or a device, although the output must be read back.
    #[error(
        "is not a regular file, so the output cannot be read back; pass the name of a file to write"
    )]
    Stream,
    /// A link that the kernel's `protected_symlinks` does not let this user follow.
    #[error(
        "is another user's symbolic link in a sticky, world-writable directory; the kernel's protected_symlinks setting forbids following such links"
    )]
    ForeignLink,
    /// The path leads through a link whose owner could not write to the destination.
    #[error(
        "leads through another user's symbolic link to a place where that user may not write; if you trust the link, pass the path that it points to"
    )]
    LinkBeyondOwner,
    /// A FIFO that the kernel's `protected_fifos` does not let this user open.
    #[error(
        "is another user's FIFO in a sticky, world-writable directory; the kernel's protected_fifos setting forbids opening such FIFOs"
    )]
    ForeignFifo,
    /// A file that only its owner may replace.
    #[error("is another user's file in a sticky directory; only its owner may replace it")]
    ForeignFile,
    /// More symbolic links than the kernel follows, or a cycle of them.
    #[error("is a symbolic link that leads to itself or exceeds the limit of 40 nested links")]
    TooManyLinks,
    /// A file descriptor in `/proc` that is not open.
    #[error("refers to a file descriptor that is not open")]
    NotOpen,
    /// The name is too long to append the suffix of the temporary file.
    #[error("has a name that is too long to add a temporary file suffix")]
    LongName,
    /// The file was replaced by something else during the work.
    #[error("was replaced by something else while etcdsnap was running; nothing was overwritten")]
    Changed,
}
