//! Combines all evidence into one interval for each revision.
//!
//! Revisions are written one after the other. If a revision was written not before some time, this
//! is also true for all later revisions; if it was written not after some time, this is also true
//! for all earlier ones. If two pieces of evidence contradict each other, one clock was wrong. It
//! is unknown which one, so neither counts.

use std::{collections::BTreeMap, time::Duration};

use serde::{Serialize, Serializer, ser::SerializeStruct as _};

use crate::base::time::Time;

/// The maximum number of pieces of each kind. If there are more, every second one is dropped. This
/// can only widen intervals.
const MAX_PIECES: usize = 1 << 18;
/// The beginning of 2014, which is before the first release of Kubernetes.
const EARLIEST: Time = Time::from_seconds(1_388_534_400);
/// Times further in the future than this are ignored.
const MAX_FUTURE: Duration = Duration::from_secs(86_400);

/// Where a time comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Source {
    /// The API server added the time to a Kubernetes object.
    Object,
    /// The time is in the id of a request or lease, which contains the start time of the server
    /// process that created it.
    Server,
    /// The writer of a continuous archive measured the time, by asking the member before and after
    /// the write.
    Archive,
    /// The time at which a WAL segment or a raft snapshot was last modified, or a backup was
    /// saved. It never selects a
    /// revision, because a copy of the files may have other times.
    File,
}

/// One end of an interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bound {
    /// The time.
    pub time: Time,
    /// Where the time comes from.
    pub source: Source,
}

/// The interval in which a revision was written. In JSON, unknown ends are `null`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bounds {
    /// The revision was written at this time or later.
    pub not_before: Option<Bound>,
    /// The revision was written at this time or earlier.
    pub not_after: Option<Bound>,
}

impl Bounds {
    /// Returns the times that both intervals allow, or `None` if they contradict each other.
    pub(crate) fn intersect(self, other: Self) -> Option<Self> {
        let not_before =
            self.not_before.into_iter().chain(other.not_before).max_by_key(|it| it.time);
        let not_after = self.not_after.into_iter().chain(other.not_after).min_by_key(|it| it.time);
        match (not_before, not_after) {
            (Some(earliest), Some(latest)) if earliest.time > latest.time => None,
            _ => Some(Self { not_before, not_after }),
        }
    }
}

impl Serialize for Bounds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (time, source) = (|bound: Bound| bound.time, |bound: Bound| bound.source);
        let mut fields = serializer.serialize_struct("Bounds", 4)?;
        fields.serialize_field("notBefore", &self.not_before.map(time))?;
        fields.serialize_field("notBeforeSource", &self.not_before.map(source))?;
        fields.serialize_field("notAfter", &self.not_after.map(time))?;
        fields.serialize_field("notAfterSource", &self.not_after.map(source))?;
        fields.end()
    }
}

/// A bound that is valid from a revision on, or up to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub revision: i64,
    pub bound: Bound,
}

/// Evidence of one kind: for each time, the revision that gives the tightest bound.
type Pieces = BTreeMap<Time, (i64, Source)>;

/// All evidence in a file.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    not_before: Pieces,
    not_after: Pieces,
    /// The first revision with a time before 2014.
    too_early: Option<(i64, Time)>,
}

/// Two times that contradict each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Conflict {
    /// A revision that was written at or after `not_before`, but also at or before `not_after`.
    pub revision: i64,
    /// The later time.
    pub not_before: Time,
    /// The earlier time.
    pub not_after: Time,
}

/// The intervals of all revisions, and the problems found.
#[derive(Clone, Debug, Default)]
pub(super) struct Intervals {
    /// In ascending order. The last step at or before a revision is its bound.
    pub not_before: Vec<Step>,
    /// In ascending order. The first step at or after a revision is its bound.
    pub not_after: Vec<Step>,
    /// The largest contradiction.
    pub conflict: Option<Conflict>,
    /// The first revision with an impossible time: before 2014, or in the future.
    pub impossible: Option<(i64, Time)>,
}

impl Evidence {
    /// Adds that `revision` was written at `time` or later.
    pub(super) fn not_before(&mut self, revision: i64, time: Time, source: Source) {
        if time < EARLIEST {
            self.too_early = self.too_early.or(Some((revision, time)));
            return;
        }
        let piece = self.not_before.entry(time).or_insert((revision, source));
        *piece = (*piece).min((revision, source));
        limit_size(&mut self.not_before);
    }

    /// Adds that `revision` was written at `time` or earlier.
    pub(super) fn not_after(&mut self, revision: i64, time: Time, source: Source) {
        if time < EARLIEST {
            return;
        }
        let piece = self.not_after.entry(time).or_insert((revision, source));
        if piece.0 < revision {
            *piece = (revision, source);
        }
        limit_size(&mut self.not_after);
    }

