//! Parses the command line, and improves clap's help and its answer to an unknown or missing command.

use std::{env, ffi::OsString};

use clap::{
    CommandFactory as _, Error, Parser as _,
    error::{ContextKind, ContextValue, ErrorKind},
};

use super::{
    Arguments,
    cobra::respelled,
    overview::{Wrap, grouped},
};

/// Words that people type for a task, and the commands that do it. clap only suggests commands with a similar spelling.
/// The words are not aliases, so each of them can still become a command.
const MEANT: [(&[&str], &[&str]); 12] = [
    (&["backup", "dump", "create"], &["save", "export"]),
    (&["repair", "fix", "rescue"], &["doctor", "recover", "salvage"]),
    (&["diagnose", "health"], &["doctor"]),
    (&["validate", "fsck", "test"], &["verify"]),
    (&["import", "load", "rollback"], &["restore"]),
    (&["undelete", "undo"], &["put-back", "carve", "deleted"]),
    (&["defragment", "shrink"], &["defrag", "compact"]),
    (&["compress", "decompress", "encrypt", "decrypt", "unpack"], &["convert"]),
    (&["inspect", "describe", "show"], &["info", "get"]),
    (&["grep", "search"], &["find"]),
    (&["ls"], &["keys", "list"]),
    (&["k8s", "kubectl", "kubernetes"], &["kube"]),
];

/// Parses the arguments of the process. A line that clap accepts costs nothing but clap's own work. Any other line is
/// read again as etcdctl and etcdutl would read it.
///
/// # Errors
/// If the command line is wrong, or asks for the help or the version.
pub fn parse(wrap: Wrap) -> Result<Arguments, Error> {
    let mut words = Vec::from_iter(env::args_os());
    let mut parsed = Arguments::try_parse_from(&words);
    if parsed.as_ref().is_err_and(Error::use_stderr)
        && let Some(new) = respelled(Arguments::command(), words.iter().cloned())
    {
        parsed = Arguments::try_parse_from(&new);
        words = new;
    }
    parsed.map_err(|mut error| {
        match error.kind() {
            ErrorKind::DisplayHelp => {
                return grouped(Arguments::command(), wrap)
                    .try_get_matches_from(words)
                    .err()
                    .unwrap_or(error);
            }
            ErrorKind::InvalidSubcommand => {
                if let Some(commands) = meant(&error) {
                    error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(commands));
                }
            }
            ErrorKind::MissingSubcommand if !lacks_inner_command(&error) => {
                // All names on one line are no help.
                error.remove(ContextKind::ValidSubcommand);
                let tips = [
                    "if etcd is down, start on its node with `etcdsnap doctor`",
                    "if doctor advises a recovery, run `etcdsnap recover BACKUP --apply`",
                    "to go back to a backup, run `etcdsnap restore BACKUP --apply`",
                    "to check a backup, run `etcdsnap verify BACKUP`",
                    "to watch a recovery of sample data, run `etcdsnap demo`",
                ];
                let tips = tips.map(Into::into).into();
                error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
            }
            _ => {}
        }
        error
    })
}

/// The words of the process, in the spelling that [`parse`] accepts.
pub fn accepted_words() -> Vec<OsString> {
    let words = Vec::from_iter(env::args_os());
    let is_foreign = Arguments::try_parse_from(&words).is_err();
    is_foreign
        .then(|| respelled(Arguments::command(), words.iter().cloned()))
        .flatten()
        .unwrap_or(words)
}

/// Whether the missing command is one below another, as in `etcdsnap kube`.
fn lacks_inner_command(error: &Error) -> bool {
    error.get(ContextKind::InvalidSubcommand).is_some_and(|parent| parent.to_string().contains(' '))
}

/// Returns the commands that the unknown word of `error` stands for, if they can take its place.
fn meant(error: &Error) -> Option<Vec<String>> {
    let word = error.get(ContextKind::InvalidSubcommand)?.to_string();
    let (_, commands) = MEANT.iter().find(|(words, _)| words.contains(&word.as_str()))?;
    let program = Arguments::command();
    let before = program.clone().ignore_errors(true).try_get_matches().ok()?;
    let parent = before.subcommand_name().and_then(|name| program.find_subcommand(name));
    let exists = |name: &&&str| parent.unwrap_or(&program).find_subcommand(name).is_some();
    let found = Vec::from_iter(commands.iter().filter(exists).map(ToString::to_string));
    (!found.is_empty()).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_suggestion_is_a_command() {
        let program = Arguments::command();
        for name in MEANT.iter().flat_map(|(_, commands)| *commands) {
            let mut parents = program.get_subcommands().chain([&program]);
            assert!(parents.any(|parent| parent.find_subcommand(name).is_some()), "{name}");
        }
    }
}
