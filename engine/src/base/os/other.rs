//! Takes the place of `linux.rs` on other systems. That file documents the functions.

use std::{
    fs::{File, Metadata},
    io::{self, Read as _},
    ops::Range,
    path::Path,
};

/// The error of everything that writes an output.
pub fn unsupported() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "etcdsnap writes files only on Linux")
}

pub fn open_input(path: &Path) -> io::Result<File> {
    File::open(path)
}

pub fn read_standard_input(buffer: &mut [u8]) -> io::Result<usize> {
    io::stdin().read(buffer)
}

/// Only the allocator limits the size of an input.
pub fn memory_bytes() -> u64 {
    isize::MAX as u64
}

pub fn free_bytes(_: &Path) -> Option<u64> {
    None
}

#[cfg(feature = "kube")]
pub fn total_bytes(_: &Path) -> Option<u64> {
    None
}

pub fn free_bytes_for(_: &File) -> Option<u64> {
    None
}

pub fn free_bytes_to_write(_: &File) -> Option<u64> {
    None
}

pub(crate) fn is_in_memory(_: &File) -> bool {
    false
}

pub(crate) fn file_size_limit() -> Option<u64> {
    None
}

pub fn own_ids() -> (u32, u32) {
    (u32::MAX, u32::MAX)
}

pub fn device_name(_: &Metadata) -> String {
    String::new()
}

pub fn drop_cache(_: &File, _: u64, _: usize) {}

pub fn memory_file() -> io::Result<File> {
    Err(unsupported())
}

/// Returns `None`, because the available memory is only known on Linux.
pub fn free_memory() -> Option<u64> {
    None
}

pub fn unused_memory() -> Option<u64> {
    None
}

pub fn unnamed_file(_: &Path) -> io::Result<File> {
    Err(unsupported())
}

pub fn link(_: &File, _: &Path) -> io::Result<()> {
    Err(unsupported())
}

pub fn set_direct(_: &File, _: bool) -> io::Result<()> {
    Err(unsupported())
}

pub fn is_bad_buffer(_: &io::Error) -> bool {
    false
}

pub fn allocate(_: &File, _: u64) -> io::Result<()> {
    Err(unsupported())
}

pub fn reserve(_: &File, _: Range<u64>) -> io::Result<()> {
    Err(unsupported())
}

pub fn reserve_holes(_: &File) -> io::Result<()> {
    Err(unsupported())
}

pub fn is_fuse(_: &Path) -> bool {
    false
}

pub fn is_append_only(_: &File) -> io::Result<bool> {
    Ok(false)
}

pub fn close(_: File) -> io::Result<()> {
    Ok(())
}

pub fn punch(_: &File, _: Range<u64>) -> io::Result<()> {
    Err(unsupported())
}

pub fn set_mode(_: &File, _: u32) -> io::Result<()> {
    Err(unsupported())
}

pub fn set_owner(_: &File, _: u32, _: u32) -> io::Result<()> {
    Err(unsupported())
}

#[cfg(feature = "kube")]
pub fn sync_file_system(_: &File) -> io::Result<()> {
    Err(unsupported())
}

#[cfg(feature = "kube")]
pub fn symlink(_: &Path, _: &Path) -> io::Result<()> {
    Err(unsupported())
}

#[cfg(feature = "kube")]
pub fn open_unfollowed(_: &Path) -> io::Result<File> {
    Err(unsupported())
}

/// Only Linux has control groups.
pub fn free_in_cgroup() -> Option<u64> {
    None
}
