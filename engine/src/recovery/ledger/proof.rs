//! Tracks which dbs and WAL entries the recovered data is known to have so far. Each of them is
//! evidence for the parts that are checked later.

use std::collections::BTreeSet;

use super::{
    intact_db::{DbPosition, IntactDb},
    leases_and_auth::{has_write, remove_differences_explained_by},
    leaves::find_values_on_any_page,
    line::LedgerLine,
    log_entries::{
        BEFORE_FIRST_INDEX, WalEntries, are_consecutive, entries_after, entries_up_to, entry_at,
    },
    parts::DbAndWal,
    reason::WalEvidence,
    wal_match::{WalMatch, match_wal_with_db},
};
use crate::{
    base::{ids::MemberId, progress::Progress},
    formats::pb::{
        requestpb::KeyWrite,
        wire::{EntryRef, KeyValueRef},
    },
    keyspace::schema::record_id::RecordId,
    keyspace::{mvcc::Error, schema::bucket},
    recovery::input_index::{InputIndex, PerInput},
};

/// The entries of a WAL that the recovered data has: all from the beginning up to `last_index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecoveredPrefix {
    /// The raft index of the last recovered entry.
    pub last_index: u64,
    /// Whether the recovered data numbers its entries as that log does: no restore or forced start
    /// lies between.
    pub is_same_raft_log: bool,
    pub evidence: WalEvidence,
}

impl RecoveredPrefix {
    pub fn in_same_raft_log(last_index: u64, evidence: WalEvidence) -> Self {
        Self { last_index, is_same_raft_log: true, evidence }
    }

    /// Whether the prefix rests on the assumption that its db precedes the restored backup.
    pub fn is_only_assumed(&self) -> bool {
        self.evidence == WalEvidence::AppliedToDbBeforeRestoredBackup
    }
}

/// The WAL of an input, of which the recovered data is known to have entries.
struct RecoveredWal<'p, 'a> {
    wal: &'p WalEntries<'a>,
    recovered_prefix: RecoveredPrefix,
}

impl<'p, 'a> RecoveredWal<'p, 'a> {
    fn recovered_entries(&self) -> &'p [EntryRef<'a>] {
        self.wal.up_to(self.recovered_prefix.last_index)
    }
}

/// The entries of the recovered data's own log after some index, as far as the inputs have them.
pub struct LaterEntries<'a> {
    pub entries: Vec<EntryRef<'a>>,
    /// Whether they are all that the recovered data has applied since.
    pub is_complete: bool,
}

/// The recovered data, and all that the inputs have shown about it so far.
pub struct RecoveryEvidence<'p, 'a> {
    pub recovered_db: &'p IntactDb<'a>,
    /// Whether the recovered data comes from WAL entries alone, without any db file.
    pub is_rebuilt_from_wal: bool,
    pub inputs: &'p [DbAndWal<'a>],
    /// For each input, how far the recovered data has its log.
    prefix_by_input: Vec<Option<RecoveredPrefix>>,
    /// The inputs whose dbs the recovered data contains, the newest first.
    pub contained_inputs: Vec<&'p DbAndWal<'a>>,
    /// The inputs whose dbs are only assumed to precede the restored backup.
    pub assumed_inputs: BTreeSet<InputIndex>,
    /// The reports of an earlier recovery, if the base was rebuilt by repeating that recovery.
    pub reports_of_earlier_recovery: &'p [LedgerLine],
    pub progress: &'p dyn Progress,
}

