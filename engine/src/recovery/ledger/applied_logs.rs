//! Checks the claim of a state that certain logs were applied to its db.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    account::{Ledger, State},
    align::{Fit, fit, locate},
    line::{History, LedgerLine},
    log_entries::{LogEntries, request},
    logs::highest_revision_seen_by_clients,
    parts::{DbAndLog, Error, Input},
    proof::{ContainedLog, Proof, compared_revisions},
    reason::{LogEvidence, Reason},
    remains::Remains,
    stored::Stored,
    subjects::has_write,
};
use crate::{
    formats::pb::{
        requestpb::KeyWrite,
        wire::{EntryRef, KeyValueRef},
    },
    input::member::Opened,
    keyspace::mvcc,
};

/// A bump that is no multiple of this suggests that the backup is the wrong one.
const USUAL_BUMP: i64 = 1000;

/// The claim that the log of an input was applied to another db than its own. The ledger checks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedLog {
    /// Index of the input.
    pub place: usize,
    /// The consistent index and the revision of the db before the first applied entry.
    pub index_before: u64,
    pub revision_before: i64,
    /// Index of the last applied entry.
    pub last_index: u64,
}

impl AppliedLog {
    /// Records the last WAL replay on the db `opened`: the db's raft index and revision before it, and the last applied index.
    /// This allows a later check that the WAL belongs to that db. `place` is the index of the input that the WAL came from.
    /// Returns `None` if no WAL was replayed, so that there is no replay report.
    pub fn of(place: usize, opened: &Opened) -> Option<Self> {
        let report = opened.report()?;
        let (index_before, revision_before) = (report.consistent_index, report.revision_before);
        Some(Self { place, index_before, revision_before, last_index: report.applied_to() })
    }
}

