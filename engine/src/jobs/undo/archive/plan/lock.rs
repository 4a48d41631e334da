//! When the lock is taken, renewed and given up. All times are running times of one process: no two clocks are compared.

use std::time::Duration;

/// How long a newcomer waits for a renewal. Every release must keep to this.
pub const EXPIRY: Duration = Duration::from_secs(12);

const RENEWAL: Duration = Duration::from_secs(7);

/// How long a writer keeps the lock without following its member. An election or a restart takes less.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// What a newcomer makes of a look at the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    Free,
    /// Its writer may be dead.
    Still,
    Held,
}

/// Judges the `newest` claim by the one that was seen before, and by how long ago that was first seen. The writer's requests are as
/// slow as the newcomer's `round_trip`.
pub fn judge<C: PartialEq>(
    newest: Option<&C>,
    before: Option<(&C, Duration)>,
    round_trip: Duration,
) -> Seen {
    match (newest, before) {
        (None, _) => Seen::Free,
        (Some(newest), Some((before, _))) if newest != before => Seen::Held,
        (_, Some((_, still))) if still >= EXPIRY + 6 * round_trip => Seen::Free,
        _ => Seen::Still,
    }
}

/// Whether to renew a claim of this `age`. If the last renewal `took` long, the next one begins sooner.
pub fn is_renewal_due(age: Duration, took: Duration) -> bool {
    age + took >= RENEWAL
}

/// Whether the writer that has just created the claim after `own` still has the lock. A successor removes `own`, or is further.
pub fn is_unbroken(own: u64, listed: &[u64]) -> bool {
    listed.ends_with(&[own, own.saturating_add(1)])
}

/// Whether a writer that `began` then, and has been `failing` since then, makes room for another.
pub fn lets_go(began: Duration, failing: Option<Duration>, now: Duration) -> bool {
    failing.is_some_and(|since| now.saturating_sub(since.max(began)) > PATIENCE)
}
