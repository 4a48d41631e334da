//! Finds the ranges of requests in which something happens densely.

use std::cmp::Reverse;

use super::super::{Keys, candidate::Selection};

/// Of more stretches than this, the smaller half is dropped.
const MAX_STRETCHES: usize = 2000;

/// A range of requests, with the sum of the gains in it, and a `mark` from its beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Stretch<M> {
    pub first: u64,
    pub last: u64,
    pub size: f32,
    pub mark: M,
}

/// Finds the ranges in which the gains exceed a cost for each request by the most.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Run<M> {
    best: Stretch<M>,
    best_score: f32,
    score: f32,
    size: f32,
    last_request: u64,
}

impl<M: Copy + Default> Run<M> {
    /// Adds a `gain`, which may be negative. Returns the previous stretch if that has ended, which it
    /// does when its score has fallen by half.
    pub fn add(&mut self, request: u64, gain: f32, cost: f32, mark: M) -> Option<Stretch<M>> {
        self.score -= cost * request.saturating_sub(self.last_request + 1) as f32;
        let has_ended = self.score + gain.min(0.0) <= self.best_score / 2.0;
        let ended = if has_ended { self.finish() } else { None };
        if has_ended {
            self.best = Stretch { first: request, last: request, size: 0.0, mark };
        }
        if has_ended && gain < 0.0 {
            return ended;
        }

        (self.score, self.size) = (self.score + gain, self.size + gain);
        self.last_request = request;
        if self.score > self.best_score {
            (self.best_score, self.best.last, self.best.size) = (self.score, request, self.size);
        }
        ended
    }

    /// Returns the open stretch, and starts anew.
    pub fn finish(&mut self) -> Option<Stretch<M>> {
        let Self { best, best_score, .. } = std::mem::take(self);
        (best_score > 0.0).then_some(best)
    }
}

/// A stretch of some keys.
pub(super) struct Found<M> {
    pub selection: Selection,
    pub size: f32,
    pub mark: M,
}

/// Collects the largest stretches.
pub(super) struct Stretches<M>(Vec<Found<M>>);

impl<M> Default for Stretches<M> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<M> Stretches<M> {
    pub fn add(&mut self, keys: Keys, Stretch { first, last, size, mark }: Stretch<M>) {
        self.0.push(Found { selection: Selection::new(keys, first..=last), size, mark });
        if self.0.len() > MAX_STRETCHES {
            self.0.sort_by_key(|found| Reverse(found.size as u64));
            self.0.truncate(MAX_STRETCHES / 2);
        }
    }

    pub fn take(&mut self) -> Vec<Found<M>> {
        std::mem::take(&mut self.0)
    }
}

/// Keeps the most specific description of each occurrence. A stretch is dropped if one with a higher
/// `specificity` has three quarters of its size.
pub(super) fn most_specific<M>(
    all: Vec<Found<M>>,
    specificity: impl Fn(&Found<M>) -> usize,
) -> Vec<Found<M>> {
    let is_explained = |found: &Found<M>| {
        all.iter().any(|part| {
            part.size >= 0.75 * found.size
                && part.selection.overlaps(&found.selection)
                && specificity(part) > specificity(found)
        })
    };
    let explained = Vec::from_iter(all.iter().map(is_explained));
    all.into_iter().zip(explained).filter(|(_, is)| !is).map(|(found, _)| found).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stretches(gains: &[(u64, f32)]) -> Vec<(u64, u64, f32)> {
        let mut run = Run::default();
        let mut found = Vec::from_iter(gains.iter().filter_map(|it| run.add(it.0, it.1, 0.1, ())));
        found.extend(run.finish());
        found.iter().map(|it| (it.first, it.last, it.size)).collect()
    }

    #[test]
    fn a_stretch_ends_at_a_pause_or_at_a_loss() {
        let paused = [(5, 1.0), (6, 1.0), (8, 1.0), (90, 1.0), (91, 1.0)];
        assert_eq!(stretches(&paused), [(5, 8, 3.0), (90, 91, 2.0)]);
        let refilled = [(1, 1.0), (2, 1.0), (3, -2.0), (4, -2.0), (5, 1.0)];
        assert_eq!(stretches(&refilled), [(1, 2, 2.0), (5, 5, 1.0)]);
    }
}
