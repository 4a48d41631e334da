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
    logs::highest_revision_seen_by_clients,
    parts::{DbAndLog, Error, Input},
    proof::Proof,
    reason::Reason,
    records::Compared,
    stored::Stored,
    strays::NearbyFiles,
};
use crate::{
    base::collections::CollectTree,
    base::time::Time,
    input::member::{BackupFacts, BackupOrder, Opened, Options, is_clearly_later},
    keyspace::mvcc::{self, KeyIndex, Record},
};

impl Ledger {
    /// The lines from `first_line` on are the results for one backup or one copy of a member. Returns whether a restore could explain
    /// them: they report writes that the recovered state may lack, and none of them rules a restore out. A line does that if it shows
    /// entries of the state's own raft log, or if the WAL shows that the state itself has lost writes.
    pub(super) fn restore_may_explain(&self, first_line: usize) -> bool {
        let allows_restore = |line: &LedgerLine| {
            !line.cause.is_contradicted_by_entries() && !line.shares_log_entries()
        };
        self.possible_losses_from(first_line).next().is_some()
            && self.possible_losses_from(first_line).all(allows_restore)
    }

    /// The lines from `first_line` on are the results for one backup or one copy of a member. Returns whether they prove writes that
    /// the recovered state lacks, and do not only report a lack of evidence.
    pub(super) fn shows_other_writes(&self, first_line: usize) -> bool {
        self.possible_losses_from(first_line).any(|line| {
            // The logs before and after any restore differ, so only the fork of a db shows other writes.
            if line.is_forked() { line.kind != Part::Log } else { line.contradicts_state() }
        })
    }
}

impl Proof<'_, '_> {
    /// Whether the recovered state's raft log began with a restore, and the member `old` has nothing of that log, so that it is from
    /// before the restore. This finds a restore that has kept the member ids and the revision.
    fn is_before_restored_log(&self, old: &DbAndLog<'_>) -> Result<bool, Error> {
        let Some(log) = &old.log else { return Ok(false) };
        if self.restore_index().is_none() || self.shared_entries(log).is_some() {
            return Ok(false);
        }
        // A WAL that still has its beginning would share entries with the state's log if it were a copy of it.
        if log.has_entry(1) || log.restore_index.is_some() {
            return Ok(true);
        }
        // A purged WAL may just have lost the common entries. Then look at the newest record that both dbs share: if the state's log
        // never put it, it came through the restore, and `old` has nothing from after that.
        let Some(db) = &old.db else { return Ok(false) };
        let newest_common = Compared::of(db, db.revision, self.state, self.progress)?.newest_shared;
        Ok(db.record(newest_common)?.is_none_or(|record| !self.has_logged_put(&record.kv)))
    }

    /// Whether the records allow that the db `old` is from before a restore, and the recovered state from after it. Both must have a
    /// common past, and `old` must have nothing that the state's cluster wrote since its last restore.
    ///
    /// A revision bump shows where that restore was. Without one, only the state's very last record is sure to be from after it.
    pub fn records_allow_restore_after(&self, old: &Stored<'_>) -> Result<bool, Error> {
        let (mut is_after_last_bump, mut shares_record_since, mut shares_last_record) =
            (false, false, false);
        for item in self.state.items() {
            let item = item?;
            // A bump leaves an empty record. It is not that of the last restore if the state's log began at a later revision.
            if item.value.is_empty() {
                is_after_last_bump =
                    Record::key_of(&item)?.revision.main >= self.state.lowest_start_revision();
                (shares_record_since, shares_last_record) = (false, false);
                continue;
            }
            shares_last_record = old.item(item.key)?.is_some_and(|twin| {
                self.state.space.form().is_same(item.value, (old.space.form(), twin.value))
            });
            shares_record_since |= is_after_last_bump && shares_last_record;
        }
        let compared = Compared::of(old, old.revision, self.state, self.progress)?;
        // A cluster that has started empty creates its first keys at the same revisions again.
        let differs_only_later =
            compared.first_difference.is_none_or(|first| first > compared.newest_shared);
        let has_common_past = compared.equal_records >= RECORDS_OF_ONE_CLUSTER
            || (compared.equal_records > 0 && differs_only_later);
        Ok(has_common_past && !shares_record_since && !shares_last_record)
    }

