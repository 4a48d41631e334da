//! Follows the keys of an earlier db through the entries since, and compares the result with the state.
//!
//! This is no replay: it keeps only checksums of values, and takes every request as permitted. So agreement is always evidence, but a difference
//! only if no server can have refused a request.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    align::deletes,
    log_entries::request,
    records::each_live,
    stored::Stored,
    subjects::{self, Subject},
};
use crate::{
    base::collections::CollectTree,
    base::{crc32c::crc32c, progress::Progress},
    formats::pb::{
        kvpb::{
            Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest, TargetUnion,
        },
        requestpb::{AlarmAction, InternalRaftRequest, KeyWrite},
        txnpb::{Request, TxnRequest},
        wire::{EntryRef, KeyValueRef},
    },
    keyspace::mvcc::{Error, KeyIndex},
};

/// The longest time to live that a server grants, in seconds.
const MAX_TTL: i64 = 9_000_000_000;

/// How the state differs from what the entries give.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Followed {
    /// The revision that the entries give.
    pub revision: i64,
    /// The keys that the state lacks.
    pub missing: BTreeSet<Vec<u8>>,
    /// The keys that it has, and should not have, or has with another revision or value.
    pub differing: BTreeSet<Vec<u8>>,
    /// Whether every server gets this result.
    pub is_certain: bool,
}

impl Followed {
    /// Follows `old` from its revision `to` on. `start` is the same revision, or that after a bump.
    pub fn of<'a>(
        (old, to): (&Stored<'a>, i64),
        start: i64,
        entries: &[EntryRef<'_>],
        new: &Stored<'a>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut keys = Keys {
            old,
            index: KeyIndex::build(old.space.bucket(), to, progress)?,
            changed: BTreeMap::new(),
            ordered: None,
            attached: BTreeMap::new(),
            leases: BTreeMap::new(),
            revision: start,
            is_certain: !old.may_refuse && !new.may_refuse,
        };
        keys.index.for_each_leased(|it| {
            keys.attached.entry(it.kv.lease).or_default().push(it.kv.key.to_vec())
        })?;
        for request in entries.iter().filter_map(request) {
            progress.go_on()?;
            keys.apply(&request)?;
        }
        let mut found =
            Self { revision: keys.revision, is_certain: keys.is_certain, ..Self::default() };
        let now = KeyIndex::build(new.space.bucket(), i64::MAX, progress)?;
        let mut compare = |key: &[u8], expected: Option<Live>| {
            let is_same = |kv: &KeyValueRef<'_>, (numbers, sum): Live| {
                let has_sum =
                    |sum| new.space.form().value(kv.value).crc32c().is_none_or(|it| it == sum);
                Numbers::of(kv) == numbers && sum.is_none_or(has_sum)
            };
            match (now.get(key)?, expected) {
                (None, None) => false,
                (Some(stored), Some(expected)) if is_same(&stored.kv, expected) => false,
                (None, _) => found.missing.insert(key.to_vec()),
                (Some(_), _) => found.differing.insert(key.to_vec()),
            };
            Ok::<_, Error>(())
        };
        keys.changed.iter().try_for_each(|(key, it)| compare(key, *it))?;
        // Without a compaction between them, the comparison of their records covers the other keys.
        if new.compacted > to {
            each_live(&keys.index, |it| match keys.changed.contains_key(it.kv.key) {
                true => Ok(()),
                false => compare(it.kv.key, Some((Numbers::of(&it.kv), None))),
            })?;
            each_live(&now, |it| {
                match it.kv.create_revision > to && !keys.changed.contains_key(it.kv.key) {
                    true => compare(it.kv.key, None),
                    false => Ok(()),
                }
            })?;
        }
        Ok(found)
    }
}

/// A record without its key and its value.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Numbers {
    created: i64,
    modified: i64,
    version: i64,
    lease: i64,
}

impl Numbers {
    fn of(kv: &KeyValueRef<'_>) -> Self {
        Self {
            created: kv.create_revision,
            modified: kv.mod_revision,
            version: kv.version,
            lease: kv.lease,
        }
    }
}

/// The same with the checksum of its value, if an entry wrote that.
type Live = (Numbers, Option<u32>);

struct Keys<'k, 'a> {
    old: &'k Stored<'a>,
    index: KeyIndex<'a>,
    changed: BTreeMap<Vec<u8>, Option<Live>>,
    /// The live keys, from the first deletion of a range on.
    ordered: Option<BTreeSet<Vec<u8>>>,
    /// The keys that each lease ever had.
    attached: BTreeMap<i64, Vec<Vec<u8>>>,
    /// Whether each lease that an entry names exists.
    leases: BTreeMap<Subject, bool>,
    revision: i64,
    is_certain: bool,
}

impl Keys<'_, '_> {
    fn get(&self, key: &[u8]) -> Result<Option<Live>, Error> {
        if let Some(changed) = self.changed.get(key) {
            return Ok(*changed);
        }
        Ok(self.index.get(key)?.map(|it| (Numbers::of(&it.kv), None)))
    }

    /// Like `get`, but also reads a value of the earlier db. Few requests need that.
    fn with_value(&self, key: &[u8]) -> Result<Option<Live>, Error> {
        let Some((numbers, None)) = self.get(key)? else { return self.get(key) };
        let stored = self.index.get(key)?;
        Ok(Some((numbers, stored.and_then(|it| self.old.space.form().value(it.kv.value).crc32c()))))
    }

    fn set(&mut self, key: &[u8], live: Option<Live>, revision: i64) {
        if let Some(ordered) = &mut self.ordered {
            ordered.remove(key);
            ordered.extend(live.map(|_| key.to_vec()));
        }
        self.changed.insert(key.to_vec(), live);
        self.revision = revision;
    }

