//! Finds the WAL entries that lead from one db to another.

use super::inputs::RecoveryInputs;
use crate::{
    formats::bolt::Db,
    formats::pb::{entry::Decoded, requestpb::KeyWrite, wire::EntryRef},
    formats::wal::Log,
    input::member::Opened,
    keyspace::mvcc::{self, KeySpace, Record},
    keyspace::schema::{MetaRecords, Store, members},
};

/// A db with the raft index of the last entry applied to it.
pub(super) struct DbAtRaftIndex<'a> {
    pub db: Db<'a>,
    pub store: Store<'a>,
    pub key_space: KeySpace<'a>,
    pub meta: MetaRecords,
    /// 0 if it is unknown.
    pub applied_index: u64,
}

impl<'a> DbAtRaftIndex<'a> {
    /// Reads the applied index of `db`, which belongs to `input`. For a state from a continuous
    /// archive, the archive's index is used instead of the consistent index, unless a WAL was
    /// replayed.
    pub fn open(input: &Opened, db: Db<'a>) -> Result<Self, mvcc::Error> {
        let store = Store::new(db);
        let key_space = KeySpace::open(&store)?;
        let (meta, _) = MetaRecords::read(&store)?;

        let is_wal_replayed = input.wal_replay().is_some();
        let applied_index = match input.position_in_wal_archive() {
            Some(state_from_archive) if !is_wal_replayed => state_from_archive.index,
            _ => meta.consistent_index.unwrap_or_default(),
        };

        Ok(Self { db, store, key_space, meta, applied_index })
    }

    /// Whether `entry` can be from this db's history. Only the entry at the db's applied index can
    /// contradict it, by a term below the db's. A higher term is accepted, because etcd 3.5
    /// sometimes stored the index without updating the term.
    fn is_term_consistent_with(&self, entry: &EntryRef<'_>) -> bool {
        let is_last_applied_entry = entry.index == self.applied_index;
        !is_last_applied_entry || self.meta.term.is_none_or(|db_term| db_term <= entry.term)
    }
}

/// The entries up to a db, without a gap, as far back as the WALs reach.
pub(super) struct ConsecutiveWalEntries<'a> {
    entries: Vec<EntryRef<'a>>,
    pub oldest_wal: &'a Log<'a>,
    pub newest_wal: &'a Log<'a>,
    /// Whether it begins after entries that `--force-new-cluster` overwrote. Nothing is added
    /// before these.
    follows_forced_start: bool,
}

impl<'a> ConsecutiveWalEntries<'a> {
    /// Collects the entries up to the applied index of `target_db`. Returns `None` if no suitable
    /// WAL has that index.
    ///
    /// The entries come from the WAL that was replayed on this db or, for a backup, from the first
    /// WAL whose term fits. Other WALs that share a request with them add earlier entries.
    pub fn find_leading_to(
        inputs: &RecoveryInputs<'a>,
        target_input: &'a Opened,
        target_db: &DbAtRaftIndex<'_>,
    ) -> Option<Self> {
        let mut inputs_by_path = Vec::from_iter(inputs.all_opened());
        inputs_by_path.sort_by_key(|input| &input.facts.path);

        let has_replayed_wal = target_input.wal_replay().is_some();
        let fits_term_of_db = |wal_entries: &Self| {
            wal_entries.entries.iter().all(|entry| target_db.is_term_consistent_with(entry))
        };
        let mut wal_entries = if has_replayed_wal {
            Self::within_one_wal(target_input, target_db.applied_index)?
        } else {
            inputs_by_path
                .iter()
                .filter_map(|input| Self::within_one_wal(input.opened, target_db.applied_index))
                .find(fits_term_of_db)?
        };

        if wal_entries.follows_forced_start {
            return Some(wal_entries);
        }

        let other_inputs =
            inputs_by_path.iter().filter(|input| !std::ptr::eq(input.opened, target_input));
        for input in other_inputs {
            // Only a request has an id that no other history repeats.
            let Some(shared_entry) = wal_entries.first_request_entry() else {
                break;
            };
            wal_entries.prepend_earlier_entries(input.opened, shared_entry);
        }

        Some(wal_entries)
    }

    /// Takes the consecutive entries up to `last_index` from the WAL of `input`. Returns `None` if
    /// there are none.
    fn within_one_wal(input: &'a Opened, last_index: u64) -> Option<Self> {
        let wal = input.raft_files()?.as_log();
        let consecutive_entries = wal.unbroken_to(last_index);
        let mut entries =
            Vec::from_iter(consecutive_entries.into_iter().map(|logged| logged.entry));

        let is_only_voter = input.wal_replay().is_some_and(|replay| replay.is_member_only_voter());
        // `--force-new-cluster` reused the indexes that it discarded, and a server may have skipped
        // the new entries there. So no replay can cross them.
        let last_reused_index = wal.last_force_discarded_index(is_only_voter);
        if let Some(reused_index) = last_reused_index {
            entries.retain(|entry| entry.index > reused_index);
        }
        if entries.is_empty() {
            return None;
        }

        Some(Self {
            entries,
            oldest_wal: wal,
            newest_wal: wal,
            follows_forced_start: last_reused_index.is_some(),
        })
    }

