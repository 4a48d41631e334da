//! Corrects the times in an archive whose writer's clock has jumped.
//!
//! A *step* is any jump of the clock, and a *leap* is a step forwards. A step is *measured* if a
//! running writer has observed it, so that its size is exact.
//!
//! Entries keep the times that the clock showed. Nothing says on which side of a step the clock was
//! right, so this module pairs a step back with the leap that it undoes or that undoes it, moves
//! the times between them, and names the span in which a time is doubtful.

use std::{path::PathBuf, time::Duration};

use super::{ArchiveRunListing, ClockChangeNote, WalArchiverRun, list_archived_log_files};
use crate::{
    base::time::Time,
    input::archive::{Error, Unpacking},
};

/// A smaller change of the clock is no step.
pub const MIN_CLOCK_JUMP: Duration = Duration::from_secs(1);

/// A clock that nobody has corrected for so long counts as right.
const SETTLING_TIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// A machine that has started with a wrong clock corrects it within this time.
const BOOT_CORRECTION_TIME: Duration = Duration::from_secs(900);

/// Pieces are merged by the hour, so only a longer distance between their names suggests a leap.
const MIN_INFERRED_LEAP: Duration = Duration::from_secs(2 * 3600);

const MINUTE: Duration = Duration::from_secs(60);

/// An entry, and the position of its run in the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct EntryPosition {
    run: usize,
    index: u64,
}

/// A step of the clock `from` one time `to` another. It came after the entry `after`, and before
/// the entry that follows `until`.
#[derive(Clone, Copy, Debug)]
struct ClockStep {
    after: EntryPosition,
    until: EntryPosition,
    from: Time,
    to: Time,
    is_measured: bool,
}

impl ClockStep {
    /// The size of the step, in either direction.
    fn size(&self) -> Duration {
        self.from.since(self.to) + self.to.since(self.from)
    }

    fn is_back(&self) -> bool {
        self.from.since(self.to) > MIN_CLOCK_JUMP
    }

    /// Whether both steps were measured, and have the same size within [`MIN_CLOCK_JUMP`].
    fn cancels_exactly(&self, other: &Self) -> bool {
        self.is_measured
            && other.is_measured
            && self.size().abs_diff(other.size()) <= MIN_CLOCK_JUMP
    }

    /// Returns how long the clock was wrong, or `None` unless this step back and `leap` can cancel
    /// each other. A step between two writers includes their pause, so its size is not exact.
    fn distance(&self, leap: &Self, leap_is_earlier: bool) -> Option<Duration> {
        let (start, end) =
            if leap_is_earlier { (leap.to, self.from) } else { (self.to, leap.from) };
        // The distance is absolute, because an end long before the start comes from yet another
        // clock.
        let distance = end.since(start).max(start.since(end));

        // The sizes may differ by 5%.
        let has_similar_size =
            self.size().abs_diff(leap.size()) <= MIN_CLOCK_JUMP + self.size() / 20;
        let can_cancel = match leap.is_measured {
            true => has_similar_size,
            false if self.size() < MINUTE => false,
            false if has_similar_size => distance < SETTLING_TIME,
            false => {
                leap_is_earlier && distance < BOOT_CORRECTION_TIME && leap.size() > self.size()
            }
        };
        (can_cancel && leap.to > leap.from).then_some(distance)
    }
}

/// A reason to doubt the times in some span.
#[derive(Clone, Copy, Debug)]
enum Doubt {
    /// The clock leapt, and came back.
    Ahead { leap: ClockStep, back: ClockStep },
    /// The clock went back, and was corrected.
    Behind { back: ClockStep, leap: ClockStep },
    /// The clock went back, and no leap fits that.
    Back(ClockStep),
    /// A measured leap that no step back fits.
    Leap(ClockStep),
}

impl Doubt {
    /// The first and the last time that may be wrong.
    fn span(&self) -> (Time, Time) {
        match self {
            Self::Ahead { leap, back } => (leap.from, back.to),
            Self::Behind { back, leap } => (back.from, leap.to),
            Self::Back(back) => (back.to, back.from.plus(SETTLING_TIME)),
            Self::Leap(leap) => (leap.from.minus(SETTLING_TIME), leap.to),
        }
    }

    /// Whether this makes `time` doubtful.
    fn affects(&self, time: Time) -> bool {
        let is_soon_after = |start: Time| (start..=start.plus(SETTLING_TIME)).contains(&time);
        let (first, last) = self.span();
        let is_within = (first.minus(MIN_CLOCK_JUMP)..=last.plus(MIN_CLOCK_JUMP)).contains(&time);
        match self {
            // The pair is a guess, and the clock may still be behind.
            Self::Ahead { leap, back } | Self::Behind { back, leap } => {
                is_within
                    || (!back.cancels_exactly(leap)
                        && (is_soon_after(back.from) || is_soon_after(back.to)))
            }
            Self::Back(back) => is_soon_after(back.from) || is_soon_after(back.to),
            Self::Leap(_) => is_within,
        }
    }

