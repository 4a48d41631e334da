//! The one assumption: an upper bound for the revision near the beginning of a purged WAL.
//!
//! No file says which revision the store had at the first entry. So in theory, all early requests may have failed and only
//! repeat what was written before them. A put gets a probable revision from the next request that compares with its key, or
//! from a record with its content, provided that
//! the put has no condition. If these numbers rise by exactly one for each of many requests in a row, we assume that at
//! least one of them is true. This limits the revision after the last of these requests. It makes no single number count, and
//! without a db it proves no outcome.

use super::{
    anchors::Anchor,
    key_state::Span,
    solve::{Contradiction, Solver},
};

/// The length of the row that is trusted at the beginning of the run.
const FIRST_ROW: usize = 8;
/// The length of the rows that are trusted wherever the revision is still open after that.
const LATER_ROWS: usize = 32;

/// Whether outcomes may rest on the assumption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::input::wal_changes) enum Assumption {
    Allowed,
    Forbidden,
}

impl Solver<'_, '_> {
    /// Limits the revision after the first row of matching numbers.
    pub(super) fn assume_first_row(&mut self, anchors: &[Anchor<'_>]) -> Result<(), Contradiction> {
        let first = self.rows(anchors, FIRST_ROW).into_iter().next();
        first.map_or(Ok(()), |(at, revision)| self.narrow_revision(at, Span::at_most(revision)))
    }

    /// Limits the revision after every long row.
    pub(super) fn assume_later_rows(
        &mut self,
        anchors: &[Anchor<'_>],
    ) -> Result<(), Contradiction> {
        let mut rows = self.rows(anchors, LATER_ROWS).into_iter();
        rows.try_for_each(|(at, revision)| self.narrow_revision(at, Span::at_most(revision)))
    }

    /// The position after each row of `length` matching numbers, and the revision that they give there. Rows that contradict
    /// what is proven are left out.
    fn rows(&self, anchors: &[Anchor<'_>], length: usize) -> Vec<(usize, i64)> {
        let (mut rows, mut matching) = (Vec::new(), 0);
        let (mut possible_revisions, mut offset) = (0, None);
        for (at, probable) in self.probable_revisions(anchors).into_iter().enumerate() {
            if self.model.steps[at].creates_revision == Some(false) {
                continue;
            }
            possible_revisions += 1;
            let Some(revision) = probable else { continue };
            let own = Some(revision.saturating_sub(possible_revisions));
            matching = if own == offset { matching + 1 } else { 1 };
            offset = own;
            if matching >= length && revision >= self.revisions[at + 1].low {
                rows.push((at + 1, revision));
                matching = 0;
            }
        }
        rows
    }

    fn probable_revisions(&self, anchors: &[Anchor<'_>]) -> Vec<Option<i64>> {
        let model = &*self.model;
        let mut probable = vec![None; model.steps.len()];
        let mut next_compared = vec![0; model.keys.len()];
        for (step, probable) in model.steps.iter().zip(&mut probable).rev() {
            if step.creates_revision == Some(false) {
                continue;
            }
            for (key, _) in model.possible_puts(step) {
                let compared = std::mem::take(&mut next_compared[key]);
                if compared > 0 && Some(compared) != step.required_mod_revision {
                    *probable = Some(compared);
                }
            }
            if let Some((key, revision)) = model.guard(step) {
                next_compared[key] = revision;
            }
        }

        // A client that creates its defaults at each start repeats old records in failed
        // transactions. If a put without a condition repeats a record, it has written the newest.
        for anchor in anchors.iter().rev() {
            if let [only] = anchor.equal
                && model.steps[only.step].tests.range().is_empty()
            {
                probable[only.step] = Some(anchor.revision);
            }
        }
        probable
    }
}
