//! Finds intact records after the place where reading stopped, in linear time.
//!
//! A reader follows the frames one by one. If one of them is damaged, the start of the next is unknown, so the search
//! tries every multiple of 8. It only accepts records in the exact form that servers write, which the first few bytes
//! show, and only if the checksums of two records in a row match; by chance this happens once in 2^80 positions. The
//! checksums of long records are computed from running sums over the segment. So even if every position looks like a
//! record, the search takes no longer.

use std::ops::Range;

use super::{
    Kind, Record,
    form::{self, varint},
    frame::{self, Frame},
};
use crate::base::{crc32c, raw::Raw};

/// Length of a length word in bytes.
const WORD: usize = 8;
/// Distance between two running sums in bytes.
const STEP: usize = 1024;
/// Up to this length in bytes, the checksum of data is computed directly, without running sums.
const SHORT: usize = 4096;
/// A record in the form that servers write: type, checksum, data and nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Found<'a> {
    /// Offset of its length word.
    pub start: usize,
    /// The kind of its data.
    pub kind: Kind,
    /// The checksum in the record.
    pub crc: u32,
    /// Its data, or `None` for crc records.
    pub data: Option<&'a [u8]>,
    /// Offset of its data.
    data_start: usize,
    /// Offset of the next frame.
    pub next: usize,
}

impl<'a> Found<'a> {
    /// Converts this to a record.
    pub fn record(&self) -> Record<'a> {
        let Self { start, kind, crc, data, .. } = *self;
        Record { offset: start as u64, kind, crc, data }
    }
}

/// The fields of a record before its data.
struct Header {
    kind: Kind,
    crc: u32,
    /// Position of the data from the start of the record.
    data: Option<Range<usize>>,
}

impl Header {
    /// Parses the start of a record in the form that servers write.
    fn read(body: &[u8]) -> Option<Self> {
        let [0x08, kind @ 1..=5, 0x10, rest @ ..] = body else { return None };
        let (crc, crc_len) = varint(rest)?;
        let at = crc_len.checked_add(3)?;
        let (kind, crc) = (Kind(i64::from(*kind)), u32::try_from(crc).ok()?);
        let [0x1a, rest @ ..] = body.get(at..)? else {
            return Some(Self { kind, crc, data: None });
        };
        let (len, len_len) = varint(rest)?;
        let start = at.checked_add(1)?.checked_add(len_len)?;
        let end = start.checked_add(usize::try_from(len).ok()?)?;
        Some(Self { kind, crc, data: Some(start..end) })
    }
}

/// Possible offsets of the data in a record that has one wrong field before its data. There is one for each possible
/// length of the checksum field.
fn fronts(body: &[u8]) -> impl Iterator<Item = usize> {
    /// Length in bytes of a checksum as a variable-length integer.
    const CHECKSUM: std::ops::RangeInclusive<usize> = 1..=5;
    CHECKSUM.filter_map(move |crc_len| {
        let key_at = crc_len.checked_add(3)?;
        let left = body.len().checked_sub(key_at)?.checked_sub(1)?;
        let (data_len, len_len) = (1..=5).find_map(|len_len| {
            let data_len = left.checked_sub(len_len)?;
            let bits = usize::BITS.checked_sub(data_len.leading_zeros())?.max(1);
            (usize::try_from(bits).ok()?.div_ceil(7) == len_len).then_some((data_len, len_len))
        })?;
        let front = key_at.checked_add(1)?.checked_add(len_len)?;
        let (before, length) = (body.get(..key_at)?, body.get(key_at..front)?);
        let is_length = match length {
            [0x1a, len @ ..] => varint(len) == Some((data_len as u64, len_len)),
            _ => false,
        };
        let is_before = match before {
            [0x08, 1..=5, 0x10, crc @ ..] => varint(crc).is_some_and(|(_, len)| len == crc_len),
            _ => false,
        };
        (is_length || is_before).then_some(front)
    })
}

/// Whether at most one byte of `front`, which comes before the data of a record, differs from what servers write. All
/// other bytes of the checksum match, so they prove the data.
fn is_nearly(front: &[u8], found: &Found<'_>) -> bool {
    let kind = form::other_kind(&found.record()).unwrap_or(found.kind);
    let written = form::front(kind, found.crc, found.data.map_or(0, <[u8]>::len));
    let differing = front.iter().zip(&written).filter(|(one, other)| one != other).count();
    written.len() == front.len() && differing <= 1
}

/// A segment that is searched for records.
pub(super) struct Search<'a> {
    segment: &'a [u8],
    /// Start of the search. Everything before it is ignored.
    from: usize,
    /// Checksums of the bytes from `from` up to each multiple of [`STEP`] after it. Computed on first use.
    sums: Vec<u32>,
}

