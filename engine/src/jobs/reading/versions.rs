//! Finds holes in the history of a key. etcd counts the puts of each key in its `version`, so a
//! lost record leaves a jump.

use std::hash::BuildHasher as _;

use hashbrown::{DefaultHashBuilder, HashTable, hash_table::Entry};

use super::past::MergedChange;
use crate::keyspace::mvcc::Record;

/// The place of a put in the history of its key. A number is 0 if it is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyVersion {
    create_revision: i64,
    version: i64,
}

impl KeyVersion {
    const UNKNOWN: Self = Self { create_revision: 0, version: 0 };

    pub(crate) fn from_put(put: &Record<'_>) -> Self {
        Self { create_revision: put.kv.create_revision, version: put.kv.version }
    }

    fn of_put_if_known(record: &Record<'_>) -> Option<Self> {
        let version = Self::from_put(record);
        (!record.key.tombstone && version.is_known()).then_some(version)
    }

    fn count_earlier_puts(self) -> u64 {
        u64::try_from(self.version.saturating_sub(1)).unwrap_or_default()
    }

    pub(crate) fn is_known(self) -> bool {
        self.create_revision > 0 && self.version > 0
    }
}

/// The last version of a key. The hash is kept so that a growing table does not read every key from
/// the file again.
struct LastVersion<'a> {
    hash: u64,
    key: &'a [u8],
    version: KeyVersion,
}

/// Follows the versions of keys through a list of changes.
pub(crate) struct VersionGapDetector<'a> {
    last_versions: HashTable<LastVersion<'a>>,
    hasher: DefaultHashBuilder,
    compact_revision: i64,
    /// The first revision of the list, if it does not begin with the first record.
    scan_start_revision: Option<i64>,
}

impl<'a> VersionGapDetector<'a> {
    pub(crate) fn new(compact_revision: i64, scan_start_revision: Option<i64>) -> Self {
        Self {
            last_versions: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            compact_revision,
            scan_start_revision,
        }
    }

    /// Takes the next change, and returns the minimum number of versions that are missing directly
    /// before it.
    pub(crate) fn count_versions_missing_before(&mut self, change: &MergedChange<'_, 'a>) -> u64 {
        let record = &change.record;
        if !change.certainly_took_effect() {
            self.replace_last_version(record.kv.key, Some(KeyVersion::UNKNOWN));
            return 0;
        }

        let version = if record.key.tombstone { None } else { Some(KeyVersion::from_put(record)) };
        let previous = self.replace_last_version(record.kv.key, version);

        if !change.is_in_db {
            // The first versions of a key may be older than the WAL.
            return previous.map_or(0, |previous| count_missing_between(previous, record));
        }
        match self.scan_start_revision {
            Some(scan_start_revision) => {
                count_missing_versions(previous, record, scan_start_revision)
            }
            None => count_missing_in_db(previous, record, self.compact_revision),
        }
    }

    /// Records the new `version` of `key`, which is `None` after a deletion, and returns the
    /// previous one.
    fn replace_last_version(
        &mut self,
        key: &'a [u8],
        version: Option<KeyVersion>,
    ) -> Option<KeyVersion> {
        let hash = self.hasher.hash_one(key);
        let entry = self.last_versions.entry(
            hash,
            |last| last.hash == hash && last.key == key,
            |last| last.hash,
        );

        let (previous, slot) = match entry {
            Entry::Occupied(entry) => {
                let (last, slot) = entry.remove();
                (Some(last.version), slot)
            }
            Entry::Vacant(slot) => (None, slot),
        };
        if let Some(version) = version {
            slot.insert(LastVersion { hash, key, version });
        }
        previous
    }
}

/// Returns the minimum number of records that are missing directly before `record`. `previous` is
/// the key's last record, unless that is a deletion. The records up to revision
/// `history_complete_after` are not expected, because they are compacted or were not read.
pub(crate) fn count_missing_versions(
    previous: Option<KeyVersion>,
    record: &Record<'_>,
    history_complete_after: i64,
) -> u64 {
    if let Some(previous) = previous {
        return count_missing_between(previous, record);
    }
    let Some(current) = KeyVersion::of_put_if_known(record) else { return 0 };

    let are_all_versions_expected = current.create_revision > history_complete_after;
    if are_all_versions_expected { current.count_earlier_puts() } else { 0 }
}

/// Returns the minimum number of records between the `previous` put of a key and `record`. If
/// the key was created again, that includes the tombstone.
fn count_missing_between(previous: KeyVersion, record: &Record<'_>) -> u64 {
    const LOST_TOMBSTONE: u64 = 1;

    let Some(current) = KeyVersion::of_put_if_known(record) else { return 0 };
    if !previous.is_known() {
        return 0;
    }

    let was_key_recreated = previous.create_revision != current.create_revision;
    if was_key_recreated {
        LOST_TOMBSTONE + current.count_earlier_puts()
    } else {
        let skipped_versions = current.version.saturating_sub(previous.version).saturating_sub(1);
        u64::try_from(skipped_versions).unwrap_or_default()
    }
}

/// Like [`count_missing_versions`], if all records of the db were read. A compaction keeps the last
/// version of each key that exists.
pub(crate) fn count_missing_in_db(
    previous: Option<KeyVersion>,
    record: &Record<'_>,
    compact_revision: i64,
) -> u64 {
    let expects_previous = record.kv.version > 1 && record.key.revision.main > compact_revision;
    let is_previous_lost = expects_previous && previous.is_none();

    let missing = count_missing_versions(previous, record, compact_revision);
    if is_previous_lost { missing.max(1) } else { missing }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        formats::pb::wire::KeyValueRef,
        keyspace::schema::{RecordKey, Revision},
    };

    fn put(revision: i64, create_revision: i64, version: i64) -> Record<'static> {
        let key = RecordKey { revision: Revision { main: revision, sub: 0 }, tombstone: false };
        Record { key, kv: KeyValueRef { create_revision, version, ..KeyValueRef::default() } }
    }

    #[test]
    fn a_jump_counts_unless_a_compaction_explains_it() {
        const NEVER_COMPACTED: i64 = -1;
        let first_version = Some(KeyVersion::from_put(&put(5, 5, 1)));
        let version_at_revision_9 = |version| put(9, 5, version);
        let recreated_key = put(9, 9, 1);

        assert_eq!(
            count_missing_in_db(first_version, &version_at_revision_9(2), NEVER_COMPACTED),
            0
        );
        assert_eq!(
            count_missing_in_db(first_version, &version_at_revision_9(4), NEVER_COMPACTED),
            2
        );
        assert_eq!(count_missing_in_db(first_version, &recreated_key, NEVER_COMPACTED), 1);

        let only_record = version_at_revision_9(3);
        for (compact_revision, expected) in [(NEVER_COMPACTED, 2), (8, 1), (9, 0)] {
            assert_eq!(count_missing_in_db(None, &only_record, compact_revision), expected);
        }
    }
}
