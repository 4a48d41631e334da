//! Applies transactions: evaluates their conditions, selects the branches, checks their operations
//! and executes them.
//!
//! Conditions and checks see the state before the transaction, even in nested transactions. See
//! [`Reads`] for a difference between members. Source: etcd `server/etcdserver/{apply,server}.go`,
//! `server/etcdserver/txn/txn.go`.

use super::{
    Line, Refusal, Rules,
    error::Error,
    kv::{Condition, Interval, KeyValues, Keys, Write},
    lease::Leases,
};
use crate::{
    formats::pb::{
        kvpb::{PutRequest, RangeRequest},
        txnpb::{Request, RequestOp, Txn, TxnId, TxnRequest},
    },
    keyspace::mvcc,
};

/// How many bytes of values all entries together may copy from existing keys.
const MAX_COPIED_BYTES: u64 = 1 << 30;

/// What a server does with the reads at the top level of a transaction.
///
/// Up to 3.6, only the member that received the transaction has a client to answer. The others, and
/// every member that replays its log, drop these reads first. If such a read is refused, only the
/// first member refuses the transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reads {
    /// The server checks them, and refuses the transaction if one of them is not allowed.
    Checked,
    /// The server ignores them.
    Dropped,
}

impl Reads {
    /// What a server of `line` does when it replays its log.
    pub fn of(line: Line) -> Self {
        if line < Line::V3_7 { Self::Dropped } else { Self::Checked }
    }

    /// Whether the operation `op` of the transaction `txn` is ignored.
    pub fn ignore(self, txn: TxnId, op: &RequestOp) -> bool {
        let is_read = txn == TxnId::OUTERMOST && matches!(op.request, Some(Request::Range(_)));
        self == Self::Dropped && is_read
    }
}

/// If the outcome of a transaction may depend on [`Reads`], returns the first keys that it can
/// change. That needs a write, and a top-level read that can fail: one at a given revision, or any
/// read if `is_auth_enabled`.
pub fn keys_depending_on_reads(txn: &TxnRequest, is_auth_enabled: bool) -> Option<Vec<Vec<u8>>> {
    const MAX_KEYS: usize = 3;
    let can_fail = |op: &RequestOp| match &op.request {
        Some(Request::Range(range)) => is_auth_enabled || range.revision != 0,
        _ => false,
    };
    if !txn.outermost().ops().any(can_fail) {
        return None;
    }

    let written_key = |op: &RequestOp| match &op.request {
        Some(Request::Put(put)) => Some(put.key.clone()),
        Some(Request::DeleteRange(delete)) => Some(delete.key.clone()),
        _ => None,
    };
    let keys =
        txn.iter().flat_map(|(.., level)| level.ops()).filter_map(written_key).take(MAX_KEYS);
    Some(keys.collect::<Vec<_>>()).filter(|keys| !keys.is_empty())
}

/// Checks all operations that a transaction would execute.
///
/// # Errors
/// If the db is damaged. `Ok(Err(_))` means that the whole transaction is refused.
pub fn check_all(
    keys: &KeyValues<'_>,
    leases: &Leases,
    txn: &TxnRequest,
    reads: Reads,
) -> Result<Result<(), Refusal>, Error> {
    Ok(ChosenBranches::of(keys, txn)?.check(keys, leases, reads)?)
}

/// Applies a transaction.
///
/// # Errors
/// If the db is damaged. `Ok(Err(_))` means that the whole transaction is refused.
pub fn apply(
    keys: &mut KeyValues<'_>,
    leases: &Leases,
    txn: &TxnRequest,
    reads: Reads,
) -> Result<Result<(), Refusal>, Error> {
    let chosen = ChosenBranches::of(keys, txn)?;
    if let Err(refusal) = chosen.check(keys, leases, reads)? {
        return Ok(Err(refusal));
    }

    // If an operation fails, earlier ones stay applied, as in servers before 3.5.17. Later servers
    // exit, so their logs cannot continue after such a transaction.
    let mut write = keys.write();
    for (_, op) in chosen.selected_ops() {
        if let Err(refusal) = execute(&mut write, op)? {
            return Ok(Err(refusal));
        }
    }
    Ok(Ok(()))
}

/// Returns the quota cost of a transaction in bytes: that of its puts, in the more expensive
/// branch. If the backend is full, a transaction with a cost is refused. Source: etcd `quota.go`.
pub(super) fn cost(txn: &TxnRequest, rules: Rules) -> u64 {
    const PUT_OVERHEAD: u64 = 256;
    // Go from the innermost to the outermost, so that the cost of nested transactions is already
    // known.
    let mut costs = vec![0_u64; txn.count()];
    for (id, level) in txn.innermost_first() {
        let branch_cost = |ops: &[RequestOp]| {
            ops.iter().fold(0_u64, |sum, op| {
                sum.saturating_add(match &op.request {
                    Some(Request::Put(put)) => {
                        PUT_OVERHEAD + put.key.len() as u64 + put.value.len() as u64
                    }
                    Some(Request::Txn(nested)) if rules.counts_nested_puts() && *nested > id => {
                        costs.get(nested.index()).copied().unwrap_or_default()
                    }
                    Some(Request::Txn(_) | Request::Range(_) | Request::DeleteRange(_)) | None => 0,
                })
            })
        };
        let cost = branch_cost(&level.success).max(branch_cost(&level.failure));
        if let Some(slot) = costs.get_mut(id.index()) {
            *slot = cost;
        }
    }
    costs.first().copied().unwrap_or_default()
}

