//! Opens a compressed snapshot for random access.

use std::{
    fmt, io,
    ops::Range,
    sync::{Arc, OnceLock},
};

use rayon::prelude::*;

use super::{
    Entry, Manifest,
    frames::{Chunk, Frames},
    index,
    layout::{HEADER, HEADER_BYTES, MIN_PAGE_BYTES, Section},
    manifest::{self, HEAD_BYTES},
    memory::resize,
    window::RecentChunks,
    zstd::Decompressor,
};
use crate::base::{raw::Raw, sha256::Sha256IntermediateStates};

/// Bytes that several threads can read at any offset.
pub trait ReadAt: Send + Sync {
    /// Returns the number of bytes.
    fn size(&self) -> u64;

    /// Fills `buffer` with the bytes at `offset`.
    ///
    /// # Errors
    /// If the bytes do not exist or cannot be read.
    fn read_into(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Checks that the bytes did not change while they were read.
    ///
    /// # Errors
    /// If they did.
    fn check(&self) -> io::Result<()> {
        Ok(())
    }

    /// Returns the part of `range` that exists.
    ///
    /// # Errors
    /// If the bytes cannot be read, or do not fit into memory.
    fn read(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let len = range.end.min(self.size()).saturating_sub(range.start);
        let mut bytes = Vec::new();
        resize(&mut bytes, len)?;
        if len > 0 {
            self.read_into(range.start, &mut bytes)?;
        }
        Ok(bytes)
    }
}

impl ReadAt for Vec<u8> {
    fn size(&self) -> u64 {
        self.len() as u64
    }

    fn read_into(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let rest = usize::try_from(offset).ok().and_then(|offset| self.get(offset..));
        io::Read::read_exact(&mut rest.unwrap_or_default(), buffer)
    }
}

/// Whether `head` is the beginning of a compressed snapshot.
pub(crate) fn is_container(head: &[u8]) -> bool {
    head.starts_with(&HEADER.concat())
}

/// An opened compressed snapshot. Any of its parts may be damaged; methods fail only if the file
/// cannot be read.
pub struct Container {
    pub(super) file: Arc<dyn ReadAt>,
    pub(super) recent: RecentChunks,
    pub(super) frames: Frames,
    pub(super) has_header: bool,
    /// Whether `frames` comes from an intact seek table.
    pub(super) has_table: bool,
    manifest: Option<Manifest>,
    chunk_sums: Option<Vec<u8>>,
    /// They are read when they are first needed, because they take a thousandth of the snapshot's
    /// size.
    page_sums: OnceLock<Option<Vec<u8>>>,
}

impl fmt::Debug for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Container").field("manifest", &self.manifest).finish_non_exhaustive()
    }
}

/// A decompressed chunk.
pub(super) struct Plain {
    /// Its bytes, with zeros in place of lost ones.
    pub bytes: Vec<u8>,
    /// `None` if the chunk is sound. Otherwise the bytes of the snapshot that are lost, which may
    /// be none.
    pub lost: Option<Vec<Range<u64>>>,
}

impl Container {
    /// Opens `file`. Returns `None` if neither its beginning nor its end is that of a compressed
    /// snapshot.
    ///
    /// # Errors
    /// If the file cannot be read, or has a later version of the format.
    pub fn open(shared: Arc<dyn ReadAt>) -> io::Result<Option<Self>> {
        if cfg!(not(feature = "zstd")) {
            // Every chunk would seem damaged.
            return Ok(None);
        }
        let file = &*shared;
        let head = file.read(0..HEADER_BYTES)?;
        let has_header = !head.is_empty() && HEADER.concat().starts_with(&head);
        let with_frames = |frames: Frames, has_table| {
            let manifest = manifest_json(file, &frames)?;
            let manifest = manifest.map(|json| Manifest::parse(&json)).transpose()?.flatten();
            let chunk_sums = section(file, &frames, Section::ChunkSums)?;
            let page_sums = OnceLock::new();
            io::Result::Ok(Self {
                file: Arc::clone(&shared),
                recent: RecentChunks::default(),
                frames,
                has_header,
                has_table,
                manifest,
                chunk_sums,
                page_sums,
            })
        };

        // The seek table is only trusted if the manifest does not contradict it.
        let listed =
            Frames::from_seek_table(file)?.map(|frames| with_frames(frames, true)).transpose()?;
        match listed {
            Some(container)
                if container
                    .manifest()
                    .is_none_or(|manifest| manifest.size == container.plain_bytes()) =>
            {
                Ok(Some(container))
            }
            None if !has_header => Ok(None),
            _ => with_frames(Frames::from_scan(file)?, false).map(Some),
        }
    }

