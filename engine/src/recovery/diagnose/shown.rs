//! Findings to show with any answer about a state, without a full diagnosis.

use super::{log_findings, versions::downgrade, wal_findings::replay_failure_code};
use crate::{
    base::finding::{Code, Exemption, Finding, Place, Severity},
    formats::bolt::{self, Db, freelist::Freelist},
    input::member::Opened,
    keyspace::schema::{MetaRecords, Store},
};

/// The findings that every answer has anyway, so they are not repeated here.
const REPORTED_WITH_EVERY_ANSWER: [Code; 4] =
    [Code::NextSegmentMissing, Code::TornWal, Code::UnsyncedWal, Code::WalDamaged];

/// Returns the findings that need no check of all pages: a log that was not applied or only partly,
/// the freelist of `db`, its compaction marks, and a downgrade in progress.
///
/// # Errors
/// If a page on the path to the compaction marks is damaged.
pub fn shown_findings(opened: &Opened, db: &Db<'_>) -> Result<Vec<Finding>, bolt::Error> {
    let mut findings = serious_wal_findings(opened);

    if let Err(error) = Freelist::read(db) {
        let message = format!(
            "freelist: {error}. Pages that are not reachable from the root are shown as free"
        );
        findings.push(Finding::damage(Code::Freelist, error.place(), message));
    }

    let (meta, meta_findings) = MetaRecords::read(&Store::new(*db))?;
    findings.extend(meta_findings);
    findings.extend(downgrade(&meta));
    Ok(findings)
}

/// Returns why the WAL was not applied, or else the warnings and damage from [`log_findings`].
fn serious_wal_findings(opened: &Opened) -> Vec<Finding> {
    if let Some(failure) = opened.wal_replay_failure() {
        let severity = if failure.damage { Severity::Damage } else { Severity::Warning };
        let message = format!("the WAL was not applied, so only the db is shown: {failure}");
        let finding = Finding::new(severity, replay_failure_code(failure), Place::File, message);
        // A member that has failed to join has neither a WAL nor an applied entry.
        let has_never_run = !failure.damage
            && opened
                .meta_on_disk()
                .is_some_and(|meta| meta.consistent_index.unwrap_or_default() == 0);
        return vec![finding.exempt_if(has_never_run, Exemption::NoEntryLost)];
    }

    let mut findings = log_findings(opened);
    findings.retain(|finding| {
        finding.severity != Severity::Note && !REPORTED_WITH_EVERY_ANSWER.contains(&finding.code)
    });
    findings
}
