//! Words the ledger as findings: each loss once.

use super::{
    context::Gathered,
    words::{key_list, listed, range},
};
use crate::{
    base::finding::{self, Code, Finding, Place, counted},
    recovery::diagnose::cluster::choice::{
        best_state::{Choice, LeftOut},
        final_checks::Checked,
    },
    recovery::ledger::{LedgerLine, LedgerStatus, Part},
};

/// Maximum number of paths in one sentence.
const MAX_LISTED_PATHS: usize = 5;

/// Returns the findings about writes that are or may be missing from the recovered data, from the newer salvageable data,
/// and from each state that the user could choose instead. Also notes unused files, and warns against starting data dirs
/// from another timeline. A state's `ledger` reports for each file whether the state has its writes. Its `holes` are parts
/// of which no input has an intact copy, and `unsettled` are differences between copies that no input resolves.
pub(super) fn losses(gathered: &Gathered<'_>, checked: &Checked) -> Vec<Finding> {
    let warning = |code: Code, message: String| Finding::warning(code, Place::File, message);
    let mut findings = Vec::new();
    for (status, words) in
        checked.recovery.iter().flat_map(|recovery| describe_losses(&recovery.ledger))
    {
        findings.push(match status {
            LedgerStatus::LeftOut => warning(Code::HeldAlone, format!("left out: {words}")),
            _ => warning(Code::Unaccounted, format!("possible data loss: {words}")),
        });
    }
    if let Some(recovery) = &checked.recovery {
        let noted = recovery.ledger.iter().filter(|line| line.cause.deserves_note());
        findings.extend(noted.map(|line| {
            Finding::note(Code::Unaccounted, Place::File, format!("not used: {}", line.in_words()))
        }));
        let unsettled = recovery.unsettled.iter().filter(|it| it.code == Code::NotSettled);
        findings.extend(recovery.holes.iter().chain(unsettled).cloned());
    }
    if let Some(salvage) = &checked.salvage {
        let describe_hole = |hole: &Finding| {
            format!(
                "the newest data (revision {}) is incomplete: {}",
                salvage.revision, hole.message
            )
        };
        findings.extend(salvage.holes.iter().map(|hole| warning(hole.code, describe_hole(hole))));
    }
    for choice in &checked.choices {
        for (status, words) in describe_losses(&choice.ledger) {
            let loses = if status == LedgerStatus::LeftOut { "loses" } else { "may lose" };
            findings.push(warning(
                Code::HeldAlone,
                format!("choosing {} {loses} {words}", named(gathered, choice)),
            ));
        }
    }
    for input_index in &checked.apart {
        let message = format!(
            "{} is on a diverged timeline, so do not start it. The recovered data contains all of its writes",
            gathered.path(*input_index)
        );
        findings.push(warning(Code::TwoHistories, message));
    }
    findings
}

/// Describes a state that the user can choose to recover, by its inputs, revision and number of keys. If its db (input
/// `choice.base`) and its WAL (input `choice.place`) come from different inputs, the text says so.
pub(super) fn named(gathered: &Gathered<'_>, choice: &Choice) -> String {
    let keys = choice.keys.map(|keys| format!(", {}", counted(keys, "key", "keys")));
    let inputs = match choice.base == choice.place {
        true => listed(&choice.paths),
        false => format!(
            "{} with the WAL of {}",
            gathered.path(choice.base),
            gathered.path(choice.place)
        ),
    };
    format!("{inputs} (revision {}{})", choice.revision, keys.unwrap_or_default())
}

/// Describes each certain or possible loss in `ledger`, which reports for every file whether the recovered data has its
/// writes. Files with the same loss share one sentence. The status returned with each sentence tells whether the loss is
/// certain.
fn describe_losses(ledger: &[LedgerLine]) -> Vec<(LedgerStatus, String)> {
    let mut groups: Vec<(LedgerLine, Vec<String>)> = Vec::new();
    for line in ledger.iter().filter(|line| line.is_open()) {
        // Clear the fields that identify the file, so that equal losses compare as equal.
        let loss =
            LedgerLine { input: String::new(), path: String::new(), place: 0, ..line.clone() };
        // Deltas (incremental backups of etcd-backup-restore) are grouped even though their revisions differ.
        let is_same = |grouped_loss: &LedgerLine| {
            *grouped_loss
                == LedgerLine {
                    revisions: if loss.kind == Part::Delta {
                        grouped_loss.revisions
                    } else {
                        loss.revisions
                    },
                    ..loss.clone()
                }
        };
        match groups.iter_mut().find(|(grouped_loss, _)| is_same(grouped_loss)) {
            Some((grouped_loss, paths)) => {
                grouped_loss.revisions = grouped_loss.revisions.max(loss.revisions);
                paths.push(line.path.clone());
            }
            None => groups.push((loss, vec![line.path.clone()])),
        }
    }
    let words = |(loss, paths): (LedgerLine, Vec<String>)| {
        (
            loss.status,
            LedgerLine { path: finding::listed(paths.iter(), MAX_LISTED_PATHS), ..loss }.in_words(),
        )
    };
    groups.into_iter().map(words).collect()
}

impl LeftOut {
    /// Describes writes that the recovery leaves out: their raft entries or revisions, the input that has them and, if they
    /// could be counted, their number and keys.
    pub fn in_words(&self) -> String {
        let place = match (self.entries, self.revisions) {
            (Some((from, to)), _) => range("entry", "entries", from, to),
            (_, Some((from, to))) => {
                range("revision", "revisions", from.unsigned_abs(), to.unsigned_abs())
            }
            (None, None) => "data".to_owned(),
        };
        let Some(writes) = self.writes else {
            return format!("unusable {place} in {}", self.held_by);
        };
        let keys: Vec<Vec<u8>> = self.keys.iter().map(|key| key.0.clone()).collect();
        format!(
            "{} in {place} of {}, to {}{}",
            counted(writes, "write", "writes"),
            self.held_by,
            counted(self.keys_written, "key", "keys"),
            key_list(self.keys_written, &keys)
        )
    }
}
