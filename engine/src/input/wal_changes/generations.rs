//! Follows each key through its generations in a WAL, each of which lasts from a creation to a
//! deletion. This gives the times of the entries and the deleted keys.
//!
//! Both are needed even where an outcome is unknown. Such a write is treated as applied, unless it
//! compares with a revision of its key that is no newer than that of the put before it.
//! [`DeletedKey::is_proven`] tells these cases apart.

use std::collections::BTreeMap;

use hashbrown::HashMap;

use super::{
    BATCH, EffectOnKeys, Outcome, Request, WalChanges, Write, WriteKind, committed::Commitment,
};
use crate::{
    base::parallel,
    base::progress::{Interrupted, Progress},
    formats::wal::EntryProposer,
    input::clock::{LogClock, LogTimes, PutTimes},
    input::replay::kv::Interval,
};

/// A key that the WAL deletes, or whose lease may have ended in a part of the WAL that is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeletedKey<'a> {
    pub key: &'a [u8],
    /// Its last value, if the WAL has it.
    pub value: Option<&'a [u8]>,
    /// The revision of its last value, if that is proven or the deletion compares with it.
    pub revision: Option<i64>,
    /// Raft index of the entry with the last value.
    pub put_by: Option<u64>,
    /// Raft index of the entry that deleted it; `None` if it still has a lease at the end of the
    /// WAL.
    pub deleted_by: Option<u64>,
    /// The revision of the deletion, if it is proven.
    pub deleted_revision: Option<i64>,
    /// Whether the deletion is proven to be committed and applied.
    pub is_proven: bool,
    /// Whether a later put has given the key a value that it still has at the end of the WAL.
    pub is_put_again: bool,
}

/// The last put of a key that may have been applied.
#[derive(Clone, Copy, Debug)]
struct LastPut<'a> {
    index: u64,
    value: Option<&'a [u8]>,
    revision: Option<i64>,
    /// Raft index of the first known entry of this generation.
    created_by: u64,
    /// The revision that the request compared with; 0 if it created the key or compared with none.
    compared_revision: i64,
    /// Exclusive lower bound of the put's revision, by the numbers in earlier requests.
    revision_floor: i64,
    lease: i64,
}

/// The state of all keys during the pass over a WAL.
struct KeyTracker<'p, 'a> {
    puts: BTreeMap<&'a [u8], LastPut<'a>>,
    /// The keys that were put with each lease.
    leased: HashMap<i64, Vec<&'a [u8]>>,
    clock: LogClock<'p>,
    /// The highest revision that a request has compared with so far.
    highest_compared: i64,
    deleted: Vec<DeletedKey<'a>>,
}

/// What one pass over a WAL has found.
pub(super) struct KeyHistories<'a> {
    pub times: LogTimes,
    pub deleted: Vec<DeletedKey<'a>>,
    /// For each entry, its key if it has one write of one key.
    pub single_keys: Vec<Option<&'a [u8]>>,
}

/// Follows all keys through `changes`. Each batch of entries is decoded in parallel, and then
/// applied in order.
pub(super) fn follow_keys<'a>(
    changes: &WalChanges<'a>,
    progress: &dyn Progress,
) -> Result<KeyHistories<'a>, Interrupted> {
    let entries = changes.entries();
    let read = |position: usize| {
        if matches!(entries.commitment[position], Commitment::Replaced(_)) {
            return None;
        }
        let request = changes.get(position)?;
        let times: Vec<_> = request.writes.iter().map(put_times).collect();
        Some((position, EntryProposer::of_entry(entries.all[position]), request, times))
    };
    let mut tracker = KeyTracker {
        puts: BTreeMap::new(),
        leased: HashMap::new(),
        clock: LogClock::new(changes.processes()),
        highest_compared: 0,
        deleted: Vec::new(),
    };

    let mut single_keys = vec![None; changes.len()];
    for first in (0..changes.len()).step_by(BATCH) {
        progress.go_on()?;
        let positions = first..changes.len().min(first + BATCH);
        let batch = parallel::flat_map_ranges(positions, &|range| range.filter_map(read).collect());
        for (position, signed, request, times) in &batch {
            if let [Write { kind: WriteKind::Put | WriteKind::Delete, key, .. }] =
                request.writes[..]
            {
                single_keys[*position] = Some(key);
            }
            tracker.clock.add(request.index, *signed);
            for (write, times) in request.writes.iter().zip(times) {
                tracker.apply_write(request, write, times.as_ref());
            }
        }
    }

    let KeyTracker { puts, clock, mut deleted, .. } = tracker;
    for deleted_key in &mut deleted {
        deleted_key.is_put_again = puts.contains_key(deleted_key.key);
    }
    // A key that still has a lease may have expired in a part of the WAL that is lost.
    let leased = puts.iter().filter(|(_, put)| put.lease != 0);
    deleted.extend(leased.map(|(key, put)| DeletedKey::with_last_put(key, Some(put))));
    Ok(KeyHistories { times: clock.finish(), deleted, single_keys })
}

/// Extracts the times that a put reveals, unless the put is proven to have changed nothing.
fn put_times<'a>(write: &Write<'a>) -> Option<PutTimes<'a>> {
    let value = write.value.filter(|_| write.effect != EffectOnKeys::Unchanged)?;
    Some(PutTimes::of(write.key, value, write.lease.unwrap_or_default()))
}

