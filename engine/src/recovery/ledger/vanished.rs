//! Finds the keys of an earlier db that the state lacks, although no entry can have deleted them.
//!
//! This needs no outcome of any request, so it also holds where servers may have refused some.

use std::collections::{BTreeMap, BTreeSet};

use super::{align::deletes, log_entries::request, records::each_live, stored::Stored};
use crate::{
    base::collections::CollectTree,
    base::progress::Progress,
    formats::bolt::Bucket,
    formats::pb::{requestpb::KeyWrite, wire::EntryRef},
    keyspace::mvcc::{Error, KeyIndex, Record},
};

/// The keys that the db `old` has at `old_revision` and the db `new` lacks, although none of the WAL `entries` deletes them or revokes a
/// lease that they had.
///
/// `has_all_entries` says whether these are all entries between both dbs. If not, an unknown entry may have deleted any key. Then a key
/// only counts if its record would lie on an empty leaf page of `new`, which is a sign of damage.
pub fn vanished<'a>(
    old: &Stored<'a>,
    old_revision: i64,
    entries: &[EntryRef<'_>],
    has_all_entries: bool,
    new: &Stored<'a>,
    progress: &dyn Progress,
) -> Result<BTreeSet<Vec<u8>>, Error> {
    let suspect_ranges =
        if has_all_entries { vec![(0, i64::MAX)] } else { ranges_of_empty_leaves(new)? };
    if suspect_ranges.is_empty() {
        return Ok(BTreeSet::new());
    }
    let new_keys = KeyIndex::build(new.space.bucket(), i64::MAX, progress)?;
    // Each missing key, with all leases that it may have had.
    let mut missing_keys = BTreeMap::new();
    each_live(
        &KeyIndex::build(old.space.bucket(), old_revision, progress)?,
        |Record { kv, .. }| {
            let range = suspect_ranges
                .get(suspect_ranges.partition_point(|(_, last)| *last < kv.mod_revision));
            if range.is_some_and(|(first, _)| *first <= kv.mod_revision)
                && new_keys.get(kv.key)?.is_none()
            {
                missing_keys.insert(kv.key.to_vec(), vec![kv.lease]);
            }
            Ok(())
        },
    )?;
    let mut revoked = BTreeSet::new();
    for request in entries.iter().filter_map(request) {
        progress.go_on()?;
        revoked.extend(request.lease_revoke.as_ref().map(|it| it.id).filter(|id| *id != 0));
        for write in request.writes() {
            match write {
                KeyWrite::Put(put) => {
                    if let Some(leases) = missing_keys.get_mut(&put.key) {
                        leases.push(put.lease);
                    }
                }
                KeyWrite::Delete(delete) => {
                    let keys = missing_keys.range(delete.key.clone()..).map(|(key, _)| key.clone());
                    for key in Vec::from_iter(keys.take_while(|key| deletes(delete, key))) {
                        missing_keys.remove(&key);
                    }
                }
            }
        }
    }
    missing_keys.retain(|_, leases| !leases.iter().any(|id| revoked.contains(id)));
    Ok(missing_keys.into_keys().collect_set())
}

/// For each run of empty leaf pages in the bucket `key` of `db`, the revisions of the records before and after it. bbolt never keeps an
/// empty leaf beside others, so records in that range may be lost. A run at the end reaches up to `i64::MAX`.
fn ranges_of_empty_leaves(db: &Stored<'_>) -> Result<Vec<(i64, i64)>, Error> {
    let (mut ranges, mut previous_revision, mut follows_empty_leaf) = (Vec::new(), 0, false);
    for leaf in db.space.bucket().map(Bucket::leaves).into_iter().flatten() {
        let leaf = leaf?;
        let revision_at =
            |position: usize| Ok::<_, Error>(Record::key_of(&leaf.item(position)?)?.revision.main);
        let Some(last) = leaf.count().checked_sub(1) else {
            follows_empty_leaf = true;
            continue;
        };
        if std::mem::take(&mut follows_empty_leaf) {
            ranges.push((previous_revision, revision_at(0)?));
        }
        previous_revision = revision_at(last)?;
    }
    if follows_empty_leaf && previous_revision > 0 {
        ranges.push((previous_revision, i64::MAX));
    }
    Ok(ranges)
}
