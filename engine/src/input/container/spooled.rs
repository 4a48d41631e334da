//! A temporary file that keeps each chunk once it has been decompressed.

use std::{
    fs::File,
    io,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use super::{Container, frames::Chunk, read::Plain};
use crate::base::{large_file::write_cached, os::FileExt as _};

/// A sparse copy of the snapshot, which has only chunks that matched their checksums.
///
/// An I/O error of this file never fails a read, because the chunk can be decompressed again.
#[derive(Debug)]
pub(crate) struct SpooledChunks {
    file: File,
    /// Whether the file has each chunk. The lock keeps two threads from decompressing the same one.
    is_written: Vec<Mutex<bool>>,
    /// File systems let one thread write at a time, and the others would spin in the kernel.
    writing: Mutex<()>,
    written_bytes: AtomicU64,
    has_failed: AtomicBool,
}

impl SpooledChunks {
    /// Uses the empty `file` for the chunks of `container`.
    pub fn new(file: File, container: &Container) -> io::Result<Self> {
        file.set_len(container.plain_bytes())?;
        Ok(Self {
            file,
            is_written: (0..container.chunks()).map(|_| Mutex::new(false)).collect(),
            writing: Mutex::default(),
            written_bytes: AtomicU64::new(0),
            has_failed: AtomicBool::new(false),
        })
    }

    pub fn file(&self) -> &File {
        &self.file
    }

    pub fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Relaxed)
    }

    /// Whether a read or a write of the file has failed.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    pub(super) fn has_chunk(&self, number: usize) -> bool {
        number < self.is_written.len() && *self.lock(number)
    }

    /// Reads a `range` of the snapshot that lies within chunk `number`, if the file has that chunk.
    pub(super) fn read(&self, number: usize, range: &Range<u64>) -> Option<Vec<u8>> {
        if !self.has_chunk(number) {
            return None;
        }
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.succeeded(self.file.read_exact_at(&mut bytes, range.start)).then_some(bytes)
    }

    /// Returns the result of `decompress`, and writes it to the file unless it is damaged. Other
    /// readers of this chunk wait meanwhile, so `decompress` must not wait for the thread pool.
    pub(super) fn fill(
        &self,
        number: usize,
        chunk: &Chunk,
        decompress: impl FnOnce() -> io::Result<Arc<Plain>>,
    ) -> io::Result<Arc<Plain>> {
        let mut is_written = self.lock(number);
        let plain = decompress()?;
        if *is_written || plain.lost.is_some() || self.has_failed() {
            return Ok(plain);
        }

        let _only_writer = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.succeeded(write_cached(&self.file, &plain.bytes, chunk.plain.start)) {
            *is_written = true;
            self.written_bytes.fetch_add(plain.bytes.len() as u64, Relaxed);
        }
        Ok(plain)
    }

    fn lock(&self, number: usize) -> MutexGuard<'_, bool> {
        self.is_written[number].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether an operation on the file has succeeded. A failure is remembered.
    fn succeeded(&self, result: io::Result<()>) -> bool {
        result.inspect_err(|_| self.has_failed.store(true, Relaxed)).is_ok()
    }
}
