//! Goes through the inputs, the best proven first, and writes the lines.

use std::{cmp::Reverse, collections::BTreeMap, path::Path};

use super::{
    align::{Fit, fit, locate},
    line::{LedgerLine, LedgerStatus, Part},
    log_entries::{LogEntries, request},
    logs::{HIGHEST, highest_named},
    parts::{DbAndLog, Error, Input},
    proof::{Proof, Reach, Splice},
    remains::Remains,
    stored::Stored,
    strays::Strays,
};
use crate::{
    base::progress::Progress,
    formats::pb::{
        requestpb::{InternalRaftRequest, KeyWrite},
        wire::EntryRef,
    },
    input::datadir::is_empty_dir,
    input::member::{Base, Opened, Options, RunLog},
};

/// A finished state, and what it claims to be made of.
pub struct State<'s> {
    pub opened: &'s Opened,
    /// Index of the input whose db it begins with.
    pub base: usize,
    /// The logs of other inputs that were applied, in order.
    pub splices: &'s [Splice],
    /// Whether the caller says that the cluster was restored from that db.
    pub is_vouched: bool,
    /// If it is joined from parts of several inputs: its entries. It then has no base, so every input needs evidence.
    pub joined: Option<&'s [EntryRef<'s>]>,
}

/// What a state has of its inputs.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// In the order of the inputs.
    pub lines: Vec<LedgerLine>,
    /// No revision that can be read anywhere is higher.
    pub highest: i64,
    /// Whether an input may have had a much higher one.
    pub is_unbounded: bool,
    /// Whether a log was applied to a db of another history. No cluster ever had such a state.
    pub is_misjoined: bool,
}

impl Ledger {
    /// Accounts for `inputs` in `state`. `options` open the files inside them.
    pub fn of(
        state: &State<'_>,
        inputs: &[Input<'_>],
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let run = |input: &Input<'_>| {
            input.opened.map_or(Ok(None), |it| it.run_log(inputs.len() > 1, options))
        };
        let runs: Vec<Option<RunLog>> = inputs.iter().map(run).collect::<Result<_, _>>()?;
        // The entries that were applied to a db with lost writes got wrong revisions. Only its file counts.
        let file = |input: &Input<'_>| {
            let is_patched =
                |it: &&Opened| it.report().is_some_and(|it| it.base == Base::Db && it.applied > 0);
            input
                .opened
                .ok()
                .filter(|it| !input.is_sound && is_patched(it))
                .map(|it| it.db_file(options.access))
                .transpose()
        };
        let files: Vec<_> = inputs.iter().map(file).collect::<Result<_, _>>()?;
        let holders = inputs.iter().zip(&runs).enumerate();
        let holders = holders.map(|(place, (input, run))| DbAndLog::of(place, input, run.as_ref()));
        let mut holders: Vec<DbAndLog<'_>> = holders.collect::<Result<_, _>>()?;
        for (holder, file) in holders.iter_mut().zip(&files) {
            holder.remains = file.as_ref().map(|it| it.bytes()).or(holder.remains);
        }
        holders.extend(state.joined.map(|entries| {
            let log = Some(LogEntries { entries: entries.to_vec(), ..LogEntries::default() });
            DbAndLog { place: inputs.len(), log, ..DbAndLog::default() }
        }));
        let stored = Stored::of(state.opened)?;
        let is_from_log = state.opened.report().is_some_and(|report| report.base == Base::Empty)
            || holders
                .get(state.base)
                .is_some_and(|base| base.is_from_log && state.joined.is_none());
        let reaches = vec![None; holders.len()];
        let mut proof = Proof {
            state: &stored,
            is_from_log,
            holders: &holders,
            reaches,
            witnesses: Vec::new(),
            progress,
        };
        let mut ledger = Self { highest: stored.revision, ..Self::default() };

