//! Finds the frames of a file: by its seek table or, if that is lost, one after the other.

use std::{io, ops::Range};

use super::{
    ReadAt,
    layout::{
        CHUNK_BYTES, HEADER, HEADER_BYTES, MAX_PLAIN_BYTES, MIN_PAGE_BYTES, SECTION_MAGIC,
        SKIPPABLE_HEADER_BYTES, Section, TABLE_END, TABLE_MAGIC, encode_length,
    },
    zstd,
};
use crate::base::raw::Raw;

/// Length of the number of frames and of [`TABLE_END`], in bytes.
const FOOTER_BYTES: u64 = 9;
/// Length of an entry of the seek table in bytes.
const ENTRY_BYTES: usize = 8;
/// The best compression ratio that zstd can reach. It needs at least four bytes for a block of 128
/// KiB.
const BEST_RATIO: u64 = 32 << 10;

/// A zstd frame with a part of the snapshot.
#[derive(Clone, Debug)]
pub(super) struct Chunk {
    /// Its bytes in the file.
    pub stored: Range<u64>,
    /// Its bytes in the snapshot.
    pub plain: Range<u64>,
}

/// The frames between the header and the seek table.
#[derive(Debug)]
pub(super) struct Frames {
    pub chunks: Vec<Chunk>,
    /// The bytes of each skippable frame in the file.
    sections: Vec<Range<u64>>,
    /// The offset after the last frame.
    pub end: u64,
}

impl Frames {
    fn new() -> Self {
        Self { chunks: Vec::new(), sections: Vec::new(), end: HEADER_BYTES }
    }

    /// Reads the seek table. Returns `None` if it is missing or does not fit the file.
    pub fn from_seek_table(file: &dyn ReadAt) -> io::Result<Option<Self>> {
        let size = file.size();
        let footer = file.read(size.saturating_sub(FOOTER_BYTES)..size)?;
        let count = footer.strip_suffix(&TABLE_END).and_then(|count| Raw::new(count).u32_le(0));
        let len = count.map(|count| {
            SKIPPABLE_HEADER_BYTES + u64::from(count) * ENTRY_BYTES as u64 + FOOTER_BYTES
        });
        let Some(len) = len.filter(|len| *len <= size.min(MAX_PLAIN_BYTES)) else {
            return Ok(None);
        };
        Ok(Self::parse(&file.read(size - len..size)?).filter(|frames| frames.end == size - len))
    }

    /// Decodes a seek table. Returns `None` unless encoding its entries again gives the same bytes,
    /// which also checks its magic numbers and lengths.
    fn parse(stored: &[u8]) -> Option<Self> {
        let entries =
            stored.get(SKIPPABLE_HEADER_BYTES as usize..stored.len() - FOOTER_BYTES as usize)?;
        let entry = |entry| {
            let entry = Raw::new(entry);
            Some((entry.u32_le(0)? as usize, entry.u32_le(4)? as usize))
        };
        let sizes: Vec<_> = entries.chunks(ENTRY_BYTES).map(entry).collect::<Option<_>>()?;

        let mut frames = Self::new();
        for (stored, plain) in sizes.strip_prefix(&HEADER.map(|frame| (frame.len(), 0)))? {
            frames.push(*stored as u64, *plain as u64)?;
        }
        (encode_seek_table(&sizes).ok()? == stored).then_some(frames)
    }

    /// Follows the frames from the header on, up to the first that is incomplete or not ours.
    pub fn from_scan(file: &dyn ReadAt) -> io::Result<Self> {
        let mut frames = Self::new();
        while let Some((stored, plain)) = frame_sizes_at(file, frames.end)?
            && frames.push(stored, plain).is_some()
        {}
        Ok(frames)
    }

