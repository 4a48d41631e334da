//! Keeps the summaries of all pages until the outline has taken their place.
//!
//! They are stored in runs, each sorted by revision. The outline is written in that order, so it
//! reads each run from its beginning to its end, however scattered the pages are. A temporary file
//! shrinks meanwhile, as the outline grows.

use std::{
    cell::Cell,
    fs::File,
    io::{self, Write as _},
    ops::Range,
    path::Path,
};

use super::{
    buffer::Buffer,
    stop::Stop,
    summary::{Summariser, Summary, UNRANKED},
};
use crate::{
    base::os,
    base::source::{Access, Source, prefetch_all},
    formats::bolt::{PageId, page::Page},
};

/// A run is sorted and stored when it has this many bytes.
const RUN_BYTES: usize = 2 << 20;
/// Space is given back in regions of about this many bytes.
const REGION_BYTES: u64 = 256 << 10;
/// The offset for a page without a summary.
const NO_SUMMARY: u64 = u64::MAX;
/// How many bytes at the start of a summary are prefetched.
const PREFETCH_BYTES: usize = 192;

/// A batch of summaries. The *rank* of a page is the first revision of a leaf of the key space, and
/// [`UNRANKED`] for any other page.
#[derive(Default)]
pub(super) struct Run {
    bytes: Vec<u8>,
    /// The rank, the page and the bytes of each.
    pages: Vec<(i64, PageId, Range<usize>)>,
}

impl Run {
    /// Adds `page`, which is at `offset` in the snapshot.
    pub fn add(&mut self, summariser: &mut Summariser, page: &Page<'_>, offset: u64) {
        let start = self.bytes.len();
        let rank = summariser.summarise_page(page, offset, &mut self.bytes);
        self.pages.push((rank, page.id, start..self.bytes.len()));
    }
}

/// Collects the summaries during the pass.
pub(super) struct SummariesBuilder {
    run: Run,
    buffer: Buffer,
    len_bytes: u64,
    /// For each page, where its summary begins.
    offsets: Vec<u64>,
    /// Parts of the buffer, each with its highest rank.
    regions: Vec<(i64, Range<u64>)>,
}

impl SummariesBuilder {
    pub fn new(buffer: Buffer) -> Self {
        Self { run: Run::default(), buffer, len_bytes: 0, offsets: Vec::new(), regions: Vec::new() }
    }

    /// Appends the summaries of one chunk to the current run, and stores that if it is full.
    pub fn add(&mut self, more: Run) -> io::Result<()> {
        let (shift, pages) = (self.run.bytes.len(), more.pages.into_iter());
        self.run.pages.extend(
            pages.map(|(rank, id, range)| (rank, id, shift + range.start..shift + range.end)),
        );
        self.run.bytes.extend(more.bytes);
        if self.run.bytes.len() < RUN_BYTES { Ok(()) } else { self.store_run() }
    }

    /// Sorts the current run by rank and appends it to the buffer. Its ranked pages are divided
    /// into regions, whose space can be given back separately.
    fn store_run(&mut self) -> io::Result<()> {
        self.run.pages.sort_by_key(|(rank, ..)| *rank);
        let mut pages = self.run.pages.iter().peekable();
        let mut start = self.len_bytes;
        while let Some((rank, id, bytes)) = pages.next() {
            self.offsets.resize(self.offsets.len().max(id.0 as usize + 1), NO_SUMMARY);
            self.offsets[id.0 as usize] = self.len_bytes;
            self.buffer.write_all(&self.run.bytes[bytes.clone()])?;
            self.len_bytes += bytes.len() as u64;
            let is_last = pages.peek().is_none_or(|(next, ..)| *next == UNRANKED);
            if *rank != UNRANKED && (is_last || self.len_bytes - start >= REGION_BYTES) {
                self.regions.push((*rank, start..self.len_bytes));
                start = self.len_bytes;
            }
        }

        self.run.pages.clear();
        self.run.bytes.clear();
        Ok(())
    }

    /// Stores the last run, and opens the summaries for reading. `label` names them in errors.
    pub fn finish(mut self, label: &Path, access: Access) -> Result<Summaries, Stop> {
        self.store_run()?;
        let Self { buffer, offsets, mut regions, .. } = self;
        regions.sort_unstable_by_key(|(rank, _)| *rank);
        let (source, file) = buffer.into_source(label, access)?;
        Ok(Summaries { source, file, offsets, regions, released: Cell::new(0) })
    }
}

/// The summaries of all pages.
pub(super) struct Summaries {
    pub source: Source,
    file: Option<File>,
    offsets: Vec<u64>,
    regions: Vec<(i64, Range<u64>)>,
    /// How many of the regions were given back.
    released: Cell<usize>,
}

impl Summaries {
    /// Decodes the summary of page `id`. A page without one is a doubt.
    pub fn get(&self, id: PageId) -> Result<Summary<'_>, Stop> {
        Summary::decode(id, self.bytes(id).ok_or(Stop::Doubt)?)
    }

    /// Asks the processor to load a summary that will be read soon.
    pub fn prefetch(&self, id: PageId) {
        self.bytes(id).inspect(|bytes| prefetch_all(&bytes[..bytes.len().min(PREFETCH_BYTES)]));
    }

    /// The stored bytes from the summary of page `id` on.
    fn bytes(&self, id: PageId) -> Option<&[u8]> {
        let offset = self.offsets.get(usize::try_from(id.0).ok()?)?;
        self.source.bytes().get(usize::try_from(*offset).ok()?..)
    }

    /// Gives back the space of the leaves that begin before `revision`. Reading one of them
    /// afterwards is a doubt.
    pub fn release_before(&self, revision: i64) {
        let Some(file) = &self.file else { return };
        let unreleased = self.regions.iter().skip(self.released.get());
        for (_, region) in unreleased.take_while(|(rank, _)| *rank < revision) {
            // If the system cannot do this, the space is free a moment later, with the whole file.
            let _ = os::punch(file, region.clone());
            self.released.set(self.released.get() + 1);
        }
    }
}
