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
    /// Adds to `ledger` the lines of `sibling`, a file of the owner's folder that was not taken.
    pub fn add_sibling(&self, ledger: &mut Ledger, sibling: &Sibling) -> Result<(), Error> {
        let (first_line, was_unbounded) = (ledger.lines.len(), ledger.is_unbounded);
        self.add_by_role(ledger, sibling)?;
        let open = Vec::from_iter(ledger.open_lines_from(first_line));
        let is_only_unreadable =
            !open.is_empty() && open.iter().all(|line| line.cause.is_lack_of_readable_data());
        if is_only_unreadable && self.is_covered_by_logs(sibling) {
            let path = &sibling.entry.path;
            ledger.replace_lines(first_line, path, Part::File, Reason::UnusableButLogsComplete);
            ledger.is_unbounded = was_unbounded;
        }
        for line in &mut ledger.lines[first_line..] {
            line.origin = Origin::Sibling;
            if let SiblingRole::Fall { from, to, cause } = sibling.role {
                // Only a member that has gone on shows that the cluster did not step back to this backup.
                let may_be_present =
                    cause == FallCause::StepBack && self.proof.state.revision <= from;
                if line.is_open() || may_be_present {
                    line.set_cause(Reason::RevisionFallsInFolder { from, to });
                }
            }
        }
        Ok(())
    }

    /// Adds the lines of `sibling`, after comparing as much of it with the state as its role requires.
    fn add_by_role(&self, ledger: &mut Ledger, sibling: &Sibling) -> Result<(), Error> {
        let Sibling { entry, role } = sibling;
        let line = match role {
            SiblingRole::Skipped(cause) => Some(LedgerLine::new(Reason::Skipped(*cause))),
            SiblingRole::Unusable(facts) if self.has_state_passed(facts) => {
                Some(LedgerLine::new(Reason::UnusableButPassed))
            }
            // An empty file still shows that the cluster ran on. Only a log can have the writes of that time.
            SiblingRole::Unusable(facts)
                if entry.kind == EntryKind::Empty
                    && (facts.revision.is_some() || !self.proof.has_own_log()) =>
            {
                ledger.note_revision(facts.revision.unwrap_or_default());
                Some(LedgerLine::new(Reason::UnusableAndLater))
            }
            SiblingRole::Earlier { own, next } => self.line_of_earlier_backup(entry, own, next)?,
            SiblingRole::Unordered(facts) => self.line_of_unordered_backup(entry, facts)?,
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

    /// The line of the backup `entry`, which has the facts `own` and was taken before `next`.
    ///
    /// Reading every backup would lengthen the outage. So it is only compared in full if a sample suggests that the state's history
    /// begins with `next`.
    fn line_of_earlier_backup(
        &self,
        entry: &Entry,
        own: &BackupFacts,
        next: &BackupFacts,
    ) -> Result<Option<LedgerLine>, Error> {
        let agrees = self.has_sample_of_state(own)?;
        if agrees == Some(false) && self.has_sample_of_state(next)? != Some(false) {
            let nearby = self.beside_fall(FallCause::Unknown);
            return nearby.line_of_lower_backup(entry, Reason::LaterBackupsHaveOtherHistory);
        }
        Ok(Some(LedgerLine::new(Reason::EarlierBackup { is_sampled: agrees.is_some() })))
    }

    /// Whether `backup` has the state's last few puts up to its own revision. Returns `None` if the state has none left, or the
    /// backup would have to be unpacked.
    fn has_sample_of_state(&self, backup: &BackupFacts) -> Result<Option<bool>, Error> {
        let puts = self.proof.state.last_puts(backup.revision.unwrap_or_default())?;
        if puts.is_empty() {
            return Ok(None);
        }
        Ok(backup.has_writes(&puts, self.options, self.proof.progress))
    }

    /// The line of the backup `entry`, whose `facts` show a lower revision than the state's, but not which of both is the later.
    fn line_of_unordered_backup(
        &self,
        entry: &Entry,
        facts: &BackupFacts,
    ) -> Result<Option<LedgerLine>, Error> {
        let line = self.line_of_lower_backup(entry, Reason::UnorderedWithOtherHistory)?;
        // Entries that write nothing also hide an old restore from the state, so the numbers count only if the records show nothing.
        let is_contained = line.as_ref().is_some_and(|line| line.status == LedgerStatus::Contained);
        if !is_contained && self.may_follow_hidden_restore(facts) {
            return Ok(Some(LedgerLine::new(Reason::UnorderedAfterRestore)));
        }
        Ok(line)
    }

    /// Compares the backup `entry`, which has a lower revision than the state, and sums the result up in one line.
    ///
    /// A contradiction raises a doubt, with the reason `if_forked` if it shows another history. A lack of evidence raises none,
    /// because compaction leaves little of any old backup.
    fn line_of_lower_backup(
        &self,
        entry: &Entry,
        if_forked: Reason,
    ) -> Result<Option<LedgerLine>, Error> {
        let mut comparison = Ledger::default();
        self.add_entry(&mut comparison, entry)?;
        let worst = comparison.lines.into_iter().rev().max_by_key(|line| {
            (line.is_open(), line.is_forked(), line.contradicts_state(), line.cause.deserves_note())
        });
        let Some(line) = worst else { return Ok(None) };
        if line.is_open() && (line.is_forked() || line.cause == Reason::DamagedWithOtherKeys) {
            return Ok(Some(LedgerLine::new(if_forked)));
        }
        if line.is_open() && !line.contradicts_state() {
            return Ok(Some(LedgerLine::new(Reason::OlderByRevision(Box::new(line.cause)))));
        }
        Ok(Some(line))
    }

    /// Whether the cluster may have been restored to an earlier revision after the state, with `lower` as a backup from after that.
    /// Only `lower` shows a restore then, and the state has compacted the records that would show the fork.
    fn may_follow_hidden_restore(&self, lower: &BackupFacts) -> bool {
        let state = self.proof.state;
        lower.follows_restore(&[])
            && state.least_start() == 1
            && lower.revision <= Some(state.compacted)
            && !self.proof.has_own_log()
    }

    /// Whether an unusable `backup` lies between the one that was taken in its place and the state, by the revision and the index
    /// that its name or its manifest gives.
    fn has_state_passed(&self, backup: &BackupFacts) -> bool {
        let state = self.proof.state;
        let Some(revision) = backup.revision else { return false };
        let taken = self.owner.known_revisions().map(|(revision, _)| revision);
        let is_behind =
            backup.index.map_or(revision < state.revision, |index| index <= state.index);
        taken <= Some(revision) && revision <= state.revision && is_behind
    }

    /// Whether an unreadable `sibling` cannot hold writes that the state lacks, because the members' logs are complete. That does
    /// not hold if it suggests that these logs are old copies, or if a key or a permission would open it.
    fn is_covered_by_logs(&self, sibling: &Sibling) -> bool {
        let Sibling { entry, role } = sibling;
        let may_be_newer_than_logs = match role {
            SiblingRole::Unusable(facts) => {
                facts.revision.is_some()
                    || (entry.kind == EntryKind::Backup && self.is_later_than_logs(facts))
            }
            // A folder that cannot be listed may have any backup in it.
            SiblingRole::Later => entry.bytes.is_none() && entry.missing_link_target().is_none(),
            _ => true,
        };
        self.proof.has_complete_logs() && !may_be_newer_than_logs && !entry.is_inaccessible_backup()
    }

    /// Whether `backup` was written clearly after the last write to the WAL of any given member.
    fn is_later_than_logs(&self, backup: &BackupFacts) -> bool {
        let members =
            self.given.iter().flat_map(|input| input.opened).filter(|it| it.files().is_some());
        let last_write = members.filter_map(|member| last_written(member, self.options)).max();
        // If even the backup that the logs continue looks later than they are, a copy has set the times.
        let taken = self.options.unpacking.stored(&self.owner.located().path).ok().flatten();
        let is_copied = is_clearly_later(taken.map(|file| file.modified), last_write);
        !is_copied && is_clearly_later(backup.time, last_write)
    }
}
