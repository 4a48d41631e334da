//! Finds transactions that would change a key twice, which etcd refuses.
//!
//! Source: etcd `server/etcdserver/api/v3rpc/key.go` (`checkIntervals`).

use std::collections::{BTreeMap, BTreeSet};

use super::Error;
use crate::formats::pb::txnpb::{Request, TxnId, TxnRequest};

/// The keys that a branch can change.
#[derive(Debug, Default)]
struct ChangedKeys<'t> {
    puts: BTreeSet<&'t [u8]>,
    deletions: Ranges<'t>,
}

/// A set of keys and ranges of keys.
#[derive(Debug, Default)]
struct Ranges<'t> {
    keys: BTreeSet<&'t [u8]>,
    /// The start of each range with its exclusive end. They do not overlap.
    ranges: BTreeMap<&'t [u8], &'t [u8]>,
}

/// Refuses a transaction if one of its branches could put a key twice, or put and delete it.
pub(super) fn check(request: &TxnRequest) -> Result<(), Error> {
    // This has the keys of both branches of each transaction. Nested transactions are visited
    // first, so their keys are known when their parent needs them.
    let mut by_txn: Vec<[ChangedKeys<'_>; 2]> = Vec::new();
    by_txn.resize_with(request.count(), Default::default);
    for (id, txn) in request.innermost_first() {
        let branches = [true, false].map(|success| txn.branch(success));
        let mut changed: [ChangedKeys<'_>; 2] = Default::default();
        for (ops, changed) in branches.into_iter().zip(&mut changed) {
            let requests = || ops.iter().filter_map(|op| op.request.as_ref());
            for deletion in requests() {
                if let Request::DeleteRange(deletion) = deletion {
                    changed.deletions.add(&deletion.key, &deletion.range_end);
                }
            }
            for nested in requests() {
                if let Request::Txn(nested) = nested {
                    changed.add_nested(take_nested(&mut by_txn, id, *nested))?;
                }
            }
            for put in requests() {
                if let Request::Put(put) = put {
                    changed.put(&put.key)?;
                }
            }
        }
        if let Some(slot) = by_txn.get_mut(id.index()) {
            *slot = changed;
        }
    }
    Ok(())
}

/// Takes the branches of the nested transaction `id` out of `by_txn`. They are empty unless `id`
/// comes after `parent`, as that of a nested transaction must.
fn take_nested<'t>(
    by_txn: &mut [[ChangedKeys<'t>; 2]],
    parent: TxnId,
    id: TxnId,
) -> [ChangedKeys<'t>; 2] {
    let nested = by_txn.get_mut(id.index()).filter(|_| id > parent);
    nested.map(std::mem::take).unwrap_or_default()
}

impl<'t> ChangedKeys<'t> {
    /// Records a put, and fails if the branch already puts or deletes `key`.
    fn put(&mut self, key: &'t [u8]) -> Result<(), Error> {
        if self.deletions.contains(key) || !self.puts.insert(key) {
            return Err(Error::DuplicateKey);
        }
        Ok(())
    }

    /// Adds the branches of a nested transaction. Only one of them is executed, so both may put the
    /// same key.
    fn add_nested(&mut self, branches: [Self; 2]) -> Result<(), Error> {
        let [then, otherwise] = branches;
        let all_puts: BTreeSet<&[u8]> = then.puts.union(&otherwise.puts).copied().collect();
        all_puts.into_iter().try_for_each(|key| self.put(key))?;
        for deletions in [then.deletions, otherwise.deletions] {
            self.deletions.keys.extend(deletions.keys);
            for (start, end) in deletions.ranges {
                self.deletions.add(start, end);
            }
        }
        Ok(())
    }
}

impl<'t> Ranges<'t> {
    /// Adds the keys of a deletion, and merges ranges that touch. Like etcd, this overlooks a range
    /// without an end: etcd takes the zero byte, which stands for no end, as the actual end.
    fn add(&mut self, key: &'t [u8], range_end: &'t [u8]) {
        if range_end.is_empty() {
            self.keys.insert(key);
        }
        if key >= range_end {
            return;
        }

        let (mut start, mut end) = (key, range_end);
        if let Some((earlier_start, other_end)) = self.ranges.range(..=start).next_back()
            && *other_end >= start
        {
            (start, end) = (earlier_start, end.max(other_end));
        }
        while let Some((later_start, other_end)) = self.ranges.range(start..=end).next() {
            let (later_start, other_end) = (*later_start, *other_end);
            end = end.max(other_end);
            self.ranges.remove(later_start);
        }
        self.ranges.insert(start, end);
    }

    fn contains(&self, key: &'t [u8]) -> bool {
        let before = self.ranges.range(..=key).next_back();
        self.keys.contains(key) || before.is_some_and(|(_, end)| key < *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::pb::{
        kvpb::{DeleteRangeRequest, PutRequest},
        txnpb::{RequestOp, Txn},
    };

    fn put(key: &str) -> RequestOp {
        Request::Put(PutRequest { key: key.into(), ..PutRequest::default() }).into()
    }

    fn delete(key: &str, range_end: &str) -> RequestOp {
        let (key, range_end) = (key.into(), range_end.into());
        Request::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false }).into()
    }

    fn is_refused(success: Vec<RequestOp>) -> bool {
        check(&Txn { success, ..Txn::default() }.into()).is_err()
    }

    #[test]
    fn a_key_is_changed_once() {
        assert!(is_refused(vec![put("a"), put("a")]) && !is_refused(vec![put("a"), put("b")]));
        assert!(is_refused(vec![put("a"), delete("a", "")]));
        assert!(!is_refused(vec![delete("a", "b"), put("b"), delete("a", "b")]));
        let ranges =
            || vec![delete("c", "e"), delete("a", "b"), delete("d", "f"), delete("b", "c")];
        for (key, refused) in [("a", true), ("b", true), ("ez", true), ("f", false)] {
            assert_eq!(is_refused([ranges(), vec![put(key)]].concat()), refused, "{key}");
        }
        assert!(!is_refused(vec![delete("a", "\0"), put("b")]), "etcd accepts this");
    }

    #[test]
    fn only_one_branch_of_a_nested_transaction_is_executed() {
        let nested = |then: Vec<RequestOp>, otherwise: Vec<RequestOp>, ops: Vec<RequestOp>| {
            let mut request = TxnRequest::from(Txn { success: ops, ..Txn::default() });
            let txn = Txn { success: then, failure: otherwise, ..Txn::default() };
            request.nest(TxnId::OUTERMOST, true, txn);
            check(&request).is_err()
        };
        assert!(!nested(vec![put("a")], vec![put("a")], vec![put("b")]));
        assert!(nested(vec![put("a")], vec![], vec![put("a")]));
        assert!(nested(vec![], vec![delete("a", "c")], vec![put("b")]));
        assert!(nested(vec![put("b")], vec![], vec![delete("a", "c")]));
    }
}
