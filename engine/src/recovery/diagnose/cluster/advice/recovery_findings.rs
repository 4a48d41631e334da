//! The findings about the data that was chosen for recovery.

use super::context::AdviceContext;
use crate::{
    base::finding::{Code, Finding, Place, counted},
    recovery::diagnose::cluster::{
        choice::{
            best_state::Recovery,
            final_checks::{CheckedRecoveryDecision, RecoveryObstacle},
        },
        comparison::given::RecoverySettings,
    },
};

/// Reports what prevents a recovery, and warns if the recovered data exceeds the quota or rests on
/// an assumption about an earlier restore.
pub(super) fn findings_about_recovery(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
) -> Vec<Finding> {
    let chosen_path =
        context.source.map(|recovery_source| context.path(recovery_source)).unwrap_or_default();
    let mut findings = Vec::new();
    if let Some(obstacle) = &decision.obstacle {
        findings.extend(obstacle_finding(context, obstacle, &chosen_path));
    }

    if let Some(recovery) = &decision.recovery {
        findings.extend(over_quota_finding(recovery));
        findings.extend(unproven_restore_finding(decision, user_options, recovery, &chosen_path));
    }
    findings
}

/// Returns the finding about an ambiguous restore, or about a store that is unexpectedly empty.
/// Other obstacles get no finding here.
fn obstacle_finding(
    context: &AdviceContext<'_>,
    obstacle: &RecoveryObstacle,
    chosen_path: &str,
) -> Option<Finding> {
    match obstacle {
        RecoveryObstacle::AmbiguousRestore(restored_input, why) => {
            let message = format!(
                "the WAL of {} was created by a restore and was not applied: {why}",
                context.path(*restored_input)
            );
            Some(Finding::damage(Code::RestoreUnknown, Place::File, message))
        }
        RecoveryObstacle::NoKeysWritten => {
            let is_expected_to_be_empty = context.recovery_source()?.never_stored_data();
            if is_expected_to_be_empty {
                return None;
            }

            // Keys may still have been written, if the WAL was copied incompletely.
            let message = format!(
                "no write to any key was found in {chosen_path}, so a cluster restored from it \
                 would be empty"
            );
            Some(Finding::warning(Code::EmptyStore, Place::File, message))
        }
        _ => None,
    }
}

/// Warns if the recovered db is too large for the quota even without its history.
fn over_quota_finding(recovery: &Recovery) -> Option<Finding> {
    if recovery.fits_quota() {
        return None;
    }

    let assumed = if recovery.quota_assumed { " (assumed)" } else { "" };
    let message = format!(
        "even without its history, the db needs {} bytes, but the quota is {}{assumed}. Start the \
         members with a larger quota, or they will refuse writes",
        recovery.db_bytes, recovery.quota_bytes
    );
    Some(Finding::warning(Code::OverQuota, Place::File, message))
}

/// Warns if the WAL began with a restore whose backup or revision bump is unproven. A WAL does not
/// record which backup was restored, and replaying it onto another one gives wrong data.
fn unproven_restore_finding(
    decision: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
    recovery: &Recovery,
    chosen_path: &str,
) -> Option<Finding> {
    let restore = decision.restore_origin?;
    let is_backup_proven = restore.is_proven || user_options.is_restore_source_proven();
    if is_backup_proven && restore.bump_if_known.is_some() {
        return None;
    }

    let backup_path = &recovery.base;
    let mut message = if is_backup_proven {
        format!("the cluster id of {chosen_path} shows that it was recovered from {backup_path}")
    } else {
        format!(
            "the WAL of {chosen_path} was created by a restore and does not record which backup \
             was restored. This recovery assumes that the backup was {backup_path}"
        )
    };
    match restore.bump_if_known {
        Some(bump) if restore.is_bump_plausible => message += &format!(", with a bump of {bump}"),
        Some(bump) => {
            message += &format!(
                ", with a bump of {bump}. If the cluster was restored with a different revision \
                 bump, it was restored from a different backup"
            );
        }
        None => {
            message += ". The WAL does not show the revision bump of that restore, so the \
                revisions may differ from those that clients saw";
        }
    }

    let matching_revisions_in_wal = restore.explained_revision_count;
    let is_confirmed_by_wal = matching_revisions_in_wal > 0;
    let has_other_loss_warning = !recovery.is_complete_and_intact();
    if !is_confirmed_by_wal && !is_backup_proven && !has_other_loss_warning {
        message += ". No WAL entry confirms that this backup was restored. If the restore used a \
            different backup, the recovered keys and values are wrong";
    }
    let unexplained_comparisons = restore.unexplained_revision_count as u64;
    if unexplained_comparisons > 0 {
        message += &format!(
            ". In the WAL, {} a revision that the key never had",
            counted(
                unexplained_comparisons,
                "failed comparison expects",
                "failed comparisons expect"
            )
        );
    }
    Some(Finding::warning(Code::RestoreUnknown, Place::File, message))
}
