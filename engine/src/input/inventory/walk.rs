//! Visits the folders below a path.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    path::{Path, PathBuf},
};

use super::entry::{Entry, EntryKind, is_set_aside};
use crate::{
    base::progress::{Interrupted, Progress},
    formats::{snapfile::SnapfileName, wal::SegmentName},
    input::archive::{Error, Folder, Holds, Stored, Unpacking, is_local, real_path},
    input::continuous::Run,
    input::datadir::MemberFiles,
    input::shelf::{NameHint, is_node_files},
};

/// Maximum number of folders to list. Further ones are unread.
const FOLDERS: usize = 10_000;

/// One listing.
pub(crate) struct Inventory<'i> {
    unpacking: &'i Unpacking,
    progress: &'i dyn Progress,
    is_wanted: &'i dyn Fn(&Path) -> bool,
    sift: Option<&'i mut dyn FnMut(&mut Folder)>,
    with_folders: bool,
    entries: Vec<Entry>,
    pending: VecDeque<PathBuf>,
    links: VecDeque<PathBuf>,
    /// Whether everything that needs no link has been listed.
    is_linked: bool,
    /// The real paths of the folders and the linked files so far.
    visited: BTreeSet<PathBuf>,
    /// The folders in which a member has its db, and those with its segments.
    snap_dirs: BTreeSet<PathBuf>,
    wal_dirs: BTreeSet<PathBuf>,
}

impl<'i> Inventory<'i> {
    pub fn new(unpacking: &'i Unpacking, progress: &'i dyn Progress) -> Self {
        Self {
            unpacking,
            progress,
            is_wanted: &|_| true,
            sift: None,
            with_folders: true,
            entries: Vec::new(),
            pending: VecDeque::new(),
            links: VecDeque::new(),
            is_linked: false,
            visited: BTreeSet::new(),
            snap_dirs: BTreeSet::new(),
            wal_dirs: BTreeSet::new(),
        }
    }

    /// Neither opens nor lists a file or folder unless its path `is_wanted`.
    pub fn only(self, is_wanted: &'i dyn Fn(&Path) -> bool) -> Self {
        Self { is_wanted, ..self }
    }

    /// Lets `sift` take things out of each folder before they are opened. It must also limit the depth. A store is only asked
    /// for subfolders `with_folders`.
    pub fn sifted(self, sift: &'i mut dyn FnMut(&mut Folder), with_folders: bool) -> Self {
        Self { sift: Some(sift), with_folders, ..self }
    }

    /// Everything below `dir`, sorted by path.
    ///
    /// # Errors
    /// If `dir` itself cannot be listed, or the work was interrupted.
    pub fn below(mut self, dir: &Path) -> Result<Vec<Entry>, Error> {
        self.visited.insert(real_path(dir));
        self.folder(self.unpacking.folder(dir, self.with_folders)?)?;
        Ok(self.finish()?)
    }

    /// Everything below `top` and in the member's WAL dir, apart from the `files` that make up its state.
    pub fn around(mut self, files: &MemberFiles, top: &Path) -> Result<Vec<Entry>, Interrupted> {
        let snap = files.member.join("snap");
        for dir in [&files.wal_dir, &snap, &files.member, top] {
            if self.visited.insert(real_path(dir)) {
                self.pending.push_back(dir.to_owned());
            }
        }
        self.snap_dirs.insert(snap);
        self.wal_dirs.insert(files.wal_dir.clone());
        let mut entries = self.finish()?;
        if !entries.is_empty() {
            // The member's own files may be links to files beside them.
            let own = files.segments.iter().map(|(_, path)| path).chain([&files.db]);
            let own = BTreeSet::from_iter(own.map(|path| real_path(path)));
            entries.retain(|entry| !own.contains(&real_path(&entry.path)));
        }
        Ok(entries)
    }

    fn finish(mut self) -> Result<Vec<Entry>, Interrupted> {
        loop {
            self.progress.go_on()?;
            if let Some(dir) = self.pending.pop_front() {
                // A disk may fail only once. A store has retried already.
                let list = || self.unpacking.folder(&dir, true);
                match list().or_else(|error| if is_local(&dir) { list() } else { Err(error) }) {
                    Ok(folder) => self.folder(folder)?,
                    Err(error) if is_absent(&error) => {}
                    Err(error) => self.add(Entry::new(dir, unread(&error))),
                }
            } else if let Some(path) = self.links.pop_front() {
                self.is_linked = true;
                self.link(path);
            } else {
                self.entries.sort_by(|one, other| one.path.cmp(&other.path));
                return Ok(self.entries);
            }
        }
    }

