//! Lazy iterators, which copy and check one batch of records at a time.

use std::{collections::VecDeque, fmt, iter::FusedIterator, ops::Range};

use super::Kv;
use crate::{
    base::progress::Silent,
    error::Error,
    jobs::{
        ChangeType,
        reading::{
            index::KeyRange,
            key_value::{KeyValue, copy_batch},
        },
    },
    keyspace::mvcc::{self, Past},
};

/// The first batch is short, for a caller that takes only a few items. The later ones grow fast,
/// because each can cost a pass over a compressed snapshot. `copy_batch` limits their bytes.
const FIRST_BATCH_LEN: usize = 16;
const BATCH_GROWTH: usize = 16;

/// The keys of [`Kv::prefix`] or [`Kv::range`], with their values.
///
/// The iterator ends after its first error. The items before that error are correct.
#[derive(Clone, Debug)]
#[must_use = "an iterator reads nothing until you consume it"]
pub struct KeyValues(BatchCursor);

/// The changes of [`Kv::history`].
///
/// The iterator ends after its first error. The items before that error are correct.
#[derive(Clone, Debug)]
#[must_use = "an iterator reads nothing until you consume it"]
pub struct Events(BatchCursor);

impl KeyValues {
    pub(super) fn new(kv: Kv, range: KeyRange) -> Self {
        Self(BatchCursor::new(kv, KvQuery::Range(range)))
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
        Some(self.0.next_event()?.map(|(_, item)| item))
    }
}

impl Iterator for Events {
    type Item = Result<(ChangeType, KeyValue), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next_event()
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
    fn positions_in(&self, keys: &Past<'_, '_>) -> Result<Range<usize>, mvcc::Error> {
        match self {
            Self::Range(range) => range.positions_in_index(keys),
            Self::History { key } if mvcc::is_readable_by_clients(key) => {
                keys.version_positions(key)
            }
            Self::History { .. } => Ok(0..0),
        }
    }
}

#[derive(Clone)]
struct BatchCursor {
    kv: Kv,
    query: KvQuery,
    /// `None` until the first batch is read.
    unread_positions: Option<Range<usize>>,
    next_batch_len: usize,
    checked_events: VecDeque<(ChangeType, KeyValue)>,
    has_ended: bool,
}

impl BatchCursor {
    fn new(kv: Kv, query: KvQuery) -> Self {
        Self {
            kv,
            query,
            unread_positions: None,
            next_batch_len: FIRST_BATCH_LEN,
            checked_events: VecDeque::new(),
            has_ended: false,
        }
    }

    fn next_event(&mut self) -> Option<Result<(ChangeType, KeyValue), Error>> {
        if self.checked_events.is_empty() && !self.has_ended {
            let outcome = self.read_batch();
            self.has_ended = self.checked_events.is_empty();
            if let Err(error) = outcome {
                return Some(Err(error));
            }
        }
        self.checked_events.pop_front().map(Ok)
    }

    fn read_batch(&mut self) -> Result<(), Error> {
        let shared = &self.kv.shared;
        let mut changes = Vec::new();
        let batch = shared.read(self.kv.revision(), |keys| {
            let positions = match &mut self.unread_positions {
                Some(positions) => positions,
                unknown => unknown.insert(self.query.positions_in(&keys)?),
            };

            let end = positions.end;
            let records = positions.filter_map(|position| match self.query {
                KvQuery::Range(_) => keys.record_before(position, end),
                KvQuery::History { .. } => keys.version_at(position),
            });
            let mut records = records.take(self.next_batch_len).inspect(|record| {
                let is_deletion = record.as_ref().is_ok_and(|record| record.key.tombstone);
                changes.push(if is_deletion { ChangeType::Delete } else { ChangeType::Put });
            });
            copy_batch(&mut records, shared.input.values(), &Silent)
        })?;

        let Some(batch) = batch else { return shared.require_proof_of_absence() };
        self.checked_events.extend(changes.into_iter().zip(batch));
        self.next_batch_len = self.next_batch_len.saturating_mul(BATCH_GROWTH);
        Ok(())
    }
}

/// Leaves out the values, which may be secret.
impl fmt::Debug for BatchCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {:?}", self.query, self.kv)
    }
}
