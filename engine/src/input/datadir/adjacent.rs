//! Recognises a db file that belongs to a member whose WAL lies beside it.

use std::{
    io::ErrorKind::{NotADirectory, NotFound},
    path::{Path, PathBuf},
};

use super::tree::{Disk, MemberFile, Tree as _};

/// If `db` is the `snap/db` of a member that has a WAL, returns its data dir, or else its member
/// dir. A WAL directory that cannot be listed counts as a WAL.
pub fn dir_with_wal_of(db: &Path) -> Option<PathBuf> {
    if !db.is_file() {
        return None;
    }

    // Either the given path or the `snap` directory may be a link.
    let member = member_with_wal(db).or_else(|| member_with_wal(&db.canonicalize().ok()?))?;
    Some(if member.ends_with("member") { parent_or_current_dir(&member) } else { member })
}

/// Returns the member dir of `db`, if that path ends with `snap/db` and the member may have a WAL.
fn member_with_wal(db: &Path) -> Option<PathBuf> {
    let snap_dir = db.parent().filter(|_| db.ends_with(MemberFile::DB))?;
    let member = parent_or_current_dir(snap_dir);
    let may_have_wal = match member.join("wal").read_dir() {
        Ok(_) => Disk.has_log(&member),
        Err(error) => !matches!(error.kind(), NotFound | NotADirectory),
    };
    may_have_wal.then_some(member)
}

fn parent_or_current_dir(path: &Path) -> PathBuf {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new(".")).to_owned()
}
