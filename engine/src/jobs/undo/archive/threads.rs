//! Gives each kind of work a thread, so that a slow store, a dead member or a large base delays
//! nothing else.
//!
//! The work itself comes in steps that never sleep. The simulation in the tests takes the same
//! steps in one thread.

use std::{panic::resume_unwind, thread, time::Duration};

use super::{
    Incident,
    gauges::Gauges,
    shared::{Archiver, FailureReporter, POLL, Role},
    ship::Shipper,
    stale::StaleWalDetector,
    tidy::Tidier,
    turns::{self, Candidate},
    watch::{self, TICK},
};
use crate::{base::progress::Progress as _, error::Error};

/// How long a stopped archiver tries to store the rest.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the background threads, and takes turns on this thread until the archiver ends.
pub(super) fn run(archiver: &Archiver<'_>, gauges: &Gauges<'_>) -> Result<(), Error> {
    let second = Duration::from_secs(1);
    thread::scope(|scope| {
        // If a thread cannot start, the earlier ones must end, or the scope would wait for them for
        // ever.
        archiver.stop_on_panic(|| {
            scope.spawn(|| archiver.stop_on_panic(|| poll_member(archiver)));
            scope.spawn(|| archiver.stop_on_panic(|| watch_for_stale_wal(archiver)));
            scope.spawn(|| {
                repeat(archiver, TICK, "renewing the lock", || archiver.dest.keep_lock_alive())
            });
            scope.spawn(|| {
                repeat(archiver, second, "writing the metrics", || gauges.write(archiver))
            });
            scope.spawn(|| {
                repeat(archiver, TICK, "showing the metrics", || {
                    gauges.show(archiver);
                    Ok(())
                })
            });
        });

        let done = archiver.stop_on_panic(|| take_turns(archiver));
        let mut shared = archiver.shared();
        shared.has_ended = true;
        shared.fatal.take().map_or(done, Err)
    })
}

/// Calls `work` with a `pause` in between until the archiver ends, and reports its failures under
/// `name`.
fn repeat(
    archiver: &Archiver<'_>,
    pause: Duration,
    name: &'static str,
    work: impl Fn() -> Result<(), Error>,
) {
    let (mut failures, mut due) = (FailureReporter::new(name), Duration::ZERO);
    while !archiver.shared().has_ended {
        if archiver.now().running >= due {
            failures.check(archiver, archiver.stop_on_panic(&work));
            due = archiver.now().running + pause;
        }
        thread::sleep(TICK / 2);
    }
}

/// Asks the member regularly what it has applied, and once more after the archiver has begun to
/// stop.
fn poll_member(archiver: &Archiver<'_>) {
    let mut failures = FailureReporter::essential("asking the member", |it| it.has_reached_member);
    while !archiver.shared().has_ended {
        let (is_last, asked) = (archiver.is_stopping(), archiver.now().running);
        failures.check(archiver, watch::ask(archiver));
        if is_last {
            break;
        }
        let pause = TICK.min(archiver.options.interval);
        thread::sleep(pause.saturating_sub(archiver.now().since(asked)));
    }
    archiver.shared().has_last_mark = true;
}

/// Stops the archiver once the WAL turns out not to be the member's.
fn watch_for_stale_wal(archiver: &Archiver<'_>) {
    let mut detector = StaleWalDetector::default();
    while !archiver.is_stopping() {
        match detector.step(archiver) {
            Ok(()) => thread::sleep(TICK),
            Err(error) => archiver.shared().fatal = Some(error),
        }
    }
}

/// Waits for the lock and runs a turn, again and again, until the archiver stops.
fn take_turns(archiver: &Archiver<'_>) -> Result<(), Error> {
    let mut candidate = Candidate::new();
    loop {
        match candidate.step(archiver)? {
            Some(shipper) => run_turn(archiver, shipper).map(|()| candidate.resume(archiver))?,
            None => thread::sleep(POLL),
        }
        if archiver.is_stopping() {
            return Ok(());
        }
    }
}

/// Runs one turn: a new thread ships the WAL, while this one makes bases and tidies.
fn run_turn(archiver: &Archiver<'_>, shipper: Shipper) -> Result<(), Error> {
    thread::scope(|scope| {
        let shipping = scope.spawn(|| {
            let shipped = archiver.stop_on_panic(|| ship(archiver, shipper));
            // Release the lock here, because a base may wait for a dead member much longer.
            archiver.shared().role = Role::Leaving;
            archiver.dest.lock.release();
            shipped
        });
        // Bases are made on this thread, because they need the caller's thread pool.
        let mut tidier = Tidier::new();
        while !archiver.interrupted() {
            archiver.stop_on_panic(|| tidier.step(archiver, &|| thread::sleep(POLL)));
            thread::sleep(POLL);
        }
        shipping.join().unwrap_or_else(|panic| resume_unwind(panic))
    })?;

    let stored = archiver.shared().turn.stored.clone();
    if archiver.is_stopping()
        && stored.is_none_or(|(run, _)| {
            archiver.dest.contents(&run).is_ok_and(|it| it.base_snapshots.is_empty())
        })
    {
        let text =
            "no base snapshot has been stored yet, so the member's current data cannot be restored";
        archiver.report(Incident::NoBase, text);
    }
    Ok(())
}

/// Stores entries until the turn ends, and then the rest. If the archiver is stopping, it retries
/// that for up to [`SHUTDOWN_TIMEOUT`].
fn ship(archiver: &Archiver<'_>, mut shipper: Shipper) -> Result<(), Error> {
    let mut failures = FailureReporter::essential("storing the WAL", |it| it.has_stored);
    let is_stopped = || {
        let shared = archiver.shared();
        shared.has_last_mark || shared.has_ended
    };
    while !is_stopped() && !turns::is_over(archiver) {
        let stored = failures.check(archiver, shipper.step(archiver));
        thread::sleep(stored.map_or(TICK, |()| POLL.min(archiver.options.interval) / 2));
    }

    let stopped = archiver.now().running;
    loop {
        match shipper.finish(archiver) {
            // The next writer finds the rest in its WAL.
            _ if !archiver.is_stopping() => return Ok(()),
            Err(error)
                if !error.is_permanent()
                    && archiver.dest.lock.is_held()
                    && archiver.now().since(stopped) < SHUTDOWN_TIMEOUT =>
            {
                thread::sleep(TICK)
            }
            stored => {
                return stored.and_then(|()| shipper.read_error.map_or(Ok(()), Err)).map_err(
                    |error| {
                        error.with_message_prefix(
                            "the last WAL entries were not archived before shutdown",
                        )
                    },
                );
            }
        }
    }
}
