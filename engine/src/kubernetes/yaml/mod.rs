//! Parses a YAML document to the same value as the equivalent JSON. JSON is valid YAML, too.
//!
//! Scalars follow YAML's core schema. Limits on the depth and on the data that aliases copy bound the cost of hostile
//! text. `place` finds the position of a value in the text.

mod place;

use std::{borrow::Cow, collections::HashMap};

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Span};
use serde_json::{Map, Number, Value};

use crate::base::limits::Limits;

pub use place::place;

/// Maximum number of values and bytes of text that anchors and aliases may copy in one document.
const MAX_COPIED: usize = 1 << 18;

/// A syntax error, or a limit that was exceeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {found}")]
pub struct Error {
    /// Line, counted from 1.
    pub line: usize,
    /// Column in characters, counted from 1.
    pub column: usize,
    /// Description of the problem.
    pub found: Cow<'static, str>,
}

/// Parses the first document of `text`. An empty text is `null`.
///
/// # Errors
/// If the text is not valid YAML, nests deeper than [`Limits::max_depth`], or repeats too much with aliases.
pub fn read(text: &str) -> Result<Value, Error> {
    let mut document = Document::default();
    for event in Parser::new_from_str(text) {
        let (event, span) = match event {
            Ok(event) => event,
            // JSON escapes a character beyond U+FFFF as a surrogate pair, which the parser of YAML refuses.
            Err(error) => return serde_json::from_str(text).or(Err(error.into())),
        };
        match event {
            Event::DocumentEnd | Event::StreamEnd => break,
            event => document.take(event).map_err(|found| Error::at(&span, found))?,
        }
    }
    Ok(document.root.unwrap_or_default())
}

/// Whether etcd and Kubernetes take `value` as true where they expect a switch. They read YAML 1.1.
pub(crate) fn is_true(value: &Value) -> bool {
    *value == true
        || matches!(value.as_str(), Some("y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON"))
}

impl Error {
    fn at(span: &Span, found: &'static str) -> Self {
        let (line, column) = (span.start.line(), span.start.col() + 1);
        Self { line, column, found: found.into() }
    }
}

impl From<ScanError> for Error {
    fn from(error: ScanError) -> Self {
        let (line, column) = (error.marker().line(), error.marker().col() + 1);
        Self { line, column, found: error.info().to_owned().into() }
    }
}

/// A document under construction.
#[derive(Default)]
struct Document {
    root: Option<Value>,
    /// Lists and mappings that are not closed yet, the innermost last.
    open: Vec<(Collection, usize)>,
    anchors: HashMap<usize, Value>,
    copied: usize,
}

enum Collection {
    List(Vec<Value>),
    /// The entries, and the key of the next value.
    Mapping(Map<String, Value>, Option<String>),
}

impl Document {
    fn take(&mut self, event: Event<'_>) -> Result<(), &'static str> {
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                if let Some((Collection::Mapping(_, key @ None), _)) = self.open.last_mut() {
                    *key = Some(text.into_owned());
                    return Ok(());
                }
                let is_text =
                    style != ScalarStyle::Plain || tag.is_some_and(|tag| tag.suffix == "str");
                self.put(
                    if is_text { Value::String(text.into_owned()) } else { plain(&text) },
                    anchor,
                )
            }
            Event::Alias(anchor) => {
                let value = self.anchors.get(&anchor).ok_or("an alias within its own anchor")?;
                let value = copy(value, &mut self.copied)?;
                self.put(value, 0)
            }
            Event::SequenceStart(anchor, _) => self.begin(Collection::List(Vec::new()), anchor),
            Event::MappingStart(anchor, _) => {
                self.begin(Collection::Mapping(Map::new(), None), anchor)
            }
            Event::SequenceEnd | Event::MappingEnd => match self.open.pop() {
                Some((Collection::List(list), anchor)) => self.put(Value::Array(list), anchor),
                Some((Collection::Mapping(map, _), anchor)) => self.put(Value::Object(map), anchor),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn begin(&mut self, collection: Collection, anchor: usize) -> Result<(), &'static str> {
        if self.open.len() >= Limits::default().max_depth {
            return Err("nested too deep");
        }
        self.open.push((collection, anchor));
        Ok(())
    }

    /// Adds a complete value to the innermost open list or mapping. `anchor` is 0 if the value has none.
    fn put(&mut self, value: Value, anchor: usize) -> Result<(), &'static str> {
        if anchor > 0 {
            let kept = copy(&value, &mut self.copied)?;
            self.anchors.insert(anchor, kept);
        }
        match self.open.last_mut() {
            None => self.root = Some(value),
            Some((Collection::List(list), _)) => list.push(value),
            Some((Collection::Mapping(map, key), _)) => {
                let key = key.take().ok_or("a key that is not a string")?;
                map.insert(key, value);
            }
        }
        Ok(())
    }
}

