//! Finds the histories that a restore has left, among the parts that the caller did not name, or that lie aside in a data dir.
//!
//! Such a part is a doubt until the present history has a backup of its own: by then, somebody has chosen to live with the restore.

use std::{fs::Metadata, path::Path};

use super::{
    account::Ledger,
    align::Fit,
    db_pair::RECORDS_OF_ONE_CLUSTER,
    folder::FallCause,
    line::{LedgerLine, Part},
    logs::highest_named,
    parts::{DbAndLog, Error, Input},
    proof::Proof,
    reason::Reason,
    records::Compared,
    stored::Stored,
    strays::NearbyFiles,
};
use crate::{
    base::time::Time,
    input::member::{BackupFacts, BackupOrder, Opened, Options, is_clearly_later},
    keyspace::mvcc::Record,
};

impl Ledger {
    /// Whether the part with the lines from `first_line` on may be from before a restore: some line is open, and none of those shows
    /// the state's own raft log or a loss in the state.
    pub(super) fn may_be_abandoned(&self, first_line: usize) -> bool {
        let allows_restore = |line: &LedgerLine| {
            !line.cause.is_contradicted_by_entries() && !line.shares_log_entries()
        };
        self.open_lines_from(first_line).next().is_some()
            && self.open_lines_from(first_line).all(allows_restore)
    }

    /// Whether a line from `first_line` on shows writes that the state lacks, and not only a lack of evidence.
    pub(super) fn shows_other_writes(&self, first_line: usize) -> bool {
        self.open_lines_from(first_line).any(|line| {
            // The logs before and after any restore differ, so only the fork of a db shows other writes.
            if line.is_forked() { line.kind != Part::Log } else { line.contradicts_state() }
        })
    }
}

impl Proof<'_, '_> {
    /// Whether a restore began the state's log, and the member `old` has nothing of that log. This shows a restore that has kept the
    /// ids and the revision.
    fn is_before_restored_log(&self, old: &DbAndLog<'_>) -> Result<bool, Error> {
        let Some(log) = &old.log else { return Ok(false) };
        if self.restore_index().is_none() || self.shared_entries(log).is_some() {
            return Ok(false);
        }
        if log.has(1) || log.restored.is_some() {
            return Ok(true);
        }
        // Its log may only have been purged of the common entries, so the newest common record decides.
        let Some(db) = &old.db else { return Ok(false) };
        let newest_common = Compared::of((db, db.revision), self.state, self.progress)?.newest;
        Ok(db.record(newest_common)?.is_none_or(|record| !self.has_logged_put(&record.kv)))
    }

    /// Whether the records allow that the state left the history of the db `old` by a restore: both have a common past, and `old`
    /// has nothing that the state's cluster wrote since its last restore.
    pub fn may_have_left_by_restore(&self, old: &Stored<'_>) -> Result<bool, Error> {
        let (mut is_after_last_bump, mut shares_record_since, mut shares_last_record) =
            (false, false, false);
        for item in self.state.items() {
            let item = item?;
            // A bump leaves an empty record. It is not that of the last restore if the state's log began at a later revision.
            if item.value.is_empty() {
                is_after_last_bump =
                    Record::key_of(&item)?.revision.main >= self.state.least_start();
                (shares_record_since, shares_last_record) = (false, false);
                continue;
            }
            shares_last_record = old.item(item.key)?.is_some_and(|twin| {
                self.state.space.form().is_same(item.value, (old.space.form(), twin.value))
            });
            shares_record_since |= is_after_last_bump && shares_last_record;
        }
        let compared = Compared::of((old, old.revision), self.state, self.progress)?;
        // A cluster that has started empty creates its first keys at the same revisions again.
        let differs_only_later = compared.first.is_none_or(|first| first > compared.newest);
        let has_common_past = compared.records >= RECORDS_OF_ONE_CLUSTER
            || (compared.records > 0 && differs_only_later);
        Ok(has_common_past && !shares_record_since && !shares_last_record)
    }
}

/// A backup or a copy of a member that may be from before a restore.
struct OldPart {
    facts: BackupFacts,
    has_db: bool,
    /// Whether it is a renamed member dir beside the present one.
    is_set_aside: bool,
    /// Whether the time in its facts is that of its own last write.
    has_own_time: bool,
    /// Whether it is shown to have writes that the state lacks.
    has_other_writes: bool,
}

