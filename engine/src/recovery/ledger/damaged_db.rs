//! Checks whether the recovered data has the writes on the readable leaf pages of a damaged db.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    intact_db::{IntactDb, RevisionRange},
    leaves::{
        compact_revision_in_meta_bucket, consistent_index_in_meta_bucket, differs_by_disk_damage,
    },
    line::{LedgerLine, MAX_LISTED},
    proof::RecoveryEvidence,
    reason::LossCheckOutcome,
};
use crate::{
    base::limits::Limits,
    formats::{
        bolt::{
            Item,
            page_set::PageSet,
            salvage::{Pages, scan},
        },
        pb::wire::KeyValueRef,
    },
    keyspace::schema::record_id::RecordId,
    keyspace::{
        mvcc::{Error, Record, is_readable_by_clients},
        schema::{MetaRecords, Store, salvaged::SalvageRecord},
        snapshot::Image,
    },
};

/// Damage may change this many records. More differences show another history.
const MAX_DAMAGED_RECORDS: usize = 4;

/// The result of comparing the records on all leaf pages of a damaged db with the recovered data,
/// whether the B+tree reaches these pages or not.
#[derive(Default)]
pub struct DamagedDbScan<'a> {
    /// The highest revision that can be read, or `None` without any record.
    pub highest_revision: Option<i64>,
    /// The first and the last revision after the recovered data's. A revision counts if its record
    /// or its neighbour confirms it.
    later_revisions: Option<RevisionRange>,
    /// The keys of those revisions.
    later_keys: BTreeSet<&'a [u8]>,
    /// The newest revision at which the recovered data has an equal record.
    last_shared_revision: i64,
    /// The revisions at which the recovered data has another key.
    revisions_with_conflicting_key: BTreeSet<i64>,
    /// The first records that the recovered data has with other content, by their keys in the
    /// bucket.
    differing_records: BTreeMap<&'a [u8], DifferingRecord<'a>>,
    /// The db as its B+tree shows it, if both meta pages are intact, and its revision, members and
    /// leases can be read.
    tree_db: Option<IntactDb<'a>>,
    /// The consistent index and the term in its tree, if they can be read.
    consistent_index: Option<u64>,
    term: Option<u64>,
    /// Whether both meta pages are intact, so that no later commit can be hidden.
    has_both_meta_pages: bool,
    /// The highest consistent index in any root page, also in a free one. It may be from before a
    /// restore.
    highest_scanned_index: Option<u64>,
    /// The highest revision of a compaction in any root page, also in a free one.
    pub compact_revision: Option<i64>,
    /// Set if an earlier salvage wrote the file. Its pages are then intact, but it has gaps.
    salvage_record: Option<SalvageRecord>,
}

/// A record of which the damaged file and the recovered data have different copies.
struct DifferingRecord<'a> {
    damaged_db_value: &'a [u8],
    recovered_kv: KeyValueRef<'a>,
}

impl<'a> DamagedDbScan<'a> {
    /// Scans every page of `db_file`, whether its tree reaches that page or not. It notes the
    /// highest revision and consistent index that it finds, and compares each plausible record with
    /// the recovered data, which `evidence` has.
    pub fn read(evidence: &RecoveryEvidence<'_, 'a>, db_file: &'a [u8]) -> Result<Self, Error> {
        let pages = Pages::open(db_file);
        let mut page_scan = Self::from_readable_metadata(db_file);

        let no_pages_to_skip = PageSet::new(pages.count());
        for leaf in scan(&pages, &no_pages_to_skip, evidence.progress)? {
            evidence.progress.go_on()?;
            let mut previous_revision: Option<i64> = None;
            for item in leaf.open(&pages).items() {
                let Ok(key) = Record::key_of(&item) else {
                    page_scan.read_if_meta_bucket(&item);
                    continue;
                };
                let revision = key.revision.main;
                page_scan.highest_revision = page_scan.highest_revision.max(Some(revision));

                let continues_previous_revision =
                    previous_revision.is_none_or(|previous| revision - previous <= 1);
                previous_revision = Some(revision);

                // A tombstone does not repeat its revision in its value, so only its neighbour can
                // confirm it.
                let Ok(kv) = KeyValueRef::decode(item.value) else { continue };
                let is_revision_plausible =
                    kv.mod_revision == revision || (key.tombstone && continues_previous_revision);
                if is_revision_plausible {
                    page_scan.compare_record(
                        evidence.recovered_db,
                        &pages,
                        item,
                        Record { key, kv },
                    )?;
                }
            }
        }
        Ok(page_scan)
    }