/// Copies `value`, and adds its size to `copied`.
fn copy(value: &Value, copied: &mut usize) -> Result<Value, &'static str> {
    *copied = copied.saturating_add(size(value));
    if *copied > MAX_COPIED { Err("aliases repeat too much") } else { Ok(value.clone()) }
}

/// Returns the number of values and bytes of text in `value`. Its depth is bounded.
fn size(value: &Value) -> usize {
    match value {
        Value::Array(list) => 1 + list.iter().map(size).sum::<usize>(),
        Value::Object(map) => {
            1 + map.iter().map(|(key, value)| key.len() + size(value)).sum::<usize>()
        }
        Value::String(text) => 1 + text.len(),
        Value::Null | Value::Bool(_) | Value::Number(_) => 1,
    }
}

/// Parses a scalar without quotes according to the core schema.
fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ => number(text).map_or_else(|| Value::String(text.to_owned()), Value::Number),
    }
}

fn number(text: &str) -> Option<Number> {
    let radix = |digits: &str, radix| u64::from_str_radix(digits, radix).ok().map(Number::from);
    if let Some(digits) = text.strip_prefix("0x") {
        return radix(digits, 16);
    }
    if let Some(digits) = text.strip_prefix("0o") {
        return radix(digits, 8);
    }
    let is_number =
        text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E'));
    if !is_number {
        return None;
    }
    let unsigned = text.parse::<u64>().ok().map(Number::from);
    let signed = || text.parse::<i64>().ok().map(Number::from);
    unsigned.or_else(signed).or_else(|| Number::from_f64(text.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn yaml_gives_what_the_same_json_gives() {
        let yaml =
            "a: &x [1, -2, 0x10, 1.5, ~, yes, 'true', true]\nb:\n- *x\n- \"\\n\"\n1: |\n  text\n";
        let list = json!([1, -2, 16, 1.5, null, "yes", "true", true]);
        let expected = json!({"a": list, "b": [list, "\n"], "1": "text\n"});
        assert_eq!(read(yaml), Ok(expected.clone()));
        assert_eq!(read(&expected.to_string()), Ok(expected));
        assert_eq!(read(""), Ok(Value::Null));
        assert_eq!(read("a: 1\n---\nb: 2\n"), Ok(json!({"a": 1})));
    }

    #[test]
    fn json_may_escape_a_surrogate_pair() {
        assert_eq!(read(r#"{"name": "key\ud83d\udd11"}"#), Ok(json!({"name": "key\u{1f511}"})));
        assert!(read(r#"{"name": "\ud83d"}"#).is_err());
    }

    #[test]
    fn an_error_names_its_place() {
        let error = read("a: 1\nb: [2\nc: 3\n").expect_err("a list without an end");
        assert!(error.line >= 2, "{error}");
        assert_eq!(read("a: *b").map_err(|error| error.line), Err(1));
    }

    #[test]
    fn hostile_text_costs_little() {
        let found = |text: &str| read(text).map_err(|error| error.found.into_owned());
        assert_eq!(found(&"- ".repeat(500_000)), Err("nested too deep".into()));
        assert_eq!(found(&"{a: ".repeat(200)), Err("nested too deep".into()));
        let mut laughs = "a0: &a0 [lol, lol]\n".to_owned();
        for level in 1..40 {
            let before = level - 1;
            laughs += &format!("a{level}: &a{level} [*a{before}, *a{before}]\n");
        }
        assert_eq!(found(&laughs), Err("aliases repeat too much".into()));
        assert!(read("a: &a [*a]").is_err());
    }
}
