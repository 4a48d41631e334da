//! Decides whether a later db contains an earlier one: by their records, by the entries between
//! them, and by their leases and users.

use super::{
    db_pair_auth::DbOrder,
    db_pair_entries::EntryEvidence,
    intact_db::{DbPosition, EMPTY_DB_REVISION, IntactDb, is_revision_bump, revision_of},
    line::{LedgerLine, TimelineRelation},
    parts::DbAndWal,
    proof::{ContainedWal, ContainmentProof},
    reason::LedgerReason,
    records::{RecordComparison, estimate_revision_before_bump},
    wal_match::WalMatch,
};
use crate::keyspace::mvcc::Error;

/// A cluster that started empty does not repeat so many records of an earlier one.
pub(super) const MIN_SHARED_RECORDS_OF_SAME_CLUSTER: u64 = 8;

/// The db of an input, beside a db that may contain it.
#[derive(Clone, Copy)]
pub(super) struct DbPair<'p> {
    /// What is known about `new_db`.
    pub new_history: &'p ContainmentProof<'p, 'p>,
    pub old_input: &'p DbAndWal<'p>,
    /// The db of `old_input`. It counts up to `old_position`.
    pub old_db: &'p IntactDb<'p>,
    pub old_position: DbPosition,
    pub new_db: &'p IntactDb<'p>,
    /// How far `new_db` has the log of `old_input`.
    pub contained_wal: Option<ContainedWal>,
}