impl<'p, 'a> RecoveryEvidence<'p, 'a> {
    /// Starts to collect evidence of which dbs and WALs of the `inputs` are in `recovered_db`. At
    /// first, none is known.
    pub fn new(
        recovered_db: &'p IntactDb<'a>,
        is_rebuilt_from_wal: bool,
        inputs: &'p [DbAndWal<'a>],
        progress: &'p dyn Progress,
    ) -> Self {
        let prefix_by_input = vec![None; inputs.len()];
        Self {
            recovered_db,
            is_rebuilt_from_wal,
            inputs,
            prefix_by_input,
            contained_inputs: Vec::new(),
            assumed_inputs: BTreeSet::new(),
            reports_of_earlier_recovery: &[],
            progress,
        }
    }

    /// How far the recovered data is known to have the WAL of an input.
    pub fn recovered_prefix_of(&self, input_index: InputIndex) -> Option<RecoveredPrefix> {
        self.prefix_by_input.for_input(input_index).copied().flatten()
    }

    /// Records that the recovered data has the WAL of the input at `input_index`, as far as
    /// `recovered_prefix` says. Other WALs that have the same entries are then contained too, so
    /// this goes on until nothing new follows.
    pub fn record_recovered_prefix(
        &mut self,
        input_index: InputIndex,
        recovered_prefix: RecoveredPrefix,
    ) {
        let mut pending = vec![(input_index, recovered_prefix)];
        while let Some((input_index, recovered_prefix)) = pending.pop() {
            let Some(recorded) = self.prefix_by_input.for_input_mut(input_index) else {
                continue;
            };
            if recorded.is_some_and(|recorded| recorded.last_index >= recovered_prefix.last_index) {
                continue;
            }
            *recorded = Some(recovered_prefix);

            for input in self.inputs {
                if let Some(wal) = &input.wal
                    && let Some(shared_prefix) = self.prefix_by_shared_entries(wal)
                {
                    pending.push((input.input_index, shared_prefix));
                }
            }
        }
    }

    /// The WALs of which the recovered data has a prefix, even if a restore came after it.
    fn recovered_wals(&self) -> impl Iterator<Item = RecoveredWal<'p, 'a>> {
        self.inputs.iter().zip(&self.prefix_by_input).filter_map(|(input, recovered_prefix)| {
            Some(RecoveredWal { wal: input.wal.as_ref()?, recovered_prefix: (*recovered_prefix)? })
        })
    }

    /// The WALs that are copies of the recovered data's own raft log, with no restore or forced
    /// start in between, and up to which entry the recovered data has each.
    fn copies_of_recovered_log(&self) -> impl Iterator<Item = RecoveredWal<'p, 'a>> {
        self.recovered_wals()
            .filter(|recovered_wal| recovered_wal.recovered_prefix.is_same_raft_log)
    }

    /// The entries of the recovered data's raft log, as one slice for each input whose WAL is a
    /// copy of that log. Each slice ends with the last entry that the recovered data is known to
    /// have applied. The slices may overlap or leave gaps.
    pub fn recovered_log_slices(&self) -> impl Iterator<Item = &'p [EntryRef<'a>]> {
        self.copies_of_recovered_log().map(|copy| copy.recovered_entries())
    }

    /// Whether any input has a part of the recovered data's own raft log.
    pub fn has_wal_of_recovered_db(&self) -> bool {
        self.recovered_log_slices().next().is_some()
    }

    /// If a snapshot restore is known to have begun the recovered data's raft log, the index of the
    /// last entry that the restore wrote.
    pub fn restore_index(&self) -> Option<u64> {
        self.copies_of_recovered_log().find_map(|copy| copy.wal.restore_index)
    }

    /// Whether the recovered data's raft log began with a restore, and no client wrote anything
    /// between that restore and the entry `raft_index`.
    pub fn is_freshly_restored_at(&self, raft_index: u64) -> bool {
        let Some(restore_index) = self.restore_index() else { return false };
        if restore_index > raft_index {
            return false;
        }

        let since_restore = self.entries_after(restore_index);
        since_restore.is_complete && !has_write(entries_up_to(&since_restore.entries, raft_index))
    }

    /// Collects the entries of the recovered data's own raft log after `raft_index`, from all
    /// inputs that have some of them. The result is complete if it has every entry up to the
    /// recovered data's last one, and no forced start of a new cluster has overridden any.
    pub fn entries_after(&self, raft_index: u64) -> LaterEntries<'a> {
        let mut contiguous_slices = Vec::from_iter(
            self.recovered_log_slices().flat_map(|slice| slice.chunk_by(are_consecutive)),
        );
        contiguous_slices.sort_by_key(|slice| slice.first().map(|entry| entry.index));

        let mut entries: Vec<EntryRef<'a>> = Vec::new();
        for slice in contiguous_slices {
            let applied_entries = entries_up_to(slice, self.recovered_db.applied_index);
            let last_collected_index = entries.last().map_or(raft_index, |entry| entry.index);
            entries.extend_from_slice(entries_after(applied_entries, last_collected_index));
        }

        // The db may have applied entries that a forced start then discarded.
        let mut discarded_entries = self
            .recovered_wals()
            .flat_map(|recovered_wal| recovered_wal.wal.discarded_runs.iter().flatten());
        let has_forced_new_cluster = discarded_entries.any(|entry| entry.index > raft_index)
            || entries.iter().any(EntryRef::is_forced_removal);
        let has_no_gap =
            self.recovered_db.applied_index.checked_sub(raft_index) == Some(entries.len() as u64);
        LaterEntries { entries, is_complete: has_no_gap && !has_forced_new_cluster }
    }

    /// If `wal` has entries in common with a WAL that the recovered data is known to have, returns
    /// up to which raft index the recovered data therefore has `wal` too.
    pub fn prefix_by_shared_entries(&self, wal: &WalEntries<'_>) -> Option<RecoveredPrefix> {
        let prefix_shared_with = |recovered_wal: RecoveredWal<'_, '_>| {
            let last_index = wal.last_shared_index(recovered_wal.recovered_entries())?;
            let known_prefix = recovered_wal.recovered_prefix;
            let evidence = if known_prefix.is_only_assumed() {
                known_prefix.evidence
            } else {
                WalEvidence::SameEntries
            };
            Some(RecoveredPrefix { last_index, evidence, ..known_prefix })
        };
        self.recovered_wals().filter_map(prefix_shared_with).max_by_key(|prefix| {
            (prefix.last_index, prefix.is_same_raft_log, !prefix.is_only_assumed())
        })
    }

    /// Whether `wal` has entries of the recovered data's own raft log. Entries from before a
    /// restore or a forced start do not count, even if the recovered data has their writes.
    pub fn shares_recovered_entries(&self, wal: &WalEntries<'_>) -> bool {
        self.prefix_by_shared_entries(wal)
            .is_some_and(|shared_entries| shared_entries.is_same_raft_log)
    }

    /// The first entry of the recovered log for whose index `wal` has another term or other data.
    pub fn first_conflict(&self, wal: &WalEntries<'_>) -> Option<EntryRef<'a>> {
        self.first_conflict_after(wal, BEFORE_FIRST_INDEX)
    }

    /// Like [`Self::first_conflict`], but only compares the entries after the raft `index`.
    pub fn first_conflict_after(&self, wal: &WalEntries<'_>, index: u64) -> Option<EntryRef<'a>> {
        self.recovered_log_slices()
            .filter_map(|slice| wal.first_conflict_with(slice, index))
            .min_by_key(|entry| entry.index)
    }

    /// The index of the last entry that a start with `--force-new-cluster` wrote into the recovered
    /// data's raft log, if an input shows one.
    pub fn force_new_cluster_index(&self) -> Option<u64> {
        self.recovered_log_slices()
            .filter_map(|slice| slice.iter().rfind(|entry| entry.is_forced_removal()))
            .map(|entry| entry.index)
            .max()
    }

    /// Counts the recovered data's voters whose WAL is among the inputs, is a copy of the recovered
    /// data's raft log, and has not lost its last entry. Callers use it to tell whether a quorum
    /// could have acknowledged a write that none of these WALs has.
    fn count_complete_voter_wals(&self) -> usize {
        let wals = self.copies_of_recovered_log().map(|copy| copy.wal);
        let complete_wals = wals.filter(|wal| wal.has_entry(wal.last_known_index));
        let owners = BTreeSet::from_iter(complete_wals.filter_map(|wal| wal.owner));
        owners.intersection(&self.recovered_db.voters).count()
    }

    /// Whether no election can replace the recovered data's entry at the raft `index`. That is so
    /// if a WAL or a db shows that it is committed, or if the inputs have whole WALs of at least
    /// half of the voters, because every majority then includes one of them.
    pub fn is_safe_from_elections(&self, index: u64) -> bool {
        let is_committed_in_wal = self
            .copies_of_recovered_log()
            .any(|copy| copy.wal.commit_index.min(copy.recovered_prefix.last_index) >= index);
        let is_committed_in_db = self.newest_db_commit_index() >= Some(index);

        let half_of_voters = self.recovered_db.voters.len().div_ceil(2);
        let has_wal_from_every_quorum = self.count_complete_voter_wals() >= half_of_voters;

        is_committed_in_wal || is_committed_in_db || has_wal_from_every_quorum
    }

    /// The index up to which the newest contained db shows the log to be committed. All that a db
    /// has applied is committed, unless a WAL replay went beyond the commit index.
    fn newest_db_commit_index(&self) -> Option<u64> {
        let newest_input = self.contained_inputs.first()?;
        match newest_input.committed_position {
            Some(position) => Some(position.applied_index),
            None => newest_input.db.as_ref().map(|db| db.applied_index),
        }
    }

    /// Whether the inputs have the WALs of at least half of the recovered data's voters up to their
    /// last entries. Every quorum includes one of those voters, so each acknowledged write has
    /// reached one of these WALs.
    pub fn wals_cover_every_quorum(&self) -> bool {
        2 * self.count_complete_voter_wals() >= self.recovered_db.voters.len().max(1)
    }

    /// Whether the recovered data's cluster left its earlier membership, `former_voters`, by
    /// ordinary removals, which lose no write.
    ///
    /// A forced start of a new cluster removes all voters but one at once, and that one may have
    /// lagged. It is ruled out if the recovered data's log shows none, and either every old voter
    /// was removed, or one of them was removed by an ordinary request.
    pub fn were_voters_removed_normally(&self, former_voters: &BTreeSet<MemberId>) -> bool {
        if self.force_new_cluster_index().is_some() {
            return false;
        }
        let were_all_voters_removed = former_voters.is_subset(&self.recovered_db.removed_members);
        if were_all_voters_removed {
            return true;
        }

        // A forced start removes all other voters at once, and leaves none for an ordinary removal.
        let mut removals = self.recovered_log_slices().flatten().filter_map(EntryRef::removal);
        removals.any(|removal| !removal.is_forced && former_voters.contains(&removal.member))
    }

    /// Whether the recovered data's own raft log made the revisions that `db` has at `position`. It
    /// compares the writes before that point with the db's last revisions, and is unknown if no
    /// input has those entries.
    pub fn match_with_recovered_log(
        &self,
        db: &IntactDb<'_>,
        position: DbPosition,
    ) -> Result<WalMatch, Error> {
        let longest_slice = self
            .recovered_log_slices()
            .filter(|slice| entry_at(slice, position.applied_index).is_some())
            .map(|slice| entries_up_to(slice, position.applied_index))
            .max_by_key(|slice| slice.len());

        match longest_slice {
            Some(entries) => match_wal_with_db(db, position.revision, entries),
            None => Ok(WalMatch::Unknown),
        }
    }

    /// `differing_records` has the leases, users and roles in which an older db differs from the
    /// recovered data. Removes those that the recovered data's own entries after the raft `index`
    /// change, because that explains their difference. Returns `false` if some of these entries are
    /// in no input, so that the rest may have an explanation too.
    pub fn remove_differences_explained_after(
        &self,
        differing_records: &mut BTreeSet<RecordId>,
        index: u64,
    ) -> bool {
        let mut has_all_entries = true;
        let mut last_visited_index = index;

        while last_visited_index < self.recovered_db.applied_index && !differing_records.is_empty()
        {
            let next_in_each_slice = self
                .recovered_log_slices()
                .filter_map(|slice| entries_after(slice, last_visited_index).first());
            let Some(next_entry) = next_in_each_slice.min_by_key(|entry| entry.index) else {
                return false;
            };

            let follows_without_gap = next_entry.index - 1 == last_visited_index;
            has_all_entries &= follows_without_gap;
            last_visited_index = next_entry.index;
            remove_differences_explained_by(differing_records, next_entry);
        }
        has_all_entries
    }

    /// Whether a WAL entry that the recovered data has applied puts exactly the key, value and
    /// lease of `kv`. A WAL has checksums and a db has none, so this shows that the value is
    /// undamaged.
    pub fn has_recovered_put(&self, kv: &KeyValueRef<'_>) -> bool {
        let is_matching_put = |write: KeyWrite<'_>| match write {
            KeyWrite::Put(put) => {
                put.key == kv.key && put.value == kv.value && put.lease == kv.lease
            }
            KeyWrite::Delete(_) => false,
        };

        // Searching the bytes is much faster than decoding each entry.
        let key_finder = memchr::memmem::Finder::new(kv.key);
        let entries =
            self.recovered_wals().flat_map(|recovered_wal| recovered_wal.recovered_entries());
        let entries_with_key = entries.filter(|entry| key_finder.find(entry.data).is_some());
        entries_with_key
            .filter_map(EntryRef::request)
            .any(|request| request.writes().any(is_matching_put))
    }

    /// Whether at least two members have the recovered value of a record, and fewer have
    /// `other_db_value`. The readable pages of a damaged db count too. A backup has no vote.
    pub fn recovered_value_wins_vote(
        &self,
        record_id: &RecordId,
        other_db_value: Option<&[u8]>,
    ) -> Result<bool, Error> {
        let recovered_value = self.recovered_db.normalized_value(record_id)?;
        let mut members_with_recovered_value = BTreeSet::new();
        let mut members_with_other_value = BTreeSet::new();

        for input in self.inputs {
            let Some(member) = input.member_id() else { continue };
            let values = self.values_of_record_in(input, record_id)?;
            if values.contains(&recovered_value) {
                members_with_recovered_value.insert(member);
            }
            if values.contains(&other_db_value) {
                members_with_other_value.insert(member);
            }
        }

        let has_independent_confirmation = members_with_recovered_value.len() >= 2;
        Ok(has_independent_confirmation
            && members_with_recovered_value.len() > members_with_other_value.len())
    }

    /// The values that `input` has for a record, in its intact db and on the pages of its damaged
    /// db. An element is `None` if the input shows that the record does not exist.
    fn values_of_record_in<'i>(
        &self,
        input: &'i DbAndWal<'_>,
        record_id: &RecordId,
    ) -> Result<Vec<Option<&'i [u8]>>, Error> {
        let mut values = Vec::new();
        if let Some(db) = &input.db {
            let value = db.normalized_value(record_id)?;
            // An earlier db may lack a record for a good reason.
            let is_absence_meaningful = db.applied_index == self.recovered_db.applied_index;
            if value.is_some() || is_absence_meaningful {
                values.push(value);
            }
        }

        if let Some(db_file) = input.damaged_db
            && record_id.bucket == bucket::KEY
        {
            let copies = find_values_on_any_page(db_file, &record_id.key, self.progress)?;
            values.extend(copies.into_iter().map(Some));
        }
        Ok(values)
    }

    /// Whether more intact dbs have the recovered copy of a record than the conflicting one. That
    /// proves little, because they may all have inherited it from one member.
    pub fn recovered_value_has_more_dbs(
        &self,
        record_id: &RecordId,
        other_db_value: Option<&[u8]>,
    ) -> Result<bool, Error> {
        let recovered_value = self.recovered_db.normalized_value(record_id)?;
        let mut dbs_with_recovered_value = 0;
        let mut dbs_with_other_value = 0;

        for db in self.inputs.iter().filter_map(|input| input.db.as_ref()) {
            let value = db.normalized_value(record_id)?;
            dbs_with_recovered_value += usize::from(value == recovered_value);
            dbs_with_other_value += usize::from(value == other_db_value);
        }

        let do_both_values_exist = recovered_value.is_some() && other_db_value.is_some();
        Ok(do_both_values_exist && dbs_with_recovered_value > dbs_with_other_value)
    }
}
