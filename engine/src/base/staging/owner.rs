//! Owner and group of files.

use std::{fs::File, io};

use crate::base::os;

/// Identifies the owner and group of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Owner {
    /// User id.
    pub uid: u32,
    /// Group id.
    pub gid: u32,
}

impl Owner {
    /// Makes this the owner of `file`.
    ///
    /// # Errors
    /// If the kernel refuses; only root may give files to other users.
    pub fn take(self, file: &File) -> io::Result<()> {
        os::set_owner(file, self.uid, self.gid)
    }
}
