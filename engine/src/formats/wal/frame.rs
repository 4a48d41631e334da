//! Frames: how records are delimited and padded in a segment, and how to recognise an interrupted
//! write.
//!
//! ```text
//!  0        7 8               8+L          a multiple of 8
//! ┌──────────┬─────────────────┬─────────────┐
//! │  length  │ record, L bytes │ 0..7 zeros  │
//! └──────────┴─────────────────┴─────────────┘
//! ```
//! The length word is little-endian. Bits 0 to 55 are L. If L is not a multiple of 8, bit 63 is set
//! and bits 56 to 58 contain the number of padding bytes. A length word of zero means that nothing
//! was written from here on.

use crate::base::raw::Raw;

/// Length of a length word in bytes. The length of every frame is a multiple of this.
pub const WORD_BYTES: u64 = 8;
/// The unit in which disks write. After an interrupted write, at least one unit of this size is
/// missing.
pub const SECTOR_BYTES: u64 = 512;

const PADDED: u64 = 1 << 63;
const PAD_SHIFT: u32 = 56;
const PAD_MASK: u64 = 0x7;
const LEN_MASK: u64 = (1 << PAD_SHIFT) - 1;

/// The result of reading a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frame<'a> {
    /// A complete frame.
    Whole {
        /// The record, without padding.
        body: &'a [u8],
        /// The record including its padding.
        padded: &'a [u8],
        /// Offset of the next frame.
        next: u64,
    },
    /// The end of the written data: either the end of the file or a length word of zero.
    End,
    /// A frame that is cut off.
    Incomplete,
}

/// Reads the frame at `offset` from the start of the segment.
pub fn read(segment: &[u8], offset: u64) -> Frame<'_> {
    let raw = Raw::new(segment);
    let Ok(start) = usize::try_from(offset) else { return Frame::End };
    match raw.tail(start) {
        None | Some([]) => return Frame::End,
        Some(_) => {}
    }
    let Some(word) = raw.u64_le(start) else { return Frame::Incomplete };
    if word == 0 {
        return Frame::End;
    }
    complete_frame(raw, start, word).unwrap_or(Frame::Incomplete)
}

/// Returns the frame at `start` whose length word is `word`, or `None` if it extends past the end
/// of the segment.
fn complete_frame<'a>(raw: Raw<'a>, start: usize, word: u64) -> Option<Frame<'a>> {
    let pad = if word & PADDED != 0 { (word >> PAD_SHIFT) & PAD_MASK } else { 0 };
    let len = usize::try_from(length(word)).ok()?;
    let padded_len = len.checked_add(usize::try_from(pad).ok()?)?;
    let body_start = start.checked_add(usize::try_from(WORD_BYTES).ok()?)?;
    let padded = raw.slice(body_start, padded_len)?;
    let next = u64::try_from(body_start.checked_add(padded_len)?).ok()?;
    Some(Frame::Whole { body: padded.get(..len)?, padded, next })
}

/// Returns whether a crash interrupted the write of this frame, so that one of its sectors contains
/// only zeros. Sectors are counted from the start of the file.
///
/// A frame that is within one sector counts as interrupted only if all of it is zeros.
pub fn is_torn(offset: u64, padded: &[u8]) -> bool {
    let offset_in_sector = offset.wrapping_add(WORD_BYTES) % SECTOR_BYTES;
    let first_len = usize::try_from(SECTOR_BYTES - offset_in_sector).unwrap_or(usize::MAX);
    let (head, rest) = padded.split_at(first_len.min(padded.len()));
    let sector_len = usize::try_from(SECTOR_BYTES).unwrap_or(usize::MAX);
    std::iter::once(head)
        .chain(rest.chunks(sector_len))
        .any(|piece| !piece.is_empty() && piece.iter().all(|&byte| byte == 0))
}

