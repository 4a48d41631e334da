//! Keeps redacted copies out of a recovery from other inputs, because none of their values is real.

use super::Examiner;
use crate::{
    base::finding::{self, Code, Severity},
    keyspace::schema::redacted,
    recovery::diagnose::cluster::Examined,
};

impl Examiner<'_> {
    /// Drops the redacted copies from the inputs and from `examined`, which has the result for each
    /// input, and warns of them. If nothing else can be read, they stay, so that their damage can
    /// be diagnosed.
    pub(super) fn without_redacted_copies(&mut self, mut examined: Vec<Examined>) -> Vec<Examined> {
        let is_redacted = |input: &Examined| input.facts.has(Code::Redacted);
        let has_real_data = examined.iter().any(|it| it.opened.is_some() && !is_redacted(it));
        if self.preference.is_none() || !has_real_data {
            return examined;
        }

        while let Some(index) = examined.iter().position(is_redacted) {
            self.slots.remove(index);
            self.redacted_copies.push(examined.remove(index).facts.path);
        }

        if let Some(diagnosis) = examined.iter_mut().find_map(|it| it.facts.diagnosis.as_mut().ok())
        {
            for path in &self.redacted_copies {
                let subject = format!("{} was not used, because it", path.display());
                diagnosis.findings.push(redacted::finding(Severity::Warning, &subject));
            }
            finding::sort(&mut diagnosis.findings);
        }
        examined
    }
}
