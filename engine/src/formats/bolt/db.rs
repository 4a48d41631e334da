//! Opens a bbolt file from its bytes. Start here.

use super::{
    bucket::Bucket,
    check::Deferred,
    error::Error,
    layout,
    meta::{self, Meta, Metas},
    page::{Branch, Page, PageHeader, PageId, TxId},
    salvage::{Pages, Sizing},
    walk::PREFETCH_DISTANCE,
};
use crate::base::{limits::Limits, raw::Raw, source};

/// An open bbolt file. Its meta is already chosen; other pages are checked when they are read.
#[derive(Clone, Copy, Debug)]
pub struct Db<'a> {
    file: Raw<'a>,
    metas: Metas,
    limits: Limits,
    /// The page check that the next scan completes; see
    /// [`check_during`](super::check::check_during).
    deferred_check: Option<&'a Deferred>,
    /// If this is the outline of a compressed snapshot, the size of the original database. An
    /// outline has the position and length of each value instead of the value.
    original_bytes: Option<u64>,
}

/// Describes a file that ends before its database does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingTail {
    /// Length that the database should have, in bytes: high water mark × page size.
    pub expected: u64,
    /// Length of the file in bytes.
    pub found: u64,
}

impl<'a> Db<'a> {
    /// Opens the database in `bytes`. Bytes after the high water mark, such as a snapshot's digest,
    /// are ignored.
    ///
    /// # Errors
    /// If there is no valid meta; see [`meta::choose`].
    pub fn from_bytes(bytes: &'a [u8], limits: Limits) -> Result<Self, Error> {
        let file = Raw::new(bytes);
        Ok(Self {
            file,
            metas: meta::choose(file)?,
            limits,
            deferred_check: None,
            original_bytes: None,
        })
    }

    /// Opens a file that has no valid meta, so that its pages can be examined one by one. `why` is
    /// the error of [`from_bytes`](Self::from_bytes). The page size is the one for which most pages
    /// carry their own id. Returns `None` if no page size stands out, or if `why` is a different
    /// error.
    ///
    /// The meta of the result is artificial, and its root is not a page of a tree.
    pub fn without_meta(bytes: &'a [u8], limits: Limits, why: &Error) -> Option<Self> {
        let (Error::BothMetas { meta0, meta1 } | Error::NotBolt { meta0, meta1 }) = *why else {
            return None;
        };
        let pages = Pages::open(bytes);
        if pages.sizing() != Sizing::Voted {
            return None;
        }

        let active = Meta {
            slot: 0,
            page_size: u32::try_from(pages.page_size()).ok()?,
            root: PageId(0),
            sequence: 0,
            freelist: None,
            high_water_mark: PageId(pages.count()),
            txid: TxId(0),
        };
        let metas = Metas { active, slots: [Err(meta0), Err(meta1)] };
        Some(Self {
            file: Raw::new(bytes),
            metas,
            limits,
            deferred_check: None,
            original_bytes: None,
        })
    }

    /// Returns the database as it was before its last commit, if both metas are valid. The pages
    /// that the commit replaced are free, and may have been reused.
    pub(crate) fn before_last_commit(self) -> Option<Self> {
        let mut valid = self.metas.slots.into_iter().flatten();
        let active = valid.find(|meta| meta.slot != self.metas.active.slot)?;
        Some(Self { metas: Metas { active, ..self.metas }, deferred_check: None, ..self })
    }

    /// Returns the database as it was before a patch, which only appends pages. `active` was its
    /// meta.
    pub(crate) fn before_patch(self, active: Meta) -> Self {
        Self { metas: Metas { active, ..self.metas }, deferred_check: None, ..self }
    }

    /// Marks this database as the outline of one with `original_bytes` bytes, unless that is
    /// `None`.
    pub(crate) fn abridged_from(self, original_bytes: Option<u64>) -> Self {
        Self { original_bytes, ..self }
    }

