//! Chooses among the proposed states by their ledgers. This is the only place that does.
//!
//! A state loses against another if it leaves out writes that the other has. If every state loses,
//! nothing is chosen.

use std::cmp::Reverse;

use super::{
    backup_standing::{FileStanding, compare_backups_with},
    best_state::Choice,
    other_histories::{dirs_of_other_histories, find_diverged_histories},
    proposal::RecoveryProposal,
    rules::{AmbiguousRestore, RecoveryProposalSearch},
};
use crate::{
    recovery::diagnose::AgainstError,
    recovery::diagnose::cluster::comparison::{
        baseline::{Baseline, LogOverlap},
        contents::Contents,
        divergence::{DataDivergence, DivergenceEvidence},
        facts::Facts,
        inputs::RecoveryInputs,
        repaired_members::{RepairedMembers, group_dirs_by_data},
        survey::Survey,
    },
    recovery::input_index::InputIndex,
    recovery::ledger::LedgerLine,
};

/// The state that was chosen for the recovery, or else the alternatives, with the comparisons that
/// led there.
pub(crate) struct RecoveryDecision {
    /// `None` if no state would be right.
    pub chosen: Option<RecoveryProposal>,
    /// A newer state with missing data, unless the caller has asked for that.
    pub newer_partial_state: Option<RecoveryProposal>,
    /// Without a chosen state: those among which the user must choose.
    pub recoveries_to_choose_from: Vec<Choice>,
    /// The comparison of the WALs. If a state is chosen, it only covers the history of that state.
    pub survey: Survey,
    /// How the WAL of each input relates to the chosen state, or else to the best member.
    pub log_overlaps: Vec<LogOverlap>,
    /// The comparison of the members' dbs before any repair.
    pub dirs_grouped_by_data: Contents,
    /// Set if members hold different data after the same entries.
    pub divergence: Option<DataDivergence>,
    pub backup_comparisons: Vec<FileStanding>,
    /// The data dirs with another raft history. The chosen state has all their writes nevertheless.
    pub dirs_of_other_histories: Vec<InputIndex>,
    /// Set if nothing can be chosen until the user says how the cluster was restored.
    pub blocking_ambiguous_restore: Option<AmbiguousRestore>,
}

/// Builds the possible states of the `inputs`, and chooses the newest one that leaves out no writes
/// which another one has. If there is none, the result lists the states among which the user must
/// choose.
pub(crate) fn choose_best_state(
    inputs: &RecoveryInputs<'_>,
    data_groups: Contents,
    divergence: Option<DataDivergence>,
) -> Result<RecoveryDecision, AgainstError> {
    let repaired_members = RepairedMembers::repair_from_wals(inputs)?;
    let MemberComparison { survey, baseline, divergence, inputs_with_wrong_data } =
        compare_repaired_members(inputs, &repaired_members, &data_groups, divergence)?;

    let RecoveryProposalSearch {
        mut proposals, mut newer_partial_state, ambiguous_restore, ..
    } = RecoveryProposalSearch::run(
        inputs,
        &survey,
        &baseline,
        &data_groups,
        repaired_members,
        &inputs_with_wrong_data,
    )?;
    if inputs.settings.prefers_salvage
        && let Some(requested_salvage) = newer_partial_state.take()
    {
        proposals = vec![requested_salvage];
    }

    // On the wrong backup, the transactions of a restored cluster's WAL would take other branches.
    // So an unknown backup prevents any choice, unless a member has data or some state lacks
    // nothing.
    let has_reliable_state = proposals.iter().any(|proposal| {
        proposal.candidate.is_member_with_data(inputs) || proposal.is_complete_and_intact()
    });
    let blocking_ambiguous_restore = if has_reliable_state { None } else { ambiguous_restore };
    let is_contradictory = !survey.has_single_history() || baseline.is_undecided;
    let mut decision = RecoveryDecision {
        chosen: None,
        newer_partial_state,
        recoveries_to_choose_from: Vec::new(),
        survey,
        log_overlaps: baseline.overlaps.clone(),
        dirs_grouped_by_data: data_groups,
        divergence,
        backup_comparisons: Vec::new(),
        dirs_of_other_histories: Vec::new(),
        blocking_ambiguous_restore,
    };

    let shortlist = shortlist_newest_first(inputs, &proposals);
    let winner =
        shortlist.iter().find(|entry| decision.can_choose(inputs, entry.proposal, &shortlist));
    let can_compare_backups = winner.is_some() || !is_contradictory;
    if can_compare_backups
        && let Some(reference) = reference_for_backups(inputs, &proposals, &shortlist, winner)
    {
        decision.backup_comparisons = compare_backups_with(inputs, reference)?;
    }

    match winner.map(|winner| winner.position) {
        Some(position) => decision.set_chosen(inputs, proposals.swap_remove(position), baseline),
        None => decision.leave_choice_to_user(inputs, &shortlist, is_contradictory),
    }

    Ok(decision)
}

