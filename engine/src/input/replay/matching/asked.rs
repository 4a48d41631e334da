//! Reduces entries to what a comparison with the records of a db needs.

use super::writes::{
    digest, keeps_old_value_or_lease, key_digest, needs_no_lease_or_old_record, prefix_digest,
};
use crate::base::parallel;
use crate::formats::{
    pb::{
        entry::Decoded,
        kvpb::{Compare, TargetUnion},
        requestpb::KeyWrite,
        txnpb::TxnRequest,
    },
    wal::LoggedEntry,
};

/// Number of entries that are decoded in parallel.
const BATCH_SIZE: usize = 4096;

/// A summary of the writes that an entry requests.
#[derive(Default)]
pub(super) struct EntrySummary {
    /// Whether it changes an alarm or turns authentication on or off, so that the server may have
    /// refused all writes before it.
    pub may_end_refusals: bool,
    /// Whether it can create a revision.
    pub may_write: bool,
    /// Whether it creates a revision unless an alarm or a missing permission prevents that.
    pub is_certain: bool,
    /// The result of [`read_revision`], or 0 if the request is not a transaction.
    pub read: Option<i64>,
    pub puts: Vec<PutDigests>,
    /// Whether it has writes, and all of them are puts that depend neither on a lease nor on the
    /// old record.
    pub has_only_plain_puts: bool,
}

/// The digests of a put.
pub(super) struct PutDigests {
    pub key: u64,
    pub prefix: u64,
    /// The digest of its key, lease and value, or `None` if it keeps the old value or lease.
    pub content: Option<u64>,
}

impl EntrySummary {
    /// Summarises each of the `entries`, in order.
    pub fn all(entries: &[LoggedEntry<'_>]) -> impl Iterator<Item = Self> {
        entries.chunks(BATCH_SIZE).flat_map(|batch| parallel::map(batch, Self::of))
    }

    fn of(LoggedEntry { entry, .. }: &LoggedEntry<'_>) -> Self {
        let Decoded::Request(request) = Decoded::from_entry(entry) else { return Self::default() };

        let mut puts = Vec::new();
        for write in request.writes() {
            let KeyWrite::Put(put) = write else { continue };
            let content =
                (!keeps_old_value_or_lease(put)).then(|| digest(&put.key, put.lease, &put.value));
            puts.push(PutDigests {
                key: key_digest(&put.key),
                prefix: prefix_digest(&put.key),
                content,
            });
        }

        Self {
            may_end_refusals: request.alarm.is_some()
                || request.auth_enable.is_some()
                || request.auth_disable.is_some(),
            may_write: !puts.is_empty() || request.may_create_revision(),
            is_certain: request.put.as_ref().is_some_and(needs_no_lease_or_old_record),
            read: request.txn.as_ref().map_or(Some(0), read_revision),
            has_only_plain_puts: !puts.is_empty()
                && request.writes().all(
                    |it| matches!(it, KeyWrite::Put(put) if needs_no_lease_or_old_record(put)),
                ),
            puts,
        }
    }
}

/// Returns the revision that an update has read, 0 for a transaction without conditions, and `None`
/// for all others.
fn read_revision(txn: &TxnRequest) -> Option<i64> {
    let mod_revision = |compare: &Compare| match compare.target_union {
        Some(TargetUnion::ModRevision(revision)) if revision > 0 => Some(revision),
        _ => None,
    };
    match txn.outermost().compare.as_slice() {
        [] if txn.count() == 1 => Some(0),
        conditions => conditions.iter().filter_map(mod_revision).max(),
    }
}
