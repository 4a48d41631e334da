//! Parses the command line, and improves clap's help and errors. `mistakes` replaces the errors that it knows more about.

use std::{env, ffi::OsString};

use clap::{
    Command, CommandFactory as _, Error, Parser as _,
    builder::StyledStr,
    error::{ContextKind, ContextValue, ErrorKind},
};

use super::{
    Arguments,
    cobra::respelled,
    documented,
    line::Line,
    mistakes::nearest_examples,
    overview::{Wrap, grouped},
    summary::summary,
    topics::topic_help,
};

/// Words that people type for a task, and the commands that do it. clap only suggests commands with a similar spelling.
/// The words are not aliases, so each of them can still become a command.
const MEANT: &[(&[&str], &[&str])] = &[
    (&["backup", "create"], &["save", "export"]),
    (&["dump"], &["save", "get", "export"]),
    (&["export"], &["save", "get", "kube"]),
    (&["extract", "unpack", "untar", "unzip"], &["restore", "convert", "get", "export"]),
    (&["checkout", "reset", "revert", "rewind", "apply"], &["restore", "put-back"]),
    (&["clone", "sync", "upload", "push"], &["save", "archive"]),
    (&["rebuild", "replay", "merge"], &["recover"]),
    (&["gc", "vacuum", "clean", "purge", "expire"], &["compact", "prune"]),
    (&["blame", "changes", "tail", "events"], &["history", "log"]),
    (&["tree", "head", "contents", "view", "open"], &["keys", "get"]),
    (&["analyze", "analyse", "usage", "summary"], &["info", "top", "report"]),
    (&["anonymize", "sanitize", "mask"], &["redact"]),
    (&["repair", "fix", "rescue"], &["doctor", "recover", "salvage"]),
    (&["diagnose", "health"], &["doctor"]),
    (&["validate", "fsck", "test"], &["verify"]),
    (&["import", "load", "rollback"], &["restore"]),
    (&["undelete", "undo"], &["put-back", "carve", "deleted"]),
    (&["defragment", "shrink"], &["defrag", "compact"]),
    (&["compress", "decompress", "encrypt", "decrypt", "gzip", "zip"], &["convert"]),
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
    let (words, parsed) = attempt(env::args_os().collect());
    parsed.map_err(|mut error| {
        match error.kind() {
            ErrorKind::DisplayHelp if !asks_for_summary(&words) => {
                let help = grouped(documented(), wrap).try_get_matches_from(words);
                return help.err().unwrap_or(error);
            }
            ErrorKind::DisplayHelp => return short_help(&words, wrap, true).unwrap_or(error),
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand | ErrorKind::MissingSubcommand => {
                return short_help(&words, wrap, false).unwrap_or(error);
            }
            ErrorKind::InvalidSubcommand => {
                // A topic is not a command, so clap refuses `help TOPIC`.
                if let Some(page) = with_line(&words, topic_help) {
                    return help_error(page, true).unwrap_or(error);
                }
                if let Some(commands) = meant(&error) {
                    error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(commands));
                }
                for tip in with_line(&words, |line| candidates(&error, line)) {
                    add_tip(&mut error, tip);
                }
                let tip = "`etcdsnap -h` lists the main commands, and `etcdsnap --help` lists all commands";
                add_tip(&mut error, tip.to_owned());
            }
            ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
                if let Some(help) = help_of_culprit(&error, &words) {
                    add_tip(&mut error, help);
                }
            }
            _ => {}
        }
        if error.use_stderr()
            && let Some(example) = with_line(&words, example)
        {
            add_tip(&mut error, format!("example: {example}"));
        }
        error
    })
}

fn add_tip(error: &mut Error, tip: String) {
    let mut tips = match error.get(ContextKind::Suggested) {
        Some(ContextValue::StyledStrs(tips)) => tips.clone(),
        _ => Vec::new(),
    };
    tips.push(tip.into());
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
}

