//! Progress reports and cancellation of long operations.

use std::path::Path;

/// Receives the progress of a long operation, and cancels it.
///
/// Several threads may call all methods at the same time.
pub trait Progress: Sync {
    /// A stage begins. It will process `total_bytes`.
    fn begin(&self, stage: &'static str, total_bytes: u64);
    /// `bytes` more of the current stage are done.
    fn advance(&self, bytes: u64);
    /// The operation is about to perform `step` on `path`.
    fn step(&self, _step: Step, _path: &Path) {}
    /// A run that was killed left `path` beside an output. It takes space until somebody removes it.
    fn remains(&self, _path: &Path) {}
    /// Whether the caller wants the operation to stop. The operation then ends in [`Interrupted`].
    fn interrupted(&self) -> bool;

    /// Returns an error if the caller wants the operation to stop. Long loops call this regularly.
    ///
    /// # Errors
    /// [`Interrupted`] once [`Progress::interrupted`] returns true.
    fn go_on(&self) -> Result<(), Interrupted> {
        if self.interrupted() { Err(Interrupted) } else { Ok(()) }
    }
}

/// The caller stopped the operation. Discard any partial result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("interrupted")]
pub struct Interrupted;

/// A change of the file system. An operation makes them in this order for each file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Creates a file or directory.
    Create,
    /// Writes the content of a file.
    Write,
    /// Syncs the written data to the disk.
    Sync,
    /// Renames a finished file or directory to its final name.
    Rename,
}

/// Reports nothing and never stops.
#[derive(Clone, Copy, Debug, Default)]
pub struct Silent;

impl Progress for Silent {
    fn begin(&self, _stage: &'static str, _total_bytes: u64) {}
    fn advance(&self, _bytes: u64) {}
    fn interrupted(&self) -> bool {
        false
    }
}

/// For work beside the stage that is shown: reports nothing, but stops with it.
pub(crate) struct CancellationOnly<'p>(pub &'p dyn Progress);

impl Progress for CancellationOnly<'_> {
    fn begin(&self, _stage: &'static str, _total_bytes: u64) {}
    fn advance(&self, _bytes: u64) {}
    fn interrupted(&self) -> bool {
        self.0.interrupted()
    }
}
