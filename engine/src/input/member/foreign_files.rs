//! Finds files with a different history among those of a member.
//!
//! If one data dir is copied over another, for example with `rsync` without `--delete`, old files remain if the new dir
//! has no file of the same name: segments after the end of the new log, and snapfiles for entries that the new log
//! never had.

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
        self.raft.as_ref().map_or(&[], |raft| &raft.facts.foreign_files)
    }
}

/// Finds files that have a different history than the beginning of the log.
pub(super) fn foreign_files(
    files: &MemberFiles,
    raft: &RaftFiles,
    log: &Log<'_>,
    snapfiles: &[ReadSnapfile],
) -> Vec<PathBuf> {
    let mut found = Vec::new();
    // If the segments connect without damage, they have the same history.
    let damaged = matches!(log.end, LogEnd::Damaged(..));
    let foreign = damaged.then(|| first_foreign_segment(raft, log)).flatten();
    if let Some(first) = foreign {
        let strange = files.segments.iter().filter(|(name, _)| *name >= first);
        found.extend(strange.map(|(_, path)| path.clone()));
    }
    let Some(last) = log.last_index() else { return found };
    let last = log.snapshots.iter().map(|mark| mark.index()).fold(last, u64::max);
    // A gap may have contained the entry of a snapfile, or its replacement by a later term.
    let has_gap = foreign.is_none() && (damaged || log.behind.is_some());
    for (name, path) in &files.snapfiles {
        let entry = log.entries.iter().rev().find(|logged| logged.entry.index == name.index);
        let other_term = entry.is_some_and(|logged| match has_gap {
            true => logged.entry.term > name.term,
            false => logged.entry.term != name.term,
        });
        let is_own = || {
            snapfiles
                .iter()
                .any(|read| read.name == *name && (read.is_received || read.shows_lost_end(log)))
        };
        // A snapfile is only written after its entry is committed, so the log must contain the entry.
        if name.index > last && !has_gap && !is_own() || other_term {
            found.push(path.clone());
        }
    }
    found
}

/// The first segment of another log: either it has a different owner, or a restore created the log and this segment
/// does not continue it.
fn first_foreign_segment(raft: &RaftFiles, log: &Log<'_>) -> Option<SegmentName> {
    let mut own = None;
    let restored = log.restored().is_some();
    for (name, metadata, crc_before, crc) in raft.joints() {
        let other = own.is_some() && metadata.is_some() && metadata != own;
        let torn_off = crc_before.zip(crc).is_some_and(|(before, crc)| before != crc);
        if other || restored && torn_off {
            return Some(name);
        }
        own = own.or(metadata);
    }
    None
}
