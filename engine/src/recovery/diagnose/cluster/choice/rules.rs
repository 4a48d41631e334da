//! Searches for the states that could be recovered. Each gets a ledger, and the first one that
//! lacks nothing ends the search.

use std::cmp::Reverse;

use super::{
    candidate::RecoveryCandidate,
    joined_candidates::{InputsSuspectedOfDamage, find_overwritten_values, merge_damaged_inputs},
    proposal::{RecoveryProposal, StateRecency},
};
use crate::{
    input::replay::restored::UncertainRestore,
    recovery::diagnose::cluster::comparison::{
        baseline::Baseline,
        contents::Contents,
        facts::{EMPTY_STORE_REVISION, Facts, LogFacts},
        inputs::RecoveryInputs,
        repaired_members::RepairedMembers,
        survey::Survey,
    },
    recovery::{diagnose::AgainstError, input_index::InputIndex, ledger::ReportedFileOrigin},
};

/// A step of the search, which adds the proposals of one kind.
type ProposalRule = fn(&mut RecoveryProposalSearch<'_>) -> Result<(), AgainstError>;

/// The steps of the search, the likeliest first. Every WAL that continues a proposed state gives
/// one more proposal.
const RULES_LIKELIEST_FIRST: [ProposalRule; 4] = [
    propose_each_history,
    propose_each_input_alone,
    propose_restored_backups,
    propose_merged_copies,
];

/// The search for recoverable states, and what it has found so far.
pub(crate) struct RecoveryProposalSearch<'p> {
    inputs: &'p RecoveryInputs<'p>,
    survey: &'p Survey,
    baseline: &'p Baseline,
    dirs_grouped_by_data: &'p Contents,
    repaired_members: RepairedMembers,
    /// The inputs from members that are known to be wrong. No state begins with one of them.
    inputs_with_wrong_data: &'p [InputIndex],
    pub proposals: Vec<RecoveryProposal>,
    /// The newest merged state, if it has missing data and no other state reaches as far.
    pub newer_partial_state: Option<RecoveryProposal>,
    /// The first restore that was found whose backup or bump is unknown.
    pub ambiguous_restore: Option<AmbiguousRestore>,
}

/// The WAL of a restored cluster, whose backup or revision bump cannot be determined.
#[derive(Clone, Copy)]
pub(crate) struct AmbiguousRestore {
    pub wal_input: InputIndex,
    pub cause: UncertainRestore,
}

impl<'p> RecoveryProposalSearch<'p> {
    /// Applies the rules in order, until one proposes a state that lacks nothing.
    pub fn run(
        inputs: &'p RecoveryInputs<'p>,
        survey: &'p Survey,
        baseline: &'p Baseline,
        dirs_grouped_by_data: &'p Contents,
        repaired_members: RepairedMembers,
        inputs_with_wrong_data: &'p [InputIndex],
    ) -> Result<Self, AgainstError> {
        let mut search = Self {
            inputs,
            survey,
            baseline,
            dirs_grouped_by_data,
            repaired_members,
            inputs_with_wrong_data,
            proposals: Vec::new(),
            newer_partial_state: None,
            ambiguous_restore: None,
        };

        let rules = RULES_LIKELIEST_FIRST.as_slice();
        #[cfg(test)]
        let rules = if sabotage::PROPOSES_ONLY_OLDEST_INPUT.get() {
            &[sabotage::propose_oldest_input as ProposalRule]
        } else {
            rules
        };

        for apply_rule in rules {
            if search.has_found_lossless_state() {
                break;
            }
            apply_rule(&mut search)?;
        }

        Ok(search)
    }

    fn has_found_lossless_state(&self) -> bool {
        self.proposals.last().is_some_and(RecoveryProposal::is_complete_and_intact)
    }

