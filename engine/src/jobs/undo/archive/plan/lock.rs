//! Decides when the lock is taken, renewed and given up. All times are running times of one
//! process: no two clocks are compared.

use std::time::Duration;

/// How long a newcomer waits for a renewal. Every release must keep to this.
pub const EXPIRY: Duration = Duration::from_secs(12);

/// How often a writer renews its claim.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(7);

/// How many round trips a newcomer waits in addition to [`EXPIRY`], to allow for the requests of a
/// renewal.
const GRACE_ROUND_TRIPS: u32 = 6;

/// How long a writer keeps the lock without following its member. An election or a restart takes
/// less.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// The state of the lock, as a newcomer sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockState {
    /// Nobody holds the lock, or its claim has expired.
    Free,
    /// The claim has not been seen to change, so its writer may be dead.
    Unchanged,
    /// A live writer holds the lock.
    Held,
}

/// Judges the `newest` claim by the one that was seen before, and by how long ago that was first
/// seen. The writer's requests are assumed to be as slow as the newcomer's `round_trip`.
pub fn classify_claim<C: PartialEq>(
    newest: Option<&C>,
    before: Option<(&C, Duration)>,
    round_trip: Duration,
) -> LockState {
    match (newest, before) {
        (None, _) => LockState::Free,
        (Some(newest), Some((before, _))) if newest != before => LockState::Held,
        (_, Some((_, unchanged_for)))
            if unchanged_for >= EXPIRY + GRACE_ROUND_TRIPS * round_trip =>
        {
            LockState::Free
        }
        _ => LockState::Unchanged,
    }
}

/// Returns whether to renew a claim of this `age`. If the last renewal `took` long, the next one
/// begins sooner.
pub fn is_renewal_due(age: Duration, took: Duration) -> bool {
    age + took >= RENEWAL_INTERVAL
}

/// Returns whether the writer that has just created the claim after `own` still has the lock. A
/// successor would have removed `own`, or created a higher number.
pub fn is_unbroken(own: u64, listed: &[u64]) -> bool {
    listed.ends_with(&[own, own.saturating_add(1)])
}

/// Returns whether a writer makes room for another, because it has been failing for longer than
/// [`PATIENCE`] within the turn that `began` then.
pub fn should_release(began: Duration, failing_since: Option<Duration>, now: Duration) -> bool {
    failing_since.is_some_and(|since| now.saturating_sub(since.max(began)) > PATIENCE)
}
