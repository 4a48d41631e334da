//! Atomic output: files and directories appear complete or not at all.
//!
//! [`Stage`] creates output under a temporary name next to the target, syncs it, and renames it last. If a run is
//! killed, its output keeps the temporary name. [`remains`] finds it, and nothing mistakes it for the target.
//!
//! [`Target`] decides what may be written to: a file that is created or replaced, a stream, or nothing at all.
//! [`Stage::file`] applies the same rules, so no caller can bypass them.

mod error;
mod follow;
mod owner;
mod space;
mod stage;
mod staged;
mod target;

pub use error::{IoError, Refusal, TargetError};
pub use follow::followed;
pub use owner::Owner;
pub use space::{Filesystem, Space, SpaceError};
pub use stage::{Stage, is_mount_point, parent, remains, sync_directory};
pub(crate) use stage::{final_name, in_use};
pub use staged::Staged;
pub use target::{Target, check_parent};
