//! The chains of gardener's etcd-backup-restore: a full snapshot, and the deltas up to the revision
//! of the next one.
//!
//! Only the names say which files belong together. Source: `pkg/snapstore/snapshot.go` of that
//! program.

use std::{collections::BTreeSet, ops::RangeInclusive, path::Path};

use crate::{base::time::Time, input::archive::Stored};

/// What a name such as `Incr-00000047-00000088-1795841060.gz` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FullOrDeltaSnapshotName {
    /// When the file was created, in seconds since 1970.
    pub created: i64,
    /// The last revision. A full snapshot may have later ones.
    pub last_revision: i64,
    pub is_full: bool,
    /// The first revision of a delta.
    pub first_revision: i64,
}

impl FullOrDeltaSnapshotName {
    /// Returns `None` unless the file has such a name, with only known extensions.
    pub fn parse(path: &Path) -> Option<Self> {
        const GARDENER_FINAL_SNAPSHOT_MARK: &str = "final";
        const KNOWN_EXTENSIONS: [&str; 9] =
            ["", "gz", "zlib", "Z", GARDENER_FINAL_SNAPSHOT_MARK, "zst", "xz", "bz2", "age"];

        let name = path.file_name()?.to_str()?;
        let (stem, extensions) = name.split_once('.').unwrap_or((name, ""));
        if !extensions.split('.').all(|extension| KNOWN_EXTENSIONS.contains(&extension)) {
            return None;
        }

        let fields = Vec::from_iter(stem.split('-'));
        let [kind @ ("Full" | "Incr"), first_revision, last_revision, unix_time] = fields[..]
        else {
            return None;
        };
        Some(Self {
            created: unix_time.parse().ok()?,
            last_revision: last_revision.parse().ok()?,
            is_full: kind == "Full",
            first_revision: first_revision.parse().ok()?,
        })
    }

    /// Parses the name of the file whose chunks lie in the folder `dir`. The uploads to Google
    /// Cloud Storage and Swift leave such folders.
    pub fn parse_chunk_dir(dir: &Path) -> Option<Self> {
        let name = dir.file_name()?.to_str()?;
        Self::parse(name.trim_suffix(".chunk").as_ref())
    }
}

/// A full snapshot with its deltas.
#[derive(Clone, Debug)]
pub(crate) struct DeltaChain {
    pub full_snapshot: Stored,
    /// Its deltas, the oldest first.
    pub deltas: Vec<Stored>,
    /// The store had the state of the full snapshot by this time. A copy of the bucket does not
    /// change it.
    pub time: Time,
    /// How often the revisions had gone back before it was written.
    pub timeline: usize,
}

impl DeltaChain {
    pub fn files(&self) -> impl Iterator<Item = &Stored> {
        std::iter::once(&self.full_snapshot).chain(&self.deltas)
    }

    /// The revisions that the names promise.
    pub fn revisions(&self) -> RangeInclusive<i64> {
        let last_file = self.deltas.last().unwrap_or(&self.full_snapshot);
        last_revision_by_name(&self.full_snapshot)..=last_revision_by_name(last_file)
    }
}

/// The last revision in the name of `file`, or 0 if it is named like neither a full snapshot nor a
/// delta.
pub(crate) fn last_revision_by_name(file: &Stored) -> i64 {
    FullOrDeltaSnapshotName::parse(&file.path).map_or(0, |name| name.last_revision)
}

struct ChainFile<'f> {
    name: FullOrDeltaSnapshotName,
    stored: &'f Stored,
}

/// The result of [`group_into_chains`].
pub(crate) struct GroupedChainFiles {
    pub chains: Vec<DeltaChain>,
    pub orphaned_deltas: Vec<Stored>,
}

/// Returns the chains among `files` in the order of their last revisions, and the deltas that no
/// full snapshot comes before.
///
/// Times cannot order the files: the compactor stores an old state as a full snapshot while new
/// deltas arrive.
pub(crate) fn group_into_chains(files: &[Stored]) -> GroupedChainFiles {
    let mut all_chains = Vec::new();
    let mut orphaned_deltas = Vec::new();

    for (timeline, mut timeline_files) in split_into_timelines(files).into_iter().enumerate() {
        // A full snapshot sorts after the deltas that it includes.
        timeline_files
            .sort_by_key(|file| (file.name.last_revision, file.name.is_full, file.name.created));

        // A revision was reached no later than the creation of any full snapshot that includes it.
        let mut chains_newest_first = Vec::new();
        let mut later_deltas = Vec::new();
        let mut reached_by = i64::MAX;
        for file in timeline_files.into_iter().rev() {
            if file.name.is_full {
                reached_by = reached_by.min(file.name.created);
                chains_newest_first.push(DeltaChain {
                    full_snapshot: file.stored.clone(),
                    deltas: later_deltas.drain(..).rev().collect(),
                    time: Time::from_seconds(reached_by),
                    timeline,
                });
            } else {
                later_deltas.push(file.stored.clone());
            }
        }

        all_chains.extend(chains_newest_first.into_iter().rev());
        // The deltas that are left come before the first full snapshot.
        orphaned_deltas.extend(later_deltas.into_iter().rev());
    }

    all_chains.sort_by_key(|chain| *chain.revisions().end());
    GroupedChainFiles { chains: all_chains, orphaned_deltas }
}

