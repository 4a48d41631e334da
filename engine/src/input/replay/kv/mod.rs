//! The key space while entries are applied: the content of the db, and everything written since.
//!
//! The keys of the db stay in the file, and only changes are in memory. Each new record is stored once, in its encoded
//! form, and everything else refers to it.

mod condition;
mod extremes;
mod interval;
mod keys;
mod sorted;
mod write;

pub use condition::Condition;
pub use interval::Interval;
pub(crate) use keys::Keys;
pub use write::Write;

use std::{
    cell::{Cell, OnceCell, RefCell},
    collections::{BTreeSet, HashMap, HashSet},
    ops::Bound,
};

use condition::{Bytes, Fields};
use extremes::Extremes;
use sorted::Sorted;

use crate::{
    base::collections::CollectTree,
    base::progress::{Progress, Silent},
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{Error, KeyIndex, KeySpace, ValueEncoding},
    keyspace::schema::{RecordError, RecordKey},
};

/// A new record for bucket `key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// Its revision, and whether it is a deletion.
    pub key: RecordKey,
    /// The encoded `KeyValue`.
    pub value: Vec<u8>,
}

/// The keys attached to a lease.
#[derive(Clone, Debug, Default)]
pub struct LeaseKeys {
    /// The keys that are attached now, in key order.
    pub keys: BTreeSet<Vec<u8>>,
    /// All keys that were ever attached, in the order in which that happened. Some may be detached again.
    pub attached: Vec<Vec<u8>>,
}

impl LeaseKeys {
    fn attach(&mut self, key: &[u8]) {
        if self.keys.insert(key.to_vec()) {
            self.attached.push(key.to_vec());
        }
    }
}

/// Keys by lease. Includes leases that no longer have keys.
type Leased = HashMap<i64, LeaseKeys>;

/// The key space of a db with later changes.
#[derive(Debug)]
pub struct KeyValues<'a> {
    index: KeyIndex<'a>,
    form: ValueEncoding,
    /// Whether new records get their values.
    keeps_values: bool,
    /// The unchanged keys of the db, in order. Created when a range is first needed.
    unchanged: OnceCell<Sorted<'a>>,
    /// The keys attached to each lease. Created when a lease is first revoked or checked.
    leased: OnceCell<Leased>,
    /// The index for conditions on ranges. Created when checking the keys one by one has become too expensive.
    extremes: RefCell<Option<Extremes<'a>>>,
    /// How many keys were checked one by one.
    asked: Cell<u64>,
    /// Changed keys that exist, with the index of their latest record in `written`.
    put: HashMap<Vec<u8>, usize>,
    /// The same keys in order. Created when that is first needed, because a lookup in a tree misses the cache at each step.
    ordered: OnceCell<BTreeSet<Vec<u8>>>,
    /// Keys that were deleted.
    deleted: HashSet<Vec<u8>>,
    written: Vec<Written>,
    /// How many more readable keys there are than in the db.
    gained: i64,
    /// Total length of values that puts copied from existing keys. Unlike other values, these are not in the log.
    copied_bytes: u64,
    revision: i64,
    compact_revision: i64,
}

