//! Decides whether a later db contains an earlier one: by their records, by the entries between them, and by their leases and users.

use std::collections::BTreeSet;

use super::{
    align::Fit,
    forward::Followed,
    leaves::is_overwritten,
    line::{History, LedgerLine},
    parts::DbAndLog,
    proof::{ContainedLog, Proof, remove_changed_by},
    reason::Reason,
    records::{Compared, restored_revision_for},
    stored::{Point, Stored},
    subjects::{self, Subject},
    vanished::vanished,
};
use crate::{
    formats::bolt::salvage::Pages,
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{Error, Record, is_readable as is_client_key},
    keyspace::schema::bucket,
};

/// A cluster that started empty does not repeat so many records of an earlier one.
pub(super) const RECORDS_OF_ONE_CLUSTER: u64 = 8;

/// The db of an input, beside a db that may contain it.
#[derive(Clone, Copy)]
pub(super) struct DbPair<'p> {
    /// What is known about `new`.
    pub new_history: &'p Proof<'p, 'p>,
    pub input: &'p DbAndLog<'p>,
    /// The db of `input`. It counts up to `old_end`.
    pub old: &'p Stored<'p>,
    pub old_end: Point,
    pub new: &'p Stored<'p>,
    /// How far `new` has the log of `input`.
    pub contained_log: Option<ContainedLog>,
}

/// What the entries between the old db and the new one show.
enum EntriesShow {
    /// Those after the old db's index lead to the new one.
    Continued,
    /// Those after a restore of the old db do.
    Restored,
    /// They lead to other keys than the new db has.
    Contradiction(Box<LedgerLine>),
    Nothing,
}

/// What is known about the order of two dbs whose records agree.
#[derive(Clone, Copy)]
struct Order {
    /// Whether both have one raft log.
    shares_log_entries: bool,
    /// Whether the old db is shown to be the earlier one.
    is_old_earlier: bool,
    /// Whether the new db was restored from the old one's revision, and has taken writes since.
    is_restored_and_used: bool,
}

