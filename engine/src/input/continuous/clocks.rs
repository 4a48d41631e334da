//! What the times of an archive are worth if a writer's clock has stepped.
//!
//! Entries keep the times that the clock showed. Nothing says on which side of a step the clock was right, so this module pairs a step
//! back with the leap that it undoes or that undoes it, moves the times between them, and names the span in which a time is doubtful.

use std::{path::PathBuf, time::Duration};

use super::{ArchiveRunListing, ClockChangeNote, WalArchiverRun, list_archived_log_files};
use crate::{
    base::time::Time,
    input::archive::{Error, Unpacking},
};

/// A smaller change of the clock is no step.
pub const MIN_CLOCK_JUMP: Duration = Duration::from_secs(1);

/// A clock that nobody has corrected for so long counts as right.
const SETTLED: Duration = Duration::from_secs(7 * 24 * 3600);

/// A machine that has started with a wrong clock corrects it within this time.
const BOOT: Duration = Duration::from_secs(900);

/// Pieces are merged by the hour, so only a longer distance between their names suggests a leap.
const LEAP: Duration = Duration::from_secs(2 * 3600);

const MINUTE: Duration = Duration::from_secs(60);

/// An entry, and the position of its run in the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Spot {
    run: usize,
    index: u64,
}

/// A step that came after one entry, and before the entry that follows `until`.
#[derive(Clone, Copy, Debug)]
struct Change {
    after: Spot,
    until: Spot,
    from: Time,
    to: Time,
    is_measured: bool,
}

impl Change {
    fn size(&self) -> Duration {
        self.from.since(self.to) + self.to.since(self.from)
    }

    fn is_back(&self) -> bool {
        self.from.since(self.to) > MIN_CLOCK_JUMP
    }

    fn cancels_exactly(&self, other: &Self) -> bool {
        self.is_measured
            && other.is_measured
            && self.size().abs_diff(other.size()) <= MIN_CLOCK_JUMP
    }

    /// How long the clock was wrong, if this step back and `leap` cancel each other. A step between two writers includes their pause.
    fn distance(&self, leap: &Self, leap_is_earlier: bool) -> Option<Duration> {
        let (start, end) =
            if leap_is_earlier { (leap.to, self.from) } else { (self.to, leap.from) };
        // An end long before the start is the time of yet another clock, and not near.
        let distance = end.since(start).max(start.since(end));
        let is_alike = self.size().abs_diff(leap.size()) <= MIN_CLOCK_JUMP + self.size() / 20;
        let fits = match leap.is_measured {
            true => is_alike,
            false if self.size() < MINUTE => false,
            false if is_alike => distance < SETTLED,
            false => leap_is_earlier && distance < BOOT && leap.size() > self.size(),
        };
        (fits && leap.to > leap.from).then_some(distance)
    }
}

#[derive(Clone, Copy, Debug)]
enum Doubt {
    /// The clock leapt, and came back.
    Ahead {
        leap: Change,
        back: Change,
    },
    /// The clock went back, and was corrected.
    Behind {
        back: Change,
        leap: Change,
    },
    Back(Change),
    Leap(Change),
}

impl Doubt {
    fn span(&self) -> (Time, Time) {
        match self {
            Self::Ahead { leap, back } => (leap.from, back.to),
            Self::Behind { back, leap } => (back.from, leap.to),
            Self::Back(back) => (back.to, back.from.plus(SETTLED)),
            Self::Leap(leap) => (leap.from.minus(SETTLED), leap.to),
        }
    }

    fn touches(&self, time: Time) -> bool {
        let follows = |start: Time| (start..=start.plus(SETTLED)).contains(&time);
        let (first, last) = self.span();
        let is_within = (first.minus(MIN_CLOCK_JUMP)..=last.plus(MIN_CLOCK_JUMP)).contains(&time);
        match self {
            // The pair is a guess, and the clock may still be behind.
            Self::Ahead { leap, back } | Self::Behind { back, leap } => {
                is_within
                    || (!back.cancels_exactly(leap) && (follows(back.from) || follows(back.to)))
            }
            Self::Back(back) => follows(back.from) || follows(back.to),
            Self::Leap(_) => is_within,
        }
    }