    fn has_lease(&self, id: i64) -> bool {
        let lease = subjects::lease(id);
        self.leases
            .get(&lease)
            .copied()
            .unwrap_or_else(|| self.old.subjects.records.contains_key(&lease))
    }

    fn apply(&mut self, request: &InternalRaftRequest) -> Result<(), Error> {
        let next = self.revision.saturating_add(1);
        self.is_certain &= request.auth_enable.is_none()
            && request.auth_disable.is_none()
            && request.alarm.as_ref().is_none_or(|it| it.action == AlarmAction::Get as i32);
        if let Some(grant) = request.lease_grant.as_ref().filter(|it| it.ttl <= MAX_TTL) {
            self.leases.insert(subjects::lease(grant.id), true);
        }
        if let Some(id) = request.lease_revoke.as_ref().map(|it| it.id) {
            for key in self.attached.remove(&id).unwrap_or_default() {
                if self.get(&key)?.is_some_and(|(it, _)| it.lease == id) {
                    self.is_certain &= self.has_lease(id);
                    self.set(&key, None, next);
                }
            }
            self.leases.insert(subjects::lease(id), false);
        }
        let writes = request
            .txn
            .as_ref()
            .map_or_else(|| Ok(request.writes().collect()), |txn| self.branch(txn))?;
        for write in &writes {
            let KeyWrite::Put(put) = write else { continue };
            let lacks_key = (put.ignore_value || put.ignore_lease) && self.get(&put.key)?.is_none();
            if lacks_key || (put.lease != 0 && !self.has_lease(put.lease)) {
                return Ok(());
            }
        }
        writes.into_iter().try_for_each(|write| match write {
            KeyWrite::Put(put) => self.put(put, next),
            KeyWrite::Delete(delete) => self.delete(delete, next),
        })
    }

    /// The writes in the branch that the compares choose.
    fn branch<'t>(&mut self, txn: &'t TxnRequest) -> Result<Vec<KeyWrite<'t>>, Error> {
        let mut succeeds = true;
        for compare in &txn.outermost().compare {
            let live = match compare.target == CompareTarget::Value as i32 {
                true => self.with_value(&compare.key)?,
                false => self.get(&compare.key)?,
            };
            let holds = holds(compare, live);
            self.is_certain &= holds.is_some();
            succeeds &= holds.unwrap_or(true);
        }
        let mut writes = Vec::new();
        for op in txn.outermost().branch(succeeds) {
            match &op.request {
                Some(Request::Put(put)) => writes.push(KeyWrite::Put(put)),
                Some(Request::DeleteRange(delete)) => writes.push(KeyWrite::Delete(delete)),
                Some(Request::Range(range)) if range.revision == 0 => {}
                _ => self.is_certain = false,
            }
        }
        Ok(writes)
    }

    fn put(&mut self, put: &PutRequest, revision: i64) -> Result<(), Error> {
        let (old, sum) = self
            .get(&put.key)?
            .unwrap_or((Numbers { created: revision, ..Numbers::default() }, None));
        let lease = if put.ignore_lease { old.lease } else { put.lease };
        if lease != 0 && lease != old.lease {
            self.attached.entry(lease).or_default().push(put.key.clone());
        }
        let numbers =
            Numbers { modified: revision, version: old.version.saturating_add(1), lease, ..old };
        self.set(
            &put.key,
            Some((numbers, if put.ignore_value { sum } else { Some(crc32c(&put.value)) })),
            revision,
        );
        Ok(())
    }

    fn delete(&mut self, delete: &DeleteRangeRequest, revision: i64) -> Result<(), Error> {
        if self.ordered.is_none() && !delete.range_end.is_empty() {
            let old = self
                .index
                .sorted_keys()?
                .into_iter()
                .filter(|key| !self.changed.contains_key(*key));
            let new =
                self.changed.iter().filter(|(_, live)| live.is_some()).map(|(key, _)| key.clone());
            self.ordered = Some(old.map(<[u8]>::to_vec).chain(new).collect_set());
        }
        let keys = match &self.ordered {
            Some(ordered) => ordered
                .range(delete.key.clone()..)
                .take_while(|key| deletes(delete, key))
                .cloned()
                .collect(),
            None => Vec::from_iter(self.get(&delete.key)?.map(|_| delete.key.clone())),
        };
        keys.iter().for_each(|key| self.set(key, None, revision));
        Ok(())
    }
}

/// Returns `None` for a compare of a range, or of the order of values.
fn holds(compare: &Compare, live: Option<Live>) -> Option<bool> {
    let result =
        CompareResult::try_from(compare.result).ok().filter(|_| compare.range_end.is_empty())?;
    let (own, sum) = live.unwrap_or_default();
    let order =
        match (CompareTarget::try_from(compare.target).ok()?, compare.target_union.as_ref()?) {
            (CompareTarget::Mod, TargetUnion::ModRevision(named)) => own.modified.cmp(named),
            (CompareTarget::Create, TargetUnion::CreateRevision(named)) => own.created.cmp(named),
            (CompareTarget::Version, TargetUnion::Version(named)) => own.version.cmp(named),
            (CompareTarget::Lease, TargetUnion::Lease(named)) => own.lease.cmp(named),
            (CompareTarget::Value, _) if live.is_none() => return Some(false),
            (CompareTarget::Value, TargetUnion::Value(named))
                if matches!(result, CompareResult::Equal | CompareResult::NotEqual) =>
            {
                sum?.cmp(&crc32c(named))
            }
            _ => return None,
        };
    Some(match result {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
    })
}
