//! Reads the times in a custom resource that an API server has stored as CBOR.

use minicbor::{Decoder, data::Type};

use super::object::Timestamps;
use crate::base::time::Time;

/// The tag with which such a value begins.
pub(super) const PREFIX: &[u8] = b"\xd9\xd9\xf7";

/// Reads the times in a value that starts with [`PREFIX`]. Returns `None` if it has no `metadata`.
pub(super) fn stamps(value: &[u8]) -> Option<Timestamps> {
    let metadata = field(&Decoder::new(value.strip_prefix(PREFIX)?), b"metadata")?;
    Some(Timestamps {
        created: field(&metadata, b"creationTimestamp").and_then(time),
        changed: field(&metadata, b"managedFields").and_then(newest_time),
    })
}

/// Returns the latest time in the array `managedFields`.
fn newest_time(mut entries: Decoder<'_>) -> Option<Time> {
    let mut newest = None;
    for _ in 0..entries.array().ok()?? {
        newest = newest.max(field(&entries, b"time").and_then(time));
        entries.skip().ok()?;
    }
    newest
}

/// Returns a decoder at the value of a field. Kubernetes always writes the length of a map.
fn field<'v>(map: &Decoder<'v>, name: &[u8]) -> Option<Decoder<'v>> {
    let mut decoder = map.clone();
    for _ in 0..decoder.map().ok()?? {
        if text(&mut decoder)? == name {
            return Some(decoder);
        }
        decoder.skip().ok()?;
    }
    None
}

fn time(mut decoder: Decoder<'_>) -> Option<Time> {
    Time::parse(str::from_utf8(text(&mut decoder)?).ok()?)
}

/// Reads a text string or a byte string.
fn text<'v>(decoder: &mut Decoder<'v>) -> Option<&'v [u8]> {
    match decoder.datatype().ok()? {
        Type::String => decoder.str().ok().map(str::as_bytes),
        _ => decoder.bytes().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_creation_and_the_newest_entry_are_read() {
        let value =
            b"\xd9\xd9\xf7\xa2\x44spec\xa1\x44time\x01\x48metadata\xa2\x4dmanagedFields\x82\
            \xa1\x44time\x541970-01-01T00:00:09Z\xa1\x44time\x541970-01-01T00:00:07Z\
            \x51creationTimestamp\x541970-01-01T00:00:05Z";
        let at = |seconds| Some(Time::from_seconds(seconds));

        assert_eq!(Timestamps::of(value), Timestamps { created: at(5), changed: at(9) });
        assert_eq!(Timestamps::of(&value[..50]), Timestamps::default());
    }
}
