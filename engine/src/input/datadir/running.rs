//! Checks whether a server is using a member's files.

use std::{fs, path::Path};

use super::{MemberFiles, locate};
use crate::base::os::{self, MetadataExt as _};

/// Whether a process holds a lock on the db or on a segment, as a running server does. Returns `None` if the system
/// does not provide this information. Does not open or lock any of these files.
pub fn is_running(files: &MemberFiles) -> Option<bool> {
    let locks = fs::read_to_string("/proc/locks").ok()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let segments = files.segments.iter().map(|(_, path)| path.as_path());
    Some(segments.chain([files.db.as_path()]).any(|path| is_locked(&locks, &mounts, path)))
}

/// Whether a server is using the data dir, member dir or db at `path`.
pub(crate) fn is_in_use(path: &Path) -> bool {
    let Ok(located) = locate(path) else { return false };
    let listed = located.member.and_then(|(_, member)| MemberFiles::list(&member, None).ok());
    let db_alone = MemberFiles { db: located.db, ..MemberFiles::default() };
    is_running(&listed.unwrap_or(db_alone)) == Some(true)
}

/// Names the process that has locked the db, if that is no server. A server locks its log too, except while it starts.
pub(crate) fn non_etcd_process_locking_db(files: &MemberFiles) -> Option<String> {
    let locks = fs::read_to_string("/proc/locks").ok()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let process = holder(&locks, &mounts, &files.db)?;
    let name = fs::read_to_string(format!("/proc/{process}/comm"));
    let name = name.as_deref().map_or("name unknown", str::trim_end);
    let may_serve = matches!(name, "etcd" | "k3s" | "k3s-server")
        || files.segments.is_empty()
        || files.segments.iter().any(|(_, path)| is_locked(&locks, &mounts, path));
    (!may_serve).then(|| format!("process {process} ({})", name.escape_debug()))
}

fn is_locked(locks: &str, mounts: &str, path: &Path) -> bool {
    holder(locks, mounts, path).is_some()
}

/// The id of the process that has locked `path`. Those that wait for the lock are listed after it.
fn holder<'l>(locks: &'l str, mounts: &str, path: &Path) -> Option<&'l str> {
    let file = path.metadata().ok()?;
    let by_stat = os::name_in_locks(&file);
    // On overlayfs and btrfs, `stat` gives another device than the one in the locks, which is that of the mount.
    let by_mount = path.canonicalize().ok().and_then(|path| device(mounts, &path));
    let by_mount = by_mount.map(|device| format!("{device}:{}", file.ino()));
    // Format: `1: FLOCK  ADVISORY  WRITE 4711 08:01:1234 0 EOF`
    locks.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        fields.windows(2).find_map(|pair| {
            let [process, name] = pair else { return None };
            let holds =
                *name == by_stat || (by_mount.as_deref() == Some(name) && may_hold(process, &file));
            holds.then_some(*process)
        })
    })
}

/// Whether `process` has `file` open, or does not show its files. A snapshot of btrfs has the inode numbers of its origin,
/// so the lock may be on another file.
fn may_hold(process: &str, file: &fs::Metadata) -> bool {
    let Ok(open) = fs::read_dir(format!("/proc/{process}/fd")) else { return true };
    let mut open = open.flatten().filter_map(|one| fs::metadata(one.path()).ok()).peekable();
    open.peek().is_none() || open.any(|one| (one.dev(), one.ino()) == (file.dev(), file.ino()))
}

/// The device of the mount that contains `path`, as the locks write it. `mounts` has the format of `mountinfo`:
/// `36 35 98:0 /root /mount\040point …`.
fn device(mounts: &str, path: &Path) -> Option<String> {
    let containing = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(2);
        let (device, point) = (fields.next()?, fields.nth(1)?);
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        let point =
            escapes.iter().fold(point.to_owned(), |text, (from, to)| text.replace(from, to));
        path.starts_with(&point).then_some((point.len(), device))
    });
    // Of several mounts at one place, the last hides the others.
    let (major, minor) = containing.max_by_key(|(len, _)| *len)?.1.split_once(':')?;
    Some(format!("{:02x}:{:02x}", major.parse::<u32>().ok()?, minor.parse::<u32>().ok()?))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_lock_counts_under_the_device_of_the_mount() {
        let dir = tempfile::Builder::new().prefix("a mount").tempdir().unwrap();
        let (db, copy) = (dir.path().join("db"), dir.path().join("copy"));
        let open = fs::File::create(&db).unwrap();
        fs::write(&copy, "").unwrap();
        let point = dir.path().canonicalize().unwrap().display().to_string().replace(' ', "\\040");
        let mounts = format!("1 0 8:1 / / rw\n2 1 0:77 / {point} rw\n3 1 0:4011 / {point} rw\n");
        let lock = |device: &str, path: &Path| {
            let (process, inode) = (std::process::id(), path.metadata().unwrap().ino());
            format!("1: FLOCK  ADVISORY  WRITE {process} {device}:{inode} 0 EOF")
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
