//! Finds a member's files, by the same rules in a directory and in an archive.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use super::{Kind, Located, member::received_db_index};
use crate::formats::{snapfile::SnapfileName, wal::SegmentName};

/// Maximum number of directory entries to read.
pub(super) const MAX_DIR_ENTRIES: usize = 4096;

/// An entry of an archive that has the name of a member's file. [`Tree`] decides whether such files
/// make a member.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MemberFile<'n> {
    /// The member dir, or the directory of a WAL that lies elsewhere.
    pub member: &'n str,
    /// The path in a member dir.
    pub file: String,
}

impl<'n> MemberFile<'n> {
    pub const DB: &'static str = "snap/db";

    /// Splits the entry `name` into a member dir and the path within it. Returns `None` unless it
    /// is a db or a raft snapshot in a directory named `snap`, or a WAL segment in any directory.
    pub fn of(name: &'n str) -> Option<Self> {
        let split = |name: &'n str| name.rsplit_once('/').unwrap_or(("", name));
        let (folder, file) = split(name);
        let belongs_in_snap = file == "db" || file.ends_with(".snap") || file.ends_with(".snap.db");
        let (member, subdir) = match split(folder) {
            (member, "snap") if belongs_in_snap => (member, "snap"),
            _ if SegmentName::parse(file).is_none() => return None,
            (member, "wal") => (member, "wal"),
            _ => (folder, "wal"),
        };
        Some(Self { member, file: format!("{subdir}/{file}") })
    }
}

/// A hierarchy of files and directories in which a member can be looked for.
pub(crate) trait Tree {
    fn is_file(&self, path: &Path) -> bool;

    fn is_dir(&self, path: &Path) -> bool;

    /// Whether `is_wanted` accepts something that lies directly in `dir`.
    fn has_child(&self, dir: &Path, is_wanted: fn(&Path) -> bool) -> bool;

    /// Whether the directory `wal` in `member` contains a WAL segment.
    fn has_log(&self, member: &Path) -> bool {
        self.has_child(&member.join("wal"), |path| {
            path.file_name().and_then(|name| SegmentName::parse(name.to_str()?)).is_some()
        })
    }

    /// Whether `dir` is a member dir. A WAL alone is not enough, because any folder can hold a
    /// separate WAL dir.
    fn is_member(&self, dir: &Path) -> bool {
        let is_named_member =
            dir.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"member"));
        self.is_file(&dir.join(MemberFile::DB))
            || ((is_named_member || self.is_dir(&dir.join("snap"))) && self.has_log(dir))
    }

    /// The type of `path`, if it is a data dir or a member dir.
    fn member_kind(&self, path: &Path) -> Option<Kind> {
        let data_dir = self.is_member(&path.join("member")).then_some(Kind::DataDir);
        data_dir.or_else(|| self.is_member(path).then_some(Kind::MemberDir))
    }

    /// Whether `dir` has the folders of a member, whatever is left in them.
    fn is_data_dir(&self, dir: &Path) -> bool {
        self.is_dir(&dir.join("member/snap")) || self.is_dir(&dir.join("member/wal"))
    }

    /// Locates the member that a caller means by the directory `path`. It needs no db, because its
    /// WAL may contain everything.
    fn named_member(&self, path: &Path) -> Option<Located> {
        let member_subdir = path.join("member");
        let has_db = |member: &Path| {
            let db = member.join(MemberFile::DB);
            self.is_file(&db) || self.is_dir(&db)
        };
        let is_raft_snapshot = |file: &Path| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            SnapfileName::parse(&name).is_some() || received_db_index(&name).is_some()
        };

        let (kind, member) = if has_db(&member_subdir) || (self.is_data_dir(path) && !has_db(path))
        {
            (Kind::DataDir, member_subdir)
        } else if has_db(path)
            || self.has_log(path)
            || self.has_child(&path.join("snap"), is_raft_snapshot)
        {
            (Kind::MemberDir, path.to_owned())
        } else {
            return None;
        };
        Some(Located {
            path: path.to_owned(),
            db: member.join(MemberFile::DB),
            member: Some((kind, member)),
        })
    }
}

/// A set of file paths is a tree whose directories are implied by those paths.
impl Tree for BTreeSet<PathBuf> {
    fn is_file(&self, path: &Path) -> bool {
        self.contains(path)
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.iter().any(|file| file != path && file.starts_with(path))
    }

    fn has_child(&self, dir: &Path, is_wanted: fn(&Path) -> bool) -> bool {
        self.iter().any(|file| file.parent() == Some(dir) && is_wanted(file))
    }
}

/// The local file system.
pub(super) struct Disk;

impl Tree for Disk {
    fn is_file(&self, path: &Path) -> bool {
        path.metadata().is_ok_and(|it| !it.is_dir())
    }

    fn is_dir(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn has_child(&self, dir: &Path, is_wanted: fn(&Path) -> bool) -> bool {
        fs::read_dir(dir).is_ok_and(|entries| {
            entries.take(MAX_DIR_ENTRIES).flatten().any(|entry| is_wanted(&entry.path()))
        })
    }
}

/// Whether the local `path` is a member dir.
pub(crate) fn is_member(path: &Path) -> bool {
    Disk.is_member(path)
}
