//! Notices a folder whose data dir is empty while a snapshot lies beside it.
//!
//! `etcdctl backup` copies only the v2 store. Scripts such as kubespray's put that copy and a
//! snapshot into one folder, which then looks like a data dir.

use std::path::{Path, PathBuf};

use crate::{
    base::progress::{Progress, Silent},
    error::Error,
    input::archive::Unpacking,
    input::inventory::{Entry, EntryKind, Inventory},
    input::member::{Opened, Options},
    jobs::Input,
};

/// Returns the backups in the data dir of the member at `path`, if that member shows no write to
/// any key. The user probably means one of them.
pub(crate) fn backups_beside_empty_member(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Vec<PathBuf> {
    let unpacking = &reading.unpacking;
    let member_dir = if path.ends_with("member") { path.to_owned() } else { path.join("member") };
    let has_member_files = unpacking.is_member_dir(&member_dir);
    if !has_member_files || possible_backups_beside(&member_dir, unpacking).is_empty() {
        return Vec::new();
    }

    Input::open(path, reading, progress).map(|input| input.backups_if_empty()).unwrap_or_default()
}

/// Lists the possible backups beside `member_dir`. Returns the data dir itself if it cannot be
/// listed.
fn possible_backups_beside(member_dir: &Path, unpacking: &Unpacking) -> Vec<PathBuf> {
    if !member_dir.ends_with("member") {
        return Vec::new();
    }
    let Some(data_dir) = member_dir.parent() else { return Vec::new() };

    let is_direct_child = |path: &Path| path.parent() == Some(data_dir);
    match Inventory::new(unpacking, &Silent).only(&is_direct_child).below(data_dir) {
        Ok(files) => files.into_iter().filter(Entry::may_be_backup).map(|file| file.path).collect(),
        Err(_listing_error) => vec![data_dir.to_owned()],
    }
}

/// Whether backups can take the place of an empty member, because its data dir holds no other data.
pub(crate) fn holds_only_backups(member: &Opened) -> bool {
    let backups = member.backups_if_empty();
    // A directory may hold anything. It also stands for a data dir that cannot be listed.
    let are_all_files = !backups.iter().any(|path| path.is_dir());
    if backups.is_empty() || !are_all_files {
        return false;
    }

    let may_hold_other_data = |file: &Entry| {
        let is_single_file = file.bytes.is_some();
        let is_backup = is_single_file && backups.contains(&file.path);
        let was_moved_aside = file.kind == EntryKind::DirMovedAsideByEtcdsnap;
        file.may_hold_data() && !was_moved_aside && !is_backup
    };
    member.extra_files(&Silent).is_ok_and(|files| !files.iter().any(may_hold_other_data))
}

impl Opened {
    /// Returns the backups beside this member if it shows no write to any key. The user probably
    /// means one of them.
    pub(crate) fn backups_if_empty(&self) -> Vec<PathBuf> {
        let Some((_, member_dir)) = &self.located().member else { return Vec::new() };

        const EMPTY_STORE_REVISION: i64 = 1;
        let has_written_keys =
            self.known_current_revision().is_some_and(|revision| revision > EMPTY_STORE_REVISION);
        if has_written_keys || self.unapplied_wal_implies_keys() {
            return Vec::new();
        }

        possible_backups_beside(member_dir, &self.unpack_settings)
    }

    /// Whether a WAL that was not applied shows that the member had keys, because it has a write or
    /// a restore created it. Without a db, the state itself does not show that.
    fn unapplied_wal_implies_keys(&self) -> bool {
        let Some(raft_files) = self.raft_files() else { return false };
        let is_wal_applied = self.wal_replay().is_some();
        if is_wal_applied {
            return false;
        }

        let wal = raft_files.as_log();
        let was_created_by_restore = wal.restored().is_some();
        let mut requests = wal.entries.iter().filter_map(|entry| entry.request());
        was_created_by_restore || requests.any(|request| request.writes().next().is_some())
    }
}

impl Input {
    /// Refuses an empty store that has a backup beside it.
    pub(crate) fn refuse_empty_data_dir(&self) -> Result<(), Error> {
        let backups: Vec<String> =
            self.backups_if_empty().iter().map(|path| path.display().to_string()).collect();
        if backups.is_empty() {
            return Ok(());
        }

        let message = format!(
            "no write to any key was found in this data dir, which may be a backup of the v2 API; \
             the keys are probably in {}",
            backups.join(" or ")
        );
        Err(Error::refusal(message).at(&self.located().path))
    }
}
