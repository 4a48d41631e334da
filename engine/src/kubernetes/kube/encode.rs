//! Encodes objects in protobuf like Kubernetes. Tests use this to prove that decoding loses
//! nothing.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::encoding::encode_varint;
use serde_json::{Map, Value};

use super::{
    Error, Object,
    part::Part,
    protobuf::{
        ENVELOPE_CONTENT_TYPE, ENVELOPE_ENCODING, ENVELOPE_RAW, ENVELOPE_TYPE_META, MAP_KEY,
        MAP_VALUE, TYPE_API_VERSION, TYPE_KIND,
    },
    special::{
        INT_OR_STRING_NUMBER, INT_OR_STRING_TEXT, INT_OR_STRING_TYPE, SINGLE_FIELD, TIME_NANOS,
        TIME_SECONDS, ZERO_TIME,
    },
    types::{Count, Empty, Field, Kind, Message, Types},
};
use crate::{base::time::Time, formats::protobuf::BYTES};

/// The types of one minor version of Kubernetes 1, for decoding and encoding.
#[derive(Debug)]
pub struct Version(Types);

impl Version {
    /// Returns the types of version 1.`minor`.
    pub fn new(minor: u32) -> Self {
        Self(Types::of_version(minor))
    }

    /// Decodes a stored value like this version.
    ///
    /// # Errors
    /// Returns the same errors as [`Object::decode`].
    pub fn decode(&self, value: &[u8]) -> Result<Object, Error> {
        Object::decode_as(value, Part::ALL, &self.0)
    }

    /// Encodes an object like this version, with sorted maps. Returns `None` if the version does
    /// not have this kind, or if a value does not match its type.
    pub fn encode(&self, object: &Object) -> Option<Vec<u8>> {
        let message = self.0.kind(object.api_version(), object.kind())?;
        let mut type_meta = Vec::new();
        put_bytes(TYPE_API_VERSION, object.api_version().as_bytes(), &mut type_meta);
        put_bytes(TYPE_KIND, object.kind().as_bytes(), &mut type_meta);
        let mut fields = Vec::new();
        self.encode_message(message, object.json().as_object()?, &mut fields)?;

        // The object is wrapped in a `runtime.Unknown`.
        let mut value = b"k8s\0".to_vec();
        put_bytes(ENVELOPE_TYPE_META, &type_meta, &mut value);
        put_bytes(ENVELOPE_RAW, &fields, &mut value);
        // The encoding and the content type are always empty.
        put_bytes(ENVELOPE_ENCODING, b"", &mut value);
        put_bytes(ENVELOPE_CONTENT_TYPE, b"", &mut value);
        Some(value)
    }

    /// Appends the fields of `json` to `out`, in the order of their numbers in `message`. Returns
    /// `None` if a value does not match its type.
    fn encode_message(
        &self,
        message: &Message,
        json: &Map<String, Value>,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        for field in &message.fields {
            let Some(name) = field.name else {
                // JSON has the fields of this embedded structure directly in the parent.
                let mut inner = Vec::new();
                let Kind::Message(index) = field.kind else { return None };
                self.encode_message(self.0.message(index), json, &mut inner)?;
                put_bytes(field.number, &inner, out);
                continue;
            };

            let json_value = json.get(name.text);
            let value = json_value.unwrap_or(&Value::Null);
            // A null is a time that was explicitly set to zero. Go omits one that was not set.
            let is_set =
                json_value.is_some() && (field.empty == Empty::Omitted || !value.is_null());
            match field.count {
                Count::Optional if !is_set => {}
                Count::One
                    if value.is_null() && matches!(field.kind, Kind::Bytes | Kind::Wrapped(_)) => {}
                Count::One | Count::Optional => {
                    self.encode_value(field, field.number, value, out)?
                }
                Count::List => {
                    for item in value.as_array().into_iter().flatten() {
                        self.encode_value(field, field.number, item, out)?;
                    }
                }
                Count::Map => {
                    for (name, item) in value.as_object().into_iter().flatten() {
                        let mut entry = Vec::new();
                        put_bytes(MAP_KEY, name.as_bytes(), &mut entry);
                        if field.kind != Kind::Bytes || !item.is_null() {
                            self.encode_value(field, MAP_VALUE, item, &mut entry)?;
                        }
                        put_bytes(field.number, &entry, out);
                    }
                }
            }
        }
        Some(())
    }

    /// Appends one value of the type of `field`, with the field number `number`. Null stands for a
    /// value that was never set.
    fn encode_value(
        &self,
        field: &Field,
        number: u32,
        value: &Value,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let text = || value.as_str().unwrap_or_default();
        let mut inner = Vec::new();
        match field.kind {
            Kind::Bool => {
                put_integer(number, value.as_bool().unwrap_or_default().into(), out);
                return Some(());
            }
            Kind::Integer => {
                put_integer(number, value.as_i64().unwrap_or_default(), out);
                return Some(());
            }
            Kind::Text => inner.extend_from_slice(text().as_bytes()),
            Kind::Bytes => inner = STANDARD.decode(text()).ok()?,
            Kind::Message(index) => {
                let empty = Map::new();
                self.encode_message(
                    self.0.message(index),
                    value.as_object().unwrap_or(&empty),
                    &mut inner,
                )?;
            }
            Kind::Wrapped(index) => {
                let items = Map::from_iter([("items".to_owned(), value.clone())]);
                self.encode_message(self.0.message(index), &items, &mut inner)?;
            }
            Kind::Time | Kind::MicroTime if value.is_null() => {}
            Kind::Time | Kind::MicroTime => {
                // Count from the year 1, because 64 bits of nanoseconds only reach the year 2262.
                let since_zero = Time::parse(text())?.since(Time::from_seconds(ZERO_TIME));
                put_integer(
                    TIME_SECONDS,
                    i64::try_from(since_zero.as_secs()).ok()? + ZERO_TIME,
                    &mut inner,
                );
                put_integer(TIME_NANOS, since_zero.subsec_nanos().into(), &mut inner);
            }
            Kind::Quantity => {
                put_bytes(SINGLE_FIELD, value.as_str().unwrap_or("0").as_bytes(), &mut inner)
            }
            Kind::IntOrString => {
                put_integer(INT_OR_STRING_TYPE, value.is_string().into(), &mut inner);
                put_integer(INT_OR_STRING_NUMBER, value.as_i64().unwrap_or_default(), &mut inner);
                put_bytes(INT_OR_STRING_TEXT, text().as_bytes(), &mut inner);
            }
            Kind::Json if value.is_null() => {}
            Kind::Json => put_bytes(SINGLE_FIELD, &serde_json::to_vec(value).ok()?, &mut inner),
        }
        put_bytes(number, &inner, out);
        Some(())
    }
}

/// Appends a length-delimited field.
fn put_bytes(number: u32, value: &[u8], out: &mut Vec<u8>) {
    encode_varint(u64::from(number) << 3 | BYTES, out);
    encode_varint(value.len() as u64, out);
    out.extend_from_slice(value);
}

/// Appends a varint field.
fn put_integer(number: u32, value: i64, out: &mut Vec<u8>) {
    encode_varint(u64::from(number) << 3, out);
    encode_varint(value.cast_unsigned(), out);
}
