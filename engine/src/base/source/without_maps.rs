//! Takes the place of the maps on systems other than Linux. Nothing guards a map there, so files
//! are read into memory.

use std::{fs::File, io, path::Path};

use super::Error;

/// Proves that files may be mapped. No such value exists on this system.
#[derive(Clone, Copy, Debug)]
pub enum FaultGuard {}

impl FaultGuard {
    /// Refuses to install a handler; use [`Access::Read`](super::Access::Read).
    ///
    /// # Errors
    /// Always [`Error::Guard`].
    pub fn install() -> Result<Self, Error> {
        Err(unsupported())
    }
}

pub fn prefer_huge_pages(_: &[u8]) {}

pub fn begin_writeback(_: &File, _: u64, _: u64) {}

/// Would tell whether another process has the file open, which needs the leases of Linux.
///
/// # Errors
/// Always [`io::ErrorKind::Unsupported`].
pub fn is_open_elsewhere(_: &File) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn exceeds_cache(_: u64) -> bool {
    false
}

pub fn will_need(_: &[u8]) {}

pub fn load(_: &[u8]) {}

pub fn read_in_blocks(_: &[u8], _: bool) {}

pub fn read_single_pages(_: &[u8], _: bool) {}

pub fn evict(_: &[u8]) {}

pub fn is_cached(_: &u8) -> bool {
    true
}

fn unsupported() -> Error {
    Error::Guard { source: io::ErrorKind::Unsupported.into() }
}

#[derive(Debug)]
pub(super) enum Mapping {}

impl Mapping {
    pub fn new(_: &File, _: &Path, _: u64, guard: FaultGuard) -> Result<Self, Error> {
        match guard {}
    }

    pub fn overlaid(
        _: &File,
        _: &Path,
        _: usize,
        _: usize,
        _: &[(u64, &[u8])],
    ) -> Result<Self, Error> {
        Err(unsupported())
    }

    pub fn overlay_parts(&self, _: usize) -> (usize, Vec<(u64, &[u8])>) {
        match *self {}
    }

    pub fn bytes(&self) -> &[u8] {
        match *self {}
    }

    pub fn fault(&self) -> Option<u64> {
        match *self {}
    }
}
