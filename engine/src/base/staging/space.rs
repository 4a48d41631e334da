//! Checks whether the output fits on its file system.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::parent;
use crate::base::os::{self, MetadataExt as _};

/// There is not enough free space.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {needed} bytes are needed, but only {available} are free", path.display())]
pub struct SpaceError {
    /// A directory on the file system.
    pub path: PathBuf,
    /// Bytes that the output needs.
    pub needed: u64,
    /// Bytes that are free.
    pub available: u64,
}

/// Describes the file system of a future file, as measured before anything is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filesystem {
    /// The nearest existing directory.
    path: PathBuf,
    device: u64,
    available: Option<u64>,
}

impl Filesystem {
    /// Measures the file system that will contain `file`.
    pub fn of(file: &Path) -> Self {
        let path = existing_ancestor(file);
        let device = fs::metadata(&path).map_or(0, |metadata| metadata.dev());
        let available = os::free_bytes(&path);
        Self { path, device, available }
    }

    /// Adds the length of `file` to the free space if it is on this file system, because it is
    /// already a part of the output.
    pub(crate) fn count_as_free(&mut self, file: &fs::File) {
        let on_this_device = file.metadata().ok().filter(|metadata| metadata.dev() == self.device);
        let bytes = on_this_device.map_or(0, |metadata| metadata.len());
        self.available = self.available.map(|free| free.saturating_add(bytes));
    }
}

/// Compares the space that an output needs on a file system with the space that is free there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Space {
    /// A directory on the file system.
    pub path: PathBuf,
    /// Bytes that the output needs.
    pub needed: u64,
    /// Bytes that are free, or `None` if the file system does not report it.
    pub available: Option<u64>,
}

impl Space {
    /// Adds up the given file lengths (in bytes) per file system. The order is that of the files.
    pub fn of<'f>(files: impl IntoIterator<Item = (&'f Filesystem, u64)>) -> Vec<Space> {
        let mut by_device: Vec<(u64, Space)> = Vec::new();
        for (filesystem, bytes) in files {
            if let Some((_, space)) =
                by_device.iter_mut().find(|(device, _)| *device == filesystem.device)
            {
                space.needed = space.needed.saturating_add(bytes);
                continue;
            }
            let space = Space {
                path: filesystem.path.clone(),
                needed: bytes,
                available: filesystem.available,
            };
            by_device.push((filesystem.device, space));
        }
        by_device.into_iter().map(|(_, space)| space).collect()
    }

    /// Returns an error if the output does not fit.
    ///
    /// # Errors
    /// [`SpaceError`] if less space is free than needed.
    pub fn check(&self) -> Result<(), SpaceError> {
        match self.available {
            Some(available) if available < self.needed => {
                Err(SpaceError { path: self.path.clone(), needed: self.needed, available })
            }
            _ => Ok(()),
        }
    }
}

/// Returns the nearest existing directory above `path`.
fn existing_ancestor(path: &Path) -> PathBuf {
    let mut directory = parent(path);
    while !directory.is_dir() {
        directory = parent(directory);
    }
    directory.to_path_buf()
}
