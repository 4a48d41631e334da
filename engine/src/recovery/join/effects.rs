//! What an entry can have written, in a key space that is only partly known.

use std::collections::BTreeSet;

use super::{
    partial_keys::PartialKeySpace,
    slot::{ItemContent, MissingRecords, RecordOrMarker, UnverifiedReason},
};
use crate::{
    formats::pb::{
        kvpb::{Compare, PutRequest},
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::{Request, TxnId, TxnRequest},
        wire::KeyValueRef,
    },
    input::replay::{kv::Interval, matching::writes::keeps as keeps_old_value_or_lease},
    keyspace::schema::Revision,
};

/// Each nested transaction can double the paths through a request.
const MAX_TXNS_PER_REQUEST: usize = 6;

/// The writes on one path through the branches of a request.
type WriteSequence<'r> = Vec<KeyWrite<'r>>;

pub(super) struct PredictedRecord<'a> {
    pub item: RecordOrMarker<'a>,
    pub is_certainly_written: bool,
}

/// The changes on one path through the branches of a request.
#[derive(Default)]
pub(super) struct RequestEffect<'a> {
    pub records: Vec<PredictedRecord<'a>>,
    pub may_delete_lost_keys: bool,
    pub puts_or_deletes_live_key: bool,
}

impl RequestEffect<'_> {
    pub fn may_write_nothing(&self) -> bool {
        !self.records.iter().any(|record| record.is_certainly_written)
    }

    pub fn are_sub_revisions_known(&self) -> bool {
        let is_order_fixed = self.records.len() <= 1
            || self.records.iter().all(|record| record.is_certainly_written);
        is_order_fixed && !self.may_delete_lost_keys
    }
}

/// The effects that `request` can have as the transaction `revision`, the likeliest first. Returns
/// `None` if there are too many.
pub(super) fn possible_effects<'a>(
    keys: &PartialKeySpace<'a>,
    request: &InternalRaftRequest,
    entry_data: &'a [u8],
    revision: i64,
) -> Option<Vec<RequestEffect<'a>>> {
    let write_sequences = match &request.txn {
        Some(txn) if txn.count() > MAX_TXNS_PER_REQUEST => return None,
        Some(txn) => {
            let unused_parent_id = TxnId::OUTERMOST;
            possible_write_sequences(keys, txn, unused_parent_id, TxnId::OUTERMOST, revision)
        }
        None => vec![request.writes().collect()],
    };

    let mut effects = Vec::new();
    for writes in write_sequences {
        let mut builder = RequestEffectBuilder {
            keys,
            entry_data,
            revision,
            effect: RequestEffect::default(),
            written_keys: BTreeSet::new(),
        };
        for write in writes {
            match write {
                KeyWrite::Put(put) => builder.put(put)?,
                KeyWrite::Delete(delete) => {
                    builder.delete_range(Interval::new(&delete.key, &delete.range_end))?
                }
            }
        }
        if let Some(revoke) = request.lease_revoke {
            builder.revoke_lease(revoke.id);
        }
        effects.push(builder.effect);
    }
    Some(effects)
}

/// The likeliest comes first.
fn possible_write_sequences<'r>(
    keys: &PartialKeySpace<'_>,
    request: &'r TxnRequest,
    parent_id: TxnId,
    txn_id: TxnId,
    revision: i64,
) -> Vec<WriteSequence<'r>> {
    let txn = if txn_id == TxnId::OUTERMOST {
        Some(request.outermost())
    } else {
        request.nested(parent_id, txn_id)
    };
    let Some(txn) = txn else { return vec![Vec::new()] };

    let mut all_sequences = Vec::new();
    for succeeds in possible_compare_results(keys, &txn.compare, revision) {
        let mut sequences = vec![Vec::new()];
        for op in txn.branch(succeeds) {
            match &op.request {
                Some(Request::Put(put)) => append_to_each(&mut sequences, KeyWrite::Put(put)),
                Some(Request::DeleteRange(delete)) => {
                    append_to_each(&mut sequences, KeyWrite::Delete(delete))
                }
                Some(Request::Txn(nested_id)) if *nested_id > txn_id => {
                    let nested =
                        possible_write_sequences(keys, request, txn_id, *nested_id, revision);
                    sequences = concat_each_pair(&sequences, &nested);
                }
                _ => {}
            }
        }
        all_sequences.append(&mut sequences);
    }
    all_sequences
}

/// Whether a transaction with these `compares` succeeds. The likelier result comes first.
fn possible_compare_results(
    keys: &PartialKeySpace<'_>,
    compares: &[Compare],
    revision: i64,
) -> Vec<bool> {
    let mut likely_succeeds = true;
    let mut are_all_certain = true;

    for compare in compares {
        let outcome = keys.evaluate_compare(compare, revision);
        let certainly_fails = outcome.is_certain && !outcome.likely_holds;
        if certainly_fails {
            return vec![false];
        }
        likely_succeeds &= outcome.likely_holds;
        are_all_certain &= outcome.is_certain;
    }

    if are_all_certain { vec![likely_succeeds] } else { vec![likely_succeeds, !likely_succeeds] }
}

fn append_to_each<'r>(sequences: &mut [WriteSequence<'r>], write: KeyWrite<'r>) {
    for sequence in sequences {
        sequence.push(write);
    }
}

fn concat_each_pair<'r>(
    prefixes: &[WriteSequence<'r>],
    suffixes: &[WriteSequence<'r>],
) -> Vec<WriteSequence<'r>> {
    let mut sequences = Vec::new();
    for prefix in prefixes {
        for suffix in suffixes {
            sequences.push([prefix.as_slice(), suffix].concat());
        }
    }
    sequences
}

