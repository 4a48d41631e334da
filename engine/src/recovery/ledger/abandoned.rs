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
        let newest_common =
            Compared::of(db, db.revision, self.state, self.progress)?.newest_shared_revision;
        Ok(db.record(newest_common)?.is_none_or(|record| !self.has_logged_put(&record.kv)))
    }

    /// Whether the records allow that the db `old` is from before a restore, and the recovered state from after it. Both must have a
    /// common past, and `old` must have nothing that the state's cluster wrote since its last restore.
    ///
    /// A revision bump shows where that restore was. Without one, only the state's very last record is sure to be from after it.
    ///
    /// `lowest_start_revision` is the lowest revision at which a db's raft log can have begun; above 1 it shows a restore.
    pub fn records_allow_restore_after(&self, old: &Stored<'_>) -> Result<bool, Error> {
        let (mut is_after_last_bump, mut shares_record_after_bump, mut shares_last_record) =
            (false, false, false);
        for item in self.state.items() {
            let item = item?;
            // A bump leaves an empty record. It is not that of the last restore if the state's log began at a later revision.
            if item.value.is_empty() {
                is_after_last_bump =
                    Record::key_of(&item)?.revision.main >= self.state.lowest_start_revision();
                (shares_record_after_bump, shares_last_record) = (false, false);
                continue;
            }
            shares_last_record = old.item(item.key)?.is_some_and(|old_item| {
                self.state.space.form().is_same(item.value, (old.space.form(), old_item.value))
            });
            shares_record_after_bump |= is_after_last_bump && shares_last_record;
        }
        let compared = Compared::of(old, old.revision, self.state, self.progress)?;
        // A cluster that has started empty creates its first keys at the same revisions again.
        let differs_only_later =
            compared.first_difference.is_none_or(|first| first > compared.newest_shared_revision);
        let has_common_past = compared.equal_records >= RECORDS_OF_ONE_CLUSTER
            || (compared.equal_records > 0 && differs_only_later);
        Ok(has_common_past && !shares_record_after_bump && !shares_last_record)
    }

    /// Whether the db `old` and the recovered state had already diverged before the state's last restore, for example because a machine
    /// was set back to a disk image. That restore then does not explain why the state lacks the writes of `old`.
    ///
    /// The state's records up to its `lowest_start_revision` came from the restored backup. If `old` continues that backup, it had each
    /// of them too. Records from before the raft log of `old` are not compared, because `old` may itself come from a restore.
    fn has_diverged_before_restore(&self, old: &Stored<'_>) -> Result<bool, Error> {
        let last_inherited_revision = self.state.lowest_start_revision().min(old.revision);
        // Building this index reads all of `old`, so it waits until a compacted record needs it.
        let mut old_keys = None;
        for item in self.state.items() {
            self.progress.go_on().map_err(mvcc::Error::from)?;
            let item = item?;
            let revision = Record::key_of(&item)?.revision.main;
            if revision > last_inherited_revision {
                break;
            }
            let is_revision_bump = item.value.is_empty();
            if is_revision_bump || revision <= old.lowest_start_revision() {
                continue;
            }
            let old_had_record = match old.item(item.key)? {
                Some(old_item) => {
                    self.state.space.form().is_same(item.value, (old.space.form(), old_item.value))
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
struct OldCopy {
    facts: BackupFacts,
    has_db: bool,
    /// Whether it is a renamed member dir beside the present one.
    is_renamed_member_dir: bool,
    /// Whether the time in its facts is that of its own last write.
    is_time_reliable: bool,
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

    /// Whether three things happened in this order: `input`, an old backup or member dir, was written; the cluster was restored
    /// from a snapshot; and a new backup was taken, which the recovered state contains. That shows that the admin has accepted
    /// the restore, so the caller need not report the writes that it discarded as lost.
    ///
    /// `parts` are the db and the WAL of `input`. `has_other_writes` says whether they are proven to have writes that the state
    /// lacks.
    fn has_backup_after_restore(
        &self,
        input: &Input<'_>,
        parts: &DbAndLog<'_>,
        has_other_writes: bool,
    ) -> Result<bool, Error> {
        let Some(old) = self.describe_old_copy(input, parts, has_other_writes) else {
            return Ok(false);
        };
        if self.may_be_lost_by_accident(&old, parts)? {
            return Ok(false);
        }
        let predates_current_wal =
            old.is_renamed_member_dir && self.proof.is_before_restored_log(parts)?;
        // Try each backup that the state contains. Unlike a data dir, a backup has no WAL that names a member.
        for backup in self.proof.contained_dbs.iter().filter(|input| input.member().is_none()) {
            let opened = self.given.get(backup.place).and_then(|input| input.opened.ok());
            let (Some(db), Some(opened)) = (&backup.db, opened) else { continue };
            let facts = db.backup_facts(last_written(opened, self.options));
            // A restore clears the list of removed members. If the backup has a member of `old` there, it may simply continue
            // `old`.
            let remembers_old_member = !old.facts.members.is_disjoint(&db.removed);
            if self.is_written_after_backup(&old, opened, facts.time) || remembers_old_member {
                continue;
            }
            if self.is_after_restore_of(&old, db, &facts) {
                return Ok(true);
            }
            // A restore that keeps the ids and the revision only shows in the WAL that it began. It lies between the two if `old`
            // is from before that WAL, and the entries of that WAL produced the backup.
            if predates_current_wal && self.proof.match_db_with_state_log(db, db.end())? == Fit::Yes
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Collects what is needed to decide whether `input`, an old backup or member dir, is from before a restore: its time,
    /// revision and member ids. `parts` are its db and its WAL, and `has_other_writes` says whether they are proven to have
    /// writes that the recovered state lacks. Returns `None` if it has neither an intact db nor a WAL.
    fn describe_old_copy(
        &self,
        input: &Input<'_>,
        parts: &DbAndLog<'_>,
        has_other_writes: bool,
    ) -> Option<OldCopy> {
        let time = input.opened.ok().and_then(|opened| last_written(opened, self.options));
        let facts = parts.backup_facts(time)?;
        // An example is `member.old` beside `member`.
        let is_renamed_member_dir = parts.log.is_some() && self.lies_beside_member(input.path);
        // If such a dir is not on disk, it lies in a tar file, and `time` may only be the time of that file.
        let is_time_reliable = !is_renamed_member_dir || input.path.exists();
        let has_db = parts.db.is_some();
        Some(OldCopy { facts, has_db, is_renamed_member_dir, is_time_reliable, has_other_writes })
    }

    /// Whether the cluster may have lost the writes of `old`, a backup or member dir whose db is in `parts`, without anybody
    /// deciding so. The caller must then keep reporting them.
    ///
    /// The sign is that this db had diverged from the recovered state even before the last restore. Two things still show a
    /// decision: somebody has renamed the member dir, or another backup in the folder shows an earlier restore.
    fn may_be_lost_by_accident(&self, old: &OldCopy, parts: &DbAndLog<'_>) -> Result<bool, Error> {
        let Some(db) = &parts.db else { return Ok(false) };
        Ok(!old.is_renamed_member_dir
            && self.proof.has_diverged_before_restore(db)?
            && !self.has_sibling_after_earlier_restore(&old.facts))
    }

    /// Whether the timestamps show that `old`, a backup or member dir that is suspected to be outdated, is in fact newer than
    /// `backup`.
    ///
    /// `taken_at` may come from a date in the backup's name. Copying both together gives their files a new time but keeps that
    /// name, which would make `old` look newer. So `old` must also be later than the modification time of the backup's file.
    fn is_written_after_backup(
        &self,
        old: &OldCopy,
        backup: &Opened,
        taken_at: Option<Time>,
    ) -> bool {
        let backup_file = self.options.unpacking.stored(&backup.located().db).ok().flatten();
        let backup_time = backup_file.map(|file| file.modified).max(taken_at);
        old.is_time_reliable && is_clearly_later(old.facts.time, backup_time)
    }

    /// Whether another backup in the folder shows that the cluster was restored to a revision below that of the backup `old`, and that
    /// this happened before the recovered state's last restore.
    ///
    /// That earlier restore then explains why the state lacks the last writes of `old`. `lowest_start_revision` estimates the
    /// revision at which a db's raft log began, and so the one to which its cluster was restored.
    fn has_sibling_after_earlier_restore(&self, old: &BackupFacts) -> bool {
        let last_restore = Some(self.proof.state.lowest_start_revision());
        self.siblings.iter().filter_map(|sibling| sibling.role.facts()).any(|backup| {
            backup.follows_restore(&[old])
                && backup.lowest_start_revision() < old.revision
                && backup.lowest_start_revision() < last_restore
        })
    }

    /// Whether the cluster was restored from a snapshot after `old`, a backup or member dir, was written, and before the backup
    /// with this `db` and these `facts` was taken.
    ///
    /// The backup must show a restore, by a revision that is too high for its raft index, and it must be the later of the two.
    /// The timestamps decide that if they confirm it, and otherwise the revisions do. `old.has_other_writes` means that `old` is
    /// proven to have writes that the recovered state lacks. `lowest_start_revision` estimates the revision right after the
    /// restore.
    fn is_after_restore_of(&self, old: &OldCopy, db: &Stored<'_>, facts: &BackupFacts) -> bool {
        if facts.order_to(&old.facts) == BackupOrder::AfterRestore {
            return true;
        }
        let is_backup_newer = match old.facts.revision {
            // Without writes of its own, the old db may be the very backup that was restored. Otherwise the restore must begin above it.
            Some(revision @ 1..) if old.has_db && !old.has_other_writes => revision < db.revision,
            Some(revision @ 1..) => revision < db.lowest_start_revision(),
            // Without a revision: a renamed member dir with other ids is older than a backup with the ids of the recovered state.
            _ => {
                old.is_renamed_member_dir
                    && old.facts.members.is_disjoint(&db.members)
                    && self.proof.state.members == db.members
            }
        };
        // A later restore may have had a lower bump, so revisions alone do not order two histories. A member's WAL shows the present one.
        let is_present_history = !old.has_other_writes || self.proof.has_wal_of_state();
        facts.follows_restore(&[&old.facts]) && is_backup_newer && is_present_history
    }

    /// Whether `path` may be a member dir that an admin has renamed to make room for a new one, such as `member.old`: it is not
    /// called `member`, and its folder also has a member dir with that name.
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

/// When the last WAL segment of the data dir `opened` was written, or, for a backup, when that was taken. It serves to put old
/// copies and backups in order. Returns `None` if no time can be read.
pub fn last_written(opened: &Opened, options: &Options) -> Option<Time> {
    let last_segment = opened.files().and_then(|files| files.segments.last());
    let path = last_segment.map_or(&opened.located().db, |(_, path)| path);
    // `unpacking` also finds files that are not plainly on disk, such as the entries of a tar file.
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
