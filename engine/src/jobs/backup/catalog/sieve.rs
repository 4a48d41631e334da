//! Takes out of each folder what its name alone decides, so that the inventory does not open it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{Companion, Depth};
use crate::{
    base::collections::set_of,
    base::progress::Progress,
    base::staging::{final_name, in_use},
    input::archive::{Folder, Stored},
    input::shelf::{Chain, Link, backup_of, chains, is_node_files, is_unfinished},
};

/// How many levels of subfolders are searched. kOps stores its backups five levels below its bucket.
const LEVELS: usize = 6;
pub(super) const SPECIAL: &str = "a link or a special file";
pub(super) const UNFINISHED: &str = "unfinished";

pub(super) struct Sieve<'s> {
    pub is_wanted: &'s dyn Fn(&Path) -> bool,
    pub top: &'s Path,
    pub depth: Depth,
    pub progress: &'s dyn Progress,
}

/// What was taken out.
#[derive(Default)]
pub(super) struct Sifted {
    pub companions: Vec<Companion>,
    /// By the paths of their full snapshots, which stay in their folders.
    pub chains: BTreeMap<PathBuf, Arc<Chain>>,
    /// The deltas in folders without a full snapshot.
    pub orphans: Vec<Stored>,
    pub unwanted: Vec<PathBuf>,
}

impl Sieve<'_> {
    pub fn sift(&self, folder: &mut Folder, taken: &mut Sifted) {
        self.node_files(folder, taken);
        let unwanted = folder.files.extract_if(.., |file| !(self.is_wanted)(&file.path));
        taken.unwanted.extend(unwanted.map(|file| file.path));
        let mut skip = |path: &Path, (reason, may_hold_data)| {
            taken.companions.push(Companion::new(path, reason, may_hold_data));
        };
        let (chains, orphans) = chains(&folder.files);
        for delta in orphans {
            match chains.is_empty() {
                true => taken.orphans.push(delta),
                false => {
                    skip(&delta.path, ("a delta that is older than every full snapshot", true))
                }
            }
        }
        folder.files.retain(|file| {
            Link::of(&file.path).is_none()
                && self.file(&file.path).inspect(|why| skip(&file.path, *why)).is_none()
        });
        for chain in chains {
            folder.files.push(chain.full.clone());
            taken.chains.insert(chain.full.path.clone(), Arc::new(chain));
        }
        folder.folders.retain(|path| self.folder(path).inspect(|why| skip(path, *why)).is_none());
        if self.depth != Depth::Everything {
            folder.others.drain(..).for_each(|path| skip(&path, (SPECIAL, true)));
        }
    }

    fn node_files(&self, folder: &mut Folder, taken: &mut Sifted) {
        let tars = Vec::from_iter(folder.files.extract_if(.., |file| is_node_files(&file.path)));
        let others = set_of(folder.files.iter().map(|file| &file.path));
        for Stored { path, .. } in tars {
            let backup = backup_of(&path).unwrap_or_default();
            let is_paired = others.contains(&backup);
            let reason = if is_paired {
                "the certificate and configuration bundle of a backup"
            } else {
                "a certificate and configuration bundle without its backup"
            };
            if (self.is_wanted)(&backup) {
                taken
                    .companions
                    .push(Companion { is_paired, ..Companion::new(&path, reason, false) });
            }
        }
    }

    /// Why a file is skipped, and whether it may hold data. What a running job writes does not count yet.
    fn file(&self, path: &Path) -> Option<(&'static str, bool)> {
        if path.file_name().and_then(final_name).is_some() {
            if in_use(path) {
                return Some((UNFINISHED, false));
            }
            self.progress.remains(path);
        }
        (is_unfinished(path) && self.depth != Depth::Everything).then_some((UNFINISHED, true))
    }

    /// The same for a folder.
    fn folder(&self, path: &Path) -> Option<(&'static str, bool)> {
        let name = path.file_name().unwrap_or_default();
        let is_hidden = name.as_encoded_bytes().starts_with(b".") || name == "lost+found";
        let level = path.strip_prefix(self.top).map_or(0, |below| below.iter().count());
        // A member at the last level has its own folders below it.
        let most = LEVELS
            + usize::from(self.depth == Depth::Everything && (name == "snap" || name == "wal"));
        Some(match () {
            () if Link::of_chunks(path).is_some() => ("the chunks of an upload", false),
            () if self.depth == Depth::Top => ("a subdirectory", true),
            () if is_hidden && self.depth != Depth::Everything => ("a hidden directory", true),
            () if final_name(name).is_some() => (UNFINISHED, true),
            () if level > most => ("a directory that is nested too deeply", true),
            () => return None,
        })
    }
}
