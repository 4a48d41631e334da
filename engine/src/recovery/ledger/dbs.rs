//! The line of a sound db.

use std::collections::BTreeSet;

use super::{
    align::Fit,
    forward::Followed,
    leaves::is_overwritten,
    line::{LedgerLine, LedgerStatus},
    parts::DbAndLog,
    proof::{Proof, Reach, explain},
    records::{Compared, source},
    stored::Stored,
    subjects::{self, Subject},
    vanished::vanished,
};
use crate::{
    base::finding::counted,
    formats::bolt::salvage::Pages,
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{Error, Record, is_readable},
    keyspace::schema::bucket,
};

/// A cluster that started empty does not repeat so many records of an earlier one.
pub(super) const KIN: u64 = 8;

impl Proof<'_, '_> {
    /// The line of the db of `holder`, and how far the state has its log: at least up to `reach`.
    pub fn db(
        &self,
        holder: &DbAndLog<'_>,
        db: &Stored<'_>,
        reach: Option<Reach>,
    ) -> Result<(LedgerLine, Option<Reach>), Error> {
        let mut at = (db.index, db.revision);
        let mut line = self.db_at(holder, db, at, reach)?;
        // The line of the log accounts for the entries that may not be committed.
        if let Some(committed) = holder.committed.filter(|_| line.is_open()) {
            let earlier = self.db_at(holder, db, committed, reach)?;
            if !earlier.is_open() {
                (at, line) = (committed, LedgerLine { is_forked: line.is_forked, ..earlier });
            }
        }
        let evidence = "the state contains the db that applied them";
        let by_db = Reach { index: at.0, is_tied: line.is_tied, evidence };
        let is_further = reach
            .is_none_or(|reach| reach.index < at.0 && !self.lacks_only_idle(holder, reach, at.0));
        let counts = holder.is_replayed && !line.is_open() && !db.is_blank() && is_further;
        Ok((line, if counts { Some(by_db) } else { reach }))
    }

    fn db_at(
        &self,
        holder: &DbAndLog<'_>,
        db: &Stored<'_>,
        at: (u64, i64),
        reach: Option<Reach>,
    ) -> Result<LedgerLine, Error> {
        if db.is_blank() {
            return Ok(LedgerLine::contained("it holds no write"));
        }
        let pair = Pair { proof: self, holder, old: db, at, new: self.state, reach };
        // Such a log alone need not give the db that its member had.
        if holder.is_from_log
            && pair.is_logged()
            && holder.log.as_ref().is_some_and(|log| !log.dropped.is_empty())
        {
            return Ok(LedgerLine::contained("the state has the entries that made it"));
        }
        let line = pair.line()?;
        // The next newer input may still have the revisions that the state has compacted.
        let is_compacted = self.state.compacted > at.1 && !pair.is_logged();
        let witnesses = self.witnesses.iter().filter_map(|one| Some((*one, one.db.as_ref()?)));
        let later = witnesses.filter(|(_, new)| {
            new.revision >= at.1
                && (new.revision, new.index) != (self.state.revision, self.state.index)
        });
        let next = later.min_by_key(|(_, new)| (new.revision, new.index));
        let is_wanted = (line.status == LedgerStatus::Unknown && !line.is_lost_since)
            || (is_compacted && !line.is_open());
        let Some((witness, new)) = next.filter(|_| is_wanted) else { return Ok(line) };
        let alone = Proof {
            state: new,
            is_from_log: false,
            reaches: Vec::new(),
            witnesses: Vec::new(),
            ..*self
        };
        let second = Pair { proof: &alone, new, reach: None, ..pair }.line()?;
        let path = witness.path.display();
        Ok(match (line.is_open(), second.is_open()) {
            (true, false) if second.is_noted => second,
            (open, false) if (open || line.is_noted) && !second.is_noted => {
                LedgerLine::contained(format!("{path} contains it, and the state contains that"))
            }
            (false, true) if second.is_forked => LedgerLine::unknown(format!(
                "it has another history than {path}, and the state has compacted the revisions that would show its own"
            )),
            _ => line,
        })
    }
}

/// What the entries between a db and the state show.
enum ByEntries {
    /// Those after its index lead to the state.
    Continued,
    /// Those after a restore do.
    Restored,
    Differs(Box<LedgerLine>),
    Open,
}

/// The db of an input at one index and revision, beside a db that may contain it.
#[derive(Clone, Copy)]
struct Pair<'p> {
    proof: &'p Proof<'p, 'p>,
    holder: &'p DbAndLog<'p>,
    old: &'p Stored<'p>,
    at: (u64, i64),
    new: &'p Stored<'p>,
    reach: Option<Reach>,
}

