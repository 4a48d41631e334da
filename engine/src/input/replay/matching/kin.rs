//! Checks whether a log and a db of another member have the same history.
//!
//! Ids and indexes do not show this: a cluster that was restored with the old token has the old ids
//! and numbers its entries from 1 again. Instead, the values that the log wrote last, up to the
//! last entry in the db, must be in the db.

use std::collections::BTreeMap;

use super::writes::{may_refuse, needs_no_lease_or_old_record};
use crate::{
    base::{crc32c::crc32c, progress::Progress},
    formats::bolt::{self, Db},
    formats::pb::{
        kvpb::{DeleteRangeRequest, PutRequest},
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::TxnRequest,
        wire::KeyValueRef,
    },
    formats::wal::{Log, LoggedEntry},
    input::replay::{BootError, Error, kv::Interval},
    keyspace::mvcc::{KeySpace, Record, ValueEncoding, View},
    keyspace::schema::{MetaRecords, Store, bucket},
};

/// How many entries are examined, counting back from the last one in the db.
const EXAMINED_ENTRIES: usize = 1000;

/// Minimum number of keys to compare before a db can be refused. With fewer, the server may have
/// refused all of the writes, or the keys may have been deleted since.
const MIN_KEYS: usize = 4;

/// Refuses a db that does not contain the values that `log` wrote up to the last entry in the db.
///
/// The server may have refused some of these writes, so it is enough if a quarter of the keys
/// match. If the log has no such entries, the db is accepted.
///
/// # Errors
/// [`BootError::OtherTerm`] and [`BootError::NotKin`]. Also if the db is damaged or the work was
/// interrupted.
pub fn require_kin(db: &Db<'_>, log: &Log<'_>, progress: &dyn Progress) -> Result<(), Error> {
    let (store, encoding) = (Store::new(*db), ValueEncoding::of(db));
    let (meta, _) = MetaRecords::read(&store)?;
    let index = meta.consistent_index.unwrap_or_default();
    let entries = log.effective();
    let applied_count = entries.partition_point(|logged| logged.entry.index <= index);

    // Terms never decrease, so the next entry can be compared too. The db may contain an older
    // term, because 3.5 sometimes wrote only the index.
    let next = entries.get(applied_count.saturating_sub(1)).or(entries.first());
    if let (Some(next), Some(term)) = (next, meta.term)
        && next.entry.index >= index
        && next.entry.term < term
    {
        return Err(BootError::OtherTerm { index, db: term, log: next.entry.term }.into());
    }

    let window = entries
        .get(applied_count.saturating_sub(EXAMINED_ENTRIES)..applied_count)
        .unwrap_or_default();
    let requests: Vec<InternalRaftRequest> =
        window.iter().filter_map(LoggedEntry::request).collect();
    let mut written = WrittenValues::default();
    requests.iter().flat_map(InternalRaftRequest::writes).for_each(|write| written.note(write));
    let WrittenValues(written) = written;
    let restored = log.restored();
    if written.len() < MIN_KEYS && restored.is_none() {
        return Ok(());
    }

    let view = View::latest(&KeySpace::open(&store)?, progress)?;
    if let Some(restored) = restored {
        // A restore numbers its entries from 1 again, so the index of an older db says nothing
        // about this log. A job may put old values again, but only a db from after the restore ends
        // with what these entries wrote last.
        let newest =
            store.bucket(bucket::KEY)?.map(|it| it.last_items(EXAMINED_ENTRIES)).transpose()?;
        let mut newest = newest.iter().flatten().filter_map(|item| Record::decode(item).ok());
        let is_newest_from_log =
            newest.find(|record| !record.key.tombstone).is_some_and(|Record { kv, .. }| {
                let mut writes = requests.iter().flat_map(InternalRaftRequest::writes);
                writes.any(
                    |it| matches!(it, KeyWrite::Put(put) if may_have_written(put, &kv, encoding)),
                )
            });
        if !is_newest_from_log {
            return Err(BootError::RestoredLog { index: restored }.into());
        }
    }
    if written.len() < MIN_KEYS {
        return Ok(());
    }

    let mut found = 0;
    for (key, values) in &written {
        let checksum = view.get(key)?.and_then(|record| encoding.decode(record.kv.value).crc32c());
        found += usize::from(checksum.is_some_and(|checksum| values.contains(&checksum)));
    }
    if found.saturating_mul(4) < written.len() {
        let (found, keys) = (found as u64, written.len() as u64);
        return Err(BootError::NotKin { index, keys, found }.into());
    }
    Ok(())
}

/// Whether `put` has the key of `kv`, and either has its value or keeps the old one.
pub(crate) fn may_have_written(
    put: &PutRequest,
    kv: &KeyValueRef<'_>,
    encoding: ValueEncoding,
) -> bool {
    put.key == kv.key && (put.ignore_value || encoding.decode(kv.value).matches_bytes(&put.value))
}

/// Whether the oldest values in `db` are from before `log`. Damage explains a single record that
/// differs from a put in only its key or its value.
pub(crate) fn has_record_predating_wal(db: &Db<'_>, log: &Log<'_>) -> bool {
    let Ok(Some(bucket)) = Store::new(*db).bucket(bucket::KEY) else { return false };
    let records = bucket.items().map_while(|item| Record::decode(&item.ok()?).ok());
    let mut oldest_first = records.filter(|record| !record.key.tombstone);
    let Some(oldest) = oldest_first.next() else { return false };

    let encoding = ValueEncoding::of(db);
    let has_put = |is_wanted: &dyn Fn(&PutRequest) -> bool| {
        log.entries.iter().filter_map(LoggedEntry::request).any(|request| {
            request.writes().any(|write| matches!(write, KeyWrite::Put(put) if is_wanted(put)))
        })
    };
    let is_unexplained = |it: &Record<'_>| !has_put(&|put| may_have_written(put, &it.kv, encoding));
    let resembles_oldest = |put: &PutRequest| {
        let value = encoding.decode(oldest.kv.value);
        put.key == oldest.kv.key
            || (put.key.len() == oldest.kv.key.len() && value.matches_bytes(&put.value))
    };
    is_unexplained(&oldest)
        && (oldest_first.next().is_some_and(|next| is_unexplained(&next))
            || !has_put(&resembles_oldest))
}

