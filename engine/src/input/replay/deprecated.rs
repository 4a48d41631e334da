//! Released functions that a replay no longer calls.
#![expect(deprecated, reason = "deprecated items use each other")]

use super::{
    Boot, Error, Line, Refusal,
    kv::KeyValues,
    lease::Leases,
    txn::{Reads, admit_put},
};
use crate::formats::pb::kvpb::{PutRequest, Request, TxnRequest};

impl Boot<'_> {
    /// Whether a db with this consistent index ends before the entries, so that the db that a leader sent must take
    /// its place.
    #[deprecated(note = "use `base` to determine which db the entries are applied to")]
    pub fn needs_received(&self, consistent_index: u64) -> bool {
        self.start > consistent_index
    }
}

/// Removes the reads from `txn` that a server of `line` drops when it replays its log.
#[deprecated(note = "pass `Reads::of(line)` to `apply`")]
pub fn as_replayed(mut txn: TxnRequest, line: Line) -> TxnRequest {
    if Reads::of(line) == Reads::Dropped {
        for branch in [&mut txn.success, &mut txn.failure] {
            branch.retain(|op| !matches!(op.request, Some(Request::Range(_))));
        }
    }
    txn
}

/// Returns why a server would refuse `put`, if it would.
///
/// # Errors
/// If a page or record is damaged.
#[deprecated(note = "`State::apply` and `apply` already validate each put request")]
pub fn check_put(
    keys: &KeyValues<'_>,
    leases: &Leases,
    put: &PutRequest,
) -> Result<Result<(), Refusal>, Error> {
    Ok(admit_put(keys, leases, put)?)
}
