//! One file or folder of the inventory, and what it is.

use std::path::{Path, PathBuf};

use crate::{
    base::os::{FlattenedError, SystemFault},
    base::time::Time,
    input::shelf::FullOrDeltaSnapshotName,
};

/// What a file or folder is. `classify` decides that once, and no later step looks at its content
/// or its name again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntryKind {
    /// A member dir. Its db, WAL and snapfiles have no entries of their own, but its other files
    /// do.
    Member,
    /// A run of a continuous archive, with all its files.
    ContinuousArchiveDir,
    /// A folder that our own commands have set aside on request, with all its files.
    DirMovedAsideByEtcdsnap,
    /// A device, a FIFO, or a link to something that is listed under another path.
    Special,
    /// A file that contains a db or a member. It may be packed or damaged.
    Backup,
    /// A copy of a db without its real values.
    RedactedCopy,
    /// A segment of a WAL, which may be packed.
    Segment,
    /// A delta of etcd-backup-restore.
    Delta,
    /// A file that should be a backup, and that the caller cannot open.
    Locked(Needs),
    /// A file that should be a backup, and whose bytes are something else.
    Ruined,
    /// A file that should be a backup, and has no bytes.
    Empty,
    /// A backup that still has the name under which it was being written.
    UnfinishedBackup,
    /// A database of another program under the name of a backup.
    Foreign,
    /// A file that may hold data, although nothing shows that it is a backup. `db.notes` and
    /// `pki.tar.age` are examples.
    Ambiguous(Option<Needs>),
    /// A file without etcd's data, such as a checksum or the log of a job.
    FileWithoutEtcdData,
    /// A file or folder that may hold backups and could not be read, with the error.
    Unread(FlattenedError),
    /// A file or folder that could not be read, and whose name suggests no backup.
    UnreadableWithoutBackupName { error: FlattenedError, may_hold_data: bool },
}

/// What it takes to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// The identity or the passphrase with which it was encrypted.
    Key,
    /// Another program that unpacks or decrypts it.
    Program {
        /// Whether its name or its series promised a backup that needs no other program.
        is_unexpected: bool,
    },
}

/// A file or folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Its path. For a file in an archive, this begins with the path of the archive.
    pub path: PathBuf,
    pub kind: EntryKind,
    /// The length of a file.
    pub bytes: Option<u64>,
    /// When a file was last written.
    pub modified: Option<Time>,
}

impl Entry {
    /// Creates an entry without a length and a time, as for a folder.
    pub fn new(path: PathBuf, kind: EntryKind) -> Self {
        Self { path, kind, bytes: None, modified: None }
    }

    /// Whether this entry has keys or WAL entries, or may have some.
    pub fn may_hold_data(&self) -> bool {
        match self.kind {
            EntryKind::Special
            | EntryKind::Empty
            | EntryKind::RedactedCopy
            | EntryKind::FileWithoutEtcdData => false,
            EntryKind::UnreadableWithoutBackupName { may_hold_data, .. } => may_hold_data,
            EntryKind::Member
            | EntryKind::ContinuousArchiveDir
            | EntryKind::DirMovedAsideByEtcdsnap
            | EntryKind::Backup
            | EntryKind::Segment
            | EntryKind::Delta
            | EntryKind::Locked(_)
            | EntryKind::Ruined
            | EntryKind::UnfinishedBackup
            | EntryKind::Foreign
            | EntryKind::Ambiguous(_)
            | EntryKind::Unread(_) => true,
        }
    }

    /// Whether this entry is a db or a backup in one file, or may be one.
    ///
    /// Only regular files have `bytes`. WAL segments and delta snapshots do not count, because they
    /// contain only changes.
    pub fn may_be_backup(&self) -> bool {
        let has_only_changes = matches!(self.kind, EntryKind::Segment | EntryKind::Delta);
        self.bytes.is_some() && !has_only_changes && self.may_hold_data()
    }

