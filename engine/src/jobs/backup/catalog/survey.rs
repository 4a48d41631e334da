//! Gives each entry in the inventory of a folder its role: a backup, a corrupt backup, or a
//! companion.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::Serialize;

use super::sieve::{SPECIAL, Sieve, Sifted, UNFINISHED};
use crate::{
    base::os::FlattenedError,
    base::progress::Progress,
    base::staging::IoError,
    base::time::Time,
    error::Error,
    input::archive::{self, FolderListing, Listed, Stored, is_local},
    input::continuous::WalArchiverRun,
    input::datadir::{Located, locate, size_bytes},
    input::inventory::{Entry, EntryKind, Inventory, Needs},
    input::member,
    input::shelf::{self, DeltaChain, FullOrDeltaSnapshotName, GeneratedName},
    jobs::reading::{input::archive_error_at, json, sibling_backups},
};

/// Whether to look into subfolders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::jobs) enum Depth {
    /// Only the folder itself is listed.
    Top,
    /// Its subfolders are searched too, except for hidden ones.
    All,
    /// Hidden folders and member dirs are searched too, and links are followed.
    Everything,
}

/// A file or folder on a shelf that is not a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Companion {
    /// Its path or URL.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// Why it was skipped, as a phrase.
    pub reason: &'static str,
    #[serde(skip)]
    pub(in crate::jobs) may_hold_data: bool,
    /// Whether these are node files, and their backup lies beside them.
    #[serde(skip)]
    pub(in crate::jobs) is_paired: bool,
}

impl Companion {
    /// Describes a file or folder that lies among backups, and is skipped for this `reason`.
    pub(super) fn new(path: &Path, reason: &'static str, may_hold_data: bool) -> Self {
        Self { path: path.to_owned(), reason, may_hold_data, is_paired: false }
    }
}

const UNREADABLE: &str = "cannot be read";
const NEEDS_OTHER_TOOL: &str =
    "not checked: the file must be unpacked or decrypted with another tool";

/// What an item is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::jobs) enum Role {
    /// Its content shows that it is a backup, or it is encrypted.
    Backup,
    /// It should be a backup, but is something else or cannot be read.
    Corrupt,
    /// It is the data dir of a member.
    DataDir,
}

/// A backup on a shelf.
#[derive(Clone, Debug)]
pub(in crate::jobs) struct Item {
    pub file: Stored,
    pub role: Role,
    /// Its path below the shelf without dates and numbers. All files that one backup job, such as a
    /// cron script, writes have the same shape.
    pub shape: String,
    /// The delta snapshots that continue it, if it is a full snapshot of etcd-backup-restore.
    pub chain: Option<Arc<DeltaChain>>,
}

impl Item {
    /// Returns the options `reading`, extended so that opening this backup also applies its delta
    /// snapshots.
    pub fn reading(&self, reading: &member::Options) -> member::Options {
        reading.with_job(|job| job.preselected_delta_chain.clone_from(&self.chain))
    }

    /// The delta snapshots of etcd-backup-restore that follow this full snapshot. Other backups
    /// have none.
    pub fn deltas(&self) -> &[Stored] {
        self.chain.as_ref().map_or(&[], |chain| &chain.deltas)
    }

    /// Returns when this backup was written, without reading it. The time comes from its chain of
    /// full and delta snapshots, or from a file name that etcd-backup-restore or `save` gave it, or
    /// else from the modification time.
    pub fn time(&self) -> Time {
        let path = &self.file.path;
        let of_chain = self.chain.as_ref().map(|chain| chain.time);
        of_chain
            .or_else(|| {
                FullOrDeltaSnapshotName::parse(path)
                    .map(|gardener_name| Time::from_seconds(gardener_name.created))
            })
            .or_else(|| GeneratedName::of(path).map(|own_name| own_name.time))
            .unwrap_or(self.file.modified)
    }
}

/// Everything in a folder.
#[derive(Debug, Default)]
pub(in crate::jobs) struct Shelf {
    /// Sorted by path.
    pub items: Vec<Item>,
    pub companions: Vec<Companion>,
    /// The continuous archives. Their runs are among the companions.
    pub archives: BTreeSet<PathBuf>,
    /// Whether it has files that the caller did not want.
    pub has_unwanted: bool,
}

impl Shelf {
    /// Lists the backups in the folder `dir`, and the other files with the reason why each is
    /// skipped. `depth` says whether to look into subfolders, and `reading` how to open files.
    ///
    /// # Errors
    /// If `dir` cannot be listed, or the work was interrupted.
    pub fn of(
        dir: &Path,
        depth: Depth,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Self::only(&|_| true, dir, depth, reading, progress)
    }

