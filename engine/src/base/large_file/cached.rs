//! Writes through the page cache, in pieces of a size that is fast on every machine.

use std::{fs::File, io};

use crate::base::os::FileExt as _;

/// The longest write through the page cache, in bytes.
///
/// Linux allocates blocks of memory as large as the write, up to 2 MiB. In a virtual machine, free
/// blocks of that size may have been returned to the hypervisor, which is slow to provide them
/// again.
pub(crate) const CACHED_WRITE_BYTES: usize = 256 << 10;

/// Writes `bytes` at `offset` of a file that is not open for direct I/O.
pub(crate) fn write_cached(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    aligned_pieces(bytes, offset).try_for_each(|(piece, offset)| file.write_all_at(piece, offset))
}

/// Splits `bytes` at the multiples of [`CACHED_WRITE_BYTES`] in the file, because only an aligned
/// write gets one block of the page cache. Returns each piece with its offset.
fn aligned_pieces(mut bytes: &[u8], mut offset: u64) -> impl Iterator<Item = (&[u8], u64)> {
    std::iter::from_fn(move || {
        let to_boundary = CACHED_WRITE_BYTES - (offset % CACHED_WRITE_BYTES as u64) as usize;
        let piece =
            bytes.split_off(..to_boundary.min(bytes.len())).filter(|piece| !piece.is_empty())?;
        let start = offset;
        offset = offset.saturating_add(piece.len() as u64);
        Some((piece, start))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_piece_crosses_a_multiple_of_the_write_size() {
        const FULL: usize = CACHED_WRITE_BYTES;
        let pieces = |offset: usize, len: usize| {
            let bytes = vec![0; len];
            let pieces = aligned_pieces(&bytes, offset as u64);
            Vec::from_iter(pieces.map(|(piece, offset)| (offset as usize, piece.len())))
        };

        assert_eq!(pieces(5, 0), []);
        assert_eq!(pieces(5, 10), [(5, 10)]);
        assert_eq!(pieces(FULL, 2 * FULL), [(FULL, FULL), (2 * FULL, FULL)]);
        assert_eq!(pieces(FULL - 3, FULL + 7), [(FULL - 3, 3), (FULL, FULL), (2 * FULL, 4)]);
    }
}
