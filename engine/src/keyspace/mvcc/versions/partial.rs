//! Builds only the part of an index that one query needs, which takes less time and memory.
//! [`Versions::changes`] finds nothing in such an index.

use super::{Version, Versions};
use crate::{
    base::{parallel, progress::Progress},
    formats::bolt::walk::Subtree,
    keyspace::mvcc::{
        Error, KeyIndex, KeySpace, Record, Scan,
        index::{RecordRef, split_bucket},
    },
};

impl Versions {
    /// Indexes the versions of `key` up to `revision`.
    pub(crate) fn of_one_key(
        space: &KeySpace<'_>,
        key: &[u8],
        revision: i64,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let parts =
            space.bucket().map_or_else(Vec::new, |bucket| split_bucket(bucket, Scan::Parallel).0);
        let versions =
            parallel::try_map(&parts, |part| find_versions(part, key, revision, progress))?
                .concat();

        let starts = if versions.is_empty() { Vec::new() } else { vec![0] };
        let compact_revision = space.compact_revision();
        Ok(Self { versions, starts, leaves: Vec::new(), revision, compact_revision })
    }

    /// Indexes the keys that exist at `revision`, as if the history were compacted to it.
    pub(crate) fn of_one_revision(
        space: &KeySpace<'_>,
        revision: i64,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let index = KeyIndex::build(space.bucket(), revision, progress)?;
        let versions =
            Vec::from_iter(index.sorted_places()?.map(|place| Version { revision, place }));

        let starts = Vec::from_iter(0..versions.len());
        Ok(Self { versions, starts, leaves: Vec::new(), revision, compact_revision: revision })
    }
}

/// Returns the versions of `key` in `part`, up to `last_revision`.
fn find_versions(
    part: &Subtree<'_>,
    key: &[u8],
    last_revision: i64,
    progress: &dyn Progress,
) -> Result<Vec<Version>, Error> {
    let mut versions = Vec::new();
    for leaf in part.leaves() {
        let leaf = leaf?;
        progress.go_on()?;
        leaf.prefetch();

        for item in leaf.items() {
            let item = item?;
            let revision = Record::key_of(&item)?.revision.main;
            if revision > last_revision {
                return Ok(versions);
            }

            let record = Record::decode(&item)?;
            if record.kv.key == key {
                versions.push(Version { revision, place: RecordRef::new(&item, &record) });
            }
        }
    }
    Ok(versions)
}
