//! Finds the full snapshots and deltas of gardener's etcd-backup-restore in a directory.
//!
//! A *chain* is a full snapshot with the delta snapshots that follow it. A new *timeline* begins
//! when the cluster's revision goes backwards.

use std::{
    cmp::Ordering,
    path::{Path, PathBuf},
};

use crate::input::{
    archive::{self, Listed, Stored, UnappliedSource, Unpacking},
    shelf::{DeltaChain, FullOrDeltaSnapshotName, GroupedChainFiles, group_into_chains},
};

const GARDENER_V1_DIR: &str = "v1";
const GARDENER_V2_DIR: &str = "v2";

/// The files of etcd-backup-restore in a directory, and below it in `v2` or `v1/Backup-TIME`.
#[derive(Debug, Default)]
pub(crate) struct GardenerBackupDir {
    /// The chains, in the order of their revisions.
    pub chains: Vec<DeltaChain>,
    /// The deltas whose full snapshot is missing.
    orphaned_deltas: Vec<Stored>,
    multipart_upload_dirs: Vec<PathBuf>,
}

struct PendingDir {
    path: PathBuf,
    /// Whether to search its subdirectories that are named `Backup-TIME`.
    may_have_backup_dirs: bool,
}

impl GardenerBackupDir {
    /// Collects the chains in `root`, or returns `None` if there is no full snapshot. A directory
    /// that cannot be listed is skipped, because `unapplied::find_other_backups` reports it.
    pub(super) fn scan(root: &Path, unpacking: &Unpacking) -> Option<Self> {
        let mut files = Vec::new();
        let mut multipart_upload_dirs = Vec::new();
        let mut pending_dirs = vec![
            PendingDir { path: root.join(GARDENER_V1_DIR), may_have_backup_dirs: true },
            PendingDir { path: root.join(GARDENER_V2_DIR), may_have_backup_dirs: false },
            PendingDir { path: root.to_owned(), may_have_backup_dirs: true },
        ];

        while let Some(dir) = pending_dirs.pop() {
            let Ok(listing) = unpacking.list_folder(&dir.path, Listed::FilesAndFolders) else {
                continue;
            };
            files.extend(listing.files);
            let symlinks_and_special_files = listing.others.iter();
            let linked_snapshots = symlinks_and_special_files
                .filter(|path| FullOrDeltaSnapshotName::parse(path).is_some());
            files.extend(linked_snapshots.filter_map(|path| unpacking.file_metadata(path).ok()?));

            for subdir in listing.folders {
                let name = subdir.file_name().unwrap_or_default().as_encoded_bytes();
                if dir.may_have_backup_dirs && name.starts_with(b"Backup-") {
                    pending_dirs.push(PendingDir { path: subdir, may_have_backup_dirs: false });
                } else if FullOrDeltaSnapshotName::parse_chunk_dir(&subdir).is_some() {
                    multipart_upload_dirs.push(subdir);
                }
            }
        }

        let GroupedChainFiles { chains, orphaned_deltas } = group_into_chains(&files);
        (!chains.is_empty()).then_some(Self { chains, orphaned_deltas, multipart_upload_dirs })
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &Stored> {
        self.chains.iter().flat_map(DeltaChain::files).chain(&self.orphaned_deltas)
    }

    /// Lists the files outside `opened_chain` whose data may be missing from its state at
    /// `reached_revision`: other timelines, deltas without a full snapshot, and unfinished uploads.
    pub(super) fn ignored_data_files(
        &self,
        opened_chain: &DeltaChain,
        reached_revision: i64,
    ) -> Vec<UnappliedSource> {
        let mut unapplied = Vec::new();
        for chain in &self.chains {
            let reason = match chain.timeline.cmp(&opened_chain.timeline) {
                Ordering::Equal => continue,
                Ordering::Less => {
                    "belongs to an earlier timeline, which ended when the cluster's revision went backwards; to read that timeline, specify its newest snapshot file"
                }
                Ordering::Greater => {
                    "belongs to a later timeline, which began when the cluster's revision went backwards; to read that timeline, specify its newest snapshot file"
                }
            };
            unapplied.extend(
                chain
                    .files()
                    .map(|file| UnappliedSource::with_unknown_revisions(&file.path, reason)),
            );
        }

        // Deltas outlive their full snapshot when old files are removed.
        let is_superseded = |delta: FullOrDeltaSnapshotName| {
            delta.last_revision <= reached_revision && delta.created <= opened_chain.time.seconds()
        };
        for delta in &self.orphaned_deltas {
            if !FullOrDeltaSnapshotName::parse(&delta.path).is_some_and(is_superseded) {
                let reason = "a delta whose full snapshot is missing";
                unapplied.push(UnappliedSource::with_unknown_revisions(&delta.path, reason));
            }
        }

        let covered_revision = reached_revision.max(*opened_chain.revisions().end());
        for dir in &self.multipart_upload_dirs {
            let last_revision =
                FullOrDeltaSnapshotName::parse_chunk_dir(dir).map(|name| name.last_revision);
            if last_revision > Some(covered_revision) {
                let reason = "the chunks of an upload that was not finished";
                unapplied.push(UnappliedSource {
                    last_revision,
                    ..UnappliedSource::with_unknown_revisions(dir, reason)
                });
            }
        }
        unapplied
    }
}

/// Groups the files that lie directly in `dir` into chains.
pub(super) fn list_chains(
    dir: &Path,
    unpacking: &Unpacking,
) -> Result<Vec<DeltaChain>, archive::Error> {
    Ok(group_into_chains(&unpacking.list_folder(dir, Listed::Files)?.files).chains)
}

/// If `delta_path` is a delta snapshot, returns its chain without the later deltas.
pub(super) fn chain_ending_with_delta(
    delta_path: &Path,
    unpacking: &Unpacking,
) -> Option<DeltaChain> {
    if FullOrDeltaSnapshotName::parse(delta_path)?.is_full {
        return None;
    }

    let is_requested_delta = |delta: &Stored| delta.path.file_name() == delta_path.file_name();
    for mut chain in list_chains(delta_path.parent()?, unpacking).ok()? {
        if let Some(position) = chain.deltas.iter().position(is_requested_delta) {
            chain.deltas.truncate(position + 1);
            return Some(chain);
        }
    }
    None
}
