//! Repairs a member's data in memory, if its db differs from its WAL. The WAL has checksums and the
//! db does not, so a value counts as *proven* if an intact entry shows that it was written.

use std::path::Path;

use super::{AgainstError, against_log, damaged_log};
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    base::progress::Progress,
    input::member::{self, Opened, Options},
    input::replay::matching::differences,
    keyspace::schema::{RecordKey, Store},
};

/// The data of a member, with changed values replaced by those in its WAL.
#[derive(Debug)]
pub(super) struct RepairedMember {
    pub opened: Opened,
    /// The options that give this data.
    pub options: Options,
    /// One finding for each record that got its value from an incomplete WAL.
    pub repairs: Vec<Finding>,
    /// The differences that remain.
    pub remaining_differences: Vec<Finding>,
}

impl RepairedMember {
    /// Opens the member at `path` again with the values from its WAL, and then repeats the
    /// comparison with the WAL. An intact and complete WAL replaces the db; any other corrects
    /// single records.
    pub fn reopen_with_wal_values(
        path: &Path,
        unrepaired: &Opened,
        mut options: Options,
        progress: &dyn Progress,
    ) -> Result<Self, AgainstError> {
        let is_wal_damaged = unrepaired.wal_replay().is_some_and(|replay| replay.broken.is_some());
        let repairs = if is_wal_damaged {
            correct_from_damaged_wal(unrepaired, &mut options, progress)?
        } else if unrepaired.wal().is_some_and(|wal| wal.can_rebuild_db()) {
            options.from_wal = true;
            Vec::new()
        } else {
            correct_from_retained_entries(unrepaired, &mut options)?
        };

        let repaired = member::open(path, &options, progress)?;
        let comparison = against_log(&repaired, &options, progress)?;
        let mut differences = comparison.map(|comparison| comparison.findings).unwrap_or_default();
        differences.retain(|finding| finding.severity == Severity::Damage);

        Ok(Self { opened: repaired, options, repairs, remaining_differences: differences })
    }
}

/// Adds to `options` a correction for each value that differs from the intact beginning of the WAL,
/// and returns a finding for each.
fn correct_from_damaged_wal(
    opened: &Opened,
    options: &mut Options,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, AgainstError> {
    let common_records = damaged_log::compare_with_wal_prefix(opened, options, progress)?;

    let wal_part = "the intact beginning";
    let mut repairs = Vec::new();
    for changed in common_records.changed {
        let Some(with_repaired_value) = changed.with_repaired_value else { continue };
        repairs.push(repair_finding(&changed.key, changed.revision_key, wal_part));
        options
            .job
            .record_corrections_from_wal
            .push((changed.revision_key.encode().to_vec(), with_repaired_value));
    }
    Ok(repairs)
}

/// Adds to `options` a correction for each value that differs from an entry which is still in the
/// WAL, and returns a finding for each.
fn correct_from_retained_entries(
    opened: &Opened,
    options: &mut Options,
) -> Result<Vec<Finding>, AgainstError> {
    let Some(raft_files) = opened.raft_files() else { return Ok(Vec::new()) };
    let Some(replay) = opened.wal_replay() else { return Ok(Vec::new()) };
    let Ok(db) = opened.database() else { return Ok(Vec::new()) };
    let corrections =
        differences::correct_records(&Store::new(db), raft_files.as_log(), replay.applied_to())?;

    let mut repairs = Vec::new();
    for correction in corrections {
        let revision_key = correction.at;
        let wal_part = format!("entry {}", correction.entry);
        repairs.push(repair_finding(&correction.key, revision_key, &wal_part));
        options
            .job
            .record_corrections_from_wal
            .push((revision_key.encode().to_vec(), correction.record));
    }
    Ok(repairs)
}

fn repair_finding(key: &[u8], revision_key: RecordKey, wal_part: &str) -> Finding {
    let revision = revision_key.revision;
    let message = format!(
        "the value of {} at revision {} is repaired using {wal_part} of the WAL",
        key.escape_ascii(),
        revision.main
    );
    Finding::damage(
        Code::WriteNotInDb,
        Place::Revision { main: revision.main, sub: revision.sub },
        message,
    )
}
