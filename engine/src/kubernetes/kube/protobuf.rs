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
use crate::base::collections::map_of;
use crate::formats::protobuf::{self, Reader, Stored};

/// Maximum number of values in an object. JSON always shows some fields, even for an element of two bytes, so a small
/// hostile object could otherwise exhaust the memory. An etcd request of the default size, 1.5 MiB, can have 786,432
/// elements.
const MAX_VALUES: usize = 1_000_000;
/// Maximum number of paths in [`Decoder::unknown`]. In a hostile object, millions of unknown fields can have long paths.
const MAX_UNKNOWN: usize = 1000;

/// Decodes messages with the types of one version.
pub(super) struct Decoder<'t> {
    types: &'t Types,
    values: usize,
    /// Current nesting of messages. A few types, such as `Workload`, contain themselves.
    depth: usize,
    /// Paths of the first fields that the types do not describe.
    pub(super) unknown: Vec<String>,
    /// Number of all these fields.
    unknown_fields: usize,
    /// Whether the result will be converted to JSON, so that embedded JSON need not become nodes.
    is_for_json: bool,
}

/// A path in an object, for [`Decoder::unknown`].
#[derive(Clone, Copy)]
pub(super) struct Place<'p> {
    above: Option<&'p Place<'p>>,
    name: &'p str,
}

/// The fields of `runtime.Unknown` that precede an object.
#[derive(Default)]
struct Envelope<'a> {
    api_version: Cow<'a, str>,
    kind: Cow<'a, str>,
    object: Option<Reader<'a>>,
    /// Empty for protobuf.
    content_type: Cow<'a, str>,
}

impl<'t> Decoder<'t> {
    pub(super) fn new(types: &'t Types) -> Self {
        Self {
            types,
            values: 0,
            depth: 0,
            unknown: Vec::new(),
            unknown_fields: 0,
            is_for_json: false,
        }
    }

    pub(super) fn for_json(types: &'t Types) -> Self {
        Self { is_for_json: true, ..Self::new(types) }
    }