    /// Whether the db `old` and the recovered state had already diverged before the state's last restore, for example because a machine
    /// was set back to a disk image. That restore then does not explain why the state lacks the writes of `old`.
    ///
    /// The state's records up to its `lowest_start_revision` came from the restored backup. If `old` continues that backup, it had each
    /// of them too. Records from before the raft log of `old` are not compared, because `old` may itself come from a restore.
    fn has_diverged_before_restore(&self, old: &Stored<'_>) -> Result<bool, Error> {
        let last_inherited = self.state.lowest_start_revision().min(old.revision);
        // Building this index reads all of `old`, so it waits until a compacted record needs it.
        let mut old_keys = None;
        for item in self.state.items() {
            self.progress.go_on().map_err(mvcc::Error::from)?;
            let item = item?;
            let revision = Record::key_of(&item)?.revision.main;
            if revision > last_inherited {
                break;
            }
            let is_revision_bump = item.value.is_empty();
            if is_revision_bump || revision <= old.lowest_start_revision() {
                continue;
            }
            let old_had_record = match old.item(item.key)? {
                Some(twin) => {
                    self.state.space.form().is_same(item.value, (old.space.form(), twin.value))
                }
                None if revision > old.compacted => false,
                // A compaction only removes a record if a later one has overwritten or deleted its key.
                None => {
                    let index = match &mut old_keys {
                        Some(index) => index,
                        unbuilt @ None => unbuilt.insert(KeyIndex::build(
                            old.space.bucket(),
                            old.revision,
                            self.progress,
                        )?),
                    };
                    let latest = index.get(Record::decode(&item)?.kv.key)?;
                    latest.is_none_or(|latest| latest.kv.mod_revision > revision)
                }
            };
            if !old_had_record {
                return Ok(true);
            }
        }
        Ok(false)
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
    /// The user may give a data dir, and also an old member dir inside it, as `input`. That must not give a worse answer than the data
    /// dir alone. So if this old dir is from before a deliberate restore, a note replaces its results, which are the lines from
    /// `first_line` on.
    ///
    /// That is only done for a lack of evidence. If the results prove writes that the recovered state lacks, they stay, because a user
    /// who names this dir may want those writes back.
    pub fn excuse_given_old_dir(
        &self,
        ledger: &mut Ledger,
        input: &Input<'_>,
        first_line: usize,
    ) -> Result<(), Error> {
        let has_lacking_writes = ledger.shows_other_writes(first_line);
        let is_inside_given_dir =
            self.given.iter().any(|other| input.path.parent() == Some(other.path));
        let is_state_from_data_dir = self.main_input.files().is_some();
        if is_inside_given_dir
            && is_state_from_data_dir
            && ledger.restore_may_explain(first_line)
            && !has_lacking_writes
            && self.is_abandoned(input, has_lacking_writes)?
        {
            ledger.replace_lines(first_line, input.path, Part::File, Reason::AbandonedByRestore);
        }
        Ok(())
    }

    /// Whether `input`, a backup or a copy of a member, is from before a restore that the admin has clearly accepted, because the
    /// cluster has been backed up since. Its later writes are then no loss. `has_other_writes` says whether it is proven to have writes
    /// that the recovered state lacks.
    pub fn is_abandoned(&self, input: &Input<'_>, has_other_writes: bool) -> Result<bool, Error> {
        let parts = DbAndLog::of(0, input, None)?;
        // `fall` is set if the next backup in the folder has a lower revision than `input`. If that backup shows a restore, it is the
        // later backup that is needed here. If the cluster went back for another reason, nobody has accepted that. If the files may
        // only be in the wrong order, because copying them changed their times, the fall says nothing.
        let has_later_backup = match self.fall {
            Some(FallCause::Restore) => true,
            Some(FallCause::StepBack | FallCause::Unknown) => false,
            Some(FallCause::Order) | None => {
                self.has_backup_after_restore(input, &parts, has_other_writes)?
            }
        };
        match &parts.db {
            Some(db) if has_later_backup => self.proof.records_allow_restore_after(db),
            _ => Ok(has_later_backup),
        }
    }

    /// Whether the recovered state contains a backup that was taken after a restore, while `input` is from before that restore. `parts`
    /// are the db and the WAL of `input`, and `has_other_writes` says whether it is proven to have writes that the state lacks.
    fn has_backup_after_restore(
        &self,
        input: &Input<'_>,
        parts: &DbAndLog<'_>,
        has_other_writes: bool,
    ) -> Result<bool, Error> {
        let time = input.opened.ok().and_then(|opened| last_written(opened, self.options));
        let Some(facts) = parts.backup_facts(time) else { return Ok(false) };
        // A renamed member dir beside the present one, such as `member.old`, is the older one unless its time says otherwise. In a
        // tar, where its path does not exist on disk, that time may only be the time of the tar.
        let is_set_aside = parts.log.is_some() && self.lies_beside_member(input.path);
        let has_own_time = !is_set_aside || input.path.exists();
        let old = OldPart {
            facts,
            has_db: parts.db.is_some(),
            is_set_aside,
            has_own_time,
            has_other_writes,
        };
        // A member dir only gets another name by somebody's decision, but a backup may be from a history that was lost by accident.
        if let Some(db) = &parts.db
            && !is_set_aside
            && self.proof.has_diverged_before_restore(db)?
            && !self.has_sibling_after_earlier_restore(&old.facts)
        {
            return Ok(false);
        }
        let is_before_restored_log = is_set_aside && self.proof.is_before_restored_log(parts)?;
        for backup in self.proof.contained_dbs.iter().filter(|input| input.member().is_none()) {
            let opened = self.given.get(backup.place).and_then(|input| input.opened.ok());
            let (Some(db), Some(opened)) = (&backup.db, opened) else { continue };
            let facts = db.backup_facts(last_written(opened, self.options));
            // If both were copied together, both files have the time of that copy, whatever date the name of the backup has. So the
            // old part only counts as later if it is later than the file of the backup too.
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

    /// Whether another backup in the folder shows that the cluster was restored to a revision below that of the backup `old`, and that
    /// this happened before the recovered state's last restore.
    fn has_sibling_after_earlier_restore(&self, old: &BackupFacts) -> bool {
        let last_restore = Some(self.proof.state.lowest_start_revision());
        self.siblings.iter().filter_map(|sibling| sibling.role.facts()).any(|backup| {
            backup.follows_restore(&[old])
                && backup.lowest_start_revision() < old.revision
                && backup.lowest_start_revision() < last_restore
        })
    }

    /// Whether a backup, which has this `db` and these `facts`, was taken after a restore that came later than `old`, another backup or
    /// a copy of a member.
    ///
    /// It is enough if the backup shows a restore and is clearly later by its time. If the times do not confirm that, a higher revision
    /// can take their place. `old.has_other_writes` means that `old` is proven to have writes that the recovered state lacks.
    fn is_after_restore_of(&self, old: &OldPart, db: &Stored<'_>, facts: &BackupFacts) -> bool {
        if facts.order_to(&old.facts) == BackupOrder::AfterRestore {
            return true;
        }
        let has_higher_revision = match old.facts.revision {
            // Without writes of its own, the old db may be the very backup that was restored. Otherwise the restore must begin above it.
            Some(revision @ 1..) if old.has_db && !old.has_other_writes => revision < db.revision,
            Some(revision @ 1..) => revision < db.lowest_start_revision(),
            // Without a revision: a renamed member dir with other ids is older than a backup with the ids of the recovered state.
            _ => {
                old.is_set_aside
                    && old.facts.members.is_disjoint(&db.members)
                    && self.proof.state.members == db.members
            }
        };
        // A later restore may have had a lower bump, so revisions alone do not order two histories. A member's WAL shows the present one.
        let is_present_history = !old.has_other_writes || self.proof.has_wal_of_state();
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
        let revision = highest_revision_seen_by_clients(log);
        Some(BackupFacts {
            time,
            revision: Some(revision),
            index: (revision > 0).then_some(log.last_known_index),
            members: log.owner.into_iter().collect_set(),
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
