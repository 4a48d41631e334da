//! Finds out whether another process has a file open.

use std::{fs, fs::File, io};

use etcdsnap_engine::internal::source::is_open_elsewhere;

use super::lock::is_same_file;

/// A way to find other processes that have a file open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Openers {
    /// Asks the kernel for a lease, which knows every process of the machine.
    Lease,
    /// Reads `/proc`, which lacks the processes of other containers and, except for root, of other users.
    Proc,
}

impl Openers {
    /// Chooses the way for `file`. A lease needs the file's owner or `CAP_LEASE`, and a file system that supports it.
    pub fn for_file(file: &File) -> Self {
        // NFS refuses a lease with the same error as for a file that is open elsewhere.
        let is_nfs =
            rustix::fs::fstatfs(file).is_ok_and(|fs| fs.f_type == rustix::fs::NFS_SUPER_MAGIC);
        if !is_nfs && is_open_elsewhere(file).is_ok() { Self::Lease } else { Self::Proc }
    }

    /// Whether another process has `file` open. This process must have opened it only once.
    pub fn exist(self, file: &File) -> io::Result<bool> {
        match self {
            Self::Lease => is_open_elsewhere(file),
            Self::Proc => is_open_in_proc(file),
        }
    }
}

fn is_open_in_proc(file: &File) -> io::Result<bool> {
    let wanted = file.metadata()?;
    let own_id = fs::read_link("/proc/self")?;
    for process in fs::read_dir("/proc")?.flatten() {
        let id = process.file_name();
        if id == own_id.as_os_str() || !id.as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            continue;
        }
        // The process may have exited, or belong to another user.
        let Ok(descriptors) = fs::read_dir(process.path().join("fd")) else { continue };
        let mut open_files = descriptors.flatten().filter_map(|fd| fs::metadata(fd.path()).ok());
        if open_files.any(|open_file| is_same_file(&open_file, &wanted)) {
            return Ok(true);
        }
    }
    Ok(false)
}
