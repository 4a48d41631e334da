//! Reads the records and metadata of an intact db, and tells what they show about its history.

use std::collections::{BTreeMap, BTreeSet};

use super::leases_and_auth::LeasesAndAuth;
use crate::{
    base::{ids::MemberId, progress::Progress},
    formats::{
        bolt::{self, Bucket, Db, Item},
        pb::wire::KeyValueRef,
    },
    input::member::Opened,
    keyspace::schema::record_id::RecordId,
    keyspace::{
        mvcc::{Error, KeyIndex, KeySpace, Record, is_readable_by_clients},
        schema::{MetaRecords, RecordKey, Revision, Store, auth, bucket, members, small},
    },
};

/// The revision of a cluster to which no key was ever written.
pub const EMPTY_DB_REVISION: i64 = 1;

/// A place in the history of a db.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DbPosition {
    /// The raft index of the last applied entry.
    pub applied_index: u64,
    /// The revision after that entry.
    pub revision: i64,
}

/// A range of revisions that includes both ends.
#[derive(Clone, Copy)]
pub struct RevisionRange {
    pub first: i64,
    pub last: i64,
}

/// An intact db, with the metadata from its other buckets.
pub struct IntactDb<'a> {
    pub bolt_db: Db<'a>,
    pub key_space: KeySpace<'a>,
    pub revision: i64,
    pub compact_revision: i64,
    /// The consistent index, which is the raft index of the last applied entry. etcd 3.4 does not
    /// update it for a change of a lease.
    pub applied_index: u64,
    /// The term of that entry, from etcd 3.5 on.
    pub term: Option<u64>,
    pub leases_and_auth: LeasesAndAuth,
    pub voters: BTreeSet<MemberId>,
    pub members: BTreeSet<MemberId>,
    pub removed_members: BTreeSet<MemberId>,
    /// Whether its server may have refused even a plain put.
    pub has_auth_or_alarm: bool,
}

impl<'a> IntactDb<'a> {
    /// Reads the db of `opened`. For a snapshot in a continuous archive, the raft index comes from
    /// the name of its file, because a db of etcd 3.4 may store an older one.
    pub fn from_opened(opened: &'a Opened) -> Result<Self, Error> {
        let mut db = Self::read(opened.database()?)?;

        // If a WAL was replayed on it, the index in the name is outdated.
        let was_wal_replayed = opened.wal_replay().is_some();
        if let Some(continuous_archive) = opened.position_in_wal_archive()
            && !was_wal_replayed
        {
            db.applied_index = continuous_archive.index;
        }
        Ok(db)
    }

    /// Reads the revisions, members, leases and users of `bolt_db`. Its keys are read on demand.
    pub fn read(bolt_db: Db<'a>) -> Result<Self, Error> {
        let store = Store::new(bolt_db);
        let key_space = KeySpace::open(&store)?;
        let (meta, _findings) = MetaRecords::read(&store)?;
        let member_records = members::members(&store)?.records;
        let voters = member_records.iter().filter(|member| !member.is_learner);

        Ok(Self {
            revision: key_space.current_revision(),
            compact_revision: key_space.compact_revision(),
            bolt_db,
            key_space,
            applied_index: meta.consistent_index.unwrap_or_default(),
            term: meta.term,
            leases_and_auth: LeasesAndAuth::read(&store)?,
            voters: voters.map(|member| member.id).collect(),
            members: member_records.iter().map(|member| member.id).collect(),
            removed_members: members::removed(&store)?.records.into_iter().collect(),
            // With authentication or an alarm, etcd may have refused a write although it is in the
            // WAL.
            has_auth_or_alarm: auth::enabled(&store)? || !small::alarms(&store)?.records.is_empty(),
        })
    }

    pub fn position(&self) -> DbPosition {
        DbPosition { applied_index: self.applied_index, revision: self.revision }
    }

    /// Whether no key was ever written to this db, and it has no lease, user, role or
    /// authentication.
    pub fn is_blank(&self) -> bool {
        self.revision <= EMPTY_DB_REVISION && self.leases_and_auth.records.is_empty()
    }

