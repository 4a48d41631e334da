//! Reads one fixed state of an input like an embedded database. Start at [`Kv`].
//!
//! Every read copies its records first, then checks that the file is unchanged, and only then
//! returns them. The times and proposers of changes are left to the jobs.

mod iterators;
mod open;
mod queries;

pub use iterators::{Events, KeyValues};
pub use queries::Kv;