/// The selected branch of a transaction and of all transactions nested in it.
#[derive(Debug)]
pub(crate) struct ChosenBranches<'t> {
    txn: &'t TxnRequest,
    /// The result of each transaction's conditions. Undefined for a transaction in a branch that is
    /// not executed.
    success: Vec<bool>,
}

impl<'t> ChosenBranches<'t> {
    /// Evaluates the conditions of `txn`, and of the nested transactions in the selected branches.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub(crate) fn of(keys: &impl Keys, txn: &'t TxnRequest) -> Result<Self, mvcc::Error> {
        let mut chosen = Self { txn, success: vec![false; txn.count()] };
        let mut pending = vec![(TxnId::OUTERMOST, txn.outermost())];
        while let Some((id, current)) = pending.pop() {
            let mut success = true;
            for compare in &current.compare {
                let interval = Interval::new(&compare.key, &compare.range_end);
                if !keys.all(interval, &Condition::new(compare))? {
                    success = false;
                    break;
                }
            }
            if let Some(slot) = chosen.success.get_mut(id.index()) {
                *slot = success;
            }

            for op in current.branch(success) {
                if let Some(Request::Txn(nested)) = op.request
                    && let Some(inner) = txn.nested(id, nested)
                {
                    pending.push((nested, inner));
                }
            }
        }
        Ok(chosen)
    }

    /// Whether all conditions of the transaction `id` hold.
    pub(crate) fn succeeds(&self, id: TxnId) -> bool {
        self.success.get(id.index()).copied().unwrap_or_default()
    }

    /// Checks the operations in the selected branches, except for the reads that `reads` ignores.
    ///
    /// # Errors
    /// If a page or record of the db is damaged. `Ok(Err(_))` means that the whole transaction is
    /// refused.
    pub(crate) fn check(
        &self,
        keys: &impl Keys,
        leases: &Leases,
        reads: Reads,
    ) -> Result<Result<(), Refusal>, mvcc::Error> {
        for (_, op) in self.selected_ops().filter(|(id, op)| !reads.ignore(*id, op)) {
            if let Err(refusal) = check_op(keys, leases, op)? {
                return Ok(Err(refusal));
            }
        }
        Ok(Ok(()))
    }

    /// Returns whether each put and deletion is executed. Both branches are listed, in the order of
    /// the encoded request.
    pub(super) fn writes_that_run(&self) -> Vec<bool> {
        let both_branches = |id: TxnId, txn: &'t Txn, is_reached: bool| {
            let succeeds = self.succeeds(id);
            let success = txn.success.iter().map(move |op| (id, op, is_reached && succeeds));
            success.chain(txn.failure.iter().map(move |op| (id, op, is_reached && !succeeds)))
        };

        let mut stack = vec![both_branches(TxnId::OUTERMOST, self.txn.outermost(), true)];
        let mut writes = Vec::new();
        while let Some(current) = stack.last_mut() {
            let Some((id, op, runs)) = current.next() else {
                stack.pop();
                continue;
            };
            match op.request {
                Some(Request::Put(_) | Request::DeleteRange(_)) => writes.push(runs),
                Some(Request::Txn(nested)) => {
                    stack.extend(
                        self.txn.nested(id, nested).map(|inner| both_branches(nested, inner, runs)),
                    );
                }
                Some(Request::Range(_)) | None => {}
            }
        }
        writes
    }

    /// Iterates over the operations to execute, in order, including those of nested transactions.
    fn selected_ops(&self) -> impl Iterator<Item = (TxnId, &'t RequestOp)> {
        let branch = |id: TxnId, txn: &'t Txn| (id, txn.branch(self.succeeds(id)).iter());
        let mut stack = vec![branch(TxnId::OUTERMOST, self.txn.outermost())];
        std::iter::from_fn(move || {
            loop {
                let (id, ops) = stack.last_mut()?;
                let (id, Some(op)) = (*id, ops.next()) else {
                    stack.pop();
                    continue;
                };
                let Some(Request::Txn(nested)) = op.request else { return Some((id, op)) };
                if let Some(inner) = self.txn.nested(id, nested) {
                    stack.push(branch(nested, inner));
                }
            }
        })
    }
}

