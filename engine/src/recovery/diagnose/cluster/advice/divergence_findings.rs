//! The summary and the findings about members that have diverged.

use super::{
    context::{AdviceContext, applied_index},
    words::describe_differing_keys,
};
use crate::{
    base::finding::{Code, Finding, Place},
    recovery::{
        diagnose::{
            cluster::comparison::divergence::{DataDivergence, DivergenceEvidence},
            compare::Difference,
        },
        input_index::{InputIndex, PerInput},
    },
};

/// Returns the summary of a diagnosis in which members hold different data. It names the wrong
/// inputs if a quorum agrees against them. `general_summary` is the summary without the divergence,
/// which is appended if the WAL settles the matter or an input was chosen anyway.
pub(super) fn summarize_divergence(
    context: &AdviceContext<'_>,
    divergence: &DataDivergence,
    general_summary: &str,
) -> String {
    let wrong_inputs = divergence.wrong_inputs();
    let have = if wrong_inputs.len() == 1 { "has" } else { "have" };
    let wrong_paths = context.path_list(&wrong_inputs);

    match divergence.evidence() {
        DivergenceEvidence::Quorum(agreeing_count) if divergence.involves_snapshot_files() => {
            format!(
                "the members have diverged: {wrong_paths} {have} different data from the \
                 {agreeing_count} matching inputs"
            )
        }
        DivergenceEvidence::Quorum(agreeing_count) => format!(
            "{wrong_paths} {have} diverged from the other members. {agreeing_count} of {} voters \
             agree, which is a quorum",
            divergence.voters.len()
        ),
        DivergenceEvidence::Wal => format!("the members have diverged, and {general_summary}"),
        DivergenceEvidence::CorrectDataUnknown if context.has_recovery_source() => {
            format!("the members contain different data, and {general_summary}")
        }
        DivergenceEvidence::CorrectDataUnknown
            if divergence.involves_snapshot_files() && divergence.may_be_damage() =>
        {
            "the members have diverged, or one input is damaged. No quorum agrees on which data \
             is correct"
                .to_owned()
        }
        DivergenceEvidence::CorrectDataUnknown => {
            "the members have diverged, and no quorum agrees on which data is correct".to_owned()
        }
    }
}

/// Returns the findings about members that hold different data: one for each wrong input, or for
/// each differing pair if none is known to be right. Further findings say if the backups may be
/// from different times, or if too few voters agree to decide.
pub(super) fn findings_about_divergence(
    context: &AdviceContext<'_>,
    divergence: &DataDivergence,
) -> Vec<Finding> {
    let content_differs = |message| Finding::damage(Code::ContentDiffers, Place::File, message);
    let mut findings: Vec<Finding> =
        describe_differing_inputs(context, divergence).into_iter().map(content_differs).collect();

    if divergence.has_distant_snapshots() {
        let message = "the snapshots list the same members and show no sign of a restore, but \
            their raft indexes are far apart. This can happen because etcd 3.4 does not store the \
            index of a failed transaction. If the snapshots were taken at different times, the \
            cluster may instead have been restarted with older data in the meantime";
        findings.push(content_differs(message.to_owned()));
    }

    let is_correct_data_unknown = divergence.evidence() == DivergenceEvidence::CorrectDataUnknown;
    if is_correct_data_unknown && !context.has_recovery_source() {
        let message = format!(
            "a quorum requires {} of the {} voters, but these files do not show that enough \
             voters agree. A higher revision does not indicate which member is correct",
            divergence.quorum_size(),
            divergence.voters.len()
        );
        findings.push(Finding::damage(Code::ContentUndecided, Place::File, message));
    }
    findings
}

