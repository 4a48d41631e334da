//! Follows the keys of an earlier db through the entries since, and compares the result with the
//! recovered data.
//!
//! This is no replay: it keeps only checksums of values, and takes every request as permitted. So
//! agreement is always evidence, but a difference only if no server can have refused a request.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    intact_db::IntactDb,
    records::for_each_live_key,
    requests::{NO_LEASE, changes_alarm, deletes_key},
};
use crate::{
    base::{crc32c::crc32c, progress::Progress},
    formats::pb::{
        kvpb::{
            Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest, TargetUnion,
        },
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::{Request, TxnRequest},
        wire::{EntryRef, KeyValueRef},
    },
    keyspace::mvcc::{Error, KeyIndex, Record},
    keyspace::schema::record_id::RecordId,
};

/// The longest time to live that a server grants, in seconds.
const MAX_LEASE_TTL: i64 = 9_000_000_000;

/// In a range request, this revision means the latest one.
const READ_LATEST_REVISION: i64 = 0;

/// How the recovered data differs from what the entries give.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SimulationResult {
    /// The revision that the entries give.
    pub final_revision: i64,
    /// The keys that the recovered data lacks.
    pub missing_keys: BTreeSet<Vec<u8>>,
    /// The keys that it has, and should not have, or has with another revision or value.
    pub differing_keys: BTreeSet<Vec<u8>>,
    /// Whether etcd is sure to get the same result. It may not if it can have refused a request, or
    /// if a request could not be simulated.
    pub is_certain: bool,
}

impl SimulationResult {
    /// Records `key` as missing or differing, unless its state in `db` is as `expected`, where
    /// `None` means that it should not exist. `live_keys` is the index of `db`.
    fn compare_key(
        &mut self,
        db: &IntactDb<'_>,
        live_keys: &KeyIndex<'_>,
        key: &[u8],
        expected: Option<LiveKey>,
    ) -> Result<(), Error> {
        let Some(actual) = live_keys.get(key)? else {
            if expected.is_some() {
                self.missing_keys.insert(key.to_vec());
            }
            return Ok(());
        };

        let is_as_expected = expected.is_some_and(|expected| expected.matches(db, &actual.kv));
        if !is_as_expected {
            self.differing_keys.insert(key.to_vec());
        }
        Ok(())
    }
}

/// Simulates the WAL `entries` on the keys that `old_db` had at `old_revision`, and returns how
/// `new_db` differs from the result. The new revisions count up from `old_revision_after_bump`,
/// which is `old_revision` plus the bump of a restore, if there was one.
pub fn simulate_and_compare<'a>(
    old_db: &IntactDb<'a>,
    old_revision: i64,
    old_revision_after_bump: i64,
    entries: &[EntryRef<'_>],
    new_db: &IntactDb<'a>,
    progress: &dyn Progress,
) -> Result<SimulationResult, Error> {
    let may_refuse_writes = old_db.has_auth_or_alarm || new_db.has_auth_or_alarm;
    let mut simulation = SimulatedKeys {
        old_db,
        old_keys: old_db.key_index_at(old_revision, progress)?,
        changed_keys: BTreeMap::new(),
        sorted_live_keys: None,
        keys_by_lease: BTreeMap::new(),
        lease_exists: BTreeMap::new(),
        revision: old_revision_after_bump,
        is_certain: !may_refuse_writes,
    };
    simulation.old_keys.for_each_leased(|record| {
        simulation.keys_by_lease.entry(record.kv.lease).or_default().push(record.kv.key.to_vec());
    })?;

    for request in entries.iter().filter_map(EntryRef::request) {
        progress.go_on()?;
        simulation.apply(&request)?;
    }

    simulation.compare_with(new_db, old_revision, progress)
}

/// A record without its key and its value.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct KeyMetadata {
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    lease: i64,
}

impl KeyMetadata {
    fn from_kv(kv: &KeyValueRef<'_>) -> Self {
        Self {
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            lease: kv.lease,
        }
    }
}

/// The state of a key that exists at some point of the simulation.
#[derive(Clone, Copy, Default)]
struct LiveKey {
    metadata: KeyMetadata,
    /// The CRC-32C of the value. It is normally only known if a simulated entry wrote the value.
    value_checksum: Option<u32>,
}

impl LiveKey {
    fn without_checksum(kv: &KeyValueRef<'_>) -> Self {
        Self { metadata: KeyMetadata::from_kv(kv), value_checksum: None }
    }

