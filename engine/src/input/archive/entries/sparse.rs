//! Reads files with holes from a pax archive, which the `tar` crate cannot do. bsdtar stores the
//! segments of a WAL in this way.
//!
//! Source: the manual of GNU tar, "Storing Sparse Files".

use std::{
    collections::VecDeque,
    io::{self, Read},
};

/// Maximum number of stored pieces of a file. No db or segment has more.
const MAX_PIECES: u64 = 1 << 20;
/// The size of a tar block in bytes.
const BLOCK_BYTES: usize = 512;
/// Maximum number of decimal digits in a `u64`.
const MAX_DIGITS: usize = 20;

/// A file with holes.
pub(super) struct Sparse {
    /// The real name of the file, if the entry is stored under another.
    pub name: Option<Vec<u8>>,
    pub size: u64,
    /// The offset and the length of each stored piece, in turn.
    pieces: VecDeque<u64>,
}

impl Sparse {
    /// Reads the map of an entry. Returns `None` if it has no holes.
    pub fn of(entry: &mut tar::Entry<'_, impl Read>) -> io::Result<Option<Self>> {
        let (mut name, mut size, mut pieces, mut has_map_inside) =
            (None, None, VecDeque::new(), false);
        for extension in entry.pax_extensions()?.into_iter().flatten().flatten() {
            let value = extension.value_bytes();
            match extension.key_bytes().strip_prefix(b"GNU.sparse.") {
                Some(b"name") => name = Some(value.to_vec()),
                Some(b"size" | b"realsize") => size = Some(parse_number(value)?),
                Some(b"major") => has_map_inside = value == b"1",
                Some(b"map" | b"offset" | b"numbytes") => {
                    for digits in value.split(|byte| *byte == b',') {
                        pieces.push_back(parse_number(digits)?);
                    }
                }
                _ => {}
            }
        }
        let Some(size) = size else { return Ok(None) };
        let pieces = if has_map_inside { read_map(entry)? } else { pieces };
        Ok(Some(Self { name, size, pieces }))
    }

    /// Reads the whole file from its `stored` pieces.
    pub fn reader(self, stored: impl Read) -> impl Read {
        SparseReader { sparse: self, stored, offset: 0 }
    }
}

fn invalid_map() -> io::Error {
    io::Error::other("a tar entry has an invalid sparse map")
}

fn parse_number(digits: &[u8]) -> io::Result<u64> {
    str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).ok_or_else(invalid_map)
}

/// Reads the sparse map at the start of an entry's data: the number of pieces, and then the offset
/// and length of each. It has one number on each line, and is padded to whole blocks.
fn read_map(entry: &mut impl Read) -> io::Result<VecDeque<u64>> {
    let (mut numbers, mut digits, mut block) = (VecDeque::new(), Vec::new(), [0; BLOCK_BYTES]);
    loop {
        entry.read_exact(&mut block)?;
        for byte in block {
            match byte {
                b'\n' => numbers.push_back(parse_number(&std::mem::take(&mut digits))?),
                _ if digits.len() < MAX_DIGITS => digits.push(byte),
                _ => return Err(invalid_map()),
            }
            match numbers.front() {
                Some(count) if *count > MAX_PIECES => return Err(invalid_map()),
                Some(count) if numbers.len() as u64 > 2 * count => return Ok(numbers.split_off(1)),
                _ => {}
            }
        }
    }
}

/// Reads the stored pieces of a file, with zeros in the holes between them.
struct SparseReader<R> {
    sparse: Sparse,
    stored: R,
    offset: u64,
}

impl<R: Read> Read for SparseReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Sparse { size, pieces, .. } = &mut self.sparse;
        let len = loop {
            let start = pieces.front().map_or(*size, |start| *start.min(size));
            let end = start.saturating_add(pieces.get(1).copied().unwrap_or_default()).min(*size);
            if self.offset < start {
                break io::repeat(0).take(start - self.offset).read(buffer)?;
            } else if self.offset < end || pieces.len() < 2 {
                break self.stored.by_ref().take(end.saturating_sub(self.offset)).read(buffer)?;
            }
            pieces.drain(..2);
        };
        self.offset += len as u64;
        Ok(len)
    }
}
