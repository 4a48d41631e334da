//! Applies the log of a restored cluster to the backup that it was restored from.

use std::path::Path;

use super::{Error, Opened, Options, open::with_log};
use crate::{
    base::progress::Progress,
    input::datadir::Located,
    input::replay::{self, restored},
};

/// If `opened` is a file to which a restored log could not be applied, applies it as after a restore. Only does so if the
/// log shows the bump and leaves no doubt, because the caller takes the revisions for those of the cluster.
pub(super) fn if_restored(
    opened: Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let is_restored = opened.wal().is_some_and(|wal| wal.restored.is_some());
    let is_open = is_restored && opened.not_replayed().is_some() && !options.from_wal;
    let (Some(raft), Some(files), Ok(db), true) =
        (opened.raft_files(), opened.files(), opened.database(), is_open)
    else {
        return Ok(opened);
    };
    let start = match restored::origin(&[db], raft.as_log(), None, progress) {
        Ok(Ok(origin)) if origin.bump.is_some() && origin.is_usual => origin.start,
        Err(replay::Error::Interrupted(interrupted)) => return Err(interrupted.into()),
        _ => return Ok(opened),
    };
    Ok(opened.restored(&files.wal_dir, start, options, progress)?.unwrap_or(opened))
}

impl Opened {
    /// This file as a restore that began at revision `start` left it, with the log in `wal_dir` applied. Returns `None` if
    /// its pages cannot be changed.
    pub(crate) fn restored(
        &self,
        wal_dir: &Path,
        start: i64,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let files = options.unpacking.log_files(&self.located.db, wal_dir)?;
        let raft = options.raft_files(&files).map_err(Error::Wal)?;
        let Ok(patched) = restored::image(&self.database()?, raft.as_log(), start) else {
            return Ok(None);
        };
        let located = Located { member: None, ..self.located.clone() };
        let db = (Some(self.changed(&patched)?), self.outline.clone());
        let restored = with_log(located, (files, false), db, options, progress)?;
        Ok(Some(Self { base_file: self.base_file(), ..restored }))
    }

    /// A copy of this state without its log, as if it were a backup at `path`.
    pub(crate) fn as_backup(&self, path: &Path) -> Result<Self, Error> {
        let copy = self.source.try_clone().map_err(|source| self.moved(source))?;
        Ok(Self {
            outline: self.outline.clone(),
            base_file: self.base_file(),
            ..Self::alone(Located::file(path), copy)
        })
    }

    /// A copy of this state with the log in `wal_dir` applied, which must continue from it.
    pub(crate) fn extended(
        &self,
        wal_dir: &Path,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let files = options.unpacking.log_files(&self.located.db, wal_dir)?;
        let copy = self.source.try_clone().map_err(|source| self.moved(source))?;
        let located = Located { member: None, ..self.located.clone() };
        let db = (Some(copy), self.outline.clone());
        let extended = with_log(located, (files, true), db, options, progress)?;
        Ok(Self { base_file: self.base_file(), ..extended })
    }
}
