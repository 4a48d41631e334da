//! Builds the best state of all paths, checks it, and creates the answer.

use super::{
    advice::{
        answer::Answer, build_answer::build_answer, context::AdviceContext,
        omissions::find_omissions, roster::MemberRoster, stray_notes::with_unused_file_notes,
        task::Task,
    },
    choice::{
        choose::{RecoveryDecision, choose_best_state},
        final_checks::{CheckedRecoveryDecision, assess_recovery_decision},
    },
    comparison::{
        cross_check::mark_dbs_with_lost_writes,
        divergence::DataDivergence,
        examined::Examined,
        facts::Facts,
        given::RecoverySettings,
        inputs::RecoveryInputs,
        repaired_members::{RepairedMembers, group_dirs_by_data},
        survey::Survey,
    },
};
use crate::{
    base::{finding::Code, ids::ClusterId, progress::Progress},
    input::member::{self, Opened},
    keyspace::schema::members::Member,
    recovery::diagnose::AgainstError,
    recovery::distribution::KubernetesDistribution,
    recovery::input_index::{InputIndex, PerInput},
    recovery::ledger::UnchosenBackupFile,
    recovery::voters::OldMembership,
};

/// The answer, and the state that it is about.
pub(crate) struct RecoveryOutcome {
    pub answer: Answer,
    /// The index of the input that is the state, unless it was built.
    pub db_input: InputIndex,
    pub built_state: Option<Opened>,
    /// The cluster that the state comes from, if an input names it.
    pub cluster: Option<ClusterId>,
    /// The members, with their names in a new cluster.
    pub members: Vec<Member>,
    pub voter_evidence: OldMembership,
    /// The name in a new cluster of the member whose log is the newest.
    pub newest_member_name: Option<String>,
    pub distribution: Option<KubernetesDistribution>,
    /// The files that were not taken from the folders among the inputs.
    pub unselected_backups: Vec<UnchosenBackupFile>,
}

/// Compares the data dirs and backups, chooses the best state to recover, and checks which writes
/// it lacks. `render_command` renders a suggested task as a command line.
pub(crate) fn diagnose_and_choose_state(
    examined: &[Examined],
    settings: &RecoverySettings,
    render_command: &dyn Fn(&Task) -> String,
    progress: &dyn Progress,
) -> Result<RecoveryOutcome, AgainstError> {
    let mut inputs = RecoveryInputs::new(examined, settings, progress);
    let decision = compare_and_choose(&mut inputs)?;
    let mut assessment = assess_recovery_decision(&inputs, &decision)?;

    let chosen_candidate = decision.chosen.as_ref().map(|proposal| &proposal.candidate);
    if let Some(rebuilt_state) =
        chosen_candidate.and_then(|candidate| candidate.rebuilt_state.as_ref())
    {
        rebuilt_state.opened.check()?;
    }

    let annotated = annotate_unused_files(&inputs, &decision, &assessment)?;
    let missing_entries = assessment.missing_entries.clone();
    let advice_context = AdviceContext {
        facts: &annotated.inputs,
        survey: &decision.survey,
        log_overlaps: &decision.log_overlaps,
        source: chosen_candidate.map(|candidate| candidate.input_with_last_entry()),
        db_and_wal: chosen_candidate.and_then(|candidate| candidate.db_and_last_wal()),
        contents: &decision.dirs_grouped_by_data,
        missing_entries: &missing_entries,
        rebuilt_state: annotated.rebuilt_state.as_ref(),
        backup_comparisons: &decision.backup_comparisons,
        command: render_command,
    };
    if let (Some(recovery), Some(candidate)) = (&mut assessment.recovery, chosen_candidate) {
        recovery.judge(find_omissions(&advice_context, &inputs, candidate, recovery));
    }
    let members_in_wals: Vec<Member> = examined.iter().flat_map(Examined::members_in_wal).collect();

    let mut answer = build_answer(&advice_context, &assessment, settings, &members_in_wals);
    add_member_details(&mut answer, examined, settings);
    if advice_context.recovery_source().is_some_and(|source| source.has(Code::Redacted)) {
        answer.summary = "a redacted copy has no values to recover. Use a real backup".into();
        (answer.next, answer.next_short, answer.next_for_copy) = Default::default();
        (answer.next_step, answer.is_next_step_one_command) = (None, false);
    }

    let new_roster = MemberRoster::decide_new_cluster_members(&advice_context, &assessment).roster;
    let chosen_facts = advice_context.recovery_source();
    let first_known_cluster = inputs.facts.iter().find_map(|facts| facts.cluster);

    Ok(RecoveryOutcome {
        answer,
        unselected_backups: settings.unselected_backups.concat(),
        cluster: chosen_facts.and_then(|facts| facts.cluster).or(first_known_cluster),
        // The evidence on which of the old members voted and ran.
        voter_evidence: MemberRoster::new(&advice_context)
            .collect_old_membership(&advice_context, &assessment),
        members: new_roster.members_with_unique_names().collect(),
        newest_member_name: chosen_facts
            .and_then(|facts| facts.member)
            .map(|id| new_roster.name(id)),
        distribution: KubernetesDistribution::detect(&inputs.facts),
        db_input: chosen_candidate.map(|candidate| candidate.db_input).unwrap_or_default(),
        built_state: decision
            .chosen
            .and_then(|proposal| proposal.candidate.rebuilt_state)
            .map(|rebuilt_state| rebuilt_state.opened),
    })
}

