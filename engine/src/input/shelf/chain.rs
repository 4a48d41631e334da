//! The chains of gardener's etcd-backup-restore: a full snapshot, and the deltas up to the next one.
//!
//! Only the names say which files belong together. Source: `pkg/snapstore/snapshot.go` of that program.

use std::path::Path;

use crate::{base::time::Time, input::archive::Stored};

/// What a name such as `Incr-00000047-00000088-1795841060.gz` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Link {
    /// Seconds since 1970.
    pub created: i64,
    /// The last revision. A full snapshot may have later ones.
    pub last: i64,
    pub is_full: bool,
}

impl Link {
    pub fn of(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        let (stem, suffixes) = name.split_once('.').unwrap_or((name, ""));
        let is_known = |suffix| {
            matches!(suffix, "" | "gz" | "zlib" | "Z" | "final" | "zst" | "xz" | "bz2" | "age")
        };
        let [kind @ ("Full" | "Incr"), first, last, created] =
            stem.split('-').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        first.parse::<u64>().ok().filter(|_| suffixes.split('.').all(is_known))?;
        Some(Self {
            created: created.parse().ok()?,
            last: last.parse().ok()?,
            is_full: kind == "Full",
        })
    }

    /// When the file was written. A copy of the bucket does not change that.
    pub fn time(self) -> Option<Time> {
        (self.created >= 0).then(|| Time::from_seconds(self.created))
    }
}

/// A full snapshot with its deltas.
#[derive(Clone, Debug)]
pub(crate) struct Chain {
    pub full: Stored,
    /// The oldest first.
    pub deltas: Vec<Stored>,
}

/// Returns the chains among `files`, the oldest first, and the deltas that come before the first chain.
pub(crate) fn chains(files: &[Stored]) -> (Vec<Chain>, Vec<Stored>) {
    let mut links: Vec<(Link, &Stored)> =
        files.iter().filter_map(|file| Some((Link::of(&file.path)?, file))).collect();
    links.sort_by_key(|(link, _)| *link);
    let (mut chains, mut orphans) = (Vec::<Chain>::new(), Vec::new());
    for (link, file) in links {
        match chains.last_mut() {
            _ if link.is_full => chains.push(Chain { full: file.clone(), deltas: Vec::new() }),
            Some(chain) => chain.deltas.push(file.clone()),
            None => orphans.push(file.clone()),
        }
    }
    // The clock may have gone back within a chain.
    for chain in &mut chains {
        chain.deltas.sort_by_key(|delta| Link::of(&delta.path).map(|link| link.last));
    }
    (chains, orphans)
}
