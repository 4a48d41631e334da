//! Chooses among the proposed states by their ledgers. This is the only place that does.
//!
//! A state loses against another if it leaves out writes that the other has. If every state loses, nothing is chosen.

use std::cmp::Reverse;

use super::{
    backup_standing::{FileStanding, compare_backups_with},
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

/// Builds the possible states of the `inputs`, and chooses the newest one that leaves out no writes which another one has.
/// If there is none, the result lists the states among which the user must choose.
///
/// `contents` compares the members' dbs before any repair. `divergence` is set if members have different data after the same
/// entries.
///
/// A proposal is one possible state. `salvage` is a newer one with missing data, which is only used on request.
/// `Kinship::One` means that the WALs show one cluster with one history.
pub(crate) fn best(
    inputs: &Inputs<'_>,
    contents: Contents,
    divergence: Option<Divergence>,
) -> Result<Best, AgainstError> {
    // Compare the members' WALs and their dbs, after repairing each db that its own WAL shows to be wrong.
    let survey = Survey::new(&inputs.facts);
    let states = States::repaired(inputs)?;
    let repaired = (!states.is_empty()).then(|| states.contents(inputs, &survey)).transpose()?;
    let mut survey = survey.corrected(&inputs.facts, repaired.as_ref().unwrap_or(&contents));
    survey.apply_contents(&inputs.facts, repaired.as_ref().unwrap_or(&contents));
    let divergence = if survey.kinship == Kinship::One { divergence } else { None };
    // No state may start from a member that is known to have wrong data.
    let mut outvoted = divergence.as_ref().map(|it| it.outvoted(&inputs.facts)).unwrap_or_default();
    if repaired.as_ref().is_some_and(|repaired| repaired.groups.len() < 2) {
        // After the repair from their WAL, these agree with the others.
        outvoted.retain(|place| !states.has(*place));
    }
    if survey.chosen.is_none_or(|place| outvoted.contains(&place)) && !outvoted.is_empty() {
        survey.choose(&inputs.facts, |place| !outvoted.contains(&place));
    }
    let Proposals { mut all, mut salvage, unsure, .. } =
        Proposals::of(inputs, &survey, &contents, states, &outvoted)?;
    if inputs.given.salvage
        && let Some(wanted) = salvage.take()
    {
        all = vec![wanted];
    }

    let rivals = unbeaten_proposals(inputs, &all);
    let is_member_with_data = |proposal: &Proposal| {
        proposal
            .candidate
            .facts(inputs)
            .is_some_and(|it| !it.is_file && it.usable().is_some_and(|it| it.revision > 1))
    };
    // `unsure` is the WAL of a restored cluster whose backup is unknown. On the wrong backup, its transactions would take other
    // branches. So it prevents any choice, unless a member has data or some state lacks nothing.
    let has_reliable_state =
        all.iter().any(|proposal| is_member_with_data(proposal) || proposal.is_clean());
    let unsure = if has_reliable_state { None } else { unsure };
    let wins = |proposal: &Proposal| {
        let covers_other_histories = survey.kinship == Kinship::One
            || dirs_of_other_histories(inputs, &survey, proposal)
                .into_iter()
                .all(|place| proposal.has_all_writes_of(place));
        let is_allowed = divergence.as_ref().is_none_or(|found| can_be_chosen(proposal, found));
        unsure.is_none()
            && covers_other_histories
            && is_allowed
            && !rivals.iter().any(|(_, other)| loses_against(proposal, other))
    };
    let winner = rivals.iter().find(|(_, proposal)| wins(proposal)).copied();
    // The report compares each backup with one state. That is the members' state if no state wins, or if a backup that continues
    // it does, so that the report shows what the backup adds.
    let members_state = all.first().filter(|first| {
        let continues = |proposal: &Proposal| {
            !is_member_with_data(proposal) && !first.ledger.open().any(|line| line.is_forked())
        };
        first.candidate.facts(inputs).is_some_and(|it| !it.is_file)
            && winner.is_none_or(|(_, proposal)| continues(proposal))
    });
    let reference =
        members_state.or(winner.or(rivals.first().copied()).map(|(_, proposal)| proposal));
    let files = match reference {
        Some(proposal) if winner.is_some() || !survey.is_contradictory() => {
            compare_backups_with(inputs, proposal)?
        }
        _ => Vec::new(),
    };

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
    match winner.map(|(index, _)| index) {
        Some(index) => best.set_chosen(inputs, all.swap_remove(index)),
        None => best.offer_choices(
            inputs,
            &Vec::from_iter(rivals.into_iter().map(|(_, proposal)| proposal)),
        ),
    }
    Ok(best)
}

/// Whether `proposal` may be chosen although members have different data after the same entries. Having the writes of all
/// others is not enough, because a member that has applied entries twice has them too.
///
/// One of three things must hold: a quorum or a WAL shows which members are wrong; the state was repaired and lacks nothing;
/// or damage to single values explains the `divergence`, and no two members agree.
///
/// A state that was pieced together from damaged inputs (`mending`) counts as repaired.
fn can_be_chosen(proposal: &Proposal, divergence: &Divergence) -> bool {
    let is_repaired =
        proposal.candidate.mending.is_some() || !proposal.candidate.repairs.is_empty();
    let do_some_agree = divergence.contents.groups.iter().any(|group| group.len() > 1);
    divergence.evidence() != Evidence::Missing
        || (is_repaired && proposal.is_clean())
        || (divergence.may_be_damage() && !do_some_agree)
}

/// Scores how much a recovery of `proposal` would lose of the input with the index `place`; lower is better.
///
/// `ledger.open()` lists the files with writes that may be lost. Each counts 2 if the loss is proven, and otherwise 1.
/// `of_db` covers only the input's own db. `total` covers all its files, plus 1 if the proposal is based on this input and
/// may be damaged.
fn loss_score(proposal: &Proposal, place: usize) -> LossScore {
    let losses = || proposal.ledger.open().filter(|line| line.place == place);
    let weight = |line: &LedgerLine| 1 + usize::from(line.status == LedgerStatus::LeftOut);
    let db_losses = losses().filter(|line| {
        line.origin == Origin::Input
            && matches!(line.kind, Part::Db | Part::DbAndLog | Part::History)
    });
    let damage_penalty = usize::from(proposal.is_doubtful && proposal.candidate.base == place);
    LossScore {
        of_db: db_losses.map(weight).sum(),
        total: losses().map(weight).sum::<usize>() + damage_penalty,
    }
}

/// How much a state lacks of one input. Scores are compared by the db first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LossScore {
    /// For the input's own db.
    of_db: usize,
    /// For all its files, including that db.
    total: usize,
}

