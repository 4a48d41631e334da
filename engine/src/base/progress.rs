//! Progress reports and cancellation of long operations.

use std::path::Path;

/// Receives the progress of a long operation, and cancels it.
///
/// Several threads may call all methods at the same time.
pub trait Progress: Sync {
    /// Reports the start of a stage that will process `total_bytes`.
    fn begin(&self, stage: &'static str, total_bytes: u64);
    /// Reports that the current stage has processed `bytes` more bytes.
    fn advance(&self, bytes: u64);
    /// Reports that the operation is about to perform `step` on `path`.
    fn step(&self, _step: Step, _path: &Path) {}
    /// Reports that a killed run left `path` beside an output. That file or directory takes space
    /// until somebody removes it.
    fn remains(&self, _path: &Path) {}
    /// Returns whether the caller wants the operation to stop. The operation then ends in
    /// [`Interrupted`].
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

/// Names a change to the file system. An operation makes these changes in this order for each file
/// or directory.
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

/// Forwards cancellation, but reports no progress. It is for work that runs beside the stage that
/// is shown.
pub(crate) struct CancellationOnly<'p>(pub &'p dyn Progress);

impl Progress for CancellationOnly<'_> {
    fn begin(&self, _stage: &'static str, _total_bytes: u64) {}
    fn advance(&self, _bytes: u64) {}
    fn interrupted(&self) -> bool {
        self.0.interrupted()
    }
}
