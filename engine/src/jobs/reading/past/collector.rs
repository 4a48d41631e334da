//! Turns the requests of a WAL into changes of single keys.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Bound::{Excluded, Included, Unbounded},
};

use super::{
    WalChangeDetails, WalHistory,
    changes::{GaplessWalPart, PastChange, RevisionRequest, RevisionTime},
    is_before_range_end,
};
use crate::{
    base::{parallel, progress::Progress, time::Time},
    error::Error,
    formats::pb::wire::KeyValueRef,
    input::{
        clock::Bounds,
        wal_changes::{
            BATCH, Branch, EffectOnKeys, Outcome, Request, WalChanges, Write, WriteKind,
        },
    },
    keyspace::{
        mvcc::Record,
        schema::{RecordKey, Revision},
    },
};

const UNKNOWN_REVISION: i64 = 0;
const UNKNOWN_VERSION: i64 = 0;
const UNKNOWN_SUB_REVISION: i64 = -1;
const NO_LEASE: i64 = 0;

pub(super) struct FirstEntry {
    pub index: u64,
    pub write_time: Bounds,
}

/// Collects the changes of the wanted keys up to the entry `last_index`, and returns them with
/// the first entry. Requests are decoded in parallel, one batch at a time.
pub(super) fn collect_changes<'a>(
    wal: &WalChanges<'a>,
    last_index: Option<u64>,
    is_key_wanted: &(dyn Fn(&'a [u8]) -> bool + Sync),
    progress: &dyn Progress,
) -> Result<(WalHistory<'a>, Option<FirstEntry>), Error> {
    let mut collector = ChangeCollector::default();
    let mut first_entry = None;

    for batch_start in (0..wal.len()).step_by(BATCH) {
        progress.go_on()?;

        let positions = Vec::from_iter(batch_start..wal.len().min(batch_start + BATCH));
        let requests = parallel::filter_map(&positions, |position| {
            let mut request = wal.get_wanted(*position, is_key_wanted)?;
            retain_relevant_writes(&mut request, is_key_wanted);
            Some(request)
        });

        for request in requests {
            let is_after_last_index = last_index.is_some_and(|last| request.index > last);
            let was_overruled = request.outcome == Outcome::Overruled;
            if !was_overruled && !is_after_last_index {
                first_entry.get_or_insert(FirstEntry {
                    index: request.index,
                    write_time: request.write_time_bounds,
                });
                collector.add_request(&request);
            }
        }
    }

    Ok((collector.history, first_entry))
}

/// Drops the writes that changed nothing, and the keys that are not wanted. A range deletion or
/// a revoked lease stays, because it may have removed keys that it cannot name.
fn retain_relevant_writes<'a>(request: &mut Request<'a>, is_key_wanted: &dyn Fn(&'a [u8]) -> bool) {
    request.writes.retain_mut(|write| {
        write.removed.retain(|removed| is_key_wanted(removed.key));

        let affects_single_key = matches!(write.kind, WriteKind::Put | WriteKind::Delete);
        write.effect != EffectOnKeys::Unchanged && (!affects_single_key || is_key_wanted(write.key))
    });
}

/// Takes the requests of a WAL in order, and builds a [`WalHistory`] from them.
#[derive(Default)]
struct ChangeCollector<'a> {
    history: WalHistory<'a>,
    last_index: Option<u64>,
    /// The earliest time at which the last entry can have been written.
    last_entry_time: Option<Time>,
    same_time_position: u64,
    last_known_revision: i64,
    /// The position of the first change that no request with a known revision follows yet.
    first_unbounded_change: usize,
    /// The keys that may exist, each with its lease if that is certain.
    live_key_leases: BTreeMap<&'a [u8], Option<i64>>,
    /// The keys that were put with each lease, or with an unknown one.
    keys_by_lease: HashMap<Option<i64>, Vec<&'a [u8]>>,
}

impl<'a> ChangeCollector<'a> {
    /// Adds the writes of `request`. If its revision is known, that also bounds the revisions of
    /// the changes before and after it.
    fn add_request(&mut self, request: &Request<'a>) {
        self.track_index_and_time(request);
        if let Some(revision) = request.revision {
            self.bound_earlier_changes(revision);
            self.record_revision(request, revision);
        }

        let is_branch_unknown = request.branch.is_none();
        let has_rival_branches = is_branch_unknown
            && request.writes.iter().any(|write| write.branch == Some(Branch::Failure));
        for write in &request.writes {
            let details = self.describe_write(request, write, has_rival_branches);
            self.add_write(write, request.revision.unwrap_or(UNKNOWN_REVISION), details);
        }

        if let Some(revision) = request.revision {
            self.last_known_revision = revision;
            self.first_unbounded_change = self.history.changes.len();
        }
    }