impl DbPair<'_> {
    /// Whether the new db is known to have applied every WAL entry that made the old db, apart from entries that change nothing. Then
    /// only damage can make the two differ.
    ///
    /// This needs the old db's WAL to have been replayed onto it. `contained_log` says up to which index the new db has that
    /// WAL.
    pub fn new_has_all_entries_of_old(&self) -> bool {
        self.input.is_replayed
            && self.contained_log.is_some_and(|log| {
                self.new_history.lacks_only_idle_entries(self.input, log, self.old_end.index)
            })
    }

    /// The revision of the last write that a client made to the old db.
    ///
    /// A restore with a revision bump ends a db with an empty record at the bumped revision, which is no write. If the new db has that
    /// record too, it continues this restore, and the bumped revision can be compared. Otherwise the revision that the backup had
    /// before the bump counts.
    fn last_write(&self) -> Result<i64, Error> {
        let revision = self.old_end.revision;
        let Some(records) = self.old.space.bucket() else { return Ok(revision) };
        if let [bump, before] = records.last_items(2)?.as_slice()
            && bump.value.is_empty()
            && self.old.space.last_record() == revision
            && self.new.item(bump.key)?.is_none()
        {
            return Ok(restored_revision_for(Record::key_of(before)?.revision.main, revision));
        }
        Ok(revision)
    }

    /// Decides whether the new db has all writes of the old one, and returns the result as a line of the ledger, the report
    /// on what a recovery keeps of each input. The old db counts up to the raft index and revision `old_end`, and `contained_log`
    /// says how much of its WAL the new db is known to have.
    ///
    /// It first looks for a contradiction: in the records, in the revisions, and in the WAL entries between both dbs. Without one, it
    /// still needs evidence that the old db's last write is in the new one. At the end it compares the leases, users and roles.
    pub fn check_containment(&self) -> Result<LedgerLine, Error> {
        let Self { new_history, old, new, old_end, .. } = *self;
        let last_write = self.last_write()?;
        let records = Compared::of(old, last_write, new, new_history.progress)?;
        // Whether the entries of the new db's raft log made the last revisions of the old db.
        let fit = if self.new_has_all_entries_of_old() {
            Fit::Yes
        } else {
            new_history.match_db_with_state_log(old, old_end)?
        };
        let may_share_log = records.restored_revision.is_none()
            && last_write == old_end.revision
            && self.may_have_one_log();
        if let Some(line) = self.line_if_records_contradict(&records, last_write, may_share_log)? {
            return Ok(line);
        }
        // A difference that remains here is damage in the old db, which other copies have outvoted.
        let is_old_damaged = records.first_difference.is_some();
        let has_conflict = self.has_conflicting_entry();
        // Both have one raft log if the entries that the new db has applied say so, or else if the numbers allow it and nothing
        // contradicts.
        let shares_log_entries = match self.contained_log {
            Some(log) if self.new_has_all_entries_of_old() => log.is_own_log,
            _ => may_share_log && (fit != Fit::No || is_old_damaged) && !has_conflict,
        };
        let entries_show = if is_old_damaged {
            EntriesShow::Nothing
        } else {
            let fit = if shares_log_entries && !has_conflict { fit } else { Fit::No };
            self.follow_entries(&records, last_write, fit)?
        };
        // If the new db was restored from the old one, it has begun a new raft log after all.
        let is_restored_from_old = matches!(entries_show, EntriesShow::Restored);
        let shares_log_entries = shares_log_entries && !is_restored_from_old;
        let has_last_write = match entries_show {
            EntriesShow::Contradiction(line) => return Ok(*line),
            EntriesShow::Continued | EntriesShow::Restored => true,
            EntriesShow::Nothing => {
                self.new_has_all_entries_of_old()
                    || self.records_show_last_write(&records, last_write)
                    || (shares_log_entries && (fit == Fit::Yes || self.shares_own_record(&records)))
            }
        };
        if !has_last_write
            && let Some(reason) =
                self.reason_without_evidence(&records, last_write, shares_log_entries)
        {
            return Ok(LedgerLine::new(reason));
        }
        // Leases and users have no revisions, so their comparison needs what the keys have shown about the order of both dbs.
        let order = Order {
            shares_log_entries: shares_log_entries && has_last_write,
            is_old_earlier: has_last_write
                && (self.is_before_restored_backup(&records, last_write)
                    || self.new_has_all_entries_of_old()),
            is_restored_and_used: records.restored_revision == Some(last_write)
                && records.bumped_revision < Some(new.revision),
        };
        let line = match self.line_if_leases_or_users_differ(order)? {
            Some(line) => line,
            None => LedgerLine::new(reason_for_contained(&records, is_restored_from_old)),
        };
        let history = if order.shares_log_entries { History::SameLog } else { History::Unknown };
        Ok(LedgerLine { history, ..line })
    }

    /// Whether the indexes, terms and members of both dbs allow that one raft log led from the old one to the new one, without a start
    /// with `--force-new-cluster`, which can drop entries. Such a start removes all voters but one. So if nearly all old voters are
    /// gone, they must be known to have left by normal removals.
    fn may_have_one_log(&self) -> bool {
        self.old.may_precede_without_forced_start(self.old_end, self.new)
            || (self.old.may_precede_in_one_log(self.old_end, self.new)
                && self.new_history.has_removed_voters_normally(&self.old.voters))
    }

    /// Whether the old db has applied a WAL entry at whose raft index the new db's own log has a different entry.
    ///
    /// The two then have diverged. It is `false` if no WAL was replayed onto the old db, because its entries are then unknown.
    ///
    /// `input.log` is the old db's WAL. The new db is already known to have it up to the index in `contained_log`.
    fn has_conflicting_entry(&self) -> bool {
        let (Some(log), true) = (&self.input.log, self.input.is_replayed) else { return false };
        let shared_to = self.contained_log.map_or(0, |log| log.index);
        self.new_history
            .first_conflict(log, shared_to)
            .is_some_and(|entry| entry.index <= self.old_end.index)
    }

    /// Reports the writes of the old db, up to the revision `last_write`, that the new db is shown to lack by the compared `records`.
    /// That is so if records differ, if the old db is ahead, or if the new db was restored from an earlier revision. Returns `None`
    /// otherwise. `may_share_log` says whether both may come from one raft log.
    fn line_if_records_contradict(
        &self,
        records: &Compared<'_>,
        last_write: i64,
        may_share_log: bool,
    ) -> Result<Option<LedgerLine>, Error> {
        if let Some(line) = self.line_if_records_differ(records, may_share_log)? {
            return Ok(Some(line));
        }
        if last_write > self.new.revision {
            return self.line_of_writes_after(self.new.revision, Reason::NewerThanState).map(Some);
        }
        if let Some(revision) = records.restored_revision.filter(|restored| *restored < last_write)
        {
            let line =
                self.line_of_writes_after(revision, Reason::AfterRestoredRevision { revision })?;
            return Ok(Some(LedgerLine { history: History::Forked, ..line }));
        }
        Ok(None)
    }

    /// If the compared `records` show that the old and the new db differ at a common revision, reports that as damage or as a
    /// fork. Returns `None` if they do not differ, or if the old db is shown to be the damaged one. `may_share_log` says whether
    /// both may come from one raft log.
    fn line_if_records_differ(
        &self,
        records: &Compared<'_>,
        may_share_log: bool,
    ) -> Result<Option<LedgerLine>, Error> {
        let Some(revision) = records.first_difference else { return Ok(None) };
        // After a fork everything differs. One other value, with equal records after it, is damage.
        let differs_in_one_value = !records.is_forked && records.differing_keys.len() == 1;
        let agrees_later = revision < records.newest_shared_revision;
        let has_one_log = self.new_has_all_entries_of_old()
            || (may_share_log
                && differs_in_one_value
                && (agrees_later || self.old.index == self.new.index));
        if has_one_log && self.are_new_records_right(&records.disputed)? {
            return Ok(None);
        }
        if has_one_log || (differs_in_one_value && agrees_later) {
            return self.line_of_damaged_record(records, revision, has_one_log).map(Some);
        }
        // The histories have forked after the last equal record before the difference. At least the old db's last write is its own.
        let last_common_revision = if records.newest_shared_revision < revision {
            records.newest_shared_revision.max(1)
        } else {
            revision - 1
        };
        let line = self.line_of_writes_after(
            last_common_revision.min(self.old.revision - 1),
            Reason::OtherHistory,
        )?;
        Ok(Some(LedgerLine { history: History::Forked, ..line }))
    }

    /// Whether the compared `records` alone show that the new db has the old one's `last_write`: it has that record, was restored
    /// from that revision, or ends there too.
    fn records_show_last_write(&self, records: &Compared<'_>, last_write: i64) -> bool {
        records.newest_shared_revision >= last_write
            || records.restored_revision == Some(last_write)
            || (last_write == self.new.revision && records.equal_records > 0)
    }

    /// Whether the compared `records` include an equal one that the old db's own cluster wrote, after any restore that began it. Older
    /// records prove nothing, because two separate restores of one backup share them too.
    ///
    /// That cluster began at the revision to which the restore bumped it. Without a bump, its revision minus its raft index is
    /// the estimate.
    fn shares_own_record(&self, records: &Compared<'_>) -> bool {
        records.newest_shared_revision
            > records.old_bumped_revision.unwrap_or(1).max(self.old.lowest_start_revision())
    }

    /// The compared `records` neither show nor contradict that the new db has the old db's `last_write`. Returns the reason to report
    /// for that, or `None` if the old db never had a key. `shares_log_entries` says whether both have one raft log.
    ///
    /// The reason is harmless if the new db was restored from a later backup of what is clearly the same cluster: enough records are
    /// equal, and the leases, users and roles (`subjects`) fit that order. The other reasons warn that writes may be lost.
    fn reason_without_evidence(
        &self,
        records: &Compared<'_>,
        last_write: i64,
        shares_log_entries: bool,
    ) -> Option<Reason> {
        // The revision from which the new db's cluster was restored, at least. A bump's record gives it, if the bump was large and
        // round; otherwise the distance between revision and raft index does.
        let restored_revision = match (records.restored_revision, records.bumped_revision) {
            // A small bump cannot be told from writes.
            (Some(source), Some(bumped)) => Some(source).filter(|source| *source < bumped),
            _ => Some(self.new.lowest_start_revision()),
        };
        if restored_revision > Some(last_write)
            && records.equal_records >= RECORDS_OF_ONE_CLUSTER
            && self.old.subjects.may_precede(&self.new.subjects)
        {
            Some(Reason::BeforeRestoredBackup)
        } else if last_write <= 1 {
            None
        } else if shares_log_entries || records.newest_shared_revision == 0 {
            // Nothing suggests a restore. The compaction has just left too little to compare.
            Some(Reason::CompactedWithoutTrace)
        } else {
            // Common records without a common raft log suggest a restore between the two.
            Some(Reason::CompactedAcrossRestore)
        }
    }

    /// Whether the old db is an earlier state of the very cluster whose backup was restored to give the new db: the restored revision
    /// is above the old db's `last_write`.
    ///
    /// That only counts if the old db's own cluster made this write. So either that cluster never came from a restore, or the write is
    /// above `old_bumped_revision`, the revision at which it began after one.
    ///
    /// `lowest_start_revision` is the lowest revision at which a db's raft log can have begun; above 1 it shows a restore.
    fn is_before_restored_backup(&self, records: &Compared<'_>, last_write: i64) -> bool {
        let has_own_writes = records.old_bumped_revision.is_some_and(|bump| bump < last_write)
            || self.old.lowest_start_revision() == 1;
        has_own_writes
            && records.restored_revision.unwrap_or(self.new.lowest_start_revision()) > last_write
    }

    /// Applies the new db's WAL entries to the keys that the old db had at its `last_write`, and checks that they lead to the keys of
    /// the new db. `records` is the comparison of both dbs.
    ///
    /// Two starting points are tried: the beginning of a restored log, in case the old db is the restored backup, and the old db's own
    /// raft index. `fit` is `Yes` if the entries before that index are proven to have made the old db, and `No` if they cannot have.
    ///
    /// The result is `Restored` or `Continued` for the starting point that leads to the new db, `Contradiction` if the new db's
    /// keys or revision cannot be right, and `Nothing` if the entries prove neither.
    fn follow_entries(
        &self,
        records: &Compared<'_>,
        last_write: i64,
        fit: Fit,
    ) -> Result<EntriesShow, Error> {
        let Self { new_history, old, new, old_end, .. } = *self;
        if old.compacted > last_write {
            return Ok(EntriesShow::Nothing);
        }
        // A restore with `--bump-revision` shows the backup's revision (`restored_revision`) and the raised one
        // (`bumped_revision`). Without it, only a lower bound for the backup's revision is known.
        let may_be_restored_backup = fit != Fit::Yes
            && records
                .restored_revision
                .map_or(last_write >= new.lowest_start_revision(), |source| source == last_write);
        let mut starting_points = Vec::new();
        if may_be_restored_backup && let Some(index) = new_history.restore_index() {
            starting_points.push((index, EntriesShow::Restored));
        }
        if fit != Fit::No {
            starting_points.push((old_end.index, EntriesShow::Continued));
        }
        for (index, result_if_keys_match) in starting_points {
            let later = new_history.entries_after(index);
            if !later.is_complete {
                continue;
            }
            if later.entries.is_empty() && last_write == new.revision {
                return Ok(EntriesShow::Nothing);
            }
            let first_revision = records.bumped_revision.unwrap_or(old_end.revision);
            // Simulate the entries. This gives the expected revision, and the keys that are missing or differ in the new db.
            let Followed { revision, missing, differing, is_certain } = Followed::of(
                old,
                last_write,
                first_revision,
                &later.entries,
                new,
                new_history.progress,
            )?;
            let only_lacks_keys = revision == new.revision && differing.is_empty();
            if only_lacks_keys && missing.is_empty() {
                return Ok(result_if_keys_match);
            }
            // The old db may be the one that the restore itself created. No write can prove that, so `fit` is unknown, but its
            // raft index lies before the first write in the restored cluster's WAL.
            let is_first_db = index == old_end.index
                && fit == Fit::Unknown
                && new_history.is_before_first_write(index);
            // A mismatch only contradicts the new db if the result of the entries is certain, and the starting point was the right
            // one. That is so if it is proven, if everything matches except for missing keys, or if the first db of a restored log
            // ends up ahead.
            if is_certain
                && (fit == Fit::Yes || only_lacks_keys || (is_first_db && revision > new.revision))
            {
                let reason = if revision == new.revision {
                    Reason::EntriesGiveOtherKeys
                } else {
                    Reason::EntriesGiveOtherRevision { expected: revision, found: new.revision }
                };
                let line = LedgerLine::new(reason).with_keys(&(&missing | &differing));
                return Ok(EntriesShow::Contradiction(Box::new(line)));
            }
        }
        self.find_vanished_keys(last_write, fit)
    }

    /// Looks for keys that the old db had at the revision `last_write`, and that the new db lacks although no WAL entry deletes
    /// them. They are a `Contradiction`: the new db has lost data. This is only checked if the new db has compacted past that
    /// revision, so that the tombstones may be gone.
    ///
    /// `fit` is `Yes` if both dbs are proven to come from one raft log. Only then can all entries between them be known. If
    /// some are unknown, they may have deleted any key, so a key only counts if its record belongs on an empty leaf page of the
    /// new db, which is a sign of damage.
    fn find_vanished_keys(&self, last_write: i64, fit: Fit) -> Result<EntriesShow, Error> {
        if self.new.compacted <= last_write {
            return Ok(EntriesShow::Nothing);
        }
        let is_same_log = fit == Fit::Yes;
        let later =
            self.new_history.entries_after(if is_same_log { self.old_end.index } else { 0 });
        let has_all_entries = later.is_complete && is_same_log;
        let keys = vanished(
            self.old,
            last_write,
            &later.entries,
            has_all_entries,
            self.new,
            self.new_history.progress,
        )?;
        if keys.is_empty() {
            return Ok(EntriesShow::Nothing);
        }
        Ok(EntriesShow::Contradiction(Box::new(
            LedgerLine::new(Reason::KeysVanished).with_keys(&keys),
        )))
    }

    /// Reports the leases, users and roles of the old db that the new db lacks or may lack. Returns `None` if there are none. These
    /// have no revisions, so only WAL entries, or the `order` that the keys of both dbs have shown, tell which of two differing
    /// versions is the newer.
    fn line_if_leases_or_users_differ(&self, order: Order) -> Result<Option<LedgerLine>, Error> {
        let differing = self.unexplained_differences(order);
        // If the new db has every entry of the old one, only damage explains a difference, and other copies can show whose it is.
        if differing.is_empty()
            || (self.new_has_all_entries_of_old() && self.are_new_records_right(&differing)?)
        {
            return Ok(None);
        }
        let reason = if self.may_old_leases_and_users_be_older() && !self.is_any_difference_a_loss()
        {
            Reason::LeasesOrUsersDiffer
        } else {
            Reason::LeasesOrUsersAreNewer
        };
        let others = subjects::names(&differing);
        Ok(Some(LedgerLine { others, keys_written: Some(0), ..LedgerLine::new(reason) }))
    }

    /// The leases, users and roles in which the old and the new db differ, without those that later changes explain or may explain.
    /// `order` is what their keys have shown about the two dbs.
    fn unexplained_differences(&self, order: Order) -> BTreeSet<Subject> {
        let old = self.old;
        let mut differing = old.subjects.differing(&self.new.subjects);
        // The old db may have applied uncommitted entries after `old_end`. They are judged with its WAL, and not here.
        let uncommitted = self.input.log.iter().flat_map(|log| log.after(self.old_end.index));
        for entry in uncommitted.take_while(|entry| entry.index <= old.index) {
            remove_changed_by(&mut differing, entry);
        }
        // If the old db has seen more changes of users and roles than the new one, no later change explains anything.
        if !self.may_old_leases_and_users_be_older() {
            return differing;
        }
        let has_all_later_entries =
            self.new_history.remove_later_changes(&mut differing, self.last_common_index(order));
        if order.is_restored_and_used && !has_all_later_entries {
            // The new db was restored from the old one and has taken writes, which may have added anything. So only what the old db
            // has counts. Leases do not: one with keys would have shown as a difference in the keys, and one without holds no data.
            differing.retain(|it| it.0 != bucket::LEASE && old.subjects.records.contains_key(it));
        }
        // Entries that no input has may explain any difference. If both dbs are on one log, those are the gaps in it. If they are not,
        // and the old db is the earlier one, a restore lies between them, and the entries up to that restore are unknown.
        let has_unknown_entries =
            if order.shares_log_entries { !has_all_later_entries } else { order.is_old_earlier };
        if has_unknown_entries { BTreeSet::new() } else { differing }
    }

    /// Whether the leases and users of the old db can be an earlier state of those in the new one. etcd counts the changes of users
    /// and roles, so a higher count in the old db rules that out. The count says nothing if it includes uncommitted entries, or if the
    /// new db has applied all entries of the old one anyway.
    fn may_old_leases_and_users_be_older(&self) -> bool {
        // Entries after `old_end` may be uncommitted. `subjects` holds a db's leases, users and roles.
        self.old_end.index < self.old.index
            || self.new_has_all_entries_of_old()
            || self.old.subjects.may_precede(&self.new.subjects)
    }

    /// Whether any difference in leases, users or roles is a loss in the new db, because nothing later can have changed them there.
    /// The new db is the one that is meant to contain all writes of the old db.
    ///
    /// That is so if the new db has applied exactly the entries of the old one. It is also so if it has the same keys, and stopped at
    /// an earlier entry of the same raft log. etcd 3.4, which stores no term, does not record that entry reliably.
    fn is_any_difference_a_loss(&self) -> bool {
        let (old, new) = (self.old, self.new);
        let has_new_stopped_earlier = old.revision == new.revision
            && new.index < old.index
            && new.term.is_some()
            && new.may_precede_without_forced_start(new.end(), old);
        has_new_stopped_earlier || self.new_has_all_entries_of_old()
    }

    /// The raft index in the new db's own log after which its entries may have changed the leases and users of the old db.
    ///
    /// If both have one raft log, which `order` tells, that is the end of the old db, or the last entry that the new one is known to
    /// have of it. If a restore began the new log, all of its entries are later, so the index is 0. Otherwise a forced start of a new
    /// cluster may have replaced the old db's last entries, and the index is not after that start.
    fn last_common_index(&self, order: Order) -> u64 {
        let index = match self.contained_log {
            Some(log) if self.new_has_all_entries_of_old() => log.index.min(self.old_end.index),
            _ => self.old_end.index,
        };
        if order.shares_log_entries {
            index
        } else if self.new_history.restore_index().is_some() {
            0
        } else {
            self.new_history.forced_start_index().map_or(index, |forced| forced.min(index))
        }
    }

    /// Whether the new db has the right copy of every `disputed` record, in which it differs from the old db. For each record, the first
    /// evidence decides: the old db's page is visibly overwritten, a WAL has the put of only one of the two values, or the members vote.
    ///
    /// A `Subject` is a bucket name and a key. The new db wins the vote if at least two members have its copy, and fewer the
    /// old one.
    fn are_new_records_right(&self, disputed: &BTreeSet<Subject>) -> Result<bool, Error> {
        // The checksums of the log then cover every value of the new db.
        if self.new_history.is_rebuilt_from_wal && self.new_has_all_entries_of_old() {
            return Ok(true);
        }
        for subject in disputed {
            let (old_value, new_value) = (self.old.value(subject)?, self.new.value(subject)?);
            if let (bucket::KEY, Some(old_value), Some(new_value)) =
                (subject.0, old_value, new_value)
            {
                let old_pages = self.input.pages.map(Pages::open);
                if old_pages.is_some_and(|pages| is_overwritten(&pages, old_value, new_value)) {
                    continue;
                }
                let is_logged = |value| {
                    KeyValueRef::decode(value).map(|kv| self.new_history.has_logged_put(&kv))
                };
                match (is_logged(old_value), is_logged(new_value)) {
                    (Ok(false), Ok(true)) => continue,
                    (Ok(true), Ok(false)) => return Ok(false),
                    _ => {}
                }
            }
            if !self.new_history.members_confirm_record(subject, old_value)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reports that the compared `records` first differ at `revision` because one of the two dbs is damaged, and nothing proves which.
    /// `has_one_log` says whether both may come from one raft log. If the old db is an earlier backup and most files agree with the new
    /// db, that is only a doubt, and otherwise a loss.
    fn line_of_damaged_record(
        &self,
        records: &Compared<'_>,
        revision: i64,
        has_one_log: bool,
    ) -> Result<LedgerLine, Error> {
        let is_earlier_backup =
            self.input.member().is_none() && self.old_end.revision <= self.new.revision;
        let mut is_outnumbered = has_one_log && is_earlier_backup;
        for subject in &records.disputed {
            is_outnumbered &=
                self.new_history.most_files_have_record(subject, self.old.value(subject)?)?;
        }
        let reason = if is_outnumbered {
            Reason::RecordDiffersFromMostFiles { revision }
        } else {
            Reason::RecordDiffers { revision }
        };
        Ok(LedgerLine::new(reason).with_keys(&records.differing_keys))
    }

    /// Reports with this `reason` what the old db wrote after `revision`, and the new db lacks: the number of transactions, their keys,
    /// and the leases, users and roles that differ. The number is unknown if the old db has compacted some of those revisions.
    fn line_of_writes_after(&self, revision: i64, reason: Reason) -> Result<LedgerLine, Error> {
        let (mut keys, mut writes, mut last_revision) = (BTreeSet::new(), 0, revision);
        for item in self.old.items() {
            let Record { key, kv } = Record::decode(&item?)?;
            if key.revision.main > revision && is_client_key(kv.key) {
                keys.insert(kv.key);
                // One transaction writes several records with the same revision.
                if key.revision.main != last_revision {
                    last_revision = key.revision.main;
                    writes += 1;
                }
            }
        }
        let mut others = self.old.subjects.differing(&self.new.subjects);
        if revision != self.new.revision {
            // The new db has writes of its own after `revision`, which may have added leases or users. Those are no loss.
            others.retain(|subject| self.old.subjects.records.contains_key(subject));
        }
        Ok(LedgerLine {
            revisions: Some((revision.saturating_add(1), self.old.revision)),
            writes: (self.old.compacted <= revision).then_some(writes),
            others: subjects::names(&others),
            ..LedgerLine::new(reason).with_keys(&keys)
        })
    }
}

/// Names the evidence that the recovered state has all writes of an older db, after the caller has established that. `records` is the
/// comparison of both, and `is_source` says whether the state's cluster was restored from that db. Records that differ are, at this
/// point, known to be damage in the older db.
fn reason_for_contained(records: &Compared<'_>, is_source: bool) -> Reason {
    if records.first_difference.is_some() {
        Reason::DiffersOnlyByDamage
    } else if is_source {
        Reason::SourceOfRestore
    } else if records.equal_records == 0 && records.creations == 0 {
        // Both dbs share no record and no key with one `create_revision`, so only the WAL entries can have been the evidence.
        Reason::MadeByEntriesOfState
    } else {
        Reason::SharesRecords { records: records.equal_records, creations: records.creations }
    }
}
