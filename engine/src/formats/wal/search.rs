//! Finds intact records after the place where reading stopped, in linear time.
//!
//! A reader follows the frames one by one. If one of them is damaged, the start of the next is
//! unknown, so the search tries every multiple of 8. It only accepts records in the exact form that
//! servers write, which the first few bytes show, and only if the checksums of two records in a row
//! match; by chance this happens once in 2^80 positions. The checksums of long records are computed
//! from checkpoints, which are the checksums of prefixes of the segment. So even if every position
//! looks like a record, the search takes no longer.

use std::ops::Range;

use super::{
    Kind, Record,
    form::{self, CRC_KEY, DATA_KEY, TYPE_KEY, varint},
    frame::{self, Frame},
};
use crate::base::{crc32c, raw::Raw};

/// Length of a length word in bytes.
pub(super) const WORD: usize = 8;
/// Distance between two checkpoints in bytes.
const CHECKPOINT_BYTES: usize = 1024;
/// Up to this length in bytes, the checksum of data is computed directly, without checkpoints.
const MAX_DIRECT_BYTES: usize = 4096;
/// The bytes of a header before its checksum: the key of the type, the type, and the key of the
/// checksum.
const CRC_OFFSET: usize = 3;

/// A record in the form that servers write: type, checksum, data and nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FoundRecord<'a> {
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

impl<'a> FoundRecord<'a> {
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
        let [TYPE_KEY, kind @ 1..=5, CRC_KEY, rest @ ..] = body else { return None };
        let (crc, crc_len) = varint(rest)?;
        let key_offset = crc_len.checked_add(CRC_OFFSET)?;
        let (kind, crc) = (Kind(i64::from(*kind)), u32::try_from(crc).ok()?);
        let [DATA_KEY, rest @ ..] = body.get(key_offset..)? else {
            return Some(Self { kind, crc, data: None });
        };
        let (len, prefix_len) = varint(rest)?;
        let start = key_offset.checked_add(1)?.checked_add(prefix_len)?;
        let end = start.checked_add(usize::try_from(len).ok()?)?;
        Some(Self { kind, crc, data: Some(start..end) })
    }
}

/// Returns the offsets at which the data may start in `body`, a record with one wrong header field.
/// It tries each length of the checksum varint, and keeps it if either the type and checksum, or
/// the length of the data, are then well formed.
fn possible_header_lengths(body: &[u8]) -> impl Iterator<Item = usize> {
    /// Length in bytes of a checksum as a variable-length integer.
    const CRC_LENGTHS: std::ops::RangeInclusive<usize> = 1..=5;
    CRC_LENGTHS.filter_map(move |crc_len| {
        let key_offset = crc_len.checked_add(CRC_OFFSET)?;
        let after_key = body.len().checked_sub(key_offset)?.checked_sub(1)?;
        // The data fills the rest of the record, after a varint with its length.
        let (data_len, prefix_len) = (1..=5).find_map(|prefix_len| {
            let data_len = after_key.checked_sub(prefix_len)?;
            let bits = usize::BITS.checked_sub(data_len.leading_zeros())?.max(1);
            (usize::try_from(bits).ok()?.div_ceil(7) == prefix_len)
                .then_some((data_len, prefix_len))
        })?;
        let header_len = key_offset.checked_add(1)?.checked_add(prefix_len)?;

        let (type_and_crc, key_and_length) =
            (body.get(..key_offset)?, body.get(key_offset..header_len)?);
        let is_length_intact = match key_and_length {
            [DATA_KEY, len @ ..] => varint(len) == Some((data_len as u64, prefix_len)),
            _ => false,
        };
        let is_start_intact = match type_and_crc {
            [TYPE_KEY, 1..=5, CRC_KEY, crc @ ..] => {
                varint(crc).is_some_and(|(_, len)| len == crc_len)
            }
            _ => false,
        };
        (is_length_intact || is_start_intact).then_some(header_len)
    })
}

