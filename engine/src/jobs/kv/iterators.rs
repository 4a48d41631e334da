//! Lazy iterators, which copy and check one batch of records at a time.

use std::{
    collections::VecDeque,
    fmt,
    iter::{self, FusedIterator},
    ops::Range,
};

use super::Kv;
use crate::{
    base::progress::Silent,
    error::Error,
    jobs::{
        ChangeType,
        reading::{
            index::KeyRange,
            key_value::{KeyValue, copy_batch, copy_without_value},
        },
    },
    keyspace::mvcc::{self, Direction, Past, Record},
};

/// The factor by which each batch is longer than the previous one. The first has one item, for a
/// caller that takes no more. The later ones grow fast, because each can cost a pass over a
/// compressed snapshot. `copy_batch` limits their bytes.
const BATCH_GROWTH: usize = 16;
/// The maximum length of a batch without values. A longer one would save nothing.
const KEYS_ONLY_BATCH_LEN: usize = 256;

/// The keys of [`Kv::prefix`] or [`Kv::range`], with their values.
///
/// You can read from both ends, and `next_back` and `last` read only the key that they return.
///
/// ```
/// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
/// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
/// let descending = kv.prefix("/app/").rev().collect::<Result<Vec<_>, _>>()?;
/// assert_eq!(descending[0].key, b"/app/size");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// The iterator ends after its first error, at both ends. The items before that error are correct.
/// [`Iterator::count`] counts the error as an item, so use [`KeyValues::try_count`] instead.
#[derive(Clone, Debug)]
#[must_use = "an iterator reads nothing until you consume it"]
pub struct KeyValues(BatchCursor);

/// The changes of [`Kv::history`]. Use `rev` to start with the newest one.
///
/// The iterator ends after its first error, at both ends. The items before that error are correct.
#[derive(Clone, Debug)]
#[must_use = "an iterator reads nothing until you consume it"]
pub struct Events(BatchCursor);

impl KeyValues {
    pub(super) fn new(kv: Kv, range: KeyRange) -> Self {
        Self(BatchCursor::new(kv, KvQuery::Range(range)))
    }

    /// Leaves the `value` of each remaining item empty, like `etcdctl get --keys-only`. The other
    /// fields stay, including `value_bytes`. Nothing is decompressed.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// for item in kv.prefix("/app/").keys_only() {
    ///     let item = item?;
    ///     println!("{} has {} bytes", item.key.escape_ascii(), item.value_bytes);
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keys_only(mut self) -> Self {
        self.0.is_keys_only = true;
        for (_, item) in self.0.front.events.iter_mut().chain(&mut self.0.back.events) {
            item.value = Vec::new();
        }
        self
    }

    /// Counts the keys that the iterator has not returned yet, like `etcdctl get --count-only`.
    /// This uses the index, and reads no values.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// assert_eq!(kv.prefix("/app/").try_count()?, 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If the file has changed or cannot be read, or if keys may be [lost](Kv#missing-data).
    pub fn try_count(&self) -> Result<usize, Error> {
        let BatchCursor { kv, front, back, .. } = &self.0;
        let unread =
            kv.shared.read(kv.revision(), |keys| Ok(keys.count(self.0.unread_in(&keys)?)))?;
        self.0.require_all_items()?;
        Ok(front.events.len() + unread + back.events.len())
    }
}

impl Events {
    pub(super) fn new(kv: Kv, key: Vec<u8>) -> Self {
        Self(BatchCursor::new(kv, KvQuery::History { key }))
    }
}

impl Iterator for KeyValues {
    type Item = Result<KeyValue, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next_event(Direction::Forward).map(without_change_type)
    }

    fn last(self) -> Option<Self::Item> {
        self.0.last_event().map(without_change_type)
    }
}

impl DoubleEndedIterator for KeyValues {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.next_event(Direction::Backward).map(without_change_type)
    }
}

fn without_change_type(event: Result<Event, Error>) -> Result<KeyValue, Error> {
    event.map(|(_, item)| item)
}

impl Iterator for Events {
    type Item = Result<(ChangeType, KeyValue), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next_event(Direction::Forward)
    }

    fn last(self) -> Option<Self::Item> {
        self.0.last_event()
    }
}

impl DoubleEndedIterator for Events {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.next_event(Direction::Backward)
    }
}

impl FusedIterator for KeyValues {}
impl FusedIterator for Events {}

#[derive(Clone, Debug)]
enum KvQuery {
    Range(KeyRange),
    History { key: Vec<u8> },
}

impl KvQuery {
    /// Returns the positions in the index that hold the results of this query.
    fn positions_in(&self, keys: &Past<'_, '_>) -> Result<Range<usize>, mvcc::Error> {
        match self {
            Self::Range(range) => range.positions_in_index(keys),
            Self::History { key } if mvcc::is_readable_by_clients(key) => {
                keys.version_positions(key)
            }
            Self::History { .. } => Ok(0..0),
        }
    }

