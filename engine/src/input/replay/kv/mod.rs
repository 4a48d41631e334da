//! The key space while entries are applied: the content of the db, and everything written since.
//!
//! The keys of the db stay in the file, and only changes are in memory. Each new record is stored
//! once, in its encoded form, and everything else refers to it.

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
use sorted::SortedKeys;

use crate::{
    base::progress::{Progress, Silent},
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{Error, KeyIndex, KeySpace, ValueEncoding},
    keyspace::schema::{RecordError, RecordKey},
};

/// Conditions on ranges are checked key by key until that has cost this many scans of all keys,
/// plus [`CHECKS_BEFORE_INDEX`] keys. Then [`Extremes`] is built.
const SCANS_BEFORE_INDEX: u64 = 4;
const CHECKS_BEFORE_INDEX: u64 = 1000;

/// A new record for bucket `key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewRecord {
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
    /// All keys that were ever attached, in the order in which that happened. Some may be detached
    /// again.
    pub attached: Vec<Vec<u8>>,
}

impl LeaseKeys {
    fn attach(&mut self, key: &[u8]) {
        if self.keys.insert(key.to_vec()) {
            self.attached.push(key.to_vec());
        }
    }
}

/// The keys of each lease, including leases that no longer have keys.
type KeysByLease = HashMap<i64, LeaseKeys>;

