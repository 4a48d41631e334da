//! Findings to show with any answer about a state, without a full diagnosis.

use super::{log_findings, member::not_replayed_code, versions::downgrade};
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    formats::bolt::{self, Db, freelist::Freelist},
    input::member::Opened,
    keyspace::schema::{MetaRecords, Store},
};

/// Findings that need no check of all pages: a log that was not applied or only partly, the freelist of `db`, its
/// compaction marks, and a downgrade in progress.
///
/// # Errors
/// If a page on the path to the compaction marks is damaged.
pub fn shown_findings(opened: &Opened, db: &Db<'_>) -> Result<Vec<Finding>, bolt::Error> {
    let mut findings = Vec::new();
    match opened.not_replayed() {
        Some(why) => {
            let severity = if why.damage { Severity::Damage } else { Severity::Warning };
            let message = format!("the WAL was not applied, so only the db is shown: {why}");
            findings.push(Finding::new(severity, not_replayed_code(why), Place::File, message));
        }
        None => {
            // Every answer already reports these two.
            let said = [Code::WalDamaged, Code::UnsyncedWal];
            let of_log = log_findings(opened).into_iter();
            findings.extend(of_log.filter(|finding| {
                finding.severity != Severity::Note && !said.contains(&finding.code)
            }));
        }
    }
    if let Err(error) = Freelist::read(db) {
        let message = format!(
            "freelist: {error}. Pages that are not reachable from the root are shown as free"
        );
        findings.push(Finding::damage(Code::Freelist, error.place(), message));
    }
    let (meta, of_meta) = MetaRecords::read(&Store::new(*db))?;
    findings.extend(of_meta);
    findings.extend(downgrade(&meta));
    Ok(findings)
}
