//! Finds requests that must have changed a db, and did not.
//!
//! The log is read backwards. Until an entry can have given a key its last record, the key already had that record. So the db's own
//! records decide the compares of all later transactions, and none of these may write the key.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::{HashMap, HashSet};

use super::writes::{digest, keeps, may_refuse};
use crate::{
    base::finding::{Code, Finding, Place, counted, listed},
    base::progress::Silent,
    formats::pb::{
        entry::Decoded,
        kvpb::PutRequest,
        requestpb::{AlarmAction, InternalRaftRequest, KeyWrite},
        txnpb::Request,
        wire::{EntryRef, KeyValueRef},
    },
    input::replay::kv::{Condition, Interval},
    input::replay::lease::Leases,
    keyspace::mvcc::{Error, KeyIndex, KeySpace, ValueForm, is_readable},
    keyspace::schema::{Store, bucket},
};

/// Maximum number of writes to name.
const NAMED: usize = 20;
/// A creation fails if the key still has a lease from before the log. That does not happen to this many keys that are otherwise
/// written without one.
const MANY: usize = 3;
/// bcrypt refuses longer passwords.
const PASSWORD_BYTES: usize = 72;

/// The walk through a log, from the last entry that the db has.
pub struct Outcomes<'s, 'a> {
    store: &'s Store<'a>,
    space: KeySpace<'a>,
    /// Built on demand: a log of plain puts needs neither.
    index: Option<KeyIndex<'a>>,
    sorted: Option<Vec<&'a [u8]>>,
    /// Set once the server may have refused anything.
    may_refuse: bool,
    /// Whether the db has the leases of exactly these entries. etcd 3.4 stores a lease without the index of its entry.
    knows_leases: bool,
    /// Digests of the keys that a visited entry can have given their last record.
    written: HashSet<u64>,
    /// The ranges that visited entries can have deleted.
    deleted: Ranges,
    /// The leases, users and roles that visited entries create or remove.
    subjects: HashSet<(&'static str, Vec<u8>)>,
    /// The last entry that revokes each lease, and the leases that are not granted before that in this log.
    revoked: HashMap<i64, u64>,
    old_leases: HashSet<i64>,
    /// Digests of the keys that are put with a lease.
    leased: HashSet<u64>,
    lost: Vec<Lost>,
    /// The entries that put a key which the db lacks, and nothing deletes later. A sound db has made no revision for them.
    pub refused: Vec<(u64, Vec<u8>)>,
}

/// A write that the db lacks.
struct Lost {
    index: u64,
    name: String,
    /// Digests of the absent keys that its compares read. They may have existed then, until their lease ended.
    absent: Vec<u64>,
}

fn key_digest(key: &[u8]) -> u64 {
    digest(key, 0, &[])
}

impl<'s, 'a> Outcomes<'s, 'a> {
    pub fn new(store: &'s Store<'a>, knows_leases: bool) -> Result<Self, Error> {
        Ok(Self {
            store,
            space: KeySpace::open(store)?,
            index: None,
            sorted: None,
            may_refuse: may_refuse(store)?,
            knows_leases,
            written: HashSet::new(),
            deleted: Ranges::default(),
            subjects: HashSet::new(),
            revoked: HashMap::new(),
            old_leases: HashSet::new(),
            leased: HashSet::new(),
            lost: Vec::new(),
            refused: Vec::new(),
        })
    }

    /// Visits an entry with a single plain put without decoding it, if that is enough. `is_stored` is whether the db has its record.
    pub(super) fn skips(&mut self, key: u64, is_stored: bool) -> bool {
        self.written.extend(is_stored.then_some(key));
        self.written.contains(&key)
    }

