//! The line of a damaged db, from the leaves that can still be read.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    leaves::{compaction_in, index_in, is_overwritten},
    line::{LedgerLine, MAX_LISTED},
    proof::Proof,
    reason::Reason,
    stored::Stored,
};
use crate::{
    base::limits::Limits,
    formats::bolt::{
        Item,
        page_set::PageSet,
        salvage::{Pages, scan},
    },
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{Error, Record, is_readable as is_client_key},
    keyspace::schema::{MetaRecords, Store, bucket},
    keyspace::snapshot::Image,
};

/// Damage changes the keys of a few records. More show another history.
const FEW: usize = 4;

/// The records on all leaves of a file, whether its tree reaches them or not.
#[derive(Default)]
pub struct Remains<'a> {
    /// The highest revision that can be read, or `None` without any record.
    pub highest_revision: Option<i64>,
    /// The first and the last revision after the state's. A revision counts if its record or its neighbour confirms it.
    later_revisions: Option<(i64, i64)>,
    /// The keys of those revisions.
    later_keys: BTreeSet<&'a [u8]>,
    /// The newest revision at which the state has an equal record.
    newest_shared_revision: i64,
    /// The revisions at which the state has another key.
    revisions_with_other_key: BTreeSet<i64>,
    /// The first records that the state has with other content, by their keys in the bucket.
    disputed: BTreeMap<&'a [u8], DisputedRecord<'a>>,
    /// What the tree says, if its ends and its small buckets can be read.
    tree: Option<Stored<'a>>,
    /// The consistent index and the term in its tree, if they can be read.
    consistent_index: Option<u64>,
    term: Option<u64>,
    /// Whether both meta pages are intact, so that no later commit can be hidden.
    has_both_metas: bool,
    /// The highest consistent index in any root page, also in a free one. It may be from before a restore.
    highest_index_in_any_root: Option<u64>,
    /// The highest revision of a compaction in any root page, also in a free one.
    pub compacted: Option<i64>,
}

/// A record of which the damaged file and the state have different copies.
struct DisputedRecord<'a> {
    in_file: &'a [u8],
    in_state: KeyValueRef<'a>,
}

impl<'a> Remains<'a> {
    /// Scans every page of the damaged db file `bytes`, whether its tree reaches that page or not. It notes the highest revision and
    /// consistent index that it finds, and compares each plausible record with the recovered state, which `proof` has.
    pub fn read(proof: &Proof<'_, 'a>, bytes: &'a [u8]) -> Result<Self, Error> {
        let pages = Pages::open(bytes);
        let mut remains = Self::of_tree(bytes);
        for leaf in scan(&pages, &PageSet::new(pages.count()), proof.progress)? {
            proof.progress.go_on()?;
            let mut previous_revision: Option<i64> = None;
            for item in leaf.open(&pages).items() {
                let Ok(key) = Record::key_of(&item) else {
                    remains.highest_index_in_any_root =
                        remains.highest_index_in_any_root.max(index_in(&item));
                    remains.compacted = remains.compacted.max(compaction_in(&item));
                    continue;
                };
                let revision = key.revision.main;
                remains.highest_revision = remains.highest_revision.max(Some(revision));
                // A tombstone does not repeat its revision in its value, so only its neighbour can confirm it.
                let follows_neighbour =
                    previous_revision.is_none_or(|previous| revision - previous <= 1);
                previous_revision = Some(revision);
                if let Ok(kv) = KeyValueRef::decode(item.value)
                    && (kv.mod_revision == revision || (key.tombstone && follows_neighbour))
                {
                    remains.compare_record(proof.state, &pages, item, Record { key, kv })?;
                }
            }
        }
        Ok(remains)
    }

    /// Begins the examination of the damaged db file `bytes` with what an ordinary bbolt read still gives: the consistent index,
    /// the term, and the compacted revision, which the db must have reached. What cannot be read stays unset.
    ///
    /// The revision, members and leases go into `tree` only if both meta pages are intact, because a lost one may hide a later
    /// commit.
    fn of_tree(bytes: &'a [u8]) -> Self {
        let mut remains = Self::default();
        let Ok(db) = Image::split(bytes).db(Limits::default()) else { return remains };
        if let Ok((meta, _)) = MetaRecords::read(&Store::new(db)) {
            (remains.consistent_index, remains.term) = (meta.consistent_index, meta.term);
            remains.highest_revision =
                Some(meta.compact_revision()).filter(|revision| *revision > 0);
        }
        remains.has_both_metas = db.metas().slots.iter().all(Result::is_ok);
        if remains.has_both_metas {
            remains.tree = Stored::read(db).ok();
        }
        remains
    }

    /// Notes whether the recovered `state` lacks, shares or contradicts `record`, which was decoded from `item` on the damaged `pages`.
    /// Of the contradicting records, only the first few are kept for a vote among the members; a tombstone has no value to vote on.
    fn compare_record(
        &mut self,
        state: &Stored<'a>,
        pages: &Pages<'_>,
        item: Item<'a>,
        record: Record<'a>,
    ) -> Result<(), Error> {
        let (revision, kv) = (record.key.revision.main, record.kv);
        if revision > state.revision {
            let (first, last) = self.later_revisions.unwrap_or((revision, revision));
            self.later_revisions = Some((first.min(revision), last.max(revision)));
            if is_client_key(kv.key) {
                self.later_keys.insert(kv.key);
            }
            return Ok(());
        }
        let Some(in_state) = state.item(item.key)? else { return Ok(()) };
        // Another page has taken the place of a part of this value, so it says nothing.
        if item.value != in_state.value && is_overwritten(pages, item.value, in_state.value) {
            return Ok(());
        }
        let in_state = Record::decode(&in_state)?.kv;
        if in_state.key != kv.key {
            self.revisions_with_other_key.insert(revision);
        }
        if (in_state.key, in_state.lease) == (kv.key, kv.lease)
            && state.space.form().value(in_state.value).is(kv.value)
        {
            self.newest_shared_revision = self.newest_shared_revision.max(revision);
        } else if self.disputed.len() < MAX_LISTED && !record.key.tombstone {
            self.disputed.insert(item.key, DisputedRecord { in_file: item.value, in_state });
        }
        Ok(())
    }

