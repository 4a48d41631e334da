//! The damage that a check of the pages cannot see, and that a snapshot of the state would hide for good.

use super::{Against, AgainstError, against_log, leftovers};
use crate::{
    base::{finding::Severity, progress::Progress},
    input::member::{Opened, Options},
};

/// Compares the state of a member with its log, and with parts of its log that a server has set aside. Returns `None` if no
/// log was applied to its db and nothing was set aside.
pub(crate) fn logical_damage(
    opened: &Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Option<Against>, AgainstError> {
    let mut against = against_log(opened, options, progress)?;
    // With an end of the caller's choice, later entries are not missed.
    if opened.located().member.is_none() || opened.files().is_none() || options.to.is_some() {
        return Ok(against);
    }
    let strays = opened.strays(options.access)?;
    let needed = strays.iter().filter(|stray| stray.is_needed);
    let lost = needed.map(|stray| leftovers::needed(opened, stray).1);
    for finding in lost.filter(|finding| finding.severity == Severity::Damage) {
        let nothing = || Against { is_whole: false, findings: Vec::new(), ways: None };
        against.get_or_insert_with(nothing).findings.push(finding);
    }
    Ok(against)
}
