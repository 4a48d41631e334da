//! The index of live keys: blocks of sorted entries, and a directory with the first key of each
//! block.

use std::{io, ops::Range};

use prost::encoding::{decode_varint, encode_varint};

use super::{layout::MAX_PLAIN_BYTES, zstd};

/// A block ends after this many bytes of keys.
const BLOCK_BYTES: usize = 128 << 10;

/// A live key, and the place of its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<'k> {
    /// The key.
    pub key: &'k [u8],
    /// The bytes of the snapshot that hold its `mvccpb.KeyValue`.
    pub record: Range<u64>,
}

/// Divides sorted entries into blocks.
pub(super) fn blocks<'e, 'k>(entries: &'e [Entry<'k>]) -> Vec<&'e [Entry<'k>]> {
    let mut bytes = 0;
    let is_last = |entry: &Entry<'_>| {
        bytes += entry.key.len();
        let is_full = bytes >= BLOCK_BYTES;
        if is_full {
            bytes = 0;
        }
        is_full
    };
    entries.split_inclusive(is_last).collect()
}

/// Encodes entries. The numbers come before all keys, because that compresses better.
pub(super) fn encode(entries: &[Entry<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(entries.len() as u64, &mut bytes);
    for Entry { key, record } in entries {
        for number in [key.len() as u64, record.start, record.end - record.start] {
            encode_varint(number, &mut bytes);
        }
    }
    entries.iter().for_each(|entry| bytes.extend_from_slice(entry.key));
    bytes
}

/// Decodes the result of [`encode`]. Returns `None` for anything else, and if the keys are not in
/// order.
pub(super) fn decode(mut bytes: &[u8]) -> Option<Vec<Entry<'_>>> {
    let mut next_varint = || decode_varint(&mut bytes).ok();
    // A block has at least one byte for each key.
    let count = next_varint().filter(|count| *count <= BLOCK_BYTES as u64)?;
    let numbers = (0..count).map(|_| Some([next_varint()?, next_varint()?, next_varint()?]));
    let numbers: Vec<_> = numbers.collect::<Option<_>>()?;

    let entries = numbers.into_iter().map(|[key_len, start, len]| {
        let key = bytes.split_off(..usize::try_from(key_len).ok()?)?;
        Some(Entry { key, record: start..start.checked_add(len)? })
    });
    let entries: Vec<_> = entries.collect::<Option<_>>()?;
    (bytes.is_empty() && entries.is_sorted_by(|left, right| left.key < right.key))
        .then_some(entries)
}

/// Encodes and compresses a block.
pub(super) fn compress(block: &[Entry<'_>], level: i32) -> io::Result<Vec<u8>> {
    let bytes = encode(block);
    if bytes.len() as u64 > MAX_PLAIN_BYTES {
        return Err(io::Error::other("a key is too long for the index of a compressed snapshot"));
    }
    zstd::compress(&bytes, level)
}

/// Decompresses a block. Returns `None` if it is damaged or too long.
pub(super) fn decompress(stored: &[u8]) -> io::Result<Option<Vec<u8>>> {
    match zstd::content_bytes(stored) {
        Some(len @ ..=MAX_PLAIN_BYTES) => zstd::decompress(stored, len as usize),
        _ => Ok(None),
    }
}
