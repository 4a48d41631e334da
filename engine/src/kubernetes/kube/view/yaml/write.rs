//! Writes mappings, sequences and their values.

use serde_json::{Number, Value};

use super::{super::number, order, scalar};
use crate::kubernetes::kube::{Error, Fields, node::Node, object};

/// Maximum length in bytes of a key that is on the same line as its value.
const LONGEST_KEY: usize = 128;

/// The position of a value in a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// The value is the whole document.
    Document,
    /// The value is an item of a list that is not indented.
    Item,
}

/// Formats a value as YAML, with a line feed at the end.
pub fn write(value: Value, place: Place) -> String {
    written(&value.into(), place)
}

/// Formats some fields of a stored object, which is faster than decoding it first.
///
/// # Errors
/// If the object cannot be decoded.
pub(crate) fn write_stored(
    value: &[u8],
    fields: &Fields,
    revision: i64,
    place: Place,
) -> Result<String, Error> {
    Ok(written(&object::decode_node(value, fields, revision)?, place))
}

fn written(value: &Node<'_>, place: Place) -> String {
    let mut out = Writer { text: String::with_capacity(2048), column: 0 };
    match place {
        Place::Document => node(&mut out, value, 0, true),
        Place::Item => {
            out.push('-');
            node(&mut out, value, 2, true);
        }
    }
    out.text.push('\n');
    out.text
}

/// An object as a YAML document.
pub fn yaml_document(object: Value) -> String {
    write(object, Place::Document)
}

/// The text so far.
#[derive(Debug, Default)]
pub(super) struct Writer {
    text: String,
    column: usize,
}

impl Writer {
    pub(super) fn push(&mut self, c: char) {
        self.text.push(c);
        self.column += 1;
    }

    /// Appends a text without line feeds.
    pub(super) fn text(&mut self, text: &str) {
        self.text.push_str(text);
        self.column += if text.is_ascii() { text.len() } else { text.chars().count() };
    }

    /// Like [`Writer::text`], for a text that is known to be ASCII.
    pub(super) fn ascii(&mut self, text: &str) {
        self.text.push_str(text);
        self.column += text.len();
    }

    /// Returns the number of characters in the current line.
    pub(super) fn column(&self) -> usize {
        self.column
    }

    /// Starts a line with `indent` spaces.
    pub(super) fn line(&mut self, indent: usize) {
        self.text.push('\n');
        self.column = 0;
        self.fill(indent);
    }

    /// Appends spaces up to a column.
    fn fill(&mut self, column: usize) {
        const SPACES: &str = "                                ";
        let mut missing = column.saturating_sub(self.column);
        self.column += missing;
        while missing > 0 {
            let spaces = SPACES.get(..missing).unwrap_or(SPACES);
            self.text.push_str(spaces);
            missing -= spaces.len();
        }
    }
}

/// Writes a value after a `-`, `?` or `:`, or at the beginning.
///
/// Its lines are indented by `indent`. `is_compact` allows its first key or item on the current line.
fn node(out: &mut Writer, value: &Node<'_>, indent: usize, is_compact: bool) {
    match value {
        // These fields are already sorted, and their names never need quotes.
        Node::Struct(fields) if !fields.is_empty() => {
            for (at, (name, value)) in fields.iter().enumerate() {
                begin(out, indent, is_compact && at == 0);
                out.ascii(name.text);
                after_key(out, value, indent);
            }
        }
        Node::Map(map) if !map.is_empty() => {
            let entries = map.iter().map(|(key, value)| (key.as_ref(), value)).collect();
            for (at, (key, value)) in order::sort(entries).into_iter().enumerate() {
                begin(out, indent, is_compact && at == 0);
                entry(out, key, value, indent);
            }
        }
        Node::List(items) if !items.is_empty() => {
            for (at, item) in items.iter().enumerate() {
                begin(out, indent, is_compact && at == 0);
                out.push('-');
                node(out, item, indent + 2, true);
            }
        }
        Node::Json(fields) => node(out, &Value::from(fields.clone()).into(), indent, is_compact),
        other => {
            // A scalar that is the whole document has no space before it.
            if out.column > 0 {
                out.push(' ');
            }
            scalar(out, other, indent);
        }
    }
}

fn begin(out: &mut Writer, indent: usize, is_compact: bool) {
    if is_compact {
        out.fill(indent);
    } else {
        out.line(indent);
    }
}

fn entry(out: &mut Writer, key: &str, value: &Node<'_>, indent: usize) {
    if key.contains('\n') || key.len() > LONGEST_KEY {
        out.push('?');
        out.push(' ');
        scalar::text(out, key, indent + 2, false);
        out.line(indent);
        out.push(':');
        return node(out, value, indent + 2, true);
    }
    scalar::text(out, key, indent, true);
    after_key(out, value, indent);
}

fn after_key(out: &mut Writer, value: &Node<'_>, indent: usize) {
    out.push(':');
    // The items of a list are not indented relative to their key. Everything else is indented by two spaces.
    let is_list = matches!(value, Node::List(items) if !items.is_empty());
    node(out, value, if is_list { indent } else { indent + 2 }, false);
}

fn scalar(out: &mut Writer, value: &Node<'_>, indent: usize) {
    match value {
        Node::Text(text) => scalar::text(out, text, indent, false),
        Node::Number(number) => out.text(&shown(number)),
        Node::Null => out.text("null"),
        Node::Bool(true) => out.text("true"),
        Node::Bool(false) => out.text("false"),
        Node::List(_) => out.text("[]"),
        Node::Struct(_) | Node::Map(_) | Node::Json(_) => out.text("{}"),
    }
}

fn shown(number: &Number) -> String {
    match number.as_f64() {
        Some(float) if number.is_f64() => number::sent(float),
        _ => number.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::kube::types::Types;

    #[test]
    fn field_names_are_sorted_like_keys_and_need_no_quotes() {
        let names = Types::newest().names();
        assert!(names.len() > 900);
        let sorted = order::sort(names.iter().rev().map(|name| (*name, ())).collect());
        assert!(sorted.iter().map(|(name, ())| name).eq(names));
        for name in names {
            let mut out = Writer::default();
            scalar::text(&mut out, name, 0, true);
            assert_eq!(out.text, *name);
        }
    }
}
