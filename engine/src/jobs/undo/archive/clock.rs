//! The archiver's only source of time.

use std::time::{Duration, Instant, SystemTime};

use crate::{
    base::time::Time,
    input::continuous::{MIN_CLOCK_JUMP, millis},
};

pub(super) trait Clock: Sync {
    fn now(&self) -> Now;
}

/// Both clocks at one instant.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    /// The time of day in whole milliseconds, as a lower bound. Anybody may set it.
    pub wall: Time,
    /// How long the archiver has run. It never steps, and may stand still while the machine sleeps.
    pub running: Duration,
}

impl Now {
    /// The time of day as an upper bound.
    pub fn latest(self) -> Time {
        self.wall.plus(Duration::from_millis(1))
    }

    pub fn since(self, running: Duration) -> Duration {
        self.running.saturating_sub(running)
    }

    /// The time of day if nobody has set it since `earlier`.
    pub fn by(self, earlier: Self) -> Time {
        Time::from_millis(millis(earlier.wall.plus(self.since(earlier.running))))
    }

    pub fn has_stepped(self, earlier: Self) -> bool {
        let expected = self.by(earlier);
        expected.since(self.wall).max(self.wall.since(expected)) > MIN_CLOCK_JUMP
    }
}

/// The machine's clocks, and when the archiver started.
pub(super) struct Machine(pub Instant);

impl Clock for Machine {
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
