//! A whole log: all segments of a WAL directory, read and verified in parallel.

use super::{
    End, Error, Kind, SegmentName, Tail,
    behind::{Behind, BehindFacts},
    collect::{self, Stop},
    damage::{Damage, LogEnd},
    frame::{self, Frame},
    read::Scan,
    search::{Search, WORD, leading_zeros},
    stretch::Stretch,
};
use crate::{
    base::parallel,
    base::raw::Raw,
    formats::pb::{
        etcdserverpb::Metadata,
        raftpb::HardState,
        requestpb::InternalRaftRequest,
        walpb::Snapshot,
        wire::{EntryRef, spans},
    },
};

/// The name and the content of a segment file.
#[derive(Clone, Copy, Debug)]
pub struct Segment<'a> {
    /// Its name.
    pub name: SegmentName,
    /// The whole content.
    pub bytes: &'a [u8],
}

/// A position in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct At {
    /// The segment.
    pub segment: SegmentName,
    /// Offset from the start of the segment file, in bytes.
    pub offset: u64,
}

impl std::fmt::Display for At {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} offset {:#x}", self.segment, self.offset)
    }
}

/// An entry and its position in the log. A later entry with the same index overrides it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggedEntry<'a> {
    /// The entry.
    pub entry: EntryRef<'a>,
    /// Index of its segment in the log.
    pub segment: u32,
    /// Offset of its record from the start of the segment, in bytes.
    pub offset: u64,
}

impl LoggedEntry<'_> {
    /// Returns the request of the v3 API in this entry, or `None` if the entry contains something
    /// else.
    pub fn request(&self) -> Option<InternalRaftRequest> {
        self.entry.request()
    }

    pub(crate) fn is_compaction(&self) -> bool {
        self.request().is_some_and(|request| request.compaction.is_some())
    }

    /// Whether the entry can change the members, the versions or the v2 store. Few do, and this is
    /// much faster than decoding.
    pub(crate) fn may_concern_cluster(&self) -> bool {
        // In an `InternalRaftRequest`, these are the fields for a v2 request, the cluster version,
        // a member's attributes, a downgrade and the downgrade test. In an unwrapped v2 request,
        // field 2 is the method.
        const FIELDS: [u32; 5] = [2, 1300, 1301, 1302, 9900];
        !self.entry.is_normal()
            || spans(self.entry.data).any(|span| span.map_or(true, |it| FIELDS.contains(&it.field)))
    }
}

/// The records of a log, up to its end or the first damage.
#[derive(Clone, Debug)]
pub struct Log<'a> {
    /// Names of all segments, in order.
    pub segments: Vec<SegmentName>,
    /// The owner of the log, or `None` if the log is empty.
    pub metadata: Option<Metadata>,
    /// The last hard state, or all zeros if there is none.
    pub hard_state: HardState,
    /// The first hard state in the first segment.
    pub first_state: Option<HardState>,
    /// The term in each hard state, and the member that got the vote in it, or 0 for none.
    /// Repetitions within a segment are left out.
    pub votes: Vec<(u64, u64)>,
    /// All snapshot marks, in order.
    pub snapshots: Vec<Snapshot>,
    /// All entries, in the order in which they were written.
    pub entries: Vec<LoggedEntry<'a>>,
    /// The ranges of intact records, in order.
    pub stretches: Vec<Stretch<'a>>,
    /// How it ends.
    pub end: LogEnd,
    /// The first record that is too long for etcd 3.4, which refuses such a log. Later releases can
    /// read it. Source: etcd 3.4.23 `wal/decoder.go`, "max entry size limit exceeded".
    pub oversized: Option<Oversized>,
    /// The records after the end of the log, if its files continue there.
    pub behind: Option<Behind<'a>>,
    /// The kind of the damaged record at the end, if it is the last record that was written.
    pub last_damaged: Option<Kind>,
    /// Whether [`Log::rejoined`] or [`Log::bridged`] added the records after the end.
    pub is_rejoined: bool,
}

