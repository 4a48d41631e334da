//! Reads the records of a segment and verifies their running checksum.

use std::fmt;

use prost::Message;

use super::{
    Encoder, Error,
    frame::{self, Frame},
};
use crate::{
    base::crc32c,
    formats::pb::{etcdserverpb, raftpb, walpb, wire::RecordRef},
};

/// The kind of a record. etcd calls it `type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Kind(pub i64);

impl Kind {
    /// The owner of the log: an [`etcdserverpb::Metadata`].
    pub const METADATA: Self = Self(1);
    /// A [`raftpb::Entry`].
    pub const ENTRY: Self = Self(2);
    /// A [`raftpb::HardState`].
    pub const STATE: Self = Self(3);
    /// The running checksum at the start of a segment, without data.
    pub const CRC: Self = Self(4);
    /// A snapshot mark: a [`walpb::Snapshot`].
    pub const SNAPSHOT: Self = Self(5);
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::METADATA => f.write_str("metadata"),
            Self::ENTRY => f.write_str("entry"),
            Self::STATE => f.write_str("state"),
            Self::CRC => f.write_str("crc"),
            Self::SNAPSHOT => f.write_str("snapshot"),
            Self(other) => write!(f, "{other}"),
        }
    }
}

/// A record with a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Offset of its length word from the start of the segment.
    pub offset: u64,
    /// The kind of `data`.
    pub kind: Kind,
    /// The running checksum including this record.
    pub crc: u32,
    /// The encoded message, or `None` for crc records.
    pub data: Option<&'a [u8]>,
}

/// The decoded data of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The owner of the log.
    Metadata(etcdserverpb::Metadata),
    /// An entry of the raft log.
    Entry(raftpb::Entry),
    /// The hard state from this record on.
    State(raftpb::HardState),
    /// The running checksum of the previous segment.
    Crc,
    /// The member made or received a snapshot.
    Snapshot(walpb::Snapshot),
}

impl Record<'_> {
    /// Decodes the data.
    ///
    /// # Errors
    /// If the kind is unknown, or the data is not a message of that kind.
    pub fn payload(&self) -> Result<Payload, Error> {
        let data = self.data.unwrap_or_default();
        let (offset, kind) = (self.offset, self.kind);
        match kind {
            Kind::METADATA => etcdserverpb::Metadata::decode(data).map(Payload::Metadata),
            Kind::ENTRY => raftpb::Entry::decode(data).map(Payload::Entry),
            Kind::STATE => raftpb::HardState::decode(data).map(Payload::State),
            Kind::CRC => return Ok(Payload::Crc),
            Kind::SNAPSHOT => walpb::Snapshot::decode(data).map(Payload::Snapshot),
            _ => return Err(Error::UnknownKind { offset, kind }),
        }
        .map_err(|source| Error::Message { offset, kind, source })
    }
}

/// Describes how a segment ends. Offsets are from the start of the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The segment ends after an intact record. Nothing was written after it.
    Clean {
        /// Offset of the end of the last record.
        offset: u64,
    },
    /// The segment ends inside a record whose write was interrupted by a crash. This member never
    /// acknowledged it.
    Torn {
        /// Start of the incomplete record. A repair truncates the segment here.
        offset: u64,
    },
    /// The segment ends at a damaged record. The last item of the iterator is the error.
    Damaged {
        /// Start of the damaged record.
        offset: u64,
    },
}

impl End {
    /// Returns the offset at which reading ended.
    pub fn offset(self) -> u64 {
        match self {
            Self::Clean { offset } | Self::Torn { offset } | Self::Damaged { offset } => offset,
        }
    }
}

/// Says whether more segments follow the one that is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// The last segment: if a damaged record has a sector of zeros, a crash interrupted its write.
    Newest,
    /// An earlier segment: every irregularity is damage.
    Closed,
}

/// Iterates over the records of a segment. Ends after the first error.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    segment: &'a [u8],
    tail: Tail,
    offset: u64,
    crc: u32,
    end: Option<End>,
}

/// Iterates over the records of the newest or only segment of a log.
pub fn records(segment: &[u8]) -> Records<'_> {
    Records::new(segment, 0, Tail::Newest)
}

impl<'a> Records<'a> {
    /// Starts to read the records of a segment file. `crc` is the running checksum at the end of
    /// the previous segment. If it is 0, which means that it is unknown or that there is no
    /// previous segment, the checksum in the segment is accepted.
    pub fn new(segment: &'a [u8], crc: u32, tail: Tail) -> Self {
        Self { segment, tail, offset: 0, crc, end: None }
    }

    /// Returns how the segment ended, or `None` if the iterator has not finished.
    pub fn end(&self) -> Option<End> {
        self.end
    }