/// Compares the inputs, marks the dbs that have lost writes as damaged, and chooses the best state.
fn compare_and_choose(inputs: &mut RecoveryInputs<'_>) -> Result<RecoveryDecision, AgainstError> {
    let survey = Survey::new(&inputs.facts);
    let mut data_groups = group_dirs_by_data(inputs, &RepairedMembers::none(), &survey)?;
    let mut divergence = DataDivergence::find(inputs, &survey, &data_groups)?;

    let damaged_inputs = mark_dbs_with_lost_writes(inputs, divergence.as_ref())?;
    if !damaged_inputs.is_empty() {
        // These dbs give no state any more, but the answer still lists their differences.
        let updated_survey = Survey::new(&inputs.facts);
        data_groups = group_dirs_by_data(inputs, &RepairedMembers::none(), &updated_survey)?;
        if let Some(divergence) = &mut divergence {
            divergence.inputs_grouped_by_data.mark_contradicted_by_wal(damaged_inputs);
        }
    }

    choose_best_state(inputs, data_groups, divergence)
}

/// Facts that include the findings about files which etcd does not read.
struct AnnotatedFacts {
    inputs: Vec<Facts>,
    rebuilt_state: Option<Facts>,
}

/// Copies the facts about each input and about the rebuilt state, and adds the findings about
/// unused files. These depend on what is recovered.
fn annotate_unused_files(
    inputs: &RecoveryInputs<'_>,
    decision: &RecoveryDecision,
    checked: &CheckedRecoveryDecision,
) -> Result<AnnotatedFacts, member::Error> {
    let recovery = checked.recovery.as_ref();
    let mut annotated = AnnotatedFacts { inputs: Vec::new(), rebuilt_state: None };

    for (input, facts) in inputs.facts.with_input_indexes() {
        annotated.inputs.push(with_unused_file_notes(inputs, input, facts, recovery)?);
    }

    if let Some(proposal) = &decision.chosen
        && let Some(rebuilt_state) = &proposal.candidate.rebuilt_state
    {
        let db_input = proposal.candidate.db_input;
        annotated.rebuilt_state =
            Some(with_unused_file_notes(inputs, db_input, &rebuilt_state.facts, recovery)?);
    }

    Ok(annotated)
}

/// Fills in the parts of each member's answer that need the examined input itself.
fn add_member_details(answer: &mut Answer, inputs: &[Examined], settings: &RecoverySettings) {
    for (member, input) in answer.members.iter_mut().zip(inputs) {
        member.version = input.etcd_version();
        member.rebuilt = input.opened.as_ref().and_then(Opened::rebuilt);
        member.kubernetes = input.clock.has_kubernetes_timestamps();

        if settings.checks_adjacent_releases {
            member.refused_by = input.adjacent_refusals();
        }
    }
}
