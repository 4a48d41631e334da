//! Decodes values for which Kubernetes has a special JSON format.

use std::{borrow::Cow, time::Duration};

use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Error, json, node::Node, types::Kind};
use crate::{
    base::time::Time,
    formats::protobuf::{Reader, Stored},
};

/// Go's zero time, 1 January of the year 1, in Unix seconds. It means "not set".
pub(super) const ZERO_TIME: i64 = -62_135_596_800;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

// The field numbers of `Time` and `MicroTime`.
pub(super) const TIME_SECONDS: u32 = 1;
pub(super) const TIME_NANOS: u32 = 2;
// The field numbers of `IntOrString`.
pub(super) const INT_OR_STRING_TYPE: u32 = 1;
pub(super) const INT_OR_STRING_NUMBER: u32 = 2;
pub(super) const INT_OR_STRING_TEXT: u32 = 3;
/// The only field of a quantity, and of a message that holds JSON or CBOR.
pub(super) const SINGLE_FIELD: u32 = 1;

/// Decodes a message of a special type. Returns `None` if its bytes do not match the type.
///
/// # Errors
/// If the bytes are not a valid message.
pub(super) fn show(kind: Kind, message: Reader<'_>) -> Result<Option<Node<'_>>, Error> {
    match kind {
        Kind::Time | Kind::MicroTime => decode_time(kind, message),
        Kind::IntOrString => decode_int_or_string(message),
        Kind::Quantity => Ok(single_field(message)?.and_then(|amount| match amount {
            Some(amount) => std::str::from_utf8(amount).ok().map(Node::from),
            None => Some("0".into()),
        })),
        _ => Ok(None),
    }
}

/// Like [`show`], for a message that holds JSON or CBOR.
pub(super) fn embedded(message: Reader<'_>) -> Result<Option<Value>, Error> {
    Ok(single_field(message)?.and_then(|text| text.map_or(Some(Value::Null), json::embedded)))
}

/// Returns whether a message holds valid JSON. Unlike [`embedded`], this builds no value.
pub(super) fn has_json(message: Reader<'_>) -> Result<bool, Error> {
    let text = single_field(message)?.flatten().and_then(|text| str::from_utf8(text).ok());
    Ok(text.is_some_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok()))
}

/// Decodes a time. A message without fields is the zero time.
fn decode_time(kind: Kind, mut message: Reader<'_>) -> Result<Option<Node<'static>>, Error> {
    let (mut seconds, mut nanos) = (ZERO_TIME, 0);
    while let Some(field) = message.next()? {
        match (field.number, field.stored) {
            (TIME_SECONDS, Stored::Integer(value)) => seconds = value.cast_signed(),
            (TIME_NANOS, Stored::Integer(value)) => nanos = value,
            _ => return Ok(None),
        }
    }

    let time = Time::from_seconds(seconds);
    Ok(match kind {
        _ if seconds == ZERO_TIME && nanos == 0 => Some(Node::Null),
        // Older API servers stored nanoseconds. All of them cut these off when they show the time.
        Kind::MicroTime if nanos < NANOS_PER_SECOND => {
            Some(format!("{:.6}", time.plus(Duration::from_micros(nanos / 1000))).into())
        }
        Kind::Time if nanos < NANOS_PER_SECOND => Some(time.to_string().into()),
        _ => None,
    })
}

/// Decodes an `IntOrString`. Its type says which field is used: 0 for the number, 1 for the text.
fn decode_int_or_string(mut message: Reader<'_>) -> Result<Option<Node<'_>>, Error> {
    let (mut kind, mut number, mut text) = (0, 0, Cow::Borrowed(""));
    while let Some(field) = message.next()? {
        match (field.number, field.stored) {
            (INT_OR_STRING_TYPE, Stored::Integer(value)) => kind = value,
            (INT_OR_STRING_NUMBER, Stored::Integer(value)) => number = value.cast_signed(),
            (INT_OR_STRING_TEXT, Stored::Bytes(value)) => {
                text = String::from_utf8_lossy(value.bytes())
            }
            _ => return Ok(None),
        }
    }
    Ok(match kind {
        0 if text.is_empty() => Some(number.into()),
        1 if number == 0 => Some(text.into()),
        _ => None,
    })
}

/// Returns the bytes of field 1. The inner `None` means that the field is absent, the outer one
/// that there are other fields.
fn single_field(mut message: Reader<'_>) -> Result<Option<Option<&[u8]>>, Error> {
    let mut content = None;
    while let Some(field) = message.next()? {
        match (field.number, field.stored, content) {
            (SINGLE_FIELD, Stored::Bytes(value), None) => content = Some(value.bytes()),
            _ => return Ok(None),
        }
    }
    Ok(Some(content))
}
