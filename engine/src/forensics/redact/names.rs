//! Replaces the names of users and roles, and the keys in buckets that are not etcd's.
//!
//! These names are keys of bbolt, so their replacements must have the same order. A replacement
//! therefore depends only on the rank of a name among all names of the file.

use super::{
    page::names_in,
    survey::{Class, Survey, View},
};
use crate::base::progress::{Interrupted, Progress};

/// The name of the user and of the role that etcd treats specially. It stays.
const ROOT: &[u8] = b"root";

/// The names of a file and their replacements, which have the same lengths, order and common
/// prefixes.
pub(super) struct Names<'a> {
    /// Sorted, and without duplicates.
    originals: Vec<&'a [u8]>,
    replacements: Vec<Vec<u8>>,
}

impl<'a> Names<'a> {
    /// Collects the names on the pages that a tree reaches.
    pub(super) fn of(survey: &Survey<'a>, progress: &dyn Progress) -> Result<Self, Interrupted> {
        let mut names = Vec::new();
        for segment in survey.segments() {
            if let View::Tree(
                class @ (Class::Buckets | Class::Users | Class::Roles | Class::Other),
            ) = segment.view
            {
                progress.go_on()?;
                names.extend(names_in(class, segment.first, survey.bytes(&segment)));
            }
        }
        Ok(Self::new(names))
    }

    fn new(mut originals: Vec<&'a [u8]>) -> Self {
        originals.push(ROOT);
        originals.sort_unstable();
        originals.dedup();
        let mut replacements = Vec::from_iter(originals.iter().map(|it| vec![0; it.len()]));

        // Each group consists of the names that are equal before `offset`. The different bytes at
        // that offset are replaced by consecutive ones.
        let mut groups = vec![(0..originals.len(), 0)];
        while let Some((mut group, offset)) = groups.pop() {
            // A name that ends here sorts first.
            group.start += usize::from(originals[group.start].len() == offset);
            let runs = || originals[group.clone()].chunk_by(|a, b| a[offset] == b[offset]);
            let first_byte = match runs().position(|run| run.binary_search(&ROOT).is_ok()) {
                Some(rank) => usize::from(ROOT[offset]) - rank,
                None => usize::from(b'a').min(usize::from(b'z' + 1).saturating_sub(runs().count())),
            };

            let mut start = group.start;
            for (byte, run) in (first_byte..).zip(runs()) {
                let run = start..start + run.len();
                let byte = u8::try_from(byte).expect("there is a value for each different byte");
                replacements[run.clone()].iter_mut().for_each(|name| name[offset] = byte);
                start = run.end;
                groups.push((run, offset + 1));
            }
        }
        Self { originals, replacements }
    }

    /// Returns the replacement of `name`, or `None` if only free pages have that name.
    pub(super) fn replacement(&self, name: &[u8]) -> Option<&[u8]> {
        Some(&self.replacements[self.originals.binary_search(&name).ok()?])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lengths_order_and_root_remain() {
        let originals = ["bob", "jane.doe", "jane.roe", "jürgen", "robert", "root", "root2", "zoe"];
        let names = Names::new(originals.iter().rev().map(|it| it.as_bytes()).collect());
        let replaced = originals.map(|name| names.replacement(name.as_bytes()).unwrap());
        assert_eq!(
            replaced.map(|name| str::from_utf8(name).unwrap()),
            ["paa", "qaaaaaaa", "qaaaabaa", "qbaaaaa", "ronaaa", "root", "roota", "saa"]
        );
        assert_eq!(names.replacement(b"eve"), None);
    }

    #[test]
    fn names_with_every_byte_stay_sorted_and_different() {
        let with_prefix =
            |prefix: &'static [u8]| (0..=u8::MAX).map(move |byte| [prefix, &[byte]].concat());
        let originals = Vec::from_iter([&b""[..], b"r", b"x"].into_iter().flat_map(with_prefix));
        let names = Names::new(originals.iter().map(Vec::as_slice).collect());
        assert_eq!(names.replacements.len(), 3 * 256 + 1);
        assert!(names.replacements.is_sorted_by(|a, b| a < b));
    }
}
