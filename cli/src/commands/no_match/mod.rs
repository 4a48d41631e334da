//! Explains an empty answer on standard error, and suggests what the user may have meant.
//!
//! The notes only add advice. They never change standard output or the exit code, so errors of
//! their searches are ignored.

mod guesses;
mod keys;
mod objects;

use std::{
    io::{self, IsTerminal as _},
    path::Path,
};

use etcdsnap_engine::{
    jobs::{self, Sink, StateRead},
    member::Options,
};

use super::Context;
use crate::args::Find;

/// The size of the largest db that is read again for a note, if stderr is a terminal.
const MAX_BYTES_ON_TERMINAL: u64 = 512 << 20;
/// The same limit otherwise. A script may ask for many absent keys, and should not wait for notes.
const MAX_BYTES_IN_SCRIPT: u64 = 32 << 20;

/// The input in which a command has found nothing, and the options with which it was read.
pub struct NoMatch<'n> {
    pub context: &'n Context,
    pub path: &'n Path,
    pub reading: &'n Options,
    /// The revision that was read; 0 is the latest.
    pub revision: i64,
    pub state: &'n StateRead,
}

impl NoMatch<'_> {
    /// Returns whether the input may be read again. A note is not worth a download, a salvage, or a
    /// decrypted temporary file. If WAL entries are lost, a guess about the spelling would mislead.
    fn may_search(&self) -> bool {
        let Self { context, path, state, .. } = *self;
        if context.global.quiet
            || context.salvage
            || state.lacking.is_some()
            || context.unpacking.has_plaintext()
            || state.is_continuous()
        {
            return false;
        }

        let limit =
            if io::stderr().is_terminal() { MAX_BYTES_ON_TERMINAL } else { MAX_BYTES_IN_SCRIPT };
        let db_candidates = [path.to_owned(), path.join("member/snap/db"), path.join("snap/db")];
        db_candidates
            .iter()
            .any(|file| file.metadata().is_ok_and(|it| it.is_file() && it.len() <= limit))
    }

    /// Passes all keys in order to the sink that `new_sink` creates, and returns that sink. Returns
    /// `None` if the input may not be read again, or if reading fails.
    fn scan<S: Sink<Vec<u8>>>(&self, new_sink: impl Fn() -> S) -> Option<S> {
        if !self.may_search() {
            return None;
        }

        let mut options = jobs::keys::Options::default();
        options.reading = self.reading.clone();
        // The command has reported the checksum already.
        options.reading.skip_hash_check = true;
        (options.revision, options.keys_only) = (self.revision, true);
        let listed =
            jobs::keys::keys(self.path, &options, &self.context.ui, |kv| kv.key, |_| new_sink());
        Some(listed.ok()?.answer.sink)
    }

    fn note(&self, sentence: &str) {
        self.context.warn(&format!("note: {sentence}"));
    }
}

/// Says that `find` has no match, and which flags widen the search.
pub fn say_no_text(context: &Context, args: &Find) {
    let mut note = "note: no match was found".to_owned();
    if !args.fixed_strings && args.pattern.replace(".*", "").contains(['*', '?', '+', '[', '(']) {
        note += "; the pattern is a regular expression, so use .* to match any text or -F to match a literal string";
    }
    if !args.ignore_case {
        note += "; -i ignores case";
    }
    if !args.past {
        note += "; --past also searches old and deleted values";
    }
    context.warn(&note);
}
