//! Reads files again if they have changed while they were read.

use std::path::Path;

use super::{Error, Opened, Options, open};
use crate::base::progress::Progress;

/// How many times to read the files if they keep changing.
const MAX_ATTEMPTS: usize = 3;

/// Repeats `attempt` while it returns `None`, which means that a file has changed. Its argument is
/// `true` for the last attempt, which must return a result.
pub(crate) fn retry_while_files_change<T>(mut attempt: impl FnMut(bool) -> Option<T>) -> T {
    let mut attempt_count = 0;
    loop {
        attempt_count += 1;
        let is_last_attempt = attempt_count >= MAX_ATTEMPTS;
        if let Some(result) = attempt(is_last_attempt) {
            return result;
        }
    }
}

/// Opens `path`, passes it to `query`, and checks that the files did not change. If they did, as
/// those of a running server do with every commit, it tries again, at most three times. `Input` is
/// [`Opened`] or your own type that wraps it.
///
/// # Errors
/// Those of [`open()`], and [`Error::Moved`] if the files changed every time. Errors of `query`
/// are part of its result.
pub fn with<Input: From<Opened> + AsRef<Opened>, T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    query: impl Fn(&Input) -> T,
) -> Result<(Input, T), Error> {
    query_with_retry(|| open(path, options, progress).map(Input::from), query)
}

/// Like [`with`], but calls `open` to open the input.
pub(crate) fn query_with_retry<Input: AsRef<Opened>, T>(
    open: impl Fn() -> Result<Input, Error>,
    mut query: impl FnMut(&Input) -> T,
) -> Result<(Input, T), Error> {
    retry_while_files_change(|is_last_attempt| {
        let result = open().and_then(|input| {
            let answer = query(&input);
            input.as_ref().check()?;
            Ok((input, answer))
        });

        let should_retry =
            result.as_ref().is_err_and(Error::is_due_to_changed_files) && !is_last_attempt;
        if should_retry { None } else { Some(result) }
    })
}
