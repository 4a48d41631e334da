//! Dates WAL entries by the modification times of the segments and the raft snapshots.
//!
//! A segment was last modified after its last entry was written, and a raft snapshot after the entry
//! with its index. A copy may have replaced these times, so they only count if they are plausible.

use std::{fs, path::Path, time::Duration};

use crate::{
    base::time::Time,
    formats::wal::{EntryProposer, LoggedEntry},
    input::{
        clock::{Bound, Bounds, Source},
        member::Opened,
        wal_changes::WalChanges,
    },
};

/// Covers the resolution of file times, and the time between an entry and its raft snapshot.
const TOLERANCE: Duration = Duration::from_secs(2);
/// Linux takes file times from a clock that is up to one tick behind.
const TICK: Duration = Duration::from_millis(10);

/// Raft indexes with times, in ascending order.
type Marks = Vec<(u64, Time)>;

#[derive(Debug, Default)]
pub(super) struct FileTimes {
    /// This entry and all earlier ones were written by this time.
    not_after: Marks,
    /// This entry and all later ones were written at this time or later.
    not_before: Marks,
    pub last_segment_modified: Option<Time>,
}

impl FileTimes {
    /// Reads the times of the files of `opened`. The result is empty if they are not plausible.
    pub fn of(opened: &Opened, wal: &WalChanges<'_>) -> Self {
        Self::read(opened, wal).filter(|times| times.agree_with(wal)).unwrap_or_default()
    }

    fn read(opened: &Opened, wal: &WalChanges<'_>) -> Option<Self> {
        let files = opened.member_files().filter(|_| !opened.is_packed_member())?;
        let log = opened.raft_files()?.as_log();
        let entries = log.effective();

        let mut marks = Marks::new();
        for last in entries.chunk_by(|a, b| a.segment == b.segment).filter_map(<[_]>::last) {
            let name = log.segments.get(usize::try_from(last.segment).ok()?)?;
            let (_, path) = files.segments.iter().find(|(listed, _)| listed == name)?;
            marks.push((last.entry.index, modified(path)?));
        }
        let last_segment_modified = marks.last().map(|(_, time)| *time);
        let snapshots = files.snapfiles.iter();
        marks.extend(snapshots.filter_map(|(name, path)| Some((name.index, modified(path)?))));
        marks.sort_unstable();

        let first_start = wal.processes().starts().first()?.time;
        let times = Vec::from_iter(marks.iter().map(|(_, time)| *time).chain(modified(&files.db)));
        if is_plain_copy(&times, modified(&files.member)?, first_start) {
            return None;
        }

        // A member that catches up receives old entries, but it never proposes them.
        let own_id = log.metadata?.node_id() as u16;
        let is_own = |entry: &&LoggedEntry<'_>| {
            EntryProposer::of_entry(entry).id.is_some_and(|id| id.member() == own_id)
        };
        let next_own_entry = |&(index, time): &(u64, Time)| {
            let later = entries.get(entries.partition_point(|it| it.entry.index <= index)..)?;
            Some((later.iter().find(is_own)?.entry.index, time.minus(TOLERANCE)))
        };
        Some(Self {
            not_before: marks.iter().map_while(next_own_entry).collect(),
            not_after: marks.iter().map(|(index, time)| (*index, rounded_up(*time))).collect(),
            last_segment_modified,
        })
    }

    /// Whether the times ascend, and contradict no time in the entries.
    fn agree_with(&self, wal: &WalChanges<'_>) -> bool {
        let is_early = |&(index, time): &(u64, Time)| {
            wal.write_time_bounds(index).not_before.is_some_and(|it| it.time > time)
        };
        let is_late = |&(index, time): &(u64, Time)| {
            wal.write_time_bounds(index).not_after.is_some_and(|it| it.time < time)
        };
        self.not_after.is_sorted_by(|(_, earlier), (_, later)| earlier.since(*later) <= TOLERANCE)
            && !self.not_after.iter().any(is_early)
            && !self.not_before.iter().any(is_late)
    }

    /// Narrows the time at which the entry `index` was `written`.
    pub fn narrow(&self, index: Option<u64>, written: Bounds) -> Bounds {
        let Some(index) = index else { return written };
        let bound = |(_, time): &(u64, Time)| Bound { time: *time, source: Source::File };
        let earliest = self.not_before.iter().rfind(|(from, _)| *from <= index).map(bound);
        let latest = self.not_after.iter().find(|(up_to, _)| *up_to >= index).map(bound);
        written.intersect(Bounds { not_before: earliest, not_after: latest }).unwrap_or(written)
    }
}

fn modified(path: &Path) -> Option<Time> {
    Some(fs::metadata(path).ok()?.modified().ok()?.into())
}

/// Whether the times are those of a copy. etcd last modifies the member dir when it first starts,
/// but a copy does so among the files.
fn is_plain_copy(files: &[Time], member_dir: Time, first_start: Time) -> bool {
    const AMONG: Duration = Duration::from_millis(500);
    member_dir > first_start
        && files.iter().any(|time| time.minus(AMONG) <= member_dir)
        && files.iter().any(|time| time.plus(AMONG) >= member_dir)
}

/// Returns the latest time that a file `time` can stand for. tar keeps only whole seconds.
fn rounded_up(time: Time) -> Time {
    time.plus(if time == time.whole() { Duration::from_secs(1) + TICK } else { TICK })
}
