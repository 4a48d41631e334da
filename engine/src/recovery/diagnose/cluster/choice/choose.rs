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
    rules::{AmbiguousRestore, ProposalSearch},
};
use crate::{
    base::collections::SharedSort,
    recovery::diagnose::AgainstError,
    recovery::diagnose::cluster::comparison::{
        contents::Contents,
        divergence::{DataDivergence, DivergenceEvidence},
        inputs::RecoveryInputs,
        repaired_members::RepairedMembers,
        survey::Survey,
    },
    recovery::input_index::InputIndex,
    recovery::ledger::LedgerLine,
};

pub(crate) struct RecoveryDecision {
    /// `None` if no state would be right.
    pub chosen: Option<RecoveryProposal>,
    /// A newer state with holes, unless the caller has asked for that.
    pub salvage: Option<RecoveryProposal>,
    /// Without a chosen state: those among which the user must choose.
    pub choices: Vec<Choice>,
    /// The comparison of the WALs with the state.
    pub survey: Survey,
    /// The comparison of the members' dbs before any repair.
    pub contents: Contents,
    pub divergence: Option<DataDivergence>,
    pub backup_standings: Vec<FileStanding>,
    /// The chosen state has all their writes nevertheless.
    pub dirs_of_other_histories: Vec<InputIndex>,
    pub ambiguous_restore: Option<AmbiguousRestore>,
}

/// Builds the possible states of the `inputs`, and chooses the newest one that leaves out no writes
/// which another one has. If there is none, the result lists the states among which the user must
/// choose.
pub(crate) fn choose_best_state(
    inputs: &RecoveryInputs<'_>,
    contents: Contents,
    divergence: Option<DataDivergence>,
) -> Result<RecoveryDecision, AgainstError> {
    let repaired_members = RepairedMembers::repair_from_wals(inputs)?;
    let MemberComparison { survey, divergence, excluded_inputs } =
        compare_members_after_repair(inputs, &repaired_members, &contents, divergence)?;

    let ProposalSearch { mut proposals, mut salvage, ambiguous_restore, .. } =
        ProposalSearch::run(inputs, &survey, &contents, repaired_members, &excluded_inputs)?;
    if inputs.settings.prefers_salvage
        && let Some(requested_salvage) = salvage.take()
    {
        proposals = vec![requested_salvage];
    }

    // On the wrong backup, the transactions of a restored cluster's WAL would take other branches.
    // So an unknown backup prevents any choice, unless a member has data or some state lacks
    // nothing.
    let has_reliable_state = proposals.iter().any(|proposal| {
        proposal.candidate.is_member_with_data(inputs) || proposal.is_complete_and_intact()
    });
    let mut decision = RecoveryDecision {
        chosen: None,
        salvage,
        choices: Vec::new(),
        survey,
        contents,
        divergence,
        backup_standings: Vec::new(),
        dirs_of_other_histories: Vec::new(),
        ambiguous_restore: if has_reliable_state { None } else { ambiguous_restore },
    };

    let shortlist = shortlist_newest_first(inputs, &proposals);
    let winner =
        shortlist.iter().find(|entry| decision.can_choose(inputs, entry.proposal, &shortlist));
    let can_compare_backups = winner.is_some() || !decision.survey.is_contradictory();
    if can_compare_backups
        && let Some(reference) =
            state_to_compare_backups_with(inputs, &proposals, &shortlist, winner)
    {
        decision.backup_standings = compare_backups_with(inputs, reference)?;
    }

    match winner.map(|winner| winner.position) {
        Some(position) => decision.set_chosen(inputs, proposals.swap_remove(position)),
        None => decision.leave_choice_to_user(inputs, &shortlist),
    }

    Ok(decision)
}

struct MemberComparison {
    survey: Survey,
    divergence: Option<DataDivergence>,
    /// No state may start from these, because they are known to have wrong data.
    excluded_inputs: Vec<InputIndex>,
}

