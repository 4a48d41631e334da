//! The lines of the other files in a folder of backups.

use super::{
    abandoned::last_written,
    account::Ledger,
    folder::{FallCause, Sibling, SiblingRole, SkipCause},
    line::{LedgerLine, LedgerStatus, Origin, Part},
    parts::Error,
    strays::Strays,
};
use crate::input::{
    inventory::{Entry, EntryKind},
    member::{BackupFacts, is_clearly_later},
};

impl Strays<'_> {
    pub fn sibling(&self, ledger: &mut Ledger, sibling: &Sibling) -> Result<(), Error> {
        let Sibling { entry, role } = sibling;
        let (from, was_unbounded) = (ledger.lines.len(), ledger.is_unbounded);
        match role {
            SiblingRole::Skipped(cause) => {
                let line = match cause {
                    SkipCause::OtherCluster => {
                        LedgerLine::skipped("it is a backup of another cluster")
                    }
                    SkipCause::OtherProgram => LedgerLine::noted("it is a file of another program"),
                    SkipCause::Unfinished => LedgerLine::skipped("it is unfinished"),
                    SkipCause::LinkToListedFile => LedgerLine::noted(
                        "it is a broken link, and the file that it names is in this folder",
                    ),
                    SkipCause::BeforeRestore => LedgerLine::skipped(
                        "it was not read, because the next backup follows a restore and has at least its revision",
                    ),
                    SkipCause::OlderByTime => {
                        LedgerLine::skipped("it was not compared, because it is older by its time")
                    }
                };
                ledger.add(&entry.path, Part::File, line);
            }
            SiblingRole::Unusable(stated) if self.has_passed(stated) => {
                let why =
                    "it cannot be used, but the state has gone past the revision that it states";
                ledger.add(&entry.path, Part::File, LedgerLine::skipped(why));
            }
            // A blank file still shows that the cluster ran on. Only a log can have the writes of that time.
            SiblingRole::Unusable(BackupFacts { revision, .. })
                if !entry.may_hold_data()
                    && (revision.is_some() || self.proof.own_log().next().is_none()) =>
            {
                ledger.saw(revision.unwrap_or_default());
                let why = "it should be a later backup, but nothing in it can be read";
                ledger.add(&entry.path, Part::File, LedgerLine::unknown(why));
            }
            SiblingRole::Fall { cause, .. } => {
                Strays { fall: Some(*cause), ..*self }.entry(ledger, entry)?
            }
            SiblingRole::Earlier { own, next } => self.earlier(ledger, entry, own, next)?,
            SiblingRole::Unordered(own) if self.may_follow_state(own) => {
                let why = "it is from after a restore that the state does not show, and the times of the files do not show which is the later one";
                ledger.add(&entry.path, Part::File, LedgerLine::unknown(why));
            }
            SiblingRole::Unordered(_) => {
                let why = "it has another history than the state, and the times of the files do not show which is the later one";
                self.lower(ledger, entry, why)?
            }
            _ => self.entry(ledger, entry)?,
        }
        let is_unread =
            ledger.lines.iter().skip(from).filter(|it| it.is_open()).map(|it| it.is_unread).min()
                == Some(true);
        if is_unread && self.is_behind_logs(sibling) {
            let why = "it cannot be read as a backup, but the logs have every write up to the members' last";
            ledger.note(from, (&entry.path, Part::File), why);
            ledger.is_unbounded = was_unbounded;
        }
        for line in ledger.lines.iter_mut().skip(from) {
            line.origin = Origin::Sibling;
            let SiblingRole::Fall { from, to, cause } = *role else { continue };
            // Only a member that has gone on shows that the cluster did not step back to this backup.
            if line.is_open() || (cause == FallCause::StepBack && self.proof.state.revision <= from)
            {
                (line.status, line.is_disputed) = (LedgerStatus::Unknown, false);
                line.reason = format!(
                    "the revision in this folder falls from {from} to {to}, as after an empty start or on a machine that was set back, and nothing shows which history you want"
                );
            }
        }
        Ok(())
    }

    /// Reading every backup would lengthen the outage. So a sample decides whether the history of the state begins with the `next` one.
    fn earlier(
        &self,
        ledger: &mut Ledger,
        entry: &Entry,
        own: &BackupFacts,
        next: &BackupFacts,
    ) -> Result<(), Error> {
        let has_sample = |backup: &BackupFacts| -> Result<Option<bool>, Error> {
            let writes = self.proof.state.last_puts(backup.revision.unwrap_or_default())?;
            let writes = Some(writes).filter(|it| !it.is_empty());
            Ok(writes.and_then(|it| backup.has_writes(&it, self.options, self.proof.progress)))
        };
        let agrees = has_sample(own)?;
        if agrees == Some(false) && has_sample(next)? != Some(false) {
            let why = "the later backups have another history, as after an empty start or on a machine that was set back, and nothing shows which history you want";
            return Strays { fall: Some(FallCause::Unknown), ..*self }.lower(ledger, entry, why);
        }
        let extent = if agrees.is_some() { "in full" } else { "at all" };
        let why = format!(
            "it was not compared {extent}, because a later backup has at least its revision"
        );
        ledger.add(&entry.path, Part::File, LedgerLine::skipped(why));
        Ok(())
    }

    /// Compares a backup with a lower revision. A contradiction is a doubt, for the reason `if_forked` if it shows another history.
    /// A lack of evidence is none, because compaction leaves little of any old backup.
    fn lower(&self, ledger: &mut Ledger, entry: &Entry, if_forked: &str) -> Result<(), Error> {
        let mut own = Ledger::default();
        self.entry(&mut own, entry)?;
        let weight = |it: &&LedgerLine| (it.is_open(), it.is_forked, it.contradicts(), it.is_noted);
        let Some(line) = own.lines.iter().rev().max_by_key(weight) else { return Ok(()) };
        let line = if line.is_open() && (line.is_forked || line.has_other_keys) {
            LedgerLine::unknown(if_forked)
        } else if line.is_open() && !line.contradicts() {
            let why = format!("it is taken for older by its revision alone; {}", line.reason);
            LedgerLine { is_noted: line.is_unread, ..LedgerLine::skipped(why) }
        } else {
            line.clone()
        };
        ledger.add(&entry.path, Part::File, line);
        Ok(())
    }

    /// Whether only a lower backup shows a restore. The state may have compacted every record that would show the fork.
    fn may_follow_state(&self, lower: &BackupFacts) -> bool {
        let state = self.proof.state;
        lower.follows_restore(&[])
            && state.least_start() == 1
            && lower.revision <= Some(state.compacted)
            && self.proof.own_log().next().is_none()
    }

    /// Whether a backup lies between the one that was taken in its place and the state.
    fn has_passed(&self, stated: &BackupFacts) -> bool {
        let (state, taken) = (self.proof.state, self.owner.known_revisions().map(|it| it.0));
        stated.revision.is_some_and(|revision| {
            let is_behind = stated.index.map_or(revision < state.revision, |it| it <= state.index);
            taken <= Some(revision) && revision <= state.revision && is_behind
        })
    }

    /// Whether a file cannot hold later writes: the logs are complete, and it does not suggest that they are old copies.
    fn is_behind_logs(&self, Sibling { entry, role }: &Sibling) -> bool {
        let members = self.given.iter().flat_map(|it| it.opened).filter(|it| it.files().is_some());
        let logs = members.filter_map(|it| last_written(it, self.options)).max();
        // If even the backup that the logs continue looks later than they are, a copy has set the times.
        let taken = self.options.unpacking.stored(&self.owner.located().path).ok().flatten();
        let is_copied = is_clearly_later(taken.map(|it| it.modified), logs);
        let is_later = match role {
            SiblingRole::Unusable(stated) => {
                stated.revision.is_some()
                    || (entry.kind == EntryKind::Backup
                        && !is_copied
                        && is_clearly_later(stated.time, logs))
            }
            SiblingRole::Later => entry.bytes.is_none() && entry.missing_link_target().is_none(),
            _ => true,
        };
        self.proof.has_complete_logs() && !is_later && !entry.is_inaccessible_backup()
    }
}