    fn message(&self) -> String {
        let (verb, ClockStep { after, from, to, .. }, end) = match self {
            Self::Ahead { leap, back } => ("jumped", leap, Some(back)),
            Self::Behind { back, leap } => ("ran backwards", back, Some(leap)),
            Self::Back(back) => ("ran backwards", back, None),
            Self::Leap(leap) => ("jumped", leap, None),
        };
        let end = end.map(|end| format!(", and returned by entry {}", end.until.index));
        let (first, last) = self.span();
        format!(
            "the archiver's clock {verb} from {from} to {to} after entry {}{}: the times from {first} to {last} may be wrong",
            after.index,
            end.unwrap_or_default()
        )
    }
}

/// The steps of the clocks that wrote an archive. The default knows none.
#[derive(Clone, Debug, Default)]
pub struct ArchiverClockJumps {
    /// The paths of the runs, in order.
    runs: Vec<PathBuf>,
    oldest_base: Option<EntryPosition>,
    steps: Vec<ClockStep>,
    doubts: Vec<Doubt>,
}

impl ArchiverClockJumps {
    /// Whether `time` lies in a short pause before the start of a writer. A longer step may also be
    /// a leap of the clock.
    pub fn was_briefly_stopped_at(&self, time: Time) -> bool {
        const MAX_PAUSE: Duration = Duration::from_secs(3);
        let mut pauses =
            self.steps.iter().filter(|step| !step.is_measured && step.size() <= MAX_PAUSE);
        pauses.any(|pause| (pause.from..pause.to).contains(&time))
    }

    /// Reads the steps from the writers' notes. Before the first note, it infers them from the
    /// names of the pieces. Listing those costs a request for each folder, so that is only done
    /// `thoroughly`, or if the times of the bases are out of order.
    pub fn read(
        runs: &[WalArchiverRun],
        thoroughly: bool,
        unpacking: &Unpacking,
    ) -> Result<Self, Error> {
        let listings: Vec<ArchiveRunListing> =
            runs.iter().map(|run| run.contents(unpacking)).collect::<Result<_, _>>()?;
        let noted = Vec::from_iter(listings.iter().enumerate().flat_map(|(run, contents)| {
            contents.steps.iter().map(
                move |&ClockChangeNote { index, from, to, is_measured, .. }| {
                    let after = EntryPosition { run, index };
                    ClockStep { after, until: after, from, to, is_measured }
                },
            )
        }));

        let mut steps = match thoroughly || is_out_of_order(runs, &listings, unpacking)? {
            true => {
                infer_steps(runs, &listings, noted.first().map(|first| first.after), unpacking)?
            }
            false => Vec::new(),
        };
        steps.extend(noted);

        let oldest_base = (0..).zip(&listings).find_map(|(run, contents)| {
            Some(EntryPosition { run, index: contents.base_snapshots.first()?.index })
        });
        let runs = runs.iter().map(|run| run.path.clone()).collect();
        Ok(Self { runs, oldest_base, doubts: pair_steps(&steps), steps })
    }

    /// Describes the steps that make `time` doubtful, or all doubtful steps if there is no `time`.
    pub fn describe_clock_jumps(&self, time: Option<Time>) -> impl Iterator<Item = String> {
        self.doubts
            .iter()
            .filter(move |it| time.is_none_or(|time| it.affects(time)))
            .map(Doubt::message)
    }

    /// Describes the steps that make `time` or a later one doubtful.
    pub fn describe_clock_jumps_since(&self, time: Time) -> impl Iterator<Item = String> {
        self.doubts
            .iter()
            .filter(move |it| it.affects(time) || it.span().1 >= time)
            .map(Doubt::message)
    }

    /// Locates the entry `index` of `run`. Returns `None` if the run is unknown, or if no time is
    /// doubtful, so that there is nothing to correct.
    fn position_of(&self, run: &WalArchiverRun, index: u64) -> Option<EntryPosition> {
        self.doubts.first()?;
        Some(EntryPosition { run: self.runs.iter().position(|path| *path == run.path)?, index })
    }

    /// Whether a step back is known after the entry `index`.
    pub fn has_backward_jump_after(&self, run: &WalArchiverRun, index: u64) -> bool {
        self.position_of(run, index).is_some_and(|position| {
            self.steps.iter().any(|it| it.is_back() && (it.after..=it.until).contains(&position))
        })
    }