impl<'a> KeyValues<'a> {
    /// Opens the key space of a db.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn open(space: &KeySpace<'a>, progress: &dyn Progress) -> Result<Self, Error> {
        let index = KeyIndex::latest(space, progress)?;
        Ok(Self::of(
            index,
            space.value_encoding(),
            space.current_revision(),
            space.compact_revision(),
        ))
    }

    /// A key space without keys.
    pub(super) fn empty() -> Result<Self, Error> {
        Ok(Self::of(KeyIndex::build(None, 0, &Silent)?, ValueEncoding::Bytes, 1, -1))
    }

    fn of(index: KeyIndex<'a>, form: ValueEncoding, revision: i64, compact_revision: i64) -> Self {
        Self {
            index,
            form,
            keeps_values: true,
            unchanged: OnceCell::new(),
            leased: OnceCell::new(),
            extremes: RefCell::new(None),
            asked: Cell::new(0),
            put: HashMap::new(),
            ordered: OnceCell::new(),
            deleted: HashSet::new(),
            written: Vec::new(),
            gained: 0,
            copied_bytes: 0,
            revision,
            compact_revision,
        }
    }

    /// The key space of the same db without any change, at these revisions.
    pub(super) fn restarted(self, revision: i64, compact_revision: i64) -> Self {
        Self::of(self.index, self.form, revision, compact_revision)
    }

    /// The same, but new records get no values.
    pub(super) fn without_values(self) -> Self {
        Self { keeps_values: false, ..self }
    }

    /// The new records so far, in revision order.
    pub(crate) fn new_records(&self) -> &[Written] {
        &self.written
    }

    /// The number of keys that a client can read.
    pub(crate) fn client_visible_key_count(&self) -> Result<u64, Error> {
        Ok(self.index.client_visible_key_count()?.saturating_add_signed(self.gained))
    }

    /// The newest revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The revision to which the history is compacted, or −1 if it was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Accepts a compaction. The records are not removed here, because a server does that when it starts; this affects
    /// neither the served data nor HashKV. Returns false if `revision` is already compacted or in the future.
    pub fn compact(&mut self, revision: i64) -> bool {
        let accepted = revision > self.compact_revision && revision <= self.revision;
        if accepted {
            self.compact_revision = revision;
        }
        accepted
    }

    /// Adds `more` bytes to the total length of copied values, and returns the total.
    pub(super) fn copy(&mut self, more: usize) -> u64 {
        self.copied_bytes = self.copied_bytes.saturating_add(more as u64);
        self.copied_bytes
    }

    /// The new records, in revision order.
    pub(crate) fn into_written(self) -> Vec<Written> {
        self.written
    }

    /// The latest record of `key`, or `None` if it does not exist.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn get(&self, key: &[u8]) -> Result<Option<KeyValueRef<'_>>, Error> {
        match self.put.get(key) {
            Some(at) => self.at(*at).map(Some),
            None if self.deleted.contains(key) => Ok(None),
            None => Ok(self.index.get(key)?.map(|record| record.kv)),
        }
    }

    /// Fails if the db is abridged, and has no value for a key in `interval`.
    pub(super) fn require_values(&self, interval: Interval<'_>) -> Result<(), Error> {
        match interval.single() {
            _ if !self.keeps_values => Err(Error::Value { reason: "it was not kept".into() }),
            _ if self.form == ValueEncoding::Bytes => Ok(()),
            Some(key) if self.is_changed(key) || !self.exists(key)? => Ok(()),
            _ => Err(Error::Value {
                reason: "the snapshot must be decompressed to apply the WAL".into(),
            }),
        }
    }

    fn is_changed(&self, key: &[u8]) -> bool {
        self.put.contains_key(key) || self.deleted.contains(key)
    }

    fn at(&self, at: usize) -> Result<KeyValueRef<'_>, Error> {
        // This cannot happen: `put` only refers to records in `written`, and none is ever removed.
        let Some(written) = self.written.get(at) else { return Ok(KeyValueRef::default()) };
        KeyValueRef::decode(&written.value).map_err(|error| Error::Record {
            place: crate::base::finding::Place::Revision {
                main: written.key.revision.main,
                sub: written.key.revision.sub,
            },
            error: RecordError::Message { message: "mvccpb.KeyValue", reason: error.to_string() },
        })
    }

    /// The existing keys in `interval`, in order.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn keys(&self, interval: Interval<'_>) -> Result<Vec<Vec<u8>>, Error> {
        if let Some(key) = interval.single() {
            return Ok(if self.exists(key)? { vec![key.to_vec()] } else { Vec::new() });
        }
        let mut keys: Vec<Vec<u8>> = Vec::new();
        let old = self.unchanged()?.from(interval.from());
        keys.extend(old.take_while(|key| interval.contains(key)).map(<[u8]>::to_vec));
        keys.extend(self.put_in(interval).map(|(key, _)| key.clone()));
        // This merges two sorted sequences.
        keys.sort();
        Ok(keys)
    }

    /// The changed keys in `interval` that exist, in order.
    fn put_in(&self, interval: Interval<'_>) -> impl Iterator<Item = (&Vec<u8>, &usize)> {
        self.put_from(interval.from()).take_while(move |(key, _)| interval.contains(key))
    }

    fn put_from(&self, first: &[u8]) -> impl Iterator<Item = (&Vec<u8>, &usize)> {
        let ordered = self.ordered.get_or_init(|| self.put.keys().cloned().collect_set());
        ordered
            .range::<[u8], _>((Bound::Included(first), Bound::Unbounded))
            .filter_map(|key| self.put.get_key_value(key))
    }

    fn unchanged(&self) -> Result<&Sorted<'a>, Error> {
        if let Some(unchanged) = self.unchanged.get() {
            return Ok(unchanged);
        }
        let unchanged = Sorted::new(self.index.sorted_keys()?);
        self.put.keys().chain(&self.deleted).for_each(|key| unchanged.remove(key));
        Ok(self.unchanged.get_or_init(|| unchanged))
    }

    fn exists(&self, key: &[u8]) -> Result<bool, Error> {
        Ok(self.get(key)?.is_some())
    }

    /// Whether `condition` holds for every key in `interval`. If there are none, whether it holds for a missing key.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn all(&self, interval: Interval<'_>, condition: &Condition<'_>) -> Result<bool, Error> {
        if condition.compares_values() {
            self.require_values(interval)?;
        }
        if let Some(key) = interval.single() {
            let found = self.get(key)?;
            return Ok(
                found.map_or_else(|| condition.holds_for_nothing(), |kv| condition.holds_for(&kv))
            );
        }
        // Checking each key a few times is cheaper than building the index.
        let keys = self.index.live_keys().saturating_add(self.put.len() as u64);
        if self.extremes.borrow().is_none() && self.asked.get() > keys.saturating_mul(4) + 1000 {
            *self.extremes.borrow_mut() = Some(self.extremes()?);
        }
        let all = match &mut *self.extremes.borrow_mut() {
            Some(extremes) => extremes.all(interval, condition),
            None => self.ask_each(interval, condition)?,
        };
        Ok(all.unwrap_or_else(|| condition.holds_for_nothing()))
    }

    fn ask_each(
        &self,
        interval: Interval<'_>,
        condition: &Condition<'_>,
    ) -> Result<Option<bool>, Error> {
        let mut asked = 0;
        let mut holds = true;
        let old = self.unchanged()?.from(interval.from());
        for key in old.take_while(|key| interval.contains(key)) {
            asked += 1;
            holds = self.index.get(key)?.is_none_or(|record| condition.holds_for(&record.kv));
            if !holds {
                break;
            }
        }
        if holds {
            for (_, at) in self.put_in(interval) {
                asked += 1;
                holds = condition.holds_for(&self.at(*at)?);
                if !holds {
                    break;
                }
            }
        }
        self.asked.set(self.asked.get().saturating_add(asked));
        Ok((asked > 0).then_some(holds))
    }

    fn extremes(&self) -> Result<Extremes<'a>, Error> {
        let mut extremes = Extremes::default();
        self.index.for_each_live(|record| {
            if !self.is_changed(record.kv.key) {
                let own = Fields::new(&record.kv, Bytes::Db(record.kv.value));
                extremes.set(Bytes::Db(record.kv.key), own);
            }
        })?;
        for (key, at) in self.put_from(&[]) {
            let kv = self.at(*at)?;
            extremes.set(Bytes::shared(key), Fields::new(&kv, Bytes::shared(kv.value)));
        }
        Ok(extremes)
    }

    /// The keys attached to `lease`, or `None` if there never were any.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn keys_of_lease(&self, lease: i64) -> Result<Option<&LeaseKeys>, Error> {
        if let Some(leased) = self.leased.get() {
            return Ok(leased.get(&lease));
        }
        let mut leased = Leased::new();
        self.index.for_each_leased(|record| {
            if !self.is_changed(record.kv.key) {
                leased.entry(record.kv.lease).or_default().attach(record.kv.key);
            }
        })?;
        for (key, at) in self.put_from(&[]) {
            let lease = self.at(*at)?.lease;
            if lease != 0 {
                leased.entry(lease).or_default().attach(key);
            }
        }
        Ok(self.leased.get_or_init(|| leased).get(&lease))
    }

    /// Starts a write transaction. It only gets a revision if it changes something.
    pub fn write(&mut self) -> Write<'_, 'a> {
        Write::begin(self)
    }
}
