//! Errors of reading a bbolt file.

use super::{
    meta::MetaError,
    page::{PageFlags, PageId},
};
use crate::{
    base::finding::{Code, Place},
    base::progress::Interrupted,
};

/// The reason why a bbolt file, or part of it, could not be read.
///
/// Page numbers are positions in the file. Lengths and offsets are in bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file cannot hold the two meta pages.
    #[error("file size too small {len}: a bbolt file requires at least two meta pages")]
    TooSmall {
        /// Length of the file in bytes.
        len: u64,
    },
    /// Neither meta page is valid, and nothing else identifies the file as bbolt.
    #[error("not a bbolt file: meta 0: {meta0}; meta 1: {meta1}")]
    NotBolt {
        /// What is wrong with meta page 0.
        meta0: MetaError,
        /// What is wrong with meta page 1.
        meta1: MetaError,
    },
    /// Both meta pages are damaged, but at least one of them was once a bbolt meta.
    #[error("both meta pages are damaged: meta 0: {meta0}; meta 1: {meta1}")]
    BothMetas {
        /// What is wrong with meta page 0.
        meta0: MetaError,
        /// What is wrong with meta page 1.
        meta1: MetaError,
    },
    /// The file was written on a big-endian machine.
    #[error(
        "big-endian bbolt file: magic 0xeddaced is byte-swapped at offset {offset:#x}. The file was written on s390x or ppc64 and can only be read on a big-endian machine"
    )]
    BigEndian {
        /// Offset of the byte-swapped magic number.
        offset: u64,
    },
    /// A valid meta has a page size that bbolt does not use.
    #[error("meta {slot}: invalid page size {found}, expected a power of two from 512 to 16777216")]
    PageSize {
        /// The meta page, 0 or 1.
        slot: u8,
        /// The page size it names.
        found: u32,
    },
    /// A reference leads to a page at or above the high water mark.
    #[error("page {page}: out of bounds: high water mark is {high_water_mark}")]
    OutOfBounds {
        /// The page referred to.
        page: PageId,
        /// First page id never allocated.
        high_water_mark: PageId,
    },
    /// The page is beyond the end of the file, although the database should contain it.
    #[error(
        "page {page}: offset {offset:#x} is beyond the end of the file ({len:#x}), so the file's tail is missing"
    )]
    BeyondEnd {
        /// The page referred to.
        page: PageId,
        /// Its offset in the file.
        offset: u64,
        /// Length of the file.
        len: u64,
    },
    /// The header has the id of another page.
    #[error("page {page} of the db is damaged")]
    PageIdDiffers {
        /// The position of the page.
        page: PageId,
        /// The id in its header.
        found: u64,
    },
    /// The page has flags that bbolt does not know.
    #[error("page {page} of the db has the wrong page type")]
    UnknownFlags {
        /// The page.
        page: PageId,
        /// Its flags.
        flags: PageFlags,
    },
    /// The page is of a known type, but another type is needed here.
    #[error("page {page}: page type is {found}, expected {expected}")]
    WrongKind {
        /// The page.
        page: PageId,
        /// Its type.
        found: PageFlags,
        /// The type that is needed.
        expected: &'static str,
    },
    /// The page extends beyond the high water mark.
    #[error(
        "page {page}: overflow {overflow} extends beyond the high water mark {high_water_mark}"
    )]
    Overflow {
        /// The page.
        page: PageId,
        /// The number of overflow pages according to its header.
        overflow: u32,
        /// First page id never allocated.
        high_water_mark: PageId,
    },
    /// The page is too small for its number of elements.
    #[error("page {page}: {count} elements do not fit into {len} bytes")]
    Elements {
        /// The page.
        page: PageId,
        /// The number of elements according to its header.
        count: u64,
        /// Length of the page with its overflow pages, in bytes.
        len: usize,
    },
    /// The key or value of an element lies outside its page.
    #[error(
        "page {page} element {index}: the key and value ({size} bytes, starting at byte {start}) are outside the page's data [{data}, {len})"
    )]
    ElementBounds {
        /// The page.
        page: PageId,
        /// The element.
        index: usize,
        /// Offset of its key, from the start of the page.
        start: u64,
        /// Length of key and value together, in bytes.
        size: u64,
        /// Offset of the first byte after the element table.
        data: usize,
        /// Length of the page with its overflow pages, in bytes.
        len: usize,
    },
    /// A branch page has no elements. bbolt panics on it.
    #[error("page {page}: branch page without elements")]
    EmptyBranch {
        /// The page.
        page: PageId,
    },
    /// The tree is deeper than any real one, most likely because of a cycle.
    #[error("page {page}: the tree exceeds {limit} levels, so it contains a cycle or is damaged")]
    TooDeep {
        /// The page at which reading stopped.
        page: PageId,
        /// The limit.
        limit: usize,
    },
    /// A traversal visited more pages than the file has, so some pages are referenced several
    /// times.
    #[error(
        "page {page}: the tree references more pages than exist ({pages}), so some references are duplicates"
    )]
    TooManyPages {
        /// The page at which reading stopped.
        page: PageId,
        /// Pages below the high water mark.
        pages: u64,
    },
    /// The elements of a leaf are together longer than the page, so some of them overlap.
    #[error(
        "page {page} element {index}: some elements overlap (their combined size exceeds the space in the page)"
    )]
    SharedBytes {
        /// The page.
        page: PageId,
        /// The first element that does not fit.
        index: usize,
    },
    /// The value of a bucket is too short for a bucket header and its inline page.
    #[error("page {page} element {index}: bucket value of {len} bytes is too short")]
    BucketValue {
        /// The page.
        page: PageId,
        /// The element.
        index: usize,
        /// Length of the value.
        len: usize,
    },
    /// The page in an inline bucket is not an inline leaf.
    #[error("page {page} element {index}: inline bucket page has id {id} and flags {:#x}, expected id 0 and flags 0x2", flags.0)]
    InlinePage {
        /// The page.
        page: PageId,
        /// The element.
        index: usize,
        /// The id in the header of the inline page.
        id: u64,
        /// The flags in the header of the inline page.
        flags: PageFlags,
    },
    /// There is a key-value pair among the top-level buckets, which bbolt does not allow.
    #[error(
        "page {page} element {index}: found a key-value pair among the top-level buckets, so the page belongs to another bucket"
    )]
    PairAmongBuckets {
        /// The page.
        page: PageId,
        /// The element.
        index: usize,
    },
}

