//! Notices a folder whose data dir is empty while a snapshot lies beside it.
//!
//! `etcdctl backup` copies only the v2 store. Scripts such as kubespray's put that copy and a snapshot into one folder, which
//! then looks like a data dir.

use std::path::{Path, PathBuf};

use crate::{
    base::progress::{Progress, Silent},
    error::{Cause, Error},
    input::archive::Unpacking,
    input::inventory::{Entry, EntryKind, Inventory},
    input::member::{Opened, Options},
    jobs::Input,
};

/// The backups that the user probably means by the data dir or member dir at `path`.
pub(crate) fn instead_of(path: &Path, reading: &Options, progress: &dyn Progress) -> Vec<PathBuf> {
    let member = if path.ends_with("member") { path.to_owned() } else { path.join("member") };
    if !reading.unpacking.is_member(&member) || beside(&member, &reading.unpacking).is_empty() {
        return Vec::new();
    }
    Input::open(path, reading, progress).map(|input| input.sibling_backups()).unwrap_or_default()
}

/// The files beside the member dir `member` that may be backups, or its folder if that cannot be listed.
fn beside(member: &Path, unpacking: &Unpacking) -> Vec<PathBuf> {
    let Some(folder) = member.parent().filter(|_| member.ends_with("member")) else {
        return Vec::new();
    };
    let is_beside = |path: &Path| path.parent() == Some(folder);
    match Inventory::new(unpacking, &Silent).only(&is_beside).below(folder) {
        Ok(all) => all.into_iter().filter(Entry::may_be_backup).map(|entry| entry.path).collect(),
        Err(_) => vec![folder.to_owned()],
    }
}

/// Whether backups can take the place of an empty member, because its data dir holds no other data.
pub(crate) fn can_replace(opened: &Opened) -> bool {
    let backups = opened.sibling_backups();
    let is_other = |entry: &Entry| {
        entry.may_hold_data()
            && entry.kind != EntryKind::SetAside
            && !(entry.bytes.is_some() && backups.contains(&entry.path))
    };
    !backups.is_empty()
        && !backups.iter().any(|path| path.is_dir())
        && opened.inventory(&Silent).is_ok_and(|all| !all.iter().any(is_other))
}

impl Opened {
    /// The backups that the user probably means, because no key was ever written to this member.
    pub(crate) fn sibling_backups(&self) -> Vec<PathBuf> {
        let is_empty = || self.known_revisions().is_none_or(|(revision, _)| revision <= 1);
        match &self.located().member {
            Some((_, member)) if is_empty() && self.has_no_keys() => {
                beside(member, &self.unpacking)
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
}

impl Input {
    /// Refuses an empty store that has a backup beside it.
    pub(crate) fn require_keys_here(&self) -> Result<(), Error> {
        let backups: Vec<String> =
            self.sibling_backups().iter().map(|path| path.display().to_string()).collect();
        if backups.is_empty() {
            return Ok(());
        }
        let message = format!(
            "no key was ever written to this data dir, which may be a backup of the v2 API; the keys are probably in {}",
            backups.join(" or ")
        );
        Err(Error::new(Cause::Option(message.into())).at(&self.located().path))
    }
}
