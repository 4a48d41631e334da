//! When a write equals a record, and when a server must have accepted it.

use twox_hash::XxHash3_64;

use crate::{
    formats::{bolt, pb::kvpb::PutRequest},
    keyspace::schema::{Store, auth, small::alarms},
};

/// A digest of a record's content. A caller that compares the key or the lease itself passes none.
pub fn digest(key: &[u8], lease: i64, value: &[u8]) -> u64 {
    let part = |bytes| XxHash3_64::oneshot(bytes).to_le_bytes();
    XxHash3_64::oneshot([part(key), lease.to_le_bytes(), part(value)].as_flattened())
}

pub(super) fn key_digest(key: &[u8]) -> u64 {
    XxHash3_64::oneshot(key)
}

/// A digest of the part of `key` before its last slash.
pub(super) fn prefix_digest(key: &[u8]) -> u64 {
    key_digest(key.rsplitn(2, |byte| *byte == b'/').nth(1).unwrap_or_default())
}

/// Whether `put` keeps the old value or lease, so that the log does not show its record.
pub fn keeps_old_value_or_lease(put: &PutRequest) -> bool {
    put.ignore_value || put.ignore_lease
}

/// Whether `put` depends neither on the old record nor on a lease.
pub fn needs_no_lease_or_old_record(put: &PutRequest) -> bool {
    put.lease == 0 && !keeps_old_value_or_lease(put)
}

/// Whether the server of `store` may have refused even plain puts.
pub(super) fn may_refuse(store: &Store<'_>) -> Result<bool, bolt::Error> {
    Ok(auth::enabled(store)? || !alarms(store)?.records.is_empty())
}
