//! Says what one file or folder is.

use std::{
    borrow::Cow,
    path::{Path, PathBuf},
};

use crate::{
    base::time::Time,
    input::archive::{Holds, Stored},
    input::shelf::{NameHint, has_other_extension, is_node_files},
};

/// No database is smaller: it has at least four pages.
const SMALLEST_DB: u64 = 16 << 10;

/// What an entry is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntryKind {
    /// A member dir. Its db, WAL and snapfiles have no entries of their own, but its other files have.
    Member,
    /// A run of a continuous archive, with all its files.
    Run,
    /// A folder that our own commands have set aside on request, with all its files.
    SetAside,
    /// A file, and what its first bytes show.
    File(Holds),
    /// A device, a FIFO, or a link to something that is listed under another path.
    Special,
    /// A file or folder that could not be read, and why.
    Unread(String),
}

/// A file or folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// In an archive, it continues the path of that archive.
    pub path: PathBuf,
    pub kind: EntryKind,
    /// The length of a file.
    pub bytes: Option<u64>,
    /// When a file was last written.
    pub modified: Option<Time>,
    /// Whether a symbolic link led to it.
    pub is_linked: bool,
}

impl Entry {
    pub fn new(path: PathBuf, kind: EntryKind) -> Self {
        Self { path, kind, bytes: None, modified: None, is_linked: false }
    }

    pub(super) fn of_file(file: Stored, kind: EntryKind) -> Self {
        Self {
            bytes: Some(file.bytes),
            modified: Some(file.modified),
            ..Self::new(file.path, kind)
        }
    }

    /// Whether its content or its name shows keys or log entries, or it was not read and can have some.
    pub fn may_hold_data(&self) -> bool {
        let hint = NameHint::of(&self.path);
        match &self.kind {
            EntryKind::Member | EntryKind::Run | EntryKind::SetAside => true,
            EntryKind::Special => false,
            _ if self.bytes == Some(0) || is_node_files(&self.path) => false,
            _ if is_named_as_data(&self.path) => true,
            EntryKind::File(Holds::Backup | Holds::Segment | Holds::Delta) => true,
            EntryKind::File(Holds::Secret | Holds::Ruin | Holds::Foreign) => {
                hint != NameHint::Other
            }
            EntryKind::File(Holds::Unknown | Holds::Other | Holds::Blank) => false,
            // Only root may list `lost+found`, and only their owner may read private keys.
            EntryKind::Unread(_) => {
                let is_small = self.bytes.is_some_and(|bytes| bytes < SMALLEST_DB);
                !(self.path.ends_with("lost+found") || (is_small && hint == NameHint::Other))
            }
        }
    }

    /// Whether a server left it among its own files.
    pub fn is_left_by_server(&self) -> bool {
        let is_in_snap = self.path.parent().is_some_and(|dir| dir.ends_with("snap"));
        let is_broken =
            [".wal.broken", ".snap.broken"].iter().any(|end| name(&self.path).ends_with(end));
        self.bytes.is_some() && (is_broken || (is_in_snap && is_server_copy(&self.path)))
    }

    /// If it is a link that leads nowhere: where it should lead.
    pub fn lost_target(&self) -> Option<PathBuf> {
        let is_broken = matches!(self.kind, EntryKind::Unread(_))
            && matches!(self.path.try_exists(), Ok(false));
        is_broken.then(|| self.path.read_link().ok()).flatten()
    }

    /// Whether its name promises a backup that a key, a permission or another program would open.
    pub fn is_closed_backup(&self) -> bool {
        let name = name(&self.path).to_ascii_lowercase();
        let has = |words: &[&str]| words.iter().any(|word| name.contains(word));
        match self.kind {
            EntryKind::Unread(_) => self.lost_target().is_none(),
            EntryKind::File(Holds::Secret | Holds::Foreign) => {
                NameHint::of(&self.path) == NameHint::Backup
                    || (has(&["etcd", "snap"]) && !has(&["pki", "cert", "ssl", "tls"]))
            }
            _ => false,
        }
    }

    /// Whether it is a db or a backup in one file, or may be one.
    pub fn may_be_backup(&self) -> bool {
        let is_log = matches!(self.kind, EntryKind::File(Holds::Segment | Holds::Delta));
        self.bytes.is_some() && !is_log && self.may_hold_data()
    }
}

fn name(path: &Path) -> Cow<'_, str> {
    path.file_name().unwrap_or_default().to_string_lossy()
}

/// Whether a server gives this name to a copy of its db, or to one that a leader sent.
pub(crate) fn is_server_copy(path: &Path) -> bool {
    let name = name(path);
    name.starts_with("db.tmp") || name.starts_with("tmp") || name.ends_with(".snap.db")
}

/// Whether a person has put a db or a segment aside under this name.
fn is_named_as_data(path: &Path) -> bool {
    let name = name(path);
    let has_word = name.split(['.', '-', '_']).any(|word| matches!(word, "db" | "wal"));
    let is_about_data = name.starts_with('.') || has_other_extension(path);
    (has_word || NameHint::of(path) == NameHint::Backup) && !is_about_data && !is_server_copy(path)
}

/// Whether `--apply`, `node` or the printed steps of an earlier release gave a folder this name.
pub(super) fn is_set_aside(path: &Path) -> bool {
    let name = name(path);
    let is_stamp = |rest: &str| {
        let shape = rest.chars().map(|letter| if letter.is_ascii_digit() { '0' } else { letter });
        String::from_iter(shape).starts_with("00000000T000000Z")
    };
    let purpose = ["etcdsnap-", "member.", "wal."].iter().find_map(|it| name.strip_prefix(it));
    name.starts_with("etcdsnap-new")
        || purpose
            .and_then(|rest| rest.split_once('-'))
            .is_some_and(|(what, rest)| matches!(what, "old" | "undone") && is_stamp(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_names_count_as_set_aside() {
        for (name, expected) in [
            ("etcdsnap-old-20261229T050907Z", true),
            ("etcdsnap-old-20261229T050907Z-2", true),
            ("etcdsnap-new.tmp-17", true),
            ("member.old-20261229T050907Z", true),
            ("wal.undone-20261229T050907Z", true),
            ("member.old", false),
            ("member.old-2026-12-29", false),
            ("member.bak-20261229T050907Z", false),
        ] {
            assert_eq!(is_set_aside(name.as_ref()), expected, "{name}");
        }
    }

    #[test]
    fn content_name_or_ignorance_make_an_entry_data() {
        let unread = || EntryKind::Unread("denied".into());
        for (name, kind, bytes, expected) in [
            ("notes.txt", EntryKind::File(Holds::Backup), Some(1 << 20), true),
            ("db.bak", EntryKind::File(Holds::Blank), Some(1 << 20), true),
            ("db.bak", EntryKind::File(Holds::Blank), Some(0), false),
            ("snapshot.db.sha256", EntryKind::File(Holds::Unknown), Some(77), false),
            ("pki.tar.gz", EntryKind::File(Holds::Other), Some(9000), false),
            ("a.db.zst.age.node.tar.zst.age", EntryKind::File(Holds::Secret), Some(40_000), false),
            ("0.tmp", EntryKind::File(Holds::Blank), Some(64_000_000), false),
            ("server.key", unread(), Some(1675), false),
            ("copy", unread(), Some(1 << 20), true),
            ("copy", unread(), None, true),
            ("lost+found", unread(), None, false),
        ] {
            let entry = Entry { bytes, ..Entry::new(name.into(), kind) };
            assert_eq!(entry.may_hold_data(), expected, "{entry:?}");
        }
    }
}
