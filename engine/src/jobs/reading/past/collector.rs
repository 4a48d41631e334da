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
            let was_replaced_by_later_leader = request.outcome == Outcome::Overruled;
            if !was_replaced_by_later_leader && !is_after_last_index {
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

fn retain_relevant_writes<'a>(request: &mut Request<'a>, is_key_wanted: &dyn Fn(&'a [u8]) -> bool) {
    request.writes.retain_mut(|write| {
        write.removed.retain(|removed| is_key_wanted(removed.key));

        let affects_single_key = matches!(write.kind, WriteKind::Put | WriteKind::Delete);
        write.effect != EffectOnKeys::Unchanged && (!affects_single_key || is_key_wanted(write.key))
    });
}

/// Takes the requests of a WAL in order.
#[derive(Default)]
struct ChangeCollector<'a> {
    history: WalHistory<'a>,
    last_index: Option<u64>,
    /// The earliest time at which the last entry can have been written.
    last_entry_time: Option<Time>,
    position_among_same_time_entries: u64,
    last_known_revision: i64,
    /// An index into the changes. No request with a known revision follows those from here on yet.
    first_change_without_max_revision: usize,
    /// The keys that may exist, each with its lease if that is certain.
    lease_by_possibly_live_key: BTreeMap<&'a [u8], Option<i64>>,
    /// The keys that were put with each lease, or with an unknown one.
    keys_by_lease: HashMap<Option<i64>, Vec<&'a [u8]>>,
}

impl<'a> ChangeCollector<'a> {
    fn add_request(&mut self, request: &Request<'a>) {
        self.track_index_and_time(request);
        if let Some(revision) = request.revision {
            self.set_max_revision_of_earlier_changes(revision);
            self.record_revision_created_by(request, revision);
        }

        let is_branch_unknown = request.branch.is_none();
        let is_undecided_txn_with_failure_writes = is_branch_unknown
            && request.writes.iter().any(|write| write.branch == Some(Branch::Failure));
        for write in &request.writes {
            let details = self.describe_write(request, write, is_undecided_txn_with_failure_writes);
            self.add_write(write, request.revision.unwrap_or(UNKNOWN_REVISION), details);
        }

        if let Some(revision) = request.revision {
            self.last_known_revision = revision;
            self.first_change_without_max_revision = self.history.changes.len();
        }
    }

    fn track_index_and_time(&mut self, request: &Request<'a>) {
        let expected_index = self.last_index.and_then(|index| index.checked_add(1));
        let starts_new_part = expected_index != Some(request.index);
        if starts_new_part {
            self.history.gapless_wal_parts.push(GaplessWalPart::default());
        }
        self.last_index = Some(request.index);

        let time = request.write_time_bounds.not_before.map(|bound| bound.time);
        if time == self.last_entry_time {
            self.position_among_same_time_entries += 1;
        } else {
            self.position_among_same_time_entries = 0;
        }
        self.last_entry_time = time;
    }

    fn set_max_revision_of_earlier_changes(&mut self, exclusive_max_revision: i64) {
        for change in self.history.changes.iter_mut().skip(self.first_change_without_max_revision) {
            change.wal_details.exclusive_max_revision = exclusive_max_revision;
        }
    }

