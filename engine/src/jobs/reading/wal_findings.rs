//! Finds the reasons why the state of a member may lack writes that the member has made.

use crate::{
    base::finding::{Code, Exemption, Finding, Place, counted},
    input::{
        member::{DbState, Opened, Options},
        replay::Base,
    },
    recovery::diagnose::truncated_wal_warning,
};

/// Returns all findings that an answer about `opened` must report about its WAL.
pub(super) fn wal_findings(opened: &Opened, reading: &Options) -> Vec<Finding> {
    let findings = [
        opened.wal_damage().map(|missing_entries| missing_entries.finding()),
        missing_end_of_wal(opened, reading),
        unapplied_wal_finding(opened),
        missing_restored_db_finding(opened)
            .map(|finding| finding.exempt_if(reading.from_wal, Exemption::WalAloneRequested)),
        skipped_entries_finding(opened),
        unknown_outcome_finding(opened),
    ];
    findings.into_iter().flatten().collect()
}

/// Reports a WAL that may be cut off.
pub(super) fn missing_end_of_wal(opened: &Opened, reading: &Options) -> Option<Finding> {
    Some(truncated_wal_warning(opened)?.exempt_if(reading.to.is_some(), Exemption::EndWasChosen))
}

/// Reports a damaged db to which the WAL was not applied. Its keys may be readable, but they are
/// older than the WAL.
pub(crate) fn unapplied_wal_finding(opened: &Opened) -> Option<Finding> {
    let wal_replay = opened.wal_replay();
    let is_unapplied = opened.db_state() == Some(DbState::Damaged)
        && wal_replay.is_none()
        && !opened.is_salvaged();
    let message =
        "the db is damaged, so the WAL was not applied and the latest writes may be missing";
    is_unapplied.then(|| Finding::damage(Code::DbDamaged, Place::File, message))
}

/// Reports a state that was built from a WAL alone, although a restore created that WAL.
fn missing_restored_db_finding(opened: &Opened) -> Option<Finding> {
    let is_from_wal_alone = opened.wal_replay()?.base == Base::Empty;
    let lacks_db = is_from_wal_alone && opened.wal()?.restored.is_some();
    let message = "this WAL was created by a restore, so it does not contain any data from before the restore";
    lacks_db.then(|| Finding::damage(Code::RestoredLog, Place::File, message))
}

/// Reports the entries that the replay skipped because they follow a zeroed sector.
fn skipped_entries_finding(opened: &Opened) -> Option<Finding> {
    let report = opened.wal_replay().filter(|report| report.unsynced > 0)?;
    let entries = counted(report.unsynced, "entry", "entries");
    let message = format!("skipped {entries} after a zeroed sector in the WAL, as etcd would");
    Some(Finding::warning(Code::UnsyncedWal, Place::File, message))
}

/// Names the first entry after the db that another patch release would apply differently.
fn unknown_outcome_finding(opened: &Opened) -> Option<Finding> {
    let report = opened.wal_replay().filter(|report| report.base != Base::Empty)?;
    let message = report.first_unknown_outcome?.finding().message;
    Some(Finding::warning(Code::UnknownOutcome, Place::File, message))
}
