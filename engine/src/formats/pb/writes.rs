//! Lists the puts and deletions of a request.

use super::{
    entry::Decoded,
    kvpb::{Compare, CompareResult, CompareTarget, TargetUnion},
    requestpb::{InternalRaftRequest, KeyWrite},
    txnpb::{Request, TxnRequest},
};

/// A put or deletion in a request.
#[derive(Clone, Copy, Debug)]
pub struct Operation<'e> {
    pub change: KeyWrite<'e>,
    /// The conditions that must all hold for it, as far as its own transaction has such.
    conditions: &'e [Compare],
}

impl Operation<'_> {
    /// The operation only happens if this is the revision of its key, 0 for a key that does not exist. Kubernetes always sets
    /// this.
    pub fn demands(&self) -> Option<i64> {
        let key = match self.change {
            KeyWrite::Put(put) => &put.key,
            KeyWrite::Delete(delete) => &delete.key,
        };
        self.conditions.iter().filter(|one| one.key == *key).find_map(demanded)
    }
}

/// Returns the revision that a condition requires for its key.
pub fn demanded(condition: &Compare) -> Option<i64> {
    let is_mod = condition.target == CompareTarget::Mod as i32;
    let is_equal = condition.result == CompareResult::Equal as i32;
    let single = condition.range_end.is_empty();
    (is_mod && is_equal && single).then_some(match condition.target_union {
        Some(TargetUnion::ModRevision(revision)) => revision,
        _ => 0,
    })
}

impl InternalRaftRequest {
    /// All puts and deletions of the request, including those in both branches of its transactions, at any depth.
    pub fn writes(&self) -> impl Iterator<Item = KeyWrite<'_>> {
        self.operations().map(|operation| operation.change)
    }

    /// Whether the request can change a key. Both branches of a transaction count, and so does the
    /// revocation of a lease, which deletes its keys.
    pub(crate) fn may_create_revision(&self) -> bool {
        self.lease_revoke.is_some() || self.writes().next().is_some()
    }

    /// Whether some of its operations may not run although etcd accepts the request.
    pub(crate) fn has_branches(&self) -> bool {
        let mut txns = self.txn.iter().flat_map(TxnRequest::iter);
        txns.any(|(_, _, txn)| !txn.compare.is_empty() || !txn.failure.is_empty())
    }

    /// The same with their conditions.
    pub(crate) fn operations(&self) -> impl Iterator<Item = Operation<'_>> {
        let alone = self.put.iter().map(KeyWrite::Put);
        let alone = alone.chain(self.delete_range.iter().map(KeyWrite::Delete));
        let txns = self.txn.iter().flat_map(TxnRequest::iter).map(|(_, _, txn)| txn);
        let branches = txns.flat_map(|txn| [(&txn.success, &*txn.compare), (&txn.failure, &[])]);
        let within = branches.flat_map(|(ops, conditions)| {
            let changes = ops.iter().filter_map(|op| match op.request.as_ref()? {
                Request::Put(put) => Some(KeyWrite::Put(put)),
                Request::DeleteRange(delete) => Some(KeyWrite::Delete(delete)),
                // The iterator visits nested transactions separately.
                Request::Range(_) | Request::Txn(_) => None,
            });
            changes.map(move |change| Operation { change, conditions })
        });
        alone.map(|change| Operation { change, conditions: &[] }).chain(within)
    }
}

impl Decoded {
    /// The operations of the entry, if it is a request.
    pub(crate) fn operations(&self) -> impl Iterator<Item = Operation<'_>> {
        let request = if let Self::Request(request) = self { Some(request) } else { None };
        request.into_iter().flat_map(|request| request.operations())
    }
}
