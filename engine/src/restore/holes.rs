//! Turns the free pages of a copied database into holes.
//!
//! They then take no space, and on a slow disk no time. Only the verification knows which pages are free, and the copy
//! does not wait for it: the copy skips the free pages that are known by then, and the others are punched out afterwards.
//! So the bytes of the file do not depend on which was faster.

use std::{fs::File, io, ops::Range, sync::OnceLock};

use crate::os;

/// The byte ranges of a database that become holes, in order. They are set at most once, possibly during the copy.
#[derive(Debug, Default)]
pub(super) struct Holes(OnceLock<Vec<Range<u64>>>);

impl Holes {
    pub(super) fn set(&self, ranges: Vec<Range<u64>>) {
        self.0.get_or_init(|| ranges);
    }

    /// Whether `range` is known to lie within a hole.
    pub(super) fn cover(&self, range: &Range<u64>) -> bool {
        let holes = self.known();
        let hole = holes.get(holes.partition_point(|hole| hole.end < range.end));
        hole.is_some_and(|hole| hole.start <= range.start)
    }

    /// Makes the holes in `file`, and syncs it if there are any.
    pub(super) fn punch(&self, file: &File) -> io::Result<()> {
        self.known().iter().try_for_each(|hole| os::punch(file, hole.clone()))?;
        if self.known().is_empty() { Ok(()) } else { file.sync_all() }
    }

    fn known(&self) -> &[Range<u64>] {
        self.0.get().map(Vec::as_slice).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_range_within_one_known_hole_is_covered() {
        let holes = Holes::default();
        assert!(!holes.cover(&(10..20)));
        holes.set(vec![10..20, 21..40]);
        for (range, is_covered) in [
            (10..20, true),
            (21..22, true),
            (9..20, false),
            (10..21, false),
            (15..25, false),
            (39..41, false),
        ] {
            assert_eq!(holes.cover(&range), is_covered, "{range:?}");
        }
    }
}