    /// Calculates the intervals, after dropping impossible times and those that contradict each
    /// other. `now` is the current time.
    pub(super) fn into_intervals(mut self, now: Time) -> Intervals {
        // If most times are in the future, the clock of this machine is wrong.
        let latest = now.plus(MAX_FUTURE);
        let ahead = self.not_before.range(latest..).count();
        let mut impossible = self.too_early;
        if ahead * 2 < self.not_before.len() {
            let ahead = self.not_before.split_off(&latest);
            impossible = ahead
                .iter()
                .map(|(time, (revision, _))| (*revision, *time))
                .chain(impossible)
                .min();
        }

        // Each side is checked against all of the other, so both parts of a contradiction are
        // dropped.
        let (all_before, all_after) = (lower_steps(&self.not_before), upper_steps(&self.not_after));
        let mut conflict: Option<Conflict> = None;
        self.not_before.retain(|time, (revision, _)| {
            let Some(limit) = not_after(&all_after, *revision).map(|bound| bound.time) else {
                return true;
            };
            let found = Conflict { revision: *revision, not_before: *time, not_after: limit };
            let worst =
                conflict.map_or(Duration::ZERO, |worst| worst.not_before.since(worst.not_after));
            if time.since(limit) > worst {
                conflict = Some(found);
            }
            *time <= limit
        });
        let contradicts = |revision: i64, time: Time| {
            not_before(&all_before, revision).is_some_and(|bound| bound.time > time)
        };
        self.not_after.retain(|time, (revision, _)| !contradicts(*revision, *time));

        let (not_before, not_after) = (lower_steps(&self.not_before), upper_steps(&self.not_after));
        Intervals { not_before, not_after, conflict, impossible }
    }
}

/// Drops every second piece if there are more than [`MAX_PIECES`].
fn limit_size(pieces: &mut Pieces) {
    if pieces.len() > MAX_PIECES {
        let mut keep = false;
        pieces.retain(|_, _| {
            keep = !keep;
            keep
        });
    }
}

fn step((time, (revision, source)): (&Time, &(i64, Source))) -> Step {
    Step { revision: *revision, bound: Bound { time: *time, source: *source } }
}

/// Converts lower bounds to steps. It keeps the pieces that are later than all pieces of earlier
/// revisions.
fn lower_steps(not_before: &Pieces) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for step in not_before.iter().rev().map(step) {
        if steps.last().is_none_or(|later| step.revision < later.revision) {
            steps.push(step);
        }
    }
    steps.reverse();
    steps
}

/// Converts upper bounds to steps. It keeps the pieces that are earlier than all pieces of later
/// revisions.
fn upper_steps(not_after: &Pieces) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for step in not_after.iter().map(step) {
        if steps.last().is_none_or(|earlier| step.revision > earlier.revision) {
            steps.push(step);
        }
    }
    steps
}

/// Looks up the earliest possible time of `revision` in the steps of lower bounds.
pub(super) fn not_before(steps: &[Step], revision: i64) -> Option<Bound> {
    let next = steps.partition_point(|step| step.revision <= revision);
    steps.get(next.checked_sub(1)?).map(|step| step.bound)
}

