//! Recognises common mistakes in a command line, and says how to fix them.
//!
//! Start reading at [`mistake`]. Each rule finds one kind of mistake, and corrects it if it can. The corrected line then goes through the
//! rules again, because one line often has several mistakes. These rules only see lines that have failed, so they never change the meaning
//! of a line that works. A corrected line is only printed, and never run.

mod accepted;
mod commands;
mod effects;
mod examples;
mod flags;
mod operands;
mod values;

use std::{env, ffi::OsString};

use clap::{
    CommandFactory as _, Error,
    error::{ContextKind, ErrorKind},
};

pub(super) use self::examples::nearest_examples;
use super::{
    Arguments,
    line::{Line, is_flag},
    parse::attempt,
};

/// Stands for the input in a line that has none.
const PLACEHOLDER: &str = "FILE-OR-DATA-DIR";
/// A line with more mistakes than this is not corrected.
const MAX_MISTAKES: usize = 6;

/// What is wrong with the command line.
#[derive(Debug, Default)]
pub struct Mistake {
    /// One sentence for each mistake, with its fix.
    pub sentences: Vec<String>,
    /// Whether the command's own error may be the better explanation.
    pub is_guess: bool,
    /// The corrected words after the name of the program, in a spelling that the parser accepts. They may contain secrets.
    pub corrected: Option<Vec<OsString>>,
    /// The general form of the command, if the user's intent is unclear.
    pub usage: Option<String>,
    /// Command lines that show the right form, if the line could not be corrected.
    pub examples: Vec<String>,
}

impl Mistake {
    /// Offers the `words` of a guessed `line`, but only in a form that can do no harm.
    fn offer_guess(&mut self, line: &Line<'_>, mut words: Vec<OsString>) {
        let changes_data = effects::changes_data(line);
        if effects::overwrites_file(line) || (changes_data && line.flag("--dry-run").is_none()) {
            self.usage = usage_of(line);
            self.examples = nearest_examples(line);
            return;
        }

        if changes_data {
            let end_of_flags = words.iter().position(|word| word == "--").unwrap_or(words.len());
            words.insert(end_of_flags, "--dry-run".into());
        }
        self.corrected = Some(words);
    }

    /// Whether the user has to fill in a part of the corrected line.
    pub fn has_placeholder(&self) -> bool {
        self.corrected.iter().flatten().any(|word| word == PLACEHOLDER)
    }
}

/// What one rule has found.
#[derive(Default)]
struct Advice {
    sentence: String,
    notes: Vec<String>,
    is_guess: bool,
    /// Whether the correction changes only how the same request is written.
    is_spelling: bool,
    corrected: Option<Vec<String>>,
    usage: Option<String>,
    examples: Vec<String>,
}

impl Advice {
    fn new(sentence: impl Into<String>) -> Self {
        Self { sentence: sentence.into(), ..Self::default() }
    }

    fn corrected(self, words: Vec<String>) -> Self {
        Self { corrected: Some(words), ..self }
    }

    fn respelt(self, words: Vec<String>) -> Self {
        Self { is_spelling: true, ..self.corrected(words) }
    }

    /// Adds the examples from the help of the command in `line`.
    fn with_examples_of(self, line: &Line<'_>) -> Self {
        Self { examples: nearest_examples(line), ..self }
    }
}

/// Looks for mistakes in the command line of the process. Call it only after the parser or the command has failed.
pub fn mistake() -> Option<Mistake> {
    let words = env::args_os().skip(1).map(|word| word.into_string().ok());
    let mut words: Vec<String> = words.collect::<Option<_>>()?;
    let mut program = Arguments::command();
    program.build();
    let mut mistake = Mistake::default();
    let mut guesses_intent = false;
    for round in 0..MAX_MISTAKES {
        let line = Line::new(&program, words.clone());
        if round > 0 && may_have_stray_secret(&line) {
            break;
        }
        let (accepted, parsed) = parsed(&words);
        let Some(advice) = advice(&line, parsed.as_ref().err()) else {
            match parsed.map(|it| it.connection.decide(&it.command)) {
                _ if round == 0 => return None,
                Ok(Ok(_)) if guesses_intent => mistake.offer_guess(&line, accepted),
                Ok(Ok(_)) => mistake.corrected = Some(accepted),
                Ok(Err(refusal)) => mistake.sentences.push(refusal.to_string()),
                Err(error) if !error.use_stderr() => {}
                Err(_) => mistake.examples = nearest_examples(&line),
            }
            break;
        };
        guesses_intent |= !advice.is_spelling;
        mistake.is_guess |= round == 0 && advice.is_guess;
        if !mistake.sentences.contains(&advice.sentence) {
            mistake.sentences.push(advice.sentence);
        }
        mistake.sentences.extend(advice.notes);
        mistake.examples = advice.examples;
        mistake.usage = advice.usage;
        let Some(corrected) = advice.corrected else { break };
        words = corrected;
    }
    Some(mistake)
}