    /// Corrects a `time` by which the entry `index` was committed. If several steps affect it, the
    /// latest result wins.
    pub fn corrected_upper_bound(&self, run: &WalArchiverRun, index: u64, time: Time) -> Time {
        let Some(position) = self.position_of(run, index) else { return time };
        let corrected = self.doubts.iter().filter_map(|doubt| match doubt {
            Doubt::Ahead { leap, back } if (leap.after..=back.until).contains(&position) => {
                Some(time.minus(back.size())).filter(|corrected| *corrected >= leap.from)
            }
            Doubt::Behind { back, leap } if back.after < position && position <= leap.until => {
                Some(time.plus(back.size().max(leap.size())).min(time.max(leap.to)))
            }
            // Without an earlier base, later times would only make the archive unreadable.
            Doubt::Back(back) if back.after < position && self.oldest_base <= Some(back.after) => {
                (time.since(back.to) < SETTLING_TIME).then(|| time.plus(back.size()))
            }
            _ => None,
        });
        corrected.max().unwrap_or(time)
    }

    /// Corrects a `time` before which the entry `index`, or the next one, was not committed. If
    /// several steps affect it, the earliest result wins.
    pub fn corrected_lower_bound(&self, run: &WalArchiverRun, index: u64, time: Time) -> Time {
        let Some(position) = self.position_of(run, index) else { return time };
        let corrected = self.doubts.iter().filter_map(|doubt| match doubt {
            Doubt::Ahead { leap, back } if (leap.after..=back.until).contains(&position) => {
                Some(time.minus(leap.size()).max(time.min(leap.from)))
            }
            Doubt::Behind { back, leap } if back.until < position && position <= leap.after => {
                Some(time.plus(back.size())).filter(|corrected| *corrected <= leap.to)
            }
            _ => None,
        });
        corrected.min().unwrap_or(time)
    }
}

/// Pairs each step back with the nearest leap that can cancel it. A leap that is left over only
/// counts if it was measured, because it may otherwise be a pause of the writer.
fn pair_steps(steps: &[ClockStep]) -> Vec<Doubt> {
    let (backs, mut leaps): (Vec<_>, Vec<_>) =
        steps.iter().copied().enumerate().partition(|(_, step)| step.is_back());
    let mut doubts = Vec::new();
    for (back_order, back) in backs {
        let candidates = leaps.iter().enumerate().filter_map(|(index, (leap_order, leap))| {
            Some((back.distance(leap, *leap_order < back_order)?, index))
        });
        doubts.push(match candidates.min().map(|(_, index)| leaps.remove(index)) {
            Some((leap_order, leap)) if leap_order < back_order => Doubt::Ahead { leap, back },
            Some((_, leap)) => Doubt::Behind { back, leap },
            None => Doubt::Back(back),
        });
    }

    doubts.extend(leaps.iter().filter(|(_, it)| it.is_measured).map(|(_, it)| Doubt::Leap(*it)));
    doubts
}

/// Whether the times of the bases and of the runs' ends go back by a minute or more anywhere.
fn is_out_of_order(
    runs: &[WalArchiverRun],
    listings: &[ArchiveRunListing],
    unpacking: &Unpacking,
) -> Result<bool, Error> {
    let mut times = Vec::new();
    for (run, contents) in runs.iter().zip(listings) {
        times.extend(contents.base_snapshots.iter().map(|base| base.time));
        times.extend(
            run.last_log_file(contents, unpacking)?.map(|piece| piece.end.next_commit_not_before),
        );
    }
    Ok(!times.is_sorted_by(|earlier, next| earlier.since(*next) < MINUTE))
}

/// Infers steps from the times in the names of the pieces, up to the `first_note`.
fn infer_steps(
    runs: &[WalArchiverRun],
    listings: &[ArchiveRunListing],
    first_note: Option<EntryPosition>,
    unpacking: &Unpacking,
) -> Result<Vec<ClockStep>, Error> {
    // For each piece: its last entry, whether it is empty, and its time.
    let mut ends = Vec::new();
    for (run_index, (run, contents)) in runs.iter().zip(listings).enumerate() {
        let position_of = |index| EntryPosition { run: run_index, index };
        for after in contents
            .wal_dir_starts
            .iter()
            .filter(|it| first_note.is_none_or(|end| position_of(**it) < end))
        {
            let pieces = list_archived_log_files(&run.folder_for_entries_after(*after), unpacking)?;
            ends.extend(pieces.iter().map(|it| {
                (
                    position_of(it.end.index),
                    it.preceding_index == it.end.index,
                    it.end.next_commit_not_before,
                )
            }));
        }
    }

    ends.sort_unstable();
    // The order of the pieces without entries is unknown, so only those count that advance the
    // time.
    ends.dedup_by(|next, previous| next.0 == previous.0 && next.2 <= previous.2);

    let steps = ends.iter().zip(ends.iter().skip(1)).map(|(&(after, _, from), &(until, _, to))| {
        ClockStep { after, until, from, to, is_measured: false }
    });
    Ok(steps.filter(|step| step.is_back() || step.size() > MIN_INFERRED_LEAP).collect())
}
