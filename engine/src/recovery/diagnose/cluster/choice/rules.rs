//! Proposes states. The ledger judges each, and the first that lacks nothing ends the search.

use std::cmp::Reverse;

use super::{candidate::Candidate, joined_candidates, proposal::Proposal};
use crate::{
    base::collections::SharedSort,
    input::replay::restored::Unsure,
    recovery::diagnose::cluster::comparison::{
        contents::Contents,
        facts::Facts,
        inputs::Inputs,
        states::States,
        survey::{Kinship, Survey},
    },
    recovery::{diagnose::AgainstError, ledger::Origin},
};

type Rule = fn(&mut Proposals<'_>) -> Result<(), AgainstError>;

/// The likeliest come first. Every log that continues a proposed state gives one more.
const RULES: [Rule; 4] = [newest_logs, other_inputs, restored_logs, joined_copies];

/// The search.
pub(crate) struct Proposals<'p> {
    inputs: &'p Inputs<'p>,
    survey: &'p Survey,
    contents: &'p Contents,
    states: States,
    /// The inputs from members that are known to be wrong. No state begins with one of them.
    outvoted: &'p [usize],
    pub all: Vec<Proposal>,
    /// The newest joined state, if it has holes and no other state reaches as far.
    pub salvage: Option<Proposal>,
    /// A restored log that cannot be applied, and why.
    pub unsure: Option<(usize, Unsure)>,
}

impl<'p> Proposals<'p> {
    /// Collects the states that could be recovered from the `inputs`. It tries each of the `RULES` in turn, until a state lacks nothing.
    ///
    /// `survey` compares the members' WALs, and `contents` their dbs. `states` has the dbs that were repaired from their WALs, and
    /// `outvoted` the indexes of the inputs that are known to have wrong data.
    pub fn of(
        inputs: &'p Inputs<'p>,
        survey: &'p Survey,
        contents: &'p Contents,
        states: States,
        outvoted: &'p [usize],
    ) -> Result<Self, AgainstError> {
        let mut proposals = Self {
            inputs,
            survey,
            contents,
            states,
            outvoted,
            all: Vec::new(),
            salvage: None,
            unsure: None,
        };
        let rules = RULES.as_slice();
        #[cfg(test)]
        let rules = if sabotage::IS_ON.get() { &[sabotage::oldest_input as Rule] } else { rules };
        for rule in rules {
            if !proposals.is_done() {
                rule(&mut proposals)?;
            }
        }
        Ok(proposals)
    }

    /// Whether the search can stop, because the last proposed state is undamaged and has every write of every input.
    fn is_done(&self) -> bool {
        self.all.last().is_some_and(Proposal::is_clean)
    }

    /// Adds `candidate` to the proposals. Then it applies further WALs as long as one continues the result, and adds each of those states
    /// too. Returns `false`, and adds nothing, if its db is known to be wrong, or if no cluster ever had that state.
    fn offer(&mut self, mut candidate: Candidate) -> Result<bool, AgainstError> {
        if self.outvoted.contains(&candidate.base) {
            return Ok(false);
        }
        candidate.unsettled.extend(joined_candidates::overwritten_values(self.inputs, &candidate)?);
        let Some(mut last) = Proposal::judged(self.inputs, candidate)? else { return Ok(false) };
        while let Some(longer) = self.with_next_wal(&last)? {
            self.all.push(std::mem::replace(&mut last, longer));
        }
        self.all.push(last);
        Ok(true)
    }

