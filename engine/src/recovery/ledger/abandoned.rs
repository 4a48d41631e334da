//! Finds the histories that a restore has left, among the parts that the caller did not name, or that lie aside in a data dir.
//!
//! Such a part is a doubt until the present history has a backup of its own: by then, somebody has chosen to live with the restore.

use std::path::Path;

use super::{
    account::Ledger,
    align::Fit,
    dbs::KIN,
    folder::FallCause,
    line::Part,
    logs::highest_named,
    parts::{DbAndLog, Error, Input},
    proof::Proof,
    records::Compared,
    stored::Stored,
    strays::Strays,
};
use crate::{
    base::time::Time,
    input::member::{BackupFacts, BackupOrder, Opened, Options, is_clearly_later},
    keyspace::mvcc::Record,
};

pub const ABANDONED: &str = "it is from before a restore, and the cluster has been backed up since";

impl Ledger {
    /// Whether a line from `from` on is open, and none suggests that the state is damaged.
    pub(super) fn may_be_abandoned(&self, from: usize) -> bool {
        let mut open = self.lines.iter().skip(from).filter(|line| line.is_open()).peekable();
        open.peek().is_some() && open.all(|line| !line.is_lost_since && !line.is_tied)
    }

    /// Whether a line from `from` on shows writes that the state lacks, and not only a lack of evidence.
    pub(super) fn has_other_writes(&self, from: usize) -> bool {
        let mut open = self.lines.iter().skip(from).filter(|line| line.is_open());
        open.any(|line| match line.is_forked {
            // The logs before and after any restore differ.
            true => line.kind != Part::Log,
            false => line.contradicts(),
        })
    }
}

impl Proof<'_, '_> {
    /// Whether a restore began the state's log, and `old` has nothing of it. That shows a restore which kept the ids and the revision.
    fn is_before_restored_log(&self, old: &DbAndLog<'_>) -> Result<bool, Error> {
        if self.restored().is_none()
            || old.log.as_ref().is_none_or(|log| self.shared(log).is_some())
        {
            return Ok(false);
        }
        let has_start = old.log.as_ref().is_some_and(|log| log.has(1) || log.restored.is_some());
        let Some(db) = old.db.as_ref().filter(|_| !has_start) else { return Ok(has_start) };
        let newest = Compared::of((db, db.revision), self.state, self.progress)?.newest;
        Ok(db.record(newest)?.is_none_or(|it| !self.has_logged(&it.kv)))
    }

    /// Whether the records allow that the state left the history of `old` by a restore: they have a common past, and `old` has nothing
    /// that was written since.
    pub fn has_parted_from(&self, old: &Stored<'_>) -> Result<bool, Error> {
        let (mut has_begun, mut shares_later, mut shares_last) = (false, false, false);
        for item in self.state.items() {
            let item = item?;
            if item.value.is_empty() {
                // A restore without a bump may have followed.
                (has_begun, shares_later) =
                    (Record::key_of(&item)?.revision.main >= self.state.least_start(), false);
                shares_last = false;
                continue;
            }
            let form = self.state.space.form();
            shares_last = old
                .item(item.key)?
                .is_some_and(|twin| form.is_same(item.value, (old.space.form(), twin.value)));
            shares_later |= has_begun && shares_last;
        }
        let found = Compared::of((old, old.revision), self.state, self.progress)?;
        // A cluster that has started empty creates its first keys at the same revisions again.
        let has_common_past = found.records >= KIN
            || (found.records > 0 && found.first.is_none_or(|it| it > found.newest));
        Ok(has_common_past && !shares_later && !shares_last)
    }
}

