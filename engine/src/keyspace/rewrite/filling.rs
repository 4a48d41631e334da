//! Writes the leaves of a [`Layout`] from pieces of the original, which may come in any order and on any thread.
//!
//! Each byte is written once: the head of a leaf with its first record, and its padding with the last.

use std::{fs::File, io, ops::Range, sync::OnceLock};

use super::layout::{Layout, OWN, Slot};
use crate::{
    base::collections::StableSort,
    base::large_file::{CACHED_WRITE_BYTES, write_cached},
    base::os,
    base::source::begin_writeback,
    formats::bolt::write::Reserved,
};

/// The disk gets the new file in regions of this many bytes, each as soon as it has all its records.
const REGION: u64 = 2 << 20;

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
    /// Returns `None` if two records overlap in the original, or there are more than 2^32.
    pub fn new(layout: &'f Layout, file: &'f File) -> Option<Self> {
        let slot = |at: &u32| &layout.slots[*at as usize];
        let count = u32::try_from(layout.slots.len()).ok()?;
        let mut order = Vec::from_iter(0..count);
        order.stable_sort_by_key(|at| slot(at).from);
        if !order.is_sorted_by(|one, next| slot(one).end() <= slot(next).from) {
            return None;
        }
        let mut regions =
            Vec::from_iter((0..=layout.size_bytes / REGION).map(|at| (0, at * REGION)));
        for leaf in &layout.leaves {
            let (last, _) = &mut regions[(layout.start(leaf) / REGION) as usize];
            *last = layout.slots[leaf.entries.clone()].iter().map(Slot::end).fold(*last, u64::max);
        }
        regions.sort_unstable();
        // Scattered writes would otherwise scatter the file over the disk.
        let failure =
            os::allocate(file, layout.size_bytes).err().map_or_else(OnceLock::new, OnceLock::from);
        Some(Self { layout, file, order, regions, failure })
    }

    /// The slots that have a byte in this `piece` of the original.
    fn within(&self, piece: &Range<u64>) -> &[u32] {
        let slot = |at: &u32| &self.layout.slots[*at as usize];
        let rest = &self.order[self.order.partition_point(|at| slot(at).end() <= piece.start)..];
        &rest[..rest.partition_point(|at| slot(at).from < piece.end)]
    }

    pub fn needs(&self, piece: &Range<u64>) -> bool {
        !self.within(piece).is_empty()
    }

    /// Copies what is needed of `bytes`, which begin at `start` in the original. [`LeafPageFiller::finish`] reports a failure.
    pub fn copy(&self, start: u64, bytes: &[u8]) {
        if self.failure.get().is_some() {
            return;
        }
        let slots = self.within(&(start..start + bytes.len() as u64));
        let mut slots = Vec::from_iter(slots.iter().map(|at| *at as usize));
        slots.sort_unstable();
        if let Err(error) = self.layout.copy(&slots, (start, bytes), self.file) {
            self.failure.get_or_init(|| error);
        }
    }

    /// Hands the regions to the disk that `piece` completes. All of the original up to its end must have been copied.
    pub fn passed(&self, piece: Range<u64>) {
        let rest = &self.regions[self.regions.partition_point(|(last, _)| *last <= piece.start)..];
        for (_, offset) in rest.iter().take_while(|(last, _)| *last <= piece.end) {
            begin_writeback(self.file, *offset, REGION);
        }
    }

    /// Returns the error of the first write that failed.
    pub fn finish(self) -> io::Result<()> {
        self.failure.into_inner().map_or(Ok(()), Err)
    }
}

impl Layout {
    /// Writes the records that the original lacks.
    pub(crate) fn write_records_missing_from_snapshot(&self, file: &File) -> io::Result<()> {
        let own = (0..self.slots.len()).filter(|at| self.slots[*at].from >= OWN);
        self.copy(&Vec::from_iter(own), (OWN, &self.own), file)
    }

    fn start(&self, leaf: &Reserved) -> u64 {
        leaf.page.0 * u64::from(self.page_size.bytes())
    }

    /// Writes the parts of the `wanted` slots, which are sorted, that lie in these `bytes` of the original.
    fn copy(
        &self,
        mut wanted: &[usize],
        (start, bytes): (u64, &[u8]),
        file: &File,
    ) -> io::Result<()> {
        let mut span = Span { file, offset: 0, bytes: Vec::new() };
        while let Some(first) = wanted.first() {
            let leaf = &self.leaves[self.leaves.partition_point(|it| it.entries.end <= *first)];
            let slots = &self.slots[leaf.entries.clone()];
            let mut next = self.start(leaf) + leaf.head_bytes() as u64;
            for (at, slot) in leaf.entries.clone().zip(slots) {
                let to = next;
                next += slot.len_bytes();
                let Some(rest) = wanted.strip_prefix(&[at]) else { continue };
                wanted = rest;
                let (from, end) =
                    (slot.from.max(start), slot.end().min(start + bytes.len() as u64));
                if at == leaf.entries.start && from == slot.from {
                    let sizes =
                        slots.iter().map(|it| (it.key_len as usize, it.record_len as usize));
                    leaf.head(self.page_size, sizes, span.at(self.start(leaf))?);
                }
                let out = span.at(to + (from - slot.from))?;
                out.extend_from_slice(&bytes[(from - start) as usize..(end - start) as usize]);
                if at + 1 == leaf.entries.end && end == slot.end() {
                    let padding = next.next_multiple_of(self.page_size.bytes().into()) - next;
                    out.resize(out.len() + padding as usize, 0);
                }
            }
        }
        write_cached(file, &span.bytes, span.offset)
    }
}

/// Bytes that wait for one write.
struct Span<'f> {
    file: &'f File,
    offset: u64,
    bytes: Vec<u8>,
}

impl Span<'_> {
    /// The buffer to which to append the bytes for `offset`.
    fn at(&mut self, offset: u64) -> io::Result<&mut Vec<u8>> {
        if offset != self.offset + self.bytes.len() as u64 || self.bytes.len() >= CACHED_WRITE_BYTES
        {
            write_cached(self.file, &self.bytes, self.offset)?;
            self.bytes.clear();
            self.offset = offset;
        }
        Ok(&mut self.bytes)
    }
}