impl Ledger {
    /// Checks each WAL that was applied to build the recovered `state`, and records in `proof` that the state has those entries.
    ///
    /// A WAL of another member, or one from after a restore, may not belong to the db that it was applied to. For each such WAL that is
    /// not proven to fit, the result has a line that reports the doubt, by the index of its input.
    ///
    /// `state.base` is the index of the input whose db the recovery began with, and `is_vouched` means that the user says the
    /// cluster was restored from that db. `is_misjoined` is set if a WAL is proven not to fit.
    pub(super) fn check_applied_logs(
        &mut self,
        proof: &mut Proof<'_, '_>,
        state: &State<'_>,
        given: &[Input<'_>],
    ) -> Result<BTreeMap<usize, LedgerLine>, Error> {
        let applied_to = |index| ContainedLog::own(index, LogEvidence::Applied);
        let inputs = proof.inputs;
        let base = inputs.get(state.base);
        let mut doubts = BTreeMap::new();
        // A state that was joined from several damaged inputs has one combined log, which is the last of `inputs`.
        if let Some(entries) = state.joined {
            if let Some(index) = applied_index_in_joined_log(proof.state, entries, base)? {
                proof.learn_contained_log(given.len(), applied_to(index));
            }
            return Ok(doubts);
        }
        // The caller may have given a db file together with the log of some member.
        let opened_base = given.get(state.base).and_then(|input| input.opened.ok());
        let file_base = opened_base.filter(|opened| opened.located().member.is_none());
        let given_replay = file_base.and_then(|opened| AppliedLog::of(state.base, opened));
        // The db before any other input's WAL was applied to it. It is not available if it was opened with such a WAL.
        let mut first_db = None;
        if given_replay.is_none() {
            first_db = base.and_then(|base| base.db.as_ref());
            let first_replay = state.applied_logs.first();
            let is_restore = first_replay.is_some_and(|applied| {
                let log = inputs.get(applied.place).and_then(|input| input.log.as_ref());
                log.is_some_and(|log| log.restore_index == Some(applied.index_before))
            });
            // The first db's own WAL is a part of the state's raft log, unless a restore has begun a new log after it.
            if base.is_some_and(|base| base.is_replayed) && !is_restore {
                let index = first_replay.map_or(proof.state.index, |applied| applied.index_before);
                proof.learn_contained_log(state.base, applied_to(index));
            }
        }
        for applied in given_replay.iter().chain(state.applied_logs) {
            let Some(input @ DbAndLog { log: Some(log), .. }) = inputs.get(applied.place) else {
                continue;
            };
            let mut fit = proof.continues_db(log, *applied, first_db, state.is_vouched)?;
            if fit == Fit::Unknown && proof.damaged_db_confirms(input, *applied, first_db)? {
                fit = Fit::Yes;
            }
            if let Some(line) = doubt_about_replay(*applied, log, fit) {
                doubts.insert(applied.place, line);
            }
            self.is_misjoined |= fit == Fit::No;
            // If the fit is unproven, the real cluster may have had any revision.
            self.is_top_revision_unknown |= fit != Fit::Yes;
            if fit != Fit::Yes || log.restore_index.is_some() {
                self.note_revision(highest_revision_seen_by_clients(log));
            }
            proof.learn_contained_log(applied.place, applied_to(applied.last_index));
        }
        Ok(doubts)
    }
}

/// The raft index up to which `state` counts as having applied `entries`. Both were joined from the intact parts of several damaged
/// inputs, of which `base` has the newest db. Returns `None` if the state's revisions contradict the entries.
///
/// If the log ends before the state does, the state has normally applied all of it, unless there was a forced start, or the db belongs
/// to another cluster.
fn applied_index_in_joined_log(
    state: &Stored<'_>,
    entries: &[EntryRef<'_>],
    base: Option<&DbAndLog<'_>>,
) -> Result<Option<u64>, Error> {
    if entries.last().is_some_and(|last| last.index == state.index) {
        return Ok((fit(state, state.revision, entries)? != Fit::No).then_some(state.index));
    }
    if !state.removed.is_empty() {
        // Removed members may mean a forced start in the lost end of the log, which drops uncommitted entries. So an entry counts only
        // if it was committed, or if its writes are found in the state.
        let committed = base.and_then(|base| base.log.as_ref()).map(|log| log.commit_index);
        let last_found = locate(state, entries)?.map(|(index, _)| index);
        return Ok(Some(last_found.max(committed).unwrap_or_default().min(state.index)));
    }
    // Someone may have copied an old db into a cluster that had just started. Then the log begins at index 1, and the db has none of
    // its puts, although the db's index is higher.
    let is_young = entries.first().is_some_and(|first| first.index == 1);
    let mut requests = entries.iter().filter_map(request);
    let has_put = requests.any(|it| it.writes().any(|write| matches!(write, KeyWrite::Put(_))));
    let is_copied_db = is_young && has_put && locate(state, entries)?.is_none();
    Ok((!is_copied_db).then_some(state.index))
}

/// The ledger's warning about the entries of `log` that were `applied` to another db than their own. `fit` says whether they are proven
/// to continue that db; if they are, the result is `None`. Either way the state has applied them, so they count as a part of its raft
/// log.
fn doubt_about_replay(applied: AppliedLog, log: &LogEntries<'_>, fit: Fit) -> Option<LedgerLine> {
    let reason = match fit {
        Fit::Yes => return None,
        Fit::No => Reason::AppliedToOtherHistory,
        Fit::Unknown if log.restore_index == Some(applied.index_before) => {
            Reason::AppliedToUnprovenBackup
        }
        Fit::Unknown => Reason::AppliedToUnprovenDb,
    };
    let entries = (applied.index_before < applied.last_index)
        .then(|| (applied.index_before + 1, applied.last_index));
    Some(LedgerLine { entries, history: History::SameLog, ..LedgerLine::new(reason) })
}

impl<'a> Proof<'_, 'a> {
    /// The WAL `log` was `applied` to a db that came from another input. Checks whether both have one history, so that this was right.
    ///
    /// `backup` is that db as it was before, unless the user gave it together with the WAL. `is_vouched` is whether the user says that
    /// the cluster was restored from it.
    ///
    /// The result is `Yes` if that is proven, `No` if the WAL contradicts the db or another applied WAL, and `Unknown` without
    /// evidence.
    fn continues_db(
        &self,
        log: &LogEntries<'_>,
        applied: AppliedLog,
        backup: Option<&Stored<'_>>,
        is_vouched: bool,
    ) -> Result<Fit, mvcc::Error> {
        if self.first_conflict(log, 0).is_some() {
            return Ok(Fit::No);
        }
        let entries_before_replay = log.up_to(applied.index_before);
        let starts_on_empty_db = applied.revision_before <= 1
            && log.has_entry(1)
            && log.restore_index.is_none()
            && !has_write(entries_before_replay);
        if starts_on_empty_db || self.shared_entries(log).is_some_and(|shared| shared.is_own_log) {
            return Ok(Fit::Yes);
        }
        // The WAL of a restored cluster has no entry from before the restore that could be compared with the db.
        if log.restore_index == Some(applied.index_before) {
            // A restore keeps the revision, or people add a round number to it. Any other distance suggests the wrong backup.
            let is_usual_bump = |from: i64| (applied.revision_before - from) % USUAL_BUMP == 0;
            let fits_backup = backup.is_none_or(|db| {
                is_usual_bump(db.revision) || is_usual_bump(db.space.last_record())
            });
            let is_proven =
                is_vouched || (fits_backup && self.clients_saw_revisions(log, applied)?);
            return Ok(if is_proven { Fit::Yes } else { Fit::Unknown });
        }
        // If the WAL reaches back to the db's consistent index, its writes up to there must match the db's last revisions.
        if log.has_entry(applied.index_before) {
            let fit = fit(self.state, applied.revision_before, entries_before_replay)?;
            if fit != Fit::Unknown {
                return Ok(fit);
            }
        }
        Ok(if self.clients_saw_revisions(log, applied)? { Fit::Yes } else { Fit::Unknown })
    }

    /// Whether the clients in the WAL `log` saw the same revisions that replaying it, as `applied` describes, has given the recovered
    /// state.
    ///
    /// Their transactions compare keys with revisions. If most of those that lie after the start of the replay exist in the state, with
    /// the same keys, then the WAL was applied to the right db.
    fn clients_saw_revisions(
        &self,
        log: &LogEntries<'_>,
        applied: AppliedLog,
    ) -> Result<bool, mvcc::Error> {
        let mut compared_by_clients = BTreeSet::new();
        for request in log.after(applied.index_before).iter().filter_map(request) {
            let later = compared_revisions(&request)
                .filter(|(revision, _)| *revision > applied.revision_before);
            compared_by_clients.extend(later.map(|(revision, key)| (revision, key.to_vec())));
        }
        if compared_by_clients.is_empty() {
            return Ok(false);
        }
        let mut matching_records = 0;
        for item in self.state.items() {
            let kv = KeyValueRef::decode(item?.value).unwrap_or_default();
            if kv.mod_revision > applied.revision_before
                && compared_by_clients.contains(&(kv.mod_revision, kv.key.to_vec()))
            {
                matching_records += 1;
            }
        }
        Ok(2 * matching_records > compared_by_clients.len())
    }

    /// Whether the damaged db of `input` still has records that equal those which its WAL made when it was `applied` to `backup`. That
    /// proves that the WAL continues this backup. It only counts if no revision bump was assumed, because any backup gives the same
    /// revisions with a bump that was chosen to fit.
    fn damaged_db_confirms(
        &self,
        input: &DbAndLog<'a>,
        applied: AppliedLog,
        backup: Option<&Stored<'_>>,
    ) -> Result<bool, mvcc::Error> {
        match input.damaged_db {
            Some(bytes) if backup.is_some_and(|db| db.revision == applied.revision_before) => {
                Ok(Remains::read(self, bytes)?.confirms_records_after(applied.revision_before))
            }
            _ => Ok(false),
        }
    }
}