fn compare_members_after_repair(
    inputs: &RecoveryInputs<'_>,
    repaired_members: &RepairedMembers,
    contents_before_repair: &Contents,
    divergence: Option<DataDivergence>,
) -> Result<MemberComparison, AgainstError> {
    let survey_of_wals_only = Survey::new(&inputs.facts);
    let contents = if repaired_members.is_empty() {
        contents_before_repair
    } else {
        &repaired_members.group_dirs_by_data(inputs, &survey_of_wals_only)?
    };
    let mut survey = survey_of_wals_only.corrected(&inputs.facts, contents);
    survey.apply_contents(&inputs.facts, contents);

    let divergence = if survey.has_single_history() { divergence } else { None };
    let mut excluded_inputs = match &divergence {
        Some(divergence) => divergence.inputs_excluded_from_recovery(&inputs.facts),
        None => Vec::new(),
    };
    let all_agree_after_repair = !contents.has_differing_groups();
    if all_agree_after_repair {
        excluded_inputs.retain(|&input| !repaired_members.contains(input));
    }

    let is_allowed = |input| !excluded_inputs.contains(&input);
    let must_choose_again =
        !excluded_inputs.is_empty() && !survey.chosen_input().is_some_and(is_allowed);
    if must_choose_again {
        survey.choose_among(&inputs.facts, is_allowed);
    }

    Ok(MemberComparison { survey, divergence, excluded_inputs })
}

struct ShortlistEntry<'p> {
    /// Among all proposals.
    position: usize,
    proposal: &'p RecoveryProposal,
}

/// Drops a proposal if another does at least as well at keeping the writes of every input. Of two
/// equally good ones, the newer stays.
fn shortlist_newest_first<'p>(
    inputs: &RecoveryInputs<'_>,
    proposals: &'p [RecoveryProposal],
) -> Vec<ShortlistEntry<'p>> {
    let mut newest_first: Vec<_> = proposals
        .iter()
        .enumerate()
        .map(|(position, proposal)| ShortlistEntry { position, proposal })
        .collect();
    newest_first.shared_sort_by_key(|entry| {
        let candidate = &entry.proposal.candidate;
        // Two backups of etcd 3.4 that differ only in leases have the same index.
        let bolt_txid =
            candidate.opened(inputs).and_then(|opened| Some(opened.database().ok()?.meta().txid));
        let path = candidate.facts(inputs).map(|facts| &facts.path);
        (Reverse(entry.proposal.recency(inputs)), Reverse(bolt_txid), path)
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

/// The report compares each backup with one state. That is the members' state if no state wins, or
/// if a backup that continues it does, so that the report shows what the backup adds.
fn state_to_compare_backups_with<'p>(
    inputs: &RecoveryInputs<'_>,
    proposals: &'p [RecoveryProposal],
    shortlist: &[ShortlistEntry<'p>],
    winner: Option<&ShortlistEntry<'p>>,
) -> Option<&'p RecoveryProposal> {
    let first_proposal = proposals.first()?;
    let is_first_from_member =
        first_proposal.candidate.facts(inputs).is_some_and(|facts| !facts.is_file);
    let is_backup_continuing_first = |winner: &ShortlistEntry<'_>| {
        !winner.proposal.candidate.is_member_with_data(inputs)
            && !first_proposal.possible_losses().any(LedgerLine::has_diverged)
    };

    if is_first_from_member && winner.is_none_or(is_backup_continuing_first) {
        return Some(first_proposal);
    }

    winner.or(shortlist.first()).map(|entry| entry.proposal)
}

/// Having the writes of all others is not enough, because a member that has applied entries twice
/// has them too.
fn is_safe_despite_divergence(proposal: &RecoveryProposal, divergence: &DataDivergence) -> bool {
    let are_wrong_members_known = divergence.evidence() != DivergenceEvidence::Missing;
    let is_repaired =
        proposal.candidate.join_report.is_some() || !proposal.candidate.repaired_damage.is_empty();
    let do_some_members_agree = divergence.contents.groups.iter().any(|group| group.len() > 1);

    let is_fully_repaired = || is_repaired && proposal.is_complete_and_intact();
    let looks_like_random_damage = || divergence.may_be_damage() && !do_some_members_agree;
    are_wrong_members_known || is_fully_repaired() || looks_like_random_damage()
}

