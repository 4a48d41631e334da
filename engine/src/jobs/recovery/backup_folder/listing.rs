//! Finds the backups of a folder, and reads as much of each as the choice needs.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{BackupFolder, clusters};
use crate::{
    base::progress::Progress,
    error::{Cause, Error},
    input::archive::{self, PackedTree, UnappliedSourceKind},
    input::datadir,
    input::inventory::{Entry, EntryKind, Inventory, Needs},
    input::member::{Opened, Options},
    input::shelf::NameHint,
    input::timelines::{BackupFacts, set_times_from_paths},
    jobs::reading::sibling_backups,
    recovery::ledger::SkipCause,
};

impl BackupFolder {
    /// Lists `path` as a folder of backups, after opening it as a single input has failed with
    /// `error`. Returns `None` if it has no backup, or if the error shows that it is no such
    /// folder.
    pub fn after_error(
        path: &Path,
        error: &Error,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let unpacking = &reading.unpacking;
        // Only a tar or zip archive has to be unpacked into a tree.
        let tree = match error.cause() {
            // A directory without a db, unless it is a part of a member dir.
            Cause::Locate(datadir::Error::NoDatabase { nearby, .. })
                if !nearby.is_in_member(path) =>
            {
                None
            }
            // No object has this URL, so it may be a prefix in an object store.
            Cause::Archive(error) if error.is_missing() => None,
            // An archive with several backups, of which the user has chosen none.
            Cause::Archive(archive::Error::SeveralEntries { .. }) if !unpacking.has_entry() => {
                unpacking.unpack_tree(path, Path::new(""), progress).ok()?
            }
            _ => return None,
        };
        Self::below_path(path, tree, reading, progress)
    }

    /// Lists the tar or zip archive at `path` as a folder, if it has an entry that should be a
    /// backup but is empty or garbage. Such an archive was `opened` as its only readable backup, so
    /// that entry would otherwise be overlooked.
    ///
    /// Returns `None` if there is no such entry, if the archive holds a data dir, or if the user
    /// has chosen one of its entries.
    pub fn of_damaged_archive(
        path: &Path,
        opened: &Opened,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let has_ruined_entry =
            opened.ignored_data_files.iter().any(|part| part.kind == UnappliedSourceKind::Ruined);
        if !has_ruined_entry || opened.member_files().is_some() || reading.unpacking.has_entry() {
            return None;
        }
        let tree = reading.unpacking.unpack_tree(path, Path::new(""), progress).ok()??;
        let folder = Self::below_path(path, Some(tree), reading, progress)?;
        (folder.backup_count() > 1).then_some(folder)
    }

    /// Lists the backups below `path`. If that is a tar or zip archive, `tree` has its unpacked
    /// files. Returns `None` without any backup.
    fn below_path(
        path: &Path,
        tree: Option<Arc<PackedTree>>,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let options = reading.file_access_only();
        let mut entries = Inventory::new(&reading.unpacking, progress).below(path).ok()?;
        // `etcdctl backup` leaves a member dir without any v3 key, and scripts put a snapshot
        // beside it. `backups_beside_empty_member` returns those snapshots, and such a member dir
        // is dropped.
        entries.retain(|entry| {
            entry.kind != EntryKind::Member
                || sibling_backups::backups_beside_empty_member(&entry.path, &options, progress)
                    .is_empty()
        });
        // A packed continuous archive or chain of deltas opens only by its own path.
        if tree.is_some() && entries.iter().any(Entry::is_part_of_archive) {
            return None;
        }
        Some(Self { _tree: tree, ..Self::of_entries(path, entries, options, progress)? })
    }

    /// Lists the backups that lie in the data dir of `member`, where a job in etcd's pod has to put
    /// them. A broken link counts too, because it stands for a backup that is missing. Returns
    /// `None` if there is no backup.
    ///
    /// Three kinds of files are left out: a file named `db`, which is a copy of the member's own
    /// db; a file that is still being written; and a file that `is_given` as another input.
    pub fn in_data_dir(
        member: &Opened,
        is_given: impl Fn(&Path) -> bool,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let mut entries = member.extra_files(progress).ok()?;
        entries.retain(|entry| {
            let may_name_backup =
                NameHint::of(&entry.path) != NameHint::NotBackup && !entry.path.ends_with("db");
            (entry.is_backup_of_folder() || entry.missing_link_target().is_some())
                && may_name_backup
                && entry.kind != EntryKind::UnfinishedBackup
                && !is_given(&entry.path)
        });
        let folder = Self::of_entries(
            &member.located().path,
            entries,
            reading.file_access_only(),
            progress,
        )?;
        // If the member was unpacked from an archive, keep its files for as long as the folder
        // lives.
        Some(Self {
            _tree: reading.unpacking.unpacked_tree_containing(member.root_dir()),
            ..folder
        })
    }

