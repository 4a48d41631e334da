//! Follows the WAL of a running member, and hands out the entries that are committed.
//!
//! It holds no lock and keeps no file open, so it neither hinders a restart nor keeps a purged
//! segment on the disk.

use std::{
    collections::VecDeque,
    fs,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use crate::{
    base::{os, raw::Raw},
    formats::wal::{self, Payload, Records, SegmentName, frame},
};

/// How many bytes are read at a time, unless a record is longer.
const READ_BYTES: u64 = 256 << 10;

/// The first bytes of a frame hold the checksum of the whole log up to there, so this many of them
/// identify the frame.
const FRAME_HEAD_BYTES: usize = 16;

/// An entry, or a snapshot that the leader sent instead of the entries up to `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    pub index: u64,
    pub term: u64,
    pub kind: i32,
    pub data: Vec<u8>,
    pub is_snapshot: bool,
}

/// A reader of a WAL that a running member appends to.
#[derive(Debug)]
pub struct Tail {
    dir: PathBuf,
    segment: SegmentName,
    offset: u64,
    /// The WAL's running checksum at `offset`.
    crc: u32,
    /// The offset and the head of the last frame that was read.
    last_frame: (u64, Vec<u8>),
    /// The index at which reading began.
    first_index: u64,
    /// The highest index that is known to be committed.
    commit: u64,
    /// The entries that were read but not yet returned. A later leader may replace those after
    /// `commit`.
    pending: VecDeque<Committed>,
}

impl Tail {
    /// Starts one segment before the one that holds the entry `index`, or as early as the log
    /// allows.
    pub fn before(index: u64, dir: &Path) -> io::Result<Self> {
        let names = segments(dir)?;
        let start = names.iter().take_while(|name| name.index <= index).count().saturating_sub(2);
        let no_segments = || io::Error::new(io::ErrorKind::NotFound, "there are no WAL segments");
        let segment = *names.get(start).ok_or_else(no_segments)?;
        let (last_frame, pending) = Default::default();
        Ok(Self {
            dir: dir.to_owned(),
            segment,
            offset: 0,
            crc: 0,
            last_frame,
            first_index: segment.index,
            commit: 0,
            pending,
        })
    }

    /// Whether the last frame that was read is still there. It is not after a purge, a restore, or
    /// the repair of a torn end.
    pub fn is_still_valid(&self) -> bool {
        let (offset, head) = &self.last_frame;
        self.read(*offset, head.len() as u64).is_ok_and(|found| found == *head)
    }

    /// Returns the next committed entry, if there is one yet. `applied` is the index and the term
    /// of the last entry that the member has applied, and no later entry is returned.
    pub fn next_committed(&mut self, applied: Option<(u64, u64)>) -> io::Result<Option<Committed>> {
        loop {
            // An idle member does not write its commit index, so its applied index counts too. The
            // term must match, because the file may still have a replaced entry at that index.
            if let Some((index, _)) = applied
                .filter(|&(index, term)| index > self.commit && self.has_pending(index, term))
            {
                self.commit = index;
            }

            match self.pending.front().map(|next| (next.index, next.is_snapshot)) {
                // A snapshot need not show in the applied index before the next entry.
                Some((next, false)) if applied.is_some_and(|(index, _)| next > index) => {
                    return Ok(None);
                }
                Some((next, _)) if next <= self.commit => return Ok(self.pending.pop_front()),
                _ if self.read_more()? => {}
                _ => return Ok(None),
            }
        }
    }

    fn has_pending(&self, index: u64, term: u64) -> bool {
        self.pending.binary_search_by_key(&(index, term), |entry| (entry.index, entry.term)).is_ok()
    }

