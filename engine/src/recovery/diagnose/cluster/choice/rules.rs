//! Proposes states. The ledger judges each, and the first that lacks nothing ends the search.

use std::cmp::Reverse;

use super::{
    candidate::RecoveryCandidate,
    joined_candidates::{SuspectedInputs, find_overwritten_values, join_damaged_inputs},
    proposal::{RecoveryProposal, StateRecency},
};
use crate::{
    base::collections::SharedSort,
    input::replay::restored::UncertainRestore,
    recovery::diagnose::cluster::comparison::{
        contents::Contents,
        facts::{EMPTY_STORE_REVISION, Facts, LogFacts},
        inputs::RecoveryInputs,
        repaired_members::RepairedMembers,
        survey::Survey,
    },
    recovery::{diagnose::AgainstError, input_index::InputIndex, ledger::PartOrigin},
};

type ProposalRule = fn(&mut ProposalSearch<'_>) -> Result<(), AgainstError>;

/// The likeliest come first. Every WAL that continues a proposed state gives one more.
const RULES_LIKELIEST_FIRST: [ProposalRule; 4] = [
    propose_newest_wal_of_each_history,
    propose_each_input_alone,
    propose_backups_with_restored_wals,
    propose_joined_copies,
];

pub(crate) struct ProposalSearch<'p> {
    inputs: &'p RecoveryInputs<'p>,
    survey: &'p Survey,
    contents: &'p Contents,
    repaired_members: RepairedMembers,
    /// The inputs from members that are known to be wrong. No state begins with one of them.
    excluded_inputs: &'p [InputIndex],
    pub proposals: Vec<RecoveryProposal>,
    /// The newest joined state, if it has holes and no other state reaches as far.
    pub salvage: Option<RecoveryProposal>,
    /// The first that was found.
    pub ambiguous_restore: Option<AmbiguousRestore>,
}

/// The WAL of a restored cluster, whose backup or revision bump cannot be determined.
#[derive(Clone, Copy)]
pub(crate) struct AmbiguousRestore {
    pub wal_input: InputIndex,
    pub cause: UncertainRestore,
}

impl<'p> ProposalSearch<'p> {
    pub fn run(
        inputs: &'p RecoveryInputs<'p>,
        survey: &'p Survey,
        contents: &'p Contents,
        repaired_members: RepairedMembers,
        excluded_inputs: &'p [InputIndex],
    ) -> Result<Self, AgainstError> {
        let mut search = Self {
            inputs,
            survey,
            contents,
            repaired_members,
            excluded_inputs,
            proposals: Vec::new(),
            salvage: None,
            ambiguous_restore: None,
        };

        let rules = RULES_LIKELIEST_FIRST.as_slice();
        #[cfg(test)]
        let rules = if sabotage::IS_ON.get() {
            &[sabotage::propose_oldest_input as ProposalRule]
        } else {
            rules
        };

        for apply_rule in rules {
            if search.has_found_complete_state() {
                break;
            }
            apply_rule(&mut search)?;
        }

        Ok(search)
    }

    fn has_found_complete_state(&self) -> bool {
        self.proposals.last().is_some_and(RecoveryProposal::is_complete_and_intact)
    }

