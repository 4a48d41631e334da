//! Checks the claim of a state that certain logs were applied to its db.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    account::{Ledger, State},
    align::{Fit, fit, locate},
    line::{History, LedgerLine},
    log_entries::{LogEntries, request},
    logs::highest_named,
    parts::{DbAndLog, Error, Input},
    proof::{ContainedLog, Proof, compared},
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
pub struct Splice {
    /// Index of the input.
    pub place: usize,
    /// Index and revision of the db before the first applied entry.
    pub after: u64,
    pub revision: i64,
    /// Index of the last applied entry.
    pub to: u64,
}

impl Splice {
    /// Describes the last log that was applied to `opened`, which is that of the input at `place`. Returns `None` if there was none.
    pub fn of(place: usize, opened: &Opened) -> Option<Self> {
        let report = opened.report()?;
        let (after, revision) = (report.consistent_index, report.revision_before);
        Some(Self { place, after, revision, to: report.applied_to() })
    }
}

impl Ledger {
    /// Tells `proof` which entries `state` has applied. Returns a line for each applied log that is not shown to continue the db, by
    /// the index of its input.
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
        if let Some(entries) = state.joined {
            if let Some(index) = last_shown_entry(proof.state, entries, base)? {
                proof.learn_contained_log(given.len(), applied_to(index));
            }
            return Ok(doubts);
        }
        // The caller may have given a db file together with the log of some member.
        let opened_base = given.get(state.base).and_then(|input| input.opened.ok());
        let file_base = opened_base.filter(|opened| opened.located().member.is_none());
        let given_splice = file_base.and_then(|opened| Splice::of(state.base, opened));
        let mut first_db = None;
        if given_splice.is_none() {
            first_db = base.and_then(|base| base.db.as_ref());
            let first_splice = state.splices.first();
            let is_restore = first_splice.is_some_and(|splice| {
                let log = inputs.get(splice.place).and_then(|input| input.log.as_ref());
                log.is_some_and(|log| log.restored == Some(splice.after))
            });
            if base.is_some_and(|base| base.is_replayed) && !is_restore {
                let index = first_splice.map_or(proof.state.index, |splice| splice.after);
                proof.learn_contained_log(state.base, applied_to(index));
            }
        }
        for splice in given_splice.iter().chain(state.splices) {
            let Some(input @ DbAndLog { log: Some(log), .. }) = inputs.get(splice.place) else {
                continue;
            };
            let mut fit = proof.continues_db(log, *splice, first_db, state.is_vouched)?;
            if fit == Fit::Open && proof.damaged_db_confirms(input, *splice, first_db)? {
                fit = Fit::Yes;
            }
            if let Some(line) = doubt_about_splice(*splice, log, fit) {
                doubts.insert(splice.place, line);
            }
            self.is_misjoined |= fit == Fit::No;
            self.is_unbounded |= fit != Fit::Yes;
            if fit != Fit::Yes || log.restored.is_some() {
                self.note_revision(highest_named(log));
            }
            proof.learn_contained_log(splice.place, applied_to(splice.to));
        }
        Ok(doubts)
    }
}

