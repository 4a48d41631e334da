//! The archiver's only source of time.

use std::time::{Duration, Instant, SystemTime};

use crate::{
    base::time::Time,
    input::continuous::{MIN_CLOCK_JUMP, millis},
};

/// A source of time, which tests can replace.
pub(super) trait Clock: Sync {
    fn now(&self) -> Now;
}

/// A reading of the wall clock and of the running time at one instant.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    /// The time of day in whole milliseconds, as a lower bound. Anybody may set it.
    pub wall: Time,
    /// How long the archiver has run. It never steps, and may stand still while the machine sleeps.
    pub running: Duration,
}

impl Now {
    /// Returns the time of day as an upper bound.
    pub fn latest(self) -> Time {
        self.wall.plus(Duration::from_millis(1))
    }

    /// Returns the time that has passed since the running time `running`.
    pub fn since(self, running: Duration) -> Duration {
        self.running.saturating_sub(running)
    }

    /// Returns what the time of day would be if nobody had set the clock since `earlier`.
    pub fn expected_wall(self, earlier: Self) -> Time {
        Time::from_millis(millis(earlier.wall.plus(self.since(earlier.running))))
    }

    /// Returns whether the wall clock has jumped in either direction since `earlier`.
    pub fn has_stepped(self, earlier: Self) -> bool {
        let expected = self.expected_wall(earlier);
        expected.since(self.wall).max(self.wall.since(expected)) > MIN_CLOCK_JUMP
    }
}

/// The machine's clocks, and when the archiver started.
pub(super) struct SystemClock(pub Instant);

impl Clock for SystemClock {
    fn now(&self) -> Now {
        loop {
            let (running, wall) = (self.0.elapsed(), SystemTime::now());
            // A pause between the two readings would look like a step.
            if self.0.elapsed().saturating_sub(running) < MIN_CLOCK_JUMP / 10 {
                return Now { wall: Time::from_millis(millis(wall.into())), running };
            }
        }
    }
}
