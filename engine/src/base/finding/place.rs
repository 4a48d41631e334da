//! The place of a finding.

use std::fmt;

/// The place of a finding. Places are ordered: first the whole file, then by position in the file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    /// The file as a whole.
    File,
    /// A byte offset from the start of the file.
    Offset(u64),
    /// A page as a whole.
    Page(u64),
    /// An element of a page.
    Element {
        /// The page id.
        page: u64,
        /// The element's index on the page, from 0.
        index: usize,
    },
    /// A record of a bucket, named by its raw key. If the key is empty, the bucket as a whole.
    Record {
        /// The bucket's name.
        bucket: &'static str,
        /// The record's key, as stored.
        key: Vec<u8>,
    },
    /// A revision of the key space.
    Revision {
        /// The main revision, that of the transaction.
        main: i64,
        /// The sub revision, that of the change within the transaction.
        sub: i64,
    },
}

impl Place {
    /// Returns the page that contains this place, or `None` if the place names no bytes of the
    /// file. For a record or a revision, use `schema::Store::page_of`.
    pub fn page(&self, page_size: u64) -> Option<u64> {
        match self {
            Place::Page(page) | Place::Element { page, .. } => Some(*page),
            Place::Offset(offset) => offset.checked_div(page_size),
            Place::File | Place::Record { .. } | Place::Revision { .. } => None,
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::File => f.write_str("file"),
            Place::Offset(offset) => write!(f, "offset {offset:#x}"),
            Place::Page(id) => write!(f, "page {id}"),
            Place::Element { page, index } => write!(f, "page {page} element {index}"),
            Place::Record { bucket, key } if key.is_empty() => write!(f, "bucket {bucket}"),
            Place::Record { bucket, key } => {
                write!(f, "bucket {bucket} key {}", key.escape_ascii())
            }
            Place::Revision { main, sub } => write!(f, "revision {main}/{sub}"),
        }
    }
}
