//! Decides whether members have diverged, and which of them are wrong.
//!
//! Members have diverged if they applied the same raft entries and hold different data. `contents`
//! compares data dirs, and `snapshot_pair` compares snapshots. `divergence_findings` and
//! `divergence_steps` put the result into words.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    contents::{Content, Contents, DataComparison},
    facts::{EMPTY_STORE_REVISION, Facts, StateFacts},
    history::share_entries,
    inputs::RecoveryInputs,
    repaired_members::{RepairedMembers, group_inputs_by_data},
    snapshot_pair::{ComparedDb, PositionInRaftLog, compare_without_wal},
    snapshot_source::guess_source_member,
    survey::Survey,
};
use crate::{
    base::ids::MemberId,
    keyspace::mvcc,
    recovery::diagnose::{AgainstError, Difference},
    recovery::input_index::{InputIndex, PerInput},
};

/// The first leader appends an empty entry and the cluster version.
const FIRST_LEADER_ENTRIES: usize = 2;

/// The first two pages of a bbolt file are its meta pages.
const META_PAGE_COUNT: u64 = 2;

/// The evidence that shows which of the diverged members have the correct data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DivergenceEvidence {
    /// This number of voters agree, and they form a quorum.
    Quorum(usize),
    /// The WAL contradicts the db of each member outside one group, or of every member.
    Wal,
    /// Nothing shows which data is correct.
    CorrectDataUnknown,
}

/// Inputs from members that should hold the same data, but do not.
#[derive(Clone, Debug)]
pub(crate) struct DataDivergence {
    /// The inputs that agree with each other, and the differences between these groups.
    pub inputs_grouped_by_data: Contents,
    pub voters: Vec<MemberId>,
    member_by_input: BTreeMap<InputIndex, MemberId>,
    /// The raft position of each snapshot file among the inputs.
    snapshot_file_positions: BTreeMap<InputIndex, PositionInRaftLog>,
    /// Whether the WALs of the data dirs that differ have an entry in common, which excludes a
    /// restore between them.
    pub differing_dirs_share_entries: bool,
}

/// A snapshot file that stands for the member that it was taken from.
struct MemberSnapshot<'a> {
    source_member: Option<MemberId>,
    state: &'a StateFacts,
    content: Content<'a>,
}

impl DataDivergence {
    /// Looks for members that applied the same raft entries but hold different data. Returns `None`
    /// if there are none.
    ///
    /// `dirs_grouped_by_data` is the comparison of the data dirs as they are on disk. Snapshot
    /// files are compared too, unless the WALs show several clusters or histories.
    pub fn find(
        inputs: &RecoveryInputs<'_>,
        survey: &Survey,
        dirs_grouped_by_data: &Contents,
    ) -> Result<Option<Self>, AgainstError> {
        let mut divergence = Self::between_data_dirs(&inputs.facts, survey, dirs_grouped_by_data);
        if survey.has_single_history() {
            divergence.add_snapshot_files(inputs, survey)?;
        }

        Ok(divergence.none_if_all_agree())
    }

    /// Combines `data_groups`, the grouping of the data dirs by equal data, with what is needed to
    /// tell which group is right: the voters, the member of each dir, and whether every two dirs
    /// that differ share a WAL entry. Snapshot files are left out.
    pub fn between_data_dirs(facts: &[Facts], survey: &Survey, data_groups: &Contents) -> Self {
        let voters =
            survey.quorum().into_iter().flat_map(|quorum| quorum.conf.voter_ids()).collect();
        let data_dirs = facts.with_input_indexes().filter(|(_, input)| input.is_data_dir());
        let member_by_input = data_dirs
            .filter_map(|(input, dir)| Some((input, dir.member?)))
            .collect::<BTreeMap<_, _>>();

        let log_of = |input| facts.for_input(input)?.log.as_ref();
        let shares_wal = data_groups.differences.iter().all(|pair| {
            let [Some(log_a), Some(log_b)] = pair.inputs().map(log_of) else { return false };
            share_entries(log_a, log_b)
        });

        Self {
            inputs_grouped_by_data: data_groups.clone(),
            voters,
            member_by_input,
            snapshot_file_positions: BTreeMap::new(),
            differing_dirs_share_entries: shares_wal,
        }
    }

    /// Returns `self` if the inputs fall into several groups with different data, and `None` if no
    /// divergence was found.
    pub fn none_if_all_agree(self) -> Option<Self> {
        self.inputs_grouped_by_data.has_different_data().then_some(self)
    }