impl Strays<'_> {
    /// An admin who gives the old dirs of a data dir too must not lose the answer by that. The lines of `input` begin at `from`.
    /// They stay if they show other writes, which the admin may want back.
    pub fn given_aside(
        &self,
        ledger: &mut Ledger,
        input: &Input<'_>,
        from: usize,
    ) -> Result<(), Error> {
        if self.given.iter().any(|it| input.path.parent() == Some(it.path))
            && self.owner.files().is_some()
            && ledger.may_be_abandoned(from)
            && !ledger.has_other_writes(from)
            && self.is_abandoned(input, false)?
        {
            ledger.note(from, (input.path, Part::File), ABANDONED);
        }
        Ok(())
    }

    /// Whether a restore has left the history of this backup or copy.
    pub fn is_abandoned(&self, input: &Input<'_>, has_other_writes: bool) -> Result<bool, Error> {
        let part = DbAndLog::of(0, input, None)?;
        let is_replaced = match self.fall {
            Some(FallCause::Restore) => true,
            Some(FallCause::StepBack | FallCause::Unknown) => false,
            Some(FallCause::Order) | None => {
                self.has_later_backup(input, &part, has_other_writes)?
            }
        };
        Ok(is_replaced && part.db.map_or(Ok(true), |db| self.proof.has_parted_from(&db))?)
    }

    /// Whether the state contains a backup from after a restore that followed `part`.
    fn has_later_backup(
        &self,
        input: &Input<'_>,
        part: &DbAndLog<'_>,
        has_other_writes: bool,
    ) -> Result<bool, Error> {
        let time = input.opened.ok().and_then(|it| last_written(it, self.options));
        let Some(old) = part.stated(time) else { return Ok(false) };
        // A member that lies aside is the earlier one, unless its time says otherwise.
        let is_aside = part.log.is_some() && self.lies_beside_member(input.path);
        let has_own_time = !is_aside || input.path.exists();
        let is_before_log = is_aside && self.proof.is_before_restored_log(part)?;
        let may_be_source = part.db.is_some() && !has_other_writes;
        // A later restore may have had a lower bump, so the revisions alone do not order two histories.
        let is_present = !has_other_writes || self.proof.own_log().next().is_some();
        let backups = self.proof.witnesses.iter().filter(|one| one.voice().is_none());
        for (db, opened) in backups
            .filter_map(|one| Some((one.db.as_ref()?, self.given.get(one.place)?.opened.ok()?)))
        {
            let new = db.stated(last_written(opened, self.options));
            // One copy may have given both their times, whatever the name of the backup says.
            let copied = self.options.unpacking.stored(&opened.located().db).ok().flatten();
            let copy = copied.map(|it| it.modified).max(new.time);
            if (has_own_time && is_clearly_later(old.time, copy))
                || !old.members.is_disjoint(&db.removed)
            {
                continue;
            }
            let is_above = match old.revision.filter(|it| *it > 0) {
                Some(revision) => {
                    revision < if may_be_source { db.revision } else { db.least_start() }
                }
                None => {
                    is_aside
                        && old.members.is_disjoint(&db.members)
                        && self.proof.state.members == db.members
                }
            };
            if new.order_to(&old) == BackupOrder::AfterRestore
                || (new.follows_restore(&[&old]) && is_above && is_present)
                || (is_before_log && self.proof.fit(db, (db.index, db.revision))? == Fit::Yes)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn lies_beside_member(&self, path: &Path) -> bool {
        !path.ends_with("member")
            && path
                .parent()
                .is_some_and(|dir| self.options.unpacking.is_member(&dir.join("member")))
    }
}

impl Stored<'_> {
    fn stated(&self, time: Option<Time>) -> BackupFacts {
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
    /// Without a db, the revisions that clients named in the log stand for its own.
    fn stated(&self, time: Option<Time>) -> Option<BackupFacts> {
        self.db.as_ref().map(|db| db.stated(time)).or_else(|| {
            let log = self.log.as_ref()?;
            let revision = highest_named(log);
            Some(BackupFacts {
                time,
                revision: Some(revision),
                index: (revision > 0).then_some(log.promised),
                members: log.owner.into_iter().collect(),
                ..BackupFacts::default()
            })
        })
    }
}

/// When the log was last written, or else the backup.
pub fn last_written(opened: &Opened, options: &Options) -> Option<Time> {
    let log = opened.files().and_then(|files| files.segments.last());
    let file = log.map_or(&opened.located().db, |(_, path)| path);
    if opened.files().is_none()
        && let Ok(Some(stored)) = options.unpacking.stored(file)
    {
        return Some(BackupFacts::likely_time(file, stored.modified));
    }
    // A log in a tar has only the time of that.
    let above = file.ancestors().find_map(|path| path.metadata().ok());
    above.filter(|it| it.is_file())?.modified().ok().map(Time::from)
}
