//! Copies the deleted db of the running etcd, which the kernel frees when its last user exits.

use std::{
    fs::File,
    io::{self, Seek as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use etcdsnap_engine::{
    jobs::node::Node,
    staging::{Stage, parent},
};

use super::files::{doing, private_directory, rename};

pub(super) struct DeletedDb {
    original: File,
    copy: File,
    copy_path: PathBuf,
}

impl DeletedDb {
    /// Copies the db while etcd still runs, so that a full disk fails the command before the stop.
    pub fn copy_before_stop(node: &Node, path: &Path) -> Result<Self> {
        let link = node
            .deleted_db()
            .context("cannot read the deleted db, because etcd has already closed the file")?;
        let original = File::open(&link).with_context(doing("open", &link))?;

        private_directory(parent(path), node.owner)?;
        let stage = Stage::file(path)?;
        let mut db =
            Self { original, copy: stage.handle().try_clone()?, copy_path: path.to_owned() };
        db.overwrite_copy().with_context(doing("write", path))?;
        stage.commit_new()?;

        Ok(db)
    }

    /// The first copy may be inconsistent, and lacks etcd's last commits.
    pub fn copy_after_stop(mut self) -> Result<()> {
        self.overwrite_copy().with_context(doing("write", &self.copy_path))
    }

    fn overwrite_copy(&mut self) -> io::Result<()> {
        self.original.rewind()?;
        self.copy.rewind()?;
        io::copy(&mut self.original, &mut self.copy)?;
        self.copy.sync_all()
    }
}

/// Moves the `copy` to the rest of the old data.
pub(super) fn move_copy_aside(copy: &Path, aside_dir: &Path) -> Result<()> {
    private_directory(aside_dir, None)?;
    rename(copy, &aside_dir.join("deleted.db"))
}
