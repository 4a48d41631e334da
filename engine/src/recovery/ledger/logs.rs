//! The lines of a log.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    align::{Fit, deletes, fit, locate},
    line::{LedgerLine, LedgerStatus},
    log_entries::{self, LogEntries, is_forced, request},
    parts::DbAndLog,
    proof::{Proof, Reach, compared},
    subjects::{self, is_write},
};
use crate::{
    formats::pb::{requestpb::KeyWrite, wire::EntryRef},
    keyspace::mvcc::{Error, View},
};

/// A higher number is no revision that a client has seen. A million writes a second take 280 years to reach it.
pub const HIGHEST: i64 = 1 << 53;

const ALIGNED: &str = "its last writes are revisions of the state, in their order";

/// The highest revision that a client has named in a compare or a compaction.
pub fn highest_named(log: &LogEntries<'_>) -> i64 {
    let named = log.entries.iter().filter_map(request).filter_map(|request| {
        let compacted = request.compaction.as_ref().map(|it| it.revision);
        compared(&request).map(|(named, _)| named).chain(compacted).filter(|it| *it < HIGHEST).max()
    });
    named.max().unwrap_or_default()
}

impl Proof<'_, '_> {
    /// Whether `entries` would change nothing. etcd 3.4 stores a lease without the index of its entry, so the state may have it.
    fn are_idle(&self, entries: &[EntryRef<'_>]) -> bool {
        let mut leases = BTreeMap::new();
        for request in entries.iter().filter_map(request).filter(is_write) {
            match (request.lease_grant, request.lease_revoke) {
                (Some(grant), _) => leases.insert(grant.id, true),
                (_, Some(revoke)) => leases.insert(revoke.id, false),
                _ => return false,
            };
        }
        leases.into_iter().all(|(id, lives)| {
            self.state.subjects.records.contains_key(&subjects::lease(id)) == lives
        })
    }

    /// Whether the log of `holder` has every entry from `reach` to `index`, and none of them would change the state.
    pub fn lacks_only_idle(&self, holder: &DbAndLog<'_>, reach: Reach, index: u64) -> bool {
        holder.log.as_ref().is_some_and(|log| {
            let rest = log_entries::split(log.after(reach.index), index).0;
            rest.len() as u64 == index.saturating_sub(reach.index) && self.are_idle(rest)
        })
    }

    /// Whether the member of `log` can have led the state's cluster through the entry `index`.
    fn may_have(&self, log: &LogEntries<'_>, index: u64) -> bool {
        let term = log.to(index).last().map(|last| last.term);
        self.rival(log, 0).is_none_or(|rival| rival.index > index)
            && log.owner.is_none_or(|owner| self.state.members.contains(&owner))
            && term.zip(self.state.term).is_none_or(|(own, later)| own <= later)
    }

    /// Whether the state ends within `log`. Only the entries up to its last revision are shown.
    pub fn ends_in(&self, log: &LogEntries<'_>) -> Result<Option<Reach>, Error> {
        let index = self.state.index;
        let term = log_entries::at(&log.entries, index).map(|entry| entry.term);
        let is_same = term.is_some() && self.state.term.is_none_or(|own| Some(own) == term);
        let fits = is_same
            && self.may_have(log, index)
            && fit(self.state, self.state.revision, log.to(index))? == Fit::Yes;
        Ok(fits.then(|| Reach::tied(index, ALIGNED)))
    }

    /// Searches the writes of a log that has no sound db among the state's revisions.
    pub fn search(&self, log: &LogEntries<'_>) -> Result<Option<Reach>, Error> {
        let entries = log.to(self.state.index);
        // A job can repeat the values of the backup, so the state must be from after a restore too.
        let is_after = log.restored.is_none() || self.state.least_start() > 1;
        let Some(last) = entries.last().filter(|_| is_after) else { return Ok(None) };
        let Some((index, revision)) = locate(self.state, entries)? else { return Ok(None) };
        // The later entries made no revision, or a compaction has removed it.
        let later = log_entries::split(entries, index).1;
        let is_unseen = self.may_have_applied(later, revision)?;
        // Clients may compare with any number, so that outweighs only a row which a compaction has thinned.
        let is_thinned = revision <= self.state.compacted;
        if is_thinned
            && log.promised <= self.state.index
            && highest_named(log) > self.state.revision
        {
            return Ok(None);
        }
        let may_be_forced = !self.state.removed.is_empty() && last.index > log.committed;
        let goes_on = is_unseen && !may_be_forced && self.may_have(log, last.index);
        let index = if goes_on { last.index } else { index };
        Ok(Some(Reach { index, is_tied: self.may_have(log, index), evidence: ALIGNED }))
    }

    /// The line of a log. `is_replaced` is whether the state has other revisions than its last entries would give.
    pub fn log(
        &self,
        log: &LogEntries<'_>,
        reach: Option<Reach>,
        is_replaced: bool,
    ) -> Result<LedgerLine, Error> {
        let first = log.entries.first().map_or(0, |first| first.index.saturating_sub(1));
        let after = reach.map_or(first.max(log.restored.unwrap_or_default()), |reach| reach.index);
        let (rest, rival) = (log.after(after), self.rival(log, after));
        let is_tied = reach.is_some_and(|reach| reach.is_tied);
        let is_forced = self.forced().is_some_and(|forced| forced > after)
            || rival.as_ref().is_some_and(is_forced);
        let is_readable = rest.len() as u64 >= log.promised.saturating_sub(after);
        let is_passed =
            is_tied && !is_forced && rival.is_none() && log.promised <= self.state.index;
        let is_idle = match reach {
            Some(_) => self.are_idle(rest),
            None => !rest.iter().filter_map(request).any(|it| is_write(&it)),
        };
        if is_idle && reach.is_none() && log.restored.is_none() && first > self.state.index {
            let why = "it begins after the state ends, and no input has the entries between";
            let entries = Some((self.state.index + 1, first));
            return Ok(LedgerLine { entries, ..LedgerLine::unknown(why) });
        }
        if is_idle && (is_readable || is_passed) {
            let evidence = reach.map_or("it holds no write", |reach| reach.evidence);
            return Ok(LedgerLine { is_tied, ..LedgerLine::contained(evidence) });
        }
        let own_term =
            self.own_log().filter_map(|own| Some(own.last()?.term)).chain(self.state.term).max();
        let is_outranked = own_term.zip(rest.last()).is_some_and(|(own, last)| own > last.term);
        let parted = rival.map_or(after.saturating_add(1), |rival| rival.index);
        let has_lost_election = is_tied
            && (is_outranked || (is_replaced && rival.is_none() && self.state.term.is_none()))
            && parted > log.committed
            && !is_forced
            && self.state.voters.len() > 1;
        let is_forked = rival.is_some() && !has_lost_election;
        let line = if has_lost_election && self.is_final(parted) {
            LedgerLine::new(LedgerStatus::Overruled, "the leader of a later term overruled them")
        } else if has_lost_election {
            LedgerLine::left_out(
                "the leader of a later term did not have them, and too few voters are here to tell whether they were acknowledged",
            )
        } else if is_forked
            && !is_tied
            && (1..self.state.least_start()).contains(&highest_named(log))
        {
            LedgerLine::unknown(
                "a restore has followed them, and nothing shows whether it kept them",
            )
        } else if is_forked {
            LedgerLine::left_out("the state has another history")
        } else if rest.is_empty() && reach.is_none() {
            return Ok(LedgerLine::unknown("it is damaged, and none of its entries can be read"));
        } else if log.promised > self.state.index && (is_tied || self.state.least_start() == 1) {
            LedgerLine::left_out(match is_readable {
                true => "they cannot be applied to the state",
                false => {
                    "some of these entries are damaged or missing, and there may have been more"
                }
            })
        } else if highest_named(log) > self.state.revision {
            LedgerLine::left_out("its clients saw higher revisions than the state has")
        } else {
            LedgerLine::unknown("no entry and no row of revisions shows that the state has them")
        };
        let line = self.with_writes(line, rest)?;
        let entries = Some((after.saturating_add(1), log.promised));
        Ok(LedgerLine {
            entries,
            writes: line.writes.filter(|_| is_readable),
            is_tied,
            is_forked,
            ..line
        })
    }

    /// The line of entries that a forced start overrode in `log`, if they write. The db may have applied them before.
    pub fn dropped(
        &self,
        log: &LogEntries<'_>,
        dropped: &[EntryRef<'_>],
    ) -> Result<Option<LedgerLine>, Error> {
        let Some((first, last)) = dropped.first().zip(dropped.last()) else { return Ok(None) };
        if self.are_idle(dropped) {
            return Ok(None);
        }
        let before = first.index.saturating_sub(1);
        let then =
            LogEntries { entries: [log.to(before), dropped].concat(), ..LogEntries::default() };
        let shared = self.shared(&then).map(|reach| reach.index);
        let located = locate(self.state, &then.entries)?;
        let after = located.map(|(index, _)| index).max(shared).unwrap_or_default().max(before);
        let is_visible = self.is_from_log
            || located.is_some_and(|(_, revision)| revision >= self.state.compacted)
            || self.state.compacted < 0;
        let mut rest = then.after(after).to_vec();
        rest.retain(|it| {
            request(it).is_none_or(|it| !self.state.subjects.shows(&it, log.after(before)))
        });
        let line = match (self.are_idle(&rest), is_visible) {
            (true, _) => {
                return Ok(Some(LedgerLine::contained(
                    "a forced start overrode entries, but the state has their writes",
                )));
            }
            (false, true) => LedgerLine::left_out(
                "a forced start overrode them, and they may have been acknowledged",
            ),
            (false, false) => LedgerLine::unknown(
                "a forced start overrode them, and the state has compacted the revisions that would show whether its db had them",
            ),
        };
        let entries = Some((after.saturating_add(1), last.index));
        Ok(Some(LedgerLine { entries, ..self.with_writes(line, &rest)? }))
    }

    /// Counts the writes in `entries`, and names what they would change in the state.
    fn with_writes(&self, line: LedgerLine, entries: &[EntryRef<'_>]) -> Result<LedgerLine, Error> {
        let view = View::at(&self.state.space, None, self.progress)?;
        let (live, form) = (view.keys(b""), self.state.space.form());
        let (mut keys, mut others, mut deleted, mut writes) =
            (BTreeSet::new(), BTreeSet::new(), Vec::new(), 0);
        for request in entries.iter().filter_map(request).filter(is_write) {
            self.progress.go_on()?;
            writes += 1;
            others.extend(subjects::of(&request));
            for write in request.writes() {
                match write {
                    KeyWrite::Put(put)
                        if view
                            .get(&put.key)?
                            .is_some_and(|it| form.value(it.kv.value).is(&put.value)) =>
                    {
                        keys.remove(&put.key);
                    }
                    KeyWrite::Put(put) => {
                        keys.insert(put.key.clone());
                    }
                    KeyWrite::Delete(delete) => {
                        let from = live.partition_point(|key| *key < delete.key.as_slice());
                        let rest = live.get(from..).unwrap_or_default();
                        deleted
                            .push((from, from + rest.partition_point(|key| deletes(delete, key))));
                    }
                }
            }
        }
        // Many deletions can cover the same keys.
        deleted.sort_unstable();
        let mut done = 0;
        for (from, to) in deleted {
            keys.extend(live.get(from.max(done)..to).into_iter().flatten().map(|key| key.to_vec()));
            done = done.max(to);
        }
        Ok(LedgerLine {
            writes: Some(writes),
            others: subjects::names(&others),
            ..line.with_keys(&keys)
        })
    }
}
