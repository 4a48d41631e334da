//! Decides whether a result is complete and intact. Nothing else does.

use serde::{Serialize, Serializer};

use super::{consequence::Consequence, exemption::Exemption, report::Finding};

/// Whether a result is complete and intact. The variants are ordered from best to worst.
///
/// A job returns an error if its result [is not complete](Self::is_complete), unless the caller has
/// set [`accept_loss`](crate::member::Options::accept_loss). The program exits with 0 only if the
/// result [is intact](Self::is_intact).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Integrity {
    /// Nothing that was found affects the result.
    #[default]
    Intact,
    /// A file is damaged, but the result is complete and correct.
    DamagedFiles,
    /// Keys or values in the result may be wrong.
    Unverified,
    /// The result may lack writes.
    Incomplete,
}

impl Integrity {
    /// Judges a result by all `findings` about the inputs that it was made from.
    pub fn of<'f>(findings: impl IntoIterator<Item = &'f Finding>) -> Self {
        Self::given(&[], findings)
    }

    /// Judges files that were only checked. It does not matter what a copy of them would lack.
    pub fn of_files<'f>(findings: impl IntoIterator<Item = &'f Finding>) -> Self {
        Self::given(&[Exemption::OnlyFilesChecked], findings)
    }

    /// Like [`Integrity::of`], with `exemptions` that apply to all findings.
    pub(crate) fn given<'f>(
        exemptions: &[Exemption],
        findings: impl IntoIterator<Item = &'f Finding>,
    ) -> Self {
        let mut worst = Self::Intact;
        for finding in findings {
            let remaining = finding.consequences().filter(|consequence| {
                !exemptions.iter().any(|rule| rule.rules_out(finding, *consequence))
            });
            worst = remaining.map(Self::from).fold(worst, Self::max);
        }
        worst
    }

    /// Whether nothing is damaged, missing or unverified.
    pub fn is_intact(self) -> bool {
        self == Self::Intact
    }

    /// Whether the result has every write with its correct value, even if a file is damaged.
    pub fn is_complete(self) -> bool {
        self <= Self::DamagedFiles
    }

    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Intact => "intact",
            Self::DamagedFiles => "damaged-files",
            Self::Unverified => "unverified",
            Self::Incomplete => "incomplete",
        }
    }
}

impl From<Consequence> for Integrity {
    fn from(consequence: Consequence) -> Self {
        match consequence {
            Consequence::Harmless | Consequence::OtherBackupUnread => Self::Intact,
            Consequence::DamagedFile => Self::DamagedFiles,
            Consequence::RecordsWrong | Consequence::ValuesUnverified => Self::Unverified,
            Consequence::RecordsUnreadable
            | Consequence::WritesMissing
            | Consequence::LaterWritesMissing
            | Consequence::WritesElsewhere
            | Consequence::V2DataMissing
            | Consequence::OtherPointInTime => Self::Incomplete,
        }
    }
}

impl Serialize for Integrity {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::finding::{Code, Place, Severity};

    fn finding(severity: Severity, code: Code) -> Finding {
        Finding::new(severity, code, Place::File, "")
    }

    #[test]
    fn damage_of_every_kind_counts_and_no_note_does() {
        for &code in Code::ALL {
            let damage = finding(Severity::Damage, code);
            assert!(!Integrity::of([&damage]).is_intact(), "{code}");
            assert!(!Integrity::of_files([&damage]).is_intact(), "{code}");
            assert!(Integrity::of([&finding(Severity::Note, code)]).is_intact(), "{code}");
        }
    }

    #[test]
    fn the_consequence_depends_on_the_severity() {
        let of = |severity| Integrity::of([&finding(severity, Code::TornMeta)]);
        assert_eq!(of(Severity::Damage), Integrity::Incomplete);
        assert_eq!(of(Severity::Warning), Integrity::Intact);
    }

    #[test]
    fn a_severity_that_the_catalogue_lacks_has_the_worst_consequences() {
        assert_eq!(Code::ArchiveCut.entry().severities, [Severity::Damage]);
        let relabelled = finding(Severity::Warning, Code::ArchiveCut);
        assert_eq!(Integrity::of([&relabelled]), Integrity::Incomplete);
    }

    #[test]
    fn each_consequence_needs_a_rule_of_its_own() {
        let cut = finding(Severity::Damage, Code::ArchiveCut);
        let mut rules = vec![Exemption::DbReplaced];
        assert_eq!(Integrity::given(&rules, [&cut]), Integrity::Incomplete);
        rules.push(Exemption::WalEndIsIntact);
        assert_eq!(Integrity::given(&rules, [&cut]), Integrity::DamagedFiles);
        rules.push(Exemption::DamageIsExpected);
        assert_eq!(Integrity::given(&rules, [&cut]), Integrity::Intact);
    }

    #[test]
    fn an_exemption_stays_with_its_finding_and_spares_no_other() {
        let lost = finding(Severity::Damage, Code::WalDamaged);
        let bridged = lost.clone().exempt(Exemption::NoEntryLost);
        assert_eq!(Integrity::of([&bridged]), Integrity::DamagedFiles);
        assert_eq!(Integrity::of([&bridged, &lost]), Integrity::Incomplete);
    }
}
