//! Decides which backups belong to the history of one cluster, its *lineage*. A recovery gives a
//! cluster new members, so common members alone are not enough to decide that.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher as _},
    path::Path,
};

use super::{
    Shelf,
    records::{BackupKeys, ChosenKeys, KeyReader},
};
use crate::{
    base::{ids::MemberId, progress::Progress},
    input::shelf::{GeneratedName, mask_varying_parts},
    input::timelines::{BackupFacts, SeriesGrouping, group_into_series},
    jobs::keys::Which,
};

/// Number of records that are sampled from a backup to compare it with another.
const SAMPLE_SIZE: usize = 128;

/// Backups with common members, by their indexes.
struct Group {
    first: usize,
    last: usize,
    backups: Vec<usize>,
}

/// Assigns the backups of a shelf to lineages.
pub(super) struct Lineages<'l> {
    shelf: &'l Shelf,
    progress: &'l dyn Progress,
    /// The hashes of the sampled records, by the index of each backup that has been sampled.
    samples: BTreeMap<usize, BTreeSet<u64>>,
}

impl<'l> Lineages<'l> {
    pub fn new(shelf: &'l Shelf, progress: &'l dyn Progress) -> Self {
        Self { shelf, progress, samples: BTreeMap::new() }
    }

    /// Numbers the lineages from 1, and returns the number for each backup. `members` has the
    /// members of each backup that is not a gap, by its index.
    pub fn assign(
        &mut self,
        members: &BTreeMap<usize, BTreeSet<MemberId>>,
    ) -> BTreeMap<usize, usize> {
        // The newest group of each lineage.
        let (mut newest_groups, mut numbers) = (BTreeMap::new(), BTreeMap::new());
        for group in group_by_members(members) {
            let number =
                self.predecessor_of(&group, &newest_groups).unwrap_or(newest_groups.len() + 1);
            numbers.extend(group.backups.iter().map(|backup| (*backup, number)));
            newest_groups.insert(number, group);
        }
        numbers
    }

    /// Returns the lineage that `next` continues. Of those that ended before `next` began, this is
    /// the one with the most records in common, or else the only one that the same backup job has
    /// written.
    fn predecessor_of(
        &mut self,
        next: &Group,
        newest_groups: &BTreeMap<usize, Group>,
    ) -> Option<usize> {
        let time = |backup: usize| self.shelf.items.get(backup).map(|(time, _)| time.whole());
        let ended = Vec::from_iter(
            newest_groups.iter().filter(|(_, end)| time(end.last) < time(next.first)),
        );
        let overlaps = ended.iter().map(|(number, end)| {
            (self.count_common_records(end.last, next.first), end.last, **number)
        });
        if let (1.., _, number) = overlaps.max()? {
            return Some(number);
        }

        // Single backups of different clusters also follow each other, so one of the two groups
        // must have several backups.
        let mut same_job = ended.iter().filter(|(_, end)| {
            end.backups.len().max(next.backups.len()) > 1
                && self.job_pattern(end.last) == self.job_pattern(next.first)
        });
        same_job.next().filter(|_| same_job.next().is_none()).map(|(number, _)| **number)
    }

    /// Returns the pattern that the paths of one backup job have in common. The names that we
    /// generate change with the cluster id, so only their directory counts.
    fn job_pattern(&self, backup: usize) -> Option<String> {
        let (_, item) = self.shelf.items.get(backup)?;
        let path: &Path = &item.file.path;
        Some(
            GeneratedName::of(path)
                .and(path.parent())
                .map_or_else(|| item.shape.clone(), mask_varying_parts),
        )
    }

    /// Counts the sampled records that two backups share.
    fn count_common_records(&mut self, first: usize, second: usize) -> usize {
        let Self { shelf, progress, samples } = self;
        let [first, second] = [first, second].map(|backup| {
            let read = || sample_hashes(shelf, backup, *progress).unwrap_or_default();
            samples.entry(backup).or_insert_with(read).clone()
        });
        first.intersection(&second).count()
    }
}

/// Groups the backups by their `members`, which are listed by the index of each backup.
fn group_by_members(members: &BTreeMap<usize, BTreeSet<MemberId>>) -> Vec<Group> {
    let indexes = Vec::from_iter(members.keys().copied());
    let facts_of =
        |ids: &BTreeSet<MemberId>| BackupFacts { members: ids.clone(), ..BackupFacts::default() };
    let facts = Vec::from_iter(members.values().map(facts_of));
    let group_of = |positions: Vec<usize>| {
        let backups = Vec::from_iter(positions.into_iter().map(|position| indexes[position]));
        Some(Group { first: *backups.first()?, last: *backups.last()?, backups })
    };
    let series = group_into_series(&Vec::from_iter(&facts), SeriesGrouping::Members);
    series.into_iter().filter_map(group_of).collect()
}

/// Hashes the key, revision and value of some records of a backup. A restore keeps all three, so
/// backups from before and after a recovery share hashes.
fn sample_hashes(shelf: &Shelf, backup: usize, progress: &dyn Progress) -> Option<BTreeSet<u64>> {
    let (_, item) = shelf.items.get(backup)?;
    let reader = KeyReader {
        which: &Which::default(),
        choose: &|keys| Ok(sample_keys(keys)),
        past: false,
        progress,
    };
    let state = reader.read(&item.file.path, &item.reading(&shelf.options.reading)).ok()?.answer;
    let hashes = state.keys.iter().filter_map(|(key, seen)| {
        let (revision, record) = seen.writes.last()?;
        Some(hash((&key.0, revision, &record.as_ref()?.value)))
    });
    Some(hashes.collect::<BTreeSet<_>>())
}

/// Chooses the keys with the lowest hashes, so that similar backups choose the same ones.
fn sample_keys<'k>(keys: &BackupKeys<'k>) -> ChosenKeys<'k> {
    let mut chosen = keys.sorted.to_vec();
    chosen.sort_by_cached_key(|key| hash(key));
    chosen.truncate(SAMPLE_SIZE);
    chosen.sort_unstable();
    chosen.into_iter().map(|key| (key, None)).collect()
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
