//! Visits the folders below a path.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    path::{Path, PathBuf},
};

use super::{
    classify::{ReadFile, classify_files, is_set_aside, kind_of_unread_folder},
    entry::{Entry, EntryKind},
};
use crate::{
    base::os::FlattenedError,
    base::progress::{Interrupted, Progress},
    formats::{snapfile::SnapfileName, wal::SegmentName},
    input::archive::{Error, FolderListing, Holds, Listed, Stored, Unpacking, is_local, real_path},
    input::continuous::WalArchiverRun,
    input::datadir::MemberFiles,
    input::shelf::{NameHint, is_node_files_path},
};

/// Maximum number of folders to list. Further ones are reported as unread.
const MAX_FOLDERS: usize = 10_000;

/// A walk that lists and classifies everything below one folder.
pub(crate) struct Inventory<'i> {
    unpacking: &'i Unpacking,
    progress: &'i dyn Progress,
    is_wanted: &'i dyn Fn(&Path) -> bool,
    sift: Option<&'i mut dyn FnMut(&mut FolderListing)>,
    /// What to list of the top folder.
    listed: Listed,
    /// The folders and links so far.
    entries: Vec<Entry>,
    /// The files so far. They are classified together at the end.
    files: Vec<ReadFile>,
    pending_folders: VecDeque<PathBuf>,
    pending_links: VecDeque<PathBuf>,
    /// The real paths of the folders and the linked files so far.
    visited: BTreeSet<PathBuf>,
    /// The folders in which a member has its db, and those with its segments.
    snap_dirs: BTreeSet<PathBuf>,
    wal_dirs: BTreeSet<PathBuf>,
}

impl<'i> Inventory<'i> {
    /// Prepares a walk that lists and classifies all files below a folder. `unpacking` gives access
    /// to them, whether they are on a disk, in an archive or in an object store.
    pub fn new(unpacking: &'i Unpacking, progress: &'i dyn Progress) -> Self {
        Self {
            unpacking,
            progress,
            is_wanted: &|_| true,
            sift: None,
            listed: Listed::FilesAndFolders,
            entries: Vec::new(),
            files: Vec::new(),
            pending_folders: VecDeque::new(),
            pending_links: VecDeque::new(),
            visited: BTreeSet::new(),
            snap_dirs: BTreeSet::new(),
            wal_dirs: BTreeSet::new(),
        }
    }

    /// Makes the walk neither open nor list a file or folder unless `is_wanted` accepts its path.
    pub fn only(self, is_wanted: &'i dyn Fn(&Path) -> bool) -> Self {
        Self { is_wanted, ..self }
    }

    /// Sets a callback, `sift`, that may remove files and subfolders from each listing before they
    /// are opened. The limit on the number of folders then no longer applies, so it must limit the
    /// depth itself. `listed` applies to the top folder.
    pub fn sifted(self, sift: &'i mut dyn FnMut(&mut FolderListing), listed: Listed) -> Self {
        Self { sift: Some(sift), listed, ..self }
    }

    /// Lists everything below `dir`, sorted by path.
    ///
    /// # Errors
    /// If `dir` itself cannot be listed, or the work was interrupted.
    pub fn below(mut self, dir: &Path) -> Result<Vec<Entry>, Error> {
        self.visited.insert(real_path(dir));
        self.visit_folder(self.unpacking.list_folder(dir, self.listed)?)?;
        Ok(self.visit_pending(dir)?)
    }

    /// Lists the extra files of a member: everything below `root`, its data dir, and in its WAL
    /// dir, except the db, the snapfiles and the WAL segments that etcd itself reads. `files` says
    /// where those are.
    pub fn list_extra_files(
        mut self,
        files: &MemberFiles,
        root: &Path,
    ) -> Result<Vec<Entry>, Interrupted> {
        let snap = files.member.join("snap");
        for dir in [&files.wal_dir, &snap, &files.member, root] {
            if self.visited.insert(real_path(dir)) {
                self.pending_folders.push_back(dir.to_owned());
            }
        }
        self.snap_dirs.insert(snap);
        self.wal_dirs.insert(files.wal_dir.clone());

        let mut entries = self.visit_pending(root)?;
        if !entries.is_empty() {
            // The member's own files may be links to files beside them.
            let own_files = files.segments.iter().map(|(_, path)| path).chain([&files.db]);
            let own_files = BTreeSet::from_iter(own_files.map(|path| real_path(path)));
            entries.retain(|entry| !own_files.contains(&real_path(&entry.path)));
        }
        Ok(entries)
    }

    /// Visits the remaining folders and then the links, and returns all entries below `root`,
    /// sorted by path.
    fn visit_pending(mut self, root: &Path) -> Result<Vec<Entry>, Interrupted> {
        loop {
            self.progress.go_on()?;
            if let Some(dir) = self.pending_folders.pop_front() {
                match self.list_folder(&dir) {
                    Ok(folder) => self.visit_folder(folder)?,
                    Err(error) if is_absent(&error) => {}
                    Err(error) => self.add_unread_folder(dir, &error),
                }
            } else if let Some(path) = self.pending_links.pop_front() {
                self.follow_link(path);
            } else {
                break;
            }
        }

        self.entries.extend(classify_files(self.files, root));
        self.entries.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(self.entries)
    }

    /// Lists `dir`. A local disk gets a second try, because it may fail only once. An object store
    /// has retried already.
    fn list_folder(&self, dir: &Path) -> Result<FolderListing, Error> {
        match self.unpacking.list_folder(dir, Listed::FilesAndFolders) {
            Err(_) if is_local(dir) => self.unpacking.list_folder(dir, Listed::FilesAndFolders),
            listing => listing,
        }
    }

