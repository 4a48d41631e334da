//! The keys that entries of a WAL may change.

use std::collections::BTreeSet;

use crate::{
    formats::{pb::requestpb::KeyWrite, wal::LoggedEntry},
    input::replay::kv::Interval,
};

/// The keys that entries name for a put or a deletion, in any branch of a transaction. On an
/// incomplete db, a transaction can take the wrong branch, and so leave a key unchanged that the
/// member changed.
#[derive(Debug, Default)]
pub(super) struct WrittenKeys {
    /// Ranges in order and without overlaps: the first key and the exclusive end, if there is one.
    ranges: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl WrittenKeys {
    pub(super) fn from_entries<'e>(entries: impl Iterator<Item = &'e LoggedEntry<'e>>) -> Self {
        let mut written = Self::default();
        for request in entries.filter_map(LoggedEntry::request) {
            for write in request.writes() {
                written.add(match write {
                    KeyWrite::Put(put) => Interval::new(&put.key, &[]),
                    KeyWrite::Delete(delete) => Interval::new(&delete.key, &delete.range_end),
                });
            }
        }
        written.merged()
    }

    fn add(&mut self, keys: Interval<'_>) {
        let end = keys.single().map(|key| [key, &[0]].concat());
        self.ranges.push((keys.from().to_vec(), end.or_else(|| keys.end().map(<[u8]>::to_vec))));
    }

    /// Sorts the ranges, and merges those that touch or overlap.
    fn merged(mut self) -> Self {
        self.ranges.sort_unstable();
        self.ranges.dedup_by(|(next_start, next_end), (_, end)| {
            let overlaps = end.as_ref().is_none_or(|end| *next_start <= *end);
            if overlaps {
                *end = end.take().zip(next_end.take()).map(|(end, next_end)| end.max(next_end));
            }
            overlaps
        });
        self
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let after = self.ranges.partition_point(|(start, _)| start.as_slice() <= key);
        let range = after.checked_sub(1).and_then(|index| self.ranges.get(index));
        range.is_some_and(|(_, end)| end.as_deref().is_none_or(|end| key < end))
    }
}

/// Returns the keys that `entries` may have left with a value, because one of them puts the key and
/// no later one is certain to delete it.
pub(super) fn keys_possibly_put<'e>(
    entries: impl Iterator<Item = &'e LoggedEntry<'e>>,
) -> BTreeSet<Vec<u8>> {
    let mut keys = BTreeSet::new();
    for request in entries.filter_map(LoggedEntry::request) {
        for write in request.writes() {
            match write {
                KeyWrite::Put(put) => drop(keys.insert(put.key.clone())),
                KeyWrite::Delete(_) if request.has_branches() => {}
                KeyWrite::Delete(delete) if delete.range_end.is_empty() => {
                    keys.remove(&delete.key);
                }
                KeyWrite::Delete(delete) => {
                    let range = Interval::new(&delete.key, &delete.range_end);
                    keys.retain(|key| !range.contains(key));
                }
            }
        }
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_inside_a_range_does_not_hide_the_range() {
        let mut written = WrittenKeys::default();
        for (key, end) in [("c", ""), ("b", "e"), ("h", "a"), ("g", ""), ("x", "\0"), ("y", "")] {
            written.add(Interval::new(key.as_bytes(), end.as_bytes()));
        }
        let written = written.merged();
        let keys: Vec<u8> = (b'a'..=b'z').filter(|key| written.contains(&[*key])).collect();
        assert_eq!(keys, b"bcdgxyz");
        assert!(!written.contains(b"g0"));
    }
}
