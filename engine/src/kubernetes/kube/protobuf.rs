//! Decodes objects in protobuf, as the API server shows them in JSON.

use std::{borrow::Cow, collections::BTreeMap};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;

use super::{
    Error,
    general::{self, field_name},
    json::MAX_DEPTH,
    node::{Fields, Node},
    part::Part,
    special,
    types::{Count, Empty, Field, Kind, Message, Name, Types},
};
use crate::formats::protobuf::{self, Reader, Stored};

/// Maximum number of values in an object. JSON always shows some fields, even for an element of two
/// bytes, so a small hostile object could otherwise exhaust the memory. An etcd request of the
/// default size, 1.5 MiB, can have 786,432 elements.
const MAX_VALUES: usize = 1_000_000;
/// Maximum number of paths in [`Decoder::unknown`]. In a hostile object, millions of unknown fields
/// can have long paths.
const MAX_UNKNOWN: usize = 1000;

// The field numbers of `runtime.Unknown`.
pub(super) const ENVELOPE_TYPE_META: u32 = 1;
pub(super) const ENVELOPE_RAW: u32 = 2;
pub(super) const ENVELOPE_ENCODING: u32 = 3;
pub(super) const ENVELOPE_CONTENT_TYPE: u32 = 4;
// The field numbers of `runtime.TypeMeta`.
pub(super) const TYPE_API_VERSION: u32 = 1;
pub(super) const TYPE_KIND: u32 = 2;
// The field numbers of an entry of a map.
pub(super) const MAP_KEY: u32 = 1;
pub(super) const MAP_VALUE: u32 = 2;
/// The field in which stored kinds have their metadata.
const OBJECT_METADATA: u32 = 1;

/// Decodes messages with the types of one version.
pub(super) struct Decoder<'t> {
    types: &'t Types,
    /// The number of values decoded so far, which [`MAX_VALUES`] limits.
    value_count: usize,
    /// Current nesting of messages. A few types, such as `Workload`, contain themselves.
    depth: usize,
    /// Paths of the first fields that the types do not describe.
    pub(super) unknown: Vec<String>,
    /// The number of all such fields, including those that `unknown` has no room for.
    unknown_count: usize,
    /// Whether the result will be converted to JSON, so that embedded JSON need not become nodes.
    is_for_json: bool,
    /// Whether each intact `fieldsV1` of the object's own managed fields is left out.
    pub(super) omits_field_sets: bool,
}

/// The path of a field in an object, for [`Decoder::unknown`]. It is a linked list on the stack,
/// and is only formatted for an unknown field.
#[derive(Clone, Copy)]
pub(super) struct FieldPath<'p> {
    parent: Option<&'p FieldPath<'p>>,
    name: &'p str,
}

/// The fields of `runtime.Unknown`, which wraps an object and names its type.
#[derive(Default)]
struct Envelope<'a> {
    api_version: Cow<'a, str>,
    kind: Cow<'a, str>,
    object: Option<Reader<'a>>,
    /// The format of the object, which is empty for protobuf.
    content_type: Cow<'a, str>,
}

impl<'t> Decoder<'t> {
    pub(super) fn new(types: &'t Types) -> Self {
        Self {
            types,
            value_count: 0,
            depth: 0,
            unknown: Vec::new(),
            unknown_count: 0,
            is_for_json: false,
            omits_field_sets: false,
        }
    }

    /// Creates a decoder whose result will be converted to a JSON [`Value`].
    pub(super) fn for_json(types: &'t Types) -> Self {
        Self { is_for_json: true, ..Self::new(types) }
    }