    /// Whether `kv`, a record of `db`, has this state. The values are only compared if both
    /// checksums are known.
    fn matches(self, db: &IntactDb<'_>, kv: &KeyValueRef<'_>) -> bool {
        if KeyMetadata::from_kv(kv) != self.metadata {
            return false;
        }

        let Some(expected_checksum) = self.value_checksum else { return true };
        db.value_checksum(kv).is_none_or(|checksum| checksum == expected_checksum)
    }
}

/// The keys and leases of `old_db`, with the changes of the WAL entries that were simulated so far.
struct SimulatedKeys<'k, 'a> {
    old_db: &'k IntactDb<'a>,
    old_keys: KeyIndex<'a>,
    /// The keys that the entries have written. A deleted key has `None`.
    changed_keys: BTreeMap<Vec<u8>, Option<LiveKey>>,
    /// All live keys. The set is only built when the first range is deleted.
    sorted_live_keys: Option<BTreeSet<Vec<u8>>>,
    /// The keys that each lease ever had.
    keys_by_lease: BTreeMap<i64, Vec<Vec<u8>>>,
    /// Whether each lease that an entry names exists.
    lease_exists: BTreeMap<RecordId, bool>,
    revision: i64,
    is_certain: bool,
}

impl SimulatedKeys<'_, '_> {
    /// Compares the keys that the simulation has changed with those of `new_db`. If `new_db` was
    /// compacted after `old_revision`, all other keys are compared too.
    fn compare_with(
        &self,
        new_db: &IntactDb<'_>,
        old_revision: i64,
        progress: &dyn Progress,
    ) -> Result<SimulationResult, Error> {
        let mut result = SimulationResult {
            final_revision: self.revision,
            is_certain: self.is_certain,
            ..SimulationResult::default()
        };
        let new_keys = new_db.latest_key_index(progress)?;
        for (key, expected) in &self.changed_keys {
            result.compare_key(new_db, &new_keys, key, *expected)?;
        }

        // Without a compaction between the dbs, the comparison of their records covers the other
        // keys.
        let is_compacted_since = new_db.compact_revision > old_revision;
        if !is_compacted_since {
            return Ok(result);
        }

        for_each_live_key(&self.old_keys, |Record { kv, .. }| {
            let must_be_unchanged = !self.changed_keys.contains_key(kv.key);
            if must_be_unchanged {
                result.compare_key(
                    new_db,
                    &new_keys,
                    kv.key,
                    Some(LiveKey::without_checksum(kv)),
                )?;
            }
            Ok(())
        })?;

        for_each_live_key(&new_keys, |Record { kv, .. }| {
            let must_not_exist =
                kv.create_revision > old_revision && !self.changed_keys.contains_key(kv.key);
            if must_not_exist {
                result.compare_key(new_db, &new_keys, kv.key, None)?;
            }
            Ok(())
        })?;
        Ok(result)
    }

    fn get(&self, key: &[u8]) -> Result<Option<LiveKey>, Error> {
        if let Some(live_key) = self.changed_keys.get(key) {
            return Ok(*live_key);
        }
        Ok(self.old_keys.get(key)?.map(|record| LiveKey::without_checksum(&record.kv)))
    }

    /// The metadata of `key` at this point of the simulation, with the checksum of its value, or
    /// `None` if it does not exist. If no simulated entry wrote the value, it is read from the old
    /// db. Only a transaction that compares values needs that.
    fn get_with_checksum(&self, key: &[u8]) -> Result<Option<LiveKey>, Error> {
        let Some(mut live_key) = self.get(key)? else { return Ok(None) };
        if live_key.value_checksum.is_none()
            && let Some(old_record) = self.old_keys.get(key)?
        {
            live_key.value_checksum = self.old_db.value_checksum(&old_record.kv);
        }
        Ok(Some(live_key))
    }

    /// Records that `key` was put, or deleted if `new_version` is `None`, and advances the
    /// simulation to `revision`. It also updates the sorted set of keys, if a range deletion has
    /// built one.
    fn set_or_delete(&mut self, key: &[u8], new_version: Option<LiveKey>, revision: i64) {
        if let Some(sorted_live_keys) = &mut self.sorted_live_keys {
            sorted_live_keys.remove(key);
            if new_version.is_some() {
                sorted_live_keys.insert(key.to_vec());
            }
        }
        self.changed_keys.insert(key.to_vec(), new_version);
        self.revision = revision;
    }

