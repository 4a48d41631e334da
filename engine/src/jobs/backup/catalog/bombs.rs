//! Counts the decompression bombs in a folder, which are files that unpack to more than their size
//! limit. Each wastes the time that it takes to reach that limit.

use crate::{
    error::{Cause, Error},
    input::archive::Error::{Bomb, Endless},
};

/// The number of bombs that is tolerated in one folder.
const MAX_BOMBS: usize = 3;

/// The number of decompression bombs that were found so far.
#[derive(Default)]
pub(in crate::jobs) struct Bombs(usize);

impl Bombs {
    /// Counts `error` if it says that a file unpacks to more than its size limit.
    pub fn count(&mut self, error: &Error) {
        if matches!(error.cause(), Cause::Archive(Bomb { .. } | Endless { .. })) {
            self.0 += 1;
        }
    }

    /// Whether so many files of the folder were decompression bombs that no more should be
    /// unpacked.
    pub fn are_too_many(&self) -> bool {
        self.0 > MAX_BOMBS
    }
}
