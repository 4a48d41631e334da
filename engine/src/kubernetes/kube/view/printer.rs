//! Writes objects in the formats of `kubectl get -o`.

use std::io::Write;

use serde::Serialize;
use serde_json::{Value, json};

use super::{
    Error,
    columns::Columns,
    events, json,
    jsonpath::Template,
    lookup::Lookup,
    resources::Resource,
    table::{Layout, Options, Rows},
    yaml::{self, Place},
};
use crate::{
    base::text::visible,
    kubernetes::kube::{Fields, Stored, object::decode_node},
};

/// An output format.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Format {
    /// A table for each resource.
    Table(Options),
    /// YAML, without managed fields.
    Yaml,
    /// JSON, without managed fields.
    Json,
    /// `KIND/NAME`, one per line.
    Name,
    /// The result of a JSONPath template for the object, or for the list of all objects.
    JsonPath(Template),
    /// A table whose columns are defined by JSONPaths.
    Columns(Columns),
    /// JSON without managed fields, one object per line.
    JsonLines,
}

/// Formats the objects of one resource. Several threads can use it at once, and pass each resulting
/// [`Piece`] to a [`Printer`].
#[derive(Debug)]
pub struct Form<'f> {
    format: &'f Format,
    is_single: bool,
    has_managed_fields: bool,
    escapes_values: bool,
    /// The kind as it is printed before names, such as `deployment.apps`.
    kind: String,
    /// The formatter for rows, if the format is a table.
    rows: Option<Rows>,
}

/// A formatted object.
#[derive(Clone, Debug, PartialEq)]
pub struct Piece(Content);

#[derive(Clone, Debug, PartialEq)]
enum Content {
    Text(String),
    /// Rows of a table, and their number.
    Rows(String, u64),
    /// An object that is kept until the end, when a JSONPath template is applied to it.
    Object(Value),
}

impl Piece {
    /// Appends `next` if both are rows of a table, and returns whether they are. This moves work
    /// from the printer to the threads that format objects.
    pub(crate) fn append(&mut self, next: &Self) -> bool {
        let (Content::Rows(rows, count), Content::Rows(next_rows, next_count)) =
            (&mut self.0, &next.0)
        else {
            return false;
        };
        rows.push('\n');
        rows.push_str(next_rows);
        *count += next_count;
        true
    }
}

impl Format {
    /// Parses the value of kubectl's `-o`; an empty one means a table. `table` has the options for
    /// tables.
    ///
    /// # Errors
    /// If there is no such format, or its template is invalid.
    pub fn parse(text: &str, table: Options) -> Result<Self, Error> {
        let (name, template) = text.split_once('=').unwrap_or((text, ""));
        Ok(match (name, template) {
            ("" | "table", "") => Self::Table(Options { wide: false, ..table }),
            ("wide", "") => Self::Table(Options { wide: true, ..table }),
            ("yaml", "") => Self::Yaml,
            ("json", "") => Self::Json,
            ("jsonl", "") => Self::JsonLines,
            ("name", "") => Self::Name,
            ("jsonpath", template) => Self::JsonPath(Template::parse(template)?),
            ("custom-columns", columns) => Self::Columns(Columns::parse(columns, table.headers)?),
            _ => return Err(Error::Format(text.to_owned())),
        })
    }

    /// Returns the formatter for objects of `resource`.
    pub fn form(&self, resource: &Resource) -> Form<'_> {
        let rows = match self {
            Self::Table(options) => Some(Rows::new(resource, *options)),
            _ => None,
        };
        Form {
            format: self,
            is_single: false,
            has_managed_fields: false,
            escapes_values: false,
            kind: resource.short_kind(),
            rows,
        }
    }
}

