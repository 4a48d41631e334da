//! Finds the copies of a node's db, such as a renamed `db.bak` or the copy that a stop has made.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{Node, data::query_db, old_dirs::subfolders, stage::plain_db_size};
use crate::{
    base::staging::parent,
    error::Error,
    input::member::Options,
    keyspace::{
        mvcc::{KeySpace, Record},
        schema::Revision,
        snapshot::TRAILER,
    },
};

/// A db consists of whole sectors, and a snapshot has its checksum after them.
const SECTOR_BYTES: u64 = 512;

impl Node {
    /// Lists the dbs in the data dir that etcd does not use. If the node `lacks_usable_db`, this
    /// includes snapshots, and the directories beside the data dir whose names begin like its own.
    pub(super) fn db_copies(&self, lacks_usable_db: bool) -> Vec<PathBuf> {
        let snap_dir = self.member_dir().join("snap");
        let mut places = vec![self.data_dir.clone(), self.member_dir(), snap_dir.clone()];
        if lacks_usable_db {
            let own_name = self.data_dir.to_string_lossy();
            let beside = subfolders(parent(&self.data_dir)).into_iter();
            places.extend(beside.filter(|dir| dir.to_string_lossy().starts_with(&*own_name)));
        }

        let is_copy = |bytes: u64| lacks_usable_db || bytes % SECTOR_BYTES != TRAILER as u64;
        let entries = places.iter().flat_map(|dir| fs::read_dir(dir).into_iter().flatten());
        let files = entries.flatten().map(|entry| entry.path());
        files
            .filter(|file| !(parent(file) == snap_dir && is_named_by_etcd(file)))
            .filter(|file| plain_db_size(file).is_some_and(is_copy))
            .collect()
    }
}

/// Whether `file` is the db, or one that etcd writes while it defragments or receives a snapshot.
fn is_named_by_etcd(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_temporary = |prefix| {
        name.strip_prefix(prefix).is_some_and(|rest| rest.bytes().all(|it| it.is_ascii_digit()))
    };
    name == "db"
        || name.ends_with(".snap.db")
        || ["tmp", "db.tmp", "db.tmp."].into_iter().any(is_temporary)
}

/// Whether two dbs are proven to have different writes at the same revision. A cluster that etcd
/// bootstraps again gets the old ids and reuses the raft indexes, so only its records can show
/// that.
pub(super) fn have_conflicting_records(one: &Path, other: &Path, reading: &Options) -> bool {
    let conflict = query_db(one, reading, |one| {
        let one = KeySpace::open(one)?;
        Ok(query_db(other, reading, |other| {
            let other = KeySpace::open(other)?;
            Ok(contradicts(&one, &other)? || contradicts(&other, &one)?)
        }))
    });
    conflict.flatten() == Some(true)
}

/// Whether `other` lacks the newest record of `one` that it would have on the same timeline.
fn contradicts(one: &KeySpace<'_>, other: &KeySpace<'_>) -> Result<bool, Error> {
    let (Some(own_records), Some(other_records)) = (one.bucket(), other.bucket()) else {
        return Ok(false);
    };
    let end = Revision { main: other.current_revision().saturating_add(1), sub: 0 }.encode();
    let Some(item) = own_records.items_before(Some(&end), 1)?.pop() else { return Ok(false) };

    let is_compacted = Record::key_of(&item)?.revision.main <= other.compact_revision();
    Ok(other_records.get(item.key)?.map_or(!is_compacted, |value| value != item.value))
}
