//! Options for a file and its buckets.

use super::{super::layout, WriteError};
use crate::base::limits::Limits;

/// The page size: a power of two from 1 KiB to 64 KiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PageSize(u32);

impl PageSize {
    /// 4 KiB, the page size of most machines and therefore of most files.
    pub const DEFAULT: PageSize = PageSize(4096);

    /// Creates a page size of `bytes` bytes.
    ///
    /// # Errors
    /// [`WriteError::PageSize`] when it is not a power of two from 1024 to 65536.
    pub fn new(bytes: u32) -> Result<Self, WriteError> {
        if bytes.is_power_of_two() && layout::WRITTEN_PAGE_SIZES.contains(&bytes) {
            Ok(Self(bytes))
        } else {
            Err(WriteError::PageSize { found: bytes })
        }
    }

    /// Returns the page size in bytes.
    pub fn bytes(self) -> u32 {
        self.0
    }

    /// Returns the page size in bytes, as a `usize`.
    pub(in crate::formats::bolt) fn len(self) -> usize {
        self.0 as usize
    }
}

impl Default for PageSize {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// The percentage of a page that the writer fills, from 10 to 100. The file does not store this
/// value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fill(
    /// The percentage.
    u8,
    /// Whether a leaf may grow by overflow pages in order to waste less space.
    bool,
);

impl Fill {
    /// Fills pages completely. This gives the smallest file and suits data that is only read.
    pub const FULL: Fill = Fill(100, false);
    /// Fills pages completely, and lets a leaf span several pages if that wastes less. Records of a
    /// few kilobytes need a fifth less space.
    pub(crate) const TIGHT: Fill = Fill(100, true);
    /// Fills pages to 90 percent. This wastes little, and the first changes do not split pages.
    pub const DENSE: Fill = Fill(90, false);
    /// Fills pages to 50 percent. This is bbolt's default, and suits keys in random order.
    pub const HALF: Fill = Fill(50, false);

    /// Creates a fill of `percent` percent.
    ///
    /// # Errors
    /// [`WriteError::Fill`] if it is not between 10 and 100; bbolt limits it to the same range.
    pub fn new(percent: u8) -> Result<Self, WriteError> {
        if (10..=100).contains(&percent) {
            Ok(Self(percent, false))
        } else {
            Err(WriteError::Fill { percent })
        }
    }

    /// Whether this is [`Fill::TIGHT`].
    pub(super) fn is_tight(self) -> bool {
        self.1
    }

    /// Returns the number of bytes to use on a page of `page_size`.
    pub(in crate::formats::bolt) fn threshold(self, page_size: PageSize) -> usize {
        page_size.len() * usize::from(self.0) / 100
    }
}

impl Default for Fill {
    fn default() -> Self {
        Self::DENSE
    }
}

/// Whether the file stores a freelist. A new file has no free pages in any case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum FreelistKind {
    /// No freelist is stored, so bbolt finds free pages by walking the trees. This is what etcd
    /// writes on Linux.
    #[default]
    Absent,
    /// An empty freelist page is stored.
    Stored,
}

/// Options for a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The page size.
    pub page_size: PageSize,
    /// Whether to store small buckets inline, by bbolt's rule.
    pub inline: bool,
    /// Whether to store an empty freelist.
    pub freelist: FreelistKind,
    /// Fill of the pages of the root bucket.
    pub root_fill: Fill,
    /// Sequence number of the root bucket, 0 in practice.
    pub root_sequence: u64,
    /// The limits, of which `max_depth` determines how deeply buckets can be nested.
    pub limits: Limits,
    /// Whether to compute only where the pages will be. Leaves are not written, and the output is
    /// not a database.
    pub sizes_only: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            page_size: PageSize::DEFAULT,
            inline: true,
            freelist: FreelistKind::Absent,
            root_fill: Fill::default(),
            root_sequence: 0,
            limits: Limits::default(),
            sizes_only: false,
        }
    }
}

/// Options for a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketOptions {
    /// Fill of the bucket's pages.
    pub fill: Fill,
    /// The bucket's sequence number, which is 0 in etcd's files.
    pub sequence: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_page_sizes_that_bbolt_reads_can_be_made() {
        for size in [1024, 2048, 4096, 8192, 16384, 32768, 65536] {
            assert_eq!(PageSize::new(size).unwrap().bytes(), size);
        }
        for size in [0, 512, 1000, 1025, 4095, 131_072, u32::MAX] {
            assert!(
                matches!(PageSize::new(size), Err(WriteError::PageSize { found }) if found == size)
            );
        }
    }

    #[test]
    fn only_fills_that_bbolt_does_not_clamp_can_be_made() {
        assert_eq!(Fill::new(10).unwrap().threshold(PageSize::DEFAULT), 409);
        assert_eq!(Fill::new(100).unwrap(), Fill::FULL);
        assert!(matches!(Fill::new(9), Err(WriteError::Fill { percent: 9 })));
        assert!(matches!(Fill::new(101), Err(WriteError::Fill { percent: 101 })));
    }
}
