//! Errors of archives.

use std::{io, iter::successors, path::PathBuf};

use crate::{
    base::finding::{comma_list_up_to, counted},
    base::os::{FlattenedError, SystemFault},
    base::progress::Interrupted,
    base::source,
};

/// Maximum number of backups that an error names.
const MAX_LISTED: usize = 100;

/// Why an archive cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    /// The file cannot be opened, or it changed.
    #[error(transparent)]
    Source(#[from] source::Error),
    /// Reading or writing failed.
    #[error(transparent)]
    Io(io::Error),
    /// An object store failed. This says nothing about the archive.
    #[error(transparent)]
    Store(io::Error),
    /// The temporary file cannot be written.
    #[error("cannot write a temporary copy of the snapshot to {} (set TMPDIR to choose another directory)", directory.display())]
    Spool {
        /// The temporary directory.
        directory: PathBuf,
        /// The error of the system call.
        source: io::Error,
    },
    /// The snapshot cannot be written to the file system of the output.
    #[error("cannot unpack the snapshot to {}", directory.display())]
    Unpack {
        /// A directory on that file system.
        directory: PathBuf,
        /// The error of the system call.
        source: io::Error,
    },
    /// A compressed file is truncated or damaged, so what is needed from it cannot be read.
    #[error("the compressed file is truncated or damaged: {0}")]
    Undecodable(String),
    /// A small file holds so much that reading it could fill the disk or the memory.
    #[error(
        "the file is {stored_bytes} bytes long but expands to more than {most_bytes} bytes, so it may be a decompression bomb"
    )]
    Bomb {
        /// The length of the compressed file.
        stored_bytes: u64,
        /// How much a file of this length may hold.
        most_bytes: u64,
    },
    /// A compressed file goes on long after the end of its database.
    #[error(
        "the meta pages describe a db of {db_bytes} bytes, but the file expands to more than {plain_bytes} bytes and may be a decompression bomb"
    )]
    Endless {
        /// The size of the database.
        db_bytes: u64,
        /// How much was unpacked.
        plain_bytes: u64,
    },
    /// A JSON text is too long to be loaded.
    #[error("the JSON text is longer than the limit of {most_bytes} bytes for a dump")]
    LongJson {
        /// The limit.
        most_bytes: u64,
    },
    /// A stream was not read to its end, because it is longer than its content allows.
    #[error(
        "stopped reading a stream that may be endless at the limit of {most_bytes} bytes: {reason}"
    )]
    LongStream {
        /// The limit.
        most_bytes: u64,
        /// Why the limit applies.
        reason: &'static str,
    },
    /// The header of an encrypted file is too large to be read.
    #[error("the age header is over the limit of 1,024 recipients or 2 MiB")]
    LongHeader,
    /// A stream was not read to its end, because its beginning has no supported format. The text
    /// says what that beginning is.
    #[error(
        "the stream does not begin like a supported input, so only the first MiB of its content was read. That part is {0}. To examine all of it, save it to a file and pass that file"
    )]
    UnknownStream(String),
    /// An archive has more than this many backups, or files of one member.
    #[error(
        "the tar or zip file contains more than {0} databases or member files: use tar or unzip to extract the backup you need"
    )]
    TooMany(usize),
    /// The file can be unpacked, but holds something else. The text says what.
    #[error("there is no etcd database in this file; {0}")]
    NoBackup(String),
    /// An archive has several backups, and the caller chose none.
    #[error("the tar or zip file contains {}: {}", counted(names.len() as u64, "backup", "backups"), comma_list_up_to(names, MAX_LISTED))]
    SeveralEntries {
        /// Their names.
        names: Vec<String>,
    },
    /// An archive does not have the backup that the caller chose.
    #[error(
        "the tar or zip file contains no backup named {wanted:?}, only {}",
        comma_list_up_to(names, MAX_LISTED)
    )]
    NoSuchEntry {
        /// The caller's choice.
        wanted: String,
        /// The names of the backups.
        names: Vec<String>,
    },
    /// An entry of a zip archive has a password or a rare compression.
    #[error("cannot read entry {name} ({why}): extract it with `unzip` or `7z x`")]
    Closed {
        /// The name of the entry.
        name: String,
        /// What the decoder says.
        why: String,
    },
    /// The path is a URL, and the caller has no object stores.
    #[error("this build does not support object stores")]
    NoStores,
    /// The file has a format that this build cannot read. It may be intact.
    #[error(
        "this build does not support {format}: enable the feature `{feature}` of etcdsnap-engine"
    )]
    MissingFeature {
        /// The name of the format.
        format: &'static str,
        /// The Cargo feature that adds it.
        feature: &'static str,
    },
    /// The file is encrypted, and the caller has no identity.
    #[error("the file is age-encrypted, but no identity was specified")]
    NoIdentity,
    /// The file was encrypted for other recipients.
    #[error("wrong identity: the file is age-encrypted for another recipient")]
    WrongIdentity,
    /// The file was encrypted with another passphrase.
    #[error("wrong passphrase: the file is age-encrypted with a different passphrase")]
    WrongPassphrase,
    /// An identity or recipient is not valid. The text never contains a secret.
    #[error("{0}")]
    Key(String),
    /// The header of an encrypted file does not match its authentication code.
    #[error(
        "the age header failed authentication: the file was tampered with or damaged after it was encrypted"
    )]
    Header,
    /// A block of an encrypted file does not match its authentication code.
    #[error(
        "the encrypted block containing plaintext offset {offset} failed authentication: the file was tampered with or damaged after it was encrypted"
    )]
    Tampered {
        /// An offset in the decrypted content.
        offset: u64,
    },
    /// An encrypted file does not end with a valid last block. age cannot tell the two causes
    /// apart.
    #[error("the encrypted file is truncated, or its last block was modified")]
    Truncated,
    /// The caller does not let the content of an encrypted backup go to a temporary file on a disk.
    #[error("the decrypted backup cannot be kept in memory and would be written to {} unencrypted", directory.display())]
    Plaintext {
        /// The temporary directory.
        directory: PathBuf,
    },
    /// A buffer or a decoder cannot get its memory. The text says which. The archive may be intact.
    #[error("out of memory: {0}")]
    OutOfMemory(String),
    /// A [`SystemFault`] prevents reading a file of identities or recipients.
    #[error("{}: {error}", path.display())]
    KeyFile {
        /// The file.
        path: PathBuf,
        /// The error of the system call.
        error: io::Error,
    },
}