    /// The lowest revision at which the raft log of this db can have begun, given that each entry
    /// makes at most one revision. A new cluster begins at 1, so a higher result shows that the
    /// cluster was restored from a snapshot.
    pub fn min_start_revision(&self) -> i64 {
        let max_revisions_since_bootstrap = self.applied_index;
        self.revision.saturating_sub_unsigned(max_revisions_since_bootstrap).max(EMPTY_DB_REVISION)
    }

    /// Whether the db stores a term, which releases before 3.5 do not.
    pub fn is_from_etcd_3_5_or_later(&self) -> bool {
        self.term.is_some()
    }

    /// Whether this db may have gone through a start with `--force-new-cluster`, which drops
    /// uncommitted entries. Such a start removes all other members, so any removed member may be a
    /// trace of it.
    pub fn may_have_forced_new_cluster(&self) -> bool {
        !self.removed_members.is_empty()
    }

    /// Whether the revision is too high for the raft index, which only a restore can cause.
    pub fn is_known_to_be_restored(&self) -> bool {
        self.min_start_revision() > EMPTY_DB_REVISION
    }

    /// Whether one raft log can have led from this db, at `position`, to the `later` one. Each
    /// entry makes at most one revision, terms never fall, and the later db must know one of the
    /// members, at least as a removed one.
    pub fn may_precede_in_log(&self, position: DbPosition, later: &Self) -> bool {
        let Some(entries_between) = later.applied_index.checked_sub(position.applied_index) else {
            return false;
        };
        let revisions_between = later.revision.abs_diff(position.revision);
        let has_entry_for_each_revision = revisions_between <= entries_between;
        if !has_entry_for_each_revision {
            return false;
        }

        if let Some(term) = self.term
            && let Some(later_term) = later.term
            && term > later_term
        {
            return false;
        }

        // A restore forgets the removed members.
        self.members
            .iter()
            .any(|member| later.members.contains(member) || later.removed_members.contains(member))
    }

    /// Whether one raft log may have led from this db to the `later` one without a start with
    /// `--force-new-cluster`, which can drop entries.
    pub fn may_be_earlier_state_of(&self, later: &Self) -> bool {
        self.may_precede_in_log(self.position(), later) && !self.suggests_forced_start(later)
    }

    /// Whether the `later` db has removed all voters of this one but at most one, as a start with
    /// `--force-new-cluster` does. The membership of a single voter would not show such a start.
    pub fn suggests_forced_start(&self, later: &Self) -> bool {
        let remaining_voters = self.voters.difference(&later.removed_members).count();
        self.voters.len() > 1 && remaining_voters <= 1
    }

    /// The records of the key space, in the order of their revisions.
    pub fn raw_records(&self) -> impl Iterator<Item = Result<Item<'a>, bolt::Error>> + use<'a> {
        self.key_space.bucket().map(Bucket::items).into_iter().flatten()
    }

