//! Guesses the page size of a file without a valid meta, from the ids in its page headers.

use std::cmp::Reverse;

use super::super::{layout, page::PageHeader};
use crate::base::raw::Raw;

/// The size of a disk sector, which is also the smallest page size.
const SECTOR: usize = 512;
/// The usual size of a page, and of a block of a file system.
pub(super) const USUAL_PAGE_SIZE: usize = 4096;
/// How many pages are checked for their own id.
const SAMPLED_PAGES: usize = 1 << 16;
/// This many pages with their own id, or pairs of neighbours with consecutive ids, are not a
/// coincidence.
const CONCLUSIVE_MATCHES: usize = 64;
/// How far a file is searched for displaced pages. This also delays the error for any file that is
/// no database.
const SEARCHED_BYTES: usize = 256 << 20;

/// What the page headers show about the size and the position of the pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Guess {
    /// Pages of this size lie where their ids say.
    InPlace(usize),
    /// Pages lie elsewhere, as in the image of a disk. They begin at multiples of this size.
    Displaced(usize),
    /// The part that was searched has no pages.
    Unknown,
    /// The file has no pages.
    Nothing,
}

/// Chooses the page size for which most pages carry their own id. If too few do, it also searches
/// for displaced pages, and prefers those if there are more of them.
pub(super) fn guess(file: Raw<'_>) -> Guess {
    let candidates = candidate_sizes().map(|size| (in_place_offsets(file, size), size));
    let (in_place, size) = candidates
        .max_by_key(|(in_place, size)| (in_place.len(), Reverse(*size)))
        .unwrap_or_default();
    if in_place.len() >= CONCLUSIVE_MATCHES {
        return Guess::InPlace(size);
    }

    // In a run of displaced pages, one can lie where its id says for a larger size. So the search
    // extends beyond the last page that seemed to be in place.
    let end = in_place.last().unwrap_or(&0).saturating_add(SEARCHED_BYTES).min(file.len());
    let displaced = (0..end).step_by(SECTOR).filter_map(|offset| displaced_alignment(file, offset));
    let displaced = Vec::from_iter(displaced.take(CONCLUSIVE_MATCHES));
    match displaced.iter().min().filter(|_| displaced.len() > in_place.len().max(1)) {
        Some(&step) if in_place.is_empty() || step != size => Guess::Displaced(step),
        _ if !in_place.is_empty() => Guess::InPlace(size),
        _ if end < file.len() => Guess::Unknown,
        _ => Guess::Nothing,
    }
}

/// Returns the powers of two from 512 bytes to 64 KiB.
fn candidate_sizes() -> impl Iterator<Item = usize> {
    (0..8).map(|shift| SECTOR << shift)
}

/// Returns the offsets of the pages that carry their own id if pages have this `size`.
fn in_place_offsets(file: Raw<'_>, size: usize) -> Vec<usize> {
    let has_own_id =
        |id: &usize| known_header(file, id * size).is_some_and(|it| it.id == *id as u64);
    (1..SAMPLED_PAGES.min(file.len() / size)).filter(has_own_id).map(|id| id * size).collect()
}

/// Checks whether a displaced page begins at `offset`, and is followed by the page with the next
/// id. Returns the largest power of two, up to the usual page size, that divides the offsets of
/// both.
fn displaced_alignment(file: Raw<'_>, offset: usize) -> Option<usize> {
    let first = known_header(file, offset)?;
    let pages = usize::try_from(first.overflow).ok()?.checked_add(1)?;
    let next_id = first.id.checked_add(pages as u64)?;
    let next_header =
        |size: usize| known_header(file, offset.checked_add(pages.checked_mul(size)?)?);
    let size =
        candidate_sizes().find(|size| next_header(*size).is_some_and(|it| it.id == next_id))?;
    let is_displaced = first.id.checked_mul(size as u64) != Some(offset as u64);
    is_displaced.then(|| 1 << (offset | size | USUAL_PAGE_SIZE).trailing_zeros())
}

/// Returns the page header at `offset`, if it has a page type that bbolt knows.
fn known_header(file: Raw<'_>, offset: usize) -> Option<PageHeader> {
    PageHeader::parse(Raw::new(file.slice(offset, layout::PAGE_HEADER)?))
        .filter(|it| it.flags.is_known())
}
