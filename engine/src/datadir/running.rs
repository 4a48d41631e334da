//! Checks whether a server is using a member's files.

use std::{fs, path::Path};

use super::{MemberFiles, locate};
use crate::os;

/// Whether a process holds a lock on the db or on a segment, as a running server does. Returns `None` if the system
/// does not provide this information. Does not open or lock any of these files.
pub fn is_running(files: &MemberFiles) -> Option<bool> {
    let locks = fs::read_to_string("/proc/locks").ok()?;
    let segments = files.segments.iter().map(|(_, path)| path.as_path());
    Some(segments.chain([files.db.as_path()]).any(|path| is_locked(&locks, path)))
}

/// Whether a server is using the data dir, member dir or db at `path`.
pub(crate) fn is_in_use(path: &Path) -> bool {
    let Ok(located) = locate(path) else { return false };
    let listed = located.member.and_then(|(_, member)| MemberFiles::list(&member, None).ok());
    let db_alone = MemberFiles { db: located.db, ..MemberFiles::default() };
    is_running(&listed.unwrap_or(db_alone)) == Some(true)
}

fn is_locked(locks: &str, path: &Path) -> bool {
    let Ok(metadata) = path.metadata() else { return false };
    let wanted = os::name_in_locks(&metadata);
    // Format: `1: FLOCK  ADVISORY  WRITE 4711 08:01:1234 0 EOF`
    locks.lines().any(|line| line.split_whitespace().any(|field| field == wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_on_the_db_is_seen_and_its_end_too() {
        let dir = tempfile::tempdir().unwrap();
        let db = dir.path().join("db");
        let file = fs::File::create(&db).unwrap();
        let files = MemberFiles { db, ..MemberFiles::default() };
        assert_eq!(is_running(&files), Some(false));
        rustix::fs::flock(&file, rustix::fs::FlockOperation::LockExclusive).unwrap();
        assert_eq!(is_running(&files), Some(true));
        drop(file);
        assert_eq!(is_running(&files), Some(false));
    }
}
