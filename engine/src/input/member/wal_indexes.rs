//! Compares the raft indexes that a member's WAL has with those that it should have.

use std::ops::RangeInclusive;

use super::Opened;

impl Opened {
    /// The ranges of indexes that the WAL lacks between its first and its last entry.
    pub(crate) fn skipped_indexes(&self) -> Vec<RangeInclusive<u64>> {
        let entries = self.raft_files().map_or(&[][..], |files| &files.as_log().entries);
        let between = entries.windows(2).map(|pair| {
            pair[0].entry.index.saturating_add(1)..=pair[1].entry.index.saturating_sub(1)
        });
        between.filter(|range| !range.is_empty()).collect()
    }

    /// The index with which the WAL begins according to the name of its first segment.
    pub(crate) fn first_index_by_name(&self) -> Option<u64> {
        self.files()?.segments.first().map(|(name, _)| name.index.max(1))
    }

    /// The highest index that the db file or a hard state shows to be committed.
    pub(crate) fn highest_committed_index(&self) -> Option<u64> {
        let log = self.raft_files()?.as_log();
        let behind_damage =
            log.behind.as_ref().and_then(|behind| Some(behind.hard_state?.commit()));
        let in_db = self.meta_on_disk().and_then(|meta| meta.consistent_index);
        Some(log.hard_state.commit()).max(behind_damage).max(in_db)
    }

    /// The highest committed index, if a server stops reading the WAL before that entry.
    pub(crate) fn committed_index_after_wal(&self) -> Option<u64> {
        let log = self.raft_files()?.as_log();
        let last_snapshot = log.snapshots.iter().map(|mark| mark.index()).max();
        let last_read = log.last_index().max(last_snapshot).unwrap_or_default();
        self.highest_committed_index().filter(|committed| *committed > last_read)
    }
}