/// Looks up the latest possible time of `revision` in the steps of upper bounds.
pub(super) fn not_after(steps: &[Step], revision: i64) -> Option<Bound> {
    steps.get(steps.partition_point(|step| step.revision < revision)).map(|step| step.bound)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A time in seconds since the beginning of 2026.
    fn time(seconds: i64) -> Time {
        Time::from_seconds(1_767_225_600 + seconds)
    }

    /// The interval of a revision in the same unit.
    fn ends(settled: &Intervals, revision: i64) -> (Option<i64>, Option<i64>) {
        let seconds = |bound: Bound| bound.time.nanos().unwrap() / 1_000_000_000 - 1_767_225_600;
        (
            not_before(&settled.not_before, revision).map(seconds),
            not_after(&settled.not_after, revision).map(seconds),
        )
    }

    fn evidence(before: &[(i64, i64)], after: &[(i64, i64)]) -> Evidence {
        let mut evidence = Evidence::default();
        before.iter().for_each(|(at, by)| evidence.not_before(*at, time(*by), Source::Object));
        after.iter().for_each(|(at, by)| evidence.not_after(*at, time(*by), Source::Object));
        evidence
    }

    #[test]
    fn a_piece_holds_for_all_later_or_all_earlier_revisions() {
        let settled = evidence(&[(5, 10), (9, 5), (12, 20)], &[(7, 30), (6, 40), (20, 50)]);
        let settled = settled.into_intervals(time(1000));
        assert_eq!(ends(&settled, 4), (None, Some(30)));
        assert_eq!(ends(&settled, 7), (Some(10), Some(30)));
        assert_eq!(ends(&settled, 9), (Some(10), Some(50)));
        assert_eq!(ends(&settled, 21), (Some(20), None));
        assert_eq!((settled.conflict, settled.impossible), (None, None));
    }

    /// The clock was an hour fast until revision 5.
    #[test]
    fn where_a_clock_was_set_back_the_bounds_hold_both_times() {
        let before = [(1, 3600), (5, 3700), (6, 110), (7, 120), (90, 8000)];
        let settled =
            evidence(&before, &[(5, 112), (6, 122), (89, 8002)]).into_intervals(time(10_000));
        assert_eq!(ends(&settled, 5), (None, Some(8002)));
        assert_eq!(ends(&settled, 7), (Some(120), Some(8002)));
        assert_eq!(ends(&settled, 90), (Some(8000), None));
        let conflict = settled.conflict.unwrap();
        assert_eq!(
            (conflict.revision, conflict.not_before.since(conflict.not_after).as_secs()),
            (5, 3588)
        );
    }

    #[test]
    fn a_time_that_cannot_be_changes_nothing_and_is_told() {
        let mut told = evidence(&[(1, 10), (2, 20), (3, 30)], &[(2, 25)]);
        let far = Time::parse("9999-12-31T23:59:59Z").unwrap();
        told.not_before(2, far, Source::Object);
        let settled = told.into_intervals(time(1000));
        assert_eq!(
            (ends(&settled, 1), ends(&settled, 3)),
            ((Some(10), Some(25)), (Some(30), None))
        );
        assert_eq!((settled.impossible, settled.conflict), (Some((2, far)), None));
        let mut told = evidence(&[(1, 10)], &[(2, 25)]);
        told.not_before(1, Time::from_seconds(7), Source::Object);
        told.not_after(1, Time::from_seconds(9), Source::Object);
        let settled = told.into_intervals(time(1000));
        assert_eq!(
            (ends(&settled, 1), settled.impossible),
            ((Some(10), Some(25)), Some((1, Time::from_seconds(7))))
        );
    }

    #[test]
    fn a_reader_whose_clock_is_behind_believes_the_file() {
        let settled =
            evidence(&[(1, 10), (2, 20)], &[(1, 15)]).into_intervals(Time::from_seconds(0));
        assert_eq!(
            (ends(&settled, 1), ends(&settled, 2)),
            ((Some(10), Some(15)), (Some(20), None))
        );
    }

    #[test]
    fn whatever_is_told_bounds_never_cross_or_fall() {
        let mut random = fastrand::Rng::with_seed(7);
        for _ in 0..200 {
            let mut told = Evidence::default();
            for _ in 0..random.usize(0..60) {
                let revision = random.i64(0..40);
                let impossible = [time(random.i64(..)), Time::from_seconds(random.i64(..))];
                let time =
                    if random.u8(0..9) == 0 { impossible[0] } else { time(random.i64(0..99)) };
                if random.bool() {
                    told.not_before(revision, time, Source::Object);
                } else {
                    told.not_after(revision, time, Source::Server);
                }
            }
            let settled = told.into_intervals(time(50));
            let (mut from, mut to) = (None, None);
            for revision in 0..41 {
                let first = not_before(&settled.not_before, revision).map(|bound| bound.time);
                let last = not_after(&settled.not_after, revision).map(|bound| bound.time);
                assert!(first.zip(last).is_none_or(|(first, last)| first <= last));
                assert!(first >= from && (last.is_none() || last >= to));
                (from, to) = (first, last.or(to));
            }
        }
    }

    #[test]
    fn more_pieces_than_are_kept_make_bounds_wider_only() {
        let mut told = Evidence::default();
        let most = MAX_PIECES as i64 + 10;
        for at in 0..most {
            told.not_before(at, time(at), Source::Object);
            told.not_after(at, time(at + 5), Source::Object);
        }
        assert!(told.not_before.len() <= MAX_PIECES && told.not_after.len() <= MAX_PIECES);
        let settled = told.into_intervals(time(most + 1));
        for at in [0, 7, 1000, most - 1] {
            let (from, to) = ends(&settled, at);
            assert!(from.is_none_or(|from| (at - 2..=at).contains(&from)), "{at}: {from:?}");
            assert!(to.is_none_or(|to| (at + 5..at + 8).contains(&to)), "{at}: {to:?}");
        }
    }
}