    /// Groups the inputs again, with the snapshot files that stand for members without a data dir.
    /// If no data dir names the voters, they are taken from the newest snapshot.
    fn add_snapshot_files(
        &mut self,
        inputs: &RecoveryInputs<'_>,
        survey: &Survey,
    ) -> Result<(), AgainstError> {
        let has_dirs = self.inputs_grouped_by_data.has_compared_inputs();
        let mut snapshots = self.find_member_snapshots(inputs, has_dirs)?;
        let min_snapshots = if has_dirs { 1 } else { 2 };
        if snapshots.len() < min_snapshots {
            return Ok(());
        }

        snapshots.sort_by_key(|snapshot| {
            (Reverse(snapshot.state.consistent_index), snapshot.content.input)
        });
        let do_dirs_name_voters = has_dirs && !self.voters.is_empty();
        if !do_dirs_name_voters && let Some(newest_snapshot) = snapshots.first() {
            let voters = newest_snapshot.state.members.iter().filter(|member| !member.is_learner);
            self.voters = voters.map(|member| member.id).collect();
        }

        let mut snapshot_contents = Vec::new();
        for MemberSnapshot { source_member, state, content } in snapshots {
            self.snapshot_file_positions
                .insert(content.input, infer_raft_position(inputs, state, &content));
            if let Some(member) = source_member {
                self.member_by_input.insert(content.input, member);
            }
            snapshot_contents.push(content);
        }

        self.inputs_grouped_by_data = group_inputs_by_data(
            inputs,
            &RepairedMembers::none(),
            survey,
            &snapshot_contents,
            |first, second| self.compare_data(inputs, first, second),
        )?;
        Ok(())
    }

