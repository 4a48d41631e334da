//! Chooses among the proposed states by their ledgers. This is the only place that does.
//!
//! A state loses against another if it leaves out writes that the other has. If every state loses, nothing is chosen.

use std::cmp::Reverse;

use super::{
    backup_standing::{FileStanding, beside},
    best_state::Choice,
    proposal::Proposal,
    rules::Proposals,
};
use crate::{
    base::collections::SharedSort,
    input::replay::restored::Unsure,
    recovery::diagnose::AgainstError,
    recovery::diagnose::cluster::comparison::{
        contents::Contents,
        divergence::{Divergence, Evidence},
        facts::Facts,
        history::{Relation, relate},
        inputs::Inputs,
        states::States,
        survey::{Kinship, Parting, Survey},
    },
    recovery::ledger::{LedgerLine, LedgerStatus, Origin, Part},
};

/// The decision.
pub(crate) struct Best {
    /// The state, or `None` if none would be right.
    pub chosen: Option<Proposal>,
    /// A newer state with holes, unless the caller has asked for that.
    pub salvage: Option<Proposal>,
    /// Without a state: those among which the user must choose.
    pub choices: Vec<Choice>,
    /// The comparison of the logs with the state.
    pub survey: Survey,
    /// The comparison of the members' dbs as they are.
    pub contents: Contents,
    pub divergence: Option<Divergence>,
    pub files: Vec<FileStanding>,
    /// The data dirs with another history than the state, which has all their writes nevertheless.
    pub apart: Vec<usize>,
    pub unsure: Option<(usize, Unsure)>,
}

/// Builds the best state of `inputs`. `contents` compares the members' dbs as they are.
pub(crate) fn best(
    inputs: &Inputs<'_>,
    contents: Contents,
    divergence: Option<Divergence>,
) -> Result<Best, AgainstError> {
    let survey = Survey::new(&inputs.facts);
    let states = States::repaired(inputs)?;
    let repaired = (!states.is_empty()).then(|| states.contents(inputs, &survey)).transpose()?;
    let mut survey = survey.corrected(&inputs.facts, repaired.as_ref().unwrap_or(&contents));
    survey.apply_contents(&inputs.facts, repaired.as_ref().unwrap_or(&contents));
    let divergence = divergence.filter(|_| survey.kinship == Kinship::One);
    let mut outvoted = divergence.as_ref().map(|it| it.outvoted(&inputs.facts)).unwrap_or_default();
    if repaired.as_ref().is_some_and(|repaired| repaired.groups.len() < 2) {
        // After the repair from their WAL, these agree with the others.
        outvoted.retain(|place| !states.has(*place));
    }
    if survey.chosen.is_none_or(|place| outvoted.contains(&place)) && !outvoted.is_empty() {
        survey.choose(&inputs.facts, |place| !outvoted.contains(&place));
    }
    let Proposals { mut all, mut salvage, unsure, .. } =
        Proposals::of(inputs, (&survey, &contents), states, &outvoted)?;
    if let Some(wanted) = salvage.take_if(|_| inputs.given.salvage) {
        all = vec![wanted];
    }

    let rivals = rivals(inputs, &all);
    let is_member = |one: &Proposal| {
        one.candidate
            .facts(inputs)
            .is_some_and(|it| !it.is_file && it.usable().is_some_and(|it| it.revision > 1))
    };
    // A wrong guess about a restore turns transactions around.
    let unsure = unsure.filter(|_| !all.iter().any(|one| is_member(one) || one.is_clean()));
    let wins = |one: &Proposal| {
        let is_alone = survey.kinship == Kinship::One
            || apart(inputs, &survey, one).into_iter().all(|place| one.has(place));
        let is_allowed = divergence.as_ref().is_none_or(|found| can_be_chosen(one, found));
        unsure.is_none()
            && is_alone
            && is_allowed
            && !rivals.iter().any(|(_, other)| loses(one, other))
    };
    let winner = rivals.iter().find(|(_, one)| wins(one)).copied();
    // A backup is described by what it has beyond the members.
    let members = all.first().filter(|first| {
        let continues =
            |one: &Proposal| !is_member(one) && !first.ledger.open().any(|line| line.is_forked());
        first.candidate.facts(inputs).is_some_and(|it| !it.is_file)
            && winner.is_none_or(|(_, one)| continues(one))
    });
    let shown = members.or(winner.or(rivals.first().copied()).map(|(_, one)| one));
    let shown = shown.filter(|_| winner.is_some() || !survey.is_contradictory());
    let files = shown.map(|one| beside(inputs, one)).transpose()?.unwrap_or_default();

    let mut best = Best {
        chosen: None,
        salvage,
        choices: Vec::new(),
        survey,
        contents,
        divergence,
        files,
        apart: Vec::new(),
        unsure,
    };
    match winner.map(|(number, _)| number) {
        Some(number) => best.take(inputs, all.swap_remove(number)),
        None => best.refuse(inputs, &Vec::from_iter(rivals.into_iter().map(|(_, one)| one))),
    }
    Ok(best)
}

