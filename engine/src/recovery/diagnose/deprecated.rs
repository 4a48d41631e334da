//! Released items that [`Evidence`](super::Evidence) no longer needs.

use crate::input::replay::{Error, Report};

/// What became of the log.
#[deprecated(note = "use `Evidence::opened` to get the WAL status")]
#[derive(Clone, Copy, Debug)]
pub enum Outcome<'e> {
    /// It was applied.
    Replayed(&'e Report),
    /// It could not be applied.
    Failed(&'e Error),
    /// It was not applied, because the db is damaged.
    DbDamaged,
}
