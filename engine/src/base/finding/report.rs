//! A single finding, and the order of several.

use std::{collections::BTreeSet, fmt};

use super::{
    area::Area, catalogue::Code, code::Purpose, consequence::Consequence, exemption::Exemption,
    integrity::Integrity, place::Place, severity::Severity,
};

/// Something that is wrong, or worth knowing, at one place.
///
/// Findings are totally ordered: causes before consequences, then by severity, place, code and
/// message. Use [`sort`] to sort them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Finding {
    /// The place of the finding that explains this one, or `None` if this one is itself a cause.
    pub follows: Option<Place>,
    /// How serious the finding is.
    pub severity: Severity,
    /// The place that the finding is about.
    pub place: Place,
    /// The kind of finding.
    pub code: Code,
    /// What was expected and what was found, for users. Findings about the page tree use bbolt's
    /// wording.
    pub message: String,
    /// The message for [`Finding::without_loss`], if it differs.
    pub(crate) message_if_loss_is_ruled_out: Option<Box<str>>,
    /// The rules that are known to apply to this finding.
    pub(crate) exemptions: Vec<Exemption>,
}

impl Finding {
    /// Creates a finding without a cause.
    pub fn new(severity: Severity, code: Code, place: Place, message: impl Into<String>) -> Self {
        Self {
            follows: None,
            severity,
            place,
            code,
            message: message.into(),
            message_if_loss_is_ruled_out: None,
            exemptions: Vec::new(),
        }
    }

    /// Creates a finding with the severity [`Severity::Damage`].
    pub fn damage(code: Code, place: Place, message: impl Into<String>) -> Self {
        Self::new(Severity::Damage, code, place, message)
    }

    /// Creates a finding with the severity [`Severity::Warning`].
    pub fn warning(code: Code, place: Place, message: impl Into<String>) -> Self {
        Self::new(Severity::Warning, code, place, message)
    }

    /// Creates a finding with the severity [`Severity::Note`].
    pub fn note(code: Code, place: Place, message: impl Into<String>) -> Self {
        Self::new(Severity::Note, code, place, message)
    }

    /// Creates a finding for an input, or part of one, that could not be read.
    pub fn unreadable(reason: impl Into<String>) -> Self {
        Self::damage(Code::Unreadable, Place::File, reason)
    }

    /// Returns this finding without the statement that the entries after the damage of a WAL are
    /// lost. A recovery may find these entries in another input, and otherwise reports the loss
    /// itself.
    #[must_use]
    pub fn without_loss(&self) -> Self {
        let mut finding = self.clone();
        if let Some(message) = finding.message_if_loss_is_ruled_out.take() {
            finding.message = message.into();
        }
        finding
    }

    /// Returns what this finding means for the data, without what is proven not to be the case.
    pub fn consequences(&self) -> impl Iterator<Item = Consequence> {
        let declared = self.declared_consequences().iter().copied();
        let of_damage = (self.severity == Severity::Damage).then_some(Consequence::DamagedFile);
        let all = declared.filter(move |it| Some(*it) != of_damage).chain(of_damage);
        all.filter(|it| !self.exemptions.iter().any(|rule| rule.rules_out(self, *it)))
    }

    /// Whether `consequence` is among the [`Finding::consequences`].
    pub fn has_consequence(&self, consequence: Consequence) -> bool {
        self.consequences().any(|it| it == consequence)
    }

    /// Whether this is about the records of a member's db, so that it does not apply to data that
    /// comes from elsewhere.
    pub(crate) fn is_about_whole_db(&self) -> bool {
        let is_about_records =
            |it| matches!(it, Consequence::RecordsUnreadable | Consequence::RecordsWrong);
        self.code.entry().area == Area::Member && self.consequences().any(is_about_records)
    }

    /// Returns the consequences in the catalogue. Damage or a warning that it does not list for
    /// this code gets those of the worst severity.
    pub(super) fn declared_consequences(&self) -> &'static [Consequence] {
        if self.severity == Severity::Note {
            return &[Consequence::Harmless];
        }
        let entry = self.code.entry();
        let listed = entry.severities.iter().position(|it| *it == self.severity);
        entry.consequences[listed.unwrap_or_default()]
    }

    /// Records that `rule` applies to this finding, wherever it goes from here.
    #[must_use]
    pub(crate) fn exempt(mut self, rule: Exemption) -> Self {
        self.exemptions.push(rule);
        self
    }

    /// Like [`Finding::exempt`], if the rule `applies`.
    #[must_use]
    pub(crate) fn exempt_if(self, applies: bool, rule: Exemption) -> Self {
        if applies { self.exempt(rule) } else { self }
    }

    /// Whether this finding keeps a result from being intact, although the `exemptions` apply.
    pub(crate) fn counts(&self, exemptions: &[Exemption]) -> bool {
        !Integrity::given(exemptions, [self]).is_intact()
    }

    /// Whether this is damage that prevents the database from being used for `purpose`.
    pub fn hinders(&self, purpose: Purpose) -> bool {
        self.severity == Severity::Damage && self.code.hinders(purpose)
    }
}

impl fmt::Display for Finding {
    /// Writes the severity, the code, the place and the message on one line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { severity, code, place, message, .. } = self;
        write!(f, "{severity} ({code}): {place}: {message}")
    }
}

/// Sorts findings and removes duplicates.
///
/// The order depends only on the findings, never on threads or hash seeds.
pub fn sort(findings: &mut Vec<Finding>) {
    findings.sort_unstable();

    // `dedup` is not enough: a cause and a consequence that repeats it are not always adjacent.
    let mut seen = BTreeSet::new();
    let repeated: Vec<bool> = findings
        .iter()
        .map(|finding| {
            !seen.insert((&finding.place, finding.code, finding.severity, &finding.message))
        })
        .collect();
    let mut repeated = repeated.into_iter();
    findings.retain(|_| !repeated.next().unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn following(place: u64, cause: u64) -> Finding {
        Finding {
            follows: Some(Place::Page(cause)),
            ..Finding::damage(Code::PageType, Place::Page(place), "as well")
        }
    }

    #[test]
    fn the_order_depends_on_the_findings_alone() {
        let all = [
            Finding::damage(Code::Alarm, Place::Page(1), "first"),
            Finding::damage(Code::Alarm, Place::Page(1), "second"),
            Finding::damage(Code::Bucket, Place::Page(1), "first"),
            Finding::damage(Code::Alarm, Place::Page(2), "first"),
            Finding::warning(Code::Alarm, Place::File, "first"),
            Finding::note(Code::Alarm, Place::File, "first"),
            following(1, 7),
        ];
        for start in 0..all.len() {
            let mut turned = [&all[start..], &all[..start]].concat();
            turned.extend_from_slice(&all[..2]);
            sort(&mut turned);
            assert_eq!(turned, all);
        }
    }

    #[test]
    fn a_consequence_that_repeats_its_cause_is_left_out() {
        let cause = Finding::damage(Code::PageType, Place::Page(4), "as well");
        let mut findings = vec![following(4, 4), following(5, 4), cause.clone()];
        sort(&mut findings);
        assert_eq!(findings, [cause, following(5, 4)]);
    }
}