    /// Adds `candidate` to the proposals. Then it applies further WALs as long as one continues the
    /// result, and adds each of those states too. Returns `false`, and adds nothing, if its db is
    /// known to be wrong, or if no cluster ever had that state.
    fn propose_if_valid(&mut self, mut candidate: RecoveryCandidate) -> Result<bool, AgainstError> {
        if self.inputs_with_wrong_data.contains(&candidate.db_input) {
            return Ok(false);
        }

        candidate.remaining_damage.extend(find_overwritten_values(self.inputs, &candidate)?);
        let Some(mut proposal) = RecoveryProposal::evaluate(self.inputs, candidate)? else {
            return Ok(false);
        };

        while let Some(extended) = self.extend_with_next_wal(&proposal)? {
            self.proposals.push(proposal);
            proposal = extended;
        }
        self.proposals.push(proposal);

        Ok(true)
    }

    /// Continues `proposal` with a WAL whose entries it lacks. Returns `None` if none can be
    /// applied.
    ///
    /// WALs that share entries with the proposal's raft log are tried first, and among them the one
    /// that goes furthest.
    fn extend_with_next_wal(
        &self,
        proposal: &RecoveryProposal,
    ) -> Result<Option<RecoveryProposal>, AgainstError> {
        let mut later_wals = Vec::from_iter(proposal.possible_losses().filter(|loss_check| {
            let has_unrecovered_entries = loss_check.entries.is_some();
            let is_about_input_itself = loss_check.origin == ReportedFileOrigin::InputItself;
            has_unrecovered_entries && !loss_check.has_diverged() && is_about_input_itself
        }));
        later_wals.sort_by_key(|&wal| {
            let last_index = wal.entries.map(|(_, last_index)| last_index);
            (Reverse(wal.shares_raft_log()), Reverse(last_index), &wal.path, wal.input_index)
        });

        for wal in later_wals {
            if let Some(candidate) =
                proposal.candidate.apply_later_entries_of(self.inputs, wal.input_index)?
                && let Some(extended) = RecoveryProposal::evaluate(self.inputs, candidate)?
            {
                return Ok(Some(extended));
            }
        }

        Ok(None)
    }

    /// Proposes the best state that `input` gives on its own, unless that was proposed already, or
    /// an undamaged proposal has all its writes.
    fn propose_input_unless_redundant(&mut self, input: InputIndex) -> Result<(), AgainstError> {
        let makes_input_redundant = |proposal: &RecoveryProposal| {
            let is_same_state = proposal.candidate.db_input == input
                && proposal.candidate.wals_of_other_inputs.is_empty();
            is_same_state || (proposal.has_all_writes_of(input) && !proposal.has_suspected_damage)
        };
        if self.has_found_lossless_state() || self.proposals.iter().any(makes_input_redundant) {
            return Ok(());
        }

        let candidate =
            RecoveryCandidate::from_single_input(self.inputs, &mut self.repaired_members, input)?;
        self.propose_if_valid(candidate)?;
        Ok(())
    }

    /// Proposes the state with the most advanced WAL of one history, as a raft election would
    /// choose it. If that WAL has no usable db, it is applied to the first db of another input that
    /// fits. The best member that can be recovered alone is proposed after that.
    fn propose_newest_wal(
        &mut self,
        survey: &Survey,
        baseline: &Baseline,
        facts: &[Facts],
    ) -> Result<(), AgainstError> {
        for db_and_wal in survey.newer_wal_pairs(facts, baseline) {
            if self.has_found_lossless_state() {
                return Ok(());
            }

            let candidate = RecoveryCandidate::from_db_and_other_wal(
                self.inputs,
                db_and_wal,
                self.dirs_grouped_by_data,
            )?;
            if let Some(candidate) = candidate
                && self.propose_if_valid(candidate)?
            {
                break;
            }
        }

        if let Some(best_member) = baseline.member {
            self.propose_input_unless_redundant(best_member)?;
        }

        Ok(())
    }
}

