//! Reads files until they hold still, and keeps them open for as long as they do.

use std::{
    path::Path,
    sync::{Arc, PoisonError},
};

use super::{Error, Opened, Options, open};
use crate::{
    base::{memory_watch::MemoryWatch, progress::Progress},
    input::archive,
    keyspace::snapshot::Depth,
};

/// How many times to read the files if they keep changing.
const ATTEMPTS: usize = 3;

/// Repeats `attempt` while it returns `None`, which means that a file has changed. Its argument says when to give up on that file.
pub(crate) fn until_still<T>(mut attempt: impl FnMut(bool) -> Option<T>) -> T {
    let mut number = 0;
    loop {
        number += 1;
        if let Some(result) = attempt(number >= ATTEMPTS) {
            return result;
        }
    }
}

/// Opens `path`, passes it to `question`, and checks that the files did not change. If they did, as those of a running
/// server do with every commit, it tries again, at most three times. `I` is [`Opened`] or your own type that wraps it.
///
/// # Errors
/// Those of [`open`], and [`Error::Moved`] if the files changed every time. Errors of `question` are part of its
/// result.
pub fn with<I: From<Opened> + AsRef<Opened>, T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    question: impl Fn(&I) -> T,
) -> Result<(I, T), Error> {
    still(|| open(path, options, progress).map(I::from), question)
}

/// Like [`with`], for an input that `open` gives.
pub(crate) fn still<I: AsRef<Opened>, T>(
    open: impl Fn() -> Result<I, Error>,
    mut question: impl FnMut(&I) -> T,
) -> Result<(I, T), Error> {
    until_still(|is_last| {
        let answered = open().and_then(|input| {
            let answer = question(&input);
            input.as_ref().check().map(|()| (input, answer))
        });
        (is_last || !answered.as_ref().is_err_and(Error::has_moved)).then_some(answered)
    })
}

/// Like [`open()`]. If `options` keep inputs open, an unchanged one that suits the job serves again.
pub(crate) fn open_shared(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Arc<Opened>, Error> {
    open_shared_by(path, options, &|options| open(path, options, progress))
}

/// Like [`open_shared`], for an input that `open` gives.
pub(crate) fn open_shared_by<E>(
    path: &Path,
    options: &Options,
    open: &dyn Fn(&Options) -> Result<Opened, E>,
) -> Result<Arc<Opened>, E> {
    let Some(kept) = &options.kept else { return open(options).map(Arc::new) };
    // The pool may run another question while this one opens, so the lock must be free by then.
    let kept = || kept.lock().unwrap_or_else(PoisonError::into_inner);
    let has_log = options.wal_dir.is_some() || !archive::is_file(path);
    let salvage = options.salvage.then_some(options.changes.is_some());
    let key = (path.to_owned(), options.no_wal && has_log, options.wal_dir.clone(), salvage);
    let wanted = options.unpack.wanted();
    let suits =
        |it: &Opened| it.outline().is_none_or(|has| wanted.is_some_and(|it| has.wanted.covers(it)));
    let is_current = |it: &Opened| {
        // A folder of deltas or pieces grows without a change to any file.
        let is_folder = it.located.member.is_none() && it.located.path != it.located.db;
        !is_folder
            && it.check().is_ok()
            && it.unpacked().is_none_or(|one| one.archive.check().is_ok())
    };
    let known = kept()
        .iter()
        .find(|(own, depth, _)| *own == key && [Depth::All, options.depth].contains(depth))
        .map(|(.., opened)| Arc::clone(opened));
    // A new outline must still serve the earlier questions.
    let earlier = known.as_ref().and_then(|opened| Some(opened.outline()?.wanted));
    let wider = wanted.zip(earlier).map(|(wanted, earlier)| options.outlined(wanted.and(earlier)));
    if let Some(opened) = known.filter(|opened| suits(opened) && is_current(opened)) {
        return Ok(opened);
    }
    kept().retain(|(own, ..)| *own != key);
    let opened = Arc::new(open(wider.as_ref().unwrap_or(options))?);
    // After a shortage, the state may lack a file, and the next job would not know why.
    if MemoryWatch::current().shortage().is_none() {
        kept().push((key, options.depth, Arc::clone(&opened)));
    }
    Ok(opened)
}

impl Options {
    /// Whether an earlier job has left the intact compressed snapshot at `path` open.
    pub(crate) fn has_open_outline(&self, path: &Path) -> bool {
        let Some(kept) = &self.kept else { return false };
        let kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.iter().any(|(.., opened)| opened.located.path == path && opened.outline.is_some())
    }
}
