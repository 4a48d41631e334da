//! Collects the findings about a member, and the worst verdict among them.

use super::{Diagnosis, Verdict, Way};
use crate::base::finding::{self, Code, Finding, Place};

pub(super) struct DiagnosisBuilder {
    pub findings: Vec<Finding>,
    pub verdict: Verdict,
    pub ways_to_read: Vec<Way>,
}

impl DiagnosisBuilder {
    pub fn healthy() -> Self {
        Self { findings: Vec::new(), verdict: Verdict::Healthy, ways_to_read: vec![Way::Plain] }
    }

    pub fn add(&mut self, verdict: Verdict, finding: Finding) {
        self.verdict = self.verdict.max(verdict);
        self.findings.push(finding);
    }

    pub fn add_note(&mut self, code: Code, message: impl Into<String>) {
        self.add(Verdict::Healthy, Finding::note(code, Place::File, message));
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

    pub fn finish(mut self) -> Diagnosis {
        finding::sort(&mut self.findings);
        Diagnosis { verdict: self.verdict, findings: self.findings, ways: self.ways_to_read }
    }
}
