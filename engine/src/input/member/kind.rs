//! Decides what an input is. No caller guesses that from a path.

use std::{path::Path, sync::Arc};

use super::{
    Error, Options,
    chained::{self, Links},
    is_continuous,
};
use crate::input::{
    archive::{self, PackedMember, Unpacking, is_url},
    datadir::{self, Located, locate},
    shelf::Chain,
};

/// What a path is.
#[derive(Debug)]
pub(crate) enum InputKind {
    /// One file, one object, or standard input. While it is unpacked, a tar or zip archive has the kind of its content.
    File,
    Member(Located),
    PackedMember(Arc<PackedMember>),
    /// A chain of etcd-backup-restore, named by one of its files.
    Chain(Arc<Chain>),
    /// A folder of such chains.
    Chains(Links),
    /// A continuous archive, or one of its runs.
    Continuous,
}

impl InputKind {
    /// # Errors
    /// If the path has none of these kinds.
    pub fn of(path: &Path, options: &Options) -> Result<Self, Error> {
        let unpacking = &options.unpacking;
        Ok(match Self::presumed(path, options)? {
            Self::File if is_url(path) && matches!(unpacking.stored(path), Ok(None)) => {
                Self::of_folder(path, unpacking).unwrap_or(Self::File)
            }
            kind => kind,
        })
    }

    /// Whether `path` is a directory or a prefix that has none of these kinds.
    #[cfg(feature = "search")]
    pub fn is_plain_folder(path: &Path, options: &Options) -> bool {
        match Self::of(path, options) {
            Ok(Self::File) => is_url(path) && matches!(options.unpacking.stored(path), Ok(None)),
            kind => matches!(kind, Err(Error::Locate(datadir::Error::NoDatabase { .. }))),
        }
    }

    /// Takes a URL for an object, which spares a request if it is one.
    pub(super) fn presumed(path: &Path, options: &Options) -> Result<Self, Error> {
        let unpacking = &options.unpacking;
        if let Some(chain) =
            options.chain.clone().or_else(|| chained::up_to(path, unpacking).map(Arc::new))
        {
            return Ok(Self::Chain(chain));
        } else if let Some(packed) = unpacking.member_in(path) {
            return Ok(Self::PackedMember(packed));
        } else if unpacking.series_in(path).is_some() {
            return Self::of_series(path, unpacking);
        } else if let Some(located) = unpacking.tree(path).and_then(|tree| tree.locate(path))
            && !path.is_file()
        {
            return Ok(if located.member.is_some() { Self::Member(located) } else { Self::File });
        } else if archive::is_file(path) {
            return Ok(Self::File);
        } else if is_continuous(path, unpacking) {
            // The search for a member would visit every folder of the archive.
            return Ok(Self::Continuous);
        }
        match locate(path) {
            Ok(located) if located.member.is_some() => Ok(Self::Member(located)),
            Ok(_) => Ok(Self::File),
            Err(error @ datadir::Error::NoDatabase { .. }) => {
                Links::below(path, unpacking).map(Self::Chains).ok_or(error.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn of_folder(path: &Path, unpacking: &Unpacking) -> Option<Self> {
        let continuous = is_continuous(path, unpacking).then_some(Self::Continuous);
        continuous.or_else(|| Links::below(path, unpacking).map(Self::Chains))
    }

    /// The kind of the series that was unpacked from `path`.
    pub(super) fn of_series(path: &Path, unpacking: &Unpacking) -> Result<Self, Error> {
        let none = || {
            archive::Error::NoBackup(
                "the tar or zip file contains deltas but no full snapshot".to_owned(),
            )
        };
        Self::of_folder(path, unpacking).ok_or_else(|| Error::of_archive(path, none()))
    }
}

/// How strong the claim of an input to the options about a log is, among several inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LogClaim {
    File,
    Folder,
    /// A data dir, or a directory that may have been one.
    Member,
}

impl LogClaim {
    pub fn of(path: &Path, options: &Options) -> Self {
        if archive::is_file(path) {
            return Self::File;
        }
        match InputKind::of(path, options) {
            Ok(InputKind::Continuous | InputKind::Chains(_)) => Self::Folder,
            Err(Error::Locate(datadir::Error::NoDatabase { nearby, .. }))
                if nearby.may_have_backups(path) =>
            {
                Self::Folder
            }
            _ => Self::Member,
        }
    }
}
