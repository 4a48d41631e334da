//! Errors of reading the key space.

use crate::{
    base::os::FlattenedError,
    base::{finding::Place, progress::Interrupted},
    formats::bolt,
    keyspace::schema::{self, RecordError},
};

/// Why the key space could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    /// The page tree is damaged.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// A record is damaged.
    #[error("{place}: {error}")]
    Record {
        /// The place of the record.
        place: Place,
        /// What is wrong with it.
        error: RecordError,
    },
    /// A compressed snapshot was sound when it was opened, but a value cannot be read from it now.
    #[error("a value cannot be read from the compressed snapshot: {reason}")]
    Value {
        /// The error of the file.
        reason: String,
    },
    /// The history of the revision was compacted.
    #[error(
        "required revision has been compacted: revision {revision} is outside the available range {} to {current_revision}",
        (*compact_revision).max(1)
    )]
    Compacted {
        /// The requested revision.
        revision: i64,
        /// The oldest available revision.
        compact_revision: i64,
        /// The newest available revision.
        current_revision: i64,
    },
    /// The revision does not exist yet.
    #[error(
        "required revision is a future revision: revision {revision} is outside the available range {} to {current_revision}",
        (*compact_revision).max(1)
    )]
    Future {
        /// The requested revision.
        revision: i64,
        /// The oldest available revision, or −1 if the history was never compacted.
        compact_revision: i64,
        /// The newest available revision.
        current_revision: i64,
    },
    /// Two reads of the same record gave different keys.
    #[error(
        "the keys changed while they were being read: stop the process that is writing to the file"
    )]
    Changing,
    /// Like [`Error::Value`], if a problem of the machine is the cause.
    #[error("a value cannot be read from the compressed snapshot: {0}")]
    ValueUnreadable(FlattenedError),
}

impl Error {
    /// Whether the input is damaged.
    pub fn is_damage(&self) -> bool {
        match self {
            Error::Bolt(error) => error.is_damage(),
            Error::Record { .. } => true,
            Error::Compacted { .. }
            | Error::Changing
            | Error::Future { .. }
            | Error::Interrupted(_)
            | Error::Value { .. }
            | Error::ValueUnreadable(_) => false,
        }
    }
}

bolt::from_read_error!(Error);

impl From<schema::Error> for Error {
    fn from(error: schema::Error) -> Self {
        match error {
            schema::Error::Bolt(error) => Error::Bolt(error),
            schema::Error::Record { place, error } => Error::Record { place, error },
        }
    }
}
