//! Formats the rows of a table with objects of one kind.

use std::borrow::Cow;

use serde_json::Value;

use super::{
    super::{age::Now, lookup::Lookup, resources::Resource},
    access, cluster, custom, devices,
    labels::labels,
    layout::first_control,
    network,
    pods::{self, Pod},
    routes, scaler, storage, workloads,
};
use crate::{base::time::Time, kubernetes::kube::Fields};

/// A kind with its own columns: its name, the names of the columns, and a function for the cells. A
/// plus marks a column of `-o wide`.
pub(super) struct Kind(
    pub(super) &'static str,
    pub(super) &'static str,
    pub(super) fn(&Value, Now) -> Vec<String>,
);

/// Options for tables.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Whether to show the columns of `-o wide`.
    pub wide: bool,
    /// Whether to prefix names with the kind, because the output has several kinds.
    pub kind: bool,
    /// Whether to add a column with the labels.
    pub labels: bool,
    /// Whether to print the header line.
    pub headers: bool,
    /// The time relative to which ages are computed.
    pub now: Time,
}

/// Formats rows for objects of one resource. Cells are separated by tabs.
#[derive(Debug)]
pub struct Rows {
    kind: String,
    options: Options,
    cells: Cells,
    /// The columns, and whether each is shown.
    columns: Vec<(String, bool)>,
    /// The prefix of names; empty to omit the kind.
    prefix: String,
    /// Whether the first column is the namespace.
    pub(in crate::kubernetes::kube::view) has_namespace: bool,
}

/// The source of the cells.
#[derive(Debug)]
enum Cells {
    BuiltIn(fn(&Value, Now) -> Vec<String>),
    Custom(custom::Columns),
}

impl Rows {
    /// Creates the rows for objects of `resource`.
    pub fn new(resource: &Resource, options: Options) -> Self {
        let (names, cells) = columns(resource);
        let shown = |(name, wide): (String, bool)| (name, options.wide || !wide);
        // Kubernetes does not declare this column of a StorageVersionMigration as a name.
        let has_prefix = options.kind && resource.kind != "StorageVersionMigration";
        let prefix = if has_prefix { resource.short_kind() + "/" } else { String::new() };
        let columns = names.into_iter().map(shown).collect();
        Self {
            kind: resource.kind.to_string(),
            options,
            cells,
            columns,
            prefix,
            has_namespace: false,
        }
    }

    /// Returns the header line, or `None` if it is not wanted.
    pub fn header(&self) -> Option<String> {
        let names = self.columns.iter().map(|(name, _)| name.to_uppercase().into());
        let row = self.join_cells("NAMESPACE", &names.collect::<Vec<_>>(), || "LABELS".to_owned());
        self.options.headers.then_some(row)
    }

    /// Returns the fields that the rows need, including labels.
    pub fn fields(&self) -> Fields {
        let mut fields = match self.kind.as_str() {
            "Pod" => Fields::only(pods::FIELDS),
            // The pod template contains the containers, which only wide tables show.
            "Deployment" | "Job" | "ReplicaSet" | "StatefulSet" if !self.options.wide => {
                Fields::without(["metadata.managedFields", "spec.template"])
            }
            _ => Fields::without(["metadata.managedFields"]),
        };
        if let Cells::Custom(columns) = &self.cells {
            columns.add_needs(&mut fields);
        }
        fields
    }

    /// Formats the row of an object.
    pub fn object_row(&self, object: &Value) -> String {
        let cells = match &self.cells {
            Cells::BuiltIn(cells) => cells(object, Now(self.options.now)),
            Cells::Custom(columns) => columns.cells(object, Now(self.options.now)),
        };
        let mut cells: Vec<Cow<'_, str>> = cells.into_iter().map(Cow::Owned).collect();
        self.add_prefix(&mut cells);
        self.join_cells(object.text("metadata.namespace"), &cells, || {
            labels(object, "metadata.labels")
        })
    }

    /// Formats the row of an object as it is stored. This is much faster than to decode the object
    /// first, but only possible for a pod in protobuf that has no irregular fields. Returns `None`
    /// for everything else.
    pub fn stored_row(&self, value: &[u8]) -> Option<String> {
        if !self.reads_stored() {
            return None;
        }
        let pod = Pod::stored(value)?;
        let mut cells = pod.cells(Now(self.options.now));
        self.add_prefix(&mut cells);
        Some(self.join_cells(pod.namespace, &cells, String::new))
    }