impl<'a> Search<'a> {
    /// Searches `segment` from `from` on.
    pub fn new(segment: &'a [u8], from: usize) -> Self {
        Self { segment, from, sums: Vec::new() }
    }

    /// The record in the frame at `start`.
    pub fn at(&self, start: usize) -> Option<Found<'a>> {
        let word = Raw::new(self.segment).u64_le(start)?;
        let len = usize::try_from(frame::length(word)).ok()?;
        if word == 0 || word != frame::word(len) {
            return None;
        }
        let body_start = start.checked_add(WORD)?;
        let end = body_start.checked_add(len)?;
        let next = end.checked_next_multiple_of(WORD)?;
        if next > self.segment.len() {
            return None;
        }
        let header = Header::read(self.segment.get(body_start..end)?)?;
        self.found(start, body_start, header, Some(len), next)
    }

    fn found(
        &self,
        start: usize,
        body_start: usize,
        header: Header,
        len: Option<usize>,
        next: usize,
    ) -> Option<Found<'a>> {
        let Header { kind, crc, data } = header;
        let data_start = body_start.checked_add(data.as_ref().map_or(0, |data| data.start))?;
        let data = match data {
            None => None,
            Some(data) if len.is_none_or(|len| data.end == len) => {
                Some(self.segment.get(data_start..body_start.checked_add(data.end)?)?)
            }
            Some(_) => return None,
        };
        Some(Found { start, kind, crc, data, data_start, next })
    }

    /// Recovers the record at `start` if its length word, or a field before its data, is wrong. Its own checksum, or
    /// that of the next record, must prove its data. Its data shows its kind. `crc` is the running checksum before it.
    pub fn recover(
        &mut self,
        start: usize,
        crc: u32,
        next_segment_crc: Option<u32>,
    ) -> Option<Found<'a>> {
        let found = self.recover_by_front(start, crc, next_segment_crc);
        let found = found.or_else(|| self.recover_by_length(start, crc, next_segment_crc))?;
        let kind = form::other_kind(&found.record()).unwrap_or(found.kind);
        Some(Found { kind, ..found })
    }

    /// Recovers a record with a wrong length word.
    fn recover_by_front(
        &mut self,
        start: usize,
        crc: u32,
        next_segment_crc: Option<u32>,
    ) -> Option<Found<'a>> {
        let body_start = start.checked_add(WORD)?;
        let header = Header::read(self.segment.get(body_start..)?)?;
        if header.data.is_none() && header.kind != Kind::CRC {
            return None;
        }
        let end = header.data.as_ref().map_or(WORD, |data| data.end);
        let next = body_start.checked_add(end)?.checked_next_multiple_of(WORD)?;
        if next > self.segment.len() {
            return None;
        }
        let found = self.found(start, body_start, header, None, next)?;
        // If the first segments of a log were deleted, the log starts with a checksum that cannot be computed.
        let begins = found.kind == Kind::CRC && crc == 0;
        let computed = if begins { found.crc } else { self.running(crc, &found) };
        let proven =
            (computed == found.crc && !begins) || self.leads_on(next, computed, next_segment_crc);
        proven.then_some(Found { crc: computed, ..found })
    }

    /// Recovers a record with a wrong field before its data.
    fn recover_by_length(
        &mut self,
        start: usize,
        crc: u32,
        next_segment_crc: Option<u32>,
    ) -> Option<Found<'a>> {
        let Frame::Whole { body, next, .. } = frame::read(self.segment, start as u64) else {
            return None;
        };
        let next = usize::try_from(next).ok().filter(|next| next.is_multiple_of(WORD))?;
        let kind = match body {
            [0x08, kind @ 1..=5, ..] => Kind(i64::from(*kind)),
            _ => Kind::ENTRY,
        };
        // Check this first, because it is cheap: usually there is no record at the end of the frame.
        let is_followed =
            self.at(next).is_some() || next_segment_crc.is_some() && self.is_end(next);
        fronts(body).find_map(|front| {
            let data_start = start.checked_add(WORD)?.checked_add(front)?;
            let data = Some(body.get(front..)?);
            let found = Found { start, kind, crc, data, data_start, next };
            let crc = self.running(crc, &found);
            let found = Found { crc, ..found };
            let proven = is_nearly(body.get(..front)?, &found)
                || is_followed && self.leads_on(next, crc, next_segment_crc);
            proven.then_some(found)
        })
    }

    /// The first record from `start` on that is proven by the record after it. The last record of a segment is proven
    /// by the next segment, which starts with the running checksum `next_segment_crc`.
    pub fn next(&mut self, start: usize, next_segment_crc: Option<u32>) -> Option<Found<'a>> {
        let mut at = start.checked_next_multiple_of(WORD)?;
        while let Some(rest) = self.segment.get(at..) {
            if rest.len() < WORD {
                return None;
            }
            let zeros = leading_zeros(rest);
            if zeros >= WORD {
                at += zeros / WORD * WORD;
                continue;
            }
            if let Some(found) = self.at(at)
                && let Some(found) = self.proven(found, next_segment_crc)
            {
                return Some(found);
            }
            at += WORD;
        }
        None
    }

    /// The record at `start`, if it continues the running checksum `crc`.
    pub fn chained(&mut self, start: usize, crc: u32) -> Option<Found<'a>> {
        let found = self.at(start)?;
        (self.running(crc, &found) == found.crc).then_some(found)
    }

    /// The record after the frame at `start`, whose length is right but whose data is damaged. Also returns the kind of
    /// the damaged record, if its first fields are intact.
    pub fn behind_frame(
        &mut self,
        start: usize,
        crc: u32,
        next_segment_crc: Option<u32>,
    ) -> Option<(Found<'a>, Option<Kind>)> {
        let Frame::Whole { body, next, .. } = frame::read(self.segment, start as u64) else {
            return None;
        };
        let next = usize::try_from(next).ok()?;
        // Only crc records leave the checksum unchanged, because all others have data.
        if let Some(found) = self.chained(next, crc) {
            return Some((found, Some(Kind::CRC)));
        }
        let found = self.at(next)?;
        let kind = Header::read(body).map(|header| header.kind);
        let proven = self.proven(found, next_segment_crc)?;
        Some((proven, kind.filter(|_| proven == found)))
    }

    /// Returns `found` if the record after it continues its checksum, which proves that checksum and everything after
    /// it. If a sector of `found` is zeros, which a crash can leave in several places, returns the record after it
    /// instead.
    fn proven(&mut self, found: Found<'a>, next_segment_crc: Option<u32>) -> Option<Found<'a>> {
        if !self.leads_on(found.next, found.crc, next_segment_crc) {
            return None;
        }
        let padded = self.segment.get(found.start.checked_add(WORD)?..found.next)?;
        if frame::is_torn(found.start as u64, padded) {
            return self.chained(found.next, found.crc);
        }
        Some(found)
    }

    /// Whether a record at `start`, or the next segment, continues the running checksum `crc`.
    fn leads_on(&mut self, start: usize, crc: u32, next_segment_crc: Option<u32>) -> bool {
        self.chained(start, crc).is_some() || next_segment_crc == Some(crc) && self.is_end(start)
    }

    /// Whether the records of the segment end at `at`.
    pub fn is_end(&self, at: usize) -> bool {
        match self.segment.get(at..) {
            None | Some([]) => true,
            Some(rest) => rest.len() >= WORD && leading_zeros(rest) >= WORD,
        }
    }

    /// The running checksum after `record`, given the checksum `crc` before it.
    pub fn running(&mut self, crc: u32, record: &Found<'a>) -> u32 {
        match record.data {
            None => crc,
            Some(data) if data.len() <= SHORT || record.data_start < self.from => {
                crc32c::extend(crc, data)
            }
            Some(data) => {
                let before = self.sum_to(record.data_start);
                let behind = self.sum_to(record.data_start + data.len());
                // `behind` covers the data and everything in `before`. Checksums are linear, so `before` cancels out.
                crc32c::combine(crc ^ before, behind, data.len() as u64)
            }
        }
    }

    /// Checksum of the bytes from the start of the search up to `end`.
    fn sum_to(&mut self, end: usize) -> u32 {
        let bytes = self.segment.get(self.from..).unwrap_or_default();
        if self.sums.is_empty() {
            let mut sum = 0;
            self.sums.push(sum);
            for chunk in bytes.chunks_exact(STEP) {
                sum = crc32c::extend(sum, chunk);
                self.sums.push(sum);
            }
        }
        let len = end.saturating_sub(self.from).min(bytes.len());
        let sum = self.sums.get(len / STEP).copied().unwrap_or_default();
        crc32c::extend(sum, bytes.get(len / STEP * STEP..len).unwrap_or_default())
    }
}

/// Number of leading zero bytes, rounded down to whole words.
pub(super) fn leading_zeros(bytes: &[u8]) -> usize {
    const FEW: usize = 64 * WORD;
    const PIECE: usize = 4096;
    let zeros = |piece: &&[u8]| piece.iter().fold(0, |any, byte| any | byte) == 0;
    let words = |from: usize, most: usize| {
        let words = bytes.get(from..).unwrap_or_default().chunks_exact(WORD);
        words.take(most / WORD).take_while(zeros).count() * WORD
    };
    let few = words(0, FEW);
    if few < FEW {
        return few;
    }
    // A comparison is fast at every level of optimisation, and a segment ends with up to 64 MB of zeros.
    let pieces =
        bytes.chunks_exact(PIECE).take_while(|piece| **piece == [0; PIECE]).count() * PIECE;
    pieces + words(pieces, PIECE)
}
