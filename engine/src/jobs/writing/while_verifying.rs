//! Writes an output while verifying its input.

use std::{
    panic,
    path::Path,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use crate::{
    base::progress::{Progress, Step},
    error::Error,
};

/// Runs `write` and `verify` in parallel. If the verification fails, stops `write` and drops its
/// result.
///
/// # Errors
/// The errors of `verify`. Errors of `write` are in the returned value.
pub fn write_while_verifying<W: Send, V>(
    progress: &dyn Progress,
    write: impl FnOnce(&dyn Progress) -> W + Send,
    verify: impl FnOnce() -> Result<V, Error>,
) -> Result<(W, V), Error> {
    let verify_failed = AtomicBool::new(false);
    let deferred =
        &DeferredProgress { progress, verify_failed: &verify_failed, state: Mutex::default() };
    std::thread::scope(|scope| {
        let writer = scope.spawn(move || write(deferred));
        let verified = verify();
        verify_failed.store(verified.is_err(), Ordering::Relaxed);
        if verified.is_ok() {
            deferred.show();
        }
        let written = writer.join().unwrap_or_else(|panicked| panic::resume_unwind(panicked));
        Ok((written, verified?))
    })
}

/// Hides the progress of `write` while `verify` runs, so that the caller sees one operation at a
/// time, and shows the rest of it afterwards. Also stops `write` if the verification fails, because
/// it might never finish on a damaged file.
struct DeferredProgress<'p> {
    progress: &'p dyn Progress,
    verify_failed: &'p AtomicBool,
    state: Mutex<WriteProgress>,
}

/// The progress of `write`.
#[derive(Default)]
struct WriteProgress {
    /// Whether the verification has succeeded, so that updates are passed on to the caller.
    shown: bool,
    /// The stages that have begun, with their totals in bytes. The last one is in progress.
    stages: Vec<(&'static str, u64)>,
    /// Bytes done in the last stage.
    done_bytes: u64,
}

impl DeferredProgress<'_> {
    fn state(&self) -> MutexGuard<'_, WriteProgress> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts to show the progress of `write`, including what is already done.
    fn show(&self) {
        let mut state = self.state();
        state.shown = true;
        let mut stages = state.stages.iter().peekable();
        while let Some(&(stage, total_bytes)) = stages.next() {
            self.progress.begin(stage, total_bytes);
            self.progress.advance(stages.peek().map_or(state.done_bytes, |_| total_bytes));
        }
    }
}

impl Progress for DeferredProgress<'_> {
    fn begin(&self, stage: &'static str, total_bytes: u64) {
        let mut state = self.state();
        state.stages.push((stage, total_bytes));
        state.done_bytes = 0;
        if state.shown {
            self.progress.begin(stage, total_bytes);
        }
    }
    fn advance(&self, bytes: u64) {
        let mut state = self.state();
        state.done_bytes = state.done_bytes.saturating_add(bytes);
        if state.shown {
            self.progress.advance(bytes);
        }
    }
    fn step(&self, step: Step, path: &Path) {
        self.progress.step(step, path);
    }
    fn remains(&self, path: &Path) {
        self.progress.remains(path);
    }
    fn interrupted(&self) -> bool {
        self.verify_failed.load(Ordering::Relaxed) || self.progress.interrupted()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::{base::progress::Silent, error::Cause};

    #[test]
    fn a_failed_verification_stops_the_writing() {
        let end = Instant::now() + Duration::from_secs(60);
        let write = |progress: &dyn Progress| {
            while !progress.interrupted() {
                assert!(Instant::now() < end, "the writing goes on");
                std::thread::yield_now();
            }
        };
        let verify = || Err::<(), Error>(Cause::NoSegments.into());
        assert!(write_while_verifying(&Silent, write, verify).is_err());
    }

    #[test]
    fn the_writing_is_shown_once_the_input_is_verified() {
        #[derive(Default)]
        struct Shown(Mutex<Vec<(&'static str, u64)>>);
        impl Progress for Shown {
            fn begin(&self, stage: &'static str, total_bytes: u64) {
                self.0.lock().unwrap().push((stage, total_bytes));
            }
            fn advance(&self, bytes: u64) {
                self.0.lock().unwrap().push(("done", bytes));
            }
            fn interrupted(&self) -> bool {
                false
            }
        }
        let shown = Shown::default();
        let written = std::sync::Barrier::new(2);
        let write = |progress: &dyn Progress| {
            progress.begin("write", 9);
            progress.advance(4);
            progress.advance(3);
            written.wait();
        };
        let verify = || {
            written.wait();
            shown.begin("verify", 5);
            Ok(())
        };
        write_while_verifying(&shown, write, verify).unwrap();
        assert_eq!(*shown.0.lock().unwrap(), [("verify", 5), ("write", 9), ("done", 7)]);
    }
}
