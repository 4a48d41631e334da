//! Finds the backups and old member dirs that a deliberate restore has abandoned.
//!
//! A restore counts as deliberate once etcd has run on it, or the restored cluster has a backup of
//! its own. The writes that it discarded are then named, but are no loss.

use std::{fs::Metadata, path::Path};

use super::{
    account::DataLossLedger,
    folder::RevisionDropCause,
    intact_db::IntactDb,
    line::{LedgerLine, LedgerPart},
    nearby_files::UnusedFileChecker,
    parts::{DbAndWal, LedgerError, RecoveryInput},
    reason::LossCheckOutcome,
    requests::highest_named_revision,
    wal_match::WalMatch,
};
use crate::{
    base::time::Time,
    input::member::{Opened, Options},
    input::shelf::GeneratedName,
    input::timelines::{BackupFacts, BackupOrder, is_clearly_later},
    input::timelines::{Restore, Timelines},
    recovery::input_index::PerInput,
};

/// Stands for an unknown revision. Real revisions begin at 1.
pub(super) const UNKNOWN_REVISION: i64 = 0;

impl DataLossLedger {
    /// Whether the reports on one backup or member, from `first_report_index` on, have possible
    /// losses that a restore could explain.
    ///
    /// A report rules a restore out if it shows entries of the recovered data's own raft log, or if
    /// the WAL shows that the recovered data itself has lost writes.
    pub(super) fn may_restore_explain_losses(&self, first_report_index: usize) -> bool {
        let has_other_cause = |report: &LedgerLine| {
            let is_recovered_data_itself_suspect = report.cause.is_simulation_mismatch();
            let has_no_restore_in_between = report.shares_raft_log();
            is_recovered_data_itself_suspect || has_no_restore_in_between
        };
        self.has_possible_loss_since(first_report_index)
            && !self.possible_losses_since(first_report_index).any(has_other_cause)
    }

    /// Whether the reports on one backup or member, from `first_report_index` on, show writes that
    /// the recovered data lacks, and not only a lack of evidence.
    pub(super) fn has_proven_loss_since(&self, first_report_index: usize) -> bool {
        self.possible_losses_since(first_report_index).any(|report| {
            // The logs before and after any restore differ, so only the fork of a db shows other
            // writes.
            if report.has_diverged() {
                let is_wal_report = report.part == LedgerPart::Wal;
                !is_wal_report
            } else {
                report.contradicts_recovered_data()
            }
        })
    }

    /// Returns the last revision of each backup or member dir that a restore has abandoned.
    pub(super) fn last_revisions_of_abandoned_copies(&self) -> Vec<i64> {
        let is_abandoned =
            |it: &&LedgerLine| it.cause == LossCheckOutcome::SupersededByDeliberateRestore;
        self.reports.iter().filter(is_abandoned).filter_map(|it| Some(it.revisions?.1)).collect()
    }

    /// Replaces the reports on `path`, from `first_report_index` on, by one that says that a restore
    /// has abandoned it. That one keeps the count of the discarded writes.
    pub(super) fn report_as_abandoned(
        &mut self,
        first_report_index: usize,
        path: &Path,
        part: LedgerPart,
    ) {
        let counted =
            self.possible_losses_since(first_report_index).find(|it| it.revisions.is_some());
        let mut report = counted.cloned().unwrap_or_default();
        report.set_cause(LossCheckOutcome::SupersededByDeliberateRestore);
        (report.timeline, report.entries) = Default::default();
        self.reports.truncate(first_report_index);
        self.add_report(path, part, report);
    }
}