    /// Lists the backups and the other files in the folder `dir`, and opens no file unless its path
    /// `is_wanted`. `has_unwanted` in the result says whether that has left any out. A delta
    /// without any full snapshot counts as a corrupt backup.
    ///
    /// `depth` says whether to look into subfolders. Only with `Everything` are the files inside a
    /// member dir listed on their own.
    pub fn only(
        is_wanted: &dyn Fn(&Path) -> bool,
        dir: &Path,
        depth: Depth,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let (sieve, mut sifted) =
            (Sieve { is_wanted, top: dir, depth, progress }, Sifted::default());
        let entries = list_entries(&sieve, reading, &mut sifted)?;
        let Sifted { mut companions, chains, orphans, unwanted } = sifted;

        let members = entries.iter().filter(|entry| entry.kind == EntryKind::Member);
        let members = BTreeSet::from_iter(members.map(|entry| entry.path.clone()));
        let is_in_member = |path: &Path| path.ancestors().skip(1).any(|dir| members.contains(dir));
        let is_shown = |path: &Path| depth == Depth::Everything || !is_in_member(path);
        companions.retain(|it| is_shown(&it.path));
        let has_unwanted = unwanted.iter().any(|path| is_shown(path));

        let shelf = Self { companions, has_unwanted, ..Self::default() };
        let mut survey = Survey { sieve, reading, chains, shelf };
        for delta in orphans {
            survey.add_item(delta, Role::Corrupt);
        }
        for entry in entries.into_iter().filter(|entry| is_shown(&entry.path)) {
            if !(entry.is_left_by_server() && is_in_member(&entry.path)) {
                survey.add_entry(entry)?;
            }
        }

        let mut shelf = survey.shelf;
        shelf.items.sort_by(|one, other| one.file.path.cmp(&other.file.path));
        shelf.companions.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(shelf)
    }
}

/// Lists the folder `sieve.top`. Entries that the sieve classifies by name, such as unfinished
/// files and hidden folders, go to `sifted` and are never opened. A folder that is itself a run of
/// a continuous archive is one entry, because its snapshots and WAL entries belong together.
fn list_entries(
    sieve: &Sieve<'_>,
    reading: &member::Options,
    sifted: &mut Sifted,
) -> Result<Vec<Entry>, Error> {
    let Sieve { top, depth, progress, .. } = *sieve;
    if WalArchiverRun::format_of(top).is_some() {
        return Ok(vec![Entry::new(top.to_owned(), EntryKind::ContinuousArchiveDir)]);
    }
    let mut sift = |folder: &mut FolderListing| sieve.sift(folder, sifted);
    let listed = if depth == Depth::Top { Listed::Files } else { Listed::FilesAndFolders };
    let inventory = Inventory::new(&reading.unpacking, progress).sifted(&mut sift, listed);
    let entries = inventory.below(top);
    progress.go_on()?;
    entries.map_err(|error| match error {
        archive::Error::Io(error) if is_local(top) => IoError::at("list", top)(error).into(),
        error => archive_error_at(top)(error),
    })
}

/// Builds a [`Shelf`] from the entries of an inventory.
struct Survey<'s> {
    sieve: Sieve<'s>,
    reading: &'s member::Options,
    chains: BTreeMap<PathBuf, Arc<DeltaChain>>,
    shelf: Shelf,
}

