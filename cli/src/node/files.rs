//! Moves data in and out of a data dir. Each function has synced its work when it returns, and can
//! be repeated after a crash.

use std::{
    fs::{self, File, Permissions},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    internal::{
        node::Node,
        staging::{Stage, copy_selinux_label, is_mount_point, parent, remains, sync_directory},
    },
    staging::Owner,
};

use super::owning;

/// Guards the staging directory, which holds the new data. Dropping the guard removes the
/// directory, unless [`Self::keep`] has left it to a journal.
pub struct Staging<'n>(Option<&'n Node>);

impl<'n> Staging<'n> {
    /// Removes what an earlier run has staged, and creates the data dir if it is missing. Fails if
    /// one of `inputs` would be removed.
    pub fn begin(node: &'n Node, inputs: &[PathBuf]) -> Result<Self> {
        if let Ok(staged) = node.staging_dir().canonicalize() {
            let is_inside =
                |input: &PathBuf| input.canonicalize().is_ok_and(|it| it.starts_with(&staged));
            ensure!(
                !inputs.iter().any(is_inside),
                "etcdsnap writes the new data to {}, but that directory contains one of the inputs: move the input elsewhere",
                staged.display()
            );
        }
        discard_staged(node)?;
        ensure_private_dir(&node.data_dir, node.owner)?;
        Ok(Self(Some(node)))
    }

    /// Returns whether a rename can move the `member` of `data_dir` into the node's data dir.
    pub fn is_on_same_mount(node: &Node, data_dir: &Path) -> bool {
        let mount_of = |path: &Path| {
            let existing = path.ancestors().find_map(|above| above.canonicalize().ok())?;
            let device = existing.metadata().ok()?.dev();
            Some((existing.ancestors().find(|above| is_mount_point(above))?.to_owned(), device))
        };
        !data_dir.join("member").is_symlink()
            && mount_of(&data_dir.join("member")) == mount_of(&node.data_dir)
    }

    /// Stages a copy of a data dir, with the segments of `wal_dir` if it has one.
    pub fn copy(node: &Node, data_dir: &Path, wal_dir: Option<&Path>) -> Result<()> {
        let wal_dir = wal_dir.map_or_else(|| data_dir.join("member/wal"), Path::to_owned);
        let staged = node.staging_dir().join("member");
        [&node.staging_dir(), &staged].iter().try_for_each(|it| ensure_private_dir(it, None))?;
        for (files, part) in
            [(entries(&data_dir.join("member/snap"))?, "snap"), (segments(&wal_dir)?, "wal")]
        {
            ensure_private_dir(&staged.join(part), None)?;
            let mut files = files.iter().filter(|file| file.is_file());
            files
                .try_for_each(|file| copy(file, &path_in(&staged.join(part), file), node.owner))?;
        }
        Ok(())
    }

    /// Leaves the staged data on disk.
    pub fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for Staging<'_> {
    fn drop(&mut self) {
        // If the removal fails, the next run tries again.
        let _failed = self.0.map(discard_staged);
    }
}

/// Removes the staging directory and its temporary siblings. No etcd has run on that data.
pub(super) fn discard_staged(node: &Node) -> Result<()> {
    let staged = node.staging_dir();
    let mut paths = remains(&staged).into_iter().chain(staged.exists().then_some(staged));
    paths
        .try_for_each(|path| fs::remove_dir_all(&path).with_context(error_context("remove", &path)))
}

/// Lists the node's data files with their ctimes. The result changes whenever etcd writes to them.
pub fn fingerprint(node: &Node) -> Result<Vec<(PathBuf, Option<[i64; 2]>)>> {
    let files = [entries(&node.member_dir().join("snap"))?, segments(&node.log_dir())?].concat();
    let ctime = |file: &Path| file.metadata().ok().map(|it| [it.ctime(), it.ctime_nsec()]);
    Ok(files.iter().map(|file| (file.clone(), ctime(file))).collect())
}

/// Returns whether a process has locked the db in the data dir, or `None` if that is unknown.
pub(super) fn is_db_locked(node: &Node) -> Option<bool> {
    match File::open(node.member_dir().join("snap/db")) {
        Ok(db) => match db.try_lock_shared() {
            Ok(()) => Some(false),
            Err(error) => matches!(error, fs::TryLockError::WouldBlock).then_some(true),
        },
        Err(error) => (error.kind() == io::ErrorKind::NotFound).then_some(false),
    }
}

