//! Indexes the newest record of each key. The index is built in parallel and uses little memory.
//!
//! The bucket is read in waves of a few dozen megabytes. In each wave, threads decode leaves in
//! parallel and create one *slot* per record: a fingerprint of the key and the position of the
//! record. The slots are sorted by shard, which is part of the fingerprint. Then all shards add
//! their slots in parallel, each in revision order, while the next wave is read. So the result does
//! not depend on the number of threads. The index uses 20 bytes per key (28 with an [`Observer`]
//! that compares successive records), plus the free space of the hash tables.
//!
//! A fingerprint has 96 bits. Its hash key is random for every index, so an attacker cannot
//! construct collisions. Among a billion keys, the probability of a collision is below 2^−36.
//! Lookups compare the full key with the record.

mod backwards;
mod confirmed;
mod spill;
mod table;

pub(super) use backwards::MarkedPart;
pub(super) use confirmed::ConfirmedIndex;
pub(crate) use spill::sum_live;
pub(super) use spill::{MAX_SLOTS_IN_MEMORY, Stopped, Words, observe_spilled};

use std::hash::{BuildHasher as _, RandomState};

use rayon::prelude::*;
use siphasher::sip128::SipHasher13;

use self::table::Table;
use super::{
    Error, KeySpace, Record, Scan,
    by_key::{self, Keyed},
};
use crate::{
    base::parallel,
    base::{progress::Progress, source::prefetch_all},
    formats::bolt::{
        Bucket, Error as BoltError, Item, PageId,
        bucket::Root,
        page::{Leaf, Node},
        walk::Subtree,
    },
    keyspace::schema::{RecordError, RecordKey},
    keyspace::status_hash::Sum,
};

/// How many bytes of the file each thread reads in one wave. This limits the number of slots in
/// memory.
const WAVE_BYTES: u64 = 16 << 20;
/// How many bytes of the file form a part, the smallest unit of parallel work.
const PART_BYTES: u64 = 2 << 20;
/// How many records ahead a page is requested from memory.
const PREFETCH_DISTANCE: usize = 8;
/// The minimum number of parts that are requested for each thread, even in a small file.
const MIN_PARTS_PER_THREAD: usize = 4;
/// The maximum number of parts that are requested for a bucket.
const MAX_PARTS: usize = 1 << 20;
/// Number of hash tables; a power of two.
const SHARDS: usize = 64;

/// The position of a record: page and element in a single word, to keep the index small.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordRef(u64);

impl RecordRef {
    /// A page has fewer than 2^16 elements.
    const INDEX_BITS: u32 = 16;
    /// The two highest bits describe the record. Page ids of real files never need them.
    const TOMBSTONE: u64 = 1 << 63;
    const LEASED: u64 = 1 << 62;
    const FLAGS: u64 = Self::TOMBSTONE | Self::LEASED;

    pub(super) fn new(item: &Item<'_>, record: &Record<'_>) -> Self {
        let tombstone = if record.key.tombstone { Self::TOMBSTONE } else { 0 };
        let leased = if record.kv.lease == 0 { 0 } else { Self::LEASED };
        Self((item.page.0 << Self::INDEX_BITS | item.index as u64) | tombstone | leased)
    }

    pub(super) fn is_tombstone(self) -> bool {
        self.0 & Self::TOMBSTONE != 0
    }

    pub(super) fn is_leased(self) -> bool {
        self.0 & Self::LEASED != 0
    }

    pub(super) fn page(self) -> PageId {
        PageId((self.0 & !Self::FLAGS) >> Self::INDEX_BITS)
    }

    /// The index of the element on its page.
    pub(super) fn index(self) -> usize {
        (self.0 & ((1 << Self::INDEX_BITS) - 1)) as usize
    }

    pub(super) fn record<'a>(self, bucket: &Bucket<'a>) -> Result<Record<'a>, Error> {
        Record::decode(&self.item(bucket)?)
    }

    #[inline]
    fn item<'a>(self, bucket: &Bucket<'a>) -> Result<Item<'a>, Error> {
        let leaf = match bucket.root() {
            Root::Inline(leaf) => leaf,
            Root::Page(_) => leaf_at(bucket, self.page())?,
        };
        Ok(leaf.item(self.index())?)
    }
}

