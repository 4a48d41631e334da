//! Lists the puts and deletions of a request.

use std::collections::HashMap;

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
    required_mod_revision: Option<i64>,
}

impl Operation<'_> {
    /// Returns the mod revision that the key must have for the operation to run, if a comparison
    /// of its own transaction requires one. 0 means that the key must not exist. Kubernetes always
    /// sets such a comparison.
    pub fn required_mod_revision(&self) -> Option<i64> {
        self.required_mod_revision
    }
}

/// Returns a function that finds the mod revision that `conditions` first require of a key.
fn required_mod_revisions(conditions: &[Compare]) -> impl Fn(&[u8]) -> Option<i64> {
    /// Up to this many comparisons, a search is faster than building a table.
    const FEW: usize = 32;

    let required = conditions.iter().filter_map(|it| Some((&*it.key, compared_mod_revision(it)?)));
    let table =
        (conditions.len() > FEW).then(|| HashMap::<_, _>::from_iter(required.clone().rev()));
    move |key| match &table {
        Some(table) => table.get(key).copied(),
        None => required.clone().find(|(compared, _)| *compared == key).map(|(_, it)| it),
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
        self.operations_with(|_| &[]).map(|operation| operation.change)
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
        self.operations_with(|conditions| conditions)
    }

    /// `considered` selects the comparisons of a transaction that the caller needs.
    fn operations_with(
        &self,
        considered: fn(&[Compare]) -> &[Compare],
    ) -> impl Iterator<Item = Operation<'_>> {
        let top_level = self.put.iter().map(KeyWrite::Put);
        let top_level = top_level.chain(self.delete_range.iter().map(KeyWrite::Delete));

        let txns = self.txn.iter().flat_map(TxnRequest::iter).map(|(_, _, txn)| txn);
        let branches = txns
            .flat_map(move |txn| [(&txn.success, considered(&txn.compare)), (&txn.failure, &[])]);
        let in_txns = branches.flat_map(|(ops, conditions)| {
            let changes = ops.iter().filter_map(|op| match op.request.as_ref()? {
                Request::Put(put) => Some(KeyWrite::Put(put)),
                Request::DeleteRange(delete) => Some(KeyWrite::Delete(delete)),
                // The iterator visits nested transactions separately.
                Request::Range(_) | Request::Txn(_) => None,
            });
            let required = required_mod_revisions(conditions);
            changes.map(move |change| {
                let key = match change {
                    KeyWrite::Put(put) => &put.key,
                    KeyWrite::Delete(delete) => &delete.key,
                };
                Operation { change, required_mod_revision: required(key) }
            })
        });
        top_level.map(|change| Operation { change, required_mod_revision: None }).chain(in_txns)
    }
}

impl Decoded {
    /// Returns the puts and deletions of the entry. Only a v3 request has any.
    pub(crate) fn operations(&self) -> impl Iterator<Item = Operation<'_>> {
        let request = if let Self::Request(request) = self { Some(request) } else { None };
        request.into_iter().flat_map(|request| request.operations())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_comparison_of_a_key_counts_among_few_and_many() {
        for count in [4, 100] {
            let conditions = Vec::from_iter((0..count).map(|number: u8| Compare {
                target: CompareTarget::Mod as i32,
                key: vec![number / 2],
                target_union: Some(TargetUnion::ModRevision(number.into())),
                ..Compare::default()
            }));
            let required = required_mod_revisions(&conditions);
            assert_eq!([required(&[1]), required(&[200])], [Some(2), None]);
        }
    }
}
