//! Writes a compressed snapshot in one pass. The threads compress a *wave*, which is a batch of
//! consecutive chunks, while the previous wave is written.

use std::{
    io::{self, Write},
    sync::mpsc::{Receiver, SyncSender, sync_channel},
};

use super::{
    Entry, Facts, Manifest, frames, index,
    layout::{CHUNK_BYTES, FORMAT, HEADER, Section},
    order, zstd,
};
use crate::{
    base::parallel,
    base::progress::Progress,
    base::sha256::Sha256Hasher,
    keyspace::snapshot::{Digest, TRAILER},
};

/// The zstd level unless the caller chooses one. Higher levels take longer, and save little space on Kubernetes objects.
pub const DEFAULT_LEVEL: i32 = 1;
/// How many chunks each thread compresses in one wave.
const CHUNKS_PER_THREAD: usize = 4;
/// No wave has more chunks. This limits the memory on machines with many cores.
const MAX_WAVE_CHUNKS: usize = 64;

/// The bytes to compress.
#[derive(Clone, Copy, Debug)]
pub enum Contents<'a> {
    /// A complete file.
    File {
        /// Its bytes.
        bytes: &'a [u8],
        /// Their SHA-256, if it is known.
        sha256: Option<Digest>,
    },
    /// A database, to which the writer appends the digest.
    Database {
        /// The two meta pages.
        metas: &'a [u8],
        /// All other pages.
        pages: &'a [u8],
    },
}

/// What the caller knows about the SHA-256 of a [`Contents::File`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum KnownSha256<'a> {
    Nothing,
    /// It has hashed all bytes.
    Hashed(&'a Sha256Hasher),
    /// The file ends with this digest, which nobody has checked. The writer fails if it is wrong.
    UncheckedTrailer(Digest),
}

impl<'a> From<Option<&'a Sha256Hasher>> for KnownSha256<'a> {
    fn from(hashed: Option<&'a Sha256Hasher>) -> Self {
        hashed.map_or(Self::Nothing, Self::Hashed)
    }
}

/// Describes what was compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// Length of the decompressed file in bytes.
    pub plain_bytes: u64,
    /// The digest that the writer appended, if any.
    pub trailer: Option<Digest>,
    /// SHA-256 of the whole decompressed file.
    pub sha256: Digest,
}