    /// Returns the next record in `direction`, and removes the positions up to it from `positions`.
    fn take_record<'a>(
        &self,
        keys: &Past<'_, 'a>,
        positions: &mut Range<usize>,
        direction: Direction,
    ) -> Option<Result<Record<'a>, mvcc::Error>> {
        match self {
            Self::Range(_) => keys.take_record(positions, direction),
            Self::History { .. } => keys.version_at(direction.nth(positions, 0)?),
        }
    }
}

type Event = (ChangeType, KeyValue);

/// The state of an iterator that can be read from both ends. The remaining items are those of
/// `front`, those at the unread positions, and those of `back`.
#[derive(Clone)]
struct BatchCursor {
    kv: Kv,
    query: KvQuery,
    is_keys_only: bool,
    /// `None` until the first batch is read.
    unread_positions: Option<Range<usize>>,
    front: Batch,
    back: Batch,
    has_ended: bool,
}

/// The checked items at one end of the iterator.
#[derive(Clone, Default)]
struct Batch {
    /// The items in the order in which this end returns them.
    events: VecDeque<Event>,
    /// The most items that this batch could have had, or 0 if this end was never read.
    max_len: usize,
}

impl BatchCursor {
    fn new(kv: Kv, query: KvQuery) -> Self {
        Self {
            kv,
            query,
            is_keys_only: false,
            unread_positions: None,
            front: Batch::default(),
            back: Batch::default(),
            has_ended: false,
        }
    }

    /// The batch at which a step in this `direction` begins, and the one at the other end.
    fn batches(&mut self, direction: Direction) -> (&mut Batch, &mut Batch) {
        match direction {
            Direction::Forward => (&mut self.front, &mut self.back),
            Direction::Backward => (&mut self.back, &mut self.front),
        }
    }

    /// Returns the next item in `direction`. After an error or the last item, both ends return
    /// `None`.
    fn next_event(&mut self, direction: Direction) -> Option<Result<Event, Error>> {
        if self.has_ended {
            return None;
        }
        let event = self.take_event(direction).transpose();
        self.has_ended = !matches!(event, Some(Ok(_)));
        event
    }

    /// Takes an item from the batch at this end, and reads a new batch if that is empty. If nothing
    /// is unread, takes the item from the batch at the other end.
    fn take_event(&mut self, direction: Direction) -> Result<Option<Event>, Error> {
        if let Some(event) = self.batches(direction).0.events.pop_front() {
            return Ok(Some(event));
        }
        self.read_batch(direction)?;

        let (near, far) = self.batches(direction);
        match near.events.pop_front().or_else(|| far.events.pop_back()) {
            Some(event) => Ok(Some(event)),
            None => self.require_all_items().map(|()| None),
        }
    }

    /// Returns what a forward iteration would return last. That is an error if items may be
    /// missing.
    fn last_event(mut self) -> Option<Result<Event, Error>> {
        let last = self.next_event(Direction::Backward)?;
        Some(last.and_then(|event| self.require_all_items().map(|()| event)))
    }

    /// Fails if the input may have lost records that the query would return.
    fn require_all_items(&self) -> Result<(), Error> {
        self.kv.shared.require_proof_of_absence()
    }

    /// Returns the unread positions. Before the first batch, these are all positions of the query.
    fn unread_in(&self, keys: &Past<'_, '_>) -> Result<Range<usize>, mvcc::Error> {
        self.unread_positions.clone().map_or_else(|| self.query.positions_in(keys), Ok)
    }

    /// Replaces the empty batch at one end. If this fails, the items remain unread.
    fn read_batch(&mut self, direction: Direction) -> Result<(), Error> {
        let (near, far) = self.batches(direction);
        let max_len = near.max_len.saturating_mul(BATCH_GROWTH).max(1);
        let ends_in_use = if far.events.is_empty() { 1 } else { 2 };

        let shared = &self.kv.shared;
        let mut changes = Vec::new();
        let (items, unread) = shared.read(self.kv.revision(), |keys| {
            let mut unread = self.unread_in(&keys)?;
            let records = iter::from_fn(|| self.query.take_record(&keys, &mut unread, direction));
            let mut records = records.take(max_len).inspect(|record| {
                let is_deletion = record.as_ref().is_ok_and(|record| record.key.tombstone);
                changes.push(if is_deletion { ChangeType::Delete } else { ChangeType::Put });
            });

            let values = shared.input.values();
            let items = if self.is_keys_only {
                let records = records.take(KEYS_ONLY_BATCH_LEN);
                records
                    .map(|it| Ok(copy_without_value(it?, values)))
                    .collect::<Result<_, mvcc::Error>>()?
            } else {
                let max_bytes = values.copy_batch_bytes() / ends_in_use;
                copy_batch(&mut records, values, max_bytes, &Silent)?.unwrap_or_default()
            };
            Ok((items, unread))
        })?;

        self.unread_positions = Some(unread);
        *self.batches(direction).0 =
            Batch { events: changes.into_iter().zip(items).collect(), max_len };
        Ok(())
    }
}

/// Leaves out the values, which may be secret.
impl fmt::Debug for BatchCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {:?}", self.query, self.kv)
    }
}
