//! Parses objects in JSON, and JSON in fields of objects.

use std::fmt;

use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{Error, Stored, cbor, part::Part};

/// Maximum nesting of values. This is the limit of `serde_json`, and the other formats use it too.
pub(super) const MAX_DEPTH: usize = 128;

/// Parses a stored object.
///
/// # Errors
/// If `text` is not valid JSON or has more than 128 levels.
pub(super) fn parse(text: &[u8]) -> Result<Value, Error> {
    serde_json::from_slice(text).map_err(|error| damage_error(text, &error))
}

/// Converts a parser error, and turns its line and column into an offset in `text`.
fn damage_error(text: &[u8], error: &serde_json::Error) -> Error {
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    let line_start: usize = lines.take(error.line().saturating_sub(1)).map(<[u8]>::len).sum();
    let found = error.to_string();
    let found = found.split(" at line ").next().unwrap_or_default().to_owned();
    Error::Damaged { format: "JSON", offset: line_start + error.column().saturating_sub(1), found }
}

/// Like [`parse`], with the same errors, but only builds `part` of the object.
pub(super) fn parse_part(text: &str, part: Part<'_>) -> Result<Value, Error> {
    let mut parser = serde_json::Deserializer::from_str(text);
    let parsed = part.deserialize(&mut parser).and_then(|value| parser.end().map(|()| value));
    parsed.map_err(|error| damage_error(text.as_bytes(), &error))
}

/// Parses a value that a client embedded in an object. Returns `None` if it is neither JSON nor
/// CBOR.
pub(super) fn embedded(text: &[u8]) -> Option<Value> {
    match Stored::of(text) {
        Stored::Cbor(item) => cbor::parse(item).ok(),
        _ => parse(text).ok(),
    }
}

/// Builds the selected part of a JSON value, and only validates the rest.
impl<'de> DeserializeSeed<'de> for Part<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        if self.fields().is_none() {
            Value::deserialize(parser)
        } else {
            parser.deserialize_any(self)
        }
    }
}

/// Defines the methods of a visitor for scalars, which `$make` converts to its result.
macro_rules! visit_scalars {
    ($make:expr) => {
        visit_scalars!($make, visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64, visit_str: &str);

        fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
            Ok($make(()))
        }

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("any JSON value")
        }
    };
    ($make:expr, $($method:ident: $scalar:ty),*) => {
        $(fn $method<E: de::Error>(self, scalar: $scalar) -> Result<Self::Value, E> {
            Ok($make(scalar))
        })*
    };
}

impl<'de> Visitor<'de> for Part<'_> {
    type Value = Value;

    visit_scalars!(Value::from);

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(self.items())? {
            items.push(item);
        }
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = map.next_key::<String>()? {
            match self.field(&name) {
                Some(part) => drop(fields.insert(name, map.next_value_seed(part)?)),
                None => map.next_value_seed(Skip)?,
            }
        }
        Ok(fields.into())
    }
}

/// Passes over a value. Unlike serde's `IgnoredAny`, it refuses all that [`Value`] refuses: too
/// many levels, numbers out of range, and unpaired surrogates.
struct Skip;

impl<'de> DeserializeSeed<'de> for Skip {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Skip {
    type Value = ();

    visit_scalars!(|_| ());

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(Self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while map.next_entry_seed(Self, Self)?.is_some() {}
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::crd::WITHOUT_SCHEMAS, *};

    #[test]
    fn a_schema_is_left_out_and_still_checked() {
        let definition = |schema: &str| {
            format!(
                r#"{{"spec":{{"validation":{schema},"versions":[{{"name":"v1","schema":{schema}}},1.5,null]}}}}"#
            )
        };
        let part = Part::some(&WITHOUT_SCHEMAS);
        assert_eq!(
            parse_part(&definition(r#"{"a":[1,-1,0.5,true,null,"\n"]}"#), part),
            Ok(json!({"spec": {"versions": [{"name": "v1"}, 1.5, null]}}))
        );
        let deep = "[".repeat(MAX_DEPTH) + &"]".repeat(MAX_DEPTH);
        for schema in ["{\"a\":}", "[1,]", "{1:2}", "1e999", r#""\ud800""#, "\"\t\"", "0}} ", &deep]
        {
            let text = definition(schema);
            assert_eq!(
                parse_part(&text, part),
                Err(parse(text.as_bytes()).unwrap_err()),
                "{schema}"
            );
        }
    }
}
