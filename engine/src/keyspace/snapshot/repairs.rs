//! Accepts a *repair*: a page from which `bbolt surgery` has removed elements.
//!
//! A damaged count looks the same. But a right checksum proves that a running member had the page
//! in this form, so the snapshot has everything that the member served.

use super::{Image, Verification};
use crate::{
    base::finding::{self, Code, Finding, Severity},
    base::progress::{Interrupted, Progress},
    formats::bolt::{Db, check},
    keyspace::{mvcc, schema::Store},
};

/// Replaces those `findings` of the page check that a repair explains with warnings. `db` is that
/// of `image`.
pub(crate) fn accept_repairs(image: &Image<'_>, db: &Db<'_>, findings: &mut Vec<Finding>) {
    let has_repair = findings.iter().any(|finding| check::as_repair(db, finding).is_some());
    if !has_repair || !image.has_right_checksum() {
        return;
    }

    for finding in findings.iter_mut() {
        if let Some(repair) = check::as_repair(db, finding) {
            *finding = repair;
        }
    }
    finding::sort(findings);
}

/// Reports an emptied leaf that leaves no gap in the history, because its records are older than
/// the last compaction. `bbolt surgery clear-page` leaves such a leaf too.
pub(super) fn records_lost_before_compaction(
    image: &Image<'_>,
    db: &Db<'_>,
    progress: &dyn Progress,
) -> Result<Option<Finding>, Interrupted> {
    let lost = match mvcc::find_missing_records(&Store::new(*db), progress) {
        Ok(lost) => lost,
        Err(mvcc::Error::Interrupted(interrupted)) => return Err(interrupted),
        Err(error) => return Ok(Some(Finding::unreadable(error.to_string()))),
    };
    Ok(lost.map(|lost| match image.has_right_checksum() {
        true => Finding::warning(Code::ElementsRemoved, lost.place, lost.message),
        false => lost,
    }))
}

/// Turns the `history` findings about missing records into warnings, if `earlier` findings show a
/// repair.
pub(super) fn accept_removed_records(earlier: &[Finding], history: &mut [Finding]) {
    let Some(repair) = earlier.iter().find(|it| it.code == Code::ElementsRemoved) else { return };
    for finding in history {
        if is_about_missing_records(finding) {
            (finding.severity, finding.follows) = (Severity::Warning, Some(repair.place.clone()));
        }
    }
}

fn is_about_missing_records(finding: &Finding) -> bool {
    matches!(finding.code, Code::RevisionGap | Code::Generation)
}

/// These methods assume that the input is usable, so that its gaps can only come from a repair.
impl Verification {
    /// Returns the warnings about repaired pages, and about the gaps that they leave.
    pub(crate) fn repair_findings(&self) -> impl Iterator<Item = &Finding> {
        let findings = self.findings.iter();
        findings.filter(|it| it.code == Code::ElementsRemoved || is_about_missing_records(it))
    }

    /// Whether the history has a gap. Only the repaired page explains it, so in a rewritten db it
    /// would be damage.
    pub(crate) fn has_gap_from_repair(&self) -> bool {
        self.findings.iter().any(is_about_missing_records)
    }
}
