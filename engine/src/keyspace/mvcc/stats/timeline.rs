//! Counts writes over revisions, in bounded memory.
//!
//! The result is a histogram, whose bins are called *stretches*. Long ranges without writes become
//! breaks in its axis.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// Maximum number of non-empty stretches while records are read.
const MAX_STRETCHES: usize = 4096;
/// Maximum number of breaks in a timeline.
const MAX_BREAKS: usize = 6;
/// The lowest useful limit for the number of stretches: two for each part.
pub const LEAST_STRETCHES: usize = 2 * (MAX_BREAKS + 1);

/// The writes in a range of revisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stretch {
    /// Number of puts.
    pub puts: u64,
    /// Number of deletions.
    pub deletions: u64,
    /// Bytes that both use on their pages.
    pub bytes: u64,
}

impl Stretch {
    fn add(&mut self, other: Stretch) {
        self.puts += other.puts;
        self.deletions += other.deletions;
        self.bytes += other.bytes;
    }
}

/// Writes over revisions, divided into stretches with the same number of revisions. If the axis
/// would be mostly empty, for example after a restore raised the revision by a billion, it has
/// breaks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    /// Number of revisions in each stretch. It is a power of two, or 0 if there are no records.
    pub width: i64,
    /// The parts between the breaks, in order. Empty if there are no records.
    pub parts: Vec<Part>,
}

/// A part of a timeline without breaks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// The first revision of the first stretch.
    pub first: i64,
    /// All stretches in order. The first and the last one contain writes.
    pub stretches: Vec<Stretch>,
}

impl Timeline {
    /// Returns the stretches of all parts.
    pub fn stretches(&self) -> impl Iterator<Item = &Stretch> {
        self.parts.iter().flat_map(|part| &part.stretches)
    }

    /// Returns the last revision of `part`.
    pub fn last_of(&self, part: &Part) -> i64 {
        let count = i64::try_from(part.stretches.len()).unwrap_or(i64::MAX);
        part.first.saturating_add(self.width.saturating_mul(count).saturating_sub(1))
    }
}

/// Counts writes in stretches of `2^shift` revisions. `shift` is as low as possible with at most
/// [`MAX_STRETCHES`] non-empty stretches. So the result does not depend on the order of the records
/// or on how the work was split.
#[derive(Debug, Default)]
pub(super) struct History {
    shift: u32,
    /// The stretches with writes, by their number, which is `revision >> shift`.
    stretches: BTreeMap<i64, Stretch>,
    /// The stretch of the last record, which is not yet in `stretches`. Adjacent records are
    /// usually in the same stretch.
    open: Option<(i64, Stretch)>,
}

impl History {
    pub(super) fn add(&mut self, revision: i64, written: Stretch) {
        match &mut self.open {
            Some((number, stretch)) if *number == revision >> self.shift => stretch.add(written),
            _ => {
                self.flush_open();
                self.open = Some((revision >> self.shift, written));
            }
        }
    }

    /// Moves the open stretch into `stretches`.
    fn flush_open(&mut self) {
        if let Some((number, stretch)) = self.open.take() {
            self.stretches.entry(number).or_default().add(stretch);
            self.enforce_limit();
        }
    }

    /// Doubles the width of the stretches until at most [`MAX_STRETCHES`] are left.
    fn enforce_limit(&mut self) {
        while self.stretches.len() > MAX_STRETCHES {
            self.widen(self.shift + 1);
        }
    }

    /// Merges stretches until each has `2^shift` revisions. `open` must be empty.
    fn widen(&mut self, shift: u32) {
        let extra_shift = shift.saturating_sub(self.shift);
        if extra_shift > 0 {
            for (number, stretch) in std::mem::take(&mut self.stretches) {
                self.stretches.entry(number >> extra_shift).or_default().add(stretch);
            }
            self.shift = shift;
        }
    }

    /// Adds the writes of `other`, after widening the narrower stretches of the two.
    pub(super) fn join(&mut self, mut other: History) {
        self.flush_open();
        other.flush_open();
        let shift = self.shift.max(other.shift);
        self.widen(shift);
        other.widen(shift);
        for (number, stretch) in other.stretches {
            self.stretches.entry(number).or_default().add(stretch);
        }
        self.enforce_limit();
    }

    /// Creates a timeline with at most `most` stretches. If `most` is below [`LEAST_STRETCHES`],
    /// that limit applies.
    pub(super) fn finish(mut self, most: usize) -> Timeline {
        self.flush_open();
        let most = u64::try_from(most.max(LEAST_STRETCHES)).unwrap_or(u64::MAX);
        let written: Vec<i64> = self.stretches.keys().copied().collect();
        let starts = part_starts(&written, most);
        let extra_shift = (0..i64::BITS)
            .find(|extra_shift| axis_length(&written, &starts, *extra_shift) <= most)
            .unwrap_or(0);

        // Merge the stretches, and fill the gaps within each part with empty ones.
        let mut parts: Vec<Part> = Vec::new();
        let mut last = None;
        for (number, stretch) in self.stretches {
            let merged_number = number >> extra_shift;
            match (parts.last_mut(), last) {
                (Some(part), Some(last)) if merged_number == last || !starts.contains(&number) => {
                    let empty = merged_number.abs_diff(last).saturating_sub(1);
                    part.stretches.extend((0..empty).map(|_| Stretch::default()));
                    match part.stretches.last_mut() {
                        Some(same) if merged_number == last => same.add(stretch),
                        _ => part.stretches.push(stretch),
                    }
                }
                _ => parts.push(Part {
                    first: merged_number << (self.shift + extra_shift),
                    stretches: vec![stretch],
                }),
            }
            last = Some(merged_number);
        }

        let width = if parts.is_empty() { 0 } else { 1 << (self.shift + extra_shift) };
        Timeline { width, parts }
    }
}

