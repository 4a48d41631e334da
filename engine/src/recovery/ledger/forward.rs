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
    /// Simulates the WAL `entries` on the keys that the db `old` had at `old_revision`, and returns how the db `new` differs from the
    /// result. The new revisions count up from `start_revision`, which is `old_revision` plus the bump of a restore, if there was one.
    pub fn of<'a>(
        old: &Stored<'a>,
        old_revision: i64,
        start_revision: i64,
        entries: &[EntryRef<'_>],
        new: &Stored<'a>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut keys = SimulatedKeys {
            old,
            old_keys: KeyIndex::build(old.space.bucket(), old_revision, progress)?,
            changed: BTreeMap::new(),
            ordered: None,
            attached: BTreeMap::new(),
            leases: BTreeMap::new(),
            revision: start_revision,
            is_certain: !old.may_refuse && !new.may_refuse,
        };
        keys.old_keys.for_each_leased(|record| {
            keys.attached.entry(record.kv.lease).or_default().push(record.kv.key.to_vec())
        })?;
        for request in entries.iter().filter_map(request) {
            progress.go_on()?;
            keys.apply(&request)?;
        }
        let mut result =
            Self { revision: keys.revision, is_certain: keys.is_certain, ..Self::default() };
        let new_keys = KeyIndex::build(new.space.bucket(), i64::MAX, progress)?;
        let mut compare = |key: &[u8], expected: Option<LiveKey>| {
            let is_same = |kv: &KeyValueRef<'_>, (numbers, checksum): LiveKey| {
                let has_sum = |checksum| {
                    new.space
                        .form()
                        .value(kv.value)
                        .crc32c()
                        .is_none_or(|actual| actual == checksum)
                };
                KeyMetadata::of(kv) == numbers && checksum.is_none_or(has_sum)
            };
            match (new_keys.get(key)?, expected) {
                (None, None) => false,
                (Some(stored), Some(expected)) if is_same(&stored.kv, expected) => false,
                (None, _) => result.missing.insert(key.to_vec()),
                (Some(_), _) => result.differing.insert(key.to_vec()),
            };
            Ok::<_, Error>(())
        };
        keys.changed.iter().try_for_each(|(key, expected)| compare(key, *expected))?;
        // Without a compaction between them, the comparison of their records covers the other keys.
        if new.compacted > old_revision {
            // A key that no entry has touched must be unchanged.
            each_live(&keys.old_keys, |record| {
                if !keys.changed.contains_key(record.kv.key) {
                    compare(record.kv.key, Some((KeyMetadata::of(&record.kv), None)))?;
                }
                Ok(())
            })?;
            // A later key that no entry has created must not exist.
            each_live(&new_keys, |record| {
                if record.kv.create_revision > old_revision
                    && !keys.changed.contains_key(record.kv.key)
                {
                    compare(record.kv.key, None)?;
                }
                Ok(())
            })?;
        }
        Ok(result)
    }
}

/// A record without its key and its value.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct KeyMetadata {
    created: i64,
    modified: i64,
    version: i64,
    lease: i64,
}

impl KeyMetadata {
    /// The revisions, the version and the lease of `kv`, without its key and value.
    fn of(kv: &KeyValueRef<'_>) -> Self {
        Self {
            created: kv.create_revision,
            modified: kv.mod_revision,
            version: kv.version,
            lease: kv.lease,
        }
    }
}

/// The metadata of an existing key, with the checksum of its value if a simulated entry wrote that.
type LiveKey = (KeyMetadata, Option<u32>);

/// The keys and leases of the db `old`, with the changes of the WAL entries that were simulated so far.
struct SimulatedKeys<'k, 'a> {
    old: &'k Stored<'a>,
    old_keys: KeyIndex<'a>,
    changed: BTreeMap<Vec<u8>, Option<LiveKey>>,
    /// The live keys, from the first deletion of a range on.
    ordered: Option<BTreeSet<Vec<u8>>>,
    /// The keys that each lease ever had.
    attached: BTreeMap<i64, Vec<Vec<u8>>>,
    /// Whether each lease that an entry names exists.
    leases: BTreeMap<Subject, bool>,
    revision: i64,
    is_certain: bool,
}

impl SimulatedKeys<'_, '_> {
    /// The revisions, version and lease of `key` at this point of the simulation, or `None` if it does not exist. The checksum of its value
    /// is only included if a simulated entry wrote it.
    fn get(&self, key: &[u8]) -> Result<Option<LiveKey>, Error> {
        if let Some(changed) = self.changed.get(key) {
            return Ok(*changed);
        }
        Ok(self.old_keys.get(key)?.map(|it| (KeyMetadata::of(&it.kv), None)))
    }

    /// The metadata of `key` at this point of the simulation, with the checksum of its value, or `None` if it does not exist. If no
    /// simulated entry wrote the value, it is read from the old db. Only a transaction that compares values needs that.
    fn get_with_checksum(&self, key: &[u8]) -> Result<Option<LiveKey>, Error> {
        let Some((numbers, None)) = self.get(key)? else { return self.get(key) };
        let stored = self.old_keys.get(key)?;
        Ok(Some((numbers, stored.and_then(|it| self.old.space.form().value(it.kv.value).crc32c()))))
    }

    /// Records that `key` was put, or deleted if `live` is `None`, and advances the simulation to `revision`. It also updates the sorted
    /// set of keys, if a range deletion has built one.
    fn set(&mut self, key: &[u8], live: Option<LiveKey>, revision: i64) {
        if let Some(ordered) = &mut self.ordered {
            ordered.remove(key);
            if live.is_some() {
                ordered.insert(key.to_vec());
            }
        }
        self.changed.insert(key.to_vec(), live);
        self.revision = revision;
    }

