//! Describes the timelines of a cluster. A restore ends one timeline, and begins another one that
//! continues a backup.
//!
//! [`Restore`] is what the files of one member show about the start of their timeline.
//! [`Timelines`] relates many backups and data dirs to each other, and `nearby` finds those that
//! lie beside the input and the target of a restore.

mod lineage;
pub(crate) mod nearby;
mod restore;

pub(crate) use lineage::Timelines;
pub use restore::Restore;
