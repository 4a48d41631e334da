//! Writes node files to a machine. Each path is planned first, and nothing is deleted.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::SystemTime,
};

use serde::Serialize;

use super::files::{
    Content, Entry, KUBERNETES_DIRS, NodeFiles, is_kubernetes_path, normalize, refusal, under_root,
};
use crate::{
    base::os::{self, DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    base::staging::{IoError, parent, sync_directory},
    base::{finding::comma_list_up_to, time::Time},
    error::{Cause, Error, Hint},
    jobs::reading::json,
};

/// How many paths an error message lists.
const MAX_LISTED_PATHS: usize = 50;

/// What happens at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Change {
    /// The path already has the right content, owner and mode.
    Keep,
    /// Nothing is there yet.
    Create,
    /// Only its owner or its mode differs.
    Adjust,
    /// What is there is set aside, as `.NAME.etcdsnap-old-TIME`. The kubelet ignores a hidden
    /// manifest.
    Replace,
}

/// One path of a [`Placement`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Step {
    /// The path on the node.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// What happens there.
    pub change: Change,
}

/// A checked plan to write node files.
#[derive(Debug)]
pub struct Placement<'f> {
    files: &'f NodeFiles,
    root: &'f Path,
    steps: Vec<Step>,
}

impl NodeFiles {
    /// Plans to write the files to the machine whose file system lies at `root`. Besides
    /// `/etc/kubernetes` and `/var/lib/kubelet`, only what lies at or below an `allowed` path may
    /// change.
    ///
    /// # Errors
    /// If another path would change, or a link or a file is in the place of a directory.
    pub fn plan<'f>(&'f self, root: &'f Path, allowed: &[PathBuf]) -> Result<Placement<'f>, Error> {
        let is_allowed = |path: &Path| {
            is_kubernetes_path(path)
                || allowed.iter().any(|it| it.has_root() && path.starts_with(normalize(it)))
        };
        let (mut steps, mut outside) = (Vec::new(), Vec::new());
        for (path, entry) in &self.0 {
            if entry.content == Content::Directory && !is_allowed(path) {
                continue;
            }
            let change = needed_change(root, path, entry)?;
            if change != Change::Keep && !is_allowed(path) {
                outside.push(format!("{path:?}"));
            }
            steps.push(Step { path: path.clone(), change });
        }
        if !outside.is_empty() {
            let message = format!(
                "the certificate and configuration bundle would write outside {}: {}",
                KUBERNETES_DIRS.join(" and "),
                comma_list_up_to(outside, MAX_LISTED_PATHS)
            );
            return Err(Error::new(Cause::Option(message.into())).hint(Hint::AllowPath));
        }
        Ok(Placement { files: self, root, steps })
    }
}

impl Placement<'_> {
    /// Returns the step for every path, each directory before its content.
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// Writes and syncs the files, and returns what it has set aside. No key passes through a
    /// temporary file, so a crash may leave a part of one; the next plan replaces that.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn execute(&self) -> Result<Vec<PathBuf>, Error> {
        let mut set_aside = Vec::new();
        let changed = self.steps.iter().filter(|step| step.change != Change::Keep);
        for (path, entry) in changed.filter_map(|step| self.files.0.get_key_value(&step.path)) {
            // The machine may have changed while the user read the plan.
            let (change, path) =
                (needed_change(self.root, path, entry)?, under_root(self.root, path));
            if change == Change::Replace {
                set_aside.push(move_aside(&path).map_err(IoError::at("move away", &path))?);
            }
            if matches!(change, Change::Create | Change::Replace) {
                create(&path, entry).map_err(IoError::at("write", &path))?;
            }
            set_owner_and_mode(&path, entry)
                .map_err(IoError::at("set the owner and mode of", &path))?;
            let mut parents = path.ancestors().skip(1).take_while(|it| it.starts_with(self.root));
            parents.try_for_each(sync_directory)?;
        }
        Ok(set_aside)
    }
}

/// Compares `entry` with what is at `path` on the machine at `root`. Fails if a link or a file is
/// in the place of a directory on the way.
fn needed_change(root: &Path, path: &Path, entry: &Entry) -> Result<Change, Error> {
    let is_directory = entry.content == Content::Directory;
    for ancestor in path.ancestors().skip(usize::from(!is_directory)).map(|it| under_root(root, it))
    {
        if ancestor.symlink_metadata().is_ok_and(|it| !it.is_dir()) {
            return Err(refusal(
                &ancestor,
                "not a directory. Certificates and configuration are never written through a link, so replace this path with a \
                 directory or a bind mount",
            ));
        }
    }

    let path = &under_root(root, path);
    let metadata = match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Change::Create),
        metadata => metadata.map_err(IoError::at("read", path))?,
    };
    let is_same = match &entry.content {
        Content::Directory => true,
        Content::Link(target) => fs::read_link(path).is_ok_and(|it| it == *target),
        Content::File(bytes) => {
            metadata.is_file()
                && metadata.len() == bytes.len() as u64
                && fs::read(path).map_err(IoError::at("read", path))? == *bytes
        }
    };
    let has_owner_and_mode = (metadata.mode() & 0o7777, metadata.uid(), metadata.gid())
        == (entry.mode, entry.uid, entry.gid);
    Ok(match is_same {
        true if has_owner_and_mode || metadata.is_symlink() => Change::Keep,
        true => Change::Adjust,
        false => Change::Replace,
    })
}

/// Renames `path` to an unused hidden name in the same directory, and returns the new path.
fn move_aside(path: &Path) -> io::Result<PathBuf> {
    let stamp = Time::from(SystemTime::now()).whole().to_string().replace(['-', ':'], "");
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let suffixes =
        std::iter::once(String::new()).chain((2..u16::MAX).map(|number| format!("-{number}")));
    let mut paths =
        suffixes.map(|suffix| path.with_file_name(format!(".{name}.etcdsnap-old-{stamp}{suffix}")));
    let aside =
        paths.find(|it| it.symlink_metadata().is_err()).ok_or(io::ErrorKind::AlreadyExists)?;
    fs::rename(path, &aside).map(|()| aside)
}

/// Creates `entry` at `path`, at first accessible only to its owner. None of these calls follows a
/// link at `path`.
fn create(path: &Path, entry: &Entry) -> io::Result<()> {
    // The directories of the plan exist by now. Any other parent is created as private, because its
    // mode may have been all that protected its files.
    DirBuilder::new().recursive(true).mode(0o700).create(parent(path))?;
    match &entry.content {
        Content::Directory => DirBuilder::new().mode(0o700).create(path),
        Content::Link(target) => os::symlink(target, path),
        Content::File(bytes) => {
            let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
            file.write_all(bytes)?;
            os::close(file)
        }
    }
}

/// Gives `path` the owner and the mode of `entry`, and syncs it. A link is left alone.
fn set_owner_and_mode(path: &Path, entry: &Entry) -> io::Result<()> {
    if matches!(entry.content, Content::Link(_)) {
        return Ok(());
    }
    let file = os::open_unfollowed(path)?;
    os::set_owner(&file, entry.uid, entry.gid)?;
    os::set_mode(&file, entry.mode)?;
    file.sync_all()
}
