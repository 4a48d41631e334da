//! Groups keys by prefix, with bounded memory.

use hashbrown::HashMap;

use super::{PrefixUse, Tally};
use crate::keyspace::mvcc::has_prefix;

/// How keys are grouped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grouping {
    /// Only include keys with this prefix. The depth counts from its end.
    pub prefix: Vec<u8>,
    /// The text between the parts of a key. If it is empty, every byte is a part.
    pub separator: Vec<u8>,
    /// Number of parts in a prefix.
    pub depth: usize,
}

impl Default for Grouping {
    /// The first two parts separated by `/`, for all keys.
    fn default() -> Self {
        Self { prefix: Vec::new(), separator: b"/".to_vec(), depth: 2 }
    }
}

impl Grouping {
    /// Returns the group of `key` at `depth`: everything up to and including that many separators.
    /// A separator at the start of the key does not count. If the key has fewer separators, the
    /// group ends at the last one.
    ///
    /// Returns `None` if the key is not included.
    pub fn prefix_of<'k>(&self, key: &'k [u8], depth: usize) -> Option<&'k [u8]> {
        let begin = self.prefix.len();
        let rest = key.get(begin..).filter(|_| has_prefix(key, &self.prefix))?;
        if self.separator.is_empty() {
            return key.get(..begin + depth.min(rest.len()));
        }

        let mut end = begin;
        let mut parts = 0;
        let mut offset = 0;
        while parts < depth
            && let Some(found) =
                find_separator(rest.get(offset..).unwrap_or_default(), &self.separator)
        {
            // `/registry` has one part, like `registry`.
            if offset + found > 0 {
                parts += 1;
            }
            offset += found + self.separator.len();
            end = begin + offset;
        }
        key.get(..end)
    }
}

fn find_separator(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    match needle {
        // The parts of keys are so short that `memchr` is slower.
        [byte] => haystack.iter().position(|it| it == byte),
        _ => haystack.windows(needle.len()).position(|window| window == needle),
    }
}

/// A numbered set of at most `max_prefixes` prefixes.
pub(super) struct Prefixes<'a> {
    grouping: Grouping,
    max_prefixes: usize,
    depth: usize,
    numbers: HashMap<&'a [u8], u32>,
    /// The current number for each number that was ever assigned. They differ if the depth was
    /// reduced.
    forwards: Vec<u32>,
}

impl<'a> Prefixes<'a> {
    pub(super) fn new(grouping: &Grouping, max_prefixes: usize) -> Self {
        let grouping = grouping.clone();
        let (numbers, forwards) = (HashMap::new(), Vec::new());
        Self { depth: grouping.depth, grouping, max_prefixes, numbers, forwards }
    }

    /// Returns how many numbers were assigned, including those of prefixes that were merged since.
    pub(super) fn assigned_count(&self) -> usize {
        self.forwards.len()
    }

    /// Returns the number of the prefix of `key`, and assigns one if the prefix is new. Returns
    /// `None` if the key is not included.
    pub(super) fn number(&mut self, key: &'a [u8]) -> Option<u32> {
        let prefix = self.grouping.prefix_of(key, self.depth)?;
        if let Some(number) = self.numbers.get(prefix) {
            return Some(*number);
        }

        let number = u32::try_from(self.forwards.len()).ok()?;
        self.forwards.push(number);
        self.numbers.insert(prefix, number);
        self.enforce_limit();
        Some(self.resolve(number))
    }

    /// Returns the current number for a number that was assigned earlier.
    pub(super) fn resolve(&self, mut number: u32) -> u32 {
        while let Some(next) = self.forwards.get(number as usize).filter(|next| **next != number) {
            number = *next;
        }
        number
    }

    /// Merges `other` into this set. Returns the new number for each number of `other`.
    pub(super) fn join(&mut self, other: &Prefixes<'a>) -> Vec<u32> {
        self.reduce_depth(other.depth);
        let mut mapping = vec![0; other.assigned_count()];
        for (prefix, number) in &other.numbers {
            if let (Some(known), Some(place)) =
                (self.number(prefix), mapping.get_mut(*number as usize))
            {
                *place = known;
            }
        }

        // The numbers that `other` has merged get the same number as their targets.
        (0..).zip(&other.forwards).for_each(|(number, _): (u32, _)| {
            let known = mapping.get(other.resolve(number) as usize).copied().unwrap_or_default();
            mapping.get_mut(number as usize).into_iter().for_each(|place| *place = known);
        });
        mapping
    }

    /// Reduces the depth until there are few enough prefixes. The final depth depends only on the
    /// set of prefixes, because a lower depth never gives more of them.
    fn enforce_limit(&mut self) {
        while self.numbers.len() > self.max_prefixes
            && let Some(depth) = self.depth.checked_sub(1)
        {
            self.reduce_depth(depth);
        }
    }

    /// Shortens all prefixes to `depth`. Those that become equal are merged, and their numbers are
    /// forwarded to one of them.
    fn reduce_depth(&mut self, depth: usize) {
        if depth >= self.depth {
            return;
        }

        self.depth = depth;
        for (prefix, number) in std::mem::take(&mut self.numbers) {
            // A prefix at a lower depth is itself a prefix of the longer one.
            let Some(shorter) = self.grouping.prefix_of(prefix, depth) else { continue };
            let first = *self.numbers.entry(shorter).or_insert(number);
            self.forwards.get_mut(number as usize).into_iter().for_each(|target| *target = first);
        }
    }