    /// Visits the entry before the one that was visited last.
    pub fn visit(&mut self, entry: &EntryRef<'_>) -> Result<(), Error> {
        let Decoded::Request(request) = Decoded::new(entry.r#type.unwrap_or_default(), entry.data)
        else {
            return Ok(());
        };
        self.may_refuse |= request.auth_disable.is_some()
            || request.alarm.as_ref().is_some_and(|it| it.action != AlarmAction::Get as i32);
        self.subject(entry.index, &request)?;
        request.writes().try_for_each(|write| self.note(write))?;
        let mut writes = request.writes();
        if let (Some(KeyWrite::Put(put)), None) = (writes.next(), writes.next())
            && self.before(&put.key)? == Some(None)
        {
            self.refused.push((entry.index, put.key.clone()));
        }
        let mut absent = Vec::new();
        for write in self.executed(&request, &mut absent)? {
            let key = match write {
                KeyWrite::Put(put) => self.before(&put.key)?.map(|_| put.key.as_slice()),
                KeyWrite::Delete(it) => self.survivor(Interval::new(&it.key, &it.range_end))?,
            };
            if let Some(key) = key {
                self.lost.push(Lost {
                    index: entry.index,
                    name: key.escape_ascii().to_string(),
                    absent,
                });
                break;
            }
        }
        Ok(())
    }

    /// Names the lost writes, once all entries are visited.
    pub fn finding(&self) -> Option<Finding> {
        let last_revoke = self.revoked.values().max();
        let last_old = self.old_leases.iter().filter_map(|id| self.revoked.get(id)).max();
        let may_have_expired = |it: &&Lost| {
            last_revoke > Some(&it.index) && it.absent.iter().any(|key| self.leased.contains(key))
        };
        let lost = Vec::from_iter(self.lost.iter().filter(|it| !may_have_expired(it)));
        let is_certain = lost.iter().any(|it| it.absent.is_empty() || last_old < Some(&it.index))
            || BTreeSet::from_iter(lost.iter().map(|it| &it.name)).len() >= MANY;
        let sorted = BTreeSet::from_iter(lost.iter().map(|it| (it.index, &it.name)));
        let message = format!(
            "the db lacks at least {} that its log has, and that the server cannot have refused: {}",
            counted(sorted.len() as u64, "write", "writes"),
            listed(sorted.iter().map(|(index, name)| format!("{name} (entry {index})")), NAMED)
        );
        is_certain.then(|| Finding::damage(Code::WriteNotInDb, Place::File, message))
    }

    fn index(&mut self) -> Result<&KeyIndex<'a>, Error> {
        let built = self
            .index
            .take()
            .map_or_else(|| KeyIndex::build(self.space.bucket(), i64::MAX, &Silent), Ok)?;
        Ok(self.index.insert(built))
    }

    /// The record of `key` before the visited entries, or `None` if that is unknown.
    fn before(&mut self, key: &[u8]) -> Result<Option<Option<KeyValueRef<'a>>>, Error> {
        if self.written.contains(&key_digest(key)) || !is_readable(key) {
            return Ok(None);
        }
        let live = self.index()?.get(key)?.map(|record| record.kv);
        Ok((live.is_some() || !self.deleted.contains(key)).then_some(live))
    }

    /// The first live key in `keys`, if it is older than the visited entries.
    fn survivor(&mut self, keys: Interval<'_>) -> Result<Option<&'a [u8]>, Error> {
        if keys.single().is_none() && self.sorted.is_none() {
            self.sorted = Some(self.index()?.sorted_keys()?);
        }
        let sorted = self.sorted.as_deref().unwrap_or_default();
        let first = || sorted.get(sorted.partition_point(|key| *key < keys.from())).copied();
        let Some(key) = keys.single().or_else(first).filter(|key| keys.contains(key)) else {
            return Ok(None);
        };
        Ok(self.before(key)?.flatten().map(|kv| kv.key))
    }

    /// Notes whether `write` can have left its keys as the db has them.
    fn note(&mut self, write: KeyWrite<'_>) -> Result<(), Error> {
        let put = match write {
            KeyWrite::Put(put) => put,
            KeyWrite::Delete(it) => {
                self.deleted.add(Interval::new(&it.key, &it.range_end));
                return Ok(());
            }
        };
        let revoked = self.revoked.get(&put.lease).copied();
        self.leased.extend((put.lease != 0 || put.ignore_lease).then(|| key_digest(&put.key)));
        let is_last = match self.before(&put.key)? {
            None => false,
            Some(None) => put.ignore_lease || revoked.is_some(),
            Some(Some(kv)) => {
                let is_its = (put.ignore_lease || put.lease == kv.lease)
                    && (put.ignore_value || self.space.form().value(kv.value).is(&put.value));
                if let Some(index) = revoked.filter(|_| is_its && !self.may_refuse) {
                    self.lost.push(Lost {
                        index,
                        name: kv.key.escape_ascii().to_string(),
                        absent: Vec::new(),
                    });
                }
                is_its
            }
        };
        self.written.extend(is_last.then(|| key_digest(&put.key)));
        Ok(())
    }

    /// The writes that the server certainly executed, if the keys in `absent` did not exist.
    fn executed<'r>(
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
                        && (self.space.form() == ValueForm::Bytes || !condition.compares_values());
                    let Some(kv) = self.before(&compare.key)?.filter(|_| can_tell) else {
                        return Ok(Vec::new());
                    };
                    absent.extend(kv.is_none().then(|| key_digest(&compare.key)));
                    succeeds &= kv.map_or_else(
                        || condition.holds_for_nothing(),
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
            if matches!(write, KeyWrite::Put(put) if !self.admits(put)?) {
                return Ok(Vec::new());
            }
        }
        Ok(writes)
    }

