//! The view of a key space that the conditions and checks of a transaction need.

use std::borrow::Cow;

use super::{Condition, Interval, KeyValues, LeaseKeys};
use crate::{formats::pb::wire::KeyValueRef, keyspace::mvcc::Error};

/// A key space on which the conditions of a transaction, and the permissions of users, are
/// evaluated.
pub(crate) trait Keys {
    /// The latest record of `key`, or `None` if it does not exist.
    fn get(&self, key: &[u8]) -> Result<Option<KeyValueRef<'_>>, Error>;

    /// Whether `condition` holds for every key in `interval`. If there are none, whether it holds
    /// for a missing key.
    fn all(&self, interval: Interval<'_>, condition: &Condition<'_>) -> Result<bool, Error>;

    /// The newest revision.
    fn revision(&self) -> i64;

    /// The revision to which the history is compacted, or −1 if it was never compacted.
    fn compact_revision(&self) -> i64;

    /// The keys attached to `lease`, or `None` if there never were any.
    fn keys_of_lease(&self, lease: i64) -> Result<Option<Cow<'_, LeaseKeys>>, Error>;
}

impl Keys for KeyValues<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<KeyValueRef<'_>>, Error> {
        KeyValues::get(self, key)
    }

    fn all(&self, interval: Interval<'_>, condition: &Condition<'_>) -> Result<bool, Error> {
        KeyValues::all(self, interval, condition)
    }

    fn revision(&self) -> i64 {
        KeyValues::revision(self)
    }

    fn compact_revision(&self) -> i64 {
        KeyValues::compact_revision(self)
    }

    fn keys_of_lease(&self, lease: i64) -> Result<Option<Cow<'_, LeaseKeys>>, Error> {
        Ok(KeyValues::keys_of_lease(self, lease)?.map(Cow::Borrowed))
    }
}
