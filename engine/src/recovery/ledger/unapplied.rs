//! Looks for writes of a log that the state has missed, where the log's last writes do not lead to the state's last revision.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    align::{deletes, locate},
    forward::Followed,
    log_entries::{LogEntries, request},
    proof::{Proof, compared},
    records::each_live,
};
use crate::{
    formats::pb::{requestpb::KeyWrite, wire::EntryRef},
    keyspace::mvcc::{Error, KeyIndex, Record},
};

impl Proof<'_, '_> {
    /// Whether the state can have applied `entries` after `revision`, although it has none of their records.
    pub fn may_have_applied(&self, entries: &[EntryRef<'_>], revision: i64) -> Result<bool, Error> {
        let state = self.state;
        let requests = Vec::from_iter(entries.iter().filter_map(request));
        let is_put = |write: KeyWrite<'_>| matches!(write, KeyWrite::Put(_));
        let puts = requests.iter().filter(|it| it.writes().any(is_put)).count() as u64;
        if revision >= state.compacted {
            // Nothing is hidden, so each of them must have failed or deleted.
            let made =
                Followed::of((state, revision), revision, entries, state, self.progress)?.revision;
            for main in (revision..made).map(|before| before + 1) {
                if !state.record(main)?.is_some_and(|it| it.key.tombstone) {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        // The key of each put, and whether it should still live.
        let mut written = BTreeMap::new();
        for write in requests.iter().flat_map(|it| it.writes()) {
            match write {
                KeyWrite::Put(put) => written.extend([(put.key.as_slice(), put.lease == 0)]),
                KeyWrite::Delete(delete) => written
                    .range_mut(delete.key.as_slice()..)
                    .take_while(|(key, _)| deletes(delete, key))
                    .for_each(|(_, lives)| *lives = false),
            }
        }
        // Later writes must have replaced them all, and no other write may have one of their revisions.
        let end = revision.saturating_add_unsigned(puts);
        let (live, mut is_foreign) =
            (KeyIndex::build(state.space.bucket(), i64::MAX, self.progress)?, false);
        each_live(&live, |Record { kv, .. }| {
            let is_theirs = |main: i64| revision < main && main <= end;
            is_foreign |= (is_theirs(kv.mod_revision) || is_theirs(kv.create_revision))
                && !written.contains_key(kv.key);
            Ok(())
        })?;
        for (key, _) in written.into_iter().filter(|(_, lives)| *lives) {
            is_foreign |= live.get(key)?.is_none();
        }
        Ok(end <= state.compacted && !is_foreign && !self.has_missed(entries, revision)?)
    }

    /// Whether the state has the last writes of `log`, and an older value in place of an earlier one.
    pub fn lacks_earlier_write_of(&self, log: &LogEntries<'_>) -> Result<bool, Error> {
        let located = locate(self.state, log.up_to(self.state.index))?;
        located.map_or(Ok(false), |(index, revision)| self.has_missed(log.up_to(index), revision))
    }

    /// Whether a key has not changed after `revision`, and lacks a write among `entries` that cannot have failed.
    fn has_missed(&self, entries: &[EntryRef<'_>], revision: i64) -> Result<bool, Error> {
        let live = KeyIndex::build(self.state.space.bucket(), i64::MAX, self.progress)?;
        let mut explained = BTreeSet::new();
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
                let Some(Record { kv, .. }) = live
                    .get(key)?
                    .filter(|it| it.kv.mod_revision <= revision && !explained.contains(it.kv.key))
                else {
                    continue;
                };
                // Kubernetes names the revision that it replaces.
                let is_sure = request.txn.as_ref().is_none_or(|txn| {
                    txn.outermost().compare.len() == 1
                        && compared(&request).eq([(kv.mod_revision, kv.key)])
                });
                match write {
                    KeyWrite::Put(put)
                        if put.ignore_value
                            || self.state.space.form().value(kv.value).is(&put.value) =>
                    {
                        explained.insert(kv.key);
                    }
                    KeyWrite::Put(put) if put.lease != 0 => {}
                    _ if is_sure => return Ok(true),
                    _ => {}
                }
            }
        }
        Ok(false)
    }
}