struct MemberComparison {
    survey: Survey,
    baseline: Baseline,
    divergence: Option<DataDivergence>,
    /// No state may start from these, because they are known to have wrong data.
    inputs_with_wrong_data: Vec<InputIndex>,
}

/// Compares the members with the repairs from their own WALs in place, and determines which of them
/// hold wrong data. If the preferred member is among those, prefers another one.
fn compare_repaired_members(
    inputs: &RecoveryInputs<'_>,
    repaired_members: &RepairedMembers,
    dirs_grouped_before_repair: &Contents,
    divergence_before_repair: Option<DataDivergence>,
) -> Result<MemberComparison, AgainstError> {
    let dirs_grouped_after_repair = if repaired_members.is_empty() {
        dirs_grouped_before_repair
    } else {
        &group_dirs_by_data(inputs, repaired_members, &Survey::new(&inputs.facts))?
    };
    let survey = Survey::with_contents(&inputs.facts, dirs_grouped_after_repair);
    let mut baseline = Baseline::new(&survey, &inputs.facts).with_correct_data(
        &survey,
        &inputs.facts,
        dirs_grouped_after_repair,
    );

    // Members of different raft histories are expected to hold different data.
    let has_several_histories = !survey.has_single_history();
    let mut divergence = if has_several_histories { None } else { divergence_before_repair };
    if let Some(divergence) = &mut divergence {
        divergence.count_repaired_members(dirs_grouped_after_repair);
    }
    let mut inputs_with_wrong_data = match &divergence {
        Some(divergence) => divergence.inputs_excluded_from_recovery(&inputs.facts),
        None => Vec::new(),
    };
    let all_agree_after_repair = !dirs_grouped_after_repair.has_different_data();
    if all_agree_after_repair {
        inputs_with_wrong_data.retain(|&input| !repaired_members.contains(input));
    }

    let is_allowed = |input| !inputs_with_wrong_data.contains(&input);
    let must_choose_again =
        !inputs_with_wrong_data.is_empty() && !baseline.member.is_some_and(is_allowed);
    if must_choose_again {
        baseline = baseline.among(&survey, &inputs.facts, is_allowed);
    }

    Ok(MemberComparison { survey, baseline, divergence, inputs_with_wrong_data })
}

struct ShortlistEntry<'p> {
    /// The position of the proposal among all proposals.
    position: usize,
    proposal: &'p RecoveryProposal,
}

