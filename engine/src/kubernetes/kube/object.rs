//! A Kubernetes object, and the properties that all objects have.

use serde_json::{Map, Value};

use super::{
    Error, Stored, cbor, crd, json,
    node::Node,
    part::{Fields, Part},
    protobuf::Decoder,
    types::Types,
};
use crate::base::time::Time;

/// Maximum length of a value in bytes. An API server cannot send more than 2 MiB to etcd. In
/// memory, a hostile object can need a hundred times its length.
const MAX_VALUE_BYTES: usize = 4 << 20;

/// A Kubernetes object, with the same fields as the API server's JSON.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    json: Value,
    unknown: Vec<String>,
}

impl Object {
    /// Decodes a stored value.
    ///
    /// # Errors
    /// If the value is encrypted, damaged, or not an object.
    pub fn decode(value: &[u8]) -> Result<Self, Error> {
        Self::decode_as(value, Part::ALL, Types::newest())
    }

    /// Decodes only some fields of a stored value, which is faster.
    ///
    /// # Errors
    /// Returns the same errors as [`Object::decode`], except that damage to other fields goes
    /// unnoticed.
    pub fn decode_fields(value: &[u8], fields: &Fields) -> Result<Self, Error> {
        Self::decode_as(value, Part::some(fields), Types::newest())
    }

    /// Like [`Object::decode`], but may leave out the `fieldsV1` of the managed fields, because
    /// decoding them takes a large part of the time.
    #[cfg(feature = "search")]
    pub(crate) fn decode_without_field_sets(value: &[u8]) -> Result<Self, Error> {
        let mut decoder = Decoder::for_json(Types::newest());
        decoder.omits_field_sets = true;
        Self::decode_with(decoder, value, Part::ALL)
    }

    /// Decodes the selected `part` of a stored value in any format, with the protobuf `types` of a
    /// Kubernetes version. A CustomResourceDefinition is converted to `v1`.
    pub(super) fn decode_as(value: &[u8], part: Part<'_>, types: &Types) -> Result<Self, Error> {
        Self::decode_with(Decoder::for_json(types), value, part)
    }

    fn decode_with(mut decoder: Decoder<'_>, value: &[u8], part: Part<'_>) -> Result<Self, Error> {
        check_length(value)?;
        let mut json = match Stored::of(value) {
            Stored::Protobuf(message) => {
                decoder.object(value, value.len() - message.len(), part)?.into()
            }
            Stored::Json(text) => match (part.fields(), str::from_utf8(text)) {
                (Some(wanted), Ok(text)) => {
                    json::parse_part(text, Part::some(&crd::stored_fields(wanted)))?
                }
                _ => json::parse(text)?,
            },
            Stored::Cbor(item) => cbor::parse(item)?,
            Stored::Encrypted(encrypted) => return Err(encrypted.into()),
            Stored::Other(_) if super::envelope::is_compressed(value) => {
                return Err(Error::UnsupportedEncoding);
            }
            Stored::Other(_) => return Err(Error::NotObject),
        };

        crd::to_v1(&mut json);
        // Only the protobuf decoder leaves out all fields that are not selected.
        if !value.starts_with(b"k8s\0") {
            part.cut(&mut json);
        }

        let object = Self { json, unknown: decoder.unknown };
        let has_type = !object.kind().is_empty() && !object.api_version().is_empty();
        has_type.then_some(object).ok_or(Error::NotObject)
    }

    /// Returns the object as JSON.
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// Converts the object to JSON.
    pub fn into_json(self) -> Value {
        self.json
    }

    pub(crate) fn json_mut(&mut self) -> &mut Value {
        &mut self.json
    }

    /// Returns the text at a JSON pointer, unless it is empty.
    pub(crate) fn text_at(&self, pointer: &str) -> Option<&str> {
        self.json.pointer(pointer)?.as_str().filter(|text| !text.is_empty())
    }

    /// Returns when a client asked to delete the object. For a Pod, it is the end of the grace
    /// period.
    pub(crate) fn terminating_since(&self) -> Option<Time> {
        Time::parse(self.text_at("/metadata/deletionTimestamp")?)
    }

    /// Returns the paths of fields that may look different from the API server's JSON, because no
    /// version of Kubernetes has the field or because its bytes do not match the type. Their name
    /// is `protobufField` with the field number. Lists at most 1000.
    pub fn unknown(&self) -> &[String] {
        &self.unknown
    }

    /// Returns group and version, such as `apps/v1`, or only the version for the core group: `v1`.
    pub fn api_version(&self) -> &str {
        text_field(&self.json, "apiVersion")
    }

