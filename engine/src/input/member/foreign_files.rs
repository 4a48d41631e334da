//! Finds files with a different history among those of a member.
//!
//! If one data dir is copied over another, for example with `rsync` without `--delete`, old files
//! remain if the new dir has no file of the same name: segments after the end of the new log, and
//! snapfiles for entries that the new log never had.

use std::path::PathBuf;

use super::Opened;
use crate::{
    formats::wal::{Log, LogEnd, SegmentName},
    input::datadir::MemberFiles,
    input::replay::{RaftFiles, ReadSnapfile},
};

impl Opened {
    /// Segments and snapfiles that have a different history than the beginning of the log.
    pub fn foreign_files(&self) -> &[PathBuf] {
        self.wal().map_or(&[], |wal| &wal.foreign_files)
    }
}

pub(super) fn find_foreign_files(
    member_files: &MemberFiles,
    raft_files: &RaftFiles,
    raft_snapshots: &[ReadSnapfile],
) -> Vec<PathBuf> {
    let wal = raft_files.as_log();
    let mut foreign_paths = Vec::new();

    // If the segments connect without damage, they have the same history.
    let is_wal_damaged = matches!(wal.end, LogEnd::Damaged(..));
    let first_foreign = if is_wal_damaged { first_foreign_segment(raft_files) } else { None };
    if let Some(first_foreign) = first_foreign {
        let segments = member_files.segments.iter().filter(|(name, _)| *name >= first_foreign);
        foreign_paths.extend(segments.map(|(_, path)| path.clone()));
    }

    let has_records_after_gap = wal.behind.is_some();
    let wal_has_gap = first_foreign.is_none() && (is_wal_damaged || has_records_after_gap);
    foreign_paths.extend(foreign_raft_snapshots(member_files, raft_snapshots, wal, wal_has_gap));
    foreign_paths
}

/// A gap may have contained the entry of a raft snapshot, or its replacement by a later term.
fn foreign_raft_snapshots(
    member_files: &MemberFiles,
    raft_snapshots: &[ReadSnapfile],
    wal: &Log<'_>,
    wal_has_gap: bool,
) -> Vec<PathBuf> {
    let Some(last_entry_index) = wal.last_index() else { return Vec::new() };
    let last_wal_index =
        wal.snapshots.iter().map(|record| record.index()).fold(last_entry_index, u64::max);

    let mut foreign_paths = Vec::new();
    for (name, path) in &member_files.snapfiles {
        let wal_entry = wal.entries.iter().rfind(|logged| logged.entry.index == name.index);
        let has_conflicting_term = match wal_entry {
            Some(logged) if wal_has_gap => logged.entry.term > name.term,
            Some(logged) => logged.entry.term != name.term,
            None => false,
        };

        // A raft snapshot is only written after its entry is committed, so the WAL must contain the
        // entry.
        let explains_missing_entry = |snapshot: &ReadSnapfile| {
            snapshot.name == *name && (snapshot.is_received || snapshot.shows_lost_end(wal))
        };
        let is_unknown_to_wal = name.index > last_wal_index
            && !wal_has_gap
            && !raft_snapshots.iter().any(explains_missing_entry);

        if is_unknown_to_wal || has_conflicting_term {
            foreign_paths.push(path.clone());
        }
    }
    foreign_paths
}

/// The first segment of another WAL: either it has a different owner, or a restore created the WAL
/// and this segment does not continue it.
fn first_foreign_segment(raft_files: &RaftFiles) -> Option<SegmentName> {
    let is_wal_from_restore = raft_files.as_log().restored().is_some();

    let mut first_owner = None;
    for (segment, owner, previous_crc, initial_crc) in raft_files.joints() {
        let has_other_owner = first_owner.is_some() && owner.is_some() && owner != first_owner;
        let breaks_crc_chain =
            previous_crc.is_some() && initial_crc.is_some() && previous_crc != initial_crc;
        if has_other_owner || (is_wal_from_restore && breaks_crc_chain) {
            return Some(segment);
        }
        first_owner = first_owner.or(owner);
    }
    None
}
