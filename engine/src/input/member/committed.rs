//! Reports how much of an opened state is known to be committed.

use serde::Serialize;

use super::Opened;
use crate::keyspace::{mvcc::KeySpace, schema::Store};

/// The revisions between which a key space can be read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RevisionBounds {
    pub current: i64,
    pub compacted: i64,
}

impl RevisionBounds {
    pub fn from_key_space(key_space: &KeySpace<'_>) -> Self {
        Self { current: key_space.current_revision(), compacted: key_space.compact_revision() }
    }
}

/// Says how much of the state the member's own files prove to be committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Committed {
    /// Number of included entries that are not known to be committed. Always 0 for a file, and for
    /// a member that is the only voter.
    pub entries_uncommitted: u64,
    /// The newest revision that is known to be committed, or `None` if the database cannot be read.
    pub revision_committed: Option<i64>,
}

impl Committed {
    /// Returns whether a change at `revision` comes from an entry that is not known to be
    /// committed.
    pub fn lacks(&self, revision: i64) -> bool {
        self.entries_uncommitted > 0
            && self.revision_committed.is_some_and(|last_committed| revision > last_committed)
    }
}

impl Opened {
    /// Returns how much of the state is known to be committed.
    pub fn committed(&self) -> Committed {
        let known_from_salvage = self.losses().and_then(|salvage_report| salvage_report.committed);
        if let Some(committed) = known_from_salvage {
            return committed;
        }
        if let Some(wal_replay) = self.wal_replay() {
            return Committed {
                entries_uncommitted: wal_replay.entries_uncommitted(),
                revision_committed: Some(wal_replay.revision_committed),
            };
        }

        let revision = self.known_current_revision();
        if let Some(original) = self.original_with_later_revisions() {
            let original_committed = original.committed();
            let includes_uncommitted =
                revision.is_some_and(|revision| original_committed.lacks(revision));
            if includes_uncommitted {
                // The copy has no entries to count, so the count of the original is an upper bound.
                return original_committed;
            }
        }
        Committed { entries_uncommitted: 0, revision_committed: revision }
    }

    pub(crate) fn known_current_revision(&self) -> Option<i64> {
        self.known_revisions().map(|revisions| revisions.current)
    }

    /// The current and the compacted revision, if the key space can be opened. They are read only
    /// once.
    pub(crate) fn known_revisions(&self) -> Option<RevisionBounds> {
        *self.cached_revisions.get_or_init(|| {
            let keyspace = KeySpace::open(&Store::new(self.database().ok()?)).ok()?;
            Some(RevisionBounds::from_key_space(&keyspace))
        })
    }
}
