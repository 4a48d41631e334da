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
const NAMED: usize = 5;

pub(super) fn losses(gathered: &Gathered<'_>, checked: &Checked) -> Vec<Finding> {
    let warning = |code: Code, message: String| Finding::warning(code, Place::File, message);
    let mut found = Vec::new();
    for (status, words) in checked.recovery.iter().flat_map(|recovery| told(&recovery.ledger)) {
        found.push(match status {
            LedgerStatus::LeftOut => warning(Code::HeldAlone, format!("left out: {words}")),
            _ => warning(Code::Unaccounted, format!("possible data loss: {words}")),
        });
    }
    if let Some(recovery) = &checked.recovery {
        let noted = recovery.ledger.iter().filter(|line| line.cause.deserves_note());
        found.extend(noted.map(|line| {
            Finding::note(Code::Unaccounted, Place::File, format!("not used: {}", line.in_words()))
        }));
        let unsettled = recovery.unsettled.iter().filter(|it| it.code == Code::NotSettled);
        found.extend(recovery.holes.iter().chain(unsettled).cloned());
    }
    if let Some(salvage) = &checked.salvage {
        let told = |hole: &Finding| {
            format!(
                "the newest data (revision {}) is incomplete: {}",
                salvage.revision, hole.message
            )
        };
        found.extend(salvage.holes.iter().map(|hole| warning(hole.code, told(hole))));
    }
    for choice in &checked.choices {
        for (status, words) in told(&choice.ledger) {
            let loses = if status == LedgerStatus::LeftOut { "loses" } else { "may lose" };
            found.push(warning(
                Code::HeldAlone,
                format!("choosing {} {loses} {words}", named(gathered, choice)),
            ));
        }
    }
    for place in &checked.apart {
        let message = format!(
            "{} is on a diverged timeline, so do not start it. The recovered data contains all of its writes",
            gathered.path(*place)
        );
        found.push(warning(Code::TwoHistories, message));
    }
    found
}

/// The inputs of a choice, with its revision and its keys.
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

/// Words the open lines. Inputs that hold the same writes share one sentence.
fn told(ledger: &[LedgerLine]) -> Vec<(LedgerStatus, String)> {
    let mut groups: Vec<(LedgerLine, Vec<String>)> = Vec::new();
    for line in ledger.iter().filter(|line| line.is_open()) {
        let loss =
            LedgerLine { input: String::new(), path: String::new(), place: 0, ..line.clone() };
        // A row of deltas is one loss.
        let is_same = |known: &LedgerLine| {
            *known
                == LedgerLine {
                    revisions: if loss.kind == Part::Delta {
                        known.revisions
                    } else {
                        loss.revisions
                    },
                    ..loss.clone()
                }
        };
        match groups.iter_mut().find(|(known, _)| is_same(known)) {
            Some((known, paths)) => {
                known.revisions = known.revisions.max(loss.revisions);
                paths.push(line.path.clone());
            }
            None => groups.push((loss, vec![line.path.clone()])),
        }
    }
    let words = |(loss, paths): (LedgerLine, Vec<String>)| {
        (loss.status, LedgerLine { path: finding::listed(paths.iter(), NAMED), ..loss }.in_words())
    };
    groups.into_iter().map(words).collect()
}

impl LeftOut {
    /// Counts and names the writes.
    pub fn in_words(&self) -> String {
        let place = match (self.entries, self.revisions) {
            (Some((from, to)), _) => range("entry", "entries", from, to),
            (_, Some((from, to))) => {
                range("revision", "revisions", from.unsigned_abs(), to.unsigned_abs())
            }
            (None, None) => "data".to_owned(),
        };
        let Some(writes) = self.writes else {
            return format!("{place} of {}, which cannot be used", self.held_by);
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