    /// Returns the offset of the end of the last record, including its padding.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the running checksum after the last record.
    pub fn crc(&self) -> u32 {
        self.crc
    }

    /// Returns an encoder for the segment that follows this one.
    pub fn next_segment(&self) -> Encoder {
        Encoder::new(self.crc)
    }

    /// Decodes the record in `body`, and verifies that it continues the running checksum.
    fn decode_and_verify(&self, body: &'a [u8]) -> Result<Record<'a>, Error> {
        let offset = self.offset;
        let record =
            RecordRef::decode(body).map_err(|source| Error::Envelope { offset, source })?;
        let kind = Kind(record.r#type);
        let computed = match kind {
            // Without a previous checksum there is nothing to compare with, so accept this one.
            Kind::CRC if self.crc == 0 => record.crc,
            Kind::CRC => self.crc,
            _ => crc32c::extend(self.crc, record.data.unwrap_or_default()),
        };
        if computed != record.crc {
            return Err(Error::Checksum { offset, stored: record.crc, computed });
        }
        Ok(Record { offset, kind, crc: record.crc, data: record.data })
    }

    /// Whether etcd attributes this error to a crash. It never does so for crc records, which it
    /// compares later.
    fn is_torn_write(&self, error: &Error, body: &[u8], padded: &[u8]) -> bool {
        let is_crc = matches!(error, Error::Checksum { .. })
            && RecordRef::decode(body).is_ok_and(|record| Kind(record.r#type) == Kind::CRC);
        self.tail == Tail::Newest && !is_crc && frame::is_torn(self.offset, padded)
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.end.is_some() {
            return None;
        }
        let offset = self.offset;
        let (body, padded, next) = match frame::read(self.segment, offset) {
            Frame::Whole { body, padded, next } => (body, padded, next),
            Frame::End => {
                self.end = Some(End::Clean { offset });
                return None;
            }
            Frame::Incomplete => {
                self.end = Some(End::Torn { offset });
                return None;
            }
        };

        match self.decode_and_verify(body) {
            Ok(record) => {
                self.offset = next;
                self.crc = record.crc;
                Some(Ok(record))
            }
            Err(error) if self.is_torn_write(&error, body, padded) => {
                self.end = Some(End::Torn { offset });
                None
            }
            Err(error) => {
                self.end = Some(End::Damaged { offset });
                Some(Err(error))
            }
        }
    }
}

/// Returns the owner of a segment, from its first metadata record. Returns `None` if the segment
/// ends before one.
///
/// # Errors
/// If that record, or one before it, is damaged.
pub fn metadata(segment: &[u8]) -> Result<Option<etcdserverpb::Metadata>, Error> {
    for record in records(segment) {
        let record = record?;
        if record.kind == Kind::METADATA
            && let Payload::Metadata(metadata) = record.payload()?
        {
            return Ok(Some(metadata));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, data: Vec<u8>) -> raftpb::Entry {
        raftpb::Entry { r#type: Some(0), term: Some(1), index: Some(index), data: Some(data) }
    }

    /// A segment with a crc record, metadata and three entries, and the offset of each record.
    fn segment(crc: u32) -> (Vec<u8>, Vec<u64>) {
        let mut encoder = Encoder::new(crc);
        encoder.metadata(&etcdserverpb::Metadata { node_id: Some(9), cluster_id: Some(8) });
        encoder.entry(&entry(1, vec![1; 10]));
        encoder.entry(&entry(2, vec![2; 2000]));
        encoder.entry(&entry(3, vec![3; 10]));
        let (bytes, _) = encoder.finish();
        let offsets = records(&bytes).map(|record| record.unwrap().offset).collect();
        (bytes, offsets)
    }

    /// The number of records, how reading ends, and the error if there is one.
    fn outcome(mut records: Records<'_>) -> (usize, Option<End>, Option<Error>) {
        let mut whole = 0;
        let mut error = None;
        for record in records.by_ref() {
            assert_eq!(error, None, "nothing comes after an error");
            match record {
                Ok(_) => whole += 1,
                Err(found) => error = Some(found),
            }
        }
        (whole, records.end(), error)
    }

    #[test]
    fn zeros_behind_the_last_record_are_a_clean_end() {
        let (mut bytes, _) = segment(0);
        let offset = bytes.len() as u64;
        bytes.resize(bytes.len() + 4096, 0);
        assert_eq!(outcome(records(&bytes)), (5, Some(End::Clean { offset }), None));
    }

    #[test]
    fn a_segment_cut_inside_a_record_is_torn_there_and_cut_between_records_is_clean() {
        let (bytes, offsets) = segment(0);
        for len in 0..bytes.len() {
            let whole = offsets.iter().filter(|&&offset| offset < len as u64).count();
            let (count, end, error) = outcome(records(&bytes[..len]));
            assert_eq!(error, None);
            match end {
                Some(End::Clean { offset }) => assert_eq!((count, offset), (whole, len as u64)),
                Some(End::Torn { offset }) => {
                    assert_eq!((count + 1, offset), (whole, offsets[whole - 1]));
                }
                other => panic!("cut at {len}: {other:?}"),
            }
        }
    }

    #[test]
    fn a_flipped_byte_of_data_is_a_wrong_checksum_at_its_record() {
        let (mut bytes, offsets) = segment(0);
        let last = bytes.len() - 8;
        bytes[last] ^= 1;
        let (count, end, error) = outcome(records(&bytes));
        assert_eq!((count, end), (4, Some(End::Damaged { offset: offsets[4] })));
        assert!(matches!(error, Some(Error::Checksum { offset, .. }) if offset == offsets[4]));
    }

    #[test]
    fn a_sector_of_zeros_is_torn_in_the_newest_segment_and_damage_in_a_closed_one() {
        let (mut bytes, offsets) = segment(0);
        bytes[512..1024].fill(0);
        let torn = End::Torn { offset: offsets[3] };
        assert_eq!(outcome(records(&bytes)), (3, Some(torn), None));
        let (count, end, error) = outcome(Records::new(&bytes, 0, Tail::Closed));
        assert_eq!((count, end), (3, Some(End::Damaged { offset: offsets[3] })));
        assert!(matches!(error, Some(Error::Checksum { .. })));
    }

    #[test]
    fn zeros_within_one_sector_are_damage() {
        let (mut bytes, offsets) = segment(0);
        let start = usize::try_from(offsets[4]).unwrap() + 12;
        bytes[start..start + 12].fill(0);
        let (count, end, error) = outcome(records(&bytes));
        assert_eq!((count, end), (4, Some(End::Damaged { offset: offsets[4] })));
        assert!(error.is_some());
    }

    #[test]
    fn a_wrong_crc_record_is_damage_even_with_a_sector_of_zeros() {
        let (mut bytes, _) = Encoder::new(7).finish();
        let crc_record = walpb::Record { r#type: Some(4), crc: Some(8), data: Some(vec![0; 2000]) };
        frame::write(&mut bytes, &crc_record.encode_to_vec());
        let error = Error::Checksum { offset: 16, stored: 8, computed: 7 };
        let end = Some(End::Damaged { offset: 16 });
        assert_eq!(outcome(records(&bytes)), (1, end, Some(error)));
    }

    #[test]
    fn segments_chain_by_the_running_checksum() {
        let (first, _) = segment(0);
        let mut reader = records(&first);
        assert_eq!(reader.by_ref().filter(Result::is_ok).count(), 5);
        let (second, _) = segment(reader.crc());
        let good = Some(End::Clean { offset: second.len() as u64 });
        assert_eq!(outcome(Records::new(&second, reader.crc(), Tail::Newest)), (5, good, None));
        // A segment that is read separately uses the checksum it contains.
        assert_eq!(outcome(records(&second)), (5, good, None));
        let (count, end, error) = outcome(Records::new(&second, 1, Tail::Newest));
        assert_eq!((count, end), (0, Some(End::Damaged { offset: 0 })));
        let crc = reader.crc();
        assert_eq!(error, Some(Error::Checksum { offset: 0, stored: crc, computed: 1 }));
        let (next, _) = reader.next_segment().finish();
        assert_eq!(records(&next).next().unwrap().unwrap().crc, crc);
    }

    #[test]
    fn the_first_metadata_record_says_whose_log_it_is() {
        let (bytes, _) = segment(0);
        let expected = etcdserverpb::Metadata { node_id: Some(9), cluster_id: Some(8) };
        assert_eq!(metadata(&bytes), Ok(Some(expected)));
        assert_eq!(metadata(&bytes[..16]), Ok(None));
        assert_eq!(metadata(&[]), Ok(None));
        let mut damaged = bytes;
        damaged[32] ^= 0xff;
        assert!(metadata(&damaged).is_err());
    }

    #[test]
    fn an_unknown_kind_is_given_out_and_cannot_be_decoded() {
        let mut bytes = Vec::new();
        frame::write(&mut bytes, b"\x08\x09");
        let record = records(&bytes).next().unwrap().unwrap();
        let expected = Error::UnknownKind { offset: 0, kind: Kind(9) };
        assert_eq!(record.payload(), Err(expected));
        assert_eq!(Kind(9).to_string(), "9");
    }
}