/// Chooses the stretches at which parts start: those after the longest gaps. A gap becomes a break
/// only if the axis is too long and the gap is at least a quarter of it.
fn part_starts(written: &[i64], most: u64) -> BTreeSet<i64> {
    let mut starts: BTreeSet<i64> = written.first().copied().into_iter().collect();
    let ends = written.first().zip(written.last());
    let mut length = ends.map_or(0, |(first, last)| last.abs_diff(*first).saturating_add(1));

    let gap = |&[before, after]: &[i64; 2]| (after.abs_diff(before).saturating_sub(1), after);
    let mut gaps = Vec::from_iter(written.array_windows().map(gap));
    gaps.sort_by_key(|(gap_len, after)| (Reverse(*gap_len), *after));

    for (gap_len, after) in gaps.into_iter().take(MAX_BREAKS) {
        if length <= most || gap_len < length / 4 {
            break;
        }
        length -= gap_len;
        starts.insert(after);
    }
    starts
}

/// Returns the length of the axis in stretches, if every `2^extra_shift` of them are merged.
fn axis_length(written: &[i64], starts: &BTreeSet<i64>, extra_shift: u32) -> u64 {
    let mut count = 0_u64;
    let mut last = None;
    for number in written {
        let merged_number = number >> extra_shift;
        count = count.saturating_add(match last {
            Some(last) if !starts.contains(number) => merged_number.abs_diff(last),
            _ => 1,
        });
        last = Some(merged_number);
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUT: Stretch = Stretch { puts: 1, deletions: 0, bytes: 7 };

    fn history(revisions: impl IntoIterator<Item = i64>) -> History {
        let mut history = History::default();
        revisions.into_iter().for_each(|revision| history.add(revision, PUT));
        history
    }

    fn puts(timeline: &Timeline) -> u64 {
        timeline.stretches().map(|stretch| stretch.puts).sum()
    }

    #[test]
    fn a_history_is_the_same_in_any_parts_and_order() {
        let bumped = || (3..1000).chain((1_000_000_000..1_000_020_000).step_by(3));
        let all = history(bumped()).finish(20);
        assert_eq!(puts(&all), bumped().count() as u64);
        let backwards: Vec<i64> = bumped().collect();
        assert_eq!(history(backwards.into_iter().rev()).finish(20), all);
        for cut in [4, 50, 999, 500_000, 1_000_010_000] {
            let mut joined = history(bumped().filter(|at| *at >= cut));
            joined.join(history(bumped().filter(|at| *at < cut)));
            assert_eq!(joined.finish(20), all, "{cut}");
        }
        assert_eq!(history([]).finish(20), Timeline::default());
    }

    #[test]
    fn an_axis_without_a_long_gap_is_whole() {
        let all = history(3..1000).finish(20);
        assert_eq!((all.width, all.parts.len(), all.parts[0].first), (64, 1, 0));
        assert_eq!((all.parts[0].stretches.len(), puts(&all)), (16, 997));
        // A timeline that fits needs no breaks.
        let few = history([2, 9]).finish(20);
        assert_eq!((few.width, few.parts.len(), few.parts[0].stretches.len()), (1, 1, 8));
    }

    #[test]
    fn where_nothing_was_written_for_long_the_axis_has_a_break() {
        let bumped = (2..10_002).chain(1_000_010_000..1_000_012_000);
        let timeline = history(bumped).finish(240);
        assert_eq!((timeline.width, timeline.parts.len()), (64, 2));
        let (before, behind) = (&timeline.parts[0], &timeline.parts[1]);
        assert_eq!((before.first, timeline.last_of(before)), (0, 10_047));
        assert_eq!((behind.first, timeline.last_of(behind)), (1_000_009_984, 1_000_012_031));
        let count = |part: &Part| part.stretches.iter().map(|stretch| stretch.puts).sum::<u64>();
        assert_eq!((count(before), count(behind)), (10_000, 2_000));
        assert!(timeline.stretches().all(|stretch| stretch.puts > 0));
    }

    #[test]
    fn hostile_revisions_make_an_axis_all_the_same() {
        let ends = history([0, i64::MAX, i64::MAX - 1]).finish(240);
        assert_eq!((ends.width, ends.parts.len()), (1, 2));
        assert_eq!(ends.last_of(&ends.parts[1]), i64::MAX);
        // Each gap is twice as long as everything before it, and there are more stretches than can be held.
        let doubled = history((0..63).map(|at| 1 << at)).finish(30);
        assert_eq!((puts(&doubled), doubled.parts.len()), (63, MAX_BREAKS + 1));
        assert!(doubled.stretches().count() <= 30);
        let scattered =
            (0..3 * MAX_STRETCHES as i64).map(|at| at * (i64::MAX / (3 * MAX_STRETCHES as i64)));
        let scattered = history(scattered).finish(0);
        assert_eq!(puts(&scattered), 3 * MAX_STRETCHES as u64);
        assert!(scattered.stretches().count() <= LEAST_STRETCHES);
        assert_eq!(puts(&history([i64::MIN, -1, 0, i64::MAX]).finish(240)), 4);
    }
}
