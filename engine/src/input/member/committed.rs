//! Reports how much of an opened state is known to be committed.

use serde::Serialize;

use super::Opened;
use crate::keyspace::{mvcc::KeySpace, schema::Store};

/// How much of the state the member's own files prove to be committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Committed {
    /// Number of included entries that are not known to be committed. Always 0 for a file, and for a member that is the
    /// only voter.
    pub entries_uncommitted: u64,
    /// The newest revision that is known to be committed, or `None` if the database cannot be read.
    pub revision_committed: Option<i64>,
}

impl Committed {
    /// Whether a change at revision `main` comes from an entry that is not known to be committed.
    pub fn lacks(&self, main: i64) -> bool {
        self.entries_uncommitted > 0 && self.revision_committed.is_some_and(|known| main > known)
    }
}

impl Opened {
    /// How much of the state is known to be committed.
    pub fn committed(&self) -> Committed {
        if let Some(committed) = self.losses().and_then(|losses| losses.committed) {
            return committed;
        }
        if let Some(report) = self.report() {
            return Committed {
                entries_uncommitted: report.entries_uncommitted(),
                revision_committed: Some(report.revision_committed),
            };
        }
        let revision_committed = self.known_revisions().map(|(current, _)| current);
        let of_whole = self.copied_from().map(|whole| whole.committed());
        of_whole
            .filter(|whole| revision_committed.is_some_and(|revision| whole.lacks(revision)))
            .unwrap_or(Committed { entries_uncommitted: 0, revision_committed })
    }

    /// The current and the compacted revision, if the key space can be opened. They are read only once.
    pub(crate) fn known_revisions(&self) -> Option<(i64, i64)> {
        *self.revisions.get_or_init(|| {
            let space = KeySpace::open(&Store::new(self.database().ok()?)).ok()?;
            Some((space.current_revision(), space.compact_revision()))
        })
    }
}
