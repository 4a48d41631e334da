//! Groups backups and data dirs into timelines, and finds out which timelines continue each other.

use std::collections::BTreeSet;

use super::{BackupFacts, sample::RecordOverlap};
use crate::{
    base::time::Time,
    keyspace::{
        derived_id::RestoredData,
        mvcc::{REVISION_BUMP_UNIT, is_round_bump},
    },
};

/// The timelines of some *copies*, which are backups and data dirs. The methods name a copy by its
/// position in the list that was given.
pub(crate) struct Timelines {
    copies: Vec<BackupFacts>,
    timeline_by_copy: Vec<usize>,
    /// In the order in which they begin.
    timelines: Vec<Timeline>,
}

/// The copies that have one cluster id or, where that is unknown, a member in common.
struct Timeline {
    /// The oldest first. There is at least one.
    copies: Vec<usize>,
    /// The copies from which it was restored, if its cluster id or its bump shows them.
    sources: Vec<usize>,
    /// The timelines that it continues or that continue it.
    relatives: Vec<(usize, Evidence)>,
}

/// Why two timelines have a common past. The weaker evidence comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    /// The copies of a restored cluster begin where those of another one end, and their records
    /// were not compared.
    Succession,
    /// A derived cluster id, a bump or common records show it.
    Data,
}

impl Timelines {
    /// Relates `copies` by the facts that they already have.
    pub fn new(copies: Vec<BackupFacts>) -> Self {
        let (timelines, mut timeline_by_copy) = (group(&copies), vec![0; copies.len()]);
        for (number, timeline) in timelines.iter().enumerate() {
            timeline.copies.iter().for_each(|copy| timeline_by_copy[*copy] = number);
        }

        let mut model = Self { copies, timeline_by_copy, timelines };
        let count = model.timelines.len();
        let pairs = || {
            (0..count)
                .flat_map(|child| (0..count).map(move |parent| (child, parent)))
                .filter(|(child, parent)| child != parent)
        };
        for (child, parent) in pairs() {
            let sources = model.sources_of(child, parent);
            model.timelines[child].sources.extend(sources);
        }
        for (child, parent) in pairs() {
            let evidence = model.evidence(child, parent);
            model.timelines[child].relatives.extend(evidence.map(|it| (parent, it)));
            model.timelines[parent].relatives.extend(evidence.map(|it| (child, it)));
        }
        model
    }

    /// In each timeline, calls `read_db` for the newest copy that `is_wanted` accepts. Then relates
    /// the copies again.
    pub fn after_reading_dbs(
        mut self,
        is_wanted: impl Fn(usize) -> bool,
        read_db: impl Fn(&mut BackupFacts),
    ) -> Self {
        for timeline in &self.timelines {
            let newest = timeline.copies.iter().rfind(|copy| is_wanted(**copy));
            if let Some(copy) = newest.map(|copy| &mut self.copies[*copy])
                && !copy.is_db_read
            {
                read_db(copy);
            }
        }
        Self::new(self.copies)
    }

    pub fn copy(&self, position: usize) -> &BackupFacts {
        &self.copies[position]
    }

    /// Returns the copies that are shown to have a common past with `copy`, including itself.
    pub fn proven_relatives(&self, copy: usize) -> Vec<usize> {
        self.copies_of(self.family(copy, Evidence::Data))
    }

    /// Like [`Self::proven_relatives`], but adds the copies that only the order of their times
    /// connects with `copy`.
    pub fn likely_relatives(&self, copy: usize) -> Vec<usize> {
        self.copies_of(self.family(copy, Evidence::Succession))
    }

    /// Returns those of `relatives` whose timelines had ended before that of `copy` began. A
    /// cluster that is still backed up has only been copied, as for staging.
    pub fn replaced_by(&self, copy: usize, relatives: &[usize]) -> Vec<usize> {
        let successor = self.timeline_of(copy);
        let has_ended = |other: &&usize| self.ends_before(self.timeline_of(**other), successor);
        relatives.iter().filter(has_ended).copied().collect()
    }

    /// Returns the time of the first copy in the timeline of `copy`.
    pub fn first_time_of_timeline(&self, copy: usize) -> Option<Time> {
        self.facts_of(self.timeline_of(copy)).next()?.time
    }

    /// Returns the known peer URLs of the timeline of `copy`.
    pub fn peer_urls(&self, copy: usize) -> impl Iterator<Item = &String> {
        self.facts_of(self.timeline_of(copy)).flat_map(|facts| &facts.peer_urls)
    }

    /// Whether `copy` is the last one of its timeline.
    pub fn is_newest(&self, copy: usize) -> bool {
        self.timelines[self.timeline_of(copy)].copies.last() == Some(&copy)
    }

