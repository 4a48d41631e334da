//! Writes mappings, sequences and their values.

use serde_json::{Number, Value};

use super::{super::number, order, scalar};
use crate::kubernetes::kube::{Error, Fields, node::Node, object};

/// Maximum length in bytes of a key that is on the same line as its value.
const MAX_INLINE_KEY_BYTES: usize = 128;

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
    to_yaml(&value.into(), place)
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
    Ok(to_yaml(&object::decode_node(value, fields, revision)?, place))
}

fn to_yaml(value: &Node<'_>, place: Place) -> String {
    let mut out = Writer { text: String::with_capacity(2048), column: 0 };
    match place {
        Place::Document => write_node(&mut out, value, 0, true),
        Place::Item => {
            out.push('-');
            write_node(&mut out, value, 2, true);
        }
    }
    out.text.push('\n');
    out.text
}

/// Formats an object as a YAML document, like `kubectl get -o yaml`.
pub fn yaml_document(object: Value) -> String {
    write(object, Place::Document)
}

/// Collects the output, and tracks the column at which it ends.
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
    pub(super) fn push_str(&mut self, text: &str) {
        self.text.push_str(text);
        self.column += if text.is_ascii() { text.len() } else { text.chars().count() };
    }

    /// Like [`Writer::push_str`], for a text that is known to be ASCII.
    pub(super) fn push_ascii(&mut self, text: &str) {
        self.text.push_str(text);
        self.column += text.len();
    }

    /// Returns the number of characters in the current line.
    pub(super) fn column(&self) -> usize {
        self.column
    }

    /// Starts a line with `indent` spaces.
    pub(super) fn new_line(&mut self, indent: usize) {
        self.text.push('\n');
        self.column = 0;
        self.pad_to(indent);
    }

    /// Appends spaces up to a column.
    fn pad_to(&mut self, column: usize) {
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
/// Its lines are indented by `indent`. `is_compact` allows its first key or item on the current
/// line.
fn write_node(out: &mut Writer, value: &Node<'_>, indent: usize, is_compact: bool) {
    match value {
        // These fields are already sorted, and their names never need quotes.
        Node::Struct(fields) if !fields.is_empty() => {
            for (index, (name, value)) in fields.iter().enumerate() {
                begin_entry(out, indent, is_compact && index == 0);
                out.push_ascii(name.text);
                write_after_key(out, value, indent);
            }
        }
        Node::Map(map) if !map.is_empty() => {
            let entries = map.iter().map(|(key, value)| (key.as_ref(), value)).collect();
            for (index, (key, value)) in order::sort(entries).into_iter().enumerate() {
                begin_entry(out, indent, is_compact && index == 0);
                write_entry(out, key, value, indent);
            }
        }
        Node::List(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                begin_entry(out, indent, is_compact && index == 0);
                out.push('-');
                write_node(out, item, indent + 2, true);
            }
        }
        Node::Json(fields) => {
            write_node(out, &Value::from(fields.clone()).into(), indent, is_compact)
        }
        other => {
            // A scalar that is the whole document has no space before it.
            if out.column > 0 {
                out.push(' ');
            }
            write_scalar(out, other, indent);
        }
    }
}

/// Moves to where a key or an item begins: on the current line if `is_compact`, or else on a new
/// one.
fn begin_entry(out: &mut Writer, indent: usize, is_compact: bool) {
    if is_compact {
        out.pad_to(indent);
    } else {
        out.new_line(indent);
    }
}

/// Writes a key and its value. A key that is long or has several lines needs YAML's explicit form,
/// with `?` before it and `:` on a line of its own.
fn write_entry(out: &mut Writer, key: &str, value: &Node<'_>, indent: usize) {
    if key.contains('\n') || key.len() > MAX_INLINE_KEY_BYTES {
        out.push('?');
        out.push(' ');
        scalar::write_string(out, key, indent + 2, false);
        out.new_line(indent);
        out.push(':');
        return write_node(out, value, indent + 2, true);
    }
    scalar::write_string(out, key, indent, true);
    write_after_key(out, value, indent);
}

/// Writes the colon after a key, and the value.
fn write_after_key(out: &mut Writer, value: &Node<'_>, indent: usize) {
    out.push(':');
    // The items of a list are not indented relative to their key. Everything else is indented by
    // two spaces.
    let is_list = matches!(value, Node::List(items) if !items.is_empty());
    write_node(out, value, if is_list { indent } else { indent + 2 }, false);
}

/// Writes a scalar, or an empty list or mapping.
fn write_scalar(out: &mut Writer, value: &Node<'_>, indent: usize) {
    match value {
        Node::Text(text) => scalar::write_string(out, text, indent, false),
        Node::Number(number) => out.push_str(&format_number(number)),
        Node::Null => out.push_str("null"),
        Node::Bool(true) => out.push_str("true"),
        Node::Bool(false) => out.push_str("false"),
        Node::List(_) => out.push_str("[]"),
        Node::Struct(_) | Node::Map(_) | Node::Json(_) => out.push_str("{}"),
    }
}

fn format_number(number: &Number) -> String {
    match number.as_f64() {
        Some(float) if number.is_f64() => number::after_round_trip(float),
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
            scalar::write_string(&mut out, name, 0, true);
            assert_eq!(out.text, *name);
        }
    }
}