/// The key space of a db with later changes.
#[derive(Debug)]
pub struct KeyValues<'a> {
    index: KeyIndex<'a>,
    encoding: ValueEncoding,
    /// Whether new records get their values. If not, they get empty values, which saves memory.
    keeps_values: bool,
    /// The unchanged keys of the db, in order. Created when a range is first needed.
    unchanged: OnceCell<SortedKeys<'a>>,
    /// The keys attached to each lease. Created when a lease is first revoked or checked.
    lease_keys: OnceCell<KeysByLease>,
    /// The index for conditions on ranges. Created when checking the keys one by one has become too
    /// expensive.
    extremes: RefCell<Option<Extremes<'a>>>,
    /// How many keys were checked one by one for conditions on ranges.
    checked_keys: Cell<u64>,
    /// Changed keys that exist, with the index of their latest record in `written`.
    latest_puts: HashMap<Vec<u8>, usize>,
    /// The same keys in order. Created when that is first needed, because a lookup in a tree misses
    /// the cache at each step.
    sorted_puts: OnceCell<BTreeSet<Vec<u8>>>,
    /// Keys that were deleted.
    deleted: HashSet<Vec<u8>>,
    /// The new records, in revision order.
    written: Vec<NewRecord>,
    /// How many more readable keys there are than in the db.
    key_count_change: i64,
    /// Total length of values that puts copied from existing keys. Unlike other values, these are
    /// not in the log.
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
        Ok(Self::from_index(
            index,
            space.value_encoding(),
            space.current_revision(),
            space.compact_revision(),
        ))
    }

    /// A key space without keys.
    pub(super) fn empty() -> Result<Self, Error> {
        Ok(Self::from_index(KeyIndex::build(None, 0, &Silent)?, ValueEncoding::Bytes, 1, -1))
    }

    fn from_index(
        index: KeyIndex<'a>,
        encoding: ValueEncoding,
        revision: i64,
        compact_revision: i64,
    ) -> Self {
        Self {
            index,
            encoding,
            keeps_values: true,
            unchanged: OnceCell::new(),
            lease_keys: OnceCell::new(),
            extremes: RefCell::new(None),
            checked_keys: Cell::new(0),
            latest_puts: HashMap::new(),
            sorted_puts: OnceCell::new(),
            deleted: HashSet::new(),
            written: Vec::new(),
            key_count_change: 0,
            copied_bytes: 0,
            revision,
            compact_revision,
        }
    }

    /// Discards all changes and sets the revisions. The index of the db is reused.
    pub(super) fn reset(self, revision: i64, compact_revision: i64) -> Self {
        Self::from_index(self.index, self.encoding, revision, compact_revision)
    }

    /// Makes the key space drop the values of new records. A request that reads a value is then an
    /// error.
    pub(super) fn without_values(self) -> Self {
        Self { keeps_values: false, ..self }
    }

    /// The new records so far, in revision order.
    pub(crate) fn new_records(&self) -> &[NewRecord] {
        &self.written
    }

    /// The number of keys that a client can read.
    pub(crate) fn client_visible_key_count(&self) -> Result<u64, Error> {
        Ok(self.index.client_visible_key_count()?.saturating_add_signed(self.key_count_change))
    }

    /// Returns the newest revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the revision to which the history is compacted, or −1 if it was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Accepts a compaction. The records are not removed here, because a server does that when it
    /// starts; this affects neither the served data nor HashKV. Returns false if `revision` is
    /// already compacted or in the future.
    pub fn compact(&mut self, revision: i64) -> bool {
        let accepted = revision > self.compact_revision && revision <= self.revision;
        if accepted {
            self.compact_revision = revision;
        }
        accepted
    }

    /// Adds `more` bytes to the total length of copied values, and returns the total.
    pub(super) fn add_copied_bytes(&mut self, more: usize) -> u64 {
        self.copied_bytes = self.copied_bytes.saturating_add(more as u64);
        self.copied_bytes
    }

    /// The new records, in revision order.
    pub(crate) fn into_new_records(self) -> Vec<NewRecord> {
        self.written
    }

    /// Returns the latest record of `key`, or `None` if it does not exist.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn get(&self, key: &[u8]) -> Result<Option<KeyValueRef<'_>>, Error> {
        match self.latest_puts.get(key) {
            Some(position) => self.new_record(*position).map(Some),
            None if self.deleted.contains(key) => Ok(None),
            None => Ok(self.index.get(key)?.map(|record| record.kv)),
        }
    }

    /// Fails if the values of the keys in `interval` may be unavailable: either values are not
    /// kept, or the db is the outline of a compressed snapshot, which only has their positions.
    pub(super) fn require_values(&self, interval: Interval<'_>) -> Result<(), Error> {
        match interval.single() {
            _ if !self.keeps_values => Err(Error::Value { reason: "it was not kept".into() }),
            _ if self.encoding == ValueEncoding::Bytes => Ok(()),
            Some(key) if self.is_changed(key) || !self.exists(key)? => Ok(()),
            _ => Err(Error::Value {
                reason: "the snapshot must be decompressed to apply the WAL".into(),
            }),
        }
    }

    fn is_changed(&self, key: &[u8]) -> bool {
        self.latest_puts.contains_key(key) || self.deleted.contains(key)
    }

    /// Decodes the record at `position` in `written`.
    fn new_record(&self, position: usize) -> Result<KeyValueRef<'_>, Error> {
        // This cannot happen: `latest_puts` only refers to records in `written`, and none is ever
        // removed.
        let Some(written) = self.written.get(position) else { return Ok(KeyValueRef::default()) };
        KeyValueRef::decode(&written.value).map_err(|error| Error::Record {
            place: crate::base::finding::Place::Revision {
                main: written.key.revision.main,
                sub: written.key.revision.sub,
            },
            error: RecordError::Message { message: "mvccpb.KeyValue", reason: error.to_string() },
        })
    }

    /// Returns the existing keys in `interval`, in order.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn keys(&self, interval: Interval<'_>) -> Result<Vec<Vec<u8>>, Error> {
        if let Some(key) = interval.single() {
            return Ok(if self.exists(key)? { vec![key.to_vec()] } else { Vec::new() });
        }

        let mut keys: Vec<Vec<u8>> = Vec::new();
        let unchanged = self.unchanged()?.iter_from(interval.from());
        keys.extend(unchanged.take_while(|key| interval.contains(key)).map(<[u8]>::to_vec));
        keys.extend(self.puts_in(interval).map(|(key, _)| key.clone()));
        // This merges two sorted sequences.
        keys.sort();
        Ok(keys)
    }

    /// The changed keys in `interval` that exist, in order.
    fn puts_in(&self, interval: Interval<'_>) -> impl Iterator<Item = (&Vec<u8>, &usize)> {
        self.puts_from(interval.from()).take_while(move |(key, _)| interval.contains(key))
    }

    /// The changed keys from `first` on that exist, in order, each with its position in `written`.
    fn puts_from(&self, first: &[u8]) -> impl Iterator<Item = (&Vec<u8>, &usize)> {
        let sorted_puts = self
            .sorted_puts
            .get_or_init(|| self.latest_puts.keys().cloned().collect::<BTreeSet<_>>());
        sorted_puts
            .range::<[u8], _>((Bound::Included(first), Bound::Unbounded))
            .filter_map(|key| self.latest_puts.get_key_value(key))
    }

    /// Returns the unchanged keys of the db, and sorts them on the first call.
    fn unchanged(&self) -> Result<&SortedKeys<'a>, Error> {
        if let Some(unchanged) = self.unchanged.get() {
            return Ok(unchanged);
        }
        let unchanged = SortedKeys::new(self.index.sorted_keys()?);
        self.latest_puts.keys().chain(&self.deleted).for_each(|key| unchanged.remove(key));
        Ok(self.unchanged.get_or_init(|| unchanged))
    }

    fn exists(&self, key: &[u8]) -> Result<bool, Error> {
        Ok(self.get(key)?.is_some())
    }

    /// Returns whether `condition` holds for every key in `interval`. If there are no keys, it is
    /// evaluated for a missing key.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn all(&self, interval: Interval<'_>, condition: &Condition<'_>) -> Result<bool, Error> {
        if condition.compares_values() {
            self.require_values(interval)?;
        }
        if let Some(key) = interval.single() {
            let found = self.get(key)?;
            return Ok(found
                .map_or_else(|| condition.holds_for_missing_key(), |kv| condition.holds_for(&kv)));
        }

        // Checking each key a few times is cheaper than building the index.
        let keys = self.index.live_keys().saturating_add(self.latest_puts.len() as u64);
        if self.extremes.borrow().is_none()
            && self.checked_keys.get()
                > keys.saturating_mul(SCANS_BEFORE_INDEX) + CHECKS_BEFORE_INDEX
        {
            *self.extremes.borrow_mut() = Some(self.build_extremes()?);
        }

        let holds = match &mut *self.extremes.borrow_mut() {
            Some(extremes) => extremes.all(interval, condition),
            None => self.check_each_key(interval, condition)?,
        };
        Ok(holds.unwrap_or_else(|| condition.holds_for_missing_key()))
    }

    /// Evaluates `condition` for the keys in `interval` one by one, until it fails. Returns `None`
    /// if there are no keys.
    fn check_each_key(
        &self,
        interval: Interval<'_>,
        condition: &Condition<'_>,
    ) -> Result<Option<bool>, Error> {
        let mut checked = 0;
        let mut holds = true;
        let unchanged = self.unchanged()?.iter_from(interval.from());
        for key in unchanged.take_while(|key| interval.contains(key)) {
            checked += 1;
            holds = self.index.get(key)?.is_none_or(|record| condition.holds_for(&record.kv));
            if !holds {
                break;
            }
        }
        if holds {
            for (_, position) in self.puts_in(interval) {
                checked += 1;
                holds = condition.holds_for(&self.new_record(*position)?);
                if !holds {
                    break;
                }
            }
        }

        self.checked_keys.set(self.checked_keys.get().saturating_add(checked));
        Ok((checked > 0).then_some(holds))
    }

    /// Builds the index for conditions on ranges from all existing keys.
    fn build_extremes(&self) -> Result<Extremes<'a>, Error> {
        let mut extremes = Extremes::default();
        self.index.for_each_live(|record| {
            if !self.is_changed(record.kv.key) {
                let fields = Fields::new(&record.kv, Bytes::Db(record.kv.value));
                extremes.set(Bytes::Db(record.kv.key), fields);
            }
        })?;
        for (key, position) in self.puts_from(&[]) {
            let kv = self.new_record(*position)?;
            extremes.set(Bytes::shared(key), Fields::new(&kv, Bytes::shared(kv.value)));
        }
        Ok(extremes)
    }

    /// Returns the keys attached to `lease`, or `None` if there never were any.
    ///
    /// # Errors
    /// If a page or record of the db is damaged.
    pub fn keys_of_lease(&self, lease: i64) -> Result<Option<&LeaseKeys>, Error> {
        if let Some(lease_keys) = self.lease_keys.get() {
            return Ok(lease_keys.get(&lease));
        }

        let mut lease_keys = KeysByLease::new();
        self.index.for_each_leased(|record| {
            if !self.is_changed(record.kv.key) {
                lease_keys.entry(record.kv.lease).or_default().attach(record.kv.key);
            }
        })?;
        for (key, position) in self.puts_from(&[]) {
            let lease = self.new_record(*position)?.lease;
            if lease != 0 {
                lease_keys.entry(lease).or_default().attach(key);
            }
        }
        Ok(self.lease_keys.get_or_init(|| lease_keys).get(&lease))
    }

    /// Starts a write transaction. It only gets a revision if it changes something.
    pub fn write(&mut self) -> Write<'_, 'a> {
        Write::begin(self)
    }
}
