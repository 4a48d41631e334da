//! Recognises the WAL that etcd begins when it finds its db, but no WAL.
//!
//! A sole member of etcd 3.4 then counts its entries from 1 again, and keeps the db. It skips the
//! entries up to the db's consistent index without answering their clients, and applies the later
//! ones. So the db has every write that this WAL acknowledged.
//!
//! A db that somebody has copied over that of a young cluster gives the same bytes, but there the
//! WAL has acknowledged writes that the db lacks. Only the times of the files tell the two apart,
//! and a copy of the data dir does not keep them.

use std::{
    path::Path,
    time::{Duration, SystemTime},
};

use crate::{
    base::staging::parent,
    formats::{bolt::Db, pb::raftpb::EntryType, wal::Log},
    input::{
        datadir::MemberFiles,
        replay::matching::kin::{db_contains_put_from_entry, has_record_predating_wal},
    },
};

/// A first start creates the db and the WAL within this time.
const MAX_FIRST_START_DURATION: Duration = Duration::from_secs(2);
/// etcd renames the directory of a new WAL within this time after it has created the first segment.
const MAX_WAL_RENAME_DELAY: Duration = Duration::from_secs(5);

/// Whether etcd began `wal` beside `db`, which already had data. The first entries, the file times
/// and the records of the db must all agree on that.
pub(crate) fn is_recreated_wal(files: &MemberFiles, wal: &Log<'_>, db: &Db<'_>) -> bool {
    let may_be_swapped_db = || {
        // A WAL outside the member dir stays in place if the data dir is swapped for another.
        let is_wal_outside_member_dir = parent(&files.wal_dir) != files.member;
        is_wal_outside_member_dir && !was_db_used_with_wal(wal, db)
    };

    begins_with_single_member_bootstrap(wal)
        && file_times_show_recreation(files) == Some(true)
        && has_record_predating_wal(db, wal)
        && !may_be_swapped_db()
}

/// Whether `db` has been in use since the first write in `wal`.
///
/// No file time shows that another data dir was put beside a separate WAL dir. But etcd must
/// restart for that, which begins a new term, and the other db then lacks the writes of the earlier
/// terms.
fn was_db_used_with_wal(wal: &Log<'_>, db: &Db<'_>) -> bool {
    let mut writes = wal
        .entries
        .iter()
        .filter(|logged| logged.request().is_some_and(|request| request.writes().next().is_some()));
    let Some(first_write) = writes.next() else { return true };

    let term = first_write.entry.term;
    let has_not_restarted = wal.entries.last().is_some_and(|last| last.entry.term == term);
    if has_not_restarted {
        return true;
    }

    let last_write_before_restart = writes.take_while(|logged| logged.entry.term == term).last();
    db_contains_put_from_entry(db, last_write_before_restart.unwrap_or(first_write))
}

/// Whether `wal` begins with the first start of a cluster of one member.
fn begins_with_single_member_bootstrap(wal: &Log<'_>) -> bool {
    let is_conf_change_at = |position: usize| {
        let logged = wal.entries.get(position);
        logged.is_some_and(|logged| logged.entry.r#type == Some(EntryType::ConfChange as i32))
    };

    let adds_exactly_one_member = is_conf_change_at(0) && !is_conf_change_at(1);
    let was_written_by_restore = wal.restored().is_some();
    let has_first_raft_entry = wal.entries.first().is_some_and(|first| first.entry.index == 1);
    !was_written_by_restore && has_first_raft_entry && adds_exactly_one_member
}

/// Whether the db was in its place before the WAL was created, and was used afterwards. Returns
/// `None` if the file system does not keep the times.
fn file_times_show_recreation(files: &MemberFiles) -> Option<bool> {
    let (_, first_segment) = files.segments.first()?;
    let wal_created = created(first_segment)?;
    let snap_dir = parent(&files.db);

    let has_older_snapfile = files
        .snapfiles
        .iter()
        .any(|(_, path)| created(path).is_some_and(|time| time < wal_created));
    // A first start also creates the db shortly before the WAL.
    let may_be_first_start = !has_older_snapfile;
    let allowed_delay = if may_be_first_start { MAX_FIRST_START_DURATION } else { Duration::ZERO };
    let db_in_place_since = created(&files.db)?.max(created(snap_dir)?);
    let is_db_from_earlier_start = db_in_place_since + allowed_delay < wal_created;

    // A copy of the data dir gets its db first too, but does not write to it afterwards.
    let was_db_written_later = modified(&files.db)? > wal_created;
    // Moving `snap` or `wal` into the member dir changes its time.
    let member_dir_modified = modified(parent(snap_dir))?;
    let was_moved_in_later = member_dir_modified >= wal_created + MAX_WAL_RENAME_DELAY;
    Some(is_db_from_earlier_start && was_db_written_later && !was_moved_in_later)
}

fn created(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.created().ok()
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.modified().ok()
}
