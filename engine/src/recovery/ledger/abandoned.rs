//! Finds the histories that a restore has left, among the parts that the caller did not name, or
//! that lie aside in a data dir.
//!
//! Such a part is a possible loss until the present history has a backup of its own: by then,
//! somebody has chosen to live with the restore.

use std::{fs::Metadata, path::Path};

use super::{
    account::DataLossLedger,
    folder::RevisionDropCause,
    intact_db::IntactDb,
    line::{LedgerLine, LedgerPart},
    nearby_files::UnusedFileChecker,
    parts::{DbAndWal, LedgerError, RecoveryInput},
    reason::LossCheckOutcome,
    requests::highest_revision_named_in_requests,
    wal_match::WalMatch,
};
use crate::{
    base::{collections::CollectTree, time::Time},
    input::member::{BackupFacts, BackupOrder, Opened, Options, is_clearly_later},
    recovery::input_index::PerInput,
};

/// Stands for a revision that nothing shows. etcd's own begin at 1.
pub(super) const UNKNOWN_REVISION: i64 = 0;

impl DataLossLedger {
    /// The reports from `first_report_index` on are the results for one backup or one copy of a
    /// member. Returns whether a restore could explain them: they report writes that the recovered
    /// data may lack, and none of them rules a restore out. A report does that if it shows entries
    /// of the recovered data's own raft log, or if the WAL shows that the recovered data itself has
    /// lost writes.
    pub(super) fn may_restore_explain_reports_since(&self, first_report_index: usize) -> bool {
        let has_other_cause = |report: &LedgerLine| {
            let is_recovered_data_itself_suspect =
                report.cause.wal_replay_contradicts_recovered_data();
            let has_no_restore_in_between = report.shares_raft_log_with_recovered_data();
            is_recovered_data_itself_suspect || has_no_restore_in_between
        };
        self.has_possible_loss_in_reports_since(first_report_index)
            && !self.possible_losses_in_reports_since(first_report_index).any(has_other_cause)
    }

    /// The reports from `first_report_index` on are the results for one backup or one copy of a
    /// member. Returns whether they prove writes that the recovered data lacks, and do not only
    /// report a lack of evidence.
    pub(super) fn has_proven_loss_in_reports_since(&self, first_report_index: usize) -> bool {
        self.possible_losses_in_reports_since(first_report_index).any(|report| {
            // The logs before and after any restore differ, so only the fork of a db shows other
            // writes.
            if report.has_diverged() {
                let would_differ_even_after_lossless_restore = report.part == LedgerPart::Wal;
                !would_differ_even_after_lossless_restore
            } else {
                report.contradicts_recovered_data()
            }
        })
    }
}

/// A backup or a copy of a member that may be from before a restore.
struct OldBackupOrMemberDir {
    facts: BackupFacts,
    has_db: bool,
    /// Whether it is a renamed member dir beside the present one.
    was_moved_aside_by_admin: bool,
    /// Whether the time in its facts is that of its own last write.
    is_last_write_time_reliable: bool,
    /// Whether it is shown to have writes that the recovered data lacks.
    has_unrecovered_writes: bool,
}