    fn record_revision_created_by(&mut self, request: &Request<'a>, revision: i64) {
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

    fn describe_write(
        &self,
        request: &Request<'a>,
        write: &Write<'a>,
        is_undecided_txn_with_failure_writes: bool,
    ) -> WalChangeDetails<'a> {
        let has_certainly_changed_store = write.effect == EffectOnKeys::Changed;
        let outcome = if has_certainly_changed_store { request.outcome } else { Outcome::Unknown };

        let undecided_nested_txn =
            if write.effect == EffectOnKeys::Unknown { write.nested } else { None };
        let branch_if_undecided = match undecided_nested_txn {
            Some(nested) => Some(nested.branch),
            None if is_undecided_txn_with_failure_writes => write.branch,
            None => None,
        };

        WalChangeDetails {
            index: request.index,
            write_time: request.write_time_bounds,
            position_among_same_time_entries: self.position_among_same_time_entries,
            request_outcome: outcome,
            user: request.user,
            revokes_lease: write.kind == WriteKind::RevokeLease,
            is_conditional: request.is_conditional,
            mod_revision_required_by_txn: write.required_mod_revision,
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

    fn add_write(&mut self, write: &Write<'a>, main_revision: i64, details: WalChangeDetails<'a>) {
        let revision_with = |sub: Option<i64>| Revision {
            main: main_revision,
            sub: sub.unwrap_or(UNKNOWN_SUB_REVISION),
        };

        match write.kind {
            WriteKind::Put => self.add_put(write, revision_with(write.sub), details),
            WriteKind::Delete => self.add_deletion(write.key, revision_with(write.sub), details),
            WriteKind::DeleteRange | WriteKind::RevokeLease => {
                // A comparison is about one key, and says nothing about the other keys.
                let details = WalChangeDetails { mod_revision_required_by_txn: None, ..details };
                for removed in &write.removed {
                    self.add_deletion(removed.key, revision_with(removed.sub), details);
                }

                let is_unknown_whether_anything_was_deleted = write.effect == EffectOnKeys::Unknown;
                if write.may_remove_others || is_unknown_whether_anything_was_deleted {
                    let uncertain =
                        WalChangeDetails { request_outcome: Outcome::Unknown, ..details };
                    let unknown_sub_revision = None;
                    self.add_keys_possibly_deleted_by_range_or_lease(
                        write,
                        revision_with(unknown_sub_revision),
                        uncertain,
                    );
                }
            }
        }
    }

    fn add_put(&mut self, write: &Write<'a>, revision: Revision, details: WalChangeDetails<'a>) {
        let certain_lease = if details.certainly_took_effect() { write.lease } else { None };
        self.lease_by_possibly_live_key.insert(write.key, certain_lease);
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
            self.lease_by_possibly_live_key.remove(key);
        }

        let kv = KeyValueRef { key, ..KeyValueRef::default() };
        let tombstone = Record { key: RecordKey { revision, tombstone: true }, kv };
        self.history.changes.push(PastChange::new(tombstone, details));
    }

    /// Adds one for each key that a range deletion or the end of a lease may have removed.
    fn add_keys_possibly_deleted_by_range_or_lease(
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
            self.take_keys_possibly_attached_to(write.lease)
        } else if is_range_empty {
            Vec::new()
        } else {
            let known_keys = self.live_keys_in_range(write.key, write.range_end);
            let placeholder_for_unknown_keys =
                WalChangeDetails { range_end: write.range_end, ..details };
            self.add_deletion(write.key, revision, placeholder_for_unknown_keys);
            known_keys
        };

        for key in affected_keys {
            // One possible deletion leaves the key in doubt until its next put, so later ones add
            // nothing.
            let is_first_possible_deletion = self.lease_by_possibly_live_key.remove(key).is_some();
            if is_first_possible_deletion {
                self.add_deletion(key, revision, details);
            }
        }
    }

    fn take_keys_possibly_attached_to(&mut self, lease: Option<i64>) -> Vec<&'a [u8]> {
        const UNKNOWN_LEASE: Option<i64> = None;

        let mut keys = self.keys_by_lease.remove(&lease).unwrap_or_default();
        keys.extend(self.keys_by_lease.remove(&UNKNOWN_LEASE).unwrap_or_default());

        keys.retain(|key| {
            let current_lease = self.lease_by_possibly_live_key.get(key);
            current_lease == Some(&lease) || current_lease == Some(&UNKNOWN_LEASE)
        });
        keys
    }

    fn live_keys_in_range(&self, start: &'a [u8], range_end: &'a [u8]) -> Vec<&'a [u8]> {
        let is_open_ended = range_end == [0];
        let upper_bound = if is_open_ended { Unbounded } else { Excluded(range_end) };
        let entries =
            self.lease_by_possibly_live_key.range::<&[u8], _>((Included(start), upper_bound));
        entries.map(|(key, _)| *key).collect()
    }
}
