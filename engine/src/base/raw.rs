//! Bounds-checked little- and big-endian reads from untrusted bytes.
//!
//! Nothing here can panic: a read past the end returns `None`, and the caller adds the place in the
//! file to the error.

use byteorder::{BigEndian, ByteOrder, LittleEndian};

/// A view of untrusted bytes that checks the bounds of every read.
#[derive(Clone, Copy, Debug)]
pub struct Raw<'a> {
    bytes: &'a [u8],
}

impl<'a> Raw<'a> {
    /// Wraps `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The `len` bytes at `offset`, or `None` if they extend past the end.
    pub fn slice(&self, offset: usize, len: usize) -> Option<&'a [u8]> {
        self.bytes.get(offset..offset.checked_add(len)?)
    }

    /// The bytes from `offset` to the end.
    pub fn tail(&self, offset: usize) -> Option<&'a [u8]> {
        self.bytes.get(offset..)
    }

    /// Little-endian u16 at `offset`.
    pub(crate) fn u16_le(&self, offset: usize) -> Option<u16> {
        self.slice(offset, 2).map(LittleEndian::read_u16)
    }

    /// Little-endian u32 at `offset`.
    pub(crate) fn u32_le(&self, offset: usize) -> Option<u32> {
        self.slice(offset, 4).map(LittleEndian::read_u32)
    }

    /// Little-endian u64 at `offset`.
    pub(crate) fn u64_le(&self, offset: usize) -> Option<u64> {
        self.slice(offset, 8).map(LittleEndian::read_u64)
    }

    /// Big-endian u64 at `offset`.
    pub(crate) fn u64_be(&self, offset: usize) -> Option<u64> {
        self.slice(offset, 8).map(BigEndian::read_u64)
    }
}

/// Returns `left < right`. Most keys are revisions, which are 17 bytes long, so it first compares
/// 17 bytes as integers, without calling `memcmp`.
#[inline]
pub(crate) fn is_less(left: &[u8], right: &[u8]) -> bool {
    let prefix = |key: &[u8]| {
        let (first, rest) = key.split_first_chunk()?;
        Some((u128::from_be_bytes(*first), *rest.first()?))
    };
    match prefix(left).zip(prefix(right)) {
        Some((left, right)) if left != right => left < right,
        _ => left < right,
    }
}

/// Whether all `bytes` are zero. Unlike a loop, a comparison is fast in an unoptimised build too.
pub(crate) fn is_zeroed(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|chunk| ZEROS.starts_with(chunk))
}
