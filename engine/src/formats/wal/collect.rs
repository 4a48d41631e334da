//! Collects the intact records after the place where a log ends.

use super::{
    Kind, Record, SegmentName,
    behind::{Behind, Gap},
    form,
    frame::{self, Frame},
    log::{At, Log, Segment},
    read::Scan,
    search::{FoundRecord, Search, WORD},
    stretch::Stretch,
};
use crate::formats::pb::etcdserverpb::Metadata;

/// The place where reading stopped.
#[derive(Clone, Copy)]
pub(super) struct Stop {
    /// Index of the segment.
    pub segment: usize,
    /// Offset in the segment.
    pub offset: u64,
    /// Offset at which more records could start; see [`Scan::resume_at`].
    pub resume_at: u64,
    /// See [`Scan::unreadable`].
    pub unreadable: bool,
    /// The running checksum at `resume_at`.
    pub crc: u32,
}

/// Collects the intact records after `stop`, or returns `None` if there are none. `scans` contains
/// the result of reading each segment from its start.
pub(super) fn collect<'a>(
    log: &Log<'a>,
    stop: Stop,
    segments: &[Segment<'a>],
    scans: &[Scan<'a>],
) -> Option<Behind<'a>> {
    let at = At { segment: segments.get(stop.segment)?.name, offset: stop.offset };
    let mut collector = Collector {
        owner: log.metadata,
        last: log.entries.last().map(|last| (last.entry.index, last.entry.term)),
        from: at,
        crc: stop.crc,
        behind: Behind {
            at,
            end: at,
            records: 0,
            entries: Vec::new(),
            metadata: None,
            first_state: None,
            hard_state: None,
            snapshots: Vec::new(),
            stretches: Vec::new(),
            gaps: Vec::new(),
            ends_damaged: false,
            has_later_write: false,
        },
    };

    for (i, segment) in segments.iter().enumerate().skip(stop.segment) {
        let segment_index = u32::try_from(i).unwrap_or(u32::MAX);
        let (mut offset, mut unreadable) = (stop.resume_at, stop.unreadable);
        if i > stop.segment {
            let Some(scan) = scans.get(i) else { break };
            if !collector.add_segment(segment.name, segment_index, scan) {
                break;
            }
            (offset, unreadable) = (scan.resume_at, scan.unreadable);
        }
        let next_segment_crc = scans.get(i.saturating_add(1)).and_then(|scan| scan.first_crc);
        collector.add_rest(segment, segment_index, (offset, unreadable), next_segment_crc);
    }

    let mut behind = Behind { end: collector.from, ..collector.behind };
    let first = behind.gaps.first()?;
    behind.at = if first.recovered.is_some() { first.from } else { first.to };
    Some(behind)
}

/// Builds a [`Behind`] from alternating gaps and stretches.
struct Collector<'a> {
    /// The owner of the log.
    owner: Option<Metadata>,
    /// Index and term of the last entry so far.
    last: Option<(u64, u64)>,
    /// End of the last intact record so far.
    from: At,
    /// The running checksum at `from`.
    crc: u32,
    behind: Behind<'a>,
}

impl<'a> Collector<'a> {
    /// Adds the records at the start of a segment. Returns false if the segment belongs to another
    /// member.
    fn add_segment(&mut self, name: SegmentName, segment_index: u32, scan: &Scan<'a>) -> bool {
        if self.is_foreign(scan) {
            return false;
        }
        let Some(first_crc) = scan.first_crc else { return true };
        let to = At { segment: name, offset: 0 };
        let is_chained = self.crc != 0 && first_crc == self.crc;
        if !is_chained && scan.records <= 1 {
            // If no record follows the checksum record, the checksum itself may be wrong.
            return true;
        }
        // The first gap is the end of the log. Later segments have a gap between them only if their
        // checksums do not match.
        if !is_chained || self.behind.gaps.is_empty() {
            self.add_gap(to, is_chained.then_some(0), None, scan);
        }
        let records = scan.records;
        self.add(
            scan.clone(),
            Stretch { segment: segment_index, recovered: None, offset: 0, records },
        );
        self.from = At { segment: name, offset: scan.end.offset() };
        self.crc = scan.last_crc;
        true
    }

