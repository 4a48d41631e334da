//! Follows a value in protobuf as the generated Go code does, without keeping anything of it.

use super::{CheckResult, Flaw, in_field, is_json, quantity};
use crate::{
    formats::protobuf::{BYTES, Fault, GROUP_END, GROUP_START, INTEGER, Key, Reader, Stored},
    kubernetes::kube::{
        cbor,
        json::{self, MAX_DEPTH},
        protobuf::{MAP_KEY, MAP_VALUE},
        types::{Count, Field, Kind, Message, Types},
    },
};

/// The message `runtime.Unknown`, which holds an object and names its type.
pub(super) struct Envelope<'a> {
    pub(super) api_version: &'a [u8],
    pub(super) kind: &'a [u8],
    pub(super) object: Reader<'a>,
    /// The first non-fatal flaw of the envelope itself.
    pub(super) non_fatal: Option<Box<Flaw>>,
}

impl<'a> Envelope<'a> {
    pub(super) fn read(stored: Reader<'a>) -> Result<Self, Box<Flaw>> {
        let mut non_fatal = None;
        let [type_meta, object, ..] = read_fields(stored, [BYTES; 4], &mut non_fatal)?.map(content);
        let [api_version, kind] =
            read_fields(type_meta, [BYTES; 2], &mut non_fatal)?.map(|it| content(it).bytes());
        Ok(Self { api_version, kind, object, non_fatal })
    }
}

/// Checks a message that has `depth` others around it.
pub(super) fn check_message(
    message: &Message,
    mut reader: Reader<'_>,
    depth: usize,
) -> CheckResult {
    if depth > MAX_DEPTH {
        return Ok(Flaw::non_fatal("not checked: nested deeper than 128 levels"));
    }

    let (mut non_fatal, mut search_start) = (None, 0);
    while let Some(key) = reader.key()? {
        let Some((index, field)) = message.find(key.number, search_start) else {
            skip_unknown(&mut reader, key, &mut non_fatal)?;
            continue;
        };
        search_start = index;
        let found = check_field(field, key, &mut reader, depth);
        if !matches!(found, Ok(None)) {
            non_fatal = non_fatal.or(in_field(field.name.map_or("", |name| name.text), found)?);
        }
    }
    Ok(non_fatal)
}

/// Reads the value that follows `key`, and checks it against the type of `field`.
fn check_field(field: &Field, key: Key, reader: &mut Reader<'_>, depth: usize) -> CheckResult {
    match (field.count, wire_type(field.kind), reader.value(key)?) {
        (Count::Map, _, Stored::Bytes(inner)) => check_map_entry(field.kind, inner, depth),
        (Count::Map, ..) => Err(wrong_wire_type(key)),
        (_, BYTES, Stored::Bytes(inner)) => check_value(field.kind, inner, depth),
        (_, INTEGER, Stored::Integer(_)) => Ok(None),
        (Count::List, INTEGER, Stored::Bytes(mut packed)) => {
            while !packed.bytes().is_empty() {
                packed.integer()?;
            }
            Ok(None)
        }
        _ => Err(wrong_wire_type(key)),
    }
}

/// Checks an entry of a map. Go reads its key and value with the expected wire types, whatever the
/// stored ones are, so a mismatch alone is not fatal.
fn check_map_entry(kind: Kind, mut reader: Reader<'_>, depth: usize) -> CheckResult {
    let mut non_fatal = None;
    while let Some(key) = reader.key()? {
        let kind = match key.number {
            MAP_KEY => Kind::Text,
            MAP_VALUE => kind,
            _ => {
                skip_unknown(&mut reader, key, &mut non_fatal)?;
                continue;
            }
        };
        let wire_type = wire_type(kind);
        if key.wire_type != wire_type {
            non_fatal = non_fatal.or_else(|| Flaw::non_fatal(wrong_wire_type(key).reason));
        }
        if let Stored::Bytes(inner) = reader.value(Key { wire_type, ..key })? {
            non_fatal = non_fatal.or(check_value(kind, inner, depth)?);
        }
    }
    Ok(non_fatal)
}

