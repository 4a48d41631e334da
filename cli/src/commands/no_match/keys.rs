//! Prints the notes for a key or prefix that matches nothing.

use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _};

use etcdsnap_engine::{
    finding::counted,
    jobs::{Change, ChangeType, history, keys::Which, log},
};

use super::{
    NoMatch,
    guesses::{Existing, Guesses, Reason},
};
use crate::{
    exit::say_command,
    output::{is_argument, shown_key},
    request::Request,
};

/// The flags that select the state of an input.
const STATE_FLAGS: [&str; 7] =
    ["--rev", "--at", "--before", "--no-wal", "--wal-dir", "--from-wal", "--commit"];

impl NoMatch<'_> {
    /// Says that no key matches `typed`, and why.
    pub fn say_no_keys(&self, typed: &Which) {
        if self.say_deletion(typed).is_some() {
            return;
        }
        let not_found = match typed {
            Which::Key(key) => format!("the key {} was not found", quoted(key)),
            Which::Prefix(prefix) if prefix.is_empty() => "no keys were found".to_owned(),
            Which::Prefix(prefix) => format!("no key with the prefix {} was found", quoted(prefix)),
        };
        let at_revision = if self.revision > 0 {
            format!(" at revision {}", self.revision)
        } else {
            String::new()
        };
        self.note(&format!("{not_found}{at_revision}{}", self.context.in_readable_part()));
        self.suggest_keys(typed);
    }

    /// Says when the key, or the last key with the prefix, was deleted. Returns `None`, and prints
    /// nothing, if the history shows no deletion or may not be searched.
    fn say_deletion(&self, typed: &Which) -> Option<()> {
        if !self.may_search() {
            return None;
        }

        let (subject, last_change, compact_revision) = match typed {
            Which::Key(key) => {
                let mut options = history::Options::default();
                (options.reading, options.key) = (self.reading.clone(), key.clone());
                (options.revision, options.no_values) = (self.revision, true);
                let mut found =
                    history::history(self.path, &options, &self.context.ui).ok()?.answer;
                (format!("the key {}", quoted(key)), found.changes.pop()?, found.compact_revision)
            }
            Which::Prefix(prefix) => {
                let mut options = log::Options::default();
                (options.reading, options.prefix) = (self.reading.clone(), prefix.clone());
                (options.tail, options.no_values) = (Some(1), true);
                options.span.to = (self.revision > 0).then_some(self.revision);
                let found =
                    log::log(self.path, &options, &self.context.ui, |it| it, Vec::<Change>::new);
                let mut found = found.ok()?.answer;
                let subject = format!("the last key with the prefix {}", quoted(prefix));
                (subject, found.sink.pop()?, found.head.compact_revision)
            }
        };

        // An unfinished compaction may have left an old deletion.
        if !matches!(last_change.r#type, ChangeType::Delete)
            || last_change.revision <= compact_revision
        {
            return None;
        }

        let mark = if last_change.uncommitted { " (possibly uncommitted)" } else { "" };
        self.note(&format!("{subject} was deleted at revision {}{mark}", last_change.revision));
        let next = match typed {
            Which::Key(_) => Request::of_process()
                .without(&["--at", "--before"])
                .with("--rev", (last_change.revision - 1).to_string()),
            // The other keys may have been deleted earlier.
            Which::Prefix(prefix) => self.other_command("log", prefix),
        };
        say_command("next: ", &next.to_string());
        Some(())
    }

    /// Suggests the existing key or prefix that is closest to `typed`.
    pub fn suggest_keys(&self, typed: &Which) {
        let (Which::Key(text) | Which::Prefix(text)) = typed;
        let is_prefix = matches!(typed, Which::Prefix(_));
        let Ok(text) = str::from_utf8(text) else { return };
        if is_prefix && text.is_empty() {
            return;
        }

        match self.scan(|| Guesses::new(text, is_prefix)).map(Guesses::best) {
            Some(Some(existing)) => self.say_guess(text, &existing),
            Some(None) => {}
            // The keys were not scanned. In a salvaged db, the damage is the more likely cause.
            None if self.context.salvage => {}
            None if is_prefix => self.note("a prefix must match from the first character and cannot contain wildcards; use `etcdsnap find --keys-only` to search for any part of a key"),
            None => self.note("without --prefix, the key must match exactly; use `etcdsnap find --keys-only` to search for any part of a key"),
        }
    }

    /// Explains how `typed` differs from the `existing` key or prefix, and prints a command to try
    /// next.
    fn say_guess(&self, typed: &str, existing: &Existing) {
        let Existing { reason, which, count } = existing;
        let (Which::Key(text) | Which::Prefix(text)) = which;
        let fact = match which {
            Which::Key(_) if *count == 1 => format!("the key {} exists", quoted(text)),
            Which::Key(_) => format!("there are {count} similar keys, such as {}", quoted(text)),
            Which::Prefix(_) if text.is_empty() => {
                format!("the input has {}", counted(*count, "key", "keys"))
            }
            Which::Prefix(_) => {
                format!("{} with {}", counted(*count, "key begins", "keys begin"), quoted(text))
            }
        };

        self.note(&match reason {
            Reason::Exists => return,
            Reason::IsPrefix => format!("{fact}: add --prefix"),
            Reason::Wildcard => format!("wildcards are not supported here, but {fact}"),
            Reason::Slash => format!("check the slashes: {fact}"),
            Reason::KubernetesName => format!(
                "{fact}; to read objects by their Kubernetes names, use `etcdsnap kube get`"
            ),
            Reason::Spelling => format!("check the spelling: {fact}"),
            Reason::Part => format!("keys are matched starting at the first character, so include the beginning of the key; {fact}"),
            Reason::Parent => format!("{fact}, which `etcdsnap keys` can list"),
        });

        let next = match reason {
            Reason::Parent => self.other_command("keys", text),
            Reason::Part if *count > 1 => {
                let part = typed.replace(".*", "*");
                let find =
                    self.other_command("find", part.trim_matches(['*', '^', '$']).as_bytes());
                find.with_switch("--keys-only", true).with_switch("--fixed-strings", true)
            }
            _ => corrected_command(which),
        };
        if is_argument(text) {
            say_command("next: ", &next.to_string());
        }
    }

    /// Returns another `command` for the same state of the input, with `text` as its second
    /// operand.
    fn other_command(&self, command: &str, text: &[u8]) -> Request {
        let typed = Request::of_process();
        let mut next = Request::new(command, [&self.path.to_owned()]).keeping(&typed, &STATE_FLAGS);
        // In `log` and `diff`, --to is a revision. Elsewhere it is a raft index.
        if command != "log" && !["log", "diff"].contains(&typed.verb()) {
            next = next.keeping(&typed, &["--to"]);
        }
        if !text.is_empty() {
            next.operands.push(OsStr::from_bytes(text).into());
        }
        next
    }
}

/// Returns the user's command with `which` in place of its key or prefix.
fn corrected_command(which: &Which) -> Request {
    let (Which::Key(text) | Which::Prefix(text)) = which;
    let mut next = Request::of_process().without(&["--prefix"]);
    if ["top", "diff"].contains(&next.verb()) {
        return next.with("--prefix", OsStr::from_bytes(text));
    }
    next.operands.truncate(1);
    next.operands.push(OsStr::from_bytes(text).into());
    match (next.verb(), which) {
        ("get", Which::Prefix(_)) => next.without(&["--past"]).with_switch("--prefix", true),
        ("history", Which::Prefix(_)) => next.with_switch("--prefix", true),
        _ => next,
    }
}

fn quoted(key: &[u8]) -> String {
    format!("'{}'", shown_key(key, false))
}
