//! Reads any bytes of a compressed snapshot, and decompresses each chunk as rarely as possible.

use std::{
    borrow::Cow,
    collections::VecDeque,
    io,
    ops::Range,
    sync::{Arc, Mutex, PoisonError},
};

use super::{
    Container,
    read::{Plain, overlaps},
};
use crate::base::parallel;

/// How many bytes of decompressed chunks stay in memory.
const RECENT_BYTES: usize = 32 << 20;
/// How many chunks stay in memory, however short they are.
const RECENT_CHUNKS: usize = 64;

/// The chunks that were used last, with their numbers. The newest is the first.
#[derive(Default)]
pub(super) struct Recent(Mutex<VecDeque<(usize, Arc<Plain>)>>);

impl Recent {
    fn get(&self, number: usize) -> Option<Arc<Plain>> {
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let place = recent.iter().position(|(known, _)| *known == number)?;
        let (_, plain) = recent.remove(place)?;
        recent.push_front((number, Arc::clone(&plain)));
        Some(plain)
    }

    /// Forgets old chunks until one of `len_bytes` fits, and returns the memory of one of them. An allocator would keep
    /// freed memory for each thread.
    fn make_room(&self, len_bytes: usize) -> Vec<u8> {
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut bytes = len_bytes;
        let kept = recent.iter().take(RECENT_CHUNKS).take_while(|(_, plain)| {
            bytes += plain.bytes.capacity();
            bytes <= RECENT_BYTES
        });
        let kept = kept.count();
        let unused = recent.drain(kept..).find_map(|(_, plain)| Arc::into_inner(plain));
        unused.map(|plain| plain.bytes).unwrap_or_default()
    }

    fn add(&self, number: usize, plain: Arc<Plain>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push_front((number, plain));
    }
}

/// One decompressed chunk, and access to the chunks after it.
pub(crate) struct Window<'c> {
    container: &'c Container,
    number: usize,
    /// The offset of the chunk in the snapshot.
    start: u64,
    plain: Arc<Plain>,
}

impl Window<'_> {
    /// Returns a `range` of the snapshot that begins in this chunk, or `None` if one of its bytes is lost or does not
    /// exist.
    pub fn get(&self, range: &Range<u64>) -> io::Result<Option<Cow<'_, [u8]>>> {
        let first = self.part(range).filter(|_| range.end <= self.container.plain_bytes());
        let Some(mut bytes) = first.map(Cow::from) else { return Ok(None) };
        let mut number = self.number;
        while range.start + (bytes.len() as u64) < range.end {
            number += 1;
            let next = self.container.window(number)?;
            let Some(part) = next.as_ref().and_then(|next| next.part(range)) else {
                return Ok(None);
            };
            bytes.to_mut().extend_from_slice(part);
        }
        Ok(Some(bytes))
    }

    /// The part of `range` that is in this chunk.
    fn part(&self, range: &Range<u64>) -> Option<&[u8]> {
        let Plain { bytes, lost } = &*self.plain;
        let within = |offset: u64| offset.saturating_sub(self.start).min(bytes.len() as u64);
        let part = bytes.get(within(range.start) as usize..within(range.end) as usize);
        part.filter(|_| !lost.as_ref().is_some_and(|lost| overlaps(lost, range)))
    }
}

/// One of the offsets that [`Container::visit`] was given.
struct WantedOffset {
    chunk: usize,
    /// Its position among these offsets.
    number: usize,
}

impl Container {
    fn window(&self, number: usize) -> io::Result<Option<Window<'_>>> {
        let Some(chunk) = self.frames.chunks.get(number) else { return Ok(None) };
        let plain = match self.recent.get(number) {
            Some(plain) => plain,
            None => {
                let memory = self.recent.make_room((chunk.plain.end - chunk.plain.start) as usize);
                let plain = Arc::new(self.decompress(number, chunk, memory)?);
                self.recent.add(number, Arc::clone(&plain));
                plain
            }
        };
        Ok(Some(Window { container: self, number, start: chunk.plain.start, plain }))
    }

    /// Calls `visit` with the number of each of these `offsets`, and with the chunk that holds it. The calls run in
    /// parallel and in the order of the file; the results have the order of `offsets`. Returns `None` if an offset does
    /// not exist or `visit` returns `None`.
    pub(crate) fn visit<T: Send>(
        &self,
        offsets: impl Iterator<Item = u64>,
        visit: impl Fn(usize, &Window<'_>) -> io::Result<Option<T>> + Sync,
    ) -> io::Result<Option<Vec<T>>> {
        let by_chunk = self.group_by_chunk(&Vec::from_iter(offsets));
        let groups = Vec::from_iter(by_chunk.chunk_by(|one, next| one.chunk == next.chunk));
        // `Err(None)` stands for the result `None`.
        let visited = parallel::try_map(&groups, |group| {
            let window = self.window(group[0].chunk)?.ok_or(None)?;
            let mut results = Vec::with_capacity(group.len());
            for wanted in *group {
                results.push(visit(wanted.number, &window)?.ok_or(None)?);
            }
            Ok(results)
        });
        let visited = match visited {
            Ok(visited) => visited,
            Err(Some(error)) => return Err(error),
            Err(None) => return Ok(None),
        };
        let mut results = Vec::new();
        results.resize_with(by_chunk.len(), || None);
        for (wanted, result) in by_chunk.iter().zip(visited.into_iter().flatten()) {
            results[wanted.number] = Some(result);
        }
        Ok(results.into_iter().collect())
    }

    /// Finds the chunk of each of these `offsets`, and sorts them by it.
    fn group_by_chunk(&self, offsets: &[u64]) -> Vec<WantedOffset> {
        let mut wanted = Vec::with_capacity(offsets.len());
        for (number, offset) in offsets.iter().enumerate() {
            let chunk = self.frames.chunks.partition_point(|one| one.plain.end <= *offset);
            wanted.push(WantedOffset { chunk, number });
        }
        wanted.sort_unstable_by_key(|wanted| wanted.chunk);
        wanted
    }

    /// Calls `decode` with each of these `ranges` of the snapshot, and returns the results in the same order. Returns
    /// `None` if a byte is lost or `decode` returns `None`.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn pieces<T: Send>(
        &self,
        ranges: &[Range<u64>],
        decode: impl Fn(&[u8]) -> Option<T> + Sync,
    ) -> io::Result<Option<Vec<T>>> {
        self.visit(ranges.iter().map(|range| range.start), |at, window| {
            Ok(window.get(&ranges[at])?.and_then(|bytes| decode(&bytes)))
        })
    }
}
