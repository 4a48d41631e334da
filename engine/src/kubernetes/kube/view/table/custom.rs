//! The columns that a CustomResourceDefinition defines.

use serde_json::Value;

use super::{
    super::{
        age::Now,
        json,
        jsonpath::{Budget, Path, format_value},
        lookup::Lookup,
        number,
        resources::Resource,
    },
    name,
};
use crate::kubernetes::kube::Fields;

/// Maximum number of columns for a custom resource. A hostile definition could have thousands, for
/// thousands of objects.
const MAX_COLUMNS: usize = 200;
/// Maximum length of a row in bytes, in addition to twice the length of the object. Every column
/// can select the whole object, or contain a long text itself.
const BASE_ROW_BYTES: usize = 4096;
/// Replaces a cell for which the row has no room.
const ELLIPSIS: &str = "...";

/// The columns of a custom resource, except for the name.
#[derive(Debug)]
pub(super) struct Columns(Vec<Column>);

#[derive(Debug)]
struct Column {
    name: String,
    is_wide: bool,
    /// The `type` of the column in the definition, such as `string` or `date`.
    value_type: String,
    /// `None` if the path is invalid, which an API server would have rejected.
    path: Option<Path>,
}

impl Columns {
    /// Returns the columns of the version that kubectl requests, or `None` for a built-in resource.
    pub(super) fn for_resource(resource: &Resource) -> Option<Self> {
        let version = resource.preferred_version()?;
        let defined =
            version.items("additionalPrinterColumns").iter().take(MAX_COLUMNS).map(|column| {
                Column {
                    name: column.text("name").to_owned(),
                    is_wide: column.int("priority") != 0,
                    value_type: column.text("type").to_owned(),
                    path: Path::parse_relaxed(column.text("jsonPath")).ok(),
                }
            });
        let mut columns: Vec<Column> = defined.collect();
        if columns.is_empty() {
            columns.push(Column {
                name: "Age".to_owned(),
                is_wide: false,
                value_type: "date".to_owned(),
                path: Path::parse_relaxed(".metadata.creationTimestamp").ok(),
            });
        }
        Some(Self(columns))
    }

    /// Returns the names of the columns, and whether each is only in wide tables.
    pub(super) fn names(&self) -> Vec<(String, bool)> {
        let defined = self.0.iter().map(|column| (column.name.clone(), column.is_wide));
        std::iter::once(("Name".to_owned(), false)).chain(defined).collect()
    }

    /// Adds the fields that the columns look at.
    pub(super) fn add_needs(&self, fields: &mut Fields) {
        self.0.iter().flat_map(|column| &column.path).for_each(|path| path.add_needs(fields));
    }

    /// Returns the name, and the first value that the path of each column selects. A cell is empty
    /// if its path fails or finds nothing.
    pub(super) fn cells(&self, object: &Value, now: Now) -> Vec<String> {
        let (mut budget, mut space) = (Budget::for_row(), RowSpace::new(object));
        let cells = self.0.iter().map(|column| {
            let path = column.path.as_ref()?;
            let found = path.find(object, &mut budget).ok()?;
            let value = found.first()?;
            // A text of the definition itself can be long, so do not copy it before there is room.
            if !space.fits(value.as_str().map_or(0, str::len)) {
                return Some(ELLIPSIS.to_owned());
            }
            let text = format_cell(&column.value_type, value, now)?;
            Some(if space.take(text.len()) { text } else { ELLIPSIS.to_owned() })
        });
        std::iter::once(name(object)).chain(cells.map(Option::unwrap_or_default)).collect()
    }
}

/// Limits the length of a row.
struct RowSpace<'o> {
    object: &'o Value,
    left: usize,
    /// Whether the allowance for the length of the object was added to `left`.
    is_measured: bool,
}

impl<'o> RowSpace<'o> {
    fn new(object: &'o Value) -> Self {
        Self { object, left: BASE_ROW_BYTES, is_measured: false }
    }

    /// Returns whether the row has room for `bytes`. The object is only measured once
    /// [`BASE_ROW_BYTES`] does not suffice.
    fn fits(&mut self, bytes: usize) -> bool {
        if bytes >= self.left && !self.is_measured {
            // Real rows are short, so this is rare.
            self.left += 2 * json::compact(self.object).len();
            self.is_measured = true;
        }
        bytes < self.left
    }

    /// Takes the room for a cell. Returns false if it is too long. There is no room for any other
    /// cell then.
    fn take(&mut self, bytes: usize) -> bool {
        let fits = self.fits(bytes);
        self.left = if fits { self.left - bytes } else { 0 };
        fits
    }
}

/// Formats a value for a column of type `value_type`. Returns `None` if the value has another type.
fn format_cell(value_type: &str, value: &Value, now: Now) -> Option<String> {
    match value_type {
        "string" => Some(format_value(value)),
        "integer" => match value.as_i64() {
            Some(whole) => Some(whole.to_string()),
            // Like Go, truncates the fraction.
            None => value.as_f64().map(|float| format!("{:.0}", float.trunc())),
        },
        "number" => value.as_f64().map(number::after_round_trip),
        "boolean" => value.as_bool().map(|truth| truth.to_string()),
        "date" => value.as_str().map(|stamp| now.since(stamp)),
        _ => None,
    }
}
