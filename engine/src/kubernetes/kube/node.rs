//! A decoded object that borrows texts from the stored value.
//!
//! A JSON [`Value`] has its own copy of each name and text. For an object that is only printed,
//! creating and dropping these copies would take most of the time.

use std::{borrow::Cow, collections::BTreeMap};

use serde::{Serialize, Serializer};
use serde_json::{Map, Number, Value};

use super::types::Name;

/// A value that JSON can represent.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Node<'a> {
    Null,
    Bool(bool),
    Number(Number),
    Text(Cow<'a, str>),
    List(Vec<Node<'a>>),
    /// The fields of a known type, sorted by name.
    Struct(Vec<(Name, Node<'a>)>),
    /// Values by name. The names can be any text.
    Map(BTreeMap<Cow<'a, str>, Node<'a>>),
    /// An embedded object, such as a set of managed fields, on its way to a [`Value`].
    Json(Map<String, Value>),
}

/// Collects the fields of a structure while they are decoded.
#[derive(Debug, Default)]
pub(super) struct Fields<'a> {
    known: Vec<(Name, Node<'a>)>,
    /// Fields that the types do not describe.
    pub(super) unknown: Map<String, Value>,
}

impl<'a> Fields<'a> {
    /// Returns the value of a field.
    pub(super) fn get_mut(&mut self, name: Name) -> Option<&mut Node<'a>> {
        // A stored list has its items one after the other, so the last field is the most likely
        // one.
        let mut known = self.known.iter_mut().rev();
        known.find(|(known, _)| known.order == name.order).map(|(_, value)| value)
    }

    /// Adds a field. The structure must not have it yet.
    #[inline(always)]
    pub(super) fn push(&mut self, name: Name, value: Node<'a>) {
        if self.known.capacity() == 0 {
            self.known = Vec::with_capacity(8);
        }
        self.known.push((name, value));
    }

    /// Finishes the structure. It becomes a [`Node::Map`] if it has unknown fields, because these
    /// have no [`Name`].
    pub(super) fn into_node(mut self) -> Node<'a> {
        if self.unknown.is_empty() {
            self.known.sort_by_key(|(name, _)| name.order);
            return Node::Struct(self.known);
        }
        let known = self.known.into_iter().map(|(name, value)| (name.text.into(), value));
        let unknown = self.unknown.into_iter().map(|(name, value)| (name.into(), value.into()));
        Node::Map(known.chain(unknown).collect::<BTreeMap<_, _>>())
    }
}

impl<'a> Node<'a> {
    /// Returns the value of a field, or `None` if there is no such field.
    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut Self> {
        match self {
            Self::Struct(fields) => {
                fields.iter_mut().find(|(known, _)| known.text == name).map(|(_, value)| value)
            }
            Self::Map(fields) => fields.get_mut(name),
            _ => None,
        }
    }

    /// Sets a field. Does nothing if this cannot have fields.
    pub(super) fn set(&mut self, name: Name, value: Self) {
        match self {
            Self::Struct(fields) => {
                match fields.binary_search_by_key(&name.order, |(name, _)| name.order) {
                    Ok(index) => fields[index].1 = value,
                    Err(index) => fields.insert(index, (name, value)),
                }
            }
            Self::Map(fields) => drop(fields.insert(name.text.into(), value)),
            _ => {}
        }
    }
}

/// Gives the same JSON as the [`Value`] of this node.
impl Serialize for Node<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Bool(value) => serializer.serialize_bool(*value),
            Self::Number(number) => number.serialize(serializer),
            Self::Text(text) => serializer.serialize_str(text),
            Self::List(items) => serializer.collect_seq(items),
            Self::Map(fields) => serializer.collect_map(fields),
            Self::Json(fields) => fields.serialize(serializer),
            Self::Struct(fields) => {
                // The fields are in YAML's order, which compares digits as numbers.
                let fields = fields.iter().map(|(name, value)| (name.text, value));
                if fields.clone().is_sorted_by_key(|(name, _)| name) {
                    serializer.collect_map(fields)
                } else {
                    serializer.collect_map(BTreeMap::from_iter(fields))
                }
            }
        }
    }
}

impl From<bool> for Node<'_> {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<i64> for Node<'_> {
    fn from(value: i64) -> Self {
        Self::Number(value.into())
    }
}

impl From<String> for Node<'_> {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl<'a> From<&'a str> for Node<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text.into())
    }
}

impl<'a> From<Cow<'a, str>> for Node<'a> {
    fn from(text: Cow<'a, str>) -> Self {
        Self::Text(text)
    }
}

impl From<Value> for Node<'_> {
    fn from(value: Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(value) => Self::Bool(value),
            Value::Number(number) => Self::Number(number),
            Value::String(text) => Self::Text(text.into()),
            Value::Array(items) => Self::List(items.into_iter().map(Self::from).collect()),
            Value::Object(fields) => {
                let fields = fields.into_iter().map(|(name, value)| (name.into(), value.into()));
                Self::Map(fields.collect::<BTreeMap<_, _>>())
            }
        }
    }
}

impl From<Node<'_>> for Value {
    fn from(node: Node<'_>) -> Self {
        match node {
            Node::Null => Self::Null,
            Node::Bool(value) => Self::Bool(value),
            Node::Number(number) => Self::Number(number),
            Node::Json(fields) => Self::Object(fields),
            Node::Text(text) => Self::String(text.into_owned()),
            Node::List(items) => Self::Array(items.into_iter().map(Self::from).collect()),
            Node::Struct(fields) => {
                let fields = fields.into_iter();
                Self::Object(
                    fields.map(|(name, value)| (name.text.to_owned(), value.into())).collect(),
                )
            }
            Node::Map(fields) => {
                let fields = fields.into_iter();
                Self::Object(
                    fields.map(|(name, value)| (name.into_owned(), value.into())).collect(),
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::kube::types::Types;

    #[test]
    fn a_structure_has_the_json_of_its_value() {
        let (types, mut fields) = (Types::newest(), Fields::default());
        for name in types.names() {
            fields.push(types.name(name).unwrap(), Node::List(vec![Node::Null, 1.into()]));
        }
        let Node::Struct(mut fields) = fields.into_node() else { panic!("no structure") };

        for _ in 0..2 {
            let node = Node::Struct(fields.clone());
            assert_eq!(serde_json::to_string(&node).unwrap(), Value::from(node).to_string());
            fields.reverse();
        }
    }
}
