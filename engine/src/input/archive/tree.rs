//! A folder that lies in a tar or zip archive.
//!
//! Its files have no names on any disk. Their paths continue that of the archive, as in
//! `etcd.tar.gz/member/snap/db`, and [`Unpacking`] lists and opens them as long as something holds
//! the tree.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, Weak},
};

use super::{
    Archive, Error, FolderListing, Spool, Stored, Unpacking, extract::extract, names, stream::STEP,
    walk::has_layer,
};
use crate::{
    base::progress::Progress,
    base::source::{self, Access, Pieces, Source},
    input::datadir::{self, Located, MemberFiles, Tree},
};

/// The trees that are unpacked at present.
pub(super) type Trees = Arc<Mutex<Vec<Weak<PackedTree>>>>;

/// The unpacked files below `root`.
#[derive(Debug)]
pub(crate) struct PackedTree {
    pub root: PathBuf,
    files: BTreeMap<PathBuf, Spool>,
}

impl PackedTree {
    /// Creates a tree, and registers it with `unpacking`. `root` and the keys of `files` are the
    /// names of entries in `archive`.
    pub(super) fn new(
        archive: &Path,
        (root, files): (&str, BTreeMap<String, Spool>),
        unpacking: &Unpacking,
    ) -> Arc<Self> {
        let files = files
            .into_iter()
            .map(|(name, spool)| (archive.join(name), spool))
            .collect::<BTreeMap<_, _>>();
        let tree = Arc::new(Self { root: archive.join(root), files });
        let mut trees = unpacking.trees.lock().unwrap_or_else(PoisonError::into_inner);
        trees.retain(|tree| tree.strong_count() > 0);
        trees.push(Arc::downgrade(&tree));
        tree
    }

    /// Opens one of its files. Returns `None` if it has none at `path`.
    pub fn source(&self, path: &Path, access: Access) -> Option<Result<Source, source::Error>> {
        Some(Source::open_file(&self.files.get(path)?.file, path, access).map(Source::private))
    }

    /// Opens one of its files for reads at any offset.
    pub(super) fn pieces(&self, path: &Path) -> Option<Result<Pieces, source::Error>> {
        Some(Pieces::of_file(&self.files.get(path)?.file, path))
    }

    /// Describes one of its files.
    pub(super) fn stored(&self, path: &Path) -> Option<Result<Stored, Error>> {
        let metadata = self.files.get(path)?.file.metadata();
        let stored = metadata.and_then(|it| {
            Ok(Stored { path: path.to_owned(), bytes: it.len(), modified: it.modified()?.into() })
        });
        Some(stored.map_err(Error::Io))
    }

    /// The files and folders directly in `dir`.
    fn children(&self, dir: &Path) -> Vec<PathBuf> {
        let below = self.files.range(dir.to_owned()..);
        let below = below.map_while(|(path, _)| path.strip_prefix(dir).ok());
        let mut paths =
            Vec::from_iter(below.filter_map(|rest| Some(dir.join(rest.iter().next()?))));
        paths.dedup();
        paths
    }

    /// Lists what lies directly in `dir`.
    pub(super) fn folder(&self, dir: &Path) -> Result<FolderListing, Error> {
        let mut folder = FolderListing::default();
        for path in self.children(dir) {
            match self.stored(&path) {
                Some(file) => folder.files.push(file?),
                None => folder.folders.push(path),
            }
        }
        Ok(folder)
    }

    /// Like [`datadir::locate`], for a path in this tree.
    pub fn locate(&self, path: &Path) -> Option<Located> {
        if self.files.contains_key(path) {
            return Some(Located::file(path));
        }
        self.named_member(path)
    }
}

impl Tree for PackedTree {
    fn is_file(&self, path: &Path) -> bool {
        self.files.contains_key(path)
    }

    fn is_dir(&self, path: &Path) -> bool {
        !self.children(path).is_empty()
    }

    fn has_child(&self, dir: &Path, is_wanted: fn(&Path) -> bool) -> bool {
        self.children(dir).iter().any(|path| is_wanted(path))
    }
}