impl Form<'_> {
    /// Sets whether a single object was requested by name, which is then not printed as a list.
    #[must_use]
    pub fn single(self, is_single: bool) -> Self {
        Self { is_single, ..self }
    }

    /// Sets whether YAML and JSON show `metadata.managedFields`.
    #[must_use]
    pub(crate) fn with_managed_fields(self, has_managed_fields: bool) -> Self {
        Self { has_managed_fields, ..self }
    }

    /// Sets whether names, custom columns and JSONPaths escape the control characters in values.
    #[must_use]
    pub(crate) fn with_escaped_values(self, escapes_values: bool) -> Self {
        Self { escapes_values, ..self }
    }

    /// Formats the line of an object for [`Format::Name`].
    fn name_line(&self, name: &str) -> String {
        let line = format!("{}/{name}", self.kind);
        (if self.escapes_values { visible(line.as_bytes()) } else { line }) + "\n"
    }

    fn hides_managed_fields(&self) -> bool {
        matches!(self.format, Format::Yaml | Format::Json | Format::JsonLines)
            && !self.has_managed_fields
    }

    /// Sets whether a table has the namespace in its first column.
    #[must_use]
    pub fn with_namespace(mut self, namespace: bool) -> Self {
        self.rows.iter_mut().for_each(|rows| rows.has_namespace = namespace);
        self
    }

    /// Returns the fields that the format needs, or `None` for all.
    pub fn fields(&self) -> Option<Fields> {
        match (self.format, &self.rows) {
            (Format::Name, _) => Some(Fields::only(["metadata.name", "metadata.labels"])),
            (Format::Columns(columns), _) => Some(columns.fields()),
            (Format::JsonPath(template), _) if self.is_single => Some(template.fields()),
            (Format::JsonPath(template), _) => template.fields().of_items("items"),
            _ if self.hides_managed_fields() => Some(Fields::without(["metadata.managedFields"])),
            (_, rows) => rows.as_ref().map(Rows::fields),
        }
    }

    /// Returns whether the format is defined by JSONPaths, which can look at any field.
    pub(crate) fn has_paths(&self) -> bool {
        matches!(self.format, Format::Columns(_) | Format::JsonPath(_))
    }

    /// Estimates how much more memory than a row the piece of an object with this many
    /// `stored_bytes` needs.
    pub(crate) fn piece_bytes(&self, stored_bytes: usize) -> usize {
        match self.format {
            Format::Table(_) | Format::Name | Format::Columns(_) => 0,
            Format::Yaml | Format::Json | Format::JsonLines | Format::JsonPath(_) => stored_bytes,
        }
    }

    /// Returns the JSONPath for the default order of objects, or `None` if they are ordered by
    /// name.
    pub fn order(&self) -> Option<&'static str> {
        // An API server lists flow schemas in the order in which it evaluates them.
        let has_order = self.rows.is_some() && self.kind.starts_with("flowschema.");
        has_order.then_some(".spec.matchingPrecedence")
    }

    /// Formats an object.
    ///
    /// # Errors
    /// If the JSONPath of a column cannot be applied to the object.
    pub fn piece(&self, mut object: Value) -> Result<Piece, Error> {
        if self.hides_managed_fields() {
            drop_managed_fields(&mut object);
        }
        let text = match (self.format, &self.rows) {
            (Format::Table(_), Some(rows)) => {
                events::restore_names(&mut object);
                rows.object_row(&object)
            }
            (Format::Columns(columns), _) => columns.row(&object, self.escapes_values)?,
            (Format::Name, _) => self.name_line(object.text("metadata.name")),
            (Format::Yaml, _) => yaml::write(object, self.place()),
            (Format::Json | Format::JsonLines, _) => self.json_text(&object),
            (Format::Table(_) | Format::JsonPath(_), _) => {
                return Ok(Piece(Content::Object(object)));
            }
        };
        Ok(self.text_piece(text))
    }

    /// Formats an object as it is stored, if this is possible without an
    /// [`Object`](crate::kube::Object). That is much faster. `revision` is its `resourceVersion`.
    pub fn stored_piece(&self, value: &[u8], revision: i64) -> Option<Piece> {
        let text = match (self.format, &self.rows) {
            (Format::Yaml, _) => {
                yaml::write_stored(value, &self.fields()?, revision, self.place()).ok()?
            }
            (Format::Json | Format::JsonLines, _)
                if matches!(Stored::of(value), Stored::Protobuf(_)) =>
            {
                self.json_text(&decode_node(value, &self.fields()?, revision).ok()?)
            }
            (_, rows) => rows.as_ref()?.stored_row(value)?,
        };
        Some(self.text_piece(text))
    }

    /// Returns whether [`Form::stored_piece`] only reads the parts that a `Scout` finds.
    pub(crate) fn wants_scout(&self) -> bool {
        self.rows.as_ref().is_some_and(Rows::reads_stored)
    }

    /// Wraps the text of one object, which is a row if the format has columns.
    fn text_piece(&self, text: String) -> Piece {
        Piece(match self.format {
            Format::Table(_) | Format::Columns(_) => Content::Rows(text, 1),
            _ => Content::Text(text),
        })
    }

    fn json_text(&self, object: &impl Serialize) -> String {
        match (self.format, self.place()) {
            (Format::JsonLines, _) => json::compact(object) + "\n",
            (_, Place::Document) => json::indented(object, 0),
            (_, Place::Item) => json::indented(object, 2),
        }
    }

    fn place(&self) -> Place {
        if self.is_single { Place::Document } else { Place::Item }
    }

    /// Formats an object of which only the key is known: as a row, or as its name. Returns `None`
    /// if the format has nothing to show.
    pub fn unreadable(&self, namespace: &str, name: &str, reason: &str) -> Option<Piece> {
        let text = match (self.format, &self.rows) {
            (Format::Name, _) => self.name_line(name),
            (_, rows) => rows.as_ref()?.unreadable_row(namespace, name, reason),
        };
        Some(self.text_piece(text))
    }
}

