//! Measures `managedFields`, which record the client that last set each field. They are often the
//! largest part of an object.

use serde_json::Value;

use super::{Stored, json};
use crate::formats::protobuf::{Reader, Stored as Wire};

/// The field of `runtime.Unknown` with the object.
const OBJECT_FIELD: u32 = 2;
/// The field of every object with its metadata.
const METADATA_FIELD: u32 = 1;
/// The field of the metadata with the entries of `managedFields`.
const MANAGED_FIELDS_FIELD: u32 = 17;

/// Returns the size of `managedFields` in a stored value in bytes, or `None` if the value cannot be
/// read.
pub(crate) fn managed_bytes(value: &[u8]) -> Option<u64> {
    match Stored::of(value) {
        Stored::Protobuf(_) => Some(managed_entries(value)?.map(|entry| entry.len() as u64).sum()),
        Stored::Json(text) => {
            let object = json::parse(text).ok()?;
            let managed = object.get("metadata")?.get("managedFields");
            Some(managed.map_or(0, |managed: &Value| managed.to_string().len() as u64))
        }
        _ => None,
    }
}

/// Returns whether two stored values are in protobuf, and have the same `managedFields`.
pub(crate) fn have_same_managed_fields(one: &[u8], other: &[u8]) -> bool {
    managed_entries(one).zip(managed_entries(other)).is_some_and(|(one, other)| one.eq(other))
}

/// Returns the encoded entries of `managedFields`, if the value is in protobuf.
fn managed_entries(value: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    let Stored::Protobuf(message) = Stored::of(value) else { return None };
    let stored = Reader::new(value, value.len() - message.len());
    let object = embedded_messages(stored, OBJECT_FIELD).next()?;
    let metadata = embedded_messages(object, METADATA_FIELD).next()?;
    Some(embedded_messages(metadata, MANAGED_FIELDS_FIELD).map(|entry| entry.bytes()))
}

/// Returns the embedded messages with this field number. Stops at the first damaged field.
fn embedded_messages(mut message: Reader<'_>, number: u32) -> impl Iterator<Item = Reader<'_>> {
    let fields = std::iter::from_fn(move || message.next().ok().flatten());
    fields.filter_map(move |field| match field.stored {
        Wire::Bytes(inner) if field.number == number => Some(inner),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managed_fields_are_measured_in_both_forms() {
        // metadata: name "a", and two entries of managedFields with three bytes and one.
        let metadata = [&b"\x0a\x01a"[..], b"\x8a\x01\x03\x0a\x01k", b"\x8a\x01\x01\x00"].concat();
        let wrapped = |number: u8, message: &[u8]| {
            let length = u8::try_from(message.len()).unwrap();
            [&[number << 3 | 2, length], message].concat()
        };
        let value = [&b"k8s\0"[..], &wrapped(2, &wrapped(1, &metadata))].concat();
        assert_eq!(managed_bytes(&value), Some(4));
        let with = |metadata: &[u8]| [&b"k8s\0"[..], &wrapped(2, &wrapped(1, metadata))].concat();
        assert!(have_same_managed_fields(&value, &with(&metadata[3..])));
        assert!(!have_same_managed_fields(&value, &with(&metadata[..9])));
        assert!(!have_same_managed_fields(b"{}", b"{}"));
        assert_eq!(managed_bytes(br#"{"metadata":{"managedFields":[{}]}}"#), Some(4));
        assert_eq!(managed_bytes(br#"{"metadata":{}}"#), Some(0));
        assert_eq!(managed_bytes(b"k8s:enc:aescbc:v1:k:x"), None);
    }
}
