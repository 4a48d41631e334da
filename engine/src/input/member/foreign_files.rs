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
    pub(crate) fn foreign_files(&self) -> &[PathBuf] {
        self.wal().map_or(&[], |wal| &wal.foreign_files)
    }
}

/// Lists the segments and snapfiles that were left by another raft log than the one with which the
/// WAL begins.
pub(super) fn find_foreign_files(
    member_files: &MemberFiles,
    raft_files: &RaftFiles,
    raft_snapshots: &[ReadSnapfile],
) -> Vec<PathBuf> {
    let wal = raft_files.as_log();
    let mut leftover_paths = Vec::new();

    // If the segments connect without damage, they have the same history.
    let is_wal_damaged = matches!(wal.end, LogEnd::Damaged(..));
    let first_foreign = if is_wal_damaged { first_foreign_segment(raft_files) } else { None };
    if let Some(first_foreign) = first_foreign {
        let segments = member_files.segments.iter().filter(|(name, _)| *name >= first_foreign);
        leftover_paths.extend(segments.map(|(_, path)| path.clone()));
    }

    let has_records_after_gap = wal.behind.as_ref().is_some();
    let is_damage_explained = first_foreign.is_some();
    let may_wal_have_lost_entries =
        (is_wal_damaged || has_records_after_gap) && !is_damage_explained;
    leftover_paths.extend(find_foreign_snapfiles(
        member_files,
        raft_snapshots,
        wal,
        may_wal_have_lost_entries,
    ));
    leftover_paths
}

/// Lists the snapfiles whose entry has another term in the WAL, or lies beyond its end. If the WAL
/// may have lost entries, it proves less: the gap may have contained that entry, or its replacement
/// by a later term.
fn find_foreign_snapfiles(
    member_files: &MemberFiles,
    raft_snapshots: &[ReadSnapfile],
    wal: &Log<'_>,
    may_wal_have_lost_entries: bool,
) -> Vec<PathBuf> {
    let Some(last_entry_index) = wal.last_index() else { return Vec::new() };
    let last_wal_index =
        wal.snapshots.iter().map(|record| record.index()).fold(last_entry_index, u64::max);

    let mut leftover_paths = Vec::new();
    for (name, path) in &member_files.snapfiles {
        let wal_entry = wal.entries.iter().rfind(|logged| logged.entry.index == name.index);
        let has_conflicting_term = match wal_entry {
            Some(logged) => {
                let may_be_overwritten = may_wal_have_lost_entries && logged.entry.term < name.term;
                logged.entry.term != name.term && !may_be_overwritten
            }
            None => false,
        };

        // A raft snapshot is only written after its entry is committed, so the WAL must contain the
        // entry.
        let explains_missing_entry = |snapshot: &ReadSnapfile| {
            let was_sent_by_leader = snapshot.is_received;
            snapshot.name == *name && (was_sent_by_leader || snapshot.covers_entries_lost_from(wal))
        };
        let is_unknown_to_wal = name.index > last_wal_index
            && !may_wal_have_lost_entries
            && !raft_snapshots.iter().any(explains_missing_entry);

        if is_unknown_to_wal || has_conflicting_term {
            leftover_paths.push(path.clone());
        }
    }
    leftover_paths
}

/// Finds the first segment of another WAL: either it has a different owner, or a restore created
/// the WAL and this segment does not continue it.
fn first_foreign_segment(raft_files: &RaftFiles) -> Option<SegmentName> {
    // A restore can give the member its old ids again, so then only the CRCs tell the WALs apart.
    let may_have_reused_ids = raft_files.as_log().restored().is_some();

    let mut first_owner = None;
    let segment_boundaries = raft_files.segment_boundaries();
    for (segment, owner, previous_crc, initial_crc) in segment_boundaries {
        let has_other_owner = first_owner.is_some() && owner.is_some() && owner != first_owner;
        let breaks_crc_chain =
            previous_crc.is_some() && initial_crc.is_some() && previous_crc != initial_crc;
        if has_other_owner || (may_have_reused_ids && breaks_crc_chain) {
            return Some(segment);
        }
        first_owner = first_owner.or(owner);
    }
    None
}
