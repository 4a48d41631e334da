//! A write transaction. All of its changes have the same main revision.

use prost::Message;

use super::{
    Interval, KeyValues, NewRecord,
    condition::{Bytes, Fields},
};
use crate::{
    formats::pb::{mvccpb::KeyValue, wire::KeyValueRef},
    keyspace::mvcc::Error,
    keyspace::schema::{RecordKey, Revision},
};

/// A write transaction. Its changes are visible immediately. Dropping it ends the transaction.
#[derive(Debug)]
pub struct Write<'k, 'a> {
    keys: &'k mut KeyValues<'a>,
    /// The main revision of the changes.
    main: i64,
    /// The number of changes so far.
    sub: i64,
}

impl<'k, 'a> Write<'k, 'a> {
    pub(super) fn begin(keys: &'k mut KeyValues<'a>) -> Self {
        let main = keys.revision.saturating_add(1);
        Self { keys, main, sub: 0 }
    }

    /// Returns the key space, including the changes of this transaction.
    pub fn view(&self) -> &KeyValues<'a> {
        self.keys
    }

    /// Records that a value of `bytes` bytes will be copied. Returns the total of all copied
    /// values.
    pub(in crate::input::replay) fn add_copied_bytes(&mut self, bytes: usize) -> u64 {
        self.keys.add_copied_bytes(bytes)
    }

    /// Writes a key.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn put(&mut self, key: &[u8], value: &[u8], lease: i64) -> Result<(), Error> {
        let value = if self.keys.keeps_values { value } else { &[] };
        let old = self.keys.get(key)?;
        let old_lease = old.map_or(0, |old| old.lease);
        let record = KeyValueRef { key, value, lease, ..KeyValueRef::default() };
        let record = record.put_over(old.as_ref(), self.main);

        // Clients cannot read the empty key, so it is not counted.
        self.keys.key_count_change += i64::from(old.is_none() && !key.is_empty());
        self.mark_changed(key, old_lease);
        if lease != 0
            && let Some(lease_keys) = self.keys.lease_keys.get_mut()
        {
            lease_keys.entry(lease).or_default().attach(key);
        }
        if let Some(extremes) = self.keys.extremes.get_mut() {
            let numbers = [record.version, record.create_revision, self.main, lease];
            let fields = Fields { numbers, value: Bytes::shared(value) };
            extremes.set(Bytes::shared(key), fields);
        }

        let position = self.append_record(&record, false);
        if self.keys.latest_puts.insert(record.key, position).is_none() {
            self.keys.deleted.remove(key);
            if let Some(sorted_puts) = self.keys.sorted_puts.get_mut() {
                sorted_puts.insert(key.to_vec());
            }
        }
        Ok(())
    }

    /// Deletes the keys in `interval` in order, and returns their number.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn delete(&mut self, interval: Interval<'_>) -> Result<usize, Error> {
        let keys = self.keys.keys(interval)?;
        let deleted = keys.len();
        for key in keys {
            // The old lease is only needed if the keys of leases are being tracked.
            let old_lease = match self.keys.lease_keys.get() {
                Some(_) => self.keys.get(&key)?.map_or(0, |old| old.lease),
                None => 0,
            };

            self.keys.key_count_change -= i64::from(!key.is_empty());
            self.mark_changed(&key, old_lease);
            if let Some(extremes) = self.keys.extremes.get_mut() {
                extremes.remove(&key);
            }

            self.append_record(&KeyValue { key: key.clone(), ..KeyValue::default() }, true);
            self.keys.latest_puts.remove(&key);
            if let Some(sorted_puts) = self.keys.sorted_puts.get_mut() {
                sorted_puts.remove(&key);
            }
            self.keys.deleted.insert(key);
        }
        Ok(deleted)
    }

    /// Records that `key` differs from the db, and detaches it from its old lease.
    fn mark_changed(&mut self, key: &[u8], old_lease: i64) {
        if let Some(unchanged) = self.keys.unchanged.get() {
            unchanged.remove(key);
        }
        if let Some(lease_keys) = self.keys.lease_keys.get_mut()
            && let Some(old) = lease_keys.get_mut(&old_lease)
        {
            old.keys.remove(key);
        }
    }

    /// Adds `record` with the next sub revision, and returns its position among the new records.
    fn append_record(&mut self, record: &KeyValue, tombstone: bool) -> usize {
        let revision = Revision { main: self.main, sub: self.sub };
        self.sub += 1;
        self.keys.revision = self.main;
        self.keys.written.push(NewRecord {
            key: RecordKey { revision, tombstone },
            value: record.encode_to_vec(),
        });
        self.keys.written.len() - 1
    }
}
