//! Finds the differences between two versions of an object, and who made them.
//!
//! `compare()` lists the fields that differ. `Author` is the client that made a change, according
//! to `metadata.managedFields`. This module knows nothing about revisions.

mod author;
mod compare;
mod owner;
mod path;
mod shown;
mod writer;

pub use author::{Author, Owned, authors, owned};
pub use compare::{Changes, FieldChange, compare};
pub use shown::{LEFT_OUT, Shown};
pub(crate) use writer::{
    Earlier, creator, is_copied, is_delete_request, may_have_created, writer, writers_since,
};
#[cfg(feature = "search")]
pub(crate) use {path::push_field, shown::is_hidden};
