//! What the engine needs from the operating system beyond `std`.
//!
//! On systems other than Linux, the engine reads files into memory and writes only temporary ones.
//! Two modules have their own parts for Linux: `source` maps files, and `staging` creates outputs.
//! Start at `linux.rs`.

mod attributes;
#[cfg_attr(target_os = "linux", path = "linux.rs")]
#[cfg_attr(not(target_os = "linux"), path = "other.rs")]
mod calls;
mod fault;
#[cfg(target_os = "linux")]
mod memory;
pub(crate) mod proc;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use std::os::unix::fs::{DirBuilderExt, FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};

pub(crate) use attributes::{set_attribute, short_attribute};
pub use calls::*;
pub use fault::{FlattenedError, SystemFault};
#[cfg(target_os = "linux")]
pub use memory::{cache_bytes, free_in_cgroup, free_memory, unused_memory};
#[cfg(windows)]
pub use windows::*;