/// Whether recovering `proposal` would certainly lose writes of some input of which recovering `other` loses less. Such a
/// proposal is not chosen automatically. The `ledger` marks each input file with a proven loss as `LeftOut`, and
/// `line.place` is the index of its input.
fn loses_against(proposal: &Proposal, other: &Proposal) -> bool {
    let mut lost = proposal.ledger.open().filter(|line| line.status == LedgerStatus::LeftOut);
    lost.any(|line| loss_score(proposal, line.place) > loss_score(other, line.place))
}

/// Narrows `all` states proposed for recovery to those worth choosing from. One is dropped if another does at least as well
/// at keeping the writes of every input; of two equally good ones, the newer stays. Returns the rest with their indexes in
/// `all`, the newest first.
fn unbeaten_proposals<'p>(inputs: &Inputs<'_>, all: &'p [Proposal]) -> Vec<(usize, &'p Proposal)> {
    let mut sorted = Vec::from_iter(all.iter().enumerate());
    sorted.shared_sort_by_key(|(_, proposal)| {
        let facts = proposal.candidate.facts(inputs);
        let position = proposal.position(inputs);
        // Two backups of etcd 3.4 that differ only in leases have the same index.
        let bolt_txid =
            proposal.candidate.opened(inputs).and_then(|it| Some(it.database().ok()?.meta().txid));
        (Reverse((position, bolt_txid)), facts.map(|it| &it.path))
    });
    let is_as_good = |proposal: &Proposal, other: &Proposal| {
        (0..inputs.facts.len()).all(|place| loss_score(proposal, place) <= loss_score(other, place))
    };
    let mut unbeaten: Vec<(usize, &Proposal)> = Vec::new();
    for (index, proposal) in sorted {
        if !unbeaten.iter().any(|(_, kept)| is_as_good(kept, proposal)) {
            unbeaten.retain(|(_, kept)| !is_as_good(proposal, kept));
            unbeaten.push((index, proposal));
        }
    }
    unbeaten
}

