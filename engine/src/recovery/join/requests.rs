//! What a request shows about its outcome, without any knowledge of the key space.

use crate::{
    formats::pb::{
        kvpb::PutRequest,
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::{Request, TxnRequest},
    },
    input::replay::matching::writes::{keeps_old_value_or_lease, needs_no_lease_or_old_record},
};

/// Whether `request` has no comparison and a put that cannot fail, so that it creates a revision
/// whatever the key space holds. This assumes that the server admits it.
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
