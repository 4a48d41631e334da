//! Decides where the records of bucket `key` go in a new file, from their lengths alone.
//!
//! An [abridged] source has no values, and its original can only be read in its own order. So the
//! writer leaves room for the leaves, and a [`LeafPageFiller`](super::LeafPageFiller) copies each
//! record when it comes by.

use std::{
    fs::File,
    hash::{BuildHasher as _, RandomState},
    io::{Seek, Write},
    ops::Range,
    sync::LazyLock,
};

use super::{Discard, Error, Rewrite, Rewritten};
use crate::{
    base::progress::Progress,
    formats::bolt::{
        Item,
        write::{
            BucketOptions, BucketWriter, Fill, FreelistKind, Options, PageSize, Reserved, Writer,
        },
    },
    keyspace::mvcc::{self, ValueEncoding, abridged},
    keyspace::schema::{Revision, bucket},
};

/// The records that the original lacks get offsets from this one on, as if they were part of it.
pub(super) const ADDED_OFFSET: u64 = 1 << 62;

/// A callback that turns an abridged record into a whole one. It may take a long time.
pub(crate) type Complete<'c> = &'c dyn Fn(&[u8]) -> Result<Vec<u8>, mvcc::Error>;

/// The position of a key, and of the record that follows it, in the original.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Slot {
    /// The offset of the key in the original.
    pub from: u64,
    pub key_len: u32,
    pub record_len: u32,
}

impl Slot {
    pub fn len_bytes(&self) -> u64 {
        u64::from(self.key_len) + u64::from(self.record_len)
    }

    pub fn end(&self) -> u64 {
        self.from + self.len_bytes()
    }
}

/// The leaves of bucket `key` in a new file.
#[derive(Debug)]
pub(crate) struct Layout {
    pub(super) page_size: PageSize,
    pub size_bytes: u64,
    /// Where each record comes from, in the order of the new file.
    pub(super) slots: Vec<Slot>,
    pub(super) leaves: Vec<Reserved>,
    /// The keys and records that the original lacks. The first one has the offset [`ADDED_OFFSET`].
    pub(super) added: Vec<u8>,
}

impl Layout {
    fn new(page_size: PageSize) -> Self {
        Self { page_size, size_bytes: 0, slots: Vec::new(), leaves: Vec::new(), added: Vec::new() }
    }

    /// Predicts the layout of a restore that keeps the `live` records, given by their bytes in the
    /// original and in the order of their revisions, and then raises the revision. It is right if
    /// the buckets before `key` are inline.
    pub fn predict(page_size: u32, live: impl Iterator<Item = Range<u64>>) -> Option<Self> {
        let page_size = PageSize::new(page_size).ok()?;
        let options = Options { page_size, freelist: FreelistKind::Stored, ..Options::default() };
        let (mut layout, mut writer) = (Self::new(page_size), Writer::new(Discard, options).ok()?);
        let tight = BucketOptions { fill: Fill::TIGHT, sequence: 0 };
        let mut new = writer.bucket(bucket::KEY.as_bytes(), tight).ok()?;

        // Only the length and the order of the keys matter.
        let key = |main| Revision { main, sub: 0 }.encode();
        for (key, record) in (0..).map(key).zip(live) {
            let from = record.start.checked_sub(key.len() as u64)?;
            layout.reserve(&mut new, &key, from, (record.end - record.start) as usize).ok()?;
        }
        // The revision bump appends an empty record.
        layout.reserve(&mut new, &key(i64::MAX), ADDED_OFFSET, 0).ok()?;
        new.close().ok()?;

        layout.leaves = writer.take_reserved();
        layout.size_bytes = writer.finish().ok()?.summary().size_bytes;
        Some(layout).filter(|it| !it.may_be_inline())
    }

