//! Lists everything below a path, in the same way for a directory, a tar or zip archive, and an
//! object store.
//!
//! What cannot be read stays in the list, with its error. This module compares nothing, so the
//! independent check in `recovery::ledger` may use it. Start at
//! [`Inventory::below`]: `walk` visits the folders, and `classify` decides what each file is.

mod classify;
mod entry;
mod walk;

pub(crate) use entry::{Entry, EntryKind, Needs, has_temporary_db_name, is_db_from_leader};
pub(crate) use walk::Inventory;
