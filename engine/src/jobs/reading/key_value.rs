//! Copies records out of an input.

use serde::Serialize;

use super::json::base64;
use crate::{
    base::progress::Progress,
    formats::pb::wire::KeyValueRef,
    input::in_place::{ValueReader, take_batch},
    keyspace::mvcc::{Error, Record},
};

/// A key with its value, as etcdctl prints it: JSON omits zero fields and has bytes in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "base64")]
    pub key: Vec<u8>,
    /// Revision that created the key.
    #[serde(skip_serializing_if = "is_zero")]
    pub create_revision: i64,
    /// Revision of the last write.
    #[serde(skip_serializing_if = "is_zero")]
    pub mod_revision: i64,
    /// Number of writes since the key was created.
    #[serde(skip_serializing_if = "is_zero")]
    pub version: i64,
    /// The value; empty if values are omitted.
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "base64")]
    pub value: Vec<u8>,
    /// Id of the lease; 0 if the key is not attached to one.
    #[serde(skip_serializing_if = "is_zero")]
    pub lease: i64,
    /// Whether the value and the revision come from a damaged input that does not prove them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub assumed: bool,
    /// Length of the value in bytes, even if values are omitted.
    #[serde(skip)]
    pub value_bytes: usize,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_zero(value: &i64) -> bool {
    *value == 0
}

impl KeyValue {
    pub(crate) fn copy_from(kv: &KeyValueRef<'_>, includes_value: bool) -> Self {
        Self {
            key: kv.key.to_vec(),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            value: if includes_value { kv.value.to_vec() } else { Vec::new() },
            lease: kv.lease,
            assumed: false,
            value_bytes: kv.value.len(),
        }
    }
}

/// Takes about `max_bytes` of `records`, and copies them with their values. Returns `None` if
/// there are no more.
pub(crate) fn copy_batch<'a>(
    records: &mut dyn Iterator<Item = Result<Record<'a>, Error>>,
    values: ValueReader<'_>,
    max_bytes: usize,
    progress: &dyn Progress,
) -> Result<Option<Vec<KeyValue>>, Error> {
    let key_values = records.map(|record| record.map(key_value_of));
    let batch = take_batch(key_values, max_bytes, |kv| kv.key.len() + values.len_bytes(kv.value))?;
    if batch.is_empty() {
        return Ok(None);
    }

    let includes_value = true;
    values
        .map_records_with_values(&batch, progress, |kv| KeyValue::copy_from(&kv, includes_value))
        .map(Some)
}

/// Copies everything of a record except its value, which is not read.
pub(crate) fn copy_without_value(record: Record<'_>, values: ValueReader<'_>) -> KeyValue {
    let kv = key_value_of(record);
    KeyValue { value_bytes: values.len_bytes(kv.value), ..KeyValue::copy_from(&kv, false) }
}

/// Returns the fields of `record`. A tombstone stores only its key, so its `mod_revision` is
/// taken from the record's revision.
fn key_value_of(record: Record<'_>) -> KeyValueRef<'_> {
    if record.key.tombstone {
        KeyValueRef { mod_revision: record.key.revision.main, ..record.kv }
    } else {
        record.kv
    }
}
