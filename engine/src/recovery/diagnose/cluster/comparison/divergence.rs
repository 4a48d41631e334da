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
    /// The raft position of each snapshot file among the inputs, by input index.
    snapshot_points: BTreeMap<usize, RaftPoint>,
    /// Whether the WALs of the data dirs that differ have an entry in common, which excludes a restore between them.
    pub shares_wal: bool,
}

impl Divergence {
    /// Looks for members that applied the same raft entries but hold different data. Returns `None` if there are none.
    ///
    /// `dir_contents` is the comparison of the data dirs as they are on disk. Snapshot files are compared too, unless the WALs
    /// show several clusters or histories.
    pub fn find(
        inputs: &Inputs<'_>,
        survey: &Survey,
        dir_contents: &Contents,
    ) -> Result<Option<Self>, AgainstError> {
        let mut divergence = Self::of_dirs(&inputs.facts, survey, dir_contents);
        if survey.kinship == Kinship::One {
            divergence.add_snapshots(inputs, survey)?;
        }
        Ok(divergence.if_any())
    }

    /// Combines `contents`, the grouping of the data dirs by equal data, with what is needed to tell which group is right: the
    /// voters, the member of each dir, and whether every two dirs that differ share a WAL entry. Snapshot files are left out.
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
            snapshot_points: BTreeMap::new(),
            shares_wal,
        }
    }

    /// Returns `self` if the inputs fall into several groups with different data, and `None` if no divergence was found.
    pub fn if_any(self) -> Option<Self> {
        (self.contents.groups.len() > 1).then_some(self)
    }

    /// Groups the inputs again, now with the snapshot files (backups), so that each can stand for the member it was taken
    /// from.
    ///
    /// A snapshot is skipped if deltas or a WAL were applied to it, or it comes from an archive. If there are data dirs, it
    /// must also come from a known member that has none: any other is an ordinary backup. If no data dir names the voters,
    /// the newest snapshot does. Nothing changes if there is nothing to compare a snapshot with.
    ///
    /// Deltas are incremental backups. `self.contents` holds the groups of inputs with equal data, and `snapshot_points`
    /// says where in the raft log each snapshot was taken.
    fn add_snapshots(&mut self, inputs: &Inputs<'_>, survey: &Survey) -> Result<(), AgainstError> {
        let has_dirs = !self.contents.groups.is_empty();
        let (mut snapshots, mut source_members) = (Vec::new(), BTreeMap::new());
        for (place, input, opened) in inputs.backups() {
            let is_plain = opened.is_single_db();
            let (true, Some(state), Some(space), Ok(db)) =
                (is_plain, input.usable(), space(opened)?, opened.database())
            else {
                continue;
            };
            let member = source(&input.path, opened, &state.members);
            if has_dirs && member.is_none_or(|id| self.members.values().any(|own| *own == id)) {
                continue;
            }
            source_members.extend(member.map(|id| (place, id)));
            let content = Content { place, applied: None, store: Store::new(db), space };
            snapshots.push((state, content));
        }
        if snapshots.len() + usize::from(has_dirs) < 2 {
            return Ok(());
        }
        snapshots.shared_sort_by_key(|(state, content)| (Reverse(state.contained), content.place));
        if self.voters.is_empty() || !has_dirs {
            let members = snapshots.iter().take(1).flat_map(|(state, _)| &state.members);
            self.voters =
                members.filter(|member| !member.is_learner).map(|member| member.id).collect();
        }
        for (state, content) in &snapshots {
            self.snapshot_points.insert(content.place, raft_point(inputs, state, content));
        }
        self.members.extend(source_members);
        let snapshots = Vec::from_iter(snapshots.into_iter().map(|(_, content)| content));
        self.contents =
            States::default().group_with_snapshots(inputs, survey, &snapshots, |one, other| {
                self.likeness(inputs, one, other)
            })?;
        Ok(())
    }

    /// Compares the data of two inputs, each a data dir or a snapshot file, to see whether their members have diverged.
    ///
    /// A difference from a snapshot proves nothing, and gives `Unknown`, if both inputs come from the same member, or if
    /// uncommitted entries of the data dir can explain it.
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

    /// The member that the input at index `place` comes from, or `None` if that is unknown.
    pub fn member(&self, place: usize) -> Option<MemberId> {
        self.members.get(&place).copied()
    }

    /// Whether the input at index `place` was compared as a snapshot file (a backup), rather than as a data dir.
    pub fn is_snapshot(&self, place: usize) -> bool {
        self.snapshot_points.contains_key(&place)
    }

    /// The indexes of all inputs that were sorted into a group of equal data, ascending.
    pub fn places(&self) -> Vec<usize> {
        let places = set_of(self.contents.groups.iter().flatten().copied());
        places.into_iter().collect()
    }

    /// Whether a snapshot file (a backup, as from `etcdctl snapshot save`) is among the inputs that were grouped by their data.
    /// If not, the divergence is between data dirs alone.
    pub fn has_snapshots(&self) -> bool {
        self.places().into_iter().any(|place| self.is_snapshot(place))
    }

    /// Whether two snapshot files that differ were taken many raft entries apart. The cluster may then have gone back to older
    /// data between them, so the difference is weaker evidence that members have diverged.
    pub fn has_distant_snapshots(&self) -> bool {
        self.contents.differences.iter().any(|pair| {
            let points =
                self.snapshot_points.get(&pair.one).zip(self.snapshot_points.get(&pair.other));
            points.is_some_and(|(one, other)| !one.is_near(other))
        })
    }

    /// The number of voters that make a raft majority.
    pub fn quorum_size(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Counts the distinct raft voters that the inputs in `group`, given by index, come from.
    ///
    /// A snapshot file of an unknown member counts as one more voter. A snapshot taken long before the newest one does not
    /// count, because it may come from the same member as a later one.
    fn voter_count(&self, group: &[usize]) -> usize {
        let points = self.places().into_iter().filter_map(|place| self.snapshot_points.get(&place));
        let newest = points.max_by_key(|point| point.index);
        let is_old = |place: &usize| {
            self.snapshot_points
                .get(place)
                .zip(newest)
                .is_some_and(|(own, newest)| !own.is_near(newest))
        };
        let (mut voter_ids, mut unattributed_snapshots) = (BTreeSet::new(), 0);
        for place in group.iter().filter(|place| !is_old(place)) {
            match self.member(*place) {
                Some(id) if self.voters.contains(&id) => {
                    voter_ids.insert(id);
                }
                None if self.is_snapshot(*place) => unattributed_snapshots += 1,
                _ => {}
            }
        }
        voter_ids.len() + unattributed_snapshots
    }

    /// The groups of inputs with equal data that may be correct. A group is ruled out if all of its inputs are in
    /// `contents.changed`, which lists the dbs that the WAL contradicts.
    fn plausible_groups(&self) -> Vec<&[usize]> {
        let is_plausible =
            |group: &&[usize]| group.iter().any(|place| !self.contents.changed.contains(place));
        self.contents.groups.iter().map(Vec::as_slice).filter(is_plausible).collect()
    }

    /// The indexes of the inputs that hold equal data and come from a majority of the voters, if there is such a group.
    ///
    /// Members can go wrong in the same way, so a group that the WAL contradicts does not qualify. If the groups add up to more
    /// voters than the cluster has, some snapshots come from the same member, and the result is `None`.
    fn quorum_group(&self) -> Option<&[usize]> {
        let counted_voters: usize =
            self.contents.groups.iter().map(|group| self.voter_count(group)).sum();
        if counted_voters > self.voters.len() {
            return None;
        }
        self.plausible_groups()
            .into_iter()
            .find(|group| self.voter_count(group) >= self.quorum_size())
    }

    /// Says what shows which of the diverged members hold the correct data: a quorum that agrees, or else the WAL, if it
    /// contradicts all groups of members but at most one.
    pub fn evidence(&self) -> Evidence {
        match self.quorum_group() {
            Some(group) => Evidence::Quorum(self.voter_count(group)),
            None if self.plausible_groups().len() <= 1 => Evidence::Wal,
            None => Evidence::Missing,
        }
    }

    /// The indexes of the inputs with the correct data: the group that has a quorum, or else the only group that the WAL does
    /// not contradict. Empty if neither exists.
    pub fn right(&self) -> &[usize] {
        match (self.quorum_group(), self.plausible_groups().as_slice()) {
            (Some(group), _) | (None, &[group]) => group,
            _ => &[],
        }
    }

    /// The indexes of the compared inputs outside the group with the correct data. Empty if no group is known to be correct.
    pub fn wrong(&self) -> Vec<usize> {
        let right = self.right();
        let mut places = self.places();
        places.retain(|place| !right.is_empty() && !right.contains(place));
        places
    }

    /// The indexes of the inputs whose data cannot be trusted: those outside the correct group, or all compared inputs if no
    /// group is known to be correct.
    pub fn suspects(&self) -> Vec<usize> {
        if self.right().is_empty() { self.places() } else { self.wrong() }
    }

    /// The indexes of the diverged inputs that no recovery may start from.
    ///
    /// If a quorum agrees, these are all that differ from it. Otherwise they are only the wrong inputs that are further ahead
    /// of a correct one in revisions than their raft entries allow.
    pub fn outvoted(&self, facts: &[Facts]) -> Vec<usize> {
        let mut wrong = self.wrong();
        if self.quorum_group().is_none() {
            wrong.retain(|wrong| {
                self.right().iter().any(|right| has_extra_revisions(facts, *wrong, *right))
            });
        }
        wrong
    }

    /// Whether the diverged inputs all have the same keys at the same revisions, so that only stored values differ.
    pub fn differs_only_in_values(&self) -> bool {
        self.contents.differences.iter().all(|pair| !pair.difference.other_revisions)
    }

    /// Whether damage to single values explains every difference.
    pub fn may_be_damage(&self) -> bool {
        self.contents.differences.iter().map(|pair| &pair.difference).all(Difference::may_be_damage)
    }

    /// Whether the db of input `base` must not be used to check the db of input `other` by replaying the WAL on it.
    ///
    /// That is so if the two have diverged within one raft log, and `base` is known to be wrong or, without evidence, has more
    /// revisions than its entries allow. A member that has applied entries twice would make the others look as if they had lost
    /// writes.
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

/// Whether possibly uncommitted entries of a data dir can explain its `difference` from a snapshot file, which then does not
/// prove divergence. Another leader may have replaced these entries if the snapshot is past the dir's commit index, is not
/// known to be from the dir's last term, and differs in no revision that is known to be committed.
fn may_be_overruled(dir: &Facts, snapshot: &RaftPoint, difference: &Difference) -> bool {
    let (Some(state), Some(log)) = (&dir.state, &dir.log) else { return false };
    let commit_index = state.applied.unwrap_or_default().saturating_sub(state.entries_uncommitted);
    let revisions = difference.first_revision.zip(state.revision_committed);
    state.entries_uncommitted > 0
        && snapshot.index > commit_index
        && snapshot.term != Some(log.last().term)
        && revisions
            .is_none_or(|(first_differing, last_committed)| first_differing > last_committed)
}

/// Whether the input at index `place` is further ahead of input `other` in revisions than in applied raft entries. An entry
/// creates at most one revision, so this suggests that it applied entries twice. False if either db is unreadable.
fn has_extra_revisions(facts: &[Facts], place: usize, other: usize) -> bool {
    let state = |place: usize| facts.get(place).and_then(|one| one.state.as_ref());
    state(place).zip(state(other)).is_some_and(|(own, other)| {
        let extra_entries = own.contained.saturating_sub(other.contained);
        own.revision > other.revision.saturating_add_unsigned(extra_entries)
    })
}

/// Works out from an input's db where in its raft log it was taken, for comparing it with a snapshot file, which has no WAL.
///
/// An entry creates at most one revision. So the current revision minus the entries that can have written is a lower bound for
/// the revision at which the log began, and a bound above 1 suggests a restore.
fn raft_point(inputs: &Inputs<'_>, state: &StateFacts, content: &Content<'_>) -> RaftPoint {
    let index = content.applied.unwrap_or(state.contained);
    // Every log begins with entries that write no key: one adds each member, and one publishes each member that has started. The
    // first leader appends an empty entry and the cluster version.
    let started_members =
        state.members.iter().filter(|member| !member.client_urls.is_empty()).count();
    let max_writes = index.saturating_sub((state.members.len() + started_members + 2) as u64);
    let examined = inputs.examined.get(content.place);
    let used_pages = examined.and_then(|one| one.verification.as_ref()?.used.as_ref());
    // The first two pages are the meta pages.
    let has_no_free_page =
        used_pages.is_some_and(|used_pages| used_pages.gaps().all(|gap| gap.end <= 2));
    RaftPoint {
        index,
        term: state.term.filter(|term| *term > 0),
        members: state.members.iter().map(|member| member.id).collect_set(),
        first_revision: content.space.current_revision().saturating_sub_unsigned(max_writes).max(1),
        is_rewritten: has_no_free_page,
    }
}
