//! Finds files that keep a server from starting.

use std::path::PathBuf;

use super::unusable_db::{is_own_db_intact, uses_db_from_leader};
use crate::{
    input::member::{DbState, Opened},
    input::replay::{Base, Line},
};

/// The words that mark a renamed `member` dir. Not every suffix counts, because copies from several
/// nodes have names such as `member-2`.
const BACKUP_NAME_PARTS: [&str; 6] = ["bak", "back", "bkp", "old", "orig", "save"];

/// Returns the files to move away before a server starts on this dir, or `None` if no server can.
///
/// `should_etcd_rebuild_db` means that the WAL gives better data than the db. If there is no db, a
/// server creates a new one and applies its WAL from the raft snapshot on. Up to 3.6 that snapshot
/// is a file, which can be moved away. 3.7 reads it from the WAL, so nothing can be done.
pub fn files_blocking_start(opened: &Opened, should_etcd_rebuild_db: bool) -> Option<Vec<PathBuf>> {
    let files = opened.member_files()?;
    let replay = opened.wal_replay()?;

    // Only releases after 3.4 start on such a WAL, and it is unknown which one will.
    let has_oversized_record = opened.wal().is_some_and(|wal| wal.oversized.is_some());
    let lacks_raft_snapshot = replay.without_snapfile.is_some();
    // Tested: etcd 3.5.35, 3.6.16 and 3.7.3 use a db that a leader sent only in place of one that
    // they can open.
    let fails_on_own_db = uses_db_from_leader(opened) && !is_own_db_intact(opened);
    if has_oversized_record || lacks_raft_snapshot || fails_on_own_db {
        return None;
    }

    let files_from_another_history = opened.foreign_files();
    let mut files_to_move = files_from_another_history.to_vec();
    let must_rebuild_db = replay.base == Base::Empty || should_etcd_rebuild_db;
    // A server refuses a symlink without a target, too.
    let is_db_path_occupied =
        || opened.db_state() != Some(DbState::Missing) || files.db.is_symlink();
    if must_rebuild_db && is_db_path_occupied() {
        files_to_move.push(files.db.clone());
    }

    let db_index = if must_rebuild_db { 0 } else { replay.consistent_index };
    let is_db_behind_snapshot = replay.refused_at.is_some();
    let reads_raft_snapshot_from_wal = replay.line >= Line::V3_7;
    if reads_raft_snapshot_from_wal {
        let wal = opened.raft_files()?.as_log();
        let wal_has_later_snapshot =
            wal.valid_snapshots().any(|snapshot| snapshot.index() > db_index);
        let snapshot_blocks_start =
            is_db_behind_snapshot || (must_rebuild_db && wal_has_later_snapshot);
        if snapshot_blocks_start {
            return None;
        }
    } else if is_db_behind_snapshot || must_rebuild_db {
        let later_snapshots =
            Vec::from_iter(files.snapfiles.iter().filter(|(name, _)| name.index > db_index));
        let cannot_move_blocking_snapshot = is_db_behind_snapshot && later_snapshots.is_empty();
        if cannot_move_blocking_snapshot {
            return None;
        }
        for (_, path) in later_snapshots {
            if !files_to_move.contains(path) {
                files_to_move.push(path.clone());
            }
        }
    }
    Some(files_to_move)
}

/// Whether the member dir or its log has a name such as `member.bak` or `member/wal.old`. A server
/// on its node would start on other files, or empty.
pub(super) fn has_renamed_dir(opened: &Opened) -> bool {
    let Some(files) = opened.member_files() else { return false };

    let wal_dir_name =
        files.wal_dir.strip_prefix(&files.member).ok().and_then(|name| name.to_str());
    if wal_dir_name.is_some_and(|name| name.starts_with("wal") && name != "wal") {
        return true;
    }

    let member_dir_suffix =
        files.member.file_name().and_then(|name| name.to_str()?.strip_prefix("member"));
    member_dir_suffix
        .is_some_and(|suffix| BACKUP_NAME_PARTS.iter().any(|part| suffix.contains(part)))
}
