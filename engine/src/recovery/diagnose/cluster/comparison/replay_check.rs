//! Replays WAL entries on an older db, and says what a difference from a newer db shows.

use super::{
    facts::Facts,
    history::relate_inputs,
    inputs::RecoveryInputs,
    replay_route::{ConsecutiveWalEntries, DbAtRaftIndex},
};
use crate::{
    base::limits::Limits,
    formats::pb::wire::EntryRef,
    formats::wal::Log,
    input::member::Opened,
    input::replay::{Base, InMemoryReplay, Line, require_kin},
    keyspace::mvcc::{self, KeyIndex},
    keyspace::snapshot::Image,
    recovery::diagnose::{
        AgainstError,
        replayed::{CheckedDb, ReplayMismatch, has_emptied_leaf, none_if_wal_unusable},
    },
    recovery::input_index::{InputIndex, PerInput},
};

/// People choose multiples of this as a revision bump. Any other jump in the revision suggests that
/// the restore used another backup.
const TYPICAL_REVISION_BUMP_UNIT: i64 = 1000;
/// A revision bump leaves a record with this key.
const REVISION_BUMP_KEY: &[u8] = b"";

/// Whether a db matches the replay of WAL entries on an older db. `D` describes a difference.
pub(super) enum ReplayOutcome<D> {
    /// The WALs do not connect the two dbs, or cannot be applied.
    Inconclusive,
    Matches,
    Differs(D),
}

/// A db that differs from the replay on an older one.
pub(super) struct ReplayConflict {
    pub older_input: InputIndex,
    pub newer_input: InputIndex,
    pub mismatch: ReplayMismatch,
    pub db_at_fault: DbAtFault,
}

/// Which db of a [`ReplayConflict`] is damaged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DbAtFault {
    Older,
    Newer,
    /// The newer db is damaged, assuming that a backup is more likely to be right than a member.
    NewerUnlessOlderBackupIsStale,
    Unknown,
}

impl ReplayConflict {
    pub fn damaged_input(&self) -> Option<InputIndex> {
        match self.db_at_fault {
            DbAtFault::Older => Some(self.older_input),
            DbAtFault::Newer | DbAtFault::NewerUnlessOlderBackupIsStale => Some(self.newer_input),
            DbAtFault::Unknown => None,
        }
    }
}

/// Checks the newer db for lost writes, by replaying the WAL entries between the two on the older
/// db.
pub(super) fn compare_by_wal_replay(
    inputs: &RecoveryInputs<'_>,
    older_input: InputIndex,
    newer_input: InputIndex,
) -> Result<ReplayOutcome<ReplayConflict>, AgainstError> {
    let Some(older) = inputs.opened(older_input) else { return Ok(ReplayOutcome::Inconclusive) };
    let Some(newer) = inputs.opened(newer_input) else { return Ok(ReplayOutcome::Inconclusive) };
    let newer_db = DbAtRaftIndex::open(newer, newer.database().map_err(mvcc::Error::from)?)?;

    let older_file_index = db_file_index(older);
    let is_older_file_ahead = older_file_index.is_some_and(|index| index > newer_db.applied_index);
    if is_older_file_ahead {
        return Ok(ReplayOutcome::Inconclusive);
    }
    let Some(wal_entries) = ConsecutiveWalEntries::find_leading_to(inputs, newer, &newer_db) else {
        return Ok(ReplayOutcome::Inconclusive);
    };

    // The last entries of a member's WAL may have been overruled, but not those in its db. So the
    // replay starts from the db file as it is on disk.
    let may_have_overruled_entries = older_file_index.is_some();
    let older_file_without_wal = if may_have_overruled_entries {
        Some(older.reopen_db_file(inputs.settings.read_options.access)?)
    } else {
        None
    };
    let older_bolt_db = match &older_file_without_wal {
        Some(file) => Image::of_member(file.bytes()).db(Limits::default()),
        None => older.database(),
    };
    let outcome = older_bolt_db.map_err(mvcc::Error::from).and_then(|bolt_db| {
        let older_db = DbAtRaftIndex::open(older, bolt_db)?;
        let check = ReplayCheck {
            inputs,
            older_input,
            newer_input,
            older,
            newer,
            older_db: &older_db,
            newer_db: &newer_db,
            wal_entries: &wal_entries,
        };
        check.compare_dbs()
    });

    // Pages that the disk did not deliver look like damage.
    if let Some(file) = &older_file_without_wal {
        file.check().map_err(|source| older.file_changed_error(source))?;
    }

    Ok(outcome?)
}

