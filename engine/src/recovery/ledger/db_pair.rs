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
    records::{Compared, source},
    stored::{Point, Stored},
    subjects::{self, Subject},
    vanished::vanished,
};
use crate::{
    formats::bolt::salvage::Pages,
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{Error, Record, is_readable},
    keyspace::schema::bucket,
};

/// A cluster that started empty does not repeat so many records of an earlier one.
pub(super) const RECORDS_OF_ONE_CLUSTER: u64 = 8;

/// The db of an input, beside a db that may contain it.
#[derive(Clone, Copy)]
pub(super) struct DbPair<'p> {
    /// What is known about `new`.
    pub proof: &'p Proof<'p, 'p>,
    pub input: &'p DbAndLog<'p>,
    /// The db of `input`. It counts up to `point`.
    pub old: &'p Stored<'p>,
    pub point: Point,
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
    /// Whether the new db has every entry that made the old one. Then only damage can make them differ.
    pub fn has_all_entries(&self) -> bool {
        self.input.is_replayed
            && self.contained_log.is_some_and(|log| {
                self.proof.lacks_only_idle_entries(self.input, log, self.point.index)
            })
    }

    /// The revision of the old db's last write. A restore with a bump ends the db with an empty record, which is no write.
    fn last_write(&self) -> Result<i64, Error> {
        let revision = self.point.revision;
        let Some(records) = self.old.space.bucket() else { return Ok(revision) };
        if let [bump, before] = records.last_items(2)?.as_slice()
            && bump.value.is_empty()
            && self.old.space.last_record() == revision
            && self.new.item(bump.key)?.is_none()
        {
            return Ok(source(Record::key_of(before)?.revision.main, revision));
        }
        Ok(revision)
    }

    /// The line that says whether the new db has all writes of the old one.
    ///
    /// It first looks for a contradiction: in the records, in the revisions, and in the entries between both dbs. Without one, it
    /// still needs evidence that the old db's last writes are in the new one.
    pub fn line(&self) -> Result<LedgerLine, Error> {
        let Self { proof, old, new, point, .. } = *self;
        let last_write = self.last_write()?;
        let records = Compared::of((old, last_write), new, proof.progress)?;
        let fit = if self.has_all_entries() { Fit::Yes } else { proof.own_log_made(old, point)? };
        let may_continue =
            records.source.is_none() && last_write == point.revision && self.may_have_one_log();
        if let Some(line) = self.line_if_records_contradict(&records, last_write, may_continue)? {
            return Ok(line);
        }
        let is_outvoted = records.first.is_some();
        let has_conflict = self.has_conflicting_entry();
        let shares_log_entries = match self.contained_log {
            Some(log) if self.has_all_entries() => log.is_own_log,
            _ => may_continue && (fit != Fit::No || is_outvoted) && !has_conflict,
        };
        let entries_show = if is_outvoted {
            EntriesShow::Nothing
        } else {
            let fit = if shares_log_entries && !has_conflict { fit } else { Fit::No };
            self.follow_entries(&records, last_write, fit)?
        };
        let is_source = matches!(entries_show, EntriesShow::Restored);
        let shares_log_entries = shares_log_entries && !is_source;
        let is_shown = match entries_show {
            EntriesShow::Contradiction(line) => return Ok(*line),
            EntriesShow::Continued | EntriesShow::Restored => true,
            EntriesShow::Nothing => {
                self.has_all_entries()
                    || self.records_show_last_write(&records, last_write)
                    || (shares_log_entries && (fit == Fit::Yes || self.shares_own_record(&records)))
            }
        };
        if !is_shown
            && let Some(reason) =
                self.reason_without_evidence(&records, last_write, shares_log_entries)
        {
            return Ok(LedgerLine::new(reason));
        }
        let order = Order {
            shares_log_entries: shares_log_entries && is_shown,
            is_old_earlier: is_shown
                && (self.is_before_restored_backup(&records, last_write) || self.has_all_entries()),
            is_restored_and_used: records.source == Some(last_write)
                && records.bumped < Some(new.revision),
        };
        let line = match self.line_if_leases_or_users_differ(order)? {
            Some(line) => line,
            None => LedgerLine::new(reason_for_contained(&records, is_source)),
        };
        Ok(LedgerLine { history: History::new(order.shares_log_entries, false), ..line })
    }

    /// Whether the indexes, terms and members of both dbs allow that one raft log led from the old one to the new one.
    fn may_have_one_log(&self) -> bool {
        self.old.may_precede(self.point, self.new)
            || (self.old.may_lead_to(self.point, self.new)
                && self.proof.has_replaced_voters(&self.old.voters))
    }

    /// Whether the old db has applied an entry in whose place the state's own log has another one.
    fn has_conflicting_entry(&self) -> bool {
        let (Some(log), true) = (&self.input.log, self.input.is_replayed) else { return false };
        let shared_to = self.contained_log.map_or(0, |log| log.index);
        self.proof
            .first_conflict(log, shared_to)
            .is_some_and(|entry| entry.index <= self.point.index)
    }

    /// The open line if the compared `records` show that the new db lacks a write of the old one, up to its `last_write`.
    /// `may_continue` says whether both may have one raft log, so that a single differing record is damage and no fork.
    fn line_if_records_contradict(
        &self,
        records: &Compared<'_>,
        last_write: i64,
        may_continue: bool,
    ) -> Result<Option<LedgerLine>, Error> {
        if let Some(revision) = records.first {
            let differs_in_one_value = !records.is_forked && records.keys.len() == 1;
            let agrees_later = revision < records.newest;
            let is_damage = self.has_all_entries()
                || (may_continue
                    && differs_in_one_value
                    && (agrees_later || self.old.index == self.new.index));
            if is_damage && self.are_new_records_right(&records.disputed)? {
                // The old db is the damaged one, so the comparison goes on.
            } else if is_damage || (differs_in_one_value && agrees_later) {
                return self.line_of_damaged_record(records, revision, is_damage).map(Some);
            } else {
                let shared_to =
                    if records.newest < revision { records.newest.max(1) } else { revision - 1 };
                let line = self.line_of_writes_after(
                    shared_to.min(self.old.revision - 1),
                    Reason::OtherHistory,
                )?;
                return Ok(Some(LedgerLine { history: History::Forked, ..line }));
            }
        }
        if last_write > self.new.revision {
            return self.line_of_writes_after(self.new.revision, Reason::NewerThanState).map(Some);
        }
        if let Some(revision) = records.source.filter(|restored| *restored < last_write) {
            let line =
                self.line_of_writes_after(revision, Reason::AfterRestoredRevision { revision })?;
            return Ok(Some(LedgerLine { history: History::Forked, ..line }));
        }
        Ok(None)
    }

    /// Whether the compared `records` alone show that the new db has the old one's `last_write`: it has that record, was restored
    /// from that revision, or ends there too.
    fn records_show_last_write(&self, records: &Compared<'_>, last_write: i64) -> bool {
        records.newest >= last_write
            || records.source == Some(last_write)
            || (last_write == self.new.revision && records.records > 0)
    }

    /// Whether both dbs share a record that the old db's own cluster wrote. Two restores of one backup share all older records too.
    fn shares_own_record(&self, records: &Compared<'_>) -> bool {
        records.newest > records.own_bump.unwrap_or(1).max(self.old.least_start())
    }

    /// The reason for an old db whose `last_write` is neither shown nor contradicted by the compared `records`. Returns `None` if
    /// it never had a write of a key.
    fn reason_without_evidence(
        &self,
        records: &Compared<'_>,
        last_write: i64,
        shares_log_entries: bool,
    ) -> Option<Reason> {
        let restored_revision = match (records.source, records.bumped) {
            // A small bump cannot be told from writes.
            (Some(source), Some(bumped)) => Some(source).filter(|source| *source < bumped),
            _ => Some(self.new.least_start()),
        };
        if restored_revision > Some(last_write)
            && records.records >= RECORDS_OF_ONE_CLUSTER
            && self.old.subjects.may_precede(&self.new.subjects)
        {
            Some(Reason::BeforeRestoredBackup)
        } else if last_write <= 1 {
            None
        } else if shares_log_entries || records.newest == 0 {
            Some(Reason::CompactedWithoutTrace)
        } else {
            Some(Reason::CompactedAcrossRestore)
        }
    }

    /// Whether the new db comes from a restore of a backup that the old db's cluster took after its `last_write`.
    fn is_before_restored_backup(&self, records: &Compared<'_>, last_write: i64) -> bool {
        let has_own_writes =
            records.own_bump.is_some_and(|bump| bump < last_write) || self.old.least_start() == 1;
        has_own_writes && records.source.unwrap_or(self.new.least_start()) > last_write
    }

    /// Applies the state's entries to the keys that the old db had at its `last_write`, and compares the result with the new db.
    /// It tries the entries after a restore, and those after the old db's index. `fit` is whether the earlier entries made the old db.
    fn follow_entries(
        &self,
        records: &Compared<'_>,
        last_write: i64,
        fit: Fit,
    ) -> Result<EntriesShow, Error> {
        let Self { proof, old, new, point, .. } = *self;
        if old.compacted > last_write {
            return Ok(EntriesShow::Nothing);
        }
        let may_be_restored_backup = fit != Fit::Yes
            && records
                .source
                .map_or(last_write >= new.least_start(), |source| source == last_write);
        let mut starts = Vec::new();
        if may_be_restored_backup && let Some(index) = proof.restore_index() {
            starts.push((index, EntriesShow::Restored));
        }
        if fit != Fit::No {
            starts.push((point.index, EntriesShow::Continued));
        }
        for (index, if_equal) in starts {
            let later = proof.entries_after(index);
            if !later.is_complete {
                continue;
            }
            if later.entries.is_empty() && last_write == new.revision {
                return Ok(EntriesShow::Nothing);
            }
            let first_revision = records.bumped.unwrap_or(point.revision);
            let Followed { revision, missing, differing, is_certain } = Followed::of(
                (old, last_write),
                first_revision,
                &later.entries,
                new,
                proof.progress,
            )?;
            let only_lacks_keys = revision == new.revision && differing.is_empty();
            if only_lacks_keys && missing.is_empty() {
                return Ok(if_equal);
            }
            // No write connects the db that a restore made with its log, but its index lies before the first write.
            let is_first_db =
                index == point.index && fit == Fit::Open && proof.is_before_first_write(index);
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

    /// If the new db has compacted the old one's `last_write`, looks for keys of the old db that it lacks although no entry deletes
    /// them. `fit` is whether the state's entries made the old db.
    fn find_vanished_keys(&self, last_write: i64, fit: Fit) -> Result<EntriesShow, Error> {
        if self.new.compacted <= last_write {
            return Ok(EntriesShow::Nothing);
        }
        let is_same_log = fit == Fit::Yes;
        let later = self.proof.entries_after(if is_same_log { self.point.index } else { 0 });
        let entries = (later.entries.as_slice(), later.is_complete && is_same_log);
        let keys = vanished((self.old, last_write), entries, self.new, self.proof.progress)?;
        if keys.is_empty() {
            return Ok(EntriesShow::Nothing);
        }
        Ok(EntriesShow::Contradiction(Box::new(
            LedgerLine::new(Reason::KeysVanished).with_keys(&keys),
        )))
    }

    /// The open line if the new db may lack leases, users or roles of the old one. These have no revisions, so only an entry or
    /// the `order` of the dbs shows which of two differing ones is the newer.
    fn line_if_leases_or_users_differ(&self, order: Order) -> Result<Option<LedgerLine>, Error> {
        let Self { proof, old, new, point, .. } = *self;
        let mut differing = old.subjects.differing(&new.subjects);
        // The old db may have applied entries after the point up to which it counts.
        let own_later = self.input.log.iter().flat_map(|log| log.after(point.index));
        for entry in own_later.take_while(|entry| entry.index <= old.index) {
            remove_changed_by(&mut differing, entry);
        }
        // An entry may have been refused, so it explains nothing if the revision of authentication shows that the old db is ahead.
        let may_be_older = point.index < old.index
            || self.has_all_entries()
            || old.subjects.may_precede(&new.subjects);
        let has_gap = may_be_older
            && !proof.remove_later_changes(&mut differing, self.last_common_index(order));
        if order.is_restored_and_used && has_gap {
            // Leases come and go. One that the restore has missed had no key.
            differing.retain(|it| it.0 != bucket::LEASE && old.subjects.records.contains_key(it));
        }
        let may_have_changed_later =
            if order.shares_log_entries { has_gap } else { order.is_old_earlier && may_be_older };
        if differing.is_empty()
            || may_have_changed_later
            || (self.has_all_entries() && self.are_new_records_right(&differing)?)
        {
            return Ok(None);
        }
        let has_later_entries = old.revision == new.revision
            && new.index < old.index
            && new.term.is_some()
            && new.may_precede(new.end(), old);
        let reason = if !may_be_older || has_later_entries || self.has_all_entries() {
            Reason::LeasesOrUsersAreNewer
        } else {
            Reason::LeasesOrUsersDiffer
        };
        let others = subjects::names(&differing);
        Ok(Some(LedgerLine { others, keys_written: Some(0), ..LedgerLine::new(reason) }))
    }

    /// The index in the state's own log after which its entries may have changed what the old db has.
    fn last_common_index(&self, order: Order) -> u64 {
        let index = match self.contained_log {
            Some(log) if self.has_all_entries() => log.index.min(self.point.index),
            _ => self.point.index,
        };
        if order.shares_log_entries {
            index
        } else if self.proof.restore_index().is_some() {
            0
        } else {
            self.proof.forced_start_index().map_or(index, |forced| forced.min(index))
        }
    }

    /// Whether the new db's copy of each `disputed` record is shown to be the right one: by damage to the old db's page, by the
    /// put in a log, or by the other members.
    fn are_new_records_right(&self, disputed: &BTreeSet<Subject>) -> Result<bool, Error> {
        // The checksums of the log then cover every value of the new db.
        if self.proof.is_from_log && self.has_all_entries() {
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
                let is_logged =
                    |value| KeyValueRef::decode(value).map(|kv| self.proof.has_logged_put(&kv));
                match (is_logged(old_value), is_logged(new_value)) {
                    (Ok(false), Ok(true)) => continue,
                    (Ok(true), Ok(false)) => return Ok(false),
                    _ => {}
                }
            }
            if !self.proof.members_confirm_record(subject, old_value)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The line for compared `records` that first differ at `revision` because one db is damaged, and nothing shows which.
    /// `has_one_log` says whether both dbs may come from one raft log.
    fn line_of_damaged_record(
        &self,
        records: &Compared<'_>,
        revision: i64,
        has_one_log: bool,
    ) -> Result<LedgerLine, Error> {
        let is_earlier_backup =
            self.input.member().is_none() && self.point.revision <= self.new.revision;
        let mut is_outnumbered = has_one_log && is_earlier_backup;
        for subject in &records.disputed {
            is_outnumbered &=
                self.proof.most_files_have_record(subject, self.old.value(subject)?)?;
        }
        let reason = if is_outnumbered {
            Reason::RecordDiffersFromMostFiles { revision }
        } else {
            Reason::RecordDiffers { revision }
        };
        Ok(LedgerLine::new(reason).with_keys(&records.keys))
    }

    /// A line with this `reason` that counts and names the writes of the old db after `revision`.
    fn line_of_writes_after(&self, revision: i64, reason: Reason) -> Result<LedgerLine, Error> {
        let (mut keys, mut writes, mut last_revision) = (BTreeSet::new(), 0, revision);
        for item in self.old.items() {
            let Record { key, kv } = Record::decode(&item?)?;
            if key.revision.main > revision && is_readable(kv.key) {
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
            // A lease or a user that only the new db has may come from its own writes.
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

/// The evidence for a db that the state contains, by the compared `records`. `is_source` says whether the state was restored from it.
fn reason_for_contained(records: &Compared<'_>, is_source: bool) -> Reason {
    if records.first.is_some() {
        Reason::Outvoted
    } else if is_source {
        Reason::SourceOfRestore
    } else if records.records == 0 && records.creations == 0 {
        Reason::MadeByEntriesOfState
    } else {
        Reason::SharesRecords { records: records.records, creations: records.creations }
    }
}
