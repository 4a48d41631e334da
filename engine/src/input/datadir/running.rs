//! Checks whether a server is using a member's files.

use std::path::Path;

use procfs_core::{Lock, process::MountInfo};

use super::{MemberFiles, locate};
use crate::base::os::{
    self, MetadataExt as _,
    proc::{self, Process},
};

/// Returns whether a process holds a lock on the db or on a segment, as a running server does.
/// Returns `None` if the system does not provide this information. Does not open or lock any of
/// these files.
pub fn is_running(files: &MemberFiles) -> Option<bool> {
    let (locks, mounts) = (proc::locks()?, proc::mounts());
    let segments = files.segments.iter().map(|(_, path)| path.as_path());
    Some(segments.chain([files.db.as_path()]).any(|path| is_locked(&locks, &mounts, path)))
}

/// Whether a server is using the data dir, member dir or db at `path`.
pub(crate) fn is_in_use(path: &Path) -> bool {
    let Ok(located) = locate(path) else { return false };
    let member_files = located.member.and_then(|(_, member)| MemberFiles::list(&member, None).ok());
    let db_alone = MemberFiles { db: located.db, ..MemberFiles::default() };
    is_running(&member_files.unwrap_or(db_alone)) == Some(true)
}

/// Names the process that has locked the db, unless it may be an etcd server. A server also locks
/// its WAL, except while it starts.
pub(crate) fn foreign_lock_holder(files: &MemberFiles) -> Option<String> {
    let (locks, mounts) = (proc::locks()?, proc::mounts());
    let process = lock_holder(&locks, &mounts, &files.db)?;
    let name = process.name();
    let name = name.as_deref().unwrap_or("name unknown");
    let may_be_server = matches!(name, "etcd" | "k3s" | "k3s-server")
        || files.segments.is_empty()
        || files.segments.iter().any(|(_, path)| is_locked(&locks, &mounts, path));
    (!may_be_server).then(|| format!("process {} ({})", process.id, name.escape_debug()))
}

fn is_locked(locks: &[Lock], mounts: &[MountInfo], path: &Path) -> bool {
    lock_holder(locks, mounts, path).is_some()
}

/// The process that has locked `path`. Its id is -1 if the lock belongs to an open file
/// description.
pub(super) fn lock_holder(locks: &[Lock], mounts: &[MountInfo], path: &Path) -> Option<Process> {
    let file = path.metadata().ok()?;
    let stat_device = os::device_name(&file);
    // On overlayfs and btrfs, `stat` gives another device than the one in the locks, which is that
    // of the mount.
    let mounted_device = mount_device(mounts, path);

    locks.iter().filter(|lock| lock.inode == file.ino()).find_map(|lock| {
        let process = Process { id: lock.pid.unwrap_or(-1) };
        let device = format!("{}:{}", lock.devmaj, lock.devmin);
        // A snapshot of btrfs has the inode numbers of its origin, so the lock may be on another
        // file.
        let is_same_file = device == stat_device
            || (mounted_device == Some(device.as_str()) && process.has_open(&file) != Some(false));
        is_same_file.then_some(process)
    })
}

/// The device of the mount that contains `path`, as `major:minor`.
fn mount_device<'m>(mounts: &'m [MountInfo], path: &Path) -> Option<&'m str> {
    let path = path.canonicalize().ok()?;
    let containing = mounts.iter().filter(|mount| path.starts_with(&mount.mount_point));
    let innermost = containing.max_by_key(|mount| mount.mount_point.as_os_str().len())?;
    Some(&innermost.majmin)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_lock_counts_under_the_device_of_the_mount() {
        let dir = tempfile::Builder::new().prefix("a mount").tempdir().unwrap();
        let (db, copy) = (dir.path().join("db"), dir.path().join("copy"));
        let open = fs::File::create(&db).unwrap();
        fs::write(&copy, "").unwrap();
        let point = dir.path().canonicalize().unwrap().display().to_string().replace(' ', "\\040");
        let mounts = proc::parse_mounts(&format!(
            "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
             2 1 0:77 / {point} rw - tmpfs none rw\n\
             3 1 0:4011 / {point} rw - overlay none rw\n"
        ));
        let lock = |device: &str, path: &Path| {
            let (process, inode) = (std::process::id(), path.metadata().unwrap().ino());
            proc::parse_locks(&format!(
                "1: FLOCK  ADVISORY  WRITE {process} {device}:{inode} 0 EOF"
            ))
        };
        assert!(is_locked(&lock("00:fab", &db), &mounts, &db));
        assert!(!is_locked(&lock("00:4d", &db), &mounts, &db), "that mount is hidden");
        assert!(
            !is_locked(&lock("00:fab", &copy), &mounts, &copy),
            "the process has another file open"
        );
        drop(open);
    }
}
