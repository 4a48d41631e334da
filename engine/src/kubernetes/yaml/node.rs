//! Builds the value of a YAML node, and follows its merge keys.
//!
//! The YAML standard and `serde_saphyr` let a mapping's own keys win over merged ones. Go's
//! `yaml.v2` applies the entries from top to bottom instead, so a merge key also overwrites the
//! keys above it. That decides which data dir etcd uses, so this module does the same.
//!
//! Source: `mapping` and `merge` in `decode.go` of `go.yaml.in/yaml/v2`.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Unexpected, Visitor};
use serde_json::{Map, Value};

pub(super) const INVALID_MERGE: &str = "the value of `<<` is not a mapping or a list of mappings";

/// A value without merge keys.
pub(super) struct Node(pub(super) Value);

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor).map(Self)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML node")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i128<E: Error>(self, value: i128) -> Result<Value, E> {
        self.visit_f64(value as f64)
    }

    fn visit_u128<E: Error>(self, value: u128) -> Result<Value, E> {
        self.visit_f64(value as f64)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(Node(item)) = items.next_element()? {
            list.push(item);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut mapping = Map::new();
        while let Some((key, Node(value))) = entries.next_entry::<String, Node>()? {
            if key != "<<" {
                mapping.insert(key, value);
                continue;
            }

            // In a list of mappings, the first one wins.
            let sources = if let Value::Array(list) = value { list } else { vec![value] };
            for source in sources.into_iter().rev() {
                let Value::Object(source) = source else {
                    // The parser adds the position of the key to this kind of error.
                    return Err(Error::invalid_type(Unexpected::Other("value"), &INVALID_MERGE));
                };
                mapping.extend(source);
            }
        }
        Ok(Value::Object(mapping))
    }
}