/// Whether a state can be chosen although members have diverged. It is not enough that it has the writes of all others, because a
/// member that has applied entries twice has them too. A repair of damage rests on other evidence than a quorum.
fn can_be_chosen(one: &Proposal, divergence: &Divergence) -> bool {
    let is_repaired = one.candidate.mending.is_some() || !one.candidate.repairs.is_empty();
    let has_minority = divergence.contents.groups.iter().any(|group| group.len() > 1);
    divergence.evidence() != Evidence::Missing
        || (is_repaired && one.is_clean())
        || (divergence.may_be_damage() && !has_minority)
}

/// How much of the input at `place` a state lacks: of its own db, and of its other parts.
fn cost(one: &Proposal, place: usize) -> (usize, usize) {
    let lines = || one.ledger.open().filter(|line| line.place == place);
    let weight = |line: &LedgerLine| 1 + usize::from(line.status == LedgerStatus::LeftOut);
    let own = lines().filter(|line| {
        line.origin == Origin::Input
            && matches!(line.kind, Part::Db | Part::DbAndLog | Part::History)
    });
    let doubt = usize::from(one.is_doubtful && one.candidate.base == place);
    (own.map(weight).sum(), lines().map(weight).sum::<usize>() + doubt)
}

/// Whether `one` leaves out writes that `other` has.
fn loses(one: &Proposal, other: &Proposal) -> bool {
    let mut lost = one.ledger.open().filter(|line| line.status == LedgerStatus::LeftOut);
    lost.any(|line| cost(one, line.place) > cost(other, line.place))
}

/// The proposals that no other equals or beats in every input, with their indexes, the newest first.
fn rivals<'p>(inputs: &Inputs<'_>, all: &'p [Proposal]) -> Vec<(usize, &'p Proposal)> {
    let mut sorted = Vec::from_iter(all.iter().enumerate());
    sorted.shared_sort_by_key(|(_, one)| {
        let facts = one.candidate.facts(inputs);
        let position = one.position(inputs);
        // Two backups of etcd 3.4 that differ only in leases have the same index.
        let written =
            one.candidate.opened(inputs).and_then(|it| Some(it.database().ok()?.meta().txid));
        (Reverse((position, written)), facts.map(|it| &it.path))
    });
    let covers = |one: &Proposal, other: &Proposal| {
        (0..inputs.facts.len()).all(|place| cost(one, place) <= cost(other, place))
    };
    let mut rivals: Vec<(usize, &Proposal)> = Vec::new();
    for (number, one) in sorted {
        if !rivals.iter().any(|(_, rival)| covers(rival, one)) {
            rivals.retain(|(_, rival)| !covers(one, rival));
            rivals.push((number, one));
        }
    }
    rivals
}