impl RecoveryDecision {
    fn can_choose(
        &self,
        inputs: &RecoveryInputs<'_>,
        proposal: &RecoveryProposal,
        shortlist: &[ShortlistEntry<'_>],
    ) -> bool {
        let keeps_writes_of_other_histories = self.survey.has_single_history()
            || dirs_of_other_histories(inputs, &self.survey, proposal)
                .into_iter()
                .all(|dir| proposal.has_all_writes_of(dir));
        let is_data_trusted = self
            .divergence
            .as_ref()
            .is_none_or(|divergence| is_safe_despite_divergence(proposal, divergence));

        self.ambiguous_restore.is_none()
            && keeps_writes_of_other_histories
            && is_data_trusted
            && !shortlist.iter().any(|other| proposal.loses_writes_kept_by(other.proposal))
    }

    /// Also updates the survey, so that it compares each WAL of the same history with the chosen
    /// state.
    fn set_chosen(&mut self, inputs: &RecoveryInputs<'_>, proposal: RecoveryProposal) {
        self.dirs_of_other_histories = dirs_of_other_histories(inputs, &self.survey, &proposal);
        let same_history_facts =
            inputs.facts_of_selected_dirs(|dir| !self.dirs_of_other_histories.contains(&dir));
        if !self.dirs_of_other_histories.is_empty() {
            self.survey = Survey::new(&same_history_facts);
        }

        let chosen_input = proposal.candidate.input_with_last_entry();
        let db_and_wal = proposal.candidate.db_and_last_wal();
        match db_and_wal {
            Some(pair) => self.survey.use_pair(&same_history_facts, pair),
            None => self.survey.choose_among(&same_history_facts, |input| input == chosen_input),
        }

        self.survey.chosen = Some(chosen_input.as_usize());
        self.survey.pair = db_and_wal;
        self.survey.undecided = false;
        self.chosen = Some(proposal);
    }

    fn leave_choice_to_user(
        &mut self,
        inputs: &RecoveryInputs<'_>,
        shortlist: &[ShortlistEntry<'_>],
    ) {
        self.survey.chosen = None;
        self.survey.pair = None;
        if self.ambiguous_restore.is_some() {
            return;
        }

        self.choices = shortlist
            .iter()
            .filter_map(|entry| describe_choice(inputs, entry.proposal, shortlist))
            .collect();
        self.choices.shared_sort_by_key(|choice| choice.input_with_last_entry);

        let differs_within_one_log =
            self.divergence.as_ref().is_some_and(|divergence| divergence.shares_wal);
        let is_conflict_explained = self.survey.is_contradictory() || differs_within_one_log;
        if !is_conflict_explained
            && let Some(histories) = find_diverged_histories(inputs, &self.choices)
        {
            // Keep only the histories: a quorum or a most up-to-date WAL has no meaning across
            // them.
            self.survey = Survey::with_history_groups_only(histories, inputs.facts.len());
        }
    }
}

/// A choice names the inputs to pass for it: those that it is built from, and those of its history
/// of which no other choice has more.
fn describe_choice(
    inputs: &RecoveryInputs<'_>,
    proposal: &RecoveryProposal,
    shortlist: &[ShortlistEntry<'_>],
) -> Option<Choice> {
    let candidate = &proposal.candidate;
    let state = candidate.state_facts(inputs)?;

    let inputs_to_pass = Vec::from_iter(inputs.indexes().filter(|&input| {
        let is_source = input == candidate.db_input || input == candidate.input_with_last_entry();
        let has_diverged = proposal.possible_losses_of(input).any(LedgerLine::has_diverged);
        let loses_least = || {
            shortlist
                .iter()
                .all(|other| proposal.loss_score(input) <= other.proposal.loss_score(input))
        };
        is_source || (!has_diverged && loses_least())
    }));

    Some(Choice {
        paths: inputs_to_pass.iter().map(|&input| inputs.display_path(input)).collect(),
        revision: state.revision,
        keys: state.keys,
        ledger: proposal.ledger.lines.clone(),
        db_input: candidate.db_input,
        input_with_last_entry: candidate.input_with_last_entry(),
        inputs_for_recover_command: inputs_to_pass,
    })
}