fn usage_of(line: &Line<'_>) -> Option<String> {
    let usage = line.command.clone().render_usage().to_string();
    Some(usage.lines().next()?.strip_prefix("Usage: ")?.to_owned())
}

/// Parses the `words` after the name of the program. Also returns them as the parser has read them.
fn parsed(words: &[String]) -> (Vec<OsString>, Result<Arguments, Error>) {
    let all = ["etcdsnap"].into_iter().chain(words.iter().map(String::as_str));
    let (accepted, parsed) = attempt(all.map(OsString::from).collect());
    (accepted.into_iter().skip(1).collect(), parsed)
}

/// Applies the first rule that fits. The parser's `error` is missing if the parser accepts the line.
fn advice(line: &Line<'_>, error: Option<&Error>) -> Option<Advice> {
    if error.is_none_or(Error::use_stderr)
        && let Some(advice) = operands::data_dir_as_output(line)
    {
        return Some(advice);
    }
    let of_any_line = || {
        flags::with_one_dash(line)
            .or_else(|| commands::as_flag(line))
            .or_else(|| commands::of_other_tool(line))
            .or_else(|| commands::for_kubernetes(line))
    };
    let Some(error) = error else {
        let is_read = line.operands().first().is_some_and(|(_, first)| operands::is_input(first));
        let misplaced = if is_read {
            flags::with_one_dash(line)
                .or_else(|| operands::input_misspelt(line))
                .map(|advice| Advice { is_guess: true, ..advice })
        } else {
            of_any_line().or_else(|| operands::misplaced(line))
        };
        return misplaced.or_else(|| accepted::advice(line));
    };
    if !error.use_stderr() {
        return None;
    }
    let culprit = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    of_any_line().or_else(|| match error.kind() {
        ErrorKind::InvalidSubcommand => commands::misplaced(line),
        ErrorKind::MissingSubcommand => commands::version(line),
        ErrorKind::UnknownArgument if line.command.has_subcommands() => {
            commands::misplaced(line).or_else(|| flags::unknown(line, &culprit))
        }
        ErrorKind::UnknownArgument if is_flag(&culprit) => {
            values::negative(line, &culprit).or_else(|| flags::unknown(line, &culprit))
        }
        ErrorKind::ArgumentConflict => values::conflict(line, error),
        ErrorKind::TooManyValues => values::of_switch(line, &culprit),
        ErrorKind::UnknownArgument => operands::surplus(line),
        ErrorKind::MissingRequiredArgument => operands::missing(line, error),
        ErrorKind::InvalidValue | ErrorKind::ValueValidation if is_flag(&culprit) => {
            let long = culprit.split([' ', '[']).next()?;
            flags::wrong_value(line, long).or_else(|| values::not_a_number(line, long, error))
        }
        ErrorKind::ValueValidation => {
            operands::input_last(line).or_else(|| values::not_a_number(line, &culprit, error))
        }
        _ => None,
    })
}

/// Whether an operand may be a password or a passphrase that was meant for the flag before it. No message may repeat such a line.
fn may_have_stray_secret(line: &Line<'_>) -> bool {
    let (flags, operands) = line.split();
    flags.iter().any(|flag| {
        let is_followed = operands.iter().any(|(at, _)| *at == flag.words.end);
        match flag.name.as_str() {
            "--passphrase" => is_followed || flag.value.is_some(),
            "--user" | "--password" => is_followed,
            _ => false,
        }
    })
}

/// Whether the list of `words`, which are separated by spaces, contains `word`.
fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|one| one == word)
}
