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
    input::archive::{self, PackedTree, UnappliedKind},
    input::datadir,
    input::inventory::{Entry, EntryKind, Inventory, Lock},
    input::member::{Opened, Options, Stated},
    input::shelf::{NameHint, shape},
    jobs::reading::sibling_backups,
};

const OTHER_PROGRAM: &str = "it is a file of another program";

impl BackupFolder {
    /// Lists `path`, which gave this `error` as an input. Returns `None` if it has no backup, or holds something that only its own path opens.
    pub fn list(
        path: &Path,
        error: &Error,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let unpacking = &reading.unpacking;
        let tree = match error.cause() {
            Cause::Locate(datadir::Error::NoDatabase { nearby, .. })
                if !nearby.is_in_member(path) =>
            {
                None
            }
            Cause::Archive(error) if error.is_missing() => None,
            Cause::Archive(archive::Error::SeveralEntries { .. }) if !unpacking.has_entry() => {
                unpacking.unpack_tree(path, Path::new(""), progress).ok()?
            }
            _ => return None,
        };
        Self::below(path, tree, reading, progress)
    }

    /// Lists the tar or zip archive at `path` if it has a ruined backup beside the one that was `opened`.
    pub fn around(
        path: &Path,
        opened: &Opened,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let has_ruin = opened.unapplied.iter().any(|it| it.kind == UnappliedKind::Ruined);
        if !has_ruin || opened.files().is_some() || reading.unpacking.has_entry() {
            return None;
        }
        let tree = reading.unpacking.unpack_tree(path, Path::new(""), progress).ok()??;
        Self::below(path, Some(tree), reading, progress).filter(|it| it.count() > 1)
    }

    fn below(
        path: &Path,
        tree: Option<Arc<PackedTree>>,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let options = reading.for_file();
        let mut entries = Inventory::new(&reading.unpacking, progress).below(path).ok()?;
        entries.retain(|it| {
            it.kind != EntryKind::Member
                || sibling_backups::instead_of(&it.path, &options, progress).is_empty()
        });
        if tree.is_some() && entries.iter().any(Entry::is_part_of_archive) {
            return None;
        }
        Some(Self { _tree: tree, ..Self::of(path, entries, options, progress)? })
    }

    /// The backups in the data dir of `member`, where a job in etcd's pod has to put them. Leaves out what `is_given` by another path.
    pub fn within(
        member: &Opened,
        is_given: impl Fn(&Path) -> bool,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let mut entries = member.inventory(progress).ok()?;
        entries.retain(|entry| {
            let is_of_job =
                NameHint::of(&entry.path) >= NameHint::Possible && !entry.path.ends_with("db");
            (entry.is_backup_of_folder() || entry.missing_link_target().is_some())
                && is_of_job
                && entry.kind != EntryKind::Unfinished
                && !is_given(&entry.path)
        });
        let folder = Self::of(&member.located().path, entries, reading.for_file(), progress)?;
        Some(Self { _tree: reading.unpacking.tree(member.top()), ..folder })
    }

    fn of(
        path: &Path,
        mut entries: Vec<Entry>,
        options: Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let is_backup = |entry: &Entry| {
            matches!(entry.kind, EntryKind::Backup | EntryKind::Unfinished)
                || entry.lock() == Some(Lock::Key)
        };
        if !entries.iter().any(|entry| entry.is_standalone_file() && is_backup(entry)) {
            return None;
        }
        entries.retain(|entry| {
            entry.may_hold_data() || entry.is_backup_of_folder() || entry.is_part_of_archive()
        });
        let (mut backups, mut foreign) = (Vec::new(), BTreeMap::new());
        for entry in entries.iter().take_while(|_| !progress.interrupted()) {
            let is_here = |target: PathBuf| {
                entries
                    .iter()
                    .any(|it| it.bytes.is_some() && it.path.file_name() == target.file_name())
            };
            if entry.missing_link_target().is_some_and(is_here) {
                foreign.insert(
                    entry.path.clone(),
                    "it is a broken link, and the file that it names is in this folder",
                );
            } else if entry.is_backup_of_folder() {
                let stated = Stated::of(entry, &options);
                if stated.is_foreign || entry.kind == EntryKind::Foreign {
                    foreign.insert(stated.path, OTHER_PROGRAM);
                } else if stated.revision.is_some() || entry.kind != EntryKind::Unfinished {
                    backups.push(stated);
                }
            }
        }
        let rivals = rivals(&backups);
        let mut folder = Self {
            path: path.to_owned(),
            options,
            entries,
            series: vec![backups],
            foreign,
            _tree: None,
        };
        folder.read(
            |one| one.revision.is_none() && rivals.len() > 1 && rivals.contains(&one.path),
            progress,
        );
        if folder.is_mixed() {
            // The indexes tell a restore from other falls.
            folder.read(|one| one.index.is_none(), progress);
        }
        (folder.count() > 0).then_some(folder)
    }

    /// Reads each revision that is still unknown. Returns whether there was one.
    pub fn read_all(&mut self, progress: &dyn Progress) -> bool {
        self.count() > 1 && self.read(|one| one.revision.is_none(), progress)
    }

    fn read(&mut self, is_wanted: impl Fn(&Stated) -> bool, progress: &dyn Progress) -> bool {
        let (mut all, mut has_read) = (self.series.concat(), false);
        for one in
            all.iter_mut().filter(|one| !one.is_read && is_wanted(one) && !progress.interrupted())
        {
            one.read(&self.options, progress);
            has_read = true;
        }
        self.foreign
            .extend(all.extract_if(.., |one| one.is_foreign).map(|one| (one.path, OTHER_PROGRAM)));
        self.series = clusters::grouped(all);
        has_read
    }

    /// The continuous archives and the folders of etcd-backup-restore in it. Each is an input of its own.
    pub fn archives(&self) -> BTreeSet<PathBuf> {
        let parts = self.entries.iter().filter(|entry| entry.is_part_of_archive());
        parts.filter_map(|part| Some(part.path.parent()?.to_owned())).collect()
    }

    /// The member dirs in it.
    pub fn copies(&self) -> impl Iterator<Item = &Path> {
        self.entries
            .iter()
            .filter(|entry| entry.kind == EntryKind::Member)
            .map(|entry| entry.path.as_path())
    }

    /// The same folder without what lies in one of the `dirs`.
    pub fn without(mut self, dirs: &[&Path]) -> Self {
        self.entries.retain(|entry| {
            entry.is_standalone_file() || !dirs.iter().any(|dir| entry.path.starts_with(dir))
        });
        self
    }
}

/// Only unpacking shows the revision of a large backup that another program has packed. Of each job's files, these are worth it even
/// beside a log: all that may be the latest by time, the last by name, and one that is much larger, as before an empty start.
fn rivals(backups: &[Stated]) -> BTreeSet<PathBuf> {
    let mut jobs: BTreeMap<String, Vec<&Stated>> = BTreeMap::new();
    backups.iter().for_each(|one| jobs.entry(shape(&one.path)).or_default().push(one));
    let mut rivals = BTreeSet::new();
    for files in jobs.values() {
        let Some(latest) = files.iter().max_by_key(|one| one.order()) else { continue };
        let larger =
            files.iter().filter(|one| one.bytes / 2 > latest.bytes).max_by_key(|one| one.order());
        let late = files.iter().filter(|one| !latest.is_surely_after(one));
        rivals.extend(
            late.chain(larger)
                .chain(files.iter().max_by_key(|one| &one.path))
                .map(|one| one.path.clone()),
        );
    }
    rivals
}
