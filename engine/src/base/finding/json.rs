//! The JSON form of findings.

use serde::{Serialize, Serializer};

use super::{Code, Finding, causes};

/// A finding as it appears in JSON.
#[derive(Serialize)]
struct Json<'a> {
    severity: String,
    code: Code,
    r#where: String,
    message: &'a str,
    /// The place of the finding that explains this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    follows: Option<String>,
    /// For a cause: how many findings follow from it.
    #[serde(skip_serializing_if = "is_zero")]
    consequences: usize,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl<'a> From<&'a Finding> for Json<'a> {
    fn from(finding: &'a Finding) -> Self {
        Self {
            severity: finding.severity.to_string(),
            code: finding.code,
            r#where: finding.place.to_string(),
            message: &finding.message,
            follows: finding.follows.as_ref().map(ToString::to_string),
            consequences: 0,
        }
    }
}

/// Serialises `severity`, `code`, `where` and `message`, and `follows` if another finding explains
/// this one.
impl Serialize for Finding {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Json::from(self).serialize(serializer)
    }
}

/// Serialises sorted findings: causes first, each with the number of its consequences.
///
/// # Errors
/// Those of `serializer`.
pub fn by_cause<S: Serializer>(findings: &[Finding], serializer: S) -> Result<S::Ok, S::Error> {
    let causes = causes(findings);
    let cause_items = causes
        .iter()
        .map(|cause| Json { consequences: cause.consequences.len(), ..Json::from(cause.finding) });
    let consequences = causes.iter().flat_map(|cause| &cause.consequences);
    serializer.collect_seq(cause_items.chain(consequences.map(|finding| Json::from(*finding))))
}

/// Serialises findings in the given order, and omits the field `follows`.
///
/// # Errors
/// Those of `serializer`.
pub fn alone<S: Serializer>(findings: &[Finding], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(findings.iter().map(|finding| Json { follows: None, ..finding.into() }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::finding::Place;

    #[derive(Serialize)]
    struct Report {
        #[serde(serialize_with = "by_cause")]
        findings: Vec<Finding>,
        #[serde(serialize_with = "alone")]
        listed: Vec<Finding>,
    }

    #[test]
    fn a_cause_has_the_number_of_its_consequences_and_they_name_it() {
        let cause = Finding::damage(Code::PageId, Place::Page(4), "it is page 5");
        let follows = Some(Place::Page(4));
        let consequence =
            Finding { follows, ..Finding::warning(Code::PageType, Place::Page(7), "as well") };
        let expected = concat!(
            r#"{"findings":[{"severity":"damage","code":"page-id","where":"page 4","message":"it is page 5","consequences":1},"#,
            r#"{"severity":"warning","code":"page-type","where":"page 7","message":"as well","follows":"page 4"}],"#,
            r#""listed":[{"severity":"warning","code":"page-type","where":"page 7","message":"as well"}]}"#,
        );
        let report =
            Report { findings: vec![cause, consequence.clone()], listed: vec![consequence] };
        assert_eq!(serde_json::to_string(&report).unwrap(), expected);
    }
}
