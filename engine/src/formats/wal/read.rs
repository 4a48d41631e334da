//! Reads a single segment.

use super::{End, Error, Kind, LoggedEntry, Payload, Record, Records, Tail, form, frame};
use crate::{
    base::raw::Raw,
    formats::pb::{etcdserverpb::Metadata, raftpb::HardState, walpb::Snapshot, wire::EntryRef},
};

/// etcd 3.4 refuses records of at least this length, including the length word and padding.
const OVERSIZED_BYTES: u64 = (10 << 20) + frame::WORD_BYTES;

/// The result of reading adjacent records: those at the start of a segment, or those after a gap.
#[derive(Clone, Debug)]
pub(super) struct Scan<'a> {
    pub metadata: Option<Metadata>,
    pub hard_state: Option<HardState>,
    pub first_state: Option<HardState>,
    /// The term and the vote in each hard state, without repetitions.
    pub votes: Vec<(u64, u64)>,
    pub snapshots: Vec<Snapshot>,
    pub entries: Vec<LoggedEntry<'a>>,
    /// Whether an entry follows a hard state, which makes it part of a later write.
    pub has_later_write: bool,
    /// Number of records of all kinds.
    pub records: u64,
    /// The running checksum in its crc record, or `None` if the segment does not start with one.
    pub first_crc: Option<u32>,
    /// The running checksum at `resume_at`.
    pub last_crc: u32,
    /// The offset and content of a second, different metadata record, which belongs to another
    /// member.
    pub conflict: Option<(u64, Metadata)>,
    pub end: End,
    pub error: Option<Error>,
    /// Whether the record at the end has the right checksum but cannot be decoded.
    pub unreadable: bool,
    /// Offset at which more records could start: `end`, or the end of the undecodable record there.
    pub resume_at: u64,
    /// Offset and length of the first record that is too long for etcd 3.4.
    pub oversized: Option<(u64, u64)>,
}

impl Default for Scan<'_> {
    fn default() -> Self {
        Self {
            metadata: None,
            hard_state: None,
            first_state: None,
            votes: Vec::new(),
            snapshots: Vec::new(),
            entries: Vec::new(),
            has_later_write: false,
            records: 0,
            first_crc: None,
            last_crc: 0,
            conflict: None,
            end: End::Clean { offset: 0 },
            error: None,
            unreadable: false,
            resume_at: 0,
            oversized: None,
        }
    }
}

impl<'a> Scan<'a> {
    /// Reads a segment from its start up to its end or its first damaged record. `segment` is its
    /// index in the log.
    pub fn of(bytes: &'a [u8], segment: u32, tail: Tail) -> Self {
        let mut records = Records::new(bytes, 0, tail);
        let mut scan = Scan::default();
        let mut crc = 0;
        while let Some(record) = records.next() {
            let added = record.and_then(|record| {
                let frame_len = records.offset().saturating_sub(record.offset);
                if frame_len >= OVERSIZED_BYTES && scan.oversized.is_none() {
                    let word = Raw::new(bytes).u64_le(usize::try_from(record.offset).unwrap_or(0));
                    let len = frame::length(word.unwrap_or_default());
                    scan.oversized = Some((record.offset, len));
                }
                scan.add(&record, segment).inspect_err(|error| {
                    scan.end = End::Damaged { offset: record.offset };
                    // The checksum of a record without data proves nothing. If only its type is
                    // wrong, it can be recovered.
                    let recoverable = matches!(error, Error::WrongKind { .. });
                    let has_data = record.data.is_some_and(|data| !data.is_empty());
                    scan.unreadable = has_data && !recoverable;
                })
            });
            if let Err(error) = added {
                scan.error = Some(error);
                break;
            }
            crc = records.crc();
        }

        scan.last_crc = if scan.unreadable { records.crc() } else { crc };
        if !matches!((&scan.error, scan.end), (Some(_), End::Damaged { .. })) {
            scan.end = records.end().unwrap_or(scan.end);
        }
        scan.resume_at = if scan.unreadable { records.offset() } else { scan.end.offset() };
        scan
    }

    /// Decodes `record` and adds its content. Fails if the data cannot be decoded, or is of another
    /// kind than the record states.
    pub fn add(&mut self, record: &Record<'a>, segment: u32) -> Result<(), Error> {
        if let Some(kind) = form::actual_kind(record) {
            let (offset, stated) = (record.offset, record.kind);
            return Err(Error::WrongKind { offset, stated, kind });
        }

        // An entry borrows its data, which `Record::payload` would copy.
        if record.kind == Kind::ENTRY {
            let offset = record.offset;
            let entry = EntryRef::decode(record.data.unwrap_or_default())
                .map_err(|source| Error::Envelope { offset, source })?;
            self.entries.push(LoggedEntry { entry, segment, offset });
            self.has_later_write |= self.hard_state.is_some();
            self.records += 1;
            return Ok(());
        }

        match record.payload()? {
            Payload::Crc if record.offset == 0 => self.first_crc = Some(record.crc),
            Payload::Metadata(metadata) => match self.metadata {
                Some(owner) if owner != metadata && self.conflict.is_none() => {
                    self.conflict = Some((record.offset, metadata));
                }
                Some(_) => {}
                None => self.metadata = Some(metadata),
            },
            Payload::State(state) => {
                self.first_state = self.first_state.or(Some(state));
                let vote = (state.term(), state.vote());
                if self.votes.last() != Some(&vote) {
                    self.votes.push(vote);
                }
                self.hard_state = Some(state);
            }
            Payload::Snapshot(snapshot) => self.snapshots.push(snapshot),
            Payload::Entry(_) | Payload::Crc => {}
        }
        self.records += 1;
        Ok(())
    }
}
