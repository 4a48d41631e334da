//! Reads the versions of some keys in the next data of a node. They show whether it has the last
//! writes of an old data dir.

use std::collections::{BTreeSet, HashMap};

use super::Write;
use crate::{
    base::{ids::ClusterId, progress::Progress},
    error::Error,
    jobs::Input,
    keyspace::{
        mvcc::{KeySpace, Record},
        schema::{MetaRecords, Store},
    },
};

/// The records of some keys in a state, before its revision is raised and its history is compacted.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Versions {
    /// The cluster that wrote the state, if an input names it.
    pub cluster: Option<ClusterId>,
    /// The revision of the state.
    pub revision: i64,
    /// The oldest revision that it can show.
    pub oldest_revision: i64,
    /// The raft index of the last entry that it contains.
    pub applied: u64,
    /// The versions of each key, in the order of their revisions.
    by_key: HashMap<Vec<u8>, Vec<Version>>,
}

#[derive(Clone, Copy, Debug)]
struct Version {
    revision: i64,
    /// The [`Write::sum`] of its value; `None` for a tombstone.
    value: Option<u64>,
}

impl Versions {
    /// Reads the records of `keys` in one pass.
    pub(super) fn read(
        input: &Input,
        keys: &BTreeSet<Vec<u8>>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let store = Store::new(input.db()?);
        let space = KeySpace::open(&store)?;
        let mut versions = Self {
            revision: space.current_revision(),
            oldest_revision: space.compact_revision().max(1),
            applied: MetaRecords::read(&store)?.0.consistent_index.unwrap_or_default(),
            ..Self::default()
        };
        let Some(bucket) = space.bucket() else { return Ok(versions) };
        if keys.is_empty() {
            return Ok(versions);
        }

        for leaf in bucket.leaves() {
            progress.go_on()?;
            for item in leaf?.items() {
                let Record { key, kv } = Record::decode(&item?)?;
                if !keys.contains(kv.key) {
                    continue;
                }
                let value = if key.tombstone {
                    None
                } else {
                    Some(Write::sum(&input.values().get(kv.value)?))
                };
                let version = Version { revision: key.revision.main, value };
                versions.by_key.entry(kv.key.to_vec()).or_default().push(version);
            }
        }
        Ok(versions)
    }

    /// Returns the `mod_revision` of `key` at `revision`, and the [`Write::sum`] of its value.
    /// Returns `None` if it did not exist.
    pub fn at(&self, key: &[u8], revision: i64) -> Option<(i64, u64)> {
        let last = self.by_key.get(key)?.iter().rfind(|version| version.revision <= revision)?;
        Some((last.revision, last.value?))
    }

    /// Whether the state has any record of `key`.
    pub fn has_record_of(&self, key: &[u8]) -> bool {
        self.by_key.contains_key(key)
    }
}
