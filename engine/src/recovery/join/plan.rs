//! Decides where the joined records end and the replay of the joined log begins.

use std::cmp::Reverse;

use super::{
    anchors::{Point, runs},
    chain::Chain,
    cut::{Cut, gaps},
    effects::request,
    family::Family,
    fill::filled,
    history::{add_guesses, joined},
    slot::Slot,
    tables::{Chosen, Commits, Group},
};
use crate::{
    base::collections::{SharedSort, set_of},
    base::progress::{Interrupted, Progress},
    forensics::salvage::Commit,
    formats::pb::requestpb::AlarmAction,
    keyspace::schema::{auth, bucket},
};

/// Each start that is tried takes a pass over all records.
const STARTS: usize = 8;

/// All that a family has.
pub(super) struct Stock<'f, 'a> {
    pub family: &'f Family<'a>,
    pub chain: Chain<'a>,
    pub commits: Commits<'f, 'a>,
    pub slots: Vec<Slot<'a>>,
    /// Ascending.
    points: Vec<Point>,
    /// The highest index and the highest revision in any db.
    pub top: Point,
    rough: Vec<i64>,
}

/// A db at `start`, to which the entries up to `end` are applied.
pub(super) struct Plan<'a> {
    pub start: Point,
    pub end: u64,
    pub cut: Cut<'a>,
    pub tables: [Chosen; 3],
    /// The entries that it needs, and no log has.
    pub lost_entries: Vec<(u64, u64)>,
}

impl Plan<'_> {
    /// Whether the cluster had these keys and values.
    pub fn is_whole(&self) -> bool {
        !self.start.is_guess
            && self.lost_entries.is_empty()
            && self.cut.is_whole()
            && self.tables.iter().all(|it| it.is_whole)
    }

    pub fn is_settled(&self) -> bool {
        self.is_whole()
            && self.cut.doubts.is_empty()
            && !self.tables.iter().any(|it| it.is_disputed)
    }
}

impl<'f, 'a> Stock<'f, 'a> {
    pub fn of(family: &'f Family<'a>, progress: &dyn Progress) -> Result<Self, Interrupted> {
        let chain = Chain::of(family);
        let commits = Commits::of(family, &chain);
        let index = commits.all.iter().map(|(_, it)| it.index).max().unwrap_or_default();
        let mut points = Vec::from_iter(commits.began_empty.then_some(Point {
            index: 0,
            revision: 1,
            is_guess: false,
        }));
        for (_, commit) in &commits.all {
            points.extend(commit.revision.map(|revision| Point {
                index: commit.index,
                revision,
                is_guess: false,
            }));
        }
        // One of two that contradict each other is damaged, or has lost a write.
        let fitting = |one: &Point| points.iter().filter(|other| one.fits(**other)).count();
        let is_best =
            |one: &&Point| points.iter().all(|it| one.fits(*it) || fitting(it) < fitting(one));
        let mut points = Vec::from_iter(points.iter().filter(is_best).copied());
        points.sort_unstable();
        points.dedup();
        let marked = commits.all.iter().map(|(_, it)| it.marks.least).fold(0, i64::max);
        let logged = chain.between(index, u64::MAX).iter().filter_map(request);
        let compacted =
            logged.filter_map(|it| Some(it.compaction?.revision)).fold(marked, i64::max);
        let slots = joined(family, compacted, progress)?;
        let revision = slots.last().map_or(1, |last| last.at.main + last.at.sub.min(0)).max(marked);
        let top = Point { index, revision, is_guess: true };
        Ok(Self { family, chain, commits, slots, points, top, rough: Vec::new() })
    }

    /// Whether two members have each record of `plan`, and none differs, so that the log has nothing to add.
    pub fn is_confirmed(&self, plan: &Plan<'_>) -> bool {
        let is_sure = |slot: &Slot<'_>| !slot.is_contested && self.family.votes(slot.copies) > 1;
        plan.is_settled()
            && plan.cut.has_history
            && plan.cut.kept.iter().all(|at| is_sure(&self.slots[*at]))
    }

    /// Adds what the log proves, and then what is only likely.
    pub fn fill(&mut self, progress: &dyn Progress) -> Result<(), Interrupted> {
        let runs = runs(&self.chain, &self.slots, &self.points, self.refusing());
        let found = filled(self.family, &self.slots, &runs, (&self.points, self.top), progress)?;
        (self.slots, self.rough) = (found.slots, found.rough);
        self.points.extend(found.points);
        self.points.sort_unstable();
        self.points.dedup();
        add_guesses(&mut self.slots, self.family);
        Ok(())
    }

