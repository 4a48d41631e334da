//! Compares the oldest records of two dbs, which rarely change, to tell a common past from another
//! cluster.

use std::collections::BTreeMap;

use crate::{
    base::ids::StableHasher,
    keyspace::{
        mvcc::{Error, KeySpace, Record, is_readable_by_clients},
        schema::Revision,
    },
};

const SAMPLED_RECORDS: usize = 256;
/// A cluster that has started empty creates fewer records than this in the same way again.
const MIN_RECORDS_BEFORE_FORK: usize = 8;

/// The fingerprints of the oldest records of a db.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordSample {
    records: BTreeMap<Revision, Fingerprint>,
    /// The revision at which each of their keys was created, by the hash of the key.
    creations: BTreeMap<u64, i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fingerprint {
    metadata: u64,
    /// `None` if the value is still compressed.
    value: Option<u32>,
}

/// What two dbs have under the same revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordOverlap {
    /// The same records, up to a point at which they may have diverged.
    Common,
    Conflicting,
    /// No revision is in both samples, but their keys were created in the same way.
    SameCreations,
    /// Compactions have left nothing to compare.
    Disjoint,
}

impl RecordSample {
    pub fn of(keys: &KeySpace<'_>) -> Result<Self, Error> {
        let (mut records, mut creations) = (BTreeMap::new(), BTreeMap::new());
        for item in keys.bucket().into_iter().flat_map(|it| it.items()).take(SAMPLED_RECORDS) {
            let Record { key, kv } = Record::decode(&item?)?;
            if is_readable_by_clients(kv.key) && !key.tombstone {
                let value = keys.value_encoding().decode(kv.value);
                let mut hasher = StableHasher::default();
                hasher.bytes(kv.key);
                creations.insert(hasher.finish(), kv.create_revision);
                hasher.length(value.len_bytes());
                hasher.number(kv.lease.cast_unsigned());
                let fingerprint = Fingerprint { metadata: hasher.finish(), value: value.crc32c() };
                records.insert(key.revision, fingerprint);
            }
        }
        Ok(Self { records, creations })
    }

    pub fn overlap(&self, other: &Self) -> RecordOverlap {
        let are_equal = Vec::from_iter(self.records.iter().filter_map(|(revision, own)| {
            let other = other.records.get(revision)?;
            let values = own.value.zip(other.value);
            Some(own.metadata == other.metadata && values.is_none_or(|(own, other)| own == other))
        }));
        let equal_start = are_equal.iter().take_while(|is_equal| **is_equal).count();
        let rest = &are_equal[equal_start..];
        let is_fork = equal_start >= MIN_RECORDS_BEFORE_FORK && !rest.contains(&true);

        if are_equal.is_empty() && self.has_same_creations(other) {
            RecordOverlap::SameCreations
        } else if are_equal.is_empty() {
            RecordOverlap::Disjoint
        } else if rest.is_empty() || is_fork {
            RecordOverlap::Common
        } else {
            RecordOverlap::Conflicting
        }
    }

    /// Whether most of the keys that both have were created at the same revisions. This outlasts
    /// later writes to these keys.
    fn has_same_creations(&self, other: &Self) -> bool {
        let pairs =
            self.creations.iter().filter_map(|(key, own)| Some(own == other.creations.get(key)?));
        let (same, different): (Vec<bool>, Vec<bool>) = pairs.partition(|is_same| *is_same);
        same.len() > different.len()
    }
}
