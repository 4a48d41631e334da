//! Finds the version directly before each change of an object, in the db or in the WAL.

use std::collections::HashMap;

use crate::{
    jobs::reading::{
        past::MergedChange,
        versions::{KeyVersion, count_missing_in_db, count_missing_versions},
    },
    keyspace::mvcc::Record,
};

/// What is known about the version before a change.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Previous<'a> {
    /// The version directly before the change; `None` if the object did not exist, or that version
    /// is not known.
    pub record: Option<Record<'a>>,
    /// Whether the answer has any earlier version of the object.
    pub is_shown: bool,
    /// Minimum number of versions that are missing, although no compaction removed them.
    pub missing: u64,
}

/// What is remembered about an object from one change to the next.
#[derive(Clone, Copy)]
struct LastChange<'p, 'a> {
    /// The last change that took effect, if it is a put whose value is known.
    put: Option<MergedChange<'p, 'a>>,
    /// Whether a change with an unknown outcome has followed.
    is_in_doubt: bool,
}

/// Remembers the last version of each object while changes are read in order.
pub(super) struct VersionTracker<'p, 'a> {
    last_changes: HashMap<&'a [u8], LastChange<'p, 'a>>,
    compact_revision: i64,
    /// Whether the answer has the changes from the WAL. Otherwise they only precede records whose
    /// history is compacted.
    shows_wal: bool,
}

impl<'p, 'a> VersionTracker<'p, 'a> {
    pub(super) fn new(compact_revision: i64, shows_wal: bool) -> Self {
        Self { last_changes: HashMap::new(), compact_revision, shows_wal }
    }

    /// Returns the version before `change`, and remembers `change` for the object's next one. If it
    /// `is_newest`, no change follows, so its memory is saved.
    pub(super) fn follow(
        &mut self,
        change: &MergedChange<'p, 'a>,
        is_newest: bool,
    ) -> Previous<'a> {
        let key = change.record.kv.key;
        let is_compacted = |revision| revision <= self.compact_revision;
        if !self.shows_wal
            && change
                .wal_only_details()
                .is_some_and(|it| !is_compacted(it.exclusive_min_revision.saturating_add(1)))
        {
            return Previous::default();
        }

        let mut last = self.last_changes.remove(key);
        if !change.certainly_took_effect() {
            self.last_changes
                .insert(key, LastChange { put: last.and_then(|last| last.put), is_in_doubt: true });
        } else if !is_newest && !change.record.key.tombstone {
            let put = Some(*change)
                .filter(|it| it.wal_only_details().is_none_or(|it| !it.is_value_unknown));
            self.last_changes.insert(key, LastChange { put, is_in_doubt: false });
        }

        let is_last_in_db = last.and_then(|last| last.put).is_some_and(|put| put.is_in_db);
        if !self.shows_wal && !is_last_in_db && !is_compacted(change.record.key.revision.main) {
            last = None;
        }
        let is_shown = last.is_some() && (self.shows_wal || is_last_in_db);
        let put = last.and_then(|last| last.put);
        let version = put.map(|put| KeyVersion::from_put(&put.record));
        let is_in_doubt = last.is_some_and(|last| last.is_in_doubt);

        let missing =
            if !change.certainly_took_effect() || is_in_doubt || last.is_some() && !is_shown {
                0
            } else if change.is_in_db {
                count_missing_in_db(version, &change.record, self.compact_revision)
            } else {
                count_missing_versions(version, &change.record, i64::MAX)
            };
        let record = put.filter(|put| missing == 0 && is_adjacent(put, change, is_in_doubt));
        Previous { record: record.map(|put| put.record), is_shown, missing }
    }
}

/// Returns whether no other change of the object lies between `put` and `change`.
fn is_adjacent(
    put: &MergedChange<'_, '_>,
    change: &MergedChange<'_, '_>,
    is_in_doubt: bool,
) -> bool {
    let (earlier, later) = (&put.record.kv, &change.record.kv);
    if later.version == 1 && !change.record.key.tombstone {
        return false;
    }

    // Use the best evidence: the version numbers, then the revision that a transaction compared,
    // and last whether both changes come from one gapless source.
    if [put, change].iter().all(|it| KeyVersion::from_put(&it.record).is_known()) {
        return earlier.create_revision == later.create_revision
            && earlier.version.checked_add(1) == Some(later.version);
    }
    let compared = change.wal_details.and_then(|details| details.required_mod_revision);
    if let Some(compared) = compared.filter(|_| earlier.mod_revision > 0) {
        return compared == earlier.mod_revision;
    }
    let is_contiguous = match (put.wal_details, change.wal_details) {
        (Some(earlier), Some(later)) => earlier.wal_part_index == later.wal_part_index,
        _ => put.is_in_db && change.is_in_db,
    };
    is_contiguous && !is_in_doubt
}