    /// Returns the snapshot files that can stand for a member in the comparison.
    ///
    /// A snapshot is skipped if deltas or a WAL were applied to it, or it comes from a continuous
    /// archive. If there are data dirs, it must also come from a known member that has none.
    fn find_member_snapshots<'a>(
        &self,
        inputs: &'a RecoveryInputs<'_>,
        has_dirs: bool,
    ) -> Result<Vec<MemberSnapshot<'a>>, mvcc::Error> {
        let member_has_dir = |member| self.member_by_input.values().any(|&id| id == member);

        let mut snapshots = Vec::new();
        for backup in inputs.usable_backups() {
            let index_after_wal_replay = None;
            let Some(content) = Content::open(backup.index, backup.opened, index_after_wal_replay)?
            else {
                continue;
            };
            let Some(state) = backup.facts.recoverable_state() else { continue };
            let is_built_from_several_files = !backup.opened.is_single_db();
            if is_built_from_several_files {
                continue;
            }

            let source_member =
                guess_source_member(&backup.facts.path, backup.opened, &state.members);
            let represents_member_without_dir =
                !has_dirs || source_member.is_some_and(|member| !member_has_dir(member));
            if represents_member_without_dir {
                snapshots.push(MemberSnapshot { source_member, state, content });
            }
        }

        Ok(snapshots)
    }

    /// Compares two inputs of any kind. Data dirs must be passed before snapshots, and the newer of
    /// two data dirs first.
    fn compare_data(
        &self,
        inputs: &RecoveryInputs<'_>,
        first: &Content<'_>,
        second: &Content<'_>,
    ) -> Result<DataComparison, mvcc::Error> {
        if self.is_snapshot(first.input) || self.is_snapshot(second.input) {
            self.compare_with_snapshot(inputs, first, second)
        } else {
            second.compare_with_newer(first, inputs.progress)
        }
    }

    /// Compares a data dir or snapshot file with a snapshot file, to see whether their members have
    /// diverged.
    ///
    /// A difference proves nothing, and gives `Unknown`, if both inputs come from the same member,
    /// or if uncommitted entries of the data dir can explain it.
    fn compare_with_snapshot(
        &self,
        inputs: &RecoveryInputs<'_>,
        db: &Content<'_>,
        snapshot: &Content<'_>,
    ) -> Result<DataComparison, mvcc::Error> {
        let raft_position_of = |content: &Content<'_>| {
            let state = inputs.facts.for_input(content.input)?.recoverable_state()?;
            Some(infer_raft_position(inputs, state, content))
        };
        let Some(db_position) = raft_position_of(db) else {
            return Ok(DataComparison::Unknown);
        };
        let Some(snapshot_position) = raft_position_of(snapshot) else {
            return Ok(DataComparison::Unknown);
        };

        let comparison = compare_without_wal(
            ComparedDb { content: db, raft: &db_position },
            ComparedDb { content: snapshot, raft: &snapshot_position },
            inputs.progress,
        )?;
        let DataComparison::Different(difference) = &comparison else { return Ok(comparison) };

        let member_of_db = self.member_of(db.input);
        let is_same_member =
            member_of_db.is_some() && member_of_db == self.member_of(snapshot.input);
        let may_be_uncommitted = inputs.facts.for_input(db.input).is_some_and(|dir| {
            can_uncommitted_entries_explain(dir, &snapshot_position, difference)
        });

        let proves_members_diverged = !is_same_member && !may_be_uncommitted;
        Ok(if proves_members_diverged { comparison } else { DataComparison::Unknown })
    }

    /// The member that `input` comes from, if that is known.
    pub fn member_of(&self, input: InputIndex) -> Option<MemberId> {
        self.member_by_input.get(&input).copied()
    }

    /// Whether `input` was compared as a snapshot file, rather than as a data dir.
    pub fn is_snapshot(&self, input: InputIndex) -> bool {
        self.snapshot_file_positions.contains_key(&input)
    }

    /// The indexes of all inputs that were sorted into a group of equal data, ascending.
    pub fn compared_inputs(&self) -> Vec<InputIndex> {
        Vec::from_iter(
            self.inputs_grouped_by_data.groups.iter().flatten().copied().collect::<BTreeSet<_>>(),
        )
    }

    /// Whether a snapshot file (a backup, as from `etcdctl snapshot save`) is among the inputs that
    /// were grouped by their data. If not, the divergence is between data dirs alone.
    pub fn involves_snapshot_files(&self) -> bool {
        self.compared_inputs().into_iter().any(|input| self.is_snapshot(input))
    }

    /// Whether two snapshot files that differ were taken many raft entries apart. The cluster may
    /// then have gone back to older data between them, so the difference is weaker evidence that
    /// members have diverged.
    pub fn has_distant_snapshots(&self) -> bool {
        self.inputs_grouped_by_data.differences.iter().any(|pair| {
            let raft_positions =
                pair.inputs().map(|input| self.snapshot_file_positions.get(&input));
            matches!(raft_positions, [Some(a), Some(b)] if !a.is_at_nearby_raft_index(b))
        })
    }

    /// The number of voters that make a raft majority.
    pub fn quorum_size(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Counts the distinct raft voters that the inputs in `group` come from.
    ///
    /// A snapshot file of an unknown member counts as one more voter. A snapshot taken long before
    /// the newest one does not count, because it may come from the same member as a later one.
    fn voter_count(&self, group: &[InputIndex]) -> usize {
        let snapshot_file_positions = self
            .compared_inputs()
            .into_iter()
            .filter_map(|input| self.snapshot_file_positions.get(&input));
        let newest_snapshot = snapshot_file_positions.max_by_key(|position| position.index);

        let mut voter_ids = BTreeSet::new();
        let mut snapshots_of_unknown_members = 0;
        for &input in group {
            let is_old_snapshot =
                self.snapshot_file_positions.get(&input).is_some_and(|snapshot| {
                    newest_snapshot.is_some_and(|newest| !snapshot.is_at_nearby_raft_index(newest))
                });
            if is_old_snapshot {
                continue;
            }

            match self.member_of(input) {
                Some(id) if self.voters.contains(&id) => {
                    voter_ids.insert(id);
                }
                None if self.is_snapshot(input) => snapshots_of_unknown_members += 1,
                Some(_non_voter) => {}
                None => {}
            }
        }

        voter_ids.len() + snapshots_of_unknown_members
    }

    /// Settles an undecided divergence if a quorum agrees once its members are repaired from their
    /// own WALs. The data that those WALs prove then contradicts all other members.
    pub fn count_repaired_members(&mut self, after_repair: &Contents) {
        let is_quorum = |group: &&Vec<InputIndex>| self.voter_count(group) >= self.quorum_size();
        if self.evidence() == DivergenceEvidence::CorrectDataUnknown
            && !self.involves_snapshot_files()
            && let Some(quorum) = after_repair.groups.iter().find(is_quorum)
            && !quorum.iter().all(|input| after_repair.is_contradicted_by_wal(*input))
        {
            let outvoted = after_repair.groups.iter().filter(|group| *group != quorum);
            self.inputs_grouped_by_data.mark_contradicted_by_wal(outvoted.flatten().copied());
        }
    }

    /// The groups of inputs with equal data that may be correct.
    fn plausible_groups(&self) -> impl Iterator<Item = Vec<InputIndex>> {
        let groups = self.inputs_grouped_by_data.groups.iter().filter(|group| {
            group.iter().any(|&input| !self.inputs_grouped_by_data.is_contradicted_by_wal(input))
        });
        groups.cloned()
    }

    /// The indexes of the inputs that hold equal data and come from a majority of the voters, if
    /// there is such a group.
    ///
    /// Members can go wrong in the same way, so a group that the WAL contradicts does not qualify.
    /// If the groups add up to more voters than the cluster has, some snapshots come from the same
    /// member, and the result is `None`.
    fn quorum_group(&self) -> Option<Vec<InputIndex>> {
        let counted_voters: usize =
            self.inputs_grouped_by_data.groups.iter().map(|group| self.voter_count(group)).sum();
        let is_some_voter_counted_twice = counted_voters > self.voters.len();
        if is_some_voter_counted_twice {
            return None;
        }

        self.plausible_groups().find(|group| self.voter_count(group) >= self.quorum_size())
    }

    /// Says what shows which of the diverged members hold the correct data: a quorum that agrees,
    /// or else the WAL, if it contradicts all groups of members but at most one.
    pub fn evidence(&self) -> DivergenceEvidence {
        if let Some(group) = self.quorum_group() {
            return DivergenceEvidence::Quorum(self.voter_count(&group));
        }

        let is_decided_by_wal = self.plausible_groups().count() <= 1;
        if is_decided_by_wal {
            DivergenceEvidence::Wal
        } else {
            DivergenceEvidence::CorrectDataUnknown
        }
    }

    /// The indexes of the inputs with the correct data: the group that has a quorum, or else the
    /// only group that the WAL does not contradict. Empty if neither exists.
    pub fn correct_inputs(&self) -> Vec<InputIndex> {
        if let Some(group) = self.quorum_group() {
            return group;
        }

        match Vec::from_iter(self.plausible_groups()).as_slice() {
            [only_group] => only_group.clone(),
            _ => Vec::new(),
        }
    }

    /// The indexes of the compared inputs outside the group with the correct data. Empty if no
    /// group is known to be correct.
    pub fn wrong_inputs(&self) -> Vec<InputIndex> {
        let correct_inputs = self.correct_inputs();
        if correct_inputs.is_empty() {
            return Vec::new();
        }

        self.compared_inputs().into_iter().filter(|input| !correct_inputs.contains(input)).collect()
    }

    /// The indexes of the inputs whose data cannot be trusted: those outside the correct group, or
    /// all compared inputs if no group is known to be correct.
    pub fn suspect_inputs(&self) -> Vec<InputIndex> {
        if self.correct_inputs().is_empty() { self.compared_inputs() } else { self.wrong_inputs() }
    }

    /// The indexes of the diverged inputs that no recovery may start from.
    ///
    /// If a quorum agrees, these are all that differ from it. Otherwise they are only the wrong
    /// inputs that are further ahead of a correct one in revisions than their raft entries allow.
    /// The other wrong inputs may still be proposed, and are then checked for lost writes.
    pub fn inputs_excluded_from_recovery(&self, facts: &[Facts]) -> Vec<InputIndex> {
        let mut wrong_inputs = self.wrong_inputs();
        let are_outvoted_by_quorum = self.quorum_group().is_some();
        if are_outvoted_by_quorum {
            return wrong_inputs;
        }

        let correct_inputs = self.correct_inputs();
        let has_impossible_revision = |&wrong: &InputIndex| {
            correct_inputs.iter().any(|&correct| seems_applied_twice(facts, wrong, correct))
        };
        wrong_inputs.retain(has_impossible_revision);

        wrong_inputs
    }

    /// Whether the diverged inputs all have the same keys at the same revisions, so that only
    /// stored values differ.
    pub fn differs_only_in_values(&self) -> bool {
        self.inputs_grouped_by_data.differences.iter().all(|pair| !pair.difference.other_revisions)
    }

    /// Whether damage to single values explains every difference.
    pub fn may_be_damage(&self) -> bool {
        self.inputs_grouped_by_data
            .differences
            .iter()
            .map(|pair| &pair.difference)
            .all(Difference::may_be_damage)
    }

    /// Whether the two inputs have diverged within one raft log, and `suspect` is known to be wrong
    /// or, without evidence, has more revisions than its entries allow. If it has applied entries
    /// twice, a WAL replay on its db would make `other_side` look as if it had lost writes.
    pub fn is_wrong_side_of_divergence(
        &self,
        facts: &[Facts],
        suspect: InputIndex,
        other_side: InputIndex,
    ) -> bool {
        let diverged_within_one_log = self.differing_dirs_share_entries
            && self.inputs_grouped_by_data.difference_between(suspect, other_side).is_some();
        if !diverged_within_one_log {
            return false;
        }

        match self.evidence() {
            DivergenceEvidence::CorrectDataUnknown => {
                seems_applied_twice(facts, suspect, other_side)
            }
            DivergenceEvidence::Quorum(_) | DivergenceEvidence::Wal => {
                self.wrong_inputs().contains(&suspect)
            }
        }
    }
}

