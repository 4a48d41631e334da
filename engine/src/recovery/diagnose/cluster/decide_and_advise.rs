//! Builds the best state of all paths, checks it, and creates the answer.

use super::{
    advice::{
        answer::Answer, build_answer::judge_checked, context::Gathered,
        distribution_steps::Distribution, roster::Roster, stray_notes::with_notes, task::Task,
    },
    choice::{
        choose::{RecoveryDecision, choose_best_state},
        final_checks::{Checked, check_decision},
    },
    comparison::{
        cross_check::mark_dbs_with_lost_writes, divergence::Divergence, examined::Examined,
        facts::Facts, given::Given, inputs::Inputs, pair::Again, repaired_members::RepairedMembers,
        survey::Survey,
    },
};
use crate::{
    base::{ids::ClusterId, progress::Progress},
    input::member::{self, Opened},
    keyspace::schema::members::Member,
    recovery::diagnose::AgainstError,
    recovery::input_index::PerInput,
    recovery::ledger::Sibling,
    recovery::voters::Stored,
};

/// The answer, and the state that it is about.
pub(crate) struct Recovered {
    pub answer: Answer,
    /// The index of the input that is the state, unless it was built.
    pub base: usize,
    pub built: Option<Opened>,
    /// The cluster that the state comes from, if an input names it.
    pub cluster: Option<ClusterId>,
    /// The members, with their names in a new cluster.
    pub members: Vec<Member>,
    pub stored: Stored,
    /// The name in a new cluster of the member whose log is the newest.
    pub name: Option<String>,
    pub distribution: Option<Distribution>,
    /// The files that were not taken from the folders among the inputs.
    pub siblings: Vec<Sibling>,
}

/// Diagnoses a cluster from its data dirs and backups, which were `examined` one by one: what can
/// be recovered, and how.
///
/// `command` renders a suggested task as a command line.
/// `_reopen` is never called: the engine opens members again itself.
///
/// # Errors
/// If a page of a db that the verification found sound is damaged, or the files of a member
/// changed.
pub fn answer<E: From<AgainstError>>(
    examined: &[Examined],
    _reopen: impl FnMut(&Again) -> Result<Opened, E>,
    command: &dyn Fn(&Task) -> String,
    progress: &dyn Progress,
) -> Result<Answer, E> {
    Ok(recovered(examined, &Given::default(), command, progress)?.answer)
}

/// Compares the data dirs and backups, chooses the best state to recover, and checks which writes
/// it lacks.
pub(crate) fn recovered(
    examined: &[Examined],
    given: &Given,
    render_command: &dyn Fn(&Task) -> String,
    progress: &dyn Progress,
) -> Result<Recovered, AgainstError> {
    let mut inputs = Inputs::new(examined, given, progress);
    let decision = compare_and_choose(&mut inputs)?;
    let checked = check_decision(&inputs, &decision)?;

    let chosen_candidate = decision.chosen.as_ref().map(|proposal| &proposal.candidate);
    if let Some(built) = chosen_candidate.and_then(|candidate| candidate.built.as_ref()) {
        built.opened.check()?;
    }

    let annotated = annotate_unused_files(&inputs, &decision, &checked)?;
    let gathered = Gathered {
        facts: &annotated.inputs,
        survey: &decision.survey,
        contents: &decision.contents,
        alone: &checked.alone,
        paired: annotated.built_state.as_ref(),
        files: &decision.backup_standings,
        command: render_command,
    };
    let members_in_wals: Vec<Member> = examined.iter().flat_map(Examined::logged_members).collect();
    let mut answer = judge_checked(&gathered, &checked, given, &members_in_wals);
    add_member_details(&mut answer, examined, given);

    let new_roster = Roster::of_new_cluster(&gathered, &checked).roster;
    let chosen_facts = gathered.chosen();
    let first_known_cluster = inputs.facts.iter().find_map(|facts| facts.cluster);

    Ok(Recovered {
        answer,
        siblings: given.siblings.concat(),
        cluster: chosen_facts.and_then(|facts| facts.cluster).or(first_known_cluster),
        // The evidence on which of the old members voted and ran.
        stored: Roster::new(&gathered).stored(&gathered, &checked),
        members: new_roster.known().collect(),
        name: chosen_facts.and_then(|facts| facts.member).map(|id| new_roster.name(id)),
        distribution: Distribution::of(&inputs.facts),
        base: chosen_candidate.map_or(0, |candidate| candidate.db_input.as_usize()),
        built: decision
            .chosen
            .and_then(|proposal| proposal.candidate.built)
            .map(|built| built.opened),
    })
}

fn compare_and_choose(inputs: &mut Inputs<'_>) -> Result<RecoveryDecision, AgainstError> {
    let no_repairs = RepairedMembers::default();
    let survey = Survey::new(&inputs.facts);
    let mut contents = no_repairs.group_dirs_by_data(inputs, &survey)?;
    let mut divergence = Divergence::find(inputs, &survey, &contents)?;

    let damaged_inputs = mark_dbs_with_lost_writes(inputs, divergence.as_ref())?;
    if !damaged_inputs.is_empty() {
        // These dbs give no state any more, but the answer still lists their differences.
        contents = no_repairs.group_dirs_by_data(inputs, &Survey::new(&inputs.facts))?;
        if let Some(divergence) = &mut divergence {
            divergence.contents.mark_contradicted_by_wal(damaged_inputs);
        }
    }

    choose_best_state(inputs, contents, divergence)
}

/// Facts that include the findings about files which etcd does not read.
struct AnnotatedFacts {
    inputs: Vec<Facts>,
    built_state: Option<Facts>,
}

fn annotate_unused_files(
    inputs: &Inputs<'_>,
    decision: &RecoveryDecision,
    checked: &Checked,
) -> Result<AnnotatedFacts, member::Error> {
    let recovery = checked.recovery.as_ref();
    let mut annotated = AnnotatedFacts { inputs: Vec::new(), built_state: None };

    for (input, facts) in inputs.facts.with_input_indexes() {
        annotated.inputs.push(with_notes(inputs, input, facts, recovery)?);
    }

    if let Some(proposal) = &decision.chosen
        && let Some(built) = &proposal.candidate.built
    {
        let db_input = proposal.candidate.db_input;
        annotated.built_state = Some(with_notes(inputs, db_input, &built.facts, recovery)?);
    }

    Ok(annotated)
}

fn add_member_details(answer: &mut Answer, inputs: &[Examined], given: &Given) {
    for (member, input) in answer.members.iter_mut().zip(inputs) {
        member.version = input.version();
        member.rebuilt = input.opened.as_ref().and_then(Opened::rebuilt);
        member.kubernetes = input.clock.has_objects();

        if given.with_neighbours {
            member.refused_by = input.refusals_by_adjacent_releases();
        }
    }
}
