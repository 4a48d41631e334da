//! Writes large files quickly: one part is written while the next is prepared, and the page cache
//! is bypassed if the file system allows it.
//!
//! The page cache copies the data once more and evicts what other processes use, and the final sync
//! then waits for gigabytes at once. Small files do use the page cache, because that is faster for
//! them, and so does a file that a server reads next.
//!
//! With direct I/O, `save` of a plain snapshot takes 0.68 times as long as with ordinary writes.
//! `benches/scripts.md` has the method.
//!
//! Long pieces that are aligned, as those of a mapped file are, go to the disk without a copy.
//!
//! A file is read back only after it is complete, because network shares and mounted buckets may
//! refuse that earlier: see [`Bulk::reading_back`].

mod cached;
mod checksums;
mod pipeline;

use std::{
    fs::File,
    io::{self, Seek, SeekFrom, Write},
};

pub(crate) use self::cached::{CACHED_WRITE_BYTES, write_cached};
pub use self::checksums::Checksums;
use self::pipeline::{Piece, Pipeline};

use crate::{
    base::os::{self, FileExt as _, set_direct},
    base::source::{begin_writeback, exceeds_cache, prefer_huge_pages},
};

/// The length of a piece in bytes. With direct I/O, one system call writes it.
const PIECE_BYTES: usize = 4 << 20;
/// Alignment of memory and offsets that direct I/O needs.
const ALIGNMENT: usize = 4096;
/// Size and alignment of a huge page on most processors.
const HUGE_PAGE: usize = 2 << 20;
/// How many pieces may be in progress while the next one is filled.
const PIECES_IN_FLIGHT: usize = 3;
/// Files smaller than this use the page cache.
const LARGE_FILE_BYTES: u64 = 32 << 20;

/// Selects how much of a file is read back from the disk to verify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadBack {
    /// Reads back only the meta pages and the end of the file. This costs almost no time.
    Ends,
    /// Reads back every byte. If the disk is the bottleneck, writing takes twice as long.
    All,
}

/// How the bytes of a large file reach the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// Direct I/O bypasses the page cache.
    Direct,
    /// The bytes pass through the page cache, which keeps them. The disk gets each piece at once,
    /// so the final sync is short.
    Cached,
}

impl Route {
    /// Chooses the route for files of `size_bytes` in total that another program reads next. They
    /// stay in the page cache for that program, unless they would not fit.
    pub fn to_reader(size_bytes: u64) -> Self {
        if size_bytes >= LARGE_FILE_BYTES && exceeds_cache(size_bytes) {
            Self::Direct
        } else {
            Self::Cached
        }
    }
}

/// Receives the content of the file piece by piece, in the order of writing: offset and bytes.
pub type Reader = Box<dyn FnMut(u64, &[u8]) -> io::Result<()> + Send>;

/// A buffer with the alignment that direct I/O needs.
struct Buffer {
    memory: Vec<u8>,
    /// The index of the first aligned byte in `memory`.
    start: usize,
}

impl Buffer {
    fn new() -> Self {
        let memory = vec![0; PIECE_BYTES + HUGE_PAGE];
        let start = memory.as_ptr().align_offset(HUGE_PAGE).min(HUGE_PAGE);
        Self { memory, start }
    }

    /// Creates a buffer that asks for huge pages. With small pages, the kernel splits each write of
    /// a large file into many requests to the disk.
    fn huge() -> Self {
        let mut buffer = Self::new();
        prefer_huge_pages(buffer.bytes());
        buffer
    }

    fn bytes(&mut self) -> &mut [u8] {
        self.memory.get_mut(self.start..self.start + PIECE_BYTES).unwrap_or_default()
    }
}

impl std::fmt::Debug for Buffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Buffer").finish_non_exhaustive()
    }
}

/// Writes a file from its start, or from the position set with [`Seek`]. [`Write::flush`] waits
/// until the kernel has all data; the caller must call [`Bulk::finish`] and sync the file.
#[derive(Debug)]
pub struct Bulk<'f> {
    file: &'f File,
    pipeline: Pipeline,
    buffer: Buffer,
    /// How many bytes of `buffer` are used.
    filled: usize,
    /// The offset in the file at which `buffer` will be written.
    offset: u64,
    /// The file may not become longer than this.
    max_len: u64,
    /// Whether the file is open for direct I/O at the moment.
    direct: bool,
    /// Whether the file is large and takes [`Route::Cached`].
    cached: bool,
    /// How much of the file will be read back, if any.
    read_back: Option<ReadBack>,
    /// Whether a reader receives the data.
    has_reader: bool,
    /// Whether the file was opened for direct I/O at first.
    began_direct: bool,
}