    /// Extends `proposal` by the WAL of an input with entries that it lacks, and that has not diverged from it. WALs that
    /// share entries with its raft log are tried first, and among them the one that goes furthest. Returns `None` if none
    /// can be applied.
    ///
    /// A proposal is a state that could be recovered. Its `ledger` has a line for each db, WAL or other file of the inputs,
    /// which is open if the state may lack writes of that file.
    fn with_next_wal(&self, proposal: &Proposal) -> Result<Option<Proposal>, AgainstError> {
        let possible_losses =
            proposal.ledger.open().filter(|line| !line.is_forked() && line.origin == Origin::Input);
        let mut logs = Vec::from_iter(possible_losses.filter_map(|line| {
            Some((!line.shares_log_entries(), Reverse(line.entries?.1), &line.path, line.place))
        }));
        logs.sort_unstable();
        for (.., place) in logs {
            if let Some(candidate) = proposal.candidate.continued(self.inputs, place)?
                && let Some(longer) = Proposal::judged(self.inputs, candidate)?
            {
                return Ok(Some(longer));
            }
        }
        Ok(None)
    }

    /// Proposes the state that the input with the index `place` gives on its own. It does nothing if the search is over, if that state was
    /// proposed before, or if a proposal without suspected damage has all its writes.
    fn offer_input(&mut self, place: usize) -> Result<(), AgainstError> {
        let is_same_state = |proposal: &Proposal| {
            proposal.candidate.base == place && proposal.candidate.applied_logs.is_empty()
        };
        let covers_input = |proposal: &Proposal| {
            is_same_state(proposal) || (proposal.has_all_writes_of(place) && !proposal.is_doubtful)
        };
        if !self.is_done() && !self.all.iter().any(covers_input) {
            let candidate = Candidate::of_input(self.inputs, &mut self.states, place)?;
            self.offer(candidate)?;
        }
        Ok(())
    }

    /// The indexes of the inputs from which a state can be saved, by descending revision and raft index. Ties are broken by path, so that
    /// the order of the arguments decides nothing.
    fn usable(&self) -> Vec<usize> {
        let usable = self
            .inputs
            .all()
            .filter_map(|(place, facts, _)| Some((facts.usable()?, &facts.path, place)));
        let mut usable = Vec::from_iter(usable);
        usable.shared_sort_by_key(|(state, path, _)| {
            (Reverse((state.revision, state.contained)), *path)
        });
        usable.into_iter().map(|(.., place)| place).collect()
    }
}

/// For each cluster or history among the inputs, proposes the state with the most advanced WAL, as a raft election would choose it. If that
/// WAL has no usable db, it is applied to the first db of another input that fits. The best member that can be recovered alone is proposed
/// after that.
fn newest_logs(proposals: &mut Proposals<'_>) -> Result<(), AgainstError> {
    let inputs = proposals.inputs;
    let survey_of_group = |group: &Vec<usize>| {
        let facts = inputs.only(|place| group.contains(&place));
        (Survey::new(&facts), facts)
    };
    let histories: Vec<(Survey, Vec<Facts>)> = match &proposals.survey.kinship {
        Kinship::One => vec![(proposals.survey.clone(), inputs.facts.clone())],
        Kinship::Clusters(clusters) => {
            clusters.iter().map(|(_, group)| survey_of_group(group)).collect()
        }
        Kinship::Histories { groups, .. } => groups.iter().map(survey_of_group).collect(),
    };
    for (survey, facts) in histories {
        for pair in survey.pairs(&facts) {
            if proposals.is_done() {
                return Ok(());
            }
            if let Some(candidate) = Candidate::of_pair(inputs, pair, proposals.contents)?
                && proposals.offer(candidate)?
            {
                break;
            }
        }
        if let Some(place) = survey.chosen {
            proposals.offer_input(place)?;
        }
    }
    Ok(())
}

/// Proposes each usable backup and member on its own, the newest first, unless an earlier proposal has all its writes.
fn other_inputs(proposals: &mut Proposals<'_>) -> Result<(), AgainstError> {
    proposals.usable().into_iter().try_for_each(|place| proposals.offer_input(place))
}

