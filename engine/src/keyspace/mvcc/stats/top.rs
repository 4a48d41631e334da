//! Finds the keys with the largest values and the most writes.

use std::cmp::Reverse;

use rayon::prelude::*;

use super::{KeyUse, tally::Seen};
use crate::{
    base::progress::Progress,
    formats::bolt::Bucket,
    keyspace::mvcc::{Error, KeyIndex, Record, index::RecordRef},
};

/// The lists, in descending order.
#[derive(Default)]
pub(super) struct Found<'a> {
    pub largest: Vec<KeyUse<'a>>,
    pub rewritten: Vec<KeyUse<'a>>,
    pub heaviest: Vec<KeyUse<'a>>,
}

/// Finds the first `most` keys for each list. If two keys have the same number, the one with the older record comes first.
///
/// Only the records of these keys are read: their pages may have left the cache.
pub(super) fn find<'a>(
    bucket: Option<&Bucket<'a>>,
    index: &KeyIndex<'a, Seen>,
    most: usize,
    progress: &dyn Progress,
) -> Result<Found<'a>, Error> {
    let Some(bucket) = bucket.filter(|_| most > 0) else { return Ok(Found::default()) };
    let list = |number: fn(&Seen) -> u64| {
        let rank = |(_, seen): &(RecordRef, &Seen)| (Reverse(number(seen)), seen.number());
        let of_shards = index.shards().flat_map_iter(|shard| {
            first(shard.filter(|(place, _)| !place.is_tombstone()), most, rank)
        });
        first(of_shards.collect::<Vec<_>>(), most, rank)
            .into_iter()
            .map(|(place, seen)| {
                progress.go_on()?;
                Ok(KeyUse::of(&place.record(bucket)?, seen))
            })
            .collect::<Result<_, Error>>()
    };
    Ok(Found {
        largest: list(|seen| seen.value.into())?,
        rewritten: list(|seen| seen.version.into())?,
        heaviest: list(|seen| seen.records().bytes)?,
    })
}

/// Returns the `most` items with the lowest `rank`, in order. Keeps about twice as many in memory.
fn first<T, R: Ord>(
    items: impl IntoIterator<Item = T>,
    most: usize,
    rank: impl Fn(&T) -> R,
) -> Vec<T> {
    let (mut kept, mut too_high) = (Vec::new(), None);
    for item in items {
        if too_high.as_ref().is_none_or(|it| rank(&item) < *it) {
            kept.push(item);
        }
        if kept.len() / 2 > most {
            too_high = Some(rank(kept.select_nth_unstable_by_key(most, &rank).1));
            kept.truncate(most);
        }
    }
    kept.sort_unstable_by_key(rank);
    kept.truncate(most);
    kept
}

impl<'a> KeyUse<'a> {
    fn of(record: &Record<'a>, seen: &Seen) -> Self {
        Self {
            key: record.kv.key,
            value_bytes: seen.value.into(),
            version: record.kv.version,
            create_revision: record.kv.create_revision,
            mod_revision: record.kv.mod_revision,
            records: seen.records(),
            value: record.kv.value,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn the_first_items_are_those_of_a_full_sort(items: Vec<u8>, most in 0..40_usize) {
            let mut sorted = items.clone();
            sorted.sort_unstable();
            sorted.truncate(most);
            assert_eq!(first(items, most, |item| *item), sorted);
        }
    }
}
