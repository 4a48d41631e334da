//! Reads the times in Kubernetes objects that their authors cannot choose.
//!
//! These are the creation time and the times in `managedFields`, which the API server sets, and the
//! `renewTime` of a Lease. Times in the future, such as `deletionTimestamp`, and user data are
//! ignored. Encrypted objects cannot be read.

use std::{borrow::Cow, time::Duration};

use prost::Message as _;
use serde::Deserialize;

use crate::base::time::Time;

/// The prefix of objects in protobuf.
const PROTOBUF: &[u8] = b"k8s\0";

/// The times in an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Timestamps {
    /// When the object was created, by the API server's clock and truncated to seconds.
    pub created: Option<Time>,
    /// When the object was last changed, by the same clock.
    pub changed: Option<Time>,
}

impl Timestamps {
    /// Reads the times in a value. Both are `None` if the value is not an object.
    pub(super) fn of(value: &[u8]) -> Self {
        match value.strip_prefix(PROTOBUF) {
            Some(message) => {
                StoredObject::decode(message).map(Self::of_protobuf).unwrap_or_default()
            }
            None if value.starts_with(b"{") => {
                serde_json::from_slice(value).map(Self::of_json).unwrap_or_default()
            }
            #[cfg(feature = "kube")]
            None if value.starts_with(super::cbor::PREFIX) => {
                super::cbor::stamps(value).unwrap_or_default()
            }
            None => Self::default(),
        }
    }

    fn of_protobuf(stored: StoredObject) -> Self {
        let metadata = stored.object.and_then(|object| object.metadata).unwrap_or_default();
        let changes = metadata.managed_fields.iter().filter_map(|change| change.time?.time());
        Self { created: metadata.created.and_then(Timestamp::time), changed: changes.max() }
    }

    fn of_json(object: JsonObject<'_>) -> Self {
        let parse = |time: Option<Cow<'_, str>>| Time::parse(&time?);
        let metadata = object.metadata;
        Self {
            created: parse(metadata.creation_timestamp),
            changed: metadata
                .managed_fields
                .into_iter()
                .filter_map(|entry| parse(entry.time))
                .max(),
        }
    }
}

/// Returns when the holder of a Lease renewed it, by the holder's clock.
pub(super) fn renewed(value: &[u8]) -> Option<Time> {
    let lease = StoredLease::decode(value.strip_prefix(PROTOBUF)?).ok()?;
    lease.object?.spec?.renewed?.time()
}

/// The required part of `runtime.Unknown` in `k8s.io/apimachinery`. Its `raw` field can be decoded
/// as a message.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredObject {
    #[prost(message, optional, tag = "2")]
    object: Option<Object>,
}

/// Any object: the first field is always its `ObjectMeta`.
#[derive(Clone, PartialEq, prost::Message)]
struct Object {
    #[prost(message, optional, tag = "1")]
    metadata: Option<Metadata>,
}

/// The required part of `ObjectMeta`.
#[derive(Clone, PartialEq, prost::Message)]
struct Metadata {
    #[prost(message, optional, tag = "8")]
    created: Option<Timestamp>,
    #[prost(message, repeated, tag = "17")]
    managed_fields: Vec<ManagedFieldsEntry>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct ManagedFieldsEntry {
    #[prost(message, optional, tag = "4")]
    time: Option<Timestamp>,
}

/// Like [`StoredObject`], for a Lease.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredLease {
    #[prost(message, optional, tag = "2")]
    object: Option<Lease>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Lease {
    #[prost(message, optional, tag = "2")]
    spec: Option<LeaseSpec>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct LeaseSpec {
    #[prost(message, optional, tag = "4")]
    renewed: Option<Timestamp>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Timestamp {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

impl Timestamp {
    /// Converts the timestamp. Go's zero time means that there is no time. It is encoded without
    /// fields.
    fn time(self) -> Option<Time> {
        let nanos = u32::try_from(self.nanos).ok()?;
        let time = Time::from_seconds(self.seconds).plus(Duration::new(0, nanos));
        (self != Self::default()).then_some(time)
    }
}

/// An object in JSON, such as a custom resource.
#[derive(Deserialize)]
struct JsonObject<'j> {
    #[serde(borrow)]
    metadata: JsonMetadata<'j>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonMetadata<'j> {
    #[serde(borrow, default)]
    creation_timestamp: Option<Cow<'j, str>>,
    #[serde(borrow, default)]
    managed_fields: Vec<JsonChange<'j>>,
}

#[derive(Deserialize)]
struct JsonChange<'j> {
    #[serde(borrow, default)]
    time: Option<Cow<'j, str>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Option<Timestamp> {
        Some(Timestamp { seconds, nanos: 0 })
    }

    fn object(metadata: Metadata) -> Vec<u8> {
        let object = Some(Object { metadata: Some(metadata) });
        [PROTOBUF, &StoredObject { object }.encode_to_vec()].concat()
    }

    #[test]
    fn the_newest_change_counts_and_no_time_is_none() {
        let change = |seconds| ManagedFieldsEntry { time: at(seconds) };
        let managed_fields =
            vec![change(7), change(9), ManagedFieldsEntry { time: None }, change(8)];
        let found = Timestamps::of(&object(Metadata { created: at(5), managed_fields }));
        let time = |seconds| Some(Time::from_seconds(seconds));
        assert_eq!(found, Timestamps { created: time(5), changed: time(9) });
        let none = Metadata { created: at(0), managed_fields: vec![change(0)] };
        assert_eq!(Timestamps::of(&object(none)), Timestamps::default());
    }

    #[test]
    fn an_object_in_json_has_the_same_times() {
        let json = br#"{"apiVersion":"a/v1","kind":"K","spec":{"time":"x"},"metadata":{"name":"n",
            "deletionTimestamp":"2030-01-01T00:00:00Z","creationTimestamp":"1970-01-01T00:00:05Z",
            "managedFields":[{"manager":"m","time":"1970-01-01T00:00:09Z"},{"time":null},{}]}}"#;
        let time = |seconds| Some(Time::from_seconds(seconds));
        assert_eq!(Timestamps::of(json), Timestamps { created: time(5), changed: time(9) });
    }

    #[test]
    fn what_is_no_object_says_nothing() {
        let deep = [vec![b'{'], br#""metadata":"#.to_vec(), vec![b'['; 100_000]].concat();
        let values: [&[u8]; 8] = [
            b"",
            b"k8s\0",
            b"k8s\0\xff\xff",
            b"k8s:enc:aescbc:v1:key1:\x01",
            b"{",
            b"{\"metadata\":7}",
            b"{\"metadata\":{\"creationTimestamp\":\"soon\"}}",
            &deep,
        ];
        for value in values {
            assert_eq!(Timestamps::of(value), Timestamps::default(), "{}", value.escape_ascii());
        }
    }
}
