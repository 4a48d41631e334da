//! Finds files that keep a server from starting.

use std::path::PathBuf;

use crate::{
    input::member::{DbState, Opened},
    input::replay::{Base, Line},
};

/// The files to move away before a server starts on this dir, or `None` if no server can.
///
/// `from_wal` means that the db must not be used, because the log gives a better state. If there is no db, a server
/// creates a new one and applies its log from the snapshot on. Up to 3.6 the snapshot is a snapfile, which can be moved
/// away. 3.7 reads it from the log, so nothing can be done.
pub fn in_the_way(opened: &Opened, from_wal: bool) -> Option<Vec<PathBuf>> {
    let files = opened.files()?;
    // Only later releases start on such a log, and it is unknown which one will.
    if opened.wal().is_some_and(|wal| wal.oversized.is_some()) {
        return None;
    }
    let report = opened.report().filter(|report| report.without_snapfile.is_none())?;
    let rebuilt = report.base == Base::Empty || from_wal;
    // Tested: etcd 3.5.35, 3.6.16 and 3.7.3 use a db that a leader sent only in place of one that they can open.
    if matches!(report.base, Base::Received(_)) && opened.db_state() != Some(DbState::Sound) {
        return None;
    }
    let mut aside: Vec<PathBuf> = opened.foreign_files().to_vec();
    // A server refuses a symlink without a target, too.
    if rebuilt && (opened.db_state() != Some(DbState::Missing) || files.db.is_symlink()) {
        aside.push(files.db.clone());
    }
    let reached = if rebuilt { 0 } else { report.consistent_index };
    let refused = report.refused_at.is_some();
    if report.line >= Line::V3_7 {
        let log = opened.raft_files()?.as_log();
        let marked = log.valid_snapshots().any(|mark| mark.index() > reached);
        return if refused || rebuilt && marked { None } else { Some(aside) };
    }
    if refused || rebuilt {
        let ahead = files.snapfiles.iter().filter(|(name, _)| name.index > reached);
        let ahead: Vec<&PathBuf> = ahead.map(|(_, path)| path).collect();
        if refused && ahead.is_empty() {
            return None;
        }
        for path in ahead {
            if !aside.contains(path) {
                aside.push(path.clone());
            }
        }
    }
    Some(aside)
}

/// Whether the member dir or its log has a name such as `member.bak` or `member/wal.old`. A server on its node would start on other files, or empty.
pub(super) fn is_renamed(opened: &Opened) -> bool {
    let wal_dir = opened.files().and_then(|it| it.wal_dir.strip_prefix(&it.member).ok()?.to_str());
    if wal_dir.is_some_and(|name| name.starts_with("wal") && name != "wal") {
        return true;
    }
    let name = opened.files().and_then(|files| files.member.file_name()?.to_str());
    let suffix = name.and_then(|name| name.strip_prefix("member"));
    // Copies from several nodes have names such as `member-2`.
    suffix.is_some_and(|it| {
        ["bak", "back", "bkp", "old", "orig", "save"].iter().any(|word| it.contains(word))
    })
}