/// Whether possibly uncommitted entries of a data dir can explain its `difference` from a snapshot
/// file, which then does not prove divergence. Another leader may have replaced these entries if
/// the snapshot is past the dir's commit index, is not known to be from the dir's last term, and
/// differs in no revision that is known to be committed.
fn can_uncommitted_entries_explain(
    dir: &Facts,
    snapshot: &PositionInRaftLog,
    difference: &Difference,
) -> bool {
    let Some(state) = &dir.state else { return false };
    let Some(log) = &dir.log else { return false };

    let differs_in_committed_revision = difference.first_revision.is_some_and(|first_differing| {
        state.revision_committed.is_some_and(|last_committed| first_differing <= last_committed)
    });
    if differs_in_committed_revision {
        return false;
    }

    let commit_index = state.applied.unwrap_or_default().saturating_sub(state.entries_uncommitted);
    let may_have_other_leader = snapshot.term != Some(log.last().term);
    state.entries_uncommitted > 0 && snapshot.index > commit_index && may_have_other_leader
}

/// Whether `suspect` is further ahead of `reference` in revisions than in applied raft entries. An
/// entry creates at most one revision, so this suggests that it applied entries twice. False if
/// either db is unreadable.
fn seems_applied_twice(facts: &[Facts], suspect: InputIndex, reference: InputIndex) -> bool {
    let state_of = |input| facts.for_input(input)?.state.as_ref();
    let Some(suspect_state) = state_of(suspect) else { return false };
    let Some(reference_state) = state_of(reference) else { return false };

    let extra_entries =
        suspect_state.consistent_index.saturating_sub(reference_state.consistent_index);
    let highest_possible_revision = reference_state.revision.saturating_add_unsigned(extra_entries);
    suspect_state.revision > highest_possible_revision
}

