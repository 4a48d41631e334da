//! Objects, beside real API servers and kubectl.

pub mod kube_answers;
pub mod kube_calls;
pub mod kube_changes;
pub mod kube_check;
pub mod kube_namespace;
pub mod kube_objects;
pub mod kube_releases;
pub mod kube_stores;
pub mod kube_text;
pub mod reapplied;
pub mod tenants;
pub mod undeleted;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    kube_text::trials(suite);
    kube_changes::trials(suite);
    undeleted::trials(suite);
    kube_objects::trials(suite);
    kube_namespace::trials(suite);
    reapplied::trials(suite);
    kube_releases::trials(suite);
    kube_stores::trials(suite);
    tenants::trials(suite);
    kube_answers::trials(suite);
    kube_calls::trials(suite);
    kube_check::trials(suite);
}