    fn has_lease(&self, lease_id: i64) -> bool {
        let record_id = RecordId::for_lease(lease_id);
        match self.lease_exists.get(&record_id) {
            Some(exists) => *exists,
            None => self.old_db.leases_and_auth.contains(&record_id),
        }
    }

    /// Simulates one raft `request` as etcd applies it: it grants a lease, revokes one and deletes
    /// its keys, or writes keys at the next revision. A change of authentication or of an alarm
    /// makes the result uncertain, because a server may then have refused requests.
    fn apply(&mut self, request: &InternalRaftRequest) -> Result<(), Error> {
        let next_revision = self.revision.saturating_add(1);
        let toggles_auth = request.auth_enable.is_some() || request.auth_disable.is_some();
        if toggles_auth || changes_alarm(request) {
            self.is_certain = false;
        }

        if let Some(grant) = &request.lease_grant
            && grant.ttl <= MAX_LEASE_TTL
        {
            self.lease_exists.insert(RecordId::for_lease(grant.id), true);
        }
        if let Some(revoke) = &request.lease_revoke {
            self.revoke_lease(revoke.id, next_revision)?;
        }

        let writes = match &request.txn {
            Some(txn) => self.writes_of_chosen_branch(txn)?,
            None => request.writes().collect(),
        };
        if self.would_etcd_refuse(&writes)? {
            return Ok(());
        }

        for write in writes {
            match write {
                KeyWrite::Put(put) => self.put(put, next_revision)?,
                KeyWrite::Delete(delete) => self.delete(delete, next_revision)?,
            }
        }
        Ok(())
    }

    /// Removes a lease, and deletes the keys that are still attached to it. If the lease itself
    /// does not exist, etcd may have kept these keys, so the simulation becomes uncertain.
    fn revoke_lease(&mut self, lease_id: i64, revision: i64) -> Result<(), Error> {
        for key in self.keys_by_lease.remove(&lease_id).unwrap_or_default() {
            let is_still_attached =
                self.get(&key)?.is_some_and(|live_key| live_key.metadata.lease == lease_id);
            if is_still_attached {
                let is_key_orphaned = !self.has_lease(lease_id);
                self.is_certain &= !is_key_orphaned;
                self.set_or_delete(&key, None, revision);
            }
        }

        self.lease_exists.insert(RecordId::for_lease(lease_id), false);
        Ok(())
    }