/// The raft index up to which a joined `state` is shown to have the `entries` that it claims. Returns `None` if it cannot have applied
/// them. `base` is the input with the newest db.
fn last_shown_entry(
    state: &Stored<'_>,
    entries: &[EntryRef<'_>],
    base: Option<&DbAndLog<'_>>,
) -> Result<Option<u64>, Error> {
    if entries.last().is_some_and(|last| last.index == state.index) {
        return Ok((fit(state, state.revision, entries)? != Fit::No).then_some(state.index));
    }
    if !state.removed.is_empty() {
        // The lost end of the log may have a forced start, which overrides the entries that were not committed.
        let committed = base.and_then(|base| base.log.as_ref()).map(|log| log.committed);
        let located = locate(state, entries)?.map(|(index, _)| index);
        return Ok(Some(located.max(committed).unwrap_or_default().min(state.index)));
    }
    // A db may have been copied over that of a young cluster, whose log then ends before the db's index.
    let is_young = entries.first().is_some_and(|first| first.index == 1);
    let mut requests = entries.iter().filter_map(request);
    let has_put = requests.any(|it| it.writes().any(|write| matches!(write, KeyWrite::Put(_))));
    let is_foreign = is_young && has_put && locate(state, entries)?.is_none();
    Ok((!is_foreign).then_some(state.index))
}

/// The open line for the entries of `log` that `splice` has applied, unless `fit` shows that they continue the db.
fn doubt_about_splice(splice: Splice, log: &LogEntries<'_>, fit: Fit) -> Option<LedgerLine> {
    let reason = match fit {
        Fit::Yes => return None,
        Fit::No => Reason::AppliedToOtherHistory,
        Fit::Open if log.restored == Some(splice.after) => Reason::AppliedToUnprovenBackup,
        Fit::Open => Reason::AppliedToUnprovenDb,
    };
    let entries = (splice.after < splice.to).then(|| (splice.after + 1, splice.to));
    Some(LedgerLine { entries, history: History::SameLog, ..LedgerLine::new(reason) })
}

impl<'a> Proof<'_, 'a> {
    /// Whether `log` continues the db to which `splice` has applied it. `backup` is the first db of the state, and `is_vouched`
    /// whether the caller says that a restore began with that.
    fn continues_db(
        &self,
        log: &LogEntries<'_>,
        splice: Splice,
        backup: Option<&Stored<'_>>,
        is_vouched: bool,
    ) -> Result<Fit, mvcc::Error> {
        if self.first_conflict(log, 0).is_some() {
            return Ok(Fit::No);
        }
        let earlier = log.to(splice.after);
        let starts_on_empty_db =
            splice.revision <= 1 && log.has(1) && log.restored.is_none() && !has_write(earlier);
        if starts_on_empty_db || self.shared_entries(log).is_some_and(|shared| shared.is_own_log) {
            return Ok(Fit::Yes);
        }
        if log.restored == Some(splice.after) {
            let is_usual_bump = |from: i64| (splice.revision - from) % USUAL_BUMP == 0;
            let fits_backup = backup.is_none_or(|db| {
                is_usual_bump(db.revision) || is_usual_bump(db.space.last_record())
            });
            let is_shown =
                is_vouched || (fits_backup && self.clients_saw_revisions(log, splice)?);
            return Ok(if is_shown { Fit::Yes } else { Fit::Open });
        }
        if log.has(splice.after) {
            let fit = fit(self.state, splice.revision, earlier)?;
            if fit != Fit::Open {
                return Ok(fit);
            }
        }
        Ok(if self.clients_saw_revisions(log, splice)? { Fit::Yes } else { Fit::Open })
    }

    /// Whether the clients in `log` saw the revisions that the state has after `splice`: most of the later revisions that their
    /// transactions compare with exist in the state, with the same keys.
    fn clients_saw_revisions(
        &self,
        log: &LogEntries<'_>,
        splice: Splice,
    ) -> Result<bool, mvcc::Error> {
        let mut named = BTreeSet::new();
        for request in log.after(splice.after).iter().filter_map(request) {
            let later = compared(&request).filter(|(revision, _)| *revision > splice.revision);
            named.extend(later.map(|(revision, key)| (revision, key.to_vec())));
        }
        if named.is_empty() {
            return Ok(false);
        }
        let mut found = 0;
        for item in self.state.items() {
            let kv = KeyValueRef::decode(item?.value).unwrap_or_default();
            if kv.mod_revision > splice.revision
                && named.contains(&(kv.mod_revision, kv.key.to_vec()))
            {
                found += 1;
            }
        }
        Ok(2 * found > named.len())
    }

    /// Whether the damaged db of `input` has the records that `splice` made by applying its log to `backup`. That only counts
    /// without a bump, because any backup gives the same revisions with a bump that was fitted to it.
    fn damaged_db_confirms(
        &self,
        input: &DbAndLog<'a>,
        splice: Splice,
        backup: Option<&Stored<'_>>,
    ) -> Result<bool, mvcc::Error> {
        match input.damaged_db {
            Some(bytes) if backup.is_some_and(|db| db.revision == splice.revision) => {
                Ok(Remains::read(self, bytes)?.confirms_records_after(splice.revision))
            }
            _ => Ok(false),
        }
    }
}
