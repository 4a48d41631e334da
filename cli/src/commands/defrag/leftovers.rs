//! Removes the files that a killed `defrag` has left beside the db.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    internal::{
        shell::quote,
        staging::{parent, remains, sync_directory},
    },
    jobs::info::info,
    member,
};

use super::{
    Context,
    lock::{LockedDb, open, try_lock},
    openers::Openers,
    swap::invalidate,
};
use crate::{input, output::escape};

/// A file of an interrupted run, which can be removed without losing data.
pub struct Leftover {
    path: PathBuf,
    /// The locked file, if it was the db before a swap.
    old_db: Option<File>,
}

/// Removes the leftovers. No other run can be using them, because each run has the lock of the db.
pub fn remove(context: &Context, db: &LockedDb) -> Result<()> {
    for Leftover { path, old_db } in find(context, db)? {
        // The rename of the killed run must be on the disk before the old db is removed.
        sync_directory(parent(&path))?;
        let removed = fs::remove_file(&path).and_then(|()| old_db.iter().try_for_each(invalidate));
        removed.with_context(|| format!("{}: remove", path.display()))?;
        let path = escape(&path.display().to_string());
        context.warn(&format!("note: removed {path}, which was left over from an interrupted run"));
    }
    Ok(())
}

/// Lists the leftovers. Fails if the old db is in use, or if etcd has written to it since the
/// interrupted run.
pub fn find(context: &Context, db: &LockedDb) -> Result<Vec<Leftover>> {
    let (copy_path, old_path) = (db.copy_path(), db.old_path());
    let mut copies = remains(&copy_path);
    if copy_path.symlink_metadata().is_ok() {
        copies.push(copy_path);
    }
    let mut leftovers =
        Vec::from_iter(copies.into_iter().map(|path| Leftover { path, old_db: None }));

    if old_path.symlink_metadata().is_ok() {
        // If the run was killed before its rename, this is only a second name of the current db.
        let old_db = if db.is_at(&old_path)? { None } else { Some(lock_old_db(context, db)?) };
        leftovers.push(Leftover { path: old_path, old_db });
    }
    Ok(leftovers)
}

/// Locks the db from before an interrupted swap, and checks that the present db has all its
/// entries.
fn lock_old_db(context: &Context, db: &LockedDb) -> Result<File> {
    let path = db.old_path();
    let shown = path.display();
    let file = open(&path).with_context(|| format!("{shown}: open"))?;
    ensure!(
        try_lock(&file)? && !Openers::for_file(&file).exist(&file)?,
        "{shown} was left over from an interrupted run and is in use by another process, such as etcd. Stop that process and rerun this command before starting etcd"
    );

    let comparison_failed = || {
        format!(
            "failed to compare the db with {shown}, which was left over from an interrupted run"
        )
    };
    let old_index = consistent_index(context, &path).with_context(comparison_failed)?;
    let db_index = consistent_index(context, db.path()).with_context(comparison_failed)?;
    ensure!(
        old_index <= db_index,
        "etcd wrote to {shown} after an interrupted run, so the file has a higher consistent index ({old_index}) than the db ({db_index}). To keep those writes, replace the db with that file while etcd is stopped: mv {} {}",
        quote(path.as_os_str()),
        quote(db.path().as_os_str())
    );
    Ok(file)
}

/// Returns the raft index of the last entry that was applied to the db file at `path`. As in etcd,
/// it is 0 if the db records none.
fn consistent_index(context: &Context, path: &Path) -> Result<u64> {
    let mut options = member::Options::new(input::access(context)?);
    options.no_wal = true;
    Ok(info(path, &options, &context.ui)?.answer.consistent_index.unwrap_or(0))
}
