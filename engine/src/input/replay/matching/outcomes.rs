//! Finds requests that must have changed a db, but whose change the db lacks.
//!
//! The log is read backwards. Until an entry can have given a key its last record, the key already
//! had that record. So the db's own records decide the compares of all later transactions, and none
//! of these may write the key.

use std::{
    collections::BTreeSet,
    ops::Bound::{Included, Unbounded},
};

use hashbrown::{HashMap, HashSet};

use super::{
    admission::Admission,
    contents::ContentId,
    ranges::Ranges,
    writes::{keeps_old_value_or_lease, key_digest, prefix_digest},
};
use crate::{
    base::finding::{Code, Finding, Place, comma_list_up_to, counted},
    base::progress::Silent,
    formats::pb::{
        entry::Decoded,
        kvpb::PutRequest,
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::Request,
        wire::{EntryRef, KeyValueRef},
    },
    input::replay::kv::{Condition, Interval},
    input::replay::lease::Leases,
    keyspace::mvcc::{Error, KeyIndex, KeySpace, ValueEncoding, is_readable_by_clients},
    keyspace::schema::{Store, bucket},
};

/// Maximum number of writes to name.
const MAX_NAMED: usize = 20;
/// A creation fails if the key still has a lease from before the log. That does not happen to this
/// many keys that are otherwise written without one.
const ENOUGH_LOST_KEYS: usize = 3;
/// bcrypt refuses longer passwords.
const MAX_PASSWORD_BYTES: usize = 72;

/// Walks backwards through a log, from the last entry that the db contains, and collects the writes
/// that the db lacks.
pub struct LostWriteFinder<'s, 'a> {
    store: &'s Store<'a>,
    space: KeySpace<'a>,
    /// This and the next two fields are built on demand, because a log of plain puts needs none of
    /// them.
    index: Option<KeyIndex<'a>>,
    sorted_keys: Option<BTreeSet<&'a [u8]>>,
    keys_by_lease: Option<HashMap<i64, Vec<&'a [u8]>>>,
    admission: Admission,
    /// Whether permissions or an alarm may have refused the visited entry.
    may_refuse: bool,
    /// Whether the db has the leases of exactly these entries. etcd 3.4 stores a lease without the
    /// index of its entry.
    knows_leases: bool,
    /// Digests of the keys that a visited entry can have given their last record.
    written: HashSet<u64>,
    /// The ranges that visited entries can have deleted.
    deleted: Ranges,
    /// The leases, users and roles that visited entries create or remove.
    changed_objects: HashSet<(&'static str, Vec<u8>)>,
    /// The index of the last entry that revokes each lease.
    revoked: HashMap<i64, u64>,
    /// The revoked leases that no visited entry has granted before their revocation.
    old_leases: HashSet<i64>,
    /// Digests of the keys that are put with a lease.
    leased: HashSet<u64>,
    /// Digests of the prefixes, up to the last slash, that have puts with a lease, and of those
    /// that have puts without one.
    prefixes: (HashSet<u64>, HashSet<u64>),
    lost: Vec<LostWrite>,
    /// The entries that put a key which the db lacks although nothing deletes it later, starting
    /// with the newest. A sound db has made no revision for them.
    pub refused: Vec<RefusedPut>,
}

/// A put that has left no trace in the db, so etcd should have refused it.
pub struct RefusedPut {
    pub index: u64,
    pub key: Vec<u8>,
    /// The revision of the key that its client had read.
    pub read: Option<i64>,
}

/// A write that the db lacks.
struct LostWrite {
    index: u64,
    /// The key, lease, user or role, as it is named in the finding.
    name: String,
    /// Digests of the absent keys that its compares read. They may have existed then, until their
    /// lease ended.
    absent: Vec<u64>,
}

/// The digests of a put that depends neither on the old record nor on a lease.
pub(super) struct PlainPut {
    pub key: u64,
    pub prefix: u64,
    pub content: ContentId,
}

impl<'s, 'a> LostWriteFinder<'s, 'a> {
    pub fn new(store: &'s Store<'a>, knows_leases: bool) -> Result<Self, Error> {
        Ok(Self {
            store,
            space: KeySpace::open(store)?,
            index: None,
            sorted_keys: None,
            keys_by_lease: None,
            admission: Admission::new(store)?,
            may_refuse: true,
            knows_leases,
            written: HashSet::new(),
            deleted: Ranges::default(),
            changed_objects: HashSet::new(),
            revoked: HashMap::new(),
            old_leases: HashSet::new(),
            leased: HashSet::new(),
            prefixes: Default::default(),
            lost: Vec::new(),
            refused: Vec::new(),
        })
    }