    /// Returns the kind, such as `Deployment`.
    pub fn kind(&self) -> &str {
        text_field(&self.json, "kind")
    }

    /// Returns the metadata, or `None` for the few kinds without it.
    pub fn metadata(&self) -> Option<&Map<String, Value>> {
        self.json.get("metadata")?.as_object()
    }

    /// Returns the name, or an empty text if there is none.
    pub fn name(&self) -> &str {
        self.json.get("metadata").map_or("", |metadata| text_field(metadata, "name"))
    }

    /// Returns the namespace, or an empty text for a cluster-scoped object.
    pub fn namespace(&self) -> &str {
        self.json.get("metadata").map_or("", |metadata| text_field(metadata, "namespace"))
    }

    /// Returns the uid, which no other object ever has, or an empty text if there is none.
    pub fn uid(&self) -> &str {
        self.json.get("metadata").map_or("", |metadata| text_field(metadata, "uid"))
    }

    /// Sets `resourceVersion`, which is not part of the stored value: it is the revision at which
    /// the object was written.
    pub fn set_resource_version(&mut self, revision: i64) {
        if let Some(metadata) = self.json.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.insert("resourceVersion".to_owned(), revision.to_string().into());
        }
    }
}

/// Decodes some fields of a stored value, and sets `resourceVersion`. The result borrows the texts
/// of a value in protobuf, unlike an [`Object`].
///
/// # Errors
/// Returns the same errors as [`Object::decode_fields`].
pub(super) fn decode_node<'a>(
    value: &'a [u8],
    fields: &Fields,
    revision: i64,
) -> Result<Node<'a>, Error> {
    let Stored::Protobuf(message) = Stored::of(value) else {
        let mut object = Object::decode_fields(value, fields)?;
        object.set_resource_version(revision);
        return Ok(object.into_json().into());
    };
    check_length(value)?;

    let (types, part) = (Types::newest(), Part::some(fields));
    let mut node = Decoder::new(types).object(value, value.len() - message.len(), part)?;
    if let (Some(metadata), Some(name)) = (node.get_mut("metadata"), types.name("resourceVersion"))
    {
        metadata.set(name, revision.to_string().into());
    }
    Ok(node)
}

/// Fails if `value` is longer than [`MAX_VALUE_BYTES`].
pub(super) fn check_length(value: &[u8]) -> Result<(), Error> {
    if value.len() > MAX_VALUE_BYTES {
        return Err(Error::TooLong { bytes: MAX_VALUE_BYTES });
    }
    Ok(())
}

fn text_field<'a>(json: &'a Value, name: &str) -> &'a str {
    json.get(name).and_then(Value::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_with_nanoseconds_is_rounded_down() {
        let field =
            |number: u8, bytes: &[u8]| [&[number << 3 | 2, bytes.len() as u8], bytes].concat();
        let mut time = Vec::new();
        prost::encoding::int64::encode(1, &1_500_000_000, &mut time);
        prost::encoding::int32::encode(2, &923_456_789, &mut time);
        let kind = [field(1, b"v1"), field(2, b"ConfigMap")].concat();
        let value = [b"k8s\0".to_vec(), field(1, &kind), field(2, &field(1, &field(8, &time)))];

        let object = Object::decode(&value.concat()).unwrap();
        assert_eq!(object.text_at("/metadata/creationTimestamp"), Some("2017-07-14T02:40:00Z"));
    }

    #[test]
    #[cfg(feature = "search")]
    fn only_an_intact_field_set_is_left_out() {
        let field =
            |number: u8, bytes: &[u8]| [&[number << 3 | 2, bytes.len() as u8], bytes].concat();
        let decoded = |field_set: &str| {
            let entry = field(7, &field(1, field_set.as_bytes()));
            let metadata = [&[0x8a, 0x01, entry.len() as u8], &entry[..]].concat();
            let kind = [field(1, b"v1"), field(2, b"ConfigMap")].concat();
            let value =
                [b"k8s\0".to_vec(), field(1, &kind), field(2, &field(1, &metadata))].concat();
            let objects = [Object::decode(&value), Object::decode_without_field_sets(&value)];
            objects.map(|object| object.unwrap().json().to_string())
        };

        let [whole, short] = decoded(r#"{"f:needle":{}}"#);
        assert!(whole.contains("needle") && !short.contains("needle"), "{short}");
        let [whole, short] = decoded(r#"{"f:needle":"#);
        assert_eq!(whole, short);
    }

    #[test]
    fn a_compressed_value_is_unsupported_and_not_broken() {
        assert_eq!(Object::decode(b"\0k8s\x01").err(), Some(Error::UnsupportedEncoding));
    }
}
