//! The errors of selecting and printing objects.

use std::io;

/// Describes why objects cannot be selected or printed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No resource has this name.
    #[error(
        "unknown resource type {0:?}: use a name or a short name that kubectl accepts, such as pods or deploy"
    )]
    NoResource(String),
    /// The argument is neither `TYPE` nor `TYPE/NAME`.
    #[error("{0:?} is neither TYPE nor TYPE/NAME")]
    Argument(String),
    /// The text is not a valid label selector.
    #[error("{expected} expected at {rest:?} in label selector {selector:?}")]
    LabelSelector {
        /// The whole text.
        selector: String,
        /// The rest of the text, beginning at the error.
        rest: String,
        /// What was expected.
        expected: &'static str,
    },
    /// The text is not a valid field selector.
    #[error("{0:?} is not a valid field selector: expected FIELD=VALUE or FIELD!=VALUE")]
    FieldSelector(String),
    /// API servers cannot select objects of this resource by this field.
    #[error("{resource} cannot be selected by {field} (supported fields: {known})")]
    Field {
        /// The resource.
        resource: String,
        /// The requested field.
        field: String,
        /// The fields that API servers support.
        known: String,
    },
    /// There is no such output format.
    #[error(
        "{0:?} is not a supported output format: expected table, wide, yaml, json, jsonl, name, jsonpath=TEMPLATE or custom-columns=HEADER:PATH"
    )]
    Format(String),
    /// The text is not a valid JSONPath.
    #[error("{found} in JSONPath at {rest:?}")]
    Path {
        /// What was found.
        found: &'static str,
        /// The rest of the path, beginning at the error.
        rest: String,
    },
    /// The text is not a valid `HEADER:PATH`.
    #[error("{0:?} is not a valid column specification: expected HEADER:PATH")]
    Column(String),
    /// The path selects items of a value that is not a list.
    #[error("the JSONPath selects an item of {0}, which is not a list")]
    NoList(String),
    /// The path selects an item that the list does not have.
    #[error("the JSONPath selects item {index}, but the list has length {length}")]
    OutOfBounds {
        /// The first requested index. A negative one counts from the end.
        index: i64,
        /// Number of items in the list.
        length: usize,
    },
    /// A filter compares values that have no order.
    #[error("the JSONPath compares {0}")]
    NotComparable(String),
    /// The path selects more values than the limit allows.
    #[error("the JSONPath matches more than {0} values: use field names instead of `..`")]
    TooMany(usize),
    /// No object has the field to sort by.
    #[error("cannot sort by {0} because no object has that field")]
    SortBy(String),
    /// The output cannot be written.
    #[error(transparent)]
    Output(#[from] io::Error),
}