impl Survey<'_> {
    /// Adds `entry` to the listing of the folder: as an item, which is a backup that the caller
    /// will verify or count, or as a companion, which is only named with the reason why it is
    /// skipped.
    fn add_entry(&mut self, entry: Entry) -> Result<(), Error> {
        let path = entry.path.as_path();
        // Only a regular file has both a size and a time.
        if let (Some(bytes), Some(modified)) = (entry.bytes, entry.modified) {
            let file = Stored { path: path.to_owned(), bytes, modified };
            match role_of_file(&entry.kind) {
                Ok(role) => self.add_item(file, role),
                // The full snapshot of a chain is an item, whatever it has become.
                Err(_) if self.chains.contains_key(path) => self.add_item(file, Role::Corrupt),
                Err(reason) => self.add_companion(path, reason, entry.may_hold_data()),
            }
            return Ok(());
        }
        match (&entry.kind, entry.read_error()) {
            // A folder of a continuous archive. Its snapshots look like backups, but the WAL
            // entries stored with them need them.
            (EntryKind::ContinuousArchiveDir, _) => {
                self.shelf.archives.extend(path.parent().map(Path::to_owned));
                let reason = "a part of a continuous archive, which is verified on its own";
                self.add_companion(path, reason, false);
            }
            (EntryKind::DirMovedAsideByEtcdsnap, _) => {
                self.add_companion(path, "data that etcdsnap moved away", true)
            }
            (EntryKind::Member, _) if self.is_empty_beside_backup(path) => {
                self.add_companion(path, "a copy of the v2 store that contains no keys", false);
            }
            (EntryKind::Member, _) => {
                let data_dir = if path.ends_with("member") { path.parent() } else { None };
                self.add_directory(data_dir.unwrap_or(path), Role::DataDir)?;
            }
            // A search through all folders names what it cannot read, and goes on.
            (_, Some(_)) if self.sieve.depth == Depth::Everything => {
                self.add_companion(path, UNREADABLE, entry.may_hold_data());
            }
            // The backups in a folder that cannot be read are unknown, so it must not pass in
            // silence.
            (_, Some(_)) if is_local(path) => self.add_directory(path, Role::Corrupt)?,
            // An object store that fails to list one prefix has failed as a whole.
            (_, Some(error)) => {
                let error = FlattenedError::new(error, entry.read_fault());
                return Err(IoError::at("list", path)(io::Error::other(error)).into());
            }
            (_, None) => self.add_companion(path, SPECIAL, false),
        }
        Ok(())
    }

    /// Lists `path` as something that is not treated as a backup, with the `reason` to show to the
    /// user.
    fn add_companion(&mut self, path: &Path, reason: &'static str, may_hold_data: bool) {
        self.shelf.companions.push(Companion::new(path, reason, may_hold_data));
    }

    /// Whether no key was ever written to the member dir `member`, while a backup lies beside it.
    /// `etcdctl backup` leaves such dirs, and they must not count as backups.
    /// `backups_beside_empty_member` returns the backups to use in place of such a dir, and none
    /// for any other.
    fn is_empty_beside_backup(&self, member: &Path) -> bool {
        !sibling_backups::backups_beside_empty_member(member, self.reading, self.sieve.progress)
            .is_empty()
    }

    /// Adds the directory at `path` to the listing (`shelf`) as one backup, with its size and the
    /// time of its db. `role` says whether it is a data dir or is unreadable. If the caller's
    /// filter rejects the path, `has_unwanted` only records that something was left out.
    fn add_directory(&mut self, path: &Path, role: Role) -> Result<(), Error> {
        if !(self.sieve.is_wanted)(path) {
            self.shelf.has_unwanted = true;
            return Ok(());
        }
        let db = locate(path).ok().map(|Located { db, .. }| db).filter(|db| db.exists());
        let modified = db.as_deref().unwrap_or(path).metadata().and_then(|it| it.modified());
        let modified = modified.map_err(IoError::at("open", path))?.into();
        let file = Stored { path: path.to_path_buf(), bytes: size_bytes(path), modified };
        self.add_item(file, role);
        Ok(())
    }

    /// Adds `file` to the shelf as a backup with this `role`, together with its deltas.
    fn add_item(&mut self, file: Stored, role: Role) {
        let relative = file.path.strip_prefix(self.sieve.top).unwrap_or(&file.path);
        // The snapshots of etcd-backup-restore all get one placeholder name, because their suffixes
        // change with its settings.
        let shape = shelf::mask_varying_parts(
            &FullOrDeltaSnapshotName::parse(relative)
                .map_or(relative.to_path_buf(), |_| relative.with_file_name("Full-0")),
        );
        let chain = self.chains.get(&file.path).cloned();
        self.shelf.items.push(Item { file, role, shape, chain });
    }
}

/// Returns the role of a file of this `kind` in a folder of backups. An `Err` has the reason why it
/// is skipped.
///
/// A file is corrupt if it should be a backup that we can read, but is not. One whose name already
/// says that another program must open it, such as `.gpg`, is skipped.
fn role_of_file(kind: &EntryKind) -> Result<Role, &'static str> {
    match kind {
        EntryKind::Backup
        | EntryKind::Locked(Needs::Key)
        | EntryKind::Ambiguous(Some(Needs::Key)) => Ok(Role::Backup),
        EntryKind::Ruined
        | EntryKind::Empty
        | EntryKind::Foreign
        | EntryKind::Unread(_)
        | EntryKind::Locked(Needs::Program { is_unexpected: true }) => Ok(Role::Corrupt),
        EntryKind::Locked(_) | EntryKind::Ambiguous(Some(_)) => Err(NEEDS_OTHER_TOOL),
        EntryKind::RedactedCopy => Err("a redacted copy, not a backup"),
        EntryKind::UnfinishedBackup => Err(UNFINISHED),
        EntryKind::UnreadableWithoutBackupName { .. } => Err(UNREADABLE),
        _ => Err("contains no database"),
    }
}
