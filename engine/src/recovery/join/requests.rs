//! What a request shows about its outcome, without any knowledge of the key space.

use crate::{
    formats::pb::{
        entry::Decoded,
        kvpb::PutRequest,
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::{Request, TxnRequest},
        wire::{EntryRef, KeyValueRef},
    },
    input::replay::{
        kv::Interval,
        matching::writes::{keeps_old_value_or_lease, needs_no_lease_or_old_record},
    },
};

pub(super) fn decode_request(entry: &EntryRef<'_>) -> Option<InternalRaftRequest> {
    match Decoded::from_entry(entry) {
        Decoded::Request(request) => Some(*request),
        _ => None,
    }
}

pub(super) fn can_create_revision(request: &InternalRaftRequest) -> bool {
    request.lease_revoke.is_some() || request.writes().next().is_some()
}

/// Assumes that the server admits `request`.
pub(super) fn always_creates_revision(request: &InternalRaftRequest) -> bool {
    let mut txns = request.txn.iter().flat_map(TxnRequest::iter);
    let is_unconditional = txns.all(|(.., txn)| txn.compare.is_empty() && txn.failure.is_empty());

    is_unconditional
        && request
            .writes()
            .any(|write| matches!(write, KeyWrite::Put(put) if needs_no_lease_or_old_record(put)))
}

/// Whether `request` needs a lease that is not known to exist, an old record, or an old revision.
pub(super) fn request_may_fail(
    request: &InternalRaftRequest,
    lease_exists: impl Fn(i64) -> bool,
) -> bool {
    let put_may_fail = |put: &PutRequest| {
        keeps_old_value_or_lease(put) || (put.lease != 0 && !lease_exists(put.lease))
    };
    request.writes().any(|write| matches!(write, KeyWrite::Put(put) if put_may_fail(put)))
        || reads_at_fixed_revision(request)
}

fn reads_at_fixed_revision(request: &InternalRaftRequest) -> bool {
    let mut ops = request.txn.iter().flat_map(TxnRequest::iter).flat_map(|(.., txn)| txn.ops());
    ops.any(|op| matches!(&op.request, Some(Request::Range(range)) if range.revision != 0))
}

pub(super) fn can_have_written(
    request: &InternalRaftRequest,
    is_tombstone: bool,
    record: &KeyValueRef<'_>,
) -> bool {
    let matches_record = |write: KeyWrite<'_>| match write {
        KeyWrite::Put(put) => {
            !is_tombstone
                && put.key == record.key
                && (put.ignore_value || put.value == record.value)
        }
        KeyWrite::Delete(delete) => {
            is_tombstone && Interval::new(&delete.key, &delete.range_end).contains(record.key)
        }
    };

    request.writes().any(matches_record) || (is_tombstone && request.lease_revoke.is_some())
}
