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
    pub fn of(
        inputs: &'p Inputs<'p>,
        (survey, contents): (&'p Survey, &'p Contents),
        states: States,
        outvoted: &'p [usize],
    ) -> Result<Self, AgainstError> {
        let mut found = Self {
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
            if !found.is_done() {
                rule(&mut found)?;
            }
        }
        Ok(found)
    }

    fn is_done(&self) -> bool {
        self.all.last().is_some_and(Proposal::is_clean)
    }

    /// Adds a state, and then that state with each log that continues it. Returns whether the state is possible.
    fn offer(&mut self, mut candidate: Candidate) -> Result<bool, AgainstError> {
        if self.outvoted.contains(&candidate.base) {
            return Ok(false);
        }
        candidate.unsettled.extend(joined_candidates::overwritten_values(self.inputs, &candidate)?);
        let Some(mut last) = Proposal::judged(self.inputs, candidate)? else { return Ok(false) };
        while let Some(longer) = self.longer(&last)? {
            self.all.push(std::mem::replace(&mut last, longer));
        }
        self.all.push(last);
        Ok(true)
    }

    fn longer(&self, one: &Proposal) -> Result<Option<Proposal>, AgainstError> {
        let open =
            one.ledger.open().filter(|line| !line.is_forked() && line.origin == Origin::Input);
        let mut logs = Vec::from_iter(open.filter_map(|line| {
            Some((!line.shares_log_entries(), Reverse(line.entries?.1), &line.path, line.place))
        }));
        logs.sort_unstable();
        for (.., place) in logs {
            if let Some(candidate) = one.candidate.continued(self.inputs, place)?
                && let Some(longer) = Proposal::judged(self.inputs, candidate)?
            {
                return Ok(Some(longer));
            }
        }
        Ok(None)
    }

    /// Offers the input at `place` with its own log, unless a proposal has all that already.
    fn offer_input(&mut self, place: usize) -> Result<(), AgainstError> {
        let is_it =
            |one: &Proposal| one.candidate.base == place && one.candidate.applied_logs.is_empty();
        let has_it = |one: &Proposal| is_it(one) || (one.has(place) && !one.is_doubtful);
        if !self.is_done() && !self.all.iter().any(has_it) {
            let candidate = Candidate::of_input(self.inputs, &mut self.states, place)?;
            self.offer(candidate)?;
        }
        Ok(())
    }

    /// The inputs with a state, the newest first. The order of the paths decides nothing.
    fn usable(&self) -> Vec<usize> {
        let usable =
            self.inputs.all().filter_map(|(place, one, _)| Some((one.usable()?, &one.path, place)));
        let mut usable = Vec::from_iter(usable);
        usable.shared_sort_by_key(|(state, path, _)| {
            (Reverse((state.revision, state.contained)), *path)
        });
        usable.into_iter().map(|(.., place)| place).collect()
    }
}

/// For each history, the log that raft would choose: on the db of another input if it has lost its own.
fn newest_logs(found: &mut Proposals<'_>) -> Result<(), AgainstError> {
    let inputs = found.inputs;
    let alone = |group: &Vec<usize>| {
        let facts = inputs.only(|place| group.contains(&place));
        (Survey::new(&facts), facts)
    };
    let histories: Vec<(Survey, Vec<Facts>)> = match &found.survey.kinship {
        Kinship::One => vec![(found.survey.clone(), inputs.facts.clone())],
        Kinship::Clusters(clusters) => clusters.iter().map(|(_, group)| alone(group)).collect(),
        Kinship::Histories { groups, .. } => groups.iter().map(alone).collect(),
    };
    for (survey, facts) in histories {
        for pair in survey.pairs(&facts) {
            if found.is_done() {
                return Ok(());
            }
            if let Some(candidate) = Candidate::of_pair(inputs, pair, found.contents)?
                && found.offer(candidate)?
            {
                break;
            }
        }
        survey.chosen.map(|place| found.offer_input(place)).transpose()?;
    }
    Ok(())
}

/// Each backup and each other member that has something of its own.
fn other_inputs(found: &mut Proposals<'_>) -> Result<(), AgainstError> {
    found.usable().into_iter().try_for_each(|place| found.offer_input(place))
}

/// The log of a restored cluster whose dbs are all lost, on the backup that it was restored from.
fn restored_logs(found: &mut Proposals<'_>) -> Result<(), AgainstError> {
    let restored = found.inputs.all().filter_map(|(place, one, _)| {
        let log = one
            .log
            .as_ref()
            .filter(|log| log.restored.is_some() && (one.has_lost_db() || one.is_file))?;
        Some((Reverse(log.last()), &one.path, place))
    });
    let mut logs = Vec::from_iter(restored);
    logs.sort_unstable();
    for (.., place) in logs {
        let is_later = |one: &Proposal| {
            one.has(place)
                || one.ledger.lines.iter().any(|line| {
                    line.place == place
                        && line.origin == Origin::Input
                        && line.shares_log_entries()
                        && line.entries.is_some()
                })
        };
        if found.is_done() || found.all.iter().any(is_later) {
            continue;
        }
        match Candidate::of_restore(found.inputs, place)? {
            Some(Ok(candidate)) => drop(found.offer(candidate)?),
            Some(Err(unsure)) => found.unsure = found.unsure.or(Some((place, unsure))),
            None => {}
        }
    }
    Ok(())
}

/// Each hole of a damaged input, filled from the others.
fn joined_copies(found: &mut Proposals<'_>) -> Result<(), AgainstError> {
    let inputs = found.inputs;
    // The right members have an intact state, and a join could add records of the wrong ones to it.
    if !found.outvoted.is_empty() && found.all.iter().any(|one| !one.is_doubtful) {
        return Ok(());
    }
    let is_disputed = |one: &Proposal| {
        one.is_doubtful || one.ledger.open().any(|line| line.cause.suggests_damaged_state())
    };
    let do_differ = found.contents.groups.len() > 1 || found.all.iter().any(is_disputed);
    let mut joined = joined_candidates::proposals(inputs, do_differ)?;
    joined.shared_sort_by_key(|one| (one.has_holes(), Reverse(one.position(inputs))));
    for one in joined {
        let mut others = found.all.iter().chain(&found.salvage);
        let rank = |it: &Proposal| {
            (
                it.position(inputs),
                !it.has_holes(),
                !is_disputed(it),
                Reverse(it.ledger.open().count()),
            )
        };
        let is_newest = others.all(|other| rank(other) < rank(&one));
        let has_keys = one.position(inputs).is_some_and(|(revision, _)| revision > 1);
        match one.has_holes() {
            _ if found.is_done() || !has_keys || !(is_newest || one.is_clean()) => {}
            true => found.salvage = Some(one),
            false => found.all.push(one),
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

    pub(crate) fn oldest_input(found: &mut Proposals<'_>) -> Result<(), AgainstError> {
        if let Some(place) = found.usable().pop() {
            let candidate = Candidate::of_input(found.inputs, &mut found.states, place)?;
            found.all.extend(Proposal::judged(found.inputs, candidate)?);
        }
        Ok(())
    }
}
