//! Builds an index from the newest record to the oldest.
//!
//! In this order, the first record that the index sees of a key is its newest one. So the caller
//! learns which records are live while their pages are still in the cache, and need not read the
//! file again.

use super::{
    Fingerprints, KeyIndex, Observer, Part, RecordRef, SHARDS, Slot, Table, split_bucket,
    table::PREFETCH_DISTANCE,
};
use crate::{
    base::parallel,
    base::{progress::Progress, source::prefetch_all},
    formats::bolt::{Bucket, Item, walk::Subtree},
    keyspace::mvcc::{Error, Record, Scan},
};

/// The newest record of a live key.
#[derive(Clone, Copy, Debug)]
pub(in crate::keyspace::mvcc) struct Live {
    /// The record with the same fingerprint in the other index.
    in_other: Option<RecordRef>,
}

/// A part of the bucket, and which of its records are live.
pub(in crate::keyspace::mvcc) struct MarkedPart<'p, 'a> {
    part: &'p Subtree<'a>,
    /// An entry for each element of the part, which is set if its record is live.
    live: Vec<Option<Live>>,
}

impl<'a> MarkedPart<'_, 'a> {
    /// Returns all elements in order, including those after the revision of the index.
    pub(in crate::keyspace::mvcc) fn items(
        &self,
    ) -> impl Iterator<Item = Result<(Item<'a>, Option<Live>), Error>> {
        self.part.items().zip(&self.live).map(|(item, live)| Ok((item?, *live)))
    }
}

/// Numbers the elements of a part. The value is the next number.
struct Positions(u32);

impl<'a> Observer<'a> for Positions {
    type Kept = u32;
    type Link = ();
    const OBSERVES_SUCCESSORS: bool = false;
    fn keep(&mut self, _: &Item<'a>, _: &Record<'a>) -> u32 {
        let position = self.0;
        self.0 = position.saturating_add(1);
        position
    }
    fn on_later_item(&mut self, _: &Item<'a>) -> Result<(), Error> {
        self.0 = self.0.saturating_add(1);
        Ok(())
    }
    fn join(&mut self, _: Self) {}
}

impl<'a> KeyIndex<'a> {
    /// Like [`KeyIndex::build`]. Also calls `read` for each part of the bucket, and returns its
    /// results in key order. The new index has the same fingerprints as `other`, as
    /// [`KeyIndex::missing_in`] requires.
    ///
    /// # Errors
    /// If a page or a record is damaged, and those of `read`.
    pub(in crate::keyspace::mvcc) fn build_backwards<T: Send>(
        bucket: Option<&Bucket<'a>>,
        at: i64,
        other: Option<&Self>,
        progress: &dyn Progress,
        read: impl Fn(&MarkedPart<'_, 'a>) -> Result<T, Error> + Sync,
    ) -> Result<(Self, Vec<T>), Error> {
        let fingerprints = other.map_or_else(Fingerprints::new, |other| other.fingerprints);
        let mut tables = vec![Table::default(); SHARDS];
        let (parts, parts_per_wave) =
            bucket.map_or((Vec::new(), 1), |bucket| split_bucket(bucket, Scan::Parallel));
        let mut results = Vec::with_capacity(parts.len());

        for wave in parts.rchunks(parts_per_wave) {
            let scanned = parallel::try_map(wave, |part| {
                Part::read(part, fingerprints, at, Positions(0), progress)
            });
            // Report the first damage in key order, which does not depend on the number of threads.
            let scanned = scanned
                .map_err(|error| Self::build(bucket, at, progress).err().unwrap_or(error))?;

            // Each shard inserts its slots, newest first, and returns the live ones of each part.
            let live_by_shard: Vec<Vec<_>> =
                parallel::map_owned(tables.iter_mut().enumerate(), |(shard, table)| {
                    let (parts, other) =
                        (scanned.iter().rev(), other.and_then(|it| it.shards.get(shard)));
                    parts
                        .map(|part| insert_newest(table, part.slots.of_shard(shard), other))
                        .collect()
                });

            // Each part then collects its live records from all shards, and is passed to `read`.
            let marked = wave.iter().zip(&scanned).rev().enumerate();
            results.extend(parallel::map_owned(marked, |(number, (part, scanned))| {
                let mut live = vec![None; scanned.observer.0 as usize];
                for (position, record) in
                    live_by_shard.iter().filter_map(|it| it.get(number)).flatten()
                {
                    live.get_mut(*position).into_iter().for_each(|it| *it = Some(*record));
                }
                read(&MarkedPart { part, live })
            }));
        }

        let results = results.into_iter().rev().collect::<Result<_, _>>()?;
        Ok((Self::from_tables(bucket, fingerprints, tables), results))
    }

    /// Prefetches the page of `later` and the record of `soon`, for [`KeyIndex::get_other`].
    pub(in crate::keyspace::mvcc) fn prefetch_other(
        &self,
        soon: Option<Live>,
        later: Option<Live>,
    ) {
        let Some(bucket) = &self.bucket else { return };
        later.and_then(|it| it.in_other).inspect(|place| bucket.db().prefetch(place.page()));
        if let Some(Ok(item)) = soon.and_then(|it| it.in_other).map(|place| place.item(bucket)) {
            prefetch_all(item.value);
        }
    }

    /// Like [`KeyIndex::get`] for the `key` of a `live` record, but without a lookup. This index
    /// must be the `other` one of the [`KeyIndex::build_backwards`] that found the record.
    ///
    /// # Errors
    /// If a page or a record is damaged.
    pub(in crate::keyspace::mvcc) fn get_other(
        &self,
        key: &[u8],
        live: Live,
    ) -> Result<Option<Record<'a>>, Error> {
        self.record_at(live.in_other, key)
    }
}

/// Adds those of `slots` to `table` whose key it lacks, beginning with the last. Returns the live
/// ones with their positions.
fn insert_newest(
    table: &mut Table<()>,
    slots: &[Slot<u32>],
    other: Option<&Table<()>>,
) -> Vec<(usize, Live)> {
    let prefetch = |table: &Table<()>, slot: &Slot<u32>| {
        other.into_iter().chain([table]).for_each(|table| table.prefetch(slot.fingerprint));
    };
    let (mut live, mut upcoming) = (Vec::with_capacity(slots.len()), slots.iter().rev());
    upcoming.by_ref().take(PREFETCH_DISTANCE).for_each(|slot| prefetch(table, slot));

    for slot in slots.iter().rev() {
        upcoming.next().inspect(|slot| prefetch(table, slot));
        let entry = table.entry(slot.fingerprint);
        if entry.get().is_some() {
            continue;
        }
        entry.set(Slot::new(slot.fingerprint, slot.place(), ()));
        if !slot.place().is_tombstone() {
            let in_other = other.and_then(|other| other.get(slot.fingerprint)).map(Slot::place);
            live.push((slot.kept as usize, Live { in_other }));
        }
    }
    live
}