    /// Appends a frame with these lengths, which is a section if it has no plain bytes. Returns
    /// `None` if we never write such a frame.
    fn push(&mut self, stored_bytes: u64, plain_bytes: u64) -> Option<()> {
        let stored = self.end..self.end.checked_add(stored_bytes)?;
        let is_chunk = self.sections.is_empty()
            && stored_bytes <= 2 * MAX_PLAIN_BYTES
            && plain_bytes <= MAX_PLAIN_BYTES.min(stored_bytes * BEST_RATIO);
        if plain_bytes == 0 {
            self.sections.push(stored);
        } else if is_chunk {
            let start = self.plain_bytes();
            self.chunks.push(Chunk { stored, plain: start..start + plain_bytes });
        } else {
            return None;
        }
        self.end += stored_bytes;
        Some(())
    }

    /// The length of all chunks after decompression, in bytes.
    pub fn plain_bytes(&self) -> u64 {
        self.chunks.last().map_or(0, |last| last.plain.end)
    }

    /// Whether no chunk is missing at the end. Only a frame after them proves that.
    pub fn has_all_chunks(&self) -> bool {
        !self.sections.is_empty()
    }

    /// The frames with the blocks of the index.
    pub fn blocks(&self) -> &[Range<u64>] {
        let count = self.sections.len().saturating_sub(Section::LAST.len());
        self.sections.get(..count).unwrap_or_default()
    }

    /// The most bytes that a frame with `section` can have for a snapshot of this size. A longer
    /// one is damaged.
    pub fn max_section_bytes(&self, section: Section) -> u64 {
        let plain_bytes = self.plain_bytes();
        let growing_bytes = match section {
            // The revisions follow the compressed entries.
            Section::Keys => MAX_PLAIN_BYTES,
            // Each first key is in its block and in the snapshot.
            Section::Directory => plain_bytes.min(self.blocks().len() as u64 * MAX_PLAIN_BYTES),
            // A CRC-32 has 4 bytes.
            Section::PageSums => 4 * plain_bytes.div_ceil(MIN_PAGE_BYTES),
            Section::ChunkSums => 4 * self.chunks.len() as u64,
            // A state of SHA-256 takes 43 bytes for 64 KiB.
            Section::Manifest => plain_bytes / 1024,
        };
        MAX_PLAIN_BYTES + growing_bytes
    }

    /// The frame in which one of [`Section::LAST`] should be.
    pub fn place(&self, section: Section) -> Option<Range<u64>> {
        let mut places = Section::LAST.iter().rev().zip(self.sections.iter().rev());
        places.find(|(candidate, _)| **candidate == section).map(|(_, place)| place.clone())
    }
}

/// The stored and the decompressed length of the frame at `offset`, or `None` if there is no
/// complete frame of ours.
fn frame_sizes_at(file: &dyn ReadAt, offset: u64) -> io::Result<Option<(u64, u64)>> {
    let remaining = file.size().saturating_sub(offset);
    // A zstd frame does not state its length. Read more only if the frame is longer.
    for read_bytes in [4 << 10, 128 << 10, 2 * CHUNK_BYTES as u64, 2 * MAX_PLAIN_BYTES] {
        let bytes = file.read(offset..offset + remaining.min(read_bytes))?;
        let head = Raw::new(&bytes);
        if let (Some(SECTION_MAGIC), Some(len)) = (head.u32_le(0), head.u32_le(4)) {
            let len = SKIPPABLE_HEADER_BYTES + u64::from(len);
            return Ok((len <= remaining).then_some((len, 0)));
        }
        let Some(plain @ 1..) = zstd::content_bytes(&bytes) else { break };
        if let Some(stored) = zstd::frame_bytes(&bytes) {
            return Ok(Some((stored as u64, plain)));
        }
    }
    Ok(None)
}

/// Creates the seek table for frames with these stored and decompressed lengths.
pub(super) fn encode_seek_table(sizes: &[(usize, usize)]) -> io::Result<Vec<u8>> {
    let mut table = TABLE_MAGIC.to_le_bytes().to_vec();
    table.extend(encode_length(sizes.len() * ENTRY_BYTES + FOOTER_BYTES as usize)?);
    for (stored, plain) in sizes {
        table.extend(encode_length(*stored)?);
        table.extend(encode_length(*plain)?);
    }
    table.extend(encode_length(sizes.len())?);
    table.extend(TABLE_END);
    Ok(table)
}