    /// Visits an entry with a single plain put without decoding it, and returns false if that is
    /// not enough. `is_stored` is whether the db has its record.
    pub(super) fn skip_put(&mut self, key: u64, is_stored: bool) -> bool {
        if self.admission.is_undecided() {
            return false;
        }
        self.written.extend(is_stored.then_some(key));
        self.written.contains(&key)
    }

    /// Visits a transaction of plain `puts` without decoding it. That is enough if each put has
    /// written the current record of its key, or a later entry has.
    pub(super) fn skip_transaction(
        &mut self,
        puts: &[PlainPut],
        is_current: impl Fn(ContentId) -> bool,
    ) -> bool {
        let is_explained =
            |put: &PlainPut| is_current(put.content) || self.written.contains(&put.key);
        if self.admission.is_undecided() || !puts.iter().all(is_explained) {
            return false;
        }

        self.written.extend(puts.iter().map(|put| put.key));
        self.prefixes.1.extend(puts.iter().map(|put| put.prefix));
        true
    }

    /// Visits the entry before the one that was visited last. The entry cannot have created a
    /// revision below `min_revision`.
    pub fn visit(&mut self, entry: &EntryRef<'_>, min_revision: i64) -> Result<(), Error> {
        let Decoded::Request(request) = Decoded::from_entry(entry) else {
            return self.admission.visit(entry.index, None).map(drop);
        };
        self.may_refuse = !self.admission.visit(entry.index, Some(&request))?;
        self.check_existence(entry.index, &request)?;
        request.writes().try_for_each(|write| self.note_write(write, min_revision))?;

        let mut writes = request.writes();
        if let (Some(KeyWrite::Put(put)), None) = (writes.next(), writes.next())
            && self.record_before(&put.key)? == Some(None)
        {
            let read = request.operations().find_map(|it| it.required_mod_revision());
            self.refused.push(RefusedPut { index: entry.index, key: put.key.clone(), read });
        }

        let mut absent = Vec::new();
        for write in self.executed_writes(&request, &mut absent)? {
            let key = match write {
                KeyWrite::Put(put) => self.record_before(&put.key)?.map(|_| put.key.as_slice()),
                KeyWrite::Delete(delete) => {
                    self.surviving_key(Interval::new(&delete.key, &delete.range_end))?
                }
            };
            if let Some(key) = key {
                self.lost.push(LostWrite {
                    index: entry.index,
                    name: key.escape_ascii().to_string(),
                    absent,
                });
                break;
            }
        }
        Ok(())
    }

    /// Returns a finding that names the lost writes, unless the end of a lease may explain all of
    /// them. Call this after all entries have been visited.
    pub fn finding(&self) -> Option<Finding> {
        let last_revoke = self.revoked.values().max();
        let last_old_revoke = self.old_leases.iter().filter_map(|id| self.revoked.get(id)).max();
        let may_have_expired = |write: &&LostWrite| {
            last_revoke > Some(&write.index)
                && write.absent.iter().any(|key| self.leased.contains(key))
        };
        let is_admitted = self.admission.still_admitted();
        let lost = Vec::from_iter(
            self.lost.iter().filter(|it| is_admitted(it.index) && !may_have_expired(it)),
        );

        // Kubernetes gives a lease to all keys of a kind or to none, so these keys had no old one
        // either.
        let (leased, plain) = &self.prefixes;
        let are_prefixes_apart = !leased.is_empty() && leased.is_disjoint(plain);
        let is_certain = lost.iter().any(|it| {
            are_prefixes_apart || it.absent.is_empty() || last_old_revoke < Some(&it.index)
        }) || BTreeSet::from_iter(lost.iter().map(|it| &it.name)).len()
            >= ENOUGH_LOST_KEYS;

        let sorted = BTreeSet::from_iter(lost.iter().map(|it| (it.index, &it.name)));
        let message = format!(
            "according to the WAL, the db is missing at least {} that etcd must have accepted: {}",
            counted(sorted.len() as u64, "write", "writes"),
            comma_list_up_to(
                sorted.iter().map(|(index, name)| format!("{name} (entry {index})")),
                MAX_NAMED
            )
        );
        is_certain.then(|| Finding::damage(Code::WriteNotInDb, Place::File, message))
    }