    /// Reads the wanted files of `folder`, and notes its subfolders and links for later.
    fn visit_folder(&mut self, mut folder: FolderListing) -> Result<(), Interrupted> {
        let is_listed = |path: &Path| !self.is_member_file(path) && (self.is_wanted)(path);
        folder.files.retain(|file| is_listed(&file.path));
        folder.folders.retain(|path| is_listed(path));
        folder.others.retain(|path| is_listed(path));
        if let Some(sift) = &mut self.sift {
            sift(&mut folder);
        }

        for file in folder.files {
            self.progress.go_on()?;
            self.read_file(file);
        }
        for dir in folder.folders {
            self.add_subfolder(dir);
        }
        self.pending_links.extend(folder.others);
        Ok(())
    }

    /// Whether `path` is the db, a snapfile or a WAL segment of a member dir that was found. The
    /// name decides, because a running server adds such files at any time.
    fn is_member_file(&self, path: &Path) -> bool {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_in = |dirs: &BTreeSet<PathBuf>| path.parent().is_some_and(|dir| dirs.contains(dir));
        let belongs_in_wal =
            SegmentName::parse(name).is_some() || matches!(name, "0.tmp" | "1.tmp");
        let belongs_in_snap = name == "db" || SnapfileName::parse(name).is_some();
        (belongs_in_wal && is_in(&self.wal_dirs)) || (belongs_in_snap && is_in(&self.snap_dirs))
    }

    /// Adds an entry for `dir` if it counts as one item: old data that our own commands have set
    /// aside, a run of a continuous archive, or a member dir. Notes it for a visit if its files
    /// need entries too.
    ///
    /// The number of folders is limited, unless the caller has given a `sift` function, which must
    /// limit the depth itself.
    fn add_subfolder(&mut self, dir: PathBuf) {
        if !self.visited.insert(real_path(&dir)) {
            return;
        }

        let kind = if is_set_aside(&dir) {
            EntryKind::DirMovedAsideByEtcdsnap
        } else if WalArchiverRun::format_of(&dir).is_some() {
            // A run is one stretch of history without a gap: snapshots, and the WAL entries that
            // were archived with them.
            EntryKind::ContinuousArchiveDir
        } else if self.sift.is_none() && self.visited.len() > MAX_FOLDERS {
            let message = format!("the search stops after {MAX_FOLDERS} directories");
            kind_of_unread_folder(&dir, FlattenedError::new(message, None))
        } else if self.unpacking.is_member_dir(&dir) {
            self.snap_dirs.insert(dir.join("snap"));
            self.wal_dirs.insert(dir.join("wal"));
            self.pending_folders.push_back(dir.clone());
            EntryKind::Member
        } else {
            self.pending_folders.push_back(dir);
            return;
        };
        self.entries.push(Entry::new(dir, kind));
    }

    /// Reads the beginning of a file, and keeps the result. A file that has gone since it was
    /// listed is left out.
    fn read_file(&mut self, stored: Stored) {
        // `save` can put a node's certificates and manifests beside a backup. That file is known by
        // its suffix, and has no keys of etcd.
        let content = if is_node_files_path(&stored.path) {
            Ok(Holds::Other)
        } else {
            self.unpacking.holds(&stored.path, self.progress)
        };
        if !content.as_ref().is_err_and(is_absent) {
            let content = content.map_err(|error| flatten_error(&error));
            self.files.push(ReadFile { stored, content });
        }
    }

    /// Follows the symbolic link at `path`, unless it leads to something that is listed anyway, or
    /// in a circle.
    fn follow_link(&mut self, path: PathBuf) {
        let target = real_path(&path);
        let mut member_dirs = self.snap_dirs.iter().chain(&self.wal_dirs);
        // A link to the member's own folder is that folder.
        if member_dirs.any(|dir| dir.starts_with(&path)) && self.visited.contains(&target) {
            return;
        }

        let is_listed =
            self.visited.iter().any(|seen| target.starts_with(seen) || seen.starts_with(&target));
        match path.metadata() {
            // The disk of a missing backup may not be mounted. But a link such as `latest` often
            // outlives its backup.
            Err(error)
                if error.kind() != io::ErrorKind::NotFound
                    || NameHint::of(&path) >= NameHint::Possible =>
            {
                self.add_unread_folder(path, &error);
            }
            Ok(metadata) if !is_listed && metadata.is_dir() => self.add_subfolder(path),
            Ok(_) if !is_listed => match self.unpacking.file_metadata(&path) {
                Ok(Some(file)) => {
                    self.visited.insert(target);
                    self.read_file(file);
                }
                Ok(None) => self.entries.push(Entry::new(path, EntryKind::Special)),
                Err(error) => self.add_unread_folder(path, &error),
            },
            _ => self.entries.push(Entry::new(path, EntryKind::Special)),
        }
    }

    /// Adds the entry for a folder or a link that could not be read because of `error`.
    fn add_unread_folder(&mut self, path: PathBuf, error: &(dyn std::error::Error + 'static)) {
        let kind = kind_of_unread_folder(&path, flatten_error(error));
        self.entries.push(Entry::new(path, kind));
    }
}

/// Whether `error` says that a path does not exist any more.
fn is_absent(error: &Error) -> bool {
    error.is_gone() || matches!(error, Error::Io(it) if it.kind() == io::ErrorKind::NotADirectory)
}

/// Keeps the system fault behind `error`, and the message of its innermost cause. The outer
/// messages only repeat the path.
fn flatten_error(mut error: &(dyn std::error::Error + 'static)) -> FlattenedError {
    let fault = Error::fault_of(error);
    while let Some(cause) = error.source() {
        error = cause;
    }
    FlattenedError::new(error.to_string(), fault)
}