/// Returns the proposals that are worth choosing from, the newest first. Drops a proposal if
/// another loses no more writes of any input. Of two equally good ones, the newer stays.
fn shortlist_newest_first<'p>(
    inputs: &RecoveryInputs<'_>,
    proposals: &'p [RecoveryProposal],
) -> Vec<ShortlistEntry<'p>> {
    let mut newest_first: Vec<_> = proposals
        .iter()
        .enumerate()
        .map(|(position, proposal)| ShortlistEntry { position, proposal })
        .collect();
    newest_first.sort_by_key(|entry| {
        let candidate = &entry.proposal.candidate;
        // Two backups of etcd 3.4 that differ only in leases have the same index.
        let last_bolt_transaction =
            candidate.opened(inputs).and_then(|opened| Some(opened.database().ok()?.meta().txid));
        let path_as_tie_breaker = candidate.facts(inputs).map(|facts| &facts.path);
        (
            Reverse(entry.proposal.recency(inputs)),
            Reverse(last_bolt_transaction),
            path_as_tie_breaker,
        )
    });

    let loses_no_more_than = |proposal: &RecoveryProposal, other: &RecoveryProposal| {
        inputs.indexes().all(|input| proposal.loss_score(input) <= other.loss_score(input))
    };

    let mut shortlist: Vec<ShortlistEntry<'_>> = Vec::new();
    for entry in newest_first {
        let is_redundant =
            shortlist.iter().any(|kept| loses_no_more_than(kept.proposal, entry.proposal));
        if !is_redundant {
            shortlist.retain(|kept| !loses_no_more_than(entry.proposal, kept.proposal));
            shortlist.push(entry);
        }
    }

    shortlist
}

/// Selects the state with which the report compares each backup. That is usually the winner. It is
/// the members' state if no state wins, or if a backup that continues it does, so that the report
/// shows what the backup adds.
fn reference_for_backups<'p>(
    inputs: &RecoveryInputs<'_>,
    proposals_likeliest_first: &'p [RecoveryProposal],
    shortlist: &[ShortlistEntry<'p>],
    winner: Option<&ShortlistEntry<'p>>,
) -> Option<&'p RecoveryProposal> {
    let likeliest = proposals_likeliest_first.first()?;
    if likeliest.candidate.facts(inputs).is_some_and(Facts::is_data_dir) {
        let member_state = likeliest;
        let Some(winner) = winner else { return Some(member_state) };

        let has_backup_won = !winner.proposal.candidate.is_member_with_data(inputs);
        let has_diverged_input = member_state.possible_losses().any(LedgerLine::has_diverged);
        let backup_continues_member = has_backup_won && !has_diverged_input;
        if backup_continues_member {
            return Some(member_state);
        }
    }

    winner.or(shortlist.first()).map(|entry| entry.proposal)
}

/// Whether `proposal` may be chosen without the user, although the members hold different data.
///
/// Having the writes of all others is not enough, because a member that has applied entries twice
/// has them too. If a quorum or the WAL shows who is wrong, the search has already skipped
/// [`DataDivergence::inputs_excluded_from_recovery`].
fn is_trusted_despite_divergence(proposal: &RecoveryProposal, divergence: &DataDivergence) -> bool {
    let is_right_data_known = divergence.evidence() != DivergenceEvidence::CorrectDataUnknown;
    let is_repaired = proposal.candidate.merged_copies_report.is_some()
        || !proposal.candidate.repaired_damage.is_empty();
    // Disk damage does not hit two members in the same way.
    let does_every_member_differ =
        divergence.inputs_grouped_by_data.groups.iter().all(|group| group.len() <= 1);

    let is_fully_repaired = || is_repaired && proposal.is_complete_and_intact();
    let looks_like_random_damage = || divergence.may_be_damage() && does_every_member_differ;
    is_right_data_known || is_fully_repaired() || looks_like_random_damage()
}

impl RecoveryDecision {
    /// Returns the groups of inputs with equal data. Backups are only included if there is a
    /// divergence.
    pub(super) fn data_groups(&self) -> &Contents {
        let groups_including_snapshots =
            self.divergence.as_ref().map(|divergence| &divergence.inputs_grouped_by_data);
        groups_including_snapshots.unwrap_or(&self.dirs_grouped_by_data)
    }