    /// Returns the manifest, or `None` if it is damaged or missing.
    pub fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref()
    }

    /// The states of SHA-256 that the manifest lists, or `None` if it lists none or is damaged.
    /// They are only hints.
    pub(crate) fn sha256_intermediate_states(
        &self,
    ) -> io::Result<Option<Sha256IntermediateStates>> {
        Ok(section(&*self.file, &self.frames, Section::Manifest)?
            .and_then(|json| manifest::states(&json)))
    }

    /// Returns whether the parts that opening has read are intact: the header, the seek table, the
    /// manifest and the chunk checksums.
    pub fn has_sound_ends(&self) -> bool {
        let holds_whole_db =
            self.manifest().is_some_and(|manifest| manifest.facts.total_size <= manifest.size);
        self.has_header && self.has_table && holds_whole_db && self.chunk_sums.is_some()
    }

    /// Length of the decompressed file in bytes.
    pub(crate) fn plain_bytes(&self) -> u64 {
        self.frames.plain_bytes()
    }

    /// Returns the number of chunks.
    pub fn chunks(&self) -> usize {
        self.frames.chunks.len()
    }

    /// The size of a page in bytes, if the manifest has a possible one.
    pub(super) fn page_size(&self) -> Option<u64> {
        Some(u64::from(self.manifest()?.facts.page_size)).filter(|size| *size >= MIN_PAGE_BYTES)
    }

    /// Whether `stored` matches the checksum of chunk `number`. True if the checksums are lost.
    pub(super) fn matches_chunk_sum(&self, number: usize, stored: &[u8]) -> bool {
        self.chunk_sums.as_ref().is_none_or(|sums| matches_crc(sums, number as u64, stored))
    }

    /// Decompresses a chunk into `bytes`. Of a damaged one, it keeps the pages that match their
    /// checksums.
    pub(super) fn decompress(
        &self,
        number: usize,
        chunk: &Chunk,
        mut bytes: Vec<u8>,
    ) -> io::Result<Plain> {
        let stored = self.file.read(chunk.stored.clone())?;
        resize(&mut bytes, chunk.plain.end - chunk.plain.start)?;
        if Decompressor::default().decompress_exact(&stored, &mut bytes)?
            && self.matches_chunk_sum(number, &stored)
        {
            return Ok(Plain { bytes, lost: None });
        }

        let (Some(sums), Some(page_size)) = (self.page_sums()?, self.page_size()) else {
            bytes.fill(0);
            return Ok(Plain { bytes, lost: Some(vec![chunk.plain.clone()]) });
        };

        // Adjacent lost pages are merged into one range.
        let mut lost: Vec<Range<u64>> = Vec::new();
        let starts = chunk.plain.clone().step_by(page_size as usize);
        for (start, page) in starts.zip(bytes.chunks_mut(page_size as usize)) {
            if !matches_crc(sums, start / page_size, page) {
                page.fill(0);
                let first = lost.pop_if(|last| last.end == start).map_or(start, |last| last.start);
                lost.push(first..start + page.len() as u64);
            }
        }
        Ok(Plain { bytes, lost: Some(lost) })
    }

    /// Whether the page checksums are those of `snapshot`.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn has_sums_of(&self, snapshot: &[u8]) -> io::Result<bool> {
        let (Some(sums), Some(page_size)) = (self.page_sums()?, self.page_size()) else {
            return Ok(false);
        };
        let pages = snapshot.par_chunks(page_size as usize).enumerate();
        Ok(pages.all(|(number, page)| matches_crc(sums, number as u64, page)))
    }

    /// Whether the pages in `bytes`, which begin at `offset` in the snapshot, match their
    /// checksums.
    pub(crate) fn has_sums_at(&self, offset: u64, bytes: &[u8]) -> io::Result<bool> {
        Ok(self.page_sums()?.zip(self.page_size()).is_some_and(|(sums, page_size)| {
            let mut pages = (offset / page_size..).zip(bytes.chunks(page_size as usize));
            pages.all(|(number, page)| matches_crc(sums, number, page))
        }))
    }

    /// Reads the `section` at `place`. Returns `None` if it is damaged.
    pub(super) fn payload(
        &self,
        section: Section,
        place: &Range<u64>,
    ) -> io::Result<Option<Vec<u8>>> {
        payload(&*self.file, &self.frames, section, place)
    }

    fn page_sums(&self) -> io::Result<Option<&[u8]>> {
        if let Some(cached) = self.page_sums.get() {
            return Ok(cached.as_deref());
        }
        let sums = section(&*self.file, &self.frames, Section::PageSums)?;
        Ok(self.page_sums.get_or_init(|| sums).as_deref())
    }

    /// Calls `each` with the live keys from `from` on, in order, until it returns false. Returns
    /// false if a damaged part of the index ended the list early.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn keys(&self, from: &[u8], mut each: impl FnMut(&Entry<'_>) -> bool) -> io::Result<bool> {
        let directory = section(&*self.file, &self.frames, Section::Directory)?;
        let (first_entries, blocks) =
            (directory.as_deref().and_then(index::decode), self.frames.blocks());
        let Some(first_entries) =
            first_entries.filter(|first_entries| first_entries.len() == blocks.len())
        else {
            return Ok(false);
        };

        let start = first_entries.partition_point(|first| first.key <= from).saturating_sub(1);
        for (first, place) in first_entries.iter().zip(blocks).skip(start) {
            let Some(stored) = self.payload(Section::Keys, place)? else { return Ok(false) };
            let block = index::decompress(&stored)?;
            let entries = block.as_deref().and_then(index::decode);
            let Some(entries) = entries.filter(|entries| entries.first() == Some(first)) else {
                return Ok(false);
            };
            if !entries.iter().filter(|entry| entry.key >= from).all(&mut each) {
                break;
            }
        }
        Ok(true)
    }
}

