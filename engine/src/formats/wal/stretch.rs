//! Ranges of intact records, whose checksums need not be computed again.

use super::{
    Kind, Record, Segment,
    frame::{self, Frame},
};
use crate::formats::pb::wire::RecordRef;

/// Locates a run of adjacent intact records in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stretch<'a> {
    /// Index of the segment in the log.
    pub segment: u32,
    /// The record before them, if its length word or checksum is wrong but its data is proven.
    pub recovered: Option<Record<'a>>,
    /// Offset of the first fully intact record from the start of the segment.
    pub offset: u64,
    /// Number of records, without `recovered`.
    pub records: u64,
}

impl<'a> Stretch<'a> {
    /// Reads the records again, without verifying their checksums. `segments` must be those from
    /// which the log was read.
    pub fn records(&self, segments: &[Segment<'a>]) -> impl Iterator<Item = Record<'a>> + use<'a> {
        let segment = usize::try_from(self.segment).ok().and_then(|index| segments.get(index));
        let bytes = segment.map_or(&[][..], |segment| segment.bytes);
        let (mut offset, mut remaining) = (self.offset, self.records);
        let framed = std::iter::from_fn(move || {
            remaining = remaining.checked_sub(1)?;
            let Frame::Whole { body, next, .. } = frame::read(bytes, offset) else { return None };
            let record = RecordRef::decode(body).ok()?;
            let (kind, crc, data) = (Kind(record.r#type), record.crc, record.data);
            let record = Record { offset, kind, crc, data };
            offset = next;
            Some(record)
        });
        self.recovered.into_iter().chain(framed)
    }
}