/// The indexes of the data dirs that belong to another cluster or history than the state of `proposal`.
///
/// If the `survey` of the WALs has found several groups of dirs, these are the dirs outside the state's group, and those
/// whose WAL has diverged from the state's. Otherwise they are the dirs whose writes the state has without sharing their
/// raft log, as after a restore.
///
/// The `ledger` compares each input file with the state. `reach()` is the term and index of an input's last recoverable
/// entry.
fn dirs_of_other_histories(
    inputs: &Inputs<'_>,
    survey: &Survey,
    proposal: &Proposal,
) -> Vec<usize> {
    let own_place = proposal.candidate.place();
    let shares_raft_log =
        |place: &usize| {
            *place == own_place
                || proposal.ledger.lines.iter().any(|line| {
                    line.place == *place && line.shares_log_entries() && !line.is_forked()
                })
        };
    let groups = match &survey.kinship {
        Kinship::One => Vec::new(),
        Kinship::Clusters(clusters) => clusters.iter().map(|(_, group)| group).collect(),
        Kinship::Histories { groups, .. } => groups.iter().collect(),
    };
    let related_groups = groups.iter().filter(|group| group.iter().any(shares_raft_log));
    let own_group = related_groups.max_by_key(|group| {
        (
            group.contains(&own_place),
            group.iter().all(|place| proposal.has_all_writes_of(*place)),
            group.len(),
        )
    });
    let facts = proposal.candidate.facts(inputs);
    let has_other_history = |(place, dir): &(usize, &Facts)| match (groups.is_empty(), facts) {
        // A restore can only lie between them if the state comes from a backup, or if the same member once was further in its log.
        (true, Some(own))
            if own.is_file
                || proposal.candidate.origin.is_some()
                || (own.member == dir.member && dir.reach() > own.reach()) =>
        {
            !dir.has_nothing() && !shares_raft_log(place) && proposal.has_all_writes_of(*place)
        }
        (true, _) => false,
        (false, _) => {
            let has_diverged =
                facts.is_some_and(|own| matches!(relate(own, dir), Some(Relation::Split { .. })));
            groups.iter().any(|group| group.contains(place))
                && *place != own_place
                && (has_diverged || own_group.is_none_or(|group| !group.contains(place)))
        }
    };
    let dirs = inputs.facts.iter().enumerate().filter(|(_, dir)| dir.log.is_some() && !dir.is_file);
    dirs.filter(has_other_history).map(|(place, _)| place).collect()
}

impl Best {
    /// Records `proposal` as the chosen state, and updates the survey, which compares each member's WAL with that state.
    /// Data dirs of other histories are noted in `apart`, and left out of the survey.
    ///
    /// `place` is the index of the input in which the state ends. `pair` is set if the state combines the db of one input
    /// with the WAL of another.
    fn set_chosen(&mut self, inputs: &Inputs<'_>, proposal: Proposal) {
        self.apart = dirs_of_other_histories(inputs, &self.survey, &proposal);
        let (place, pair) = (proposal.candidate.place(), proposal.candidate.pair());
        let facts = inputs.only(|place| !self.apart.contains(&place));
        if !self.apart.is_empty() {
            self.survey = Survey::new(&facts);
        }
        match pair {
            Some(pair) => self.survey.use_pair(&facts, pair),
            None => self.survey.choose(&facts, |other| other == place),
        }
        (self.survey.chosen, self.survey.pair, self.survey.undecided) = (Some(place), pair, false);
        self.chosen = Some(proposal);
    }

