//! Generates databases from a seed, with the sizes and the history of a Kubernetes cluster's.
//! Benchmarks and tests use them where there is no real database. Equal parameters give equal bytes
//! on every machine.
//!
//! Every key is put once. After that, one key in five is rewritten constantly and the others
//! occasionally; one key in five is deleted and created again, like Kubernetes events. The history
//! is compacted at three fifths of its revisions.

use std::io::{Seek, Write};

use prost::Message as _;

use crate::{
    base::progress::Progress,
    formats::bolt::{
        TxId,
        write::{BucketOptions, Options, Summary, WriteError, Writer},
    },
    formats::pb::mvccpb::KeyValue,
    keyspace::schema::{RecordKey, Revision, bucket, meta},
};

/// Progress is reported once in this many revisions.
const PROGRESS_REVISIONS: u32 = 4096;

/// The parameters of a generated database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workload {
    /// Number of revisions, starting at 2; at most 2^32 − 2. The file has fewer records, because
    /// the history is compacted.
    pub revisions: u64,
    /// Number of distinct keys; at least 1.
    pub keys: u64,
    /// Minimum and maximum size of a value, in bytes. Three values in four are in the lowest
    /// quarter of this range.
    pub value_bytes: (u64, u64),
    /// Seed of the random numbers.
    pub seed: u64,
}

/// A change of a key.
struct Change {
    key: usize,
    deletes: bool,
    /// Seed of the new value.
    random: u64,
}

/// State of a key while the history is generated.
#[derive(Clone, Copy, Default)]
struct State {
    /// The create revision.
    create: u32,
    /// The version, which is 0 while the key does not exist.
    version: u32,
    /// Revision of the put that the compaction keeps, or 0 if the key does not exist at the
    /// compaction.
    kept: u32,
}