    /// Returns the size of the original database, if this one is only its outline.
    pub(crate) fn original_bytes(&self) -> Option<u64> {
        self.original_bytes
    }

    /// Whether this database only says where its values are in a compressed snapshot.
    pub(crate) fn has_compressed_values(&self) -> bool {
        self.original_bytes.is_some()
    }

    /// Returns the same database, whose first scan completes `check`.
    pub(super) fn with_deferred_check(self, check: &'a Deferred) -> Self {
        Self { deferred_check: Some(check), ..self }
    }

    /// Returns the check that a scan of this database completes.
    pub(super) fn deferred_check(&self) -> Option<&'a Deferred> {
        self.deferred_check
    }

    /// Tells the kernel to read single pages from here on. This only affects a job that makes one
    /// pass over a file that exceeds the page cache.
    pub(crate) fn before_lookups(&self) {
        self.deferred_check.inspect(|check| check.before_lookups(self));
    }

    /// Returns the meta in use.
    pub fn meta(&self) -> &Meta {
        &self.metas.active
    }

    /// Returns the meta in use, and the state of both meta pages.
    pub fn metas(&self) -> &Metas {
        &self.metas
    }

    /// Returns the page size in bytes.
    pub fn page_size(&self) -> u64 {
        u64::from(self.metas.active.page_size)
    }

    /// Returns the size of the database in bytes: high water mark × page size.
    pub fn size_bytes(&self) -> u64 {
        self.metas.active.size_bytes()
    }

    /// Returns all bytes of the file, including those after the high water mark.
    pub fn bytes(&self) -> &'a [u8] {
        self.file.tail(0).unwrap_or_default()
    }

    /// Returns the limits for reading this database.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Describes what is missing if the file ends before the high water mark.
    pub fn missing_tail(&self) -> Option<MissingTail> {
        let (expected, found) = (self.size_bytes(), self.file.len() as u64);
        (found < expected).then_some(MissingTail { expected, found })
    }

    /// Returns the number of pages below the high water mark that are in the file. It is bounded by
    /// the size of the file, even if the mark is hostile.
    pub fn pages_in_file(&self) -> u64 {
        (self.file.len() as u64 / self.page_size()).min(self.metas.active.high_water_mark.0)
    }

    /// Returns the number of bytes of the database that are in the file. Use this for progress and
    /// budgets: it is correct even if the high water mark is hostile.
    pub fn bytes_in_file(&self) -> u64 {
        self.size_bytes().min(self.file.len() as u64)
    }

    /// Returns the header of page `id`, without checking its fields.
    ///
    /// # Errors
    /// If the page is out of bounds or beyond the end of the file.
    pub fn header(&self, id: PageId) -> Result<PageHeader, Error> {
        let high_water_mark = self.metas.active.high_water_mark;
        if id >= high_water_mark {
            return Err(Error::OutOfBounds { page: id, high_water_mark });
        }
        let offset = id.0.saturating_mul(self.page_size());
        usize::try_from(offset)
            .ok()
            .and_then(|offset| self.file.slice(offset, self.metas.active.page_size as usize))
            .and_then(|page| PageHeader::parse(Raw::new(page)))
            .ok_or(Error::BeyondEnd { page: id, offset, len: self.file.len() as u64 })
    }

    /// Returns the header of meta page `id`, checked as bbolt checks it. Its type, count and
    /// overflow can differ from what a commit writes.
    ///
    /// # Errors
    /// If it has another page's id or flags that are no page type, or is not in the file.
    pub fn meta_header(&self, id: PageId) -> Result<PageHeader, Error> {
        let offset = id.0.saturating_mul(self.page_size());
        let header = usize::try_from(offset)
            .ok()
            .and_then(|offset| self.file.tail(offset))
            .and_then(|page| PageHeader::parse(Raw::new(page)))
            .ok_or(Error::BeyondEnd { page: id, offset, len: self.file.len() as u64 })?;
        if header.id != id.0 {
            Err(Error::PageIdDiffers { page: id, found: header.id })
        } else if !header.flags.is_known() {
            Err(Error::UnknownFlags { page: id, flags: header.flags })
        } else {
            Ok(header)
        }
    }

    /// Validates and returns page `id`, including its overflow pages.
    ///
    /// # Errors
    /// If it is out of bounds, beyond the end of the file, has another page's id, has flags that
    /// bbolt does not know, or extends beyond the high water mark.
    #[inline]
    pub fn page(&self, id: PageId) -> Result<Page<'a>, Error> {
        let header = self.header(id)?;
        if header.id != id.0 {
            return Err(Error::PageIdDiffers { page: id, found: header.id });
        }
        if !header.flags.is_known() {
            return Err(Error::UnknownFlags { page: id, flags: header.flags });
        }

        let high_water_mark = self.metas.active.high_water_mark;
        let pages = 1 + u64::from(header.overflow);
        if pages > high_water_mark.0 - id.0 {
            return Err(Error::Overflow { page: id, overflow: header.overflow, high_water_mark });
        }

        let offset = id.0.saturating_mul(self.page_size());
        let len = pages.saturating_mul(self.page_size());
        let bytes = usize::try_from(offset)
            .ok()
            .zip(usize::try_from(len).ok())
            .and_then(|(offset, len)| self.file.slice(offset, len))
            .ok_or(Error::BeyondEnd { page: id, offset, len: self.file.len() as u64 })?;
        Ok(Page::new(id, header, bytes))
    }

    /// Returns page `id` without any check, for showing damaged pages. It includes as many of its
    /// overflow pages as the file has. Returns `None` if not even its header is in the file.
    ///
    /// Unlike [`Db::page`], this also returns pages that were never allocated.
    pub fn page_as_it_stands(&self, id: PageId) -> Option<Page<'a>> {
        let offset = usize::try_from(id.0.checked_mul(self.page_size())?).ok()?;
        let tail = self.file.tail(offset)?;
        let header = PageHeader::parse(Raw::new(tail))?;
        let pages = 1 + u64::from(header.overflow);
        let len = usize::try_from(pages.saturating_mul(self.page_size())).unwrap_or(usize::MAX);
        Some(Page::new(id, header, tail.get(..len.min(tail.len()))?))
    }

    /// Asks the processor to load the start of a page that will be read soon. The page need not
    /// exist.
    pub(crate) fn prefetch(&self, id: PageId) {
        let offset = usize::try_from(id.0.saturating_mul(self.page_size())).unwrap_or(usize::MAX);
        if let Some(bytes) = self.bytes().get(offset..) {
            source::prefetch(bytes);
        }
    }

    /// Prefetches a child that a scan reaches soon after child `index`. The processor cannot
    /// predict its address.
    pub(super) fn prefetch_after(&self, branch: &Branch<'_>, index: usize) {
        if let Ok(upcoming) = branch.child_page(index.saturating_add(PREFETCH_DISTANCE)) {
            self.prefetch(upcoming);
        }
    }

    /// Returns page `id` as a branch or a leaf.
    ///
    /// # Errors
    /// Those of [`Db::page`] and [`Page::node`].
    pub fn node(&self, id: PageId) -> Result<super::page::Node<'a>, Error> {
        self.page(id)?.node()
    }

    /// Returns the root bucket, which contains the top-level buckets.
    pub fn root(&self) -> Bucket<'a> {
        Bucket::at_page(*self, self.metas.active.root, self.metas.active.sequence)
    }

    /// Returns the file offset of `slice`, which must be a part of this database.
    pub fn offset_of(&self, slice: &[u8]) -> Option<u64> {
        let base = self.bytes().as_ptr().addr();
        let offset = slice.as_ptr().addr().checked_sub(base)?;
        (offset <= self.file.len()).then_some(offset as u64)
    }
}

const _: () =
    assert!(layout::META + layout::META_SIZE <= 512, "a meta must fit in the smallest page");