    /// Returns a hash that is equal for layouts that copy the same bytes of the original to the
    /// same places. The hash key is random, so no input can force a collision.
    pub fn fingerprint(&self) -> u64 {
        static RANDOM: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        RANDOM.hash_one((self.page_size.bytes(), &self.slots, &self.leaves))
    }

    /// Whether the records are smaller than a page, so that the writer may store the bucket inline.
    fn may_be_inline(&self) -> bool {
        self.slots.iter().map(Slot::len_bytes).sum::<u64>() < self.page_size.bytes().into()
    }

    /// Reserves room for `key` and a record of `len` bytes, which begin at `from` in the original.
    fn reserve<W: Write + Seek>(
        &mut self,
        new: &mut BucketWriter<'_, W>,
        key: &[u8],
        from: u64,
        len: usize,
    ) -> Result<(), Error> {
        // The writer refuses lengths beyond 31 bits.
        new.reserve(key, len)?;
        self.slots.push(Slot { from, key_len: key.len() as u32, record_len: len as u32 });
        Ok(())
    }
}

/// Receives the records of the bucket `key` during a rewrite, and builds their [`Layout`].
pub(super) struct Placer<'c> {
    pub layout: Layout,
    complete: Complete<'c>,
    /// Whether the records are written at once. An inline bucket has no page to leave room on.
    is_inline: bool,
}

impl Placer<'_> {
    /// Adds the abridged `record` that a cut has made of `item`. If possible, this only reserves
    /// room for a later copy from the original. Otherwise it completes the record at once.
    pub fn put_abridged<W: Write + Seek>(
        &mut self,
        new: &mut BucketWriter<'_, W>,
        item: &Item<'_>,
        record: &[u8],
    ) -> Result<(), Error> {
        // The lease is the last field, so a record without it is still a part of the original.
        let is_copied = !self.is_inline && item.value.starts_with(record);
        let Some(source_range) = abridged::byte_range_in_snapshot(item.value).filter(|_| is_copied)
        else {
            return self.put(new, item.key, &(self.complete)(record)?);
        };

        let len = match record.len() == item.value.len() {
            true => (source_range.end - source_range.start) as usize,
            false => ValueEncoding::Locator.record_bytes(record),
        };
        self.layout.reserve(new, item.key, source_range.start - item.key.len() as u64, len)
    }

    /// Adds a whole `record`. Unless the bucket is inline, the layout keeps it until the leaves are
    /// filled.
    pub fn put<W: Write + Seek>(
        &mut self,
        new: &mut BucketWriter<'_, W>,
        key: &[u8],
        record: &[u8],
    ) -> Result<(), Error> {
        if self.is_inline {
            return Ok(new.put(key, record)?);
        }
        let from = ADDED_OFFSET + self.layout.added.len() as u64;
        self.layout.added.extend(key.iter().chain(record));
        self.layout.reserve(new, key, from, record.len())
    }
}

impl Rewrite<'_> {
    /// Writes the database of an abridged source to `file`, but leaves the pages of the layout as
    /// they are. The caller must fill these, check the file and sync it.
    pub(crate) fn write_all_but_key_leaves(
        &self,
        file: &File,
        complete: Complete<'_>,
        progress: &dyn Progress,
    ) -> Result<(Rewritten, Layout), Error> {
        let write = |is_inline| {
            let layout = Layout::new(PageSize::new(self.db.meta().page_size)?);
            let mut placer = Placer { layout, complete, is_inline };
            let (unsealed, written) = self.write_pages(file, false, Some(&mut placer), progress)?;
            let size_bytes = unsealed.seal(self.txid())?.1.size_bytes;
            file.set_len(size_bytes).map_err(Error::Sync)?;
            let rewritten = Rewritten { size_bytes, records_removed: written.removed };
            Ok((rewritten, Layout { size_bytes, ..placer.layout }))
        };

        // An inline bucket has no pages to fill later, so it is written again, with its records.
        write(false).and_then(|done| if done.1.may_be_inline() { write(true) } else { Ok(done) })
    }
}
