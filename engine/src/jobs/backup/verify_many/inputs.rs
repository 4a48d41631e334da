//! Turns a path into the inputs that this shard verifies: the path itself, or the backups below it.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use super::Options;
use crate::{
    base::progress::Progress,
    error::Error,
    input::archive::{self, is_local, is_url},
    input::continuous::WalArchiverRun,
    input::datadir::{self, locate},
    input::member,
    input::shelf::{DeltaChain, backup_job_pattern},
    jobs::backup::catalog::{Companion, Depth, Role, Shelf},
};

pub(super) struct InputToVerify {
    pub path: PathBuf,
    /// Identifies the backup job that made the input.
    pub series: PathBuf,
    /// The delta snapshots that continue the input. An error says why the path cannot be listed.
    pub delta_chain: Result<Option<Arc<DeltaChain>>, Error>,
}

/// Finds the inputs for one of the paths that the caller gave.
pub(super) struct InputFinder<'f> {
    pub path: &'f Path,
    pub is_only_path: bool,
    pub options: &'f Options,
    pub progress: &'f dyn Progress,
}

impl InputFinder<'_> {
    /// Returns the backups below the path if it is a directory of backups, and otherwise the path
    /// itself. Other files there go to `companions`.
    pub fn find_inputs(&self, companions: &mut Vec<Companion>) -> Vec<InputToVerify> {
        match self.list_backup_dir() {
            Ok(Some(backup_dir)) => self.inputs_in_backup_dir(backup_dir, companions),
            Ok(None) => Vec::from_iter(self.path_as_single_input(None)),
            Err(error) => Vec::from_iter(self.path_as_single_input(Some(error))),
        }
    }

    /// Lists the backups of this shard below the path. Returns `None` if the path is not a
    /// directory of backups. Its verification then says what it is.
    fn list_backup_dir(&self) -> Result<Option<Shelf>, Error> {
        let reading = &self.options.each.reading;
        if !self.may_be_backup_dir()? || member::is_continuous(self.path, &reading.unpacking) {
            return Ok(None);
        }

        let is_wanted = |backup: &Path| self.is_in_shard(&self.relative_series_of(backup));
        let listing = match Shelf::only(&is_wanted, self.path, Depth::All, reading, self.progress) {
            Ok(listing) => listing,
            // A URL whose list is denied may be the name of a missing object.
            Err(error) if error.archive().is_some_and(archive::Error::is_denied) => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        };

        let has_other_shards = listing.has_unwanted;
        let has_archives =
            self.options.includes_continuous_archives() && !listing.archives.is_empty();
        let has_backups = listing.items.iter().any(|item| item.role != Role::DataDir);
        Ok((has_other_shards || has_archives || has_backups).then_some(listing))
    }

    /// Whether the path may hold backups: it is a URL that names no object, or a directory that has
    /// no db and is not part of a data dir.
    fn may_be_backup_dir(&self) -> Result<bool, Error> {
        if is_url(self.path) {
            let object = self.options.each.reading.unpacking.file_metadata(self.path);
            return Ok(matches!(object, Ok(None)));
        }

        match locate(self.path) {
            // The db in a member's `snap` directory is not a backup: it needs its WAL.
            Err(datadir::Error::NoDatabase { .. }) => {
                let is_inside_data_dir = datadir::data_dir_of(&self.path.join("db")).is_some();
                Ok(!is_inside_data_dir)
            }
            Err(datadir::Error::Io(error)) if is_local(self.path) => Err(error.into()),
            _ => Ok(false),
        }
    }

    /// Returns the backups in `backup_dir`, and its continuous archives if they are verified too.
    /// Files that belong to none of them go to `companions`.
    fn inputs_in_backup_dir(
        &self,
        backup_dir: Shelf,
        companions: &mut Vec<Companion>,
    ) -> Vec<InputToVerify> {
        let includes_archives = self.options.includes_continuous_archives();

        for file in backup_dir.companions {
            let is_verified_with_archive =
                WalArchiverRun::format_of(&file.path).is_some() && includes_archives;
            if !is_verified_with_archive && !file.is_paired {
                companions.push(file);
            }
        }

        let mut inputs = Vec::new();
        for backup in backup_dir.items {
            let path = backup.file.path;
            let series = self.series_root().join(self.relative_series_of(&path));
            inputs.push(InputToVerify { path, series, delta_chain: Ok(backup.chain) });
        }
        for path in backup_dir.archives {
            if includes_archives && self.is_in_shard(self.strip_series_root(&path)) {
                inputs.push(InputToVerify { series: path.clone(), path, delta_chain: Ok(None) });
            }
        }
        inputs
    }

    /// Returns the path itself as an input, or `None` if it belongs to another shard. A path that
    /// is missing or cannot be listed belongs to every shard.
    fn path_as_single_input(&self, listing_error: Option<Error>) -> Option<InputToVerify> {
        let Self { path, options, .. } = *self;
        let unpacking = &options.each.reading.unpacking;

        let is_archive =
            options.includes_continuous_archives() && member::is_continuous(path, unpacking);
        let series = if is_archive { path.to_owned() } else { series_of(path, path) };
        if let Some(error) = listing_error {
            return Some(InputToVerify { path: path.to_owned(), series, delta_chain: Err(error) });
        }

        // Each shard must fail if the backup directory is missing.
        let input_exists = || {
            is_archive
                || path.join("member").is_dir()
                || matches!(unpacking.file_metadata(path), Ok(Some(_)))
        };
        if !self.is_in_shard(&series) && input_exists() {
            return None;
        }

        Some(InputToVerify { path: path.to_owned(), series, delta_chain: Ok(None) })
    }

    fn is_in_shard(&self, series: &Path) -> bool {
        self.options.shard.is_none_or(|shard| shard.contains(series))
    }

    /// Returns the prefix that is left out when a series is assigned to a shard, because shards may
    /// mount one backup directory at different places. If there are several paths, the prefix is
    /// empty, since the path then tells the series apart.
    fn series_root(&self) -> &Path {
        if self.is_only_path { self.path } else { Path::new("") }
    }

    fn strip_series_root<'p>(&self, path: &'p Path) -> &'p Path {
        path.strip_prefix(self.series_root()).unwrap_or(path)
    }

    fn relative_series_of(&self, backup: &Path) -> PathBuf {
        series_of(backup, self.strip_series_root(backup))
    }
}

/// Returns the pattern that `name` shares with the other backups of its series. A directory keeps
/// its own name, because `cluster-1` and `cluster-2` are not two backups of one series.
fn series_of(path_on_disk: &Path, name: &Path) -> PathBuf {
    if path_on_disk.is_dir() {
        backup_job_pattern(&name.join("member")).with_file_name("")
    } else {
        backup_job_pattern(name)
    }
}
