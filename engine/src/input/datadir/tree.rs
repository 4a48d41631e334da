//! The rule that finds a member, in a directory and in an unpacked archive.

use std::{fs, path::Path};

use super::Kind;
use crate::formats::wal::SegmentName;

/// Maximum number of directory entries to read.
pub(super) const ENTRIES: usize = 4096;

/// Files and folders.
pub(crate) trait Tree {
    fn is_file(&self, path: &Path) -> bool;

    fn is_dir(&self, path: &Path) -> bool;

    /// Whether something directly in `dir` `is_wanted`.
    fn has_child(&self, dir: &Path, is_wanted: fn(&Path) -> bool) -> bool;

    fn has_log(&self, member: &Path) -> bool {
        self.has_child(&member.join("wal"), |path| {
            path.file_name().and_then(|name| SegmentName::parse(name.to_str()?)).is_some()
        })
    }

    /// Whether `dir` is a member dir. A log alone is not enough, because any folder can hold a separate WAL dir.
    fn is_member(&self, dir: &Path) -> bool {
        let is_named =
            dir.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"member"));
        self.is_file(&dir.join("snap/db"))
            || ((is_named || self.is_dir(&dir.join("snap"))) && self.has_log(dir))
    }

    /// The type of `path`, if it is a data dir or a member dir.
    fn member_at(&self, path: &Path) -> Option<Kind> {
        let data_dir = self.is_member(&path.join("member")).then_some(Kind::DataDir);
        data_dir.or_else(|| self.is_member(path).then_some(Kind::MemberDir))
    }
}

/// The local file system.
pub(super) struct Disk;

impl Tree for Disk {
    fn is_file(&self, path: &Path) -> bool {
        path.is_file()
    }

    fn is_dir(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn has_child(&self, dir: &Path, is_wanted: fn(&Path) -> bool) -> bool {
        fs::read_dir(dir).is_ok_and(|entries| {
            entries.take(ENTRIES).flatten().any(|entry| is_wanted(&entry.path()))
        })
    }
}

/// Whether the local `path` is a member dir.
pub(crate) fn is_member(path: &Path) -> bool {
    Disk.is_member(path)
}
