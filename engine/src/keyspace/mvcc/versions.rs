//! Indexes all versions of all keys, for many reads of the same key space at any revision.
//!
//! [`KeyIndex`](super::KeyIndex) answers one question and borrows the file. This index owns its
//! memory, so it can be kept beside the opened file and shared between threads. Keys and values
//! stay in the file. It uses 16 bytes per version, 8 bytes per key and 16 bytes per leaf page.

mod partial;

use std::ops::Range;

use super::{
    Error, KeySpace, Record, Scan,
    by_key::{self, Keyed},
    index::{RecordRef, leaf_at, split_bucket},
};
use crate::{
    base::parallel,
    base::progress::Progress,
    formats::bolt::{Bucket, Leaf, PageId, bucket::Root, walk::Subtree},
};

/// An index of all versions of all keys up to a revision.
#[derive(Debug)]
pub struct Versions {
    /// Ordered by key, then by revision.
    versions: Vec<Version>,
    /// The first version of each key, in key order.
    starts: Vec<usize>,
    /// The first revision of each leaf and its page, in the order of revisions.
    leaves: Vec<(i64, PageId)>,
    revision: i64,
    compact_revision: i64,
}

/// A put or a deletion of a key.
#[derive(Clone, Copy, Debug, Default)]
struct Version {
    revision: i64,
    place: RecordRef,
}

/// A part of the bucket, and the slices that receive the keys and versions of its records.
struct Part<'p, 'a> {
    part: &'p Subtree<'a>,
    /// The number of records before it.
    first: usize,
    keys: &'p mut [Keyed<'a>],
    versions: &'p mut [Version],
}

impl Versions {
    /// Indexes all records of `space`. The page tree must be sound.
    pub(crate) fn latest(space: &KeySpace<'_>, progress: &dyn Progress) -> Result<Self, Error> {
        Self::build(space, None, progress)
    }

    /// Indexes the records of `space` up to `revision`; `None` and 0 mean the newest revision. The
    /// page tree must be sound.
    ///
    /// # Errors
    /// If the revision is compacted or in the future, or if a page or record is damaged.
    pub fn build(
        space: &KeySpace<'_>,
        revision: Option<i64>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let revision = space.readable(revision)?;
        let parts =
            space.bucket().map_or_else(Vec::new, |bucket| split_bucket(bucket, Scan::Parallel).0);
        let counts: Vec<usize> = parallel::try_map(&parts, count_records)?;

        // All parts write into the same two lists, because many small ones would leave gaps in the
        // memory.
        let total = counts.iter().sum();
        let (mut keys, mut unsorted) =
            (vec![Keyed::default(); total], vec![Version::default(); total]);
        let (mut keys_left, mut versions_left) = (keys.as_mut_slice(), unsorted.as_mut_slice());
        let mut tasks = Vec::new();
        let mut first = 0;
        for (part, count) in parts.iter().zip(counts) {
            let (own_keys, other_keys) = keys_left.split_at_mut(count);
            let (own_versions, other_versions) = versions_left.split_at_mut(count);
            tasks.push(Part { part, first, keys: own_keys, versions: own_versions });
            (keys_left, versions_left, first) =
                (other_keys, other_versions, first.saturating_add(count));
        }

        let results = parallel::map_owned(tasks, |part| part.read(revision, progress));
        let (mut indexed_count, mut leaves) = (0_usize, Vec::new());
        for part in results {
            let (count, pages) = part?;
            indexed_count = indexed_count.saturating_add(count);
            leaves.extend(pages);
        }

        // Records after the revision are at the end.
        keys.truncate(indexed_count);
        by_key::sort(&mut keys);

        let key_start = |(index, item): (usize, &Keyed<'_>)| item.is_first().then_some(index);
        let mut starts: Vec<usize> = keys.iter().enumerate().filter_map(key_start).collect();
        starts.shrink_to_fit();

        let version = |item: Keyed<'_>| unsorted.get(item.position).copied().unwrap_or_default();
        // This reuses the memory of `keys`, which lowers the peak by a fifth.
        let mut versions: Vec<Version> = keys.into_iter().map(version).collect();
        versions.shrink_to_fit();
        let compact_revision = space.compact_revision();
        Ok(Self { versions, starts, leaves, revision, compact_revision })
    }

    /// Returns the newest revision in the index.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the revision to which the history is compacted, or −1 if it was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Resolves a requested revision. As in a server, 0 and less mean the newest one.
    ///
    /// # Errors
    /// If the revision is compacted or in the future.
    pub fn readable(&self, revision: i64) -> Result<i64, Error> {
        let (compact_revision, current_revision) = (self.compact_revision, self.revision);
        if revision > current_revision {
            return Err(Error::Future { revision, compact_revision, current_revision });
        }
        let revision = if revision <= 0 { current_revision } else { revision };
        if revision < compact_revision {
            return Err(Error::Compacted { revision, compact_revision, current_revision });
        }
        Ok(revision)
    }

    /// Returns the keys as they were at `revision`. `bucket` must be the one that was indexed.
    ///
    /// # Errors
    /// If the revision is compacted or in the future.
    pub fn at<'v, 'a>(
        &'v self,
        bucket: Option<Bucket<'a>>,
        revision: i64,
    ) -> Result<Past<'v, 'a>, Error> {
        Ok(Past { versions: self, bucket, revision: self.readable(revision)? })
    }

    /// Returns all changes from revision `from` on, in order. They are read as you iterate.
    /// `bucket` must be the one that was indexed.
    pub fn changes<'v, 'a>(
        &'v self,
        bucket: Option<Bucket<'a>>,
        from: i64,
    ) -> impl Iterator<Item = Result<Record<'a>, Error>> + 'v
    where
        'a: 'v,
    {
        // The leaf before the first one that starts at `from` may contain it too.
        let first = self.leaves.partition_point(|(revision, _)| *revision < from);
        let leaves = self.leaves.get(first.saturating_sub(1)..).unwrap_or_default();
        let leaves = leaves.iter().flat_map(move |(_, page)| {
            bucket.map(|bucket| match bucket.root() {
                Root::Inline(leaf) => Ok(leaf),
                Root::Page(_) => leaf_at(&bucket, *page),
            })
        });
        let items = leaves.flat_map(|leaf| match leaf {
            Ok(leaf) => Items::Leaf { leaf, next: 0 },
            Err(error) => Items::Error(Some(error.into())),
        });

        let last_revision = self.revision;
        items
            .filter(move |record| {
                record.as_ref().map_or(true, |record| record.key.revision.main >= from)
            })
            .take_while(move |record| {
                record.as_ref().map_or(true, |record| record.key.revision.main <= last_revision)
            })
    }

    /// Returns the versions of the key at `place`, the oldest first.
    fn of_key(&self, place: usize) -> &[Version] {
        let start = self.starts.get(place).copied().unwrap_or(self.versions.len());
        let end = self.starts.get(place.saturating_add(1)).copied().unwrap_or(self.versions.len());
        self.versions.get(start..end).unwrap_or_default()
    }
}

/// The records of a leaf, or the error of reading it.
enum Items<'a> {
    Leaf { leaf: Leaf<'a>, next: usize },
    Error(Option<Error>),
}

impl<'a> Iterator for Items<'a> {
    type Item = Result<Record<'a>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Error(error) => error.take().map(Err),
            Self::Leaf { leaf, next } if *next < leaf.count() => {
                let item = leaf.item(*next);
                *next = next.saturating_add(1);
                Some(item.map_err(Error::from).and_then(|item| Record::decode(&item)))
            }
            Self::Leaf { .. } => None,
        }
    }
}

