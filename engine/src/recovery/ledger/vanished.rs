//! Finds the keys of an earlier db that the recovered data lacks, although no entry can have
//! deleted them.
//!
//! This needs no outcome of any request, so it also holds where servers may have refused some.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    intact_db::{IntactDb, RevisionRange, revision_of},
    records::for_each_live_key,
    requests::{NO_LEASE, deletes_key},
};
use crate::{
    base::progress::Progress,
    formats::{
        bolt::Bucket,
        pb::{requestpb::KeyWrite, wire::EntryRef},
    },
    keyspace::mvcc::{Error, Record},
};

/// The keys that `old_db` has at `old_revision` and `new_db` lacks, although none of the WAL
/// `entries_between_dbs` deletes them or revokes a lease that they had.
///
/// `are_all_deletions_known` says whether these are all entries between both dbs. If not, an
/// unknown entry may have deleted any key. Then a key only counts if its record would lie on an
/// empty leaf page of `new_db`, which is a sign of damage.
pub fn find_vanished_keys<'a>(
    old_db: &IntactDb<'a>,
    old_revision: i64,
    entries_between_dbs: &[EntryRef<'_>],
    are_all_deletions_known: bool,
    new_db: &IntactDb<'a>,
    progress: &dyn Progress,
) -> Result<BTreeSet<Vec<u8>>, Error> {
    let revisions_to_check = if are_all_deletions_known {
        let all_revisions = RevisionRange { first: 0, last: i64::MAX };
        vec![all_revisions]
    } else {
        revisions_of_empty_leaves(new_db)?
    };
    if revisions_to_check.is_empty() {
        return Ok(BTreeSet::new());
    }

    let new_keys = new_db.latest_key_index(progress)?;
    let mut leases_by_missing_key = BTreeMap::new();
    for_each_live_key(&old_db.key_index_at(old_revision, progress)?, |Record { kv, .. }| {
        if is_in_any_range(&revisions_to_check, kv.mod_revision) && new_keys.get(kv.key)?.is_none()
        {
            leases_by_missing_key.insert(kv.key.to_vec(), vec![kv.lease]);
        }
        Ok(())
    })?;

    remove_possibly_deleted_keys(&mut leases_by_missing_key, entries_between_dbs, progress)?;
    Ok(leases_by_missing_key.into_keys().collect::<BTreeSet<_>>())
}

fn is_in_any_range(sorted_ranges: &[RevisionRange], revision: i64) -> bool {
    let position = sorted_ranges.partition_point(|range| range.last < revision);
    sorted_ranges.get(position).is_some_and(|range| range.first <= revision)
}

/// Removes each key that one of the `entries` may have deleted, directly or by revoking its lease.
/// The values of `leases_by_key` collect all leases that each key may have had.
fn remove_possibly_deleted_keys(
    leases_by_key: &mut BTreeMap<Vec<u8>, Vec<i64>>,
    entries: &[EntryRef<'_>],
    progress: &dyn Progress,
) -> Result<(), Error> {
    let mut revoked_leases = BTreeSet::new();
    for request in entries.iter().filter_map(EntryRef::request) {
        progress.go_on()?;
        if let Some(revoke) = &request.lease_revoke
            && revoke.id != NO_LEASE
        {
            revoked_leases.insert(revoke.id);
        }

        for write in request.writes() {
            match write {
                KeyWrite::Put(put) => {
                    if let Some(leases) = leases_by_key.get_mut(&put.key) {
                        leases.push(put.lease);
                    }
                }
                KeyWrite::Delete(delete) => {
                    let keys_from_start =
                        leases_by_key.range(delete.key.clone()..).map(|(key, _)| key.clone());
                    let deleted_keys =
                        Vec::from_iter(keys_from_start.take_while(|key| deletes_key(delete, key)));
                    for key in deleted_keys {
                        leases_by_key.remove(&key);
                    }
                }
            }
        }
    }

    leases_by_key.retain(|_, leases| !leases.iter().any(|lease| revoked_leases.contains(lease)));
    Ok(())
}

/// For each run of empty leaf pages in the bucket `key` of `db`, the revisions of the records
/// before and after it. bbolt never keeps an empty leaf beside others, so records in that range may
/// be lost. A run at the end reaches up to `i64::MAX`.
fn revisions_of_empty_leaves(db: &IntactDb<'_>) -> Result<Vec<RevisionRange>, Error> {
    let mut ranges = Vec::new();
    let mut previous_revision = 0;
    let mut follows_empty_leaf = false;

    for leaf in db.key_space.bucket().map(Bucket::leaves).into_iter().flatten() {
        let leaf = leaf?;
        let Some(last_position) = leaf.count().checked_sub(1) else {
            follows_empty_leaf = true;
            continue;
        };

        if follows_empty_leaf {
            ranges.push(RevisionRange {
                first: previous_revision,
                last: revision_of(&leaf.item(0)?)?,
            });
            follows_empty_leaf = false;
        }
        previous_revision = revision_of(&leaf.item(last_position)?)?;
    }

    let has_any_record = previous_revision > 0;
    if follows_empty_leaf && has_any_record {
        ranges.push(RevisionRange { first: previous_revision, last: i64::MAX });
    }
    Ok(ranges)
}