/// A backup or a copy of a member that may be from before a restore.
struct OldCopy {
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
    /// Replaces the reports on the given `input`, from `first_report_index` on, by a note, if it is
    /// from before a deliberate restore.
    ///
    /// That holds for a backup, and for an old member dir inside a data dir that the user gave too.
    /// The reports on such a dir stay if they prove a loss, because a user who names it may want
    /// those writes back.
    pub fn excuse_abandoned_input(
        &self,
        ledger: &mut DataLossLedger,
        input: &RecoveryInput<'_>,
        first_report_index: usize,
    ) -> Result<(), LedgerError> {
        if !ledger.may_restore_explain_losses(first_report_index) {
            return Ok(());
        }

        let has_unrecovered_writes = ledger.has_proven_loss_since(first_report_index);
        let is_abandoned = if self.enclosing_input.member_files().is_some() {
            self.given_inputs.iter().any(|data_dir| input.path.parent() == Some(data_dir.path))
                && !has_unrecovered_writes
                && self.is_superseded_by_restore(input, has_unrecovered_writes)?
        } else {
            let db_and_wal = DbAndWal::read(input, None)?;
            self.has_run_since_restore(input, &db_and_wal, has_unrecovered_writes)?
        };
        if is_abandoned {
            ledger.report_as_abandoned(first_report_index, input.path, LedgerPart::File);
        }
        Ok(())
    }

    /// Whether `input`, a backup or a copy of a member, is from before a deliberate restore.
    /// `has_unrecovered_writes` says whether it is proven to have writes that the recovered data
    /// lacks.
    pub fn is_superseded_by_restore(
        &self,
        input: &RecoveryInput<'_>,
        has_unrecovered_writes: bool,
    ) -> Result<bool, LedgerError> {
        let archived_wal = None;
        let db_and_wal = DbAndWal::read(input, archived_wal)?;
        if db_and_wal.is_backup()
            && self.has_run_since_restore(input, &db_and_wal, has_unrecovered_writes)?
        {
            return Ok(true);
        }

        // `revision_drop_cause` is set if the next backup in the folder has a
        // lower revision than `input`. If that backup shows a restore, it is the later backup that
        // is needed here. If the cluster went back for another reason, nobody has accepted that. If
        // the files may only be in the wrong order, because copying them changed their times, the
        // fall says nothing.
        let is_restore_accepted = match self.revision_drop_cause {
            Some(RevisionDropCause::Restore) => true,
            Some(RevisionDropCause::MemberRollback | RevisionDropCause::Unknown) => false,
            Some(RevisionDropCause::UnreliableFileTimes) | None => {
                self.has_backup_since_restore(input, &db_and_wal, has_unrecovered_writes)?
            }
        };

        match &db_and_wal.db {
            Some(db) if is_restore_accepted => self.evidence.may_db_predate_last_restore(db),
            _ => Ok(is_restore_accepted),
        }
    }

    /// Whether the backup `input` was taken before etcd started on a restore of the same cluster,
    /// and the recovered data continues that restore.
    fn has_run_since_restore(
        &self,
        input: &RecoveryInput<'_>,
        db_and_wal: &DbAndWal<'_>,
        has_unrecovered_writes: bool,
    ) -> Result<bool, LedgerError> {
        let (evidence, recovered_db) = (self.evidence, self.evidence.recovered_db);
        let old_copy = self.describe_old_copy(input, db_and_wal, has_unrecovered_writes);
        let (Some(old_copy), Some(old_db)) = (old_copy, &db_and_wal.db) else { return Ok(false) };
        let starts = evidence.recovered_log_slices().map(|entries| entries.iter().copied());
        let start = starts.filter_map(Restore::latest_possible_time).min();
        // The time of a continuous archive or a chain of deltas is not that of its last write.
        let is_single_backup = input
            .opened
            .is_ok_and(|it| !it.is_continuous_archive() && it.applied_deltas().is_empty());
        if !is_single_backup || old_copy.facts.time.is_none() || old_copy.facts.time > start {
            return Ok(false);
        }

        let [mut old, mut recovered] = [old_copy.facts.clone(), recovered_db.backup_facts(start)];
        old.add_db(old_db.bolt_db)?;
        recovered.add_db(recovered_db.bolt_db)?;
        // Once the WAL is purged, a machine that was set back looks like a restore without a bump.
        let has_other_bump = recovered.bumped_to.is_some() && recovered.bumped_to != old.bumped_to;
        // Only an exact time tells a second restore of one backup from the first.
        let is_order_certain =
            evidence.restore_index().is_some() && GeneratedName::of(input.path).is_some();
        let may_be_same_timeline = !is_order_certain
            && old.bumped_to.is_some()
            && !has_other_bump
            && old.members == recovered.members;
        if may_be_same_timeline
            || !(evidence.restore_index().is_some() || has_other_bump)
            || evidence.shares_record_after_restore(old_db)?
            || (!has_other_bump && self.has_unexplained_divergence(&old_copy, db_and_wal)?)
        {
            return Ok(false);
        }

        let mut recovered_copies = vec![recovered];
        for db in evidence.contained_inputs.iter().filter_map(|input| input.db.as_ref()) {
            let mut facts = BackupFacts::default();
            facts.add_db(db.bolt_db)?;
            recovered_copies.push(facts);
        }
        let old_position = recovered_copies.len();
        let unchosen = self.given_inputs.iter().flat_map(|input| input.unchosen_files);
        let unchosen = unchosen.filter(|file| file.entry.may_be_backup());
        let unchosen = unchosen.map(|file| BackupFacts::from_file(&file.entry, self.options));
        let copies = recovered_copies.into_iter().chain([old]).chain(unchosen);
        let relatives = Timelines::new(copies.collect()).proven_relatives(old_position);
        Ok(relatives.iter().any(|copy| *copy < old_position))
    }