impl UnusedFileChecker<'_> {
    /// The user may give a data dir, and also an old member dir inside it, as `input`. That must
    /// not give a worse answer than the data dir alone. So if this old dir is from before a
    /// deliberate restore, a note replaces its results, which are the reports from
    /// `first_report_index` on.
    ///
    /// That is only done for a lack of evidence. If the results prove writes that the recovered
    /// data lacks, they stay, because a user who names this dir may want those writes back.
    pub fn excuse_losses_of_member_dir_replaced_by_restore(
        &self,
        ledger: &mut DataLossLedger,
        input: &RecoveryInput<'_>,
        first_report_index: usize,
    ) -> Result<(), LedgerError> {
        let is_leftover_in_given_data_dir = self.input_being_checked.member_files().is_some()
            && self.given_inputs.iter().any(|data_dir| input.path.parent() == Some(data_dir.path));
        if !is_leftover_in_given_data_dir {
            return Ok(());
        }

        let has_unrecovered_writes = ledger.has_proven_loss_in_reports_since(first_report_index);
        if has_unrecovered_writes || !ledger.may_restore_explain_reports_since(first_report_index) {
            return Ok(());
        }

        if self.is_superseded_by_deliberate_restore(input, has_unrecovered_writes)? {
            ledger.replace_reports_from(
                first_report_index,
                input.path,
                LedgerPart::File,
                LossCheckOutcome::SupersededByDeliberateRestore,
            );
        }
        Ok(())
    }

    /// Whether `input`, a backup or a copy of a member, is from before a restore that the admin has
    /// clearly accepted, because the cluster has been backed up since. Its later writes are then no
    /// loss. `has_unrecovered_writes` says whether it is proven to have writes that the recovered
    /// data lacks.
    pub fn is_superseded_by_deliberate_restore(
        &self,
        input: &RecoveryInput<'_>,
        has_unrecovered_writes: bool,
    ) -> Result<bool, LedgerError> {
        let archived_wal = None;
        let db_and_wal = DbAndWal::read(input, archived_wal)?;

        // `cause_of_revision_drop_between_backups` is set if the next backup in the folder has a
        // lower revision than `input`. If that backup shows a restore, it is the later backup that
        // is needed here. If the cluster went back for another reason, nobody has accepted that. If
        // the files may only be in the wrong order, because copying them changed their times, the
        // fall says nothing.
        let is_restore_accepted = match self.cause_of_revision_drop_between_backups {
            Some(RevisionDropCause::Restore) => true,
            Some(RevisionDropCause::MemberRollback | RevisionDropCause::Unknown) => false,
            Some(RevisionDropCause::UnreliableFileTimes) | None => self
                .was_cluster_restored_and_backed_up_since(
                    input,
                    &db_and_wal,
                    has_unrecovered_writes,
                )?,
        };

        match &db_and_wal.db {
            Some(db) if is_restore_accepted => self.evidence.may_db_predate_last_restore(db),
            _ => Ok(is_restore_accepted),
        }
    }

    /// Whether three things happened in this order: `input`, an old backup or member dir, was
    /// written; the cluster was restored from a snapshot; and a new backup was taken, which the
    /// recovered data contains. That shows that the admin has accepted the restore, so the caller
    /// need not report the writes that it discarded as lost.
    fn was_cluster_restored_and_backed_up_since(
        &self,
        input: &RecoveryInput<'_>,
        db_and_wal: &DbAndWal<'_>,
        has_unrecovered_writes: bool,
    ) -> Result<bool, LedgerError> {
        let Some(old_copy) = self.describe_old_copy(input, db_and_wal, has_unrecovered_writes)
        else {
            return Ok(false);
        };
        if self.has_divergence_that_no_restore_explains(&old_copy, db_and_wal)? {
            return Ok(false);
        }
        let predates_restore_that_began_current_wal = old_copy.was_moved_aside_by_admin
            && self.evidence.is_outside_raft_log_begun_by_restore(db_and_wal)?;

        let backups_in_recovered_data =
            self.evidence.inputs_with_db_in_recovered_data.iter().filter(|input| input.is_backup());
        for backup in backups_in_recovered_data {
            let Some(backup_db) = &backup.db else { continue };
            let Some(backup_input) = self.given_inputs.for_input(backup.input_index) else {
                continue;
            };
            let Ok(opened_backup) = backup_input.opened else { continue };
            let backup_facts = backup_db.backup_facts(last_write_time(opened_backup, self.options));

            // A restore clears the list of removed members. If the backup has an old member there,
            // it may simply continue the old copy.
            let has_removals_that_restore_would_clear =
                !old_copy.facts.members.is_disjoint(&backup_db.removed_members);
            if self.is_written_after_backup(&old_copy, opened_backup, backup_facts.time)
                || has_removals_that_restore_would_clear
            {
                continue;
            }
            if self.is_restore_between(&old_copy, backup_db, &backup_facts) {
                return Ok(true);
            }

            // A restore that keeps the ids and the revision only shows in the WAL that it began. It
            // lies between the two if the old copy is from before that WAL, and the entries of that
            // WAL produced the backup.
            if predates_restore_that_began_current_wal
                && self.evidence.match_db_with_recovered_log(backup_db, backup_db.position())?
                    == WalMatch::Confirmed
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Collects what is needed to decide whether `input`, an old backup or member dir, is from
    /// before a restore: its time, revision and member ids. `db_and_wal` are its db and its WAL,
    /// and `has_unrecovered_writes` says whether they are proven to have writes that the recovered
    /// data lacks. Returns `None` if it has neither an intact db nor a WAL.
    fn describe_old_copy(
        &self,
        input: &RecoveryInput<'_>,
        db_and_wal: &DbAndWal<'_>,
        has_unrecovered_writes: bool,
    ) -> Option<OldBackupOrMemberDir> {
        let time = input.opened.ok().and_then(|opened| last_write_time(opened, self.options));
        let facts = db_and_wal.backup_facts(time)?;

        let was_moved_aside_by_admin =
            db_and_wal.wal.is_some() && self.is_next_to_current_member_dir(input.path);
        // If such a dir is not on disk, it lies in a tar file, and `time` may only be the time of
        // that file.
        let is_dir_inside_tar = was_moved_aside_by_admin && !input.path.exists();
        let has_db = db_and_wal.db.is_some();
        Some(OldBackupOrMemberDir {
            facts,
            has_db,
            was_moved_aside_by_admin,
            is_last_write_time_reliable: !is_dir_inside_tar,
            has_unrecovered_writes,
        })
    }

    /// Whether the cluster may have lost the writes of `old_copy`, a backup or member dir whose db
    /// is in `db_and_wal`, without anybody deciding so. The caller must then keep reporting them.
    ///
    /// The sign is that this db had diverged from the recovered data even before the last restore.
    /// Two things still show a decision: somebody has renamed the member dir, or another backup in
    /// the folder shows an earlier restore.
    fn has_divergence_that_no_restore_explains(
        &self,
        old_copy: &OldBackupOrMemberDir,
        db_and_wal: &DbAndWal<'_>,
    ) -> Result<bool, LedgerError> {
        let Some(db) = &db_and_wal.db else { return Ok(false) };
        Ok(!old_copy.was_moved_aside_by_admin
            && self.evidence.had_diverged_from_recovered_data_before_last_restore(db)?
            && !self.did_earlier_restore_discard_writes_of(&old_copy.facts))
    }

    /// Whether the timestamps show that `old_copy`, a backup or member dir that is suspected to be
    /// outdated, is in fact newer than `backup`.
    ///
    /// `taken_at` may come from a date in the backup's name. Copying both together gives their
    /// files a new time but keeps that name, which would make `old_copy` look newer. So `old_copy`
    /// must also be later than the modification time of the backup's file.
    fn is_written_after_backup(
        &self,
        old_copy: &OldBackupOrMemberDir,
        backup: &Opened,
        taken_at: Option<Time>,
    ) -> bool {
        let backup_file = self.options.unpacking.file_metadata(&backup.located().db).ok().flatten();
        let later_of_mtime_and_taken_at = backup_file.map(|file| file.modified).max(taken_at);
        old_copy.is_last_write_time_reliable
            && is_clearly_later(old_copy.facts.time, later_of_mtime_and_taken_at)
    }

    /// Whether another backup in the directory shows that the cluster was restored to a revision
    /// below that of `old_backup`, before the last restore of the recovered data. That earlier
    /// restore then explains why the last writes of `old_backup` are missing.
    fn did_earlier_restore_discard_writes_of(&self, old_backup: &BackupFacts) -> bool {
        let last_restored_revision =
            Some(self.evidence.recovered_db.min_revision_at_raft_log_start());
        let mut other_backups = self
            .unchosen_files_in_backup_folder
            .iter()
            .filter_map(|unchosen_file| unchosen_file.why_not_chosen.facts_if_presumed_older());

        other_backups.any(|backup| {
            let estimated_restored_revision = backup.min_revision_at_raft_log_start();
            let has_discarded_old_writes = estimated_restored_revision < old_backup.revision;
            let precedes_last_restore = estimated_restored_revision < last_restored_revision;
            backup.shows_restore_since(&[old_backup])
                && has_discarded_old_writes
                && precedes_last_restore
        })
    }

    /// Whether the cluster was restored after `old_copy` was written, and before the backup was
    /// taken.
    ///
    /// The backup must show a restore, by a revision that is too high for its raft index, and it
    /// must be the later of the two. The timestamps decide that if they confirm it, and otherwise
    /// the revisions do.
    fn is_restore_between(
        &self,
        old_copy: &OldBackupOrMemberDir,
        backup_db: &IntactDb<'_>,
        backup_facts: &BackupFacts,
    ) -> bool {
        let is_confirmed_by_timestamps =
            backup_facts.order_to(&old_copy.facts) == BackupOrder::AfterRestore;
        if is_confirmed_by_timestamps {
            return true;
        }

        // A later restore may have had a lower bump, so revisions alone do not order two timelines.
        // A member's WAL shows the current one.
        let are_timelines_different = old_copy.has_unrecovered_writes;
        let does_member_wal_show_current_timeline = self.evidence.has_wal_of_recovered_db();
        let may_old_copy_be_current_timeline =
            are_timelines_different && !does_member_wal_show_current_timeline;

        backup_facts.shows_restore_since(&[&old_copy.facts])
            && self.looks_older_by_revision_or_members(old_copy, backup_db)
            && !may_old_copy_be_current_timeline
    }

    fn looks_older_by_revision_or_members(
        &self,
        old_copy: &OldBackupOrMemberDir,
        backup_db: &IntactDb<'_>,
    ) -> bool {
        let old_revision = old_copy.facts.revision.unwrap_or(UNKNOWN_REVISION);
        let can_compare_only_members = old_revision <= UNKNOWN_REVISION;
        if can_compare_only_members {
            let is_old_from_replaced_cluster = old_copy.was_moved_aside_by_admin
                && old_copy.facts.members.is_disjoint(&backup_db.members);
            let is_backup_from_current_cluster =
                self.evidence.recovered_db.members == backup_db.members;
            return is_old_from_replaced_cluster && is_backup_from_current_cluster;
        }

        let may_backup_descend_from_old_db = old_copy.has_db && !old_copy.has_unrecovered_writes;
        if may_backup_descend_from_old_db {
            return old_revision < backup_db.revision;
        }

        let min_revision_after_restore = backup_db.min_revision_at_raft_log_start();
        old_revision < min_revision_after_restore
    }

    /// Whether `path` may be a member dir that an admin has renamed to make room for a new one,
    /// such as `member.old`: it is not called `member`, and its folder also has a member dir
    /// with that name.
    fn is_next_to_current_member_dir(&self, path: &Path) -> bool {
        let has_current_member_dir =
            |dir: &Path| self.options.unpacking.is_member_dir(&dir.join("member"));
        !path.ends_with("member") && path.parent().is_some_and(has_current_member_dir)
    }
}

impl IntactDb<'_> {
    /// Describes this db as a backup that was taken at `time`.
    fn backup_facts(&self, time: Option<Time>) -> BackupFacts {
        BackupFacts {
            time,
            revision: Some(self.revision),
            index: Some(self.applied_index),
            members: self.members.clone(),
            ..BackupFacts::default()
        }
    }
}