    /// Returns whether [`Rows::stored_row`] can format any object.
    pub(in crate::kubernetes::kube::view) fn reads_stored(&self) -> bool {
        self.kind == "Pod" && matches!(self.cells, Cells::BuiltIn(_)) && !self.options.labels
    }

    /// Puts the kind before the name, if the output has several kinds.
    fn add_prefix(&self, cells: &mut [Cow<'_, str>]) {
        if !self.prefix.is_empty()
            && let Some(name) = self.name_column().and_then(|column| cells.get_mut(column))
        {
            name.to_mut().insert_str(0, &self.prefix);
        }
    }

    /// Formats the row of an object of which only the key is known. `reason` goes into the first
    /// cell that is not the name.
    pub fn unreadable_row(&self, namespace: &str, name: &str, reason: &str) -> String {
        let mut cells = vec![Cow::Borrowed(""); self.columns.len()];
        let column = self.name_column().unwrap_or(0);
        let reason_column = usize::from(column == 0);
        let name = (self.prefix.clone() + name).into();
        for (column, text) in [(column, name), (reason_column, reason.into())] {
            if let Some(cell) = cells.get_mut(column) {
                *cell = text;
            }
        }
        self.join_cells(namespace, &cells, String::new)
    }

    fn name_column(&self) -> Option<usize> {
        self.columns.iter().position(|(name, _)| name == "Name")
    }

    /// Joins the cells of the shown columns with tabs. The namespace comes before them and the
    /// labels after them, if the table has these columns.
    fn join_cells(
        &self,
        namespace: &str,
        cells: &[Cow<'_, str>],
        labels: impl Fn() -> String,
    ) -> String {
        let mut row = String::with_capacity(112);
        let mut push = |cell: &str| {
            push_clean(&mut row, cell);
            row.push('\t');
        };

        if self.has_namespace {
            push(namespace);
        }
        let cells = cells.iter().zip(&self.columns).filter(|(_, (_, shown))| *shown);
        cells.for_each(|(cell, _)| push(cell));
        if self.options.labels {
            push(&labels());
        }
        // A tab ends each cell but the last.
        row.pop();
        row
    }
}

/// Returns the columns, whether each is only in wide tables, and the source of their cells.
fn columns(resource: &Resource) -> (Vec<(String, bool)>, Cells) {
    if let Some(columns) = custom::Columns::for_resource(resource) {
        return (columns.names(), Cells::Custom(columns));
    }
    let kinds = [
        workloads::KINDS,
        network::KINDS,
        storage::KINDS,
        cluster::KINDS,
        access::KINDS,
        scaler::KINDS,
        devices::KINDS,
        routes::KINDS,
    ];
    let built_in = kinds.into_iter().flatten().find(|kind| kind.0 == resource.kind);
    let Kind(_, names, cells) = built_in.unwrap_or(&DEFAULT_KIND);
    let names = names.split(", ").map(|name| match name.strip_prefix('+') {
        Some(name) => (name.to_owned(), true),
        None => (name.to_owned(), false),
    });
    (names.collect(), Cells::BuiltIn(*cells))
}

/// The columns of all other kinds.
const DEFAULT_KIND: Kind = Kind("", "Name, Created At", |o, _| {
    vec![name(o), o.text("metadata.creationTimestamp").to_owned()]
});

/// Returns the name of an object.
pub(super) fn name(object: &Value) -> String {
    object.text("metadata.name").to_owned()
}

/// Appends a cell like kubectl: its first line, without control characters.
#[inline(always)]
fn push_clean(row: &mut String, cell: &str) {
    match first_control(cell.as_bytes()) {
        None => row.push_str(cell),
        Some(_) => push_first_line(row, cell),
    }
}

/// Appends the first line of a cell, and `...` if the cell has more. An escape character becomes
/// `^[`.
#[cold]
fn push_first_line(row: &mut String, cell: &str) {
    let first_line = cell.split(['\u{c}', '\n', '\r']).next().unwrap_or_default();
    let ellipsis = if first_line.len() < cell.len() { "..." } else { "" };
    row.push_str(&first_line.replace('\u{1b}', "^["));
    row.push_str(ellipsis);
}