    fn first_request_entry(&self) -> Option<EntryRef<'a>> {
        self.entries.iter().find(|entry| entry.request().is_some()).copied()
    }

    fn first_index(&self) -> Option<u64> {
        self.entries.first().map(|entry| entry.index)
    }

    /// Extends the entries backwards with the WAL of `other_input`, if that reaches further back
    /// and contains `shared_entry`. By raft's log matching, the two logs agree up to that entry.
    fn prepend_earlier_entries(&mut self, other_input: &'a Opened, shared_entry: EntryRef<'a>) {
        let Some(mut earlier) = Self::within_one_wal(other_input, shared_entry.index) else {
            return;
        };
        let has_same_request = earlier.entries.last().is_some_and(|entry| {
            entry.term == shared_entry.term && entry.data == shared_entry.data
        });

        if has_same_request && earlier.first_index() < self.first_index() {
            earlier.entries.extend_from_slice(self.entries_after(shared_entry.index));
            self.entries = earlier.entries;
            self.oldest_wal = earlier.oldest_wal;
        }
    }

    fn entries_up_to(&self, raft_index: u64) -> &[EntryRef<'a>] {
        &self.entries[..self.entries.partition_point(|entry| entry.index <= raft_index)]
    }

    fn entries_after(&self, raft_index: u64) -> &[EntryRef<'a>] {
        &self.entries[self.entries_up_to(raft_index).len()..]
    }

    /// Returns the entries that continue a db at `applied_index`.
    ///
    /// Returns `None` if some entries are missing, if the db is past the last entry, or if
    /// `applied_index` is 0, which says nothing about the db's place in the log.
    pub fn entries_to_replay_after(&self, applied_index: u64) -> Option<&[EntryRef<'a>]> {
        let reachable_indexes = self.first_index()?.saturating_sub(1)..=self.entries.last()?.index;
        let is_index_known = applied_index > 0;
        let continues_db = is_index_known && reachable_indexes.contains(&applied_index);
        continues_db.then(|| self.entries_after(applied_index))
    }

    /// Whether these entries really lead from one db to the other, so that a mismatch after a
    /// replay means damage.
    pub fn connects_dbs(
        &self,
        older_db: &DbAtRaftIndex<'_>,
        newer_db: &DbAtRaftIndex<'_>,
    ) -> Result<bool, mvcc::Error> {
        let membership_fits = self.explains_membership_changes(older_db, newer_db)?;
        let is_ahead_of_its_index = self.has_unapplied_record(older_db)?;
        let last_applied_entry = self.entries_up_to(older_db.applied_index).last();
        let term_fits =
            last_applied_entry.is_none_or(|entry| older_db.is_term_consistent_with(entry));

        Ok(membership_fits && !is_ahead_of_its_index && term_fits)
    }

    /// Whether the entries account for the members that were removed between the dbs, and the dbs
    /// can be of one cluster. If not, a restore or `--force-new-cluster` lies between them.
    fn explains_membership_changes(
        &self,
        older_db: &DbAtRaftIndex<'_>,
        newer_db: &DbAtRaftIndex<'_>,
    ) -> Result<bool, mvcc::Error> {
        let mut expected_removals = members::removed(&older_db.store)?.records;
        let logged_removals =
            self.entries_after(older_db.applied_index).iter().filter_map(EntryRef::removal);
        expected_removals.extend(logged_removals.map(|removal| removal.member));

        let old_members = members::members(&older_db.store)?.records;
        let new_members = members::members(&newer_db.store)?.records;
        let actual_removals = members::removed(&newer_db.store)?.records;

        let explains_all_removals = actual_removals.iter().all(|id| expected_removals.contains(id));
        let may_be_same_cluster = old_members.iter().any(|old| {
            let is_still_member = new_members.iter().any(|new| new.id == old.id);
            is_still_member || expected_removals.contains(&old.id)
        });

        Ok(explains_all_removals && may_be_same_cluster)
    }

    /// Whether the last record of `db` is a put that only an entry after its applied index
    /// contains. A program can add revisions to a db without updating its index.
    fn has_unapplied_record(&self, db: &DbAtRaftIndex<'_>) -> Result<bool, mvcc::Error> {
        let Some(key_bucket) = db.key_space.bucket() else { return Ok(false) };
        let Some(last_item) = key_bucket.last()? else { return Ok(false) };
        let last_record = Record::decode(&last_item)?;
        if last_record.key.tombstone {
            return Ok(false);
        }

        let is_last_put = |write: KeyWrite<'_>| {
            let KeyWrite::Put(put) = write else { return false };
            // In a compressed snapshot, a record may not hold the value itself.
            put.key == last_record.kv.key
                && db
                    .key_space
                    .value_encoding()
                    .decode(last_record.kv.value)
                    .matches_bytes(&put.value)
        };
        let contains_last_put = |entry: &EntryRef<'_>| {
            Decoded::from_entry(entry).operations().any(|operation| is_last_put(operation.change))
        };

        let is_in_applied_entry =
            self.entries_up_to(db.applied_index).iter().rev().any(contains_last_put);
        Ok(!is_in_applied_entry
            && self.entries_after(db.applied_index).iter().any(contains_last_put))
    }
}
