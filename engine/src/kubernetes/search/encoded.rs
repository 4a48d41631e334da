//! Finds base64 of text, of gzip and of certificates among any other bytes.
//!
//! In protobuf, the tag and the length before a text can be letters, so a run is recognised by its middle and not by its ends.

use std::{ops::Range, sync::LazyLock};

use base64::{
    Engine as _,
    alphabet::STANDARD,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use memchr::memmem::Finder;

use crate::base::source::prefetch_beyond;

/// So many characters hardly ever decode to text by chance.
pub(super) const USUAL: usize = 16;
/// In a Secret, a short password matters more than a word that is taken for base64.
pub(super) const SHORT: usize = 8;
/// The characters that one sample looks at.
const WINDOW: usize = 6;
/// The distance between two samples for the usual length.
const STRIDE: usize = USUAL - WINDOW + 1;
/// So many samples span less than a cache line.
const BLOCK: usize = 5;

type Places = [u8; 1 << 16];

pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// How gzip and DER begin in base64.
const BEGINNINGS: [&[u8]; 2] = [b"H4sI", b"MII"];
static SIGNS: LazyLock<[Finder<'static>; 2]> = LazyLock::new(|| BEGINNINGS.map(Finder::new));

/// For two characters, the places in a group of four at which they can stand in base64 of ASCII text. Bits 4 to 7 repeat
/// bits 0 to 3, so that they rotate with the byte.
static PLACES: LazyLock<Places> = LazyLock::new(|| {
    let is_text = |byte: u8| matches!(byte, b' '..=b'~' | b'\t' | b'\n' | b'\r');
    let digits = || (0..128).filter_map(|letter| Some((letter, digit(letter)?)));
    let mut table = [0; 1 << 16];
    for ((first, a), (second, b)) in digits().flat_map(|one| digits().map(move |it| (one, it))) {
        let fits = [
            is_text(a << 2 | b >> 4) && b & 8 == 0,
            is_text(a << 4 | b >> 2) && b & 2 == 0,
            is_text(a << 6 | b),
            matches!(b, 2 | 3 | 8..32),
        ];
        table[usize::from(u16::from_le_bytes([first, second]))] =
            (0..4).filter(|place| fits[*place]).map(|place| 0x11 << place).sum();
    }
    table
});

/// The value of a character in the standard alphabet, or in that for URLs.
fn digit(letter: u8) -> Option<u8> {
    match letter {
        b'A'..=b'Z' => Some(letter - b'A'),
        b'a'..=b'z' => Some(letter - b'a' + 26),
        b'0'..=b'9' => Some(letter - b'0' + 52),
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
    // Both beginnings end with `I`, and one search for that letter is faster than two searches.
    let ends_sign = |at: usize| BEGINNINGS.iter().any(|it| bytes[..=at].ends_with(it));
    text_group(bytes, USUAL).is_some() || memchr::memchr_iter(b'I', bytes).any(ends_sign)
}

/// The offset of a group of four within the first `least` characters that decode to text.
///
/// This sees every byte of a store, so it only takes samples, close enough for one to lie within any such stretch.
#[inline(always)]
fn text_group(bytes: &[u8], least: usize) -> Option<usize> {
    let (table, mut from) = (&*PLACES, 0);
    loop {
        let (at, possible) = next_sample(table, bytes, from, least - WINDOW + 1)?;
        // The stretch has at least half of its other characters on one side.
        let side = (least - WINDOW) / 2;
        let beside = |at: usize| bytes.get(at..)?.first_chunk().map(|window| sample(table, window));
        let before = at.checked_sub(side).and_then(beside).unwrap_or(0).rotate_left(side as u32);
        let after = beside(at + side).unwrap_or(0).rotate_right(side as u32);
        if let possible @ 1.. = possible & (before | after)
            && let Some(group) = confirmed(bytes, at, possible, least)
        {
            return Some(group);
        }
        from = at + least - WINDOW + 1;
    }
}

/// The first sample that can be base64 of text, and the places that its first character can have.
#[inline(never)]
fn next_sample(table: &Places, bytes: &[u8], mut at: usize, stride: usize) -> Option<(usize, u8)> {
    if stride == STRIDE {
        // With fixed offsets, a block needs one test of its bounds and one branch.
        let blocks = bytes.get(at..)?.as_chunks::<STRIDE>().0.as_chunks::<BLOCK>().0;
        let is_plain = |block: &&[[u8; STRIDE]; BLOCK]| {
            // The processor does not read ahead across the end of a page by itself.
            prefetch_beyond(*block, 2048);
            let windows = block.iter().filter_map(|it| it.first_chunk());
            windows.fold(0, |any, window| any | sample(table, window)) == 0
        };
        at += blocks.iter().take_while(is_plain).count() * BLOCK * STRIDE;
    }
    loop {
        if let possible @ 1.. = sample(table, bytes.get(at..)?.first_chunk()?) {
            return Some((at, possible));
        }
        at += stride;
    }
}

#[inline(always)]
fn sample(table: &Places, window: &[u8; WINDOW]) -> u8 {
    let pairs = window.as_chunks().0;
    let places = |pair: usize| table[usize::from(u16::from_le_bytes(pairs[pair]))];
    places(0) & places(1).rotate_right(2) & places(2)
}

/// Measures the stretch around the sample `at`, for each `possible` place of its first character.
#[inline(never)]
fn confirmed(bytes: &[u8], at: usize, possible: u8, least: usize) -> Option<usize> {
    let table = &*PLACES;
    (0..4).filter(|place| possible >> place & 1 == 1).find_map(|place: usize| {
        let group = at + (4 - place) % 4;
        let fits = |offset: &usize| match bytes.get(*offset..offset + 2) {
            Some(&[a, b]) => {
                let places = table[usize::from(u16::from_le_bytes([a, b]))];
                places >> (offset.wrapping_sub(group) % 4) & 1 == 1
            }
            _ => false,
        };
        let after = (at..at + least).take_while(fits).count();
        let before = || (0..at).rev().take(least).take_while(fits).count();
        (after >= WINDOW - 1 && before() + after + 1 >= least).then_some(group)
    })
}

/// Iterates over the places of base64 in `bytes`, each with what it decodes to.
pub(super) fn runs(bytes: &[u8], least: usize) -> impl Iterator<Item = (Range<usize>, Vec<u8>)> {
    let find = move |kind: usize, from: usize| {
        let rest = bytes.get(from..)?;
        let found = SIGNS.get(kind).map_or_else(|| text_group(rest, least), |it| it.find(rest));
        Some(from + found?)
    };
    // Each kind remembers its next place, or a text with many runs would be read once for each.
    let (mut next, mut done) = ([0, 1, 2].map(|kind| find(kind, 0)), 0);
    std::iter::from_fn(move || {
        for (kind, next) in next.iter_mut().enumerate() {
            *next = next.and_then(|at| if at < done { find(kind, done) } else { Some(at) });
        }
        let (mut start, kind) = (0..3).filter_map(|kind| Some((next[kind]?, kind))).min()?;
        if kind == SIGNS.len() {
            start -= count_digits(bytes[done..start].iter().rev()) / 4 * 4;
        }
        let (len, plain) = decoded(&bytes[start..]);
        done = start + len.max(1);
        Some((start..done, plain))
    })
}

/// Decodes the base64 at the beginning of `bytes`, which may be wrapped into lines. Also returns its length.
fn decoded(bytes: &[u8]) -> (usize, Vec<u8>) {
    let (mut digits, mut at) = (Vec::new(), 0);
    loop {
        let len = count_digits(bytes[at..].iter());
        digits.extend(bytes[at..at + len].iter().map(|letter| match letter {
            b'-' => b'+',
            b'_' => b'/',
            other => *other,
        }));
        at += len;
        match next_line(&bytes[at..]).filter(|_| matches!(len, 60 | 64 | 72 | 76 | 80)) {
            Some(skipped) => at += skipped,
            None => break,
        }
    }
    // One character alone holds no byte.
    digits.truncate(digits.len() - usize::from(digits.len() % 4 == 1));
    (at, BASE64.decode(digits).expect("these are digits, in a number that base64 allows"))
}

/// The length of a line break with its indentation, if a line of nothing but base64 follows.
fn next_line(bytes: &[u8]) -> Option<usize> {
    let breaks = ["\n", "\r\n", "\\n", "\\r\\n"];
    let line = breaks.iter().find_map(|it| bytes.strip_prefix(it.as_bytes()))?.trim_ascii_start();
    let len = count_digits(line.iter());
    let ends = line.get(len).is_none_or(|byte| b"=\r\n\\\"'".contains(byte));
    (len > 0 && ends).then_some(bytes.len() - line.len())
}