    /// Whether this entry counts among the backups of its folder: a file outside any member or
    /// chain of deltas that is a backup or should be one, even if it is damaged, encrypted or
    /// empty.
    pub fn is_backup_of_folder(&self) -> bool {
        self.is_standalone_file() && (self.may_be_backup() || self.kind == EntryKind::Empty)
    }

    /// Whether this entry may be an intact backup that a key, a permission or another program would
    /// open.
    pub fn is_inaccessible_backup(&self) -> bool {
        let is_unread = self.read_error().is_some() && self.missing_link_target().is_none();
        is_unread || matches!(self.kind, EntryKind::Locked(_))
    }

    /// If this file could not be opened because it is encrypted or packed in a foreign format,
    /// returns what that would take: a key, or another program. It does not matter whether the file
    /// is likely to be a backup.
    pub fn needs_to_open(&self) -> Option<Needs> {
        match self.kind {
            EntryKind::Locked(needs) | EntryKind::Ambiguous(Some(needs)) => Some(needs),
            _ => None,
        }
    }

    /// The error with which reading this entry failed.
    pub fn read_error(&self) -> Option<&str> {
        match &self.kind {
            EntryKind::Unread(error) | EntryKind::UnreadableWithoutBackupName { error, .. } => {
                Some(&error.message)
            }
            _ => None,
        }
    }

    /// The problem of the machine, such as a missing permission, because of which reading this
    /// entry failed.
    pub fn read_fault(&self) -> Option<SystemFault> {
        match &self.kind {
            EntryKind::Unread(error) | EntryKind::UnreadableWithoutBackupName { error, .. } => {
                error.fault
            }
            _ => None,
        }
    }

    /// If this entry is a symbolic link that leads nowhere, returns where it should lead.
    pub fn missing_link_target(&self) -> Option<PathBuf> {
        if self.read_error().is_some() && matches!(self.path.try_exists(), Ok(false)) {
            return self.path.read_link().ok();
        }
        None
    }

    /// Whether etcd itself left this file among those of its member.
    pub fn is_left_by_server(&self) -> bool {
        self.bytes.is_some() && is_left_by_server(&self.path)
    }

    /// Whether this entry belongs to a continuous archive, or to a chain of a full snapshot and its
    /// deltas.
    pub fn is_part_of_archive(&self) -> bool {
        self.kind == EntryKind::ContinuousArchiveDir
            || FullOrDeltaSnapshotName::parse(&self.path).is_some()
    }

    /// Whether this entry is a file that belongs to no member and no chain of deltas.
    pub fn is_standalone_file(&self) -> bool {
        self.bytes.is_some() && is_standalone(&self.path)
    }
}

/// Whether the file at `path` is neither part of a member dir nor, by its name, a full or delta
/// snapshot of etcd-backup-restore.
pub(super) fn is_standalone(path: &Path) -> bool {
    let is_in = |folder: &str| path.parent().is_some_and(|parent| parent.ends_with(folder));
    let belongs_to_member = is_left_by_server(path) || is_in("member/snap") || is_in("member/wal");
    !belongs_to_member && FullOrDeltaSnapshotName::parse(path).is_none()
}

/// Whether `path` names a file that etcd has renamed because of damage, or a copy of its db in
/// `snap`.
fn is_left_by_server(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_in_snap = path.parent().is_some_and(|parent| parent.ends_with("snap"));
    name.ends_with(".wal.broken")
        || name.ends_with(".snap.broken")
        || (is_in_snap && has_temporary_db_name(path))
}

/// Whether `path` is named like a db that a leader sends, during or after the download.
pub(crate) fn is_db_from_leader(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_download = name.strip_prefix("tmp").is_some_and(|rest| rest.parse::<u64>().is_ok());
    let is_in_snap = path.parent().is_some_and(|parent| parent.ends_with("snap"));
    is_in_snap && (is_download || name.ends_with(".snap.db"))
}

/// Whether `path` is named like etcd's temporary copy of its db, or like a db that a leader sent.
pub(crate) fn has_temporary_db_name(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with("db.tmp") || name.starts_with("tmp") || name.ends_with(".snap.db")
}
