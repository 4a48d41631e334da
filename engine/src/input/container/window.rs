//! Reads any bytes of a compressed snapshot, and decompresses each chunk as rarely as possible.

use std::{
    borrow::Cow,
    cell::OnceCell,
    collections::VecDeque,
    io,
    ops::Range,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use super::{
    Container, SpooledChunks,
    frames::Chunk,
    read::{Plain, overlaps},
};
use crate::base::parallel;

/// How many bytes of decompressed chunks stay in memory.
const RECENT_BYTES: usize = 32 << 20;
/// How many chunks stay in memory, however short they are.
const RECENT_CHUNKS: usize = 64;
/// Up to this many reads from the spool cost less than waking the thread pool for them.
const SERIAL_READS: usize = 1024;

/// The chunks that were used last.
#[derive(Default)]
pub(super) struct RecentChunks {
    /// The chunks with their numbers, the most recently used first.
    chunks: Mutex<VecDeque<(usize, Arc<Plain>)>>,
    /// The bytes of all chunks that were ever added.
    added_bytes: AtomicU64,
}

impl RecentChunks {
    /// Returns chunk `number` if it is in memory, and marks it as the most recently used.
    fn get(&self, number: usize) -> Option<Arc<Plain>> {
        let mut recent = self.chunks.lock().unwrap_or_else(PoisonError::into_inner);
        let index = recent.iter().position(|(cached, _)| *cached == number)?;
        let (_, plain) = recent.remove(index)?;
        recent.push_front((number, Arc::clone(&plain)));
        Some(plain)
    }

    /// Evicts old chunks until one of `len_bytes` fits. Returns the buffer of an evicted chunk for
    /// reuse, because an allocator would keep freed memory for each thread.
    fn make_room(&self, len_bytes: usize) -> Vec<u8> {
        let mut recent = self.chunks.lock().unwrap_or_else(PoisonError::into_inner);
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
        self.added_bytes.fetch_add(plain.bytes.len() as u64, Relaxed);
        self.chunks.lock().unwrap_or_else(PoisonError::into_inner).push_front((number, plain));
    }
}

/// One chunk, and access to the chunks after it.
pub(crate) struct Window<'c> {
    container: &'c Container,
    spool: Option<&'c SpooledChunks>,
    number: usize,
    chunk: &'c Chunk,
    /// Empty until a read needs bytes that are not in the spool.
    plain: OnceCell<Arc<Plain>>,
}

impl Window<'_> {
    /// Returns a `range` of the snapshot that begins in this chunk, or `None` if one of its bytes
    /// is lost or does not exist.
    pub fn get(&self, range: &Range<u64>) -> io::Result<Option<Cow<'_, [u8]>>> {
        let first = self.part(range)?.filter(|_| range.end <= self.container.plain_bytes());
        let Some(mut bytes) = first else { return Ok(None) };
        let mut number = self.number;
        while range.start + (bytes.len() as u64) < range.end {
            number += 1;
            let Some(next) = self.container.window(number, self.spool) else { return Ok(None) };
            let Some(part) = next.part(range)? else { return Ok(None) };
            bytes.to_mut().extend_from_slice(&part);
        }
        Ok(Some(bytes))
    }

    /// Returns the part of `range` that is in this chunk, or `None` if a byte of it is lost.
    fn part(&self, range: &Range<u64>) -> io::Result<Option<Cow<'_, [u8]>>> {
        let Range { start, end } = self.chunk.plain;
        let part = range.start.clamp(start, end)..range.end.clamp(start, end);
        if part.start > part.end {
            return Ok(None);
        }
        if self.plain.get().is_none()
            && let Some(bytes) = self.spool.and_then(|spool| spool.read(self.number, &part))
        {
            return Ok(Some(bytes.into()));
        }

        let Plain { bytes, lost } = self.plain()?;
        let is_lost = lost.as_ref().is_some_and(|lost| overlaps(lost, range));
        let bytes = bytes.get((part.start - start) as usize..(part.end - start) as usize);
        Ok(bytes.filter(|_| !is_lost).map(Cow::from))
    }

    /// The decompressed chunk. The first call also adds it to the spool, if there is one.
    fn plain(&self) -> io::Result<&Plain> {
        if let Some(plain) = self.plain.get() {
            return Ok(plain);
        }
        let decompress = || self.container.recent_or_decompressed(self.number, self.chunk);
        let plain = match self.spool {
            Some(spool) => spool.fill(self.number, self.chunk, decompress)?,
            None => decompress()?,
        };
        Ok(self.plain.get_or_init(|| plain))
    }
}

