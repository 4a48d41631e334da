//! Shows protobuf messages of unknown types, with field numbers as names. The types of values are
//! guessed.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value};

use crate::formats::protobuf::{Reader, Stored};

/// Maximum nesting of messages. Deeper ones are shown as bytes, because each level parses the bytes
/// again.
const MAX_DEPTH: usize = 16;

/// The beginning of the names of unknown fields.
pub(super) const UNKNOWN_FIELD: &str = "protobufField";

/// Returns the name for a field with an unknown name.
pub(super) fn field_name(number: u32) -> String {
    format!("{UNKNOWN_FIELD}{number}")
}

/// Adds a value to `into`. Several values with the same name become a list.
pub(super) fn add(name: String, value: Value, into: &mut Map<String, Value>) {
    match into.get_mut(&name) {
        None => drop(into.insert(name, value)),
        Some(Value::Array(items)) => items.push(value),
        Some(first) => *first = Value::Array(vec![first.take(), value]),
    }
}

/// Shows a value as text, as a message or as base64, whichever matches first.
pub(super) fn show(stored: Stored<'_>) -> Value {
    show_nested(stored, MAX_DEPTH)
}

/// Like [`show`], but decodes at most `depth_left` levels of messages.
fn show_nested(stored: Stored<'_>, depth_left: usize) -> Value {
    let message = match stored {
        Stored::Integer(number) | Stored::Fixed64(number) => return number.into(),
        Stored::Fixed32(number) => return number.into(),
        Stored::Bytes(message) => message,
    };
    let bytes = message.bytes();
    match std::str::from_utf8(bytes) {
        Ok(text) if looks_like_text(text) => text.into(),
        _ => depth_left
            .checked_sub(1)
            .and_then(|depth_left| show_message(message, depth_left))
            .unwrap_or_else(|| STANDARD.encode(bytes).into()),
    }
}

/// Returns whether a text was probably written by people. A message whose first field is a text
/// begins with a control character.
fn looks_like_text(text: &str) -> bool {
    !text.starts_with(char::is_control)
        && !text.contains(|c: char| c.is_control() && !['\n', '\r', '\t'].contains(&c))
}

/// Shows the fields of a message by their numbers. Returns `None` if the bytes are not a valid
/// message.
fn show_message(mut message: Reader<'_>, depth_left: usize) -> Option<Value> {
    let mut fields = Map::new();
    while let Some(field) = message.next().ok()? {
        add(field_name(field.number), show_nested(field.stored, depth_left), &mut fields);
    }
    Some(fields.into())
}
