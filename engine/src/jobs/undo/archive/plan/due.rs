//! When a base, a piece or tidying is due.

use std::time::Duration;

use crate::{
    base::time::Time,
    input::continuous::{BaseSnapshot, MIN_CLOCK_JUMP},
};

/// So many entries, or so many bytes of them, bring a new base. A restore holds them in memory.
const BASE_ENTRIES: u64 = 1_000_000;
const BASE_BYTES: u64 = 512 << 20;

/// The longest pause between two pieces of an idle member. It leaves some seconds of a minute for the request.
pub const IDLE: Duration = Duration::from_secs(55);

/// So many new pieces are merged.
const MERGE_AFTER: u32 = 60;

/// How often an idle archive is tidied.
const TIDY: Duration = Duration::from_secs(900);

/// What has happened since the newest base.
#[derive(Clone, Copy, Debug)]
pub struct SinceBase {
    pub last_index: u64,
    pub entry_bytes: u64,
    pub has_damage: bool,
    /// Whether the base is known to have the member's present version, and the present recipients.
    pub is_alike: bool,
}

/// Where the next base comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supplier {
    Member,
    Archive,
}

pub fn base(
    newest: Option<&BaseSnapshot>,
    since: SinceBase,
    now: Time,
    every: Duration,
) -> Option<Supplier> {
    let Some(base) = newest.filter(|_| since.is_alike) else { return Some(Supplier::Member) };
    let entries = since.last_index.saturating_sub(base.index);
    let is_long = entries >= BASE_ENTRIES || since.entry_bytes >= BASE_BYTES;
    // A base from the future has no age to wait for.
    let is_old = now.since(base.time) >= every || base.time.since(now) > MIN_CLOCK_JUMP;
    (entries > 0 && (is_long || is_old || since.has_damage)).then_some(Supplier::Archive)
}

/// The pause before a piece without entries. It doubles while the member is idle, so the moment after a write is soon readable.
pub fn idle_pause(interval: Duration, idle: Duration) -> Duration {
    (idle / 2).min(IDLE).max(interval)
}

pub fn tidying(
    new_pieces: u32,
    waited: Duration,
    interval: Duration,
    keep: Option<Duration>,
) -> bool {
    let longest = keep.map_or(TIDY, |keep| TIDY.min(keep / 10));
    new_pieces >= MERGE_AFTER || waited >= longest.max(interval.saturating_mul(MERGE_AFTER))
}
