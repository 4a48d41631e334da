//! Prints custom columns, such as `-o custom-columns=NAME:.metadata.name,NODE:.spec.nodeName`.

use std::fmt::Write as _;

use serde_json::Value;

use super::{
    Error,
    jsonpath::{Budget, Path, format_value},
};
use crate::{base::text::visible, kubernetes::kube::Fields};

/// Columns that are defined by JSONPaths.
#[derive(Clone, Debug)]
pub struct Columns {
    /// The header line; `None` to omit it.
    header: Option<String>,
    paths: Vec<Path>,
}

impl Columns {
    /// Parses a list of `HEADER:PATH`, separated by commas. `has_headers` says whether to print the
    /// headers.
    ///
    /// # Errors
    /// If an item of the list is invalid.
    pub fn parse(text: &str, has_headers: bool) -> Result<Self, Error> {
        let mut headers = Vec::new();
        let mut paths = Vec::new();
        for column in text.split(',') {
            let parts = column.split_once(':').ok_or_else(|| Error::Column(column.to_owned()))?;
            headers.push(parts.0);
            paths.push(Path::parse_relaxed(parts.1)?);
        }
        Ok(Self { header: has_headers.then(|| headers.join("\t")), paths })
    }

    /// Returns the header line.
    pub(super) fn header(&self) -> Option<String> {
        self.header.clone()
    }

    /// Returns the fields that the columns look at.
    pub(super) fn fields(&self) -> Fields {
        let mut fields = Fields::default();
        self.paths.iter().for_each(|path| path.add_needs(&mut fields));
        fields
    }

    /// Formats the row of an object, with tabs between its cells. Several values in a cell are
    /// joined by commas.
    pub(super) fn row(&self, object: &Value, escapes_values: bool) -> Result<String, Error> {
        let mut cells = Vec::with_capacity(self.paths.len());
        for path in &self.paths {
            let values = path.find(object, &mut Budget::default())?;
            let texts: Vec<String> = values.into_iter().map(go_text).collect();
            let cell = if texts.is_empty() { "<none>".to_owned() } else { texts.join(",") };
            let cell = cell.replace('\u{1b}', "^[").replace('\r', "\\r");
            cells.push(if escapes_values { visible(cell.as_bytes()) } else { cell });
        }
        Ok(cells.join("\t"))
    }
}

/// Formats a value like Go's `fmt`: `map[a:1 b:2]`, `[1 2]`.
fn go_text(value: &Value) -> String {
    let mut text = String::new();
    match value {
        Value::Null => text.push_str("<nil>"),
        Value::Object(map) => {
            text.push_str("map[");
            for (index, (name, value)) in map.iter().enumerate() {
                let space = if index == 0 { "" } else { " " };
                let _ = write!(text, "{space}{name}:{}", go_text(value));
            }
            text.push(']');
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(go_text).collect();
            let _ = write!(text, "[{}]", items.join(" "));
        }
        other => text = format_value(other),
    }
    text
}
