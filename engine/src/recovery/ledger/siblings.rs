//! Checks the files in a folder of backups that were not chosen for the recovery.

use std::cmp::Reverse;

use super::{
    abandoned::{UNKNOWN_REVISION, last_write_time},
    account::DataLossLedger,
    folder::{RevisionDropCause, UnchosenBackupFile, WhyNotChosen},
    line::{LedgerLine, LedgerPart, ReportedFileOrigin},
    nearby_files::UnusedFileChecker,
    parts::LedgerError,
    reason::LossCheckOutcome,
};
use crate::input::inventory::{Entry, EntryKind};
use crate::input::timelines::{BackupFacts, is_clearly_later};

/// Whether a backup has a sample of the recovered data's puts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SampleComparison {
    Equal,
    Different,
    /// The recovered data has compacted all those puts, or the backup would have to be unpacked.
    NotCompared,
}

impl UnusedFileChecker<'_> {
    /// Checks whether the recovered data has the writes of `unchosen_file`, a file in a folder of
    /// backups from which another was chosen, and reports the result in `ledger`.
    ///
    /// Two things then change that result. An unreadable file is no loss if the members' WALs have
    /// every write anyway. And if the revision goes backwards between this backup and its neighbour
    /// in the folder, that is given as the reason for a possible loss. If one member sent both
    /// backups (`MemberRollback`), it was rolled back, which is reported even without a loss.
    pub fn report_unchosen_file(
        &self,
        ledger: &mut DataLossLedger,
        unchosen_file: &UnchosenBackupFile,
    ) -> Result<(), LedgerError> {
        let first_report_index = ledger.reports.len();
        let was_highest_revision_unknown = ledger.is_highest_served_revision_unknown;
        self.compare_unchosen_file(ledger, unchosen_file)?;

        let is_merely_unreadable = ledger.has_possible_loss_since(first_report_index)
            && ledger
                .possible_losses_since(first_report_index)
                .all(|report| report.cause.is_unreadable());
        if is_merely_unreadable && self.is_covered_by_member_wals(unchosen_file) {
            let path = &unchosen_file.entry.path;
            ledger.replace_reports_from(
                first_report_index,
                path,
                LedgerPart::File,
                LossCheckOutcome::UnusableButWalsComplete,
            );
            ledger.is_highest_served_revision_unknown = was_highest_revision_unknown;
        }

        let abandoned_revisions = ledger.last_revisions_of_abandoned_copies();
        for report in &mut ledger.reports[first_report_index..] {
            report.origin = ReportedFileOrigin::UnchosenFileInBackupFolder;
            let WhyNotChosen::NextToRevisionDrop { from, to, cause } = unchosen_file.why_not_chosen
            else {
                continue;
            };

            // After a rollback, this lower backup may be what the cluster has today. Only recovered
            // data beyond the revision before the rollback rules that out, unless a known restore
            // explains the lower revision.
            let revision_before_drop = from;
            let may_be_current_state = cause == RevisionDropCause::MemberRollback
                && self.evidence.recovered_db.revision <= revision_before_drop
                && !abandoned_revisions.contains(&revision_before_drop);
            if report.is_possible_loss() || may_be_current_state {
                report.set_cause(LossCheckOutcome::RevisionDropsInDirectory { from, to });
            }
        }
        Ok(())
    }

    /// Compares as much of `unchosen_file` with the recovered data as is needed, and adds the
    /// result to `ledger`.
    ///
    /// The reason why it was passed over decides how much of it is compared with the recovered
    /// data: nothing if it is irrelevant (`Skipped`), a sample if it is `Earlier`, and all of it if
    /// the file times give no order or it may be newer. A damaged one (`Unusable`)
    /// is searched unless the recovered data is past the revision that it claims.
    fn compare_unchosen_file(
        &self,
        ledger: &mut DataLossLedger,
        unchosen_file: &UnchosenBackupFile,
    ) -> Result<(), LedgerError> {
        let UnchosenBackupFile { entry, why_not_chosen } = unchosen_file;
        let report = match why_not_chosen {
            WhyNotChosen::Skipped(cause) => {
                Some(LedgerLine::new(LossCheckOutcome::Skipped(*cause)))
            }
            WhyNotChosen::Unusable(facts) if self.is_within_replayed_wal_range(facts) => {
                Some(LedgerLine::new(LossCheckOutcome::UnusableButSuperseded))
            }
            WhyNotChosen::Unusable(facts) if self.is_empty_later_backup(entry, facts) => {
                ledger.raise_highest_revision(facts.revision.unwrap_or_default());
                Some(LedgerLine::new(LossCheckOutcome::UnusableAndLater))
            }
            WhyNotChosen::Earlier { facts, next: next_backup } => {
                self.spot_check_earlier_backup(entry, facts, next_backup)?
            }
            WhyNotChosen::LowerRevisionOfUnknownAge(facts) => {
                self.check_undated_backup(entry, facts)?
            }
            // The revision falls between this backup and its neighbour, so it may have another
            // history.
            WhyNotChosen::NextToRevisionDrop { cause, .. } => {
                return self.with_revision_drop_cause(*cause).report_file_or_dir(ledger, entry);
            }
            WhyNotChosen::Unusable(_) | WhyNotChosen::PossiblyNewerThanChosen => {
                return self.report_file_or_dir(ledger, entry);
            }
        };

        if let Some(report) = report {
            ledger.add_report(&entry.path, LedgerPart::File, report);
        }
        Ok(())
    }

    /// Whether `file` is empty, but still shows that the cluster ran on. That is a possible loss if
    /// its name gives a revision, which the caller has found not to be recovered, or if no WAL
    /// covers that time.
    fn is_empty_later_backup(&self, file: &Entry, backup: &BackupFacts) -> bool {
        let has_revision_in_name = backup.revision.is_some();
        file.kind == EntryKind::Empty
            && (has_revision_in_name || !self.evidence.has_wal_of_recovered_db())
    }

    /// Checks that an old backup, `file`, belongs to the history of the recovered data, and returns
    /// the report for it, if any. `backup` has its metadata, such as its revision, and
    /// `next_backup` has that of the following backup in its folder.
    ///
    /// Reading every backup would lengthen the outage, so only a sample of its records is compared
    /// with the recovered data. If the sample differs while that of `next_backup` does not, the
    /// history changed between the two, and the backup is compared in full.
    fn spot_check_earlier_backup(
        &self,
        file: &Entry,
        backup: &BackupFacts,
        next_backup: &BackupFacts,
    ) -> Result<Option<LedgerLine>, LedgerError> {
        let sample = self.compare_sample(backup)?;
        let ends_diverged_timeline = sample == SampleComparison::Different
            && self.compare_sample(next_backup)? != SampleComparison::Different;
        if ends_diverged_timeline {
            // Treat it as if the cluster's revision had gone backwards between the two backups, and
            // then caught up.
            let checker_assuming_rollback =
                self.with_revision_drop_cause(RevisionDropCause::Unknown);
            let reason_if_diverged = LossCheckOutcome::LaterBackupsHaveDiverged;
            return checker_assuming_rollback.compare_in_full(file, reason_if_diverged);
        }

        Ok(Some(LedgerLine::new(LossCheckOutcome::EarlierBackup {
            is_sampled: sample != SampleComparison::NotCompared,
        })))
    }

    /// Whether `backup` has the last few puts that the recovered data has up to that backup's
    /// revision, as a backup of the same history must.
    fn compare_sample(&self, backup: &BackupFacts) -> Result<SampleComparison, LedgerError> {
        let puts =
            self.evidence.recovered_db.sample_last_puts(backup.revision.unwrap_or_default())?;
        if puts.is_empty() {
            return Ok(SampleComparison::NotCompared);
        }
        Ok(match backup.are_writes_live(&puts, self.options, self.evidence.progress) {
            Some(true) => SampleComparison::Equal,
            Some(false) => SampleComparison::Different,
            None => SampleComparison::NotCompared,
        })
    }

    /// The result for the backup `entry`, whose `facts` give a lower revision than the recovered
    /// data has, while the times of the files do not show which of the two is the later one.
    ///
    /// Usually it is just an older backup. But the cluster may have been restored to an earlier
    /// revision, and then this backup is the newest. If its raft index suggests that, it is a
    /// possible loss, unless the recovered data has its very last write. Older common records are
    /// not enough, because they can be from before that restore.
    fn check_undated_backup(
        &self,
        entry: &Entry,
        facts: &BackupFacts,
    ) -> Result<Option<LedgerLine>, LedgerError> {
        let reason_if_diverged = LossCheckOutcome::DivergedBackupOfUnknownAge;
        let report = self.compare_in_full(entry, reason_if_diverged)?;

        let seems_recovered = report.as_ref().is_some_and(LedgerLine::are_all_writes_recovered);
        let backup_revision = facts.revision.unwrap_or(UNKNOWN_REVISION);
        let has_record_at_backup_revision =
            self.evidence.recovered_db.first_record_at(backup_revision)?.is_some();
        let has_last_write = seems_recovered && has_record_at_backup_revision;
        if !has_last_write && self.may_follow_unknown_restore(facts) {
            return Ok(Some(LedgerLine::new(LossCheckOutcome::BackupMayFollowLaterRestore)));
        }
        Ok(report)
    }

    /// Compares `file`, which has a lower revision than the recovered data, in full, and sums the
    /// results up in one report. Returns `None` if it has nothing to compare.
    ///
    /// A contradiction is a possible loss, with `reason_if_diverged` if it shows another
    /// history. A mere lack of evidence is none, because compaction leaves little of any old
    /// backup.
    fn compare_in_full(
        &self,
        file: &Entry,
        reason_if_diverged: LossCheckOutcome,
    ) -> Result<Option<LedgerLine>, LedgerError> {
        let mut scratch_ledger = DataLossLedger::default();
        self.report_file_or_dir(&mut scratch_ledger, file)?;

        let severity = |report: &LedgerLine| {
            (
                report.is_possible_loss(),
                report.has_diverged(),
                report.contradicts_recovered_data(),
                report.cause.is_only_assumed_harmless(),
            )
        };
        let highest_severity_first = |report: &LedgerLine| Reverse(severity(report));
        let Some(worst_report) =
            scratch_ledger.reports.into_iter().min_by_key(highest_severity_first)
        else {
            return Ok(None);
        };
        if !worst_report.is_possible_loss() {
            return Ok(Some(worst_report));
        }

        let has_diverged = worst_report.has_diverged()
            || worst_report.cause == LossCheckOutcome::DamagedWithConflictingKeys;
        let report = if has_diverged {
            LedgerLine::new(reason_if_diverged)
        } else if worst_report.contradicts_recovered_data() {
            worst_report
        } else {
            LedgerLine::new(LossCheckOutcome::AssumedOlderByRevision(Box::new(worst_report.cause)))
        };
        Ok(Some(report))
    }

    /// Whether `backup` may be newer than the recovered data in spite of its lower revision,
    /// because the cluster was restored to an earlier revision in between.
    ///
    /// Its revision is too high for its raft index, which shows a restore, while the recovered
    /// data's is not. And the recovered data has neither the old records nor a WAL that could show
    /// whether both have one history.
    fn may_follow_unknown_restore(&self, backup: &BackupFacts) -> bool {
        let recovered_db = self.evidence.recovered_db;
        let no_earlier_backups = &[];
        let was_backup_cluster_ever_restored = backup.shows_restore_since(no_earlier_backups);
        let only_backup_shows_restore =
            was_backup_cluster_ever_restored && !recovered_db.is_known_to_be_restored();

        let is_backup_revision_compacted = backup.revision <= Some(recovered_db.compact_revision);
        let can_compare_histories =
            !is_backup_revision_compacted || self.evidence.has_wal_of_recovered_db();
        only_backup_shows_restore && !can_compare_histories
    }

    /// Whether a damaged `backup` can have no write that the recovered data lacks. By its name or
    /// its manifest, it lies between the backup that was chosen instead and the end of the
    /// recovered data, so the WALs that were applied cover it.
    fn is_within_replayed_wal_range(&self, backup: &BackupFacts) -> bool {
        let recovered_db = self.evidence.recovered_db;
        let Some(revision) = backup.revision else { return false };
        let chosen_backup_revision = self.enclosing_input.known_current_revision();

        // Leases and users change without a new revision. So at the recovered data's own revision,
        // only a raft index shows that nothing is newer.
        let rules_out_later_changes = match backup.index {
            Some(index) => index <= recovered_db.applied_index,
            None => revision < recovered_db.revision,
        };
        let follows_chosen_backup = chosen_backup_revision <= Some(revision);
        follows_chosen_backup && revision <= recovered_db.revision && rules_out_later_changes
    }

    /// Whether `unchosen_file`, an unreadable file in a folder of backups, cannot hold writes that
    /// the recovered data lacks, because the recovered data has the complete WALs of the members.
    /// That does not hold if the file suggests that these WALs are old copies, or if a decryption
    /// key or a permission would open it.
    fn is_covered_by_member_wals(&self, unchosen_file: &UnchosenBackupFile) -> bool {
        let UnchosenBackupFile { entry, why_not_chosen } = unchosen_file;
        let may_have_writes_beyond_wals = match why_not_chosen {
            // A damaged backup with a known revision only gets here if the recovered data has not
            // passed that revision.
            WhyNotChosen::Unusable(facts) => {
                let names_unrecovered_revision = facts.revision.is_some();
                names_unrecovered_revision
                    || (entry.kind == EntryKind::Backup && self.is_later_than_member_wals(facts))
            }
            // Nothing is known about it, so it may be later. A single file or a broken link is
            // taken for debris, but a folder that cannot be listed may have any backup in it.
            WhyNotChosen::PossiblyNewerThanChosen => may_be_folder_of_backups(entry),
            // In any other case, its revision has shown that it matters.
            WhyNotChosen::Skipped(_)
            | WhyNotChosen::NextToRevisionDrop { .. }
            | WhyNotChosen::LowerRevisionOfUnknownAge(_)
            | WhyNotChosen::Earlier { .. } => true,
        };

        self.evidence.wals_cover_every_quorum()
            && !may_have_writes_beyond_wals
            && !entry.is_inaccessible_backup()
    }

    /// Whether `backup` was written clearly after the last WAL write of all members that the user
    /// gave. Those WALs may then be outdated copies.
    ///
    /// `enclosing_input` is the backup that was chosen for the recovery. The WALs continue it,
    /// so it must be older than they are. If it looks later too, copying has reset the file times,
    /// and the result is `false`.
    fn is_later_than_member_wals(&self, backup: &BackupFacts) -> bool {
        let data_dirs = self
            .given_inputs
            .iter()
            .flat_map(|input| input.opened)
            .filter(|opened| opened.member_files().is_some());
        let last_wal_write_time =
            data_dirs.filter_map(|data_dir| last_write_time(data_dir, self.options)).max();

        let backup_that_wals_continue = &self.enclosing_input.located().path;
        let file_known_to_predate_wals =
            self.options.unpacking.file_metadata(backup_that_wals_continue).ok().flatten();
        let has_copying_reset_file_times = is_clearly_later(
            file_known_to_predate_wals.map(|file| file.modified),
            last_wal_write_time,
        );
        !has_copying_reset_file_times && is_clearly_later(backup.time, last_wal_write_time)
    }
}

/// Whether `entry` may be a folder, because it is neither a file nor a broken link.
fn may_be_folder_of_backups(entry: &Entry) -> bool {
    let is_file = entry.bytes.is_some();
    let is_broken_link = entry.missing_link_target().is_some();
    !is_file && !is_broken_link
}