    /// Whether `put` needs nothing that may have been missing.
    fn admits(&self, put: &PutRequest) -> Result<bool, Error> {
        let id = put.lease.to_be_bytes();
        let is_unchanged =
            || self.knows_leases && !self.subjects.contains(&(bucket::LEASE, id.to_vec()));
        Ok(!keeps(put) && (put.lease == 0 || (is_unchanged() && self.has(bucket::LEASE, &id)?)))
    }

    fn has(&self, name: &'static str, key: &[u8]) -> Result<bool, Error> {
        Ok(self.store.bucket(name)?.map(|it| it.get(key)).transpose()?.flatten().is_some())
    }

    /// Checks the last creation or removal of a lease, a user or a role.
    fn subject(&mut self, index: u64, request: &InternalRaftRequest) -> Result<(), Error> {
        let lease = |id: i64| (bucket::LEASE, id.to_be_bytes().to_vec(), format!("lease {id:x}"));
        let user = |name: &[u8]| {
            (bucket::AUTH_USERS, name.to_vec(), format!("user {}", name.escape_ascii()))
        };
        let role = |name: &[u8]| {
            (bucket::AUTH_ROLES, name.to_vec(), format!("role {}", name.escape_ascii()))
        };
        let ((bucket, key, name), exists, is_valid) = if let Some(grant) = &request.lease_grant {
            self.old_leases.remove(&grant.id);
            (lease(grant.id), true, self.knows_leases && Leases::default().grant(grant).is_ok())
        } else if let Some(revoke) = request.lease_revoke.as_ref().filter(|it| it.id != 0) {
            self.revoked.entry(revoke.id).or_insert(index);
            self.old_leases.insert(revoke.id);
            (lease(revoke.id), false, self.knows_leases)
        } else if let Some(add) = &request.auth_user_add {
            (user(&add.name), true, add.password.len() <= PASSWORD_BYTES)
        } else if let Some(delete) = &request.auth_user_delete {
            (user(&delete.name), false, true)
        } else if let Some(add) = &request.auth_role_add {
            (role(&add.name), true, true)
        } else if let Some(delete) = &request.auth_role_delete {
            (role(&delete.role), false, true)
        } else {
            return Ok(());
        };
        let differs =
            is_valid && !key.is_empty() && !self.may_refuse && self.has(bucket, &key)? != exists;
        if self.subjects.insert((bucket, key)) && differs {
            self.lost.push(Lost { index, name, absent: Vec::new() });
        }
        Ok(())
    }
}

/// A set of keys, as ranges that do not overlap.
#[derive(Default)]
struct Ranges(BTreeMap<Vec<u8>, End>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Vec<u8>),
    Open,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        !matches!(self, Self::Before(end) if end.as_slice() <= key)
    }
}

impl Ranges {
    /// The start of the range that has `key`.
    fn around(&self, key: &[u8]) -> Option<&[u8]> {
        let (from, end) = self.0.range(..=key.to_vec()).next_back()?;
        end.is_after(key).then_some(from)
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.around(key).is_some()
    }

    fn add(&mut self, keys: Interval<'_>) {
        let end = keys.single().map(|key| [key, &[0]].concat()).or(keys.end().map(<[u8]>::to_vec));
        let mut end = end.map_or(End::Open, End::Before);
        if !end.is_after(keys.from()) {
            return;
        }
        let from = self.around(keys.from()).unwrap_or(keys.from()).to_vec();
        while let Some(next) = self.0.range(from.clone()..).next().map(|(next, _)| next.clone())
            && end.is_after(&next)
        {
            end = self.0.remove(&next).into_iter().fold(end, End::max);
        }
        self.0.insert(from, end);
    }
}
