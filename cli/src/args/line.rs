//! Reads a command line that the parser may refuse, so that the help and the errors can tell what
//! it is about.

use std::ops::Range;

use clap::{Arg, Command};

/// A command line, split into the names of its command and the other words.
#[derive(Clone)]
pub(super) struct Line<'p> {
    /// The whole tree of commands, which must be built.
    pub(super) program: &'p Command,
    /// The innermost command that the line names.
    pub(super) command: &'p Command,
    /// The words that name the command, such as `kube` and `get`.
    pub(super) names: Vec<String>,
    /// The flags and operands, in the order in which they were typed.
    pub(super) rest: Vec<String>,
}

/// A flag in [`Line::rest`].
pub(super) struct GivenFlag {
    /// Its name as it was typed, with the dashes.
    pub(super) name: String,
    pub(super) value: Option<String>,
    /// The indexes of the words that hold the flag and its value.
    pub(super) words: Range<usize>,
}

impl<'p> Line<'p> {
    /// Reads the `words` after the name of the program.
    pub(super) fn new(program: &'p Command, words: Vec<String>) -> Self {
        let mut line = Self { program, command: program, names: Vec::new(), rest: words };
        while let Some(&(index, word)) = line.operands().first()
            && let Some(subcommand) = line.command.find_subcommand(word).filter(|_| word != "help")
        {
            line.names.push(line.rest.remove(index));
            line.command = subcommand;
        }
        line
    }

    /// The command's name, such as `kube get`.
    pub(super) fn name(&self) -> String {
        self.names.join(" ")
    }

    /// The command's name without etcdctl's `snapshot` before it.
    pub(super) fn verb(&self) -> String {
        self.name().trim_start_matches("snapshot ").to_owned()
    }

    /// The command's definition of the flag `name`, such as `--rev` or `-n`.
    pub(super) fn flag(&self, name: &str) -> Option<&'p Arg> {
        flag_of(self.command, name)
    }

    /// The first use of the flag with one of these `names`.
    pub(super) fn given(&self, names: &[&str]) -> Option<GivenFlag> {
        self.split().0.into_iter().find(|flag| names.contains(&flag.name.as_str()))
    }

    /// Returns the words that are neither flags nor their values, each with its index in
    /// [`Self::rest`].
    pub(super) fn operands(&self) -> Vec<(usize, &str)> {
        self.split().1
    }

    /// Returns the flags and the operands. A flag that no command has is taken to have no value.
    pub(super) fn split(&self) -> (Vec<GivenFlag>, Vec<(usize, &str)>) {
        split(&self.rest, |name| {
            // Another command's definition stands in for a missing one.
            let elsewhere =
                || commands(self.program).into_iter().find_map(|(_, it)| flag_of(it, name));
            self.flag(name).or_else(elsewhere).map_or(ValueKind::Absent, ValueKind::of)
        })
    }
}

/// What a flag takes as its value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueKind {
    /// The flag needs no value.
    Absent,
    /// A word that is not a flag. Unlike cobra, we never take `--dry-run` for the name of a
    /// directory.
    PlainWord,
    /// Any word, even one that begins with a dash, such as `-5m`.
    AnyWord,
}

impl ValueKind {
    pub(super) fn of(flag: &Arg) -> Self {
        match (needs_value(flag), flag.is_allow_hyphen_values_set()) {
            (false, _) => Self::Absent,
            (true, false) => Self::PlainWord,
            (true, true) => Self::AnyWord,
        }
    }
}

/// Splits `words` into flags, and operands with their indexes. `value_kind` gets the name of a flag
/// with its dashes. All words after `--` are operands.
pub(super) fn split(
    words: &[String],
    value_kind: impl Fn(&str) -> ValueKind,
) -> (Vec<GivenFlag>, Vec<(usize, &str)>) {
    let (mut flags, mut operands) = (Vec::new(), Vec::new());
    let mut words = words.iter().map(String::as_str).enumerate().peekable();
    while let Some((index, word)) = words.next() {
        if word == "--" {
            operands.extend(words);
            break;
        }
        if !is_flag(word) {
            operands.push((index, word));
            continue;
        }
        let (name, attached_value) = match word.split_at_checked(2) {
            Some(("--", _)) => {
                word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)))
            }
            Some((name, rest)) if !rest.is_empty() && value_kind(name) != ValueKind::Absent => {
                (name, Some(rest.trim_prefix('=')))
            }
            _ => (word, None),
        };
        let next_word = match (attached_value, value_kind(name)) {
            (None, ValueKind::AnyWord) => words.next(),
            (None, ValueKind::PlainWord) => words.next_if(|(_, next_word)| !is_flag(next_word)),
            _ => None,
        };
        let value = attached_value.or(next_word.map(|(_, value)| value)).map(str::to_owned);
        let end = next_word.map_or(index, |(last, _)| last) + 1;
        flags.push(GivenFlag { name: name.to_owned(), value, words: index..end });
    }
    (flags, operands)
}

/// Whether `word` looks like a flag. A single dash is an operand, which means standard input or
/// output.
pub(super) fn is_flag(word: &str) -> bool {
    word.len() > 1 && word.starts_with('-')
}

pub(super) fn needs_value(flag: &Arg) -> bool {
    flag.get_num_args().is_some_and(|range| range.min_values() > 0)
}

/// Finds the flag `name` of `command` by its long name, an alias or its short name, with the
/// dashes.
pub(super) fn flag_of<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    command.get_arguments().find(|flag| match name.strip_prefix("--") {
        Some(long) => {
            let aliases = flag.get_all_aliases().unwrap_or_default();
            flag.get_long() == Some(long) || aliases.contains(&long)
        }
        None => flag.get_short().is_some_and(|short| name == format!("-{short}")),
    })
}

/// Returns all commands below `parent`, each with its whole name, such as `kube get`.
pub(super) fn commands(parent: &Command) -> Vec<(String, &Command)> {
    let mut found = Vec::new();
    for command in parent.get_subcommands().filter(|command| command.get_name() != "help") {
        let name = command.get_name();
        found.push((name.to_owned(), command));
        found.extend(
            commands(command)
                .into_iter()
                .map(|(inner_name, inner)| (format!("{name} {inner_name}"), inner)),
        );
    }
    found
}
