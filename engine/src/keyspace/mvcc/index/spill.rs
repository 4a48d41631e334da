//! Observes successive records with bounded memory, by writing the slots of the index to a file.
//!
//! First the slots of each shard are written to the file. Then the shards are processed one after
//! the other, each with its own table. A shard with many keys is processed in several rounds, each
//! with some of its keys.

use std::{fs::File, io};

use super::{
    Fingerprints, KeyIndex, Observer, Part, RecordRef, SHARDS, Slot, Table, insert_slots,
    split_bucket,
};
use crate::{
    base::parallel,
    base::{os::FileExt as _, progress::Progress},
    formats::bolt::{Bucket, Item},
    keyspace::mvcc::{Error, Record, Scan, rules::MAX_IN_MEMORY_BYTES},
};

/// Length of a slot in the file, in bytes.
const SLOT_BYTES: usize = 28;
/// How many slots of a shard are collected before they are written.
const SLOTS_PER_RUN: usize = 2048;
/// How many slots the tables of all threads contain together, which is 25 MB.
pub(in crate::keyspace::mvcc) const MAX_SLOTS_IN_MEMORY: usize = 1 << 19;

/// A table begins with room for at most this many keys, because many records may share a key.
const MAX_EXPECTED_KEYS: usize = 1 << 16;

/// The data that an observer keeps about a record, if it fits into two words of the file.
pub(in crate::keyspace::mvcc) trait Words:
    Copy + Default + Send + Sync
{
    /// Encodes the data as two words.
    fn words(self) -> [u32; 2];
    /// Decodes the data from two words.
    fn of_words(words: [u32; 2]) -> Self;
}

/// Why the work stopped early.
pub(in crate::keyspace::mvcc) enum Stopped {
    /// The key space could not be read.
    KeySpace(Error),
    /// The scratch file could not be written or read.
    Scratch,
}

impl From<Error> for Stopped {
    fn from(error: Error) -> Self {
        Self::KeySpace(error)
    }
}

impl From<io::Error> for Stopped {
    fn from(_: io::Error) -> Self {
        Self::Scratch
    }
}

/// Passes all records and successive records of `bucket` to observers, like an index does. Passes
/// the newest record of each live key that is `wanted` to `on_live`. Holds `max_slots` slots in
/// memory at a time. Returns the number of live keys, and the joined observer.
pub(in crate::keyspace::mvcc) fn observe_spilled<'a, W>(
    bucket: &Bucket<'a>,
    scan: Scan,
    (scratch, max_slots): (&File, usize),
    progress: &dyn Progress,
    new_observer: impl Fn() -> W + Sync,
    wanted: fn(RecordRef) -> bool,
    on_live: impl Fn(&mut W, &Item<'a>, &Record<'a>) + Sync,
) -> Result<(u64, W), Stopped>
where
    W: Observer<'a, Link = ()>,
    W::Kept: Words,
{
    let fingerprints = Fingerprints::new();
    let mut joined = new_observer();
    let mut spill = Spill::new(scratch);

    // The first phase reads the bucket, and writes its slots to the file.
    let (parts, parts_per_wave) = split_bucket(bucket, scan);
    for wave in parts.chunks(parts_per_wave) {
        let read: Vec<Result<Part<W, W::Kept>, Error>> = parallel::map(wave, |part| {
            Part::read(part, fingerprints, i64::MAX, new_observer(), progress)
        });
        for part in read {
            let part = part?;
            joined.join(part.observer);
            spill.add(&part.slots.all)?;
        }
    }
    let runs = spill.finish()?;

    // The second phase indexes each shard, in as many rounds as its slots need to fit in memory.
    let max_slots = (max_slots / rayon::current_num_threads().max(1)).max(1);
    let shards: Vec<Result<(u64, W), Stopped>> = parallel::map(&runs, |runs| {
        let (mut observer, mut live) = (new_observer(), 0);
        let slots: usize = runs.iter().map(|run| run.slots).sum();
        let rounds = u32::try_from(slots.div_ceil(max_slots)).unwrap_or(u32::MAX);
        for round in 0..rounds {
            let mut table = Table::with_capacity(slots.min(max_slots).min(MAX_EXPECTED_KEYS));
            for run in runs {
                let mut slots = run.read(scratch)?;
                // Use other bits of the fingerprint than those that selected the shard.
                if rounds > 1 {
                    slots.retain(|slot| slot.fingerprint[1] % rounds == round);
                }
                insert_slots(
                    bucket,
                    &mut table,
                    &mut observer,
                    slots.iter().map(|slot| (slot, &())),
                )?;
            }

            for place in table.iter().map(Slot::place).filter(|place| !place.is_tombstone()) {
                live += 1;
                if wanted(place) {
                    let item = place.item(bucket)?;
                    on_live(&mut observer, &item, &Record::decode(&item)?);
                }
            }
        }
        Ok((live, observer))
    });

    let mut live = 0;
    for shard in shards {
        let (shard_live, observer) = shard?;
        live += shard_live;
        joined.join(observer);
    }
    Ok((live, joined))
}