    fn text(&self) -> String {
        let (what, Change { after, from, to, .. }, end) = match self {
            Self::Ahead { leap, back } => ("jumped", leap, Some(back)),
            Self::Behind { back, leap } => ("ran backwards", back, Some(leap)),
            Self::Back(back) => ("ran backwards", back, None),
            Self::Leap(leap) => ("jumped", leap, None),
        };
        let end = end.map(|end| format!(", and returned by entry {}", end.until.index));
        let (first, last) = self.span();
        format!(
            "the archiver's clock {what} from {from} to {to} after entry {}{}: the times from {first} to {last} may be wrong",
            after.index,
            end.unwrap_or_default()
        )
    }
}

/// The steps of the clocks that wrote an archive. The default knows none.
#[derive(Clone, Debug, Default)]
pub struct ArchiverClockJumps {
    runs: Vec<PathBuf>,
    oldest_base: Option<Spot>,
    changes: Vec<Change>,
    doubts: Vec<Doubt>,
}

impl ArchiverClockJumps {
    /// Reads the writers' notes. Where there are none, the names of the pieces stand in for them. Listing those costs a request for
    /// each folder, so it is only done `thoroughly`, or if the bases are out of order.
    pub fn read(
        runs: &[WalArchiverRun],
        thoroughly: bool,
        unpacking: &Unpacking,
    ) -> Result<Self, Error> {
        let all: Vec<ArchiveRunListing> =
            runs.iter().map(|run| run.contents(unpacking)).collect::<Result<_, _>>()?;
        let noted = Vec::from_iter(all.iter().enumerate().flat_map(|(run, contents)| {
            contents.steps.iter().map(
                move |&ClockChangeNote { index, from, to, is_measured, .. }| {
                    let after = Spot { run, index };
                    Change { after, until: after, from, to, is_measured }
                },
            )
        }));
        let mut changes = match thoroughly || is_out_of_order(runs, &all, unpacking)? {
            true => by_names(runs, &all, noted.first().map(|first| first.after), unpacking)?,
            false => Vec::new(),
        };
        changes.extend(noted);
        let oldest_base = (0..).zip(&all).find_map(|(run, contents)| {
            Some(Spot { run, index: contents.base_snapshots.first()?.index })
        });
        let runs = runs.iter().map(|run| run.path.clone()).collect();
        Ok(Self { runs, oldest_base, doubts: paired(&changes), changes })
    }

    /// Describes the steps that make `time` doubtful, or else all.
    pub fn describe_clock_jumps(&self, time: Option<Time>) -> impl Iterator<Item = String> {
        self.doubts
            .iter()
            .filter(move |it| time.is_none_or(|time| it.touches(time)))
            .map(Doubt::text)
    }

    /// Describes the steps that make `time` or a later one doubtful.
    pub fn describe_clock_jumps_since(&self, time: Time) -> impl Iterator<Item = String> {
        self.doubts
            .iter()
            .filter(move |it| it.touches(time) || it.span().1 >= time)
            .map(Doubt::text)
    }

    fn spot(&self, run: &WalArchiverRun, index: u64) -> Option<Spot> {
        self.doubts.first()?;
        Some(Spot { run: self.runs.iter().position(|path| *path == run.path)?, index })
    }

    /// Whether a step back is known after the entry `index`.
    pub fn has_backward_jump_after(&self, run: &WalArchiverRun, index: u64) -> bool {
        self.spot(run, index).is_some_and(|spot| {
            self.changes.iter().any(|it| it.is_back() && (it.after..=it.until).contains(&spot))
        })
    }

    /// Corrects a `time` by which the entry `index` was committed.
    pub fn corrected_upper_bound(&self, run: &WalArchiverRun, index: u64, time: Time) -> Time {
        let Some(spot) = self.spot(run, index) else { return time };
        let moved = self.doubts.iter().filter_map(|doubt| match doubt {
            Doubt::Ahead { leap, back } if (leap.after..=back.until).contains(&spot) => {
                Some(time.minus(back.size())).filter(|moved| *moved >= leap.from)
            }
            Doubt::Behind { back, leap } if back.after < spot && spot <= leap.until => {
                Some(time.plus(back.size().max(leap.size())).min(time.max(leap.to)))
            }
            // Without an earlier base, later times would only make the archive unreadable.
            Doubt::Back(back) if back.after < spot && self.oldest_base <= Some(back.after) => {
                (time.since(back.to) < SETTLED).then(|| time.plus(back.size()))
            }
            _ => None,
        });
        moved.max().unwrap_or(time)
    }