/// Writes formatted objects one after the other. Only keeps the rows of the current table in
/// memory, or all objects for a JSONPath.
#[derive(Debug)]
pub struct Printer<'f, W> {
    out: W,
    format: &'f Format,
    is_single: bool,
    escapes_values: bool,
    /// The number of objects so far.
    count: u64,
    /// The header line, until the first row is written.
    header: Option<String>,
    table: Layout,
    /// Whether a table was already written. An empty line then separates the next one.
    has_table: bool,
    /// The objects to which a JSONPath template is applied at the end.
    kept_objects: Vec<Value>,
}

impl<'f, W: Write> Printer<'f, W> {
    /// Creates a printer for `out`. `is_single` says that a single object was requested by name,
    /// which is then not printed as a list.
    pub fn new(out: W, format: &'f Format, is_single: bool) -> Self {
        let header = match format {
            Format::Columns(columns) => columns.header(),
            _ => None,
        };
        let (table, kept_objects) = (Layout::default(), Vec::new());
        Self {
            out,
            format,
            is_single,
            escapes_values: false,
            count: 0,
            header,
            table,
            has_table: false,
            kept_objects,
        }
    }

    /// Starts the objects of another resource.
    ///
    /// # Errors
    /// If the output cannot be written.
    pub fn begin(&mut self, form: &Form<'_>) -> Result<(), Error> {
        self.escapes_values = form.escapes_values;
        if let Some(rows) = &form.rows {
            self.end_table()?;
            self.header = rows.header();
        }
        Ok(())
    }

    /// Writes a formatted object.
    ///
    /// # Errors
    /// If the output cannot be written.
    pub fn print(&mut self, piece: Piece) -> Result<(), Error> {
        let text = match piece.0 {
            Content::Object(object) => {
                self.kept_objects.push(object);
                String::new()
            }
            Content::Rows(rows, count) => {
                self.header.take().iter().for_each(|header| self.table.line(header));
                self.table.push_owned(rows);
                self.count += count;
                return Ok(());
            }
            Content::Text(text) => text,
        };

        let is_first = self.count == 0;
        self.count += 1;
        match self.format {
            Format::Json if self.is_single => writeln!(self.out, "{text}")?,
            Format::Json => {
                let begin = if is_first { LIST_BEGIN } else { "," };
                write!(self.out, "{begin}\n        {text}")?;
            }
            Format::Yaml if is_first && !self.is_single => {
                write!(self.out, "apiVersion: v1\nitems:\n{text}")?;
            }
            _ => self.out.write_all(text.as_bytes())?,
        }
        Ok(())
    }

    /// Writes the rest, and returns the output and the number of objects in it.
    ///
    /// # Errors
    /// If a JSONPath cannot be applied to the objects, or the output cannot be written.
    pub fn finish(mut self) -> Result<(W, u64), Error> {
        let is_empty = self.count == 0;
        match self.format {
            Format::Table(_) => self.end_table()?,
            Format::Columns(_) => {
                self.header.take().iter().for_each(|header| self.table.line(header));
                self.end_table()?;
            }
            Format::Yaml if !self.is_single => {
                let begin = if is_empty { "apiVersion: v1\nitems: []\n" } else { "" };
                write!(self.out, "{begin}kind: List\nmetadata:\n  resourceVersion: \"\"\n")?;
            }
            Format::Json if !self.is_single => {
                let begin = if is_empty { LIST_BEGIN } else { "\n    " };
                write!(self.out, "{begin}{LIST_END}")?;
            }
            Format::JsonPath(template) => {
                let items = std::mem::take(&mut self.kept_objects);
                let object = match self.is_single {
                    true => items.into_iter().next(),
                    false => Some(list_of(items)),
                };
                if let Some(object) = object {
                    template.write(&object, self.escapes_values, &mut self.out)?;
                }
            }
            Format::Yaml | Format::Json | Format::JsonLines | Format::Name => {}
        }
        self.out.flush()?;
        Ok((self.out, self.count))
    }

    /// Aligns and writes the rows that were collected, if there are any.
    fn end_table(&mut self) -> Result<(), Error> {
        let table = std::mem::take(&mut self.table);
        if !table.is_empty() {
            if self.has_table {
                self.out.write_all(b"\n")?;
            }
            self.has_table = true;
            table.write(&mut self.out)?;
        }
        Ok(())
    }
}

/// The JSON of a `List` before its items.
const LIST_BEGIN: &str = "{\n    \"apiVersion\": \"v1\",\n    \"items\": [";
/// The JSON of a `List` after its items.
const LIST_END: &str = "],\n    \"kind\": \"List\",\n    \"metadata\": {\n        \"resourceVersion\": \"\"\n    }\n}\n";

/// Wraps objects in a `List`, as kubectl does.
fn list_of(items: Vec<Value>) -> Value {
    let mut list = json!({"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": ""}});
    // `json!` would copy the items.
    list["items"] = Value::Array(items);
    list
}

fn drop_managed_fields(object: &mut Value) {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
}