/// Reads `page`, which must be a leaf.
pub(super) fn leaf_at<'a>(bucket: &Bucket<'a>, page: PageId) -> Result<Leaf<'a>, BoltError> {
    let page = bucket.db().page(page)?;
    match page.node()? {
        Node::Leaf(leaf) => Ok(leaf),
        Node::Branch(_) => {
            Err(BoltError::WrongKind { page: page.id, found: page.header.flags, expected: "leaf" })
        }
    }
}

/// A 96-bit hash of a key.
type Fingerprint = [u32; 3];

/// A key's fingerprint, the position of a record, and the data that an observer keeps about the
/// record. All fields are 32-bit words, to avoid padding.
#[derive(Clone, Copy, Default)]
struct Slot<K> {
    fingerprint: Fingerprint,
    place: [u32; 2],
    kept: K,
}

impl<K> Slot<K> {
    fn new(fingerprint: Fingerprint, RecordRef(place): RecordRef, kept: K) -> Self {
        Self { fingerprint, place: [(place >> 32) as u32, place as u32], kept }
    }

    fn place(&self) -> RecordRef {
        let [high, low] = self.place;
        RecordRef(u64::from(high) << 32 | u64::from(low))
    }

    fn shard(&self) -> usize {
        shard(self.fingerprint)
    }
}

fn shard([first, ..]: Fingerprint) -> usize {
    first as usize % SHARDS
}

/// Computes fingerprints, with a different hash key for every index.
#[derive(Clone, Copy)]
struct Fingerprints {
    hasher: SipHasher13,
    /// Whether all keys get the same fingerprint, to test collisions.
    #[cfg(test)]
    is_blind: bool,
}

impl Fingerprints {
    fn new() -> Self {
        let random = RandomState::new();
        Self {
            hasher: SipHasher13::new_with_keys(random.hash_one(0), random.hash_one(1)),
            #[cfg(test)]
            is_blind: confirmed::tests::is_next_blind(),
        }
    }

    #[inline]
    fn of(self, key: &[u8]) -> Fingerprint {
        #[cfg(test)]
        let key = if self.is_blind { &[] } else { key };
        let hash = self.hasher.hash(key);
        [hash.h1 as u32, (hash.h1 >> 32) as u32, hash.h2 as u32]
    }
}

/// The newest record of each key at a revision. `K` is the data that an observer keeps about each
/// record.
pub struct KeyIndex<'a, K = ()> {
    bucket: Option<Bucket<'a>>,
    fingerprints: Fingerprints,
    shards: Vec<Table<K>>,
    /// The number of live keys.
    live: u64,
}

impl<K> std::fmt::Debug for KeyIndex<'_, K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyIndex").field("live", &self.live).finish()
    }
}

