//! Recognises the WAL that etcd begins when it finds its db, but no WAL.
//!
//! A sole member of etcd 3.4 then counts its entries from 1 again, and keeps the db. It skips the entries up to the db's consistent
//! index without answering their clients, and applies the later ones. So the db has every write that this WAL acknowledged.
//!
//! A db that somebody has copied over that of a young cluster gives the same bytes, but there the WAL has acknowledged writes that the
//! db lacks. Only the times of the files tell the two apart, and a copy of the data dir does not keep them.

use std::{
    fs::Metadata,
    path::Path,
    time::{Duration, SystemTime},
};

use crate::{
    base::staging::parent,
    formats::{bolt::Db, pb::raftpb::EntryType, wal::Log},
    input::{datadir::MemberFiles, replay::matching::kin},
};

/// A first start creates the db and the WAL within this time.
const FIRST_START: Duration = Duration::from_secs(2);
/// etcd renames the directory of a new WAL within this time after it has created the first segment.
const RENAME: Duration = Duration::from_secs(5);

/// Whether etcd began `log` beside `db`, which already had data.
pub(crate) fn began_beside_db(files: &MemberFiles, log: &Log<'_>, db: &Db<'_>) -> bool {
    has_one_founder(log)
        && was_db_there_first(files) == Some(true)
        && kin::has_older_record(db, log)
        && (parent(&files.wal_dir) == files.member || was_db_in_use_for_first_write(log, db))
}

/// No file time shows that another data dir was put beside a separate WAL dir. But etcd must restart
/// for that, which begins a new term, and the other db then lacks the writes of the earlier terms.
fn was_db_in_use_for_first_write(log: &Log<'_>, db: &Db<'_>) -> bool {
    let mut writes = log
        .entries
        .iter()
        .filter(|logged| logged.request().is_some_and(|request| request.writes().next().is_some()));
    let Some(first) = writes.next() else { return true };
    let term = first.entry.term;
    if log.entries.last().is_some_and(|last| last.entry.term == term) {
        return true;
    }

    let last_of_term = writes.take_while(|logged| logged.entry.term == term).last();
    kin::has_put_of(db, last_of_term.unwrap_or(first))
}

/// Whether `log` begins with the first start of a cluster of one member.
fn has_one_founder(log: &Log<'_>) -> bool {
    let is_change = |at: usize| {
        let logged = log.entries.get(at);
        logged.is_some_and(|logged| logged.entry.r#type == Some(EntryType::ConfChange as i32))
    };
    log.restored().is_none()
        && log.entries.first().is_some_and(|first| first.entry.index == 1)
        && is_change(0)
        && !is_change(1)
}

/// Whether the db was in its place before the WAL was created, and was used afterwards. Returns `None` if the file system does not
/// keep the times.
fn was_db_there_first(files: &MemberFiles) -> Option<bool> {
    let wal_created = created(&files.segments.first()?.1)?;
    let snap_dir = parent(&files.db);
    let has_older_snapfile =
        files.snapfiles.iter().any(|(_, path)| created(path).is_some_and(|at| at < wal_created));
    let margin = if has_older_snapfile { Duration::ZERO } else { FIRST_START };
    let is_older = created(&files.db)?.max(created(snap_dir)?) + margin < wal_created;
    // A copy of the data dir gets its db first too, but does not write to it afterwards.
    let was_used = modified(&files.db)? > wal_created;
    // Moving `snap` or `wal` into the member dir changes its time.
    let is_unmoved = modified(parent(snap_dir))? < wal_created + RENAME;
    Some(is_older && was_used && is_unmoved)
}

fn created(path: &Path) -> Option<SystemTime> {
    path.metadata().as_ref().ok().map(Metadata::created)?.ok()
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().as_ref().ok().map(Metadata::modified)?.ok()
}
