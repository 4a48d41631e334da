//! A set of key ranges, which collects the keys that the deletions in a log cover.

use std::collections::BTreeMap;

use crate::input::replay::kv::Interval;

/// A set of keys, stored as a map from the start to the end of ranges that do not overlap.
#[derive(Default)]
pub(super) struct Ranges(BTreeMap<Vec<u8>, End>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Vec<u8>),
    Open,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        !matches!(self, Self::Before(end) if end.as_slice() <= key)
    }
}

impl Ranges {
    /// Returns the start of the range that contains `key`.
    fn start_of_range(&self, key: &[u8]) -> Option<&[u8]> {
        let (from, end) = self.0.range(..=key.to_vec()).next_back()?;
        end.is_after(key).then_some(from)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.start_of_range(key).is_some()
    }

    /// Adds `keys`, and merges them with all ranges that they overlap.
    pub fn add(&mut self, keys: Interval<'_>) {
        let end = keys.single().map(|key| [key, &[0]].concat()).or(keys.end().map(<[u8]>::to_vec));
        let mut end = end.map_or(End::Open, End::Before);
        if !end.is_after(keys.from()) {
            return;
        }

        let from = self.start_of_range(keys.from()).unwrap_or(keys.from()).to_vec();
        while let Some(next) = self.0.range(from.clone()..).next().map(|(next, _)| next.clone())
            && end.is_after(&next)
        {
            end = self.0.remove(&next).into_iter().fold(end, End::max);
        }
        self.0.insert(from, end);
    }
}
