//! Helper: atomic output: files and directories appear complete or not at all.
//!
//! [`Stage`] creates output under a temporary name next to the target, syncs it, and renames it last. If a run is
//! killed, its output keeps the temporary name. [`remains`] finds it, and nothing mistakes it for the target.
//!
//! [`Target`] decides what may be written to: a file that is created or replaced, a stream, or nothing at all.
//! [`Stage::file`] applies the same rules, so no caller can bypass them.

mod error;
#[cfg(target_os = "linux")]
mod follow;
mod names;
mod owner;
#[cfg(not(target_os = "linux"))]
mod refusing;
mod space;
#[cfg(target_os = "linux")]
mod stage;
mod staged;
#[cfg(target_os = "linux")]
mod target;

pub use error::{IoError, Refusal, TargetError};
pub use follow::followed;
pub(crate) use names::final_name;
pub use names::parent;
pub use owner::Owner;
#[cfg(not(target_os = "linux"))]
use refusing::{self as follow, self as stage, self as target};
pub use space::{Filesystem, Space, SpaceError};
pub(crate) use stage::in_use;
pub use stage::{Stage, is_mount_point, remains, sync_directory};
pub use staged::Staged;
pub use target::{Target, check_parent};