/// Compresses `contents` at a zstd `level` and writes the result to `out`. `keys` must be sorted.
/// The bytes do not depend on the number of threads.
///
/// # Errors
/// If writing fails. If the work was interrupted, the error contains
/// [`Interrupted`](crate::progress::Interrupted).
pub fn write(
    contents: Contents<'_>,
    facts: &Facts,
    keys: &[Entry<'_>],
    level: i32,
    out: &mut (dyn Write + Send),
    progress: &dyn Progress,
) -> io::Result<Written> {
    write_hashed((contents, KnownSha256::Nothing), facts, keys, level, out, progress)
}

/// Like [`write()`], for a caller that knows more about the digest.
pub(crate) fn write_hashed(
    (contents, known): (Contents<'_>, KnownSha256<'_>),
    facts: &Facts,
    keys: &[Entry<'_>],
    level: i32,
    out: &mut (dyn Write + Send),
    progress: &dyn Progress,
) -> io::Result<Written> {
    let wave = (CHUNKS_PER_THREAD * rayon::current_num_threads()).min(MAX_WAVE_CHUNKS);
    // Frames go to the output thread, and their buffers come back for reuse.
    let (frames, pending_frames) = sync_channel::<Vec<u8>>(wave);
    let (recycle, spare) = sync_channel(2 * wave);
    let mut writer = Writer {
        frames,
        spare,
        wave,
        level,
        page_size: facts.page_size.max(1) as usize,
        sizes: Vec::new(),
        page_sums: Vec::new(),
        chunk_sums: Vec::new(),
    };

    std::thread::scope(|scope| {
        let output = scope.spawn(|| {
            pending_frames.into_iter().try_for_each(|frame| {
                out.write_all(&frame)?;
                // If the writer has enough spare frames, this one is freed.
                let _ = recycle.try_send(frame);
                Ok(())
            })
        });
        let written = writer.write_file(contents, known, facts, keys, progress);
        drop(writer);
        // If the output failed, its error is the reason why the writer stopped.
        output.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(written)
    })
}

/// Creates the frames of the file, and sends them to the thread that writes the output.
struct Writer {
    frames: SyncSender<Vec<u8>>,
    /// The buffers of written frames. They are reused, because an allocator may return their pages
    /// to the kernel, and each new frame would fault them in again.
    spare: Receiver<Vec<u8>>,
    /// Number of frames that are compressed together.
    wave: usize,
    level: i32,
    page_size: usize,
    /// The stored and the decompressed length of each frame so far.
    sizes: Vec<(usize, usize)>,
    page_sums: Vec<u8>,
    chunk_sums: Vec<u8>,
}

impl Writer {
    /// Writes all frames in the order of the format: header, chunks, index, checksums, manifest and
    /// seek table.
    fn write_file(
        &mut self,
        contents: Contents<'_>,
        known: KnownSha256<'_>,
        facts: &Facts,
        keys: &[Entry<'_>],
        progress: &dyn Progress,
    ) -> io::Result<Written> {
        HEADER.iter().try_for_each(|frame| self.write_frame(frame.to_vec(), 0))?;
        let (written, hashed) = self.write_snapshot(contents, known, progress)?;
        self.write_index(keys, contents)?;

        let manifest = Manifest {
            format: FORMAT,
            tool: concat!("etcdsnap ", env!("CARGO_PKG_VERSION")).to_owned(),
            size: written.plain_bytes,
            sha256: written.sha256.to_string(),
            facts: facts.clone(),
        };
        self.write_frame(Section::PageSums.frame(&self.page_sums)?, 0)?;
        self.write_frame(Section::ChunkSums.frame(&self.chunk_sums)?, 0)?;
        self.write_frame(
            Section::Manifest.frame(manifest.encode(hashed.states())?.as_bytes())?,
            0,
        )?;
        self.write_frame(frames::encode_seek_table(&self.sizes)?, 0)?;
        Ok(written)
    }

    /// Compresses the snapshot, and meanwhile hashes what the caller has not hashed. A
    /// [`Contents::Database`] gets its digest appended.
    fn write_snapshot(
        &mut self,
        contents: Contents<'_>,
        known: KnownSha256<'_>,
        progress: &dyn Progress,
    ) -> io::Result<(Written, Sha256Hasher)> {
        let chunk_bytes = CHUNK_BYTES.next_multiple_of(self.page_size);
        let (first, rest, sha256, known) = match contents {
            Contents::File { bytes, sha256 } => (Vec::new(), bytes, sha256, known),
            Contents::Database { metas, pages } => {
                // The metas share the first chunk with other pages, so that each chunk begins where
                // a span of the SHA-256 states does.
                let (first, rest) =
                    pages.split_at(chunk_bytes.saturating_sub(metas.len()).min(pages.len()));
                ([metas, first].concat(), rest, None, KnownSha256::Nothing)
            }
        };

        let len_bytes = first.len() + rest.len();
        progress.begin("write", len_bytes as u64);
        let (mut hasher, mut unhashed_bytes) = match known {
            KnownSha256::Nothing => (Sha256Hasher::default(), len_bytes),
            KnownSha256::Hashed(hasher) => (hasher.clone(), 0),
            KnownSha256::UncheckedTrailer(_) => {
                (Sha256Hasher::default(), len_bytes.saturating_sub(TRAILER))
            }
        };
        for wave in [&first[..]].into_iter().chain(rest.chunks(chunk_bytes * self.wave)) {
            progress.go_on().map_err(io::Error::other)?;
            let unhashed = &wave[..wave.len().min(unhashed_bytes)];
            unhashed_bytes -= unhashed.len();
            parallel::join(|| hasher.add(unhashed), || self.write_chunks(wave, chunk_bytes)).1?;
            progress.advance(wave.len() as u64);
        }

        if let KnownSha256::UncheckedTrailer(stored) = known
            && hasher.append_own_digest().0 != stored
        {
            return Err(io::Error::other("the snapshot does not match its SHA-256 checksum"));
        }
        let trailer =
            matches!(contents, Contents::Database { .. }).then(|| hasher.append_own_digest().0);
        if let Some(Digest(trailer)) = &trailer {
            self.write_chunks(trailer, chunk_bytes)?;
        }

        let plain_bytes = self.sizes.iter().map(|(_, plain)| *plain as u64).sum();
        Ok((
            Written { plain_bytes, trailer, sha256: sha256.unwrap_or_else(|| hasher.digest()) },
            hasher,
        ))
    }

    /// Compresses the chunks of one wave in parallel, records their checksums, and writes them in
    /// order.
    fn write_chunks(&mut self, wave: &[u8], chunk_bytes: usize) -> io::Result<()> {
        let sum = |bytes: &[u8]| crc32fast::hash(bytes).to_le_bytes();
        let compress = |(chunk, spare): (&[u8], Vec<u8>)| {
            let page_sums: Vec<u8> = chunk.chunks(self.page_size).flat_map(sum).collect();
            let frame = zstd::compress_with_checksum(chunk, self.level, spare)?;
            Ok((sum(&frame), frame, chunk.len(), page_sums))
        };
        let with_spare = |chunk| (chunk, self.spare.try_recv().unwrap_or_default());
        let chunks: Vec<_> = wave.chunks(chunk_bytes).map(with_spare).collect();
        let chunks: io::Result<Vec<_>> =
            parallel::map_owned(chunks, compress).into_iter().collect();

        for (sum, frame, plain, page_sums) in chunks? {
            self.page_sums.extend(page_sums);
            self.chunk_sums.extend(sum);
            self.write_frame(frame, plain)?;
        }
        Ok(())
    }

    /// Writes the blocks of the key index, each with its revisions, and then their directory.
    fn write_index(&mut self, keys: &[Entry<'_>], contents: Contents<'_>) -> io::Result<()> {
        let (blocks, level) = (index::blocks(keys), self.level);
        for wave in blocks.chunks(self.wave) {
            let frame = |block: &&[Entry<'_>]| {
                let mut payload = index::compress(block, level)?;
                payload.extend(order::frame(block, contents).into_iter().flatten());
                Section::Keys.frame(&payload)
            };
            let frames: io::Result<Vec<_>> = parallel::try_map(wave, frame);
            frames?.into_iter().try_for_each(|frame| self.write_frame(frame, 0))?;
        }

        let first_entries: Vec<_> =
            blocks.iter().filter_map(|block| block.first().cloned()).collect();
        self.write_frame(Section::Directory.frame(&index::encode(&first_entries))?, 0)
    }

    /// Adds `frame` to the seek table, and sends it to the output thread.
    fn write_frame(&mut self, frame: Vec<u8>, plain_bytes: usize) -> io::Result<()> {
        self.sizes.push((frame.len(), plain_bytes));
        self.frames.send(frame).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
