//! Turns the ledger, which says for each input file whether its writes are recovered, into
//! findings. Each loss is reported once.

use super::context::AdviceContext;
use crate::{
    base::finding::{
        Code, Finding, Place, comma_list_up_to, counted, describe_range, joined_with_and,
    },
    recovery::input_index::{InputIndex, PerInput},
    recovery::{
        diagnose::cluster::choice::{
            best_state::{Choice, LeftOut, Recovery},
            final_checks::CheckedRecoveryDecision,
        },
        ledger::{LedgerLine, LedgerPart},
    },
};

/// Maximum number of paths in one sentence.
const MAX_LISTED_PATHS: usize = 5;

/// Returns the findings about writes that are or may be missing from the recovered data, from the
/// newer salvageable data, and from each state that the user could choose instead. Also warns
/// against starting data dirs from another timeline.
pub(super) fn findings_about_losses(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<Finding> {
    let mut findings = decision.recovery.as_ref().map(recovery_loss_findings).unwrap_or_default();

    if let Some(salvage) = &decision.newer_partial_recovery {
        let describe_missing_part = |hole: &Finding| {
            format!(
                "the newest data (revision {}) is incomplete: {}",
                salvage.revision, hole.message
            )
        };
        findings.extend(
            salvage.holes.iter().map(|hole| warning(hole.code, describe_missing_part(hole))),
        );
    }

    for alternative_recovery in &decision.recoveries_to_choose_from {
        for LossDescription { is_certain, text } in describe_losses(&alternative_recovery.ledger) {
            let loses = if is_certain { "loses" } else { "may lose" };
            let message = format!("choosing {} {loses} {text}", alternative_recovery.in_words());
            findings.push(unrecovered_writes_warning(message));
        }
    }

    for &dir in &decision.dirs_of_other_histories {
        let path = context.path(dir);
        // A restore writes term 1, and the first election raises it.
        let log = context.facts.for_input(dir).and_then(|facts| facts.log.as_ref());
        let mut message = if log.is_some_and(|log| log.restored.is_some() && log.term == 1) {
            format!(
                "{path} was restored from other data, and has not run yet. If you want that \
                 restore, start it instead of following the steps"
            )
        } else {
            format!("{path} is on a diverged timeline, so do not start it")
        };

        let mut reports = decision.recovery.iter().flat_map(|recovery| &recovery.ledger);
        let may_lack_its_writes =
            reports.any(|report| report.input_index == dir && report.is_possible_loss());
        if !may_lack_its_writes {
            message += ". The recovered data contains all of its writes";
        }
        findings.push(warning(Code::TwoHistories, message));
    }
    findings
}

/// Returns the findings about what `recovery` lacks or may lack: writes in the input files, files
/// that are only assumed to be harmless, holes, and differences that no input resolves.
fn recovery_loss_findings(recovery: &Recovery) -> Vec<Finding> {
    let mut findings = Vec::new();
    for LossDescription { is_certain, text } in describe_losses(&recovery.ledger) {
        findings.push(if is_certain {
            unrecovered_writes_warning(format!("left out: {text}"))
        } else {
            warning(Code::Unaccounted, format!("possible data loss: {text}"))
        });
    }

    for unused_file in
        recovery.ledger.iter().filter(|report| report.cause.is_only_assumed_harmless())
    {
        let message = format!("not used: {}", unused_file.in_words());
        findings.push(Finding::note(Code::Unaccounted, Place::File, message));
    }

    let unresolved_differences =
        recovery.unsettled.iter().filter(|finding| finding.code == Code::NotSettled);
    let parts_without_intact_copy = &recovery.holes;
    findings.extend(parts_without_intact_copy.iter().chain(unresolved_differences).cloned());
    findings
}

fn unrecovered_writes_warning(message: String) -> Finding {
    warning(Code::HeldAlone, message)
}

fn warning(code: Code, message: String) -> Finding {
    Finding::warning(code, Place::File, message)
}

/// Whether `recovery` certainly lacks data. It either leaves out writes that an input has, or has
/// parts of which no input has an intact copy.
pub(super) fn has_proven_loss(recovery: &Recovery) -> bool {
    let omits_known_writes = !recovery.left_out.is_empty();
    let has_parts_without_intact_copy = !recovery.holes.is_empty();
    omits_known_writes || has_parts_without_intact_copy
}

fn describe_state(revision: i64, keys: Option<u64>) -> String {
    let keys = keys.map(|keys| format!(", {}", counted(keys, "key", "keys")));
    format!("revision {revision}{}", keys.unwrap_or_default())
}

/// The text about one loss, which is either proven or only possible.
struct LossDescription {
    is_certain: bool,
    text: String,
}

/// The files that have the same loss. The path in `loss` is empty.
struct FilesWithSameLoss {
    loss: LedgerLine,
    paths: Vec<String>,
}

/// Describes each certain or possible loss. Files with the same loss share one sentence.
fn describe_losses(file_reports: &[LedgerLine]) -> Vec<LossDescription> {
    let mut descriptions = Vec::new();
    for FilesWithSameLoss { loss, paths } in group_files_by_loss(file_reports) {
        let path_list = comma_list_up_to(paths.iter(), MAX_LISTED_PATHS);
        let report_for_all_files = LedgerLine { path: path_list, ..loss };
        descriptions.push(LossDescription {
            is_certain: report_for_all_files.is_proven_loss(),
            text: report_for_all_files.in_words(),
        });
    }
    descriptions
}

/// Groups the files with a possible loss by that loss, in the order in which each first occurs.
fn group_files_by_loss(file_reports: &[LedgerLine]) -> Vec<FilesWithSameLoss> {
    let mut groups: Vec<FilesWithSameLoss> = Vec::new();
    for report in file_reports.iter().filter(|report| report.is_possible_loss()) {
        // Clear the fields that identify the file, so that equal losses compare as equal.
        let loss_without_file = LedgerLine {
            input: String::new(),
            path: String::new(),
            input_index: InputIndex::default(),
            ..report.clone()
        };
        match groups.iter_mut().find(|group| can_share_one_message(&group.loss, &loss_without_file))
        {
            Some(group) => {
                // Only incremental backups differ in their lost revisions. The message names the
                // latest.
                group.loss.revisions = group.loss.revisions.max(loss_without_file.revisions);
                group.paths.push(report.path.clone());
            }
            None => groups.push(FilesWithSameLoss {
                loss: loss_without_file,
                paths: vec![report.path.clone()],
            }),
        }
    }
    groups
}

/// Whether two reports, whose paths were cleared, describe the same loss.
fn can_share_one_message(first: &LedgerLine, second: &LedgerLine) -> bool {
    // Deltas (incremental backups of etcd-backup-restore) are grouped even though their revisions
    // differ.
    let is_incremental_backup = second.part == LedgerPart::Delta;
    if is_incremental_backup {
        let second_ignoring_revisions = LedgerLine { revisions: first.revisions, ..second.clone() };
        return *first == second_ignoring_revisions;
    }
    first == second
}

impl Recovery {
    /// Describes the state by its revision and, if they were counted, the number of its keys.
    pub fn state_in_words(&self) -> String {
        describe_state(self.revision, self.keys)
    }
}

impl Choice {
    /// Names the inputs that give this state, with its revision and the number of its keys.
    pub fn in_words(&self) -> String {
        let path = |input: InputIndex| {
            let mut paths = self.inputs_for_recover_command.iter().zip(&self.paths);
            paths.find(|(index, _)| **index == input).map_or("", |(_, path)| path.as_str())
        };
        let inputs = if self.db_input == self.input_with_last_entry {
            joined_with_and(&self.paths)
        } else {
            format!("{} with the WAL of {}", path(self.db_input), path(self.input_with_last_entry))
        };
        format!("{inputs} ({})", describe_state(self.revision, self.keys))
    }
}

impl LeftOut {
    /// Describes writes that the recovery leaves out: their raft entries or revisions, the input
    /// that has them and, if they could be counted, the number of their keys.
    pub fn in_words(&self) -> String {
        let range = match (self.entries, self.revisions) {
            (Some((from, to)), _) => describe_range("WAL entry", "WAL entries", from, to),
            (_, Some((from, to))) => {
                describe_range("revision", "revisions", from.unsigned_abs(), to.unsigned_abs())
            }
            (None, None) => "data".to_owned(),
        };
        // The count is also 0 if the keys were not compared.
        let keys = match self.keys_written {
            0 => String::new(),
            count => format!(" ({})", counted(count, "key", "keys")),
        };
        format!("{range} of {}{keys}", self.held_by)
    }
}
