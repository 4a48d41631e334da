//! Recognises a redacted copy by its mark, which `docs/marks.md` describes.

use super::Store;
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    base::limits::Limits,
    formats::bolt::Db,
};

/// The sequence number of the root bucket in a redacted copy. It is part of the meta pages, etcd
/// does not use it, and `save`, `convert`, `compact` and `restore` keep it.
pub(crate) const MARK: u64 = u64::from_le_bytes(*b"REDACTED");

/// Whether the file that begins with `head` has the mark.
pub(crate) fn is_marked(head: &[u8]) -> bool {
    Db::from_bytes(head, Limits::default()).is_ok_and(|db| db.meta().sequence == MARK)
}

/// Whether the values of `store` were redacted.
pub(crate) fn is_redacted(store: &Store<'_>) -> bool {
    store.db().meta().sequence == MARK
}

/// Returns a finding that says that the data is redacted. `subject` names the data in the message.
pub(crate) fn finding(severity: Severity, subject: &str) -> Finding {
    let message = format!("{subject} is a redacted copy without the real values, not a backup");
    Finding::new(severity, Code::Redacted, Place::File, message)
}