    /// Decides whether the recovered state has all writes of this damaged db, and returns the result as a line of the ledger.
    /// `is_covered_by_wal` says whether the state has all WAL entries that its server can have written to it.
    pub fn line(
        &self,
        proof: &Proof<'_, '_>,
        is_covered_by_wal: bool,
    ) -> Result<LedgerLine, Error> {
        if self.later_revisions.is_some() {
            let line = LedgerLine::new(Reason::DamagedAndNewer).with_keys(&self.later_keys);
            return Ok(LedgerLine { revisions: self.later_revisions, ..line });
        }
        // Damage can change the keys of a few records. If more revisions have another key than in the state, the histories
        // differ.
        if self.revisions_with_other_key.len() > FEW {
            return Ok(LedgerLine::new(Reason::DamagedWithOtherKeys));
        }
        let unsettled = self.unsettled_keys(proof)?;
        if !unsettled.is_empty() {
            return Ok(LedgerLine::new(Reason::DamagedWithOtherValues).with_keys(&unsettled));
        }
        Ok(LedgerLine::new(if is_covered_by_wal {
            Reason::DamagedButCoveredByLog
        } else if self.ends_with_same_entry(proof.state) {
            Reason::DamagedButEndsWithState
        } else if self.is_earlier_than(proof.state) {
            Reason::DamagedButEarlier
        } else {
            Reason::DamagedWithUnknownEnd
        }))
    }

    /// The keys whose value in the recovered state may be corrupt, because this damaged db has another record at the same
    /// revision. `disputed` has both versions of such records.
    ///
    /// `proof` gives access to all dbs and WALs of the recovery. The state's version is trusted if at least two members have it
    /// and fewer have the other one, or if a WAL, which has checksums, has its put.
    fn unsettled_keys(&self, proof: &Proof<'_, '_>) -> Result<BTreeSet<&'a [u8]>, Error> {
        let mut keys = BTreeSet::new();
        // The checksums of the log then cover every value of the state.
        if proof.is_rebuilt_from_wal {
            return Ok(keys);
        }
        for (key, DisputedRecord { in_file, in_state }) in &self.disputed {
            if !proof.members_confirm_record(&(bucket::KEY, key.to_vec()), Some(in_file))?
                && !proof.has_logged_put(in_state)
            {
                keys.insert(in_state.key);
            }
        }
        Ok(keys)
    }

    /// Whether this damaged db is shown to end with the same raft entry as the recovered `state`, and to have no other keys, leases or
    /// users. Then it has no write of its own.
    ///
    /// `tree` is what an ordinary bbolt read of the file still gives, and its `subjects` are its leases, users and roles.
    fn ends_with_same_entry(&self, state: &Stored<'_>) -> bool {
        // etcd 3.4, which stores no term, changes its leases without a new index.
        let has_same_leases_and_users = match &self.tree {
            Some(tree) => {
                tree.revision == state.revision
                    && tree.subjects.differing(&state.subjects).is_empty()
            }
            None => state.term.is_some(),
        };
        // A free root page with a higher index shows that the active root is stale, unless a restore has reset the index.
        let has_stale_root = self.highest_index_in_any_root > Some(state.index)
            && state.lowest_start_revision() == 1;
        // At least one equal record must show that both have one history.
        self.has_both_metas
            && !has_stale_root
            && has_same_leases_and_users
            && self.newest_shared_revision > 0
            && self.revisions_with_other_key.is_empty()
            && (self.consistent_index, self.term) == (Some(state.index), state.term)
    }

    /// Whether this damaged db is just an earlier version of the recovered `state`, so that its unreadable pages hide no lost
    /// write.
    ///
    /// Its bbolt `tree` must still show its last revision, no scanned page may have a higher one, and the state must have an
    /// equal record at that revision. One raft log must also be able to lead from there to the state, without
    /// `--force-new-cluster`.
    fn is_earlier_than(&self, state: &Stored<'_>) -> bool {
        let Some(tree) = &self.tree else { return false };
        self.highest_revision == Some(tree.revision)
            && self.newest_shared_revision == tree.revision
            && tree.revision < state.revision
            && tree.may_precede_without_forced_start(tree.end(), state)
    }

    /// Whether this damaged file has records that equal those of the recovered state after `revision`, and no other keys or later
    /// revisions. Then its member numbered its writes as the state does. A few records with other values are put down to the damage.
    pub fn confirms_records_after(&self, revision: i64) -> bool {
        self.newest_shared_revision > revision
            && self.revisions_with_other_key.is_empty()
            && self.disputed.len() <= FEW
            && self.later_revisions.is_none()
    }

    /// Whether this damaged file has records with a higher revision than the recovered state has.
    pub fn has_later_records(&self) -> bool {
        self.later_revisions.is_some()
    }

    /// The raft index of the last entry that this damaged db has applied, if that can be read. Normally that is its consistent
    /// index. But a lost bbolt meta page may have pointed to a later commit, so then every root page in the file counts, also a
    /// free one.
    pub fn last_index(&self) -> Option<u64> {
        if self.has_both_metas && self.consistent_index.is_some() {
            self.consistent_index
        } else {
            self.consistent_index.max(self.highest_index_in_any_root)
        }
    }
}
