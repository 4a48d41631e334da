//! Finds base64 of text, of gzip and of certificates among any other bytes.
//!
//! A *run* is a stretch of base64. In protobuf, the tag and the length before a text can be
//! letters, so a run is recognised by its middle and not by its ends.
//!
//! Base64 encodes three bytes as a *group* of four characters, and a character's *phase* is its
//! position in that group. In base64 of ASCII text, each pair of characters is only possible at
//! some phases. A *sample* tests a few neighbouring characters for a phase that fits all of them.

use std::{ops::Range, sync::LazyLock};

use base64::{
    Engine as _,
    alphabet::STANDARD,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use memchr::memmem::Finder;

use crate::base::source::prefetch_beyond;

/// The usual minimum length of a run. So many characters hardly ever decode to text by chance.
pub(super) const MIN_RUN: usize = 16;
/// The minimum length of a run in a Secret. There, a short password matters more than a word that
/// is taken for base64.
pub(super) const MIN_SECRET_RUN: usize = 8;
/// The number of characters in a sample.
const WINDOW: usize = 6;
/// The distance between two samples for [`MIN_RUN`].
const STRIDE: usize = MIN_RUN - WINDOW + 1;
/// The number of samples that are tested together. They span less than a cache line.
const BLOCK: usize = 5;
/// How far ahead of the current block memory is prefetched.
const PREFETCH_BYTES: usize = 2048;

/// A bit set of phases for each pair of bytes.
type PhaseTable = [u8; 1 << 16];

pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// How gzip and DER begin in base64.
const SIGNATURES: [&[u8]; 2] = [b"H4sI", b"MII"];
static SIGNATURE_FINDERS: LazyLock<[Finder<'static>; 2]> =
    LazyLock::new(|| SIGNATURES.map(Finder::new));

/// For two characters, the phases that the first one can have in base64 of ASCII text. Bits 4 to 7
/// repeat bits 0 to 3, so that they rotate with the byte.
static PHASES: LazyLock<PhaseTable> = LazyLock::new(|| {
    let is_text = |byte: u8| matches!(byte, b' '..=b'~' | b'\t' | b'\n' | b'\r');
    let digits = || (0..128).filter_map(|ch| Some((ch, digit(ch)?)));
    let mut table = [0; 1 << 16];
    for ((first, a), (second, b)) in
        digits().flat_map(|left| digits().map(move |right| (left, right)))
    {
        // For each phase, test the bits of the decoded bytes that the two digits determine.
        let fits = [
            is_text(a << 2 | b >> 4) && b & 8 == 0,
            is_text(a << 4 | b >> 2) && b & 2 == 0,
            is_text(a << 6 | b),
            matches!(b, 2 | 3 | 8..32),
        ];
        table[usize::from(u16::from_le_bytes([first, second]))] =
            (0..4).filter(|phase| fits[*phase]).map(|phase| 0x11 << phase).sum();
    }
    table
});

/// Returns the value of a character in the standard base64 alphabet, or in that for URLs.
fn digit(ch: u8) -> Option<u8> {
    match ch {
        b'A'..=b'Z' => Some(ch - b'A'),
        b'a'..=b'z' => Some(ch - b'a' + 26),
        b'0'..=b'9' => Some(ch - b'0' + 52),
        b'+' | b'-' => Some(62),
        b'/' | b'_' => Some(63),
        _ => None,
    }
}

fn count_digits<'b>(bytes: impl Iterator<Item = &'b u8>) -> usize {
    bytes.take_while(|byte| digit(**byte).is_some()).count()
}

/// Whether [`runs`] finds anything of the usual length in any part of `bytes`.
pub(super) fn has_any(bytes: &[u8]) -> bool {
    // Both signatures end with `I`, and one search for that letter is faster than two searches.
    let ends_signature = |pos: usize| SIGNATURES.iter().any(|it| bytes[..=pos].ends_with(it));
    find_text_group(bytes, MIN_RUN).is_some()
        || memchr::memchr_iter(b'I', bytes).any(ends_signature)
}

/// Finds the first stretch of `min_len` characters that decode to text, and returns the offset of a
/// group in it.
///
/// This runs over every byte of a store, so it only takes samples, close enough for one to lie
/// within any such stretch.
#[inline(always)]
fn find_text_group(bytes: &[u8], min_len: usize) -> Option<usize> {
    let (table, mut from) = (&*PHASES, 0);
    loop {
        let (pos, candidates) = next_sample(table, bytes, from, min_len - WINDOW + 1)?;
        // The stretch has at least half of its other characters on one side.
        let side = (min_len - WINDOW) / 2;
        let beside =
            |pos: usize| bytes.get(pos..)?.first_chunk().map(|window| sample(table, window));
        let before = pos.checked_sub(side).and_then(beside).unwrap_or(0).rotate_left(side as u32);
        let after = beside(pos + side).unwrap_or(0).rotate_right(side as u32);
        if let candidates @ 1.. = candidates & (before | after)
            && let Some(group) = confirm_run(bytes, pos, candidates, min_len)
        {
            return Some(group);
        }
        from = pos + min_len - WINDOW + 1;
    }
}

/// Returns the offset of the first sample from `pos` on that can be base64 of text, and the phases
/// that its first character can have.
#[inline(never)]
fn next_sample(
    table: &PhaseTable,
    bytes: &[u8],
    mut pos: usize,
    stride: usize,
) -> Option<(usize, u8)> {
    if stride == STRIDE {
        // With fixed offsets, a block needs one test of its bounds and one branch.
        let blocks = bytes.get(pos..)?.as_chunks::<STRIDE>().0.as_chunks::<BLOCK>().0;
        let has_no_base64 = |block: &&[[u8; STRIDE]; BLOCK]| {
            // The processor does not read ahead across the end of a page by itself.
            prefetch_beyond(*block, PREFETCH_BYTES);
            let windows = block.iter().filter_map(|it| it.first_chunk());
            windows.fold(0, |any, window| any | sample(table, window)) == 0
        };
        pos += blocks.iter().take_while(has_no_base64).count() * BLOCK * STRIDE;
    }
    loop {
        if let candidates @ 1.. = sample(table, bytes.get(pos..)?.first_chunk()?) {
            return Some((pos, candidates));
        }
        pos += stride;
    }
}

/// Returns the phases that the first character of `window` can have, as a bit set.
#[inline(always)]
fn sample(table: &PhaseTable, window: &[u8; WINDOW]) -> u8 {
    let pairs = window.as_chunks().0;
    let phases = |pair: usize| table[usize::from(u16::from_le_bytes(pairs[pair]))];
    phases(0) & phases(1).rotate_right(2) & phases(2)
}

/// Measures the stretch around the sample at `pos`, for each phase in `candidates`. If it has
/// `min_len` characters, returns the offset of a group in it.
#[inline(never)]
fn confirm_run(bytes: &[u8], pos: usize, candidates: u8, min_len: usize) -> Option<usize> {
    let table = &*PHASES;
    (0..4).filter(|phase| candidates >> phase & 1 == 1).find_map(|phase: usize| {
        let group = pos + (4 - phase) % 4;
        let fits = |offset: &usize| match bytes.get(*offset..offset + 2) {
            Some(&[a, b]) => {
                let phases = table[usize::from(u16::from_le_bytes([a, b]))];
                phases >> (offset.wrapping_sub(group) % 4) & 1 == 1
            }
            _ => false,
        };
        let after = (pos..pos + min_len).take_while(fits).count();
        let before = || (0..pos).rev().take(min_len).take_while(fits).count();
        (after >= WINDOW - 1 && before() + after + 1 >= min_len).then_some(group)
    })
}

/// Iterates over the byte ranges of the runs in `bytes`, each with what it decodes to. A run
/// without the signature of gzip or DER must have `min_len` characters that decode to text.
pub(super) fn runs(bytes: &[u8], min_len: usize) -> impl Iterator<Item = (Range<usize>, Vec<u8>)> {
    // The kinds 0 and 1 are the two signatures, and kind 2 is base64 of text.
    let find = move |kind: usize, from: usize| {
        let rest = bytes.get(from..)?;
        let found = SIGNATURE_FINDERS
            .get(kind)
            .map_or_else(|| find_text_group(rest, min_len), |it| it.find(rest));
        Some(from + found?)
    };
    // Each kind remembers its next match, or a text with many runs would be read once for each.
    let (mut next, mut done) = ([0, 1, 2].map(|kind| find(kind, 0)), 0);
    std::iter::from_fn(move || {
        for (kind, next) in next.iter_mut().enumerate() {
            *next = next.and_then(|pos| if pos < done { find(kind, done) } else { Some(pos) });
        }
        let (mut start, kind) = (0..3).filter_map(|kind| Some((next[kind]?, kind))).min()?;
        if kind == SIGNATURE_FINDERS.len() {
            // Go back by whole groups to the beginning of the run.
            start -= count_digits(bytes[done..start].iter().rev()) / 4 * 4;
        }
        let (len, plain) = decode_run(&bytes[start..]);
        done = start + len.max(1);
        Some((start..done, plain))
    })
}

/// Decodes the base64 at the beginning of `bytes`, which may be wrapped into lines. Also returns
/// its length.
fn decode_run(bytes: &[u8]) -> (usize, Vec<u8>) {
    let (mut digits, mut pos) = (Vec::new(), 0);
    loop {
        let len = count_digits(bytes[pos..].iter());
        digits.extend(bytes[pos..pos + len].iter().map(|ch| match ch {
            b'-' => b'+',
            b'_' => b'/',
            other => *other,
        }));
        pos += len;
        // Only a line of a usual width can be continued on the next one.
        match line_break_len(&bytes[pos..]).filter(|_| matches!(len, 60 | 64 | 72 | 76 | 80)) {
            Some(skipped) => pos += skipped,
            None => break,
        }
    }
    // One character alone holds no byte.
    digits.truncate(digits.len() - usize::from(digits.len() % 4 == 1));
    (pos, BASE64.decode(digits).expect("these are digits, in a number that base64 allows"))
}

/// The length of a line break with its indentation, if a line of nothing but base64 follows.
fn line_break_len(bytes: &[u8]) -> Option<usize> {
    let breaks = ["\n", "\r\n", "\\n", "\\r\\n"];
    let line = breaks.iter().find_map(|it| bytes.strip_prefix(it.as_bytes()))?.trim_ascii_start();
    let len = count_digits(line.iter());
    let ends = line.get(len).is_none_or(|byte| b"=\r\n\\\"'".contains(byte));
    (len > 0 && ends).then_some(bytes.len() - line.len())
}