/// Checks that no server has the db open, whoever has started it.
pub(super) fn require_unused(node: &Node) -> Result<()> {
    ensure!(
        is_db_locked(node) != Some(true),
        "a process still has {} open: find the process with `fuser`, and stop it",
        node.member_dir().join("snap/db").display()
    );
    Ok(())
}

/// Gives the `member` of `source`, and its WAL, the SELinux labels of `data_dir` and `wal_dir`.
pub(super) fn copy_selinux_labels(
    (data_dir, wal_dir): (&Path, &Path),
    source: &Path,
    source_wal: Option<&Path>,
) -> Result<()> {
    let (old, new) = (data_dir.join("member"), source.join("member"));
    copy_selinux_label(if exists(&old)? { &old } else { data_dir }, &new)?;
    Ok(copy_selinux_label(wal_dir, source_wal.unwrap_or(&new.join("wal")))?)
}

/// Moves the node's `member` and its WAL to `aside`, which thereby becomes a complete data dir.
/// Creates nothing if the node has neither.
pub(super) fn set_aside(node: &Node, aside: &Path) -> Result<()> {
    require_unused(node)?;
    let (moved_wal, member) = (aside.join("wal"), aside.join("member"));
    let wal_segments = node.wal_dir.as_deref().map(segments).transpose()?.unwrap_or_default();
    if !wal_segments.is_empty() || exists(&node.member_dir())? {
        ensure_private_dir(aside, None)?;
    }

    // The WAL dir itself stays, because it may be a mount point. It may also lie in `member`, so it
    // comes first.
    move_all(&wal_segments, &moved_wal, node.owner)?;
    if exists(&node.member_dir())? {
        rename(&node.member_dir(), &unused_path(&member))?;
    }

    if exists(&moved_wal)? {
        ensure_private_dir(&member, node.owner)?;
        if exists(&member.join("wal"))? {
            rename(&member.join("wal"), &aside.join("unused-wal"))?;
        }
        rename(&moved_wal, &member.join("wal"))?;
    }
    Ok(())
}

/// Moves the `member` of `source` into the node's data dir, with the segments of `source_wal` if it
/// has one. If `source` has no `member`, an interrupted run must have moved it already.
pub(super) fn move_in(node: &Node, source: &Path, source_wal: Option<&Path>) -> Result<()> {
    let member = source.join("member");
    if exists(&member)? {
        // Somebody may have started a server since the old data left.
        set_aside(node, &node.aside_dir())?;
        if let Some(wal_dir) = source_wal.filter(|it| *it != member.join("wal")) {
            move_all(&segments(wal_dir)?, &member.join("wal"), node.owner)?;
        }
        owning::hand_over(&member, node.owner)
            .with_context(error_context("sync and set the owner of", &member))?;
        ensure_private_dir(&node.data_dir, node.owner)?;
        rename(&member, &node.member_dir())?;
    }
    ensure!(
        exists(&node.member_dir())?,
        "{} no longer exists: place a data dir at that path",
        member.display()
    );

    let default_wal_dir = node.member_dir().join("wal");
    if let Some(wal_dir) = &node.wal_dir {
        move_all(&segments(&default_wal_dir)?, wal_dir, node.owner)?;
    }

    // etcd does not start unless it may write to these.
    if let Some(owner) = node.owner {
        for directory in [&node.data_dir, &node.log_dir()] {
            owning::hand_over_directory(directory, owner)
                .with_context(error_context("set the owner of", directory))?;
        }
    }

    for directory in [&default_wal_dir, source] {
        let _is_not_empty = fs::remove_dir(directory);
    }
    Ok(())
}

fn move_all(files: &[PathBuf], directory: &Path, owner: Option<Owner>) -> Result<()> {
    files.iter().try_for_each(|file| {
        ensure_private_dir(directory, owner)?;
        move_into(file, directory, owner)
    })
}

/// Moves `file` into `directory`, even across file systems. If a file with the same name and other
/// content is there, it is kept as `.NAME.old`.
pub(super) fn move_into(file: &Path, directory: &Path, owner: Option<Owner>) -> Result<()> {
    let target = path_in(directory, file);
    if exists(&target)? && fs::read(&target)? != fs::read(file)? {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        rename(&target, &unused_path(&directory.join(format!(".{name}.old"))))?;
    }
    match fs::rename(file, &target) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            copy(file, &target, owner)?;
            fs::remove_file(file).with_context(error_context("move", file))?;
        }
        moved => moved.with_context(error_context("move", file))?,
    }
    Ok([directory, parent(file)].into_iter().try_for_each(sync_directory)?)
}