    /// Whether a related timeline was restored from `copy`, or may have been.
    pub fn may_be_restored(&self, copy: usize) -> bool {
        let own = self.timeline_of(copy);
        let may_be_source_of = |timeline: usize| {
            let Timeline { copies, sources, .. } = &self.timelines[timeline];
            if !sources.is_empty() || self.bump_of(timeline).is_some() {
                return sources.last() == Some(&copy);
            }
            // Without a bump, a timeline begins at the revision of its backup.
            let (first, revision) = (&self.copies[copies[0]], self.copies[copy].revision);
            self.ends_before(own, timeline)
                && first.min_start_revision() <= revision
                && revision <= first.revision
        };
        self.timelines[own].relatives.iter().any(|(relative, _)| may_be_source_of(*relative))
    }

    /// Returns the highest revision that `copy` may have. For a WAL without its db, that follows
    /// from the restore that its cluster id proves.
    pub fn highest_revision(&self, copy: usize) -> Option<i64> {
        let facts = &self.copies[copy];
        facts.revision.or_else(|| {
            let source = &self.copies[*self.timelines[self.timeline_of(copy)].sources.last()?];
            let added = derived_bump(facts, source)?.saturating_add(facts.index?);
            Some(source.revision?.saturating_add_unsigned(added))
        })
    }

    fn timeline_of(&self, copy: usize) -> usize {
        self.timeline_by_copy[copy]
    }

    fn copies_of(&self, timelines: Vec<usize>) -> Vec<usize> {
        timelines.into_iter().flat_map(|it| &self.timelines[it].copies).copied().collect()
    }

    fn facts_of(&self, timeline: usize) -> impl DoubleEndedIterator<Item = &BackupFacts> {
        self.timelines[timeline].copies.iter().map(|copy| &self.copies[*copy])
    }

    /// Returns the timelines that at least `min_evidence` connects with that of `copy`.
    fn family(&self, copy: usize, min_evidence: Evidence) -> Vec<usize> {
        let (mut family, mut visited) = (vec![self.timeline_of(copy)], 0);
        let mut found = BTreeSet::from_iter(family.clone());
        while let Some(&timeline) = family.get(visited) {
            for &(relative, evidence) in &self.timelines[timeline].relatives {
                if evidence >= min_evidence && found.insert(relative) {
                    family.push(relative);
                }
            }
            visited += 1;
        }
        family
    }

    fn bump_of(&self, timeline: usize) -> Option<i64> {
        self.facts_of(timeline).find_map(|copy| copy.bumped_to)
    }

    /// Returns the copies of `parent` from which `child` may have been restored, the oldest first.
    fn sources_of(&self, child: usize, parent: usize) -> Vec<usize> {
        let matching = |is_source: &dyn Fn(&BackupFacts) -> bool| {
            let copies = self.timelines[parent].copies.iter().copied();
            Vec::from_iter(copies.filter(|copy| is_source(&self.copies[*copy])))
        };

        // The id depends on the first members, which later copies may no longer have.
        let first = self.facts_of(child).find(|copy| !copy.members.is_empty());
        let by_id = matching(&|source| first.is_some_and(|it| derived_bump(it, source).is_some()));
        let bump = self.bump_of(child).filter(|_| by_id.is_empty());
        match bump {
            Some(start) if self.overlap(child, parent) != Some(RecordOverlap::Conflicting) => {
                matching(&|source| source.revision.is_some_and(|it| is_round_bump(it, start)))
            }
            _ => by_id,
        }
    }

    fn evidence(&self, child: usize, parent: usize) -> Option<Evidence> {
        let sources = |timeline: usize| &self.timelines[timeline].sources;
        if sources(child).iter().any(|source| self.timeline_of(*source) == parent) {
            return Some(Evidence::Data);
        }

        match self.overlap(child, parent) {
            Some(RecordOverlap::Common) => Some(Evidence::Data),
            // One program creates its keys in the same way in every cluster, so a known source
            // overrules this.
            Some(RecordOverlap::SameCreations) => {
                (sources(child).is_empty() && sources(parent).is_empty()).then_some(Evidence::Data)
            }
            Some(RecordOverlap::Conflicting | RecordOverlap::Disjoint) => None,
            None => {
                let is_restored = |copy: &BackupFacts| match copy.index {
                    Some(_) => copy.shows_restore_since(&[]),
                    None => copy.revision > i64::try_from(REVISION_BUMP_UNIT).ok(),
                };
                let follows = self.ends_before(parent, child);
                (follows && self.facts_of(child).any(is_restored)).then_some(Evidence::Succession)
            }
        }
    }

