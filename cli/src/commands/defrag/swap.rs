//! Replaces the db with its copy, unless another process has the db open.
//!
//! An etcd that starts during the run opens the old file and waits for its lock. After a plain
//! rename, it would serve a file without a name, and lose its writes at the next restart. A check
//! before the rename cannot exclude that, so the swap has these steps, all under the locks of both
//! files:
//!
//! 1. Give the old file a second name.
//! 2. Rename the copy over the db. From now on, nobody can open the old file by the db's name.
//! 3. If another process has the old file open, rename it back.
//! 4. Remove the file that is not the db, and [`invalidate`] it.
//!
//! After a kill at any step, the db's name refers to a complete file with the same records. If etcd
//! opens the old file just before step 2, and the kill comes before step 3, etcd writes to the old
//! file. That file keeps its second name, and `leftovers` reports it.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt as _,
};

use anyhow::{Context as _, Error, Result, anyhow, ensure};
use etcdsnap_engine::{
    internal::staging::{parent, sync_directory},
    progress::Progress as _,
};

use super::{
    Context, attributes,
    lock::{LockedDb, open, try_lock},
    openers::Openers,
};

/// The first words of an error after which the old db is still in place.
pub const UNCHANGED: &str = "the db was not changed";

/// Replaces `db` with the file at [`LockedDb::copy_path`].
pub fn swap(context: &Context, db: &LockedDb) -> Result<()> {
    let copy = prepare_copy(db).context(UNCHANGED)?;
    let openers = Openers::for_file(db.file());
    if openers == Openers::Proc {
        context.warn(
            "note: cannot acquire a file lease on the db, so defrag can detect that another process has the db open only if that process is visible in /proc",
        );
    }

    context.ui.go_on().map_err(etcdsnap_engine::Error::from).context(UNCHANGED)?;
    require_unused(db, openers)?;
    rename_copy(db).context(UNCHANGED)?;
    if let Err(error) = confirm_rename(db, openers) {
        rename_back(db, &copy).with_context(|| {
            format!(
                "failed to replace the db with the new file, and could not safely roll back. Stop etcd now if it is running, and rerun this command before starting etcd. The old db is at {} or {}",
                db.old_path().display(),
                db.path().display()
            )
        })?;
        return Err(error);
    }

    let old_path = db.old_path();
    let removed = fs::remove_file(&old_path).and_then(|()| invalidate(db.file()));
    removed.with_context(|| {
        format!("the db was defragmented, but {} could not be removed", old_path.display())
    })?;
    if db.file().metadata().is_ok_and(|old| old.nlink() > 0) {
        context.warn("note: the old db has another hard link, so it still takes up disk space");
    }
    Ok(())
}

/// Returns the error for a db that another process has opened.
pub fn in_use(db: &LockedDb) -> Error {
    anyhow!(
        "{UNCHANGED}: another process has {} open (etcd may have started in the meantime). Stop that process, prevent it from restarting, and run this command again",
        db.path().display()
    )
}

/// Truncates a file that has lost its last name, so that bbolt cannot open it. An etcd that opened
/// it under the db's name, and is still waiting for its lock, then exits instead of serving it.
pub fn invalidate(file: &File) -> io::Result<()> {
    if file.metadata()?.nlink() > 0 {
        return Ok(());
    }
    // bbolt would take an empty file for a new db.
    file.set_len(1)
}

/// Locks the copy, and gives it the attributes of the db.
fn prepare_copy(db: &LockedDb) -> Result<File> {
    let path = db.copy_path();
    let copy = open(&path).with_context(|| format!("{}: open", path.display()))?;
    ensure!(try_lock(&copy)?, "{} is locked by another process", path.display());
    attributes::copy(db.file(), &copy)?;
    copy.sync_all().with_context(|| format!("{}: sync", path.display()))?;
    Ok(copy)
}

fn require_unused(db: &LockedDb, openers: Openers) -> Result<()> {
    let is_open = openers.exist(db.file()).with_context(|| {
        format!("{UNCHANGED}: cannot check whether another process has the db open")
    })?;
    if is_open { Err(in_use(db)) } else { Ok(()) }
}

/// Gives the old db its second name, and renames the copy over the db. These are steps 1 and 2 of
/// the swap.
fn rename_copy(db: &LockedDb) -> Result<()> {
    let (path, old_path) = (db.path(), db.old_path());
    ensure!(
        db.is_at(path).with_context(|| path.display().to_string())?,
        "another process replaced {} while this command was running. Stop that process and run this command again",
        path.display()
    );

    fs::hard_link(path, &old_path)
        .with_context(|| format!("{}: cannot create a hard link to the db", old_path.display()))?;
    if let Err(error) = fs::rename(db.copy_path(), path) {
        // If this fails too, the next run removes the link.
        let _ = fs::remove_file(&old_path);
        return Err(error).with_context(|| format!("{}: rename into place", path.display()));
    }
    Ok(())
}

/// Makes the rename durable, and fails if it has to be undone.
fn confirm_rename(db: &LockedDb, openers: Openers) -> Result<()> {
    // Checking before the sync shortens the time in which a kill would leave etcd on the old file.
    require_unused(db, openers)?;
    sync_directory(parent(db.path())).context(UNCHANGED)?;
    // The second check also finds a process whose `open` was under way during the rename.
    require_unused(db, openers)
}

/// Puts the old db back in place, and invalidates the copy, which another process may have opened
/// meanwhile.
fn rename_back(db: &LockedDb, copy: &File) -> Result<()> {
    fs::rename(db.old_path(), db.path())?;
    sync_directory(parent(db.path()))?;
    Ok(invalidate(copy)?)
}
