//! Counts the files of a folder that expand beyond their limit. Each costs as much time as that limit allows.

use crate::{
    error::{Cause, Error},
    input::archive::Error::{Bomb, Endless},
};

/// So many are passed over.
const MOST: usize = 3;

#[derive(Default)]
pub(in crate::jobs) struct Bombs(usize);

impl Bombs {
    /// Counts `error` if it says that a file unpacks to more than its size limit.
    pub fn count(&mut self, error: &Error) {
        if matches!(error.cause(), Cause::Archive(Bomb { .. } | Endless { .. })) {
            self.0 += 1;
        }
    }

    /// Whether so many files of the folder were decompression bombs that no more should be unpacked.
    pub fn are_too_many(&self) -> bool {
        self.0 > MOST
    }
}
