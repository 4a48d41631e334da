//! Removes the entries that can be classified by their names from each folder listing, so that the
//! inventory does not open them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{Companion, Depth};
use crate::{
    base::progress::Progress,
    base::staging::{final_name, in_use, is_abandoned},
    input::archive::{FolderListing, Stored},
    input::shelf::{
        DeltaChain, FullOrDeltaSnapshotName, GroupedChainFiles, backup_of, group_into_chains,
        is_node_files_path, is_unfinished,
    },
};

/// How many levels of subfolders are searched. kOps stores its backups five levels below its
/// bucket.
const MAX_LEVELS: usize = 6;

// These are reasons for skipping a file, as users see them.
pub(super) const SPECIAL: &str = "a link or a special file";
pub(super) const UNFINISHED: &str = "unfinished";

/// Filters the listings of the folder `top` and its subfolders.
pub(super) struct Sieve<'s> {
    pub is_wanted: &'s dyn Fn(&Path) -> bool,
    pub top: &'s Path,
    pub depth: Depth,
    pub progress: &'s dyn Progress,
}

/// Why a file or folder is not opened.
struct Skip {
    reason: &'static str,
    may_hold_data: bool,
}

/// The entries that a [`Sieve`] has removed from the listings.
#[derive(Default)]
pub(super) struct Sifted {
    pub companions: Vec<Companion>,
    /// The chains of deltas, by the paths of their full snapshots, which stay in the listings.
    pub chains: BTreeMap<PathBuf, Arc<DeltaChain>>,
    /// The deltas in folders without a full snapshot.
    pub orphans: Vec<Stored>,
    pub unwanted: Vec<PathBuf>,
}

impl Sieve<'_> {
    /// Moves everything that need not be opened from the listing `folder` to `sifted`, judging by
    /// names: unwanted and unfinished files, certificate bundles, and the subfolders and links that
    /// are not searched. The files of etcd-backup-restore are grouped into chains of a full
    /// snapshot and its deltas, and only the full snapshots stay in `folder`.
    pub fn sift(&self, folder: &mut FolderListing, sifted: &mut Sifted) {
        self.take_node_files(folder, sifted);
        let unwanted = folder.files.extract_if(.., |file| !(self.is_wanted)(&file.path));
        sifted.unwanted.extend(unwanted.map(|file| file.path));

        let mut skip = |path: &Path, Skip { reason, may_hold_data }| {
            sifted.companions.push(Companion::new(path, reason, may_hold_data));
        };
        let GroupedChainFiles { chains, orphaned_deltas } = group_into_chains(&folder.files);
        for delta in orphaned_deltas {
            if chains.is_empty() {
                sifted.orphans.push(delta);
            } else {
                let reason = "a delta that is older than every full snapshot";
                skip(&delta.path, Skip { reason, may_hold_data: true });
            }
        }
        folder.files.retain(|file| {
            let is_in_chain = FullOrDeltaSnapshotName::parse(&file.path).is_some();
            if is_in_chain {
                return false;
            }
            let Some(why) = self.reason_to_skip_file(&file.path) else { return true };
            skip(&file.path, why);
            false
        });
        for chain in chains {
            folder.files.push(chain.full_snapshot.clone());
            sifted.chains.insert(chain.full_snapshot.path.clone(), Arc::new(chain));
        }

        folder.folders.retain(|path| {
            let Some(why) = self.reason_to_skip_folder(path) else { return true };
            skip(path, why);
            false
        });
        if self.depth != Depth::Everything {
            folder
                .others
                .drain(..)
                .for_each(|path| skip(&path, Skip { reason: SPECIAL, may_hold_data: true }));
        }
    }

    /// Removes from `folder` the bundles of certificates and configuration that `save` writes
    /// beside backups. If the caller wants the backup that a bundle is named after, the bundle is
    /// listed in `sifted` as a companion, which says whether that backup is still there.
    fn take_node_files(&self, folder: &mut FolderListing, sifted: &mut Sifted) {
        let bundles =
            Vec::from_iter(folder.files.extract_if(.., |file| is_node_files_path(&file.path)));
        let others = BTreeSet::from_iter(folder.files.iter().map(|file| &file.path));
        for Stored { path, .. } in bundles {
            let backup = backup_of(&path).unwrap_or_default();
            let is_paired = others.contains(&backup);
            let reason = if is_paired {
                "the certificate and configuration bundle of a backup"
            } else {
                "a certificate and configuration bundle without its backup"
            };
            if (self.is_wanted)(&backup) {
                sifted
                    .companions
                    .push(Companion { is_paired, ..Companion::new(&path, reason, false) });
            }
        }
    }

    /// Says why the file at `path` is not opened, or returns `None` if it is. An unfinished backup
    /// is skipped, unless everything is searched. One that a running job is still writing is always
    /// skipped, and does not count as data yet. The leftover of a killed job is also reported to
    /// `progress`.
    fn reason_to_skip_file(&self, path: &Path) -> Option<Skip> {
        if path.file_name().and_then(final_name).is_some() {
            if in_use(path) {
                return Some(Skip { reason: UNFINISHED, may_hold_data: false });
            }
            if is_abandoned(path) {
                self.progress.remains(path);
            }
        }
        if is_unfinished(path) && self.depth != Depth::Everything {
            return Some(Skip { reason: UNFINISHED, may_hold_data: true });
        }
        None
    }

    /// Says why the subfolder at `path` is not searched for backups, or returns `None` if it is.
    fn reason_to_skip_folder(&self, path: &Path) -> Option<Skip> {
        let name = path.file_name().unwrap_or_default();
        let is_hidden = name.as_encoded_bytes().starts_with(b".") || name == "lost+found";
        let level = path.strip_prefix(self.top).map_or(0, |below| below.iter().count());
        // A member at the last level has its own folders below it.
        let max_level = MAX_LEVELS
            + usize::from(self.depth == Depth::Everything && (name == "snap" || name == "wal"));
        if FullOrDeltaSnapshotName::parse_chunk_dir(path).is_some() {
            return Some(Skip { reason: "the chunks of an upload", may_hold_data: false });
        }
        let reason = if self.depth == Depth::Top {
            "a subdirectory"
        } else if is_hidden && self.depth != Depth::Everything {
            "a hidden directory"
        } else if final_name(name).is_some() {
            UNFINISHED
        } else if level > max_level {
            "a directory that is nested too deeply"
        } else {
            return None;
        };
        Some(Skip { reason, may_hold_data: true })
    }
}