    /// Notes the consistent index and the compacted revision, if `item` is etcd's inline bucket
    /// `meta`.
    fn read_if_meta_bucket(&mut self, item: &Item<'_>) {
        self.highest_scanned_index =
            self.highest_scanned_index.max(consistent_index_in_meta_bucket(item));
        self.compact_revision = self.compact_revision.max(compact_revision_in_meta_bucket(item));
    }

    /// Begins the examination of `db_file` with what an ordinary bbolt read still gives: the
    /// consistent index, the term, and the compacted revision, which the db must have reached. What
    /// cannot be read stays unset.
    ///
    /// The revision, members and leases go into `tree_db` only if both meta pages are
    /// intact, because a lost one may hide a later commit.
    fn from_readable_metadata(db_file: &'a [u8]) -> Self {
        let mut page_scan = Self::default();
        let Ok(db) = Image::split(db_file).db(Limits::default()) else { return page_scan };

        if let Ok((meta, _findings)) = MetaRecords::read(&Store::new(db)) {
            page_scan.consistent_index = meta.consistent_index;
            page_scan.term = meta.term;
            let min_reached_revision = meta.compact_revision();
            page_scan.highest_revision = (min_reached_revision > 0).then_some(min_reached_revision);
        }

        page_scan.salvage_record = SalvageRecord::read(&Store::new(db));
        page_scan.has_both_meta_pages = db.metas().slots.iter().all(Result::is_ok);
        if page_scan.has_both_meta_pages {
            page_scan.tree_db = IntactDb::read(db).ok();
        }
        page_scan
    }

    /// Notes whether `recovered_db` lacks, shares or contradicts `record`, which was decoded from
    /// `item` on the damaged `pages`. Of the contradicting records, only the first few are kept for
    /// a vote among the members; a tombstone has no value to vote on.
    fn compare_record(
        &mut self,
        recovered_db: &IntactDb<'a>,
        pages: &Pages<'_>,
        item: Item<'a>,
        record: Record<'a>,
    ) -> Result<(), Error> {
        let revision = record.key.revision.main;
        let kv = record.kv;
        if revision > recovered_db.revision {
            self.add_later_record(revision, kv.key);
            return Ok(());
        }

        if self.salvage_record.as_ref().is_some_and(|it| it.unverified.contains(revision)) {
            return Ok(());
        }

        let Some(recovered_item) = recovered_db.raw_record(item.key)? else { return Ok(()) };
        // Another page has taken the place of a part of this value, so it says nothing.
        if item.value != recovered_item.value
            && differs_by_disk_damage(pages, item.value, recovered_item.value)
        {
            return Ok(());
        }

        let recovered_kv = Record::decode(&recovered_item)?.kv;
        if recovered_kv.key != kv.key {
            self.revisions_with_conflicting_key.insert(revision);
        }

        let are_equal = recovered_kv.key == kv.key
            && recovered_kv.lease == kv.lease
            && recovered_db.value_equals(&recovered_kv, kv.value);
        if are_equal {
            self.last_shared_revision = self.last_shared_revision.max(revision);
        } else if self.differing_records.len() < MAX_LISTED && !record.key.tombstone {
            self.differing_records
                .insert(item.key, DifferingRecord { damaged_db_value: item.value, recovered_kv });
        }
        Ok(())
    }