        let mut doubts = ledger.splices(&mut proof, state, inputs)?;
        let mut dbs = dbs(&mut proof, state)?;
        for (holder, input) in holders.iter().zip(inputs) {
            let from = ledger.lines.len();
            let reach = proof.reaches.get(holder.place).copied().flatten();
            let known =
                Known { db: dbs.remove(&holder.place), log: doubts.remove(&holder.place), reach };
            let is_whole = ledger.holder(&proof, holder, known)?;
            // If the state lacks some of the deltas, the line of their db says which revisions.
            if !ledger.lines.iter().skip(from).any(LedgerLine::is_open) {
                for delta in input.opened.iter().flat_map(|opened| &opened.deltas) {
                    ledger.add(
                        delta,
                        Part::Delta,
                        LedgerLine::contained("the state contains the db that it was applied to"),
                    );
                }
            }
            match input.opened {
                Ok(opened) => {
                    ledger.lost_commit(&proof, holder, opened, options)?;
                    // A joined state can repeat the replay of any input.
                    let has_replay = match state.joined {
                        Some(_) => opened
                            .known_revisions()
                            .is_some_and(|(revision, _)| revision == stored.revision),
                        None => holder.place == state.base,
                    };
                    if has_replay {
                        ledger.applied_twice(&proof, holder, opened, options)?;
                    }
                    let (proof, owner, given) = (&proof, opened, inputs);
                    let around = Strays {
                        proof,
                        owner,
                        siblings: input.siblings,
                        is_whole,
                        given,
                        options,
                        depth: 0,
                        fall: None,
                    };
                    around.given_aside(&mut ledger, input, from)?;
                    ledger.inside(&around)?;
                }
                Err(why) => ledger.unread(input.path, why),
            }
            for line in ledger.lines.iter_mut().skip(from) {
                (line.place, line.input) = (holder.place, input.path.display().to_string());
            }
        }
        for (input, file) in inputs.iter().zip(&files) {
            if let (Ok(opened), Some(file)) = (input.opened, file) {
                file.check().map_err(|source| opened.moved(source))?;
            }
        }
        Ok(ledger)
    }

    /// The lines that forbid calling the state complete.
    pub fn open(&self) -> impl Iterator<Item = &LedgerLine> {
        self.lines.iter().filter(|line| line.is_open())
    }

    /// Learns the entries that were applied, and returns the lines of the logs that are not shown to fit.
    fn splices(
        &mut self,
        proof: &mut Proof<'_, '_>,
        state: &State<'_>,
        inputs: &[Input<'_>],
    ) -> Result<BTreeMap<usize, LedgerLine>, Error> {
        const APPLIED: &str = "the state has applied its entries";
        if let Some(entries) = state.joined {
            let own = proof.state;
            let ends_there = entries.last().is_some_and(|last| last.index == own.index);
            if !ends_there && !own.removed.is_empty() {
                // The lost end of the log may have a forced start, which overrides the entries that were not committed.
                let log = proof.holders.get(state.base).and_then(|base| base.log.as_ref());
                let shown =
                    locate(own, entries)?.map(|(index, _)| index).max(log.map(|log| log.committed));
                proof.learn(
                    inputs.len(),
                    Reach::tied(shown.unwrap_or_default().min(own.index), APPLIED),
                );
            } else if may_have_made(own, entries)? {
                proof.learn(inputs.len(), Reach::tied(own.index, APPLIED));
            }
            return Ok(BTreeMap::new());
        }
        let holders = proof.holders;
        let base = inputs.get(state.base).and_then(|input| input.opened.ok());
        let own = base.and_then(|base| Splice::of(state.base, base));
        // The caller may have given a file together with a log.
        let lent = own.filter(|_| base.is_some_and(|base| base.located().member.is_none()));
        if lent.is_none() && holders.get(state.base).is_some_and(|base| base.is_replayed) {
            let to = state.splices.first().map_or(proof.state.index, |first| first.after);
            let is_restore = |splice: &Splice| {
                holders.get(splice.place).and_then(|it| it.log.as_ref()?.restored)
                    == Some(splice.after)
            };
            if !state.splices.first().is_some_and(is_restore) {
                proof.learn(state.base, Reach::tied(to, APPLIED));
            }
        }
        let backup =
            holders.get(state.base).and_then(|base| base.db.as_ref()).filter(|_| lent.is_none());
        let mut doubts = BTreeMap::new();
        for splice in lent.iter().chain(state.splices) {
            let Some(log) = holders.get(splice.place).and_then(|it| it.log.as_ref()) else {
                continue;
            };
            let mut fit = proof.joins(log, *splice, backup, state.is_vouched)?;
            // Any backup gives the same revisions with a bump that was fitted to it.
            let is_unraised = backup.is_some_and(|db| db.revision == splice.revision);
            let damaged = holders
                .get(splice.place)
                .and_then(|it| it.remains)
                .filter(|_| fit == Fit::Open && is_unraised);
            if damaged
                .map(|bytes| Remains::read(proof, bytes))
                .transpose()?
                .is_some_and(|it| it.confirms(splice.revision))
            {
                fit = Fit::Yes;
            }
            let reason = match fit {
                Fit::Yes => None,
                Fit::No => Some("they were applied to a db of another history"),
                Fit::Open if log.restored == Some(splice.after) => Some(
                    "a restore began this log, and no entry shows that it used this backup. If it did, say so by giving the bump of that restore",
                ),
                Fit::Open => {
                    Some("they were applied, but nothing shows that they continue this db")
                }
            };
            let entries = (splice.after < splice.to).then(|| (splice.after + 1, splice.to));
            doubts.extend(reason.map(|reason| {
                (splice.place, LedgerLine { entries, is_tied: true, ..LedgerLine::unknown(reason) })
            }));
            self.is_misjoined |= fit == Fit::No;
            self.is_unbounded |= fit != Fit::Yes;
            if fit != Fit::Yes || log.restored.is_some() {
                self.saw(highest_named(log));
            }
            proof.learn(splice.place, Reach::tied(splice.to, APPLIED));
        }
        Ok(doubts)
    }

    /// Adds the lines of a db and its log. Returns whether the state has all that their member ever applied.
    pub(super) fn holder(
        &mut self,
        proof: &Proof<'_, '_>,
        holder: &DbAndLog<'_>,
        known: Known,
    ) -> Result<bool, Error> {
        let Known { mut db, log: doubt, mut reach } = known;
        let mut lines = Vec::from_iter(doubt);
        let mut is_whole = false;
        if let Some(log) = &holder.log {
            let is_replaced = db.as_ref().is_some_and(|line| line.is_forked && !line.is_open());
            let is_in_db = holder.db.as_ref().filter(|_| holder.is_replayed);
            let mut line = proof.log(log, reach, is_replaced)?;
            if line.is_open() && is_in_db.is_none() {
                reach = reach
                    .max(proof.search(log)?)
                    .max(proof.retired(log))
                    .max(proof.recovered(log)?);
                line = proof.log(log, reach, is_replaced)?;
            }
            is_whole = !line.is_open() && reach.is_some();
            if line.is_open() {
                // An entry makes at most one revision.
                let (from, to) = line.entries.unwrap_or_default();
                let (index, revision) = is_in_db
                    .map_or((from.saturating_sub(1), proof.state.revision), |db| {
                        (db.index, db.revision)
                    });
                self.saw(
                    revision
                        .saturating_add_unsigned(to.saturating_sub(index))
                        .max(highest_named(log)),
                );
            }
            self.is_unbounded |=
                is_in_db.is_none() && reach.is_none() && (line.is_open() || log.restored.is_some());
            match db.as_mut().filter(|db| db.is_open() && line.is_open()).zip(is_in_db) {
                // Both lines would tell the same loss.
                Some((db, stored)) if log.promised <= stored.index => {
                    db.is_forked |= line.is_forked;
                    if line.status == LedgerStatus::LeftOut
                        && (line.is_tied || db.status == LedgerStatus::Unknown && reach.is_some())
                    {
                        *db =
                            LedgerLine { revisions: db.revisions, is_forked: db.is_forked, ..line };
                    }
                    db.kind = Part::DbAndLog;
                }
                _ if !line.is_open() && !lines.is_empty() => {}
                _ => lines.push(line),
            }
            for dropped in &log.dropped {
                lines.extend(proof.dropped(log, dropped)?);
            }
        }
        self.saw(holder.db.as_ref().map_or(0, |db| db.revision));
        if let Some(bytes) = holder.remains {
            let remains = Remains::read(proof, bytes)?;
            let is_behind = remains.index().zip(reach).is_none_or(|(index, reach)| {
                index <= reach.index || (reach.is_tied && index <= proof.state.index)
            });
            let line = remains.line(proof, is_whole && is_behind)?;
            self.saw(remains.highest.unwrap_or_default());
            self.is_unbounded |= line.is_open();
            match db.as_ref().is_some_and(LedgerLine::is_open) {
                true if line.is_open() => self.add(&holder.path, Part::Db, line),
                true => {}
                false => db = Some(line),
            }
        } else if holder.is_from_log {
            db = db.filter(LedgerLine::is_open);
        }
        if let Some(line) = db {
            let part = if holder.is_archived { Part::History } else { line.kind };
            self.add(&holder.path, part, line);
        }
        lines.into_iter().for_each(|line| self.add(&holder.path, Part::Log, line));
        Ok(is_whole)
    }

    pub(super) fn add(&mut self, path: &Path, kind: Part, line: LedgerLine) {
        self.lines.push(LedgerLine {
            path: path.display().to_string(),
            kind,
            part: kind.as_str(),
            ..line
        });
    }

    /// Replaces the lines from `from` on, which are about `path`, with one note.
    pub(super) fn note(&mut self, from: usize, (path, kind): (&Path, Part), reason: &str) {
        self.lines.truncate(from);
        self.add(path, kind, LedgerLine::noted(reason));
    }

    pub(super) fn saw(&mut self, revision: i64) {
        self.highest = self.highest.max(revision.min(HIGHEST));
    }

    /// Adds the line of a path that cannot be opened.
    pub(super) fn unread(&mut self, path: &Path, why: &str) {
        let is_empty = is_empty_dir(path);
        self.is_unbounded |= !is_empty;
        self.add(
            path,
            Part::File,
            match is_empty {
                true => LedgerLine::contained("it is an empty directory"),
                false => LedgerLine::unread(format!("it cannot be read: {why}")),
            },
        );
    }
}