    /// Whether the lease `id` exists at this point of the simulation. Its last grant or revocation decides, or else the old db.
    fn has_lease(&self, id: i64) -> bool {
        let lease = subjects::lease(id);
        self.leases
            .get(&lease)
            .copied()
            .unwrap_or_else(|| self.old.subjects.records.contains_key(&lease))
    }

    /// Simulates one raft `request` as etcd applies it: it grants a lease, revokes one and deletes its keys, or writes keys at the next
    /// revision. A change of authentication or of an alarm makes the result uncertain, because a server may then have refused requests.
    fn apply(&mut self, request: &InternalRaftRequest) -> Result<(), Error> {
        let next_revision = self.revision.saturating_add(1);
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
                    self.set(&key, None, next_revision);
                }
            }
            self.leases.insert(subjects::lease(id), false);
        }
        let writes = request
            .txn
            .as_ref()
            .map_or_else(|| Ok(request.writes().collect()), |txn| self.writes_of_txn(txn))?;
        // etcd refuses the whole request if one of its puts needs a key or a lease that does not exist.
        for write in &writes {
            let KeyWrite::Put(put) = write else { continue };
            let lacks_key = (put.ignore_value || put.ignore_lease) && self.get(&put.key)?.is_none();
            if lacks_key || (put.lease != 0 && !self.has_lease(put.lease)) {
                return Ok(());
            }
        }
        writes.into_iter().try_for_each(|write| match write {
            KeyWrite::Put(put) => self.put(put, next_revision),
            KeyWrite::Delete(delete) => self.delete(delete, next_revision),
        })
    }

    /// Evaluates the compares of `txn` on the simulated keys, and returns the writes of the branch that they choose. The simulation becomes
    /// uncertain if a compare cannot be evaluated, or if the branch has a nested transaction or a read at a fixed revision, which can fail.
    fn writes_of_txn<'t>(&mut self, txn: &'t TxnRequest) -> Result<Vec<KeyWrite<'t>>, Error> {
        let mut succeeds = true;
        for compare in &txn.outermost().compare {
            let live = if compare.target == CompareTarget::Value as i32 {
                self.get_with_checksum(&compare.key)?
            } else {
                self.get(&compare.key)?
            };
            let holds = evaluate_compare(compare, live);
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

    /// Simulates `put` at `revision`: creates the key or raises its version, attaches it to its lease, and keeps the checksum of its value.
    fn put(&mut self, put: &PutRequest, revision: i64) -> Result<(), Error> {
        let (old, old_checksum) = self
            .get(&put.key)?
            .unwrap_or((KeyMetadata { created: revision, ..KeyMetadata::default() }, None));
        let lease = if put.ignore_lease { old.lease } else { put.lease };
        if lease != 0 && lease != old.lease {
            self.attached.entry(lease).or_default().push(put.key.clone());
        }
        let metadata = KeyMetadata {
            modified: revision,
            version: old.version.saturating_add(1),
            lease,
            ..old
        };
        self.set(
            &put.key,
            Some((
                metadata,
                if put.ignore_value { old_checksum } else { Some(crc32c(&put.value)) },
            )),
            revision,
        );
        Ok(())
    }

    /// Simulates `delete` at `revision`: removes each existing key in its range. Sorting all keys is expensive, so that is only done when
    /// the first deletion of a range needs it.
    fn delete(&mut self, delete: &DeleteRangeRequest, revision: i64) -> Result<(), Error> {
        if self.ordered.is_none() && !delete.range_end.is_empty() {
            let unchanged_keys = self
                .old_keys
                .sorted_keys()?
                .into_iter()
                .filter(|key| !self.changed.contains_key(*key));
            let written_keys =
                self.changed.iter().filter(|(_, live)| live.is_some()).map(|(key, _)| key.clone());
            self.ordered =
                Some(unchanged_keys.map(<[u8]>::to_vec).chain(written_keys).collect_set());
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

/// Whether a transaction's `compare` is true of a key with the metadata and the value checksum in `live`. As in etcd, a missing key has 0
/// in all numbers, and fails every compare of its value.
///
/// Returns `None` if that cannot be decided: for a range of keys, or for the order of two values, which checksums do not show.
fn evaluate_compare(compare: &Compare, live: Option<LiveKey>) -> Option<bool> {
    if !compare.range_end.is_empty() {
        return None;
    }
    let result = CompareResult::try_from(compare.result).ok()?;
    let (metadata, checksum) = live.unwrap_or_default();
    let order =
        match (CompareTarget::try_from(compare.target).ok()?, compare.target_union.as_ref()?) {
            (CompareTarget::Mod, TargetUnion::ModRevision(operand)) => {
                metadata.modified.cmp(operand)
            }
            (CompareTarget::Create, TargetUnion::CreateRevision(operand)) => {
                metadata.created.cmp(operand)
            }
            (CompareTarget::Version, TargetUnion::Version(operand)) => {
                metadata.version.cmp(operand)
            }
            (CompareTarget::Lease, TargetUnion::Lease(operand)) => metadata.lease.cmp(operand),
            (CompareTarget::Value, _) if live.is_none() => return Some(false),
            (CompareTarget::Value, TargetUnion::Value(operand))
                if matches!(result, CompareResult::Equal | CompareResult::NotEqual) =>
            {
                checksum?.cmp(&crc32c(operand))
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
