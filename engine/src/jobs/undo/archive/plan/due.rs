//! Decides when a base, a piece or tidying is due.

use std::time::Duration;

use crate::{
    base::time::Time,
    input::continuous::{BaseSnapshot, MAX_IDLE_PAUSE, MIN_CLOCK_JUMP},
};

/// A new base is due after this many entries, or this many bytes of them, because a restore holds
/// them in memory.
const BASE_ENTRIES: u64 = 1_000_000;
const BASE_BYTES: u64 = 512 << 20;

/// A merge is due after this many new pieces.
const PIECES_PER_MERGE: u32 = 60;

/// How often an idle archive is tidied.
const TIDY_INTERVAL: Duration = Duration::from_secs(900);

/// What has happened since the newest base.
#[derive(Clone, Copy, Debug)]
pub struct SinceBase {
    pub last_index: u64,
    pub entry_bytes: u64,
    pub has_damage: bool,
    /// Whether the base is known to have the member's present version, and the present recipients.
    pub has_same_settings: bool,
}

/// Where the next base comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BaseSource {
    Member,
    Archive,
}

/// Returns where the next base comes from, or `None` if none is due. The member must send the first
/// base of a run, and the first after a change of its version or of the recipients.
pub fn next_base_source(
    newest: Option<&BaseSnapshot>,
    since: SinceBase,
    now: Time,
    every: Duration,
) -> Option<BaseSource> {
    let Some(base) = newest.filter(|_| since.has_same_settings) else {
        return Some(BaseSource::Member);
    };
    let entries = since.last_index.saturating_sub(base.index);
    let is_long = entries >= BASE_ENTRIES || since.entry_bytes >= BASE_BYTES;
    // A base with a time in the future counts as old, because its age is unknown.
    let is_old = now.since(base.time) >= every || base.time.since(now) > MIN_CLOCK_JUMP;
    (entries > 0 && (is_long || is_old || since.has_damage)).then_some(BaseSource::Archive)
}

/// Returns the pause before a piece without entries. It grows with the time that the member has
/// been idle, so the moment after a write is soon readable.
pub fn idle_pause(interval: Duration, idle: Duration) -> Duration {
    (idle / 2).min(MAX_IDLE_PAUSE).max(interval)
}

/// Returns whether to merge pieces and remove old files, after `new_pieces` pieces and the time
/// `waited` since that was last done.
pub fn is_tidying_due(
    new_pieces: u32,
    waited: Duration,
    interval: Duration,
    keep: Option<Duration>,
) -> bool {
    let longest = keep.map_or(TIDY_INTERVAL, |keep| TIDY_INTERVAL.min(keep / 10));
    new_pieces >= PIECES_PER_MERGE
        || waited >= longest.max(interval.saturating_mul(PIECES_PER_MERGE))
}
