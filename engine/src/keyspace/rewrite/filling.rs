//! Writes the leaves of a [`Layout`] from pieces of the original, which may come in any order and
//! on any thread.
//!
//! Each byte is written once: the head of a leaf with its first record, and its padding with the
//! last.

use std::{fs::File, io, ops::Range, sync::OnceLock};

use super::layout::{ADDED_OFFSET, Layout, Slot};
use crate::{
    base::large_file::{CACHED_WRITE_BYTES, write_cached},
    base::os,
    base::source::begin_writeback,
    formats::bolt::write::Reserved,
};

/// The disk gets the new file in regions of this many bytes, each as soon as it has all its
/// records.
const REGION_BYTES: u64 = 2 << 20;

/// Copies records from the original into the leaves that a rewrite has reserved.
pub(crate) struct LeafPageFiller<'f> {
    layout: &'f Layout,
    file: &'f File,
    /// The numbers of the slots, in the order of the original.
    order: Vec<u32>,
    /// For each region, the end of its last record in the original and its offset, in order.
    regions: Vec<(u64, u64)>,
    failure: OnceLock<io::Error>,
}

impl<'f> LeafPageFiller<'f> {
    /// Prepares to fill the leaves of `file`. Returns `None` if two records overlap in the
    /// original, or there are more than 2^32.
    pub fn new(layout: &'f Layout, file: &'f File) -> Option<Self> {
        let slot = |index: &u32| &layout.slots[*index as usize];
        let count = u32::try_from(layout.slots.len()).ok()?;
        let mut order = Vec::from_iter(0..count);
        order.sort_by_key(|index| slot(index).from);
        if !order.is_sorted_by(|previous, next| slot(previous).end() <= slot(next).from) {
            return None;
        }

        let mut regions = Vec::from_iter(
            (0..=layout.size_bytes / REGION_BYTES).map(|index| (0, index * REGION_BYTES)),
        );
        for leaf in &layout.leaves {
            let (last_end, _) = &mut regions[(layout.leaf_offset(leaf) / REGION_BYTES) as usize];
            *last_end =
                layout.slots[leaf.entries.clone()].iter().map(Slot::end).fold(*last_end, u64::max);
        }
        regions.sort_unstable();

        // Allocate the whole file, because random writes would otherwise fragment it on the disk.
        let failure =
            os::allocate(file, layout.size_bytes).err().map_or_else(OnceLock::new, OnceLock::from);
        Some(Self { layout, file, order, regions, failure })
    }

    /// Returns the indices of the slots that have a byte in this `piece` of the original.
    fn slots_in(&self, piece: &Range<u64>) -> &[u32] {
        let slot = |index: &u32| &self.layout.slots[*index as usize];
        let rest =
            &self.order[self.order.partition_point(|index| slot(index).end() <= piece.start)..];
        &rest[..rest.partition_point(|index| slot(index).from < piece.end)]
    }

    /// Whether any record must be copied from this `piece` of the original.
    pub fn needs(&self, piece: &Range<u64>) -> bool {
        !self.slots_in(piece).is_empty()
    }

    /// Copies what is needed of `bytes`, which begin at `start` in the original.
    /// [`LeafPageFiller::finish`] reports a failure.
    pub fn copy(&self, start: u64, bytes: &[u8]) {
        if self.failure.get().is_some() {
            return;
        }
        let slots = self.slots_in(&(start..start + bytes.len() as u64));
        let mut slots = Vec::from_iter(slots.iter().map(|index| *index as usize));
        slots.sort_unstable();
        if let Err(error) = self.layout.copy(&slots, (start, bytes), self.file) {
            self.failure.get_or_init(|| error);
        }
    }

    /// Starts the writeback of the regions that `piece` completes. All of the original up to its
    /// end must have been copied.
    pub fn passed(&self, piece: Range<u64>) {
        let rest =
            &self.regions[self.regions.partition_point(|(last_end, _)| *last_end <= piece.start)..];
        for (_, offset) in rest.iter().take_while(|(last_end, _)| *last_end <= piece.end) {
            begin_writeback(self.file, *offset, REGION_BYTES);
        }
    }

    /// Returns the error of the first write that failed.
    pub fn finish(self) -> io::Result<()> {
        self.failure.into_inner().map_or(Ok(()), Err)
    }
}

impl Layout {
    /// Writes the records that the original lacks.
    pub(crate) fn write_added_records(&self, file: &File) -> io::Result<()> {
        let added = (0..self.slots.len()).filter(|index| self.slots[*index].from >= ADDED_OFFSET);
        self.copy(&Vec::from_iter(added), (ADDED_OFFSET, &self.added), file)
    }

    /// Returns the offset of `leaf` in the new file.
    fn leaf_offset(&self, leaf: &Reserved) -> u64 {
        leaf.page.0 * u64::from(self.page_size.bytes())
    }

    /// Writes the parts of the `wanted` slots, which are sorted, that lie in these `bytes` of the
    /// original. The header of a leaf is written with its first byte, and the padding with its
    /// last.
    fn copy(
        &self,
        mut wanted: &[usize],
        (start, bytes): (u64, &[u8]),
        file: &File,
    ) -> io::Result<()> {
        let mut buffer = WriteBuffer { file, offset: 0, bytes: Vec::new() };
        while let Some(first) = wanted.first() {
            let leaf = &self.leaves[self.leaves.partition_point(|it| it.entries.end <= *first)];
            let slots = &self.slots[leaf.entries.clone()];
            let mut next_offset = self.leaf_offset(leaf) + leaf.head_bytes() as u64;
            for (index, slot) in leaf.entries.clone().zip(slots) {
                let slot_offset = next_offset;
                next_offset += slot.len_bytes();
                let Some(rest) = wanted.strip_prefix(&[index]) else { continue };
                wanted = rest;

                let (from, end) =
                    (slot.from.max(start), slot.end().min(start + bytes.len() as u64));
                if index == leaf.entries.start && from == slot.from {
                    let sizes =
                        slots.iter().map(|it| (it.key_len as usize, it.record_len as usize));
                    leaf.head(self.page_size, sizes, buffer.seek(self.leaf_offset(leaf))?);
                }

                let out = buffer.seek(slot_offset + (from - slot.from))?;
                out.extend_from_slice(&bytes[(from - start) as usize..(end - start) as usize]);
                if index + 1 == leaf.entries.end && end == slot.end() {
                    let padding =
                        next_offset.next_multiple_of(self.page_size.bytes().into()) - next_offset;
                    out.resize(out.len() + padding as usize, 0);
                }
            }
        }
        write_cached(file, &buffer.bytes, buffer.offset)
    }
}

/// Collects adjacent bytes of the new file, so that they need only one write.
struct WriteBuffer<'f> {
    file: &'f File,
    offset: u64,
    bytes: Vec<u8>,
}

impl WriteBuffer<'_> {
    /// Returns the vector to which to append the bytes for `offset`. The collected bytes are
    /// written first if they end elsewhere, or if there are enough of them.
    fn seek(&mut self, offset: u64) -> io::Result<&mut Vec<u8>> {
        if offset != self.offset + self.bytes.len() as u64 || self.bytes.len() >= CACHED_WRITE_BYTES
        {
            write_cached(self.file, &self.bytes, self.offset)?;
            self.bytes.clear();
            self.offset = offset;
        }
        Ok(&mut self.bytes)
    }
}
