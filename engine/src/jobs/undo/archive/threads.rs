//! Gives each kind of work a thread, so that a slow store, a dead member or a large base delays nothing else.
//!
//! The work itself comes in steps that never sleep. The simulation takes the same steps in one thread.

use std::{panic::resume_unwind, thread, time::Duration};

use super::{
    Incident,
    gauges::Gauges,
    shared::{Archiver, POLL, Role, Trouble},
    ship::Shipper,
    stale::Lookout,
    tidy::Tidier,
    turns::{self, Candidate},
    watch::{self, TICK},
};
use crate::{base::progress::Progress as _, error::Error};

/// How long a stopped archiver tries to store the rest.
const PATIENCE: Duration = Duration::from_secs(10);

pub(super) fn run(archiver: &Archiver<'_>, gauges: &Gauges<'_>) -> Result<(), Error> {
    let second = Duration::from_secs(1);
    thread::scope(|scope| {
        // If a thread cannot start, the earlier ones must end, or the scope would wait for them for ever.
        archiver.guarded(|| {
            scope.spawn(|| archiver.guarded(|| ask(archiver)));
            scope.spawn(|| archiver.guarded(|| look_out(archiver)));
            scope.spawn(|| repeat(archiver, TICK, "renewing the lock", || archiver.dest.keep()));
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
        let done = archiver.guarded(|| take_turns(archiver));
        let mut shared = archiver.shared();
        shared.has_ended = true;
        shared.stale.take().map_or(done, Err)
    })
}

fn repeat(
    archiver: &Archiver<'_>,
    pause: Duration,
    name: &'static str,
    work: impl Fn() -> Result<(), Error>,
) {
    let (mut trouble, mut due) = (Trouble::new(name), Duration::ZERO);
    while !archiver.shared().has_ended {
        if archiver.now().running >= due {
            trouble.check(archiver, archiver.guarded(&work));
            due = archiver.now().running + pause;
        }
        thread::sleep(TICK / 2);
    }
}

fn ask(archiver: &Archiver<'_>) {
    let mut asking = Trouble::new("asking the member");
    while !archiver.shared().has_ended {
        let (is_last, asked) = (archiver.is_stopping(), archiver.now().running);
        asking.check(archiver, watch::ask(archiver));
        if is_last {
            break;
        }
        let pause = TICK.min(archiver.options.interval);
        thread::sleep(pause.saturating_sub(archiver.now().since(asked)));
    }
    archiver.shared().has_last_mark = true;
}

fn look_out(archiver: &Archiver<'_>) {
    let mut lookout = Lookout::default();
    while !archiver.is_stopping() {
        match lookout.step(archiver) {
            Ok(()) => thread::sleep(TICK),
            Err(error) => archiver.shared().stale = Some(error),
        }
    }
}

fn take_turns(archiver: &Archiver<'_>) -> Result<(), Error> {
    let mut candidate = Candidate::new();
    loop {
        match candidate.step(archiver)? {
            Some(shipper) => turn(archiver, shipper).map(|()| candidate.resume(archiver))?,
            None => thread::sleep(POLL),
        }
        if archiver.is_stopping() {
            return Ok(());
        }
    }
}

fn turn(archiver: &Archiver<'_>, shipper: Shipper) -> Result<(), Error> {
    thread::scope(|scope| {
        let shipping = scope.spawn(|| {
            let shipped = archiver.guarded(|| ship(archiver, shipper));
            // A base may wait for a dead member much longer.
            archiver.shared().role = Role::Leaving;
            archiver.dest.lock.release();
            shipped
        });
        // Bases need the caller's thread pool.
        let mut tidier = Tidier::new();
        while !archiver.interrupted() {
            archiver.guarded(|| tidier.step(archiver, &|| thread::sleep(POLL)));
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

fn ship(archiver: &Archiver<'_>, mut shipper: Shipper) -> Result<(), Error> {
    let mut storing = Trouble::new("storing the WAL");
    let is_stopped = || {
        let shared = archiver.shared();
        shared.has_last_mark || shared.has_ended
    };
    while !is_stopped() && !turns::is_over(archiver) {
        let stored = storing.check(archiver, shipper.step(archiver));
        thread::sleep(stored.map_or(TICK, |()| POLL.min(archiver.options.interval) / 2));
    }
    let stopped = archiver.now().running;
    loop {
        match shipper.finish(archiver) {
            // The next writer finds the rest in its WAL.
            _ if !archiver.is_stopping() => return Ok(()),
            Err(_) if archiver.dest.lock.is_held() && archiver.now().since(stopped) < PATIENCE => {
                thread::sleep(TICK)
            }
            stored => {
                return stored.and_then(|()| shipper.unread.map_or(Ok(()), Err)).map_err(|error| {
                    error.with_message_prefix(
                        "the last WAL entries were not archived before shutdown",
                    )
                });
            }
        }
    }
}
