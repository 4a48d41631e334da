//! Parses the command line, and improves clap's help. `mistakes` improves its errors.

use std::{env, ffi::OsString};

use clap::{
    Command, CommandFactory as _, Error, Parser as _, builder::StyledStr, error::ErrorKind,
};

use super::{
    Arguments,
    cobra::respelled,
    documented,
    line::Line,
    mistakes::{
        input_after_key, misplaced_secret, missing_kube_input, misunderstanding, with_one_dash,
        with_tips,
    },
    overview::{Wrap, grouped},
    secrets,
    summary::summary,
    topics::topic_help,
};

/// Parses the arguments of the process. A line that clap refuses is read again as etcdctl and
/// etcdutl would read it.
///
/// # Errors
/// If the command line is wrong, or asks for the help or the version.
pub fn parse(wrap: Wrap) -> Result<Arguments, Error> {
    let typed_words = Vec::from_iter(env::args_os());
    let (words, parsed) = try_parse(typed_words.clone());
    parsed.and_then(|arguments| refuse_misreading(&words).map(|()| arguments)).map_err(|error| {
        let help = match error.kind() {
            ErrorKind::DisplayHelp if asks_for_summary(&words) => short_help(&words, wrap, true),
            ErrorKind::DisplayHelp => grouped(documented(), wrap).try_get_matches_from(words).err(),
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand | ErrorKind::MissingSubcommand => {
                short_help(&words, wrap, false)
            }
            // A topic is not a command, so clap refuses `help TOPIC`.
            ErrorKind::InvalidSubcommand => {
                with_line(&words, topic_help).and_then(|page| help_error(page, true))
            }
            _ => None,
        };
        match help {
            Some(help) => help,
            None if error.use_stderr() => with_line(&typed_words, |line| with_tips(error, line)),
            None => error,
        }
    })
}

/// Refuses a line that clap has accepted, but not as it was meant. clap takes a secret for a path.
/// It also reads `-dry-run` as `-d ry-run`, so the command would really write.
fn refuse_misreading(words: &[OsString]) -> Result<(), Error> {
    // Building all commands is slow, and two letters are more likely two short flags.
    let is_suspect = |word: &OsString| {
        matches!(word.as_encoded_bytes(), [b'-', b'a'..=b'z', _, _, ..])
            || word == "--passphrase"
            || secrets::identity_in(&word.to_string_lossy()).is_some()
    };
    let find_tip = |line: &Line<'_>| with_one_dash(line).or_else(|| misplaced_secret(line));
    match words.iter().any(is_suspect).then(|| with_line(words, find_tip)).flatten() {
        Some(tip) => Err(Error::raw(ErrorKind::InvalidValue, format!("{tip}\n"))),
        None => Ok(()),
    }
}

/// Returns a tip if clap has accepted the command line, but not as it was meant. For example, clap
/// takes the second word of `auth status` for a path. Call this only after the command has failed.
pub fn tip_after_failure() -> Option<String> {
    with_line(&Vec::from_iter(env::args_os()), |line| {
        misunderstanding(line)
            .or_else(|| missing_kube_input(line))
            .or_else(|| input_after_key(line))
    })
}

/// Returns the arguments of the process, in the spelling that [`parse`] accepts.
pub fn accepted_words() -> Vec<OsString> {
    try_parse(env::args_os().collect()).0
}

/// Parses `words`. If clap refuses them, parses them again as cobra would read them. Returns the
/// words of the last attempt together with its result.
fn try_parse(words: Vec<OsString>) -> (Vec<OsString>, Result<Arguments, Error>) {
    let parsed = Arguments::try_parse_from(&words);
    if parsed.as_ref().is_err_and(Error::use_stderr)
        && let Some(new_words) = respelled(Arguments::command(), words.iter().cloned())
    {
        let parsed = Arguments::try_parse_from(&new_words);
        return (new_words, parsed);
    }
    (words, parsed)
}

/// Whether `words`, which ask for help, do so with `-h`.
fn asks_for_summary(words: &[OsString]) -> bool {
    let words = Vec::from_iter(words.iter().skip(1).map(|word| word.to_string_lossy()));
    let has_short_h =
        |word: &str| word.starts_with('-') && !word.starts_with("--") && word.contains('h');
    words.iter().all(|word| word != "--help") && words.iter().any(|word| has_short_h(word))
}

/// Returns the help for `-h` as an error of clap.
fn short_help(words: &[OsString], wrap: Wrap, is_requested: bool) -> Option<Error> {
    help_error(with_line(words, |line| summary(line, wrap)).into(), is_requested)
}

/// Returns the help `text` as an error of clap, which decides on colours. Help that the user has
/// not requested is a usage error.
fn help_error(text: StyledStr, is_requested: bool) -> Option<Error> {
    let stand_in = Command::new("etcdsnap").override_help(text).arg_required_else_help(true);
    stand_in
        .try_get_matches_from(["etcdsnap"].into_iter().chain(is_requested.then_some("-h")))
        .err()
}

/// Calls `read` with the [`Line`] of `words`, which begin with the name of the program.
fn with_line<T>(words: &[OsString], read: impl FnOnce(&Line<'_>) -> T) -> T {
    let mut program = documented().bin_name("etcdsnap");
    program.build();
    let words = words.iter().skip(1).map(|word| word.to_string_lossy().into_owned());
    read(&Line::new(&program, words.collect()))
}
