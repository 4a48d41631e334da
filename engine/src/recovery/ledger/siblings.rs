//! The lines of the other files in a folder of backups.

use super::{
    abandoned::last_write_time,
    account::Ledger,
    folder::{RevisionDropCause, SiblingFile, SiblingRole},
    line::{LedgerLine, PartKind, PartOrigin},
    nearby_files::NearbyFiles,
    parts::LedgerError,
    reason::{LedgerReason, LedgerStatus},
};
use crate::input::{
    inventory::{Entry, EntryKind},
    member::{BackupFacts, is_clearly_later},
};

impl NearbyFiles<'_> {
    /// Checks whether the recovered data has the writes of `sibling`, a file in a folder of backups
    /// from which another was chosen, and reports the result in `ledger`.
    ///
    /// Two things then change that result. An unreadable file is no loss if the members' WALs have
    /// every write anyway. And if the revision goes backwards between this backup and its neighbour
    /// (`RevisionDrop`), that is given as the reason for a possible loss. If one member sent both
    /// backups (`MemberRollback`), it was rolled back, which is reported even without a loss.
    pub fn report_sibling(
        &self,
        ledger: &mut Ledger,
        sibling: &SiblingFile,
    ) -> Result<(), LedgerError> {
        let first_line = ledger.lines.len();
        let was_highest_revision_unknown = ledger.is_highest_revision_unknown;
        self.report_sibling_by_role(ledger, sibling)?;

        let is_merely_unreadable = ledger.has_possible_loss_from(first_line)
            && ledger
                .possible_losses_from(first_line)
                .all(|line| line.cause.is_lack_of_readable_data());
        if is_merely_unreadable && self.is_covered_by_member_wals(sibling) {
            let path = &sibling.entry.path;
            ledger.replace_lines_from(
                first_line,
                path,
                PartKind::File,
                LedgerReason::UnusableButWalsComplete,
            );
            ledger.is_highest_revision_unknown = was_highest_revision_unknown;
        }

        for line in &mut ledger.lines[first_line..] {
            line.origin = PartOrigin::Sibling;
            let SiblingRole::RevisionDrop { from, to, cause } = sibling.role else { continue };

            // After a rollback, this lower backup may be what the cluster has today. Only recovered
            // data beyond the revision before the rollback rules that out.
            let revision_before_drop = from;
            let may_be_current_data = cause == RevisionDropCause::MemberRollback
                && self.proof.recovered_db.revision <= revision_before_drop;
            if line.may_lack_writes() || may_be_current_data {
                line.set_cause(LedgerReason::RevisionDropsInDirectory { from, to });
            }
        }
        Ok(())
    }

    /// When the user gives a folder of backups, one is chosen for the recovery, and each other file
    /// is a `sibling`. This reports in `ledger` whether the recovered data has the writes of that
    /// file.
    ///
    /// Its role says why it was passed over, and so how much of it is compared with the recovered
    /// data: nothing if it is irrelevant (`Skipped`), a sample if it is `Earlier`, and all of it if
    /// the file times give no order (`Unordered`) or it may be `Later`. A damaged one (`Unusable`)
    /// is searched unless the recovered data is past the revision that it claims.
    fn report_sibling_by_role(
        &self,
        ledger: &mut Ledger,
        sibling: &SiblingFile,
    ) -> Result<(), LedgerError> {
        let SiblingFile { entry, role } = sibling;
        let line = match role {
            SiblingRole::Skipped(cause) => Some(LedgerLine::new(LedgerReason::Skipped(*cause))),
            SiblingRole::Unusable(facts) if self.is_recovered_db_past(facts) => {
                Some(LedgerLine::new(LedgerReason::UnusableButSuperseded))
            }
            // An empty file still shows that the cluster ran on. That is a possible loss if its
            // name gives a revision that the recovered data has not reached, or if no WAL covers
            // that time.
            SiblingRole::Unusable(facts)
                if entry.kind == EntryKind::Empty
                    && (facts.revision.is_some() || !self.proof.has_wal_of_recovered_db()) =>
            {
                ledger.raise_highest_revision(facts.revision.unwrap_or_default());
                Some(LedgerLine::new(LedgerReason::UnusableAndLater))
            }
            SiblingRole::Earlier { facts, next } => {
                self.check_earlier_backup(entry, facts, next)?
            }
            SiblingRole::Unordered(facts) => self.check_backup_of_unknown_order(entry, facts)?,
            // The revision falls between this backup and its neighbour, so it may have another
            // history.
            SiblingRole::RevisionDrop { cause, .. } => {
                return self.with_revision_drop(*cause).report_file_or_dir(ledger, entry);
            }
            SiblingRole::Unusable(_) | SiblingRole::Later => {
                return self.report_file_or_dir(ledger, entry);
            }
        };

        if let Some(line) = line {
            ledger.add_line(&entry.path, PartKind::File, line);
        }
        Ok(())
    }

    /// Checks that an old backup, `file`, belongs to the history of the recovered data, and returns
    /// the line to report for it, if any. `backup` has its metadata, such as its revision, and
    /// `next_backup` has that of the following backup in its folder.
    ///
    /// Reading every backup would lengthen the outage, so only a sample of its records is compared
    /// with the recovered data. If the sample differs while that of `next_backup` does not, the
    /// history changed between the two, and the backup is compared in full.
    fn check_earlier_backup(
        &self,
        file: &Entry,
        backup: &BackupFacts,
        next_backup: &BackupFacts,
    ) -> Result<Option<LedgerLine>, LedgerError> {
        let sample_matches = self.has_sample_of_recovered_puts(backup)?;
        let is_last_on_other_timeline = sample_matches == Some(false)
            && self.has_sample_of_recovered_puts(next_backup)? != Some(false);
        if is_last_on_other_timeline {
            // Treat it as if the cluster's revision had gone backwards between the two backups, and
            // then caught up.
            let nearby_files = self.with_revision_drop(RevisionDropCause::Unknown);
            return nearby_files
                .check_backup_with_lower_revision(file, LedgerReason::LaterBackupsHaveDiverged);
        }

        Ok(Some(LedgerLine::new(LedgerReason::EarlierBackup {
            is_sampled: sample_matches.is_some(),
        })))
    }

    /// Whether `backup` has the last few puts that the recovered data has up to that backup's
    /// revision, as a backup of the same history must. Returns `None` if the recovered data has
    /// compacted them all, or the backup would have to be unpacked.
    fn has_sample_of_recovered_puts(
        &self,
        backup: &BackupFacts,
    ) -> Result<Option<bool>, LedgerError> {
        let puts = self.proof.recovered_db.sample_last_puts(backup.revision.unwrap_or_default())?;
        if puts.is_empty() {
            return Ok(None);
        }
        Ok(backup.has_as_last_writes(&puts, self.options, self.proof.progress))
    }

    /// The result for the backup `entry`, whose `facts` give a lower revision than the recovered
    /// data has, while the times of the files do not show which of the two is the later one.
    ///
    /// Usually it is just an older backup. But the cluster may have been restored to an earlier
    /// revision, and then this backup is the newest. If its raft index suggests that, it is a
    /// possible loss, unless the recovered data has its very last write. Older common records are
    /// not enough, because they can be from before that restore.
    fn check_backup_of_unknown_order(
        &self,
        entry: &Entry,
        facts: &BackupFacts,
    ) -> Result<Option<LedgerLine>, LedgerError> {
        let line =
            self.check_backup_with_lower_revision(entry, LedgerReason::UnorderedAndDiverged)?;

        let is_contained = line.as_ref().is_some_and(|line| line.status == LedgerStatus::Contained);
        let last_record =
            self.proof.recovered_db.first_record_at(facts.revision.unwrap_or_default())?;
        let has_last_write = is_contained && last_record.is_some();
        if !has_last_write && self.may_follow_hidden_restore(facts) {
            return Ok(Some(LedgerLine::new(LedgerReason::UnorderedAfterRestore)));
        }
        Ok(line)
    }

    /// Compares `file`, which has a lower revision than the recovered data, in full, and sums the
    /// results up in one line of the ledger. Returns `None` if it has nothing to compare.
    ///
    /// A contradiction is a possible loss, with `reason_if_diverged` if it shows another
    /// history. A mere lack of evidence is none, because compaction leaves little of any old
    /// backup.
    fn check_backup_with_lower_revision(
        &self,
        file: &Entry,
        reason_if_diverged: LedgerReason,
    ) -> Result<Option<LedgerLine>, LedgerError> {
        let mut scratch_ledger = Ledger::default();
        self.report_file_or_dir(&mut scratch_ledger, file)?;

        let severity = |line: &LedgerLine| {
            (
                line.may_lack_writes(),
                line.has_diverged(),
                line.contradicts_recovered_data(),
                line.cause.deserves_note(),
            )
        };
        let Some(worst_line) = scratch_ledger.lines.into_iter().rev().max_by_key(severity) else {
            return Ok(None);
        };
        if !worst_line.may_lack_writes() {
            return Ok(Some(worst_line));
        }

        let has_diverged =
            worst_line.has_diverged() || worst_line.cause == LedgerReason::DamagedWithOtherKeys;
        let line = if has_diverged {
            LedgerLine::new(reason_if_diverged)
        } else if worst_line.contradicts_recovered_data() {
            worst_line
        } else {
            LedgerLine::new(LedgerReason::OlderByRevision(Box::new(worst_line.cause)))
        };
        Ok(Some(line))
    }

    /// Whether `backup` may be newer than the recovered data in spite of its lower revision,
    /// because the cluster was restored to an earlier revision in between.
    ///
    /// Its revision is too high for its raft index, which shows a restore, while the recovered
    /// data's is not. And the recovered data has neither the old records nor a WAL that could show
    /// whether both have one history.
    fn may_follow_hidden_restore(&self, backup: &BackupFacts) -> bool {
        let recovered_db = self.proof.recovered_db;
        let no_earlier_backups = &[];
        let only_backup_shows_restore =
            backup.follows_restore(no_earlier_backups) && !recovered_db.is_known_to_be_restored();
        let is_backup_revision_compacted = backup.revision <= Some(recovered_db.compact_revision);

        only_backup_shows_restore
            && is_backup_revision_compacted
            && !self.proof.has_wal_of_recovered_db()
    }

    /// Whether a damaged `backup` can have no write that the recovered data lacks. By its name or
    /// its manifest, it lies between the backup that was chosen instead and the end of the
    /// recovered data, so the WALs that were applied cover it.
    fn is_recovered_db_past(&self, backup: &BackupFacts) -> bool {
        let recovered_db = self.proof.recovered_db;
        let Some(revision) = backup.revision else { return false };
        let chosen_backup_revision = self.main_input.known_current_revision();

        // Leases and users change without a new revision. So at the recovered data's own revision,
        // only a raft index shows that nothing is newer.
        let ends_within_recovered_db = backup
            .index
            .map_or(revision < recovered_db.revision, |index| index <= recovered_db.applied_index);
        let is_not_older_than_chosen_backup = chosen_backup_revision <= Some(revision);
        is_not_older_than_chosen_backup
            && revision <= recovered_db.revision
            && ends_within_recovered_db
    }

    /// Whether `sibling`, an unreadable file in a folder of backups, cannot hold writes that the
    /// recovered data lacks, because the recovered data has the complete WALs of the members. That
    /// does not hold if the file suggests that these WALs are old copies, or if a decryption key or
    /// a permission would open it.
    fn is_covered_by_member_wals(&self, sibling: &SiblingFile) -> bool {
        let SiblingFile { entry, role } = sibling;
        let may_be_newer_than_wals = match role {
            // A damaged backup with a known revision only gets here if the recovered data has not
            // passed that revision.
            SiblingRole::Unusable(facts) => {
                facts.revision.is_some()
                    || (entry.kind == EntryKind::Backup && self.is_later_than_member_wals(facts))
            }
            // Nothing is known about it, so it may be later. A single file or a broken link is
            // taken for debris, but a folder that cannot be listed may have any backup in it.
            SiblingRole::Later => {
                let is_file = entry.bytes.is_some();
                !is_file && entry.missing_link_target().is_none()
            }
            // In any other role, its revision has shown that it matters.
            SiblingRole::Skipped(_)
            | SiblingRole::RevisionDrop { .. }
            | SiblingRole::Unordered(_)
            | SiblingRole::Earlier { .. } => true,
        };

        self.proof.has_complete_wals_of_half_the_voters()
            && !may_be_newer_than_wals
            && !entry.is_inaccessible_backup()
    }

    /// Whether `backup` was written clearly after the last WAL write of all members that the user
    /// gave. Those WALs may then be outdated copies.
    ///
    /// `main_input` is the backup that was chosen for the recovery. The WALs continue it, so it
    /// must be older than they are. If it looks later too, copying has reset the file times, and
    /// the result is `false`.
    fn is_later_than_member_wals(&self, backup: &BackupFacts) -> bool {
        let data_dirs = self
            .given_inputs
            .iter()
            .flat_map(|input| input.opened)
            .filter(|opened| opened.files().is_some());
        let last_wal_write_time =
            data_dirs.filter_map(|data_dir| last_write_time(data_dir, self.options)).max();

        let chosen_backup_file =
            self.options.unpacking.file_metadata(&self.main_input.located().path).ok().flatten();
        let are_times_from_copying =
            is_clearly_later(chosen_backup_file.map(|file| file.modified), last_wal_write_time);
        !are_times_from_copying && is_clearly_later(backup.time, last_wal_write_time)
    }
}
