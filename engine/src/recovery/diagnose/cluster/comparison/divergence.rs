//! Decides whether members have diverged, and which of them are wrong.
//!
//! Members have diverged if they applied the same raft entries and hold different data. `contents` compares data dirs, and
//! `snapshot_pair` compares snapshots. `divergence_text` and `divergence_steps` put the result into words.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    contents::{Content, Contents, Likeness},
    facts::{Facts, StateFacts},
    history::share_entries,
    inputs::{Inputs, space},
    snapshot_pair::{RaftPoint, Side, likeness},
    snapshot_source::source,
    states::States,
    survey::{Kinship, Survey},
};
use crate::{
    base::collections::{CollectTree, SharedSort, set_of},
    base::ids::MemberId,
    keyspace::{mvcc, schema::Store},
    recovery::diagnose::{AgainstError, Difference},
};

/// What shows which data is right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// So many voters agree, which is a quorum.
    Quorum(usize),
    /// The WAL contradicts the db of each member outside one group, or of every member.
    Wal,
    /// Nothing does.
    Missing,
}

/// Inputs from members that should hold the same data, but do not.
#[derive(Clone, Debug)]
pub(crate) struct Divergence {
    /// The inputs that agree with each other, and the differences between these groups.
    pub contents: Contents,
    pub voters: Vec<MemberId>,
    /// The member of each input, if it is known.
    members: BTreeMap<usize, MemberId>,
    /// The snapshots among the inputs.
    points: BTreeMap<usize, RaftPoint>,
    /// Whether the WALs of the data dirs that differ have an entry in common, which excludes a restore between them.
    pub shares_wal: bool,
}

impl Divergence {
    /// Compares the inputs. `of_dirs` is the comparison of the data dirs as they are on disk.
    pub fn find(
        inputs: &Inputs<'_>,
        survey: &Survey,
        of_dirs: &Contents,
    ) -> Result<Option<Self>, AgainstError> {
        let mut divergence = Self::of_dirs(&inputs.facts, survey, of_dirs);
        if survey.kinship == Kinship::One {
            divergence.add_snapshots(inputs, survey)?;
        }
        Ok(divergence.if_any())
    }

    /// The comparison of the data dirs alone.
    pub fn of_dirs(facts: &[Facts], survey: &Survey, contents: &Contents) -> Self {
        let voters = survey.quorum.iter().flat_map(|quorum| &quorum.conf.voters);
        let members = facts.iter().enumerate().filter(|(_, one)| !one.is_file);
        let log = |place: usize| facts.get(place).and_then(|one| one.log.as_ref());
        let shares_wal = contents.differences.iter().all(|pair| {
            log(pair.one).zip(log(pair.other)).is_some_and(|(one, other)| share_entries(one, other))
        });
        Self {
            contents: contents.clone(),
            voters: voters.map(|id| MemberId(*id)).collect(),
            members: members.filter_map(|(place, one)| Some((place, one.member?))).collect_map(),
            points: BTreeMap::new(),
            shares_wal,
        }
    }

    /// `None` if all inputs agree.
    pub fn if_any(self) -> Option<Self> {
        (self.contents.groups.len() > 1).then_some(self)
    }

    /// Adds the snapshots to the comparison. Beside data dirs, only those count that come from another member: any other is an
    /// ordinary backup.
    fn add_snapshots(&mut self, inputs: &Inputs<'_>, survey: &Survey) -> Result<(), AgainstError> {
        let has_dirs = !self.contents.groups.is_empty();
        let (mut snapshots, mut sources) = (Vec::new(), BTreeMap::new());
        for (place, one, opened) in inputs.backups() {
            let is_plain =
                opened.deltas.is_empty() && opened.report().is_none() && opened.archived.is_none();
            let (true, Some(state), Some(space), Ok(db)) =
                (is_plain, one.usable(), space(opened)?, opened.database())
            else {
                continue;
            };
            let member = source(&one.path, opened, &state.members);
            if has_dirs && member.is_none_or(|id| self.members.values().any(|own| *own == id)) {
                continue;
            }
            sources.extend(member.map(|id| (place, id)));
            let content = Content { place, applied: None, store: Store::new(db), space };
            snapshots.push((state, content));
        }
        if snapshots.len() + usize::from(has_dirs) < 2 {
            return Ok(());
        }
        snapshots.shared_sort_by_key(|(state, content)| (Reverse(state.contained), content.place));
        if self.voters.is_empty() || !has_dirs {
            let members = snapshots.iter().take(1).flat_map(|(state, _)| &state.members);
            self.voters = members.filter(|one| !one.is_learner).map(|one| one.id).collect();
        }
        for (state, content) in &snapshots {
            self.points.insert(content.place, raft_point(inputs, state, content));
        }
        self.members.extend(sources);
        let snapshots = Vec::from_iter(snapshots.into_iter().map(|(_, content)| content));
        self.contents = States::default()
            .compared(inputs, survey, &snapshots, |one, other| self.likeness(inputs, one, other))?;
        Ok(())
    }

