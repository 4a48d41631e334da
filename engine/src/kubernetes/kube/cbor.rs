//! Decodes objects in CBOR, in which newer API servers can store custom resources.
//!
//! Kubernetes writes text and names as byte strings, and binary data as byte strings with a tag for base64.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use minicbor::{Decoder, data::Type, decode};
use serde_json::{Map, Value};

use super::{Error, json::MAX_DEPTH};

/// Decodes a stored object, without the tag that marks it as CBOR.
///
/// # Errors
/// If the bytes are not valid CBOR, or cannot be represented in JSON.
pub(super) fn parse(item: &[u8]) -> Result<Value, Error> {
    let mut decoder = Decoder::new(item);
    let read = value(&mut decoder, MAX_DEPTH).and_then(|value| match decoder.position() {
        end if end == item.len() => Ok(value),
        _ => Err(decode::Error::message("bytes after the object")),
    });
    read.map_err(|error| Error::Damaged {
        format: "CBOR",
        offset: decoder.position(),
        found: error.to_string(),
    })
}

fn value(decoder: &mut Decoder<'_>, depth: usize) -> Result<Value, decode::Error> {
    let Some(depth) = depth.checked_sub(1) else {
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
        Type::F16 => number(half(decoder)?)?,
        Type::F32 => number(decoder.f32()?.into())?,
        Type::F64 => number(decoder.f64()?)?,
        Type::Bytes | Type::BytesIndef | Type::String | Type::StringIndef => text(decoder)?.into(),
        Type::Array | Type::ArrayIndef => {
            let mut items = Vec::new();
            let mut left = decoder.array()?;
            while more(decoder, &mut left)? {
                items.push(value(decoder, depth)?);
            }
            items.into()
        }
        Type::Map | Type::MapIndef => {
            let mut fields = Map::new();
            let mut left = decoder.map()?;
            while more(decoder, &mut left)? {
                let name = text(decoder)?;
                if fields.insert(name, value(decoder, depth)?).is_some() {
                    return Err(decode::Error::message("a duplicate field"));
                }
            }
            fields.into()
        }
        Type::Tag => tagged(decoder, depth)?,
        other => return Err(decode::Error::type_mismatch(other)),
    })
}

/// Returns whether a list or map has more items. One without a length ends with a break mark.
fn more(decoder: &mut Decoder<'_>, left: &mut Option<u64>) -> Result<bool, decode::Error> {
    match left {
        Some(0) => Ok(false),
        Some(left) => {
            *left -= 1;
            Ok(true)
        }
        None if decoder.datatype()? == Type::Break => {
            decoder.set_position(decoder.position() + 1);
            Ok(false)
        }
        None => Ok(true),
    }
}

fn text(decoder: &mut Decoder<'_>) -> Result<String, decode::Error> {
    let is_text = matches!(decoder.datatype()?, Type::String | Type::StringIndef);
    if is_text {
        return decoder.str_iter()?.collect();
    }
    String::from_utf8(bytes(decoder)?)
        .map_err(|_| decode::Error::message("a string that is not UTF-8"))
}

fn bytes(decoder: &mut Decoder<'_>) -> Result<Vec<u8>, decode::Error> {
    let mut bytes = Vec::new();
    for part in decoder.bytes_iter()? {
        bytes.extend_from_slice(part?);
    }
    Ok(bytes)
}

/// Decodes a tagged value. Tags 21 to 23 say how JSON represents bytes (RFC 8949, 3.4.5.2); Kubernetes ignores all
/// others.
fn tagged(decoder: &mut Decoder<'_>, depth: usize) -> Result<Value, decode::Error> {
    Ok(match decoder.tag()?.as_u64() {
        21 => URL_SAFE_NO_PAD.encode(bytes(decoder)?).into(),
        22 => STANDARD.encode(bytes(decoder)?).into(),
        23 => hex::encode(bytes(decoder)?).into(),
        _ => value(decoder, depth)?,
    })
}

/// Converts a floating-point number. Like Go, writes one without a fraction as an integer.
fn number(number: f64) -> Result<Value, decode::Error> {
    // Integers below 2^53 are exact in floating point.
    if number.fract() == 0.0 && number.abs() < 9_007_199_254_740_992.0 {
        return Ok((number as i64).into());
    }
    let number = serde_json::Number::from_f64(number);
    number.map(Value::from).ok_or(decode::Error::message("a number that JSON cannot represent"))
}

/// Decodes a 16-bit floating-point number: 1 sign bit, 5 exponent bits, 10 fraction bits.
fn half(decoder: &mut Decoder<'_>) -> Result<f64, decode::Error> {
    let at = decoder.position();
    let Some([_, high, low]) = decoder.input().get(at..at + 3) else {
        return Err(decode::Error::end_of_input());
    };
    decoder.set_position(at + 3);
    let bits = u16::from_be_bytes([*high, *low]);
    let (exponent, fraction) = (i32::from(bits >> 10 & 0x1f), f64::from(bits & 0x3ff) / 1024.0);
    let number = match exponent {
        0 => fraction * 2_f64.powi(-14),
        31 => f64::INFINITY,
        _ => (1.0 + fraction) * 2_f64.powi(exponent - 15),
    };
    Ok(if bits >> 15 == 0 { number } else { -number })
}
