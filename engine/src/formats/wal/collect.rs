//! Collects the intact records after the place where a log ends.

use super::{
    Kind, Record, SegmentName,
    behind::{Behind, Gap},
    form,
    frame::{self, Frame},
    log::{At, Log, Segment},
    read::Read,
    search::{Found, Search},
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
    /// Offset at which more records could start; see [`Read::rest`].
    pub rest: u64,
    /// See [`Read::unreadable`].
    pub unreadable: bool,
    /// The running checksum at `rest`.
    pub crc: u32,
}

/// Collects the records after `stop`. `reads` contains the result of reading each segment from its start.
pub(super) fn collect<'a>(
    log: &Log<'a>,
    stop: Stop,
    segments: &[Segment<'a>],
    reads: &[Read<'a>],
) -> Option<Behind<'a>> {
    let at = At { segment: segments.get(stop.segment)?.name, offset: stop.offset };
    let mut collector = Collector {
        own: log.metadata,
        last: log.entries.last().map(|last| (last.entry.index, last.entry.term)),
        from: at,
        crc: stop.crc,
        behind: Behind {
            at,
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
    for (at, segment) in segments.iter().enumerate().skip(stop.segment) {
        let number = u32::try_from(at).unwrap_or(u32::MAX);
        let (mut offset, mut unreadable) = (stop.rest, stop.unreadable);
        if at > stop.segment {
            let Some(read) = reads.get(at) else { break };
            if !collector.add_segment(segment.name, number, read) {
                break;
            }
            (offset, unreadable) = (read.rest, read.unreadable);
        }
        let next_segment_crc = reads.get(at.saturating_add(1)).and_then(|read| read.first_crc);
        collector.add_rest(segment, number, (offset, unreadable), next_segment_crc);
    }
    let mut behind = collector.behind;
    let first = behind.gaps.first()?;
    behind.at = if first.recovered.is_some() { first.from } else { first.to };
    Some(behind)
}

struct Collector<'a> {
    /// The owner of the log.
    own: Option<Metadata>,
    /// Index and term of the last entry so far.
    last: Option<(u64, u64)>,
    /// End of the last intact record so far.
    from: At,
    /// The running checksum at `from`.
    crc: u32,
    behind: Behind<'a>,
}

impl<'a> Collector<'a> {
    /// Adds the records at the start of a segment. Returns false if the segment belongs to another member.
    fn add_segment(&mut self, name: SegmentName, number: u32, read: &Read<'a>) -> bool {
        if self.is_foreign(read) {
            return false;
        }
        let Some(first) = read.first_crc else { return true };
        let to = At { segment: name, offset: 0 };
        let joins = self.crc != 0 && first == self.crc;
        if !joins && read.records <= 1 {
            // If no record follows the checksum record, the checksum itself may be wrong.
            return true;
        }
        // The first gap is the end of the log. Later segments have a gap between them only if their checksums do not
        // match.
        if !joins || self.behind.gaps.is_empty() {
            self.add_gap(to, joins.then_some(0), None, read);
        }
        let records = read.records;
        self.add(read.clone(), Stretch { segment: number, recovered: None, offset: 0, records });
        self.from = At { segment: name, offset: read.end.offset() };
        self.crc = read.last_crc;
        true
    }

    /// Adds the records after `offset` in a segment. `next_segment_crc` is the running checksum at the start of the
    /// next segment.
    fn add_rest(
        &mut self,
        segment: &Segment<'a>,
        number: u32,
        (offset, unreadable): (u64, bool),
        next_segment_crc: Option<u32>,
    ) {
        let Ok(mut at) = usize::try_from(offset) else { return };
        let place = |at: usize| At { segment: segment.name, offset: at as u64 };
        // A wrong padding count leads to a position next to the real start of the next frame.
        let mut stopped = match unreadable {
            true => Stopped::Unreadable,
            false if at.is_multiple_of(8) => Stopped::Wrong,
            false => Stopped::Beside,
        };
        at = at / 8 * 8;
        let mut search = Search::new(segment.bytes, at);
        loop {
            let mut read = Read::default();
            let mut gap = Piece { to: at, lost: None };
            let mut stretch = Stretch { segment: number, recovered: None, offset: 0, records: 0 };
            let recovered = match stopped {
                Stopped::Wrong => search.recover(at, self.crc, next_segment_crc),
                Stopped::Unreadable | Stopped::Beside | Stopped::Foreign => None,
            };
            let first = if let Some(found) = recovered
                && read.add(&found.record(), number).is_ok()
            {
                self.crc = found.crc;
                gap = Piece { to: found.next, lost: Some(0) };
                stretch.recovered = Some(found.record());
                search.chained(found.next, self.crc)
            } else {
                let (first, lost) = self.find_next(&mut search, at, stopped, next_segment_crc);
                gap.lost = lost;
                first
            };
            (at, stopped) = match first {
                Some(first) => {
                    gap.to = first.start;
                    self.follow(&mut search, &mut read, first, number)
                }
                None if stretch.recovered.is_some() => (gap.to, Stopped::Wrong),
                None => {
                    self.behind.ends_damaged = is_damaged(segment.bytes, at as u64);
                    break;
                }
            };
            if self.is_foreign(&read) {
                stopped = Stopped::Foreign;
                continue;
            }
            if read.records == 0 {
                continue;
            }
            self.add_gap(place(gap.to), gap.lost, stretch.recovered.map(|found| found.kind), &read);
            stretch.offset = gap.to as u64;
            stretch.records = read.records - u64::from(stretch.recovered.is_some());
            self.add(read, stretch);
            self.from = place(at);
        }
    }

    /// Finds the next intact record from `at` on. Also returns how many entries are lost before it, if that is certain.
    fn find_next(
        &self,
        search: &mut Search<'a>,
        at: usize,
        stopped: Stopped,
        next_segment_crc: Option<u32>,
    ) -> (Option<Found<'a>>, Option<u64>) {
        let chained = match stopped {
            Stopped::Wrong => match search.behind_frame(at, self.crc, next_segment_crc) {
                Some((found, only)) => {
                    return (Some(found), only.filter(|kind| *kind != Kind::ENTRY).map(|_| 0));
                }
                None => return (search.next(at.saturating_add(8), next_segment_crc), None),
            },
            Stopped::Foreign => None,
            Stopped::Unreadable => search.chained(at, self.crc).map(|found| (found, None)),
            Stopped::Beside => {
                let next = search.chained(at, self.crc);
                let next = next.or_else(|| search.chained(at.saturating_add(8), self.crc));
                next.map(|found| (found, Some(0)))
            }
        };
        match chained {
            Some((found, lost)) => (Some(found), lost),
            None => (search.next(at, next_segment_crc), None),
        }
    }

    /// Reads records from `record` on, as long as each one proves the next. Returns where and why this ends.
    fn follow(
        &mut self,
        search: &mut Search<'a>,
        read: &mut Read<'a>,
        mut record: Found<'a>,
        segment: u32,
    ) -> (usize, Stopped) {
        loop {
            self.crc = record.crc;
            let own = record.record();
            let kind = form::other_kind(&own).unwrap_or(own.kind);
            if read.add(&Record { kind, ..own }, segment).is_err() {
                return (record.next, Stopped::Unreadable);
            }
            match search.chained(record.next, record.crc) {
                Some(next) => record = next,
                None => return (record.next, Stopped::Wrong),
            }
        }
    }

    fn is_foreign(&self, read: &Read<'a>) -> bool {
        let other = self.own.zip(read.metadata).is_some_and(|(own, found)| own != found);
        other || read.conflict.is_some()
    }

    fn add_gap(&mut self, to: At, lost: Option<u64>, recovered: Option<Kind>, read: &Read<'a>) {
        let between = || {
            let (first, (last, term)) = (read.entries.first()?.entry, self.last?);
            let lost = first.index.checked_sub(last)?.checked_sub(1)?;
            // A leader never writes two entries at one index, so the last entry was not replaced in the gap.
            (lost > 0 || first.term == term).then_some(lost)
        };
        let lost = lost.or_else(between);
        self.behind.gaps.push(Gap {
            from: self.from,
            to,
            entries_before: self.behind.entries.len(),
            stretches_before: self.behind.stretches.len(),
            lost,
            recovered,
        });
    }

    fn add(&mut self, read: Read<'a>, stretch: Stretch<'a>) {
        self.behind.stretches.push(stretch);
        if self.own.is_none() {
            self.own = read.metadata;
            self.behind.metadata = read.metadata;
        }
        let last = read.entries.last().map(|last| (last.entry.index, last.entry.term));
        self.last = last.or(self.last);
        self.behind.ends_damaged = false;
        self.behind.records = self.behind.records.saturating_add(read.records);
        let follows = self.behind.hard_state.is_some() && !read.entries.is_empty();
        self.behind.has_later_write |= read.has_later_write || follows;
        self.behind.entries.extend(read.entries);
        self.behind.first_state = self.behind.first_state.or(read.first_state);
        self.behind.hard_state = read.hard_state.or(self.behind.hard_state);
        self.behind.snapshots.extend(read.snapshots);
    }
}

/// Whether the frame at `offset` is damaged, and not the end of the segment or an interrupted write.
fn is_damaged(segment: &[u8], offset: u64) -> bool {
    match frame::read(segment, offset) {
        Frame::Whole { padded, .. } => !frame::is_torn(offset, padded),
        Frame::End | Frame::Incomplete => false,
    }
}

/// Why reading stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stopped {
    /// There is no record here that continues the running checksum.
    Wrong,
    /// The checksum of the previous record is right, but its data cannot be decoded.
    Unreadable,
    /// This is not the start of a frame.
    Beside,
    /// The previous records belong to another member.
    Foreign,
}

/// The gap between two ranges of intact records.
struct Piece {
    to: usize,
    lost: Option<u64>,
}