/// Checks the content of a length-delimited field of the type `kind`.
fn check_value(kind: Kind, reader: Reader<'_>, depth: usize) -> CheckResult {
    let mut non_fatal = None;
    match kind {
        Kind::Bool | Kind::Integer | Kind::Text | Kind::Bytes => {}
        Kind::Message(index) | Kind::Wrapped(index) => {
            return check_message(Types::newest().message(index), reader, depth + 1);
        }
        Kind::Time | Kind::MicroTime => {
            read_fields(reader, [INTEGER; 2], &mut non_fatal)?;
        }
        Kind::IntOrString => {
            let [discriminant, ..] =
                read_fields(reader, [INTEGER, INTEGER, BYTES], &mut non_fatal)?;
            if let Some(Stored::Integer(2..)) = discriminant {
                return Err(Flaw::fatal(
                    "neither a number nor a string, so the API server cannot return the object as JSON",
                ));
            }
        }
        Kind::Quantity => {
            if let [Some(Stored::Bytes(text))] = read_fields(reader, [BYTES], &mut non_fatal)?
                && !str::from_utf8(text.bytes()).is_ok_and(quantity::is_valid)
            {
                return Err(Flaw::fatal("not a quantity"));
            }
        }
        Kind::Json => {
            let [text] =
                read_fields(reader, [BYTES], &mut non_fatal)?.map(|it| content(it).bytes());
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
    Ok(non_fatal)
}

/// Reads a message whose fields are numbered from 1 and have these wire types. An unknown field is
/// skipped, and noted in `non_fatal`.
fn read_fields<'a, const N: usize>(
    mut reader: Reader<'a>,
    wire_types: [u64; N],
    non_fatal: &mut Option<Box<Flaw>>,
) -> Result<[Option<Stored<'a>>; N], Box<Flaw>> {
    let mut fields = [None; N];
    while let Some(key) = reader.key()? {
        match (1..).zip(fields.iter_mut().zip(wire_types)).find(|(number, _)| *number == key.number)
        {
            Some((_, (field, expected))) if expected == key.wire_type => {
                *field = Some(reader.value(key)?)
            }
            Some(_) => return Err(wrong_wire_type(key)),
            None => skip_unknown(&mut reader, key, non_fatal)?,
        }
    }
    Ok(fields)
}

/// Skips a field that no known release has, and notes it in `non_fatal` unless that already holds a
/// flaw. The field may be a protobuf group of other fields.
#[cold]
fn skip_unknown(
    reader: &mut Reader<'_>,
    mut key: Key,
    non_fatal: &mut Option<Box<Flaw>>,
) -> Result<(), Fault> {
    if non_fatal.is_none() {
        *non_fatal = Flaw::non_fatal(format!(
            "field number {} is unknown: the object is damaged or comes from a newer release",
            key.number
        ));
    }

    let mut open_groups = 0_usize;
    loop {
        match key.wire_type {
            GROUP_START => open_groups += 1,
            GROUP_END if open_groups > 0 => open_groups -= 1,
            _ => {
                reader.value(key)?;
            }
        }
        if open_groups == 0 {
            return Ok(());
        }
        key = reader.key()?.ok_or(Fault::Bytes(reader.offset(), key))?;
    }
}

/// Returns the content of a length-delimited field. An absent field is empty.
fn content(field: Option<Stored<'_>>) -> Reader<'_> {
    match field {
        Some(Stored::Bytes(inner)) => inner,
        _ => Reader::new(&[], 0),
    }
}

fn wire_type(kind: Kind) -> u64 {
    if matches!(kind, Kind::Bool | Kind::Integer) { INTEGER } else { BYTES }
}

fn wrong_wire_type(Key { number, wire_type, offset }: Key) -> Box<Flaw> {
    Flaw::fatal(format!(
        "damaged protobuf at byte {offset}: wrong wire type {wire_type} for field {number}"
    ))
}
