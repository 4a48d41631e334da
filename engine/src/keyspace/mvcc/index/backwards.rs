//! Builds an index from the newest record to the oldest.
//!
//! In this order, the first record that the index sees of a key is its newest one. So the caller learns which records are
//! live while their pages are still in the cache, and need not read the file again.

use super::{
    Fingerprints, KeyIndex, Part, RecordRef, SHARDS, Slot, Table, Watch, cut, table::AHEAD,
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
pub(in crate::keyspace::mvcc) struct Marked<'p, 'a> {
    part: &'p Subtree<'a>,
    /// By position in the part.
    live: Vec<Option<Live>>,
}

impl<'a> Marked<'_, 'a> {
    /// All elements in order, including those after the revision of the index.
    pub(in crate::keyspace::mvcc) fn items(
        &self,
    ) -> impl Iterator<Item = Result<(Item<'a>, Option<Live>), Error>> {
        self.part.items().zip(&self.live).map(|(item, live)| Ok((item?, *live)))
    }
}

/// Numbers the elements of a part. The value is the next number.
struct Positions(u32);

impl<'a> Watch<'a> for Positions {
    type Kept = u32;
    type Link = ();
    const SUCCESSIONS: bool = false;
    fn keep(&mut self, _: &Item<'a>, _: &Record<'a>) -> u32 {
        let position = self.0;
        self.0 = position.saturating_add(1);
        position
    }
    fn beyond(&mut self, _: &Item<'a>) -> Result<(), Error> {
        self.0 = self.0.saturating_add(1);
        Ok(())
    }
    fn join(&mut self, _: Self) {}
}

impl<'a> KeyIndex<'a> {
    /// Like [`KeyIndex::build`]. Also calls `read` for each part of the bucket, and returns its results in key order.
    /// The new index has the same fingerprints as `other`, as [`KeyIndex::missing_in`] requires.
    ///
    /// # Errors
    /// If a page or a record is damaged, and those of `read`.
    pub(in crate::keyspace::mvcc) fn build_backwards<T: Send>(
        bucket: Option<&Bucket<'a>>,
        at: i64,
        other: Option<&Self>,
        progress: &dyn Progress,
        read: impl Fn(&Marked<'_, 'a>) -> Result<T, Error> + Sync,
    ) -> Result<(Self, Vec<T>), Error> {
        let fingerprints = other.map_or_else(Fingerprints::new, |other| other.fingerprints);
        let mut tables = vec![Table::default(); SHARDS];
        let (parts, wave) = bucket.map_or((Vec::new(), 1), |bucket| cut(bucket, Scan::Parallel));
        let mut results = Vec::with_capacity(parts.len());
        for wave in parts.rchunks(wave) {
            let found = parallel::try_map(wave, |part| {
                Part::read(part, fingerprints, at, Positions(0), progress)
            });
            // Report the first damage in key order, which does not depend on the number of threads.
            let found =
                found.map_err(|error| Self::build(bucket, at, progress).err().unwrap_or(error))?;
            let by_shard: Vec<Vec<_>> =
                parallel::map_owned(tables.iter_mut().enumerate(), |(shard, table)| {
                    let (parts, other) =
                        (found.iter().rev(), other.and_then(|it| it.shards.get(shard)));
                    parts.map(|part| take(table, part.slots.of_shard(shard), other)).collect()
                });
            let marked = wave.iter().zip(&found).rev().enumerate();
            results.extend(parallel::map_owned(marked, |(number, (part, found))| {
                let mut live = vec![None; found.watch.0 as usize];
                for (position, record) in by_shard.iter().filter_map(|it| it.get(number)).flatten()
                {
                    live.get_mut(*position).into_iter().for_each(|it| *it = Some(*record));
                }
                read(&Marked { part, live })
            }));
        }
        let results = results.into_iter().rev().collect::<Result<_, _>>()?;
        Ok((Self::of_tables(bucket, fingerprints, tables), results))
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

    /// Like [`KeyIndex::get`] for the `key` of a `live` record, if this index was the other one of its build.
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

/// Adds those of `slots` to `table` whose key it lacks, beginning with the last. Returns the live ones with their
/// positions.
fn take(
    table: &mut Table<()>,
    slots: &[Slot<u32>],
    other: Option<&Table<()>>,
) -> Vec<(usize, Live)> {
    let look_ahead = |table: &Table<()>, slot: &Slot<u32>| {
        other.into_iter().chain([table]).for_each(|table| table.prefetch(slot.fingerprint));
    };
    let (mut live, mut soon) = (Vec::with_capacity(slots.len()), slots.iter().rev());
    soon.by_ref().take(AHEAD).for_each(|slot| look_ahead(table, slot));
    for slot in slots.iter().rev() {
        soon.next().inspect(|slot| look_ahead(table, slot));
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