    /// Whether one of the puts needs a key or a lease that does not exist. etcd then refuses the
    /// whole request.
    fn would_etcd_refuse(&self, writes: &[KeyWrite<'_>]) -> Result<bool, Error> {
        for write in writes {
            let KeyWrite::Put(put) = write else { continue };
            let needs_existing_key = put.ignore_value || put.ignore_lease;
            if needs_existing_key && self.get(&put.key)?.is_none() {
                return Ok(true);
            }
            if put.lease != NO_LEASE && !self.has_lease(put.lease) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Evaluates the compares of `txn` on the simulated keys, and returns the writes of the branch
    /// that they choose. The simulation becomes uncertain if a compare cannot be evaluated, or if
    /// the branch has a nested transaction or a read at a fixed revision, which can fail.
    fn writes_of_chosen_branch<'t>(
        &mut self,
        txn: &'t TxnRequest,
    ) -> Result<Vec<KeyWrite<'t>>, Error> {
        let mut do_all_compares_hold = true;
        for compare in &txn.outermost().compare {
            let live_key = if compare.target == CompareTarget::Value as i32 {
                self.get_with_checksum(&compare.key)?
            } else {
                self.get(&compare.key)?
            };
            let compare_outcome = evaluate_compare(compare, live_key);
            self.is_certain &= compare_outcome.is_some();
            let may_hold = compare_outcome.unwrap_or(true);
            do_all_compares_hold &= may_hold;
        }

        let mut writes = Vec::new();
        for operation in txn.outermost().branch(do_all_compares_hold) {
            match &operation.request {
                Some(Request::Put(put)) => writes.push(KeyWrite::Put(put)),
                Some(Request::DeleteRange(delete)) => writes.push(KeyWrite::Delete(delete)),
                Some(Request::Range(range)) if range.revision == READ_LATEST_REVISION => {}
                _unsimulated_operation => self.is_certain = false,
            }
        }
        Ok(writes)
    }

    /// Simulates `put` at `revision`: creates the key or raises its version, and attaches its
    /// lease.
    fn put(&mut self, put: &PutRequest, revision: i64) -> Result<(), Error> {
        let previous = self.get(&put.key)?.unwrap_or(LiveKey {
            metadata: KeyMetadata { create_revision: revision, ..KeyMetadata::default() },
            value_checksum: None,
        });

        let lease = if put.ignore_lease { previous.metadata.lease } else { put.lease };
        if lease != NO_LEASE && lease != previous.metadata.lease {
            self.keys_by_lease.entry(lease).or_default().push(put.key.clone());
        }

        let metadata = KeyMetadata {
            mod_revision: revision,
            version: previous.metadata.version.saturating_add(1),
            lease,
            ..previous.metadata
        };
        let value_checksum =
            if put.ignore_value { previous.value_checksum } else { Some(crc32c(&put.value)) };
        self.set_or_delete(&put.key, Some(LiveKey { metadata, value_checksum }), revision);
        Ok(())
    }

    /// Simulates `delete` at `revision`: removes each existing key in its range. Sorting all keys
    /// is expensive, so that is only done when the first deletion of a range needs it.
    fn delete(&mut self, delete: &DeleteRangeRequest, revision: i64) -> Result<(), Error> {
        let is_range = !delete.range_end.is_empty();
        if is_range && self.sorted_live_keys.is_none() {
            self.sorted_live_keys = Some(self.collect_live_keys()?);
        }

        let mut deleted_keys = Vec::new();
        if let Some(sorted_live_keys) = &self.sorted_live_keys {
            let keys_from_start = sorted_live_keys.range(delete.key.clone()..);
            deleted_keys
                .extend(keys_from_start.take_while(|key| deletes_key(delete, key)).cloned());
        } else if self.get(&delete.key)?.is_some() {
            deleted_keys.push(delete.key.clone());
        }

        for key in &deleted_keys {
            self.set_or_delete(key, None, revision);
        }
        Ok(())
    }

    /// Collects the keys that exist at this point of the simulation.
    fn collect_live_keys(&self) -> Result<BTreeSet<Vec<u8>>, Error> {
        let old_keys = self.old_keys.sorted_keys()?.into_iter();
        let unchanged_keys = old_keys.filter(|key| !self.changed_keys.contains_key(*key));
        let put_keys = self
            .changed_keys
            .iter()
            .filter(|(_, live_key)| live_key.is_some())
            .map(|(key, _)| key.clone());
        Ok(unchanged_keys.map(<[u8]>::to_vec).chain(put_keys).collect::<BTreeSet<_>>())
    }
}

/// Whether a transaction's `compare` is true of a key with the metadata and the value checksum in
/// `live_key`. As in etcd, a missing key has 0 in all numbers, and fails every compare of its
/// value.
///
/// Returns `None` if that cannot be decided: for a range of keys, or for the order of two values,
/// which checksums do not show.
fn evaluate_compare(compare: &Compare, live_key: Option<LiveKey>) -> Option<bool> {
    if !compare.range_end.is_empty() {
        return None;
    }
    let operator = CompareResult::try_from(compare.result).ok()?;
    let target = CompareTarget::try_from(compare.target).ok()?;
    let LiveKey { metadata, value_checksum } = live_key.unwrap_or_default();

    let order = match (target, compare.target_union.as_ref()?) {
        (CompareTarget::Mod, TargetUnion::ModRevision(operand)) => {
            metadata.mod_revision.cmp(operand)
        }
        (CompareTarget::Create, TargetUnion::CreateRevision(operand)) => {
            metadata.create_revision.cmp(operand)
        }
        (CompareTarget::Version, TargetUnion::Version(operand)) => metadata.version.cmp(operand),
        (CompareTarget::Lease, TargetUnion::Lease(operand)) => metadata.lease.cmp(operand),
        (CompareTarget::Value, _) if live_key.is_none() => return Some(false),
        (CompareTarget::Value, TargetUnion::Value(operand))
            if matches!(operator, CompareResult::Equal | CompareResult::NotEqual) =>
        {
            value_checksum?.cmp(&crc32c(operand))
        }
        _ => return None,
    };

    Some(match operator {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
    })
}
