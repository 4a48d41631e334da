//! The lines of a log.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    align::{Fit, deletes, fit, locate},
    line::{History, LedgerLine},
    log_entries::{self, LogEntries, is_forced, request},
    parts::DbAndLog,
    proof::{ContainedLog, Proof, compared_revisions},
    reason::{LogEvidence, Reason},
    subjects::{self, has_write, is_write},
};
use crate::{
    base::collections::SharedSort,
    formats::pb::{requestpb::KeyWrite, wire::EntryRef},
    keyspace::mvcc::{Error, View},
};

/// A higher number is no revision that a client has seen. A million writes a second take 280 years to reach it.
pub const MAX_PLAUSIBLE_REVISION: i64 = 1 << 53;

/// The highest revision that a client has named in the WAL `log`, in a compare or a compaction. It is 0 if there is none.
pub fn highest_revision_seen_by_clients(log: &LogEntries<'_>) -> i64 {
    let mut highest = None;
    for request in log.entries.iter().filter_map(request) {
        let compacted = request.compaction.as_ref().map(|compaction| compaction.revision);
        let named = compared_revisions(&request).map(|(revision, _)| revision).chain(compacted);
        highest = highest.max(named.filter(|revision| *revision < MAX_PLAUSIBLE_REVISION).max());
    }
    highest.unwrap_or_default()
}

/// The end of a log, which the state is not shown to have.
struct LogTail<'t> {
    log: &'t LogEntries<'t>,
    /// The index of the last entry before it.
    after: u64,
    entries: &'t [EntryRef<'t>],
    /// Whether the entries before it are those of the state's own log.
    shares_log_entries: bool,
    /// The first entry that the state's own log has in place of one of these.
    conflict: Option<EntryRef<'t>>,
    /// Whether the state's own log has a forced start after the common entries.
    follows_forced_start: bool,
    /// Whether all of its entries can be read.
    is_readable: bool,
}

impl LogTail<'_> {
    /// The raft index at which this end of a WAL departs from the recovered state: that of the first conflicting entry, or, without a
    /// conflict, the first one that the state is not shown to have.
    fn first_differing_index(&self) -> u64 {
        self.conflict.map_or(self.after.saturating_add(1), |entry| entry.index)
    }
}