/// One of the offsets that [`Container::visit`] was given.
struct WantedOffset {
    chunk: usize,
    /// Its position among these offsets.
    number: usize,
}

impl Container {
    fn window<'c>(&'c self, number: usize, spool: Option<&'c SpooledChunks>) -> Option<Window<'c>> {
        let chunk = self.frames.chunks.get(number)?;
        Some(Window { container: self, spool, number, chunk, plain: OnceCell::new() })
    }

    fn recent_or_decompressed(&self, number: usize, chunk: &Chunk) -> io::Result<Arc<Plain>> {
        if let Some(plain) = self.recent.get(number) {
            return Ok(plain);
        }
        let memory = self.recent.make_room((chunk.plain.end - chunk.plain.start) as usize);
        let plain = Arc::new(self.decompress(number, chunk, memory)?);
        self.recent.add(number, Arc::clone(&plain));
        Ok(plain)
    }

    /// The number of the chunk that holds this `offset` of the snapshot.
    fn chunk_at(&self, offset: u64) -> usize {
        self.frames.chunks.partition_point(|chunk| chunk.plain.end <= offset)
    }

    /// How many bytes all calls of [`Container::visit`] have decompressed.
    pub(crate) fn decompressed_bytes(&self) -> u64 {
        self.recent.added_bytes.load(Relaxed)
    }

    /// The bytes of the chunks that hold these `ranges` and are not in memory.
    pub(crate) fn bytes_to_decompress(&self, ranges: impl Iterator<Item = Range<u64>>) -> u64 {
        let mut is_counted = vec![false; self.chunks()];
        for (number, _) in &*self.recent.chunks.lock().unwrap_or_else(PoisonError::into_inner) {
            is_counted[*number] = true;
        }

        let mut bytes = 0;
        for range in ranges {
            let first = self.chunk_at(range.start);
            let chunks = self.frames.chunks[first..].iter().zip(&mut is_counted[first..]);
            for (chunk, is_counted) in chunks.take_while(|(it, _)| it.plain.start < range.end) {
                if !std::mem::replace(is_counted, true) {
                    bytes += chunk.plain.end - chunk.plain.start;
                }
            }
        }
        bytes
    }

    /// Calls `visit` with the number of each of these `offsets`, and with the chunk that holds it.
    /// The calls run in parallel and in the order of the file; the results have the order of
    /// `offsets`. Returns `None` if an offset does not exist or `visit` returns `None`. Chunks are
    /// read from the `spool`, or else added to it.
    pub(crate) fn visit<T: Send>(
        &self,
        offsets: impl Iterator<Item = u64>,
        spool: Option<&SpooledChunks>,
        visit: impl Fn(usize, &Window<'_>) -> io::Result<Option<T>> + Sync,
    ) -> io::Result<Option<Vec<T>>> {
        let by_chunk = self.group_by_chunk(&Vec::from_iter(offsets));
        let groups = Vec::from_iter(by_chunk.chunk_by(|left, right| left.chunk == right.chunk));
        // `Err(None)` stands for the result `None`.
        let visit_group = |group: &&[WantedOffset]| {
            let window = self.window(group[0].chunk, spool).ok_or(None)?;
            let mut results = Vec::with_capacity(group.len());
            for wanted in *group {
                results.push(visit(wanted.number, &window)?.ok_or(None)?);
            }
            Ok(results)
        };

        let is_cheap = by_chunk.len() <= SERIAL_READS
            && spool.is_some_and(|spool| groups.iter().all(|it| spool.has_chunk(it[0].chunk)));
        let visited = match is_cheap {
            true => groups.iter().map(visit_group).collect(),
            false => parallel::try_map(&groups, visit_group),
        };
        let visited = match visited {
            Ok(visited) => visited,
            Err(Some(error)) => return Err(error),
            Err(None) => return Ok(None),
        };

        // The results are put back in the order of `offsets`.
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
            wanted.push(WantedOffset { chunk: self.chunk_at(*offset), number });
        }
        wanted.sort_unstable_by_key(|wanted| wanted.chunk);
        wanted
    }

    /// Calls `decode` with each of these `ranges` of the snapshot, and returns the results in the
    /// same order. Returns `None` if a byte is lost or `decode` returns `None`.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn pieces<T: Send>(
        &self,
        ranges: &[Range<u64>],
        decode: impl Fn(&[u8]) -> Option<T> + Sync,
    ) -> io::Result<Option<Vec<T>>> {
        self.visit(ranges.iter().map(|range| range.start), None, |index, window| {
            Ok(window.get(&ranges[index])?.and_then(|bytes| decode(&bytes)))
        })
    }
}