    /// Reads more records, or moves on to the next segment. Returns false at the end of the log.
    fn read_more(&mut self) -> io::Result<bool> {
        if self.read_records()? {
            return Ok(true);
        }
        let Some(next) =
            segments(&self.dir)?.into_iter().find(|name| name.sequence > self.segment.sequence)
        else {
            return Ok(false);
        };

        // The member may have finished this segment between the read and the listing.
        if self.read_records()? {
            return Ok(true);
        }
        if !self.is_still_valid() {
            return Ok(false);
        }

        // The next segment begins with the checksum at which this one must have ended.
        let head = read(&self.dir, next, 0, FRAME_HEAD_BYTES as u64)?;
        if Records::new(&head, self.crc, wal::Tail::Closed)
            .next()
            .is_none_or(|record| record.is_err())
        {
            // Damage hides records, which may have replaced the uncommitted entries.
            self.drop_after(self.commit);
        }
        (self.segment, self.offset, self.crc, self.last_frame) = (next, 0, 0, (0, head));
        Ok(true)
    }

    /// Reads one batch of records, up to the first incomplete frame, and returns whether there was
    /// one. A later call finds that frame complete, or replaced after a crash.
    fn read_records(&mut self) -> io::Result<bool> {
        let mut bytes = self.read(self.offset, READ_BYTES)?;
        let needed =
            frame::length(Raw::new(&bytes).u64_le(0).unwrap_or_default()) + 2 * frame::WORD_BYTES;
        if needed > READ_BYTES {
            bytes = self.read(self.offset, needed)?;
        }

        let (start, mut records) = (self.offset, Records::new(&bytes, self.crc, wal::Tail::Closed));
        let mut last = None;
        while let Some(Ok(record)) = records.next() {
            let Ok(payload) = record.payload() else { break };
            self.apply_record(payload);
            (self.offset, self.crc, last) =
                (start + records.offset(), records.crc(), Some(record.offset));
        }

        if let Some(offset) = last {
            self.last_frame = (
                start + offset,
                bytes.iter().skip(offset as usize).take(FRAME_HEAD_BYTES).copied().collect(),
            );
        }
        Ok(last.is_some())
    }

    /// Updates the pending entries and the commit index by one record. An entry replaces all from
    /// its index on. A snapshot mark that matches no pending entry came from the leader, and
    /// replaces the uncommitted entries.
    fn apply_record(&mut self, payload: Payload) {
        match payload {
            Payload::Entry(entry) => {
                let (index, term, kind) =
                    (entry.index(), entry.term(), entry.r#type.unwrap_or_default());
                self.drop_after(index.saturating_sub(1));
                self.drop_before_gap(index.saturating_sub(1));
                let data = entry.data.unwrap_or_default();
                self.pending.push_back(Committed { index, term, kind, data, is_snapshot: false });
            }
            Payload::State(state) => {
                self.drop_before_gap(state.commit());
                self.commit = self.commit.max(state.commit());
            }
            Payload::Snapshot(mark) => {
                let (index, term) = (mark.index(), mark.term());
                if index > self.commit
                    && index >= self.first_index
                    && !self.has_pending(index, term)
                {
                    self.drop_after(self.commit);
                    self.pending.push_back(Committed {
                        index,
                        term,
                        is_snapshot: true,
                        ..Committed::default()
                    });
                }
            }
            Payload::Metadata(_) | Payload::Crc => {}
        }
    }

    /// Drops the uncommitted entries if the pending ones end before `index`. After such a jump of
    /// the log, a later commit index says nothing about them.
    fn drop_before_gap(&mut self, index: u64) {
        if self.pending.back().is_some_and(|last| last.index < index) {
            self.drop_after(self.commit);
        }
    }

    fn drop_after(&mut self, index: u64) {
        self.pending.truncate(self.pending.partition_point(|entry| entry.index <= index));
    }

    fn read(&self, offset: u64, len: u64) -> io::Result<Vec<u8>> {
        read(&self.dir, self.segment, offset, len)
    }
}

fn read(dir: &Path, segment: SegmentName, offset: u64, len: u64) -> io::Result<Vec<u8>> {
    let mut file = os::open_input(&dir.join(segment.to_string()))?;
    let mut bytes = Vec::with_capacity(len.min(READ_BYTES) as usize);
    file.seek(SeekFrom::Start(offset))?;
    file.take(len).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The names of the segments in `dir`, in order.
fn segments(dir: &Path) -> io::Result<Vec<SegmentName>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.extend(entry?.file_name().to_str().and_then(SegmentName::parse));
    }
    names.sort();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::{
        pb::{raftpb, walpb},
        wal::Encoder,
    };