/// Works out from an input's db where in its raft log it was taken, for comparing it with a
/// snapshot file, which has no WAL.
///
/// An entry creates at most one revision. So the current revision minus the entries that can have
/// written is a lower bound for the revision at which the log began, and a bound above 1 suggests a
/// restore.
fn infer_raft_position(
    inputs: &RecoveryInputs<'_>,
    state: &StateFacts,
    content: &Content<'_>,
) -> PositionInRaftLog {
    let index_after_wal_replay = content.applied;
    let applied_index = index_after_wal_replay.unwrap_or(state.consistent_index);

    let max_revisions_written = applied_index.saturating_sub(count_bootstrap_entries(state));
    let min_revision_at_log_start = content
        .space
        .current_revision()
        .saturating_sub_unsigned(max_revisions_written)
        .max(EMPTY_STORE_REVISION);

    PositionInRaftLog {
        index: applied_index,
        term: state.term.filter(|term| *term > 0),
        members: state.members.iter().map(|member| member.id).collect(),
        min_revision_at_log_start,
        looks_rewritten_by_etcdsnap: has_no_free_page(inputs, content.input),
    }
}

/// Counts the entries with which every log begins, and which write no key.
fn count_bootstrap_entries(state: &StateFacts) -> u64 {
    let add_member_entries = state.members.len();
    let publish_client_urls_entries =
        state.members.iter().filter(|member| !member.client_urls.is_empty()).count();

    (add_member_entries + publish_client_urls_entries + FIRST_LEADER_ENTRIES) as u64
}

/// Whether the db of `input` uses every page after its meta pages. False if that is unknown.
fn has_no_free_page(inputs: &RecoveryInputs<'_>, input: InputIndex) -> bool {
    let examined = inputs.examined.for_input(input);
    let used_pages = examined.and_then(|input| input.verification.as_ref()?.used_pages.as_ref());
    used_pages.is_some_and(|pages| pages.gaps().all(|gap| gap.end <= META_PAGE_COUNT))
}