/// Returns a pseudorandom number for `seed`. It is random enough for sizes and for choosing keys,
/// and equal on every machine.
fn splitmix64(seed: u64) -> u64 {
    let mut z = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Returns the name of key number `key`.
pub fn key_name(key: usize) -> Vec<u8> {
    const KINDS: [&str; 5] = ["leases", "pods", "configmaps", "secrets", "events"];
    let kind = KINDS.get(key % 5).copied().unwrap_or_default();
    format!("/registry/{kind}/namespace-{:03}/object-{key:08x}", key / 5 % 97).into_bytes()
}

impl Workload {
    /// Returns a workload whose file has about `size_bytes`.
    pub fn of_size(size_bytes: u64, keys: Option<u64>, value_bytes: (u64, u64), seed: u64) -> Self {
        let (min_bytes, max_bytes) = value_bytes;
        // On average, three values in four are at an eighth of the range, and the others at half of
        // it.
        let mean_value_bytes = min_bytes + max_bytes.saturating_sub(min_bytes) * 7 / 32;
        // A record needs 105 more bytes for its key, its numbers and its element header. Pages are
        // filled to nine tenths, minus the rest that the last record of a page leaves free.
        const FILLED_PAGE_BYTES: u64 = 4096 * 9 / 10;
        let element_bytes = mean_value_bytes + 105;
        let record_bytes = element_bytes * 10 / 9 * (2 * FILLED_PAGE_BYTES + element_bytes)
            / (2 * FILLED_PAGE_BYTES);

        let keys = keys.unwrap_or(size_bytes / record_bytes / 2).clamp(1, u64::from(u32::MAX) / 4);
        // About nine keys in ten exist at the compaction. All records after the compaction are in
        // the file.
        let records_after_compaction = (size_bytes / record_bytes).saturating_sub(keys * 9 / 10);
        let revisions = (records_after_compaction * 5 / 2).clamp(1, u64::from(u32::MAX) - 2);
        Self { revisions, keys, value_bytes, seed }
    }

    /// Returns the revision of the last record.
    pub fn last_revision(&self) -> i64 {
        i64::try_from(self.revisions).unwrap_or(i64::MAX - 1) + 1
    }

    /// Returns the revision at which the history is compacted.
    pub fn compact_revision(&self) -> i64 {
        i64::try_from(self.revisions / 5 * 3).unwrap_or_default() + 1
    }

    /// Chooses the change at `revision`. The first revisions put each key once. After that, three
    /// in five go to the busy keys, and an existing event is deleted nine times in ten.
    fn change(&self, revision: u32, states: &[State]) -> Change {
        let random =
            splitmix64(self.seed ^ u64::from(revision).wrapping_mul(0xd134_2543_de82_ef95));
        let keys = self.keys.max(1);
        let change_number = u64::from(revision) - 2;
        let chosen = match () {
            () if change_number < keys => change_number,
            // The keys that are rewritten constantly are those whose number is a multiple of five.
            () if random % 100 < 60 => splitmix64(random) % keys.div_ceil(5) * 5 % keys,
            () => splitmix64(random) % keys,
        };

        let key = usize::try_from(chosen).unwrap_or_default();
        let exists = states.get(key).is_some_and(|state| state.version > 0);
        let deletes = exists && key % 5 == 4 && !random.is_multiple_of(10);
        Change { key, deletes, random }
    }

    /// Generates a value of pseudorandom length and content from the seed `random`.
    fn value(&self, random: u64) -> Vec<u8> {
        let (min_bytes, max_bytes) = self.value_bytes;
        let range = max_bytes.saturating_sub(min_bytes) + 1;
        // Three values in four are in the lowest quarter of the range.
        let range = if random >> 32 & 7 < 6 { range.div_ceil(4) } else { range };
        let len = min_bytes + splitmix64(random ^ 1) % range;

        let words = len.div_ceil(8);
        let mut value: Vec<u8> = (0..words)
            .flat_map(|word| splitmix64(random.wrapping_add(word)).to_le_bytes())
            .collect();
        value.truncate(usize::try_from(len).unwrap_or(usize::MAX));
        value
    }

    /// Writes the database to `out`. Needs 12 bytes of memory for each key.
    ///
    /// # Errors
    /// If writing fails.
    pub fn write<W: Write + Seek>(
        &self,
        out: W,
        progress: &dyn Progress,
    ) -> Result<(W, Summary), WriteError> {
        let last = u32::try_from(self.last_revision()).unwrap_or(u32::MAX);
        let compacted = u32::try_from(self.compact_revision()).unwrap_or(u32::MAX);
        let keys = usize::try_from(self.keys.max(1)).unwrap_or(usize::MAX);
        let mut states = vec![State::default(); keys];

        // The first pass finds out which puts the compaction keeps.
        for revision in 2..=compacted {
            self.apply(revision, &mut states, true);
        }

        // The second pass begins again at the first revision, and writes the records.
        states.iter_mut().for_each(|state| state.version = 0);
        let mut writer = Writer::new(out, Options::default())?;
        for bucket_name in bucket::always_present() {
            let mut records = writer.bucket(bucket_name.as_bytes(), BucketOptions::default())?;
            if bucket_name == bucket::META {
                let mark = Revision { main: self.compact_revision(), sub: 0 }.encode();
                records.put(meta::FINISHED_COMPACT.as_bytes(), &mark)?;
                records.put(meta::SCHEDULED_COMPACT.as_bytes(), &mark)?;
                records.put(meta::STORAGE_VERSION.as_bytes(), b"3.6.0")?;
            }
            if bucket_name != bucket::KEY {
                continue;
            }

            progress.begin("make", u64::from(last));
            for revision in 2..=last {
                let change = self.apply(revision, &mut states, false);
                let Some(state) = states.get(change.key) else { continue };
                // Like a server's compaction, this keeps the newest put of each live key, and a
                // deletion at the compaction revision.
                let stays = revision > compacted
                    || (!change.deletes && state.kept == revision)
                    || (change.deletes && revision == compacted);
                if stays {
                    let record_key = RecordKey {
                        revision: Revision { main: i64::from(revision), sub: 0 },
                        tombstone: change.deletes,
                    };
                    records.put(&record_key.encode(), &self.record(revision, &change, state))?;
                }
                if revision % PROGRESS_REVISIONS == 0 {
                    progress.advance(u64::from(PROGRESS_REVISIONS));
                }
            }
        }
        writer.finish()?.seal(TxId(u64::from(last)))
    }

    /// Applies the change of `revision`. With `compacting`, also records which put a compaction at
    /// this revision would keep.
    fn apply(&self, revision: u32, states: &mut [State], compacting: bool) -> Change {
        let change = self.change(revision, states);
        if let Some(state) = states.get_mut(change.key) {
            if change.deletes {
                state.version = 0;
            } else {
                if state.version == 0 {
                    state.create = revision;
                }
                state.version += 1;
            }
            if compacting {
                state.kept = if change.deletes { 0 } else { revision };
            }
        }
        change
    }

    /// Encodes the `KeyValue` of a change. `state` is that of its key after the change.
    fn record(&self, revision: u32, change: &Change, state: &State) -> Vec<u8> {
        if change.deletes {
            return KeyValue { key: key_name(change.key), ..KeyValue::default() }.encode_to_vec();
        }
        let record = KeyValue {
            key: key_name(change.key),
            create_revision: i64::from(state.create),
            mod_revision: i64::from(revision),
            version: i64::from(state.version),
            value: self.value(change.random),
            lease: 0,
        };
        record.encode_to_vec()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;
    use crate::{
        base::{limits::Limits, progress::Silent},
        keyspace::snapshot::{Image, status, verify},
    };

    #[test]
    fn what_is_made_up_is_sound_and_as_large_as_asked() {
        for (size, keys, value_bytes) in
            [(4 << 20, None, (100, 3000)), (1 << 20, Some(300), (0, 50)), (300_000, None, (10, 10))]
        {
            let workload = Workload::of_size(size, keys, value_bytes, 7);
            let (out, summary) = workload.write(Cursor::new(Vec::new()), &Silent).unwrap();
            let bytes = out.into_inner();
            let image = Image::split(&bytes);
            let verification = verify(&image, Limits::default(), &Silent).unwrap();
            assert!(verification.is_sound(), "{:?}", verification.findings);
            let (low, high) = (size * 8 / 10, size * 12 / 10);
            assert!((low..high).contains(&summary.size_bytes), "{summary:?} for {size}");
            let status = status(&image.db(Limits::default()).unwrap(), &Silent).unwrap();
            assert_eq!(status.revision, workload.last_revision());
            assert_eq!(status.compact_revision, workload.compact_revision());
            assert!(status.live_keys * 10 > workload.keys * 7, "{status:?}");
            assert!(status.live_keys < workload.keys, "some are deleted: {status:?}");
        }
    }

    #[test]
    fn the_same_words_give_the_same_bytes() {
        let made = |seed| {
            let workload = Workload::of_size(200_000, None, (10, 500), seed);
            workload.write(Cursor::new(Vec::new()), &Silent).unwrap().0.into_inner()
        };
        assert!(made(1) == made(1) && made(1) != made(2));
    }
}