impl Error {
    /// Returns the problem of the machine behind `error`, which is of this type or comes from a
    /// system call.
    pub(crate) fn fault_of(error: &(dyn std::error::Error + 'static)) -> Option<SystemFault> {
        match error.downcast_ref::<Self>() {
            Some(Self::Source(error)) => error.system_fault(),
            Some(Self::OutOfMemory(_)) => Some(SystemFault::OutOfMemory),
            Some(Self::Plaintext { .. }) => Some(SystemFault::PlaintextTooLarge),
            Some(Self::Io(error) | Self::Store(error) | Self::KeyFile { error, .. }) => {
                SystemFault::of_system_call(error)
            }
            _ => SystemFault::of_system_call(error),
        }
    }

    /// Returns an error with the same message and system fault. It stands in for `clone`, because
    /// an I/O error cannot be cloned.
    pub(super) fn duplicate(&self) -> Self {
        match self {
            Self::Interrupted(interrupted) => Self::Interrupted(*interrupted),
            &Self::LongJson { most_bytes } => Self::LongJson { most_bytes },
            &Self::LongStream { most_bytes, reason } => Self::LongStream { most_bytes, reason },
            &Self::Endless { db_bytes, plain_bytes } => Self::Endless { db_bytes, plain_bytes },
            &Self::MissingFeature { format, feature } => Self::MissingFeature { format, feature },
            Self::UnknownStream(format) => Self::UnknownStream(format.clone()),
            Self::NoIdentity => Self::NoIdentity,
            _ => {
                let first: &(dyn std::error::Error + 'static) = self;
                let causes = successors(Some(first), |&error| error.source());
                let message = Vec::from_iter(causes.map(ToString::to_string)).join(": ");
                Self::Io(io::Error::other(FlattenedError::new(message, Self::fault_of(first))))
            }
        }
    }

    /// Whether the file is encrypted for a key that the caller does not have.
    pub(crate) fn lacks_key(&self) -> bool {
        matches!(self, Self::NoIdentity | Self::WrongIdentity | Self::WrongPassphrase)
    }

    /// Whether the content of a stream is over a limit, so that its rest is not read.
    pub(super) fn is_over_limit(&self) -> bool {
        matches!(
            self,
            Self::Endless { .. }
                | Self::LongJson { .. }
                | Self::LongStream { .. }
                | Self::LongHeader
                | Self::UnknownStream(_)
        )
    }

    /// Whether a file cannot be decoded although it may be intact.
    pub(super) fn prevents_decoding(&self) -> bool {
        self.lacks_key()
            || matches!(self, Self::Key(_) | Self::MissingFeature { .. } | Self::OutOfMemory(_))
    }

    /// Creates an [`Error::OutOfMemory`], and reports the shortage to the current job.
    pub(super) fn out_of_memory(why: String) -> Self {
        source::note_shortage(&why);
        Self::OutOfMemory(why)
    }

    /// Wraps the error of an object store, unless the caller interrupted it.
    pub(super) fn from_store(error: io::Error) -> Self {
        error.downcast().map_or_else(Self::Store, Self::Interrupted)
    }

    /// Whether an object store has the object, but refuses to return its bytes, as it does for an
    /// archived object.
    pub(crate) fn is_withheld(&self) -> bool {
        matches!(self, Self::Store(error) if error.kind() == io::ErrorKind::PermissionDenied)
    }

    /// Whether the caller may not open or list a path.
    pub(crate) fn is_denied(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::PermissionDenied)
    }

    /// Whether an object store has no object of that name.
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::NotFound)
    }

    /// Whether a file or an object was removed before or while it was read.
    pub(crate) fn is_gone(&self) -> bool {
        match self {
            Self::Io(error)
            | Self::Store(error)
            | Self::Source(source::Error::Open { source: error, .. }) => {
                error.kind() == io::ErrorKind::NotFound
            }
            _ => false,
        }
    }

    /// Whether a file could not be opened although its path is right, as on a failing disk.
    pub(super) fn is_open_fault(&self) -> bool {
        use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
        let Self::Source(source::Error::Open { source, .. }) = self else { return false };
        !matches!(source.kind(), NotFound | NotADirectory | PermissionDenied)
    }

    /// Returns whether the archive is damaged.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Undecodable(_) | Self::Header | Self::Tampered { .. } | Self::Truncated
        )
    }
}

/// Decoders only pass on I/O errors, so our errors travel inside them.
impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::OutOfMemory {
            // The text of a bare error would only repeat its kind.
            let is_bare = error.get_ref().is_none() && error.raw_os_error().is_none();
            let why = if is_bare { "a buffer cannot grow".to_owned() } else { error.to_string() };
            return Self::out_of_memory(why);
        }
        let interrupted =
            |error: io::Error| error.downcast().map_or_else(Self::Io, Self::Interrupted);
        error.downcast().unwrap_or_else(interrupted)
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}
