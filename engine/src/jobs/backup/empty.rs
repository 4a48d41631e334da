//! Warns of a backup that is intact, but useless.

use crate::base::finding::{Code, Finding, Place};

/// Returns a warning if nothing was ever written to a store at this `revision`. A store begins at
/// revision 1, and its first write creates revision 2.
pub(super) fn empty_store_warning(revision: i64) -> Option<Finding> {
    let message = "no key was ever written to this snapshot. The endpoint may be wrong, the data dir may have been wiped, or the \
                   clients may use the v2 API, whose keys are not part of a snapshot";
    (revision <= 1).then(|| Finding::warning(Code::EmptyStore, Place::File, message))
}