    /// Decodes an object with its envelope, which begins at the offset `at` of `value`.
    ///
    /// # Errors
    /// If the bytes are not a valid message, or have no type.
    pub(super) fn object<'a>(
        &mut self,
        value: &'a [u8],
        at: usize,
        part: Part<'_>,
    ) -> Result<Node<'a>, Error> {
        let mut object = Fields::default();
        let top = Place { above: None, name: "" };
        let envelope = self.envelope(Reader::new(value, at), top, &mut object)?;
        let Some(reader) = envelope.object else { return Err(Error::NotObject) };
        let (api_version, kind) = (envelope.api_version, envelope.kind);
        if !envelope.content_type.is_empty() || api_version.is_empty() || kind.is_empty() {
            return Err(Error::NotObject);
        }
        match self.types.kind(&api_version, &kind) {
            Some(message) => self.message(message, reader, part, top, &mut object)?,
            None => self.unknown_kind(reader, part, top, &mut object)?,
        }
        for (name, text) in [("apiVersion", api_version), ("kind", kind)] {
            if let Some(name) = self.types.name(name) {
                object.push(name, text.into());
            }
        }
        Ok(object.into_node())
    }

    fn envelope<'a>(
        &mut self,
        mut reader: Reader<'a>,
        top: Place<'_>,
        object: &mut Fields<'_>,
    ) -> Result<Envelope<'a>, Error> {
        let mut envelope = Envelope::default();
        while let Some(field) = reader.next()? {
            match (field.number, field.stored) {
                (1, Stored::Bytes(mut inner)) => {
                    while let Some(field) = inner.next()? {
                        match (field.number, field.stored) {
                            (1, Stored::Bytes(text)) => envelope.api_version = lossy(text),
                            (2, Stored::Bytes(text)) => envelope.kind = lossy(text),
                            _ => self.show_unknown(field, top, object),
                        }
                    }
                }
                (2, Stored::Bytes(inner)) => envelope.object = Some(inner),
                // The encoding, which Kubernetes leaves empty.
                (3, Stored::Bytes(inner)) if inner.bytes().is_empty() => {}
                (4, Stored::Bytes(text)) => envelope.content_type = lossy(text),
                _ => self.show_unknown(field, top, object),
            }
        }
        Ok(envelope)
    }

    /// Shows an object of a kind that no version of Kubernetes has. Other API servers may store such objects.
    fn unknown_kind<'a>(
        &mut self,
        mut reader: Reader<'a>,
        part: Part<'_>,
        top: Place<'_>,
        object: &mut Fields<'a>,
    ) -> Result<(), Error> {
        while let Some(field) = reader.next()? {
            match (field.number, part.of("metadata")) {
                (1, None) => {}
                (1, Some(part)) => {
                    let name = self.types.name("metadata");
                    let name = name.filter(|name| object.get_mut(*name).is_none());
                    let metadata = self.metadata(field.stored, part, top.at("metadata"));
                    match name.zip(metadata) {
                        Some((name, metadata)) => object.push(name, metadata),
                        None => self.show_unknown(field, top, object),
                    }
                }
                _ => self.show_unknown(field, top, object),
            }
        }
        Ok(())
    }

    /// Decodes the metadata, which stored kinds have in field 1. Returns `None` if the bytes are something else.
    fn metadata<'a>(
        &mut self,
        stored: Stored<'a>,
        part: Part<'_>,
        place: Place<'_>,
    ) -> Option<Node<'a>> {
        let (listed, known, depth) = (self.unknown.len(), self.unknown_fields, self.depth);
        let metadata = self.value(self.types.metadata()?, stored, part, place).ok().flatten();
        let fits = self.unknown_fields == known;
        self.unknown.truncate(listed);
        (self.unknown_fields, self.depth) = (known, depth);
        metadata.filter(|_| fits)
    }

    /// Adds the fields of a message to `into`.
    fn message<'a>(
        &mut self,
        message: &Message,
        mut reader: Reader<'a>,
        part: Part<'_>,
        place: Place<'_>,
        into: &mut Fields<'a>,
    ) -> Result<(), Error> {
        let mut from = 0;
        while let Some(stored) = reader.next()? {
            let Some((at, field)) = message.find(stored.number, from) else {
                self.show_unknown(stored, place, into);
                continue;
            };
            from = at;
            let shown = match (field.name, field.kind, stored.stored) {
                (None, Kind::Message(inner), Stored::Bytes(reader)) => {
                    self.message(self.types.message(inner), reader, part, place, into)?;
                    true
                }
                (Some(name), ..) => match part.of(name.text) {
                    Some(part) => {
                        self.field(field, name, stored.stored, part, place.at(name.text), into)?
                    }
                    None => true,
                },
                _ => false,
            };
            if !shown {
                self.show_unknown(stored, place, into);
            }
        }
        for field in message.always.iter().filter_map(|at| message.fields.get(*at)) {
            self.absent(field, part, place, into)?;
        }
        Ok(())
    }

    /// Adds a stored field. Returns false if its bytes do not match its type.
    fn field<'a>(
        &mut self,
        field: &Field,
        name: Name,
        stored: Stored<'a>,
        part: Part<'_>,
        place: Place<'_>,
        into: &mut Fields<'a>,
    ) -> Result<bool, Error> {
        match (field.count, into.get_mut(name)) {
            (Count::One | Count::Optional, Some(_)) => Ok(false),
            (Count::One | Count::Optional, None) => {
                // Most fields are texts, and many are empty. They need no detour through a nested result.
                if let (Kind::Text, Stored::Bytes(text)) = (field.kind, stored) {
                    self.count()?;
                    let is_always = field.count == Count::Optional || field.empty == Empty::Shown;
                    if is_always || !text.bytes().is_empty() {
                        into.push(name, self.text(text, place).into());
                    }
                    return Ok(true);
                }
                let Some(value) = self.value(field.kind, stored, part, place)? else {
                    return Ok(false);
                };
                if field.count == Count::Optional || !is_omitted(field.empty, &value) {
                    into.push(name, value);
                }
                Ok(true)
            }
            (Count::List, known) => {
                let mut items = Vec::new();
                let all = match known {
                    Some(Node::List(known)) => known,
                    _ => &mut items,
                };
                let fits = self.items(field.kind, stored, part.items(), place, all)?;
                if !items.is_empty() {
                    into.push(name, Node::List(items));
                }
                Ok(fits)
            }
            (Count::Map, known) => {
                let Stored::Bytes(entry) = stored else { return Ok(false) };
                let Some((key, value)) = self.entry(field.kind, entry, place)? else {
                    return Ok(false);
                };
                match known {
                    Some(Node::Map(entries)) if entries.contains_key(&key) => return Ok(false),
                    Some(Node::Map(entries)) => drop(entries.insert(key, value)),
                    _ => into.push(name, Node::Map(map_of([(key, value)]))),
                }
                Ok(true)
            }
        }
    }

    /// Adds an item of a list, or several packed numbers.
    fn items<'a>(
        &mut self,
        kind: Kind,
        stored: Stored<'a>,
        part: Part<'_>,
        place: Place<'_>,
        into: &mut Vec<Node<'a>>,
    ) -> Result<bool, Error> {
        if let (Kind::Integer | Kind::Bool, Stored::Bytes(mut packed)) = (kind, stored) {
            while !packed.bytes().is_empty() {
                let number = Stored::Integer(packed.integer()?);
                into.extend(self.value(kind, number, part, place)?);
            }
            return Ok(true);
        }
        let item = self.value(kind, stored, part, place)?;
        let fits = item.is_some();
        into.extend(item);
        Ok(fits)
    }

    /// Decodes an entry of a map, which is a message with the name in field 1 and the value in field 2.
    /// A map is always decoded whole.
    fn entry<'a>(
        &mut self,
        kind: Kind,
        mut entry: Reader<'a>,
        place: Place<'_>,
    ) -> Result<Option<(Cow<'a, str>, Node<'a>)>, Error> {
        let (mut key, mut value) = (None, None);
        while let Some(field) = entry.next()? {
            match (field.number, field.stored) {
                (1, Stored::Bytes(text)) if key.is_none() => key = Some(self.text(text, place)),
                (2, stored) if value.is_none() => {
                    value = self.value(kind, stored, Part::ALL, place)?;
                    if value.is_none() {
                        return Ok(None);
                    }
                }
                _ => return Ok(None),
            }
        }
        let value = match value {
            Some(value) => value,
            None => self.zero(kind, Part::ALL, place)?,
        };
        Ok(Some((key.unwrap_or_default(), value)))
    }

    /// Decodes a value. Returns `None` if its bytes do not match its type.
    fn value<'a>(
        &mut self,
        kind: Kind,
        stored: Stored<'a>,
        part: Part<'_>,
        place: Place<'_>,
    ) -> Result<Option<Node<'a>>, Error> {
        self.count()?;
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
            Kind::Text => Some(self.text(inner, place).into()),
            Kind::Bytes => Some(STANDARD.encode(inner.bytes()).into()),
            Kind::Message(at) => {
                self.depth += 1;
                if self.depth > MAX_DEPTH {
                    return Err(Error::protobuf(inner.offset(), "nested deeper than 128 levels"));
                }
                let mut fields = Fields::default();
                self.message(self.types.message(at), inner, part, place, &mut fields)?;
                self.depth -= 1;
                Some(fields.into_node())
            }
            Kind::Wrapped(at) => self.wrapped(self.types.message(at), inner, part, place)?,
            Kind::Json => special::embedded(inner)?.map(|json| match json {
                Value::Object(fields) if self.is_for_json => Node::Json(fields),
                json => json.into(),
            }),
            _ => special::show(kind, inner)?,
        })
    }

    /// Decodes the list or map that is the only field of `message`. Returns `None` if the bytes are something else.
    fn wrapped<'a>(
        &mut self,
        message: &Message,
        mut reader: Reader<'a>,
        part: Part<'_>,
        place: Place<'_>,
    ) -> Result<Option<Node<'a>>, Error> {
        let [field @ Field { name: Some(name), .. }] = message.fields.as_slice() else {
            return Ok(None);
        };
        let mut fields = Fields::default();
        while let Some(item) = reader.next()? {
            if item.number != field.number
                || !self.field(field, *name, item.stored, part, place, &mut fields)?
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
    fn absent(
        &mut self,
        field: &Field,
        part: Part<'_>,
        place: Place<'_>,
        into: &mut Fields<'_>,
    ) -> Result<(), Error> {
        let Some(name) = field.name else {
            // Embedded fields are only absent if the whole structure is.
            let Kind::Message(inner) = field.kind else { return Ok(()) };
            let inner = self.types.message(inner);
            for field in inner.always.iter().filter_map(|at| inner.fields.get(*at)) {
                self.absent(field, part, place, into)?;
            }
            return Ok(());
        };
        if into.get_mut(name).is_some() {
            return Ok(());
        }
        let Some(part) = part.of(name.text) else { return Ok(()) };
        let value = match field.count {
            Count::One => self.zero(field.kind, part, place.at(name.text))?,
            Count::Optional | Count::List | Count::Map => Node::Null,
        };
        into.push(name, value);
        Ok(())
    }

    /// Returns the JSON of a value that was never set.
    fn zero(
        &mut self,
        kind: Kind,
        part: Part<'_>,
        place: Place<'_>,
    ) -> Result<Node<'static>, Error> {
        self.count()?;
        Ok(match kind {
            Kind::Bool => false.into(),
            Kind::Integer | Kind::IntOrString => Node::from(0_i64),
            Kind::Text => "".into(),
            Kind::Quantity => "0".into(),
            Kind::Message(at) => {
                let mut fields = Fields::default();
                self.message(
                    self.types.message(at),
                    Reader::new(&[], 0),
                    part,
                    place,
                    &mut fields,
                )?;
                fields.into_node()
            }
            Kind::Bytes | Kind::Wrapped(_) | Kind::Time | Kind::MicroTime | Kind::Json => {
                Node::Null
            }
        })
    }

    /// Decodes a text. Like the API server, replaces bytes that are not UTF-8, and adds the path to `unknown`.
    fn text<'a>(&mut self, text: Reader<'a>, place: Place<'_>) -> Cow<'a, str> {
        let text = lossy(text);
        if let Cow::Owned(_) = text {
            self.add_unknown(place);
        }
        text
    }

    /// Adds a field that the types do not describe, in a general format.
    fn show_unknown(
        &mut self,
        field: protobuf::Field<'_>,
        place: Place<'_>,
        into: &mut Fields<'_>,
    ) {
        let name = field_name(field.number);
        self.add_unknown(place.at(&name));
        general::add(name, general::show(field.stored), &mut into.unknown);
    }

    fn add_unknown(&mut self, place: Place<'_>) {
        self.unknown_fields += 1;
        if self.unknown.len() < MAX_UNKNOWN {
            self.unknown.push(place.to_string());
        }
    }

    fn count(&mut self) -> Result<(), Error> {
        self.values += 1;
        if self.values > MAX_VALUES {
            return Err(Error::TooLarge { values: MAX_VALUES });
        }
        Ok(())
    }
}

impl<'p> Place<'p> {
    fn at<'q>(&'q self, name: &'q str) -> Place<'q>
    where
        'p: 'q,
    {
        Place { above: Some(self), name }
    }
}

impl std::fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.above {
            Some(above) if !above.name.is_empty() => write!(f, "{above}.{}", self.name),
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

fn lossy<'a>(text: Reader<'a>) -> Cow<'a, str> {
    // Almost all texts are valid, and this test is faster than the conversion.
    std::str::from_utf8(text.bytes())
        .map_or_else(|_| String::from_utf8_lossy(text.bytes()), Cow::Borrowed)
}