    /// Decodes an object with its envelope, which begins at the offset `offset` of `value`.
    ///
    /// # Errors
    /// If the bytes are not a valid message, or have no type.
    pub(super) fn object<'a>(
        &mut self,
        value: &'a [u8],
        offset: usize,
        part: Part<'_>,
    ) -> Result<Node<'a>, Error> {
        let mut object = Fields::default();
        let root = FieldPath { parent: None, name: "" };
        let envelope = self.decode_envelope(Reader::new(value, offset), root, &mut object)?;
        let Some(reader) = envelope.object else { return Err(Error::NotObject) };
        let (api_version, kind) = (envelope.api_version, envelope.kind);
        if !envelope.content_type.is_empty() || api_version.is_empty() || kind.is_empty() {
            return Err(Error::NotObject);
        }

        match self.types.kind(&api_version, &kind) {
            Some(message) => self.decode_message(message, reader, part, root, &mut object)?,
            None => self.decode_unknown_kind(reader, part, root, &mut object)?,
        }
        for (name, text) in [("apiVersion", api_version), ("kind", kind)] {
            if let Some(name) = self.types.name(name) {
                object.push(name, text.into());
            }
        }
        Ok(object.into_node())
    }

    /// Decodes a `runtime.Unknown`. Unexpected fields are added to `object` as unknown fields.
    fn decode_envelope<'a>(
        &mut self,
        mut reader: Reader<'a>,
        root: FieldPath<'_>,
        object: &mut Fields<'_>,
    ) -> Result<Envelope<'a>, Error> {
        let mut envelope = Envelope::default();
        while let Some(field) = reader.next()? {
            match (field.number, field.stored) {
                (ENVELOPE_TYPE_META, Stored::Bytes(mut inner)) => {
                    while let Some(field) = inner.next()? {
                        match (field.number, field.stored) {
                            (TYPE_API_VERSION, Stored::Bytes(text)) => {
                                envelope.api_version = lossy_text(text)
                            }
                            (TYPE_KIND, Stored::Bytes(text)) => envelope.kind = lossy_text(text),
                            _ => self.add_unknown_field(field, root, object),
                        }
                    }
                }
                (ENVELOPE_RAW, Stored::Bytes(inner)) => envelope.object = Some(inner),
                // Kubernetes leaves the encoding empty.
                (ENVELOPE_ENCODING, Stored::Bytes(inner)) if inner.bytes().is_empty() => {}
                (ENVELOPE_CONTENT_TYPE, Stored::Bytes(text)) => {
                    envelope.content_type = lossy_text(text)
                }
                _ => self.add_unknown_field(field, root, object),
            }
        }
        Ok(envelope)
    }

    /// Shows an object of a kind that no version of Kubernetes has. Other API servers may store
    /// such objects.
    fn decode_unknown_kind<'a>(
        &mut self,
        mut reader: Reader<'a>,
        part: Part<'_>,
        root: FieldPath<'_>,
        object: &mut Fields<'a>,
    ) -> Result<(), Error> {
        while let Some(field) = reader.next()? {
            match (field.number, part.field("metadata")) {
                (OBJECT_METADATA, None) => {}
                (OBJECT_METADATA, Some(part)) => {
                    let name = self.types.name("metadata");
                    let name = name.filter(|name| object.get_mut(*name).is_none());
                    let metadata = self.decode_metadata(field.stored, part, root.child("metadata"));
                    match name.zip(metadata) {
                        Some((name, metadata)) => object.push(name, metadata),
                        None => self.add_unknown_field(field, root, object),
                    }
                }
                _ => self.add_unknown_field(field, root, object),
            }
        }
        Ok(())
    }

    /// Decodes the metadata, which stored kinds have in field 1. Returns `None` if the bytes are
    /// something else. This is only an attempt, so it records no unknown field.
    fn decode_metadata<'a>(
        &mut self,
        stored: Stored<'a>,
        part: Part<'_>,
        path: FieldPath<'_>,
    ) -> Option<Node<'a>> {
        let (paths_before, count_before, depth) =
            (self.unknown.len(), self.unknown_count, self.depth);
        let metadata = self.decode_value(self.types.metadata()?, stored, part, path).ok().flatten();
        let fits = self.unknown_count == count_before;
        self.unknown.truncate(paths_before);
        (self.unknown_count, self.depth) = (count_before, depth);
        metadata.filter(|_| fits)
    }

    /// Adds the selected fields of a message to `into`, followed by those that JSON shows even if
    /// they are not stored.
    fn decode_message<'a>(
        &mut self,
        message: &Message,
        mut reader: Reader<'a>,
        part: Part<'_>,
        path: FieldPath<'_>,
        into: &mut Fields<'a>,
    ) -> Result<(), Error> {
        let mut search_start = 0;
        while let Some(stored) = reader.next()? {
            let Some((index, field)) = message.find(stored.number, search_start) else {
                self.add_unknown_field(stored, path, into);
                continue;
            };
            search_start = index;
            let is_handled = match (field.name, field.kind, stored.stored) {
                (None, Kind::Message(inner), Stored::Bytes(reader)) => {
                    self.decode_message(self.types.message(inner), reader, part, path, into)?;
                    true
                }
                (Some(name), ..) => match part.field(name.text) {
                    Some(part) => self.decode_field(
                        field,
                        name,
                        stored.stored,
                        part,
                        path.child(name.text),
                        into,
                    )?,
                    None => true,
                },
                _ => false,
            };
            if !is_handled {
                self.add_unknown_field(stored, path, into);
            }
        }

        for field in message.always.iter().filter_map(|index| message.fields.get(*index)) {
            self.add_absent_field(field, part, path, into)?;
        }
        Ok(())
    }

    /// Adds a stored field to `into`. Returns false if its bytes do not match its type, or if it
    /// repeats a single value or a key of a map.
    fn decode_field<'a>(
        &mut self,
        field: &Field,
        name: Name,
        stored: Stored<'a>,
        part: Part<'_>,
        path: FieldPath<'_>,
        into: &mut Fields<'a>,
    ) -> Result<bool, Error> {
        match (field.count, into.get_mut(name)) {
            (Count::One | Count::Optional, Some(_)) => Ok(false),
            (Count::One | Count::Optional, None) => {
                // Most fields are texts, and many are empty. They need no detour through a nested
                // result.
                if let (Kind::Text, Stored::Bytes(text)) = (field.kind, stored) {
                    self.count_value()?;
                    let keeps_empty = field.count == Count::Optional || field.empty == Empty::Shown;
                    if keeps_empty || !text.bytes().is_empty() {
                        into.push(name, self.decode_text(text, path).into());
                    }
                    return Ok(true);
                }
                let Some(value) = self.decode_value(field.kind, stored, part, path)? else {
                    return Ok(false);
                };
                if field.count == Count::Optional || !is_omitted(field.empty, &value) {
                    into.push(name, value);
                }
                Ok(true)
            }
            (Count::List, existing) => {
                let mut items = Vec::new();
                let list = match existing {
                    Some(Node::List(existing)) => existing,
                    _ => &mut items,
                };
                let fits = self.decode_items(field.kind, stored, part.items(), path, list)?;
                if !items.is_empty() {
                    into.push(name, Node::List(items));
                }
                Ok(fits)
            }
            (Count::Map, existing) => {
                let Stored::Bytes(entry) = stored else { return Ok(false) };
                let Some((key, value)) = self.decode_map_entry(field.kind, entry, path)? else {
                    return Ok(false);
                };
                match existing {
                    Some(Node::Map(entries)) if entries.contains_key(&key) => return Ok(false),
                    Some(Node::Map(entries)) => drop(entries.insert(key, value)),
                    _ => into.push(name, Node::Map(BTreeMap::from_iter([(key, value)]))),
                }
                Ok(true)
            }
        }
    }

    /// Adds an item of a list, or several packed numbers. Returns false if the bytes do not match
    /// the type.
    fn decode_items<'a>(
        &mut self,
        kind: Kind,
        stored: Stored<'a>,
        part: Part<'_>,
        path: FieldPath<'_>,
        into: &mut Vec<Node<'a>>,
    ) -> Result<bool, Error> {
        if let (Kind::Integer | Kind::Bool, Stored::Bytes(mut packed)) = (kind, stored) {
            while !packed.bytes().is_empty() {
                let number = Stored::Integer(packed.integer()?);
                into.extend(self.decode_value(kind, number, part, path)?);
            }
            return Ok(true);
        }
        let item = self.decode_value(kind, stored, part, path)?;
        let fits = item.is_some();
        into.extend(item);
        Ok(fits)
    }

    /// Decodes an entry of a map, which is a message with a key and a value. A map is always
    /// decoded whole. Returns `None` if the entry does not match its type.
    fn decode_map_entry<'a>(
        &mut self,
        kind: Kind,
        mut entry: Reader<'a>,
        path: FieldPath<'_>,
    ) -> Result<Option<(Cow<'a, str>, Node<'a>)>, Error> {
        let (mut key, mut value) = (None, None);
        while let Some(field) = entry.next()? {
            match (field.number, field.stored) {
                (MAP_KEY, Stored::Bytes(text)) if key.is_none() => {
                    key = Some(self.decode_text(text, path))
                }
                (MAP_VALUE, stored) if value.is_none() => {
                    value = self.decode_value(kind, stored, Part::ALL, path)?;
                    if value.is_none() {
                        return Ok(None);
                    }
                }
                _ => return Ok(None),
            }
        }
        let value = match value {
            Some(value) => value,
            None => self.zero_value(kind, Part::ALL, path)?,
        };
        Ok(Some((key.unwrap_or_default(), value)))
    }

    /// Decodes a value. Returns `None` if its bytes do not match its type.
    fn decode_value<'a>(
        &mut self,
        kind: Kind,
        stored: Stored<'a>,
        part: Part<'_>,
        path: FieldPath<'_>,
    ) -> Result<Option<Node<'a>>, Error> {
        self.count_value()?;
        let inner = match (kind, stored) {
            (Kind::Bool, Stored::Integer(number)) => return Ok(Some((number != 0).into())),
            (Kind::Integer, Stored::Integer(number)) => {
                return Ok(Some(number.cast_signed().into()));
            }
            (Kind::Bool | Kind::Integer, _) => return Ok(None),
            (_, Stored::Bytes(inner)) => inner,
            _ => return Ok(None),
        };
        Ok(match kind {
            Kind::Text => Some(self.decode_text(inner, path).into()),
            Kind::Bytes => Some(STANDARD.encode(inner.bytes()).into()),
            Kind::Message(index) => {
                self.depth += 1;
                if self.depth > MAX_DEPTH {
                    return Err(Error::protobuf(inner.offset(), "nested deeper than 128 levels"));
                }
                let mut fields = Fields::default();
                self.decode_message(self.types.message(index), inner, part, path, &mut fields)?;
                self.depth -= 1;
                Some(fields.into_node())
            }
            Kind::Wrapped(index) => {
                self.decode_wrapped(self.types.message(index), inner, part, path)?
            }
            Kind::Json
                if self.omits_field_sets && path.is_field_set() && special::has_json(inner)? =>
            {
                Some(Node::Null)
            }
            Kind::Json => special::embedded(inner)?.map(|json| match json {
                Value::Object(fields) if self.is_for_json => Node::Json(fields),
                json => json.into(),
            }),
            _ => special::show(kind, inner)?,
        })
    }

    /// Decodes the list or map that is the only field of `message`. Returns `None` if the bytes are
    /// something else.
    fn decode_wrapped<'a>(
        &mut self,
        message: &Message,
        mut reader: Reader<'a>,
        part: Part<'_>,
        path: FieldPath<'_>,
    ) -> Result<Option<Node<'a>>, Error> {
        let [field @ Field { name: Some(name), .. }] = message.fields.as_slice() else {
            return Ok(None);
        };
        let mut fields = Fields::default();
        while let Some(item) = reader.next()? {
            if item.number != field.number
                || !self.decode_field(field, *name, item.stored, part, path, &mut fields)?
            {
                return Ok(None);
            }
        }
        Ok(Some(match fields.get_mut(*name) {
            Some(items) => std::mem::replace(items, Node::Null),
            None if field.count == Count::Map => Node::Map(BTreeMap::new()),
            None => Node::List(Vec::new()),
        }))
    }

    /// Adds a field that is not stored but that JSON always has.
    fn add_absent_field(
        &mut self,
        field: &Field,
        part: Part<'_>,
        path: FieldPath<'_>,
        into: &mut Fields<'_>,
    ) -> Result<(), Error> {
        let Some(name) = field.name else {
            // Embedded fields are only absent if the whole structure is.
            let Kind::Message(inner) = field.kind else { return Ok(()) };
            let inner = self.types.message(inner);
            for field in inner.always.iter().filter_map(|index| inner.fields.get(*index)) {
                self.add_absent_field(field, part, path, into)?;
            }
            return Ok(());
        };
        if into.get_mut(name).is_some() {
            return Ok(());
        }

        let Some(part) = part.field(name.text) else { return Ok(()) };
        let value = match field.count {
            Count::One => self.zero_value(field.kind, part, path.child(name.text))?,
            Count::Optional | Count::List | Count::Map => Node::Null,
        };
        into.push(name, value);
        Ok(())
    }

    /// Returns the JSON of a value that was never set.
    fn zero_value(
        &mut self,
        kind: Kind,
        part: Part<'_>,
        path: FieldPath<'_>,
    ) -> Result<Node<'static>, Error> {
        self.count_value()?;
        Ok(match kind {
            Kind::Bool => false.into(),
            Kind::Integer | Kind::IntOrString => Node::from(0_i64),
            Kind::Text => "".into(),
            Kind::Quantity => "0".into(),
            Kind::Message(index) => {
                let mut fields = Fields::default();
                self.decode_message(
                    self.types.message(index),
                    Reader::new(&[], 0),
                    part,
                    path,
                    &mut fields,
                )?;
                fields.into_node()
            }
            Kind::Bytes | Kind::Wrapped(_) | Kind::Time | Kind::MicroTime | Kind::Json => {
                Node::Null
            }
        })
    }

    /// Decodes a text. Like the API server, replaces bytes that are not UTF-8, and adds the path to
    /// `unknown`.
    fn decode_text<'a>(&mut self, text: Reader<'a>, path: FieldPath<'_>) -> Cow<'a, str> {
        let text = lossy_text(text);
        if let Cow::Owned(_) = text {
            self.record_unknown(path);
        }
        text
    }

    /// Adds a field that the types do not describe, in a general format.
    fn add_unknown_field(
        &mut self,
        field: protobuf::Field<'_>,
        path: FieldPath<'_>,
        into: &mut Fields<'_>,
    ) {
        let name = field_name(field.number);
        self.record_unknown(path.child(&name));
        general::add(name, general::show(field.stored), &mut into.unknown);
    }

    /// Counts a field that the types do not describe, and lists its path unless the list is full.
    fn record_unknown(&mut self, path: FieldPath<'_>) {
        self.unknown_count += 1;
        if self.unknown.len() < MAX_UNKNOWN {
            self.unknown.push(path.to_string());
        }
    }

    /// Counts one more value, and fails if the object has more than [`MAX_VALUES`].
    fn count_value(&mut self) -> Result<(), Error> {
        self.value_count += 1;
        if self.value_count > MAX_VALUES {
            return Err(Error::TooLarge { values: MAX_VALUES });
        }
        Ok(())
    }
}

