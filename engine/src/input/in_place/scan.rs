//! The pass over a compressed snapshot: summarises its pages, and computes its digest.
//!
//! A page begins wherever a header has the id of its place. Free pages keep such headers, and may claim overflow pages that
//! have been reused since. So a page with another header inside is left out, and no byte is summarised twice.

use super::{
    IntegrityLevel, StreamingScanNeeds,
    stop::Stop,
    summaries::{Collecting, Run},
    summary::Summariser,
};
use crate::{
    base::progress::Progress,
    base::sha256::{PrehashedSpans, Sha256Hasher, Sha256IntermediateStates},
    formats::bolt::{PageId, page::Page},
    input::container::Container,
    keyspace::rewrite::LeafPageFiller,
};

/// No longer page is read into memory. With etcd's default limit for requests, a leaf has less than 8 MiB.
const LONGEST_PAGE_BYTES: u64 = 64 << 20;

/// The parameters of the pass. The sizes are those of the manifest; the caller compares them with the meta pages.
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
struct Pages {
    whole: Run,
    /// Where the first page begins in the chunk. The bytes before it may continue one of an earlier chunk.
    first: usize,
    /// The page that continues in the next chunk.
    cut: Option<Cut>,
}

/// The beginning of a page.
struct Cut {
    id: PageId,
    bytes: Vec<u8>,
    len_bytes: usize,
}

impl Scan<'_> {
    pub fn run(
        &self,
        summaries: &mut Collecting,
        filling: Option<&LeafPageFiller<'_>>,
    ) -> Result<Scanned, Stop> {
        self.progress.begin("read", self.container.plain_bytes());
        let hashed = (self.wanted.integrity_level >= IntegrityLevel::TreeAndDigest)
            .then(Sha256Hasher::default);
        let hints =
            if hashed.is_some() { self.container.sha256_intermediate_states()? } else { None };
        let hints = hints.as_ref().unwrap_or(Sha256IntermediateStates::NONE);
        let (mut scanned, mut cut) = (Scanned { hashed, ..Scanned::default() }, None);
        let in_order = |start, bytes: &[u8], (mut pages, chain): (Pages, PrehashedSpans)| {
            let (database, trailer) = self.split(start, bytes);
            scanned.hashed.iter_mut().for_each(|hashed| hashed.add_chained(database, &chain));
            scanned.metas.extend(database.iter().take(2 * self.page_size - scanned.metas.len()));
            scanned.trailer.extend_from_slice(trailer);
            let longer = cut.take().and_then(|cut| self.resume(cut, database, &mut pages));
            cut = pages.cut.or(longer);
            summaries.add(pages.whole)?;
            filling.inspect(|it| it.passed(start..start + bytes.len() as u64));
            self.progress.advance(bytes.len() as u64);
            Ok(self.progress.go_on()?)
        };
        let at_once = |start, bytes: &[u8]| -> Result<_, Stop> {
            filling.inspect(|it| it.copy(start, bytes));
            Ok((self.pages(start, bytes)?, hints.chain(start, self.split(start, bytes).0)))
        };
        Stop::unless(self.container.pass(|_| true, at_once, in_order)?).map(|()| scanned)
    }

    /// Splits the chunk at `start` into its part of the database and the rest.
    fn split<'b>(&self, start: u64, bytes: &'b [u8]) -> (&'b [u8], &'b [u8]) {
        bytes.split_at(self.size_bytes.saturating_sub(start).min(bytes.len() as u64) as usize)
    }

    fn pages(&self, start: u64, bytes: &[u8]) -> Result<Pages, Stop> {
        let page_size = self.page_size as u64;
        Stop::unless(start.is_multiple_of(page_size))?;
        if self.wanted.integrity_level >= IntegrityLevel::TreeDigestAndPageChecksums {
            Stop::unless(self.container.has_sums_at(start, bytes)?)?;
        }
        let (bytes, _) = self.split(start, bytes);
        let head = |at: usize| {
            let page = Page::claimed(PageId((start + at as u64) / page_size), &bytes[at..])?;
            let is_own = page.header.id == page.id.0 && page.header.flags.is_known();
            is_own.then(|| (at, page.id, page.physical() * page_size))
        };
        let mut heads = (0..bytes.len()).step_by(self.page_size).filter_map(head).peekable();
        let first = heads.peek().map_or(bytes.len(), |(at, ..)| *at);
        let mut pages = Pages { whole: Run::default(), first, cut: None };
        let mut summariser = Summariser::new(self.wanted);
        while let Some((at, id, len)) = heads.next() {
            let next = heads.peek().map(|(at, ..)| *at);
            let room = &bytes[at..next.unwrap_or(bytes.len())];
            if len <= room.len() as u64 {
                let page = Page::alone(id, &room[..len as usize])?;
                pages.whole.add(&mut summariser, &page, start + at as u64);
            } else if next.is_none() && len <= LONGEST_PAGE_BYTES {
                pages.cut = Some(Cut { id, bytes: room.to_vec(), len_bytes: len as usize });
            }
        }
        Ok(pages)
    }

    /// Continues a page with the `bytes` of the next chunk, and adds it to the `pages` of that. Returns it if it is longer still.
    fn resume(&self, mut cut: Cut, bytes: &[u8], pages: &mut Pages) -> Option<Cut> {
        cut.bytes.extend_from_slice(&bytes[..pages.first.min(cut.len_bytes - cut.bytes.len())]);
        if cut.bytes.len() < cut.len_bytes {
            return (pages.first == bytes.len()).then_some(cut);
        }
        let (page, offset) = (Page::claimed(cut.id, &cut.bytes)?, cut.id.0 * self.page_size as u64);
        pages.whole.add(&mut Summariser::new(self.wanted), &page, offset);
        None
    }
}
