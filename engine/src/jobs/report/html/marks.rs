//! Selects the findings to mark in the page map.

use super::map::Picture;
use crate::{
    base::finding::{Finding, Severity},
    jobs::report::Facts,
};

/// Maximum number of findings to list, so that the page stays small.
pub const MAX_FINDINGS: usize = 1000;
/// Maximum number of findings to mark in the map.
const MAX_MARKS: usize = 300;

/// A finding that is marked in the map.
pub struct Mark<'f> {
    /// Its index among all findings.
    pub number: usize,
    /// The finding.
    pub finding: &'f Finding,
    /// Column and row of its cell.
    pub cell: (u64, u64),
}

/// Returns the first finding of each cell. Ignores notes, and findings that are not listed.
pub fn marks<'f>(facts: &'f Facts<'_>, picture: &Picture) -> Vec<Mark<'f>> {
    let mut marks: Vec<Mark<'f>> = Vec::new();
    for (number, (finding, page)) in facts.findings.iter().enumerate().take(MAX_FINDINGS) {
        let cell = page.and_then(|page| picture.cell(page));
        let Some(cell) = cell.filter(|_| finding.severity != Severity::Note) else { continue };
        if marks.len() < MAX_MARKS && !marks.iter().any(|mark| mark.cell == cell) {
            marks.push(Mark { number, finding, cell });
        }
    }
    marks
}

/// Returns the index of the finding that is marked in the cell of page `page`.
pub fn mark_of(marks: &[Mark<'_>], picture: &Picture, page: u64) -> Option<usize> {
    let cell = picture.cell(page)?;
    marks.iter().find(|mark| mark.cell == cell).map(|mark| mark.number)
}