    /// Whether three things happened in this order: `input`, an old backup or member dir, was
    /// written; the cluster was restored from a snapshot; and a new backup was taken, which the
    /// recovered data contains. That shows that the admin has accepted the restore, so the caller
    /// need not report the writes that it discarded as lost.
    fn has_backup_since_restore(
        &self,
        input: &RecoveryInput<'_>,
        db_and_wal: &DbAndWal<'_>,
        has_unrecovered_writes: bool,
    ) -> Result<bool, LedgerError> {
        let Some(old_copy) = self.describe_old_copy(input, db_and_wal, has_unrecovered_writes)
        else {
            return Ok(false);
        };
        if self.has_unexplained_divergence(&old_copy, db_and_wal)? {
            return Ok(false);
        }
        let predates_current_wal =
            old_copy.was_moved_aside_by_admin && self.evidence.predates_restored_log(db_and_wal)?;

        let backups_in_recovered_data =
            self.evidence.contained_inputs.iter().filter(|input| input.is_backup());
        for backup in backups_in_recovered_data {
            let Some(backup_db) = &backup.db else { continue };
            let Some(backup_input) = self.given_inputs.for_input(backup.input_index) else {
                continue;
            };
            let Ok(opened_backup) = backup_input.opened else { continue };
            let backup_facts = backup_db.backup_facts(last_write_time(opened_backup, self.options));

            // A restore clears the list of removed members. If the backup has an old member there,
            // it may simply continue the old copy.
            let has_removed_old_member =
                !old_copy.facts.members.is_disjoint(&backup_db.removed_members);
            if self.is_written_after_backup(&old_copy, opened_backup, backup_facts.time)
                || has_removed_old_member
            {
                continue;
            }
            if self.is_restore_between(&old_copy, backup_db, &backup_facts) {
                return Ok(true);
            }

            // A restore that keeps the ids and the revision only shows in the WAL that it began. It
            // lies between the two if the old copy is from before that WAL, and the entries of that
            // WAL produced the backup.
            if predates_current_wal
                && self.evidence.match_with_recovered_log(backup_db, backup_db.position())?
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
    ) -> Option<OldCopy> {
        let time = input.opened.ok().and_then(|opened| last_write_time(opened, self.options));
        let facts = db_and_wal.backup_facts(time)?;

        let was_moved_aside_by_admin =
            db_and_wal.wal.is_some() && self.is_renamed_member_dir(input.path);
        // If such a dir is not on disk, it lies in a tar file, and `time` may only be the time of
        // that file.
        let is_dir_inside_tar = was_moved_aside_by_admin && !input.path.exists();
        let has_db = db_and_wal.db.is_some();
        Some(OldCopy {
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
    fn has_unexplained_divergence(
        &self,
        old_copy: &OldCopy,
        db_and_wal: &DbAndWal<'_>,
    ) -> Result<bool, LedgerError> {
        let Some(db) = &db_and_wal.db else { return Ok(false) };
        Ok(!old_copy.was_moved_aside_by_admin
            && self.evidence.diverged_before_last_restore(db)?
            && !self.is_discarded_by_earlier_restore(&old_copy.facts))
    }

    /// Whether the timestamps show that `old_copy`, a backup or member dir that is suspected to be
    /// outdated, is in fact newer than `backup`.
    ///
    /// `taken_at` may come from a date in the backup's name. Copying both together gives their
    /// files a new time but keeps that name, which would make `old_copy` look newer. So `old_copy`
    /// must also be later than the modification time of the backup's file.
    fn is_written_after_backup(
        &self,
        old_copy: &OldCopy,
        backup: &Opened,
        taken_at: Option<Time>,
    ) -> bool {
        let backup_file = self.options.unpacking.file_metadata(&backup.located().db).ok().flatten();
        let backup_time = backup_file.map(|file| file.modified).max(taken_at);
        old_copy.is_last_write_time_reliable && is_clearly_later(old_copy.facts.time, backup_time)
    }

    /// Whether another backup in the directory shows that the cluster was restored to a revision
    /// below that of `old_backup`, before the last restore of the recovered data. That earlier
    /// restore then explains why the last writes of `old_backup` are missing.
    fn is_discarded_by_earlier_restore(&self, old_backup: &BackupFacts) -> bool {
        let last_restored_revision = Some(self.evidence.recovered_db.min_start_revision());
        let mut other_backups = self
            .unchosen_files
            .iter()
            .filter_map(|unchosen_file| unchosen_file.why_not_chosen.facts_if_presumed_older());

        other_backups.any(|backup| {
            let estimated_restored_revision = backup.min_start_revision();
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
        old_copy: &OldCopy,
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
        let is_current_timeline_known = self.evidence.has_wal_of_recovered_db();
        let may_be_current_timeline = are_timelines_different && !is_current_timeline_known;

        backup_facts.shows_restore_since(&[&old_copy.facts])
            && self.looks_older_than_backup(old_copy, backup_db)
            && !may_be_current_timeline
    }

    /// Whether the revision of `old_copy` suggests that it is older than `backup_db`. If that
    /// revision is unknown, it must be a renamed member dir with none of the backup's members, and
    /// the backup must have the members of the recovered data.
    fn looks_older_than_backup(&self, old_copy: &OldCopy, backup_db: &IntactDb<'_>) -> bool {
        let old_revision = old_copy.facts.revision.unwrap_or(UNKNOWN_REVISION);
        let can_compare_only_members = old_revision <= UNKNOWN_REVISION;
        if can_compare_only_members {
            let is_old_from_replaced_cluster = old_copy.was_moved_aside_by_admin
                && old_copy.facts.members.is_disjoint(&backup_db.members);
            let is_backup_from_current_cluster =
                self.evidence.recovered_db.members == backup_db.members;
            return is_old_from_replaced_cluster && is_backup_from_current_cluster;
        }

        let may_be_ancestor = old_copy.has_db && !old_copy.has_unrecovered_writes;
        if may_be_ancestor {
            return old_revision < backup_db.revision;
        }

        let min_revision_after_restore = backup_db.min_start_revision();
        old_revision < min_revision_after_restore
    }

    /// Whether `path` may be a member dir that an admin has renamed to make room for a new one,
    /// such as `member.old`: it is not called `member`, and its folder also has a member dir
    /// with that name.
    fn is_renamed_member_dir(&self, path: &Path) -> bool {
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
        let revision = highest_named_revision(wal);
        // An index is only of use beside a revision, because their distance shows a restore.
        let is_revision_known = revision > UNKNOWN_REVISION;
        let index = is_revision_known.then_some(wal.last_known_index);
        Some(BackupFacts {
            time,
            revision: Some(revision),
            index,
            members: wal.owner.into_iter().collect(),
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
