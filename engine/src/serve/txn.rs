//! Validates and runs transactions.
//!
//! Source: etcd `server/etcdserver/txn/txn.go` and `server/etcdserver/api/v3rpc/key.go`.

use super::{
    Error, Served, overlap,
    range::{execute_range, validate_range},
    write::{Transaction, validate_deletion, validate_put},
};
use crate::{
    formats::pb::{
        rpcpb::{RangeResponse, Response, ResponseHeader, ResponseOp, TxnResponse},
        txnpb::{Request, Txn, TxnId, TxnRequest},
    },
    input::replay::{
        lease::Leases,
        txn::{ChosenBranches, Reads},
    },
};

/// How many conditions, or operations of a branch, a transaction may have. Nested ones count
/// towards it.
const MAX_OPERATIONS: usize = 128;
/// How many bytes the ranges of a transaction may return besides the largest one, which could also
/// be read on its own. Without a limit, the answer could hold thousands of copies of the store.
const MAX_FURTHER_RANGE_BYTES: usize = 256 << 20;

/// How many bytes of records the ranges of a transaction have returned.
#[derive(Default)]
struct Returned {
    total_bytes: usize,
    largest_bytes: usize,
}

impl Returned {
    /// Counts `response`, and fails above the limit.
    fn count(&mut self, response: RangeResponse) -> Result<RangeResponse, Error> {
        let bytes = response.kvs.iter().map(Vec::len).sum();
        self.total_bytes = self.total_bytes.saturating_add(bytes);
        self.largest_bytes = self.largest_bytes.max(bytes);
        let fits = self.total_bytes - self.largest_bytes <= MAX_FURTHER_RANGE_BYTES;
        if fits { Ok(response) } else { Err(Error::LargeAnswer) }
    }
}

impl Served {
    /// Runs a transaction.
    ///
    /// # Errors
    /// As etcd, [`Error::ReadOnly`] if the transaction could write but the store does not accept
    /// writes, [`Error::LargeAnswer`], and if the file is damaged or has changed.
    pub fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, Error> {
        self.validate_txn(request)?;
        // etcd answers a transaction of plain reads without its log, so the size limit does not
        // apply.
        let Txn { success, failure, .. } = request.outermost();
        if !success.iter().chain(failure).all(|op| matches!(op.request, Some(Request::Range(_)))) {
            self.check_size(request)?;
        }

        self.transact(|transaction| {
            let (state, no_leases) = (transaction.state(), Leases::default());
            let view = state.latest()?;
            let chosen = ChosenBranches::of(&view, request)?;
            chosen.check(&view, state.leases().unwrap_or(&no_leases), Reads::Checked)??;
            let outermost = (TxnId::OUTERMOST, request.outermost());
            let response =
                transaction.run(request, &chosen, outermost, &mut Returned::default())?;
            Ok(TxnResponse { header: Some(transaction.state().header()), ..response })
        })
    }

    /// Checks a transaction as etcd does before it looks at the store.
    pub(super) fn validate_txn(&self, request: &TxnRequest) -> Result<(), Error> {
        self.validate_ops(request, (TxnId::OUTERMOST, request.outermost()), MAX_OPERATIONS)?;
        overlap::check(request)
    }

    /// Checks the operations of a transaction, and those nested in it. `max_ops` is how many
    /// operations it may have, which also limits how deep transactions are nested.
    fn validate_ops(
        &self,
        request: &TxnRequest,
        (id, txn): (TxnId, &Txn),
        max_ops: usize,
    ) -> Result<(), Error> {
        let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
        let ops_left = max_ops.checked_sub(count).ok_or(Error::TooManyOperations)?;
        if txn.compare.iter().any(|compare| compare.key.is_empty()) {
            return Err(Error::EmptyKey);
        }
        for op in txn.ops() {
            match &op.request {
                Some(Request::Range(range)) => validate_range(range)?,
                Some(Request::Put(_) | Request::DeleteRange(_)) if !self.is_writable() => {
                    return Err(Error::ReadOnly);
                }
                Some(Request::Put(put)) => validate_put(put)?,
                Some(Request::DeleteRange(deletion)) => validate_deletion(deletion)?,
                Some(Request::Txn(inner)) => {
                    let nested = request.nested(id, *inner);
                    nested.map_or(Ok(()), |txn| {
                        self.validate_ops(request, (*inner, txn), ops_left)
                    })?;
                }
                None => return Err(Error::NoKey),
            }
        }
        Ok(())
    }
}

impl Transaction<'_> {
    /// Runs one transaction of `request` and those nested in it. [`Served::validate_ops`] has
    /// limited how deep they are.
    fn run(
        &mut self,
        request: &TxnRequest,
        chosen: &ChosenBranches<'_>,
        (id, txn): (TxnId, &Txn),
        returned: &mut Returned,
    ) -> Result<TxnResponse, Error> {
        let succeeded = chosen.succeeds(id);
        let mut responses = Vec::new();
        for op in txn.branch(succeeded) {
            let response = match &op.request {
                Some(Request::Range(range)) => {
                    Some(Response::Range(returned.count(execute_range(self.state(), range)?)?))
                }
                Some(Request::Put(put)) => Some(Response::Put(self.put(put)?)),
                Some(Request::DeleteRange(deletion)) => {
                    Some(Response::DeleteRange(self.delete(deletion)?))
                }
                Some(Request::Txn(inner)) => match request.nested(id, *inner) {
                    Some(txn) => {
                        Some(Response::Txn(self.run(request, chosen, (*inner, txn), returned)?))
                    }
                    None => None,
                },
                None => None,
            };
            responses.push(ResponseOp { response });
        }
        Ok(TxnResponse { header: Some(ResponseHeader::default()), succeeded, responses })
    }
}