impl Error {
    /// Returns the message as `bbolt check` prints it, because scripts parse that.
    pub(crate) fn bbolt_message(&self) -> String {
        match self {
            Error::PageIdDiffers { page, found } => format!(
                "assertion failed: Page expected to be: {page}, but self identifies as {found}"
            ),
            Error::UnknownFlags { page, flags } => {
                format!("assertion failed: page {page}: has unexpected type/flags: {:x}", flags.0)
            }
            _ => self.to_string(),
        }
    }

    /// Returns the place in the file that the error is about.
    pub fn place(&self) -> Place {
        match self {
            Error::TooSmall { .. } | Error::NotBolt { .. } | Error::BothMetas { .. } => Place::File,
            Error::BigEndian { offset } => Place::Offset(*offset),
            Error::PageSize { slot, .. } => Place::Page(u64::from(*slot)),
            Error::OutOfBounds { page, .. }
            | Error::BeyondEnd { page, .. }
            | Error::PageIdDiffers { page, .. }
            | Error::UnknownFlags { page, .. }
            | Error::WrongKind { page, .. }
            | Error::Overflow { page, .. }
            | Error::Elements { page, .. }
            | Error::EmptyBranch { page }
            | Error::TooDeep { page, .. }
            | Error::TooManyPages { page, .. } => Place::Page(page.0),
            Error::ElementBounds { page, index, .. }
            | Error::SharedBytes { page, index }
            | Error::BucketValue { page, index, .. }
            | Error::InlinePage { page, index, .. }
            | Error::PairAmongBuckets { page, index } => {
                Place::Element { page: page.0, index: *index }
            }
        }
    }

    /// Returns the kind of finding for this error.
    pub fn code(&self) -> Code {
        match self {
            Error::TooSmall { .. } => Code::TooSmall,
            Error::NotBolt { .. } => Code::NotBbolt,
            Error::BothMetas { .. } => Code::Meta,
            Error::BigEndian { .. } => Code::BigEndian,
            Error::PageSize { .. } => Code::PageSize,
            Error::OutOfBounds { .. } => Code::OutOfBounds,
            Error::BeyondEnd { .. } => Code::MissingTail,
            Error::PageIdDiffers { .. } => Code::PageId,
            Error::UnknownFlags { .. } | Error::WrongKind { .. } => Code::PageType,
            Error::Overflow { .. } => Code::Overflow,
            Error::Elements { .. } | Error::ElementBounds { .. } => Code::ElementBounds,
            Error::SharedBytes { .. } => Code::Unpacked,
            Error::EmptyBranch { .. } => Code::EmptyBranch,
            Error::TooDeep { .. } | Error::TooManyPages { .. } => Code::Cycle,
            Error::BucketValue { .. }
            | Error::InlinePage { .. }
            | Error::PairAmongBuckets { .. } => Code::Bucket,
        }
    }

    /// Whether this is a damaged bbolt file, as opposed to another kind of file or one that this
    /// machine cannot read.
    pub fn is_damage(&self) -> bool {
        !matches!(self, Error::TooSmall { .. } | Error::NotBolt { .. } | Error::BigEndian { .. })
    }
}

/// The reason why reading a bbolt file stopped early.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// A page cannot be read.
    #[error(transparent)]
    Bolt(#[from] Error),
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
}

/// Converts a [`ReadError`] into an error of another module that has the same two variants.
macro_rules! from_read_error {
    ($error:ty) => {
        impl From<$crate::formats::bolt::ReadError> for $error {
            fn from(error: $crate::formats::bolt::ReadError) -> Self {
                match error {
                    $crate::formats::bolt::ReadError::Bolt(error) => error.into(),
                    $crate::formats::bolt::ReadError::Interrupted(interrupted) => {
                        interrupted.into()
                    }
                }
            }
        }
    };
}
pub(crate) use from_read_error;
