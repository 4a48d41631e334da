//! Tells each job whether it has failed to read a file for lack of memory.
//!
//! Many jobs go on without a file that they cannot read, so the error itself may never reach the
//! job's entry function. The place of the failure therefore reports it to the watch of the current
//! thread. `parallel` passes that watch on to the threads that work for the same job.

use std::{
    cell::RefCell,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

thread_local! {
    static CURRENT: RefCell<MemoryWatch> = const { RefCell::new(MemoryWatch(None)) };
}

/// Records the first shortage of one job. The default belongs to no job, and records nothing.
#[derive(Clone, Default)]
pub(crate) struct MemoryWatch(Option<Arc<WatchedJob>>);

/// What did not fit into memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// A file or a buffer, which the text describes.
    Described(String),
    /// A decrypted file that must not move to this temporary directory.
    Plaintext(PathBuf),
}

struct WatchedJob {
    first_shortage: OnceLock<Shortage>,
    calling_job: MemoryWatch,
}

impl MemoryWatch {
    /// Returns the watch of the job that runs on this thread.
    pub fn current() -> Self {
        CURRENT.with_borrow(Self::clone)
    }

    /// Creates the watch for a new job. If that job runs inside another one, both learn of its
    /// shortages.
    pub fn for_new_job() -> Self {
        let job = WatchedJob { first_shortage: OnceLock::new(), calling_job: Self::current() };
        Self(Some(Arc::new(job)))
    }

    /// Makes this the watch of the current thread while `work` runs.
    pub fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        let _previous = RestoredOnDrop(CURRENT.replace(self.clone()));
        work()
    }

    /// Records `shortage` for this job and the jobs that called it. Each job keeps only its first
    /// shortage.
    pub fn record_shortage(&self, shortage: &Shortage) {
        let Some(job) = &self.0 else { return };
        job.first_shortage.get_or_init(|| shortage.clone());
        job.calling_job.record_shortage(shortage);
    }

    pub fn shortage(&self) -> Option<&Shortage> {
        self.0.as_ref()?.first_shortage.get()
    }
}

/// Makes the contained watch current again when it is dropped, also during a panic.
struct RestoredOnDrop(MemoryWatch);

impl Drop for RestoredOnDrop {
    fn drop(&mut self) {
        CURRENT.set(std::mem::take(&mut self.0));
    }
}