    /// Returns the index of the db's live keys, and builds it on the first call.
    fn key_index(&mut self) -> Result<&KeyIndex<'a>, Error> {
        let built = self.index.take().map_or_else(|| KeyIndex::latest(&self.space, &Silent), Ok)?;
        Ok(self.index.insert(built))
    }

    /// Returns the record that `key` had before the visited entries, `Some(None)` if it did not
    /// exist, or `None` if that is unknown.
    fn record_before(&mut self, key: &[u8]) -> Result<Option<Option<KeyValueRef<'a>>>, Error> {
        if self.written.contains(&key_digest(key)) || !is_readable_by_clients(key) {
            return Ok(None);
        }
        let live = self.key_index()?.get(key)?.map(|record| record.kv);
        Ok((live.is_some() || !self.deleted.contains(key)).then_some(live))
    }

    /// Finds a live key in `keys` that is older than the visited entries, and so should not have
    /// survived their deletion. Each key of a range is returned at most once.
    fn surviving_key(&mut self, keys: Interval<'_>) -> Result<Option<&'a [u8]>, Error> {
        if let Some(key) = keys.single() {
            return Ok(self.record_before(key)?.flatten().map(|kv| kv.key));
        }

        let sorted_keys = self.sorted_keys.take().map_or_else(
            || {
                Ok::<_, Error>(
                    self.key_index()?.sorted_keys()?.into_iter().collect::<BTreeSet<_>>(),
                )
            },
            Ok,
        )?;
        let sorted_keys = self.sorted_keys.insert(sorted_keys);

        while let Some(key) = sorted_keys
            .range::<[u8], _>((Included(keys.from()), Unbounded))
            .next()
            .copied()
            .filter(|key| keys.contains(key))
        {
            sorted_keys.remove(key);
            if is_readable_by_clients(key) && !self.written.contains(&key_digest(key)) {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    /// Records as lost the live keys that the entry `index` must have deleted with their lease.
    fn check_revoked_keys(&mut self, index: u64, lease: i64) -> Result<(), Error> {
        if self.keys_by_lease.is_none() {
            let mut keys_by_lease = HashMap::<_, Vec<_>>::new();
            self.key_index()?.for_each_leased(|it| {
                keys_by_lease.entry(it.kv.lease).or_default().push(it.kv.key)
            })?;
            self.keys_by_lease = Some(keys_by_lease);
        }

        for key in self.keys_by_lease.as_mut().and_then(|it| it.remove(&lease)).unwrap_or_default()
        {
            if !self.may_refuse && !self.written.contains(&key_digest(key)) {
                self.lost.push(LostWrite {
                    index,
                    name: key.escape_ascii().to_string(),
                    absent: Vec::new(),
                });
            }
        }
        Ok(())
    }

    /// Records whether `write` can have left its keys as the db has them. If so, their earlier
    /// state is unknown.
    fn note_write(&mut self, write: KeyWrite<'_>, min_revision: i64) -> Result<(), Error> {
        let put = match write {
            KeyWrite::Put(put) => put,
            KeyWrite::Delete(delete) => {
                self.deleted.add(Interval::new(&delete.key, &delete.range_end));
                return Ok(());
            }
        };

        self.leased.extend((put.lease != 0 || put.ignore_lease).then(|| key_digest(&put.key)));
        let prefixes = if put.lease == 0 { &mut self.prefixes.1 } else { &mut self.prefixes.0 };
        prefixes.insert(prefix_digest(&put.key));

        let may_be_last = match self.record_before(&put.key)? {
            None => false,
            Some(None) => put.ignore_lease || self.revoked.contains_key(&put.lease),
            Some(Some(kv)) => {
                let matches_record = kv.mod_revision >= min_revision
                    && (put.ignore_lease || put.lease == kv.lease)
                    && (put.ignore_value
                        || self.space.value_encoding().decode(kv.value).matches_bytes(&put.value));
                if matches_record {
                    self.admission.confirm();
                }
                matches_record
            }
        };
        self.written.extend(may_be_last.then(|| key_digest(&put.key)));
        Ok(())
    }

    /// Returns the writes that the server certainly executed, or none if that is unknown. The
    /// answer assumes that the keys which this adds to `absent` did not exist.
    fn executed_writes<'r>(
        &mut self,
        request: &'r InternalRaftRequest,
        absent: &mut Vec<u64>,
    ) -> Result<Vec<KeyWrite<'r>>, Error> {
        let mut writes = Vec::new();
        match request.txn.as_ref().map(|txn| txn.outermost()) {
            _ if self.may_refuse => {}
            None => writes.extend(request.writes()),
            Some(txn) => {
                let mut succeeds = true;
                for compare in &txn.compare {
                    let condition = Condition::new(compare);
                    let can_tell = compare.range_end.is_empty()
                        && (self.space.value_encoding() == ValueEncoding::Bytes
                            || !condition.compares_values());
                    let Some(kv) = self.record_before(&compare.key)?.filter(|_| can_tell) else {
                        return Ok(Vec::new());
                    };
                    absent.extend(kv.is_none().then(|| key_digest(&compare.key)));
                    succeeds &= kv.map_or_else(
                        || condition.holds_for_missing_key(),
                        |kv| condition.holds_for(&kv),
                    );
                }

                for op in txn.branch(succeeds) {
                    match &op.request {
                        Some(Request::Put(put)) => writes.push(KeyWrite::Put(put)),
                        Some(Request::DeleteRange(delete)) => writes.push(KeyWrite::Delete(delete)),
                        Some(Request::Range(range)) if range.revision == 0 => {}
                        _ => return Ok(Vec::new()),
                    }
                }
            }
        }

        for write in &writes {
            if matches!(write, KeyWrite::Put(put) if !self.must_accept(put)?) {
                return Ok(Vec::new());
            }
        }
        Ok(writes)
    }

    /// Whether `put` needs neither an old record nor a lease that may have been missing.
    fn must_accept(&self, put: &PutRequest) -> Result<bool, Error> {
        let id = put.lease.to_be_bytes();
        let is_unchanged =
            || self.knows_leases && !self.changed_objects.contains(&(bucket::LEASE, id.to_vec()));
        Ok(!keeps_old_value_or_lease(put)
            && (put.lease == 0 || (is_unchanged() && self.db_contains(bucket::LEASE, &id)?)))
    }

    fn db_contains(&self, bucket_name: &'static str, key: &[u8]) -> Result<bool, Error> {
        Ok(self.store.bucket(bucket_name)?.map(|it| it.get(key)).transpose()?.flatten().is_some())
    }

    /// If `request` is the last one that creates or removes a lease, a user or a role, checks that
    /// the db agrees with it.
    fn check_existence(&mut self, index: u64, request: &InternalRaftRequest) -> Result<(), Error> {
        let lease = |id: i64| (bucket::LEASE, id.to_be_bytes().to_vec(), format!("lease {id:x}"));
        let user = |name: &[u8]| {
            (bucket::AUTH_USERS, name.to_vec(), format!("user {}", name.escape_ascii()))
        };
        let role = |name: &[u8]| {
            (bucket::AUTH_ROLES, name.to_vec(), format!("role {}", name.escape_ascii()))
        };

        let ((bucket, key, name), should_exist, is_valid) =
            if let Some(grant) = &request.lease_grant {
                self.old_leases.remove(&grant.id);
                (lease(grant.id), true, self.knows_leases && Leases::default().grant(grant).is_ok())
            } else if let Some(revoke) = request.lease_revoke.as_ref().filter(|it| it.id != 0) {
                self.revoked.entry(revoke.id).or_insert(index);
                self.check_revoked_keys(index, revoke.id)?;
                self.old_leases.insert(revoke.id);
                (lease(revoke.id), false, self.knows_leases)
            } else if let Some(add) = &request.auth_user_add {
                (user(&add.name), true, add.password.len() <= MAX_PASSWORD_BYTES)
            } else if let Some(delete) = &request.auth_user_delete {
                (user(&delete.name), false, true)
            } else if let Some(add) = &request.auth_role_add {
                (role(&add.name), true, true)
            } else if let Some(delete) = &request.auth_role_delete {
                (role(&delete.role), false, true)
            } else {
                return Ok(());
            };

        let differs = is_valid
            && !key.is_empty()
            && !self.may_refuse
            && self.db_contains(bucket, &key)? != should_exist;
        if self.changed_objects.insert((bucket, key)) && differs {
            self.lost.push(LostWrite { index, name, absent: Vec::new() });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::mvcc::sketch::{db, entries};

    #[test]
    fn a_transaction_is_skipped_only_if_every_put_is_current_or_overwritten() {
        let store = Store::new(db("a=1 b=2"));
        let mut outcomes = LostWriteFinder::new(&store, true).unwrap();
        let mut contents = super::super::contents::LoggedContents::default();
        let puts = [key_digest(b"a"), key_digest(b"b")].map(|key| PlainPut {
            key,
            prefix: 0,
            content: contents.insert(key, 1),
        });
        let is_first_put = |content| content == puts[0].content;

        assert!(!outcomes.skip_transaction(&puts, is_first_put));

        outcomes.visit(&entries(6, "b=2")[0], 0).unwrap();
        assert!(outcomes.skip_transaction(&puts, is_first_put));
    }

    #[test]
    fn a_write_is_lost_only_if_the_server_cannot_have_refused_it() {
        for (stored, log, lost) in [
            ("a=1", "a=2?2", "a (entry 5)"),
            ("a=1", "a=2?1 a=2?0 b=1?7", ""),
            ("a=1", "a=2?2 a=1?0", ""),
            ("a=1", "-a?2", "a (entry 5)"),
            ("b=1 a=1", "-a..c a=1", "b (entry 5)"),
            ("a=1", "b=1?0", "b (entry 5)"),
            ("a=1", "b=1 d=1 f=1 -c -b..e -d..f", "f (entry 7)"),
            ("a=1", "b=1~7", ""),
            ("a=1 lease:7", "b=1~7", "b (entry 5)"),
            ("a=1 lease:7", "b=1~7 lease:7", ""),
            ("a=1", "lease:7 b=1~7 b=2?0 -lease:7", ""),
            ("a=1", "b=2?0 -lease:7", ""),
            ("a=1", "/event/e=1~7 b=2?0 -lease:7", "b (entry 6)"),
            ("a=1~7", "-lease:7", "a (entry 5)"),
            ("a=1 user:x", "lease:7 -user:x", "lease 7 (entry 5), user x (entry 6)"),
            ("a=1 alarm", "a=1 b=1", ""),
            ("a=1", "a=1 alarm b=1 alarm c=1 -alarm", ""),
            ("a=1", "a=1 b=1 alarm c=1 -alarm", "b (entry 6)"),
            ("a=1", "a=1 b=1 alarm c=1 -alarm -alarm:9", ""),
            ("a=1 user:root auth", "a=1 b=1 auth c=1", "b (entry 6)"),
            ("a=1 user:root auth", "root/-x a=1 b=1 auth", ""),
            ("a=1 user:root auth", "root/b=1 x/c=1", "b (entry 5)"),
        ] {
            let store = Store::new(db(stored));
            let mut outcomes = LostWriteFinder::new(&store, true).unwrap();
            entries(5, log).iter().rev().for_each(|entry| outcomes.visit(entry, 0).unwrap());
            let message = outcomes.finding().map(|it| it.message).unwrap_or_default();
            assert_eq!(message.rsplit(": ").next(), Some(lost), "{stored} | {log}");
        }
    }
}
