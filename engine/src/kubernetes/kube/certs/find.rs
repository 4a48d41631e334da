//! Finds PEM and DER in arbitrary data.

use std::fmt::Write as _;

use base64::{
    Engine as _,
    alphabet::STANDARD,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use memchr::memmem;
use serde_json::Value;

use crate::kubernetes::kube::Object;

/// Base64 with optional padding, which users often omit.
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

const BEGIN: &[u8] = b"-----BEGIN ";
/// `-----BEGIN ` in base64, without its last two bits.
const BEGIN_BASE64: &[u8] = b"LS0tLS1CRUdJTi";
/// No PEM block fits into fewer bytes than its first line, `-----BEGIN PUBLIC KEY-----`.
const SHORTEST_BLOCK: usize = 26;
/// Maximum nesting of base64 in base64.
const MAX_LAYERS: usize = 3;
/// The dashes that end the label of a PEM block.
const LABEL_END: &[u8] = b"-----";
/// A label and its dashes must fit into this many bytes.
const MAX_LABEL_BYTES: usize = 64;

/// A PEM block, or bytes that may be DER.
pub(super) struct Block<'a> {
    /// The PEM label, such as `CERTIFICATE` or `PUBLIC KEY`; empty for bytes that may be DER.
    pub(super) label: &'a str,
    pub(super) der: &'a [u8],
    /// The field that contains the block, such as `data["tls.crt"]`.
    pub(super) field: &'a str,
}

/// Returns whether an object may contain certificates, judging by its stored bytes. This is for
/// kinds other than Secret, ConfigMap and CertificateSigningRequest.
pub fn may_hold(stored: &[u8]) -> bool {
    memmem::find(stored, BEGIN).is_some() || memmem::find(stored, BEGIN_BASE64).is_some()
}

/// Calls `on_block` for each block in the text of an object.
pub(super) fn for_each_block(object: &Object, on_block: &mut dyn FnMut(Block<'_>)) {
    let binary_field = match object.kind() {
        "Secret" => "data",
        "ConfigMap" => "binaryData",
        _ => "",
    };
    let fields = object.json().as_object().into_iter().flatten();
    let mut path = String::new();
    for (name, value) in fields.filter(|(name, _)| *name != "metadata") {
        path.clone_from(name);
        search_value(value, &mut path, name == binary_field, on_block);
    }
}

/// Searches a value, whose depth is limited by the decoder. With `is_binary`, its strings are
/// base64. `path` leads to the value. All paths share this one buffer, because hostile names can be
/// long.
fn search_value(
    value: &Value,
    path: &mut String,
    is_binary: bool,
    on_block: &mut dyn FnMut(Block<'_>),
) {
    let path_len = path.len();
    // Writing to a string cannot fail.
    match value {
        Value::String(text) if is_binary => {
            if let Ok(bytes) = BASE64.decode(text) {
                search_bytes(&bytes, path, 0, on_block);
            }
        }
        Value::String(text) => search_bytes(text.as_bytes(), path, 0, on_block),
        Value::Array(list) => {
            for (index, value) in list.iter().enumerate() {
                let _ = write!(path, "[{index}]");
                search_value(value, path, is_binary, on_block);
                path.truncate(path_len);
            }
        }
        Value::Object(map) => {
            for (name, value) in map {
                let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric());
                let _ = if is_word { write!(path, ".{name}") } else { write!(path, "[{name:?}]") };
                search_value(value, path, is_binary, on_block);
                path.truncate(path_len);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Searches bytes for DER, PEM, and PEM in base64. `layer` is the number of base64 layers that this
/// search has already decoded.
fn search_bytes(bytes: &[u8], field: &str, layer: usize, on_block: &mut dyn FnMut(Block<'_>)) {
    // Every certificate begins with an ASN.1 sequence that has a length of two bytes.
    if bytes.starts_with(&[0x30, 0x82]) {
        on_block(Block { label: "", der: bytes, field });
        return;
    }
    // Most texts are short, and preparing a search takes longer than the search.
    if bytes.len() < SHORTEST_BLOCK {
        return;
    }
    for start in memmem::find_iter(bytes, BEGIN) {
        if let Some((label, der)) = decode_pem(bytes.get(start + BEGIN.len()..).unwrap_or_default())
        {
            on_block(Block { label, der: &der, field });
        }
    }

    if layer == MAX_LAYERS {
        return;
    }
    let mut decoded_end = 0;
    for start in memmem::find_iter(bytes, BEGIN_BASE64) {
        // This text is part of a block that was already decoded.
        if start < decoded_end {
            continue;
        }
        let rest = bytes.get(start..).unwrap_or_default();
        let len = rest.iter().take_while(|byte| is_base64(**byte)).count();
        decoded_end = start + len;
        if let Ok(inner) = BASE64.decode(rest.get(..len).unwrap_or_default()) {
            search_bytes(&inner, field, layer + 1, on_block);
        }
    }
}

fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'=')
}

/// Decodes the block whose label is at the beginning of `text`. Skips private keys.
fn decode_pem(text: &[u8]) -> Option<(&str, Vec<u8>)> {
    let line = text.get(..text.len().min(MAX_LABEL_BYTES))?;
    let label = line.get(..memmem::find(line, LABEL_END)?)?;
    let label = std::str::from_utf8(label).ok().filter(|label| !label.contains("PRIVATE"))?;
    let body = text.get(label.len() + LABEL_END.len()..)?;
    // The body ends at the next dash, which base64 does not contain.
    let body = body.get(..memchr::memchr(b'-', body)?)?;
    let body: Vec<u8> = body.iter().copied().filter(|byte| is_base64(*byte)).collect();
    Some((label, BASE64.decode(body).ok()?))
}
