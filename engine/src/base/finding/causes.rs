//! Groups findings by their cause.

use std::collections::BTreeMap;

use super::{place::Place, report::Finding};

/// A finding and those that follow from it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cause<'f> {
    /// The finding that explains the others.
    pub finding: &'f Finding,
    /// The findings that it explains, in the order of the input.
    pub consequences: Vec<&'f Finding>,
}

/// Groups sorted `findings` by cause, so that each problem becomes one item.
///
/// If the cause of a finding is not in the list, the finding becomes an item of its own.
pub fn causes(findings: &[Finding]) -> Vec<Cause<'_>> {
    let mut causes: Vec<Cause<'_>> = Vec::new();
    let mut index_by_place: BTreeMap<&Place, usize> = BTreeMap::new();
    for finding in findings {
        match finding.follows.as_ref().and_then(|place| index_by_place.get(place)) {
            Some(index) => {
                if let Some(cause) = causes.get_mut(*index) {
                    cause.consequences.push(finding);
                }
            }
            None => {
                index_by_place.entry(&finding.place).or_insert(causes.len());
                causes.push(Cause { finding, consequences: Vec::new() });
            }
        }
    }
    causes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::finding::{Code, sort};

    fn following(place: u64, cause: u64) -> Finding {
        Finding {
            follows: Some(Place::Page(cause)),
            ..Finding::damage(Code::PageType, Place::Page(place), "as well")
        }
    }

    #[test]
    fn consequences_stand_with_their_cause() {
        let mut findings = vec![
            following(9, 4),
            following(8, 4),
            following(7, 6),
            Finding::damage(Code::PageId, Place::Page(4), "it is not page 4"),
        ];
        sort(&mut findings);
        let causes = causes(&findings);
        let shown: Vec<(&Place, usize)> =
            causes.iter().map(|cause| (&cause.finding.place, cause.consequences.len())).collect();
        // Nothing was found at page 6.
        assert_eq!(shown, [(&Place::Page(4), 2), (&Place::Page(7), 0)]);
    }
}
