//! The findings about data that one input has and another lacks.

use super::{
    context::AdviceContext,
    words::{describe_differing_keys, key_list},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity, counted, describe_range},
    recovery::diagnose::{
        cluster::{
            choice::{backup_standing::FileStanding, final_checks::CheckedRecoveryDecision},
            comparison::{contents::UnsharedWrites, survey::UnsharedEntries},
        },
        compare::Difference,
    },
    recovery::input_index::InputIndex,
    recovery::ledger::LossCheckOutcome,
};

/// Returns a finding for each range of raft entries that one input has and another lacks, or that a
/// WAL has and its own db lacks.
pub(super) fn missing_entry_findings(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<Finding> {
    // With a recovery, its check has found that it lacks no acknowledged write among these entries.
    let was_checked_for_lost_writes = decision.recovery.is_some();
    let are_differences_expected = !context.is_single_timeline();
    let severity = if are_differences_expected || was_checked_for_lost_writes {
        Severity::Note
    } else {
        Severity::Warning
    };

    let mut findings = Vec::new();
    for (entries, writes) in context.missing_entries {
        if !were_overruled(context, entries) {
            let message = describe_missing_entries(context, entries, writes);
            findings.push(Finding::new(severity, Code::HeldAlone, Place::File, message));
        }
    }
    findings
}

/// Says which input has `entries`, which lacks them, and which keys they write. If both are the
/// same input, the entries are in its WAL but not in its db.
fn describe_missing_entries(
    context: &AdviceContext<'_>,
    entries: &UnsharedEntries,
    written_keys: &UnsharedWrites,
) -> String {
    let UnsharedEntries { holding_input, lacking_input, .. } = *entries;
    let is_same_input = holding_input == lacking_input;
    let path = context.path(holding_input);
    let holder = if is_same_input { format!("the WAL of {path}") } else { path };
    let lacking = if is_same_input { "its db".to_owned() } else { context.path(lacking_input) };

    // Callers skip entries that were provably discarded, so for these the proof is lacking.
    let may_have_been_discarded = context.is_single_timeline()
        && context.input_at(holding_input).is_some_and(|input| input.has_diverged_entries());
    let caveat = if may_have_been_discarded {
        ". The leader of a later term did not have these entries, and too few voters are among \
         the inputs to determine whether the entries were acknowledged to clients"
    } else {
        ""
    };

    format!(
        "{holder} contains {}, which {lacking} does not contain: {}{}{}",
        describe_range("entry", "entries", entries.from, entries.to),
        counted(written_keys.count, "key", "keys"),
        key_list(written_keys.count, &written_keys.keys),
        caveat
    )
}

/// Whether the leader of a later term discarded `entries`, so that they were never acknowledged.
/// Terms show this only if all inputs have one cluster and one timeline.
pub(super) fn were_overruled(context: &AdviceContext<'_>, entries: &UnsharedEntries) -> bool {
    let discarded_range =
        context.input_at(entries.holding_input).and_then(|input| input.overlap.overruled);
    context.is_single_timeline() && discarded_range.is_some()
}

/// Reports how each snapshot file relates to the input that it was compared with, unless the
/// findings about missing writes or diverged members cover it.
pub(super) fn snapshot_findings(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<Finding> {
    let was_checked_for_lost_writes = decision.recovery.is_some();
    let mut findings = Vec::new();
    for snapshot in context.backup_comparisons {
        let mut file_reports = decision.recovery.iter().flat_map(|recovery| &recovery.ledger);
        let has_reported_loss = file_reports
            .any(|report| report.input_index == snapshot.backup && report.is_possible_loss());
        if has_reported_loss
            || is_reported_as_divergence(decision, snapshot.backup, snapshot.reference)
        {
            continue;
        }

        let path = context.path(snapshot.backup);
        let reference_path = context.path(snapshot.reference);
        match &snapshot.differing {
            Some(at_shared_revisions) => findings.push(differing_snapshot_finding(
                &path,
                &reference_path,
                &at_shared_revisions.difference,
                snapshot.may_be_unrelated,
            )),
            None if snapshot.may_be_unrelated && was_checked_for_lost_writes => {}
            None if is_abandoned(decision, &path) => {}
            None if snapshot.may_be_unrelated => {
                findings.push(unrelated_snapshot_finding(context, &path, &reference_path));
            }
            None => findings.extend(snapshot_age_findings(&path, &reference_path, snapshot)),
        }
    }
    findings
}

/// Whether a restore has ended the timeline of the backup at `path`, which is then no earlier state.
fn is_abandoned(decision: &CheckedRecoveryDecision, path: &str) -> bool {
    let mut reports = decision.recovery.iter().flat_map(|recovery| &recovery.ledger);
    reports.any(|it| it.path == path && it.cause == LossCheckOutcome::SupersededByDeliberateRestore)
}

/// Returns a warning if the snapshot at `path` has revisions that `reference_path` lacks, and a
/// note if it lacks some of that input's.
fn snapshot_age_findings(
    path: &str,
    reference_path: &str,
    snapshot: &FileStanding,
) -> Vec<Finding> {
    let describe_writes = |writes: &UnsharedWrites| {
        let UnsharedWrites { entries: revision_count, count: key_count, keys, .. } = writes;
        format!(
            "{}{}: {}{}",
            if writes.may_be_more { "at least " } else { "" },
            counted(*revision_count, "revision", "revisions"),
            counted(*key_count, "key", "keys"),
            key_list(*key_count, keys)
        )
    };

    let mut findings = Vec::new();
    if let Some(newer_writes) = &snapshot.ahead {
        let message = format!(
            "{path} is newer than {reference_path}, which is missing {}",
            describe_writes(newer_writes)
        );
        findings.push(Finding::warning(Code::SnapshotNewer, Place::File, message));
    }
    if let Some(missing_writes) = &snapshot.behind {
        let message = format!(
            "{path} is older than {reference_path} and is missing {}",
            describe_writes(missing_writes)
        );
        findings.push(Finding::note(Code::SnapshotOlder, Place::File, message));
    }
    findings
}

/// Reports that a snapshot and the input that it was compared with differ at revisions that both
/// have, either because one is damaged or because they have diverged.
fn differing_snapshot_finding(
    path: &str,
    reference_path: &str,
    difference: &Difference,
    may_be_unrelated: bool,
) -> Finding {
    let message = if difference.may_be_damage() {
        let keys = key_list(difference.count, &difference.keys);
        format!(
            "{path} and {reference_path} have different values at the same revision{keys}: one of \
             them is damaged"
        )
    } else {
        let or_unrelated = if may_be_unrelated { " or are from different clusters" } else { "" };
        format!(
            "{path} and {reference_path} have diverged{or_unrelated}: up to revision {}, {}",
            difference.compared_to,
            describe_differing_keys(difference),
        )
    };
    Finding::damage(Code::SnapshotDiffers, Place::File, message)
}

/// Reports that a snapshot cannot be related to the input that it was compared with. This counts as
/// damage if no input was chosen for recovery.
fn unrelated_snapshot_finding(
    context: &AdviceContext<'_>,
    path: &str,
    reference_path: &str,
) -> Finding {
    let message = format!(
        "{path} and {reference_path} are from different clusters, or the cluster was restored \
         after the older input was written. A compaction has removed the revisions needed to \
         determine what each input is missing"
    );

    let blocks_recovery = !context.has_recovery_source();
    let severity = if blocks_recovery { Severity::Damage } else { Severity::Warning };
    Finding::new(severity, Code::SnapshotUnrelated, Place::File, message)
}

/// Whether the inputs `first` and `second` were found to hold different data after
/// the same raft entries. That gets a finding of its own, so callers need not report the difference
/// again.
pub(super) fn is_reported_as_divergence(
    decision: &CheckedRecoveryDecision,
    first: InputIndex,
    second: InputIndex,
) -> bool {
    decision.divergence.as_ref().is_some_and(|divergence| {
        divergence.inputs_grouped_by_data.difference_between(first, second).is_some()
    })
}