    /// Records that no state can be chosen automatically, and lists the `rivals`, the best proposals, for the user to choose from. Each
    /// choice names the inputs to pass for it: those that it is built from, and those of its history of which no rival has more.
    ///
    /// Nothing is offered if it is unknown which backup a restored cluster's WAL continues (`unsure`).
    fn offer_choices(&mut self, inputs: &Inputs<'_>, rivals: &[&Proposal]) {
        (self.survey.chosen, self.survey.pair) = (None, None);
        if self.unsure.is_some() {
            return;
        }
        let choice = |proposal: &&Proposal| {
            let facts = proposal.candidate.facts(inputs)?;
            let state = facts.state.as_ref()?;
            let is_forked = |place: usize| {
                proposal.ledger.open().any(|line| line.place == place && line.is_forked())
            };
            let belongs_to_choice = |place: &usize| {
                [proposal.candidate.base, proposal.candidate.place()].contains(place)
                    || (!is_forked(*place)
                        && rivals
                            .iter()
                            .all(|other| loss_score(proposal, *place) <= loss_score(other, *place)))
            };
            let places = Vec::from_iter((0..inputs.facts.len()).filter(belongs_to_choice));
            Some(Choice {
                paths: places.iter().map(|place| inputs.path(*place)).collect(),
                revision: state.revision,
                keys: state.keys,
                ledger: proposal.ledger.lines.clone(),
                base: proposal.candidate.base,
                place: proposal.candidate.place(),
                places,
            })
        };
        self.choices = rivals.iter().filter_map(choice).collect();
        self.choices.shared_sort_by_key(|choice| choice.place);

        self.note_diverged_choices(inputs);
    }

    /// Records in `self.survey` that the inputs are on several timelines, if two data dirs that the user could recover
    /// from (`self.choices`) have diverged. Comparing their WALs misses this if those have no entry in common.
    ///
    /// Each choice has a `ledger`, whose lines report whether its state contains the writes of each input; `place` is
    /// the index of an input. Two choices have diverged if one may lack acknowledged writes of the other, and the other
    /// has conflicting writes or entries of another raft log. Nothing changes if the survey has already found a
    /// contradiction, or if the members differ although they share one raft log.
    fn note_diverged_choices(&mut self, inputs: &Inputs<'_>) {
        let is_dir = |place: &usize| inputs.facts.get(*place).is_some_and(|one| !one.is_file);
        let dir_choices =
            Vec::from_iter(self.choices.iter().filter(|choice| is_dir(&choice.place)));
        let forks_from = |one: &Choice, other: &Choice| {
            one.ledger.iter().any(|line| {
                let may_lack_writes_of_other = line.place == other.place && line.is_open();
                let is_from_another_raft_log = !line.shares_log_entries() && line.entries.is_some();
                may_lack_writes_of_other && (line.is_forked() || is_from_another_raft_log)
            })
        };
        let pairs =
            dir_choices.iter().flat_map(|one| dir_choices.iter().map(move |other| (*one, *other)));
        let forked_pairs = pairs.filter(|(one, other)| {
            one.place < other.place && (forks_from(one, other) || forks_from(other, one))
        });
        let partings = Vec::from_iter(forked_pairs.map(|(one, other)| Parting {
            one: one.place,
            other: other.place,
            at: None,
        }));
        let differs_within_one_log = self.divergence.as_ref().is_some_and(|found| found.shares_wal);
        if !self.survey.is_contradictory() && !differs_within_one_log && !partings.is_empty() {
            let groups = dir_choices
                .iter()
                .map(|one| one.places.iter().copied().filter(is_dir).collect())
                .collect();
            // Keep only the timelines: a quorum or a most up-to-date WAL has no meaning across them.
            self.survey = Survey::with_kinship_only(
                Kinship::Histories { groups, partings },
                inputs.facts.len(),
            );
        }
    }
}
