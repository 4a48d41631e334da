//! Looks for writes of a log that the state has missed, where the log's last writes do not lead to the state's last revision.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    align::{deletes, locate},
    forward::Followed,
    log_entries::{LogEntries, request},
    proof::{Proof, compared_revisions},
    records::each_live,
};
use crate::{
    formats::pb::{requestpb::KeyWrite, wire::EntryRef},
    keyspace::mvcc::{Error, KeyIndex, Record},
};

impl Proof<'_, '_> {
    /// Whether the recovered state can have applied the WAL `entries` right after `revision`, although a search has found none of their
    /// puts in it.
    ///
    /// If it has not compacted the later revisions, each revision that a simulation of the entries gives must be a tombstone. Otherwise the
    /// compaction must cover all their puts, and the live keys must not contradict them.
    pub fn may_have_applied(&self, entries: &[EntryRef<'_>], revision: i64) -> Result<bool, Error> {
        let state = self.state;
        let requests = Vec::from_iter(entries.iter().filter_map(request));
        let is_put = |write: KeyWrite<'_>| matches!(write, KeyWrite::Put(_));
        let puts = requests.iter().filter(|it| it.writes().any(is_put)).count() as u64;
        if revision >= state.compacted {
            // Nothing is hidden, so each of them must have failed or deleted.
            // Simulate the entries on the state's keys as of `revision`, to learn which revision they would reach.
            let simulated_revision =
                Followed::of(state, revision, revision, entries, state, self.progress)?.revision;
            for made_revision in (revision..simulated_revision).map(|before| before + 1) {
                if !state.record(made_revision)?.is_some_and(|it| it.key.tombstone) {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        // The key of each put, and whether it should still exist. A key with a lease may have expired.
        let mut written = BTreeMap::new();
        for write in requests.iter().flat_map(|it| it.writes()) {
            match write {
                KeyWrite::Put(put) => {
                    written.insert(put.key.as_slice(), put.lease == 0);
                }
                KeyWrite::Delete(delete) => written
                    .range_mut(delete.key.as_slice()..)
                    .take_while(|(key, _)| deletes(delete, key))
                    .for_each(|(_, should_exist)| *should_exist = false),
            }
        }
        // No key that the entries did not put may have one of the revisions that they would have made.
        let last_put_revision = revision.saturating_add_unsigned(puts);
        let (live_keys, mut is_contradicted) =
            (KeyIndex::build(state.space.bucket(), i64::MAX, self.progress)?, false);
        each_live(&live_keys, |Record { kv, .. }| {
            let is_made_by_entries =
                |made_revision: i64| revision < made_revision && made_revision <= last_put_revision;
            is_contradicted |= (is_made_by_entries(kv.mod_revision)
                || is_made_by_entries(kv.create_revision))
                && !written.contains_key(kv.key);
            Ok(())
        })?;
        for (key, _) in written.into_iter().filter(|(_, should_exist)| *should_exist) {
            is_contradicted |= live_keys.get(key)?.is_none();
        }
        Ok(last_put_revision <= state.compacted
            && !is_contradicted
            && !self.has_missed_write(entries, revision)?)
    }

    /// Whether the recovered state has the last writes of the WAL `log`, but has missed an earlier one, so that a key still has an outdated
    /// value. Returns `false` if the last writes are not found.
    pub fn lacks_earlier_write_of(&self, log: &LogEntries<'_>) -> Result<bool, Error> {
        let located = locate(self.state, log.up_to(self.state.index))?;
        located.map_or(Ok(false), |(index, revision)| {
            self.has_missed_write(log.up_to(index), revision)
        })
    }

    /// Whether a key in the recovered state is outdated: one of the WAL `entries` must have overwritten or deleted it, but it
    /// still has its old value. Keys that changed after `revision` are not checked.
    ///
    /// The entries are read from the newest to the oldest. A key is up to date once the put of its present value is found. If
    /// another write to it is found first, and cannot have failed, the state has missed that write. The search ends where
    /// authentication or an alarm may have made etcd refuse requests.
    fn has_missed_write(&self, entries: &[EntryRef<'_>], revision: i64) -> Result<bool, Error> {
        let live_keys = KeyIndex::build(self.state.space.bucket(), i64::MAX, self.progress)?;
        let mut up_to_date_keys = BTreeSet::new();
        let requests = entries.iter().rev().filter_map(request);
        for request in requests.take_while(|it| {
            !self.state.may_refuse && it.alarm.is_none() && it.auth_disable.is_none()
        }) {
            self.progress.go_on()?;
            for write in request.writes() {
                let key = match write {
                    KeyWrite::Put(put) => &put.key,
                    KeyWrite::Delete(delete) => &delete.key,
                };
                let Some(Record { kv, .. }) = live_keys.get(key)?.filter(|it| {
                    it.kv.mod_revision <= revision && !up_to_date_keys.contains(it.kv.key)
                }) else {
                    continue;
                };
                // A transaction must have succeeded if it only compares the revision that the key still has, as Kubernetes does.
                let must_succeed = request.txn.as_ref().is_none_or(|txn| {
                    txn.outermost().compare.len() == 1
                        && compared_revisions(&request).eq([(kv.mod_revision, kv.key)])
                });
                match write {
                    KeyWrite::Put(put)
                        if put.ignore_value
                            || self.state.space.form().value(kv.value).is(&put.value) =>
                    {
                        up_to_date_keys.insert(kv.key);
                    }
                    // This put fails if its lease has expired.
                    KeyWrite::Put(put) if put.lease != 0 => {}
                    _ if must_succeed => return Ok(true),
                    _ => {}
                }
            }
        }
        Ok(false)
    }
}
