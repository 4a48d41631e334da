//! Notices a db that lacks its newest revisions, without rebuilding it from the WAL.
//!
//! One page that has missed a write can lead to an earlier tree of records. That tree is valid, and
//! the consistent index is still current, so a replay adds none of the lost writes.

use super::against::{AgainstError, check_logged_writes};
use crate::{
    base::finding::{Finding, Severity},
    formats::pb::requestpb::{InternalRaftRequest, KeyWrite},
    formats::wal::{Log, LoggedEntry},
    input::member::Opened,
    input::replay::{
        Base, Report,
        kv::Interval,
        matching::{kin::may_have_written, outcomes::LostWriteFinder},
    },
    keyspace::mvcc::{self, Record, ValueEncoding},
    keyspace::schema::{Store, bucket},
};

/// How many entries are examined, counting back from the last one in the db.
const EXAMINED_ENTRIES: usize = 1000;

/// Returns the damage if the db lacks the last writes that it has applied according to its
/// consistent index. The pages of the db must be intact.
///
/// Each of the three steps costs more than the one before, and an intact db usually passes
/// the first. The last is the check of `verify`, so this reports nothing that `verify` would not.
pub(crate) fn find_lost_revisions(opened: &Opened) -> Result<Option<Finding>, AgainstError> {
    let Some(replay) = opened.wal_replay().filter(|it| it.base == Base::Db) else {
        return Ok(None);
    };
    let (Some(raft_files), Some(db)) = (opened.raft_files(), opened.db_before_replay()) else {
        return Ok(None);
    };
    let is_wal_recreated = opened.wal().is_some_and(|wal| wal.was_recreated_for_existing_db);
    if is_wal_recreated || !lacks_last_writes(&Store::new(db), raft_files.as_log(), replay)? {
        return Ok(None);
    }
    let differences = check_logged_writes(opened, replay)?.differences;
    let mut findings = differences.into_iter().flat_map(|comparison| comparison.findings);
    Ok(findings.find(|finding| finding.severity == Severity::Damage))
}

/// Whether etcd must have accepted a write that comes after the newest record of `store`.
fn lacks_last_writes(
    store: &Store<'_>,
    wal: &Log<'_>,
    replay: &Report,
) -> Result<bool, mvcc::Error> {
    let last_item = store.bucket(bucket::KEY)?.map(|it| it.last_items(1)).transpose()?;
    let newest = last_item.iter().flatten().next().map(Record::decode).transpose()?;
    let encoding = ValueEncoding::of(store.db());

    let (mut later_entries, mut has_later_write) = (Vec::new(), false);
    for logged in applied_entries_backwards(wal, replay.consistent_index).take(EXAMINED_ENTRIES) {
        if let Some(request) = logged.request() {
            if newest.as_ref().is_some_and(|record| may_have_created(&request, record, encoding)) {
                break;
            }
            has_later_write |= request.writes().next().is_some() || request.lease_revoke.is_some();
        }
        later_entries.push(logged.entry);
    }
    if !has_later_write {
        return Ok(false);
    }

    let (knows_leases, min_revision) = (true, 0);
    let mut finder = LostWriteFinder::new(store, knows_leases)?;
    later_entries.iter().try_for_each(|entry| finder.visit(entry, min_revision))?;
    Ok(finder.finding().is_some())
}

/// Returns the entries up to `last_index` that no later ones have replaced, the newest first.
fn applied_entries_backwards<'w, 'a>(
    wal: &'w Log<'a>,
    last_index: u64,
) -> impl Iterator<Item = &'w LoggedEntry<'a>> {
    let mut replaced_from = last_index.saturating_add(1);
    let after_damage = wal.behind.iter().flat_map(|behind| &behind.entries);
    wal.entries.iter().chain(after_damage).rev().filter(move |logged| {
        let is_in_effect = logged.entry.index < replaced_from;
        replaced_from = replaced_from.min(logged.entry.index);
        is_in_effect
    })
}

fn may_have_created(
    request: &InternalRaftRequest,
    record: &Record<'_>,
    encoding: ValueEncoding,
) -> bool {
    let is_deletion = record.key.tombstone;
    (is_deletion && request.lease_revoke.is_some())
        || request.writes().any(|write| match write {
            KeyWrite::Put(put) => !is_deletion && may_have_written(put, &record.kv, encoding),
            KeyWrite::Delete(delete) => {
                is_deletion && Interval::new(&delete.key, &delete.range_end).contains(record.kv.key)
            }
        })
}
