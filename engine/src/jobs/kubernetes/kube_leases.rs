//! Decides from the db alone whether an object expired with its lease, or a client deleted it.
//!
//! The end of a lease removes all its keys in one revision. An API server deletes one key in each
//! revision.

use std::collections::HashMap;

use super::{kube_changes::Verb, kube_store::Store};
use crate::{
    input::member::Opened,
    keyspace::{
        mvcc::Record,
        schema::{self, small},
    },
};

/// What the records show about the lifetimes of leases.
#[derive(Debug, Default)]
pub(super) struct LeaseLifetimes {
    /// The last revision at which each lease is known to have existed.
    last_seen: HashMap<i64, i64>,
    /// The revisions that removed several keys, each with the lease if all these keys had the same.
    removed_together: HashMap<i64, Option<i64>>,
}

impl LeaseLifetimes {
    /// Reads all records on the calling thread. Returns `None` if one of them is damaged.
    pub(super) fn read(store: &Store<'_>) -> Option<Self> {
        let records = store.space.bucket()?.items().map(|item| Record::decode(&item.ok()?).ok());
        Self::of(records, existing_leases(store.input).unwrap_or_default())
    }

    /// Follows the lease of each key through `records`. `existing` has the leases that exist after
    /// the last record.
    fn of<'r>(
        records: impl Iterator<Item = Option<Record<'r>>>,
        existing: Vec<i64>,
    ) -> Option<Self> {
        let mut leases = Self::default();
        let mut lease_by_key: HashMap<&[u8], i64> = HashMap::new();
        let mut last_removal = None;
        for record in records {
            let Record { key, kv } = record?;
            let revision = key.revision.main;
            let former_lease = match kv.lease {
                0 => lease_by_key.remove(kv.key),
                lease => lease_by_key.insert(kv.key, lease),
            };
            leases.last_seen.extend(former_lease.map(|lease| (lease, revision)));
            if !key.tombstone {
                continue;
            }

            if let Some((last, lease)) = last_removal.replace((revision, former_lease))
                && last == revision
            {
                let shared = leases.removed_together.entry(revision).or_insert(lease);
                if *shared != former_lease {
                    *shared = None;
                }
            }
        }

        let existing = lease_by_key.into_values().chain(existing);
        leases.last_seen.extend(existing.map(|lease| (lease, i64::MAX)));
        Some(leases)
    }

    /// Returns why `revision` removed a key that was attached to `lease`. If the lease existed
    /// afterwards, a client deleted the key. If several keys of that lease and no others were
    /// removed at once, the lease expired.
    pub(super) fn removal_cause(&self, revision: i64, lease: i64) -> Verb {
        if self.last_seen.get(&lease).is_some_and(|last| *last > revision) {
            return Verb::Delete;
        }
        match self.removed_together.get(&revision) {
            Some(Some(_)) => Verb::Expire,
            Some(None) => Verb::Delete,
            None => Verb::Remove,
        }
    }
}

/// Returns the leases that exist after the last revision; `None` if the input does not say.
fn existing_leases(input: &Opened) -> Option<Vec<i64>> {
    // Delta snapshots do not record the end of a lease.
    if input.has_applied_deltas() {
        return None;
    }
    let store = schema::Store::new(input.database().ok()?);
    Some(small::leases(&store).ok()?.records.iter().map(|lease| lease.id).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        formats::pb::wire::KeyValueRef,
        keyspace::schema::{RecordKey, Revision},
    };

    /// Each change has a revision, a key, and the lease of a put.
    fn leases(changes: &[(i64, &'static str, Option<i64>)], existing: &[i64]) -> LeaseLifetimes {
        let record = |(main, key, lease): &(i64, &'static str, Option<i64>)| {
            let kv = KeyValueRef {
                key: key.as_bytes(),
                lease: lease.unwrap_or_default(),
                ..KeyValueRef::default()
            };
            let revision = Revision { main: *main, sub: 0 };
            Some(Record { key: RecordKey { revision, tombstone: lease.is_none() }, kv })
        };
        LeaseLifetimes::of(changes.iter().map(record), existing.to_vec()).unwrap()
    }

    #[test]
    fn only_the_joint_end_of_the_last_keys_of_a_lease_is_an_expiry() {
        let puts = [(2, "a", Some(7)), (3, "b", Some(7)), (4, "c", Some(7)), (5, "d", Some(8))];
        let ends = [(6, "a", None), (7, "b", None), (7, "c", None), (8, "d", None)];
        let all = [puts, ends].concat();
        let causes = |leases: LeaseLifetimes| {
            [leases.removal_cause(6, 7), leases.removal_cause(7, 7), leases.removal_cause(8, 8)]
        };
        assert_eq!(causes(leases(&all, &[])), [Verb::Delete, Verb::Expire, Verb::Remove]);
        assert_eq!(causes(leases(&all, &[7, 8])), [Verb::Delete; 3]);
    }
}