/// Whether the joined `state` can have applied `entries`.
fn may_have_made(state: &Stored<'_>, entries: &[EntryRef<'_>]) -> Result<bool, Error> {
    if entries.last().is_some_and(|last| last.index == state.index) {
        return Ok(fit(state, state.revision, entries)? != Fit::No);
    }
    // A db may have been copied over that of a young cluster, whose log then ends before the db's index.
    let is_young = entries.first().is_some_and(|first| first.index == 1);
    let puts =
        |request: InternalRaftRequest| request.writes().any(|it| matches!(it, KeyWrite::Put(_)));
    let has_put = entries.iter().filter_map(request).any(puts);
    Ok(!is_young || !has_put || locate(state, entries)?.is_some())
}

/// What is known about a holder before its lines are written.
pub(super) struct Known {
    pub db: Option<LedgerLine>,
    /// The doubt whether its log fits the db that it was applied to.
    pub log: Option<LedgerLine>,
    pub reach: Option<Reach>,
}

/// Judges the sound dbs, the newest first, because each can vouch for older ones.
fn dbs(proof: &mut Proof<'_, '_>, state: &State<'_>) -> Result<BTreeMap<usize, LedgerLine>, Error> {
    let holders = proof.holders;
    let reach = |proof: &Proof<'_, '_>, place: usize| proof.reaches.get(place).copied().flatten();
    for (place, log) in holders.iter().filter_map(|one| Some((one.place, one.log.as_ref()?))) {
        if reach(proof, place).is_none_or(|reach| reach.index < proof.state.index)
            && let Some(reach) = proof.ends_in(log)?
        {
            proof.learn(place, reach);
        }
    }
    let mut sound = Vec::from_iter(holders.iter().filter_map(|one| Some((one, one.db.as_ref()?))));
    sound.sort_by_key(|(one, db)| {
        (one.place != state.base, Reverse((db.revision, db.index)), &one.path)
    });
    let mut lines = BTreeMap::new();
    for (holder, db) in sound {
        let known = reach(proof, holder.place);
        // Another log may have replaced the last entries of its own.
        let is_base = holder.place == state.base
            && state.joined.is_none()
            && (!holder.is_replayed || known.is_some_and(|reach| reach.index >= db.index));
        let (line, reach) = match is_base {
            true => (LedgerLine::contained("the state begins with it"), known),
            false => proof.db(holder, db, known)?,
        };
        reach.into_iter().for_each(|reach| proof.learn(holder.place, reach));
        let is_whole =
            holder.committed.is_none() || reach.is_some_and(|reach| reach.index >= db.index);
        proof.witnesses.extend((!line.is_open() && is_whole).then_some(holder));
        lines.insert(holder.place, line);
    }
    Ok(lines)
}