/// Counts the records in `part`.
fn count_records(part: &Subtree<'_>) -> Result<usize, Error> {
    part.leaves().try_fold(0_usize, |sum, leaf| Ok(sum.saturating_add(leaf?.count())))
}

impl Part<'_, '_> {
    /// Reads the records up to `revision`. Returns their number, and the first revision of each
    /// leaf.
    fn read(
        self,
        revision: i64,
        progress: &dyn Progress,
    ) -> Result<(usize, Vec<(i64, PageId)>), Error> {
        let Self { part, first, keys, versions } = self;
        let mut outputs = keys.iter_mut().zip(versions).enumerate();
        let (mut count, mut leaves) = (0, Vec::new());
        for leaf in part.leaves() {
            let leaf = leaf?;
            progress.go_on()?;
            leaf.prefetch();
            for (index, item) in leaf.items().enumerate() {
                let item = item?;
                let record = Record::decode(&item)?;
                let main = record.key.revision.main;
                let output = outputs.next().filter(|_| main <= revision);
                let Some((number, (key, version))) = output else { return Ok((count, leaves)) };

                if index == 0 {
                    leaves.push((main, leaf.page()));
                }
                *key = Keyed::new(record.kv.key, first.saturating_add(number));
                *version = Version { revision: main, place: RecordRef::new(&item, &record) };
                count = number.saturating_add(1);
            }
        }
        Ok((count, leaves))
    }
}

/// The order in which the places of the index are read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Direction {
    Forward,
    Backward,
}

impl Direction {
    /// Removes `skipped` of the `places`, and then removes and returns the next one.
    pub fn nth(self, places: &mut Range<usize>, skipped: usize) -> Option<usize> {
        match self {
            Self::Forward => places.nth(skipped),
            Self::Backward => places.nth_back(skipped),
        }
    }
}