    fn folder(&mut self, mut folder: Folder) -> Result<(), Interrupted> {
        let is_listed = |path: &Path| !self.is_of_member(path) && (self.is_wanted)(path);
        folder.files.retain(|file| is_listed(&file.path));
        folder.folders.retain(|path| is_listed(path));
        folder.others.retain(|path| is_listed(path));
        self.sift.iter_mut().for_each(|sift| sift(&mut folder));
        for file in folder.files {
            self.progress.go_on()?;
            self.file(file);
        }
        folder.folders.into_iter().for_each(|dir| self.subfolder(dir));
        self.links.extend(folder.others);
        Ok(())
    }

    /// The name decides, because a running server adds such files at any time.
    fn is_of_member(&self, path: &Path) -> bool {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_in = |dirs: &BTreeSet<PathBuf>| path.parent().is_some_and(|dir| dirs.contains(dir));
        let is_of_wal = SegmentName::parse(name).is_some() || matches!(name, "0.tmp" | "1.tmp");
        let is_of_snap = name == "db" || SnapfileName::parse(name).is_some();
        (is_of_wal && is_in(&self.wal_dirs)) || (is_of_snap && is_in(&self.snap_dirs))
    }

    fn subfolder(&mut self, dir: PathBuf) {
        let kind = if !self.visited.insert(real_path(&dir)) {
            return;
        } else if is_set_aside(&dir) {
            EntryKind::SetAside
        } else if Run::format_of(&dir).is_some() {
            EntryKind::Run
        } else if self.sift.is_none() && self.visited.len() > FOLDERS {
            EntryKind::Unread(format!("the search ends after {FOLDERS} folders"))
        } else if self.unpacking.is_member(&dir) {
            self.snap_dirs.insert(dir.join("snap"));
            self.wal_dirs.insert(dir.join("wal"));
            self.pending.push_back(dir.clone());
            EntryKind::Member
        } else {
            return self.pending.push_back(dir);
        };
        self.add(Entry::new(dir, kind));
    }

    fn file(&mut self, file: Stored) {
        if is_node_files(&file.path) {
            return self.add(Entry::of_file(file, EntryKind::File(Holds::Other)));
        }
        match self.unpacking.holds(&file.path, self.progress) {
            Ok(holds) => self.add(Entry::of_file(file, EntryKind::File(holds))),
            Err(error) if is_absent(&error) => {}
            Err(error) => self.add(Entry::of_file(file, unread(&error))),
        }
    }

    /// Follows a link, unless it leads to what is listed anyway, or in a circle.
    fn link(&mut self, path: PathBuf) {
        let target = real_path(&path);
        // A link to the member's own folder is that folder.
        if self.snap_dirs.iter().chain(&self.wal_dirs).any(|dir| dir.starts_with(&path))
            && self.visited.contains(&target)
        {
            return;
        }
        let is_known =
            self.visited.iter().any(|seen| target.starts_with(seen) || seen.starts_with(&target));
        let kind = match path.metadata() {
            // Its disk may not be mounted. But `latest` often outlives its backup.
            Err(error)
                if error.kind() != io::ErrorKind::NotFound
                    || NameHint::of(&path) != NameHint::Other =>
            {
                unread(&error)
            }
            Ok(found) if !is_known && found.is_dir() => return self.subfolder(path),
            Ok(_) if !is_known => match self.unpacking.stored(&path) {
                Ok(Some(file)) => {
                    self.visited.insert(target);
                    return self.file(file);
                }
                Ok(None) => EntryKind::Special,
                Err(error) => unread(&error),
            },
            _ => EntryKind::Special,
        };
        self.add(Entry::new(path, kind));
    }

    fn add(&mut self, entry: Entry) {
        self.entries.push(Entry { is_linked: self.is_linked, ..entry });
    }
}

fn is_absent(error: &Error) -> bool {
    error.is_gone() || matches!(error, Error::Io(it) if it.kind() == io::ErrorKind::NotADirectory)
}

/// The innermost error says why. The outer ones repeat the path.
fn unread(mut error: &dyn std::error::Error) -> EntryKind {
    while let Some(cause) = error.source() {
        error = cause;
    }
    EntryKind::Unread(error.to_string())
}
