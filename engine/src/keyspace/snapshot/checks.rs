//! The result of a verification: the checks that ran, and their findings.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{
    base::finding::{self, Cause, Finding, Purpose, Severity},
    base::sha256::{Digest, Sha256Hasher},
    formats::bolt::page_set::PageSet,
};

/// One of the checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    /// A stable name: `trailer`, `pages`, `keyspace`, `records` or `members`. A member also has
    /// `wal` and `snap`, and a compressed file `archive`.
    pub name: &'static str,
    /// Whether no damage was found. [`Verification::status`] also tells whether the check ran.
    pub sound: bool,
    /// What was checked, or why it could not be.
    pub detail: String,
}

/// How a check ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum CheckStatus {
    /// It found nothing wrong.
    Passed,
    /// It found something unusual that a crash or an operator can also cause.
    Warning,
    /// It found damage.
    Failed,
    /// It did not run, and proves nothing.
    Skipped,
}

/// The statuses that [`Check::sound`] cannot express, by the name of the check. Callers may
/// construct a [`Check`], so it cannot get another field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Statuses(BTreeMap<&'static str, CheckStatus>);

impl Statuses {
    /// Returns the recorded status of `check`, or else the one that [`Check::sound`] implies.
    pub fn of(&self, check: &Check) -> CheckStatus {
        let plain = if check.sound { CheckStatus::Passed } else { CheckStatus::Failed };
        self.0.get(check.name).copied().unwrap_or(plain)
    }
}

/// The result of all checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verification {
    /// All checks, in order.
    pub checks: Vec<Check>,
    /// All findings: first causes, then consequences, each sorted by severity and place.
    pub findings: Vec<Finding>,
    /// Number of live keys, or `None` if the key space could not be read completely.
    pub live_keys: Option<u64>,
    /// SHA-256 of the whole file including its digest, or `None` unless the file ends with a
    /// digest.
    pub file_digest: Option<Digest>,
    pub(crate) statuses: Statuses,
    /// The hasher that computed `file_digest`, unless the database is abridged.
    pub(crate) file_hasher: Option<Sha256Hasher>,
    /// All pages that are not free, if the scan has found them on its way.
    pub(crate) used_pages: Option<PageSet>,
}

impl Verification {
    /// Returns whether no damage was found.
    pub fn is_sound(&self) -> bool {
        !self.findings.iter().any(|finding| finding.severity == Severity::Damage)
    }

    /// Returns whether at most the headers of meta pages are damaged. Servers and restores ignore
    /// these headers, and every copy has correct ones.
    pub fn is_usable(&self) -> bool {
        !self.findings.iter().any(|finding| finding.hinders(Purpose::Serving))
    }

    /// Tells how `check`, which is one of these checks, ended.
    pub fn status(&self, check: &Check) -> CheckStatus {
        self.statuses.of(check)
    }

    /// Adds another check with its findings.
    pub fn add(&mut self, name: &'static str, detail: String, findings: Vec<Finding>) {
        self.checks.push(Check { name, sound: true, detail: String::new() });
        self.replace_check_result(name, detail, findings);
    }

    /// Gives the check `name` another result, and keeps its place in the list.
    pub(crate) fn replace_check_result(
        &mut self,
        name: &'static str,
        detail: String,
        findings: Vec<Finding>,
    ) {
        let has = |severity| findings.iter().any(|finding| finding.severity == severity);
        let sound = !has(Severity::Damage);
        if let Some(check) = self.checks.iter_mut().rfind(|check| check.name == name) {
            *check = Check { name, sound, detail };
        }

        self.statuses.0.remove(name);
        if sound && has(Severity::Warning) {
            self.set_status(name, CheckStatus::Warning);
        }
        self.add_findings_outside_checks(findings);
    }

    /// Adds findings that belong to no check.
    pub(crate) fn add_findings_outside_checks(
        &mut self,
        findings: impl IntoIterator<Item = Finding>,
    ) {
        self.findings.extend(findings);
        finding::sort(&mut self.findings);
    }

    /// Adds a check that had nothing to look at.
    pub(crate) fn add_skipped_check(&mut self, name: &'static str, why: &str) {
        self.add(name, why.to_owned(), Vec::new());
        self.set_status(name, CheckStatus::Skipped);
    }

    /// Adds the checks of the records as skipped, because damage to the pages keeps them from
    /// running.
    pub(crate) fn skip_record_checks(&mut self, why: &str) {
        for name in RECORD_CHECKS {
            self.checks.push(Check { name, sound: false, detail: format!("not checked: {why}") });
            self.set_status(name, CheckStatus::Skipped);
        }
    }

    pub(crate) fn set_status(&mut self, name: &'static str, status: CheckStatus) {
        self.statuses.0.insert(name, status);
    }

    /// Adds the checks and the findings of `other` after these.
    pub(crate) fn append(&mut self, other: Self) {
        self.checks.extend(other.checks);
        self.statuses.0.extend(other.statuses.0);
        self.add_findings_outside_checks(other.findings);
    }

    /// Returns the findings, grouped by cause.
    pub fn causes(&self) -> Vec<Cause<'_>> {
        finding::causes(&self.findings)
    }
}

/// The checks that read the records of a db.
pub(crate) const RECORD_CHECKS: [&str; 3] = ["records", "keyspace", "members"];
