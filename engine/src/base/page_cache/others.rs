//! Describes the other readers of a file during and after a scan. This only matters if the file
//! does not fit into the page cache.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

/// A scan may be this many bytes ahead of the reader beside it. The page cache must keep them for
/// that reader.
const MAX_LEAD_BYTES: u64 = 128 << 20;
/// A scan that is this many bytes ahead does not wait: the scan and the reader would run one after
/// the other.
const GIVE_UP_LEAD_BYTES: u64 = 1 << 30;

/// The number of times that a job reads the pages of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Passes {
    /// The job reads each page once, so the scan may evict the pages that it has loaded.
    One,
    /// The job reads the pages again, after the scan, or in another thread.
    #[default]
    Several,
}

/// Describes who else reads a file during or after a scan, so that the scan does not evict the
/// pages that they need.
#[derive(Clone, Debug, Default)]
pub struct Others {
    pub(super) passes: Passes,
    sequential_reader: Option<Arc<Position>>,
}

impl From<Passes> for Others {
    fn from(passes: Passes) -> Self {
        Self { passes, sequential_reader: None }
    }
}

impl Others {
    /// Adds a reader that goes from the start of the file to its end. The scan waits for this
    /// reader, so the reader must never wait for the scan or for a thread of the pool.
    pub(crate) fn with_sequential(passes: Passes) -> (Self, Sequential) {
        let position = Arc::<Position>::default();
        (Self { passes, sequential_reader: Some(position.clone()) }, Sequential(position))
    }

    /// Returns the offset from which another reader still needs the file.
    pub(super) fn needed_from(&self) -> u64 {
        match self.passes {
            Passes::One => {
                self.sequential_reader.as_ref().map_or(u64::MAX, |position| *position.offset())
            }
            Passes::Several => 0,
        }
    }

    /// Waits until the sequential reader is near the scan's `offset`, unless it is too far behind.
    pub(super) fn wait_for_reader(&self, offset: u64) {
        if let Some(position) = &self.sequential_reader {
            let is_ahead = |reader_offset: &mut u64| {
                (MAX_LEAD_BYTES..GIVE_UP_LEAD_BYTES)
                    .contains(&offset.saturating_sub(*reader_offset))
            };
            drop(position.moved.wait_while(position.offset(), is_ahead));
        }
    }
}

/// The offset that the sequential reader has reached, and the signal that it has advanced.
#[derive(Debug, Default)]
struct Position {
    offset: Mutex<u64>,
    moved: Condvar,
}

impl Position {
    fn offset(&self) -> MutexGuard<'_, u64> {
        self.offset.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tells a scan how far the sequential reader has come. Dropping it releases the scan.
#[derive(Debug)]
pub(crate) struct Sequential(Arc<Position>);

impl Sequential {
    /// Reports that the reader is done with all bytes before `offset`.
    pub(crate) fn reached(&self, offset: u64) {
        *self.0.offset() = offset;
        self.0.moved.notify_all();
    }
}

impl Drop for Sequential {
    fn drop(&mut self) {
        self.reached(u64::MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc::channel, thread, time::Duration};

    use super::*;

    #[test]
    fn a_scan_waits_until_the_sequential_reader_is_near_or_gone() {
        let ((others, sequential), (passed, offsets)) =
            (Others::with_sequential(Passes::One), channel());
        thread::spawn(move || {
            for offset in
                [MAX_LEAD_BYTES - 1, GIVE_UP_LEAD_BYTES, 2 * MAX_LEAD_BYTES, 4 * MAX_LEAD_BYTES]
            {
                others.wait_for_reader(offset);
                passed.send(offset).unwrap();
            }
        });
        let next = || offsets.recv_timeout(Duration::from_secs(60)).unwrap();
        let waits = || offsets.recv_timeout(Duration::from_millis(100)).is_err();
        assert_eq!([next(), next()], [MAX_LEAD_BYTES - 1, GIVE_UP_LEAD_BYTES]);
        sequential.reached(MAX_LEAD_BYTES);
        assert!(waits());
        sequential.reached(MAX_LEAD_BYTES + 1);
        assert_eq!(next(), 2 * MAX_LEAD_BYTES);
        assert!(waits());
        drop(sequential);
        assert_eq!(next(), 4 * MAX_LEAD_BYTES);
    }

    #[test]
    fn pages_are_needed_for_a_later_pass_and_ahead_of_the_sequential_reader() {
        let needed_from = |passes| {
            let (others, sequential) = Others::with_sequential(passes);
            sequential.reached(7);
            [Others::from(passes).needed_from(), others.needed_from()]
        };
        assert_eq!(needed_from(Passes::One), [u64::MAX, 7]);
        assert_eq!(needed_from(Passes::Several), [0, 0]);
    }
}