    /// Corrects a `time` before which the entry `index`, or the next one, was not committed.
    pub fn corrected_lower_bound(&self, run: &WalArchiverRun, index: u64, time: Time) -> Time {
        let Some(spot) = self.spot(run, index) else { return time };
        let moved = self.doubts.iter().filter_map(|doubt| match doubt {
            Doubt::Ahead { leap, back } if (leap.after..=back.until).contains(&spot) => {
                Some(time.minus(leap.size()).max(time.min(leap.from)))
            }
            Doubt::Behind { back, leap } if back.until < spot && spot <= leap.after => {
                Some(time.plus(back.size())).filter(|moved| *moved <= leap.to)
            }
            _ => None,
        });
        moved.min().unwrap_or(time)
    }
}

/// Gives each step back the nearest leap that fits it.
fn paired(changes: &[Change]) -> Vec<Doubt> {
    let (backs, mut leaps): (Vec<_>, Vec<_>) =
        changes.iter().copied().enumerate().partition(|(_, change)| change.is_back());
    let mut doubts = Vec::new();
    for (own, back) in backs {
        let fitting = leaps
            .iter()
            .enumerate()
            .filter_map(|(at, (other, leap))| Some((back.distance(leap, *other < own)?, at)));
        doubts.push(match fitting.min().map(|(_, at)| leaps.remove(at)) {
            Some((other, leap)) if other < own => Doubt::Ahead { leap, back },
            Some((_, leap)) => Doubt::Behind { back, leap },
            None => Doubt::Back(back),
        });
    }
    doubts.extend(leaps.iter().filter(|(_, it)| it.is_measured).map(|(_, it)| Doubt::Leap(*it)));
    doubts
}

fn is_out_of_order(
    runs: &[WalArchiverRun],
    all: &[ArchiveRunListing],
    unpacking: &Unpacking,
) -> Result<bool, Error> {
    let mut times = Vec::new();
    for (run, contents) in runs.iter().zip(all) {
        times.extend(contents.base_snapshots.iter().map(|base| base.time));
        times.extend(
            run.last_log_file(contents, unpacking)?
                .map(|piece| piece.end.earliest_time_of_next_commit),
        );
    }
    Ok(!times.is_sorted_by(|one, next| one.since(*next) < MINUTE))
}

/// The steps that the names of the pieces show, up to the first note.
fn by_names(
    runs: &[WalArchiverRun],
    all: &[ArchiveRunListing],
    noted: Option<Spot>,
    unpacking: &Unpacking,
) -> Result<Vec<Change>, Error> {
    let mut ends = Vec::new();
    for (position, (run, contents)) in runs.iter().zip(all).enumerate() {
        let spot = |index| Spot { run: position, index };
        for after in contents
            .raft_index_before_each_wal_dir
            .iter()
            .filter(|it| noted.is_none_or(|end| spot(**it) < end))
        {
            let pieces = list_archived_log_files(&run.folder_for_entries_after(*after), unpacking)?;
            ends.extend(pieces.iter().map(|it| {
                (
                    spot(it.end.index),
                    it.preceding_index == it.end.index,
                    it.end.earliest_time_of_next_commit,
                )
            }));
        }
    }
    ends.sort_unstable();
    // The order of the pieces without entries is unknown, so only those count that advance the time.
    ends.dedup_by(|next, one| next.0 == one.0 && next.2 <= one.2);
    let changes =
        ends.iter().zip(ends.iter().skip(1)).map(|(&(after, _, from), &(until, _, to))| Change {
            after,
            until,
            from,
            to,
            is_measured: false,
        });
    Ok(changes.filter(|change| change.is_back() || change.size() > LEAP).collect())
}
