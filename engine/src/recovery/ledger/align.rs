//! Lays the writes of a log beside the revisions of a db.
//!
//! Values repeat, so one equal value shows nothing. But each revision comes from one entry, in order, and a plain put always
//! makes one. Only the log that a db has applied fits a whole row of its revisions.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    log_entries::{is_forced, request},
    stored::Stored,
};
use crate::{
    base::collections::{map_of, set_of},
    formats::pb::{
        kvpb::DeleteRangeRequest,
        requestpb::{AlarmAction, InternalRaftRequest, KeyWrite},
        wire::EntryRef,
    },
    keyspace::mvcc::{Error, Record},
};

/// How many writes are laid beside the db, and from how many places at most.
const WINDOW: usize = 256;

/// So many equal puts in their order end the search.
const PLENTY: usize = 16;

/// So many suffice if a compaction has removed the revisions between them.
const SOME: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// The entries made these revisions.
    Yes,
    /// They cannot have made them.
    No,
    /// Too little is left to tell.
    Unknown,
}

/// An entry that can make a revision.
struct Write {
    index: u64,
    request: InternalRaftRequest,
    /// Whether it must make one.
    is_certain: bool,
}

impl Write {
    fn explains(&self, db: &Stored<'_>, record: &Record<'_>) -> bool {
        let Record { key, kv } = record;
        let is_its = |write: KeyWrite<'_>| match write {
            KeyWrite::Put(put) => {
                !key.tombstone
                    && put.key == kv.key
                    && (put.ignore_value || db.space.form().value(kv.value).is(&put.value))
                    && (put.ignore_lease || put.lease == kv.lease)
            }
            KeyWrite::Delete(delete) => key.tombstone && deletes(delete, kv.key),
        };
        self.request.writes().any(is_its) || (key.tombstone && self.request.lease_revoke.is_some())
    }

    fn put_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.request.writes().filter_map(|write| match write {
            KeyWrite::Put(put) => Some(put.key.as_slice()),
            KeyWrite::Delete(_) => None,
        })
    }
}

pub fn deletes(delete: &DeleteRangeRequest, key: &[u8]) -> bool {
    match delete.range_end.as_slice() {
        [] => delete.key == key,
        end => delete.key.as_slice() <= key && (end == [0] || key < end),
    }
}

/// The last writes without a gap between them, the newest first. Before a forced start, the db may have more than the log.
fn window(db: &Stored<'_>, entries: &[EntryRef<'_>]) -> Vec<Write> {
    let indexes = (0..=entries.last().map_or(0, |last| last.index)).rev();
    let row = entries.iter().rev().zip(indexes);
    let mut may_refuse = db.may_refuse;
    let row = row.take_while(|(entry, index)| entry.index == *index && !is_forced(entry));
    let writes = row.filter_map(|(entry, index)| {
        let request = request(entry)?;
        let disarms = request.alarm.as_ref().is_some_and(|it| it.action != AlarmAction::Get as i32);
        may_refuse |= disarms || request.auth_disable.is_some();
        let is_plain = request
            .put
            .as_ref()
            .is_some_and(|put| put.lease == 0 && !put.ignore_value && !put.ignore_lease);
        let can_write = request.writes().next().is_some() || request.lease_revoke.is_some();
        can_write.then_some(Write { index, request, is_certain: is_plain && !may_refuse })
    });
    writes.take(WINDOW).collect()
}

/// Whether `db` was at `revision` after `entries`.
pub fn fit(db: &Stored<'_>, revision: i64, entries: &[EntryRef<'_>]) -> Result<Fit, Error> {
    walk(db, (revision, true), &window(db, entries))
}

/// Goes back through `writes`, and follows every way in which they can have made the revisions up to `end`.
/// A search can find an equal value anywhere, so one counts only if an index has fixed the end.
fn walk(db: &Stored<'_>, (end, is_fixed): (i64, bool), writes: &[Write]) -> Result<Fit, Error> {
    // For each revision that the db may have had before these writes: the equal puts, and whether all records were there.
    let mut ways = map_of([(end, (0, is_fixed))]);
    let mut records = Vec::new();
    let mut puts = 0;
    let is_dense = |revision: i64, puts: u64| 2 * end.abs_diff(revision) >= puts;
    for write in writes {
        records.push(db.record(end - records.len() as i64)?);
        puts += u64::from(write.put_keys().next().is_some());
        let mut next = if write.is_certain { BTreeMap::new() } else { ways.clone() };
        for (revision, (equal, is_whole)) in ways.into_iter().filter(|(revision, _)| *revision > 1)
        {
            let way = match records.get(end.abs_diff(revision) as usize).copied().flatten() {
                Some(record) if write.explains(db, &record) => {
                    (equal + usize::from(!record.key.tombstone), is_whole)
                }
                None if revision <= db.compacted => (equal, false),
                _ => continue,
            };
            if way.0 >= PLENTY && is_dense(revision - 1, puts) {
                return Ok(Fit::Yes);
            }
            let best = next.entry(revision - 1).or_insert(way);
            *best = way.max(*best);
        }
        if next.is_empty() {
            return Ok(Fit::No);
        }
        ways = next;
    }
    let is_shown = |(revision, (equal, is_whole)): (i64, (usize, bool))| {
        is_dense(revision, puts) && equal >= if is_whole { 1 } else { SOME }
    };
    Ok(if ways.into_iter().any(is_shown) { Fit::Yes } else { Fit::Unknown })
}

/// Searches the last writes of `entries` in a db that has gone on since. Returns the last entry that it is shown to have applied,
/// and the revision after that.
pub fn locate(db: &Stored<'_>, entries: &[EntryRef<'_>]) -> Result<Option<(u64, i64)>, Error> {
    let writes = window(db, entries);
    let keys = set_of(writes.iter().flat_map(Write::put_keys));
    let mut starts = BTreeSet::new();
    for item in db.items() {
        let record = Record::decode(&item?)?;
        let revision = record.key.revision.main;
        // Any deletion explains many tombstones, so only the last write may start from one.
        let count = if record.key.tombstone { 1 } else { WINDOW };
        if record.key.revision.sub > 0 || !(record.key.tombstone || keys.contains(record.kv.key)) {
            continue;
        }
        for (at, write) in writes.iter().enumerate().take(count) {
            // Each later revision needs an entry, apart from the few that a forced start has overridden.
            let most = db
                .index
                .saturating_add(u64::from(!db.removed.is_empty()) * PLENTY as u64)
                .checked_sub(write.index);
            if most.is_some_and(|most| db.revision.abs_diff(revision) <= most)
                && write.explains(db, &record)
            {
                starts.insert((at, revision));
            }
        }
        while starts.len() > WINDOW {
            starts.pop_last();
        }
    }
    for (at, revision) in starts {
        let earlier = writes.get(at..).unwrap_or_default();
        if walk(db, (revision, false), earlier)? == Fit::Yes {
            return Ok(earlier.first().map(|write| (write.index, revision)));
        }
    }
    Ok(None)
}
