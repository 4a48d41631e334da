//! Decides whether a later db contains an earlier one: by their records, by the entries between
//! them, and by their leases and users.

use super::{
    db_pair_auth::OldToNewRelation,
    db_pair_entries::WalSimulationVerdict,
    intact_db::{DbPosition, EMPTY_DB_REVISION, IntactDb, is_bump_marker, revision_of},
    line::{LedgerLine, RelationToRecoveredData},
    parts::DbAndWal,
    proof::{RecoveredPrefix, RecoveryEvidence},
    reason::LossCheckOutcome,
    records::{RecordComparison, revision_before_round_bump},
    requests::count_entries_without_revision,
    wal_match::WalMatch,
};
use crate::keyspace::mvcc::Error;

/// So many equal records show a common history, because a cluster that started empty does not
/// repeat that many records of an earlier one.
pub(super) const MIN_SHARED_RECORDS: u64 = 8;

/// Two dbs to compare: the *old* db of an input, and a *new* db that may contain its writes. The
/// new db is the recovered data, or a db that the recovered data contains.
#[derive(Clone, Copy)]
pub(super) struct OldAndNewDb<'p> {
    /// What is known about `new_db`.
    pub new_db_evidence: &'p RecoveryEvidence<'p, 'p>,
    pub old_input: &'p DbAndWal<'p>,
    /// The db of `old_input`. Only its writes up to `old_db_position` are compared.
    pub old_db: &'p IntactDb<'p>,
    pub old_db_position: DbPosition,
    pub new_db: &'p IntactDb<'p>,
    /// How far `new_db` has the log of `old_input`.
    pub old_wal_prefix: Option<RecoveredPrefix>,
}