/// A record that is too long for etcd 3.4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Oversized {
    /// Its position.
    pub at: At,
    /// Its length, without padding.
    pub bytes: u64,
}

/// Entries are missing from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("entries {expected} to {} are missing from the WAL", found.saturating_sub(1))]
pub struct IndexGap {
    /// Index of the first missing entry.
    pub expected: u64,
    /// Index of the next entry that exists.
    pub found: u64,
}

/// How much of a segment belongs to the log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Appended {
    /// All of it.
    Whole,
    /// Only the records before its first damage.
    Partly,
    /// Nothing.
    Refused,
}

/// How many bytes after the end of the newest segment are searched for lost writes. A crash loses
/// parts of a single write. Searching all the zeros that a server allocates would take longer than
/// reading the log.
const LOST_WRITE_BYTES: usize = 1 << 20;

impl<'a> Log<'a> {
    /// Reads `segments`, which must be sorted by name, in parallel, and joins them up to the first
    /// damage. Intact records after that place are collected in [`Log::behind`].
    pub fn read(segments: &[Segment<'a>]) -> Self {
        let newest = segments.len().saturating_sub(1);
        let scan = |(i, segment): (usize, &Segment<'a>)| {
            let tail = if i == newest { Tail::Newest } else { Tail::Closed };
            Scan::of(segment.bytes, u32::try_from(i).unwrap_or(u32::MAX), tail)
        };
        let mut scans: Vec<Scan<'a>> = parallel::map_owned(segments.iter().enumerate(), scan);

        let nowhere = At { segment: SegmentName { sequence: 0, index: 0 }, offset: 0 };
        let mut log = Log {
            segments: segments.iter().map(|segment| segment.name).collect(),
            metadata: None,
            hard_state: HardState::default(),
            first_state: None,
            votes: Vec::new(),
            snapshots: Vec::new(),
            entries: Vec::with_capacity(scans.iter().map(|scan| scan.entries.len()).sum()),
            stretches: Vec::new(),
            end: LogEnd::Clean(nowhere),
            oversized: None,
            behind: None,
            last_damaged: None,
            is_rejoined: false,
        };

        let mut stop = Stop { segment: 0, offset: 0, resume_at: 0, unreadable: false, crc: 0 };
        for (i, (segment, scan)) in segments.iter().zip(&mut scans).enumerate() {
            let previous =
                segments.get(i.wrapping_sub(1)).map(|previous| (previous.name, stop.crc));
            let segment_index = u32::try_from(i).unwrap_or(u32::MAX);
            let records = scan.records;
            let appended = log.append_segment(segment.name, previous, scan, i == newest);
            if appended != Appended::Refused {
                log.stretches.push(Stretch {
                    segment: segment_index,
                    recovered: None,
                    offset: 0,
                    records,
                });
                let crc = if scan.records == 0 { stop.crc } else { scan.last_crc };
                let (offset, resume_at) = (scan.end.offset(), scan.resume_at);
                stop = Stop { segment: i, offset, resume_at, unreadable: scan.unreadable, crc };
            }
            if appended != Appended::Whole {
                break;
            }
        }

        log.search_past_end(stop, segments, &scans);
        log
    }

    /// Moves the records of a segment into the log, and updates [`Log::end`]. `before` is the name
    /// and final checksum of the previous segment. A segment is refused if it does not continue
    /// that one, or belongs to another member.
    fn append_segment(
        &mut self,
        name: SegmentName,
        before: Option<(SegmentName, u32)>,
        scan: &mut Scan<'a>,
        is_newest: bool,
    ) -> Appended {
        let position = |offset| At { segment: name, offset };
        if let Some((previous, crc)) = before {
            let expected = previous.sequence.wrapping_add(1);
            if name.sequence != expected {
                self.end = LogEnd::Damaged(position(0), Damage::Missing { expected });
                return Appended::Refused;
            }
            // As in etcd, a running checksum of 0 matches everything.
            match scan.first_crc {
                Some(found) if crc != 0 && found != crc => {
                    self.end = LogEnd::Damaged(position(0), Damage::Chain { expected: crc, found });
                    return Appended::Refused;
                }
                _ => {}
            }
        }

        let owner = self.metadata.or(scan.metadata);
        let conflict = match (owner, scan.metadata) {
            (Some(owner), Some(found)) if owner != found => Some((0, owner, found)),
            _ => scan.conflict.zip(owner).map(|((offset, found), owner)| (offset, owner, found)),
        };
        if let Some((offset, owner, found)) = conflict {
            let damage = Damage::Metadata { expected: owner.node_id(), found: found.node_id() };
            self.end = LogEnd::Damaged(position(offset), damage);
            return Appended::Refused;
        }

        self.metadata = owner;
        self.hard_state = scan.hard_state.unwrap_or(self.hard_state);
        if before.is_none() {
            self.first_state = scan.first_state;
        }
        self.oversized = self.oversized.or_else(|| {
            scan.oversized.map(|(offset, bytes)| Oversized { at: position(offset), bytes })
        });
        self.votes.append(&mut scan.votes);
        self.snapshots.append(&mut scan.snapshots);
        self.entries.extend(std::mem::take(&mut scan.entries));

        let (end, appended) = match (scan.end, scan.error.take()) {
            (End::Damaged { offset }, Some(error)) => {
                (LogEnd::Damaged(position(offset), Damage::Record(error)), Appended::Partly)
            }
            (End::Torn { offset }, _) if is_newest => {
                (LogEnd::Torn(position(offset)), Appended::Partly)
            }
            (End::Torn { offset } | End::Damaged { offset }, _) => {
                (LogEnd::Damaged(position(offset), Damage::Cut), Appended::Partly)
            }
            (End::Clean { offset: 0 }, _) if !is_newest => {
                (LogEnd::Damaged(position(0), Damage::Empty), Appended::Partly)
            }
            (End::Clean { offset }, _) => (LogEnd::Clean(position(offset)), Appended::Whole),
        };
        self.end = end;
        appended
    }

    /// Searches for intact records after the end, and uses them to decide how the log really ends.
    fn search_past_end(&mut self, stop: Stop, segments: &[Segment<'a>], scans: &[Scan<'a>]) {
        let Some(segment) = segments.get(stop.segment) else { return };
        let at = At { segment: segment.name, offset: stop.offset };
        let start = usize::try_from(stop.offset).unwrap_or(usize::MAX);
        let rest = segment.bytes.get(start..).unwrap_or_default();
        match self.end {
            LogEnd::Clean(_) => {
                let window = rest.get(..LOST_WRITE_BYTES).unwrap_or(rest);
                // There are only zeros, or the remaining bytes are too short for a record.
                if leading_zeros(window).saturating_add(WORD) > window.len() {
                    return;
                }
            }
            LogEnd::Damaged(_, Damage::Metadata { .. }) => return,
            LogEnd::Torn(_) | LogEnd::Damaged(..) => {}
        }

        self.behind = collect::collect(self, stop, segments, scans);
        let Some(behind) = &self.behind else {
            let is_newest = stop.segment.saturating_add(1) == segments.len();
            if is_newest && matches!(self.end, LogEnd::Damaged(_, Damage::Record(_))) {
                self.last_damaged = last_damaged_kind(segment.bytes, start);
            }
            if matches!(self.end, LogEnd::Torn(_)) && self.has_lost_alignment(stop) {
                let damage = Damage::Padding { records: 0, entries: None, is_refused: false };
                self.end = LogEnd::Damaged(at, damage);
            }
            return;
        };

        let Some(gap) = behind.gaps.first() else { return };
        let wrong_length = match (frame::read(segment.bytes, stop.offset), &self.end) {
            // The record is intact, but its length word does not lead to its end.
            (Frame::Whole { next, .. }, _) if gap.recovered.is_some() => next != gap.to.offset,
            (_, _) if gap.recovered.is_some() => true,
            // A sector that never reached the disk contains only zeros.
            (_, LogEnd::Clean(_)) => !frame::is_unwritten(stop.offset, rest),
            (Frame::Incomplete, LogEnd::Torn(_) | LogEnd::Damaged(_, Damage::Cut)) => true,
            _ => false,
        };

        // Up to here, `self.end` is the end that etcd finds. The rest of this function corrects it.
        let is_refused = matches!(self.end, LogEnd::Damaged(_, Damage::Record(_)));
        if let (Some(_), LogEnd::Torn(_), false) = (gap.recovered, &self.end, wrong_length) {
            // A value can contain a sector of zeros, too.
            self.end = LogEnd::Damaged(at, Damage::Record(Error::Front { offset: stop.offset }));
        }
        let BehindFacts { records, indexes: entries, .. } = behind.facts();
        let resumes_in_segment = gap.to.segment == segment.name;
        if resumes_in_segment && !stop.offset.is_multiple_of(frame::WORD_BYTES) {
            self.end = LogEnd::Damaged(at, Damage::Padding { records, entries, is_refused });
        } else if resumes_in_segment && wrong_length {
            let says = frame::length(Raw::new(rest).u64_le(0).unwrap_or_default());
            let left = (rest.len() as u64).saturating_sub(frame::WORD_BYTES);
            self.end =
                LogEnd::Damaged(at, Damage::Length { says, left, records, entries, is_refused });
        } else if !matches!(self.end, LogEnd::Damaged(..)) && behind.has_later_write {
            self.end = LogEnd::Damaged(at, Damage::Zeros { records, entries });
        } else if matches!(self.end, LogEnd::Clean(_)) {
            // A server also mistakes these zeros for the end and truncates the segment here.
            self.end = LogEnd::Torn(at);
        }
    }

    /// Whether the log stops between two words, although its records are padded. An interrupted
    /// write cannot cause that. etcd 2.x does not pad its records.
    fn has_lost_alignment(&self, stop: Stop) -> bool {
        let is_aligned = |offset: u64| offset.is_multiple_of(frame::WORD_BYTES);
        !is_aligned(stop.offset)
            && !self.entries.is_empty()
            && self.entries.iter().all(|logged| is_aligned(logged.offset))
    }

    /// Adds the records after the end if checksums prove that no entry is missing before or between
    /// them. The damage stays in [`Log::end`].
    #[must_use]
    pub fn rejoined(mut self) -> Self {
        let Some(behind) = self.behind.take_if(|behind| behind.lost() == Some(0)) else {
            return self;
        };
        if let LogEnd::Clean(at) | LogEnd::Torn(at) = self.end {
            let BehindFacts { records, indexes: entries, .. } = behind.facts();
            self.end = LogEnd::Damaged(at, Damage::Zeros { records, entries });
        }

        self.metadata = self.metadata.or(behind.metadata);
        self.hard_state = behind.hard_state.unwrap_or(self.hard_state);
        self.first_state = self.first_state.or(behind.first_state);
        self.snapshots.extend(behind.snapshots);
        self.entries.extend(behind.entries);
        self.stretches.extend(behind.stretches);
        self.is_rejoined = true;
        self
    }

    /// Like [`Log::rejoined`], for a member that has applied the entries up to `applied`. If that
    /// includes the first entry after a gap, the db contains the lost entries, so this also adds
    /// the entries after the gap, up to `applied`.
    #[must_use]
    pub fn bridged(self, applied: u64) -> Self {
        let mut log = self.rejoined();
        let is_reached =
            |behind: &mut Behind<'_>| behind.first_index().is_some_and(|first| first <= applied);
        let Some(behind) = log.behind.take_if(is_reached) else { return log };

        log.metadata = log.metadata.or(behind.metadata);
        log.snapshots.extend(behind.snapshots.into_iter().filter(|mark| mark.index() <= applied));
        log.entries
            .extend(behind.entries.into_iter().filter(|logged| logged.entry.index <= applied));
        log.hard_state = behind.hard_state.unwrap_or(log.hard_state);
        log.is_rejoined = true;
        log
    }

    /// Returns whether the entry `index` was written after the place where this log ends, although
    /// its files continue.
    pub fn is_behind(&self, index: u64) -> bool {
        let Some(behind) = &self.behind else { return false };
        let first_unread = self.last_index().map(|last| last.saturating_add(1));
        first_unread
            .into_iter()
            .chain(behind.first_index())
            .min()
            .is_some_and(|first| index >= first)
    }

    /// Returns whether the files contain at least one intact record, and so are a log at all.
    pub fn is_some(&self) -> bool {
        self.behind.is_some() || self.stretches.iter().any(|stretch| stretch.records > 0)
    }

    /// Returns all entries in order, including those after gaps, each index once. If an entry was
    /// rewritten, the later version replaces it and everything after it. Indexes may be missing.
    pub fn effective(&self) -> Vec<LoggedEntry<'a>> {
        let behind = self.behind.iter().flat_map(|behind| &behind.entries);
        let mut entries: Vec<LoggedEntry<'a>> = Vec::with_capacity(self.entries.len());
        for logged in self.entries.iter().chain(behind) {
            while entries.pop_if(|last| last.entry.index >= logged.entry.index).is_some() {}
            entries.push(*logged);
        }
        entries
    }

