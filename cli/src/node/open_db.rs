//! Copies the db that the running etcd uses outside its data dir. The kernel frees a deleted db
//! when etcd exits, and nothing leads to one beneath a mount.

use std::{
    fs::{self, File},
    io::{self, Seek as _},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use etcdsnap_engine::internal::{
    node::Node,
    staging::{Stage, copy_selinux_label, parent, sync_directory},
};

use super::{
    files::{ensure_private_dir, error_context, path_in, rename, require_unused, unused_path},
    owning,
    plan::DbCopy,
};

/// An open handle to the db that etcd uses, which keeps the file readable after etcd has exited.
pub(super) struct OpenDb {
    original: File,
    copy: File,
    copy_path: PathBuf,
}

impl OpenDb {
    /// Copies the db while etcd still runs, so that a full disk fails the command before the stop.
    pub fn copy_before_stop(node: &Node, planned: &DbCopy) -> Result<Self> {
        let detached = node
            .detached_db()
            .context("cannot copy the db that etcd was using, because etcd has closed the file")?;
        let link = &detached.link;
        let original = File::open(link).with_context(error_context("open", link))?;

        ensure_private_dir(parent(&planned.path), node.owner)?;
        let path = planned.on_other_disk.as_ref().unwrap_or(&planned.path);
        let stage = Stage::file(path)?;
        let mut db = Self { original, copy: stage.handle().try_clone()?, copy_path: path.clone() };
        db.overwrite_copy().with_context(error_context("write", path))?;
        stage.commit_new()?;

        if planned.on_other_disk.is_some() {
            let linked = path.canonicalize().and_then(|copy| symlink(copy, &planned.path));
            linked.with_context(error_context("create", &planned.path))?;
            sync_directory(parent(&planned.path))?;
        }
        Ok(db)
    }

    /// Copies the db again, because the first copy may be inconsistent, and lacks etcd's last
    /// commits.
    pub fn copy_after_stop(mut self) -> Result<()> {
        self.overwrite_copy().with_context(error_context("write", &self.copy_path))
    }

    fn overwrite_copy(&mut self) -> io::Result<()> {
        self.original.rewind()?;
        self.copy.rewind()?;
        io::copy(&mut self.original, &mut self.copy)?;
        self.copy.sync_all()
    }
}

/// Moves the db copies in the data dir to the rest of the old data. `own` is the copy that this
/// command has made, and the others are from earlier stops.
pub(super) fn move_copies_aside(node: &Node, own: Option<&DbCopy>, aside_dir: &Path) -> Result<()> {
    let entries = fs::read_dir(&node.data_dir).into_iter().flatten().flatten();
    for copy in entries.map(|entry| entry.path()).filter(|path| DbCopy::has_copy_name(path)) {
        ensure_private_dir(aside_dir, None)?;
        let is_own = own.is_some_and(|own| own.path == copy);
        let target = if is_own { aside_dir.join("deleted.db") } else { path_in(aside_dir, &copy) };
        rename(&copy, &target)?;
    }
    Ok(())
}

/// Gives `copy` the name of the node's db. Another file with that name is kept beside the copy.
pub(super) fn return_db(node: &Node, copy: &DbCopy) -> Result<String> {
    require_unused(node)?;
    let snap_dir = node.member_dir().join("snap");
    let db = snap_dir.join("db");
    ensure_private_dir(&snap_dir, node.owner)?;
    owning::hand_over(&copy.path, node.owner)?;
    copy_selinux_label(&snap_dir, &copy.path)?;

    let mut outcome = format!("moved {} to {}", copy.path.display(), db.display());
    if db.symlink_metadata().is_ok() {
        let kept = unused_path(&node.data_dir.join("replaced.db"));
        rename(&db, &kept)?;
        outcome += &format!(", and the file that had taken its place to {}", kept.display());
    }
    rename(&copy.path, &db)?;
    Ok(outcome)
}
