//! The one assumption: an upper bound for the revision near the beginning of a purged WAL.
//!
//! No file says which revision the store had at the first entry. So in theory, all early requests
//! may have failed and only repeat what was written before them. A put gets a probable revision
//! from the next request that compares with its key or, if the put has no condition, from a record
//! with its content.
//!
//! A *streak* is a sequence of requests whose probable revisions rise by exactly one for each
//! request that can create a revision. If a streak is long, we assume that at least one of its
//! revisions is true. This only limits the revision after the streak. It does not make any single
//! probable revision count as proven, and without a db it proves no outcome.

use super::{
    anchors::Anchor,
    key_state::Span,
    solve::{Contradiction, Solver},
};

/// The length of the streak that is trusted at the beginning of the run.
const FIRST_STREAK_LEN: usize = 8;
/// The length of the streaks that are trusted wherever the revision is still open after that.
const LATER_STREAK_LEN: usize = 32;

/// Whether outcomes may rest on the assumption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::input::wal_changes) enum Assumption {
    Allowed,
    Forbidden,
}

impl Solver<'_, '_> {
    /// Limits the revision after the first streak.
    pub(super) fn assume_first_streak(
        &mut self,
        anchors: &[Anchor<'_>],
    ) -> Result<(), Contradiction> {
        let first = self.streaks(anchors, FIRST_STREAK_LEN).into_iter().next();
        first.map_or(Ok(()), |(step_index, revision)| {
            self.narrow_revision(step_index, Span::at_most(revision))
        })
    }

    /// Limits the revision after every long streak.
    pub(super) fn assume_later_streaks(
        &mut self,
        anchors: &[Anchor<'_>],
    ) -> Result<(), Contradiction> {
        let mut streaks = self.streaks(anchors, LATER_STREAK_LEN).into_iter();
        streaks.try_for_each(|(step_index, revision)| {
            self.narrow_revision(step_index, Span::at_most(revision))
        })
    }

    /// Returns the position after each streak of `length` puts, and the probable revision there.
    /// Streaks that contradict what is proven are left out.
    fn streaks(&self, anchors: &[Anchor<'_>], length: usize) -> Vec<(usize, i64)> {
        let (mut streaks, mut streak_len) = (Vec::new(), 0);
        let (mut possible_revisions, mut offset) = (0, None);
        for (step_index, probable) in self.probable_revisions(anchors).into_iter().enumerate() {
            if self.model.steps[step_index].creates_revision == Some(false) {
                continue;
            }
            possible_revisions += 1;
            let Some(revision) = probable else { continue };

            // Within a streak, the revision and the count rise together, so their difference is
            // constant.
            let step_offset = Some(revision.saturating_sub(possible_revisions));
            streak_len = if step_offset == offset { streak_len + 1 } else { 1 };
            offset = step_offset;
            if streak_len >= length && revision >= self.revisions[step_index + 1].low {
                streaks.push((step_index + 1, revision));
                streak_len = 0;
            }
        }
        streaks
    }

    /// Returns for each step the revision that it probably created, if a later comparison or a
    /// record of the db suggests one.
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
            if let [only] = anchor.same_content
                && model.steps[only.step].tests.range().is_empty()
            {
                probable[only.step] = Some(anchor.revision);
            }
        }
        probable
    }
}