impl Pair<'_> {
    /// Whether the state has every entry that made this db. Then only damage makes them differ.
    fn is_logged(&self) -> bool {
        self.holder.is_replayed
            && self
                .reach
                .is_some_and(|reach| self.proof.lacks_only_idle(self.holder, reach, self.at.0))
    }

    /// The revision of its last write. A bump is no write.
    fn last_write(&self) -> Result<i64, Error> {
        let last = self.old.space.bucket().map(|bucket| bucket.last_items(2)).transpose()?;
        let revision = self.at.1;
        Ok(match last.as_deref() {
            Some([bump, before])
                if bump.value.is_empty()
                    && self.old.space.last_record() == revision
                    && self.new.item(bump.key)?.is_none() =>
            {
                source(Record::key_of(before)?.revision.main, revision)
            }
            _ => revision,
        })
    }

    fn line(&self) -> Result<LedgerLine, Error> {
        let Self { proof, old, new, .. } = *self;
        let to = self.last_write()?;
        let found = Compared::of((old, to), new, proof.progress)?;
        let fit = if self.is_logged() { Fit::Yes } else { proof.fit(old, self.at)? };
        let may_continue = found.source.is_none()
            && to == self.at.1
            && (old.may_precede(self.at, new)
                || (old.may_lead_to(self.at, new) && proof.has_replaced(&old.voters)));
        if let Some(first) = found.first {
            let is_damage = self.is_logged()
                || (may_continue
                    && !found.is_forked
                    && found.keys.len() == 1
                    && (first < found.newest || old.index == new.index));
            if !(is_damage && self.is_settled(&found.disputed)?) {
                return self.differing(&found, first, is_damage);
            }
        }
        if to > new.revision {
            return self.ahead(new.revision, "it is newer than the state");
        }
        if let Some(source) = found.source.filter(|source| *source < to) {
            let reason = format!("the state comes from a restore of revision {source}");
            return Ok(LedgerLine { is_forked: true, ..self.ahead(source, &reason)? });
        }
        let log = self.holder.log.as_ref().filter(|_| self.holder.is_replayed);
        let rival = log.and_then(|log| proof.rival(log, self.reach.map_or(0, |reach| reach.index)));
        let is_in_step = rival.is_none_or(|rival| rival.index > self.at.0);
        let is_tied = match self.reach.filter(|_| self.is_logged()) {
            Some(reach) => reach.is_tied,
            None => may_continue && (fit != Fit::No || found.first.is_some()) && is_in_step,
        };
        let by_entries = match found.first {
            Some(_) => ByEntries::Open,
            None => {
                self.by_entries(&found, to, if is_tied && is_in_step { fit } else { Fit::No })?
            }
        };
        if let ByEntries::Differs(line) = by_entries {
            return Ok(*line);
        }
        let is_source = matches!(by_entries, ByEntries::Restored);
        let is_tied = is_tied && !is_source;
        let is_exact = !matches!(by_entries, ByEntries::Open)
            || found.newest >= to
            || found.source == Some(to)
            || (to == new.revision && found.records > 0);
        // Two restores of one backup share all that is older.
        let is_shared = found.newest > found.own_bump.unwrap_or(1).max(old.least_start());
        let is_shown = is_exact || self.is_logged() || (is_tied && (is_shared || fit == Fit::Yes));
        // A small bump cannot be told from writes.
        let restored = match found.source.zip(found.bumped) {
            Some((source, bumped)) => Some(source).filter(|source| *source < bumped),
            None => Some(new.least_start()),
        };
        if !is_shown
            && restored > Some(to)
            && found.records >= KIN
            && old.subjects.may_precede(&new.subjects)
        {
            return Ok(LedgerLine::noted(
                "the state comes from a restore of a later backup, and no key contradicts it",
            ));
        }
        if !is_shown && to > 1 {
            return Ok(LedgerLine::unknown(match is_tied || found.newest == 0 {
                true => {
                    "the state has compacted its revisions, and nothing that is left shows that both have one history"
                }
                false => {
                    "a restore or a forced start may lie between it and the state, which has compacted the revisions that would show its last writes"
                }
            }));
        }
        // Its own later writes would be on the way to the backup that was restored.
        let is_before_source = found.source.unwrap_or(new.least_start()) > to
            && (found.own_bump.is_some_and(|bump| bump < to) || old.least_start() == 1);
        let is_tied = is_tied && is_shown;
        let has_gone_on = found.source == Some(to) && found.bumped < Some(new.revision);
        let line = self.subjects(is_tied, is_shown && (is_before_source || self.is_logged()), has_gone_on)?.unwrap_or_else(|| {
            let (records, creations) = (counted(found.records, "record", "records"), counted(found.creations, "more key", "more keys"));
            LedgerLine::contained(match (found.first, found.creations) {
                (Some(_), _) => "it differs only in records that a log or most other copies show to be damaged".to_owned(),
                _ if is_source => "the entries since the restore lead from its keys to those of the state".to_owned(),
                (None, 0) if found.records == 0 => "the state has the entries that made it".to_owned(),
                (None, 0) => format!("the state shares {records} with it, and no key contradicts it"),
                (None, _) => format!("the state shares {records} and the creation of {creations} with it, and no key contradicts it"),
            })
        });
        Ok(LedgerLine { is_tied, is_outvoted: found.first.is_some(), ..line })
    }

    /// Whether the state's entries lead from this db, at revision `to`, to the state. `fit` is whether the earlier ones made it.
    fn by_entries(&self, found: &Compared<'_>, to: i64, fit: Fit) -> Result<ByEntries, Error> {
        let Self { proof, old, new, .. } = *self;
        let differs = |reason: String, keys: &BTreeSet<Vec<u8>>| {
            let line = LedgerLine::unknown(reason).with_keys(keys);
            Ok(ByEntries::Differs(Box::new(LedgerLine {
                is_disputed: true,
                is_lost_since: true,
                ..line
            })))
        };
        let may_be_source = fit != Fit::Yes
            && found.source.is_none_or(|it| it == to)
            && to >= new.least_start().min(found.source.unwrap_or(i64::MAX));
        let restored =
            proof.restored().filter(|_| may_be_source).map(|index| (index, ByEntries::Restored));
        let continued = (fit != Fit::No).then_some((self.at.0, ByEntries::Continued));
        for (index, agreed) in restored.into_iter().chain(continued).filter(|_| old.compacted <= to)
        {
            let (entries, true) = proof.since(index) else { continue };
            if entries.is_empty() && to == new.revision {
                return Ok(ByEntries::Open);
            }
            let start = found.bumped.unwrap_or(self.at.1);
            let Followed { revision, missing, differing, is_certain } =
                Followed::of((old, to), start, &entries, new, proof.progress)?;
            let only_lacks = revision == new.revision && differing.is_empty();
            if only_lacks && missing.is_empty() {
                return Ok(agreed);
            }
            // No write ties the db that a restore made to its log, but its index lies before the first one.
            let is_first_db =
                index == self.at.0 && fit == Fit::Open && proof.is_before_writes(index);
            if is_certain
                && (fit == Fit::Yes || only_lacks || (is_first_db && revision > new.revision))
            {
                let reason = match revision == new.revision {
                    true => "with the entries since, these keys are not as the state has them"
                        .to_owned(),
                    false => format!(
                        "the entries since lead to revision {revision}, but the state has {}",
                        new.revision
                    ),
                };
                return differs(reason, &(&missing | &differing));
            }
        }
        if new.compacted > to && old.compacted <= to {
            let (entries, is_whole) = proof.since(if fit == Fit::Yes { self.at.0 } else { 0 });
            let keys =
                vanished((old, to), (&entries, is_whole && fit == Fit::Yes), new, proof.progress)?;
            if !keys.is_empty() {
                return differs(
                    "the state lacks these keys, and no entry deletes them".to_owned(),
                    &keys,
                );
            }
        }
        Ok(ByEntries::Open)
    }

    /// The line if the state may lack its leases, users or roles. These have no revisions, so only the order of the dbs or an
    /// entry shows which is the newer. `has_gone_on` is whether the state was restored from its revision, and has writes since.
    fn subjects(
        &self,
        is_tied: bool,
        is_earlier: bool,
        has_gone_on: bool,
    ) -> Result<Option<LedgerLine>, Error> {
        let Self { proof, old, new, .. } = *self;
        let mut differing = old.subjects.differing(&new.subjects);
        let since = self
            .reach
            .filter(|_| self.is_logged())
            .map_or(self.at.0, |reach| reach.index.min(self.at.0));
        let own = self.holder.log.iter().flat_map(|log| log.after(self.at.0));
        own.take_while(|entry| entry.index <= old.index)
            .for_each(|entry| explain(&mut differing, entry));
        let may_precede =
            self.at.0 < old.index || self.is_logged() || old.subjects.may_precede(&new.subjects);
        let since = match is_tied {
            true => since,
            false if proof.is_restored() => 0,
            false => proof.forced().map_or(since, |forced| forced.min(since)),
        };
        // An entry may have been refused, so it explains nothing that the count of the changes rules out.
        let is_covered = !may_precede || proof.explain(&mut differing, since);
        if has_gone_on && !is_covered {
            // Leases come and go. One that the restore has missed had no key.
            differing.retain(|it| it.0 != bucket::LEASE && old.subjects.records.contains_key(it));
        }
        let is_later = if is_tied { !is_covered } else { is_earlier && may_precede };
        if differing.is_empty() || is_later || (self.is_logged() && self.is_settled(&differing)?) {
            return Ok(None);
        }
        let is_newer = !may_precede
            || (old.revision == new.revision
                && new.index < old.index
                && new.term.is_some()
                && new.may_precede((new.index, new.revision), old));
        let line = match is_newer || self.is_logged() {
            true => LedgerLine::left_out("no later write of the state explains the difference"),
            false => LedgerLine::unknown(
                "these differ, and nothing shows that the state has the newer ones",
            ),
        };
        Ok(Some(LedgerLine { others: subjects::names(&differing), keys_written: Some(0), ..line }))
    }

    /// Whether the state's copy of each record is shown to be the right one.
    fn is_settled(&self, disputed: &BTreeSet<Subject>) -> Result<bool, Error> {
        for subject in disputed.iter().filter(|_| !(self.proof.is_from_log && self.is_logged())) {
            let other = self.old.value(subject)?;
            if let (bucket::KEY, Some(file), Some(other), Some(own)) =
                (subject.0, self.holder.pages, other, self.new.value(subject)?)
                && is_overwritten(&Pages::open(file), other, own)
            {
                continue;
            }
            let is_logged = |value: Option<&[u8]>| {
                let kv = value
                    .filter(|_| subject.0 == bucket::KEY)
                    .and_then(|it| KeyValueRef::decode(it).ok());
                kv.map(|kv| self.proof.has_logged(&kv))
            };
            let logs = is_logged(self.new.value(subject)?).zip(is_logged(other));
            let by_log = logs.filter(|(own, other)| own != other).map(|(own, _)| own);
            if !by_log.map_or_else(|| self.proof.outvotes(subject, other), Ok)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn differing(
        &self,
        found: &Compared<'_>,
        first: i64,
        is_damage: bool,
    ) -> Result<LedgerLine, Error> {
        if is_damage || (!found.is_forked && found.keys.len() == 1 && first < found.newest) {
            let mut is_likelier =
                is_damage && self.holder.voice().is_none() && self.at.1 <= self.new.revision;
            for subject in &found.disputed {
                is_likelier &= self.proof.outnumbers(subject, self.old.value(subject)?)?;
            }
            let differs = format!("the state has another record at revision {first}");
            let line = match is_likelier {
                true => LedgerLine::unknown(format!(
                    "{differs}, which is not settled: most files agree with it, but a backup has no vote"
                )),
                false => LedgerLine::left_out(format!(
                    "{differs}, and nothing shows which of them is damaged"
                )),
            };
            return Ok(LedgerLine { is_disputed: true, ..line.with_keys(&found.keys) });
        }
        let shared = if found.newest < first { found.newest.max(1) } else { first - 1 };
        Ok(LedgerLine {
            is_forked: true,
            ..self.ahead(shared.min(self.old.revision - 1), "the state has another history")?
        })
    }

    /// Counts and names its writes after `revision`.
    fn ahead(&self, revision: i64, reason: &str) -> Result<LedgerLine, Error> {
        let (mut keys, mut writes, mut last) = (BTreeSet::new(), 0, revision);
        for item in self.old.items() {
            let Record { key, kv } = Record::decode(&item?)?;
            if key.revision.main > revision && is_readable(kv.key) {
                keys.insert(kv.key);
                writes += u64::from(std::mem::replace(&mut last, key.revision.main) != last);
            }
        }
        let mut others = self.old.subjects.differing(&self.new.subjects);
        // What only the state has may come from its own writes.
        others.retain(|it| {
            revision == self.new.revision || self.old.subjects.records.contains_key(it)
        });
        Ok(LedgerLine {
            revisions: Some((revision.saturating_add(1), self.old.revision)),
            writes: (self.old.compacted <= revision).then_some(writes),
            others: subjects::names(&others),
            ..LedgerLine::left_out(reason).with_keys(&keys)
        })
    }
}