    /// Builds the folder at `path` from the `entries` of its inventory. It describes each backup as
    /// far as that is cheap, and unpacks only those that the choice depends on. Returns `None` if
    /// no file contains a backup or is encrypted.
    fn of_entries(
        path: &Path,
        mut entries: Vec<Entry>,
        options: Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let is_backup = |entry: &Entry| {
            matches!(entry.kind, EntryKind::Backup | EntryKind::UnfinishedBackup)
                || entry.needs_to_open() == Some(Needs::Key)
        };
        if !entries.iter().any(|entry| entry.is_standalone_file() && is_backup(entry)) {
            return None;
        }
        entries.retain(|entry| {
            entry.may_hold_data() || entry.is_backup_of_folder() || entry.is_part_of_archive()
        });

        let (mut backups, mut skipped_files) = (Vec::new(), BTreeMap::new());
        for entry in entries.iter().take_while(|_| !progress.interrupted()) {
            if links_to_listed_file(entry, &entries) {
                skipped_files.insert(entry.path.clone(), SkipCause::LinkToListedFile);
            } else if entry.is_backup_of_folder() {
                let facts = BackupFacts::from_file(entry, &options);
                if facts.is_of_other_program || entry.kind == EntryKind::Foreign {
                    skipped_files.insert(facts.path, SkipCause::FileOfOtherProgram);
                } else if facts.revision.is_some() || entry.kind != EntryKind::UnfinishedBackup {
                    backups.push(facts);
                }
            }
        }
        set_times_from_paths(&mut backups);

        let candidates = candidates_for_newest(&backups);
        let series = vec![backups];
        let mut folder =
            Self { path: path.to_owned(), options, entries, series, skipped_files, _tree: None };
        let is_unread_candidate = |backup: &BackupFacts| {
            backup.revision.is_none() && candidates.len() > 1 && candidates.contains(&backup.path)
        };
        folder.read_dbs(is_unread_candidate, progress);
        if folder.has_several_histories() {
            // The consistent indexes tell a restore from other causes of a lower revision.
            folder.read_dbs(|backup| backup.index.is_none(), progress);
        }
        (folder.backup_count() > 0).then_some(folder)
    }

    /// Reads each revision that is still unknown, unless the folder has only one backup. Returns
    /// whether it has read any.
    pub fn read_unknown_revisions(&mut self, progress: &dyn Progress) -> bool {
        self.backup_count() > 1 && self.read_dbs(|backup| backup.revision.is_none(), progress)
    }

    /// Reads the db of each backup that `is_wanted` and was not read before. It drops the files
    /// that turn out to be another program's, and groups the rest anew. Returns whether it has read
    /// any.
    fn read_dbs(
        &mut self,
        is_wanted: impl Fn(&BackupFacts) -> bool,
        progress: &dyn Progress,
    ) -> bool {
        let (mut backups, mut has_read) = (self.series.concat(), false);
        for backup in &mut backups {
            if !backup.is_db_read && is_wanted(backup) && !progress.interrupted() {
                backup.read_db(&self.options, progress);
                has_read = true;
            }
        }
        for other in backups.extract_if(.., |backup| backup.is_of_other_program) {
            self.skipped_files.insert(other.path, SkipCause::FileOfOtherProgram);
        }
        self.series = clusters::series_of(&backups);
        has_read
    }

    /// The continuous archives and the folders of etcd-backup-restore in this folder. Each is an
    /// input of its own.
    pub fn archives(&self) -> BTreeSet<PathBuf> {
        let parts = self.entries.iter().filter(|entry| entry.is_part_of_archive());
        parts.filter_map(|part| Some(part.path.parent()?.to_owned())).collect()
    }

    /// The copies of member dirs in this folder.
    pub fn member_dirs(&self) -> impl Iterator<Item = &Path> {
        let members = self.entries.iter().filter(|entry| entry.kind == EntryKind::Member);
        members.map(|entry| entry.path.as_path())
    }

    /// This folder without the member dirs, and the files of members or archives, that lie in one
    /// of the `dirs`. Backups in single files stay.
    pub fn without_dirs(mut self, dirs: &[&Path]) -> Self {
        self.entries.retain(|entry| {
            entry.is_standalone_file() || !dirs.iter().any(|dir| entry.path.starts_with(dir))
        });
        self
    }
}

/// Whether `entry` is a link that leads nowhere, while a file with the name of its target is among
/// `all` entries.
fn links_to_listed_file(entry: &Entry, all: &[Entry]) -> bool {
    let Some(target) = entry.missing_link_target() else { return false };
    all.iter().any(|other| other.bytes.is_some() && other.path.file_name() == target.file_name())
}

/// The paths of the `backups` that may have the highest revision, and so are worth unpacking to
/// read it.
///
/// The files are grouped by job, which is their path without dates and numbers. Each job gives all
/// files that may be the latest by time, the last one by name, and the last one that is over twice
/// as large as the latest, because etcd may have started empty after it.
fn candidates_for_newest(backups: &[BackupFacts]) -> BTreeSet<PathBuf> {
    let mut jobs: BTreeMap<&str, Vec<&BackupFacts>> = BTreeMap::new();
    for backup in backups {
        jobs.entry(&backup.path_pattern).or_default().push(backup);
    }
    let mut candidates = BTreeSet::new();
    for files in jobs.values() {
        let files = || files.iter().copied();
        let Some(latest) = files().max_by_key(|file| file.sort_key()) else { continue };
        let may_be_latest = files().filter(|file| !latest.order_to(file).is_later());
        let last_by_name = files().max_by_key(|file| &file.path);
        let larger = files().filter(|file| file.bytes / 2 > latest.bytes);
        let last_larger = larger.max_by_key(|file| file.sort_key());
        for file in may_be_latest.chain(last_by_name).chain(last_larger) {
            candidates.insert(file.path.clone());
        }
    }
    candidates
}
