//! Shows the key space at a revision, as a range request would return it.

use std::{
    iter::FusedIterator,
    ops::{Bound, RangeBounds},
    slice,
};

use super::{Error, KeyIndex, KeySpace, Record, is_readable_by_clients};
use crate::base::progress::Progress;

/// The live keys at a revision. Keys and values stay in the file.
#[derive(Debug)]
pub struct View<'a> {
    index: KeyIndex<'a>,
    keys: Vec<&'a [u8]>,
    /// The encoded record of each key.
    records: Vec<&'a [u8]>,
    revision: i64,
}

impl<'a> View<'a> {
    /// Opens the key space at `revision`. `None` and 0 mean the newest revision.
    ///
    /// # Errors
    /// If the revision is compacted or in the future, or if a page or record is damaged.
    pub fn at(
        space: &KeySpace<'a>,
        revision: Option<i64>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let revision = space.readable(revision)?;
        let index = KeyIndex::build(space.bucket(), revision, progress)?;
        let (keys, records) =
            index.sorted_records()?.filter(|(key, _)| is_readable_by_clients(key)).unzip();
        Ok(Self { index, keys, records, revision })
    }

    /// Opens the key space at its newest revision.
    pub(crate) fn latest(space: &KeySpace<'a>, progress: &dyn Progress) -> Result<Self, Error> {
        Self::at(space, None, progress)
    }

    /// Returns the revision of this view.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the keys with the given prefix, in order.
    pub fn keys(&self, prefix: &[u8]) -> &[&'a [u8]] {
        let start = self.keys.partition_point(|key| *key < prefix);
        let rest = self.keys.get(start..).unwrap_or_default();
        let end = rest.partition_point(|key| key.starts_with(prefix));
        rest.get(..end).unwrap_or_default()
    }

    /// Returns all keys, in order.
    pub(crate) fn all_keys(&self) -> &[&'a [u8]] {
        &self.keys
    }

    /// Returns all keys and their records, in order.
    pub(crate) fn all_records(&self) -> Records<'_, 'a> {
        self.records(&self.keys)
    }

    /// Returns the encoded `KeyValue` of each of `keys`, which must be a part of [`View::keys`].
    /// This reads no page.
    pub fn encoded(&self, keys: &[&[u8]]) -> &[&'a [u8]] {
        let start = keys.first().map_or(0, |first| self.count_before(first, false));
        self.records.get(start..start + keys.len()).unwrap_or_default()
    }

    /// Returns the keys in `range` with their records, in order. Records are read one by one, as
    /// you iterate.
    pub fn range<K: AsRef<[u8]>>(&self, range: impl RangeBounds<K>) -> Records<'_, 'a> {
        let position_of = |bound: Bound<&K>, is_start: bool| match bound {
            Bound::Unbounded => None,
            Bound::Included(key) => Some(self.count_before(key.as_ref(), !is_start)),
            Bound::Excluded(key) => Some(self.count_before(key.as_ref(), is_start)),
        };

        let start = position_of(range.start_bound(), true).unwrap_or_default();
        let end = position_of(range.end_bound(), false).unwrap_or(self.keys.len());
        self.records(self.keys.get(start..end).unwrap_or_default())
    }

    /// Returns the keys with the given prefix and their records, in order.
    pub fn prefix(&self, prefix: &[u8]) -> Records<'_, 'a> {
        self.records(self.keys(prefix))
    }

    /// Returns the number of keys before `key`. Counts `key` itself if `included` is set.
    fn count_before(&self, key: &[u8], included: bool) -> usize {
        self.keys.partition_point(|known| *known < key || included && *known == key)
    }

    fn records<'v>(&'v self, keys: &'v [&'a [u8]]) -> Records<'v, 'a> {
        Records { view: self, keys: keys.iter() }
    }

    /// Returns the record of `key`, or `None` if the key does not exist.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn get(&self, key: &[u8]) -> Result<Option<Record<'a>>, Error> {
        self.index.get(key)
    }
}

/// Iterates over keys and their records, in order. Ends after the first record that cannot be read.
#[derive(Clone, Debug)]
pub struct Records<'v, 'a> {
    view: &'v View<'a>,
    keys: slice::Iter<'v, &'a [u8]>,
}

impl<'a> Iterator for Records<'_, 'a> {
    type Item = Result<(&'a [u8], Record<'a>), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let key = self.keys.next()?;
            match self.view.get(key) {
                Ok(Some(record)) => return Some(Ok((key, record))),
                // Cannot happen, because every key in the list exists.
                Ok(None) => {}
                Err(error) => {
                    self.keys = [].iter();
                    return Some(Err(error));
                }
            }
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some(self.keys.len()))
    }
}

impl FusedIterator for Records<'_, '_> {}
