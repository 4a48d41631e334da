//! Gives a backup a second name before another one takes its place.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use super::kinds::is_forbidden;
use crate::{
    base::staging::{FileStamp, IoError, Stage, parent, sync_directory},
    error::Error,
    input::shelf::{node_files_path_of, path_for_displaced_backup},
};

/// The file at the name of an output, and the certificate and configuration bundle beside it.
pub(super) struct OldBackup<'o> {
    file: &'o Path,
    bundle: &'o Path,
}

impl<'o> OldBackup<'o> {
    pub fn at(file: &'o Path, bundle: &'o Path) -> Self {
        Self { file, bundle }
    }

    pub fn has_bundle(&self) -> bool {
        self.bundle.is_file()
    }

    /// Returns a path for keeping this backup, which has this `revision`. Neither the path nor the
    /// one for its bundle exists yet.
    pub fn unused_kept_path(&self, revision: Option<i64>) -> PathBuf {
        let mut attempt = 1;
        loop {
            let path = path_for_displaced_backup(self.file, revision, attempt);
            if [&path, &node_files_path_of(&path)].iter().all(|it| it.symlink_metadata().is_err()) {
                return path;
            }
            attempt += 1;
        }
    }

    /// Links or copies the backup and its bundle to the names for `kept`, and then calls `replace`.
    /// If that fails without replacing the backup, the new names are removed again. Otherwise an
    /// old bundle that `replace` left in place is removed.
    ///
    /// A file that this user may neither link nor read is renamed instead.
    pub fn keep_as<T>(
        &self,
        kept: &Path,
        replace: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (file_before, bundle_before) = (FileStamp::of(self.file), FileStamp::of(self.bundle));
        keep_with_bundle(self.file, self.bundle, kept).map_err(|error| {
            error.with_message_prefix("the existing backup cannot be kept, so nothing was written")
        })?;

        let replaced = replace();
        if replaced.is_err() {
            // A file that was renamed gets its name back. If that fails, it stays under the new one.
            let names = [(kept, self.file), (&node_files_path_of(kept), self.bundle)];
            for (new, old) in names.into_iter().filter(|(_, old)| old.symlink_metadata().is_err()) {
                if fs::rename(new, old).is_err() && new.exists() {
                    return replaced;
                }
            }
        }
        if replaced.is_err() && FileStamp::of(self.file) == file_before {
            // Nothing was replaced. A second name that stays does no harm.
            let _ignored = [kept, &node_files_path_of(kept)].map(fs::remove_file);
            return replaced;
        }

        // Only the names tie a bundle to its backup, so the old one would count as part of the new
        // backup.
        if bundle_before.is_some() && FileStamp::of(self.bundle) == bundle_before {
            fs::remove_file(self.bundle).map_err(IoError::at("remove", self.bundle))?;
            sync_directory(parent(self.bundle))?;
        }
        replaced
    }
}

/// Gives `file` the second name `kept`, does the same for `bundle` if it exists, and syncs the
/// directory.
fn keep_with_bundle(file: &Path, bundle: &Path, kept: &Path) -> Result<(), Error> {
    link_or_copy(file, kept)?;
    if bundle.is_file() {
        link_or_copy(bundle, &node_files_path_of(kept))?;
    }
    Ok(sync_directory(parent(kept))?)
}

/// Creates `target` as a hard link to `source`, or else as a copy, because some filesystems have no
/// hard links. Never replaces `target`. If `source` is a symbolic link, the file that it leads to
/// keeps its name.
fn link_or_copy(source: &Path, target: &Path) -> Result<(), Error> {
    if source.canonicalize().and_then(|file| fs::hard_link(file, target)).is_ok() {
        return Ok(());
    }
    if is_forbidden(source) && target.symlink_metadata().is_err() {
        return Ok(fs::rename(source, target).map_err(IoError::at("rename", source))?);
    }

    let stage = Stage::file(target)?;
    copy_with_mtime(source, stage.handle()).map_err(IoError::at("copy", source))?;
    Ok(stage.commit_new()?)
}

fn copy_with_mtime(source: &Path, mut copy: &File) -> io::Result<()> {
    let mut original = File::open(source)?;
    io::copy(&mut original, &mut copy)?;
    copy.set_modified(original.metadata()?.modified()?)
}