    /// Notes a record whose revision is above that of the recovered data.
    fn add_later_record(&mut self, revision: i64, key: &'a [u8]) {
        let range =
            self.later_revisions.get_or_insert(RevisionRange { first: revision, last: revision });
        range.first = range.first.min(revision);
        range.last = range.last.max(revision);

        if is_readable_by_clients(key) {
            self.later_keys.insert(key);
        }
    }

    /// Decides whether the recovered data has all writes of this damaged db, and returns the result
    /// as a report. `is_covered_by_wal` says whether the recovered data has all WAL
    /// entries that its server can have written to it.
    pub fn check_for_unrecovered_writes(
        &self,
        evidence: &RecoveryEvidence<'_, '_>,
        is_covered_by_wal: bool,
    ) -> Result<LedgerLine, Error> {
        if let Some(RevisionRange { first, last }) = self.later_revisions {
            let report = LedgerLine::new(LossCheckOutcome::DamagedAndNewer)
                .with_affected_keys(&self.later_keys);
            return Ok(LedgerLine { revisions: Some((first, last)), ..report });
        }
        if self.revisions_with_conflicting_key.len() > MAX_DAMAGED_RECORDS {
            return Ok(LedgerLine::new(LossCheckOutcome::DamagedWithConflictingKeys));
        }

        let unverified_keys = self.keys_with_unverified_value(evidence)?;
        if !unverified_keys.is_empty() {
            return Ok(LedgerLine::new(LossCheckOutcome::DamagedWithConflictingValues)
                .with_affected_keys(&unverified_keys));
        }

        let reason = if is_covered_by_wal {
            LossCheckOutcome::DamagedButCoveredByWal
        } else if self.is_contained_salvage(evidence.recovered_db) {
            LossCheckOutcome::SalvagedAndNotNewer
        } else if self.ends_with_same_entry(evidence.recovered_db) {
            LossCheckOutcome::DamagedButEndsAtSameEntry
        } else if self.is_earlier_than(evidence) {
            LossCheckOutcome::DamagedButEarlier
        } else {
            LossCheckOutcome::DamagedWithUnknownEnd
        };
        Ok(LedgerLine::new(reason))
    }

    /// The keys whose value in the recovered data may be corrupt, because this damaged db has
    /// another record at the same revision. `differing_records` has both versions of such records.
    ///
    /// `evidence` gives access to all dbs and WALs of the recovery. The recovered data's version is
    /// trusted if at least two members have it and fewer have the other one, or if a WAL, which has
    /// checksums, has its put.
    fn keys_with_unverified_value(
        &self,
        evidence: &RecoveryEvidence<'_, '_>,
    ) -> Result<BTreeSet<&'a [u8]>, Error> {
        let mut unverified_keys = BTreeSet::new();
        // The checksums of the WAL then cover every recovered value.
        let are_values_covered_by_wal_checksums = evidence.is_rebuilt_from_wal;
        if are_values_covered_by_wal_checksums {
            return Ok(unverified_keys);
        }