impl NearbyFiles<'_> {
    /// If `input` is an old member dir that the caller gave together with its data dir, and a restore has left its history, replaces
    /// its lines from `first_line` on by a note. Giving one more path must not make the answer worse. The lines stay if they show
    /// other writes, which the admin may want back.
    pub fn excuse_given_old_dir(
        &self,
        ledger: &mut Ledger,
        input: &Input<'_>,
        first_line: usize,
    ) -> Result<(), Error> {
        if self.given.iter().any(|other| input.path.parent() == Some(other.path))
            && self.owner.files().is_some()
            && ledger.may_be_abandoned(first_line)
            && !ledger.shows_other_writes(first_line)
            && self.is_abandoned(input, false)?
        {
            ledger.replace_lines(first_line, input.path, Part::File, Reason::AbandonedByRestore);
        }
        Ok(())
    }

    /// Whether a restore has left the history of `input`, a backup or a copy of a member, and the cluster has been backed up since.
    /// `has_other_writes` says whether it is shown to have writes that the state lacks.
    pub fn is_abandoned(&self, input: &Input<'_>, has_other_writes: bool) -> Result<bool, Error> {
        let parts = DbAndLog::of(0, input, None)?;
        let has_later_backup = match self.fall {
            Some(FallCause::Restore) => true,
            Some(FallCause::StepBack | FallCause::Unknown) => false,
            Some(FallCause::Order) | None => {
                self.has_backup_after_restore(input, &parts, has_other_writes)?
            }
        };
        match &parts.db {
            Some(db) if has_later_backup => self.proof.may_have_left_by_restore(db),
            _ => Ok(has_later_backup),
        }
    }

    /// Whether the state contains a backup that was taken after a restore which followed `input`, whose db and log are `parts`.
    fn has_backup_after_restore(
        &self,
        input: &Input<'_>,
        parts: &DbAndLog<'_>,
        has_other_writes: bool,
    ) -> Result<bool, Error> {
        let time = input.opened.ok().and_then(|opened| last_written(opened, self.options));
        let Some(facts) = parts.backup_facts(time) else { return Ok(false) };
        let is_set_aside = parts.log.is_some() && self.lies_beside_member(input.path);
        let has_own_time = !is_set_aside || input.path.exists();
        let old = OldPart {
            facts,
            has_db: parts.db.is_some(),
            is_set_aside,
            has_own_time,
            has_other_writes,
        };
        let is_before_restored_log = is_set_aside && self.proof.is_before_restored_log(parts)?;
        for backup in self.proof.contained_dbs.iter().filter(|input| input.member().is_none()) {
            let opened = self.given.get(backup.place).and_then(|input| input.opened.ok());
            let (Some(db), Some(opened)) = (&backup.db, opened) else { continue };
            let facts = db.backup_facts(last_written(opened, self.options));
            // One copy may have given both their times, whatever the name of the backup says.
            let file = self.options.unpacking.stored(&opened.located().db).ok().flatten();
            let latest_time = file.map(|file| file.modified).max(facts.time);
            let is_old_part_later =
                old.has_own_time && is_clearly_later(old.facts.time, latest_time);
            // A restore forgets the removed members.
            if is_old_part_later || !old.facts.members.is_disjoint(&db.removed) {
                continue;
            }
            if self.is_after_restore_of(&old, db, &facts)
                || (is_before_restored_log && self.proof.own_log_made(db, db.end())? == Fit::Yes)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the backup with this `db` and these `facts` follows a restore, and is later than `old`: by its time, or else by its revision.
    fn is_after_restore_of(&self, old: &OldPart, db: &Stored<'_>, facts: &BackupFacts) -> bool {
        if facts.order_to(&old.facts) == BackupOrder::AfterRestore {
            return true;
        }
        let has_higher_revision = match old.facts.revision {
            // The old db may be the very backup that was restored.
            Some(revision @ 1..) if old.has_db && !old.has_other_writes => revision < db.revision,
            Some(revision @ 1..) => revision < db.least_start(),
            // Without a revision, a member that was set aside is older than a backup with the present members.
            _ => {
                old.is_set_aside
                    && old.facts.members.is_disjoint(&db.members)
                    && self.proof.state.members == db.members
            }
        };
        // A later restore may have had a lower bump, so revisions alone do not order two histories. A WAL shows the present one.
        let is_present_history = !old.has_other_writes || self.proof.has_own_log();
        facts.follows_restore(&[&old.facts]) && has_higher_revision && is_present_history
    }

    /// Whether `path` has another name than `member`, and lies in the same folder as a member dir with that name.
    fn lies_beside_member(&self, path: &Path) -> bool {
        let has_member = |dir: &Path| self.options.unpacking.is_member(&dir.join("member"));
        !path.ends_with("member") && path.parent().is_some_and(has_member)
    }
}

impl Stored<'_> {
    /// Describes this db as a backup that was taken at `time`.
    fn backup_facts(&self, time: Option<Time>) -> BackupFacts {
        BackupFacts {
            time,
            revision: Some(self.revision),
            index: Some(self.index),
            members: self.members.clone(),
            ..BackupFacts::default()
        }
    }
}

impl DbAndLog<'_> {
    /// Describes this member as a backup that was taken at `time`. Without a db, the highest revision that clients named in the log
    /// stands for its own. Returns `None` if it has neither.
    fn backup_facts(&self, time: Option<Time>) -> Option<BackupFacts> {
        if let Some(db) = &self.db {
            return Some(db.backup_facts(time));
        }
        let log = self.log.as_ref()?;
        let revision = highest_named(log);
        Some(BackupFacts {
            time,
            revision: Some(revision),
            index: (revision > 0).then_some(log.promised),
            members: log.owner.into_iter().collect(),
            ..BackupFacts::default()
        })
    }
}

/// When the WAL of `opened` was last written, or, for a backup, when that was taken.
pub fn last_written(opened: &Opened, options: &Options) -> Option<Time> {
    let last_segment = opened.files().and_then(|files| files.segments.last());
    let path = last_segment.map_or(&opened.located().db, |(_, path)| path);
    let stored = options.unpacking.stored(path).ok().flatten().map(|file| file.modified);
    if opened.files().is_none()
        && let Some(modified) = stored
    {
        return Some(BackupFacts::likely_time(path, modified));
    }
    // A tar keeps the time of each entry. An entry that was unpacked without it is at least as old as the tar.
    let on_disk =
        path.ancestors().find_map(|path| path.metadata().ok()).filter(Metadata::is_file)?;
    let latest = Time::from(on_disk.modified().ok()?);
    Some(stored.filter(|time| time.seconds() > 0).map_or(latest, |time| time.min(latest)))
}
