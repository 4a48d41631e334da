//! The keys that entries of a WAL may change.

use std::collections::BTreeSet;

use crate::{
    formats::{pb::requestpb::KeyWrite, wal::LoggedEntry},
    input::replay::kv::Interval,
};

/// The keys that entries name for a put or a deletion, in any branch of a transaction. On an incomplete db, a
/// transaction can take the wrong branch, and so leave a key unchanged that the member changed.
#[derive(Debug, Default)]
pub(super) struct Named {
    /// Ranges in order and without overlaps: the first key and the exclusive end, if there is one.
    ranges: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Named {
    pub(super) fn by<'e>(entries: impl Iterator<Item = &'e LoggedEntry<'e>>) -> Self {
        let mut named = Self::default();
        for request in entries.filter_map(LoggedEntry::request) {
            for write in request.writes() {
                named.add(match write {
                    KeyWrite::Put(put) => Interval::new(&put.key, &[]),
                    KeyWrite::Delete(delete) => Interval::new(&delete.key, &delete.range_end),
                });
            }
        }
        named.joined()
    }

    fn add(&mut self, keys: Interval<'_>) {
        let end = keys.single().map(|key| [key, &[0]].concat());
        self.ranges.push((keys.from().to_vec(), end.or_else(|| keys.end().map(<[u8]>::to_vec))));
    }

    fn joined(mut self) -> Self {
        self.ranges.sort_unstable();
        self.ranges.dedup_by(|(from, to), (_, end)| {
            let overlaps = end.as_ref().is_none_or(|end| *from <= *end);
            if overlaps {
                *end = end.take().zip(to.take()).map(|(end, to)| end.max(to));
            }
            overlaps
        });
        self
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let after = self.ranges.partition_point(|(from, _)| from.as_slice() <= key);
        let range = after.checked_sub(1).and_then(|at| self.ranges.get(at));
        range.is_some_and(|(_, end)| end.as_deref().is_none_or(|end| key < end))
    }
}

/// The keys that `entries` may have left with a value: no later request is certain to delete them.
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
        let mut named = Named::default();
        for (key, end) in [("c", ""), ("b", "e"), ("h", "a"), ("g", ""), ("x", "\0"), ("y", "")] {
            named.add(Interval::new(key.as_bytes(), end.as_bytes()));
        }
        let named = named.joined();
        let keys: Vec<u8> = (b'a'..=b'z').filter(|key| named.contains(&[*key])).collect();
        assert_eq!(keys, b"bcdgxyz");
        assert!(!named.contains(b"g0"));
    }
}
