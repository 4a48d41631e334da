//! Gives node files to a machine: plans each path first, and deletes nothing.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::SystemTime,
};

use serde::Serialize;

use super::files::{Content, Entry, HOMES, NodeFiles, below, is_home, normal, refused};
use crate::{
    base::os::{self, DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    base::staging::{IoError, parent, sync_directory},
    base::{finding::comma_list_up_to, time::Time},
    error::{Cause, Error, Hint},
    jobs::reading::json,
};

/// What happens at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Change {
    /// It is right already.
    Keep,
    /// Nothing is there yet.
    Create,
    /// Only its owner or its mode differs.
    Adjust,
    /// What is there is set aside, as `.NAME.etcdsnap-old-TIME`. The kubelet ignores a hidden manifest.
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
    /// Plans to write the files to the machine whose file system lies at `root`. Besides `/etc/kubernetes` and `/var/lib/kubelet`,
    /// only what lies at or below an `allowed` path may change.
    ///
    /// # Errors
    /// If another path would change, or a link or a file is in the place of a directory.
    pub fn plan<'f>(&'f self, root: &'f Path, allowed: &[PathBuf]) -> Result<Placement<'f>, Error> {
        let is_allowed = |path: &Path| {
            is_home(path) || allowed.iter().any(|it| it.has_root() && path.starts_with(normal(it)))
        };
        let (mut steps, mut outside) = (Vec::new(), Vec::new());
        for (path, entry) in &self.0 {
            if entry.content == Content::Directory && !is_allowed(path) {
                continue;
            }
            let change = change(root, path, entry)?;
            if change != Change::Keep && !is_allowed(path) {
                outside.push(format!("{path:?}"));
            }
            steps.push(Step { path: path.clone(), change });
        }
        if !outside.is_empty() {
            let message = format!(
                "the certificate and configuration bundle would write outside {}: {}",
                HOMES.join(" and "),
                comma_list_up_to(outside, 50)
            );
            return Err(Error::new(Cause::Option(message.into())).hint(Hint::AllowPath));
        }
        Ok(Placement { files: self, root, steps })
    }
}

impl Placement<'_> {
    /// Every path, each directory before its content.
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// Writes and syncs the files, and returns what it has set aside. No key passes through a temporary file, so a crash may leave a
    /// part of one; the next plan replaces that.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn execute(&self) -> Result<Vec<PathBuf>, Error> {
        let mut set_aside = Vec::new();
        let changed = self.steps.iter().filter(|step| step.change != Change::Keep);
        for (path, entry) in changed.filter_map(|step| self.files.0.get_key_value(&step.path)) {
            // The machine may have changed while the user read the plan.
            let (change, path) = (change(self.root, path, entry)?, below(self.root, path));
            if change == Change::Replace {
                set_aside.push(move_aside(&path).map_err(IoError::at("move away", &path))?);
            }
            if matches!(change, Change::Create | Change::Replace) {
                create(&path, entry).map_err(IoError::at("write", &path))?;
            }
            adjust(&path, entry).map_err(IoError::at("set the owner and mode of", &path))?;
            let mut above = path.ancestors().skip(1).take_while(|it| it.starts_with(self.root));
            above.try_for_each(sync_directory)?;
        }
        Ok(set_aside)
    }
}

fn change(root: &Path, path: &Path, entry: &Entry) -> Result<Change, Error> {
    let is_directory = entry.content == Content::Directory;
    for above in path.ancestors().skip(usize::from(!is_directory)).map(|it| below(root, it)) {
        if above.symlink_metadata().is_ok_and(|it| !it.is_dir()) {
            return Err(refused(
                &above,
                "not a directory. Certificates and configuration are never written through a link, so replace this path with a \
                 directory or a bind mount",
            ));
        }
    }
    let path = &below(root, path);
    let found = match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Change::Create),
        found => found.map_err(IoError::at("read", path))?,
    };
    let is_same = match &entry.content {
        Content::Directory => true,
        Content::Link(target) => fs::read_link(path).is_ok_and(|it| it == *target),
        Content::File(bytes) => {
            found.is_file()
                && found.len() == bytes.len() as u64
                && fs::read(path).map_err(IoError::at("read", path))? == *bytes
        }
    };
    let has_rights =
        (found.mode() & 0o7777, found.uid(), found.gid()) == (entry.mode, entry.uid, entry.gid);
    Ok(match is_same {
        true if has_rights || found.is_symlink() => Change::Keep,
        true => Change::Adjust,
        false => Change::Replace,
    })
}

fn move_aside(path: &Path) -> io::Result<PathBuf> {
    let stamp = Time::from(SystemTime::now()).whole().to_string().replace(['-', ':'], "");
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let ends =
        std::iter::once(String::new()).chain((2..u16::MAX).map(|number| format!("-{number}")));
    let mut paths =
        ends.map(|end| path.with_file_name(format!(".{name}.etcdsnap-old-{stamp}{end}")));
    let aside =
        paths.find(|it| it.symlink_metadata().is_err()).ok_or(io::ErrorKind::AlreadyExists)?;
    fs::rename(path, &aside).map(|()| aside)
}

/// None of these calls follows a link at `path`.
fn create(path: &Path, entry: &Entry) -> io::Result<()> {
    // The directories of the plan exist by now. The mode of one outside it may have been all that protected its files.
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

fn adjust(path: &Path, entry: &Entry) -> io::Result<()> {
    if matches!(entry.content, Content::Link(_)) {
        return Ok(());
    }
    let file = os::open_unfollowed(path)?;
    os::set_owner(&file, entry.uid, entry.gid)?;
    os::set_mode(&file, entry.mode)?;
    file.sync_all()
}
