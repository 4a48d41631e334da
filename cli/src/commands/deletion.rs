//! Leads from a key that a command cannot find to its deletion, and to the `put-back` that undoes it.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
    path::Path,
};

use etcdsnap_engine::{
    Cause, Error,
    jobs::{Change, StateRead, deletion::deletion, history::History, keys::Which},
    member::{Moment, Options},
    mvcc, shell,
};

use super::Context;
use crate::{
    exit::say_whole,
    output::{for_terminal, interval, shown_key},
};

/// Keys that an input may have lost. The search only adds advice, so its errors are ignored.
pub struct Lost<'l> {
    pub context: &'l Context,
    pub path: &'l Path,
    pub which: &'l Which,
    pub reading: &'l Options,
}

impl Lost<'_> {
    /// For an answer without the keys.
    pub fn after_nothing(&self, state: &StateRead) {
        if state.report.is_some() {
            self.search();
        } else if state.is_continuous() {
            self.context.warn("note: `etcdsnap history` and `etcdsnap log` show a deletion, however far back it lies in the archive");
        }
    }

    /// For a revision that is compacted.
    pub fn after_error(&self, error: &Error) {
        if matches!(error.cause(), Cause::KeySpace(mvcc::Error::Compacted { .. })) {
            self.search();
        }
    }

    /// For the `history` of a key.
    pub fn after_history(&self, state: &StateRead, history: &History) {
        match history.changes.as_slice() {
            // With a time, the revision may be one of an earlier history.
            [.., Change { record: None, revision, .. }]
                if state.is_continuous()
                    && *revision > history.compact_revision
                    && matches!(self.reading.moment, None | Some(Moment::Revision(_))) =>
            {
                self.say_command(self.which, &["--rev", &(revision - 1).to_string()]);
            }
            [] | [Change { record: None, .. }] if state.report.is_some() => self.search(),
            _ => {}
        }
    }

    fn search(&self) {
        let Self { context, path, which, reading } = *self;
        let found = (!context.global.quiet).then(|| deletion(path, which, reading, &context.ui));
        let Some(Ok(Some(found))) = found else { return };
        let what = match &found.keys {
            Which::Key(key) => shown_key(key, false),
            Which::Prefix(prefix) => format!("keys below {}", shown_key(prefix, false)),
        };
        context.warn(&format!(
            "note: entry {} of the WAL deleted {what} {}; the WAL still has the values",
            found.index,
            interval(&found.written)
        ));
        let to = found.index.saturating_sub(1).to_string();
        self.say_command(
            &found.keys,
            &Vec::from_iter(
                ["--to", &to].into_iter().chain((!found.is_replayable).then_some("--from-wal")),
            ),
        );
    }

    fn say_command(&self, which: &Which, moment: &[&str]) {
        let (Which::Key(key) | Which::Prefix(key)) = which;
        let mut line: Vec<OsString> =
            vec!["etcdsnap".into(), "put-back".into(), shell::operand(self.path).into_owned()];
        line.extend(["--prefix".into(), OsStr::from_bytes(key).to_owned()]);
        line.extend(matches!(which, Which::Key(_)).then(|| "--exact".into()));
        line.extend(
            moment
                .iter()
                .map(OsString::from)
                .chain(opening(self.context, self.reading.wal_dir.as_deref())),
        );
        if !self.context.global.quiet {
            say_whole(&format!(
                "undo: {} --endpoints URL",
                for_terminal(shell::line(line).as_bytes())
            ));
        }
    }
}

/// The flags with which another command opens the same input.
pub fn opening(context: &Context, wal_dir: Option<&Path>) -> Vec<OsString> {
    let identities = context.global.identity.iter().map(|file| ["--identity".into(), file.into()]);
    let entry = context.global.entry.iter().map(|name| ["--entry".into(), name.into()]);
    identities
        .chain(entry)
        .chain(wal_dir.map(|dir| ["--wal-dir".into(), dir.into()]))
        .flatten()
        .collect()
}
