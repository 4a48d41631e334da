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
    input::{
        archive::is_local,
        container::ReadAt,
        datadir::is_there,
        member::{DbOnDisk, Opened},
    },
    jobs::reading::input::archive_error_at,
    keyspace::snapshot::{Digest, Verification},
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

/// Hashes the files of `input` in parallel. A plain snapshot is not hashed again if its
/// `verification` has the digest.
pub(in crate::jobs) fn files(
    input: &Opened,
    verification: Option<&Verification>,
    progress: &dyn Progress,
) -> Result<Vec<FileFact>, Error> {
    let db_path =
        if input.is_packed_member() { &input.located().path } else { &input.located().db };
    // The hash of an archive covers the member's files in it.
    let member = input.member_files().filter(|_| !input.is_packed_member());
    // A member may have lost its db.
    let mut paths =
        Vec::from_iter((member.is_none() || is_there(db_path)?).then(|| db_path.clone()));
    if let Some(member) = member {
        paths.extend(member.snapfiles.iter().rev().map(|(_, path)| path.clone()));
        paths.extend(member.segments.iter().map(|(_, path)| path.clone()));
    }

    let file_len = |path: &PathBuf| path.metadata().map_or(0, |file| file.len());
    progress.begin("hash", paths.iter().map(file_len).sum());

    let is_plain_file = input.unpacked().is_none()
        && input.located().member.is_none()
        && !input.is_backup_series()
        && matches!(input.db_on_disk(), DbOnDisk::Unchanged);
    let verified_hasher =
        verification.and_then(|it| it.file_hasher.as_ref()).filter(|_| is_plain_file);
    let hash = |path: &PathBuf| match input.unpacked().filter(|_| path == db_path) {
        Some(unpacked) => hash_file(path, unpacked.archive.stored(), None, progress),
        None => {
            let file = Pieces::open(path).map_err(archive_error_at(path))?;
            hash_file(path, &file, verified_hasher.filter(|_| path == db_path), progress)
        }
    };
    parallel::map(&paths, hash).into_iter().collect()
}

/// Hashes `file` and describes it. `prefix_hasher` has already hashed its beginning, or all of it.
fn hash_file(
    path: &Path,
    file: &dyn ReadAt,
    prefix_hasher: Option<&Sha256Hasher>,
    progress: &dyn Progress,
) -> Result<FileFact, Error> {
    const CHUNK_BYTES: u64 = 4 << 20;
    let metadata =
        is_local(path).then(|| path.metadata()).transpose().map_err(archive_error_at(path))?;
    let modified = metadata.and_then(|file| file.modified().ok());

    let mut hasher = prefix_hasher.cloned().unwrap_or_default();
    progress.advance(hasher.len_bytes());
    for offset in (hasher.len_bytes()..file.size()).step_by(CHUNK_BYTES as usize) {
        progress.go_on()?;
        let chunk = file.read(offset..offset + CHUNK_BYTES).map_err(archive_error_at(path))?;
        hasher.add(&chunk);
        progress.advance(chunk.len() as u64);
    }

    let sha256 = hasher.digest();
    Ok(FileFact { path: path.to_path_buf(), bytes: file.size(), modified, sha256 })
}