/// Observes all records while an index is built, and each pair of successive records of the same
/// key.
///
/// There are many instances. One for each part of the bucket sees the records of that part in
/// order. One for each shard sees the successive records of its keys. At the end all are joined
/// into one, first the parts in order, then the shards.
pub(super) trait Observer<'a>: Send {
    /// Data kept about the newest record of each key.
    type Kept: Copy + Default + Send + Sync;
    /// The result of joining a part, which is needed to interpret the data kept by that part.
    type Link: Send + Sync;
    /// Whether to observe successive records of a key. If so, deleted keys stay in the index.
    const OBSERVES_SUCCESSORS: bool;
    /// Returns the data to keep about `record`, which is stored in `item`.
    fn keep(&mut self, item: &Item<'a>, record: &Record<'a>) -> Self::Kept;
    /// Combines the data kept so far for a key with that of its next record, `next`. `link` is the
    /// result of joining the part that contains the record.
    fn combine(_previous: Option<Self::Kept>, next: Self::Kept, _link: &Self::Link) -> Self::Kept {
        next
    }
    /// Whether the kept data alone shows that `next` is a valid successor of `previous`, or a valid
    /// first record. If not, the records are read again and passed to [`Observer::on_first_record`]
    /// or [`Observer::on_successor`].
    fn is_valid_successor(_previous: Option<Self::Kept>, _next: Self::Kept) -> bool {
        true
    }
    /// Called for each leaf, before its records.
    fn on_leaf(&mut self, _: &Leaf<'a>) -> Result<(), Error> {
        Ok(())
    }
    /// Called for each element after the requested revision.
    fn on_later_item(&mut self, _: &Item<'a>) -> Result<(), Error> {
        Ok(())
    }
    /// Called for each record, in revision order.
    fn on_record(&mut self, _: &Record<'a>) {}
    /// Called for the first record of a key.
    fn on_first_record(&mut self, _: &Record<'a>) {}
    /// Called for two successive records of a key.
    fn on_successor(&mut self, _previous: &Record<'a>, _next: &Record<'a>) {}
    /// Called for all successive records with the same fingerprint, also if they are valid.
    fn on_superseded(
        &self,
        _: &Bucket<'a>,
        _older: RecordRef,
        _newer: RecordRef,
    ) -> Result<(), Error> {
        Ok(())
    }
    /// Called for an element that is not a valid record. By default, this stops with an error.
    fn on_undecodable(&mut self, item: &Item<'a>, error: RecordError) -> Result<(), Error> {
        Err(Error::Record { place: super::record::place(item), error })
    }
    /// Appends `next`, whose records directly follow those of `self`.
    fn join(&mut self, next: Self) -> Self::Link;
}

/// Observes nothing.
struct NoObserver;

/// Computes the part of the status hash that covers this bucket.
///
/// The checksum would wait for memory most of the time. So the processor loads each value while its
/// record is indexed, and the checksum stays one leaf behind.
#[derive(Default)]
struct HashObserver<'a> {
    sum: Sum,
    /// The keys and values of the last leaf, which the checksum still lacks.
    pending: &'a [u8],
}

impl HashObserver<'_> {
    /// Adds the pending bytes to the checksum, and returns the complete sum.
    fn flushed_sum(&mut self) -> &mut Sum {
        self.sum.crc.update(std::mem::take(&mut self.pending));
        &mut self.sum
    }
}

impl<'a> Observer<'a> for HashObserver<'a> {
    type Kept = ();
    type Link = ();
    const OBSERVES_SUCCESSORS: bool = false;
    fn keep(&mut self, item: &Item<'a>, _: &Record<'a>) {
        prefetch_all(item.value);
    }
    fn on_leaf(&mut self, leaf: &Leaf<'a>) -> Result<(), Error> {
        self.pending = self.flushed_sum().begin_leaf(leaf)?;
        Ok(())
    }
    fn join(&mut self, mut next: Self) {
        self.flushed_sum().join(next.flushed_sum());
    }
}

impl<'a> Observer<'a> for NoObserver {
    type Kept = ();
    type Link = ();
    const OBSERVES_SUCCESSORS: bool = false;
    fn keep(&mut self, _: &Item<'a>, _: &Record<'a>) {}
    fn join(&mut self, NoObserver: NoObserver) {}
}

impl<'a> KeyIndex<'a> {
    /// The value of `at` that leaves out no record.
    pub(crate) const ALL_REVISIONS: i64 = i64::MAX;

    /// Indexes all records of `space`. The page tree must be sound.
    pub(crate) fn latest(space: &KeySpace<'a>, progress: &dyn Progress) -> Result<Self, Error> {
        Self::build(space.bucket(), Self::ALL_REVISIONS, progress)
    }

