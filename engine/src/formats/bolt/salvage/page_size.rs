//! Guesses the page size of a file without a valid meta, from the ids in its page headers.

use std::cmp::Reverse;

use super::super::{layout, page::PageHeader};
use crate::base::raw::Raw;

const SECTOR: usize = 512;
/// The usual size of a page, and of a block of a file system.
pub(super) const USUAL: usize = 4096;
/// How many pages are checked for their own id.
const VOTERS: usize = 1 << 16;
/// So many pages with their own id, or so many pairs of neighbours, are no chance.
const ENOUGH: usize = 64;
/// How far a file is searched for displaced pages. This also delays the error for any file that is no database.
const SEARCHED_BYTES: usize = 256 << 20;

/// What the headers show.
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

pub(super) fn guess(file: Raw<'_>) -> Guess {
    let best = sizes().map(|size| (voters(file, size), size));
    let (voters, size) =
        best.max_by_key(|(voters, size)| (voters.len(), Reverse(*size))).unwrap_or_default();
    if voters.len() >= ENOUGH {
        return Guess::InPlace(size);
    }
    // In a run of displaced pages, one can lie where its id says for a larger size. So the search includes the voters.
    let end = voters.last().unwrap_or(&0).saturating_add(SEARCHED_BYTES).min(file.len());
    let displaced = (0..end).step_by(SECTOR).filter_map(|offset| alignment(file, offset));
    let displaced = Vec::from_iter(displaced.take(ENOUGH));
    match displaced.iter().min().filter(|_| displaced.len() > voters.len().max(1)) {
        Some(&step) if voters.is_empty() || step != size => Guess::Displaced(step),
        _ if !voters.is_empty() => Guess::InPlace(size),
        _ if end < file.len() => Guess::Unknown,
        _ => Guess::Nothing,
    }
}

fn sizes() -> impl Iterator<Item = usize> {
    (0..8).map(|shift| SECTOR << shift)
}

/// The offsets of the pages that carry their own id if pages have this `size`.
fn voters(file: Raw<'_>, size: usize) -> Vec<usize> {
    let has_own_id = |id: &usize| header(file, id * size).is_some_and(|it| it.id == *id as u64);
    (1..VOTERS.min(file.len() / size)).filter(has_own_id).map(|id| id * size).collect()
}

/// If a displaced page begins at `offset`, and that with the next id follows it: a step that reaches both.
fn alignment(file: Raw<'_>, offset: usize) -> Option<usize> {
    let first = header(file, offset)?;
    let pages = usize::try_from(first.overflow).ok()?.checked_add(1)?;
    let next_id = first.id.checked_add(pages as u64)?;
    let next = |size: usize| header(file, offset.checked_add(pages.checked_mul(size)?)?);
    let size = sizes().find(|size| next(*size).is_some_and(|it| it.id == next_id))?;
    let is_displaced = first.id.checked_mul(size as u64) != Some(offset as u64);
    is_displaced.then(|| 1 << (offset | size | USUAL).trailing_zeros())
}

fn header(file: Raw<'_>, offset: usize) -> Option<PageHeader> {
    PageHeader::parse(Raw::new(file.slice(offset, layout::PAGE_HEADER)?))
        .filter(|it| it.flags.is_known())
}