/// Checks an operation before the transaction is executed.
fn check_op(
    keys: &impl Keys,
    leases: &Leases,
    op: &RequestOp,
) -> Result<Result<(), Refusal>, mvcc::Error> {
    match &op.request {
        Some(Request::Put(put)) => check_put(keys, leases, put),
        Some(Request::Range(range)) => Ok(check_range(keys, range)),
        Some(Request::DeleteRange(_) | Request::Txn(_)) | None => Ok(Ok(())),
    }
}

/// Checks a put before it is executed: its lease must exist, and so must its key if it keeps the
/// old value or lease.
pub(crate) fn check_put(
    keys: &impl Keys,
    leases: &Leases,
    put: &PutRequest,
) -> Result<Result<(), Refusal>, mvcc::Error> {
    if (put.ignore_value || put.ignore_lease) && keys.get(&put.key)?.is_none() {
        return Ok(Err(Refusal::KeyNotFound));
    }
    if put.lease != 0 && !leases.contains(put.lease) {
        return Ok(Err(Refusal::LeaseNotFound { lease: put.lease }));
    }
    Ok(Ok(()))
}

/// Refuses a read at a revision that is compacted or in the future. Revision 0 means the latest.
fn check_range(keys: &impl Keys, range: &RangeRequest) -> Result<(), Refusal> {
    let revision = range.revision;
    if revision == 0 {
        Ok(())
    } else if revision > keys.revision() {
        Err(Refusal::FutureRevision { revision })
    } else if revision < keys.compact_revision() {
        Err(Refusal::Compacted { revision })
    } else {
        Ok(())
    }
}

/// Checks the total length of copied values in bytes against the limit.
fn check_copy_limit(bytes: u64) -> Result<(), Error> {
    if bytes > MAX_COPIED_BYTES {
        Err(Error::Copies { bytes, limit: MAX_COPIED_BYTES })
    } else {
        Ok(())
    }
}

/// Executes a put, which must have passed [`check_put`].
///
/// # Errors
/// If the db is damaged. `Ok(Err(_))` means that the key whose value or lease should be kept no
/// longer exists.
pub fn put(write: &mut Write<'_, '_>, put: &PutRequest) -> Result<Result<(), Refusal>, Error> {
    if !put.ignore_value && !put.ignore_lease {
        write.put(&put.key, &put.value, put.lease)?;
        return Ok(Ok(()));
    }

    let Some(old) = write.view().get(&put.key)? else { return Ok(Err(Refusal::KeyNotFound)) };
    let lease = if put.ignore_lease { old.lease } else { put.lease };
    if put.ignore_value {
        write.view().require_values(Interval::new(&put.key, &[]))?;
    }
    let copied_bytes = if put.ignore_value { old.value.len() } else { 0 };
    // An entry of sixty bytes can copy a value of any length, so the log's size does not limit the
    // memory.
    check_copy_limit(write.add_copied_bytes(copied_bytes))?;

    let old = write.view().get(&put.key)?;
    let value = match old.filter(|_| put.ignore_value) {
        Some(old) => old.value.to_vec(),
        None => put.value.clone(),
    };
    write.put(&put.key, &value, lease)?;
    Ok(Ok(()))
}

/// Executes a put or a deletion. Other operations change nothing.
fn execute(write: &mut Write<'_, '_>, op: &RequestOp) -> Result<Result<(), Refusal>, Error> {
    match &op.request {
        Some(Request::Put(request)) => put(write, request),
        Some(Request::DeleteRange(request)) => {
            write.delete(Interval::new(&request.key, &request.range_end))?;
            Ok(Ok(()))
        }
        Some(Request::Range(_) | Request::Txn(_)) | None => Ok(Ok(())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::pb::kvpb::PutRequest;

    #[test]
    fn nested_puts_cost_something_from_3_5_33_on() {
        let put = PutRequest { key: b"k".to_vec(), value: b"vv".to_vec(), ..PutRequest::default() };
        let puts = Txn { success: vec![Request::Put(put).into()], ..Txn::default() };
        let flat = TxnRequest::from(puts.clone());
        let mut nested = TxnRequest::default();
        let middle = nested.nest(TxnId::OUTERMOST, true, Txn::default());
        nested.nest(middle, false, puts);
        let costs = |rules| (cost(&flat, rules), cost(&nested, rules));
        assert_eq!(costs(Rules::latest(Line::V3_4)), (259, 0));
        assert_eq!(costs(Rules::earliest(Line::V3_5)), (259, 0));
        assert_eq!(costs(Rules::tested(Line::V3_5)), (259, 259));
    }

    #[test]
    fn values_that_puts_keep_are_copied_up_to_a_limit() {
        assert!(check_copy_limit(0).is_ok() && check_copy_limit(MAX_COPIED_BYTES).is_ok());
        assert!(matches!(check_copy_limit(MAX_COPIED_BYTES + 1), Err(Error::Copies { .. })));
    }
}
