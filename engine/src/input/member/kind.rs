//! Decides what an input is, so that no caller has to guess that from a path.

use std::{path::Path, sync::Arc};

use super::{
    Error, Options,
    chain_directory::{GardenerBackupDir, chain_ending_with_delta},
    is_continuous,
};
use crate::input::{
    archive::{self, PackedMember, Unpacking, is_url},
    datadir::{self, Located, locate},
    shelf::DeltaChain,
};

/// What a path is.
#[derive(Debug)]
pub(crate) enum InputKind {
    /// One file, one object, or standard input. While it is unpacked, a tar or zip archive has the
    /// kind of its content.
    File,
    /// A data dir or a member dir.
    Member(Located),
    /// A member in a tar or zip file.
    PackedMember(Arc<PackedMember>),
    /// A chain of etcd-backup-restore, named by one of its files.
    SnapshotWithDeltas(Arc<DeltaChain>),
    /// A folder of such chains.
    DirOfSnapshotsAndDeltas(GardenerBackupDir),
    /// A continuous archive, or one of its runs.
    ContinuousArchive,
}

impl InputKind {
    /// Determines what `path` is. For a URL, this asks the store whether it names an object.
    ///
    /// # Errors
    /// If the path has none of these kinds.
    pub fn of(path: &Path, options: &Options) -> Result<Self, Error> {
        let kind = Self::detect_without_probing_url(path, options)?;
        if matches!(kind, Self::File) && is_url_without_object(path, &options.unpacking) {
            return Ok(
                Self::detect_multi_file_backup(path, &options.unpacking).unwrap_or(Self::File)
            );
        }
        Ok(kind)
    }

    /// Whether `path` is a directory or a prefix that has none of these kinds.
    pub fn is_plain_directory(path: &Path, options: &Options) -> bool {
        match Self::of(path, options) {
            Ok(Self::File) => is_url_without_object(path, &options.unpacking),
            kind => matches!(kind, Err(Error::Locate(datadir::Error::NoDatabase { .. }))),
        }
    }

    /// Like [`InputKind::of`], but assumes that a URL names an object, which saves a request if it
    /// does.
    pub(super) fn detect_without_probing_url(
        path: &Path,
        options: &Options,
    ) -> Result<Self, Error> {
        let unpacking = &options.unpacking;
        if let Some(chain) = &options.job.preselected_delta_chain {
            return Ok(Self::SnapshotWithDeltas(Arc::clone(chain)));
        }
        if let Some(chain) = chain_ending_with_delta(path, unpacking) {
            return Ok(Self::SnapshotWithDeltas(Arc::new(chain)));
        }

        if let Some(member) = unpacking.cached_packed_member(path) {
            return Ok(Self::PackedMember(member));
        }
        let is_packed_backup = unpacking.cached_series(path).is_some();
        if is_packed_backup {
            return Self::detect_packed_multi_file_backup(path, unpacking);
        }
        let enclosing_tree = unpacking.unpacked_tree_containing(path);
        if let Some(located) = enclosing_tree.and_then(|dir| dir.locate(path))
            && !path.is_file()
        {
            return Ok(Self::member_or_file(located));
        }

        let is_file_url_or_stdin = archive::is_file(path);
        if is_file_url_or_stdin {
            return Ok(Self::File);
        }
        // The search for a member would visit every directory of the archive.
        if is_continuous(path, unpacking) {
            return Ok(Self::ContinuousArchive);
        }

        match locate(path) {
            Ok(located) => Ok(Self::member_or_file(located)),
            Err(error @ datadir::Error::NoDatabase { .. }) => {
                GardenerBackupDir::scan(path, unpacking)
                    .map(Self::DirOfSnapshotsAndDeltas)
                    .ok_or(error.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn member_or_file(located: Located) -> Self {
        if located.member.is_some() { Self::Member(located) } else { Self::File }
    }

    /// Recognises a continuous archive or a directory of etcd-backup-restore.
    pub(super) fn detect_multi_file_backup(dir: &Path, unpacking: &Unpacking) -> Option<Self> {
        if is_continuous(dir, unpacking) {
            return Some(Self::ContinuousArchive);
        }
        GardenerBackupDir::scan(dir, unpacking).map(Self::DirOfSnapshotsAndDeltas)
    }

    /// Determines the kind of the backup that was unpacked from `path`. It was unpacked because it
    /// has the files of a continuous archive or of a delta chain, so only the full snapshot can be
    /// missing.
    pub(super) fn detect_packed_multi_file_backup(
        path: &Path,
        unpacking: &Unpacking,
    ) -> Result<Self, Error> {
        Self::detect_multi_file_backup(path, unpacking).ok_or_else(|| {
            let message = "the tar or zip file contains deltas but no full snapshot";
            Error::from_archive_error(path, archive::Error::NoBackup(message.to_owned()))
        })
    }
}

fn is_url_without_object(path: &Path, unpacking: &Unpacking) -> bool {
    is_url(path) && matches!(unpacking.file_metadata(path), Ok(None))
}

/// Ranks an input by how likely it is to have a WAL. Among several inputs, the options about a WAL
/// apply to those with the highest rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WalLikelihood {
    File,
    BackupDir,
    /// A data dir, or a directory that may have been one.
    PossibleDataDir,
}

impl WalLikelihood {
    pub fn of(path: &Path, options: &Options) -> Self {
        let is_file_url_or_stdin = archive::is_file(path);
        if is_file_url_or_stdin {
            return Self::File;
        }

        let is_backup_dir = match InputKind::of(path, options) {
            Ok(InputKind::ContinuousArchive | InputKind::DirOfSnapshotsAndDeltas(_)) => true,
            Err(Error::Locate(datadir::Error::NoDatabase {
                nearby: files_found_instead, ..
            })) => files_found_instead.may_have_backups(path),
            _ => false,
        };
        if is_backup_dir { Self::BackupDir } else { Self::PossibleDataDir }
    }
}
