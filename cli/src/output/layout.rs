//! The parts that every answer for people is made of, in this order: the verdict, the cause, the facts that matter, and one next step.

use std::sync::atomic::{AtomicBool, Ordering};

use super::{
    terminal::{Tone, coloured, columns, error_columns},
    wrap::{width, wrapped},
};

/// Whether `--verbose` was passed. This is global because nearly every function that prints needs it.
static VERBOSE: AtomicBool = AtomicBool::new(false);

pub fn set_verbose(is_verbose: bool) {
    VERBOSE.store(is_verbose, Ordering::Relaxed);
}

/// Whether to print alternatives, counters that are zero, and notes that need no action. Warnings are printed in any case.
pub fn is_verbose() -> bool {
    VERBOSE.load(Ordering::Relaxed)
}

/// Formats the first line of an answer, such as `RECOVERED: 228 keys`.
pub fn verdict_line(verdict: &str, tone: Tone, summary: &str) -> String {
    wrapped(&format!("{}: ", coloured(verdict, tone)), summary)
}

/// Formats labelled facts as indented lines whose values begin in one column.
pub fn fact_lines(facts: &[(&str, String)]) -> String {
    let label_width = facts.iter().map(|(label, _)| label.len() + 1).max().unwrap_or_default();
    let mut lines = String::new();
    for (label, value) in facts {
        lines += &wrapped(&format!("  {:label_width$}  ", format!("{label}:")), value);
    }
    lines
}

/// Formats the command that the user should run next.
pub fn next_line(command: &str) -> String {
    command_line("next: ", command)
}

/// Like [`command_line`], for standard error.
pub fn error_command_line(first: &str, command: &str) -> String {
    command_within(first, command, error_columns())
}

/// Formats a shell command after `first`. On a terminal, a long command continues on further lines, with a backslash, so that it can
/// still be pasted. In a pipe, it stays on one line.
pub fn command_line(first: &str, command: &str) -> String {
    command_within(first, command, columns())
}

/// Like [`command_line`], for a terminal with this number of `columns`.
pub(super) fn command_within(first: &str, command: &str, columns: Option<usize>) -> String {
    let Some(columns) = columns.filter(|columns| width(first) + width(command) > *columns) else {
        return format!("{first}{command}\n");
    };
    let indent = " ".repeat((width(first) + 2).min(columns / 4));
    let mut lines = first.to_owned();
    let mut used = width(first);
    for (number, part) in split_before_flags(command).into_iter().enumerate() {
        if number > 0 && used + width(part) + "  \\".len() > columns {
            lines += &format!(" \\\n{indent}");
            used = indent.len();
        } else if number > 0 {
            lines.push(' ');
            used += 1;
        }
        lines += part;
        used += width(part);
    }
    lines + "\n"
}

/// Splits `command` at each space that stands before a flag, unless that space is quoted, escaped or in a comment.
fn split_before_flags(command: &str) -> Vec<&str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    let mut quote = None;
    let mut characters = command.char_indices();
    while let Some((at, character)) = characters.next() {
        match (character, quote) {
            // `$` stands for the quotes `$'…'`, in which a backslash escapes the next character.
            ('\\', None | Some('"' | '$')) => drop(characters.next()),
            ('\'', None) if command[..at].ends_with('$') => quote = Some('$'),
            ('\'' | '"', None) => quote = Some(character),
            ('\'', Some('\'' | '$')) | ('"', Some('"')) => quote = None,
            (' ', None) if command[at..].starts_with(" #") => break,
            (' ', None) if command[at..].starts_with(" -") => {
                parts.push(&command[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&command[start..]);
    parts
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_long_command_wraps_before_its_flags() {
        let command = "etcd --name m1 --data-dir practice/new --initial-cluster m1=http://a:2380";
        assert_eq!(command_within("  ", command, None), format!("  {command}\n"));
        assert_eq!(command_within("  ", command, Some(80)), format!("  {command}\n"));
        let expected =
            "  etcd --name m1 --data-dir practice/new \\\n    --initial-cluster m1=http://a:2380\n";
        assert_eq!(command_within("  ", command, Some(50)), expected);
    }

    #[test]
    fn a_shell_reads_the_same_words_from_a_wrapped_command() {
        let command = r#"printf '[%s]' -a 'b --c' --d "e\" -f" g\ -h -i $'j\' -k' 'l\' -m # n -o"#;
        let run = |script: &str| Command::new("bash").args(["-c", script]).output().unwrap().stdout;
        let wrapped = command_within("", command, Some(10));
        assert_eq!(wrapped.lines().count(), 5, "{wrapped}");
        assert_eq!(run(&wrapped), run(command));
    }
}
