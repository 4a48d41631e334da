//! Hashes the files that were read, so that they can be identified later.

use std::{
    path::{Path, PathBuf},
    time::SystemTime,
};

use crate::{
    base::parallel,
    base::sha256::Sha256Hasher,
    base::{progress::Progress, source::Pieces},
    error::Error,
    input::{archive::is_local, container::ReadAt, datadir::is_there, member::Opened},
    jobs::reading::input::archive_error_at,
    keyspace::snapshot::Digest,
};

/// A file that was read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FileFact {
    /// Its path.
    pub path: PathBuf,
    /// Its length in bytes.
    pub bytes: u64,
    /// Time of the last modification; `None` if the filesystem does not provide it.
    pub modified: Option<SystemTime>,
    /// SHA-256 of its content.
    pub sha256: Digest,
}

/// Hashes the files of `input` in parallel.
pub(in crate::jobs) fn files(
    input: &Opened,
    progress: &dyn Progress,
) -> Result<Vec<FileFact>, Error> {
    let db = if input.is_packed_member() { &input.located().path } else { &input.located().db };
    // The hash of an archive covers the member's files in it.
    let member = input.member_files().filter(|_| !input.is_packed_member());
    // A member may have lost its db.
    let mut paths = Vec::from_iter((member.is_none() || is_there(db)?).then(|| db.clone()));
    if let Some(member) = member {
        paths.extend(member.snapfiles.iter().rev().map(|(_, path)| path.clone()));
        paths.extend(member.segments.iter().map(|(_, path)| path.clone()));
    }
    let bytes = |path: &PathBuf| path.metadata().map_or(0, |file| file.len());
    progress.begin("hash", paths.iter().map(bytes).sum());
    let hash = |path: &PathBuf| match input.unpacked().filter(|_| path == db) {
        Some(unpacked) => hashed(path, unpacked.archive.stored(), progress),
        None => hashed(path, &Pieces::open(path).map_err(archive_error_at(path))?, progress),
    };
    parallel::map(&paths, hash).into_iter().collect()
}

fn hashed(path: &Path, file: &dyn ReadAt, progress: &dyn Progress) -> Result<FileFact, Error> {
    const STEP: u64 = 4 << 20;
    let metadata =
        is_local(path).then(|| path.metadata()).transpose().map_err(archive_error_at(path))?;
    let modified = metadata.and_then(|file| file.modified().ok());
    let mut hasher = Sha256Hasher::default();
    for offset in (0..file.size()).step_by(STEP as usize) {
        progress.go_on()?;
        let step = file.read(offset..offset + STEP).map_err(archive_error_at(path))?;
        hasher.add(&step);
        progress.advance(step.len() as u64);
    }
    let sha256 = hasher.digest();
    Ok(FileFact { path: path.to_path_buf(), bytes: file.size(), modified, sha256 })
}
