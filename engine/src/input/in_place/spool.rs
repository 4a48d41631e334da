//! Decides when the chunks of a compressed snapshot are kept in a temporary file.
//!
//! Values lie in revision order, but are mostly read in key order, so each batch needs most chunks.
//! Once that has cost a pass and a half, every chunk that is decompressed is also spooled. No read
//! waits for the whole snapshot, and none decompresses more than it would without the spool.

use std::{
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use crate::input::{
    archive::{TempFilePolicy, has_spare_room},
    container::{Container, SpooledChunks},
};

/// Spooling starts with the read that would bring the decompressed bytes above this share of the
/// snapshot. A job that reads all values in one pass stays below it.
const START_PERCENT: u64 = 150;
/// The free space is checked again after this many bytes of values, because the output of a job
/// may need the same space.
const ROOM_CHECK_BYTES: u64 = 32 << 20;

/// The spool of one snapshot, which all threads share.
#[derive(Debug, Default)]
pub(crate) struct ValueSpool(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    chunks: Option<Arc<SpooledChunks>>,
    /// The decompressed bytes, including those of the reads that are still running.
    planned_bytes: u64,
    /// `planned_bytes` must exceed this before another file is created.
    retry_bytes: u64,
    /// The bytes of values since the free space was checked.
    unchecked_bytes: u64,
}

impl ValueSpool {
    /// Returns the spool for a read of these `places`, or `None` if it is not needed yet or has no
    /// room.
    pub(super) fn for_read(
        &self,
        container: &Container,
        policy: &TempFilePolicy,
        places: &[Range<u64>],
    ) -> Option<Arc<SpooledChunks>> {
        let (state, size) = (&mut *self.lock(), container.plain_bytes());
        if let Some(chunks) = &state.chunks {
            let lens = places.iter().map(|place| place.end.saturating_sub(place.start));
            state.unchecked_bytes = lens.fold(state.unchecked_bytes, u64::saturating_add);
            let is_check_due = state.unchecked_bytes >= ROOM_CHECK_BYTES;
            if is_check_due {
                state.unchecked_bytes = 0;
            }

            let has_room =
                !is_check_due || has_spare_room(chunks.file(), size, chunks.written_bytes());
            if has_room && !chunks.has_failed() {
                return Some(Arc::clone(chunks));
            }
            state.chunks = None;
        }

        state.planned_bytes = state.planned_bytes.max(container.decompressed_bytes())
            + container.bytes_to_decompress(places.iter().cloned());
        if state.planned_bytes <= state.retry_bytes.max(size.saturating_mul(START_PERCENT) / 100) {
            return None;
        }

        // Attempts become rarer, because each may ask the user whether plaintext can go to a disk.
        state.retry_bytes = state.planned_bytes.saturating_mul(2);
        let chunks = SpooledChunks::new(policy.optional_spool(size)?, container).ok()?;
        Some(Arc::clone(state.chunks.insert(Arc::new(chunks))))
    }

    pub(super) fn is_started(&self) -> bool {
        self.lock().chunks.is_some()
    }

    /// Frees the temporary file once the running reads have ended.
    pub fn release(&self) {
        self.lock().chunks = None;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