/// Returns the inputs that have a recoverable state, the newest first. Ties are broken by path, so
/// that the order of the arguments decides nothing.
fn usable_inputs_newest_first(inputs: &RecoveryInputs<'_>) -> Vec<InputIndex> {
    let mut usable = Vec::from_iter(
        inputs.all_opened().filter(|input| input.facts.recoverable_state().is_some()),
    );
    usable.sort_by_key(|input| {
        let recency = input.facts.recoverable_state().map(|state| StateRecency {
            revision: state.revision,
            applied_index: state.consistent_index,
        });
        (Reverse(recency), &input.facts.path)
    });

    usable.iter().map(|input| input.index).collect()
}

/// Runs [`RecoveryProposalSearch::propose_newest_wal`] for each raft history, ignoring the data
/// dirs of the other ones.
fn propose_each_history(search: &mut RecoveryProposalSearch<'_>) -> Result<(), AgainstError> {
    let RecoveryProposalSearch { inputs, survey, baseline, .. } = *search;
    if survey.has_single_history() {
        return search.propose_newest_wal(survey, baseline, &inputs.facts);
    }

    for history in survey.kinship().history_groups() {
        if search.has_found_lossless_state() {
            break;
        }

        let facts = inputs.selected_facts(|dir| history.contains(&dir));
        let survey = Survey::new(&facts);
        search.propose_newest_wal(&survey, &Baseline::new(&survey, &facts), &facts)?;
    }

    Ok(())
}

fn propose_each_input_alone(search: &mut RecoveryProposalSearch<'_>) -> Result<(), AgainstError> {
    for input in usable_inputs_newest_first(search.inputs) {
        search.propose_input_unless_redundant(input)?;
    }

    Ok(())
}

/// For each WAL that begins with a snapshot restore and has no db of its own, proposes the restored
/// backup with that WAL applied.
fn propose_restored_backups(search: &mut RecoveryProposalSearch<'_>) -> Result<(), AgainstError> {
    for wal_input in restored_wals_without_db(search.inputs) {
        // A state from the WAL's own raft log already includes the restored backup.
        let makes_backup_unnecessary = |proposal: &RecoveryProposal| {
            let precedes_wal = proposal.loss_checks_of(wal_input).any(|loss_check| {
                loss_check.origin == ReportedFileOrigin::InputItself
                    && loss_check.shares_raft_log()
                    && loss_check.entries.is_some()
            });
            precedes_wal || proposal.has_all_writes_of(wal_input)
        };
        if search.has_found_lossless_state()
            || search.proposals.iter().any(makes_backup_unnecessary)
        {
            continue;
        }

        match RecoveryCandidate::from_backup_and_restored_wal(search.inputs, wal_input)? {
            Some(Ok(candidate)) => {
                search.propose_if_valid(candidate)?;
            }
            Some(Err(cause)) => {
                search.ambiguous_restore.get_or_insert(AmbiguousRestore { wal_input, cause });
            }
            None => {}
        }
    }

    Ok(())
}

/// Returns the inputs whose WAL begins with a snapshot restore, and whose db is lost or is a backup
/// file. The most advanced WAL comes first.
fn restored_wals_without_db(inputs: &RecoveryInputs<'_>) -> Vec<InputIndex> {
    let mut wal_inputs = Vec::from_iter(inputs.all_opened().filter(|input| {
        let begins_with_restore =
            input.facts.log.as_ref().is_some_and(LogFacts::begins_with_restore);
        let is_wal_given_with_backup = input.facts.is_backup_file;
        begins_with_restore && (input.facts.has_lost_db() || is_wal_given_with_backup)
    }));

    wal_inputs.sort_by_key(|input| {
        let last_entry = input.facts.log.as_ref().map(LogFacts::last);
        (Reverse(last_entry), &input.facts.path, input.index)
    });

    wal_inputs.iter().map(|input| input.index).collect()
}