/// Whether at most one byte of `header`, which comes before the data of a record, differs from what
/// servers write. All other bytes of the checksum match, so they prove the data.
fn is_header_nearly_right(header: &[u8], found: &FoundRecord<'_>) -> bool {
    let kind = form::actual_kind(&found.record()).unwrap_or(found.kind);
    let expected = form::encode_header(kind, found.crc, found.data.map_or(0, <[u8]>::len));
    let differing = header.iter().zip(&expected).filter(|(a, b)| a != b).count();
    expected.len() == header.len() && differing <= 1
}

/// A segment that is searched for records.
pub(super) struct Search<'a> {
    segment: &'a [u8],
    /// Start of the search. Everything before it is ignored.
    from: usize,
    /// Checksums of the bytes from `from` up to each multiple of [`CHECKPOINT_BYTES`] after it.
    /// Computed on first use.
    checkpoints: Vec<u32>,
}

impl<'a> Search<'a> {
    /// Searches `segment` from `from` on.
    pub fn new(segment: &'a [u8], from: usize) -> Self {
        Self { segment, from, checkpoints: Vec::new() }
    }

    /// Returns the record in the frame at `start`, if the frame and the record are in the form that
    /// servers write. It does not verify the checksum.
    pub fn record_at(&self, start: usize) -> Option<FoundRecord<'a>> {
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
        self.locate_data(start, body_start, header, Some(len), next)
    }

    /// Builds the record that `header` describes, with its data from the segment. If the length
    /// `len` of the record is known, the data must end exactly there.
    fn locate_data(
        &self,
        start: usize,
        body_start: usize,
        header: Header,
        len: Option<usize>,
        next: usize,
    ) -> Option<FoundRecord<'a>> {
        let Header { kind, crc, data } = header;
        let data_start = body_start.checked_add(data.as_ref().map_or(0, |data| data.start))?;
        let data = match data {
            None => None,
            Some(data) if len.is_none_or(|len| data.end == len) => {
                Some(self.segment.get(data_start..body_start.checked_add(data.end)?)?)
            }
            Some(_) => return None,
        };
        Some(FoundRecord { start, kind, crc, data, data_start, next })
    }

    /// Recovers the record at `start` if its length word, or a field before its data, is wrong. Its
    /// own checksum, or that of the next record, must prove its data. Its data shows its kind.
    /// `crc` is the running checksum before it.
    pub fn recover(
        &mut self,
        start: usize,
        crc: u32,
        next_segment_crc: Option<u32>,
    ) -> Option<FoundRecord<'a>> {
        let found = self.recover_wrong_length(start, crc, next_segment_crc);
        let found = found.or_else(|| self.recover_wrong_header(start, crc, next_segment_crc))?;
        let kind = form::actual_kind(&found.record()).unwrap_or(found.kind);
        Some(FoundRecord { kind, ..found })
    }

    /// Recovers a record with a wrong length word, by taking the length from the record's header.
    fn recover_wrong_length(
        &mut self,
        start: usize,
        crc: u32,
        next_segment_crc: Option<u32>,
    ) -> Option<FoundRecord<'a>> {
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
        let found = self.locate_data(start, body_start, header, None, next)?;

        // If the first segments of a log were deleted, the log starts with a checksum that cannot
        // be computed.
        let is_log_start = found.kind == Kind::CRC && crc == 0;
        let computed = if is_log_start { found.crc } else { self.crc_after(crc, &found) };
        let proven = (computed == found.crc && !is_log_start)
            || self.continues_at(next, computed, next_segment_crc);
        proven.then_some(FoundRecord { crc: computed, ..found })
    }

    /// Recovers a record with a wrong header field, by trusting the length word and trying each
    /// possible start of the data.
    fn recover_wrong_header(
        &mut self,
        start: usize,
        crc: u32,
        next_segment_crc: Option<u32>,
    ) -> Option<FoundRecord<'a>> {
        let Frame::Whole { body, next, .. } = frame::read(self.segment, start as u64) else {
            return None;
        };
        let next = usize::try_from(next).ok().filter(|next| next.is_multiple_of(WORD))?;
        let kind = match body {
            [TYPE_KEY, kind @ 1..=5, ..] => Kind(i64::from(*kind)),
            _ => Kind::ENTRY,
        };

        // Check this first, because it is cheap: usually there is no record at the end of the
        // frame.
        let is_followed =
            self.record_at(next).is_some() || next_segment_crc.is_some() && self.is_end(next);
        possible_header_lengths(body).find_map(|header_len| {
            let data_start = start.checked_add(WORD)?.checked_add(header_len)?;
            let data = Some(body.get(header_len..)?);
            let found = FoundRecord { start, kind, crc, data, data_start, next };
            let crc = self.crc_after(crc, &found);
            let found = FoundRecord { crc, ..found };
            let proven = is_header_nearly_right(body.get(..header_len)?, &found)
                || is_followed && self.continues_at(next, crc, next_segment_crc);
            proven.then_some(found)
        })
    }

    /// Returns the first record from `start` on that checksums prove. The next segment starts with
    /// the running checksum `next_segment_crc`.
    pub fn find_confirmed(
        &mut self,
        start: usize,
        next_segment_crc: Option<u32>,
    ) -> Option<FoundRecord<'a>> {
        let mut offset = start.checked_next_multiple_of(WORD)?;
        while let Some(rest) = self.segment.get(offset..) {
            if rest.len() < WORD {
                return None;
            }
            let zeros = leading_zeros(rest);
            if zeros >= WORD {
                offset += zeros / WORD * WORD;
                continue;
            }
            if let Some(found) = self.record_at(offset)
                && let Some(found) = self.confirm(found, None, next_segment_crc)
            {
                return Some(found);
            }
            offset += WORD;
        }
        None
    }

    /// Returns the record at `start`, if it continues the running checksum `crc`.
    pub fn chained_at(&mut self, start: usize, crc: u32) -> Option<FoundRecord<'a>> {
        let found = self.record_at(start)?;
        (self.crc_after(crc, &found) == found.crc).then_some(found)
    }

    /// Returns the record after the frame at `start`, whose length is right but whose data is
    /// damaged. Also returns the kind of the damaged record, if its first fields are intact.
    pub fn after_damaged_frame(
        &mut self,
        start: usize,
        crc: u32,
        next_segment_crc: Option<u32>,
    ) -> Option<(FoundRecord<'a>, Option<Kind>)> {
        let Frame::Whole { body, next, .. } = frame::read(self.segment, start as u64) else {
            return None;
        };
        let next = usize::try_from(next).ok()?;
        // Only crc records leave the checksum unchanged, because all others have data.
        if let Some(found) = self.chained_at(next, crc) {
            return Some((found, Some(Kind::CRC)));
        }

        let (found, header) = (self.record_at(next)?, Header::read(body));
        let stored_crc = header.as_ref().map(|header| header.crc);
        let proven = self.confirm(found, stored_crc, next_segment_crc)?;
        Some((proven, header.map(|header| header.kind).filter(|_| proven == found)))
    }

    /// Returns `found` or the record after it, whichever is the first that can be trusted.
    /// `stored_crc` is the checksum in the damaged record before `found`, if that can be read.
    ///
    /// A record that continues the checksum of `found` only proves itself. The data of `found` is
    /// proven by nothing but the checksum before it.
    fn confirm(
        &mut self,
        found: FoundRecord<'a>,
        stored_crc: Option<u32>,
        next_segment_crc: Option<u32>,
    ) -> Option<FoundRecord<'a>> {
        let is_data_proven = stored_crc.map(|crc| self.crc_after(crc, &found) == found.crc);
        if is_data_proven == Some(true) {
            return Some(found);
        }
        if !self.continues_at(found.next, found.crc, next_segment_crc) {
            return None;
        }

        // A hard state has no keys or values, and it shows that earlier entries were synced.
        let padded = self.segment.get(found.start.checked_add(WORD)?..found.next)?;
        let is_entry = form::actual_kind(&found.record()).unwrap_or(found.kind) == Kind::ENTRY;
        let is_evidence =
            is_data_proven.is_none() && !is_entry && !frame::is_torn(found.start as u64, padded);
        if found.data.is_none() || is_evidence {
            return Some(found);
        }
        self.chained_at(found.next, found.crc)
    }

    /// Whether a record at `start`, or the next segment, continues the running checksum `crc`.
    fn continues_at(&mut self, start: usize, crc: u32, next_segment_crc: Option<u32>) -> bool {
        self.chained_at(start, crc).is_some() || next_segment_crc == Some(crc) && self.is_end(start)
    }

    /// Whether the records of the segment end at `offset`.
    pub fn is_end(&self, offset: usize) -> bool {
        match self.segment.get(offset..) {
            None | Some([]) => true,
            Some(rest) => rest.len() >= WORD && leading_zeros(rest) >= WORD,
        }
    }

    /// Returns the running checksum after `record`, given the checksum `crc` before it.
    pub fn crc_after(&mut self, crc: u32, record: &FoundRecord<'a>) -> u32 {
        match record.data {
            None => crc,
            Some(data) if data.len() <= MAX_DIRECT_BYTES || record.data_start < self.from => {
                crc32c::extend(crc, data)
            }
            Some(data) => {
                let before = self.crc_up_to(record.data_start);
                let through_data = self.crc_up_to(record.data_start + data.len());
                // `through_data` covers the data and everything in `before`. Checksums are linear,
                // so `before` cancels out.
                crc32c::combine(crc ^ before, through_data, data.len() as u64)
            }
        }
    }

    /// Returns the checksum of the bytes from the start of the search up to `end`. The first call
    /// computes the checkpoints, and later calls only extend the nearest one.
    fn crc_up_to(&mut self, end: usize) -> u32 {
        let bytes = self.segment.get(self.from..).unwrap_or_default();
        if self.checkpoints.is_empty() {
            let mut sum = 0;
            self.checkpoints.push(sum);
            for chunk in bytes.as_chunks::<CHECKPOINT_BYTES>().0 {
                sum = crc32c::extend(sum, chunk);
                self.checkpoints.push(sum);
            }
        }

        let len = end.saturating_sub(self.from).min(bytes.len());
        let sum = self.checkpoints.get(len / CHECKPOINT_BYTES).copied().unwrap_or_default();
        crc32c::extend(
            sum,
            bytes.get(len / CHECKPOINT_BYTES * CHECKPOINT_BYTES..len).unwrap_or_default(),
        )
    }
}

/// Returns the number of leading zero bytes, rounded down to whole words. It scans word by word,
/// and switches to whole blocks if the first 512 bytes are zeros.
pub(super) fn leading_zeros(bytes: &[u8]) -> usize {
    const HEAD_BYTES: usize = 64 * WORD;
    const BLOCK_BYTES: usize = 4096;
    let is_zero = |word: &&[u8; WORD]| word.iter().fold(0, |any, byte| any | byte) == 0;
    let zeros_from = |from: usize, max_bytes: usize| {
        let (words, _) = bytes.get(from..).unwrap_or_default().as_chunks::<WORD>();
        words.iter().take(max_bytes / WORD).take_while(is_zero).count() * WORD
    };

    let in_head = zeros_from(0, HEAD_BYTES);
    if in_head < HEAD_BYTES {
        return in_head;
    }

    // A comparison is fast at every level of optimisation, and a segment ends with up to 64 MB of
    // zeros.
    let (blocks, _) = bytes.as_chunks::<BLOCK_BYTES>();
    let in_blocks =
        blocks.iter().take_while(|block| **block == [0; BLOCK_BYTES]).count() * BLOCK_BYTES;
    in_blocks + zeros_from(in_blocks, BLOCK_BYTES)
}
