//! Finds the puts that can have written a record of the db. A record that only one can have written
//! fixes its revision.

use rayon::prelude::*;

use super::{
    history::{History, Version},
    key_state::Span,
    model::{Change, KeyId, Model, Step},
    paths::PathSet,
    solve::{Contradiction, Solver},
};
use crate::base::parallel;
use crate::input::replay::matching::writes::digest;

/// Of equal puts, only this many at each end are checked for being excluded already.
const MAX_CHECKED: usize = 64;

/// A put in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Put {
    key: KeyId,
    /// A digest of its lease and value; `None` if it keeps one of them.
    content: Option<u64>,
    pub step: usize,
    paths: PathSet,
}

/// The puts of the keys that have records, sorted.
#[derive(Default)]
pub(super) struct Puts(Vec<Put>);

/// A record of the db that a put wrote, with the puts that have its content or may have it.
#[derive(Clone, Copy)]
pub(super) struct Anchor<'p> {
    pub revision: i64,
    /// The puts of its key with the same value and lease.
    pub same_content: &'p [Put],
    /// The puts of its key that keep the old value or lease.
    unknown_content: &'p [Put],
}

impl Puts {
    /// Collects the puts that are not excluded yet, apart from those that [`may_be_stored`] rules
    /// out.
    pub fn of(model: &Model<'_>, history: &History<'_>) -> Self {
        let puts_of_step = |(step_index, step): (usize, &Step)| {
            let mut puts = Vec::new();
            for (key, action) in model.possible_puts(step) {
                let Change::Put { value, lease } = action.change else { continue };
                let content = match value.zip(lease) {
                    Some((value, _)) if !may_be_stored(history.versions_of(key), value) => continue,
                    Some((value, lease)) => Some(digest(&[], lease, value)),
                    None => None,
                };
                puts.push(Put { key, content, step: step_index, paths: action.paths });
            }
            puts
        };

        let mut puts: Vec<Put> =
            model.steps.par_iter().enumerate().flat_map_iter(puts_of_step).collect();
        puts.par_sort_unstable();
        Self(puts)
    }

    /// Finds the puts that can have written `version`. Returns `None` for a tombstone.
    pub fn anchor(&self, version: &Version<'_>) -> Option<Anchor<'_>> {
        let puts_with = |content: Option<u64>| {
            let wanted = (version.key, content);
            let start = self.0.partition_point(|put| (put.key, put.content) < wanted);
            let end = self.0.partition_point(|put| (put.key, put.content) <= wanted);
            &self.0[start..end]
        };
        let content = digest(&[], version.lease, version.value?);
        Some(Anchor {
            revision: version.revision,
            same_content: puts_with(Some(content)),
            unknown_content: puts_with(None),
        })
    }

    /// The anchors of all records, the newest first.
    pub fn anchors(&self, history: &History<'_>) -> Vec<Anchor<'_>> {
        let mut anchors = parallel::filter_map(history.versions(), |version| self.anchor(version));
        anchors.par_sort_by_key(|anchor| std::cmp::Reverse(anchor.revision));
        anchors
    }
}

/// Whether one of `versions` may have `value`, judging by its length. This quick test saves the
/// digest of most values that were compacted.
fn may_be_stored(versions: &[Version<'_>], value: &[u8]) -> bool {
    versions.len() > MAX_CHECKED
        || versions.iter().any(|it| it.value.map(<[u8]>::len) == Some(value.len()))
}

impl Solver<'_, '_> {
    /// Applies the `anchors` whose revisions are proven to lie within the run, and removes those
    /// that are used up.
    pub(super) fn apply_anchors(
        &mut self,
        anchors: &mut Vec<Anchor<'_>>,
    ) -> Result<(), Contradiction> {
        let mut created_before = Vec::with_capacity(self.model.steps.len());
        let mut created = 0;
        for step in &self.model.steps {
            created_before.push(created);
            created += i64::from(step.creates_revision == Some(true));
        }

        let end = self.model.steps.len();
        let mut unused = Vec::new();
        for anchor in anchors.drain(..) {
            // An older record may have been written before the run, and a failed request may have
            // repeated its content.
            if anchor.revision <= self.revisions[0].high
                || anchor.revision > self.revisions[end].low
            {
                unused.push(anchor);
                continue;
            }

            let candidates = [anchor.same_content, anchor.unknown_content]
                .map(|it| self.candidates(it, anchor.revision));
            let first = candidates.iter().filter_map(|it| Some(it.first()?.step)).min();
            let last = candidates.iter().filter_map(|it| Some(it.last()?.step)).max();
            let (first, last) = first.zip(last).ok_or(Contradiction)?;
            // One of the steps from `first` to `last` has created the anchor's revision.
            self.narrow_revision(first, Span::at_most(anchor.revision - 1))?;
            self.narrow_revision(last + 1, Span::at_least(anchor.revision))?;
            self.narrow_revision(0, Span::at_most(anchor.revision - 1 - created_before[first]))?;
            if first == last {
                let puts = candidates.into_iter().flatten();
                self.restrict_paths(first, puts.fold(0, |paths, put| paths | put.paths))?;
            } else {
                unused.push(anchor);
            }
        }
        *anchors = unused;
        Ok(())
    }

    /// Removes puts that cannot have created `revision` from both ends of `puts`.
    fn candidates<'p>(&self, puts: &'p [Put], revision: i64) -> &'p [Put] {
        let puts =
            &puts[puts.partition_point(|put| self.revisions[put.step + 1].high < revision)..];
        let puts = &puts[..puts.partition_point(|put| self.revisions[put.step].low < revision)];
        let is_excluded = |put: &&Put| self.model.steps[put.step].possible & put.paths == 0;
        let puts = &puts[puts.iter().take(MAX_CHECKED).take_while(is_excluded).count()..];
        &puts[..puts.len() - puts.iter().rev().take(MAX_CHECKED).take_while(is_excluded).count()]
    }
}