    /// Adds all intact records after `offset`, where sequential reading of a segment stopped. Each
    /// round of the loop crosses one gap, and adds the stretch after it. `next_segment_crc` is the
    /// running checksum at the start of the next segment.
    fn add_rest(
        &mut self,
        segment: &Segment<'a>,
        segment_index: u32,
        (offset, unreadable): (u64, bool),
        next_segment_crc: Option<u32>,
    ) {
        let Ok(mut cursor) = usize::try_from(offset) else { return };
        let position = |cursor: usize| At { segment: segment.name, offset: cursor as u64 };
        // A wrong padding count leads to a position next to the real start of the next frame.
        let mut reason = match unreadable {
            true => StopReason::Unreadable,
            false if cursor.is_multiple_of(WORD) => StopReason::BadRecord,
            false => StopReason::Misaligned,
        };
        cursor = cursor / WORD * WORD;
        let mut search = Search::new(segment.bytes, cursor);

        loop {
            let mut scan = Scan::default();
            let mut gap = GapEnd { to: cursor, lost: None };
            let mut stretch =
                Stretch { segment: segment_index, recovered: None, offset: 0, records: 0 };

            // Recover the damaged record if possible, and otherwise search for the next intact one.
            let recovered = match reason {
                StopReason::BadRecord => search.recover(cursor, self.crc, next_segment_crc),
                StopReason::Unreadable | StopReason::Misaligned | StopReason::Foreign => None,
            };
            let first = if let Some(found) = recovered
                && scan.add(&found.record(), segment_index).is_ok()
            {
                self.crc = found.crc;
                gap = GapEnd { to: found.next, lost: Some(0) };
                stretch.recovered = Some(found.record());
                search.chained_at(found.next, self.crc)
            } else {
                let (first, lost) = self.find_next(&mut search, cursor, reason, next_segment_crc);
                gap.lost = lost;
                first
            };

            (cursor, reason) = match first {
                Some(first) => {
                    gap.to = first.start;
                    self.read_chain(&mut search, &mut scan, first, segment_index)
                }
                None if stretch.recovered.is_some() => (gap.to, StopReason::BadRecord),
                None => {
                    self.behind.ends_damaged = is_damaged(segment.bytes, cursor as u64);
                    break;
                }
            };

            if self.is_foreign(&scan) {
                reason = StopReason::Foreign;
                continue;
            }
            if scan.records == 0 {
                continue;
            }
            self.add_gap(
                position(gap.to),
                gap.lost,
                stretch.recovered.map(|found| found.kind),
                &scan,
            );
            stretch.offset = gap.to as u64;
            stretch.records = scan.records - u64::from(stretch.recovered.is_some());
            self.add(scan, stretch);
            self.from = position(cursor);
        }
    }

    /// Finds the next intact record from `offset` on. Also returns how many entries are lost before
    /// it, if that is certain.
    fn find_next(
        &self,
        search: &mut Search<'a>,
        offset: usize,
        reason: StopReason,
        next_segment_crc: Option<u32>,
    ) -> (Option<FoundRecord<'a>>, Option<u64>) {
        let chained = match reason {
            StopReason::BadRecord => {
                match search.after_damaged_frame(offset, self.crc, next_segment_crc) {
                    Some((found, damaged_kind)) => {
                        // If the only damaged record is not an entry, no entry is lost.
                        return (
                            Some(found),
                            damaged_kind.filter(|kind| *kind != Kind::ENTRY).map(|_| 0),
                        );
                    }
                    None => {
                        return (
                            search.find_confirmed(offset.saturating_add(WORD), next_segment_crc),
                            None,
                        );
                    }
                }
            }
            StopReason::Foreign => None,
            StopReason::Unreadable => {
                search.chained_at(offset, self.crc).map(|found| (found, None))
            }
            StopReason::Misaligned => {
                let next = search.chained_at(offset, self.crc);
                let next =
                    next.or_else(|| search.chained_at(offset.saturating_add(WORD), self.crc));
                next.map(|found| (found, Some(0)))
            }
        };
        match chained {
            Some((found, lost)) => (Some(found), lost),
            None => (search.find_confirmed(offset, next_segment_crc), None),
        }
    }

