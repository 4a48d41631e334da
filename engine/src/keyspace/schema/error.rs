//! Errors of reading etcd's records.

use super::revision::KeyError;
use crate::{base::finding::Place, formats::bolt};

/// Why a record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// There is a bucket in place of a plain value.
    #[error("found a bucket where a record is expected")]
    Bucket,
    /// A key in bucket `key` is not a revision.
    #[error("cannot parse revision key: {0}")]
    RevisionKey(#[from] KeyError),
    /// The value is not a valid protobuf message of the expected type.
    #[error("not a {message} message: {reason}")]
    Message {
        /// Name of the message type in etcd.
        message: &'static str,
        /// The error of the decoder.
        reason: String,
    },
    /// A value with a fixed length has another length.
    #[error("{len} bytes, expected {expected}")]
    Length {
        /// The actual length in bytes.
        len: usize,
        /// The expected length in bytes.
        expected: usize,
    },
    /// The value is not valid JSON of the expected type.
    #[error("not valid JSON for a {what}: {reason}")]
    Json {
        /// The expected type.
        what: &'static str,
        /// The error of the decoder.
        reason: String,
    },
    /// The text is not a version number.
    #[error("not a version: {0:?}")]
    Version(String),
    /// The member id is not in lower-case hex.
    #[error("invalid hexadecimal member id: {0:?}")]
    MemberId(String),
    /// The key and the value of a record contradict each other.
    #[error("the record's key contains {key}, but its value contains {value}")]
    KeyDiffers {
        /// The value in the record's key.
        key: String,
        /// The value in the record's value.
        value: String,
    },
    /// The value is one that etcd never writes.
    #[error("{found}, expected {expected}")]
    Value {
        /// The actual value.
        found: String,
        /// The values that etcd writes.
        expected: &'static str,
    },
}

/// Why etcd's records could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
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
}
