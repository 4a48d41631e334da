//! A db, and its place in a history.

use std::collections::{BTreeMap, BTreeSet};

use super::subjects::{Subject, Subjects};
use crate::{
    base::collections::CollectTree,
    base::ids::MemberId,
    formats::bolt::{self, Bucket, Db, Item},
    input::member::Opened,
    keyspace::mvcc::{Error, KeySpace, Record, is_readable as is_client_key},
    keyspace::schema::{MetaRecords, RecordKey, Revision, Store, auth, bucket, members, small},
};

/// A place in the history of a db.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// The raft index of the last applied entry.
    pub index: u64,
    /// The revision after that entry.
    pub revision: i64,
}

/// An intact db, with what its small buckets say.
pub struct Stored<'a> {
    pub db: Db<'a>,
    pub space: KeySpace<'a>,
    pub revision: i64,
    pub compacted: i64,
    /// Raft index of its last entry. etcd 3.4 does not store that of a lease.
    pub index: u64,
    /// The term of that entry, from etcd 3.5 on.
    pub term: Option<u64>,
    pub subjects: Subjects,
    pub voters: BTreeSet<MemberId>,
    pub members: BTreeSet<MemberId>,
    pub removed: BTreeSet<MemberId>,
    /// Whether its server may have refused even a plain put.
    pub may_refuse: bool,
}

impl<'a> Stored<'a> {
    /// Reads the db of `opened`. For a snapshot in a continuous archive, the raft index comes from the name of its file, because a db
    /// of etcd 3.4 may store an older one.
    pub fn of(opened: &'a Opened) -> Result<Self, Error> {
        let stored = Self::read(opened.database()?)?;
        // If a WAL was replayed on it, the index in the name is outdated.
        if let Some(archived) = opened.archived()
            && opened.report().is_none()
        {
            return Ok(Self { index: archived.index, ..stored });
        }
        Ok(stored)
    }

    /// Reads the revision, the raft index, the members, the leases and the users of `db`.
    pub fn read(db: Db<'a>) -> Result<Self, Error> {
        let store = Store::new(db);
        let (space, (meta, _)) = (KeySpace::open(&store)?, MetaRecords::read(&store)?);
        let listed = members::members(&store)?.records;
        Ok(Self {
            revision: space.current_revision(),
            compacted: space.compact_revision(),
            db,
            space,
            index: meta.consistent_index.unwrap_or_default(),
            term: meta.term,
            subjects: Subjects::read(&store)?,
            voters: listed.iter().filter(|one| !one.is_learner).map(|one| one.id).collect_set(),
            members: listed.iter().map(|one| one.id).collect_set(),
            removed: members::removed(&store)?.records.into_iter().collect_set(),
            // With authentication or an alarm, etcd may have refused a write although it is in the WAL.
            may_refuse: auth::enabled(&store)? || !small::alarms(&store)?.records.is_empty(),
        })
    }

    /// The point up to which this db has applied its log.
    pub fn end(&self) -> Point {
        Point { index: self.index, revision: self.revision }
    }

    /// Whether no key was ever written to this db, and it has no lease, user, role or authentication.
    pub fn is_blank(&self) -> bool {
        self.revision <= 1 && self.subjects.records.is_empty()
    }

    /// The lowest revision at which the raft log of this db can have begun, given that each entry makes at most one revision. A new cluster
    /// begins at 1, so a higher result shows that the cluster was restored from a snapshot.
    pub fn lowest_start_revision(&self) -> i64 {
        self.revision.saturating_sub_unsigned(self.index).max(1)
    }

    /// Whether one raft log can have led from this db, at `point`, to the `later` one. Each entry makes at most one revision, terms
    /// never fall, and the later db must know one of the members, at least as a removed one.
    ///
    /// `point` is the raft index and the revision of this db from which to start.
    pub fn may_precede_in_one_log(&self, point: Point, later: &Self) -> bool {
        let entries = later.index.checked_sub(point.index);
        // A restore forgets the removed members.
        let is_known = |id: &MemberId| later.members.contains(id) || later.removed.contains(id);
        entries.is_some_and(|entries| later.revision.abs_diff(point.revision) <= entries)
            && self.term.zip(later.term).is_none_or(|(own, later)| own <= later)
            && self.members.iter().any(is_known)
    }

    /// Whether one raft log may have led from this db, at `point`, to the db `later` without a start with `--force-new-cluster`,
    /// which can drop entries. Such a start removes all voters but one, so at least two of this db's voters must not have been
    /// removed. A single voter passes, because its membership would not show such a start.
    ///
    /// `point` is the raft index and the revision of this db from which to start.
    pub fn may_precede_without_forced_start(&self, point: Point, later: &Self) -> bool {
        self.may_precede_in_one_log(point, later)
            && (self.voters.len() <= 1 || self.voters.difference(&later.removed).count() > 1)
    }

    /// The records of the key space, in the order of their revisions.
    pub fn items(&self) -> impl Iterator<Item = Result<Item<'a>, bolt::Error>> + use<'a> {
        self.space.bucket().map(Bucket::items).into_iter().flatten()
    }

    /// Looks up `key`, an encoded revision, in the bucket `key`.
    pub fn item(&self, key: &[u8]) -> Result<Option<Item<'a>>, bolt::Error> {
        self.space.bucket().map_or(Ok(None), |bucket| bucket.item(key))
    }

    /// The first record, a put or a tombstone, that the transaction with the revision `main` wrote. Returns `None` if this db
    /// lacks it, for example after a compaction.
    pub fn record(&self, main: i64) -> Result<Option<Record<'a>>, Error> {
        for tombstone in [false, true] {
            let key = RecordKey { revision: Revision { main, sub: 0 }, tombstone };
            if let Some(item) = self.item(&key.encode())? {
                return Record::decode(&item).map(Some);
            }
        }
        Ok(None)
    }

    /// The last few keys that were put up to `revision` and still existed then, each with the revision of its put. Any db of the same
    /// history at that revision has them all, whatever either has compacted.
    pub fn last_puts(&self, revision: i64) -> Result<BTreeMap<&'a [u8], Revision>, Error> {
        /// Two histories may write one busy key at the same revision.
        const PUTS: usize = 3;
        /// Maximum number of records to search.
        const RECORDS: usize = 256;
        let revision = Revision { main: revision.saturating_add(1), sub: 0 };
        let end = RecordKey { revision, tombstone: false }.encode();
        let items =
            self.space.bucket().map(|it| it.items_before(Some(&end), RECORDS)).transpose()?;
        let (mut seen, mut puts) = (BTreeSet::new(), BTreeMap::new());
        for item in items.iter().flatten() {
            let Record { key, kv } = Record::decode(item)?;
            if is_client_key(kv.key) && seen.insert(kv.key) && !key.tombstone {
                puts.insert(kv.key, key.revision);
            }
            if puts.len() == PUTS {
                break;
            }
        }
        Ok(puts)
    }

    /// The bytes by which the record `subject`, which is a bucket and a key in it, is compared with that of another db. Returns `None`
    /// if this db lacks it.
    pub fn value(&self, subject: &Subject) -> Result<Option<&[u8]>, bolt::Error> {
        match subject {
            (bucket::KEY, key) => Ok(self.item(key)?.map(|item| item.value)),
            _ => Ok(self.subjects.records.get(subject).map(Vec::as_slice)),
        }
    }
}