    /// `e5.2` is entry 5 of term 2, `s5.2` a snapshot mark, and `c5` a commit index.
    fn segment(crc: u32, records: &str) -> (Vec<u8>, u32) {
        let mut encoder = Encoder::new(crc);
        for (kind, numbers) in records.split(' ').map(|word| word.split_at(1)) {
            let mut numbers = numbers.split('.').map(|number| number.parse().expect("a number"));
            let (index, term) = (numbers.next(), numbers.next());
            match kind {
                "e" => encoder.entry(&raftpb::Entry {
                    r#type: None,
                    term,
                    index,
                    data: Some(vec![7; 30]),
                }),
                "s" => encoder.snapshot(&walpb::Snapshot { index, term, conf_state: None }),
                _ => encoder.state(&raftpb::HardState { term: Some(1), vote: None, commit: index }),
            }
        }
        encoder.finish()
    }

    fn write(dir: &Path, sequence: u64, bytes: &[u8]) {
        let name = SegmentName { sequence, index: sequence }.to_string();
        fs::write(dir.join(name), [bytes, &[0; 200]].concat()).expect("a segment");
    }

    fn begin(bytes: &[u8]) -> (tempfile::TempDir, Tail) {
        let dir = tempfile::tempdir().expect("a directory");
        write(dir.path(), 0, bytes);
        let tail = Tail::before(0, dir.path()).expect("a log");
        (dir, tail)
    }

    fn drain(tail: &mut Tail, applied: Option<(u64, u64)>) -> Vec<String> {
        let all = std::iter::from_fn(|| tail.next_committed(applied).expect("a log"));
        all.map(|one| {
            format!("{}{}.{}", if one.is_snapshot { 's' } else { 'e' }, one.index, one.term)
        })
        .collect()
    }

    #[test]
    fn only_committed_entries_come_out_wherever_a_write_is_cut() {
        for (records, wanted) in [
            ("e1.1 e2.1 e3.1 c1 e2.2 c2 e3.2", "e1.1 e2.2"),
            ("e1.1 e2.1 e3.1 c1 s3.2 c3 e4.2 c4", "e1.1 s3.2 e4.2"),
            ("e1.1 e2.1 c1 c9 s9.2 e10.2 c10", "e1.1 e10.2"),
            ("e1.1 e2.1 c1 s2.1 e3.1 c3", "e1.1 e2.1 e3.1"),
        ] {
            let (bytes, _) = segment(0, records);
            for cut in 0..=bytes.len() {
                let (dir, mut tail) = begin(&bytes[..cut]);
                let mut found = drain(&mut tail, None);
                write(dir.path(), 0, &bytes);
                found.extend(drain(&mut tail, None));
                assert_eq!(found.join(" "), wanted, "{records}, cut at {cut}");
            }
        }
    }

    #[test]
    fn the_word_of_the_member_needs_the_same_term() {
        let (_dir, mut tail) = begin(&segment(0, "e1.1 c1 e2.1 e3.1").0);
        assert_eq!(drain(&mut tail, Some((2, 2))), ["e1.1"]);
        assert_eq!(drain(&mut tail, Some((2, 1))), ["e2.1"]);
        let (_dir, mut tail) = begin(&segment(0, "e1.1 c1 s9.2 c9").0);
        assert_eq!(drain(&mut tail, Some((1, 1))), ["e1.1", "s9.2"]);
    }

    #[test]
    fn a_new_segment_commits_nothing_that_damage_may_have_overruled() {
        let (whole, crc) = segment(0, "e1.1 c1 e2.1 e2.2");
        for (lost, wanted) in [(0, "e1.1 e2.2 e3.2"), (20, "e1.1 e3.2")] {
            let (dir, mut tail) = begin(&whole[..whole.len() - lost]);
            write(dir.path(), 1, &segment(crc, "e3.2 c3").0);
            assert_eq!(drain(&mut tail, None).join(" "), wanted);
            assert!(tail.is_still_valid());
            write(dir.path(), 1, &segment(crc, "e3.3 c3").0);
            assert!(!tail.is_still_valid());
        }
    }
}