/// Splits the files where the cluster was restored or emptied. Revisions repeat after that, and
/// must not meet in one chain.
fn split_into_timelines(files: &[Stored]) -> Vec<Vec<ChainFile<'_>>> {
    let mut oldest_first: Vec<_> = files
        .iter()
        .filter_map(|stored| {
            Some(ChainFile { name: FullOrDeltaSnapshotName::parse(&stored.path)?, stored })
        })
        .collect();
    oldest_first.sort_by_key(|file| file.name);
    let deltas =
        Vec::from_iter(oldest_first.iter().map(|file| file.name).filter(|name| !name.is_full));

    let mut timelines = Vec::new();
    let mut current_timeline = Vec::new();
    let mut boundary_revisions = BTreeSet::new();
    for file in oldest_first {
        if file.name.is_full && starts_new_timeline(file.name, &boundary_revisions, &deltas) {
            timelines.push(std::mem::take(&mut current_timeline));
            boundary_revisions.clear();
        }

        boundary_revisions.insert(file.name.last_revision);
        if !file.name.is_full {
            let revision_before_delta = file.name.first_revision - 1;
            boundary_revisions.insert(revision_before_delta);
        }
        current_timeline.push(file);
    }

    timelines.push(current_timeline);
    timelines
}

/// Whether `full_snapshot` shows a restored or emptied cluster, and is not just an old state that
/// the compactor has stored. `boundary_revisions` are those at which a file of the current timeline
/// ends, or after which a delta begins.
fn starts_new_timeline(
    full_snapshot: FullOrDeltaSnapshotName,
    boundary_revisions: &BTreeSet<i64>,
    deltas_oldest_first: &[FullOrDeltaSnapshotName],
) -> bool {
    let Some(&highest_revision) = boundary_revisions.last() else { return false };
    let has_revision_gone_back = full_snapshot.last_revision < highest_revision;
    if !has_revision_gone_back {
        return false;
    }

    let was_created_earlier = |delta: &FullOrDeltaSnapshotName| *delta < full_snapshot;
    let older_delta_count = deltas_oldest_first.partition_point(was_created_earlier);
    let repeats_revisions =
        |delta: &FullOrDeltaSnapshotName| delta.first_revision <= highest_revision;
    match deltas_oldest_first.get(older_delta_count) {
        Some(next_delta) => repeats_revisions(next_delta),
        // The compactor's snapshot ends where a delta does.
        None => {
            let may_be_from_compactor = boundary_revisions.contains(&full_snapshot.last_revision);
            !may_be_from_compactor
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Groups files in the order of their times. `11` is a full snapshot, and `12-31` a delta.
    fn chains_of(revisions_in_time_order: &str) -> String {
        let revision_ranges = Vec::from_iter(revisions_in_time_order.split(' '));
        let mut files = Vec::new();
        for (time, revisions) in revision_ranges.iter().enumerate() {
            let kind = if revisions.contains('-') { "Incr" } else { "Full-0" };
            let path = format!("{kind}-{revisions}-{time}").into();
            files.push(Stored { path, bytes: 0, modified: Time::from_seconds(0) });
        }

        let chains = group_into_chains(&files).chains;

        let revisions_of = |file: &Stored| {
            let time = FullOrDeltaSnapshotName::parse(&file.path).unwrap().created;
            revision_ranges[time as usize]
        };
        let format_chain =
            |chain: &DeltaChain| Vec::from_iter(chain.files().map(revisions_of)).join(" ");
        Vec::from_iter(chains.iter().map(format_chain)).join(", ")
    }

    #[test]
    fn a_late_full_snapshot_takes_the_deltas_after_its_revision() {
        assert_eq!(chains_of("11 12-31 32-51 31"), "11 12-31, 31 32-51");
        assert_eq!(chains_of("11 12-31 32-51 31 52-60"), "11 12-31, 31 32-51 52-60");
        assert_eq!(chains_of("11 12-31 40 41-50 31"), "11 12-31, 31, 40 41-50");
        assert_eq!(chains_of("32-51 31"), "31 32-51");
    }

    #[test]
    fn the_deltas_of_two_histories_never_meet() {
        assert_eq!(chains_of("11 12-31 32-51 31 32-40"), "31 32-40, 11 12-31 32-51");
        assert_eq!(chains_of("11 12-31 1 2-20 21-90"), "11 12-31, 1 2-20 21-90");
        assert_eq!(chains_of("11 12-31 32-51 20"), "20, 11 12-31 32-51");
    }
}
