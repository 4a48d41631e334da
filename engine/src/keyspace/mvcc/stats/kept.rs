//! Finds the lengths of the records that a compaction keeps, in revision order.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use rayon::prelude::*;

use super::{predict::Length, tally::Seen};
use crate::{
    base::progress::Progress,
    keyspace::mvcc::{Error, KeyIndex, KeySpace, Record},
    keyspace::schema::RecordKey,
};

/// Whether a compaction to revision `to` keeps this record even if it is not live. As in etcd, that applies to later
/// records, and to a deletion at revision `to` itself.
pub(super) fn always_stays(key: RecordKey, to: i64) -> bool {
    key.revision.main > to || key.revision.main == to && key.tombstone
}

/// For a compaction to any revision `to`. Reads the bucket again.
///
/// # Errors
/// If a page or a record is damaged.
pub(super) fn from_file(
    space: &KeySpace<'_>,
    to: i64,
    progress: &dyn Progress,
) -> Result<impl Iterator<Item = Length>, Error> {
    progress.begin("lay out", space.bucket().map_or(0, |bucket| bucket.db().bytes_in_file()));
    let (_, parts) = KeyIndex::build_backwards(space.bucket(), to, None, progress, |part| {
        let mut lengths = Vec::new();
        for item in part.items() {
            let (item, live) = item?;
            if live.is_some() || always_stays(Record::key_of(&item)?, to) {
                lengths.push(Length::of(&item, space.value_encoding()));
            }
        }
        Ok(lengths)
    })?;
    Ok(parts.into_iter().flatten())
}

/// For a compaction to the newest revision, which must be that of `index`. The bucket has `records` records; `deletions`
/// are the numbers and lengths of those that delete a key at that revision.
///
/// This is a counting sort, which needs two bits for each record and four bytes for each kept one.
pub(super) fn from_index(
    index: &KeyIndex<'_, Seen>,
    deletions: &[(u64, Length)],
    records: u64,
) -> impl Iterator<Item = Length> + use<> {
    let each = |call: &(dyn Fn(usize, u64, Length) + Sync)| {
        let call = |(number, length): (u64, Length)| {
            call(usize::try_from(number / 64).unwrap_or(usize::MAX), 1 << (number % 64), length);
        };
        deletions.iter().copied().for_each(call);
        index.shards().for_each(|shard| {
            let live = shard.filter(|(place, _)| !place.is_tombstone());
            live.map(|(_, seen)| (seen.number(), seen.length)).for_each(call);
        });
    };
    let words: Vec<_> = (0..records.div_ceil(64)).map(|_| AtomicU64::new(0)).collect();
    each(&|word, bit, _| {
        words.get(word).inspect(|word| _ = word.fetch_or(bit, Relaxed));
    });
    let mut kept = 0;
    let count = |word: AtomicU64| {
        let (before, word) = (kept, word.into_inner());
        kept += word.count_ones() as usize;
        (before, word)
    };
    let words: Vec<_> = words.into_iter().map(count).collect();
    let lengths: Vec<_> = (0..kept).map(|_| AtomicU32::new(0)).collect();
    each(&|word, bit, Length(length)| {
        let rank =
            |(before, word): &(usize, u64)| before + (word & (bit - 1)).count_ones() as usize;
        let place = words.get(word).and_then(|word| lengths.get(rank(word)));
        place.inspect(|place| place.store(length, Relaxed));
    });
    lengths.into_iter().map(|length| Length(length.into_inner()))
}
