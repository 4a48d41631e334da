//! Finds the leaf pages that no tree reaches.

use super::{
    super::{PageId, layout, page_set::PageSet},
    Found, Pages,
};
use crate::base::parallel;
use crate::base::progress::{Interrupted, Progress};

/// How many pages one parallel task scans.
const PAGES_PER_TASK: u64 = 4096;

/// A page that looks like a leaf and that no tree reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The page's number.
    pub page: PageId,
    /// Number of elements.
    pub count: u16,
    /// Whether the id in its header is its real number.
    pub own_id: bool,
    /// Number of physical pages, which is smaller than the leaf claims if other pages overwrote its
    /// end.
    pub pages: u32,
}

impl Candidate {
    /// Opens the leaf.
    pub fn open<'a>(&self, pages: &Pages<'a>) -> Found<'a> {
        let bytes = pages.from(self.page, u64::from(self.pages));
        Found::new(self.page, self.own_id, bytes, usize::from(self.count))
    }
}

/// Finds all leaf pages that are not in `known`, by their content. The result is in page order and
/// without overlaps.
///
/// A leaf ends where a page in `known`, or another leaf with its own id, begins. A leaf inside
/// another one that does not carry its own id is ignored: it is part of a value.
///
/// # Errors
/// Only [`Interrupted`].
pub fn scan(
    pages: &Pages<'_>,
    known: &PageSet,
    progress: &dyn Progress,
) -> Result<Vec<Candidate>, Interrupted> {
    progress.begin("scan", pages.bytes().len() as u64);
    let tasks = 0..pages.count().div_ceil(PAGES_PER_TASK);
    let found: Vec<Vec<Candidate>> = parallel::map_owned(tasks, |task| {
        if progress.interrupted() {
            return Vec::new();
        }
        let range = task * PAGES_PER_TASK..((task + 1) * PAGES_PER_TASK).min(pages.count());
        progress.advance((range.end - range.start) * pages.page_size() as u64);
        range
            .map(PageId)
            .filter(|page| !known.contains(*page))
            .filter_map(|page| candidate_at(pages, page))
            .collect()
    });
    progress.go_on()?;
    Ok(cut_overlaps(found.concat(), known, pages.count()))
}

/// Returns `page` as a candidate if it looks like a leaf. Its length may still overlap other pages.
fn candidate_at(pages: &Pages<'_>, page: PageId) -> Option<Candidate> {
    // Pages 0 and 1 are never leaves if they are marked as metas.
    if page.0 < layout::META_PAGES
        && pages.header(page).is_some_and(|header| header.flags.0 == layout::FLAG_META)
    {
        return None;
    }

    let (count, claimed, own_id) = pages.probe_leaf(page)?;
    let pages = u32::try_from(claimed).ok()?;
    Some(Candidate { page, count: u16::try_from(count).ok()?, own_id, pages })
}

/// Truncates each leaf where the next one or a known page begins, or where the file ends. A leaf
/// that begins inside another one is dropped unless it carries its own id.
fn cut_overlaps(found: Vec<Candidate>, known: &PageSet, page_count: u64) -> Vec<Candidate> {
    let mut result: Vec<Candidate> = Vec::with_capacity(found.len());
    for candidate in found {
        if let Some(previous) = result.last_mut() {
            let end = previous.page.0 + u64::from(previous.pages);
            if candidate.page.0 < end {
                if !candidate.own_id {
                    continue;
                }
                previous.pages = u32::try_from(candidate.page.0 - previous.page.0).unwrap_or(1);
            }
        }
        result.push(candidate);
    }

    for candidate in &mut result {
        let end = (candidate.page.0 + u64::from(candidate.pages)).min(page_count);
        let end =
            (candidate.page.0 + 1..end).find(|page| known.contains(PageId(*page))).unwrap_or(end);
        candidate.pages = u32::try_from(end - candidate.page.0).unwrap_or(1).max(1);
    }
    result
}