impl Proof<'_, '_> {
    /// Whether applying `entries` to the state would change nothing. etcd 3.4 stores a lease without the index of its entry, so
    /// the state may already have the leases that they grant, and lack those that they revoke.
    fn are_entries_idle(&self, entries: &[EntryRef<'_>]) -> bool {
        let mut should_exist = BTreeMap::new();
        for request in entries.iter().filter_map(request).filter(is_write) {
            match (request.lease_grant, request.lease_revoke) {
                (Some(grant), _) => should_exist.insert(grant.id, true),
                (_, Some(revoke)) => should_exist.insert(revoke.id, false),
                _ => return false,
            };
        }
        should_exist.into_iter().all(|(lease, should_exist)| {
            self.state.subjects.records.contains_key(&subjects::lease(lease)) == should_exist
        })
    }

    /// The recovered state has the WAL of `input` as far as `contained` says. Returns whether that WAL also has every later entry up to
    /// the raft `index`, and none of these would change the state.
    pub fn lacks_only_idle_entries(
        &self,
        input: &DbAndLog<'_>,
        contained: ContainedLog,
        index: u64,
    ) -> bool {
        let Some(log) = &input.log else { return false };
        let (lacking, _) = log_entries::split(log.after(contained.index), index);
        lacking.len() as u64 == index.saturating_sub(contained.index)
            && self.are_entries_idle(lacking)
    }

    /// Whether the WAL `log` can be a copy of the recovered state's own raft log up to the entry `index`: no entry conflicts, the state
    /// lists its member, and its term is not later than the state's.
    fn may_be_own_log(&self, log: &LogEntries<'_>, index: u64) -> bool {
        let term = log.up_to(index).last().map(|last| last.term);
        self.first_conflict(log, 0).is_none_or(|conflict| conflict.index > index)
            && log.owner.is_none_or(|owner| self.state.members.contains(&owner))
            && term.zip(self.state.term).is_none_or(|(of_log, of_state)| of_log <= of_state)
    }

    /// Checks whether the recovered state's last entry is an entry of the WAL `log`. It is if the WAL has that raft index with the same
    /// term, and its writes up to there match the state's last revisions. The result then says that the state has this WAL up to that
    /// entry.
    pub fn state_ends_in(&self, log: &LogEntries<'_>) -> Result<Option<ContainedLog>, Error> {
        let index = self.state.index;
        let Some(entry) = log_entries::at(&log.entries, index) else { return Ok(None) };
        let ends_there = self.state.term.is_none_or(|term| term == entry.term)
            && self.may_be_own_log(log, index)
            && fit(self.state, self.state.revision, log.up_to(index))? == Fit::Yes;
        Ok(ends_there.then(|| ContainedLog::own(index, LogEvidence::WritesAreRevisions)))
    }

    /// Looks for the last writes of the WAL `log`, whose db is lost, among the revisions of the recovered state. If they are there in
    /// the same order, the state has applied that WAL, and the result says up to which entry.
    fn search_writes(&self, log: &LogEntries<'_>) -> Result<Option<ContainedLog>, Error> {
        let entries = log.up_to(self.state.index);
        // A client can repeat the values of the backup, so the log of a restored cluster needs a state from after a restore.
        // A state whose raft log can have begun at revision 1 shows no restore.
        if log.restore_index.is_some() && self.state.lowest_start_revision() == 1 {
            return Ok(None);
        }
        let Some(last) = entries.last() else { return Ok(None) };
        // The raft index of the newest entry whose write is found in the state, and the revision that it made there.
        let Some((found_index, revision)) = locate(self.state, entries)? else { return Ok(None) };
        // A match among partly compacted revisions is weak. Reject it if clients of this WAL named a higher revision than the state
        // has.
        if revision <= self.state.compacted
            && log.last_known_index <= self.state.index
            && highest_revision_seen_by_clients(log) > self.state.revision
        {
            return Ok(None);
        }
        // The later entries may have made no revision, or a compaction may have removed it.
        let (_, later) = log_entries::split(entries, found_index);
        // Removed members may mean a forced start of a new cluster, which drops the entries that were not committed.
        let may_be_overridden = !self.state.removed.is_empty() && last.index > log.commit_index;
        let has_later_entries = self.may_have_applied(later, revision)?
            && !may_be_overridden
            && self.may_be_own_log(log, last.index);
        let index = if has_later_entries { last.index } else { found_index };
        let is_own_log = self.may_be_own_log(log, index);
        Ok(Some(ContainedLog { index, is_own_log, evidence: LogEvidence::WritesAreRevisions }))
    }

    /// Checks whether the recovered state has the writes in `log`, the WAL of `input`. `contained` says how far the state is known to
    /// have that WAL, and `db_line` is the result for the db of the same input.
    ///
    /// If writes seem to be lacking and no intact db can speak for this WAL, it searches for more evidence, extends `contained`, and
    /// checks again.
    pub fn compare_log_with_all_evidence(
        &self,
        input: &DbAndLog<'_>,
        log: &LogEntries<'_>,
        db_line: Option<&LedgerLine>,
        contained: &mut Option<ContainedLog>,
    ) -> Result<LedgerLine, Error> {
        // A db that is forked without a loss differs from the state only by the uncommitted entries that were replayed onto it.
        let has_other_revisions =
            db_line.is_some_and(|line| line.is_forked() && !line.may_lack_writes());
        let line = self.line_of_log(log, *contained, has_other_revisions)?;
        if !line.may_lack_writes() || input.replayed_db().is_some() {
            return Ok(line);
        }
        let evidence = [
            self.search_writes(log)?,
            self.removed_member_log(log),
            self.restored_from_end_of(log)?,
        ];
        *contained = evidence.into_iter().fold(*contained, Option::max);
        self.line_of_log(log, *contained, has_other_revisions)
    }

    /// Checks whether the recovered state has the writes in the WAL `log`, and returns the result as a line of the ledger. `contained`
    /// says up to which entry that is already proven, so only the rest is in question.
    ///
    /// The rest is harmless if it changes nothing. It is also harmless if a later leader has replaced it with entries that are known to
    /// be committed; if they are not, the rest may still have been acknowledged. `has_other_revisions` is evidence for such a leader:
    /// the state has other revisions than the rest would have made.
    fn line_of_log(
        &self,
        log: &LogEntries<'_>,
        contained: Option<ContainedLog>,
        has_other_revisions: bool,
    ) -> Result<LedgerLine, Error> {
        let before_first = log.entries.first().map_or(0, |first| first.index.saturating_sub(1));
        // The entries after this raft index are in question. Those that a snapshot restore wrote only add members.
        let after = match contained {
            Some(contained) => contained.index,
            None => before_first.max(log.restore_index.unwrap_or_default()),
        };
        let tail = self.tail_of(log, after, contained.is_some_and(|it| it.is_own_log));
        let changes_nothing = match contained {
            Some(_) => self.are_entries_idle(tail.entries),
            None => !has_write(tail.entries),
        };
        // Even a WAL without writes shows that entries are missing if it begins after the state ends.
        if changes_nothing
            && contained.is_none()
            && log.restore_index.is_none()
            && before_first > self.state.index
        {
            let entries = Some((self.state.index + 1, before_first));
            return Ok(LedgerLine { entries, ..LedgerLine::new(Reason::BeginsAfterState) });
        }
        // The state has applied the unreadable entries too, if it has gone past them in the same raft log.
        let has_state_passed = tail.shares_log_entries
            && !tail.follows_forced_start
            && tail.conflict.is_none()
            && log.last_known_index <= self.state.index;
        if changes_nothing && (tail.is_readable || has_state_passed) {
            let reason =
                contained.map_or(Reason::HasNoWrites, |it| Reason::EntriesContained(it.evidence));
            let history = History::new(tail.shares_log_entries, false);
            return Ok(LedgerLine { history, ..LedgerLine::new(reason) });
        }
        if tail.entries.is_empty() && contained.is_none() && tail.conflict.is_none() {
            return Ok(LedgerLine::new(Reason::NoEntryReadable));
        }
        let has_lost_election = self.has_lost_election(&tail, has_other_revisions);
        let reason = if !has_lost_election {
            self.reason_for_lacking(&tail)
        } else if self.is_entry_final(tail.first_differing_index()) {
            Reason::OverruledByLaterLeader
        } else {
            Reason::MissedByLaterLeader
        };
        let mut line = self.line_with_writes(reason, tail.entries)?;
        line.entries = Some((after.saturating_add(1), log.last_known_index));
        line.history =
            History::new(tail.shares_log_entries, tail.conflict.is_some() && !has_lost_election);
        if !tail.is_readable {
            line.writes = None;
        }
        Ok(line)
    }

    /// Describes the entries of the WAL `log` that follow the raft index `after`, and how they relate to the recovered state's own raft
    /// log. `shares_log_entries` says whether the earlier entries are a part of that log.
    fn tail_of<'t>(
        &'t self,
        log: &'t LogEntries<'t>,
        after: u64,
        shares_log_entries: bool,
    ) -> LogTail<'t> {
        let (entries, conflict) = (log.after(after), self.first_conflict(log, after));
        let follows_forced_start = self.forced_start_index().is_some_and(|index| index > after)
            || conflict.as_ref().is_some_and(is_forced);
        let is_readable = entries.len() as u64 >= log.last_known_index.saturating_sub(after);
        LogTail {
            log,
            after,
            entries,
            shares_log_entries,
            conflict,
            follows_forced_start,
            is_readable,
        }
    }

    /// Whether the entries of `tail`, the end of a member's WAL, were never known to be committed, and the recovered state comes from a
    /// leader of a later term that lacked them. A db of etcd 3.4 stores no term, so there it is enough that the state
    /// `has_other_revisions` than these entries would have made.
    fn has_lost_election(&self, tail: &LogTail<'_>, has_other_revisions: bool) -> bool {
        let logged_terms = self.own_log().filter_map(|part| Some(part.last()?.term));
        let own_term = logged_terms.chain(self.state.term).max();
        // If the state's own entry at that index is known, as a `conflict`, its term has already been counted.
        let has_later_term = tail.entries.last().is_some_and(|last| own_term > Some(last.term))
            || (has_other_revisions && tail.conflict.is_none() && self.state.term.is_none());
        // A state with a single voter may come from a forced start, whose higher term proves no election.
        tail.shares_log_entries
            && has_later_term
            && tail.first_differing_index() > tail.log.commit_index
            && !tail.follows_forced_start
            && self.state.voters.len() > 1
    }

    /// Why the recovered state lacks, or may lack, the entries of `tail`, the end of some member's WAL, if no election explains that.
    ///
    /// The state's own raft log may have other entries at the same indexes, which is a `conflict`. Or the WAL goes on after the state
    /// ends. Or only the revisions that its clients named show that it is ahead.
    fn reason_for_lacking(&self, tail: &LogTail<'_>) -> Reason {
        let state = self.state;
        if tail.conflict.is_some() {
            // A state whose raft log began above revision 1 comes from a restore. If the WAL's clients only saw lower revisions,
            // the WAL may simply be from before that restore.
            let is_before_restore = !tail.shares_log_entries
                && (1..state.lowest_start_revision())
                    .contains(&highest_revision_seen_by_clients(tail.log));
            return if is_before_restore {
                Reason::FollowedByRestore
            } else {
                Reason::OtherHistory
            };
        }
        // Raft indexes can only be compared if no restore has begun to count them anew.
        let has_same_indexes = tail.shares_log_entries || state.lowest_start_revision() == 1;
        if has_same_indexes && tail.log.last_known_index > state.index {
            if tail.is_readable { Reason::EntriesNotApplicable } else { Reason::EntriesDamaged }
        } else if highest_revision_seen_by_clients(tail.log) > state.revision {
            Reason::ClientsSawHigherRevisions
        } else {
            Reason::EntriesNotFound
        }
    }

    /// Checks whether the recovered state has the writes of the entries that were `overridden` in the WAL `log` when its member was
    /// started as a new cluster by force. Returns `None` if they change nothing. Clients may have seen them succeed, and the db may
    /// have applied some of them before that start.
    pub fn line_of_overridden_entries(
        &self,
        log: &LogEntries<'_>,
        overridden: &[EntryRef<'_>],
    ) -> Result<Option<LedgerLine>, Error> {
        let (Some(first), Some(last)) = (overridden.first(), overridden.last()) else {
            return Ok(None);
        };
        if self.are_entries_idle(overridden) {
            return Ok(None);
        }
        let last_kept_index = first.index.saturating_sub(1);
        // Rebuild the WAL as it was before the forced start, and find out how far the state has applied it.
        let old_log = LogEntries {
            entries: [log.up_to(last_kept_index), overridden].concat(),
            ..LogEntries::default()
        };
        let last_shared_index = self.shared_entries(&old_log).map(|shared| shared.index);
        let last_write_in_state = locate(self.state, &old_log.entries)?;
        let last_applied_index = last_write_in_state
            .map(|(index, _)| index)
            .max(last_shared_index)
            .unwrap_or_default()
            .max(last_kept_index);
        let mut lacking_entries = old_log.after(last_applied_index).to_vec();
        // The state's leases and users show directly whether it has a change of them.
        lacking_entries.retain(|entry| {
            request(entry).is_none_or(|request| {
                !self.state.subjects.has_effect_of(&request, log.after(last_kept_index))
            })
        });
        if self.are_entries_idle(&lacking_entries) {
            return Ok(Some(LedgerLine::new(Reason::OverriddenButContained)));
        }
        // That the state lacks them is only proven if it would show them otherwise: it was rebuilt from a WAL alone, it has not
        // compacted their revisions, or it was never compacted, which is stored as -1.
        let would_show_them = self.is_rebuilt_from_wal
            || last_write_in_state.is_some_and(|(_, revision)| revision >= self.state.compacted)
            || self.state.compacted < 0;
        let reason = if would_show_them {
            Reason::OverriddenByForcedStart
        } else {
            Reason::OverriddenAndCompacted
        };
        let entries = Some((last_applied_index.saturating_add(1), last.index));
        Ok(Some(LedgerLine { entries, ..self.line_with_writes(reason, &lacking_entries)? }))
    }

    /// A line of the ledger with this `reason`, for WAL `entries` that the recovered state lacks. It counts their writes, and names the
    /// keys, leases and users that they would change in the state.
    fn line_with_writes(
        &self,
        reason: Reason,
        entries: &[EntryRef<'_>],
    ) -> Result<LedgerLine, Error> {
        let view = View::at(&self.state.space, None, self.progress)?;
        let (live_keys, form) = (view.keys(b""), self.state.space.form());
        let (mut changed_keys, mut others, mut writes) = (BTreeSet::new(), BTreeSet::new(), 0);
        // Each deletion as a range of positions in `live_keys`.
        let mut deletions = Vec::new();
        for request in entries.iter().filter_map(request).filter(is_write) {
            self.progress.go_on()?;
            writes += 1;
            others.extend(subjects::of(&request));
            for write in request.writes() {
                match write {
                    KeyWrite::Put(put) => {
                        let present = view.get(&put.key)?;
                        if present.is_some_and(|record| form.value(record.kv.value).is(&put.value))
                        {
                            changed_keys.remove(&put.key);
                        } else {
                            changed_keys.insert(put.key.clone());
                        }
                    }
                    KeyWrite::Delete(delete) => {
                        let start = live_keys.partition_point(|key| *key < delete.key.as_slice());
                        let count = live_keys[start..].partition_point(|key| deletes(delete, key));
                        deletions.push(start..start + count);
                    }
                }
            }
        }
        // Many deletions can cover the same keys, so each key is visited only once.
        deletions.shared_sort_by_key(|range| range.start);
        let mut visited_to = 0;
        for range in deletions {
            let deleted = live_keys.get(range.start.max(visited_to)..range.end).unwrap_or_default();
            changed_keys.extend(deleted.iter().map(|key| key.to_vec()));
            visited_to = visited_to.max(range.end);
        }
        let line = LedgerLine::new(reason).with_keys(&changed_keys);
        Ok(LedgerLine { writes: Some(writes), others: subjects::names(&others), ..line })
    }
}
