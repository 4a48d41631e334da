//! Follows a value in protobuf as the generated Go code does, without keeping anything of it.

use super::{Flaw, Search, below, is_json, quantity};
use crate::{
    formats::protobuf::{BYTES, Fault, GROUP_END, GROUP_START, INTEGER, Key, Reader, Stored},
    kubernetes::kube::{
        cbor,
        json::{self, MAX_DEPTH},
        types::{Count, Field, Kind, Message, Types},
    },
};

/// The message `runtime.Unknown`, which holds an object and names its type.
pub(super) struct Envelope<'a> {
    pub(super) api_version: &'a [u8],
    pub(super) kind: &'a [u8],
    pub(super) object: Reader<'a>,
    pub(super) doubt: Option<Box<Flaw>>,
}

impl<'a> Envelope<'a> {
    pub(super) fn read(stored: Reader<'a>) -> Result<Self, Box<Flaw>> {
        let mut doubt = None;
        let [names, object, ..] = flat(stored, [BYTES; 4], &mut doubt)?.map(inner);
        let [api_version, kind] = flat(names, [BYTES; 2], &mut doubt)?.map(|it| inner(it).bytes());
        Ok(Self { api_version, kind, object, doubt })
    }
}

/// Checks a message that has `depth` others around it.
pub(super) fn message(of: &Message, mut reader: Reader<'_>, depth: usize) -> Search {
    if depth > MAX_DEPTH {
        return Ok(Flaw::doubt("not checked: nested deeper than 128 levels"));
    }
    let (mut doubt, mut from) = (None, 0);
    while let Some(key) = reader.key()? {
        let Some((at, known)) = of.find(key.number, from) else {
            skip(&mut reader, key, &mut doubt)?;
            continue;
        };
        from = at;
        let found = field(known, key, &mut reader, depth);
        if !matches!(found, Ok(None)) {
            doubt = doubt.or(below(known.name.map_or("", |name| name.text), found)?);
        }
    }
    Ok(doubt)
}

fn field(of: &Field, key: Key, reader: &mut Reader<'_>, depth: usize) -> Search {
    match (of.count, wire_type(of.kind), reader.value(key)?) {
        (Count::Map, _, Stored::Bytes(inner)) => entry(of.kind, inner, depth),
        (Count::Map, ..) => Err(mistyped(key)),
        (_, BYTES, Stored::Bytes(inner)) => value(of.kind, inner, depth),
        (_, INTEGER, Stored::Integer(_)) => Ok(None),
        (Count::List, INTEGER, Stored::Bytes(mut packed)) => {
            while !packed.bytes().is_empty() {
                packed.integer()?;
            }
            Ok(None)
        }
        _ => Err(mistyped(key)),
    }
}

/// Checks an entry of a map. Here, Go takes the wire types for granted.
fn entry(kind: Kind, mut reader: Reader<'_>, depth: usize) -> Search {
    let mut doubt = None;
    while let Some(key) = reader.key()? {
        let kind = match key.number {
            1 => Kind::Text,
            2 => kind,
            _ => {
                skip(&mut reader, key, &mut doubt)?;
                continue;
            }
        };
        let wire_type = wire_type(kind);
        if key.wire_type != wire_type {
            doubt = doubt.or_else(|| Flaw::doubt(mistyped(key).reason));
        }
        if let Stored::Bytes(inner) = reader.value(Key { wire_type, ..key })? {
            doubt = doubt.or(value(kind, inner, depth)?);
        }
    }
    Ok(doubt)
}

fn value(kind: Kind, reader: Reader<'_>, depth: usize) -> Search {
    let mut doubt = None;
    match kind {
        Kind::Bool | Kind::Integer | Kind::Text | Kind::Bytes => {}
        Kind::Message(at) | Kind::Wrapped(at) => {
            return message(Types::newest().message(at), reader, depth + 1);
        }
        Kind::Time | Kind::MicroTime => {
            flat(reader, [INTEGER; 2], &mut doubt)?;
        }
        Kind::IntOrString => {
            let [which, ..] = flat(reader, [INTEGER, INTEGER, BYTES], &mut doubt)?;
            if let Some(Stored::Integer(2..)) = which {
                return Err(Flaw::fatal(
                    "neither a number nor a string, so the API server cannot return the object as JSON",
                ));
            }
        }
        Kind::Quantity => {
            if let [Some(Stored::Bytes(text))] = flat(reader, [BYTES], &mut doubt)?
                && !str::from_utf8(text.bytes()).is_ok_and(quantity::is_valid)
            {
                return Err(Flaw::fatal("not a quantity"));
            }
        }
        Kind::Json => {
            let [text] = flat(reader, [BYTES], &mut doubt)?.map(|it| inner(it).bytes());
            let is_cbor = || {
                json::embedded(text).is_some() || cbor::parse(text).is_ok_and(|it| it.is_object())
            };
            if !text.is_empty() && !is_json(text) && !is_cbor() {
                return Err(Flaw::fatal(
                    "damaged JSON, so the API server cannot return the object as JSON",
                ));
            }
        }
    }
    Ok(doubt)
}

/// Reads a message whose fields are numbered from 1 and have these wire types.
fn flat<'a, const N: usize>(
    mut reader: Reader<'a>,
    wire_types: [u64; N],
    doubt: &mut Option<Box<Flaw>>,
) -> Result<[Option<Stored<'a>>; N], Box<Flaw>> {
    let mut fields = [None; N];
    while let Some(key) = reader.key()? {
        match (1..).zip(fields.iter_mut().zip(wire_types)).find(|(it, _)| *it == key.number) {
            Some((_, (field, own))) if own == key.wire_type => *field = Some(reader.value(key)?),
            Some(_) => return Err(mistyped(key)),
            None => skip(&mut reader, key, doubt)?,
        }
    }
    Ok(fields)
}

/// Passes over a field that no known release has. It may be a group of others.
#[cold]
fn skip(reader: &mut Reader<'_>, mut key: Key, doubt: &mut Option<Box<Flaw>>) -> Result<(), Fault> {
    if doubt.is_none() {
        *doubt = Flaw::doubt(format!(
            "field number {} is unknown: the object is damaged or comes from a newer release",
            key.number
        ));
    }
    let mut groups = 0_usize;
    loop {
        match key.wire_type {
            GROUP_START => groups += 1,
            GROUP_END if groups > 0 => groups -= 1,
            _ => {
                reader.value(key)?;
            }
        }
        if groups == 0 {
            return Ok(());
        }
        key = reader.key()?.ok_or(Fault::Bytes(reader.offset(), key))?;
    }
}

/// The content of a field; an absent one is empty.
fn inner(field: Option<Stored<'_>>) -> Reader<'_> {
    match field {
        Some(Stored::Bytes(inner)) => inner,
        _ => Reader::new(&[], 0),
    }
}

fn wire_type(kind: Kind) -> u64 {
    if matches!(kind, Kind::Bool | Kind::Integer) { INTEGER } else { BYTES }
}

fn mistyped(Key { number, wire_type, offset }: Key) -> Box<Flaw> {
    Flaw::fatal(format!(
        "damaged protobuf at byte {offset}: wrong wire type {wire_type} for field {number}"
    ))
}