impl<'p> FieldPath<'p> {
    fn child<'q>(&'q self, name: &'q str) -> FieldPath<'q>
    where
        'p: 'q,
    {
        FieldPath { parent: Some(self), name }
    }

    fn is_field_set(&self) -> bool {
        let names = std::iter::successors(Some(self), |path| path.parent).map(|path| path.name);
        names.eq(["fieldsV1", "managedFields", "metadata", ""])
    }
}

impl std::fmt::Display for FieldPath<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.parent {
            Some(parent) if !parent.name.is_empty() => write!(f, "{parent}.{}", self.name),
            _ => f.write_str(self.name),
        }
    }
}

/// Returns whether JSON omits a value that protobuf always stores.
fn is_omitted(empty: Empty, value: &Node<'_>) -> bool {
    let is_zero = match value {
        Node::Bool(value) => !value,
        Node::Number(number) => number.as_i64() == Some(0),
        Node::Text(text) => text.is_empty(),
        Node::Null => empty == Empty::Absent,
        Node::List(_) | Node::Struct(_) | Node::Map(_) | Node::Json(_) => false,
    };
    is_zero && empty != Empty::Shown
}

/// Converts the bytes to text. The result is only owned if invalid UTF-8 was replaced.
fn lossy_text<'a>(text: Reader<'a>) -> Cow<'a, str> {
    // Almost all texts are valid, and this test is faster than the conversion.
    std::str::from_utf8(text.bytes())
        .map_or_else(|_| String::from_utf8_lossy(text.bytes()), Cow::Borrowed)
}