/// The keys as they were at a revision.
///
/// The *place* of a key is its position in the sorted list of all keys that the index has,
/// including those that do not exist at this revision.
#[derive(Clone, Copy, Debug)]
pub struct Past<'v, 'a> {
    versions: &'v Versions,
    bucket: Option<Bucket<'a>>,
    revision: i64,
}

impl<'a> Past<'_, 'a> {
    /// Returns the places of all keys from `from` up to the exclusive `end`, in key order. Includes
    /// keys that do not exist at this revision. `None` means no end.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn places(&self, from: &[u8], end: Option<&[u8]>) -> Result<Range<usize>, Error> {
        let start = self.place(from)?;
        let end = match end {
            Some(end) => self.place(end)?.max(start),
            None => self.versions.starts.len(),
        };
        Ok(start..end)
    }

    /// Returns the range with only the place of `key`. It is empty if there is no such key at any
    /// revision.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn place_of(&self, key: &[u8]) -> Result<Range<usize>, Error> {
        let place = self.place(key)?;
        let is_indexed = self.key(place)? == Some(key);
        Ok(place..place.saturating_add(usize::from(is_indexed)))
    }

    /// Returns the number of keys before `wanted`. The binary search reads the keys from the file.
    fn place(&self, wanted: &[u8]) -> Result<usize, Error> {
        let (mut low, mut high) = (0, self.versions.starts.len());
        while low < high {
            let middle = low + (high - low) / 2;
            match self.key(middle)? {
                Some(key) if key < wanted => low = middle + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// Reads the key at `place` from its oldest record.
    fn key(&self, place: usize) -> Result<Option<&'a [u8]>, Error> {
        let (Some(bucket), Some(version)) = (&self.bucket, self.versions.of_key(place).first())
        else {
            return Ok(None);
        };
        Ok(Some(version.place.record(bucket)?.kv.key))
    }

    /// Returns the record that the key at `place` has at this revision, unless the key does not
    /// exist then.
    fn visible(&self, place: usize) -> Option<RecordRef> {
        let versions = self.versions.of_key(place);
        let after = versions.partition_point(|version| version.revision <= self.revision);
        let version = versions.get(after.checked_sub(1)?)?;
        (!version.place.is_tombstone()).then_some(version.place)
    }

    /// Returns the number of existing keys at `places`.
    pub fn count(&self, places: Range<usize>) -> usize {
        places.filter(|place| self.visible(*place).is_some()).count()
    }

    /// Returns the records of the existing keys at `places`, in key order. They are read as you
    /// iterate.
    pub fn records(
        &self,
        mut places: Range<usize>,
    ) -> impl Iterator<Item = Result<Record<'a>, Error>> + '_ {
        std::iter::from_fn(move || self.take_record(&mut places, Direction::Forward))
    }

    /// Removes `places` up to the next key that exists, and returns its record.
    pub(crate) fn take_record(
        &self,
        places: &mut Range<usize>,
        direction: Direction,
    ) -> Option<Result<Record<'a>, Error>> {
        // Neighbouring keys lie far apart in the file.
        const PREFETCHED_KEYS: usize = 8;
        let bucket = self.bucket.as_ref()?;
        loop {
            let upcoming = direction.nth(&mut places.clone(), PREFETCHED_KEYS);
            if let Some(upcoming) = upcoming.and_then(|place| self.visible(place)) {
                bucket.db().prefetch(upcoming.page());
            }

            if let Some(version) = self.visible(direction.nth(places, 0)?) {
                return Some(version.record(bucket));
            }
        }
    }

    /// Returns the positions of the puts and deletions of `key` up to this revision, the oldest
    /// first.
    pub(crate) fn version_positions(&self, key: &[u8]) -> Result<Range<usize>, Error> {
        let Some(place) = self.place_of(key)?.next() else { return Ok(0..0) };
        let first = self.versions.starts[place];
        let versions = self.versions.of_key(place);
        Ok(first..first + versions.partition_point(|version| version.revision <= self.revision))
    }

    /// Returns the record at one of the [`Past::version_positions`].
    pub(crate) fn version_at(&self, position: usize) -> Option<Result<Record<'a>, Error>> {
        Some(self.versions.versions.get(position)?.place.record(self.bucket.as_ref()?))
    }

    /// Returns the records of the existing keys that are attached to a lease, in key order.
    pub fn leased(&self) -> impl Iterator<Item = Result<Record<'a>, Error>> + '_ {
        let visible = (0..self.versions.starts.len()).filter_map(|place| self.visible(place));
        visible.filter(|version| version.is_leased()).filter_map(|version| {
            let bucket = self.bucket.as_ref()?;
            Some(version.record(bucket))
        })
    }

    /// Returns the record of `key`, or `None` if the key does not exist.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn get(&self, key: &[u8]) -> Result<Option<Record<'a>>, Error> {
        self.records(self.place_of(key)?).next().transpose()
    }
}
