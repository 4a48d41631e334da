//! Finds out whether another process has a file open.

use std::{fs, fs::File, io, path::Path};

use etcdsnap_engine::internal::{proc::Process, source::is_open_elsewhere};

/// A way to find other processes that have a file open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Openers {
    /// Requests a file lease, which the kernel refuses if any other process of the machine has the
    /// file open.
    Lease,
    /// Reads `/proc`, which lacks the processes of other containers and, except for root, of other
    /// users.
    Proc,
}

impl Openers {
    /// Chooses a lease if it works for `file`. The process must own the file or have `CAP_LEASE`,
    /// and the file system must support leases.
    pub fn for_file(file: &File) -> Self {
        // NFS refuses a lease with the same error as for a file that is open elsewhere.
        let is_nfs =
            rustix::fs::fstatfs(file).is_ok_and(|fs| fs.f_type == rustix::fs::NFS_SUPER_MAGIC);
        if !is_nfs && is_open_elsewhere(file).is_ok() { Self::Lease } else { Self::Proc }
    }

    /// Returns whether another process has `file` open. This process must have opened it only once.
    pub fn exist(self, file: &File) -> io::Result<bool> {
        match self {
            Self::Lease => is_open_elsewhere(file),
            Self::Proc => is_open_in_proc(file),
        }
    }
}

fn is_open_in_proc(file: &File) -> io::Result<bool> {
    let metadata = file.metadata()?;
    let own_id = fs::read_link("/proc/self")?;
    let mut others = Process::all()?.filter(|process| Path::new(&process.id.to_string()) != own_id);
    // A process that shows no files has exited, or belongs to another user.
    Ok(others.any(|process| process.has_open(&metadata) == Some(true)))
}
