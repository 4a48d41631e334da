//! The lines of the other files in a folder of backups.

use super::{
    abandoned::last_written,
    account::Ledger,
    folder::{FallCause, Sibling, SiblingRole},
    line::{LedgerLine, Origin, Part},
    parts::Error,
    reason::{LedgerStatus, Reason},
    strays::NearbyFiles,
};
use crate::input::{
    inventory::{Entry, EntryKind},
    member::{BackupFacts, is_clearly_later},
};

impl NearbyFiles<'_> {
    /// Checks whether the recovered state has the writes of `sibling`, a file in a folder of backups from which another was chosen, and
    /// reports the result in `ledger`.
    ///
    /// Two things then change that result. An unreadable file is no loss if the members' WALs have every write anyway. And if the revision
    /// goes backwards between this backup and its neighbour (`Fall`), that is given as the reason for a possible loss. If one member sent
    /// both backups (`StepBack`), it was rolled back, which is reported even without a loss.
    pub fn add_sibling(&self, ledger: &mut Ledger, sibling: &Sibling) -> Result<(), Error> {
        let (first_line, was_top_revision_unknown) =
            (ledger.lines.len(), ledger.is_top_revision_unknown);
        self.add_by_role(ledger, sibling)?;
        let possible_losses = Vec::from_iter(ledger.possible_losses_from(first_line));
        let is_only_unreadable = !possible_losses.is_empty()
            && possible_losses.iter().all(|line| line.cause.is_lack_of_readable_data());
        if is_only_unreadable && self.is_covered_by_logs(sibling) {
            let path = &sibling.entry.path;
            ledger.replace_lines(first_line, path, Part::File, Reason::UnusableButLogsComplete);
            ledger.is_top_revision_unknown = was_top_revision_unknown;
        }
        for line in &mut ledger.lines[first_line..] {
            line.origin = Origin::Sibling;
            if let SiblingRole::Fall { from, to, cause } = sibling.role {
                // After a step back, this lower backup may be what the cluster has today. Only a state beyond the revision before the
                // fall rules that out.
                let may_be_current_state =
                    cause == FallCause::StepBack && self.proof.state.revision <= from;
                if line.may_lack_writes() || may_be_current_state {
                    line.set_cause(Reason::RevisionFallsInFolder { from, to });
                }
            }
        }
        Ok(())
    }

    /// When the user gives a folder of backups, one is chosen for the recovery, and each other file is a `sibling`. This
    /// reports in `ledger` whether the recovered state has the writes of that file.
    ///
    /// Its role says why it was passed over, and so how much of it is compared with the state: nothing if it is irrelevant
    /// (`Skipped`), a sample if it is `Earlier`, and all of it if the file times give no order (`Unordered`) or it may be
    /// `Later`. A damaged one (`Unusable`) is searched unless the state is past the revision that it claims.
    fn add_by_role(&self, ledger: &mut Ledger, sibling: &Sibling) -> Result<(), Error> {
        let Sibling { entry, role } = sibling;
        let line = match role {
            SiblingRole::Skipped(cause) => Some(LedgerLine::new(Reason::Skipped(*cause))),
            SiblingRole::Unusable(facts) if self.has_state_passed(facts) => {
                Some(LedgerLine::new(Reason::UnusableButPassed))
            }
            // An empty file still shows that the cluster ran on. That is a doubt if its name gives a revision that the state has
            // not reached, or if no WAL covers that time.
            SiblingRole::Unusable(facts)
                if entry.kind == EntryKind::Empty
                    && (facts.revision.is_some() || !self.proof.has_wal_of_state()) =>
            {
                ledger.note_revision(facts.revision.unwrap_or_default());
                Some(LedgerLine::new(Reason::UnusableAndLater))
            }
            SiblingRole::Earlier { own, next } => self.line_of_earlier_backup(entry, own, next)?,
            SiblingRole::Unordered(facts) => self.line_of_unordered_backup(entry, facts)?,
            // The revision falls between this backup and its neighbour, so it may have another history.
            SiblingRole::Fall { cause, .. } => {
                return self.beside_fall(*cause).add_entry(ledger, entry);
            }
            SiblingRole::Unusable(_) | SiblingRole::Later => return self.add_entry(ledger, entry),
        };
        if let Some(line) = line {
            ledger.add_line(&entry.path, Part::File, line);
        }
        Ok(())
    }

    /// Checks that an old backup, the file `entry`, belongs to the history of the recovered state, and returns the line to
    /// report for it, if any. `own` has its metadata, such as its revision, and `next` has that of the following backup in its
    /// folder.
    ///
    /// Reading every backup would lengthen the outage, so only a sample of its records is compared with the state. If the
    /// sample differs while that of `next` does not, the history changed between the two, and the backup is compared in full.
    fn line_of_earlier_backup(
        &self,
        entry: &Entry,
        own: &BackupFacts,
        next: &BackupFacts,
    ) -> Result<Option<LedgerLine>, Error> {
        let sample_matches = self.has_sampled_puts_of_state(own)?;
        if sample_matches == Some(false) && self.has_sampled_puts_of_state(next)? != Some(false) {
            // Treat it as if the cluster's revision had gone backwards between the two backups, and then caught up.
            let nearby = self.beside_fall(FallCause::Unknown);
            return nearby.line_of_lower_backup(entry, Reason::LaterBackupsHaveOtherHistory);
        }
        Ok(Some(LedgerLine::new(Reason::EarlierBackup { is_sampled: sample_matches.is_some() })))
    }

    /// Whether `backup` has the last few puts that the recovered state has up to that backup's revision, as a backup of the same
    /// history must. Returns `None` if the state has compacted them all, or the backup would have to be unpacked.
    fn has_sampled_puts_of_state(&self, backup: &BackupFacts) -> Result<Option<bool>, Error> {
        let puts = self.proof.state.last_puts(backup.revision.unwrap_or_default())?;
        if puts.is_empty() {
            return Ok(None);
        }
        Ok(backup.has_writes(&puts, self.options, self.proof.progress))
    }

    /// The result for the backup `entry`, whose `facts` give a lower revision than the recovered state has, while the times of the
    /// files do not show which of the two is the later one.
    ///
    /// Usually it is just an older backup. But the cluster may have been restored to an earlier revision, and then this backup is the
    /// newest. If its raft index suggests that, it raises a doubt, unless the state has its very last write. Older common records are
    /// not enough, because they can be from before that restore.
    fn line_of_unordered_backup(
        &self,
        entry: &Entry,
        facts: &BackupFacts,
    ) -> Result<Option<LedgerLine>, Error> {
        let line = self.line_of_lower_backup(entry, Reason::UnorderedWithOtherHistory)?;
        let is_contained = line.as_ref().is_some_and(|line| line.status == LedgerStatus::Contained);
        let last_record = self.proof.state.record(facts.revision.unwrap_or_default())?;
        let has_last_write = is_contained && last_record.is_some();
        if !has_last_write && self.may_follow_hidden_restore(facts) {
            return Ok(Some(LedgerLine::new(Reason::UnorderedAfterRestore)));
        }
        Ok(line)
    }

    /// Compares the backup `entry`, which has a lower revision than the recovered state, in full, and sums the results up in one line
    /// of the ledger. Returns `None` if it has nothing to compare.
    ///
    /// A contradiction raises a doubt, with the reason `if_forked` if it shows another history. A mere lack of evidence raises none,
    /// because compaction leaves little of any old backup.
    fn line_of_lower_backup(
        &self,
        entry: &Entry,
        if_forked: Reason,
    ) -> Result<Option<LedgerLine>, Error> {
        let mut comparison = Ledger::default();
        self.add_entry(&mut comparison, entry)?;
        let worst = comparison.lines.into_iter().rev().max_by_key(|line| {
            (
                line.may_lack_writes(),
                line.is_forked(),
                line.contradicts_state(),
                line.cause.deserves_note(),
            )
        });
        let Some(line) = worst else { return Ok(None) };
        if line.may_lack_writes()
            && (line.is_forked() || line.cause == Reason::DamagedWithOtherKeys)
        {
            return Ok(Some(LedgerLine::new(if_forked)));
        }
        if line.may_lack_writes() && !line.contradicts_state() {
            return Ok(Some(LedgerLine::new(Reason::OlderByRevision(Box::new(line.cause)))));
        }
        Ok(Some(line))
    }

    /// Whether the backup `lower` may be newer than the recovered state in spite of its lower revision, because the cluster was
    /// restored to an earlier revision in between.
    ///
    /// Its revision is too high for its raft index, which shows a restore, while the state's is not. And the state has neither the old
    /// records nor a WAL that could show whether both have one history.
    fn may_follow_hidden_restore(&self, lower: &BackupFacts) -> bool {
        let state = self.proof.state;
        let earlier_backups = &[];
        lower.follows_restore(earlier_backups)
            && state.lowest_start_revision() == 1
            && lower.revision <= Some(state.compacted)
            && !self.proof.has_wal_of_state()
    }

    /// Whether a damaged `backup` can have no write that the recovered state lacks. By its name or its manifest, it lies between the
    /// backup that was chosen instead and the end of the state, so the WALs that were applied cover it.
    fn has_state_passed(&self, backup: &BackupFacts) -> bool {
        let state = self.proof.state;
        let Some(revision) = backup.revision else { return false };
        let chosen_backup_revision =
            self.main_input.known_revisions().map(|(revision, _)| revision);
        // Leases and users change without a new revision. So at the state's own revision, only a raft index shows that nothing is
        // newer.
        let is_within_state =
            backup.index.map_or(revision < state.revision, |index| index <= state.index);
        chosen_backup_revision <= Some(revision) && revision <= state.revision && is_within_state
    }

    /// Whether `sibling`, an unreadable file in a folder of backups, cannot hold writes that the recovered state lacks, because the
    /// state has the complete WALs of the members. That does not hold if the file suggests that these WALs are old copies, or if a
    /// decryption key or a permission would open it.
    ///
    /// `role` says why the file was not chosen for the recovery, and `entry.bytes` is its size.
    fn is_covered_by_logs(&self, sibling: &Sibling) -> bool {
        let Sibling { entry, role } = sibling;
        let may_be_newer_than_logs = match role {
            // A damaged backup with a known revision only gets here if the state has not passed that revision.
            SiblingRole::Unusable(facts) => {
                facts.revision.is_some()
                    || (entry.kind == EntryKind::Backup && self.is_later_than_logs(facts))
            }
            // Nothing is known about it, so it may be later. A single file or a broken link is taken for debris, but a folder that
            // cannot be listed may have any backup in it.
            SiblingRole::Later => {
                let is_file = entry.bytes.is_some();
                !is_file && entry.missing_link_target().is_none()
            }
            // In any other role, its revision has shown that it matters.
            _ => true,
        };
        self.proof.has_complete_logs() && !may_be_newer_than_logs && !entry.is_inaccessible_backup()
    }

    /// Whether `backup` was written clearly after the last WAL write of all members that the user gave. Those WALs may then be
    /// outdated copies.
    ///
    /// `main_input` is the backup that was chosen for the recovery. The WALs continue it, so it must be older than they are. If
    /// it looks later too, copying has reset the file times, and the result is `false`.
    fn is_later_than_logs(&self, backup: &BackupFacts) -> bool {
        let members =
            self.given.iter().flat_map(|input| input.opened).filter(|it| it.files().is_some());
        let last_write = members.filter_map(|member| last_written(member, self.options)).max();
        let chosen_backup_file =
            self.options.unpacking.stored(&self.main_input.located().path).ok().flatten();
        let are_times_from_copying =
            is_clearly_later(chosen_backup_file.map(|file| file.modified), last_write);
        !are_times_from_copying && is_clearly_later(backup.time, last_write)
    }
}
