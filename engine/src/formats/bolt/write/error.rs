//! Errors of writing a bbolt file.

use std::{fmt, io};

use super::super::{layout, page::PageId};

/// The name of a bucket for messages. Empty for the root bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct BucketName(pub Vec<u8>);

impl fmt::Display for BucketName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            f.write_str("the root bucket")
        } else {
            write!(f, "bucket {}", self.0.escape_ascii())
        }
    }
}

/// The reason why an entry was refused or writing stopped. Lengths are in bytes.
///
/// If a key, value or bucket is refused, the writer is in the same state as before the call. After
/// [`WriteError::Io`] and [`WriteError::TooLarge`], every further call fails with
/// [`WriteError::Broken`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// The page size is not supported.
    #[error("invalid page size {found}, expected a power of two from 1024 to 65536")]
    PageSize {
        /// The requested page size.
        found: u32,
    },
    /// bbolt does not allow this fill percentage.
    #[error("invalid fill percentage {percent}, expected 10 to 100")]
    Fill {
        /// The requested percentage.
        percent: u8,
    },
    /// A key or bucket name is empty. bbolt panics on these.
    #[error("{bucket}: empty key")]
    EmptyKey {
        /// The bucket that should contain it.
        bucket: BucketName,
    },
    /// A key or bucket name is longer than bbolt allows.
    #[error("{bucket}: key is too long ({len} bytes, maximum {})", layout::MAX_KEY)]
    KeyTooLong {
        /// The bucket that should contain it.
        bucket: BucketName,
        /// Length of the key in bytes.
        len: usize,
    },
    /// A value is longer than bbolt allows, either alone or together with its key.
    #[error("{bucket} key {}: value is too long ({len} bytes, maximum {limit})", key.escape_ascii())]
    ValueTooLong {
        /// The bucket that should contain it.
        bucket: BucketName,
        /// Its key.
        key: Vec<u8>,
        /// Length of the value in bytes.
        len: usize,
        /// Maximum length of a value with this key.
        limit: usize,
    },
    /// A key or bucket name is not greater than the previous one.
    #[error(
        "{bucket}: key {} follows {}, but keys must be in ascending order",
        key.escape_ascii(),
        previous.escape_ascii()
    )]
    Order {
        /// The bucket that should contain it.
        bucket: BucketName,
        /// The previous key.
        previous: Vec<u8>,
        /// The key that is equal or smaller.
        key: Vec<u8>,
    },
    /// A bucket is nested too deeply.
    #[error("bucket {}: nested deeper than {limit} levels", name.escape_ascii())]
    TooDeep {
        /// The bucket.
        name: Vec<u8>,
        /// The limit.
        limit: usize,
    },
    /// The transaction id leaves no valid id for the older meta or for the next transaction.
    #[error("transaction id {txid}, expected 1 to 2^64 - 2")]
    TxId {
        /// The requested id.
        txid: u64,
    },
    /// The file would have more pages than it can address.
    #[error("page {page}: exceeds the maximum file size")]
    TooLarge {
        /// The page.
        page: PageId,
    },
    /// Writing to the output failed.
    #[error("page {page}: {source}")]
    Io {
        /// The page that was being written. Earlier pages may still have been in the buffer.
        page: PageId,
        /// The error of the output.
        source: io::Error,
    },
    /// An earlier write failed, so the file is incomplete.
    #[error("the file is incomplete because an earlier write failed")]
    Broken,
}
