//! Tells what the requests in a WAL can change, and which revisions their clients have seen.

use super::log_entries::WalEntries;
use crate::formats::pb::{
    kvpb::{DeleteRangeRequest, TargetUnion},
    requestpb::{AlarmAction, InternalRaftRequest, KeyWrite},
    txnpb::TxnRequest,
    wire::EntryRef,
};
use crate::keyspace::mvcc::MAX_PLAUSIBLE_REVISION;

pub const NO_LEASE: i64 = 0;

/// Whether `request` has a put or a deletion. Both branches of a transaction count.
pub fn may_write_keys(request: &InternalRaftRequest) -> bool {
    request.writes().next().is_some()
}

/// Counts the `entries` that cannot have changed a key, such as elections and compactions.
pub fn count_entries_without_revision(entries: &[EntryRef<'_>]) -> usize {
    let requests = entries.iter().filter_map(EntryRef::request);
    let possible_writes = requests.filter(InternalRaftRequest::may_create_revision);
    entries.len() - possible_writes.count()
}

pub fn may_put_key(request: &InternalRaftRequest) -> bool {
    request.writes().any(|write| matches!(write, KeyWrite::Put(_)))
}

pub fn changes_alarm(request: &InternalRaftRequest) -> bool {
    request.alarm.as_ref().is_some_and(|alarm| alarm.action != AlarmAction::Get as i32)
}

/// Whether the range of `delete` covers `key`. As in etcd, an empty `range_end` means one key, and
/// a zero byte means no upper limit.
pub fn deletes_key(delete: &DeleteRangeRequest, key: &[u8]) -> bool {
    match delete.range_end.as_slice() {
        [] => delete.key == key,
        range_end => {
            let has_no_upper_limit = range_end == [0];
            delete.key.as_slice() <= key && (has_no_upper_limit || key < range_end)
        }
    }
}

/// A revision that a client names in a condition of a transaction.
#[derive(PartialEq, Eq)]
pub struct RevisionCondition<'r> {
    pub revision: i64,
    pub key: &'r [u8],
}

/// The compares of a `mod_revision` or `create_revision` in `request`, also in nested transactions.
pub fn revision_conditions(
    request: &InternalRaftRequest,
) -> impl Iterator<Item = RevisionCondition<'_>> {
    let outer_and_nested_txns = request.txn.iter().flat_map(TxnRequest::iter);
    let compares = outer_and_nested_txns.flat_map(|(_depth, _id, txn)| &txn.compare);
    compares.filter_map(|compare| match compare.target_union {
        Some(TargetUnion::ModRevision(revision) | TargetUnion::CreateRevision(revision)) => {
            Some(RevisionCondition { revision, key: &compare.key })
        }
        _ => None,
    })
}

/// The highest revision that a client has named in `wal`, in a compare or a compaction. It is 0 if
/// there is none.
pub fn highest_named_revision(wal: &WalEntries<'_>) -> i64 {
    let mut highest_revision = None;
    for request in wal.entries.iter().filter_map(EntryRef::request) {
        let compared_revisions = revision_conditions(&request).map(|condition| condition.revision);
        let compact_revision = request.compaction.as_ref().map(|compaction| compaction.revision);

        for revision in compared_revisions.chain(compact_revision) {
            if revision < MAX_PLAUSIBLE_REVISION {
                highest_revision = highest_revision.max(Some(revision));
            }
        }
    }
    highest_revision.unwrap_or_default()
}
