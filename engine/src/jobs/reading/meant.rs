//! Notices a folder whose data dir is empty while a snapshot lies beside it.
//!
//! `etcdctl backup` copies only the v2 store. Scripts such as kubespray's put that copy and a snapshot into one folder, which
//! then looks like a data dir.

use std::{
    io::Read as _,
    path::{Path, PathBuf},
};

use crate::{
    base::os,
    error::{Cause, Error},
    input::archive::{HEAD, is_archive, is_database},
    input::datadir::Kind,
    jobs::Input,
};

/// The backups in the folder of the data dir or member dir at `path`.
pub(crate) fn backups_beside(path: &Path) -> Vec<PathBuf> {
    let folder = match path.parent() {
        _ if path.join("member").is_dir() => path,
        Some(parent) if path.ends_with("member") && parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) if path.ends_with("member") => parent,
        _ => return Vec::new(),
    };
    let is_backup = |path: &PathBuf| {
        let mut head = Vec::new();
        let read = os::open_input(path).and_then(|file| file.take(HEAD).read_to_end(&mut head));
        read.is_ok() && (is_archive(&head) || is_database(&head))
    };
    let files = folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let mut backups: Vec<PathBuf> = files.filter(|path| path.is_file()).filter(is_backup).collect();
    backups.sort();
    backups
}

impl Input {
    /// The backups that the user probably means, because no key was ever written to this member.
    pub(crate) fn meant(&self) -> Vec<PathBuf> {
        let is_empty = || self.known_revisions().is_none_or(|(revision, _)| revision <= 1);
        match self.located().member {
            Some((Kind::DataDir | Kind::MemberDir, _)) if is_empty() && self.has_no_keys() => {
                backups_beside(&self.located().path)
            }
            _ => Vec::new(),
        }
    }

    /// Whether the log has no write of a key either. Without a db, the state does not show that.
    fn has_no_keys(&self) -> bool {
        self.raft_files().is_none_or(|raft| {
            let log = raft.as_log();
            let mut requests = log.entries.iter().filter_map(|logged| logged.request());
            self.report().is_some()
                || (log.restored().is_none()
                    && requests.all(|request| request.writes().next().is_none()))
        })
    }

    /// Refuses an empty store that has a backup beside it.
    pub(crate) fn require_meant(&self) -> Result<(), Error> {
        let meant: Vec<String> =
            self.meant().iter().map(|path| path.display().to_string()).collect();
        if meant.is_empty() {
            return Ok(());
        }
        let message = format!(
            "no key was ever written to this data dir, which may be a backup of the v2 API; the keys are probably in {}",
            meant.join(" or ")
        );
        Err(Error::new(Cause::Option(message.into())).at(&self.located().path))
    }
}