    /// Starts a new gapless part if entries are missing before `request`, and counts the
    /// consecutive entries that have the same earliest time.
    fn track_index_and_time(&mut self, request: &Request<'a>) {
        let expected_index = self.last_index.and_then(|index| index.checked_add(1));
        let starts_new_part = expected_index != Some(request.index);
        if starts_new_part {
            self.history.gapless_wal_parts.push(GaplessWalPart::default());
        }
        self.last_index = Some(request.index);

        let time = request.write_time_bounds.not_before.map(|bound| bound.time);
        if time == self.last_entry_time {
            self.same_time_position += 1;
        } else {
            self.same_time_position = 0;
        }
        self.last_entry_time = time;
    }

    /// Sets the upper bound of the revision for the changes that have none yet.
    fn bound_earlier_changes(&mut self, exclusive_max_revision: i64) {
        for change in self.history.changes.iter_mut().skip(self.first_unbounded_change) {
            change.wal_details.exclusive_max_revision = exclusive_max_revision;
        }
    }

    /// Records the time and the request of a proven `revision`, and extends the current gapless
    /// part to it.
    fn record_revision(&mut self, request: &Request<'a>, revision: i64) {
        let history = &mut self.history;
        history
            .revision_times
            .push(RevisionTime { revision, write_time: request.write_time_bounds });

        if let Some(write) = request.writes.first() {
            history.requests.push(RevisionRequest {
                revision,
                index: request.index,
                user: request.user,
                revokes_lease: write.kind == WriteKind::RevokeLease,
            });
        }

        if let Some(current_part) = history.gapless_wal_parts.last_mut() {
            current_part.first_revision.get_or_insert(revision);
            current_part.last_revision = Some(revision);
        }
    }

    /// Returns the details that all changes of `write` share. `has_rival_branches` means that it
    /// is unknown which branch of the transaction ran, and that its failure branch has writes.
    fn describe_write(
        &self,
        request: &Request<'a>,
        write: &Write<'a>,
        has_rival_branches: bool,
    ) -> WalChangeDetails<'a> {
        let is_certain = write.effect == EffectOnKeys::Changed;
        let outcome = if is_certain { request.outcome } else { Outcome::Unknown };

        let undecided_nested_txn =
            if write.effect == EffectOnKeys::Unknown { write.nested } else { None };
        let branch_if_undecided = match undecided_nested_txn {
            Some(nested) => Some(nested.branch),
            None if has_rival_branches => write.branch,
            None => None,
        };