    /// Compares two inputs. Two that come from one member cannot show that members have diverged.
    fn likeness(
        &self,
        inputs: &Inputs<'_>,
        one: &Content<'_>,
        other: &Content<'_>,
    ) -> Result<Likeness, mvcc::Error> {
        if !self.is_snapshot(one.place) && !self.is_snapshot(other.place) {
            return other.likeness(one, inputs.progress);
        }
        let point = |content: &Content<'_>| {
            Some(raft_point(inputs, inputs.facts.get(content.place)?.usable()?, content))
        };
        let (Some(one_point), Some(other_point)) = (point(one), point(other)) else {
            return Ok(Likeness::Unknown);
        };
        let found = likeness(
            Side { content: one, point: &one_point },
            Side { content: other, point: &other_point },
            inputs.progress,
        )?;
        let member = self.member(one.place);
        let is_same_member = member.is_some() && member == self.member(other.place);
        Ok(match found {
            Likeness::Different(_) if is_same_member => Likeness::Unknown,
            // The data dirs come before the snapshots.
            Likeness::Different(difference)
                if inputs
                    .facts
                    .get(one.place)
                    .is_some_and(|dir| may_be_overruled(dir, &other_point, &difference)) =>
            {
                Likeness::Unknown
            }
            found => found,
        })
    }

    /// The member that the input at `place` comes from.
    pub fn member(&self, place: usize) -> Option<MemberId> {
        self.members.get(&place).copied()
    }

    pub fn is_snapshot(&self, place: usize) -> bool {
        self.points.contains_key(&place)
    }

    /// The inputs that belong to a group, in the caller's order.
    pub fn places(&self) -> Vec<usize> {
        let places = set_of(self.contents.groups.iter().flatten().copied());
        places.into_iter().collect()
    }

    pub fn has_snapshots(&self) -> bool {
        self.places().into_iter().any(|place| self.is_snapshot(place))
    }

    /// Whether some snapshots were taken so far apart that the cluster may have gone back to older data between them.
    pub fn has_distant_snapshots(&self) -> bool {
        self.contents.differences.iter().any(|pair| {
            let points = self.points.get(&pair.one).zip(self.points.get(&pair.other));
            points.is_some_and(|(one, other)| !one.is_near(other))
        })
    }

    pub fn quorum_size(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// The number of voters in `group`. A snapshot of an unknown member counts as one of its own. An old snapshot does not count:
    /// it may come from the same member as a later one.
    fn votes(&self, group: &[usize]) -> usize {
        let points = self.places().into_iter().filter_map(|place| self.points.get(&place));
        let newest = points.max_by_key(|point| point.index);
        let is_old = |place: &usize| {
            self.points.get(place).zip(newest).is_some_and(|(own, newest)| !own.is_near(newest))
        };
        let (mut known, mut unknown) = (BTreeSet::new(), 0);
        for place in group.iter().filter(|place| !is_old(place)) {
            match self.member(*place) {
                Some(id) if self.voters.contains(&id) => {
                    known.insert(id);
                }
                None if self.is_snapshot(*place) => unknown += 1,
                _ => {}
            }
        }
        known.len() + unknown
    }

    /// The groups with a member whose db agrees with the WAL, or cannot be compared with it.
    fn plausible_groups(&self) -> Vec<&[usize]> {
        let is_plausible =
            |group: &&[usize]| group.iter().any(|place| !self.contents.changed.contains(place));
        self.contents.groups.iter().map(Vec::as_slice).filter(is_plausible).collect()
    }

    /// The group that a quorum belongs to. Members can go wrong in the same way, so their WAL must not contradict them. If
    /// there are more votes than voters, some snapshots come from the same member.
    fn quorum_group(&self) -> Option<&[usize]> {
        let all: usize = self.contents.groups.iter().map(|group| self.votes(group)).sum();
        if all > self.voters.len() {
            return None;
        }
        self.plausible_groups().into_iter().find(|group| self.votes(group) >= self.quorum_size())
    }

    pub fn evidence(&self) -> Evidence {
        match self.quorum_group() {
            Some(group) => Evidence::Quorum(self.votes(group)),
            None if self.plausible_groups().len() <= 1 => Evidence::Wal,
            None => Evidence::Missing,
        }
    }

    /// The inputs with the right data, or none if no input is known to have it.
    pub fn right(&self) -> &[usize] {
        match (self.quorum_group(), self.plausible_groups().as_slice()) {
            (Some(group), _) | (None, &[group]) => group,
            _ => &[],
        }
    }

    /// The inputs that differ from those with the right data.
    pub fn wrong(&self) -> Vec<usize> {
        let right = self.right();
        let mut places = self.places();
        places.retain(|place| !right.is_empty() && !right.contains(place));
        places
    }

    /// The inputs that are wrong or may be wrong.
    pub fn suspects(&self) -> Vec<usize> {
        if self.right().is_empty() { self.places() } else { self.wrong() }
    }

    /// The inputs that no recovery may start from: those that differ from a quorum, and those with more revisions than their
    /// WAL allows.
    pub fn outvoted(&self, facts: &[Facts]) -> Vec<usize> {
        let mut wrong = self.wrong();
        if self.quorum_group().is_none() {
            wrong.retain(|wrong| {
                self.right().iter().any(|right| has_extra_revisions(facts, *wrong, *right))
            });
        }
        wrong
    }

    /// Whether all inputs have the same keys at the same revisions.
    pub fn differs_only_in_values(&self) -> bool {
        self.contents.differences.iter().all(|pair| !pair.difference.other_revisions)
    }

    /// Whether damage to single values explains every difference.
    pub fn may_be_damage(&self) -> bool {
        self.contents.differences.iter().map(|pair| &pair.difference).all(Difference::may_be_damage)
    }

    /// Whether a replay on the db at `base` says nothing about the db at `other`. A member that has applied entries twice would
    /// make the others look as if they had lost writes.
    pub fn is_misleading_base(&self, facts: &[Facts], base: usize, other: usize) -> bool {
        if !self.shares_wal || self.contents.between(base, other).is_none() {
            return false;
        }
        match self.evidence() {
            Evidence::Missing => has_extra_revisions(facts, base, other),
            _ => self.wrong().contains(&base),
        }
    }
}