impl DbAndWal<'_> {
    /// Describes this member as a backup that was taken at `time`. Without a db, the highest
    /// revision that clients named in the log stands for its own. Returns `None` if it has neither.
    fn backup_facts(&self, time: Option<Time>) -> Option<BackupFacts> {
        if let Some(db) = &self.db {
            return Some(db.backup_facts(time));
        }

        let wal = self.wal.as_ref()?;
        let revision = highest_revision_named_in_requests(wal);
        // An index is only of use beside a revision, because their distance shows a restore.
        let can_detect_restore_from_index_and_revision = revision > UNKNOWN_REVISION;
        let index = can_detect_restore_from_index_and_revision
            .then_some(wal.last_index_including_unreadable);
        Some(BackupFacts {
            time,
            revision: Some(revision),
            index,
            members: wal.owner.into_iter().collect_set(),
            ..BackupFacts::default()
        })
    }
}

/// When the last WAL segment of the data dir `opened` was written, or, for a backup, when that was
/// taken. It serves to put old copies and backups in order. Returns `None` if no time can be read.
pub fn last_write_time(opened: &Opened, options: &Options) -> Option<Time> {
    let last_segment = opened.member_files().and_then(|files| files.segments.last());
    let path = last_segment.map_or(&opened.located().db, |(_, segment_path)| segment_path);
    // `unpacking` also finds files that are not plainly on disk, such as the entries of a tar file.
    let modified = options.unpacking.file_metadata(path).ok().flatten().map(|file| file.modified);

    let is_backup = opened.member_files().is_none();
    if is_backup && let Some(modified) = modified {
        return Some(BackupFacts::likely_time(path, modified));
    }

    // A tar keeps the time of each entry. An entry that was unpacked without it is at least as old
    // as the tar.
    let file_or_enclosing_tar =
        path.ancestors().find_map(|path| path.metadata().ok()).filter(Metadata::is_file)?;
    let modified_on_disk = Time::from(file_or_enclosing_tar.modified().ok()?);
    let is_set = |time: &Time| time.seconds() > 0;
    let recorded_time = modified.filter(is_set);
    Some(recorded_time.map_or(modified_on_disk, |time| time.min(modified_on_disk)))
}
