//! Takes the right values from the log for a db that differs from it.

use std::path::Path;

use super::{AgainstError, against_log, damaged_log};
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    base::progress::Progress,
    input::member::{self, Opened, Options},
    input::replay::matching::differences,
    keyspace::schema::{RecordKey, Store},
};

/// The state of a member with every value that its log proves.
#[derive(Debug)]
pub(super) struct Proven {
    pub opened: Opened,
    /// The options that give this state.
    pub options: Options,
    /// One finding for each record that got its value from an incomplete log.
    pub repairs: Vec<Finding>,
    /// The differences that remain.
    pub unsettled: Vec<Finding>,
}

impl Proven {
    /// Reads the member at `path` again. `opened` is its state with the db as it is.
    pub fn new(
        path: &Path,
        opened: &Opened,
        mut options: Options,
        progress: &dyn Progress,
    ) -> Result<Self, AgainstError> {
        let mut repairs = Vec::new();
        if opened.report().is_some_and(|report| report.broken.is_some()) {
            for changed in damaged_log::changed_records(opened, &options, progress)? {
                let Some(right) = changed.right else { continue };
                repairs.push(repair(&changed.key, changed.at, "the intact beginning"));
                options.values.push((changed.at.encode().to_vec(), right));
            }
        } else if opened.wal().is_some_and(|wal| wal.is_complete()) {
            options.from_wal = true;
        } else if let (Some(raft), Some(report), Ok(db)) =
            (opened.raft_files(), opened.report(), opened.database())
        {
            for right in
                differences::right_values(&Store::new(db), raft.as_log(), report.applied_to())?
            {
                repairs.push(repair(&right.key, right.at, &format!("entry {}", right.entry)));
                options.values.push((right.at.encode().to_vec(), right.record));
            }
        }
        let opened = member::open(path, &options, progress)?;
        let mut unsettled =
            against_log(&opened, &options, progress)?.map(|it| it.findings).unwrap_or_default();
        unsettled.retain(|finding| finding.severity == Severity::Damage);
        Ok(Self { opened, options, repairs, unsettled })
    }
}

fn repair(key: &[u8], RecordKey { revision, .. }: RecordKey, part: &str) -> Finding {
    let message = format!(
        "the value of {} at revision {} is repaired using {part} of the WAL",
        key.escape_ascii(),
        revision.main
    );
    Finding::damage(
        Code::WriteNotInDb,
        Place::Revision { main: revision.main, sub: revision.sub },
        message,
    )
}
