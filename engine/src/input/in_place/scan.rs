//! The pass over a compressed snapshot: summarises its pages, and computes its digest.
//!
//! A page begins wherever a header has the id of its place. Free pages keep such headers, and may
//! claim overflow pages that have been reused since. So a page with another header inside is left
//! out, and no byte is summarised twice.

use super::{
    IntegrityLevel, StreamingScanNeeds,
    stop::Stop,
    summaries::{Run, SummariesBuilder},
    summary::Summariser,
};
use crate::{
    base::progress::Progress,
    base::sha256::{PrehashedSpans, Sha256Hasher, Sha256IntermediateStates},
    formats::bolt::{PageId, page::Page},
    input::container::Container,
    keyspace::rewrite::LeafPageFiller,
};

/// Maximum length of a page that spans chunks, because it is assembled in memory. With etcd's
/// default limit for requests, a leaf has less than 8 MiB.
const MAX_PAGE_BYTES: u64 = 64 << 20;

/// The parameters of the pass. The sizes are those of the manifest; the caller compares them with
/// the meta pages.
pub(super) struct Scan<'s> {
    pub container: &'s Container,
    pub page_size: usize,
    pub size_bytes: u64,
    pub wanted: StreamingScanNeeds,
    pub progress: &'s dyn Progress,
}

/// What the pass has found besides the summaries.
#[derive(Default)]
pub(super) struct Scanned {
    /// The first two pages.
    pub metas: Vec<u8>,
    /// What follows the database.
    pub trailer: Vec<u8>,
    /// The SHA-256 of the database, if it is wanted.
    pub hashed: Option<Sha256Hasher>,
}

/// The pages of one chunk.
struct ChunkPages {
    /// The summaries of the pages that end in this chunk.
    complete: Run,
    /// Where the first page begins in the chunk. The bytes before it may continue one of an earlier
    /// chunk.
    first: usize,
    /// The page that continues in the next chunk.
    partial: Option<PartialPage>,
}

/// The beginning of a page that continues in a later chunk.
struct PartialPage {
    id: PageId,
    bytes: Vec<u8>,
    /// The length of the whole page, with its overflow pages.
    len_bytes: usize,
}

impl Scan<'_> {
    /// Decompresses each chunk once, and adds its pages to `summaries`. A `filler` gets each chunk
    /// too. Pages are summarised in parallel, apart from those that span chunks.
    pub fn run(
        &self,
        summaries: &mut SummariesBuilder,
        filler: Option<&LeafPageFiller<'_>>,
    ) -> Result<Scanned, Stop> {
        self.progress.begin("read", self.container.plain_bytes());
        let hashed = (self.wanted.integrity_level >= IntegrityLevel::TreeAndDigest)
            .then(Sha256Hasher::default);
        let hints =
            if hashed.is_some() { self.container.sha256_intermediate_states()? } else { None };
        let hints = hints.as_ref().unwrap_or(Sha256IntermediateStates::NONE);
        let (mut scanned, mut partial) = (Scanned { hashed, ..Scanned::default() }, None);

        let in_order =
            |start, bytes: &[u8], (mut pages, prehashed): (ChunkPages, PrehashedSpans)| {
                let (database, trailer) = self.split(start, bytes);
                scanned
                    .hashed
                    .iter_mut()
                    .for_each(|hashed| hashed.add_chained(database, &prehashed));
                scanned
                    .metas
                    .extend(database.iter().take(2 * self.page_size - scanned.metas.len()));
                scanned.trailer.extend_from_slice(trailer);
                let unfinished = partial
                    .take()
                    .and_then(|partial| self.continue_page(partial, database, &mut pages));
                partial = pages.partial.or(unfinished);
                summaries.add(pages.complete)?;
                filler.inspect(|it| it.passed(start..start + bytes.len() as u64));
                self.progress.advance(bytes.len() as u64);
                Ok(self.progress.go_on()?)
            };
        let in_parallel = |start, bytes: &[u8]| -> Result<_, Stop> {
            filler.inspect(|it| it.copy(start, bytes));
            Ok((
                self.summarise_chunk(start, bytes)?,
                hints.chain(start, self.split(start, bytes).0),
            ))
        };
        Stop::unless(self.container.pass(|_| true, in_parallel, in_order)?).map(|()| scanned)
    }

    /// Splits the chunk at `start` into its part of the database and the rest.
    fn split<'b>(&self, start: u64, bytes: &'b [u8]) -> (&'b [u8], &'b [u8]) {
        bytes.split_at(self.size_bytes.saturating_sub(start).min(bytes.len() as u64) as usize)
    }

    /// Summarises the pages of the chunk at `start`. A page with another page's header inside it is
    /// left out.
    fn summarise_chunk(&self, start: u64, bytes: &[u8]) -> Result<ChunkPages, Stop> {
        let page_size = self.page_size as u64;
        Stop::unless(start.is_multiple_of(page_size))?;
        if self.wanted.integrity_level >= IntegrityLevel::TreeDigestAndPageChecksums {
            Stop::unless(self.container.has_sums_at(start, bytes)?)?;
        }

        let (bytes, _) = self.split(start, bytes);
        let header_at = |offset: usize| {
            let page =
                Page::claimed(PageId((start + offset as u64) / page_size), &bytes[offset..])?;
            let is_page_start = page.header.id == page.id.0 && page.header.flags.is_known();
            is_page_start.then(|| (offset, page.id, page.physical() * page_size))
        };
        let mut headers = (0..bytes.len()).step_by(self.page_size).filter_map(header_at).peekable();

        let first = headers.peek().map_or(bytes.len(), |(offset, ..)| *offset);
        let mut pages = ChunkPages { complete: Run::default(), first, partial: None };
        let mut summariser = Summariser::new(self.wanted);
        while let Some((offset, id, len)) = headers.next() {
            let next = headers.peek().map(|(offset, ..)| *offset);
            let available = &bytes[offset..next.unwrap_or(bytes.len())];
            if len <= available.len() as u64 {
                let page = Page::alone(id, &available[..len as usize])?;
                pages.complete.add(&mut summariser, &page, start + offset as u64);
            } else if next.is_none() && len <= MAX_PAGE_BYTES {
                pages.partial =
                    Some(PartialPage { id, bytes: available.to_vec(), len_bytes: len as usize });
            }
        }
        Ok(pages)
    }

    /// Continues a page with the `bytes` of the next chunk. A complete page is added to that
    /// chunk's `pages`. An incomplete one is returned, unless another page begins inside it.
    fn continue_page(
        &self,
        mut partial: PartialPage,
        bytes: &[u8],
        pages: &mut ChunkPages,
    ) -> Option<PartialPage> {
        partial
            .bytes
            .extend_from_slice(&bytes[..pages.first.min(partial.len_bytes - partial.bytes.len())]);
        if partial.bytes.len() < partial.len_bytes {
            return (pages.first == bytes.len()).then_some(partial);
        }
        let (page, offset) =
            (Page::claimed(partial.id, &partial.bytes)?, partial.id.0 * self.page_size as u64);
        pages.complete.add(&mut Summariser::new(self.wanted), &page, offset);
        None
    }
}