/// Whether possibly uncommitted entries of a data dir can explain its difference from a snapshot. A later leader may have
/// replaced them.
fn may_be_overruled(dir: &Facts, snapshot: &RaftPoint, difference: &Difference) -> bool {
    let (Some(state), Some(log)) = (&dir.state, &dir.log) else { return false };
    let committed = state.applied.unwrap_or_default().saturating_sub(state.entries_uncommitted);
    let first = difference.first_revision.zip(state.revision_committed);
    state.entries_uncommitted > 0
        && snapshot.index > committed
        && snapshot.term != Some(log.last().term)
        && first.is_none_or(|(first, committed)| first > committed)
}

/// Whether the input at `place` is further ahead of `other` in revisions than in entries.
fn has_extra_revisions(facts: &[Facts], place: usize, other: usize) -> bool {
    let state = |place: usize| facts.get(place).and_then(|one| one.state.as_ref());
    state(place).zip(state(other)).is_some_and(|(own, other)| {
        let entries = own.contained.saturating_sub(other.contained);
        own.revision > other.revision.saturating_add_unsigned(entries)
    })
}

fn raft_point(inputs: &Inputs<'_>, state: &StateFacts, content: &Content<'_>) -> RaftPoint {
    let index = content.applied.unwrap_or(state.contained);
    // Every log begins with entries that write no key: one adds each member, and one publishes each member that has started. The
    // first leader appends an empty entry and the cluster version.
    let started = state.members.iter().filter(|member| !member.client_urls.is_empty()).count();
    let writes = index.saturating_sub((state.members.len() + started + 2) as u64);
    let examined = inputs.examined.get(content.place);
    let used = examined.and_then(|one| one.verification.as_ref()?.used.as_ref());
    // The first two pages are the meta pages.
    let has_no_free_page = used.is_some_and(|used| used.gaps().all(|gap| gap.end <= 2));
    RaftPoint {
        index,
        term: state.term.filter(|term| *term > 0),
        members: state.members.iter().map(|member| member.id).collect_set(),
        first_revision: content.space.current_revision().saturating_sub_unsigned(writes).max(1),
        is_rewritten: has_no_free_page,
    }
}
