//! Describes for the report how each backup differs from a proposed state. Whether the state loses
//! any writes is decided by its ledger, not here.

use super::proposal::{RecoveryProposal, is_about_main_db, reports_loss_or_damage};
use crate::{
    keyspace::mvcc::{Error, KeySpace},
    recovery::diagnose::cluster::comparison::{
        contents::{DifferingPair, UnsharedWrites},
        inputs::{RecoveryInputs, open_key_space},
    },
    recovery::diagnose::compare,
    recovery::input_index::InputIndex,
};

/// The relation between a snapshot file and the chosen state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileStanding {
    pub backup: InputIndex,
    /// The input whose state it is compared with.
    pub reference: InputIndex,
    /// Its data after the newest revision of the chosen state.
    pub ahead: Option<UnsharedWrites>,
    /// The data of the chosen state after the file's newest revision.
    pub behind: Option<UnsharedWrites>,
    /// The differences up to the revision that both contain.
    pub differing: Option<DifferingPair>,
    /// Whether nothing shows that one of them continues the other.
    pub may_be_unrelated: bool,
}

/// Compares each usable backup with the proposed state. Skips a backup that is itself that state,
/// or from which the state's cluster was restored.
pub(crate) fn compare_backups_with(
    inputs: &RecoveryInputs<'_>,
    proposal: &RecoveryProposal,
) -> Result<Vec<FileStanding>, Error> {
    let candidate = &proposal.candidate;
    let Some(opened) = candidate.opened(inputs) else { return Ok(Vec::new()) };
    let Some(proposed_keys) = open_key_space(opened)? else { return Ok(Vec::new()) };

    let mut comparisons = Vec::new();
    for backup in inputs.usable_backups() {
        let is_proposed_state = backup.index == candidate.input_with_last_entry();
        let is_restore_source =
            candidate.restore_origin.is_some() && backup.index == candidate.db_input;
        if is_proposed_state || is_restore_source {
            continue;
        }

        if let Some(backup_keys) = open_key_space(backup.opened)? {
            comparisons.push(compare_backup(
                inputs,
                proposal,
                &proposed_keys,
                backup.index,
                &backup_keys,
            )?);
        }
    }

    Ok(comparisons)
}

/// Finds the writes that only `backup` or only the proposed state has, and the differences at the
/// revisions that both have.
fn compare_backup(
    inputs: &RecoveryInputs<'_>,
    proposal: &RecoveryProposal,
    proposed_keys: &KeySpace<'_>,
    backup: InputIndex,
    backup_keys: &KeySpace<'_>,
) -> Result<FileStanding, Error> {
    let proposed_input = proposal.candidate.input_with_last_entry();

    let backup_revision = backup_keys.current_revision();
    let proposed_revision = proposed_keys.current_revision();
    let mut writes_only_in_backup = None;
    let mut writes_since_backup = None;
    // A higher revision alone does not prove further writes, so the ledger decides.
    if backup_revision > proposed_revision && !proposal.has_all_writes_of(backup) {
        writes_only_in_backup = Some(UnsharedWrites::writes_after(backup_keys, proposed_keys)?);
    } else if proposed_revision > backup_revision {
        writes_since_backup = Some(UnsharedWrites::writes_after(proposed_keys, backup_keys)?);
    }

    // Comparing the records is slow, so it is only done if the ledger has found a possible loss or
    // damage in this backup's db.
    let db_loss_check =
        proposal.loss_checks_of(backup).find(|loss_check| is_about_main_db(loss_check));
    let mut shared_difference = None;
    let mut may_have_other_history = false;
    if let Some(loss_check) = db_loss_check
        && reports_loss_or_damage(loss_check)
    {
        let difference = compare(proposed_keys, backup_keys, inputs.progress)?;
        shared_difference = difference.map(|difference| DifferingPair {
            one: proposed_input,
            other: backup,
            difference,
        });
        may_have_other_history = loss_check.has_diverged() || loss_check.is_inconclusive();
    }

    Ok(FileStanding {
        backup,
        reference: proposed_input,
        ahead: writes_only_in_backup,
        behind: writes_since_backup,
        differing: shared_difference,
        may_be_unrelated: may_have_other_history,
    })
}