    /// Indexes the records of `bucket` up to main revision `at`. The page tree must be sound.
    /// `None` is an empty bucket.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn build(
        bucket: Option<&Bucket<'a>>,
        at: i64,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Self::build_scanned(bucket, at, Scan::Parallel, progress)
    }

    /// Like [`KeyIndex::build`]. With [`Scan::InOrder`], the page tree may be damaged.
    ///
    /// # Errors
    /// If a page or a record is damaged.
    pub fn build_scanned(
        bucket: Option<&Bucket<'a>>,
        at: i64,
        scan: Scan,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Self::build_observed(bucket, at, scan, progress, || NoObserver).map(|(index, _)| index)
    }

    /// Returns the newest records of all keys that are missing in `other`, in random order. Keys
    /// are compared by their fingerprints, so `other` must have been built with this index in
    /// [`KeyIndex::build_backwards`].
    pub(super) fn missing_in<'s>(
        &'s self,
        other: &'s Self,
    ) -> impl ParallelIterator<Item = Result<Record<'a>, Error>> + 's {
        let shards = self.shards.par_iter().zip(&other.shards);
        let missing = shards.flat_map_iter(|(own, theirs)| {
            let is_live = |slot: &Slot<()>| !slot.place().is_tombstone();
            let is_missing =
                move |slot: &&Slot<()>| !theirs.get(slot.fingerprint).is_some_and(is_live);
            own.iter().filter(is_missing)
        });
        missing.filter_map(|slot| {
            let bucket = self.bucket.as_ref()?;
            Some(slot.place().record(bucket))
        })
    }

    /// Like [`KeyIndex::build`] for all records. Also computes the part of the status hash that
    /// covers the bucket, in the same pass.
    ///
    /// # Errors
    /// If a page or a record is damaged.
    pub(crate) fn build_summed(
        bucket: &Bucket<'a>,
        progress: &dyn Progress,
    ) -> Result<(Self, Sum), Error> {
        let (index, mut hash_observer) = Self::build_observed(
            Some(bucket),
            Self::ALL_REVISIONS,
            Scan::Parallel,
            progress,
            HashObserver::default,
        )?;
        Ok((index, *hash_observer.flushed_sum()))
    }
}

