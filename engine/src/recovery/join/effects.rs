//! What an entry can have written, in a key space that is only partly known.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    partial_keys::PartialKeySpace,
    slot::{HistoryItem, ItemContent, UnverifiedReason},
};
use crate::{
    formats::pb::{
        kvpb::{Compare, PutRequest},
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::{Request, Txn, TxnId, TxnRequest},
        wire::KeyValueRef,
    },
    input::replay::{kv::Interval, matching::writes::keeps_old_value_or_lease},
    keyspace::schema::Revision,
};

/// Each nested transaction can double the paths through a request.
const MAX_TXNS_PER_REQUEST: usize = 6;

/// The writes on one path through the branches of a request.
type WriteSequence<'r> = Vec<KeyWrite<'r>>;

/// A record that a request writes, or may write if its key exists.
pub(super) struct PredictedRecord<'a> {
    pub item: HistoryItem<'a>,
    pub is_certainly_written: bool,
}

/// Why the effects of an entry cannot be worked out.
#[derive(Debug)]
pub(super) enum UnpredictableRequest {
    Undecodable,
    TooManyNestedTxns,
    BytesNotFoundInEntry,
}

/// The changes on one path through the branches of a request.
#[derive(Default)]
pub(super) struct RequestEffect<'a> {
    pub records: Vec<PredictedRecord<'a>>,
    pub may_delete_unknown_keys: bool,
    pub puts_or_deletes_live_key: bool,
}

impl RequestEffect<'_> {
    pub fn may_write_nothing(&self) -> bool {
        !self.records.iter().any(|record| record.is_certainly_written)
    }

    /// Whether the place of each record within the transaction is certain. A deletion that may not
    /// have happened would shift the others.
    pub fn are_sub_revisions_known(&self) -> bool {
        let is_order_fixed = self.records.len() <= 1
            || self.records.iter().all(|record| record.is_certainly_written);
        is_order_fixed && !self.may_delete_unknown_keys
    }
}

/// The effects that `request` can have as the transaction `revision`, the likeliest first.
pub(super) fn possible_effects<'a>(
    keys: &PartialKeySpace<'a>,
    request: &InternalRaftRequest,
    encoded_request: &'a [u8],
    revision: i64,
) -> Result<Vec<RequestEffect<'a>>, UnpredictableRequest> {
    let write_sequences = match &request.txn {
        Some(txn) if txn.count() > MAX_TXNS_PER_REQUEST => {
            return Err(UnpredictableRequest::TooManyNestedTxns);
        }
        Some(txn) => {
            possible_write_sequences(keys, txn, txn.outermost(), TxnId::OUTERMOST, revision)
        }
        None => vec![request.writes().collect()],
    };

    let mut effects = Vec::new();
    for writes in write_sequences {
        let mut builder = RequestEffectBuilder {
            keys,
            encoded_request,
            revision,
            effect: RequestEffect::default(),
            last_write_by_key: BTreeMap::new(),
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
    Ok(effects)
}

/// Returns the writes on each path that `txn` and its nested transactions can take, the likeliest
/// first.
fn possible_write_sequences<'r>(
    keys: &PartialKeySpace<'_>,
    request: &'r TxnRequest,
    txn: &'r Txn,
    txn_id: TxnId,
    revision: i64,
) -> Vec<WriteSequence<'r>> {
    let mut all_sequences = Vec::new();
    for succeeds in possible_compare_results(keys, &txn.compare, revision) {
        let mut sequences = vec![Vec::new()];
        for op in txn.branch(succeeds) {
            match &op.request {
                Some(Request::Put(put)) => append_to_each(&mut sequences, KeyWrite::Put(put)),
                Some(Request::DeleteRange(delete)) => {
                    append_to_each(&mut sequences, KeyWrite::Delete(delete))
                }
                Some(Request::Txn(nested_id)) => {
                    let Some(nested_txn) = request.nested(txn_id, *nested_id) else { continue };
                    let nested =
                        possible_write_sequences(keys, request, nested_txn, *nested_id, revision);
                    sequences = concat_each_pair(&sequences, &nested);
                }
                _ => {}
            }
        }
        all_sequences.append(&mut sequences);
    }
    all_sequences
}

/// Returns the possible results of `compares`, the likelier first. `true` means success.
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

/// Returns every prefix followed by every suffix.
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

#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteKind {
    Put,
    Delete,
}

/// Simulates the writes of one path through a request, and collects their records.
struct RequestEffectBuilder<'k, 'a> {
    keys: &'k PartialKeySpace<'a>,
    encoded_request: &'a [u8],
    revision: i64,
    effect: RequestEffect<'a>,
    /// The last write of this request to each key. etcd's check for duplicate keys lets some
    /// requests both put and delete a key, for example with a range that has no upper limit.
    last_write_by_key: BTreeMap<&'a [u8], WriteKind>,
}

