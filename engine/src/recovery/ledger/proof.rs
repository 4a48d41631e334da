//! What the state is known to have so far. Each part that it contains is evidence for the next.

use std::collections::BTreeSet;

use super::{
    align::{Fit, fit},
    leaves::copies,
    log_entries::{self, LogEntries, is_forced, removal, request},
    parts::DbAndLog,
    stored::Stored,
    subjects::{self, Subject},
};
use crate::{
    base::ids::MemberId,
    base::progress::Progress,
    formats::pb::{
        kvpb::TargetUnion,
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::TxnRequest,
        wire::{EntryRef, KeyValueRef},
    },
    input::member::Opened,
    keyspace::mvcc::Error,
    keyspace::schema::bucket,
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
    /// The last log that was applied to `opened`, which is that of the input at `place`.
    pub fn of(place: usize, opened: &Opened) -> Option<Self> {
        let report = opened.report()?;
        let (after, revision) = (report.consistent_index, report.revision_before);
        Some(Self { place, after, revision, to: report.applied_to() })
    }
}

/// How far the state has the entries of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reach {
    pub index: u64,
    /// Whether the state numbers its entries as that log does: no restore or forced start lies between.
    pub is_tied: bool,
    pub evidence: &'static str,
}

impl Reach {
    pub fn tied(index: u64, evidence: &'static str) -> Self {
        Self { index, is_tied: true, evidence }
    }
}

pub struct Proof<'p, 'a> {
    pub state: &'p Stored<'a>,
    /// Whether the state comes from logs alone.
    pub is_from_log: bool,
    /// The inputs, and for each how far the state has its log.
    pub holders: &'p [DbAndLog<'a>],
    pub reaches: Vec<Option<Reach>>,
    /// The inputs whose dbs the state contains, the newest first.
    pub witnesses: Vec<&'p DbAndLog<'a>>,
    pub progress: &'p dyn Progress,
}

impl<'p, 'a> Proof<'p, 'a> {
    /// Notes how far the state has the log at `place`, and with it all logs that share these entries.
    pub fn learn(&mut self, place: usize, reach: Reach) {
        let mut news = vec![(place, reach)];
        while let Some((place, reach)) = news.pop() {
            let Some(known) = self.reaches.get_mut(place) else { continue };
            if known.is_none_or(|known| known.index < reach.index) {
                *known = Some(reach);
                let logs =
                    self.holders.iter().filter_map(|one| Some((one.place, one.log.as_ref()?)));
                news.extend(logs.filter_map(|(place, log)| Some((place, self.shared(log)?))));
            }
        }
    }

    fn known(&self) -> impl Iterator<Item = (&'p LogEntries<'a>, Reach)> {
        self.holders
            .iter()
            .zip(&self.reaches)
            .filter_map(|(one, reach)| one.log.as_ref().zip(*reach))
    }