/// Whether `range` shares a byte with one of `ranges`.
pub(super) fn overlaps(ranges: &[Range<u64>], range: &Range<u64>) -> bool {
    ranges.iter().any(|other| other.start < range.end && range.start < other.end)
}

/// Whether `bytes` match the checksum with this `number` in a list.
fn matches_crc(sums: &[u8], number: u64, bytes: &[u8]) -> bool {
    let stored = usize::try_from(number * 4).ok().and_then(|offset| Raw::new(sums).u32_le(offset));
    stored == Some(crc32fast::hash(bytes))
}

/// Reads one of [`Section::LAST`]. Returns `None` if it is damaged or missing.
pub(super) fn section(
    file: &dyn ReadAt,
    frames: &Frames,
    section: Section,
) -> io::Result<Option<Vec<u8>>> {
    let Some(place) = frames.place(section) else { return Ok(None) };
    payload(file, frames, section, &place)
}

/// Reads the `section` at `place`. Returns `None` if it is damaged. One that is too long is not
/// read.
fn payload(
    file: &dyn ReadAt,
    frames: &Frames,
    section: Section,
    place: &Range<u64>,
) -> io::Result<Option<Vec<u8>>> {
    if place.end - place.start > frames.max_section_bytes(section) {
        return Ok(None);
    }
    Ok(section.into_payload(file.read(place.clone())?))
}

/// Reads the JSON of the manifest. Of a long one it reads only the head, if that is intact.
fn manifest_json(file: &dyn ReadAt, frames: &Frames) -> io::Result<Option<Vec<u8>>> {
    if let Some(place) = frames.place(Section::Manifest).filter(|it| it.end - it.start > HEAD_BYTES)
    {
        let beginning = file.read(place.start..place.start + HEAD_BYTES)?;
        if let Some(head) = Section::Manifest.unchecked_payload(&beginning).and_then(manifest::head)
        {
            return Ok(Some(head));
        }
    }
    section(file, frames, Section::Manifest)
}
