//! Finds holes in the history of a key. etcd counts the puts of each key in its `version`, so a lost record leaves a jump.

use crate::keyspace::mvcc::Record;

/// The place of a put in the history of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyVersion {
    create_revision: i64,
    version: i64,
}

impl KeyVersion {
    pub(crate) fn of(put: &Record<'_>) -> Self {
        Self { create_revision: put.kv.create_revision, version: put.kv.version }
    }
}

/// Returns the minimum number of records that are missing directly before `record`. `previous` is the key's last record, unless
/// that is a deletion. The records up to revision `complete_after` are not expected, because they are compacted or were not read.
pub(crate) fn missing_versions(
    previous: Option<KeyVersion>,
    record: &Record<'_>,
    complete_after: i64,
) -> u64 {
    if record.key.tombstone {
        return 0;
    }
    let KeyVersion { create_revision, version } = KeyVersion::of(record);
    let missing = match previous {
        Some(previous) if previous.create_revision == create_revision => {
            version.saturating_sub(previous.version).saturating_sub(1)
        }
        // The deletion is missing too.
        Some(_) => version,
        None if create_revision > complete_after => version.saturating_sub(1),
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
