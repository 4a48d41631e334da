//! Parses objects in JSON, and JSON in fields of objects.

use serde_json::Value;

use super::{Error, Stored, cbor};

/// Maximum nesting of values. This is the limit of `serde_json`, and the other formats use it too.
pub(super) const MAX_DEPTH: usize = 128;

/// Parses a stored object.
///
/// # Errors
/// If `text` is not valid JSON or has more than 128 levels.
pub(super) fn parse(text: &[u8]) -> Result<Value, Error> {
    serde_json::from_slice(text).map_err(|error| {
        let lines = text.split_inclusive(|byte| *byte == b'\n');
        let before: usize = lines.take(error.line().saturating_sub(1)).map(<[u8]>::len).sum();
        let found = error.to_string();
        let found = found.split(" at line ").next().unwrap_or_default().to_owned();
        Error::Damaged { format: "JSON", offset: before + error.column().saturating_sub(1), found }
    })
}

/// Parses a value that a client embedded in an object. Returns `None` if it is neither JSON nor CBOR.
pub(super) fn embedded(text: &[u8]) -> Option<Value> {
    match Stored::of(text) {
        Stored::Cbor(item) => cbor::parse(item).ok(),
        _ => parse(text).ok(),
    }
}