    /// Adds `record` to `scan`, and then each following record that continues the running checksum.
    /// Returns where and why this ends.
    fn read_chain(
        &mut self,
        search: &mut Search<'a>,
        scan: &mut Scan<'a>,
        mut record: FoundRecord<'a>,
        segment: u32,
    ) -> (usize, StopReason) {
        loop {
            self.crc = record.crc;
            let stated = record.record();
            let kind = form::actual_kind(&stated).unwrap_or(stated.kind);
            if scan.add(&Record { kind, ..stated }, segment).is_err() {
                return (record.next, StopReason::Unreadable);
            }
            match search.chained_at(record.next, record.crc) {
                Some(next) => record = next,
                None => return (record.next, StopReason::BadRecord),
            }
        }
    }

    /// Whether `scan` contains the metadata of another member.
    fn is_foreign(&self, scan: &Scan<'a>) -> bool {
        let has_other_owner =
            self.owner.zip(scan.metadata).is_some_and(|(owner, found)| owner != found);
        has_other_owner || scan.conflict.is_some()
    }

    /// Records the gap from the last intact record to `to`, where the records of `scan` begin. If
    /// `lost` is unknown, it is derived from the entry indexes on both sides, if possible.
    fn add_gap(&mut self, to: At, lost: Option<u64>, recovered: Option<Kind>, scan: &Scan<'a>) {
        let lost_by_index = || {
            let (first, (last, term)) = (scan.entries.first()?.entry, self.last?);
            let lost = first.index.checked_sub(last)?.checked_sub(1)?;
            // A leader never writes two entries at one index, so the last entry was not replaced in
            // the gap.
            (lost > 0 || first.term == term).then_some(lost)
        };
        let lost = lost.or_else(lost_by_index);
        self.behind.gaps.push(Gap {
            from: self.from,
            to,
            entries_before: self.behind.entries.len(),
            stretches_before: self.behind.stretches.len(),
            lost,
            recovered,
        });
    }

    /// Appends the records of `scan`, which lie in `stretch`.
    fn add(&mut self, scan: Scan<'a>, stretch: Stretch<'a>) {
        self.behind.stretches.push(stretch);
        if self.owner.is_none() {
            self.owner = scan.metadata;
            self.behind.metadata = scan.metadata;
        }
        let last = scan.entries.last().map(|last| (last.entry.index, last.entry.term));
        self.last = last.or(self.last);
        self.behind.ends_damaged = false;
        self.behind.records = self.behind.records.saturating_add(scan.records);
        let follows_hard_state = self.behind.hard_state.is_some() && !scan.entries.is_empty();
        self.behind.has_later_write |= scan.has_later_write || follows_hard_state;
        self.behind.entries.extend(scan.entries);
        self.behind.first_state = self.behind.first_state.or(scan.first_state);
        self.behind.hard_state = scan.hard_state.or(self.behind.hard_state);
        self.behind.snapshots.extend(scan.snapshots);
    }
}

/// Whether the frame at `offset` is damaged, and not the end of the segment or an interrupted
/// write.
fn is_damaged(segment: &[u8], offset: u64) -> bool {
    match frame::read(segment, offset) {
        Frame::Whole { padded, .. } => !frame::is_torn(offset, padded),
        Frame::End | Frame::Incomplete => false,
    }
}

/// Why reading stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StopReason {
    /// There is no record here that continues the running checksum.
    BadRecord,
    /// The checksum of the previous record is right, but its data cannot be decoded.
    Unreadable,
    /// This is not the start of a frame.
    Misaligned,
    /// The previous records belong to another member.
    Foreign,
}

/// The offset at which a gap ends, and the number of entries lost in it, if that is known.
struct GapEnd {
    to: usize,
    lost: Option<u64>,
}