/// Counts the live keys, and adds up what `value` gives for each key and its encoded record. If
/// `scratch` can be written, memory does not grow with the number of keys.
pub(crate) fn sum_live<'a>(
    bucket: Option<&Bucket<'a>>,
    scratch: Option<&File>,
    progress: &dyn Progress,
    value: impl Fn(&[u8], &[u8]) -> u64 + Sync,
) -> Result<(u64, u128), Error> {
    if let Some((bucket, scratch)) =
        bucket.filter(|it| it.db().bytes_in_file() > MAX_IN_MEMORY_BYTES).zip(scratch)
    {
        let add = |sum: &mut Total, item: &Item<'a>, record: &Record<'a>| {
            sum.0 += u128::from(value(record.kv.key, item.value));
        };
        match observe_spilled(
            bucket,
            Scan::Parallel,
            (scratch, MAX_SLOTS_IN_MEMORY),
            progress,
            || Total(0),
            |_| true,
            add,
        ) {
            Ok((live, Total(sum))) => return Ok((live, sum)),
            Err(Stopped::KeySpace(error)) => return Err(error),
            Err(Stopped::Scratch) => {}
        }
    }

    let index = KeyIndex::build(bucket, KeyIndex::ALL_REVISIONS, progress)?;
    Ok((index.live_keys(), index.sum(|item, record| Ok(value(record.kv.key, item.value)))?))
}

/// The sum of [`sum_live`].
struct Total(u128);

impl<'a> Observer<'a> for Total {
    type Kept = ();
    type Link = ();
    const OBSERVES_SUCCESSORS: bool = false;
    fn keep(&mut self, _: &Item<'a>, _: &Record<'a>) {}
    fn join(&mut self, next: Self) {
        self.0 += next.0;
    }
}

impl Words for () {
    fn words(self) -> [u32; 2] {
        [0; 2]
    }
    fn of_words(_: [u32; 2]) {}
}

/// Adjacent slots of one shard in the file.
struct Run {
    offset: u64,
    slots: usize,
}

impl Run {
    fn read<K: Words>(&self, file: &File) -> io::Result<Vec<Slot<K>>> {
        let mut bytes = vec![0; self.slots * SLOT_BYTES];
        file.read_exact_at(&mut bytes, self.offset)?;
        Ok(bytes.as_chunks().0.iter().map(decode).collect())
    }
}

/// Writes slots to the file.
struct Spill<'f> {
    file: &'f File,
    /// The number of bytes written.
    end: u64,
    /// The encoded slots of each shard that are not written yet.
    buffers: Vec<Vec<u8>>,
    /// The written runs of each shard.
    runs: Vec<Vec<Run>>,
}

impl<'f> Spill<'f> {
    fn new(file: &'f File) -> Self {
        let buffers = (0..SHARDS).map(|_| Vec::new()).collect();
        Self { file, end: 0, buffers, runs: (0..SHARDS).map(|_| Vec::new()).collect() }
    }

    fn add<K: Words>(&mut self, slots: &[Slot<K>]) -> io::Result<()> {
        for slot in slots {
            let shard = slot.shard();
            let Some(buffer) = self.buffers.get_mut(shard) else { continue };
            encode(slot, buffer);
            if buffer.len() >= SLOTS_PER_RUN * SLOT_BYTES {
                self.write(shard)?;
            }
        }
        Ok(())
    }

    /// Appends the buffered slots of `shard` to the file, as one run.
    fn write(&mut self, shard: usize) -> io::Result<()> {
        let (Some(buffer), Some(runs)) = (self.buffers.get_mut(shard), self.runs.get_mut(shard))
        else {
            return Ok(());
        };
        if buffer.is_empty() {
            return Ok(());
        }

        self.file.write_all_at(buffer, self.end)?;
        runs.push(Run { offset: self.end, slots: buffer.len() / SLOT_BYTES });
        self.end += buffer.len() as u64;
        buffer.clear();
        Ok(())
    }

    /// Writes the remaining slots, and returns the runs of each shard.
    fn finish(mut self) -> io::Result<Vec<Vec<Run>>> {
        (0..SHARDS).try_for_each(|shard| self.write(shard))?;
        Ok(self.runs)
    }
}

fn encode<K: Words>(slot: &Slot<K>, out: &mut Vec<u8>) {
    let ([a, b, c], [d, e], [f, g]) = (slot.fingerprint, slot.place, slot.kept.words());
    out.extend_from_slice([a, b, c, d, e, f, g].map(u32::to_le_bytes).as_flattened());
}

fn decode<K: Words>(bytes: &[u8; SLOT_BYTES]) -> Slot<K> {
    let mut words = bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes);
    let mut next = || words.next().unwrap_or_default();
    let (fingerprint, place) = ([next(), next(), next()], [next(), next()]);
    Slot { fingerprint, place, kept: K::of_words([next(), next()]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    struct Two([u32; 2]);

    impl Words for Two {
        fn words(self) -> [u32; 2] {
            self.0
        }
        fn of_words(words: [u32; 2]) -> Self {
            Self(words)
        }
    }

    #[test]
    fn slots_come_back_shard_by_shard_in_their_order() {
        let file = tempfile::tempfile().unwrap();
        let mut spill = Spill::new(&file);
        let slot = |n: u32| Slot {
            fingerprint: [n.wrapping_mul(2_654_435_761), n, !n],
            place: [n, n ^ 7],
            kept: Two([n + 1, n + 2]),
        };
        let all: Vec<Slot<Two>> = (0..300_000).map(slot).collect();
        all.chunks(777).for_each(|slots| spill.add(slots).unwrap());
        let runs = spill.finish().unwrap();
        let mut seen = 0;
        for (shard, runs) in runs.iter().enumerate() {
            let found = runs.iter().flat_map(|run| run.read::<Two>(&file).unwrap());
            let expected = all.iter().filter(|slot| slot.shard() == shard);
            for (found, expected) in found.zip(expected.clone()) {
                assert_eq!(found.fingerprint, expected.fingerprint);
                assert_eq!((found.place, found.kept), (expected.place, expected.kept));
                seen += 1;
            }
        }
        assert_eq!(seen, all.len());
    }
}
