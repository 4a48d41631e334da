//! Finds the keys with the largest values and the most writes.

use std::cmp::Reverse;

use rayon::prelude::*;

use super::{KeyUse, tally::KeyStats};
use crate::{
    base::progress::Progress,
    formats::bolt::Bucket,
    keyspace::mvcc::{Error, KeyIndex, Record, index::RecordRef},
};

/// The lists of the top keys, each in descending order.
#[derive(Default)]
pub(super) struct TopKeys<'a> {
    pub largest: Vec<KeyUse<'a>>,
    pub rewritten: Vec<KeyUse<'a>>,
    pub heaviest: Vec<KeyUse<'a>>,
}

/// Finds the first `most` keys for each list. If two keys are tied, the one with the older record
/// comes first.
///
/// Only the records of these keys are read, because their pages may have left the cache.
pub(super) fn find<'a>(
    bucket: Option<&Bucket<'a>>,
    index: &KeyIndex<'a, KeyStats>,
    most: usize,
    progress: &dyn Progress,
) -> Result<TopKeys<'a>, Error> {
    let Some(bucket) = bucket.filter(|_| most > 0) else { return Ok(TopKeys::default()) };

    let list = |measure: fn(&KeyStats) -> u64| {
        let rank = |(_, stats): &(RecordRef, &KeyStats)| (Reverse(measure(stats)), stats.number());
        let candidates = index.shards().flat_map_iter(|shard| {
            lowest_ranked(shard.filter(|(place, _)| !place.is_tombstone()), most, rank)
        });
        lowest_ranked(candidates.collect::<Vec<_>>(), most, rank)
            .into_iter()
            .map(|(place, stats)| {
                progress.go_on()?;
                Ok(KeyUse::of(&place.record(bucket)?, stats))
            })
            .collect::<Result<_, Error>>()
    };

    Ok(TopKeys {
        largest: list(|stats| stats.value.into())?,
        rewritten: list(|stats| stats.version.into())?,
        heaviest: list(|stats| stats.records().bytes)?,
    })
}

/// Returns the `most` items with the lowest `rank`, in order. Keeps about twice as many in memory.
fn lowest_ranked<T, R: Ord>(
    items: impl IntoIterator<Item = T>,
    most: usize,
    rank: impl Fn(&T) -> R,
) -> Vec<T> {
    let (mut kept, mut cutoff) = (Vec::new(), None);
    for item in items {
        if cutoff.as_ref().is_none_or(|it| rank(&item) < *it) {
            kept.push(item);
        }
        if kept.len() / 2 > most {
            cutoff = Some(rank(kept.select_nth_unstable_by_key(most, &rank).1));
            kept.truncate(most);
        }
    }

    kept.sort_unstable_by_key(rank);
    kept.truncate(most);
    kept
}

impl<'a> KeyUse<'a> {
    fn of(record: &Record<'a>, stats: &KeyStats) -> Self {
        Self {
            key: record.kv.key,
            value_bytes: stats.value.into(),
            version: record.kv.version,
            create_revision: record.kv.create_revision,
            mod_revision: record.kv.mod_revision,
            records: stats.records(),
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
            assert_eq!(lowest_ranked(items, most, |item| *item), sorted);
        }
    }
}
