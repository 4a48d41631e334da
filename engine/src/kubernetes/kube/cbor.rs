//! Decodes objects in CBOR, in which newer API servers can store custom resources.
//!
//! Kubernetes writes text and names as byte strings, and binary data as byte strings with a tag for
//! base64.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use minicbor::{Decoder, data::Type, decode};
use serde_json::{Map, Value};

use super::{Error, json::MAX_DEPTH};

// The tags that say how JSON represents a byte string (RFC 8949, 3.4.5.2).
const TAG_BASE64_URL: u64 = 21;
const TAG_BASE64: u64 = 22;
const TAG_BASE16: u64 = 23;

/// Decodes a stored object, without the tag that marks it as CBOR.
///
/// # Errors
/// If the bytes are not valid CBOR, or cannot be represented in JSON.
pub(super) fn parse(item: &[u8]) -> Result<Value, Error> {
    let mut decoder = Decoder::new(item);
    let decoded =
        decode_value(&mut decoder, MAX_DEPTH).and_then(|value| match decoder.position() {
            end if end == item.len() => Ok(value),
            _ => Err(decode::Error::message("bytes after the object")),
        });
    decoded.map_err(|error| Error::Damaged {
        format: "CBOR",
        offset: decoder.position(),
        found: error.to_string(),
    })
}

/// Decodes the next data item, which may have at most `depth_left` levels, including its own.
fn decode_value(decoder: &mut Decoder<'_>, depth_left: usize) -> Result<Value, decode::Error> {
    let Some(depth_left) = depth_left.checked_sub(1) else {
        return Err(decode::Error::message("nested deeper than 128 levels"));
    };
    Ok(match decoder.datatype()? {
        Type::Bool => decoder.bool()?.into(),
        Type::Null => {
            decoder.null()?;
            Value::Null
        }
        Type::U8 | Type::U16 | Type::U32 | Type::U64 => decoder.u64()?.into(),
        Type::I8 | Type::I16 | Type::I32 | Type::I64 | Type::Int => decoder.i64()?.into(),
        Type::F16 => float_to_json(decode_f16(decoder)?)?,
        Type::F32 => float_to_json(decoder.f32()?.into())?,
        Type::F64 => float_to_json(decoder.f64()?)?,
        Type::Bytes | Type::BytesIndef | Type::String | Type::StringIndef => {
            decode_text(decoder)?.into()
        }
        Type::Array | Type::ArrayIndef => {
            let mut items = Vec::new();
            let mut remaining = decoder.array()?;
            while has_next_item(decoder, &mut remaining)? {
                items.push(decode_value(decoder, depth_left)?);
            }
            items.into()
        }
        Type::Map | Type::MapIndef => {
            let mut fields = Map::new();
            let mut remaining = decoder.map()?;
            while has_next_item(decoder, &mut remaining)? {
                let name = decode_text(decoder)?;
                if fields.insert(name, decode_value(decoder, depth_left)?).is_some() {
                    return Err(decode::Error::message("a duplicate field"));
                }
            }
            fields.into()
        }
        Type::Tag => decode_tagged(decoder, depth_left)?,
        other => return Err(decode::Error::type_mismatch(other)),
    })
}

/// Returns whether an array or map has another item, and counts that item off `remaining`. If the
/// length is indefinite (`None`), this consumes the break code that ends the items.
fn has_next_item(
    decoder: &mut Decoder<'_>,
    remaining: &mut Option<u64>,
) -> Result<bool, decode::Error> {
    match remaining {
        Some(0) => Ok(false),
        Some(remaining) => {
            *remaining -= 1;
            Ok(true)
        }
        None if decoder.datatype()? == Type::Break => {
            decoder.set_position(decoder.position() + 1);
            Ok(false)
        }
        None => Ok(true),
    }
}

/// Decodes a text string, or a byte string that contains UTF-8.
fn decode_text(decoder: &mut Decoder<'_>) -> Result<String, decode::Error> {
    let is_text = matches!(decoder.datatype()?, Type::String | Type::StringIndef);
    if is_text {
        return decoder.str_iter()?.collect();
    }
    String::from_utf8(decode_bytes(decoder)?)
        .map_err(|_| decode::Error::message("a string that is not UTF-8"))
}

/// Decodes a byte string, and joins its chunks if its length is indefinite.
fn decode_bytes(decoder: &mut Decoder<'_>) -> Result<Vec<u8>, decode::Error> {
    let mut bytes = Vec::new();
    for part in decoder.bytes_iter()? {
        bytes.extend_from_slice(part?);
    }
    Ok(bytes)
}

/// Decodes a tagged value. Like Kubernetes, this ignores all tags except those that say how JSON
/// represents a byte string.
fn decode_tagged(decoder: &mut Decoder<'_>, depth_left: usize) -> Result<Value, decode::Error> {
    Ok(match decoder.tag()?.as_u64() {
        TAG_BASE64_URL => URL_SAFE_NO_PAD.encode(decode_bytes(decoder)?).into(),
        TAG_BASE64 => STANDARD.encode(decode_bytes(decoder)?).into(),
        TAG_BASE16 => hex::encode(decode_bytes(decoder)?).into(),
        _ => decode_value(decoder, depth_left)?,
    })
}

/// Converts a floating-point number. Like Go, writes one without a fraction as an integer.
fn float_to_json(number: f64) -> Result<Value, decode::Error> {
    // Integers below 2^53 are exact in floating point.
    if number.fract() == 0.0 && number.abs() < 9_007_199_254_740_992.0 {
        return Ok((number as i64).into());
    }
    let number = serde_json::Number::from_f64(number);
    number.map(Value::from).ok_or(decode::Error::message("a number that JSON cannot represent"))
}

/// Decodes a 16-bit floating-point number: 1 sign bit, 5 exponent bits, 10 fraction bits.
fn decode_f16(decoder: &mut Decoder<'_>) -> Result<f64, decode::Error> {
    let start = decoder.position();
    let Some([_, high, low]) = decoder.input().get(start..start + 3) else {
        return Err(decode::Error::end_of_input());
    };
    decoder.set_position(start + 3);

    let bits = u16::from_be_bytes([*high, *low]);
    let (exponent, fraction) = (i32::from(bits >> 10 & 0x1f), f64::from(bits & 0x3ff) / 1024.0);
    let number = match exponent {
        0 => fraction * 2_f64.powi(-14),
        31 => f64::INFINITY,
        _ => (1.0 + fraction) * 2_f64.powi(exponent - 15),
    };
    Ok(if bits >> 15 == 0 { number } else { -number })
}
