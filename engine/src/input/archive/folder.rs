//! Lists a directory, a folder in an archive, or a prefix of an object store.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::{Error, Stored, Unpacking, series};

/// What lies directly in a folder, each kind sorted by name.
#[derive(Debug, Default)]
pub(crate) struct FolderListing {
    pub files: Vec<Stored>,
    pub folders: Vec<PathBuf>,
    /// Links, devices and the like.
    pub others: Vec<PathBuf>,
}

/// What to list in an object store, where folders cost another request. Other listings always
/// include the folders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listed {
    Files,
    FilesAndFolders,
}

impl Unpacking {
    /// Lists what lies directly in `dir`.
    pub(crate) fn list_folder(&self, dir: &Path, listed: Listed) -> Result<FolderListing, Error> {
        if let Some(folder) = self.series_folder(dir) {
            return Ok(folder);
        } else if let Some(tree) = self.unpacked_tree_containing(dir) {
            return tree.folder(dir);
        }

        let mut folder = match self.stores_for(dir)? {
            Some(stores) => {
                let folders = match listed {
                    Listed::Files => Vec::new(),
                    Listed::FilesAndFolders => stores.folders(dir)?,
                };
                FolderListing { files: stores.list(dir)?, folders, others: Vec::new() }
            }
            None => list_local_dir(dir)?,
        };
        folder.files.sort_by(|left, right| left.path.cmp(&right.path));
        folder.folders.sort();
        folder.others.sort();
        Ok(folder)
    }

    /// Describes a file or an object, or returns `None` if there is none at `path`.
    pub(crate) fn file_metadata(&self, path: &Path) -> Result<Option<Stored>, Error> {
        if let Some(file) = self.series_file(path) {
            return Ok(Some(series::stored(path.to_owned(), file.size())));
        } else if let Some(file) =
            self.unpacked_tree_containing(path).and_then(|tree| tree.stored(path))
        {
            return file.map(Some);
        }
        Ok(self
            .stores_for(path)?
            .map_or_else(|| local_file_metadata(path), |stores| stores.find(path))?)
    }
}

fn list_local_dir(dir: &Path) -> io::Result<FolderListing> {
    let mut folder = FolderListing::default();
    for entry in fs::read_dir(if dir.as_os_str().is_empty() { Path::new(".") } else { dir })? {
        let entry = entry?;
        let path = dir.join(entry.file_name());
        match entry.file_type()? {
            kind if kind.is_file() => folder.files.extend(local_file_metadata(&path)?),
            kind if kind.is_dir() => folder.folders.push(path),
            _ => folder.others.push(path),
        }
    }
    Ok(folder)
}

/// Describes the regular file at `path`, or returns `None` if there is none.
fn local_file_metadata(path: &Path) -> io::Result<Option<Stored>> {
    let metadata = match path.metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        metadata => metadata?,
    };
    let (bytes, modified) = (metadata.len(), metadata.modified()?.into());
    Ok(metadata.is_file().then(|| Stored { path: path.to_path_buf(), bytes, modified }))
}