    /// Returns the longest run of consecutive entries that ends with the entry `index`. It is empty
    /// if `index` is not in the log.
    pub fn unbroken_to(&self, index: u64) -> Vec<LoggedEntry<'a>> {
        let mut entries = self.effective();
        entries.truncate(entries.partition_point(|logged| logged.entry.index <= index));
        let backwards = entries.iter().rev().zip((0..=index).rev());
        let count = backwards.take_while(|(logged, index)| logged.entry.index == *index).count();
        entries.drain(..entries.len().saturating_sub(count));
        entries
    }

    /// Returns the index of the last entry, or `None` if there are no entries.
    pub fn last_index(&self) -> Option<u64> {
        self.entries.last().map(|last| last.entry.index)
    }

    /// Returns the snapshot marks from which a server can start: those that are known to be
    /// committed.
    pub fn valid_snapshots(&self) -> impl DoubleEndedIterator<Item = &Snapshot> {
        let commit = self.hard_state.commit();
        self.snapshots.iter().filter(move |snapshot| snapshot.index() <= commit)
    }

    /// Returns the entries after the index `start`, each index once. If an entry was rewritten, the
    /// later version replaces it and everything after it. Source: etcd `wal.ReadAll`.
    ///
    /// # Errors
    /// If entries after `start` are missing.
    pub fn entries_behind(&self, start: u64) -> Result<Vec<LoggedEntry<'a>>, IndexGap> {
        let mut entries: Vec<LoggedEntry<'a>> = Vec::new();
        for logged in &self.entries {
            let index = logged.entry.index;
            let Some(position) = index.checked_sub(start).and_then(|ahead| ahead.checked_sub(1))
            else {
                continue;
            };
            match usize::try_from(position) {
                Ok(position) if position <= entries.len() => entries.truncate(position),
                _ => {
                    let expected = start.saturating_add(entries.len() as u64).saturating_add(1);
                    return Err(IndexGap { expected, found: index });
                }
            }
            entries.push(*logged);
        }
        Ok(entries)
    }
}

/// Returns the kind of the damaged record at `start`, if its frame is intact and nothing was
/// written after it.
fn last_damaged_kind(segment: &[u8], start: usize) -> Option<Kind> {
    let search = Search::new(segment, start);
    let found = search.record_at(start).filter(|found| search.is_end(found.next))?;
    // If the data ends with zeros, the damage may have covered more records.
    found.data?.last().filter(|byte| **byte != 0).map(|_| found.kind)
}
