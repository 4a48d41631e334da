//! Writes lines to standard error, or holds them back until the verdict is printed.

use std::{
    io::{self, Write as _},
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The notices so far, if they are held back. This is global because many functions print notices.
static HELD_NOTICES: Mutex<Option<Vec<String>>> = Mutex::new(None);

fn lock_held() -> MutexGuard<'static, Option<Vec<String>>> {
    HELD_NOTICES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Holds back all further notices until [`release_notices`] is called.
pub fn hold_notices() {
    lock_held().get_or_insert_default();
}

/// Returns the notices that were held back. Later ones are written at once.
pub fn release_notices() -> String {
    lock_held().take().unwrap_or_default().concat()
}

/// Returns the number of lines that are held back.
pub(super) fn held_rows() -> usize {
    lock_held().iter().flatten().map(|notice| notice.lines().count()).sum()
}

/// Writes whole `lines`, or holds them back unless they repeat the last held notice. Ignores
/// errors, because a closed stderr must not stop the program.
pub fn notice(lines: &str) {
    match lock_held().as_mut() {
        Some(held) if held.last().is_some_and(|last| last == lines) => {}
        Some(held) => held.push(lines.to_owned()),
        None => drop(io::stderr().write_all(lines.as_bytes())),
    }
}
