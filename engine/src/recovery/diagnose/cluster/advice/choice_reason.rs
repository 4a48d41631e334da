//! Explains why an input was chosen for recovery.

use super::context::{AdviceContext, has_db_but_no_wal};
use crate::{
    base::finding::{counted, joined_with_and},
    recovery::{
        diagnose::cluster::{
            choice::{backup_standing::FileStanding, final_checks::CheckedRecoveryDecision},
            comparison::{
                contents::UnsharedWrites,
                divergence::{DataDivergence, DivergenceEvidence},
                facts::Facts,
            },
        },
        input_index::InputIndex,
    },
};

/// Returns the sentence that explains why the chosen input is the one to recover from. Returns
/// `None` if none was chosen, if a single data dir left no choice, or if the last raft entry of the
/// chosen data dir is unknown.
pub(super) fn reason_for_choice(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Option<String> {
    let recovery_source = context.recovery_source()?;
    if let Some(recovery) = &decision.recovery
        && recovery.is_joined()
    {
        let paths = Vec::from_iter(recovery.taken.iter().map(|source| source.path.clone()));
        return Some(format!(
            "the recovered data combines the intact parts of {}",
            joined_with_and(&paths)
        ));
    }

    let uses_db_of_other_input = context.db_and_wal.is_some();
    if let Some(divergence) = &decision.divergence
        && let Some(recovery_source_index) = context.source
        && !uses_db_of_other_input
        && is_in_agreeing_quorum(divergence, recovery_source_index)
    {
        return Some("it is the newest of the matching inputs".to_owned());
    }

    if recovery_source.is_backup_file {
        return Some(reason_for_choosing_backup(context, decision));
    }
    if context.facts.len() == 1 {
        return None;
    }
    reason_for_choosing_data_dir(context, recovery_source)
}

fn is_in_agreeing_quorum(divergence: &DataDivergence, input: InputIndex) -> bool {
    matches!(divergence.evidence(), DivergenceEvidence::Quorum(_))
        && divergence.correct_inputs().contains(&input)
}

/// Explains why a backup file was chosen: it is ahead of a data dir, the newer data is worse, or no
/// input is newer.
fn reason_for_choosing_backup(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> String {
    let comparison = context
        .backup_comparisons
        .iter()
        .find(|comparison| Some(comparison.backup) == context.source);
    if let Some(FileStanding {
        reference: compared_dir_index, ahead: writes_only_in_backup, ..
    }) = comparison
        && let Some(UnsharedWrites { entries: revisions_ahead, .. }) = writes_only_in_backup
    {
        let data_dir = context.path(*compared_dir_index);
        return format!(
            "it is on the same timeline as {data_dir} and is {} ahead",
            counted(*revisions_ahead, "revision", "revisions")
        );
    }

    let has_newer_input =
        decision.recovery.as_ref().is_some_and(|it| it.highest_revision > it.revision);
    if decision.newer_partial_recovery.is_some() {
        "it is consistent, whereas the newer data is incomplete".to_owned()
    } else if has_newer_input {
        "it is intact, and no other consistent data loses fewer writes".to_owned()
    } else {
        "it is intact and has the newest revision".to_owned()
    }
}

/// Explains why a data dir was chosen, by the last raft entry that its WAL or its db provides.
/// Returns `None` if that entry is unknown.
fn reason_for_choosing_data_dir(
    context: &AdviceContext<'_>,
    recovery_source: &Facts,
) -> Option<String> {
    let last_recoverable_entry = recovery_source.last_recoverable_entry()?;
    if let Some(wal_and_db) = context.db_and_wal {
        return Some(format!(
            "its WAL is the most up-to-date: it ends with entry {} of term {}, and continues the \
             data of {}",
            last_recoverable_entry.index,
            last_recoverable_entry.term,
            context.path(wal_and_db.db_input)
        ));
    }

    let is_db_ahead_of_wal = has_db_but_no_wal(recovery_source)
        || recovery_source
            .log
            .as_ref()
            .is_none_or(|log| log.last().index < last_recoverable_entry.index);
    if is_db_ahead_of_wal {
        return Some(format!(
            "its db contains every entry up to {} (all committed), and no available WAL continues \
             from that entry",
            last_recoverable_entry.index
        ));
    }
    Some(format!(
        "its WAL is the most up-to-date: it ends with entry {} of term {}",
        last_recoverable_entry.index, last_recoverable_entry.term
    ))
}
