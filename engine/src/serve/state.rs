//! Combines the file with the writes of clients into the state that requests see.

use std::{borrow::Cow, collections::BTreeSet, ops::Range};

use super::{Error, Served, changes::Changes};
use crate::{
    formats::pb::{rpcpb::ResponseHeader, wire::KeyValueRef},
    input::replay::{
        kv::{Condition, Interval, Keys, LeaseKeys},
        lease::Leases,
    },
    keyspace::mvcc::{self, Past},
};

/// The store at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct State<'s> {
    pub served: &'s Served,
    /// `None` if the store does not accept writes.
    pub changes: Option<&'s Changes>,
    /// The last revision of the file that is visible.
    pub last_in_file: i64,
}

impl<'s> State<'s> {
    /// Returns the newest revision.
    pub fn revision(&self) -> i64 {
        self.changes.map_or(self.last_in_file, |changes| changes.revision)
    }

    /// The revision to which the history is compacted, or −1 if it was never compacted.
    pub fn compact_revision(&self) -> i64 {
        let in_file = self.served.versions.compact_revision();
        self.changes.map_or(in_file, |changes| changes.compact_revision)
    }

    /// The header of a response.
    pub fn header(&self) -> ResponseHeader {
        self.served.header_at(self.revision())
    }

    /// The leases, if the store accepts writes.
    pub fn leases(&self) -> Result<&'s Leases, Error> {
        self.changes.map(|changes| &changes.leases).ok_or(Error::ReadOnly)
    }

    /// Resolves a requested revision. As in a server, 0 and less mean the newest one.
    pub fn resolve_revision(&self, revision: i64) -> Result<i64, Error> {
        match if revision <= 0 { self.revision() } else { revision } {
            revision if revision > self.revision() => Err(Error::Future),
            revision if revision < self.compact_revision() => Err(Error::Compacted),
            revision => Ok(revision),
        }
    }

    /// The keys as they were at `revision`; 0 and less mean the newest one.
    pub fn at(&self, revision: i64) -> Result<View<'s>, Error> {
        let (revision, versions) = (self.resolve_revision(revision)?, &self.served.versions);
        let past = versions.at(self.served.key_bucket()?, revision.min(versions.revision()))?;
        Ok(View { state: *self, past, revision })
    }

    /// The keys at the newest revision.
    pub fn latest(&self) -> Result<View<'s>, Error> {
        self.at(0)
    }
}

/// The keys as they were at a revision.
#[derive(Clone, Copy, Debug)]
pub(super) struct View<'s> {
    state: State<'s>,
    /// The keys in the file, without the writes of clients.
    past: Past<'s, 's>,
    revision: i64,
}

impl<'s> View<'s> {
    /// The keys in `interval`.
    pub fn keys(&self, interval: Interval<'_>) -> Result<IntervalKeys<'s>, mvcc::Error> {
        let places = match interval.single() {
            Some(key) => self.past.place_of(key)?,
            None => self.past.places(interval.from(), interval.end())?,
        };
        let changed =
            self.state.changes.map(|changes| changes.changed_keys(interval, self.revision));
        Ok(IntervalKeys { view: *self, places, changed: changed.unwrap_or_default() })
    }

    /// The record of `key`, or `None` if the key does not exist.
    pub fn record(&self, key: &[u8]) -> Result<Option<KeyValueRef<'s>>, mvcc::Error> {
        self.keys(Interval::new(key, &[]))?.records().next().transpose()
    }

    /// The keys that are attached to a lease for which `is_wanted` returns true, in order.
    pub fn leased_keys(
        &self,
        is_wanted: impl Fn(i64) -> bool,
    ) -> Result<Vec<Vec<u8>>, mvcc::Error> {
        let is_wanted = |lease| lease != 0 && is_wanted(lease);
        let changed =
            self.state.changes.map(|changes| changes.changed_keys(Interval::ALL, self.revision));
        let changed = changed.unwrap_or_default();

        let mut keys = Vec::new();
        for record in self.past.leased() {
            let kv = record?.kv;
            let is_changed = changed.binary_search_by_key(&kv.key, |(key, _)| key).is_ok();
            if is_wanted(kv.lease) && !is_changed {
                keys.push(kv.key.to_vec());
            }
        }

        let written =
            changed.iter().filter_map(|(_, kv)| kv.as_ref()).filter(|kv| is_wanted(kv.lease));
        keys.extend(written.map(|kv| kv.key.to_vec()));
        keys.sort_unstable();
        Ok(keys)
    }
}

impl Keys for View<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<KeyValueRef<'_>>, mvcc::Error> {
        self.record(key)
    }

    fn all(&self, interval: Interval<'_>, condition: &Condition<'_>) -> Result<bool, mvcc::Error> {
        let mut is_empty = true;
        for kv in self.keys(interval)?.records() {
            is_empty = false;
            let kv = kv?;
            let stored_value = if condition.compares_values() { kv.value } else { &[] };
            let value = &self.state.served.values().get(stored_value)?;
            if !condition.holds_for(&KeyValueRef { value, ..kv }) {
                return Ok(false);
            }
        }
        Ok(!is_empty || condition.holds_for_missing_key())
    }

    fn revision(&self) -> i64 {
        self.revision
    }

    fn compact_revision(&self) -> i64 {
        self.state.compact_revision()
    }

    fn keys_of_lease(&self, lease: i64) -> Result<Option<Cow<'_, LeaseKeys>>, mvcc::Error> {
        let attached = self.leased_keys(|attached_to| attached_to == lease)?;
        let keys = attached.iter().cloned().collect::<BTreeSet<_>>();
        Ok(Some(Cow::Owned(LeaseKeys { keys, attached })))
    }
}

/// The keys of an interval, from the file and from the writes of clients.
#[derive(Debug)]
pub(super) struct IntervalKeys<'s> {
    view: View<'s>,
    /// The positions of the interval's keys in the index of the file.
    places: Range<usize>,
    /// The keys that clients have changed, in order, with their latest version. `None` means that
    /// the key was deleted.
    changed: Vec<(&'s [u8], Option<KeyValueRef<'s>>)>,
}

impl<'s> IntervalKeys<'s> {
    /// Counts the keys in the file, and corrects the result for those that clients have changed.
    pub fn count(&self) -> Result<usize, mvcc::Error> {
        let View { state: State { served, .. }, past, revision } = self.view;
        let file_revision = revision.min(served.versions.revision());
        let mut count = served
            .key_counts
            .count(file_revision, self.places.clone(), |places| past.count(places));
        for (key, kv) in &self.changed {
            count = count.saturating_sub(usize::from(past.get(key)?.is_some()));
            count = count.saturating_add(usize::from(kv.is_some()));
        }
        Ok(count)
    }

    /// Merges the file's records with the changed ones, in key order. A changed key replaces or
    /// hides the file's record. The file is read as you iterate.
    pub fn records(&self) -> impl Iterator<Item = Result<KeyValueRef<'s>, mvcc::Error>> {
        let in_file = self.view.past.records(self.places.clone()).map(|record| Ok(record?.kv));
        let mut in_file = in_file.peekable();
        let mut changed = self.changed.iter().peekable();
        std::iter::from_fn(move || {
            loop {
                let Some((key, written)) = changed.peek() else { return in_file.next() };
                match in_file.peek() {
                    Some(Ok(kv)) if kv.key == *key => {
                        in_file.next();
                    }
                    Some(Ok(kv)) if kv.key > *key => {}
                    Some(_) => return in_file.next(),
                    None => {}
                }
                let written = *written;
                changed.next();
                if written.is_some() {
                    return written.map(Ok);
                }
            }
        })
    }
}