impl<'a> RequestEffectBuilder<'_, 'a> {
    /// Finds `bytes` in the encoded request and borrows them from there, so that the values of a
    /// whole WAL need no memory beyond its file.
    fn borrow_from_entry(&self, bytes: &[u8]) -> Result<&'a [u8], UnpredictableRequest> {
        memchr::memmem::find(self.encoded_request, bytes)
            .and_then(|offset| self.encoded_request.get(offset..)?.get(..bytes.len()))
            .ok_or(UnpredictableRequest::BytesNotFoundInEntry)
    }

    fn next_record(&self, kv: KeyValueRef<'a>) -> HistoryItem<'a> {
        let revision = Revision { main: self.revision, sub: self.effect.records.len() as i64 };
        let is_tombstone = kv.version == 0;
        HistoryItem::new_record(revision, ItemContent::FromWal(Box::new(kv)), is_tombstone)
    }

    /// Adds `record` to the effect, unless it deletes a key that the request has just deleted.
    fn add_record(&mut self, key: &'a [u8], record: PredictedRecord<'a>) {
        let is_put = !record.item.tombstone;
        self.effect.puts_or_deletes_live_key |=
            is_put || self.keys.look_up_before(key, self.revision).live_record.is_some();

        let write = if is_put { WriteKind::Put } else { WriteKind::Delete };
        let previous_write = self.last_write_by_key.insert(key, write);
        let is_repeated_deletion = !is_put && previous_write == Some(WriteKind::Delete);
        if !is_repeated_deletion {
            self.effect.records.push(record);
        }
    }

    fn last_write_in_request(&self, key: &[u8]) -> Option<WriteKind> {
        self.last_write_by_key.get(key).copied()
    }

    /// Adds the record of `put`. It is unverified as far as it depends on an uncertain earlier
    /// record: always for its version, and for a value or lease that it keeps.
    fn put(&mut self, put: &PutRequest) -> Result<(), UnpredictableRequest> {
        let lookup = self.keys.look_up_before(&put.key, self.revision);
        let is_deleted_by_request = self.last_write_in_request(&put.key) == Some(WriteKind::Delete);
        let old_record = if is_deleted_by_request {
            None
        } else {
            lookup.live_record.and_then(HistoryItem::key_value)
        };
        let new_record = self.record_after_put(put, old_record)?;

        let old_unverified_reason = lookup.live_record.and_then(|item| item.unverified_reason);
        let is_old_value_known = lookup.is_certain_despite_gaps
            && old_record.is_some()
            && matches!(old_unverified_reason, None | Some(UnverifiedReason::KeyVersionUnproven));
        let is_old_version_known = lookup.is_certain_despite_gaps
            && matches!(
                old_unverified_reason,
                None | Some(UnverifiedReason::ValueDamagedInAllCopies)
            );
        let unverified_reason = if keeps_old_value_or_lease(put) && !is_old_value_known {
            Some(UnverifiedReason::RecordIsGuessed)
        } else if is_old_version_known {
            None
        } else {
            Some(UnverifiedReason::KeyVersionUnproven)
        };

        let item = HistoryItem { unverified_reason, ..self.next_record(new_record) };
        self.add_record(new_record.key, PredictedRecord { item, is_certainly_written: true });
        Ok(())
    }

    /// Builds the record that etcd writes for `put` if the key has `old_record`.
    fn record_after_put(
        &self,
        put: &PutRequest,
        old_record: Option<KeyValueRef<'a>>,
    ) -> Result<KeyValueRef<'a>, UnpredictableRequest> {
        Ok(KeyValueRef {
            key: self.borrow_from_entry(&put.key)?,
            value: match old_record {
                Some(old) if put.ignore_value => old.value,
                _ => self.borrow_from_entry(&put.value)?,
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

    /// Deletes the known keys in `range`, including those that this request has put.
    fn delete_range(&mut self, range: Interval<'_>) -> Result<(), UnpredictableRequest> {
        if let Some(key) = range.single() {
            self.delete_key(self.borrow_from_entry(key)?);
            return Ok(());
        }

        let keys = self.keys;
        self.effect.may_delete_unknown_keys |= keys.may_lack_live_keys(self.revision);

        let first_key = self.borrow_from_entry(range.from())?;
        let stored_keys = keys.keys_from(first_key).take_while(|key| range.contains(key));
        let keys_put_by_request = self
            .last_write_by_key
            .iter()
            .filter(|&(key, write)| *write == WriteKind::Put && range.contains(key))
            .map(|(key, _)| *key);
        let keys_in_range = BTreeSet::from_iter(stored_keys.chain(keys_put_by_request));
        for key in keys_in_range {
            self.delete_key(key);
        }
        Ok(())
    }

    /// Adds a tombstone for `key`, unless the key certainly does not exist.
    fn delete_key(&mut self, key: &'a [u8]) {
        let lookup = self.keys.look_up_before(key, self.revision);
        let is_put_by_request = self.last_write_in_request(key) == Some(WriteKind::Put);
        let may_exist =
            is_put_by_request || lookup.live_record.is_some() || !lookup.is_certain_despite_gaps;
        if may_exist {
            let item = self.next_record(tombstone_for(key));
            let is_certainly_written = is_put_by_request || lookup.is_certain_despite_gaps;
            self.add_record(key, PredictedRecord { item, is_certainly_written });
        }
    }

    /// Adds a tombstone for each key whose last known record is live and has `lease`.
    fn revoke_lease(&mut self, lease: i64) {
        let keys = self.keys;
        self.effect.may_delete_unknown_keys |= keys.may_lack_live_keys(self.revision);

        for key in keys.keys_ever_attached_to(lease) {
            let lookup = keys.look_up_before(key, self.revision);
            let live_record = lookup.live_record.and_then(HistoryItem::key_value);
            if live_record.is_some_and(|kv| kv.lease == lease) {
                // A missing record may have given the key another lease.
                let may_have_changed_lease = !lookup.is_certain_despite_gaps;
                let unverified_reason =
                    may_have_changed_lease.then_some(UnverifiedReason::UnreportedGuess);
                let item =
                    HistoryItem { unverified_reason, ..self.next_record(tombstone_for(key)) };
                self.add_record(
                    key,
                    PredictedRecord { item, is_certainly_written: !may_have_changed_lease },
                );
            }
        }
    }
}

fn tombstone_for(key: &[u8]) -> KeyValueRef<'_> {
    KeyValueRef { key, ..KeyValueRef::default() }
}