/// Copies `file` atomically, with its owner and mode. `owner` may be given the copy later, so the
/// links of that user are checked.
fn copy(file: &Path, target: &Path, owner: Option<Owner>) -> Result<()> {
    remains(target).iter().try_for_each(fs::remove_file)?;
    let stage = Stage::file(target)?;
    let write = |mut new: &File| -> Result<()> {
        let mut old = owning::open(file, owner)?;
        io::copy(&mut old, &mut new)?;
        let old = old.metadata()?;
        fchown(new, Some(old.uid()), Some(old.gid()))?;
        Ok(new.set_permissions(old.permissions())?)
    };
    write(stage.handle()).with_context(error_context("copy", file))?;
    Ok(stage.commit()?)
}

/// Renames `from`, and syncs both parent directories.
pub(super) fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).with_context(error_context("move", from))?;
    Ok([to, from].map(parent).into_iter().try_for_each(sync_directory)?)
}

/// Creates or replaces a small file atomically.
pub(super) fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    ensure_dir(parent(path), 0o755, None)?;
    remains(path).iter().try_for_each(fs::remove_file)?;
    let stage = Stage::file(path)?;
    let mut file = stage.handle();
    let written =
        file.write_all(bytes).and_then(|()| file.set_permissions(Permissions::from_mode(mode)));
    written.with_context(error_context("write", path))?;
    Ok(stage.commit()?)
}

/// Removes a file of this program, if it exists.
pub(super) fn remove(path: &Path) -> Result<()> {
    if exists(path)? {
        fs::remove_file(path).with_context(error_context("remove", path))?;
        sync_directory(parent(path))?;
    }
    Ok(())
}

/// Creates a directory that only its owner can enter, unless it exists.
pub(super) fn ensure_private_dir(path: &Path, owner: Option<Owner>) -> Result<()> {
    ensure_dir(path, 0o700, owner)
}

/// Creates a directory and its parents, unless it exists.
fn ensure_dir(path: &Path, mode: u32, owner: Option<Owner>) -> Result<()> {
    if !exists(path)? {
        // etcd's user must get through the parents.
        ensure_dir(parent(path), 0o755, None)?;
        owning::create_directory(path, mode, owner).with_context(error_context("create", path))?;
    }
    Ok(())
}

/// Lists the segments in a WAL dir, including those that etcd has renamed to `.broken`.
pub(super) fn segments(wal_dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = entries(wal_dir)?;
    files.retain(|file| file.extension().is_some_and(|end| end == "wal" || end == "broken"));
    Ok(files)
}

/// Lists a directory in sorted order. A missing directory counts as empty.
pub(super) fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    if !exists(directory)? {
        return Ok(Vec::new());
    }
    let listed =
        fs::read_dir(directory).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = listed.with_context(error_context("list", directory))?;
    paths.sort();
    Ok(paths)
}

/// Returns the path that `file` would have in `directory`.
pub(super) fn path_in(directory: &Path, file: &Path) -> PathBuf {
    directory.join(file.file_name().unwrap_or_default())
}

/// Appends `~` to `path` until no file has that name.
pub(super) fn unused_path(path: &Path) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    while Path::new(&path).exists() {
        path.push("~");
    }
    path.into()
}

fn exists(path: &Path) -> Result<bool> {
    path.try_exists().with_context(error_context("find", path))
}

/// Builds the message "cannot `verb` `path`" for `with_context`.
pub(super) fn error_context(verb: &str, path: &Path) -> impl FnOnce() -> String {
    move || format!("cannot {verb} {}", path.display())
}

#[cfg(test)]
mod tests {
    use rustix::fs::{XattrFlags, getxattr, setxattr};

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn new_data_gets_the_labels_of_the_old_data_dir_and_wal_dir() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["data", "log", "new/member/snap", "new/member/wal"] {
            fs::create_dir_all(at(name)).unwrap();
        }
        let files = ["new/member/snap/db", "new/member/wal/0.wal"];
        files.iter().for_each(|name| fs::write(at(name), "").unwrap());
        let labels = ["system_u:object_r:etcd_var_lib_t:s0", "system_u:object_r:var_log_t:s0"];
        for (name, label) in ["data", "log"].into_iter().zip(labels) {
            setxattr(at(name), "security.selinux", label.as_bytes(), XattrFlags::empty()).unwrap();
        }

        copy_selinux_labels((&at("data"), &at("log")), &at("new"), None).unwrap();

        let label_of = |name| {
            let mut label = [0; 64];
            let len = getxattr(at(name), "security.selinux", &mut label[..]).unwrap();
            String::from_utf8_lossy(&label[..len]).into_owned()
        };
        assert_eq!(files.map(label_of), labels);
    }
}
