//! Finds holes in the history of a key. etcd counts the puts of each key in its `version`, so a lost record leaves a jump.

use std::hash::BuildHasher as _;

use hashbrown::{DefaultHashBuilder, HashTable, hash_table::Entry};

use super::past::Merged;
use crate::keyspace::mvcc::Record;

/// The place of a put in the history of its key. A number is 0 if it is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyVersion {
    create_revision: i64,
    version: i64,
}

impl KeyVersion {
    pub(crate) fn of(put: &Record<'_>) -> Self {
        Self { create_revision: put.kv.create_revision, version: put.kv.version }
    }

    pub(crate) fn is_known(self) -> bool {
        self.create_revision > 0 && self.version > 0
    }
}

/// The last version of a key. The hash is kept so that a growing table does not read every key from the file again.
struct LastVersion<'a> {
    hash: u64,
    key: &'a [u8],
    version: KeyVersion,
}

/// Follows the versions of keys through a list of changes.
pub(crate) struct Versions<'a> {
    last_of: HashTable<LastVersion<'a>>,
    hasher: DefaultHashBuilder,
    compact_revision: i64,
    /// The first revision of the list, if it does not begin with the first record.
    from: Option<i64>,
}

impl<'a> Versions<'a> {
    pub(crate) fn new(compact_revision: i64, from: Option<i64>) -> Self {
        Self {
            last_of: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            compact_revision,
            from,
        }
    }

    /// Takes the next change, and returns the minimum number of versions that are missing directly before it.
    pub(crate) fn missing_before(&mut self, change: &Merged<'_, 'a>) -> u64 {
        let record = &change.record;
        if !change.took_effect() {
            self.replace(record.kv.key, Some(KeyVersion::default()));
            return 0;
        }
        let previous =
            self.replace(record.kv.key, (!record.key.tombstone).then(|| KeyVersion::of(record)));
        match self.from {
            _ if !change.is_stored => missing_versions(previous, record, i64::MAX),
            Some(from) => missing_versions(previous, record, from),
            None => missing_from_db(previous, record, self.compact_revision),
        }
    }

    /// Records the new `version` of `key`, which is `None` after a deletion, and returns the previous one.
    fn replace(&mut self, key: &'a [u8], version: Option<KeyVersion>) -> Option<KeyVersion> {
        let hash = self.hasher.hash_one(key);
        let entry =
            self.last_of.entry(hash, |last| last.hash == hash && last.key == key, |last| last.hash);
        let (previous, place) = match entry {
            Entry::Occupied(entry) => {
                let (last, place) = entry.remove();
                (Some(last.version), place)
            }
            Entry::Vacant(place) => (None, place),
        };
        if let Some(version) = version {
            place.insert(LastVersion { hash, key, version });
        }
        previous
    }
}

/// Returns the minimum number of records that are missing directly before `record`. `previous` is the key's last record, unless
/// that is a deletion. The records up to revision `complete_after` are not expected, because they are compacted or were not read.
pub(crate) fn missing_versions(
    previous: Option<KeyVersion>,
    record: &Record<'_>,
    complete_after: i64,
) -> u64 {
    let own = KeyVersion::of(record);
    if record.key.tombstone || !own.is_known() || previous.is_some_and(|it| !it.is_known()) {
        return 0;
    }
    let missing = match previous {
        Some(previous) if previous.create_revision == own.create_revision => {
            own.version.saturating_sub(previous.version).saturating_sub(1)
        }
        // The deletion is missing too.
        Some(_) => own.version,
        None if own.create_revision > complete_after => own.version.saturating_sub(1),
        None => 0,
    };
    u64::try_from(missing).unwrap_or_default()
}

/// Like [`missing_versions`], if all records of the db were read. A compaction keeps the last version of each key that exists.
pub(crate) fn missing_from_db(
    previous: Option<KeyVersion>,
    record: &Record<'_>,
    compact_revision: i64,
) -> u64 {
    let needs_previous = record.kv.version > 1 && record.key.revision.main > compact_revision;
    let missing = missing_versions(previous, record, compact_revision);
    missing.max(u64::from(needs_previous && previous.is_none()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        formats::pb::wire::KeyValueRef,
        keyspace::schema::{RecordKey, Revision},
    };

    fn put(main: i64, create_revision: i64, version: i64) -> Record<'static> {
        let key = RecordKey { revision: Revision { main, sub: 0 }, tombstone: false };
        Record { key, kv: KeyValueRef { create_revision, version, ..KeyValueRef::default() } }
    }

    #[test]
    fn a_jump_counts_unless_a_compaction_explains_it() {
        let first = Some(KeyVersion::of(&put(5, 5, 1)));
        assert_eq!(missing_from_db(first, &put(9, 5, 2), -1), 0);
        assert_eq!(missing_from_db(first, &put(9, 5, 4), -1), 2);
        assert_eq!(missing_from_db(first, &put(9, 9, 1), -1), 1);
        assert_eq!(missing_from_db(None, &put(9, 5, 3), -1), 2);
        assert_eq!(missing_from_db(None, &put(9, 5, 3), 8), 1);
        assert_eq!(missing_from_db(None, &put(9, 5, 3), 9), 0);
    }
}
