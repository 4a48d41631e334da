//! Selects, sorts and prints objects like `kubectl get`.
//!
//! [`Resources`] knows the names of resources, and [`ResourceRequest`] parses arguments.
//! [`LabelSelector`] and [`FieldSelector`] select objects, and `Order` sorts them. [`Format`] is
//! the output format, and [`Printer`] writes the objects. All functions work on JSON, wherever it
//! comes from. The output equals that of kubectl 1.36, except for the few differences in
//! `docs/kubernetes.md`.

mod age;
mod arguments;
mod columns;
mod error;
pub(crate) mod events;
mod field_selector;
mod json;
mod jsonpath;
mod lookup;
mod number;
mod printer;
mod resources;
mod selector;
mod sort;
mod table;
pub(crate) mod yaml;

pub use arguments::ResourceRequest;
#[cfg(feature = "testkit")]
pub use columns::Columns;
pub use error::Error;
pub use field_selector::FieldSelector;
#[cfg(feature = "testkit")]
pub use jsonpath::Template;
pub use printer::{Form, Format, Piece, Printer};
pub(crate) use resources::is_version;
pub use resources::{Named, Resource, Resources};
pub use selector::LabelSelector;
pub(crate) use sort::{Order, SortKey};
pub(crate) use table::Scout;
pub use table::{Layout, Options as TableOptions};
pub use yaml::yaml_document;