        for (encoded_revision, DifferingRecord { damaged_db_value, recovered_kv }) in
            &self.differing_records
        {
            let record_id = RecordId::for_revision(encoded_revision.to_vec());
            let is_verified = evidence
                .recovered_value_wins_vote(&record_id, Some(damaged_db_value))?
                || evidence.has_recovered_put(recovered_kv);
            if !is_verified {
                unverified_keys.insert(recovered_kv.key);
            }
        }
        Ok(unverified_keys)
    }

    /// Whether an earlier salvage wrote this db, and it has nothing that `recovered_db` lacks. The
    /// file has no unreadable pages, so its gaps hide no write.
    fn is_contained_salvage(&self, recovered_db: &IntactDb<'_>) -> bool {
        let (Some(record), Some(db)) = (&self.salvage_record, &self.tree_db) else {
            return false;
        };
        let has_no_later_changes = || {
            record.consistent_index <= Some(recovered_db.applied_index)
                || db.leases_and_auth.differences_from(&recovered_db.leases_and_auth).is_empty()
        };
        let is_not_newer = record.revision < recovered_db.revision
            || (record.revision == recovered_db.revision && has_no_later_changes());

        is_not_newer
            && self.last_shared_revision > 0
            && self.revisions_with_conflicting_key.is_empty()
    }

    /// Whether this damaged db is shown to end with the same raft entry as `recovered_db`, and to
    /// have no other keys, leases or users. Then it has no write of its own.
    fn ends_with_same_entry(&self, recovered_db: &IntactDb<'_>) -> bool {
        // etcd 3.4, which stores no term, changes its leases without a new index.
        let is_index_reliable = recovered_db.is_from_etcd_3_5_or_later();
        let has_same_leases_and_auth = match &self.tree_db {
            Some(tree_db) => {
                tree_db.revision == recovered_db.revision
                    && tree_db
                        .leases_and_auth
                        .differences_from(&recovered_db.leases_and_auth)
                        .is_empty()
            }
            None => is_index_reliable,
        };

        // A free root page with a higher index shows that the active root is stale, unless a
        // restore has reset the index.
        let may_index_be_reset = recovered_db.is_known_to_be_restored();
        let freed_page_shows_later_commit =
            !may_index_be_reset && self.highest_scanned_index > Some(recovered_db.applied_index);
        let is_last_commit_visible = self.has_both_meta_pages && !freed_page_shows_later_commit;

        let shares_any_record = self.last_shared_revision > 0;
        let is_same_timeline = shares_any_record && self.revisions_with_conflicting_key.is_empty();
        let has_same_last_entry = self.consistent_index == Some(recovered_db.applied_index)
            && self.term == recovered_db.term;
        is_last_commit_visible
            && has_same_leases_and_auth
            && is_same_timeline
            && has_same_last_entry
    }

    /// Whether this damaged db is just an earlier version of `recovered_db`, so that its unreadable
    /// pages hide no lost write.
    ///
    /// Its bbolt tree must still show its last revision, no scanned page may have a higher
    /// one, and the recovered data must have an equal record at that revision. One raft log must
    /// also be able to lead from there to the recovered data, without `--force-new-cluster`. If
    /// that log alone has produced the recovered data, it outweighs the index in this db.
    fn is_earlier_than(&self, evidence: &RecoveryEvidence<'_, '_>) -> bool {
        let (Some(tree_db), recovered_db) = (&self.tree_db, evidence.recovered_db) else {
            return false;
        };
        let is_index_damaged = evidence.is_rebuilt_from_wal
            && !recovered_db.is_known_to_be_restored()
            && self.consistent_index > Some(recovered_db.applied_index);
        self.highest_revision == Some(tree_db.revision)
            && self.last_shared_revision == tree_db.revision
            && tree_db.revision < recovered_db.revision
            && (is_index_damaged || tree_db.may_be_earlier_state_of(recovered_db))
    }

    /// Whether this damaged file has records that equal those of the recovered data after
    /// `revision`, and no other keys or later revisions. Then its member numbered its writes as the
    /// recovered data does. A few records with other values are put down to the damage.
    pub fn agrees_after(&self, revision: i64) -> bool {
        self.last_shared_revision > revision
            && self.revisions_with_conflicting_key.is_empty()
            && self.differing_records.len() <= MAX_DAMAGED_RECORDS
            && self.later_revisions.is_none()
    }

    /// Whether this damaged file has records with a higher revision than the recovered data has.
    pub fn has_later_records(&self) -> bool {
        self.later_revisions.is_some()
    }

    /// The raft index of the last entry that this damaged db has applied, if that can be read.
    /// Normally that is its consistent index. But a lost bbolt meta page may have pointed to a
    /// later commit, so then every root page in the file counts, also a free one.
    pub fn last_applied_index(&self) -> Option<u64> {
        let is_consistent_index_current =
            self.has_both_meta_pages && self.consistent_index.is_some();
        if is_consistent_index_current {
            self.consistent_index
        } else {
            self.consistent_index.max(self.highest_scanned_index)
        }
    }
}
