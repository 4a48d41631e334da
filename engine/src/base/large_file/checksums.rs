//! Compares a finished file with what was written to it.

use std::{fs::File, io};

use super::{ALIGNMENT, Buffer, LARGE_FILE_BYTES, PIECE_BYTES};
use crate::base::{
    crc32c::crc32c,
    os::{self, FileExt as _, set_direct},
    parallel,
};

/// How many threads read at the same time, so that the disk does not wait for the checksums.
const READERS: usize = 4;

/// Holds the checksums of the pieces of a file that are to be read back.
#[derive(Debug, Default)]
pub struct Checksums(Vec<Checksum>);

/// The position, length and CRC-32C of one written piece.
#[derive(Clone, Copy, Debug)]
pub(super) struct Checksum {
    offset: u64,
    len: usize,
    crc: u32,
}

impl Checksum {
    pub(super) fn of(offset: u64, bytes: &[u8]) -> Self {
        Self { offset, len: bytes.len(), crc: crc32c(bytes) }
    }

    /// Whether the piece has the length and alignment that direct I/O needs.
    fn allows_direct_read(&self) -> bool {
        self.len == PIECE_BYTES && self.offset.is_multiple_of(ALIGNMENT as u64)
    }

    /// Reads the piece back from `file` into `buffer`, and fails if its checksum differs.
    fn verify(&self, file: &File, buffer: &mut Buffer) -> io::Result<()> {
        let Self { offset, len, crc } = *self;
        let on_disk = buffer.bytes().get_mut(..len).unwrap_or_default();
        // Drop the range from the cache, so that the disk is read. If the kernel refuses, the data
        // comes from the cache.
        os::drop_cache(file, offset, len);
        match file.read_exact_at(on_disk, offset) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                // The file system may refuse direct I/O only at the first read.
                set_direct(file, false)?;
                file.read_exact_at(on_disk, offset)?;
            }
            other => other?,
        }

        if crc32c(on_disk) == crc {
            return Ok(());
        }
        let message = format!(
            "the data read back differs from what was written, between the offsets {offset} and {}, so the disk cannot be trusted",
            offset.saturating_add(len as u64)
        );
        Err(io::Error::new(io::ErrorKind::InvalidData, message))
    }
}

impl Checksums {
    pub(super) fn extend(&mut self, checksum: Option<Checksum>) {
        self.0.extend(checksum);
    }

    /// Reads the pieces from the disk, and compares their checksums. If there are many, several
    /// threads read them with direct I/O. `file` must have been synced.
    ///
    /// # Errors
    /// If the data cannot be read, or differs from what was written.
    pub fn read_back(&self, file: &File) -> io::Result<()> {
        let is_large = self.0.len() as u64 * PIECE_BYTES as u64 >= LARGE_FILE_BYTES;
        let (direct_pieces, other_pieces): (Vec<Checksum>, Vec<Checksum>) =
            self.0.iter().partition(|piece| is_large && piece.allows_direct_read());

        if !direct_pieces.is_empty() {
            let is_direct = set_direct(file, true).is_ok();
            let batches = direct_pieces.chunks(direct_pieces.len().div_ceil(READERS));
            let results: Vec<io::Result<()>> =
                parallel::map_owned(batches, |batch| verify_all(batch, file, Buffer::huge()));
            if is_direct {
                set_direct(file, false)?;
            }
            results.into_iter().collect::<io::Result<()>>()?;
        }
        verify_all(&other_pieces, file, Buffer::new())
    }
}

fn verify_all(pieces: &[Checksum], file: &File, mut buffer: Buffer) -> io::Result<()> {
    pieces.iter().try_for_each(|piece| piece.verify(file, &mut buffer))
}