/// The data dirs that do not belong to the cluster of this state.
fn apart(inputs: &Inputs<'_>, survey: &Survey, one: &Proposal) -> Vec<usize> {
    let own = one.candidate.place();
    let is_tied =
        |place: &usize| {
            *place == own
                || one.ledger.lines.iter().any(|line| {
                    line.place == *place && line.shares_log_entries() && !line.is_forked()
                })
        };
    let groups = match &survey.kinship {
        Kinship::One => Vec::new(),
        Kinship::Clusters(clusters) => clusters.iter().map(|(_, group)| group).collect(),
        Kinship::Histories { groups, .. } => groups.iter().collect(),
    };
    let group = groups.iter().filter(|group| group.iter().any(is_tied));
    let group = group.max_by_key(|group| {
        (group.contains(&own), group.iter().all(|place| one.has(*place)), group.len())
    });
    let facts = one.candidate.facts(inputs);
    let is_apart = |(place, dir): &(usize, &Facts)| match (groups.is_empty(), facts) {
        (true, Some(own))
            if own.is_file
                || one.candidate.origin.is_some()
                || (own.member == dir.member && dir.reach() > own.reach()) =>
        {
            !dir.has_nothing() && !is_tied(place) && one.has(*place)
        }
        (true, _) => false,
        (false, _) => {
            let is_split =
                facts.is_some_and(|own| matches!(relate(own, dir), Some(Relation::Split { .. })));
            groups.iter().any(|group| group.contains(place))
                && *place != own
                && (is_split || group.is_none_or(|group| !group.contains(place)))
        }
    };
    let dirs = inputs.facts.iter().enumerate().filter(|(_, dir)| dir.log.is_some() && !dir.is_file);
    dirs.filter(is_apart).map(|(place, _)| place).collect()
}

impl Best {
    fn take(&mut self, inputs: &Inputs<'_>, one: Proposal) {
        self.apart = apart(inputs, &self.survey, &one);
        let (place, pair) = (one.candidate.place(), one.candidate.pair());
        let facts = inputs.only(|place| !self.apart.contains(&place));
        if !self.apart.is_empty() {
            self.survey = Survey::new(&facts);
        }
        match pair {
            Some(pair) => self.survey.use_pair(&facts, pair),
            None => self.survey.choose(&facts, |one| one == place),
        }
        (self.survey.chosen, self.survey.pair, self.survey.undecided) = (Some(place), pair, false);
        self.chosen = Some(one);
    }

    fn refuse(&mut self, inputs: &Inputs<'_>, rivals: &[&Proposal]) {
        (self.survey.chosen, self.survey.pair) = (None, None);
        if self.unsure.is_some() {
            return;
        }
        let choice = |one: &&Proposal| {
            let facts = one.candidate.facts(inputs)?;
            let state = facts.state.as_ref()?;
            let is_forked = |place: usize| {
                one.ledger.open().any(|line| line.place == place && line.is_forked())
            };
            let fits = |place: &usize| {
                [one.candidate.base, one.candidate.place()].contains(place)
                    || (!is_forked(*place)
                        && rivals.iter().all(|other| cost(one, *place) <= cost(other, *place)))
            };
            let places = Vec::from_iter((0..inputs.facts.len()).filter(fits));
            Some(Choice {
                paths: places.iter().map(|place| inputs.path(*place)).collect(),
                revision: state.revision,
                keys: state.keys,
                ledger: one.ledger.lines.clone(),
                base: one.candidate.base,
                place: one.candidate.place(),
                places,
            })
        };
        self.choices = rivals.iter().filter_map(choice).collect();
        self.choices.shared_sort_by_key(|choice| choice.place);

        // Logs without a common entry can hide that their members have two histories.
        let is_dir = |place: &usize| inputs.facts.get(*place).is_some_and(|one| !one.is_file);
        let of_dirs = Vec::from_iter(self.choices.iter().filter(|choice| is_dir(&choice.place)));
        let forks = |one: &Choice, other: &Choice| {
            one.ledger.iter().any(|line| {
                line.place == other.place
                    && line.is_open()
                    && (line.is_forked() || !line.shares_log_entries() && line.entries.is_some())
            })
        };
        let pairs = of_dirs.iter().flat_map(|one| of_dirs.iter().map(move |other| (*one, *other)));
        let parted = pairs.filter(|(one, other)| {
            one.place < other.place && (forks(one, other) || forks(other, one))
        });
        let partings = Vec::from_iter(parted.map(|(one, other)| Parting {
            one: one.place,
            other: other.place,
            at: None,
        }));
        let has_diverged = self.divergence.as_ref().is_some_and(|found| found.shares_wal);
        if !self.survey.is_contradictory() && !has_diverged && !partings.is_empty() {
            let groups = of_dirs
                .iter()
                .map(|one| one.places.iter().copied().filter(is_dir).collect())
                .collect();
            self.survey =
                Survey::unweighed(Kinship::Histories { groups, partings }, inputs.facts.len());
        }
    }
}