        WalChangeDetails {
            index: request.index,
            write_time: request.write_time_bounds,
            same_time_position: self.same_time_position,
            request_outcome: outcome,
            user: request.user,
            revokes_lease: write.kind == WriteKind::RevokeLease,
            is_conditional: request.is_conditional,
            required_mod_revision: write.required_mod_revision,
            txn_branch: branch_if_undecided,
            nested_transaction: undecided_nested_txn.map(|nested| nested.transaction),
            exclusive_min_revision: request
                .revision
                .map_or(self.last_known_revision, |revision| revision.saturating_sub(1)),
            exclusive_max_revision: request
                .revision
                .map_or(i64::MAX, |revision| revision.saturating_add(1)),
            wal_part_index: self.history.gapless_wal_parts.len().saturating_sub(1),
            ..WalChangeDetails::default()
        }
    }

    /// Adds a change for each key that `write` has or may have changed.
    fn add_write(&mut self, write: &Write<'a>, main_revision: i64, details: WalChangeDetails<'a>) {
        let revision_with_sub = |sub: Option<i64>| Revision {
            main: main_revision,
            sub: sub.unwrap_or(UNKNOWN_SUB_REVISION),
        };

        match write.kind {
            WriteKind::Put => self.add_put(write, revision_with_sub(write.sub), details),
            WriteKind::Delete => {
                self.add_deletion(write.key, revision_with_sub(write.sub), details)
            }
            WriteKind::DeleteRange | WriteKind::RevokeLease => {
                // A comparison is about one key, and says nothing about the other keys.
                let details = WalChangeDetails { required_mod_revision: None, ..details };
                for removed in &write.removed {
                    self.add_deletion(removed.key, revision_with_sub(removed.sub), details);
                }

                let is_effect_unknown = write.effect == EffectOnKeys::Unknown;
                if write.may_remove_others || is_effect_unknown {
                    let uncertain =
                        WalChangeDetails { request_outcome: Outcome::Unknown, ..details };
                    self.add_possible_deletions(write, revision_with_sub(None), uncertain);
                }
            }
        }
    }

    /// Adds a put, and remembers its key and lease for later deletions that cannot name their keys.
    fn add_put(&mut self, write: &Write<'a>, revision: Revision, details: WalChangeDetails<'a>) {
        let certain_lease = if details.certainly_took_effect() { write.lease } else { None };
        self.live_key_leases.insert(write.key, certain_lease);
        let may_have_lease = write.lease != Some(NO_LEASE);
        if may_have_lease {
            self.keys_by_lease.entry(write.lease).or_default().push(write.key);
        }

        let creates_key = write.required_mod_revision == Some(0);
        let inferred_version = write.version.or(creates_key.then_some(1));
        let kv = KeyValueRef {
            key: write.key,
            create_revision: write.create_revision.unwrap_or(UNKNOWN_REVISION),
            mod_revision: revision.main,
            version: inferred_version.unwrap_or(UNKNOWN_VERSION),
            value: write.value.unwrap_or_default(),
            lease: write.lease.unwrap_or_default(),
        };

        let put = Record { key: RecordKey { revision, tombstone: false }, kv };
        let details = WalChangeDetails {
            is_value_unknown: write.value.is_none(),
            is_lease_unknown: write.lease.is_none(),
            ..details
        };
        self.history.changes.push(PastChange::new(put, details));
    }

    fn add_deletion(&mut self, key: &'a [u8], revision: Revision, details: WalChangeDetails<'a>) {
        if details.certainly_took_effect() {
            self.live_key_leases.remove(key);
        }

        let kv = KeyValueRef { key, ..KeyValueRef::default() };
        let tombstone = Record { key: RecordKey { revision, tombstone: true }, kv };
        self.history.changes.push(PastChange::new(tombstone, details));
    }

    /// Adds a deletion for each known key that a range deletion or the end of a lease may have
    /// removed. For a range, one more change stands for the keys that are not known.
    fn add_possible_deletions(
        &mut self,
        write: &Write<'a>,
        revision: Revision,
        details: WalChangeDetails<'a>,
    ) {
        if let Some(current_part) = self.history.gapless_wal_parts.last_mut() {
            current_part.may_have_unlisted_deletions = true;
        }

        let is_range_empty = !is_before_range_end(write.key, write.range_end);
        let affected_keys = if details.revokes_lease {
            self.take_lease_keys(write.lease)
        } else if is_range_empty {
            Vec::new()
        } else {
            let known_keys = self.live_keys_in_range(write.key, write.range_end);
            let range_details = WalChangeDetails { range_end: write.range_end, ..details };
            self.add_deletion(write.key, revision, range_details);
            known_keys
        };

        for key in affected_keys {
            // One possible deletion leaves the key in doubt until its next put, so later ones add
            // nothing.
            let is_first_possible_deletion = self.live_key_leases.remove(key).is_some();
            if is_first_possible_deletion {
                self.add_deletion(key, revision, details);
            }
        }
    }

    /// Takes the keys out of `keys_by_lease` whose last put has `lease` or an uncertain lease.
    fn take_lease_keys(&mut self, lease: Option<i64>) -> Vec<&'a [u8]> {
        const UNKNOWN_LEASE: Option<i64> = None;

        let mut keys = self.keys_by_lease.remove(&lease).unwrap_or_default();
        keys.extend(self.keys_by_lease.remove(&UNKNOWN_LEASE).unwrap_or_default());

        keys.retain(|key| {
            let current_lease = self.live_key_leases.get(key);
            current_lease == Some(&lease) || current_lease == Some(&UNKNOWN_LEASE)
        });
        keys
    }

    fn live_keys_in_range(&self, start: &'a [u8], range_end: &'a [u8]) -> Vec<&'a [u8]> {
        let is_open_ended = range_end == [0];
        let upper_bound = if is_open_ended { Unbounded } else { Excluded(range_end) };
        let entries = self.live_key_leases.range::<&[u8], _>((Included(start), upper_bound));
        entries.map(|(key, _)| *key).collect()
    }
}
