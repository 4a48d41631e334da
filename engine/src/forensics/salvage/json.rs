//! Serializers for fields of the report that need another form than serde's default.

use serde::{Serialize, Serializer};

use crate::{
    formats::bolt::{PageId, salvage::Sizing},
    keyspace::schema::Revision,
};

/// A revision as two fields of the record that contains it.
#[derive(Serialize)]
struct Fields {
    revision: i64,
    sub: i64,
}

/// A tree whose root no meta page refers to.
#[derive(Serialize)]
struct Recognised {
    root: PageId,
    newest: bool,
}

/// Writes the fields `revision` and `sub`.
pub(super) fn revision<S: Serializer>(value: &Revision, serializer: S) -> Result<S::Ok, S::Error> {
    Fields { revision: value.main, sub: value.sub }.serialize(serializer)
}

/// Writes the fields `revision` and `sub`, or neither.
pub(super) fn known_revision<S: Serializer>(
    value: &Option<Revision>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    value.map(|value| Fields { revision: value.main, sub: value.sub }).serialize(serializer)
}

/// Writes a revision as text, such as `5/0`.
pub(super) fn text_or_null<S: Serializer>(
    value: &Option<Revision>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    value.map(|value| value.to_string()).serialize(serializer)
}

/// Writes a recognised root with `newest: false`, because a newer tree may exist.
pub(super) fn recognised<S: Serializer>(root: &PageId, serializer: S) -> Result<S::Ok, S::Error> {
    Recognised { root: *root, newest: false }.serialize(serializer)
}

pub(super) fn sizing<S: Serializer>(value: &Sizing, serializer: S) -> Result<S::Ok, S::Error> {
    value.as_str().serialize(serializer)
}
