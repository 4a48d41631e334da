//! Chooses the state to recover. This is the only place that does.
//!
//! [`Evidence`] is collected once. The first of the [`RULES`] that applies to it decides.

use super::{
    contents::Contents,
    file::{FileStanding, beside, loses_less, newest},
    inputs::{Inputs, space},
    lead::Lead,
    states::States,
    survey::{Kinship, Survey},
};
use crate::{
    input::replay::restored::Unsure,
    recovery::diagnose::{AgainstError, compare},
};

/// What a rule decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    /// No state would be right.
    Nothing,
    /// The state that the members' logs give.
    Lead,
    /// The backup at this place.
    Backup(usize),
}

/// A rule returns `None` if it does not apply.
type Rule = fn(&Inputs<'_>, &Evidence) -> Option<Choice>;

/// The rules by name, in order.
const RULES: [(&str, Rule); 9] = [
    // Members of several clusters, or with several histories, each have writes that the others lack.
    ("one-history", |_, it| (it.survey.kinship != Kinship::One).then_some(Choice::Nothing)),
    // Members that differ after every repair need a majority, or a log that shows which is wrong.
    ("members-agree", |_, it| it.survey.undecided.then_some(Choice::Nothing)),
    // A wrong guess about a restore turns transactions around.
    ("known-restore", |_, it| it.unsure.map(|_| Choice::Nothing)),
    // A backup of another history has writes that the members lack, and lacks theirs.
    ("backups-agree", |_, it| {
        let contradicts = it.files.iter().any(|file| file.contradicts(it.agreeing));
        (it.lead.is_some() && contradicts).then_some(Choice::Nothing)
    }),
    ("newer-backup", |inputs, it| {
        let newer =
            it.files.iter().filter(|file| it.lead.is_some() && loses_less(&inputs.facts, file));
        let revision =
            |file: &&FileStanding| Some(inputs.facts.get(file.place)?.usable()?.revision);
        Some(Choice::Backup(newer.rev().max_by_key(revision)?.place))
    }),
    ("restored-log", |_, it| it.lead.as_ref()?.origin.map(|_| Choice::Lead)),
    ("continued-log", |_, it| it.lead.as_ref()?.pair().map(|_| Choice::Lead)),
    ("newest-member", |_, it| it.lead.as_ref().map(|_| Choice::Lead)),
    ("newest-backup", |_, it| it.newest_backup.map(Choice::Backup)),
];

/// Everything that the rules ask about.
struct Evidence {
    survey: Survey,
    /// The number of members with the right contents.
    agreeing: usize,
    lead: Option<Lead>,
    /// A restored log that cannot be applied, and why.
    unsure: Option<(usize, Unsure)>,
    /// The backups beside the lead, or else beside the newest of them.
    files: Vec<FileStanding>,
    /// Without a lead: the newest backup, unless others contradict it.
    newest_backup: Option<usize>,
}

/// The decision.
pub(super) struct Best {
    /// The name of the rule that decided.
    pub rule: Option<&'static str>,
    /// The state, or `None` if none would be right.
    pub lead: Option<Lead>,
    /// The comparison of the logs with the state.
    pub survey: Survey,
    /// The comparison of the members' dbs as they are.
    pub contents: Contents,
    pub files: Vec<FileStanding>,
    pub unsure: Option<(usize, Unsure)>,
}

/// Builds the best state of `inputs`.
pub(super) fn best(inputs: &Inputs<'_>) -> Result<Best, AgainstError> {
    let survey = Survey::new(&inputs.facts);
    let contents = States::default().contents(inputs, &survey)?;
    let evidence = Evidence::collect(inputs, survey, &contents)?;
    let decided = RULES.iter().find_map(|(name, rule)| Some((*name, rule(inputs, &evidence)?)));
    let Evidence { mut survey, lead, unsure, files, .. } = evidence;
    if let Some(pair) = lead.as_ref().and_then(Lead::pair) {
        survey.use_pair(&inputs.facts, pair);
    }
    let lead = match decided.map_or(Choice::Nothing, |(_, choice)| choice) {
        Choice::Nothing => None,
        Choice::Lead => lead,
        Choice::Backup(place) => Some(Lead::of(inputs, place)),
    };
    (survey.chosen, survey.pair) =
        (lead.as_ref().map(Lead::place), lead.as_ref().and_then(Lead::pair));
    Ok(Best { rule: decided.map(|(name, _)| name), lead, survey, contents, files, unsure })
}

impl Evidence {
    fn collect(
        inputs: &Inputs<'_>,
        survey: Survey,
        found: &Contents,
    ) -> Result<Self, AgainstError> {
        let mut states = States::repaired(inputs)?;
        let repaired =
            (!states.is_empty()).then(|| states.contents(inputs, &survey)).transpose()?;
        let contents = repaired.as_ref().unwrap_or(found);
        let mut survey = survey.corrected(&inputs.facts, contents);
        survey.apply_contents(&inputs.facts, contents);
        let agreeing = contents.groups.first().map_or(0, Vec::len);
        let mut evidence = Self {
            survey,
            agreeing,
            lead: None,
            unsure: None,
            files: Vec::new(),
            newest_backup: None,
        };
        if evidence.survey.is_contradictory() {
            return Ok(evidence);
        }
        let committed = evidence.committed(inputs, &states)?;
        evidence.lead(inputs, &mut states, found)?;
        match evidence
            .lead
            .as_ref()
            .and_then(|lead| Some((lead, lead.opened(inputs)?, lead.facts(inputs)?)))
        {
            Some((lead, opened, facts)) => {
                evidence.files = beside(inputs, (lead.place(), facts, opened))?;
                // The trial has shown how a restored log stands to its backup.
                evidence.files.retain(|file| lead.origin.is_none() || file.place != lead.base);
                if lead.lent.is_empty() {
                    for file in
                        evidence.files.iter_mut().filter(|file| committed.contains(&file.place))
                    {
                        file.differing = None;
                    }
                }
            }
            None => (evidence.newest_backup, evidence.files) = newest(inputs)?,
        }
        Ok(evidence)
    }

    /// Builds the state that the members' logs give.
    fn lead(
        &mut self,
        inputs: &Inputs<'_>,
        states: &mut States,
        found: &Contents,
    ) -> Result<(), AgainstError> {
        let has_data = |place: usize| {
            inputs.facts.get(place).and_then(|one| one.usable()).is_some_and(|it| it.revision > 1)
        };
        let has_backup = inputs.backups().any(|(place, ..)| has_data(place));
        // An empty store is not the one that the user means. A file whose log does not fit is only a backup.
        let member = self.survey.chosen.filter(|place| {
            let is_backup =
                inputs.backups().any(|(one, _, opened)| one == *place && opened.report().is_none());
            !is_backup && (has_data(*place) || !has_backup)
        });
        let lead = match (Lead::of_pair(inputs, &self.survey, found)?, member) {
            (Some(pair), _) => Some(Ok(pair)),
            (None, Some(place)) => Some(Ok(Lead::of_member(inputs, states, place)?)),
            (None, None) => Lead::of_restore(inputs)?,
        };
        match lead {
            Some(Ok(lead)) => self.lead = Some(lead.extended(inputs)?),
            Some(Err(unsure)) => self.unsure = Some(unsure),
            None => {}
        }
        Ok(())
    }

    /// The backups that agree with what the most up-to-date member knows to be committed. Its later entries may have been
    /// overruled before they were taken.
    fn committed(&self, inputs: &Inputs<'_>, states: &States) -> Result<Vec<usize>, AgainstError> {
        let member = self.survey.chosen.and_then(|place| Some((place, inputs.facts.get(place)?)));
        let Some((place, one)) = member.filter(|(_, one)| !one.is_file) else {
            return Ok(Vec::new());
        };
        let known = one.log.as_ref().map_or(0, |log| log.known);
        // After a restore, the entries are numbered from 1 again, and no leader overruled any.
        let later = inputs
            .backups()
            .filter(|(_, file, _)| file.usable().is_some_and(|it| it.contained >= known));
        let later: Vec<_> = later.collect();
        if later.is_empty() || one.reach().is_none_or(|reach| reach.index <= known) {
            return Ok(Vec::new());
        }
        let Some(committed) = states.up_to(inputs, place, known)? else { return Ok(Vec::new()) };
        let mut agreeing = Vec::new();
        for (place, _, file) in later {
            if let (Some(one), Some(other)) = (space(&committed)?, space(file)?) {
                agreeing.extend(compare(&one, &other, inputs.progress)?.is_none().then_some(place));
            }
        }
        committed.check()?;
        Ok(agreeing)
    }
}
