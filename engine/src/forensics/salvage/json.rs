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
pub(super) fn revision<S: Serializer>(of: &Revision, serializer: S) -> Result<S::Ok, S::Error> {
    Fields { revision: of.main, sub: of.sub }.serialize(serializer)
}

/// Writes the fields `revision` and `sub`, or neither.
pub(super) fn known_revision<S: Serializer>(
    of: &Option<Revision>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    of.map(|of| Fields { revision: of.main, sub: of.sub }).serialize(serializer)
}

/// Writes a revision as text, such as `5/0`.
pub(super) fn text_or_null<S: Serializer>(
    of: &Option<Revision>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    of.map(|of| of.to_string()).serialize(serializer)
}

pub(super) fn recognised<S: Serializer>(root: &PageId, serializer: S) -> Result<S::Ok, S::Error> {
    Recognised { root: *root, newest: false }.serialize(serializer)
}

pub(super) fn sizing<S: Serializer>(of: &Sizing, serializer: S) -> Result<S::Ok, S::Error> {
    of.as_str().serialize(serializer)
}
