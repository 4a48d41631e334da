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
    /// The comparisons of its own transaction if it is in the success branch, and otherwise none.
    conditions: &'e [Compare],
}

impl Operation<'_> {
    /// Returns the mod revision that the key must have for the operation to run, if a comparison
    /// requires one. 0 means that the key must not exist. Kubernetes always sets such a comparison.
    pub fn required_mod_revision(&self) -> Option<i64> {
        let key = match self.change {
            KeyWrite::Put(put) => &put.key,
            KeyWrite::Delete(delete) => &delete.key,
        };
        self.conditions
            .iter()
            .filter(|condition| condition.key == *key)
            .find_map(compared_mod_revision)
    }
}

/// Returns the mod revision that `condition` requires, if it compares that of a single key for
/// equality.
pub fn compared_mod_revision(condition: &Compare) -> Option<i64> {
    let is_mod = condition.target == CompareTarget::Mod as i32;
    let is_equal = condition.result == CompareResult::Equal as i32;
    let is_single_key = condition.range_end.is_empty();
    (is_mod && is_equal && is_single_key).then_some(match condition.target_union {
        Some(TargetUnion::ModRevision(revision)) => revision,
        _ => 0,
    })
}

impl InternalRaftRequest {
    /// Returns all puts and deletions of the request, including those in both branches of its
    /// transactions, at any depth.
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

    /// Like [`Self::writes`], but returns each write with its conditions.
    pub(crate) fn operations(&self) -> impl Iterator<Item = Operation<'_>> {
        let top_level = self.put.iter().map(KeyWrite::Put);
        let top_level = top_level.chain(self.delete_range.iter().map(KeyWrite::Delete));

        let txns = self.txn.iter().flat_map(TxnRequest::iter).map(|(_, _, txn)| txn);
        let branches = txns.flat_map(|txn| [(&txn.success, &*txn.compare), (&txn.failure, &[])]);
        let in_txns = branches.flat_map(|(ops, conditions)| {
            let changes = ops.iter().filter_map(|op| match op.request.as_ref()? {
                Request::Put(put) => Some(KeyWrite::Put(put)),
                Request::DeleteRange(delete) => Some(KeyWrite::Delete(delete)),
                // The iterator visits nested transactions separately.
                Request::Range(_) | Request::Txn(_) => None,
            });
            changes.map(move |change| Operation { change, conditions })
        });
        top_level.map(|change| Operation { change, conditions: &[] }).chain(in_txns)
    }
}

impl Decoded {
    /// Returns the puts and deletions of the entry. Only a v3 request has any.
    pub(crate) fn operations(&self) -> impl Iterator<Item = Operation<'_>> {
        let request = if let Self::Request(request) = self { Some(request) } else { None };
        request.into_iter().flat_map(|request| request.operations())
    }
}
