//! Looks for damage in a db that replaying its WAL has hidden: a lost commit, or an outdated
//! consistent index.

use super::{
    account::DataLossLedger,
    damaged_db::DamagedDbScan,
    intact_db::IntactDb,
    line::LedgerPart,
    log_entries::WalEntries,
    parts::{DbAndWal, LedgerError},
    proof::RecoveryEvidence,
    reason::LossCheckOutcome,
    wal_match::{WalMatch, match_wal_with_db},
};
use crate::{
    base::{finding::Code, limits::Limits},
    formats::bolt::Db,
    input::member::{Base, Opened, Options},
};

impl DataLossLedger {
    /// Reports a possible loss if the db of `opened` has lost the bbolt meta page of its last
    /// commit, and that commit has writes which neither the WAL of `input` nor the recovered data
    /// has. etcd goes on from the older meta page, so only a scan of all pages finds these writes.
    pub(super) fn check_for_lost_bolt_commit(
        &mut self,
        evidence: &RecoveryEvidence<'_, '_>,
        input: &DbAndWal<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), LedgerError> {
        // A damaged db, or one without a WAL replay, is scanned elsewhere if it needs it. A db
        // rebuilt from the WAL has lost no commit.
        let was_wal_replayed = opened.wal_replay().is_some();
        let are_pages_scanned_elsewhere = input.damaged_db.is_some() || !was_wal_replayed;
        if are_pages_scanned_elsewhere || input.is_rebuilt_from_wal {
            return Ok(());
        }

        let has_lost_meta_page =
            opened.file_findings().iter().any(|finding| finding.code == Code::TornMeta)
                || opened.database()?.metas().slots.iter().any(Result::is_err);
        if !has_lost_meta_page {
            return Ok(());
        }

        let db_file = opened.reopen_db_file(options.access)?;
        let page_scan = DamagedDbScan::read(evidence, db_file.bytes())?;
        let is_lost_commit_ahead_of = |db: &IntactDb<'_>| {
            page_scan.highest_revision > Some(db.revision)
                || page_scan.last_applied_index() > Some(db.applied_index)
        };
        let db_after_replay = input.db.as_ref();
        if is_lost_commit_ahead_of(evidence.recovered_db)
            && db_after_replay.is_some_and(is_lost_commit_ahead_of)
        {
            let does_wal_reach_lost_commit = false;
            let report =
                page_scan.check_for_unrecovered_writes(evidence, does_wal_reach_lost_commit)?;
            self.raise_highest_revision(page_scan.highest_revision.unwrap_or_default());
            self.add_report(&input.path, LedgerPart::Db, report);
        }

        db_file.check().map_err(|change| opened.file_changed_error(change))?;
        Ok(())
    }

    /// Reports a possible loss if replaying the WAL of `input`, which was `opened`, may have
    /// applied entries that its db already had.
    ///
    /// After a lost write, the db's root page can point to the newest keys, but hold an old
    /// consistent index. Usually the writes before that index reveal the mismatch, but a WAL may
    /// have none after a restore, a purge, or a snapshot from the leader.
    pub(super) fn check_for_entries_applied_twice(
        &mut self,
        evidence: &RecoveryEvidence<'_, '_>,
        input: &DbAndWal<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), LedgerError> {
        let Some(replay) = opened.wal_replay() else { return Ok(()) };
        let Some(wal) = &input.wal else { return Ok(()) };
        let is_data_dir = opened.member_files().is_some();
        let has_replayed_nothing = replay.applied == 0;
        if !is_data_dir || has_replayed_nothing {
            return Ok(());
        }

        let consistent_index = replay.consistent_index;
        let is_freshly_restored = evidence.is_freshly_restored_at(consistent_index);
        let is_index_unverified =
            is_freshly_restored || is_index_unverifiable(evidence.recovered_db, opened, wal)?;
        let seems_ahead_of_index = is_index_unverified
            && is_db_ahead_of_index(
                evidence.recovered_db,
                replay.revision_before_replay,
                wal,
                consistent_index,
            )?;
        if !seems_ahead_of_index {
            return Ok(());
        }

        // A client can repeat the last writes of a backup, which looks the same. So the previous
        // commit of the db decides, if it can be read: with the same members and a higher index, it
        // shows that the index has gone backwards.
        let db_file = opened.reopen_db_file(options.access)?;
        let bolt_db = Db::from_bytes(db_file.bytes(), Limits::default()).ok();
        let previous_db = bolt_db.and_then(|db| IntactDb::read(db.before_last_commit()?).ok());
        let index_may_have_gone_backwards = previous_db.is_none_or(|previous| {
            let is_from_same_raft_log = previous.applied_index <= wal.last_known_index
                && previous.members == evidence.recovered_db.members;
            is_from_same_raft_log && previous.applied_index > consistent_index
        });
        db_file.check().map_err(|change| opened.file_changed_error(change))?;

        // etcd would refuse to start on such a raft snapshot.
        let raft_snapshot_shows_stale_index = replay.refused_at.is_some();
        if index_may_have_gone_backwards || raft_snapshot_shows_stale_index {
            self.add_report_with_reason(
                &input.path,
                LedgerPart::Wal,
                LossCheckOutcome::MayBeAppliedTwice,
            );
        }
        Ok(())
    }
}

/// Whether a WAL was replayed on the member's own db, and its earlier writes can neither confirm
/// nor contradict the consistent index at which the replay began.
fn is_index_unverifiable(
    db: &IntactDb<'_>,
    opened: &Opened,
    wal: &WalEntries<'_>,
) -> Result<bool, LedgerError> {
    let Some(replay) = opened.wal_replay() else { return Ok(false) };
    let has_own_db_applied_entries = replay.base == Base::Db && replay.consistent_index > 0;
    if !has_own_db_applied_entries {
        return Ok(false);
    }

    // A snapshot from the leader leaves a gap, and the entries before it prove nothing.
    if !wal.has_entry(replay.consistent_index) {
        return Ok(true);
    }

    let earlier_entries = wal.up_to(replay.consistent_index);
    Ok(match_wal_with_db(db, replay.revision_before_replay, earlier_entries)? == WalMatch::Unknown)
}

/// Whether the revisions of `db` up to `revision_before_replay` match the writes of `wal`
/// up to some entry after `consistent_index`. The db then had applied more than that index says.
fn is_db_ahead_of_index(
    db: &IntactDb<'_>,
    revision_before_replay: i64,
    wal: &WalEntries<'_>,
    consistent_index: u64,
) -> Result<bool, LedgerError> {
    /// How many of the last entries are tried as the true end of the db.
    const MAX_TRIED_ENTRIES: usize = 256;
    for last_applied_entry in wal.after(consistent_index).iter().rev().take(MAX_TRIED_ENTRIES) {
        if match_wal_with_db(db, revision_before_replay, wal.up_to(last_applied_entry.index))?
            == WalMatch::Confirmed
        {
            return Ok(true);
        }
    }
    Ok(false)
}