    /// Adds `candidate` to the proposals. Then it applies further WALs as long as one continues the
    /// result, and adds each of those states too. Returns `false`, and adds nothing, if its db is
    /// known to be wrong, or if no cluster ever had that state.
    fn propose_if_valid(&mut self, mut candidate: RecoveryCandidate) -> Result<bool, AgainstError> {
        if self.excluded_inputs.contains(&candidate.db_input) {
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

    /// WALs that share entries with the proposal's raft log are tried first, and among them the one
    /// that goes furthest. Returns `None` if none can be applied.
    fn extend_with_next_wal(
        &self,
        proposal: &RecoveryProposal,
    ) -> Result<Option<RecoveryProposal>, AgainstError> {
        let mut wals_with_missing_entries =
            Vec::from_iter(proposal.possible_losses().filter(|line| {
                let has_missing_entries = line.entries.is_some();
                let is_about_input_itself = line.origin == PartOrigin::Input;
                has_missing_entries && !line.has_diverged() && is_about_input_itself
            }));
        wals_with_missing_entries.shared_sort_by_key(|&wal| {
            let last_index = wal.entries.map(|(_, last_index)| last_index);
            (Reverse(wal.shares_log_entries()), Reverse(last_index), &wal.path, wal.input_index)
        });

        for wal in wals_with_missing_entries {
            if let Some(candidate) =
                proposal.candidate.apply_later_entries_of(self.inputs, wal.input_index)?
                && let Some(extended) = RecoveryProposal::evaluate(self.inputs, candidate)?
            {
                return Ok(Some(extended));
            }
        }

        Ok(None)
    }

    fn propose_input_alone(&mut self, input: InputIndex) -> Result<(), AgainstError> {
        let makes_input_redundant = |proposal: &RecoveryProposal| {
            let is_same_state =
                proposal.candidate.db_input == input && proposal.candidate.applied_logs.is_empty();
            is_same_state || (proposal.has_all_writes_of(input) && !proposal.has_suspected_damage)
        };
        if self.has_found_complete_state() || self.proposals.iter().any(makes_input_redundant) {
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
    fn propose_newest_wal(&mut self, survey: &Survey, facts: &[Facts]) -> Result<(), AgainstError> {
        for db_and_wal in survey.pairs(facts) {
            if self.has_found_complete_state() {
                return Ok(());
            }

            let candidate =
                RecoveryCandidate::from_db_and_other_wal(self.inputs, db_and_wal, self.contents)?;
            if let Some(candidate) = candidate
                && self.propose_if_valid(candidate)?
            {
                break;
            }
        }

        if let Some(best_member) = survey.chosen_input() {
            self.propose_input_alone(best_member)?;
        }

        Ok(())
    }
}

/// Ties are broken by path, so that the order of the arguments decides nothing.
fn usable_inputs_newest_first(inputs: &RecoveryInputs<'_>) -> Vec<InputIndex> {
    let mut usable =
        Vec::from_iter(inputs.all_opened().filter(|input| input.facts.usable().is_some()));
    usable.shared_sort_by_key(|input| {
        let recency = input
            .facts
            .usable()
            .map(|state| StateRecency { revision: state.revision, applied_index: state.contained });
        (Reverse(recency), &input.facts.path)
    });

    usable.iter().map(|input| input.index).collect()
}

fn propose_newest_wal_of_each_history(search: &mut ProposalSearch<'_>) -> Result<(), AgainstError> {
    let ProposalSearch { inputs, survey, .. } = *search;
    if survey.has_single_history() {
        return search.propose_newest_wal(survey, &inputs.facts);
    }

    for history in survey.kinship.inputs_by_history() {
        if search.has_found_complete_state() {
            break;
        }

        let facts = inputs.facts_of_selected_dirs(|dir| history.contains(&dir));
        search.propose_newest_wal(&Survey::new(&facts), &facts)?;
    }

    Ok(())
}

fn propose_each_input_alone(search: &mut ProposalSearch<'_>) -> Result<(), AgainstError> {
    for input in usable_inputs_newest_first(search.inputs) {
        search.propose_input_alone(input)?;
    }

    Ok(())
}

/// For each WAL that begins with a snapshot restore and has no db of its own, proposes the restored
/// backup with that WAL applied.
fn propose_backups_with_restored_wals(search: &mut ProposalSearch<'_>) -> Result<(), AgainstError> {
    for wal_input in restored_wals_without_db(search.inputs) {
        let accounts_for_wal = |proposal: &RecoveryProposal| {
            let is_in_same_raft_log = proposal.ledger_lines_of(wal_input).any(|line| {
                line.origin == PartOrigin::Input
                    && line.shares_log_entries()
                    && line.entries.is_some()
            });
            is_in_same_raft_log || proposal.has_all_writes_of(wal_input)
        };
        if search.has_found_complete_state() || search.proposals.iter().any(accounts_for_wal) {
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

/// The most advanced WAL comes first.
fn restored_wals_without_db(inputs: &RecoveryInputs<'_>) -> Vec<InputIndex> {
    let mut wal_inputs = Vec::from_iter(inputs.all_opened().filter(|input| {
        let begins_with_restore =
            input.facts.log.as_ref().is_some_and(|log| log.restored.is_some());
        begins_with_restore && (input.facts.has_lost_db() || input.facts.is_file)
    }));

    wal_inputs.shared_sort_by_key(|input| {
        let last_entry = input.facts.log.as_ref().map(LogFacts::last);
        (Reverse(last_entry), &input.facts.path, input.index)
    });

    wal_inputs.iter().map(|input| input.index).collect()
}

/// Proposes states that are joined from the intact pages and WAL entries of damaged inputs. One
/// that still has missing data is kept apart as `salvage`, which the user must ask for.
fn propose_joined_copies(search: &mut ProposalSearch<'_>) -> Result<(), AgainstError> {
    let inputs = search.inputs;

    // The right members have an intact state, and a join could add records of the wrong ones to it.
    let has_intact_proposal =
        search.proposals.iter().any(|proposal| !proposal.has_suspected_damage);
    let could_join_add_wrong_records = !search.excluded_inputs.is_empty();
    if has_intact_proposal && could_join_add_wrong_records {
        return Ok(());
    }

    let may_have_hidden_damage =
        search.contents.has_differing_groups() || search.proposals.iter().any(may_be_damaged);
    let suspected_inputs =
        if may_have_hidden_damage { SuspectedInputs::All } else { SuspectedInputs::VisiblyDamaged };
    let mut joined_proposals = join_damaged_inputs(inputs, suspected_inputs)?;
    joined_proposals
        .shared_sort_by_key(|joined| (joined.has_missing_data(), Reverse(joined.recency(inputs))));

    for joined in joined_proposals {
        let mut earlier_proposals = search.proposals.iter().chain(&search.salvage);
        let ranks_highest = earlier_proposals
            .all(|earlier| rank_proposal(inputs, earlier) < rank_proposal(inputs, &joined));
        let has_keys =
            joined.recency(inputs).is_some_and(|recency| recency.revision > EMPTY_STORE_REVISION);
        let is_improvement = has_keys && (ranks_highest || joined.is_complete_and_intact());
        if search.has_found_complete_state() || !is_improvement {
            continue;
        }

        if joined.has_missing_data() {
            search.salvage = Some(joined);
        } else {
            search.proposals.push(joined);
        }
    }

    Ok(())
}

fn may_be_damaged(proposal: &RecoveryProposal) -> bool {
    proposal.has_suspected_damage
        || proposal.possible_losses().any(|line| line.cause.suggests_damaged_state())
}

/// Higher is better, and earlier fields matter more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ProposalRank {
    recency: Option<StateRecency>,
    has_no_holes: bool,
    looks_intact: bool,
    possible_loss_count: Reverse<usize>,
}

fn rank_proposal(inputs: &RecoveryInputs<'_>, proposal: &RecoveryProposal) -> ProposalRank {
    ProposalRank {
        recency: proposal.recency(inputs),
        has_no_holes: !proposal.has_missing_data(),
        looks_intact: !may_be_damaged(proposal),
        possible_loss_count: Reverse(proposal.possible_losses().count()),
    }
}

#[cfg(test)]
pub(crate) mod sabotage {
    use std::cell::Cell;

    use super::{
        AgainstError, ProposalSearch, RecoveryCandidate, RecoveryProposal,
        usable_inputs_newest_first,
    };

    thread_local! {
        pub static IS_ON: Cell<bool> = const { Cell::new(false) };
    }

    /// A deliberately bad rule, so that a test can check that the missing writes are reported.
    pub(crate) fn propose_oldest_input(
        search: &mut ProposalSearch<'_>,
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