    /// Whether `proposal` may be chosen without the user. It must have the writes of all other
    /// histories, its data must be trusted, and it must not be proven to lose writes that another
    /// state on the `shortlist` keeps.
    fn can_choose(
        &self,
        inputs: &RecoveryInputs<'_>,
        proposal: &RecoveryProposal,
        shortlist: &[ShortlistEntry<'_>],
    ) -> bool {
        let covers_other_histories = self.survey.has_single_history()
            || dirs_of_other_histories(inputs, &self.survey, proposal)
                .into_iter()
                .all(|dir| proposal.has_all_writes_of(dir));
        let is_data_trusted = self
            .divergence
            .as_ref()
            .is_none_or(|divergence| is_trusted_despite_divergence(proposal, divergence));

        self.blocking_ambiguous_restore.is_none()
            && covers_other_histories
            && is_data_trusted
            && !shortlist.iter().any(|other| proposal.loses_writes_kept_by(other.proposal))
    }

    /// Records `proposal` as the chosen state, and compares each WAL of the same history with it.
    fn set_chosen(
        &mut self,
        inputs: &RecoveryInputs<'_>,
        proposal: RecoveryProposal,
        mut baseline: Baseline,
    ) {
        self.dirs_of_other_histories = dirs_of_other_histories(inputs, &self.survey, &proposal);
        let same_history_facts =
            inputs.selected_facts(|dir| !self.dirs_of_other_histories.contains(&dir));
        if !self.dirs_of_other_histories.is_empty() {
            self.survey = Survey::new(&same_history_facts);
            baseline = Baseline::new(&self.survey, &same_history_facts);
        }

        let chosen_input = proposal.candidate.input_with_last_entry();
        let db_and_wal = proposal.candidate.db_and_last_wal();
        self.log_overlaps =
            baseline.overlaps_with(&self.survey, &same_history_facts, chosen_input, db_and_wal);
        self.chosen = Some(proposal);
    }

    /// Offers the states on the `shortlist` to the user. Offers none if the user must first say
    /// from which backup, or with which bump, the cluster was restored.
    fn leave_choice_to_user(
        &mut self,
        inputs: &RecoveryInputs<'_>,
        shortlist: &[ShortlistEntry<'_>],
        is_contradictory: bool,
    ) {
        if self.blocking_ambiguous_restore.is_some() {
            return;
        }

        self.recoveries_to_choose_from = shortlist
            .iter()
            .filter_map(|entry| describe_choice(inputs, entry.proposal, shortlist))
            .collect();
        self.recoveries_to_choose_from.sort_by_key(|choice| choice.input_with_last_entry);

        if !is_contradictory {
            self.split_diverged_histories(inputs);
        }
    }

    /// Replaces the survey by one with several histories if the ledgers show that the offered
    /// states have diverged. That is possible although the WALs alone show only one history.
    fn split_diverged_histories(&mut self, inputs: &RecoveryInputs<'_>) {
        let share_raft_log = self
            .divergence
            .as_ref()
            .is_some_and(|divergence| divergence.differing_dirs_share_entries);
        if !share_raft_log
            && let Some(histories) =
                find_diverged_histories(inputs, &self.recoveries_to_choose_from)
        {
            // Keep only the histories: a quorum or a member's lag has no meaning across them.
            self.log_overlaps.fill(LogOverlap::default());
            self.survey = Survey::without_quorum(histories, inputs.facts.len());
        }
    }
}

/// Describes `proposal` as one of the user's choices. It names the inputs to pass for it: those
/// that it is built from, and those of its history of which no other choice has more.
fn describe_choice(
    inputs: &RecoveryInputs<'_>,
    proposal: &RecoveryProposal,
    shortlist: &[ShortlistEntry<'_>],
) -> Option<Choice> {
    let candidate = &proposal.candidate;
    let state = candidate.state_facts(inputs)?;

    let inputs_for_recover_command = Vec::from_iter(inputs.indexes().filter(|&input| {
        let is_source = input == candidate.db_input || input == candidate.input_with_last_entry();
        let has_diverged = proposal.possible_losses_of(input).any(LedgerLine::has_diverged);
        let keeps_most_of_input = || {
            shortlist
                .iter()
                .all(|other| proposal.loss_score(input) <= other.proposal.loss_score(input))
        };
        is_source || (!has_diverged && keeps_most_of_input())
    }));

    Some(Choice {
        paths: inputs_for_recover_command.iter().map(|&input| inputs.display_path(input)).collect(),
        revision: state.revision,
        keys: state.keys,
        ledger: proposal.loss_report.reports.clone(),
        db_input: candidate.db_input,
        input_with_last_entry: candidate.input_with_last_entry(),
        inputs_for_recover_command,
    })
}
