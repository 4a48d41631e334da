//! Atomic output: files and directories appear complete or not at all.
//!
//! [`Stage`] creates output under a temporary name next to the target. It syncs and closes a file,
//! opens it again for reading, and renames it last. Network shares and mounted buckets need this
//! order: they may store a file only when it is closed, and refuse a second descriptor before that.
//! If a run is killed, its output keeps the temporary name. [`remains`] finds it, and nothing
//! mistakes it for the target.
//!
//! [`Target`] decides what may be written to: a file that is created or replaced, a stream, or
//! nothing at all. [`Stage::file`] applies the same rules, so no caller can bypass them.

mod error;
mod files;
#[cfg(target_os = "linux")]
mod follow;
#[cfg(target_os = "linux")]
mod label;
#[cfg(target_os = "linux")]
mod leftovers;
#[cfg(target_os = "linux")]
mod link_owners;
mod names;
mod owner;
#[cfg(not(target_os = "linux"))]
mod refusing;
mod space;
#[cfg(target_os = "linux")]
mod stage;
mod staged;
mod stamp;
#[cfg(target_os = "linux")]
mod target;

pub use error::{IoError, Refusal, TargetError};
pub(crate) use files::{close, create_file, sync_and_close};
pub use follow::followed;
pub use label::copy_selinux_label;
pub use leftovers::remains;
pub(crate) use leftovers::{in_use, is_abandoned};
pub(crate) use names::final_name;
pub use names::parent;
pub use owner::Owner;
#[cfg(not(target_os = "linux"))]
use refusing::{self as follow, self as label, self as leftovers, self as stage, self as target};
pub use space::{Filesystem, Space, SpaceError};
pub use stage::{Stage, is_mount_point, sync_directory};
pub use staged::Staged;
pub(crate) use stamp::{FileStamp, lock_directory};
pub use target::{Target, check_parent};