impl<'a> DeletedKey<'a> {
    fn with_last_put(key: &'a [u8], put: Option<&LastPut<'a>>) -> Self {
        let Some(put) = put else { return Self { key, ..Self::default() } };
        let (value, revision, put_by) = (put.value, put.revision, Some(put.index));
        Self { key, value, revision, put_by, ..Self::default() }
    }
}

impl<'a> KeyTracker<'_, 'a> {
    /// Applies `write` to the tracked keys, unless it is proven to have changed nothing or its
    /// comparison is outdated.
    fn apply_write(
        &mut self,
        request: &Request<'a>,
        write: &Write<'a>,
        times: Option<&PutTimes<'_>>,
    ) {
        if write.effect == EffectOnKeys::Unchanged
            || (write.effect == EffectOnKeys::Unknown && self.is_outdated(write))
        {
            return;
        }
        match write.kind {
            WriteKind::Put => self.apply_put(request, write, times),
            WriteKind::Delete => self.apply_delete(request, write),
            WriteKind::DeleteRange | WriteKind::RevokeLease => {
                self.apply_bulk_delete(request, write)
            }
        }
        self.highest_compared =
            self.highest_compared.max(write.required_mod_revision.unwrap_or_default());
    }

    /// Whether `write` compares with a revision that an earlier put has already replaced.
    fn is_outdated(&self, write: &Write<'_>) -> bool {
        let last = self.puts.get(write.key).zip(write.required_mod_revision);
        last.is_some_and(|(last, compared_revision)| compared_revision <= last.compared_revision)
    }

    /// Makes `put` the last put of its key, and passes its times to the clock. A put that creates
    /// the key starts a new generation.
    fn apply_put(&mut self, request: &Request<'a>, put: &Write<'a>, times: Option<&PutTimes<'_>>) {
        let creates_key = put.required_mod_revision == Some(0) || put.version == Some(1);
        let last = if creates_key { None } else { self.puts.get(put.key).copied() };
        let created_by = last.map_or(request.index, |last| last.created_by);
        if let Some(times) = times {
            self.clock.add_put(request.index, created_by, times);
        }

        let lease = put.lease.or(last.map(|last| last.lease)).unwrap_or_default();
        if lease != 0 && last.is_none_or(|last| last.lease != lease) {
            self.leased.entry(lease).or_default().push(put.key);
        }

        let compared_revision = put.required_mod_revision.unwrap_or_default();
        let last = LastPut {
            index: request.index,
            value: put.value,
            revision: if put.effect == EffectOnKeys::Changed { request.revision } else { None },
            created_by,
            compared_revision,
            revision_floor: self.highest_compared.max(compared_revision),
            lease,
        };
        self.puts.insert(put.key, last);
    }

    /// Ends the generation of the deleted key, if the deletion is proven or the key may exist.
    fn apply_delete(&mut self, request: &Request<'a>, delete: &Write<'a>) {
        let is_proven = delete.effect == EffectOnKeys::Changed;
        let may_exist = match delete.required_mod_revision {
            Some(revision) => revision != 0,
            None => self.puts.contains_key(delete.key),
        };
        if is_proven || may_exist {
            self.end_generation(request, delete.key, delete.required_mod_revision, is_proven);
        }
    }

    /// Applies a range deletion or a revocation. If its removed keys are not all proven, the
    /// tracked keys in the range or with the lease count as possibly deleted.
    fn apply_bulk_delete(&mut self, request: &Request<'a>, write: &Write<'a>) {
        for removed in &write.removed {
            self.end_generation(request, removed.key, None, true);
        }

        let mut others = Vec::new();
        if write.kind == WriteKind::RevokeLease {
            others = write.lease.and_then(|lease| self.leased.remove(&lease)).unwrap_or_default();
            others.retain(|key| self.puts.get(key).map(|put| put.lease) == write.lease);
            others.sort_unstable();
            others.dedup();
        } else if write.may_remove_others {
            let range = Interval::new(write.key, write.range_end);
            let from = self.puts.range(write.key..).map(|(key, _)| *key);
            others.extend(from.take_while(|key| range.contains(key)));
        }
        if write.may_remove_others {
            others.into_iter().for_each(|key| self.end_generation(request, key, None, false));
        }
    }

    /// Records that `request` deleted `key`. The tracked put only counts as the key's last value if
    /// it fits `compared_revision`, the `mod_revision` that the deletion required.
    fn end_generation(
        &mut self,
        request: &Request<'a>,
        key: &'a [u8],
        compared_revision: Option<i64>,
        is_proven: bool,
    ) {
        let is_last_value = |put: &LastPut<'_>| match (compared_revision, put.revision) {
            (None, _) => true,
            (Some(compared_revision), Some(revision)) => compared_revision == revision,
            // If the deletion names an older revision, the put has failed.
            (Some(compared_revision), None) => compared_revision > put.revision_floor,
        };
        let last = self.puts.remove(key).filter(is_last_value);
        let deleted = DeletedKey::with_last_put(key, last.as_ref());
        self.deleted.push(DeletedKey {
            revision: compared_revision.or(deleted.revision),
            deleted_by: Some(request.index),
            deleted_revision: if is_proven { request.revision } else { None },
            is_proven: is_proven && request.outcome != Outcome::PossiblyUncommitted,
            ..deleted
        });
    }
}
