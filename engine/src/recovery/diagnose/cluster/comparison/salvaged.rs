//! Decides what the output of an earlier partial salvage counts as.
//!
//! Its db is intact, so a comparison would take its gaps for deleted keys. Beside other inputs, it
//! therefore counts as a damaged copy.

use super::{
    examined::Examined,
    facts::{Facts, LogFacts},
};
use crate::{
    base::finding::Code,
    input::member::Opened,
    recovery::diagnose::{Diagnosis, Verdict},
};

/// Marks the dbs of salvaged inputs as unusable, unless nothing could be gained by that. `facts`
/// are those of `examined`.
pub(super) fn demote_salvaged_inputs(facts: &mut [Facts], examined: &[Examined]) {
    if !facts.iter().any(Facts::is_partial_salvage) || are_same_salvage(examined) {
        return;
    }

    for (input, Examined { opened, facts: unchanged, .. }) in facts.iter_mut().zip(examined) {
        let may_be_restored_backup =
            || examined.iter().any(|other| may_have_been_restored_from(&other.facts, unchanged));
        if !input.is_partial_salvage() || may_be_restored_backup() {
            continue;
        }

        let findings = input.findings().to_vec();
        let diagnosis = Diagnosis { verdict: Verdict::SalvageOnly, findings, ways: Vec::new() };
        // The cluster of such a data dir has never run, so only its db matters.
        *input = if opened.as_ref().is_some_and(Opened::is_restored_salvage) {
            Facts { is_backup_file: true, ..Facts::with_only_diagnosis(&input.path, Ok(diagnosis)) }
        } else {
            Facts {
                state: None,
                files_to_move_before_start: None,
                ..input.clone_with_diagnosis(diagnosis)
            }
        };
    }
}

/// Whether all inputs have the same salvage record, and either all or none of them were restored.
fn are_same_salvage(examined: &[Examined]) -> bool {
    let mut records = examined.iter().map(|input| {
        let opened = input.opened.as_ref()?;
        Some((opened.salvage_record()?, opened.is_restored_salvage()))
    });
    let first = records.next().flatten();
    records.all(|other| other == first)
}

/// Whether `member` has lost its db, and its WAL may continue a restore of `salvaged`.
fn may_have_been_restored_from(member: &Facts, salvaged: &Facts) -> bool {
    let mut salvaged_members = salvaged.state.iter().flat_map(|state| &state.members);
    let is_source_of_salvage = salvaged_members.any(|listed| Some(listed.id) == member.member);

    salvaged.is_backup_file
        && member.has_lost_db()
        && member.log.as_ref().is_some_and(LogFacts::begins_with_restore)
        && !is_source_of_salvage
}

impl Facts {
    /// Whether an earlier salvage wrote this data with gaps, and etcd has not run on it since.
    pub(crate) fn is_partial_salvage(&self) -> bool {
        self.has(Code::PartialSalvage)
    }
}
