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
const CONCLUSIVE_PUTS: usize = 16;

/// So many suffice if a compaction has removed the revisions between them.
const SUFFICIENT_PUTS: usize = 3;
/// How many applied entries a start with `--force-new-cluster` is assumed to have overridden at most.
const MAX_OVERRIDDEN: u64 = 16;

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
    /// Whether the request of this WAL entry can have produced `record` in `db`. A put must match its key, value and lease. A tombstone
    /// needs a deletion that covers its key, or the revocation of any lease. Both branches of a transaction count.
    fn may_have_made(&self, db: &Stored<'_>, record: &Record<'_>) -> bool {
        let Record { key, kv } = record;
        let matches_record = |write: KeyWrite<'_>| match write {
            KeyWrite::Put(put) => {
                !key.tombstone
                    && put.key == kv.key
                    && (put.ignore_value || db.space.form().value(kv.value).is(&put.value))
                    && (put.ignore_lease || put.lease == kv.lease)
            }
            KeyWrite::Delete(delete) => key.tombstone && deletes(delete, kv.key),
        };
        self.request.writes().any(matches_record)
            || (key.tombstone && self.request.lease_revoke.is_some())
    }

    /// The keys that this entry's request may put, in either branch of a transaction.
    fn put_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.request.writes().filter_map(|write| match write {
            KeyWrite::Put(put) => Some(put.key.as_slice()),
            KeyWrite::Delete(_) => None,
        })
    }
}

/// Whether the range of `delete` covers `key`. As in etcd, an empty `range_end` means one key, and a zero byte means no upper limit.
pub fn deletes(delete: &DeleteRangeRequest, key: &[u8]) -> bool {
    match delete.range_end.as_slice() {
        [] => delete.key == key,
        end => delete.key.as_slice() <= key && (end == [0] || key < end),
    }
}

/// The last WAL `entries` that can make a revision, the newest first and at most `WINDOW`. The list ends at a missing raft index, and at a
/// start with `--force-new-cluster`, before which `db` may have applied entries that the WAL no longer has.
///
/// A put is marked as certain to make a revision if it needs no lease and no existing key, and neither authentication nor an alarm can have
/// been active.
fn last_writes(db: &Stored<'_>, entries: &[EntryRef<'_>]) -> Vec<Write> {
    let indexes = (0..=entries.last().map_or(0, |last| last.index)).rev();
    let consecutive = entries.iter().rev().zip(indexes);
    let mut may_refuse = db.may_refuse;
    let consecutive =
        consecutive.take_while(|(entry, index)| entry.index == *index && !is_forced(entry));
    let writes = consecutive.filter_map(|(entry, index)| {
        let request = request(entry)?;
        let changes_alarm =
            request.alarm.as_ref().is_some_and(|alarm| alarm.action != AlarmAction::Get as i32);
        // This goes back in time: before such a request, an alarm or authentication may have been on.
        may_refuse |= changes_alarm || request.auth_disable.is_some();
        let is_plain_put = request
            .put
            .as_ref()
            .is_some_and(|put| put.lease == 0 && !put.ignore_value && !put.ignore_lease);
        let can_write = request.writes().next().is_some() || request.lease_revoke.is_some();
        can_write.then_some(Write { index, request, is_certain: is_plain_put && !may_refuse })
    });
    writes.take(WINDOW).collect()
}

/// Whether the WAL `entries` made the revisions of `db` that end at `revision`, judged by matching their last writes with its records. The
/// result is `Unknown` if too few records are left to tell.
pub fn fit(db: &Stored<'_>, revision: i64, entries: &[EntryRef<'_>]) -> Result<Fit, Error> {
    let is_end_known = true;
    match_backwards(db, revision, is_end_known, &last_writes(db, entries))
}

