//! Reads the buckets `lease` and `alarm`.

use super::{Listed, RecordError, Store, bucket};
use crate::{
    base::raw::Raw,
    formats::bolt,
    formats::pb::{etcdserverpb::AlarmMember, leasepb::Lease},
};

/// A server raises the time to live of a lease to one and a half election timeouts, which no file
/// records. It accepts a timeout of up to 50 seconds, so it never raises one beyond this.
const MAX_RAISED_TTL: i64 = 75;

/// Returns the TTL of `lease` as far as all members agree on it, whatever their election timeouts.
pub(crate) fn comparable_ttl(lease: &Lease) -> i64 {
    lease.ttl.max(MAX_RAISED_TTL)
}

/// Decodes a protobuf `value`. `message` is the name of its type, for the error.
pub(super) fn decode<M: prost::Message + Default>(
    message: &'static str,
    value: &[u8],
) -> Result<M, RecordError> {
    M::decode(value).map_err(|error| RecordError::Message { message, reason: error.to_string() })
}

/// Returns all leases, sorted by id.
///
/// # Errors
/// If a page is damaged.
pub fn leases(store: &Store<'_>) -> Result<Listed<Lease>, bolt::Error> {
    store.list(bucket::LEASE, |item| {
        let wrong_length = RecordError::Length { len: item.key.len(), expected: 8 };
        if item.key.len() != 8 {
            return Err(wrong_length);
        }

        let id = Raw::new(item.key).u64_be(0).ok_or(wrong_length)?.cast_signed();
        let lease: Lease = decode("leasepb.Lease", item.value)?;
        if lease.id != id {
            return Err(RecordError::KeyDiffers {
                key: format!("{id:x}"),
                value: format!("{:x}", lease.id),
            });
        }
        Ok(lease)
    })
}

/// Returns all active alarms.
///
/// # Errors
/// If a page is damaged.
pub fn alarms(store: &Store<'_>) -> Result<Listed<AlarmMember>, bolt::Error> {
    store.list(bucket::ALARM, |item| decode("etcdserverpb.AlarmMember", item.key))
}
