//! Compares the raft indexes that a member's WAL has with those that it should have.

use std::ops::RangeInclusive;

use super::Opened;

impl Opened {
    /// The ranges of indexes that the WAL lacks between its first and its last entry.
    pub(crate) fn skipped_indexes(&self) -> Vec<RangeInclusive<u64>> {
        let entries = self.raft_files().map_or(&[][..], |files| &files.as_log().entries);
        let gaps = entries.array_windows().map(|[before, after]| {
            let first_missing = before.entry.index.saturating_add(1);
            let last_missing = after.entry.index.saturating_sub(1);
            first_missing..=last_missing
        });
        gaps.filter(|range| !range.is_empty()).collect()
    }

    /// The index with which the WAL begins according to the name of its first segment.
    pub(crate) fn first_segment_index(&self) -> Option<u64> {
        const FIRST_RAFT_INDEX: u64 = 1;
        self.member_files()?.segments.first().map(|(name, _path)| name.index.max(FIRST_RAFT_INDEX))
    }

    /// The highest index that the db file or a hard state shows to be committed.
    pub(crate) fn highest_committed_index(&self) -> Option<u64> {
        let wal = self.raft_files()?.as_log();
        let commit_after_damage =
            wal.behind.as_ref().and_then(|behind| Some(behind.hard_state?.commit()));
        let db_index = self.meta_on_disk().and_then(|meta| meta.consistent_index);
        Some(wal.hard_state.commit()).max(commit_after_damage).max(db_index)
    }

    /// The highest committed index, if a server stops reading the WAL before that entry.
    pub(crate) fn commit_beyond_wal(&self) -> Option<u64> {
        let wal = self.raft_files()?.as_log();
        let last_snapshot_index = wal.snapshots.iter().map(|record| record.index()).max();
        let last_readable_index = wal.last_index().max(last_snapshot_index).unwrap_or_default();
        self.highest_committed_index().filter(|committed| *committed > last_readable_index)
    }
}