/// Whether the WAL's `writes`, the newest first, made the revisions of `db` from `end` downwards.
///
/// Each write made either one revision or, unless it is certain to succeed, none. All these alignments are followed at once, and one is
/// dropped when a record contradicts it. The result is `No` if none survives, and `Yes` if one matches enough puts.
///
/// `is_end_known` says that `end` comes from the db's consistent index. One equal put is then enough, if no record was compacted. If a
/// search has found `end`, a single value may be equal by chance, so more are needed.
fn match_backwards(
    db: &Stored<'_>,
    end: i64,
    is_end_known: bool,
    writes: &[Write],
) -> Result<Fit, Error> {
    // Maps each revision that the db may have had before the writes so far to the number of equal puts, and whether one is enough.
    let mut alignments = map_of([(end, (0, is_end_known))]);
    let mut records = Vec::new();
    let mut puts = 0;
    // An alignment in which more than half of the puts have failed is no evidence.
    let is_plausible = |revision: i64, puts: u64| 2 * end.abs_diff(revision) >= puts;
    for write in writes {
        records.push(db.record(end - records.len() as i64)?);
        puts += u64::from(write.put_keys().next().is_some());
        let mut next_alignments =
            if write.is_certain { BTreeMap::new() } else { alignments.clone() };
        for (revision, (equal_puts, is_one_enough)) in
            alignments.into_iter().filter(|(revision, _)| *revision > 1)
        {
            let evidence = match records.get(end.abs_diff(revision) as usize).copied().flatten() {
                Some(record) if write.may_have_made(db, &record) => {
                    (equal_puts + usize::from(!record.key.tombstone), is_one_enough)
                }
                None if revision <= db.compacted => (equal_puts, false),
                _ => continue,
            };
            let (equal_puts, _) = evidence;
            if equal_puts >= CONCLUSIVE_PUTS && is_plausible(revision - 1, puts) {
                return Ok(Fit::Yes);
            }
            let best = next_alignments.entry(revision - 1).or_insert(evidence);
            *best = evidence.max(*best);
        }
        if next_alignments.is_empty() {
            return Ok(Fit::No);
        }
        alignments = next_alignments;
    }
    let is_proven = |(revision, (equal_puts, is_one_enough)): (i64, (usize, bool))| {
        is_plausible(revision, puts)
            && equal_puts >= if is_one_enough { 1 } else { SUFFICIENT_PUTS }
    };
    Ok(if alignments.into_iter().any(is_proven) { Fit::Yes } else { Fit::Unknown })
}

/// The raft index of the entry among `entries` that made `revision` of `db`, if the writes before
/// it match the earlier revisions too.
pub fn entry_of_revision(
    db: &Stored<'_>,
    revision: i64,
    entries: &[EntryRef<'_>],
) -> Result<Option<u64>, Error> {
    let Some(record) = db.record(revision)? else { return Ok(None) };
    let writes = last_writes(db, entries);

    let is_end_known = false;
    for (position, write) in writes.iter().enumerate() {
        let earlier = writes.get(position..).unwrap_or_default();
        if write.may_have_made(db, &record)
            && match_backwards(db, revision, is_end_known, earlier)? == Fit::Yes
        {
            return Ok(Some(write.index));
        }
    }
    Ok(None)
}

/// Searches `db`, which may have taken more writes since, for the last writes of the WAL `entries`. Returns the raft index of the last
/// entry that the db is shown to have applied, and the revision that this entry made, or `None` without a match.
///
/// It first collects each pair of a write and a record that this write may have made. Then, from the newest write on, it takes the first
/// pair for which the earlier writes match the earlier revisions too.
pub fn locate(db: &Stored<'_>, entries: &[EntryRef<'_>]) -> Result<Option<(u64, i64)>, Error> {
    let writes = last_writes(db, entries);
    let keys = set_of(writes.iter().flat_map(Write::put_keys));
    let mut candidates = BTreeSet::new();
    for item in db.items() {
        let record = Record::decode(&item?)?;
        let revision = record.key.revision.main;
        // Any deletion explains many tombstones, so only the last write may start from one.
        let writes_to_try = if record.key.tombstone { 1 } else { WINDOW };
        if record.key.revision.sub > 0 || !(record.key.tombstone || keys.contains(record.kv.key)) {
            continue;
        }
        for (position, write) in writes.iter().enumerate().take(writes_to_try) {
            // Each later revision needs an entry, apart from the few that a forced start has overridden.
            let overridden = if db.removed.is_empty() { 0 } else { MAX_OVERRIDDEN };
            let later_entries = db.index.saturating_add(overridden).checked_sub(write.index);
            if later_entries.is_some_and(|count| db.revision.abs_diff(revision) <= count)
                && write.may_have_made(db, &record)
            {
                candidates.insert((position, revision));
            }
        }
        while candidates.len() > WINDOW {
            candidates.pop_last();
        }
    }
    let is_end_known = false;
    for (position, revision) in candidates {
        let earlier = writes.get(position..).unwrap_or_default();
        if match_backwards(db, revision, is_end_known, earlier)? == Fit::Yes {
            return Ok(earlier.first().map(|write| (write.index, revision)));
        }
    }
    Ok(None)
}