/// Whether `db` has a record with the key and the value of a put in `entry`.
pub(crate) fn db_contains_put_from_entry(db: &Db<'_>, entry: &LoggedEntry<'_>) -> bool {
    let Ok(Some(bucket)) = Store::new(*db).bucket(bucket::KEY) else { return false };
    let Some(request) = entry.request() else { return false };

    let encoding = ValueEncoding::of(db);
    bucket.items().map_while(|item| Record::decode(&item.ok()?).ok()).any(|record| {
        request.writes().any(
            |write| matches!(write, KeyWrite::Put(put) if may_have_written(put, &record.kv, encoding)),
        )
    })
}

/// How many of the newest records in a db are looked for in its log.
const NEWEST_RECORDS: usize = 16;

/// Minimum number of keys written by transactions with conditions, each of which may have failed.
const MIN_CONDITIONAL_KEYS: usize = 32;

/// Counts the newest values in a db that its log did not write, if they show that both have
/// different histories.
///
/// A single other value is damage. But a log with all entries since the first wrote every value in
/// its db, and any log that wrote keys up to the last entry in the db wrote the newest ones.
pub fn count_foreign_values(
    store: &Store<'_>,
    log: &Log<'_>,
    consistent_index: u64,
) -> Result<Option<u64>, bolt::Error> {
    let Some(bucket) = store.bucket(bucket::KEY)? else { return Ok(None) };
    // Each record has a flag that stays set until an entry is found that may have written it.
    let (mut newest, encoding) = (Vec::new(), ValueEncoding::of(store.db()));
    for item in bucket.last_items(NEWEST_RECORDS)? {
        // Other checks report records that cannot be decoded.
        let Ok(record) = Record::decode(&item) else { return Ok(None) };
        if !record.key.tombstone {
            newest.push((record.kv, true));
        }
    }

    for logged in log.entries.iter().rev() {
        if newest.iter().all(|(_, unwritten)| !unwritten) {
            return Ok(None);
        }
        for write in logged.request().iter().flat_map(InternalRaftRequest::writes) {
            let KeyWrite::Put(put) = write else { continue };
            for (kv, unwritten) in &mut newest {
                *unwritten &= !may_have_written(put, kv, encoding);
            }
        }
    }

    let count = newest.iter().filter(|(_, unwritten)| *unwritten).count();
    let trailing = newest.iter().take_while(|(_, unwritten)| *unwritten).count();
    let is_complete = log.begins_at_first() && log.restored().is_none();
    let has_diverged = match is_complete {
        true => count > 1 && (trailing > 1 || count.saturating_mul(4) >= newest.len()),
        false => trailing > 1 && must_have_written(store, log, consistent_index)?,
    };
    Ok(has_diverged.then_some(count as u64))
}

/// Whether a db with the entries of `log` up to `index` must contain keys that these entries wrote.
fn must_have_written(store: &Store<'_>, log: &Log<'_>, index: u64) -> Result<bool, bolt::Error> {
    if may_refuse(store)? {
        return Ok(false);
    }

    // If a leader sent a snapshot, entries from before the gap are older than the db by an unknown
    // number of writes.
    let (mut certain, mut likely) = (WrittenValues::default(), WrittenValues::default());
    for logged in &log.unbroken_to(index) {
        let Some(request) = logged.request() else { continue };
        let has_conditions = request.txn.iter().flat_map(TxnRequest::iter);
        let has_conditions = has_conditions.into_iter().any(|(_, _, txn)| !txn.compare.is_empty());
        for write in request.writes() {
            likely.note(write);
            if !has_conditions || matches!(write, KeyWrite::Delete(_)) {
                certain.note(write);
            }
        }
    }
    Ok(certain.0.len() >= MIN_KEYS || likely.0.len() >= MIN_CONDITIONAL_KEYS)
}

/// Checksums of the values that the entries may have given to each key.
#[derive(Default)]
struct WrittenValues(BTreeMap<Vec<u8>, Vec<u32>>);

impl WrittenValues {
    /// Adds a key that is written, or removes keys that may be deleted.
    fn note(&mut self, write: KeyWrite<'_>) {
        match write {
            KeyWrite::Put(put) => self.put(put),
            KeyWrite::Delete(delete) => self.delete(delete),
        }
    }

    /// Adds the value of a plain put. Any other put makes the key unfit for a comparison.
    fn put(&mut self, put: &PutRequest) {
        // When a lease ends, its keys are deleted, but that entry does not name them.
        if !needs_no_lease_or_old_record(put) {
            self.0.remove(&put.key);
        } else {
            self.0.entry(put.key.clone()).or_default().push(crc32c(&put.value));
        }
    }

    /// Forgets the keys that `delete` covers.
    fn delete(&mut self, delete: &DeleteRangeRequest) {
        let deleted = Interval::new(&delete.key, &delete.range_end);
        let from = self.0.range(delete.key.clone()..).map(|(key, _)| key);
        let keys: Vec<Vec<u8>> = from.take_while(|key| deleted.contains(key)).cloned().collect();
        keys.iter().for_each(|key| drop(self.0.remove(key)));
    }
}
