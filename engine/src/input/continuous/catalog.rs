//! Lists runs, bases and pieces. A reader lists only the folders that it needs, however long the archive is.

use std::{
    cmp::Reverse,
    io,
    path::{Path, PathBuf},
};

use super::{Base, FORMAT, Piece, Run, Step, names::noted_index, order};
use crate::base::collections::SharedSort;
use crate::input::archive::{Error, Folder, Unpacking};

/// Whether `path` is a continuous archive, or one run of it.
pub fn is_continuous(path: &Path, unpacking: &Unpacking) -> bool {
    run_folders(path, unpacking).is_ok_and(|folders| !folders.is_empty())
}

fn run_folders(path: &Path, unpacking: &Unpacking) -> Result<Vec<PathBuf>, Error> {
    let mut folders = match unpacking.stores_for(path)? {
        _ if unpacking.series_in(path).is_some() => unpacking.folder(path, true)?.folders,
        None if !path.is_dir() => Vec::new(),
        _ if Run::format_of(path).is_some() => vec![path.to_owned()],
        Some(stores) => stores.folders(path)?,
        None => unpacking.folder(path, true)?.folders,
    };
    folders.retain(|folder| Run::format_of(folder).is_some());
    Ok(folders)
}

/// The runs at `path`, the oldest first.
pub fn runs(path: &Path, unpacking: &Unpacking) -> Result<Vec<Run>, Error> {
    let folders = run_folders(path, unpacking)?;
    if let Some(format) =
        folders.iter().filter_map(|folder| Run::format_of(folder)).find(|format| *format != FORMAT)
    {
        let message = format!(
            "the continuous archive uses format {format}, but this release supports only format {FORMAT}: use a newer release"
        );
        return Err(Error::Io(io::Error::other(message)));
    }
    let mut runs = Vec::from_iter(folders.iter().filter_map(|folder| Run::parse(folder)));
    order::sort(&mut runs, unpacking)?;
    Ok(runs)
}

/// What lies directly in a run, the oldest first.
#[derive(Clone, Debug)]
pub struct Contents {
    pub bases: Vec<Base>,
    /// For each folder of pieces, the entry that they follow.
    pub folders: Vec<u64>,
    pub steps: Vec<Step>,
    /// The files of the steps and those about the bases, each with its entry.
    pub notes: Vec<(u64, PathBuf)>,
    /// The length of all bases and notes.
    pub bytes: u64,
}

impl Run {
    pub fn contents(&self, unpacking: &Unpacking) -> Result<Contents, Error> {
        let listed = list(&self.path, true, unpacking)?;
        let mut bases =
            Vec::from_iter(listed.files.iter().filter_map(|file| Base::parse(&file.path)));
        bases.shared_sort_by_key(|base| (base.index, base.time));
        let mut folders =
            Vec::from_iter(listed.folders.iter().filter_map(|folder| Self::parse_folder(folder)));
        folders.sort_unstable();
        let paths = || listed.files.iter().map(|file| &file.path);
        let mut steps = Vec::from_iter(paths().filter_map(|path| Step::parse(path)));
        // The late note of a deposed writer has the number of its successor's start.
        steps.shared_sort_by_key(|step| (step.number, step.is_measured, Reverse(step.to)));
        steps.dedup_by_key(|step| step.number);
        let notes = paths().filter_map(|path| Some((noted_index(path)?, path.clone()))).collect();
        Ok(Contents {
            bases,
            folders,
            steps,
            notes,
            bytes: listed.files.iter().map(|file| file.bytes).sum(),
        })
    }

    /// An upper bound of its revisions, because an entry makes at most one. It is 0 without a base.
    pub fn highest_revision(&self, unpacking: &Unpacking) -> Result<i64, Error> {
        let contents = self.contents(unpacking)?;
        let Some(base) = contents.bases.last() else { return Ok(0) };
        let last = self.last_piece(&contents, unpacking)?.map_or(0, |piece| piece.end.index);
        Ok(base.revision.saturating_add_unsigned(last.saturating_sub(base.index)))
    }

    /// The piece that reaches furthest.
    pub fn last_piece(
        &self,
        contents: &Contents,
        unpacking: &Unpacking,
    ) -> Result<Option<Piece>, Error> {
        for &after in contents.folders.iter().rev() {
            let last = pieces(&self.folder(after), unpacking)?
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
pub fn pieces(folder: &Path, unpacking: &Unpacking) -> Result<Vec<Piece>, Error> {
    let mut pieces =
        Vec::from_iter(list(folder, false, unpacking)?.files.iter().filter_map(Piece::parse));
    pieces.shared_sort_by_key(|piece| (piece.after, Reverse(piece.end.reach())));
    Ok(pieces)
}

/// Groups sorted pieces: each that adds something, with those that it covers.
pub fn uncovered(pieces: Vec<Piece>) -> Vec<(Piece, Vec<Piece>)> {
    let mut groups: Vec<(Piece, Vec<Piece>)> = Vec::new();
    for piece in pieces {
        match groups.last_mut() {
            Some((last, covered)) if piece.end.reach() <= last.end.reach() => covered.push(piece),
            _ => groups.push((piece, Vec::new())),
        }
    }
    groups
}

/// As in an object store, a folder that the writer has just removed is an empty one.
fn list(path: &Path, with_folders: bool, unpacking: &Unpacking) -> Result<Folder, Error> {
    match unpacking.folder(path, with_folders) {
        Err(error) if error.is_gone() => Ok(Folder::default()),
        listed => listed,
    }
}
