//! Decides which backups form one history. A recovery gives a cluster new members, and its history goes on.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher as _},
    path::Path,
};

use super::{
    Shelf,
    records::{Chosen, Keys, Reader},
};
use crate::{
    base::collections::CollectTree,
    base::{ids::MemberId, progress::Progress},
    input::member::{BackupFacts, SeriesGrouping, group_into_series},
    input::shelf::{GeneratedName, mask_varying_parts},
    jobs::keys::Which,
};

/// So many records of two backups are compared.
const SAMPLE: usize = 128;

/// Backups with common members, by their indexes.
struct Group {
    first: usize,
    last: usize,
    all: Vec<usize>,
}

pub(super) struct Lineages<'l> {
    shelf: &'l Shelf,
    progress: &'l dyn Progress,
    samples: BTreeMap<usize, BTreeSet<u64>>,
}

impl<'l> Lineages<'l> {
    pub fn new(shelf: &'l Shelf, progress: &'l dyn Progress) -> Self {
        Self { shelf, progress, samples: BTreeMap::new() }
    }

    /// Numbers the histories from 1, and returns the number of each backup. `members` has those of each backup that counts.
    pub fn number(
        &mut self,
        members: &BTreeMap<usize, BTreeSet<MemberId>>,
    ) -> BTreeMap<usize, usize> {
        // The newest group of each history.
        let (mut ends, mut numbers) = (BTreeMap::new(), BTreeMap::new());
        for group in groups(members) {
            let number = self.continued_by(&group, &ends).unwrap_or(ends.len() + 1);
            numbers.extend(group.all.iter().map(|backup| (*backup, number)));
            ends.insert(number, group);
        }
        numbers
    }

    /// The history that ended before `next` began, and has a common record or the same job.
    fn continued_by(&mut self, next: &Group, ends: &BTreeMap<usize, Group>) -> Option<usize> {
        let time = |backup: usize| self.shelf.items.get(backup).map(|(time, _)| time.whole());
        let ended =
            Vec::from_iter(ends.iter().filter(|(_, end)| time(end.last) < time(next.first)));
        let common = ended
            .iter()
            .map(|(number, end)| (self.common(end.last, next.first), end.last, **number));
        if let (1.., _, number) = common.max()? {
            return Some(number);
        }
        // Single backups of several clusters follow each other too.
        let mut of_job = ended.iter().filter(|(_, end)| {
            end.all.len().max(next.all.len()) > 1 && self.job(end.last) == self.job(next.first)
        });
        of_job.next().filter(|_| of_job.next().is_none()).map(|(number, _)| **number)
    }

    /// What the paths of one job have in common. Our own names change with the id of the cluster.
    fn job(&self, backup: usize) -> Option<String> {
        let (_, item) = self.shelf.items.get(backup)?;
        let path: &Path = &item.file.path;
        Some(
            GeneratedName::of(path)
                .and(path.parent())
                .map_or_else(|| item.shape.clone(), mask_varying_parts),
        )
    }

    /// Counts the sampled records that two backups share.
    fn common(&mut self, one: usize, other: usize) -> usize {
        let Self { shelf, progress, samples } = self;
        let [one, other] = [one, other].map(|backup| {
            let read = || sample(shelf, backup, *progress).unwrap_or_default();
            samples.entry(backup).or_insert_with(read).clone()
        });
        one.intersection(&other).count()
    }
}

/// Groups the backups by their `members`, which are listed by the index of each backup.
fn groups(members: &BTreeMap<usize, BTreeSet<MemberId>>) -> Vec<Group> {
    let indexes = Vec::from_iter(members.keys().copied());
    let facts_of =
        |own: &BTreeSet<MemberId>| BackupFacts { members: own.clone(), ..BackupFacts::default() };
    let facts = Vec::from_iter(members.values().map(facts_of));
    let group_of = |positions: Vec<usize>| {
        let all = Vec::from_iter(positions.into_iter().map(|position| indexes[position]));
        Some(Group { first: *all.first()?, last: *all.last()?, all })
    };
    let series = group_into_series(&Vec::from_iter(&facts), SeriesGrouping::Members);
    series.into_iter().filter_map(group_of).collect()
}

/// The hashes of some records of a backup. A restore keeps their revisions.
fn sample(shelf: &Shelf, backup: usize, progress: &dyn Progress) -> Option<BTreeSet<u64>> {
    let (_, item) = shelf.items.get(backup)?;
    let reader = Reader {
        which: &Which::default(),
        choose: &|keys| Ok(lowest(keys)),
        past: false,
        progress,
    };
    let state = reader.read(&item.file.path, &item.reading(&shelf.options.reading)).ok()?.answer;
    let hashes = state.keys.iter().filter_map(|(key, seen)| {
        let (revision, record) = seen.writes.last()?;
        Some(hash((&key.0, revision, &record.as_ref()?.value)))
    });
    Some(hashes.collect_set())
}

/// The keys with the lowest hashes, so that similar backups choose the same ones.
fn lowest<'k>(keys: &Keys<'k>) -> Chosen<'k> {
    let mut chosen = keys.sorted.to_vec();
    chosen.sort_by_cached_key(|key| hash(key));
    chosen.truncate(SAMPLE);
    chosen.sort_unstable();
    chosen.into_iter().map(|key| (key, None)).collect()
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
