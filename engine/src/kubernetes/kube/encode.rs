//! Encodes objects in protobuf like Kubernetes. Tests use this to prove that decoding loses nothing.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::encoding::encode_varint;
use serde_json::{Map, Value};

use super::{
    Error, Object,
    part::Part,
    special::ZERO_TIME,
    types::{Count, Empty, Field, Kind, Message, Types},
};
use crate::base::time::Time;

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
    /// As [`Object::decode`].
    pub fn decode(&self, value: &[u8]) -> Result<Object, Error> {
        Object::decode_as(value, Part::ALL, &self.0)
    }

    /// Encodes an object like this version, with sorted maps. Returns `None` if the version does not have this kind,
    /// or if a value does not match its type.
    pub fn encode(&self, object: &Object) -> Option<Vec<u8>> {
        let message = self.0.kind(object.api_version(), object.kind())?;
        let mut names = Vec::new();
        bytes(1, object.api_version().as_bytes(), &mut names);
        bytes(2, object.kind().as_bytes(), &mut names);
        let mut fields = Vec::new();
        self.message(message, object.json().as_object()?, &mut fields)?;
        let mut value = b"k8s\0".to_vec();
        bytes(1, &names, &mut value);
        bytes(2, &fields, &mut value);
        // The encoding and the content type are always empty.
        bytes(3, b"", &mut value);
        bytes(4, b"", &mut value);
        Some(value)
    }

    fn message(
        &self,
        message: &Message,
        json: &Map<String, Value>,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        for field in &message.fields {
            let Some(name) = field.name else {
                // JSON has the fields of this embedded structure directly in the parent.
                let mut inner = Vec::new();
                let Kind::Message(at) = field.kind else { return None };
                self.message(self.0.message(at), json, &mut inner)?;
                bytes(field.number, &inner, out);
                continue;
            };
            let shown = json.get(name.text);
            let value = shown.unwrap_or(&Value::Null);
            // A null is a time that was explicitly set to zero. Go omits one that was not set.
            let is_set = shown.is_some() && (field.empty == Empty::Omitted || !value.is_null());
            match field.count {
                Count::Optional if !is_set => {}
                Count::One
                    if value.is_null() && matches!(field.kind, Kind::Bytes | Kind::Wrapped(_)) => {}
                Count::One | Count::Optional => self.value(field, field.number, value, out)?,
                Count::List => {
                    for item in value.as_array().into_iter().flatten() {
                        self.value(field, field.number, item, out)?;
                    }
                }
                Count::Map => {
                    for (name, item) in value.as_object().into_iter().flatten() {
                        let mut entry = Vec::new();
                        bytes(1, name.as_bytes(), &mut entry);
                        if field.kind != Kind::Bytes || !item.is_null() {
                            self.value(field, 2, item, &mut entry)?;
                        }
                        bytes(field.number, &entry, out);
                    }
                }
            }
        }
        Some(())
    }

    /// Encodes a value. Null is a value that was never set.
    fn value(&self, field: &Field, number: u32, value: &Value, out: &mut Vec<u8>) -> Option<()> {
        let text = || value.as_str().unwrap_or_default();
        let mut inner = Vec::new();
        match field.kind {
            Kind::Bool => {
                integer(number, value.as_bool().unwrap_or_default().into(), out);
                return Some(());
            }
            Kind::Integer => {
                integer(number, value.as_i64().unwrap_or_default(), out);
                return Some(());
            }
            Kind::Text => inner.extend_from_slice(text().as_bytes()),
            Kind::Bytes => inner = STANDARD.decode(text()).ok()?,
            Kind::Message(at) => {
                let none = Map::new();
                self.message(self.0.message(at), value.as_object().unwrap_or(&none), &mut inner)?;
            }
            Kind::Wrapped(at) => {
                let items = Map::from_iter([("items".to_owned(), value.clone())]);
                self.message(self.0.message(at), &items, &mut inner)?;
            }
            Kind::Time | Kind::MicroTime if value.is_null() => {}
            Kind::Time | Kind::MicroTime => {
                // Count from the year 1, because 64 bits of nanoseconds only reach the year 2262.
                let since = Time::parse(text())?.since(Time::from_seconds(ZERO_TIME));
                integer(1, i64::try_from(since.as_secs()).ok()? + ZERO_TIME, &mut inner);
                integer(2, since.subsec_nanos().into(), &mut inner);
            }
            Kind::Quantity => bytes(1, value.as_str().unwrap_or("0").as_bytes(), &mut inner),
            Kind::IntOrString => {
                integer(1, value.is_string().into(), &mut inner);
                integer(2, value.as_i64().unwrap_or_default(), &mut inner);
                bytes(3, text().as_bytes(), &mut inner);
            }
            Kind::Json if value.is_null() => {}
            Kind::Json => bytes(1, &serde_json::to_vec(value).ok()?, &mut inner),
        }
        bytes(number, &inner, out);
        Some(())
    }
}

fn bytes(number: u32, value: &[u8], out: &mut Vec<u8>) {
    encode_varint(u64::from(number) << 3 | 2, out);
    encode_varint(value.len() as u64, out);
    out.extend_from_slice(value);
}

fn integer(number: u32, value: i64, out: &mut Vec<u8>) {
    encode_varint(u64::from(number) << 3, out);
    encode_varint(value.cast_unsigned(), out);
}