    /// The first entry that servers may have refused, because of authentication or an alarm.
    fn refusing(&self) -> u64 {
        let refuses = |commit: &Commit| {
            let [settings, alarms] = [bucket::AUTH, bucket::ALARM]
                .map(|it| commit.table(it).filter(|it| it.gaps.is_empty()));
            let is_on =
                settings?.records.get(auth::ENABLED.as_bytes()).is_some_and(|it| *it == [1]);
            Some(is_on || !alarms?.records.is_empty())
        };
        let states = self.commits.all.iter().filter_map(|(_, it)| Some((it.index, refuses(it)?)));
        let states = Vec::from_iter(states.chain(self.commits.began_empty.then_some((0, false))));
        let switch = self.chain.entries.iter().find(|entry| {
            request(entry).is_some_and(|it| {
                it.auth_enable.is_some()
                    || it.auth_disable.is_some()
                    || it.alarm.is_some_and(|it| it.action != AlarmAction::Get as i32)
            })
        });
        let signs = states.iter().filter(|(_, refuses)| *refuses).map(|(index, _)| *index);
        let Some(first) = signs.chain(switch.map(|entry| entry.index)).min() else {
            return if states.is_empty() { 0 } else { u64::MAX };
        };
        let calm = states.iter().map(|(index, _)| *index).filter(|index| *index < first).max();
        calm.map_or(0, |calm| self.chain.reach(calm).min(first))
    }

    /// The plan that has the most, whatever it lacks.
    pub fn newest(&self) -> Plan<'a> {
        let top = self.top;
        let reaching =
            self.points.iter().filter(|it| it.revision >= top.revision && it.index >= top.index);
        let start = reaching.min_by_key(|it| it.is_guess).copied().unwrap_or_else(|| {
            // Each later revision took an entry.
            let last = self.points.last().copied().unwrap_or(top);
            let revision = top.revision.max(last.revision);
            let index = last.index.saturating_add(revision.abs_diff(last.revision)).max(top.index);
            Point { index, revision, is_guess: true }
        });
        self.plan(start, self.chain.entries.last().map_or(0, |last| last.index).max(start.index))
    }

    /// The whole plans, those that reach furthest first.
    pub fn whole(&self) -> impl Iterator<Item = Plan<'a>> {
        let sure = self.points.iter().filter(|it| !it.is_guess);
        let mut starts = Vec::from_iter(sure.map(|it| (self.chain.reach(it.index), *it)));
        starts.shared_sort_by_key(|start| Reverse(*start));
        let has_no_hole = |(_, it): &(u64, Point)| {
            gaps(&self.slots, it.revision).all(|(_, by)| by <= it.revision)
        };
        let starts = starts.into_iter().filter(has_no_hole).enumerate();
        let tried = starts.filter(|(number, (_, start))| *number < STARTS || start.index == 0);
        tried.map(|(_, (end, start))| self.plan(start, end)).filter(Plan::is_whole)
    }

    /// The keys at `start`, compacted at least to `mark`.
    pub fn cut(&self, start: Point, mark: i64, [leases, ..]: &[Chosen; 3]) -> Cut<'a> {
        let is_known =
            leases.is_whole && !leases.is_disputed && self.chain.reach(leases.index) >= start.index;
        let stored = leases.buckets.get(bucket::LEASE.as_bytes()).filter(|_| is_known);
        let since = self.chain.between(leases.index, start.index).iter().filter_map(request);
        let granted = set_of(since.filter_map(|it| Some(it.lease_grant?.id)));
        let is_revoked = |id: i64| {
            !granted.contains(&id)
                && stored.is_some_and(|it| !it.contains_key(id.to_be_bytes().as_slice()))
        };
        Cut::at(&self.slots, start.revision, mark, &is_revoked)
    }

    fn plan(&self, start: Point, end: u64) -> Plan<'a> {
        let earlier = self.commits.all.iter().filter(|(_, it)| it.index <= start.index);
        let mark = earlier.map(|(_, it)| it.marks.least.min(start.revision)).fold(0, i64::max);
        let tables = Group::ALL.map(|group| self.commits.choose(group, start.index, &self.chain));
        let mut cut = self.cut(start, mark, &tables);
        cut.has_history &=
            self.rough.iter().all(|main| *main <= cut.compacted || *main > start.revision);

        let first =
            tables.iter().filter(|it| it.is_whole).map(|it| it.index).fold(start.index, u64::min);
        Plan { start, end, cut, tables, lost_entries: self.chain.holes(first, end).collect() }
    }
}
