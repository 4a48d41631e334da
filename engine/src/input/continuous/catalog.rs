//! Lists runs, bases and pieces. A reader lists only the folders that it needs, however long the
//! archive is.

use std::{
    cmp::Reverse,
    io,
    path::{Path, PathBuf},
};

use super::{
    ArchivedLogFile, BaseSnapshot, ClockChangeNote, FORMAT, WalArchiverRun, names::noted_index,
    order,
};
use crate::input::archive::{Error, FolderListing, Listed, Unpacking};

/// Whether `path` is a continuous archive, or one run of it.
pub fn is_continuous(path: &Path, unpacking: &Unpacking) -> bool {
    run_folders(path, unpacking).is_ok_and(|folders| !folders.is_empty())
}

/// The folders of the runs in `path`, or `path` itself if it is a run. They may have any version of
/// the format.
fn run_folders(path: &Path, unpacking: &Unpacking) -> Result<Vec<PathBuf>, Error> {
    let mut folders = match unpacking.stores_for(path)? {
        _ if unpacking.cached_series(path).is_some() => {
            unpacking.list_folder(path, Listed::FilesAndFolders)?.folders
        }
        None if !path.is_dir() => Vec::new(),
        _ if WalArchiverRun::format_of(path).is_some() => vec![path.to_owned()],
        Some(stores) => stores.folders(path)?,
        None => unpacking.list_folder(path, Listed::FilesAndFolders)?.folders,
    };
    folders.retain(|folder| WalArchiverRun::format_of(folder).is_some());
    Ok(folders)
}

/// The runs at `path`, the oldest first.
pub fn list_archive_runs(path: &Path, unpacking: &Unpacking) -> Result<Vec<WalArchiverRun>, Error> {
    let folders = run_folders(path, unpacking)?;
    if let Some(format) = folders
        .iter()
        .filter_map(|folder| WalArchiverRun::format_of(folder))
        .find(|format| *format != FORMAT)
    {
        let message = format!(
            "the continuous archive uses format {format}, but this release supports only format {FORMAT}: use a newer release"
        );
        return Err(Error::Io(io::Error::other(message)));
    }

    let mut runs =
        Vec::from_iter(folders.iter().filter_map(|folder| WalArchiverRun::parse(folder)));
    order::sort(&mut runs, unpacking)?;
    Ok(runs)
}

/// What lies directly in a run, the oldest first.
#[derive(Clone, Debug)]
pub struct ArchiveRunListing {
    pub base_snapshots: Vec<BaseSnapshot>,
    /// For each folder of pieces, the index of the entry that they follow.
    pub wal_dir_starts: Vec<u64>,
    /// The notes about changes of the writer's clock.
    pub steps: Vec<ClockChangeNote>,
    /// The files of the notes about clocks and about bases, each with the index of its entry.
    pub notes: Vec<(u64, PathBuf)>,
    /// The length of all bases and notes.
    pub bytes: u64,
}

impl WalArchiverRun {
    /// Lists the bases, notes and folders of this run, but not the pieces in these folders.
    pub fn contents(&self, unpacking: &Unpacking) -> Result<ArchiveRunListing, Error> {
        let listed = list_or_empty(&self.path, Listed::FilesAndFolders, unpacking)?;
        let mut bases =
            Vec::from_iter(listed.files.iter().filter_map(|file| BaseSnapshot::parse(&file.path)));
        bases.sort_by_key(|base| (base.index, base.time));
        let mut folders =
            Vec::from_iter(listed.folders.iter().filter_map(|folder| Self::parse_folder(folder)));
        folders.sort_unstable();

        let paths = || listed.files.iter().map(|file| &file.path);
        let mut steps = Vec::from_iter(paths().filter_map(|path| ClockChangeNote::parse(path)));
        // A writer that has lost the lock may store a late note with the same number as its
        // successor's start note. The start note wins.
        steps.sort_by_key(|step| (step.number, step.is_measured, Reverse(step.to)));
        steps.dedup_by_key(|step| step.number);

        let notes = paths().filter_map(|path| Some((noted_index(path)?, path.clone()))).collect();
        Ok(ArchiveRunListing {
            base_snapshots: bases,
            wal_dir_starts: folders,
            steps,
            notes,
            bytes: listed.files.iter().map(|file| file.bytes).sum(),
        })
    }

    /// An upper bound of its revisions, because an entry makes at most one. It is 0 without a base.
    pub fn highest_revision(&self, unpacking: &Unpacking) -> Result<i64, Error> {
        let contents = self.contents(unpacking)?;
        let Some(base) = contents.base_snapshots.last() else { return Ok(0) };
        let last = self.last_log_file(&contents, unpacking)?.map_or(0, |piece| piece.end.index);
        Ok(base.revision.saturating_add_unsigned(last.saturating_sub(base.index)))
    }

    /// The piece that reaches furthest.
    pub fn last_log_file(
        &self,
        contents: &ArchiveRunListing,
        unpacking: &Unpacking,
    ) -> Result<Option<ArchivedLogFile>, Error> {
        for &after in contents.wal_dir_starts.iter().rev() {
            let last = list_archived_log_files(&self.folder_for_entries_after(after), unpacking)?
                .into_iter()
                .max_by_key(|piece| piece.end.reach());
            if last.is_some() {
                return Ok(last);
            }
        }
        Ok(None)
    }
}

/// The pieces in `folder`, in order. A merged piece comes before its parts.
pub fn list_archived_log_files(
    folder: &Path,
    unpacking: &Unpacking,
) -> Result<Vec<ArchivedLogFile>, Error> {
    let mut pieces = Vec::from_iter(
        list_or_empty(folder, Listed::Files, unpacking)?
            .files
            .iter()
            .filter_map(ArchivedLogFile::parse),
    );
    pieces.sort_by_key(|piece| (piece.preceding_index, Reverse(piece.end.reach())));
    Ok(pieces)
}

/// Groups sorted pieces. Each group is a piece that reaches further than all before it, with the
/// following pieces that it covers.
pub fn group_by_covering_file(
    pieces: Vec<ArchivedLogFile>,
) -> Vec<(ArchivedLogFile, Vec<ArchivedLogFile>)> {
    let mut groups: Vec<(ArchivedLogFile, Vec<ArchivedLogFile>)> = Vec::new();
    for piece in pieces {
        match groups.last_mut() {
            Some((last, covered)) if piece.end.reach() <= last.end.reach() => covered.push(piece),
            _ => groups.push((piece, Vec::new())),
        }
    }
    groups
}

/// Lists a folder. As in an object store, a folder that the writer has just removed is empty.
fn list_or_empty(
    path: &Path,
    listed: Listed,
    unpacking: &Unpacking,
) -> Result<FolderListing, Error> {
    match unpacking.list_folder(path, listed) {
        Err(error) if error.is_gone() => Ok(FolderListing::default()),
        listing => listing,
    }
}
