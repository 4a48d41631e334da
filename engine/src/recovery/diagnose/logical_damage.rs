//! Finds the damage that a check of the pages cannot see, and that a snapshot of the state would
//! hide for good.

use super::{Against, AgainstError, against_log, leftovers};
use crate::{
    base::{finding::Severity, progress::Progress},
    input::member::{Opened, Options},
};

/// Compares the data of a member with its WAL, and with parts of its WAL that a server has moved
/// away. Returns `None` if no WAL was applied to its db and nothing was moved away.
pub(crate) fn find_logical_damage(
    opened: &Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Option<Against>, AgainstError> {
    let mut wal_comparison = against_log(opened, options, progress)?;

    let is_data_dir = opened.located().member.is_some() && opened.member_files().is_some();
    let are_later_entries_unwanted = options.to.is_some();
    if !is_data_dir || are_later_entries_unwanted {
        return Ok(wal_comparison);
    }

    let unused_files = opened.strays(options.access)?;
    for finding in leftovers::unused_data_findings(opened, &unused_files) {
        let has_lost_entries = finding.severity == Severity::Damage;
        if has_lost_entries {
            let wal_comparison =
                wal_comparison.get_or_insert_with(|| Against::partial_comparison(Vec::new()));
            wal_comparison.findings.push(finding);
        }
    }
    Ok(wal_comparison)
}
