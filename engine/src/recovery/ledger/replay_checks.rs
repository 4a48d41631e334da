//! Looks for damage in a db that replaying its WAL has hidden: a lost commit, or an outdated
//! consistent index.

use super::{
    account::Ledger,
    damaged_db::DamagedDbScan,
    intact_db::IntactDb,
    line::PartKind,
    log_entries::WalEntries,
    parts::{DbAndWal, LedgerError},
    proof::ContainmentProof,
    reason::LedgerReason,
    wal_match::{WalMatch, match_wal_with_db},
};
use crate::{
    base::{finding::Code, limits::Limits},
    formats::bolt::Db,
    input::member::{Opened, Options},
};

impl Ledger {
    /// Reports a possible loss if the db of `opened` has lost the bbolt meta page of its last
    /// commit, and that commit has writes which neither the WAL of `input` nor the recovered data
    /// has. etcd goes on from the older meta page, so only a scan of all pages finds these writes.
    pub(super) fn check_lost_commit(
        &mut self,
        proof: &ContainmentProof<'_, '_>,
        input: &DbAndWal<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), LedgerError> {
        // A damaged db, or one without a WAL replay, is scanned elsewhere if it needs it. A db
        // rebuilt from the WAL has lost no commit.
        let was_wal_replayed = opened.report().is_some();
        let is_scanned_elsewhere = input.damaged_db.is_some() || !was_wal_replayed;
        if is_scanned_elsewhere || input.is_rebuilt_from_wal {
            return Ok(());
        }

        let has_lost_meta_page =
            opened.file_findings().iter().any(|finding| finding.code == Code::TornMeta)
                || opened.database()?.metas().slots.iter().any(Result::is_err);
        if !has_lost_meta_page {
            return Ok(());
        }

        let db_file = opened.reopen_db_file(options.access)?;
        let page_scan = DamagedDbScan::read(proof, db_file.bytes())?;
        let is_file_ahead_of = |db: &IntactDb<'_>| {
            page_scan.highest_revision > Some(db.revision)
                || page_scan.last_applied_index() > Some(db.applied_index)
        };
        if is_file_ahead_of(proof.recovered_db) && input.db.as_ref().is_some_and(is_file_ahead_of) {
            let is_covered_by_wal = false;
            let line = page_scan.check_containment(proof, is_covered_by_wal)?;
            self.raise_highest_revision(page_scan.highest_revision.unwrap_or_default());
            self.add_line(&input.path, PartKind::Db, line);
        }

        db_file.check().map_err(|change| opened.file_changed_error(change))?;
        Ok(())
    }

    /// Reports a possible loss if replaying the WAL of `input`, which was `opened`, may have
    /// applied entries that its db already had.
    ///
    /// After a lost write, the db's root page can point to the newest keys, but hold an old
    /// consistent index. Usually the writes before that index reveal the mismatch, but the WAL of a
    /// restored member may have none.
    pub(super) fn check_double_replay(
        &mut self,
        proof: &ContainmentProof<'_, '_>,
        input: &DbAndWal<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), LedgerError> {
        let Some(replay) = opened.report() else { return Ok(()) };
        let Some(wal) = &input.wal else { return Ok(()) };
        let is_data_dir = opened.files().is_some();
        let has_replayed_nothing = replay.applied == 0;
        if !is_data_dir || has_replayed_nothing {
            return Ok(());
        }

        let consistent_index = replay.consistent_index;
        let db_seems_ahead_of_its_index = proof
            .is_before_first_write_since_restore(consistent_index)
            && revisions_match_entries_after(
                proof.recovered_db,
                replay.revision_before,
                wal,
                consistent_index,
            )?;
        if !db_seems_ahead_of_its_index {
            return Ok(());
        }

        // A client can repeat the last writes of a backup, which looks the same. So the previous
        // commit of the db decides, if it can be read: with the same members and a higher index, it
        // shows that the index has gone backwards.
        let db_file = opened.reopen_db_file(options.access)?;
        let bolt_db = Db::from_bytes(db_file.bytes(), Limits::default()).ok();
        let previous_commit = bolt_db.and_then(|db| IntactDb::read(db.before_last_commit()?).ok());
        let index_may_have_gone_backwards = previous_commit.is_none_or(|previous| {
            previous.applied_index > consistent_index
                && previous.applied_index <= wal.last_known_index
                && previous.members == proof.recovered_db.members
        });
        db_file.check().map_err(|change| opened.file_changed_error(change))?;

        // etcd would refuse to start on such a raft snapshot.
        let is_raft_snapshot_ahead_of_db = replay.refused_at.is_some();
        if index_may_have_gone_backwards || is_raft_snapshot_ahead_of_db {
            self.add_line_with_reason(&input.path, PartKind::Wal, LedgerReason::MayBeAppliedTwice);
        }
        Ok(())
    }
}

/// Whether the revisions of `db` up to `revision` match the writes of `wal` up to some entry after
/// the raft `index`. The db then had applied more than that index says.
fn revisions_match_entries_after(
    db: &IntactDb<'_>,
    revision: i64,
    wal: &WalEntries<'_>,
    index: u64,
) -> Result<bool, LedgerError> {
    /// How many of the last entries are tried as the true end of the db.
    const MAX_TRIED_ENTRIES: usize = 256;
    for last_applied_entry in wal.after(index).iter().rev().take(MAX_TRIED_ENTRIES) {
        if match_wal_with_db(db, revision, wal.up_to(last_applied_entry.index))?
            == WalMatch::Confirmed
        {
            return Ok(true);
        }
    }
    Ok(false)
}
