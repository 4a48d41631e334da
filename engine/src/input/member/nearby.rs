//! Finds the backups beside the input of a restore, and the data dirs beside its target. Whatever
//! cannot be read is left out, because a restore must not depend on it.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use crate::{
    base::{progress::Silent, staging::parent, time::Time},
    input::timelines::BackupFacts,
    input::{
        archive::{Listed, Stored, is_encrypted, is_local},
        datadir::{self, MemberFiles},
        member::{Options, query_db, restored_cluster},
        shelf::{GeneratedName, has_non_backup_extension},
    },
};

/// How many files and directories are opened, so that a crowded directory cannot delay a restore.
const MAX_OPENED: usize = 64;
const MAX_UNPACKED: usize = 4;
const MAX_LISTED_ENTRIES: usize = 1000;

/// Describes the other backups in the directory of the file `backup`, the newest first.
pub(crate) fn backups_beside(backup: &Path, options: &Options) -> Vec<BackupFacts> {
    let dir = if is_local(backup) { Some(parent(backup)) } else { backup.parent() };
    let listing = dir.and_then(|dir| options.unpacking.list_folder(dir, Listed::Files).ok());
    let mut files = listing.map(|listing| listing.files).unwrap_or_default();
    files.retain(|file| file.path.file_name() != backup.file_name());
    describe_backups(files, options)
}

/// Describes `files` as far as that costs little, and leaves out those without a known revision.
pub(crate) fn describe_backups(mut files: Vec<Stored>, options: &Options) -> Vec<BackupFacts> {
    files.sort_by_key(|file| Reverse(BackupFacts::likely_time(&file.path, file.modified)));
    files.retain(|file| !has_non_backup_extension(&file.path));

    let (mut described, mut unpacked) = (Vec::new(), 0);
    for (rank, file) in files.iter().enumerate() {
        let mut facts = BackupFacts::from_name(&file.path);
        if rank < MAX_OPENED && is_readable_without_key(&file.path, options) {
            facts =
                BackupFacts::from_manifest(&file.path, file.bytes, Some(file.modified), options);
            let is_mapped = BackupFacts::can_be_mapped(&file.path, options);
            if facts.needs_and_allows_reading(options) && (is_mapped || unpacked < MAX_UNPACKED) {
                unpacked += usize::from(!is_mapped);
                facts.read_db(options, &Silent);
            }
        }
        described.extend(facts.revision.is_some().then_some(facts));
    }
    described
}

/// Whether opening `path` needs neither a request nor a passphrase.
pub(crate) fn is_readable_without_key(path: &Path, options: &Options) -> bool {
    const HEAD_BYTES: u64 = 64;
    let head = || options.unpacking.read_first_bytes(path, HEAD_BYTES, &Silent);
    is_local(path)
        && GeneratedName::of(path).is_none_or(|name| !name.is_encrypted)
        && head().is_some_and(|head| !is_encrypted(&head))
}

/// Lists the `member` directories in `dir`, in its subdirectories and in theirs. The last are the
/// members of a cluster that was restored to one directory.
pub(crate) fn member_dirs_in(dir: &Path) -> BTreeSet<PathBuf> {
    let subdirs = |dir: &Path, limit| {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten().take(limit);
        let may_be_dir = |it: &fs::DirEntry| it.file_type().is_ok_and(|it| !it.is_file());
        Vec::from_iter(entries.filter(may_be_dir).map(|entry| entry.path()))
    };
    let member_dir_of = |dir: &PathBuf| {
        [dir.join("member"), dir.clone()].into_iter().find(|it| it.join("snap").is_dir())
    };

    let mut member_dirs = BTreeSet::new();
    for subdir in subdirs(dir, MAX_LISTED_ENTRIES) {
        match member_dir_of(&subdir) {
            Some(member_dir) => member_dirs.extend([member_dir]),
            None => {
                member_dirs.extend(subdirs(&subdir, MAX_OPENED).iter().filter_map(member_dir_of))
            }
        }
    }
    member_dirs.into_iter().take(MAX_OPENED).collect()
}

/// A member's files, on which etcd may be running.
pub(crate) struct NearbyMember {
    pub facts: BackupFacts,
    pub is_running: bool,
}

impl NearbyMember {
    /// Describes a member by its db or, if that is lost, by a WAL that a restore began.
    pub fn read(member_dir: &Path, wal_dir: Option<&Path>, options: &Options) -> Option<Self> {
        let files = MemberFiles::list(member_dir, wal_dir).ok()?;
        let identity = datadir::raft_identity(wal_dir.unwrap_or(&member_dir.join("wal")));
        let last_written = files.segments.last().map_or(&files.db, |(_, segment)| segment);
        let has_usual_name = member_dir.ends_with("member");
        let unread = BackupFacts {
            path: if has_usual_name { parent(member_dir) } else { member_dir }.to_owned(),
            time: last_written.metadata().and_then(|it| it.modified()).ok().map(Time::from),
            is_db_read: true,
            cluster: identity.map(|it| it.cluster),
            wal_owner: identity.map(|it| it.member),
            ..BackupFacts::default()
        };

        let from_db = query_db(&files.db, options, |store| {
            let mut facts = unread.clone();
            facts.add_db(*store.db()).map(|()| facts)
        });
        let from_wal = || {
            let raft_files = options.open_raft_files(&files).ok()?;
            let (wal, unread) = (raft_files.as_log(), unread.clone());
            let members = restored_cluster(wal)?.1.into_iter().collect();
            Some(BackupFacts { members, index: wal.last_index(), ..unread })
        };
        let facts = match from_db {
            // etcd may have been killed before it committed its first writes to the db.
            Some(facts) if !facts.may_have_served() => {
                let index = facts.index.max(from_wal().and_then(|wal| wal.index));
                BackupFacts { index, ..facts }
            }
            from_db => from_db.or_else(from_wal).unwrap_or(unread),
        };
        Some(Self { facts, is_running: datadir::is_running(&files) == Some(true) })
    }
}