impl<'f> Bulk<'f> {
    /// Writes to `file`, whose final size will be about `size_bytes`.
    ///
    /// # Errors
    /// If the file descriptor cannot be duplicated.
    pub fn new(file: &'f File, size_bytes: u64) -> io::Result<Self> {
        Self::routed(Route::Direct, file, size_bytes)
    }

    /// Like [`Bulk::new`], on the given route.
    pub(crate) fn routed(route: Route, file: &'f File, size_bytes: u64) -> io::Result<Self> {
        Self::begin(route, file, size_bytes, None, None)
    }

    /// Like [`Bulk::new`], but also passes everything to `reader`, if there is one, in the order of
    /// writing. It refuses to write more than twice `size_bytes`. [`Bulk::finish`] returns the
    /// checksums with which the caller reads the file back.
    ///
    /// # Errors
    /// If the file descriptor cannot be duplicated.
    pub fn reading_back(
        file: &'f File,
        size_bytes: u64,
        read_back: ReadBack,
        reader: Option<Reader>,
    ) -> io::Result<Self> {
        Self::begin(Route::Direct, file, size_bytes, Some(read_back), reader)
    }

    /// Like [`Bulk::reading_back`], on the given route.
    pub(crate) fn begin(
        route: Route,
        file: &'f File,
        size_bytes: u64,
        read_back: Option<ReadBack>,
        reader: Option<Reader>,
    ) -> io::Result<Self> {
        let large = size_bytes >= LARGE_FILE_BYTES;
        let cached = large && route == Route::Cached;
        // Some file systems refuse direct I/O here, while others refuse the first write.
        let direct = large && !cached && set_direct(file, true).is_ok();
        Ok(Self {
            file,
            has_reader: reader.is_some(),
            pipeline: Pipeline::new(file.try_clone()?, reader, large),
            buffer: if large { Buffer::huge() } else { Buffer::new() },
            filled: 0,
            offset: 0,
            max_len: read_back.map_or(u64::MAX, |_| size_bytes.saturating_mul(2)),
            direct,
            cached,
            read_back,
            began_direct: direct,
        })
    }

    /// Writes the rest. Nothing can be appended afterwards, because some mounts complete a file as
    /// soon as one of its descriptors is closed.
    ///
    /// # Errors
    /// If a write has failed, or the file system cannot store the file.
    pub fn finish(mut self) -> io::Result<Checksums> {
        self.flush()?;
        self.pipeline.finish()
    }

    /// Writes `bytes` at `offset`. Whatever lies between the earlier writes and this one is a hole.
    pub(crate) fn write_all_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if offset != self.offset.saturating_add(self.filled as u64) {
            self.seek(SeekFrom::Start(offset))?;
        }
        if self.try_write_unbuffered(bytes)? { Ok(()) } else { self.write_all(bytes) }
    }

    /// Writes `piece` straight from the caller's memory, and returns whether it did. This is
    /// possible only for an aligned piece of a large file that needs neither a checksum nor a pass
    /// through the [`Reader`].
    fn try_write_unbuffered(&mut self, piece: &[u8]) -> io::Result<bool> {
        let offset = self.offset.saturating_add(self.filled as u64);
        let end = offset.saturating_add(piece.len() as u64);
        let is_aligned = [piece.as_ptr().addr() as u64, self.offset, offset, end]
            .iter()
            .all(|position| position.is_multiple_of(ALIGNMENT as u64));
        if !(self.direct || self.cached)
            || self.read_back == Some(ReadBack::All)
            || self.has_reader
            || !is_aligned
            || end > self.max_len
        {
            return Ok(false);
        }

        if self.filled > 0 {
            self.send(false)?;
        }
        let written = match self.direct {
            true => self.file.write_all_at(piece, offset),
            false => write_cached(self.file, piece, offset),
        };
        match written {
            Ok(()) => self.offset = end,
            // Fall back to the buffer. Copying an unreadable page of a memory map lets the SIGBUS
            // handler record it, and the pipeline handles a refusal of direct I/O.
            Err(error) if os::is_bad_buffer(&error) => return Ok(false),
            Err(error) => return Err(error),
        }
        if self.cached {
            begin_writeback(self.file, offset, piece.len() as u64);
        }
        Ok(true)
    }

    /// Returns the length of the current piece when it is full. On [`Route::Cached`], the piece is
    /// shortened so that it ends at a multiple of [`CACHED_WRITE_BYTES`], where writes are split
    /// anyway.
    fn piece_capacity(&self) -> usize {
        PIECE_BYTES
            - if self.cached { (self.offset % CACHED_WRITE_BYTES as u64) as usize } else { 0 }
    }

    /// Queues the current buffer for writing, and decides whether it is read back.
    fn submit_buffer(&mut self) -> io::Result<()> {
        let (len, offset) = (self.filled, self.offset);
        if self.direct && (len < PIECE_BYTES || !offset.is_multiple_of(ALIGNMENT as u64)) {
            // Direct I/O cannot write the tail, or a piece that starts within a block.
            self.pipeline.wait_all()?;
            self.direct = false;
            set_direct(self.file, false)?;
        }
        if offset.saturating_add(len as u64) > self.max_len {
            // This happens, for example, if pages of the source overlap. The caller reports that
            // damage.
            return Err(io::ErrorKind::FileTooLarge.into());
        }

        // `ReadBack::Ends` skips the full pieces of a large file.
        let is_body = self.direct || self.cached && len == self.piece_capacity();
        self.send(self.read_back.is_some_and(|extent| extent == ReadBack::All || !is_body))
    }

    /// Hands the current buffer to the pipeline, and continues with a free one. With `read_back`,
    /// the pipeline keeps a checksum of the piece.
    fn send(&mut self, read_back: bool) -> io::Result<()> {
        let (len, offset) = (std::mem::take(&mut self.filled), self.offset);
        self.offset = offset.saturating_add(len as u64);
        let next = self.pipeline.free_buffer()?;
        let buffer = std::mem::replace(&mut self.buffer, next);
        let (direct, write_back) = (self.direct, self.cached);
        self.pipeline.send(Piece { buffer, len, offset, direct, read_back, write_back })
    }
}

