//! Finds the lengths of the records that a compaction keeps, in revision order.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use rayon::prelude::*;

use super::{predict::Length, tally::KeyStats};
use crate::{
    base::progress::Progress,
    keyspace::mvcc::{Error, KeyIndex, KeySpace, Record},
    keyspace::schema::RecordKey,
};

/// Whether a compaction to revision `to` keeps this record even if it is not live. As in etcd, that
/// applies to later records, and to a deletion at revision `to` itself.
pub(super) fn always_stays(key: RecordKey, to: i64) -> bool {
    key.revision.main > to || key.revision.main == to && key.tombstone
}

/// Returns the lengths of the records that a compaction to any revision `to` keeps. It reads the
/// bucket again.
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

/// Returns the lengths of the records that a compaction to the newest revision keeps, without
/// reading the file. That revision must be the one of `index`. The bucket has `records` records;
/// `deletions` are the numbers and lengths of those that delete a key at that revision.
///
/// This is a counting sort, which needs two bits for each record and four bytes for each kept one.
pub(super) fn from_index(
    index: &KeyIndex<'_, KeyStats>,
    deletions: &[(u64, Length)],
    records: u64,
) -> impl Iterator<Item = Length> + use<> {
    // Visits each kept record with the word and the bit that it has in a bitmap of all records.
    let for_each_kept = |visit: &(dyn Fn(usize, u64, Length) + Sync)| {
        let visit = |(number, length): (u64, Length)| {
            visit(usize::try_from(number / 64).unwrap_or(usize::MAX), 1 << (number % 64), length);
        };
        deletions.iter().copied().for_each(visit);
        index.shards().for_each(|shard| {
            let live = shard.filter(|(place, _)| !place.is_tombstone());
            live.map(|(_, stats)| (stats.number(), stats.length)).for_each(visit);
        });
    };

    // Set the bit of each kept record.
    let words: Vec<_> = (0..records.div_ceil(64)).map(|_| AtomicU64::new(0)).collect();
    for_each_kept(&|word, bit, _| {
        words.get(word).inspect(|word| _ = word.fetch_or(bit, Relaxed));
    });

    // Count the set bits before each word.
    let mut kept = 0;
    let count = |word: AtomicU64| {
        let (kept_before, word) = (kept, word.into_inner());
        kept += word.count_ones() as usize;
        (kept_before, word)
    };
    let words: Vec<_> = words.into_iter().map(count).collect();

    // The position of a record in the result is the number of set bits before its own.
    let lengths: Vec<_> = (0..kept).map(|_| AtomicU32::new(0)).collect();
    for_each_kept(&|word, bit, Length(length)| {
        let rank = |(kept_before, word): &(usize, u64)| {
            kept_before + (word & (bit - 1)).count_ones() as usize
        };
        let place = words.get(word).and_then(|word| lengths.get(rank(word)));
        place.inspect(|place| place.store(length, Relaxed));
    });
    lengths.into_iter().map(|length| Length(length.into_inner()))
}