    pub fn raw_record(&self, encoded_revision: &[u8]) -> Result<Option<Item<'a>>, bolt::Error> {
        self.key_space.bucket().map_or(Ok(None), |key_bucket| key_bucket.item(encoded_revision))
    }

    pub fn key_index_at(
        &self,
        revision: i64,
        progress: &dyn Progress,
    ) -> Result<KeyIndex<'a>, Error> {
        KeyIndex::build(self.key_space.bucket(), revision, progress)
    }

    pub fn latest_key_index(&self, progress: &dyn Progress) -> Result<KeyIndex<'a>, Error> {
        self.key_index_at(i64::MAX, progress)
    }

    /// Whether `kv`, a record of this db, has the `expected` value. The outline of a compressed
    /// snapshot does not hold the values themselves, so the bytes cannot be compared directly.
    pub fn value_equals(&self, kv: &KeyValueRef<'_>, expected: &[u8]) -> bool {
        let value_encoding = self.key_space.value_encoding();
        value_encoding.decode(kv.value).matches_bytes(expected)
    }

    /// Like `record_equals`, for decoded records.
    pub fn kv_equals(
        &self,
        kv: KeyValueRef<'a>,
        other_db: &Self,
        other_kv: KeyValueRef<'a>,
    ) -> bool {
        let value_encoding = self.key_space.value_encoding();
        let other_encoding = other_db.key_space.value_encoding();
        value_encoding.decode_for_comparison(kv) == other_encoding.decode_for_comparison(other_kv)
    }

    pub fn value_checksum(&self, kv: &KeyValueRef<'_>) -> Option<u32> {
        let value_encoding = self.key_space.value_encoding();
        value_encoding.decode(kv.value).crc32c()
    }

    /// Whether `item`, a raw record of this db, equals `other_item` of `other_db`, even if the two
    /// dbs encode their values differently.
    pub fn record_equals(
        &self,
        item: &Item<'_>,
        other_db: &IntactDb<'_>,
        other_item: &Item<'_>,
    ) -> bool {
        let value_encoding = self.key_space.value_encoding();
        let other_encoding = other_db.key_space.value_encoding();
        value_encoding.are_records_equal(item.value, (other_encoding, other_item.value))
    }

    /// The first record, a put or a tombstone, that the transaction with the revision `revision`
    /// wrote. Returns `None` if this db lacks it, for example after a compaction.
    pub fn first_record_at(&self, revision: i64) -> Result<Option<Record<'a>>, Error> {
        for tombstone in [false, true] {
            let record_key = RecordKey { revision: Revision { main: revision, sub: 0 }, tombstone };
            if let Some(item) = self.raw_record(&record_key.encode())? {
                return Record::decode(&item).map(Some);
            }
        }
        Ok(None)
    }

    /// The last few keys that were put up to `revision` and still existed then, each with the
    /// revision of its put. Any db of the same history at that revision has them all, whatever
    /// either has compacted.
    pub fn sample_last_puts(&self, revision: i64) -> Result<BTreeMap<&'a [u8], Revision>, Error> {
        /// Two timelines may write one busy key at the same revision.
        const SAMPLE_SIZE: usize = 3;
        const MAX_SEARCHED_RECORDS: usize = 256;

        let Some(key_bucket) = self.key_space.bucket() else { return Ok(BTreeMap::new()) };
        let next_revision = Revision { main: revision.saturating_add(1), sub: 0 };
        let upper_bound = RecordKey { revision: next_revision, tombstone: false }.encode();
        let newest_first = key_bucket.items_before(Some(&upper_bound), MAX_SEARCHED_RECORDS)?;

        let mut seen_keys = BTreeSet::new();
        let mut puts = BTreeMap::new();
        for item in &newest_first {
            let Record { key: record_key, kv } = Record::decode(item)?;
            if is_bump_marker_key(kv.key) {
                continue;
            }

            let is_latest_version = seen_keys.insert(kv.key);
            if is_latest_version && !record_key.tombstone {
                puts.insert(kv.key, record_key.revision);
            }
            if puts.len() == SAMPLE_SIZE {
                break;
            }
        }
        Ok(puts)
    }

    /// The bytes by which a record is compared with that of another db, or `None` if this db lacks
    /// it.
    pub fn normalized_value(&self, record_id: &RecordId) -> Result<Option<&[u8]>, bolt::Error> {
        if record_id.bucket == bucket::KEY {
            return Ok(self.raw_record(&record_id.key)?.map(|item| item.value));
        }
        Ok(self.leases_and_auth.records.get(record_id).map(Vec::as_slice))
    }
}

/// Whether `item` is a bump marker: the empty record that a restore with a revision bump writes at
/// the bumped revision. The restore also marks that revision as compacted.
pub fn is_bump_marker(item: &Item<'_>) -> bool {
    item.value.is_empty()
}

/// Whether `key` is the empty key. Clients cannot write it, so only the record that marks the
/// revision bump of a restore has it.
pub fn is_bump_marker_key(key: &[u8]) -> bool {
    !is_readable_by_clients(key)
}

pub fn revision_of(item: &Item<'_>) -> Result<i64, Error> {
    Ok(Record::key_of(item)?.revision.main)
}