impl<'a, K: Copy + Default + Send + Sync> KeyIndex<'a, K> {
    /// Like [`KeyIndex::build_scanned`]. It also passes the records to observers, one for each part
    /// and each shard, and returns them joined into one.
    pub(super) fn build_observed<W: Observer<'a, Kept = K>>(
        bucket: Option<&Bucket<'a>>,
        at: i64,
        scan: Scan,
        progress: &dyn Progress,
        new_observer: impl Fn() -> W + Sync,
    ) -> Result<(Self, W), Error> {
        let fingerprints = Fingerprints::new();
        let mut joined = new_observer();
        let mut shards: Vec<(Table<K>, W)> =
            (0..SHARDS).map(|_| (Table::default(), new_observer())).collect();

        if let Some(bucket) = bucket {
            let (parts, parts_per_wave) = split_bucket(bucket, scan);
            let read_wave = |wave: &[Subtree<'a>]| -> Vec<_> {
                let read = |part| Part::read(part, fingerprints, at, new_observer(), progress);
                parallel::map(wave, read)
            };

            // Only one thread joins the observers of a wave. Meanwhile the others read the next
            // wave.
            let mut previous = Vec::new();
            for wave in parts.chunks(parts_per_wave) {
                let (added, next) = parallel::join(
                    || add_wave(bucket, previous, &mut joined, &mut shards),
                    || read_wave(wave),
                );
                added?;
                previous = next.into_iter().collect::<Result<_, _>>()?;
            }
            add_wave(bucket, previous, &mut joined, &mut shards)?;
        }

        let mut tables = Vec::with_capacity(SHARDS);
        for (table, observer) in shards {
            joined.join(observer);
            tables.push(table);
        }
        Ok((Self::from_tables(bucket, fingerprints, tables), joined))
    }

    /// Creates the index from the finished tables of all shards, and counts its live keys.
    fn from_tables(
        bucket: Option<&Bucket<'a>>,
        fingerprints: Fingerprints,
        shards: Vec<Table<K>>,
    ) -> Self {
        let live = |table: &Table<K>| table.iter().filter(|it| !it.place().is_tombstone()).count();
        let live = parallel::map(&shards, live).into_iter().sum::<usize>() as u64;
        Self { bucket: bucket.copied(), fingerprints, shards, live }
    }

    /// Returns the position of each key's newest record and the data kept about it, shard by shard.
    /// It may include deleted keys.
    pub(super) fn shards(
        &self,
    ) -> impl IndexedParallelIterator<Item = impl Iterator<Item = (RecordRef, &K)>> {
        self.shards.par_iter().map(|table| table.iter().map(|slot| (slot.place(), &slot.kept)))
    }

    /// Returns the number of live keys.
    pub fn live_keys(&self) -> u64 {
        self.live
    }

    /// Returns the number of keys that clients can read. The empty record of a bump does not count.
    pub(crate) fn client_visible_key_count(&self) -> Result<u64, Error> {
        Ok(self.live - u64::from(self.get(b"")?.is_some()))
    }

    /// Returns the position of the empty record that the last revision bump has left.
    pub(super) fn bump_record(&self) -> Option<RecordRef> {
        self.slot(b"").map(Slot::place)
    }

    fn slot(&self, key: &[u8]) -> Option<&Slot<K>> {
        let fingerprint = self.fingerprints.of(key);
        self.shards.get(shard(fingerprint))?.get(fingerprint)
    }

    /// Returns the newest record of `key`, or `None` if the key does not exist.
    ///
    /// # Errors
    /// If a page or a record is damaged.
    pub fn get(&self, key: &[u8]) -> Result<Option<Record<'a>>, Error> {
        self.record_at(self.slot(key).map(Slot::place), key)
    }

    /// Returns the record at `place`, if it is a put of `key`. Comparing the key guards against a
    /// collision of fingerprints.
    fn record_at(&self, place: Option<RecordRef>, key: &[u8]) -> Result<Option<Record<'a>>, Error> {
        let put = self.bucket.as_ref().zip(place.filter(|place| !place.is_tombstone()));
        let record = put.map(|(bucket, place)| place.record(bucket)).transpose()?;
        Ok(record.filter(|record| super::is_equal(record.kv.key, key)))
    }

    /// Returns all live keys, in key order. Uses 16 bytes per key, and 56 while sorting: the keys
    /// themselves stay in the file.
    ///
    /// # Errors
    /// If a page or a record is damaged.
    pub fn sorted_keys(&self) -> Result<Vec<&'a [u8]>, Error> {
        let (keys, _) = self.sorted(|_, _| ())?;
        Ok(keys.iter().map(|keyed| keyed.key).collect())
    }

    /// Returns all live keys in key order, each with its encoded record.
    pub(crate) fn sorted_records(
        &self,
    ) -> Result<impl Iterator<Item = (&'a [u8], &'a [u8])>, Error> {
        let (keys, records) = self.sorted(|item, _| item.value)?;
        Ok(keys
            .into_iter()
            .filter_map(move |keyed| Some((keyed.key, *records.get(keyed.position)?))))
    }

    /// Returns the position of the record of each live key, in key order.
    pub(super) fn sorted_places(&self) -> Result<impl Iterator<Item = RecordRef>, Error> {
        let (keys, places) = self.sorted(RecordRef::new)?;
        Ok(keys.into_iter().filter_map(move |keyed| places.get(keyed.position).copied()))
    }

    /// Returns the live keys in order, and a list of what `keep` takes from their elements. Each
    /// key has its position in that list.
    fn sorted<T: Clone + Default + Send>(
        &self,
        keep: impl Fn(&Item<'a>, &Record<'a>) -> T + Sync,
    ) -> Result<(Vec<Keyed<'a>>, Vec<T>), Error> {
        let Some(bucket) = &self.bucket else { return Ok((Vec::new(), Vec::new())) };
        let items = self.live_items(bucket);
        let mut keys = vec![Keyed::default(); items.len()];
        let mut kept = vec![T::default(); items.len()];

        let read = items.enumerate().zip(&mut keys).zip(&mut kept).map(
            |(((position, item), key), kept)| {
                let item = item?;
                let record = Record::decode(&item)?;
                *key = Keyed::new(record.kv.key, position);
                *kept = keep(&item, &record);
                Ok::<_, Error>(())
            },
        );
        read.find_first(Result::is_err).transpose()?;

        by_key::sort(&mut keys);
        Ok((keys, kept))
    }

    /// Returns the element of each live key, in file order, because sequential reads are much
    /// faster.
    fn live_items(
        &self,
        bucket: &Bucket<'a>,
    ) -> impl IndexedParallelIterator<Item = Result<Item<'a>, Error>> {
        let places = self.shards.iter().flat_map(Table::iter).map(Slot::place);
        let mut places: Vec<_> = places.filter(|place| !place.is_tombstone()).collect();
        places.par_sort_unstable_by_key(|place| place.0 & !RecordRef::FLAGS);

        (0..places.len()).into_par_iter().map(move |index| {
            places
                .get(index + PREFETCH_DISTANCE)
                .inspect(|upcoming| bucket.db().prefetch(upcoming.page()));
            places[index].item(bucket)
        })
    }

    /// Adds up the `value` of the newest record of each live key.
    pub(crate) fn sum(
        &self,
        value: impl Fn(&Item<'a>, &Record<'a>) -> Result<u64, Error> + Sync,
    ) -> Result<u128, Error> {
        let Some(bucket) = &self.bucket else { return Ok(0) };
        let values = self.live_items(bucket).map(|item| {
            item.and_then(|item| value(&item, &Record::decode(&item)?)).map(u128::from)
        });
        // Unlike `try_reduce`, this gives the first error on any number of threads.
        values.reduce(|| Ok(0), |total, next| Ok(total? + next?))
    }

    /// Calls `each` with the newest record of every live key, in random order.
    ///
    /// # Errors
    /// If a page or a record is damaged.
    pub fn for_each_live(&self, mut each: impl FnMut(&Record<'a>)) -> Result<(), Error> {
        self.for_each(|_| true, &mut each)
    }

    /// Like [`KeyIndex::for_each_live`], but only for keys that are attached to a lease.
    ///
    /// # Errors
    /// If a page or a record is damaged.
    pub fn for_each_leased(&self, mut each: impl FnMut(&Record<'a>)) -> Result<(), Error> {
        self.for_each(RecordRef::is_leased, &mut each)
    }

    /// Calls `each` with the newest record of every live key whose position is `wanted`. The other
    /// records are not read.
    pub(super) fn for_each(
        &self,
        wanted: impl Fn(RecordRef) -> bool,
        each: &mut dyn FnMut(&Record<'a>),
    ) -> Result<(), Error> {
        let Some(bucket) = &self.bucket else { return Ok(()) };
        let places = self.shards.iter().flat_map(Table::iter).map(Slot::place);
        for place in places.filter(|place| !place.is_tombstone() && wanted(*place)) {
            each(&place.record(bucket)?);
        }
        Ok(())
    }
}

/// Splits `bucket` into parts in key order. Also returns the number of parts per wave.
pub(super) fn split_bucket<'a>(bucket: &Bucket<'a>, scan: Scan) -> (Vec<Subtree<'a>>, usize) {
    let threads = rayon::current_num_threads().max(1);
    match scan {
        Scan::InOrder => (bucket.subtrees(1), 1),
        Scan::Parallel => {
            let wanted_parts =
                usize::try_from(bucket.db().bytes_in_file() / PART_BYTES).unwrap_or(usize::MAX);
            let parts =
                bucket.subtrees(wanted_parts.clamp(threads * MIN_PARTS_PER_THREAD, MAX_PARTS));

            let waves = bucket.db().bytes_in_file() / (WAVE_BYTES * threads as u64) + 1;
            let parts_per_wave =
                parts.len().div_ceil(usize::try_from(waves).unwrap_or(usize::MAX)).max(1);
            (parts, parts_per_wave)
        }
    }
}

/// The records of one part.
struct Part<W, K> {
    slots: Slots<K>,
    observer: W,
}

/// Slots, sorted by shard and then by revision.
struct Slots<K> {
    all: Vec<Slot<K>>,
    /// The end of each shard in `all`.
    ends: Vec<usize>,
}

impl<K> Slots<K> {
    fn of_shard(&self, shard: usize) -> &[Slot<K>] {
        let end = |shard: usize| self.ends.get(shard).copied().unwrap_or(0);
        self.all.get(shard.checked_sub(1).map_or(0, end)..end(shard)).unwrap_or_default()
    }
}

impl<W, K: Copy + Default> Part<W, K> {
    /// Creates a slot for each record of `part` up to revision `at`, and shows all elements to
    /// `observer`.
    fn read<'a>(
        part: &Subtree<'a>,
        fingerprints: Fingerprints,
        at: i64,
        mut observer: W,
        progress: &dyn Progress,
    ) -> Result<Self, Error>
    where
        W: Observer<'a, Kept = K>,
    {
        let mut slots = Vec::new();
        let mut bytes_read = 0;
        for leaf in part.leaves() {
            let leaf = leaf?;
            progress.go_on()?;
            leaf.prefetch();
            observer.on_leaf(&leaf)?;
            for item in leaf.items() {
                let item = item?;
                // Compare the key before the value is decoded. Continue with the part, because in a
                // damaged tree smaller revisions may follow.
                let is_later = |key: &RecordKey| key.revision.main > at;
                if at < i64::MAX
                    && !item.is_bucket()
                    && RecordKey::parse(item.key).as_ref().is_ok_and(is_later)
                {
                    observer.on_later_item(&item)?;
                    continue;
                }

                match Record::parse(&item) {
                    Ok(record) => {
                        observer.on_record(&record);
                        let place = RecordRef::new(&item, &record);
                        let kept = observer.keep(&item, &record);
                        slots.push(Slot::new(fingerprints.of(record.kv.key), place, kept));
                    }
                    Err(error) => observer.on_undecodable(&item, error)?,
                }
            }
            bytes_read += leaf.len_bytes();
        }

        // Report progress only once per part, because that reads the clock, which costs more than
        // reading a leaf.
        progress.advance(bytes_read);
        Ok(Self { slots: sort_by_shard(&slots), observer })
    }
}

