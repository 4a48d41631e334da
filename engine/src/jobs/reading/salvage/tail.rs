//! Finds the WAL entry from which a replay on an incomplete db gives unreliable revisions.
//!
//! A request that wrote on the member can do nothing here, because the key that it compares or deletes is lost. Every later
//! change then gets a revision that is too low.

use crate::{
    base::progress::Progress,
    error::Error,
    formats::bolt::Db,
    formats::{pb::requestpb::KeyWrite, wal::LoggedEntry},
    keyspace::mvcc::Record,
    keyspace::schema::{Store, bucket},
};

/// A state in the course of a replay.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub revision: i64,
    /// Raft index of the last entry that it contains.
    pub index: u64,
}

/// Returns the state before the first of `entries` that can write but has no revision in `db`, or `None` if all have one.
/// They were applied to `db` after `start`.
pub(super) fn before_first_without_effect(
    db: Db<'_>,
    start: Position,
    entries: &[LoggedEntry<'_>],
    progress: &dyn Progress,
) -> Result<Option<Position>, Error> {
    let mut first_records = Vec::new();
    for item in Store::new(db).bucket(bucket::KEY)?.iter().flat_map(|records| records.items()) {
        progress.go_on()?;
        let record = Record::decode(&item?)?;
        if record.key.revision.main > start.revision && record.key.revision.sub == 0 {
            first_records.push(record);
        }
    }
    let (mut records, mut revision) = (first_records.iter(), start.revision);
    for logged in entries.iter().filter(|logged| logged.entry.index > start.index) {
        let Some(request) = logged.request() else { continue };
        let revokes = request.lease_revoke.is_some();
        if !revokes && request.writes().next().is_none() {
            continue;
        }
        let made = records.next().filter(|record| {
            (revokes && record.key.tombstone) || request.writes().any(|write| makes(&write, record))
        });
        match made {
            Some(record) => revision = record.key.revision.main,
            None => return Ok(Some(Position { revision, index: logged.entry.index - 1 })),
        }
    }
    Ok(None)
}

/// Whether `write` can have made `record`.
fn makes(write: &KeyWrite<'_>, record: &Record<'_>) -> bool {
    let (key, is_deletion) = (record.kv.key, record.key.tombstone);
    match write {
        KeyWrite::Put(put) => {
            !is_deletion && put.key == key && (put.ignore_value || put.value == record.kv.value)
        }
        KeyWrite::Delete(delete) if delete.range_end.is_empty() => is_deletion && delete.key == key,
        KeyWrite::Delete(delete) => is_deletion && delete.key.as_slice() <= key,
    }
}