struct RequestEffectBuilder<'k, 'a> {
    keys: &'k PartialKeySpace<'a>,
    entry_data: &'a [u8],
    revision: i64,
    effect: RequestEffect<'a>,
    written_keys: BTreeSet<&'a [u8]>,
}

impl<'a> RequestEffectBuilder<'_, 'a> {
    /// The same bytes in the WAL's file, so that the values of a whole WAL need no memory.
    fn try_borrow_from_wal_entry(&self, bytes: &[u8]) -> Option<&'a [u8]> {
        let offset = memchr::memmem::find(self.entry_data, bytes)?;
        self.entry_data.get(offset..)?.get(..bytes.len())
    }

    fn add_record(
        &mut self,
        kv: KeyValueRef<'a>,
        unverified_reason: Option<UnverifiedReason>,
        is_certainly_written: bool,
    ) {
        let tombstone = kv.version == 0;
        self.effect.puts_or_deletes_live_key |=
            !tombstone || self.keys.look_up_before(kv.key, self.revision).live_record.is_some();

        let is_first_write_of_key = self.written_keys.insert(kv.key);
        let is_repeated_deletion = tombstone && !is_first_write_of_key;
        if is_repeated_deletion {
            return;
        }

        let revision = Revision { main: self.revision, sub: self.effect.records.len() as i64 };
        let content = ItemContent::FromWal(Box::new(kv));
        let item = RecordOrMarker {
            tombstone,
            content,
            unverified_reason,
            ..RecordOrMarker::without_record(revision, MissingRecords::NONE)
        };
        self.effect.records.push(PredictedRecord { item, is_certainly_written });
    }

    fn put(&mut self, put: &PutRequest) -> Option<()> {
        let lookup = self.keys.look_up_before(&put.key, self.revision);
        let old_record = lookup.live_record.and_then(RecordOrMarker::key_value);
        let new_record = self.record_after_put(put, old_record)?;

        let old_unverified_reason = lookup.live_record.and_then(|item| item.unverified_reason);
        let is_old_value_known = lookup.is_certain
            && old_record.is_some()
            && matches!(old_unverified_reason, None | Some(UnverifiedReason::KeyVersionUnproven));
        let is_old_version_known = lookup.is_certain
            && matches!(
                old_unverified_reason,
                None | Some(UnverifiedReason::ValueDamagedInAllCopies)
            );
        let unverified_reason = if keeps_old_value_or_lease(put) && !is_old_value_known {
            Some(UnverifiedReason::WriteIsGuessed)
        } else if is_old_version_known {
            None
        } else {
            Some(UnverifiedReason::KeyVersionUnproven)
        };

        let is_certainly_written = true;
        self.add_record(new_record, unverified_reason, is_certainly_written);
        Some(())
    }

    fn record_after_put(
        &self,
        put: &PutRequest,
        old_record: Option<KeyValueRef<'a>>,
    ) -> Option<KeyValueRef<'a>> {
        Some(KeyValueRef {
            key: self.try_borrow_from_wal_entry(&put.key)?,
            value: match old_record {
                Some(old) if put.ignore_value => old.value,
                _ => self.try_borrow_from_wal_entry(&put.value)?,
            },
            lease: match old_record {
                Some(old) if put.ignore_lease => old.lease,
                _ => put.lease,
            },
            create_revision: old_record.map_or(self.revision, |old| old.create_revision),
            mod_revision: self.revision,
            version: old_record.map_or(1, |old| old.version.saturating_add(1)),
        })
    }

    fn delete_range(&mut self, range: Interval<'_>) -> Option<()> {
        if let Some(key) = range.single() {
            self.delete_key(self.try_borrow_from_wal_entry(key)?);
            return Some(());
        }

        let keys = self.keys;
        self.effect.may_delete_lost_keys |= keys.may_have_lost_live_keys_before(self.revision);

        let first_key = self.try_borrow_from_wal_entry(range.from())?;
        for key in keys.keys_from(first_key).take_while(|key| range.contains(key)) {
            self.delete_key(key);
        }
        Some(())
    }

    fn delete_key(&mut self, key: &'a [u8]) {
        let lookup = self.keys.look_up_before(key, self.revision);
        let may_exist = lookup.live_record.is_some() || !lookup.is_certain;
        if may_exist {
            let is_certainly_deleted = lookup.is_certain;
            let content_unverified_reason = None;
            self.add_record(tombstone_for(key), content_unverified_reason, is_certainly_deleted);
        }
    }

    fn revoke_lease(&mut self, lease: i64) {
        let keys = self.keys;
        self.effect.may_delete_lost_keys |= keys.may_have_lost_live_keys_before(self.revision);

        for key in keys.keys_ever_attached_to(lease) {
            let lookup = keys.look_up_before(key, self.revision);
            let live_record = lookup.live_record.and_then(RecordOrMarker::key_value);
            if live_record.is_some_and(|kv| kv.lease == lease) {
                // A missing record may have given the key another lease.
                let may_have_changed_lease = !lookup.is_certain;
                let unverified_reason =
                    may_have_changed_lease.then_some(UnverifiedReason::LaterWriteMayBeLost);
                let is_certainly_deleted = !may_have_changed_lease;
                self.add_record(tombstone_for(key), unverified_reason, is_certainly_deleted);
            }
        }
    }
}

fn tombstone_for(key: &[u8]) -> KeyValueRef<'_> {
    KeyValueRef { key, ..KeyValueRef::default() }
}
