//! Collects the findings about a member, and the worst verdict among them.

use super::{Diagnosis, Verdict, Way};
use crate::base::finding::{self, Code, Finding, Place};

/// A [`Diagnosis`] in progress. Adding a finding never improves the verdict.
pub(super) struct DiagnosisBuilder {
    pub findings: Vec<Finding>,
    pub verdict: Verdict,
    pub recovery_methods: Vec<Way>,
}

impl DiagnosisBuilder {
    pub fn healthy() -> Self {
        Self { findings: Vec::new(), verdict: Verdict::Healthy, recovery_methods: vec![Way::Plain] }
    }

    /// Adds `finding`, and takes `verdict` if that is worse than the current one.
    pub fn add(&mut self, verdict: Verdict, finding: Finding) {
        self.verdict = self.verdict.max(verdict);
        self.findings.push(finding);
    }

    pub fn add_keeping_verdict(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    pub fn warn_keeping_verdict(&mut self, code: Code, message: impl Into<String>) {
        self.add_keeping_verdict(Finding::warning(code, Place::File, message));
    }

    pub fn add_note(&mut self, code: Code, message: impl Into<String>) {
        self.add_keeping_verdict(Finding::note(code, Place::File, message));
    }

    pub fn add_warning(&mut self, verdict: Verdict, code: Code, message: impl Into<String>) {
        self.add(verdict, Finding::warning(code, Place::File, message));
    }

    pub fn add_damage(&mut self, verdict: Verdict, code: Code, message: impl Into<String>) {
        self.add(verdict, Finding::damage(code, Place::File, message));
    }

    pub fn remove_findings(&mut self, code: Code) {
        self.findings.retain(|finding| finding.code != code);
    }

    pub fn is_salvage_only_or_empty(&self) -> bool {
        matches!(self.verdict, Verdict::SalvageOnly | Verdict::Empty)
    }

    pub fn finish(mut self) -> Diagnosis {
        finding::sort(&mut self.findings);
        Diagnosis { verdict: self.verdict, findings: self.findings, ways: self.recovery_methods }
    }
}