impl OldAndNewDb<'_> {
    /// Whether the new db is known to have applied every WAL entry that made the old db, apart from
    /// entries that change nothing. Then only damage can make the two differ.
    pub fn new_has_old_entries(&self) -> bool {
        let Some(shared_prefix) = self.old_wal_prefix else { return false };
        self.old_input.is_wal_replayed
            && self.new_db_evidence.lacks_only_no_op_entries(
                self.old_input,
                shared_prefix,
                self.old_db_position.applied_index,
            )
    }

    /// The revision of the last write that a client made to the old db.
    ///
    /// A restore with a revision bump ends a db with an empty record at the bumped revision, which
    /// is no write. If the new db has that record too, it continues this restore, and the bumped
    /// revision can be compared. Otherwise the revision that the backup had before the bump counts.
    fn last_old_write_revision(&self) -> Result<i64, Error> {
        let revision = self.old_db_position.revision;
        let Some(key_bucket) = self.old_db.key_space.bucket() else { return Ok(revision) };
        let last_two_newest_first = key_bucket.last_items(2)?;
        let [last_item, previous_item] = last_two_newest_first.as_slice() else {
            return Ok(revision);
        };

        let ends_with_bump =
            is_bump_marker(last_item) && self.old_db.key_space.last_record() == revision;
        if !ends_with_bump {
            return Ok(revision);
        }

        let continues_same_restore = self.new_db.raw_record(last_item.key)?.is_some();
        if continues_same_restore {
            return Ok(revision);
        }
        Ok(revision_before_round_bump(revision_of(previous_item)?, revision))
    }

    /// Decides whether the new db has all writes of the old one.
    ///
    /// It first looks for a contradiction: in the records, in the revisions, and in the WAL entries
    /// between both dbs. Without one, it still needs evidence that the old db's last write is in
    /// the new one. At the end it compares the leases, users and roles.
    pub fn check_for_unrecovered_writes(&self) -> Result<LedgerLine, Error> {
        let Self { new_db_evidence, old_db, new_db, old_db_position, .. } = *self;
        let last_old_write_revision = self.last_old_write_revision()?;
        let comparison = RecordComparison::between(
            old_db,
            last_old_write_revision,
            new_db,
            new_db_evidence.progress,
        )?;
        let log_match = if self.new_has_old_entries() {
            WalMatch::Confirmed
        } else {
            new_db_evidence.match_with_recovered_log(old_db, old_db_position)?
        };

        // Look for a contradiction in the records and revisions.
        let old_db_ends_with_bump = last_old_write_revision != old_db_position.revision;
        let has_revision_bump = old_db_ends_with_bump || comparison.new_restored_from.is_some();
        let may_share_log = !has_revision_bump && self.metadata_allows_same_log();
        if let Some(report) =
            self.find_loss_in_records(&comparison, last_old_write_revision, may_share_log)?
        {
            return Ok(report);
        }

        // A difference that remains here is damage in the old db, which other copies have outvoted.
        let is_old_db_corrupt = comparison.first_differing_revision.is_some();
        let has_conflicting_wal_entry = self.has_applied_conflicting_entry();
        let seems_same_raft_log = match self.old_wal_prefix {
            Some(shared_prefix) if self.new_has_old_entries() => shared_prefix.is_same_raft_log,
            _ => {
                let is_contradicted = log_match == WalMatch::Contradicted && !is_old_db_corrupt;
                may_share_log && !is_contradicted && !has_conflicting_wal_entry
            }
        };

        // Look for a contradiction in the WAL entries between both dbs.
        let simulation_verdict = if is_old_db_corrupt {
            WalSimulationVerdict::Inconclusive
        } else {
            let can_continue_old_db = seems_same_raft_log && !has_conflicting_wal_entry;
            let log_match = if can_continue_old_db { log_match } else { WalMatch::Contradicted };
            self.simulate_later_entries(&comparison, last_old_write_revision, log_match)?
        };

        // If the new db was restored from the old one, it has begun a new raft log after all.
        let is_restored_from_old =
            matches!(simulation_verdict, WalSimulationVerdict::NewRestoredFromOld);
        let is_same_raft_log = seems_same_raft_log
            && !is_restored_from_old
            && !matches!(simulation_verdict, WalSimulationVerdict::NewDoesNotContinueOld);
        let has_last_write =
            match simulation_verdict {
                WalSimulationVerdict::NewDbHasWrongKeys(report) => return Ok(*report),
                WalSimulationVerdict::NewContinuesOld
                | WalSimulationVerdict::NewRestoredFromOld => true,
                WalSimulationVerdict::Inconclusive
                | WalSimulationVerdict::NewDoesNotContinueOld => self.is_last_write_confirmed(
                    &comparison,
                    last_old_write_revision,
                    log_match,
                    is_same_raft_log,
                ),
            };
        if !has_last_write
            && let Some(reason) =
                self.reason_if_unconfirmed(&comparison, last_old_write_revision, is_same_raft_log)
        {
            return Ok(LedgerLine::new(reason));
        }

        // Leases and users have no revisions, so their comparison needs what the keys have shown
        // about the order of both dbs.
        let relation = self.relation_shown_by_keys(
            &comparison,
            last_old_write_revision,
            is_same_raft_log,
            has_last_write,
        );
        let report = match self.find_loss_in_leases_and_auth(relation)? {
            Some(report) => report,
            None => LedgerLine::new(reason_if_contained(
                &comparison,
                is_old_db_corrupt,
                is_restored_from_old,
            )),
        };

        let timeline = if relation.is_same_raft_log {
            RelationToRecoveredData::SameRaftLog
        } else {
            RelationToRecoveredData::Unknown
        };
        Ok(LedgerLine { timeline, ..report })
    }

    /// Whether the new db has the old db's last write, where a simulation has not shown that. The
    /// WAL entries or the records can show it, or else that both dbs have one cluster and one raft
    /// log.
    fn is_last_write_confirmed(
        &self,
        comparison: &RecordComparison<'_>,
        last_old_write_revision: i64,
        log_match: WalMatch,
        is_same_raft_log: bool,
    ) -> bool {
        let is_same_cluster =
            || log_match == WalMatch::Confirmed || self.shares_old_cluster_record(comparison);
        self.new_has_old_entries()
            || self.records_confirm_last_write(comparison, last_old_write_revision)
            || (is_same_raft_log && is_same_cluster())
    }

    /// Sums up what the comparison of the keys has shown about the order of both dbs.
    fn relation_shown_by_keys(
        &self,
        comparison: &RecordComparison<'_>,
        last_old_write_revision: i64,
        is_same_raft_log: bool,
        has_last_write: bool,
    ) -> OldToNewRelation {
        let is_old_proven_earlier = has_last_write
            && (self.predates_restored_backup(comparison, last_old_write_revision)
                || self.new_has_old_entries());

        let is_new_restored_from_old =
            comparison.new_restored_from == Some(last_old_write_revision);
        let has_writes_after_bump =
            comparison.new_bumped_to.is_none_or(|bumped| bumped < self.new_db.revision);

        OldToNewRelation {
            is_same_raft_log: is_same_raft_log && has_last_write,
            is_old_proven_earlier,
            is_restored_and_written: is_new_restored_from_old && has_writes_after_bump,
        }
    }

    /// Whether the indexes, terms and members of both dbs allow that one raft log led from the old
    /// one to the new one, without a start with `--force-new-cluster`, which can drop entries. Such
    /// a start removes all voters but one. So if nearly all old voters are gone, they must be known
    /// to have left by normal removals.
    fn metadata_allows_same_log(&self) -> bool {
        let Self { new_db_evidence, old_db, new_db, old_db_position, .. } = *self;
        old_db.may_precede_in_log(old_db_position, new_db)
            && (!old_db.suggests_forced_start(new_db)
                || new_db_evidence.were_voters_removed_normally(&old_db.voters))
    }

    /// Whether the old db has applied a WAL entry at whose raft index the new db's own log has a
    /// different entry.
    ///
    /// The two then have diverged. It is `false` if no WAL was replayed onto the old db, because
    /// its entries are then unknown.
    fn has_applied_conflicting_entry(&self) -> bool {
        let Some(old_wal) = self.old_input.wal_applied_to_db() else { return false };

        let last_shared_index =
            self.old_wal_prefix.map_or(0, |shared_prefix| shared_prefix.last_index);
        let conflict = self.new_db_evidence.first_conflict_after(old_wal, last_shared_index);
        conflict.is_some_and(|entry| entry.index <= self.old_db_position.applied_index)
    }

    /// Whether the compared records alone show that the new db has the old one's
    /// `last_old_write_revision`: it has that record, was restored from that revision, or ends
    /// there too.
    fn records_confirm_last_write(
        &self,
        comparison: &RecordComparison<'_>,
        last_old_write_revision: i64,
    ) -> bool {
        let new_has_its_record = comparison.newest_matching_revision >= last_old_write_revision;
        let is_restored_from_it = comparison.new_restored_from == Some(last_old_write_revision);
        let has_common_history = comparison.equal_records > 0;
        let both_end_at_its_revision = last_old_write_revision == self.new_db.revision;
        new_has_its_record
            || is_restored_from_it
            || (has_common_history && both_end_at_its_revision)
    }

    /// Whether the compared records include an equal one that the old db's own cluster wrote, after
    /// any restore that began it. Older records prove nothing, because two separate restores of one
    /// backup share them too.
    ///
    /// That cluster began at the revision to which the restore bumped it. Without a bump, there is
    /// only an estimate.
    fn shares_old_cluster_record(&self, comparison: &RecordComparison<'_>) -> bool {
        let bumped_revision = comparison.old_bumped_to.unwrap_or(EMPTY_DB_REVISION);
        let bootstrap_revision = bumped_revision.max(self.estimate_old_start_revision());
        comparison.newest_matching_revision > bootstrap_revision
    }

    /// Estimates the revision at which the old db's cluster began. After a restore, it counts back
    /// from the db's revision, by one for each entry that may have made a revision.
    fn estimate_old_start_revision(&self) -> i64 {
        /// One entry adds the member, and one publishes its name and client URLs.
        const STARTUP_ENTRIES_PER_MEMBER: usize = 2;
        const ENTRIES_OF_FIRST_ELECTION: usize = 1;

        let old_db = self.old_db;
        let old_wal = self.old_input.wal_applied_to_db();
        let does_wal_begin_with_restore = old_wal.is_some_and(|wal| wal.restore_index.is_some());
        if !does_wal_begin_with_restore && !old_db.is_known_to_be_restored() {
            return EMPTY_DB_REVISION;
        }

        let startup_entries =
            STARTUP_ENTRIES_PER_MEMBER * old_db.members.len() + ENTRIES_OF_FIRST_ELECTION;
        let logged_entries_without_revision = old_wal
            .map_or(0, |wal| count_entries_without_revision(wal.up_to(old_db.applied_index)));
        let entries_without_revision = startup_entries.max(logged_entries_without_revision);

        let max_revisions_since_restore =
            old_db.applied_index.saturating_sub(entries_without_revision as u64);
        old_db.revision.saturating_sub_unsigned(max_revisions_since_restore)
    }

    /// The compared records neither show nor contradict that the new db has the old db's
    /// `last_old_write_revision`. Returns the reason to report for that, or `None` if the old db
    /// never had a key. `is_same_raft_log` says whether both have one raft log.
    ///
    /// The reason is harmless if the new db was restored from a later backup of what is clearly the
    /// same cluster: enough records are equal, and the leases, users and roles fit that order. The
    /// other reasons warn that writes may be lost.
    fn reason_if_unconfirmed(
        &self,
        comparison: &RecordComparison<'_>,
        last_old_write_revision: i64,
        is_same_raft_log: bool,
    ) -> Option<LossCheckOutcome> {
        let is_restored_from_later_backup = self.estimate_restored_revision(comparison)
            > Some(last_old_write_revision)
            && comparison.equal_records >= MIN_SHARED_RECORDS
            && self.old_db.leases_and_auth.may_precede(&self.new_db.leases_and_auth);
        if is_restored_from_later_backup {
            return Some(LossCheckOutcome::BeforeRestoredBackup);
        }

        let old_never_had_keys = last_old_write_revision <= EMPTY_DB_REVISION;
        if old_never_had_keys {
            return None;
        }

        let has_common_records = comparison.newest_matching_revision != 0;
        let suggests_restore = has_common_records && !is_same_raft_log;
        Some(if suggests_restore {
            LossCheckOutcome::EvidenceCompactedAcrossRestore
        } else {
            LossCheckOutcome::EvidenceCompactedAway
        })
    }

    /// Estimates the revision of the backup from which the new db was restored.
    ///
    /// The bump marker gives it if the bump was large and round. A small bump cannot be told from
    /// writes, so the result is then `None`. Without a bump, it is the revision minus the raft
    /// index.
    pub fn estimate_restored_revision(&self, comparison: &RecordComparison<'_>) -> Option<i64> {
        if let Some(revision_without_round_bump) = comparison.new_restored_from
            && let Some(bumped_revision) = comparison.new_bumped_to
        {
            let can_tell_bump_from_writes = revision_without_round_bump < bumped_revision;
            return can_tell_bump_from_writes.then_some(revision_without_round_bump);
        }
        Some(self.new_db.min_start_revision())
    }

    /// Whether the old db is an earlier state of the very cluster whose backup was restored to give
    /// the new db: the restored revision is above the old db's `last_old_write_revision`.
    ///
    /// That only counts if the old db's own cluster made this write. So either that cluster never
    /// came from a restore, or the write is above `old_bumped_to`, the revision at
    /// which it began after one.
    fn predates_restored_backup(
        &self,
        comparison: &RecordComparison<'_>,
        last_old_write_revision: i64,
    ) -> bool {
        let is_written_after_bump =
            comparison.old_bumped_to.is_some_and(|bumped| bumped < last_old_write_revision);
        let is_own_write = is_written_after_bump || !self.old_db.is_known_to_be_restored();

        let restored_revision =
            comparison.new_restored_from.unwrap_or(self.new_db.min_start_revision());
        is_own_write && restored_revision > last_old_write_revision
    }
}

/// Names the evidence that the new db has all writes of the old one, after the caller has
/// established that.
fn reason_if_contained(
    comparison: &RecordComparison<'_>,
    is_old_db_corrupt: bool,
    is_source_of_restore: bool,
) -> LossCheckOutcome {
    let is_wal_the_only_evidence = comparison.equal_records == 0 && comparison.equal_creations == 0;

    if is_old_db_corrupt {
        LossCheckOutcome::DiffersOnlyByDamage
    } else if is_source_of_restore {
        LossCheckOutcome::SourceOfRestore
    } else if is_wal_the_only_evidence {
        LossCheckOutcome::ProducedByRecoveredEntries
    } else {
        LossCheckOutcome::SharesRecords {
            records: comparison.equal_records,
            creations: comparison.equal_creations,
        }
    }
}