impl Write for Bulk<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(piece) = bytes.get(..PIECE_BYTES)
            && self.try_write_unbuffered(piece)?
        {
            return Ok(PIECE_BYTES);
        }

        let (filled, capacity) = (self.filled, self.piece_capacity());
        let room = self.buffer.bytes().get_mut(filled..capacity).unwrap_or_default();
        let len = room.len().min(bytes.len());
        if let (Some(room), Some(bytes)) = (room.get_mut(..len), bytes.get(..len)) {
            room.copy_from_slice(bytes);
        }
        self.filled += len;
        if self.filled == capacity {
            self.submit_buffer()?;
        }
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.filled > 0 {
            self.submit_buffer()?;
        }
        self.pipeline.wait_all()
    }
}

impl Seek for Bulk<'_> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Start(offset) = position else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        self.flush()?;
        self.offset = offset;
        Ok(offset)
    }
}

impl Drop for Bulk<'_> {
    fn drop(&mut self) {
        if self.began_direct {
            // The caller may continue to use the file, and expects normal I/O.
            let _ = set_direct(self.file, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;
    use crate::base::source::{self, FaultGuard, Source};

    #[test]
    #[ignore = "slow: runs in the gate"]
    fn what_is_written_is_what_was_given_at_any_size_and_offset() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        for (start, len) in [
            (0, 0),
            (0, 1),
            (8192, 5000),
            (2048, PIECE_BYTES * 3 + 17),
            (8192, PIECE_BYTES * 4),
            (0, LARGE_FILE_BYTES as usize + 999),
        ] {
            for (route, hint) in [
                (Route::Direct, len as u64),
                (Route::Direct, LARGE_FILE_BYTES),
                (Route::Cached, LARGE_FILE_BYTES),
            ] {
                let file = File::create(&path).unwrap();
                let mut expected = vec![0; start];
                expected.extend((0..len).map(|at| (at / 7 % 251) as u8));
                let mut bulk = Bulk::routed(route, &file, hint).unwrap();
                bulk.seek(SeekFrom::Start(start as u64)).unwrap();
                for piece in expected.get(start..).unwrap().chunks(100_003) {
                    bulk.write_all(piece).unwrap();
                }
                // Like the metas: at the beginning, but written last.
                if start >= 8 {
                    bulk.seek(SeekFrom::Start(0)).unwrap();
                    bulk.write_all(b"12345678").unwrap();
                    expected[..8].copy_from_slice(b"12345678");
                }
                bulk.flush().unwrap();
                drop(bulk);
                (&file).write_all(b"").unwrap();
                assert!(fs::read(&path).unwrap() == expected, "{start} {len} {hint}");
                let flags = rustix::fs::fcntl_getfl(&file).unwrap();
                assert!(!flags.contains(rustix::fs::OFlags::DIRECT), "left past the cache");
            }
        }
    }

    /// Such pieces are written without a copy, unless the map has lost them.
    #[test]
    fn aligned_pieces_of_a_map_arrive_and_a_lost_one_is_the_fault_of_the_source() {
        let dir = tempfile::tempdir().unwrap();
        let (input, output) = (dir.path().join("input"), dir.path().join("output"));
        let bytes: Vec<u8> = (0..3 * PIECE_BYTES + 999).map(|at| (at / 7 % 251) as u8).collect();
        for (head, kept) in
            [(0, bytes.len()), (8192, bytes.len()), (100, bytes.len()), (0, PIECE_BYTES + 8192)]
        {
            fs::write(&input, &bytes).unwrap();
            let source = Source::map(&input, FaultGuard::install().unwrap()).unwrap();
            File::options().write(true).open(&input).unwrap().set_len(kept as u64).unwrap();
            let file = File::create(&output).unwrap();
            let mut bulk = Bulk::new(&file, LARGE_FILE_BYTES).unwrap();
            bulk.write_all(&bytes[..head]).unwrap();
            source.bytes().chunks(PIECE_BYTES).for_each(|piece| bulk.write_all(piece).unwrap());
            bulk.flush().unwrap();
            let expected = [&bytes[..head], &bytes[..kept], &vec![0; bytes.len() - kept]].concat();
            assert!(fs::read(&output).unwrap() == expected, "{head} {kept}");
            let is_fault = matches!(source.check(), Err(source::Error::Fault { .. }));
            assert_eq!(is_fault, kept < bytes.len());
        }
    }

    fn read_back(dir: &Path, all: ReadBack, spoil: Option<u64>) -> io::Result<(Vec<u8>, Vec<u8>)> {
        use std::sync::{Arc, Mutex};
        let path = dir.join("back");
        let _ = fs::remove_file(&path);
        let file = File::create(&path)?;
        let seen = Arc::new(Mutex::new(Vec::new()));
        let (shown, spoiled) = (Arc::clone(&seen), File::options().write(true).open(&path)?);
        let reader: Reader = Box::new(move |offset, bytes: &[u8]| {
            let mut shown = shown.lock().unwrap();
            let start = usize::try_from(offset).unwrap();
            let end = shown.len().max(start + bytes.len());
            shown.resize(end, 0);
            shown[start..start + bytes.len()].copy_from_slice(bytes);
            Ok(())
        });
        let bytes: Vec<u8> =
            (0..LARGE_FILE_BYTES as usize + 999).map(|at| (at / 7 % 251) as u8).collect();
        let mut bulk = Bulk::reading_back(&file, bytes.len() as u64, all, Some(reader))?;
        bulk.seek(SeekFrom::Start(8192))?;
        bulk.write_all(&bytes[8192..])?;
        bulk.seek(SeekFrom::Start(0))?;
        bulk.write_all(&bytes[..8192])?;
        let checksums = bulk.finish()?;
        file.sync_all()?;
        if let Some(offset) = spoil {
            spoiled.write_all_at(b"~", offset)?;
            spoiled.sync_all()?;
        }
        checksums.read_back(&File::open(&path)?)?;
        let seen = seen.lock().unwrap().clone();
        Ok((bytes, seen))
    }

    #[test]
    #[ignore = "slow: runs in the extended checks"]
    fn what_is_read_back_is_what_was_written_and_the_rest_comes_from_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        for all in [ReadBack::Ends, ReadBack::All] {
            let (bytes, seen) = read_back(dir.path(), all, None).unwrap();
            assert!(bytes == seen && fs::read(dir.path().join("back")).unwrap() == bytes);
            // Simulates a disk that changed data, in the metas and in the tail.
            for (offset, start) in [(4000, 0), (LARGE_FILE_BYTES + 500, 8192 + 7 * PIECE_BYTES)] {
                let error = read_back(dir.path(), all, Some(offset)).unwrap_err();
                assert!(error.to_string().contains(&format!("offsets {start} and")), "{error}");
            }
        }
        let error = read_back(dir.path(), ReadBack::All, Some(LARGE_FILE_BYTES / 2)).unwrap_err();
        assert!(error.to_string().contains("the data read back differs"), "{error}");
    }

    #[test]
    fn who_reads_back_can_refuse() {
        let dir = tempfile::tempdir().unwrap();
        for len in [10, LARGE_FILE_BYTES as usize + 1] {
            let path = dir.path().join(len.to_string());
            let file = File::create(&path).unwrap();
            let refuse: Reader = Box::new(|_, _| Err(io::Error::other("refused")));
            let mut bulk =
                Bulk::reading_back(&file, len as u64, ReadBack::Ends, Some(refuse)).unwrap();
            let written = bulk.write_all(&vec![1; len]).and_then(|()| bulk.flush());
            assert_eq!(written.unwrap_err().to_string(), "refused", "{len}");
        }
    }

    #[test]
    fn a_full_disk_is_an_error_of_the_writer() {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let mut bulk = Bulk::new(&full, LARGE_FILE_BYTES).unwrap();
        let piece = vec![1; PIECE_BYTES];
        let written = (0..20).try_for_each(|_| bulk.write_all(&piece)).and_then(|()| bulk.flush());
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}