/// Returns whether the rest of the sector at `offset` was never written. `rest` contains the bytes
/// from `offset` on.
pub fn is_unwritten(offset: u64, rest: &[u8]) -> bool {
    let to_end = SECTOR_BYTES - offset % SECTOR_BYTES;
    let sector = rest.get(..usize::try_from(to_end).unwrap_or(usize::MAX)).unwrap_or(rest);
    sector.iter().all(|&byte| byte == 0)
}

/// Returns the length of the record without padding, in bytes, according to its length word.
pub fn length(word: u64) -> u64 {
    word & LEN_MASK
}

/// Returns the length word for a record of `len` bytes.
pub fn word(len: usize) -> u64 {
    let len = len as u64;
    match len.wrapping_neg() % WORD_BYTES {
        0 => len,
        pad => len | PADDED | pad << PAD_SHIFT,
    }
}

/// Appends `body` as a frame.
pub fn write(out: &mut Vec<u8>, body: &[u8]) {
    let pad = body.len().wrapping_neg() % 8;
    out.extend_from_slice(&word(body.len()).to_le_bytes());
    out.extend_from_slice(body);
    out.extend(std::iter::repeat_n(0, pad));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_of_every_length_are_aligned_and_read_back() {
        for len in 1..40usize {
            let body: Vec<u8> = (1..=len as u8).collect();
            let mut segment = Vec::new();
            write(&mut segment, &body);
            assert_eq!(segment.len() % 8, 0);
            let Frame::Whole { body: read_body, padded, next } = read(&segment, 0) else {
                panic!("{len}: not whole")
            };
            assert_eq!((read_body, next), (&body[..], segment.len() as u64));
            assert_eq!(padded, &segment[8..]);
            assert_eq!(read(&segment, next), Frame::End);
        }
    }

    #[test]
    fn the_length_word_is_etcds() {
        let mut segment = Vec::new();
        write(&mut segment, &[8, 4, 16, 0]);
        assert_eq!(segment, b"\x04\0\0\0\0\0\0\x84\x08\x04\x10\0\0\0\0\0");
    }

    #[test]
    fn a_frame_cut_anywhere_is_incomplete_and_a_zero_word_is_the_end() {
        let mut segment = Vec::new();
        write(&mut segment, b"eleven byte");
        for len in 1..segment.len() {
            assert_eq!(read(&segment[..len], 0), Frame::Incomplete, "{len}");
        }
        assert_eq!(read(&[], 0), Frame::End);
        assert_eq!(read(&[0; 8], 0), Frame::End);
        assert_eq!(read(&[0; 7], 0), Frame::Incomplete);
        assert_eq!(read(&[0; 8], 9), Frame::End);
        assert_eq!(read(&[0; 8], u64::MAX), Frame::End);
    }

    #[test]
    fn a_length_beyond_the_file_or_beyond_sense_is_incomplete() {
        for word in [9, LEN_MASK, u64::MAX, PADDED | 0x0700_0000_0000_0001] {
            let mut segment = word.to_le_bytes().to_vec();
            segment.extend([1; 7]);
            assert_eq!(read(&segment, 0), Frame::Incomplete, "{word:x}");
        }
    }

    #[test]
    fn padding_bits_count_only_when_the_word_is_marked() {
        let mut segment = (8u64 | 5 << PAD_SHIFT).to_le_bytes().to_vec();
        segment.extend([1; 8]);
        assert!(matches!(read(&segment, 0), Frame::Whole { next: 16, .. }));
    }

    #[test]
    fn a_zero_sector_makes_a_frame_torn_and_zeros_within_one_do_not() {
        // The body starts at 504: it has 8 bytes in one sector, one full sector, and 80 more bytes.
        let mut body = [1u8; 600];
        assert!(!is_torn(496, &body));
        body[..7].fill(0);
        assert!(!is_torn(496, &body));
        body[..8].fill(0);
        assert!(is_torn(496, &body));
        body.fill(1);
        body[8..520].fill(0);
        assert!(is_torn(496, &body));
        assert!(!is_torn(504, &body));
        assert!(is_torn(0, &[0; 16]));
        assert!(!is_torn(0, &[]));
    }
}