/// Sorts slots by shard with a counting sort, which keeps the order within each shard.
fn sort_by_shard<K: Copy + Default>(unsorted: &[Slot<K>]) -> Slots<K> {
    let mut ends = vec![0; SHARDS];
    for slot in unsorted {
        if let Some(count) = ends.get_mut(slot.shard()) {
            *count += 1;
        }
    }

    // Turn the counts into the start and the end of each shard.
    let mut next_free = Vec::with_capacity(SHARDS);
    let mut end = 0;
    for count in &mut ends {
        next_free.push(end);
        end += *count;
        *count = end;
    }

    let mut slots = vec![Slot::default(); unsorted.len()];
    for slot in unsorted {
        if let Some(index) = next_free.get_mut(slot.shard())
            && let Some(place) = slots.get_mut(*index)
        {
            *place = *slot;
            *index += 1;
        }
    }
    Slots { all: slots, ends }
}

/// Joins the observers of a `wave` with `joined`, and adds its slots to the `shards`.
fn add_wave<'a, W: Observer<'a>>(
    bucket: &Bucket<'a>,
    wave: Vec<Part<W, W::Kept>>,
    joined: &mut W,
    shards: &mut [(Table<W::Kept>, W)],
) -> Result<(), Error> {
    let slots: Vec<_> =
        wave.into_iter().map(|part| (part.slots, joined.join(part.observer))).collect();

    let results =
        parallel::map_owned(shards.iter_mut().enumerate(), |(shard, (table, observer))| {
            let shard_slots = slots.iter().flat_map(|(slots, link)| {
                slots.of_shard(shard).iter().map(move |slot| (slot, link))
            });
            insert_slots(bucket, table, observer, shard_slots)
        });
    results.into_iter().collect()
}