    /// Compares the records of two timelines. Returns `None` unless a db of each has been read.
    fn overlap(&self, one: usize, other: usize) -> Option<RecordOverlap> {
        let read = |timeline| self.facts_of(timeline).filter_map(|it| it.oldest_records.as_ref());
        let (first_of_one, last_of_other) = (read(one).next()?, read(other).next_back()?);
        Some(first_of_one.overlap(last_of_other))
    }

    fn ends_before(&self, earlier: usize, later: usize) -> bool {
        let end = self.facts_of(earlier).next_back().and_then(|copy| copy.time);
        let start = self.facts_of(later).next().and_then(|copy| copy.time);
        earlier < later && end.is_some() && end <= start
    }
}

fn group(copies: &[BackupFacts]) -> Vec<Timeline> {
    let mut oldest_first = Vec::from_iter(0..copies.len());
    oldest_first.sort_by_key(|copy| (copies[*copy].time.map(Time::whole), copies[*copy].revision));

    let mut timelines: Vec<Timeline> = Vec::new();
    for position in oldest_first {
        let copy = &copies[position];
        // All clusters with etcd's default settings have the same ids.
        let contradicts = |other: &BackupFacts| {
            let samples = copy.oldest_records.as_ref().zip(other.oldest_records.as_ref());
            samples.is_some_and(|(own, other)| own.overlap(other) == RecordOverlap::Conflicting)
        };
        let accepts_copy = |timeline: &&mut Timeline| {
            let mut others = timeline.copies.iter().rev().map(|other| &copies[*other]);
            let comparable = others.find_map(|it| Some((it.is_same_cluster_as(copy)?, it)));
            comparable.is_some_and(|(is_same, other)| is_same && !contradicts(other))
        };
        match timelines.iter_mut().rfind(accepts_copy) {
            Some(timeline) => timeline.copies.push(position),
            None => timelines.push(Timeline {
                copies: vec![position],
                sources: Vec::new(),
                relatives: Vec::new(),
            }),
        }
    }
    timelines
}

/// Returns the bump, if the cluster id of `restored` was derived from `source`.
fn derived_bump(restored: &BackupFacts, source: &BackupFacts) -> Option<u64> {
    let members = Vec::from_iter(restored.members.iter().copied());
    RestoredData::bump_of_whole(source.status?, source.revision?, restored.cluster?, &members)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{ClusterId, MemberId};

    const BUMP: i64 = 1_000_000_000;

    fn backup(day: i64, cluster: u64, revision: i64) -> BackupFacts {
        BackupFacts {
            time: Some(Time::from_seconds(day * 86_400)),
            cluster: Some(ClusterId(cluster)),
            members: [MemberId(cluster)].into(),
            revision: Some(revision),
            index: Some(revision.unsigned_abs() % 1000 + 5),
            status: Some((day as u32, 30)),
            ..BackupFacts::default()
        }
    }

    fn restored_from(source: &BackupFacts, day: i64) -> BackupFacts {
        let (status, revision) = (source.status.unwrap(), source.revision.unwrap());
        let data = RestoredData { status, revision, clears_alarms: false, changes: None };
        let cluster = Some(data.cluster_id(&[MemberId(9)], BUMP as u64));
        BackupFacts { cluster, index: Some(20), ..backup(day, 9, revision + BUMP + 10) }
    }

    #[test]
    fn a_derived_id_names_the_restored_backup() {
        let old = [backup(1, 1, 100), backup(2, 1, 200), backup(3, 1, 300)];
        let (restored, unrelated) = (restored_from(&old[1], 4), backup(5, 7, 50));
        let model = Timelines::new([&old[..], &[restored, unrelated]].concat());

        let relatives = model.proven_relatives(3);
        assert_eq!(model.replaced_by(3, &relatives), [0, 1, 2]);
        assert_eq!([0, 1, 2].map(|copy| model.may_be_restored(copy)), [false, true, false]);
        assert_eq!(model.likely_relatives(4), [4]);
    }

    #[test]
    fn a_staging_copy_does_not_replace_a_cluster_that_is_still_backed_up() {
        let first = backup(1, 1, 100);
        let model = Timelines::new(vec![restored_from(&first, 2), first, backup(3, 1, 300)]);

        let relatives = model.proven_relatives(0);
        assert_eq!((relatives.len(), model.replaced_by(0, &relatives)), (3, vec![]));
    }

    #[test]
    fn names_alone_only_suggest_a_restore() {
        let named = |facts| BackupFacts { members: [].into(), index: None, status: None, ..facts };
        let model = Timelines::new(vec![named(backup(1, 1, 100)), named(backup(2, 2, BUMP + 130))]);

        assert_eq!((model.proven_relatives(1), model.likely_relatives(1)), (vec![1], vec![1, 0]));
        assert!(model.may_be_restored(0));
    }
}
