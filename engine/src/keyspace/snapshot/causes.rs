//! Determines which findings of `verify` follow from others.

use std::collections::BTreeMap;

use crate::{
    base::finding::{Code, Finding, Place, Severity},
    keyspace::schema::bucket,
};

/// Findings of the page check that do not affect the trees.
const NON_TREE_CODES: [Code; 6] = [
    Code::Freelist,
    Code::FreelistEntry,
    Code::AlreadyFreed,
    Code::ReachableFreed,
    Code::UnreachableUnfreed,
    Code::MoreFindings,
];

/// Returns the place of the first finding of the page check that can hide records or make them
/// unreadable.
pub(super) fn tree_damage(findings: &[Finding]) -> Option<&Place> {
    let first = findings.iter().find(|finding| {
        finding.severity == Severity::Damage
            && finding.follows.is_none()
            && !NON_TREE_CODES.contains(&finding.code)
    });
    first.map(|finding| &finding.place)
}

/// Returns the place of the first damage in the bucket `lease`.
pub(super) fn lease_damage(findings: &[Finding]) -> Option<&Place> {
    let damage = findings.iter().filter(|finding| finding.severity == Severity::Damage);
    let mut places = damage.map(|finding| &finding.place);
    places.find(|place| matches!(place, Place::Record { bucket: bucket::LEASE, .. }))
}

/// Marks all damage among `findings`, and missing leases, as a consequence of the finding at
/// `cause`.
pub(super) fn link_all(findings: &mut [Finding], cause: &Place) {
    let explained = findings.iter_mut().filter(|finding| {
        finding.severity == Severity::Damage || finding.code == Code::LeaseMissing
    });
    explained.for_each(|finding| finding.follows = Some(cause.clone()));
}

/// Links findings of the key space to their causes. An invalid generation follows from the last
/// revision gap or undecodable record before it. Missing leases follow from damage in bucket
/// `lease`.
pub(super) fn link_history(findings: &mut [Finding], lease_damage: Option<&Place>) {
    // Map each place with lost records to the place of its first cause.
    let missing =
        findings.iter().filter(|gap| matches!(gap.code, Code::Undecodable | Code::RevisionGap));
    let missing: BTreeMap<Place, Place> = missing
        .filter(|finding| matches!(finding.place, Place::Revision { .. }))
        .map(|gap| (gap.place.clone(), gap.follows.clone().unwrap_or_else(|| gap.place.clone())))
        .collect();

    for finding in findings {
        match finding.code {
            Code::Generation => {
                let before = missing.range(..=&finding.place).next_back();
                finding.follows = before.map(|(_, cause)| cause.clone());
            }
            Code::LeaseMissing => finding.follows = lease_damage.cloned(),
            _ => {}
        }
    }
}