/// Adds `slots`, which are in revision order, to the table of their shard, so that each replaces
/// the older slot of its key. Each comes with the link of its part.
fn insert_slots<'a, 's, W: Observer<'a, Kept: 's, Link: 's>>(
    bucket: &Bucket<'a>,
    table: &mut Table<W::Kept>,
    observer: &mut W,
    slots: impl Iterator<Item = (&'s Slot<W::Kept>, &'s W::Link)> + Clone,
) -> Result<(), Error> {
    let record = |slot: &Slot<W::Kept>| slot.place().record(bucket);
    let mut upcoming = slots.clone().map(|(slot, _)| slot.fingerprint);
    upcoming
        .by_ref()
        .take(table::PREFETCH_DISTANCE)
        .for_each(|fingerprint| table.prefetch(fingerprint));

    for (slot, link) in slots {
        upcoming.next().inspect(|fingerprint| table.prefetch(*fingerprint));
        let entry = table.entry(slot.fingerprint);
        let previous = entry.get().map(|previous| previous.kept);
        if !W::OBSERVES_SUCCESSORS && slot.place().is_tombstone() {
            entry.remove();
            continue;
        }

        // The records are only read again if the kept data cannot show that they are valid.
        if W::OBSERVES_SUCCESSORS && !W::is_valid_successor(previous, slot.kept) {
            match entry.get() {
                Some(previous) => observer.on_successor(&record(previous)?, &record(slot)?),
                None => observer.on_first_record(&record(slot)?),
            }
        }
        if let Some(previous) = entry.get() {
            observer.on_superseded(bucket, previous.place(), slot.place())?;
        }
        entry.set(Slot { kept: W::combine(previous, slot.kept, link), ..*slot });
    }
    Ok(())
}
