//! Reads fields of an object by their paths. Like Go, returns the zero value if a field is absent.

use serde_json::Value;

/// The result for an absent value.
static ABSENT: Value = Value::Null;

/// Reads fields of a JSON value.
pub(super) trait Lookup {
    /// Returns the value at a path of names separated by dots, or null if it is absent.
    fn at(&self, path: &str) -> &Value;

    /// Returns a text, or an empty one if it is absent.
    fn text(&self, path: &str) -> &str {
        self.at(path).as_str().unwrap_or_default()
    }

    /// Returns an integer, or 0 if it is absent.
    fn int(&self, path: &str) -> i64 {
        self.at(path).as_i64().unwrap_or_default()
    }

    /// Returns whether a field is true.
    fn is_true(&self, path: &str) -> bool {
        self.at(path).as_bool().unwrap_or_default()
    }

    /// Returns whether a field is present.
    fn has(&self, path: &str) -> bool {
        !self.at(path).is_null()
    }

    /// Returns the items of a list, or none if it is absent.
    fn items(&self, path: &str) -> &[Value] {
        self.at(path).as_array().map_or(&[], Vec::as_slice)
    }

    /// Returns the entries of a map, sorted by name, or none if it is absent.
    fn entries(&self, path: &str) -> impl Iterator<Item = (&str, &Value)> {
        let map = self.at(path).as_object();
        map.into_iter().flatten().map(|(name, value)| (name.as_str(), value))
    }

    /// Returns the number of items in a list or map.
    fn count(&self, path: &str) -> usize {
        match self.at(path) {
            Value::Array(items) => items.len(),
            Value::Object(map) => map.len(),
            _ => 0,
        }
    }

    /// Formats a value, without quotes if it is a string, or returns `absent` if there is none.
    fn display_or(&self, path: &str, absent: &str) -> String {
        match self.at(path) {
            Value::Null => absent.to_owned(),
            Value::String(text) => text.clone(),
            Value::Bool(true) => "true".to_owned(),
            Value::Bool(false) => "false".to_owned(),
            other => other.to_string(),
        }
    }
}

impl Lookup for Value {
    fn at(&self, path: &str) -> &Value {
        path.split('.').fold(self, |value, name| value.get(name).unwrap_or(&ABSENT))
    }
}

/// Joins the texts of a list with commas.
pub(super) fn joined(items: &[Value]) -> String {
    items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",")
}