/// Proposes states that are joined from the intact pages and WAL entries of damaged inputs. One
/// that still has missing data is kept apart as `newer_partial_state`, which the user
/// must ask for.
fn propose_merged_copies(search: &mut RecoveryProposalSearch<'_>) -> Result<(), AgainstError> {
    let inputs = search.inputs;

    // The right members have an intact state, and a join could add records of the wrong ones to it.
    let has_intact_proposal =
        search.proposals.iter().any(|proposal| !proposal.has_suspected_damage);
    let could_merge_add_wrong_records = !search.inputs_with_wrong_data.is_empty();
    if has_intact_proposal && could_merge_add_wrong_records {
        return Ok(());
    }

    let may_have_hidden_damage = search.dirs_grouped_by_data.has_different_data()
        || search.proposals.iter().any(may_be_damaged);
    let suspected_inputs = if may_have_hidden_damage {
        InputsSuspectedOfDamage::All
    } else {
        InputsSuspectedOfDamage::VisiblyDamaged
    };
    let mut merged_proposals = merge_damaged_inputs(inputs, suspected_inputs)?;
    let complete_then_newest_first =
        |merged: &RecoveryProposal| (merged.has_missing_data(), Reverse(merged.recency(inputs)));
    merged_proposals.sort_by_key(complete_then_newest_first);

    for merged in merged_proposals {
        if search.has_found_lossless_state() || !improves_on_earlier_proposals(search, &merged) {
            continue;
        }

        if merged.has_missing_data() {
            search.newer_partial_state = Some(merged);
        } else {
            search.proposals.push(merged);
        }
    }

    Ok(())
}

/// Whether the joined state `merged` is worth proposing: it has keys, and either lacks nothing or
/// ranks above all earlier proposals.
fn improves_on_earlier_proposals(
    search: &RecoveryProposalSearch<'_>,
    merged: &RecoveryProposal,
) -> bool {
    let inputs = search.inputs;
    let mut earlier_proposals = search.proposals.iter().chain(&search.newer_partial_state);
    let ranks_highest = earlier_proposals
        .all(|earlier| rank_proposal(inputs, earlier) < rank_proposal(inputs, merged));
    let has_keys =
        merged.recency(inputs).is_some_and(|recency| recency.revision > EMPTY_STORE_REVISION);

    has_keys && (ranks_highest || merged.is_complete_and_intact())
}

/// Whether the state has suspected damage, or lacks writes in a way that suggests damage.
fn may_be_damaged(proposal: &RecoveryProposal) -> bool {
    proposal.has_suspected_damage
        || proposal
            .possible_losses()
            .any(|loss_check| loss_check.cause.suggests_damage_in_recovered_data())
}

/// The order in which a joined state competes with other proposals. Higher is better, and earlier
/// fields matter more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ProposalRank {
    recency: Option<StateRecency>,
    has_no_missing_data: bool,
    looks_intact: bool,
    possible_loss_count: Reverse<usize>,
}

fn rank_proposal(inputs: &RecoveryInputs<'_>, proposal: &RecoveryProposal) -> ProposalRank {
    ProposalRank {
        recency: proposal.recency(inputs),
        has_no_missing_data: !proposal.has_missing_data(),
        looks_intact: !may_be_damaged(proposal),
        possible_loss_count: Reverse(proposal.possible_losses().count()),
    }
}

#[cfg(test)]
pub(crate) mod sabotage {
    use std::cell::Cell;

    use super::{
        AgainstError, RecoveryCandidate, RecoveryProposal, RecoveryProposalSearch,
        usable_inputs_newest_first,
    };

    thread_local! {
        pub static PROPOSES_ONLY_OLDEST_INPUT: Cell<bool> = const { Cell::new(false) };
    }

    /// A deliberately bad rule, so that a test can check that the missing writes are reported.
    pub(crate) fn propose_oldest_input(
        search: &mut RecoveryProposalSearch<'_>,
    ) -> Result<(), AgainstError> {
        let inputs = search.inputs;
        if let Some(oldest) = usable_inputs_newest_first(inputs).pop() {
            let candidate =
                RecoveryCandidate::from_single_input(inputs, &mut search.repaired_members, oldest)?;
            search.proposals.extend(RecoveryProposal::evaluate(inputs, candidate)?);
        }

        Ok(())
    }
}
