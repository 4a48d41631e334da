//! Looks for values that were changed in the db without going through etcd. Such an object keeps
//! its `managedFields`, so a job would attribute the change to the last client that wrote it.

use serde::Serialize;

use crate::{
    base::{
        finding::{Finding, Severity},
        progress::Progress,
    },
    error::Error,
    input::{member::Options, replay::Base},
    jobs::Input,
    recovery::diagnose::against_log,
};

/// Says which values were compared with a member's WAL. Only this comparison reveals an edit of the
/// db, because a later snapshot of it has a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Compared {
    /// The log has every entry since the first, or all values come from it.
    All,
    /// The log lacks its beginning, so it has only the newest values.
    Newest,
    /// No log could be compared.
    Nothing,
    /// The log is damaged, so it has only the oldest values.
    Oldest,
}

/// Compares the values of `input` with its WAL, and returns how many of them that covers and the
/// findings that are worse than a note. `reading` must be the options that it was opened with.
pub(super) fn changed_values(
    input: &Input,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<(Compared, Vec<Finding>), Error> {
    if input.is_wal_only() {
        return Ok((Compared::Nothing, Vec::new()));
    }
    let comparison = against_log(input, reading, progress)?;
    let compared = match &comparison {
        Some(comparison) if comparison.has_compared_all_records => Compared::All,
        Some(_) if input.wal_replay().is_some_and(|it| it.broken.is_some()) => Compared::Oldest,
        Some(_) => Compared::Newest,
        None if input.wal_replay().is_some_and(|it| it.base == Base::Empty) => Compared::All,
        None => Compared::Nothing,
    };
    let mut findings = comparison.map(|it| it.findings).unwrap_or_default();
    findings.retain(|finding| finding.severity != Severity::Note);
    Ok((compared, findings))
}