/// Returns the nearest example of the command in `line`, if its name is complete.
fn example(line: &Line<'_>) -> Option<String> {
    nearest_examples(line).into_iter().next().filter(|_| !line.command.has_subcommands())
}

/// Describes each command that `error` suggests, with an example. If it suggests none, describes the most common ones.
fn candidates(error: &Error, line: &Line<'_>) -> Vec<String> {
    const COMMON: [&str; 6] = ["doctor", "save", "verify", "restore", "keys", "get"];
    let names = match error.get(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::Strings(names)) if !names.is_empty() => names.clone(),
        Some(ContextValue::String(name)) => vec![name.clone()],
        _ => Vec::from(COMMON.map(str::to_owned)),
    };
    let described = names.iter().filter_map(|name| {
        let command = line.command.find_subcommand(name)?;
        let about = command.get_about()?;
        Some(match nearest_examples(&Line { command, ..line.clone() }).first() {
            Some(example) => format!("{name}: {about}\n       example: {example}"),
            None => format!("{name}: {about}"),
        })
    });
    described.collect()
}

/// The words of the process, in the spelling that [`parse`] accepts.
pub fn accepted_words() -> Vec<OsString> {
    attempt(env::args_os().collect()).0
}

/// Parses `words`, if necessary in another spelling. Also returns the words that the result is about.
pub(super) fn attempt(words: Vec<OsString>) -> (Vec<OsString>, Result<Arguments, Error>) {
    let parsed = Arguments::try_parse_from(&words);
    if parsed.as_ref().is_err_and(Error::use_stderr)
        && let Some(new) = respelled(Arguments::command(), words.iter().cloned())
    {
        let parsed = Arguments::try_parse_from(&new);
        return (new, parsed);
    }
    (words, parsed)
}

/// Whether `words`, which ask for help, do so with `-h`.
fn asks_for_summary(words: &[OsString]) -> bool {
    let words = Vec::from_iter(words.iter().skip(1).map(|word| word.to_string_lossy()));
    let has_letter =
        |word: &str| word.starts_with('-') && !word.starts_with("--") && word.contains('h');
    words.iter().all(|word| word != "--help") && words.iter().any(|word| has_letter(word))
}

fn short_help(words: &[OsString], wrap: Wrap, is_asked: bool) -> Option<Error> {
    help_error(with_line(words, |line| summary(line, wrap)).into(), is_asked)
}

/// Returns the help `text` as an error of clap, which decides on colours. Unless it `is_asked` for, it is a usage error.
fn help_error(text: StyledStr, is_asked: bool) -> Option<Error> {
    let stand_in = Command::new("etcdsnap").override_help(text).arg_required_else_help(true);
    stand_in.try_get_matches_from(["etcdsnap"].into_iter().chain(is_asked.then_some("-h"))).err()
}

/// Describes the argument whose value `error` refuses, unless the error has its own tips or lists the valid values.
fn help_of_culprit(error: &Error, words: &[OsString]) -> Option<String> {
    let has = |kind| error.get(kind).is_some_and(|value| !value.to_string().is_empty());
    if has(ContextKind::Suggested) || has(ContextKind::ValidValue) {
        return None;
    }
    let culprit = error.get(ContextKind::InvalidArg)?.to_string();
    with_line(words, |line| {
        let arg = line.command.get_arguments().find(|arg| arg.to_string() == culprit)?;
        Some(format!("{culprit}: {}", arg.get_help()?))
    })
}

fn with_line<T>(words: &[OsString], read: impl FnOnce(&Line<'_>) -> T) -> T {
    let mut program = documented().bin_name("etcdsnap");
    program.build();
    let words = words.iter().skip(1).map(|word| word.to_string_lossy().into_owned());
    read(&Line::new(&program, words.collect()))
}

/// Returns the commands that the unknown word of `error` stands for, if they can take its place.
fn meant(error: &Error) -> Option<Vec<String>> {
    let word = error.get(ContextKind::InvalidSubcommand)?.to_string().to_lowercase();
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
