//! Where and how the jobs `save` and `save-live` write their snapshots.
//!
//! At the user's destination, each snapshot gets a new, random and hidden name. So it cannot replace a backup, a
//! `prune` that runs meanwhile does not count it, and only that name is ever removed.

use std::{
    ffi::OsString,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use etcdsnap_engine::{archive::Stores, internal::archive::is_url, jobs::save::is_shelf};
use ring::rand::SystemRandom;
use tempfile::TempDir;

use super::{command::Variables, contender::Contender};

/// The options of `save`.
#[derive(Clone, Debug, Default)]
pub struct Saving {
    /// Flags for compression and encryption, apart from a level.
    pub flags: Vec<OsString>,
    /// The levels of compression. A save takes only one, but the job `compress` compares several.
    pub levels: Vec<i32>,
    /// The variable with the passphrase, if there is one.
    pub variables: Variables,
    /// Whether the flags ask for encryption.
    pub is_encrypted: bool,
    /// The output as the user would pass it to `save`; `None` for the working directory.
    pub destination: Option<PathBuf>,
    /// Removes the objects. It must still work after the caller has cancelled.
    pub stores: Option<Arc<dyn Stores>>,
}

/// The file or object that a save creates.
#[derive(Clone, Debug)]
pub enum Output {
    /// A file, and the directory that was created for it.
    File(PathBuf, Arc<TempDir>),
    /// An object in a store.
    Object(PathBuf, Arc<dyn Stores>),
}

impl Saving {
    /// Whether the user has passed an option that only `save` uses.
    pub fn is_requested(&self) -> bool {
        !self.flags.is_empty() || self.destination.is_some()
    }

    /// Chooses the output. `work` is the working directory.
    pub(super) fn output(&self, work: &Path) -> Result<Output> {
        let Some(destination) = &self.destination else {
            return Output::file_in(work, "snapshot.db");
        };
        let text = destination.to_str().context("the destination is not valid UTF-8")?;
        ensure!(text != "-", "the destination must be a directory, a file or a URL");

        let is_bucket_root = is_url(destination) && text.matches('/').count() == 2;
        let (dir, name) = match text.rsplit_once('/') {
            // As in `save`, a snapshot in a directory is compressed.
            _ if is_shelf(destination) || destination.is_dir() || is_bucket_root => {
                let name =
                    if self.is_encrypted { "snapshot.db.zst.age" } else { "snapshot.db.zst" };
                (text.trim_end_matches('/'), name)
            }
            split => split.unwrap_or((".", text)),
        };
        if is_url(destination) {
            let stores = self.stores.clone().context("this build cannot use object stores")?;
            let random = ring::rand::generate(&SystemRandom::new())
                .map_err(|_| anyhow!("the system provides no random numbers"))?;
            let random = u128::from_le_bytes(random.expose());
            let url = format!("{dir}/.etcdsnap-bench-{random:032x}-{name}");
            return Ok(Output::Object(url.into(), stores));
        }

        ensure!(
            fs::metadata(destination).map_or(true, |found| found.is_file() || found.is_dir()),
            "{text}: the destination must be a directory, a regular file or a URL"
        );
        let dir = fs::canonicalize(format!("{dir}/")).with_context(|| format!("open {dir}/"))?;
        ensure!(
            !self.is_encrypted || !work.canonicalize()?.starts_with(&dir),
            "the working directory holds unencrypted copies, so it must not be in the destination {}: choose another one with --dir",
            dir.display()
        );
        Output::file_in(&dir, name)
    }

    /// Completes a `save` command of this program with `output` and the options.
    pub(super) fn apply(&self, mut save: Contender, output: &Output) -> Contender {
        save.variables.0.extend(self.variables.0.clone());
        save.saved = Some(output.clone());
        let level = self.levels.first().map(|level| format!("--compress={level}"));
        save.with([output.path()]).with(&self.flags).with(level)
    }
}

impl Output {
    fn file_in(parent: &Path, name: &str) -> Result<Self> {
        let dir = private_dir(parent, ".etcdsnap-bench-")?;
        Ok(Self::File(std::path::absolute(dir.path().join(name))?, Arc::new(dir)))
    }

    fn path(&self) -> &Path {
        let (Self::File(path, _) | Self::Object(path, _)) = self;
        path
    }

    /// Removes the snapshot if it exists, and returns its size if that is known.
    pub fn remove(&self) -> Result<Option<u64>> {
        let removed = match self {
            Self::File(path, _dir) => remove_file(path),
            Self::Object(url, stores) => match stores.find(url) {
                // In a bucket with versions, even the deletion of a missing object leaves a marker.
                Ok(None) => Ok(None),
                // The credentials may allow a deletion, but no read.
                found => stores.delete(url).map(|()| found.ok().flatten().map(|it| it.bytes)),
            },
        };
        removed.with_context(|| format!("remove {} yourself if it exists", self.path().display()))
    }
}

fn remove_file(path: &Path) -> io::Result<Option<u64>> {
    match fs::metadata(path) {
        Ok(file) => fs::remove_file(path).map(|()| Some(file.len())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Creates a directory that other users cannot enter, because other programs write the content of the input with their usual permissions.
pub fn private_dir(parent: &Path, prefix: &str) -> Result<TempDir> {
    tempfile::Builder::new()
        .prefix(prefix)
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(parent)
        .with_context(|| {
            format!(
                "cannot create a directory in {}; choose another one with --dir",
                parent.display()
            )
        })
}