impl Unpacking {
    /// The unpacked tree that `path` names or lies in.
    pub(crate) fn unpacked_tree_containing(&self, path: &Path) -> Option<Arc<PackedTree>> {
        let trees = self.trees.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let containing =
            trees.iter().filter_map(Weak::upgrade).filter(|it| path.starts_with(&it.root));
        // An archive in an archive is a file of the outer tree, and the root of the inner one.
        containing
            .max_by_key(|tree| (tree.files.contains_key(path), !tree.children(path).is_empty()))
    }

    /// Like [`Unpacking::unpacked_tree_containing`], but unpacks the entry if `path` continues that
    /// of a local archive.
    pub(crate) fn unpack_tree_containing(
        &self,
        path: &Path,
        progress: &dyn Progress,
    ) -> Result<Option<Arc<PackedTree>>, Error> {
        if let Some(tree) = self.unpacked_tree_containing(path) {
            return Ok(Some(tree));
        }

        let is_below_file = self.series_containing(path).is_none()
            && path.metadata().is_err_and(|it| it.kind() == std::io::ErrorKind::NotADirectory);
        let archive = path.ancestors().skip(1).find(|above| is_below_file && above.is_file());
        let entry = archive.and_then(|archive| Some((archive, path.strip_prefix(archive).ok()?)));
        entry.map_or(Ok(None), |(archive, entry)| self.unpack_tree(archive, entry, progress))
    }

    /// Unpacks everything below `entry` in the file at `path`. Returns `None` if that file is no
    /// archive, and fails if the result would be incomplete.
    pub(crate) fn unpack_tree(
        &self,
        path: &Path,
        entry: &Path,
        progress: &dyn Progress,
    ) -> Result<Option<Arc<PackedTree>>, Error> {
        let Some(archive) = Archive::open(path, self, progress)? else { return Ok(None) };
        if !has_layer(&archive.content().read(0..STEP as u64)?) {
            return Ok(None);
        }

        let root = names::join_entry("", entry.as_os_str().as_encoded_bytes());
        let keep_as = |name: &str| names::is_within(name, &root).then(|| name.to_owned());
        let extracted = extract(&**archive.content(), (&root, &keep_as), self, progress)?;
        archive.check()?;
        let build_tree = || Ok(Some(PackedTree::new(path, (&root, extracted.files), self)));
        extracted.incomplete.map_or_else(build_tree, Err)
    }

    /// Opens a file, which may be in an archive.
    pub(crate) fn source(&self, path: &Path, access: Access) -> Result<Source, source::Error> {
        let packed = self.unpacked_tree_containing(path).and_then(|tree| tree.source(path, access));
        packed.unwrap_or_else(|| Source::open(path, access))
    }

    /// Whether a file exists, which may be in an archive.
    pub(crate) fn file_exists(&self, path: &Path) -> Result<bool, datadir::Error> {
        let is_packed =
            self.unpacked_tree_containing(path).is_some_and(|tree| tree.files.contains_key(path));
        Ok(is_packed || datadir::is_there(path)?)
    }

    /// Whether `dir` is a member dir, which may be in an archive.
    pub(crate) fn is_member_dir(&self, dir: &Path) -> bool {
        self.unpacked_tree_containing(dir)
            .map_or_else(|| datadir::is_member(dir), |tree| tree.is_member(dir))
    }

    /// Like [`MemberFiles::list`], also in an archive.
    pub(crate) fn member_files(
        &self,
        member: &Path,
        wal_dir: Option<&Path>,
    ) -> Result<MemberFiles, datadir::Error> {
        MemberFiles::list_with(member, wal_dir, &|dir| {
            Some(self.unpacked_tree_containing(dir)?.children(dir))
                .filter(|paths| !paths.is_empty())
        })
    }

    /// Like [`MemberFiles::of_file`], also in an archive.
    pub(crate) fn member_files_for_db_and_wal(
        &self,
        db: &Path,
        wal_dir: &Path,
    ) -> Result<MemberFiles, datadir::Error> {
        Ok(self.member_files(wal_dir.parent().unwrap_or(wal_dir), Some(wal_dir))?.continuing(db))
    }
}