    /// Sums up the tallies by current number. Returns them in key order, with the depth.
    pub(super) fn finish(self, tallies: &[Tally]) -> (Vec<PrefixUse<'a>>, usize) {
        let mut sums = vec![Tally::default(); self.assigned_count()];
        for (number, tally) in (0..).zip(tallies) {
            sums.get_mut(self.resolve(number) as usize).into_iter().for_each(|sum| sum.add(tally));
        }

        let mut prefixes: Vec<PrefixUse<'a>> = self
            .numbers
            .into_iter()
            .filter_map(|(prefix, number)| {
                Some(PrefixUse { prefix, tally: *sums.get(number as usize)? })
            })
            .collect();
        prefixes.sort_by_key(|prefix| prefix.prefix);
        (prefixes, self.depth)
    }
}

/// Tallies by prefix.
pub(super) struct Table<'a> {
    prefixes: Prefixes<'a>,
    tallies: Vec<Tally>,
}

impl<'a> Table<'a> {
    pub(super) fn new(grouping: &Grouping, max_prefixes: usize) -> Self {
        Self { prefixes: Prefixes::new(grouping, max_prefixes), tallies: Vec::new() }
    }

    pub(super) fn add(&mut self, key: &'a [u8], tally: &Tally) {
        if let Some(number) = self.prefixes.number(key) {
            self.count(number, tally);
        }
    }

    fn count(&mut self, number: u32, tally: &Tally) {
        self.tallies.resize(self.prefixes.assigned_count(), Tally::default());
        self.tallies.get_mut(number as usize).into_iter().for_each(|sum| sum.add(tally));
    }

    pub(super) fn join(&mut self, other: &Table<'a>) {
        let mapping = self.prefixes.join(&other.prefixes);
        for (number, tally) in mapping.into_iter().zip(&other.tallies) {
            self.count(number, tally);
        }
    }

    pub(super) fn finish(self) -> (Vec<PrefixUse<'a>>, usize) {
        self.prefixes.finish(&self.tallies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grouping(prefix: &str, separator: &str, depth: usize) -> Grouping {
        Grouping { prefix: prefix.into(), separator: separator.into(), depth }
    }

    #[test]
    fn prefixes_end_with_a_separator_and_a_first_one_does_not_count() {
        let cases = [
            ("", "/", 0, "/registry/pods/a", Some("")),
            ("", "/", 1, "/registry/pods/a", Some("/registry/")),
            ("", "/", 2, "/registry/pods/a", Some("/registry/pods/")),
            ("", "/", 9, "/registry/pods/a", Some("/registry/pods/")),
            ("", "/", 1, "registry/pods/a", Some("registry/")),
            ("", "/", 1, "plain", Some("")),
            ("", "/", 1, "/plain", Some("/")),
            ("", "/", 2, "a//b", Some("a//")),
            ("/registry/", "/", 1, "/registry/pods/a", Some("/registry/pods/")),
            ("/registry/", "/", 1, "/other/pods/a", None),
            ("", "::", 1, "a::b::c", Some("a::")),
            ("", "", 2, "plain", Some("pl")),
            ("pl", "", 2, "plain", Some("plai")),
            ("", "", 9, "plain", Some("plain")),
        ];
        for (prefix, separator, depth, key, expected) in cases {
            let is = grouping(prefix, separator, depth).prefix_of(key.as_bytes(), depth);
            assert_eq!(is, expected.map(str::as_bytes), "{prefix} {separator} {depth} {key}");
        }
    }

    #[test]
    fn a_prefix_counts_under_its_own_shorter_ones() {
        let keys = ["/a/b/c/d", "a/b/c", "/", "//a/b", "", "abc", "a/", "a//b/c"];
        for (separator, prefix) in [("/", ""), ("", ""), ("b", ""), ("/", "/"), ("/", "a")] {
            let grouping = grouping(prefix, separator, 0);
            for key in keys.map(str::as_bytes) {
                for depth in 0..5 {
                    let Some(long) = grouping.prefix_of(key, depth) else { continue };
                    for shorter in 0..=depth {
                        assert_eq!(
                            grouping.prefix_of(long, shorter),
                            grouping.prefix_of(key, shorter),
                            "{separator} {key:?} {depth} {shorter}"
                        );
                    }
                }
            }
        }
    }

    /// The result must not depend on the order of the keys, nor on how tables are joined.
    #[test]
    fn the_depth_is_lowered_for_all_alike() {
        let keys: Vec<String> = (0..400).map(|n| format!("/{}/{}/{n}", n % 3, n % 40)).collect();
        let one = Tally { live: super::super::Amount { records: 1, bytes: 7 }, ..Tally::default() };
        let tally = |keys: &mut dyn Iterator<Item = &String>, parts: usize| {
            let keys: Vec<&String> = keys.collect();
            let mut all = Table::new(&grouping("", "/", 2), 50);
            for part in keys.chunks(keys.len().div_ceil(parts)) {
                let mut table = Table::new(&grouping("", "/", 2), 50);
                part.iter().for_each(|key| table.add(key.as_bytes(), &one));
                all.join(&table);
            }
            let (prefixes, depth) = all.finish();
            let prefixes = prefixes.iter().map(|one| (one.prefix.to_vec(), one.tally));
            (prefixes.collect::<Vec<_>>(), depth)
        };
        let expected = tally(&mut keys.iter(), 1);
        assert_eq!((expected.0.len(), expected.1), (3, 1), "120 do not fit into 50");
        for parts in [1, 2, 7, 400] {
            assert_eq!(tally(&mut keys.iter(), parts), expected);
            assert_eq!(tally(&mut keys.iter().rev(), parts), expected);
        }
        assert_eq!(expected.0.iter().map(|(_, tally)| tally.live.records).sum::<u64>(), 400);
    }
}