impl DbPair<'_> {
    /// Whether the new db is known to have applied every WAL entry that made the old db, apart from
    /// entries that change nothing. Then only damage can make the two differ.
    pub fn new_has_all_entries_of_old(&self) -> bool {
        let Some(contained) = self.contained_wal else { return false };
        self.old_input.is_wal_replayed
            && self.new_history.lacks_only_no_op_entries(
                self.old_input,
                contained,
                self.old_position.applied_index,
            )
    }

    /// The revision of the last write that a client made to the old db.
    ///
    /// A restore with a revision bump ends a db with an empty record at the bumped revision, which
    /// is no write. If the new db has that record too, it continues this restore, and the bumped
    /// revision can be compared. Otherwise the revision that the backup had before the bump counts.
    fn revision_of_last_old_write(&self) -> Result<i64, Error> {
        let revision = self.old_position.revision;
        let Some(key_bucket) = self.old_db.key_space.bucket() else { return Ok(revision) };
        let newest_first = key_bucket.last_items(2)?;
        let [last_item, previous_item] = newest_first.as_slice() else { return Ok(revision) };

        let ends_with_bump =
            is_revision_bump(last_item) && self.old_db.key_space.last_record() == revision;
        if ends_with_bump && self.new_db.raw_record(last_item.key)?.is_none() {
            return Ok(estimate_revision_before_bump(revision_of(previous_item)?, revision));
        }
        Ok(revision)
    }

    /// Decides whether the new db has all writes of the old one.
    ///
    /// It first looks for a contradiction: in the records, in the revisions, and in the WAL entries
    /// between both dbs. Without one, it still needs evidence that the old db's last write is in
    /// the new one. At the end it compares the leases, users and roles.
    pub fn check_containment(&self) -> Result<LedgerLine, Error> {
        let Self { new_history, old_db, new_db, old_position, .. } = *self;
        let last_write_revision = self.revision_of_last_old_write()?;
        let comparison =
            RecordComparison::between(old_db, last_write_revision, new_db, new_history.progress)?;
        let wal_match = if self.new_has_all_entries_of_old() {
            WalMatch::Confirmed
        } else {
            new_history.match_db_with_recovered_log(old_db, old_position)?
        };

        let has_revision_bump =
            comparison.restored_revision.is_some() || last_write_revision != old_position.revision;
        let may_share_log = !has_revision_bump && self.may_share_raft_log();
        if let Some(line) =
            self.find_loss_in_records(&comparison, last_write_revision, may_share_log)?
        {
            return Ok(line);
        }

        // A difference that remains here is damage in the old db, which other copies have outvoted.
        let is_old_damaged = comparison.first_differing_revision.is_some();
        let has_conflict = self.has_conflicting_entry();
        let seems_same_raft_log = match self.contained_wal {
            Some(contained) if self.new_has_all_entries_of_old() => contained.is_same_raft_log,
            _ => {
                may_share_log
                    && (wal_match != WalMatch::Contradicted || is_old_damaged)
                    && !has_conflict
            }
        };

        let entry_evidence = if is_old_damaged {
            EntryEvidence::Inconclusive
        } else if seems_same_raft_log && !has_conflict {
            self.check_entries_between_dbs(&comparison, last_write_revision, wal_match)?
        } else {
            let match_across_raft_logs = WalMatch::Contradicted;
            self.check_entries_between_dbs(
                &comparison,
                last_write_revision,
                match_across_raft_logs,
            )?
        };

        // If the new db was restored from the old one, it has begun a new raft log after all.
        let is_restored_from_old = matches!(entry_evidence, EntryEvidence::NewRestoredFromOld);
        let shares_log_entries = seems_same_raft_log && !is_restored_from_old;
        let has_last_write = match entry_evidence {
            EntryEvidence::Contradiction(line) => return Ok(*line),
            EntryEvidence::NewContinuesOld | EntryEvidence::NewRestoredFromOld => true,
            EntryEvidence::Inconclusive => {
                let is_same_cluster = wal_match == WalMatch::Confirmed
                    || self.shares_record_written_by_old_cluster(&comparison);
                self.new_has_all_entries_of_old()
                    || self.records_show_last_write(&comparison, last_write_revision)
                    || (shares_log_entries && is_same_cluster)
            }
        };
        if !has_last_write
            && let Some(reason) = self.reason_for_unconfirmed_last_write(
                &comparison,
                last_write_revision,
                shares_log_entries,
            )
        {
            return Ok(LedgerLine::new(reason));
        }

        // Leases and users have no revisions, so their comparison needs what the keys have shown
        // about the order of both dbs.
        let has_writes_after_bump = comparison.bumped_revision < Some(new_db.revision);
        let order = DbOrder {
            shares_log_entries: shares_log_entries && has_last_write,
            is_old_earlier: has_last_write
                && (self.is_before_restored_backup(&comparison, last_write_revision)
                    || self.new_has_all_entries_of_old()),
            is_restored_and_used: comparison.restored_revision == Some(last_write_revision)
                && has_writes_after_bump,
        };
        let line = match self.find_loss_in_leases_and_auth(order)? {
            Some(line) => line,
            None => LedgerLine::new(reason_for_contained_db(&comparison, is_restored_from_old)),
        };

        let timeline = if order.shares_log_entries {
            TimelineRelation::SameRaftLog
        } else {
            TimelineRelation::Unknown
        };
        Ok(LedgerLine { timeline, ..line })
    }

    /// Whether the indexes, terms and members of both dbs allow that one raft log led from the old
    /// one to the new one, without a start with `--force-new-cluster`, which can drop entries. Such
    /// a start removes all voters but one. So if nearly all old voters are gone, they must be known
    /// to have left by normal removals.
    fn may_share_raft_log(&self) -> bool {
        self.old_db.may_precede_without_forced_start(self.old_position, self.new_db)
            || (self.old_db.may_precede_in_same_raft_log(self.old_position, self.new_db)
                && self.new_history.has_removed_voters_normally(&self.old_db.voters))
    }

    /// Whether the old db has applied a WAL entry at whose raft index the new db's own log has a
    /// different entry.
    ///
    /// The two then have diverged. It is `false` if no WAL was replayed onto the old db, because
    /// its entries are then unknown.
    fn has_conflicting_entry(&self) -> bool {
        let Some(old_wal) = &self.old_input.wal else { return false };
        if !self.old_input.is_wal_replayed {
            return false;
        }

        let last_shared_index = self.contained_wal.map_or(0, |contained| contained.last_index);
        let conflict = self.new_history.first_conflict_after(old_wal, last_shared_index);
        conflict.is_some_and(|entry| entry.index <= self.old_position.applied_index)
    }

    /// Whether the compared records alone show that the new db has the old one's
    /// `last_write_revision`: it has that record, was restored from that revision, or ends there
    /// too.
    fn records_show_last_write(
        &self,
        comparison: &RecordComparison<'_>,
        last_write_revision: i64,
    ) -> bool {
        comparison.newest_shared_revision >= last_write_revision
            || comparison.restored_revision == Some(last_write_revision)
            || (last_write_revision == self.new_db.revision && comparison.equal_records > 0)
    }

    /// Whether the compared records include an equal one that the old db's own cluster wrote, after
    /// any restore that began it. Older records prove nothing, because two separate restores of one
    /// backup share them too.
    ///
    /// That cluster began at the revision to which the restore bumped it. Without a bump, its
    /// revision minus its raft index is the estimate.
    fn shares_record_written_by_old_cluster(&self, comparison: &RecordComparison<'_>) -> bool {
        let bumped_revision = comparison.old_bumped_revision.unwrap_or(EMPTY_DB_REVISION);
        let bootstrap_revision = bumped_revision.max(self.old_db.min_revision_at_bootstrap());
        comparison.newest_shared_revision > bootstrap_revision
    }

    /// The compared records neither show nor contradict that the new db has the old db's
    /// `last_write_revision`. Returns the reason to report for that, or `None` if the old db never
    /// had a key. `shares_log_entries` says whether both have one raft log.
    ///
    /// The reason is harmless if the new db was restored from a later backup of what is clearly the
    /// same cluster: enough records are equal, and the leases, users and roles fit that order. The
    /// other reasons warn that writes may be lost.
    fn reason_for_unconfirmed_last_write(
        &self,
        comparison: &RecordComparison<'_>,
        last_write_revision: i64,
        shares_log_entries: bool,
    ) -> Option<LedgerReason> {
        // A bump's record gives this revision, if the bump was large and round. Otherwise the
        // distance between revision and raft index does.
        let min_restored_revision = match (comparison.restored_revision, comparison.bumped_revision)
        {
            // A small bump cannot be told from writes.
            (Some(restored), Some(bumped)) => {
                let is_bump_measurable = restored < bumped;
                is_bump_measurable.then_some(restored)
            }
            (None, _) | (_, None) => Some(self.new_db.min_revision_at_bootstrap()),
        };
        let is_restored_from_later_backup = min_restored_revision > Some(last_write_revision)
            && comparison.equal_records >= MIN_SHARED_RECORDS_OF_SAME_CLUSTER
            && self.old_db.leases_and_auth.may_precede(&self.new_db.leases_and_auth);
        if is_restored_from_later_backup {
            return Some(LedgerReason::BeforeRestoredBackup);
        }

        let old_never_had_keys = last_write_revision <= EMPTY_DB_REVISION;
        if old_never_had_keys {
            return None;
        }

        let has_common_records = comparison.newest_shared_revision != 0;
        let suggests_restore = has_common_records && !shares_log_entries;
        Some(if suggests_restore {
            LedgerReason::CompactedAcrossRestore
        } else {
            LedgerReason::CompactedWithoutTrace
        })
    }

    /// Whether the old db is an earlier state of the very cluster whose backup was restored to give
    /// the new db: the restored revision is above the old db's `last_write_revision`.
    ///
    /// That only counts if the old db's own cluster made this write. So either that cluster never
    /// came from a restore, or the write is above `old_bumped_revision`, the revision at which it
    /// began after one.
    fn is_before_restored_backup(
        &self,
        comparison: &RecordComparison<'_>,
        last_write_revision: i64,
    ) -> bool {
        let is_written_after_bump =
            comparison.old_bumped_revision.is_some_and(|bumped| bumped < last_write_revision);
        let is_written_by_old_cluster =
            is_written_after_bump || !self.old_db.is_known_to_be_restored();

        let restored_revision =
            comparison.restored_revision.unwrap_or(self.new_db.min_revision_at_bootstrap());
        is_written_by_old_cluster && restored_revision > last_write_revision
    }
}

/// Names the evidence that the new db has all writes of the old one, after the caller has
/// established that. Records that differ are, at this point, known to be damage in the old db.
fn reason_for_contained_db(
    comparison: &RecordComparison<'_>,
    is_source_of_restore: bool,
) -> LedgerReason {
    if comparison.first_differing_revision.is_some() {
        LedgerReason::DiffersOnlyByDamage
    } else if is_source_of_restore {
        LedgerReason::SourceOfRestore
    } else if comparison.equal_records == 0 && comparison.keys_with_equal_creation == 0 {
        // Only the WAL entries can have been the evidence.
        LedgerReason::ProducedByRecoveredEntries
    } else {
        LedgerReason::SharesRecords {
            records: comparison.equal_records,
            creations: comparison.keys_with_equal_creation,
        }
    }
}