/// For each WAL that begins with a snapshot restore and has no db of its own, proposes the restored backup with that WAL
/// applied. The most advanced WAL comes first. A WAL is skipped if a proposal has all its writes, or is in the same raft
/// log. The first WAL whose backup cannot be determined is noted in `unsure`.
///
/// A proposal is a state that could be recovered. Its `ledger` has a line for each db, WAL or other file of the inputs,
/// which is open if the state may lack writes of that file.
fn restored_logs(proposals: &mut Proposals<'_>) -> Result<(), AgainstError> {
    let restored = proposals.inputs.all().filter_map(|(place, input, _)| {
        let log = input.log.as_ref()?;
        let needs_backup = log.restored.is_some() && (input.has_lost_db() || input.is_file);
        if !needs_backup {
            return None;
        }
        Some((Reverse(log.last()), &input.path, place))
    });
    let mut logs = Vec::from_iter(restored);
    logs.sort_unstable();
    for (.., place) in logs {
        let accounts_for_wal = |proposal: &Proposal| {
            proposal.has_all_writes_of(place)
                || proposal.ledger.lines.iter().any(|line| {
                    line.place == place
                        && line.origin == Origin::Input
                        && line.shares_log_entries()
                        && line.entries.is_some()
                })
        };
        if proposals.is_done() || proposals.all.iter().any(accounts_for_wal) {
            continue;
        }
        match Candidate::of_restore(proposals.inputs, place)? {
            Some(Ok(candidate)) => drop(proposals.offer(candidate)?),
            Some(Err(unsure)) => proposals.unsure = proposals.unsure.or(Some((place, unsure))),
            None => {}
        }
    }
    Ok(())
}

/// Proposes states that are joined from the intact pages and WAL entries of damaged inputs. Such a state is only kept if it
/// has keys, and either lacks nothing or ranks above all others. One that still has missing data is kept apart as `salvage`,
/// which the user must ask for.
///
/// `outvoted` lists the inputs that are known to have wrong data. `ledger.open()` lists the input files with writes that a
/// state may lack.
fn joined_copies(proposals: &mut Proposals<'_>) -> Result<(), AgainstError> {
    let inputs = proposals.inputs;
    // The right members have an intact state, and a join could add records of the wrong ones to it.
    if !proposals.outvoted.is_empty() && proposals.all.iter().any(|proposal| !proposal.is_doubtful)
    {
        return Ok(());
    }
    let may_be_damaged = |proposal: &Proposal| {
        proposal.is_doubtful
            || proposal.ledger.open().any(|line| line.cause.suggests_damaged_state())
    };
    let suspects_all =
        proposals.contents.groups.len() > 1 || proposals.all.iter().any(may_be_damaged);
    let mut joined = joined_candidates::proposals(inputs, suspects_all)?;
    joined
        .shared_sort_by_key(|proposal| (proposal.has_holes(), Reverse(proposal.position(inputs))));
    for proposal in joined {
        let mut others = proposals.all.iter().chain(&proposals.salvage);
        let rank = |ranked: &Proposal| {
            (
                ranked.position(inputs),
                !ranked.has_holes(),
                !may_be_damaged(ranked),
                Reverse(ranked.ledger.open().count()),
            )
        };
        let ranks_highest = others.all(|other| rank(other) < rank(&proposal));
        let has_keys = proposal.position(inputs).is_some_and(|(revision, _)| revision > 1);
        let is_improvement = has_keys && (ranks_highest || proposal.is_clean());
        if proposals.is_done() || !is_improvement {
            continue;
        }
        if proposal.has_holes() {
            proposals.salvage = Some(proposal);
        } else {
            proposals.all.push(proposal);
        }
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod sabotage {
    use std::cell::Cell;

    use super::{AgainstError, Candidate, Proposal, Proposals};

    thread_local! {
        pub static IS_ON: Cell<bool> = const { Cell::new(false) };
    }

    /// A deliberately bad rule for tests: it proposes to recover only the oldest usable input, so that a test can check that
    /// the missing writes are reported.
    pub(crate) fn oldest_input(proposals: &mut Proposals<'_>) -> Result<(), AgainstError> {
        if let Some(place) = proposals.usable().pop() {
            let candidate = Candidate::of_input(proposals.inputs, &mut proposals.states, place)?;
            proposals.all.extend(Proposal::judged(proposals.inputs, candidate)?);
        }
        Ok(())
    }
}
