//! Decides whether a write matches a record, and whether a server must have accepted it.

use twox_hash::XxHash3_64;

use crate::{
    formats::bolt,
    formats::pb::{
        kvpb::PutRequest,
        requestpb::{InternalRaftRequest, KeyWrite},
        wire::KeyValueRef,
    },
    input::replay::kv::Interval,
    keyspace::mvcc::ValueEncoding,
    keyspace::schema::{Store, auth, small::alarms},
};

/// Returns a digest of a record's content. A caller that compares the key or the lease itself
/// passes an empty key or lease 0.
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

/// Whether `request` can have written `record`, which must hold its own value. The revocation of
/// any lease can have written a tombstone.
pub(crate) fn can_have_written(
    request: &InternalRaftRequest,
    is_tombstone: bool,
    record: &KeyValueRef<'_>,
) -> bool {
    (is_tombstone && request.lease_revoke.is_some())
        || has_matching_write(request, is_tombstone, record, ValueEncoding::Bytes)
}

/// Whether a put or deletion in either branch of `request` matches `record`, whose db stores values
/// in `encoding`. Leases are not compared.
pub(crate) fn has_matching_write(
    request: &InternalRaftRequest,
    is_tombstone: bool,
    record: &KeyValueRef<'_>,
    encoding: ValueEncoding,
) -> bool {
    request.writes().any(|write| match write {
        KeyWrite::Put(put) => {
            !is_tombstone
                && put.key == record.key
                && (put.ignore_value || encoding.decode(record.value).matches_bytes(&put.value))
        }
        KeyWrite::Delete(delete) => {
            is_tombstone && Interval::new(&delete.key, &delete.range_end).contains(record.key)
        }
    })
}

/// Whether the server of `store` may have refused even plain puts, because authentication or an
/// alarm is on.
pub(super) fn may_refuse(store: &Store<'_>) -> Result<bool, bolt::Error> {
    Ok(auth::enabled(store)? || !alarms(store)?.records.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::pb::kvpb::DeleteRangeRequest;

    #[test]
    fn a_deleted_range_explains_only_the_tombstones_inside_it() {
        let delete = DeleteRangeRequest {
            key: b"b".to_vec(),
            range_end: b"d".to_vec(),
            ..DeleteRangeRequest::default()
        };
        let request = InternalRaftRequest { delete_range: Some(delete), ..Default::default() };

        let explained = [b"a", b"b", b"c", b"d"].map(|key| {
            can_have_written(&request, true, &KeyValueRef { key, ..KeyValueRef::default() })
        });

        assert_eq!(explained, [false, true, true, false]);
    }

    #[test]
    fn a_revoked_lease_explains_a_tombstone_without_a_matching_write() {
        let request =
            InternalRaftRequest { lease_revoke: Some(Default::default()), ..Default::default() };
        let record = KeyValueRef { key: b"a", ..KeyValueRef::default() };

        assert!(can_have_written(&request, true, &record));
        assert!(!can_have_written(&request, false, &record));
        assert!(!has_matching_write(&request, true, &record, ValueEncoding::Bytes));
    }
}