/// The consistent index of a member's db file, if entries of its WAL were applied on top of it.
fn db_file_index(input: &Opened) -> Option<u64> {
    let replay = input.wal_replay()?;
    let is_data_dir = input.located().member.is_some();
    let wal_continues_db = replay.applied > 0 && replay.base != Base::Empty;
    (is_data_dir && wal_continues_db).then_some(replay.consistent_index)
}

fn looks_like_user_chosen_bump(revision_bump: i64) -> bool {
    revision_bump % TYPICAL_REVISION_BUMP_UNIT == 0
}

fn is_rebuilt_from_wal(input: &Opened) -> bool {
    input.wal_replay().is_some_and(|replay| replay.base == Base::Empty)
}

/// Two dbs, and the WAL entries that should turn the older into the newer.
struct ReplayCheck<'a> {
    inputs: &'a RecoveryInputs<'a>,
    older_input: InputIndex,
    newer_input: InputIndex,
    older: &'a Opened,
    newer: &'a Opened,
    older_db: &'a DbAtRaftIndex<'a>,
    newer_db: &'a DbAtRaftIndex<'a>,
    wal_entries: &'a ConsecutiveWalEntries<'a>,
}

impl ReplayCheck<'_> {
    /// Compares the dbs as two states of one raft log. If that is inconclusive, checks whether the
    /// newer one was restored from the older one and has lost writes since.
    fn compare_dbs(&self) -> Result<ReplayOutcome<ReplayConflict>, mvcc::Error> {
        let outcome = self.compare_within_log()?;
        let may_be_restored = matches!(outcome, ReplayOutcome::Inconclusive);
        if may_be_restored && let Some(mismatch) = self.find_loss_since_restore()? {
            return Ok(ReplayOutcome::Differs(self.conflict(mismatch, DbAtFault::Newer)));
        }

        Ok(outcome)
    }

    /// Replays the entries after the older db's index, assuming that no restore lies between the
    /// dbs. A difference only counts if the WALs belong to both dbs.
    fn compare_within_log(&self) -> Result<ReplayOutcome<ReplayConflict>, mvcc::Error> {
        let start_index = self.older_db.applied_index;
        let log_relation = relate_inputs(&self.inputs.facts, self.older_input, self.newer_input);
        if log_relation.is_some_and(|relation| !relation.agrees_up_to(start_index)) {
            return Ok(ReplayOutcome::Inconclusive);
        }
        let Some(entries) = self.wal_entries.entries_to_replay_after(start_index) else {
            return Ok(ReplayOutcome::Inconclusive);
        };

        let revision_after_restore = None;
        let mismatch = match self.replay_on_older_db(entries, revision_after_restore)? {
            ReplayOutcome::Inconclusive => return Ok(ReplayOutcome::Inconclusive),
            ReplayOutcome::Matches => return Ok(ReplayOutcome::Matches),
            ReplayOutcome::Differs(mismatch) => mismatch,
        };
        if !self.do_wals_fit_dbs()? {
            return Ok(ReplayOutcome::Inconclusive);
        }

        let db_at_fault = self.identify_db_at_fault(&mismatch)?;
        Ok(ReplayOutcome::Differs(self.conflict(mismatch, db_at_fault)))
    }

    /// Whether the entries lead from one db to the other, and neither db contradicts its WAL's
    /// history.
    fn do_wals_fit_dbs(&self) -> Result<bool, mvcc::Error> {
        let Self { older_db, newer_db, wal_entries, .. } = *self;
        let is_wal_replayed_on_newer = self.newer.wal_replay().is_some();

        Ok(wal_entries.connects_dbs(older_db, newer_db)?
            && self.may_share_history(older_db, wal_entries.oldest_wal)?
            && (is_wal_replayed_on_newer
                || self.may_share_history(newer_db, wal_entries.newest_wal)?))
    }

    /// Whether `checked` passes the check for terms and values that conflict with `wal`.
    fn may_share_history(
        &self,
        checked: &DbAtRaftIndex<'_>,
        wal: &Log<'_>,
    ) -> Result<bool, mvcc::Error> {
        let result = require_kin(&checked.db, wal, self.inputs.progress);
        let is_wal_rejected = none_if_wal_unusable(result)?.is_none();
        Ok(!is_wal_rejected)
    }

    /// Decides which db causes `mismatch`. The older one is only suspected if it has an emptied
    /// leaf.
    fn identify_db_at_fault(&self, mismatch: &ReplayMismatch) -> Result<DbAtFault, mvcc::Error> {
        let older_db_shows_damage = has_emptied_leaf(&self.older_db.store)?;
        if older_db_shows_damage {
            self.blame_older_db(mismatch)
        } else {
            self.blame_newer_db(mismatch)
        }
    }

    /// Blames the visibly damaged older db if its loss explains `mismatch`. A db that is at fault
    /// is not used for recovery, so the newer db must also be undamaged and have all entries of the
    /// older input.
    fn blame_older_db(&self, mismatch: &ReplayMismatch) -> Result<DbAtFault, mvcc::Error> {
        let is_replaceable = !self.is_older_input_ahead();
        let is_older_at_fault = self.can_older_loss_explain(mismatch)
            && is_replaceable
            && !self.newer_db_shows_damage()?;

        Ok(if is_older_at_fault { DbAtFault::Older } else { DbAtFault::Unknown })
    }

    /// Blames the newer db if lost writes explain `mismatch`, and either it shows damage of its own
    /// or the older db is reliable enough to compare with.
    fn blame_newer_db(&self, mismatch: &ReplayMismatch) -> Result<DbAtFault, mvcc::Error> {
        let newer_may_have_lost_writes =
            mismatch.is_explained_by_lost_writes() && !is_rebuilt_from_wal(self.newer);
        if !newer_may_have_lost_writes {
            return Ok(DbAtFault::Unknown);
        }
        if self.newer_db_shows_damage()? {
            return Ok(DbAtFault::Newer);
        }

        // Our own commands make a snapshot of some keys or of an earlier revision, and leave its
        // index.
        let may_be_filtered_export = self.newer.is_snapshot();
        if may_be_filtered_export {
            return Ok(DbAtFault::Unknown);
        }

        let older_may_lack_records = mismatch.base_may_lack_records;
        // A stale page may have brought back, in the older db, what the newer one lacks.
        let older_may_have_stale_records = mismatch.base_may_be_stale;
        let is_older_db_reliable = is_rebuilt_from_wal(self.older)
            || !(older_may_lack_records || older_may_have_stale_records);
        let is_at_worst_stale_backup = self.older.is_snapshot() && !older_may_lack_records;
        if is_older_db_reliable {
            Ok(DbAtFault::Newer)
        } else if is_at_worst_stale_backup {
            Ok(DbAtFault::NewerUnlessOlderBackupIsStale)
        } else {
            Ok(DbAtFault::Unknown)
        }
    }

    /// Whether the older db may have lost records, while the replay reproduces all that the newer
    /// db has up to the older one's revision.
    fn can_older_loss_explain(&self, mismatch: &ReplayMismatch) -> bool {
        let older_may_lack_records = mismatch.base_may_lack_records;
        let older_revision = self.older_db.key_space.current_revision();
        let first_unreproduced = mismatch.first_unreproduced_revision;
        let shares_older_revisions =
            first_unreproduced.is_none_or(|revision| revision > older_revision);

        older_may_lack_records && shares_older_revisions
    }

    /// Whether the input with the older db file gets past the newer db once its own WAL is applied.
    fn is_older_input_ahead(&self) -> bool {
        let older_after_wal_replay =
            self.inputs.facts.for_input(self.older_input).and_then(Facts::recoverable_state);
        older_after_wal_replay
            .is_some_and(|state| state.consistent_index > self.newer_db.applied_index)
    }

    /// Replays the WAL of a restored member (the newer db) on a backup (the older db) that it may
    /// have been restored from. Returns `None` if no loss is proven.
    fn find_loss_since_restore(&self) -> Result<Option<ReplayMismatch>, mvcc::Error> {
        let is_older_a_backup = self.older.wal_replay().is_none();
        if !is_older_a_backup {
            return Ok(None);
        }
        let Some(member_replay) = self.newer.wal_replay() else { return Ok(None) };
        let Some(restore_index) = self.wal_entries.oldest_wal.restored() else { return Ok(None) };
        let Some(entries) = self.wal_entries.entries_to_replay_after(restore_index) else {
            return Ok(None);
        };

        // A restore can leave keys out, so the member must also show damage of its own.
        let shows_own_damage = self.newer_db_shows_damage()?;
        if !shows_own_damage {
            return Ok(None);
        }

        let backup_revision = self.older_db.key_space.current_revision();
        let start_revision = self.revision_after_restore(backup_revision)?;
        let ReplayOutcome::Differs(mismatch) =
            self.replay_on_older_db(entries, Some(start_revision))?
        else {
            return Ok(None);
        };

        let revision_in_member_db = member_replay.revision_before_replay;
        let has_written_since_restore = revision_in_member_db > start_revision;
        let backup_may_lack_records = mismatch.base_may_lack_records;
        let is_backup_likely_restore_source =
            || looks_like_user_chosen_bump(start_revision - backup_revision);
        let has_member_lost_writes = mismatch.is_explained_by_lost_writes()
            && !backup_may_lack_records
            && has_written_since_restore
            && is_backup_likely_restore_source();

        Ok(has_member_lost_writes.then_some(mismatch))
    }

    /// Returns the revision at which the restored member began: that of its bump marker, but at
    /// least `backup_revision`.
    fn revision_after_restore(&self, backup_revision: i64) -> Result<i64, mvcc::Error> {
        let key_index = KeyIndex::latest(&self.newer_db.key_space, self.inputs.progress)?;
        let bump_record = key_index.get(REVISION_BUMP_KEY)?;
        Ok(bump_record
            .map_or(backup_revision, |record| record.key.revision.main.max(backup_revision)))
    }

    /// Applies `entries` to the older db in memory, and compares the result with the newer db.
    /// `revision_after_restore` is set if a restore of the older db began the WAL.
    fn replay_on_older_db(
        &self,
        entries: &[EntryRef<'_>],
        revision_after_restore: Option<i64>,
    ) -> Result<ReplayOutcome<ReplayMismatch>, mvcc::Error> {
        let Self { older_db, newer_db, wal_entries, .. } = *self;
        let newer_wal_replay = self.newer.wal_replay();
        let etcd_release = match newer_wal_replay {
            Some(replay) => replay.line,
            None => Line::detect(&newer_db.meta, wal_entries.newest_wal),
        };
        let revision_in_db_file = match newer_wal_replay {
            Some(replay) if !is_rebuilt_from_wal(self.newer) => replay.revision_before_replay,
            _ => newer_db.key_space.current_revision(),
        };

        let all_entries_are_in_file = u64::MAX;
        let expected = CheckedDb {
            store: &newer_db.store,
            last_revision_in_file: revision_in_db_file,
            consistent_index_on_disk: newer_wal_replay
                .map_or(all_entries_are_in_file, |replay| replay.consistent_index),
            are_leases_comparable: self.are_leases_comparable(etcd_release),
        };
        let rerun = InMemoryReplay {
            base: &older_db.store,
            restored_start_revision: revision_after_restore,
            entries,
            log: wal_entries.newest_wal,
            line: etcd_release,
            keeps_values_in_memory: false,
        };

        let mismatch_search = ReplayMismatch::find(rerun, &expected, self.inputs.progress);
        Ok(match none_if_wal_unusable(mismatch_search)? {
            None => ReplayOutcome::Inconclusive,
            Some(None) => ReplayOutcome::Matches,
            Some(Some(mismatch)) => ReplayOutcome::Differs(mismatch),
        })
    }

    /// Whether both dbs have the leases of exactly their entries. etcd 3.4 stores a lease without
    /// the index of its entry.
    fn are_leases_comparable(&self, etcd_release: Line) -> bool {
        let Self { older_db, newer_db, .. } = *self;
        let is_written_by_3_5_or_later = |db: &DbAtRaftIndex<'_>| db.meta.term.is_some();
        let are_indexes_exact = etcd_release > Line::V3_4
            && is_written_by_3_5_or_later(newer_db)
            && is_written_by_3_5_or_later(older_db);
        let is_newer_wal_fully_applied =
            self.newer.wal_replay().is_some_and(|replay| replay.has_applied_whole_wal());
        let has_later_writes =
            newer_db.key_space.current_revision() > older_db.key_space.current_revision();

        // The older db may have leases from entries after its index, but none from after the next
        // write.
        let has_passed_lease_changes = is_newer_wal_fully_applied && has_later_writes;
        are_indexes_exact || has_passed_lease_changes
    }

    /// Whether the newer db is damaged regardless of the older one: it contradicts its own WAL, or
    /// has an empty leaf page, which bbolt never keeps.
    fn newer_db_shows_damage(&self) -> Result<bool, mvcc::Error> {
        let contradicts_own_wal =
            self.inputs.facts.for_input(self.newer_input).is_some_and(Facts::db_contradicts_wal);
        Ok(contradicts_own_wal || has_emptied_leaf(&self.newer_db.store)?)
    }

    fn conflict(&self, mismatch: ReplayMismatch, db_at_fault: DbAtFault) -> ReplayConflict {
        ReplayConflict {
            older_input: self.older_input,
            newer_input: self.newer_input,
            mismatch,
            db_at_fault,
        }
    }
}