/// Returns a message for each wrong input, which compares it with the first correct one. If no
/// input is known to be correct, returns a message for each pair that differs.
fn describe_differing_inputs(
    context: &AdviceContext<'_>,
    divergence: &DataDivergence,
) -> Vec<String> {
    let mut messages = Vec::new();
    if let Some(&correct) = divergence.correct_inputs().first() {
        for wrong in divergence.wrong_inputs() {
            let Some(difference) =
                divergence.inputs_grouped_by_data.difference_between(correct, wrong)
            else {
                continue;
            };
            let explanation = explain_wrong_input(context, divergence, wrong);
            let details = describe_difference(context, correct, wrong, difference);
            messages.push(format!("{explanation}. {details}"));
        }
    } else {
        for pair in &divergence.inputs_grouped_by_data.differences {
            let first = pair.one;
            let second = pair.other;
            let details = describe_difference(context, first, second, &pair.difference);
            messages.push(format!(
                "{} differs from {}. {details}",
                context.path(first),
                context.path(second)
            ));
        }
    }
    messages
}

/// Returns the sentence that calls the input at `input_index` wrong, because it differs from a
/// quorum or from the WAL. A backup file does not record which member it came from, so a quorum
/// that involves backups is stated conditionally.
fn explain_wrong_input(
    context: &AdviceContext<'_>,
    divergence: &DataDivergence,
    input_index: InputIndex,
) -> String {
    let wrong_path = context.path(input_index);
    let correct_paths = context.path_list(&divergence.correct_inputs());
    match divergence.evidence() {
        DivergenceEvidence::Quorum(_) if divergence.involves_snapshot_files() => {
            format!(
                "{wrong_path} differs from {correct_paths}. If the matching inputs come from \
                 different voters, they form a quorum, and {wrong_path} is wrong"
            )
        }
        DivergenceEvidence::Quorum(_) => {
            format!(
                "{wrong_path} differs from {correct_paths}, which form a quorum, so {wrong_path} \
                 is wrong"
            )
        }
        // If the correct data is unknown, no input is called wrong, so only `Wal` occurs here.
        DivergenceEvidence::Wal | DivergenceEvidence::CorrectDataUnknown => format!(
            "{wrong_path} differs from {correct_paths} and from the WAL, so {wrong_path} is wrong"
        ),
    }
}

/// Says where two inputs are in the raft log, and which keys and auth revisions differ.
fn describe_difference(
    context: &AdviceContext<'_>,
    first: InputIndex,
    second: InputIndex,
    difference: &Difference,
) -> String {
    let mut text = format!("As of revision {}, ", difference.keys_at);
    text += &describe_differing_keys(difference);
    if let Some(start) = difference.describe_start() {
        text += &format!(", first at {start}");
    }

    let describe_position = |input: InputIndex| {
        let state = context.facts.for_input(input)?.state.as_ref()?;
        let index = applied_index(state);
        Some(format!(
            "{} has revision {} at raft index {index}",
            context.path(input),
            state.revision
        ))
    };
    if let Some(first_position) = describe_position(first)
        && let Some(second_position) = describe_position(second)
    {
        text += &format!(". {first_position}, and {second_position}");
    }
    if let Some(sentence) = describe_auth_difference(context, first, second) {
        text += &format!(". {sentence}");
    }
    text
}

/// Returns a sentence with the auth revisions of two inputs, or `None` if they are equal or
/// unknown. etcd rejects a write whose auth revision is lower than its own, so different auth
/// revisions can be the cause of different keys.
fn describe_auth_difference(
    context: &AdviceContext<'_>,
    first: InputIndex,
    second: InputIndex,
) -> Option<String> {
    let first_state = context.facts.for_input(first)?.state.as_ref()?;
    let second_state = context.facts.for_input(second)?.state.as_ref()?;
    let first_revision = first_state.auth_revision?;
    let second_revision = second_state.auth_revision?;
    if first_revision == second_revision {
        return None;
    }

    let index_order = applied_index(first_state).cmp(&applied_index(second_state));
    let can_lag_explain = index_order == first_revision.cmp(&second_revision);
    let consequence = if can_lag_explain { "" } else { ", so they may accept different writes" };
    Some(format!(
        "The auth revision is {first_revision} in {} and {second_revision} in {}{consequence}",
        context.path(first),
        context.path(second)
    ))
}
