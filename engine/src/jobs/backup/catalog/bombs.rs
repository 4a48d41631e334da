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
    pub fn count(&mut self, error: &Error) {
        self.0 +=
            usize::from(matches!(error.cause(), Cause::Archive(Bomb { .. } | Endless { .. })));
    }

    pub fn are_too_many(&self) -> bool {
        self.0 > MOST
    }
}