    /// The stretches of the state's own log that the inputs have.
    pub fn own_log(&self) -> impl Iterator<Item = &'p [EntryRef<'a>]> {
        self.known().filter(|(_, reach)| reach.is_tied).map(|(log, reach)| log.to(reach.index))
    }

    /// Whether a restore is known to have begun the state's own log.
    pub fn is_restored(&self) -> bool {
        self.restored().is_some()
    }

    /// The last entry of that restore.
    pub fn restored(&self) -> Option<u64> {
        self.known().filter(|(_, reach)| reach.is_tied).find_map(|(log, _)| log.restored)
    }

    /// Whether a restore began the state's own log, and no client wrote to it up to the entry `index`.
    pub fn is_before_writes(&self, index: u64) -> bool {
        self.restored().filter(|restored| *restored <= index).is_some_and(|restored| {
            let (entries, is_whole) = self.since(restored);
            let earlier = log_entries::split(&entries, index).0;
            is_whole && !earlier.iter().filter_map(request).any(|it| subjects::is_write(&it))
        })
    }

    /// The state's entries after `index`, and whether they are all that it has applied since.
    pub fn since(&self, index: u64) -> (Vec<EntryRef<'a>>, bool) {
        let mut entries: Vec<EntryRef<'a>> = Vec::new();
        let mut stretches = Vec::from_iter(
            self.own_log().flat_map(|own| own.chunk_by(|one, next| one.index == next.index - 1)),
        );
        stretches.sort_by_key(|own| own.first().map(|it| it.index));
        for own in stretches {
            let own = log_entries::split(own, self.state.index).0;
            entries.extend_from_slice(
                log_entries::split(own, entries.last().map_or(index, |it| it.index)).1,
            );
        }
        // The db may have applied entries that a forced start then overrode.
        let mut dropped = self.known().flat_map(|(log, _)| log.dropped.iter().flatten());
        let is_forced = dropped.any(|it| it.index > index) || entries.iter().any(is_forced);
        let is_whole =
            self.state.index.checked_sub(index) == Some(entries.len() as u64) && !is_forced;
        (entries, is_whole)
    }

    /// How far `log` equals one that the state has.
    pub fn shared(&self, log: &LogEntries<'_>) -> Option<Reach> {
        let evidence = "a log that the state has applied has the same entries";
        let shared = |(known, reach): (&LogEntries<'_>, Reach)| {
            Some(Reach { index: log.shared(known.to(reach.index))?, evidence, ..reach })
        };
        self.known().filter_map(shared).max()
    }

    /// The first entry after `index` that the state has in place of one of `log`.
    pub fn rival(&self, log: &LogEntries<'_>, index: u64) -> Option<EntryRef<'a>> {
        self.own_log().filter_map(|own| log.rival(own, index)).min_by_key(|entry| entry.index)
    }

    /// The last entry of a forced start in the state's own log.
    pub fn forced(&self) -> Option<u64> {
        self.own_log().filter_map(|own| Some(own.iter().rfind(|it| is_forced(it))?.index)).max()
    }

    /// Whether no election can replace the state's entry at `index`: it is committed, or every majority has a log here.
    pub fn is_final(&self, index: u64) -> bool {
        let tied = || self.known().filter(|(_, reach)| reach.is_tied);
        let whole =
            tied().filter(|(log, _)| log.has(log.promised)).filter_map(|(log, _)| log.owner);
        let here = BTreeSet::from_iter(whole).intersection(&self.state.voters).count();
        let applied = |one: &&DbAndLog<'_>| {
            one.committed.map(|(index, _)| index).or(one.db.as_ref().map(|db| db.index))
        };
        tied().any(|(log, reach)| log.committed.min(reach.index) >= index)
            || self.witnesses.first().and_then(applied).is_some_and(|applied| applied >= index)
            || 2 * here >= self.state.voters.len()
    }

    /// Whether the state has a whole log of every majority, and so each acknowledged write.
    pub fn has_complete_logs(&self) -> bool {
        let whole = self.known().filter(|(log, reach)| reach.is_tied && log.has(log.promised));
        let here = BTreeSet::from_iter(whole.filter_map(|(log, _)| log.owner));
        2 * here.intersection(&self.state.voters).count() >= self.state.voters.len().max(1)
    }

    /// Whether these `voters` have left one by one. A forced start removes all but one at once, and that one may have lagged.
    pub fn has_replaced(&self, voters: &BTreeSet<MemberId>) -> bool {
        let mut asked =
            self.own_log().flatten().filter_map(removal).filter(|(_, is_forced)| !is_forced);
        self.forced().is_none()
            && (voters.is_subset(&self.state.removed) || asked.any(|(id, _)| voters.contains(&id)))
    }

    /// Whether `db` was at `revision` after the entry `index` of the state's own log.
    pub fn fit(&self, db: &Stored<'_>, (index, revision): (u64, i64)) -> Result<Fit, Error> {
        let covering = self.own_log().filter(|own| log_entries::at(own, index).is_some());
        let longest =
            covering.map(|own| log_entries::split(own, index).0).max_by_key(|own| own.len());
        longest.map_or(Ok(Fit::Open), |entries| fit(db, revision, entries))
    }

    /// Removes the subjects that the state's entries after `index` write. Returns whether the inputs have all these entries.
    pub fn explain(&self, differing: &mut BTreeSet<Subject>, mut index: u64) -> bool {
        let mut is_whole = true;
        while index < self.state.index && !differing.is_empty() {
            let next = self.own_log().filter_map(|own| log_entries::split(own, index).1.first());
            let Some(next) = next.min_by_key(|entry| entry.index) else { return false };
            is_whole &= next.index - 1 == index;
            index = next.index;
            explain(differing, next);
        }
        is_whole
    }

    /// Whether a log that the state has wrote this value, under its checksum.
    pub fn has_logged(&self, kv: &KeyValueRef<'_>) -> bool {
        let is_it = |write: KeyWrite<'_>| matches!(write, KeyWrite::Put(put) if (&*put.key, &*put.value, put.lease) == (kv.key, kv.value, kv.lease));
        let finder = memchr::memmem::Finder::new(kv.key);
        let entries = self.known().flat_map(|(log, reach)| log.to(reach.index));
        let named = entries.filter(|entry| finder.find(entry.data).is_some());
        named.filter_map(request).any(|request| request.writes().any(is_it))
    }

    /// Whether at least two members have the state's copy of a record, and fewer have the `other` one.
    pub fn outvotes(&self, subject: &Subject, other: Option<&[u8]>) -> Result<bool, Error> {
        let own = self.state.value(subject)?;
        let (mut pro, mut contra) = (BTreeSet::new(), BTreeSet::new());
        for (one, db) in self.holders.iter().filter_map(|one| Some((one, one.db.as_ref()?))) {
            let value = db.value(subject)?;
            // An earlier db may lack a record for a good reason.
            if value.is_some() || db.index == self.state.index {
                pro.extend(one.voice().filter(|_| value == own));
                contra.extend(one.voice().filter(|_| value == other));
            }
        }
        for (voice, file) in self
            .holders
            .iter()
            .filter_map(|one| one.voice().zip(one.remains))
            .filter(|_| subject.0 == bucket::KEY)
        {
            for value in copies(file, &subject.1, self.progress)? {
                pro.extend((Some(value) == own).then_some(voice));
                contra.extend((Some(value) == other).then_some(voice));
            }
        }
        Ok(pro.len() > contra.len().max(1))
    }

    /// Whether more files have the state's copy of a record than the `other` one. They may all have inherited it.
    pub fn outnumbers(&self, subject: &Subject, other: Option<&[u8]>) -> Result<bool, Error> {
        let (own, mut lead) = (self.state.value(subject)?, 0);
        for db in self.holders.iter().filter_map(|one| one.db.as_ref()) {
            let value = db.value(subject)?;
            lead += i64::from(value == own) - i64::from(value == other);
        }
        Ok(lead > 0 && own.is_some() && other.is_some())
    }

    /// Whether `log` continues the db that it was applied to. `backup` is the first db of the state, and `is_vouched` whether the
    /// caller says that a restore began with it.
    pub fn joins(
        &self,
        log: &LogEntries<'_>,
        splice: Splice,
        backup: Option<&Stored<'_>>,
        is_vouched: bool,
    ) -> Result<Fit, Error> {
        if self.rival(log, 0).is_some() {
            return Ok(Fit::No);
        }
        let earlier = log.to(splice.after);
        let is_first = splice.revision <= 1 && log.has(1) && log.restored.is_none();
        let is_shared = self.shared(log).is_some_and(|reach| reach.is_tied);
        if is_shared
            || (is_first && !earlier.iter().filter_map(request).any(|it| subjects::is_write(&it)))
        {
            return Ok(Fit::Yes);
        }
        let is_shown = if log.restored == Some(splice.after) {
            let is_usual = |from: i64| (splice.revision - from) % USUAL_BUMP == 0;
            let fits =
                backup.is_none_or(|db| is_usual(db.revision) || is_usual(db.space.last_record()));
            is_vouched || (fits && self.is_pinned(log, splice)?)
        } else {
            match log
                .has(splice.after)
                .then(|| fit(self.state, splice.revision, earlier))
                .transpose()?
            {
                Some(Fit::Open) | None => self.is_pinned(log, splice)?,
                Some(fit) => return Ok(fit),
            }
        };
        Ok(if is_shown { Fit::Yes } else { Fit::Open })
    }

    /// Whether clients saw the revisions that the state has after `splice`: most of those that they compare with exist.
    fn is_pinned(&self, log: &LogEntries<'_>, splice: Splice) -> Result<bool, Error> {
        let mut named = BTreeSet::new();
        for request in log.after(splice.after).iter().filter_map(request) {
            let later = compared(&request).filter(|(revision, _)| *revision > splice.revision);
            named.extend(later.map(|(revision, key)| (revision, key.to_vec())));
        }
        let mut found = 0;
        for item in self.state.items().take_while(|_| !named.is_empty()) {
            let kv = KeyValueRef::decode(item?.value).unwrap_or_default();
            found += usize::from(
                kv.mod_revision > splice.revision
                    && named.contains(&(kv.mod_revision, kv.key.to_vec())),
            );
        }
        Ok(2 * found > named.len())
    }
}

/// Removes the subjects that `entry` can change.
pub fn explain(differing: &mut BTreeSet<Subject>, entry: &EntryRef<'_>) {
    let Some(request) = request(entry) else { return };
    if let Some(subject) = subjects::of(&request) {
        differing.remove(&subject);
    }
    if request.auth_role_delete.is_some() {
        differing.retain(|(name, _)| *name != bucket::AUTH_USERS);
    }
}

/// The revisions that a client names in the conditions of `request`, with their keys.
pub fn compared(request: &InternalRaftRequest) -> impl Iterator<Item = (i64, &[u8])> {
    let compares =
        request.txn.iter().flat_map(TxnRequest::iter).flat_map(|(_, _, txn)| &txn.compare);
    compares.filter_map(|compare| match compare.target_union {
        Some(TargetUnion::ModRevision(named) | TargetUnion::CreateRevision(named)) => {
            Some((named, compare.key.as_slice()))
        }
        _ => None,
    })
}
