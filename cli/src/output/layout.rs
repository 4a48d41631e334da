//! Lays out answers that give a verdict. Their order is always the verdict, the causes, the
//! notices, the details, and the next step.

use std::sync::atomic::{AtomicBool, Ordering};

use textwrap::core::display_width;

use super::{
    notices::held_rows,
    terminal::{Tone, coloured, columns, error_columns},
    wrap::{within, wrapped},
};

/// The height of a usual terminal.
const SCREEN_ROWS: usize = 24;
/// The number of names or lines that a list has without `--verbose`.
pub const LISTED: usize = 3;

/// Whether `--verbose` was passed. This is global because nearly every function that prints needs
/// it.
static VERBOSE: AtomicBool = AtomicBool::new(false);

pub fn set_verbose(is_verbose: bool) {
    VERBOSE.store(is_verbose, Ordering::Relaxed);
}

/// Whether to print alternatives, counters that are zero, and notes that need no action. Warnings
/// are printed in any case.
pub fn is_verbose() -> bool {
    VERBOSE.load(Ordering::Relaxed)
}

/// The first line of an answer.
#[derive(Default)]
pub struct Verdict {
    /// The words that a long answer repeats at its end.
    pub title: String,
    pub line: String,
}

impl Verdict {
    /// Creates a verdict such as `RECOVERED: 228 keys`.
    pub fn new(title: &str, tone: Tone, summary: &str) -> Self {
        Self { title: coloured(title, tone), line: verdict_line(title, tone, summary) }
    }
}

/// An answer that gives a verdict on its inputs. Each text consists of whole lines.
#[derive(Default)]
pub struct Judgement {
    pub verdict: Verdict,
    pub causes: String,
    pub details: String,
    pub next: String,
}

impl Judgement {
    /// Returns whether the answer fits a screen, together with the notices that precede it.
    pub fn fits_screen(&self) -> bool {
        let texts = [&self.verdict.line, &self.causes, &self.details, &self.next];
        held_rows() + texts.iter().map(|it| it.lines().count()).sum::<usize>() <= SCREEN_ROWS
    }

    /// Returns the text, and the offset in it at which the notices belong.
    pub fn render(self) -> (String, usize) {
        let fits_screen = self.fits_screen();
        let Self { verdict, causes, details, next } = self;
        let head = verdict.line + &causes;

        // The verdict has scrolled away by the end of a long answer, so its title is repeated.
        let title = verdict.title;
        let tail = match next.lines().count() {
            _ if fits_screen || title.is_empty() => next,
            0 | 1 => format!("{title}: see the details above.\n{next}"),
            _ if next.contains("  1. ") => format!("{next}{title}: begin with step 1.\n"),
            _ => format!("{next}{title}: see the details and commands above.\n"),
        };
        (format!("{head}{details}{tail}"), head.len())
    }
}

/// Formats a line such as `RECOVERED: 228 keys`.
pub fn verdict_line(verdict: &str, tone: Tone, summary: &str) -> String {
    hanging(&format!("{}: {summary}", coloured(verdict, tone)))
}

/// Wraps `text` with a hanging indent: all lines but the first are indented.
pub fn hanging(text: &str) -> String {
    const INDENT: &str = "  ";
    wrapped(INDENT, text).split_off(INDENT.len())
}

/// Joins `names`. Without `--verbose`, only the first are listed, with the number of the others.
pub fn name_list(names: &[String]) -> String {
    match names.split_at_checked(LISTED) {
        Some((listed, rest)) if !rest.is_empty() && !is_verbose() => {
            format!("{} and {} more", listed.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

/// Formats two alternatives as a table. Each row has a label, and a text for each alternative.
pub fn side_by_side(rows: &[(&str, [String; 2])]) -> String {
    const MAX_WIDTH: usize = 100;
    const GAP: usize = 2;

    let label_width = rows.iter().map(|(label, _)| label.len()).max().unwrap_or_default() + GAP;
    let total_width = columns().map_or(MAX_WIDTH, |columns| columns.min(MAX_WIDTH));
    let cell_width = total_width.saturating_sub(label_width + GAP) / 2;

    let mut text = String::new();
    for (label, cells) in rows {
        let [left, right] = cells.each_ref().map(|cell| within("", cell, Some(cell_width)));
        let height = left.lines().count().max(right.lines().count());
        let (mut left, mut right) = (left.lines(), right.lines());
        for row in 0..height {
            let label = if row == 0 { label } else { "" };
            let (left, right) = (left.next().unwrap_or_default(), right.next().unwrap_or_default());
            let padding = " ".repeat(cell_width.saturating_sub(display_width(left)) + GAP);
            text += format!("{label:label_width$}{left}{padding}{right}").trim_end();
            text.push('\n');
        }
    }
    text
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
pub fn error_command_line(prefix: &str, command: &str) -> String {
    command_within(prefix, command, error_columns())
}

/// Formats a shell command after `prefix`. On a terminal, a long command continues on further
/// lines, with a backslash, so that it can still be pasted. In a pipe, it stays on one line.
pub fn command_line(prefix: &str, command: &str) -> String {
    command_within(prefix, command, columns())
}

/// Like [`command_line`], for a terminal with this number of `columns`.
pub(super) fn command_within(prefix: &str, command: &str, columns: Option<usize>) -> String {
    let Some(columns) =
        columns.filter(|columns| display_width(prefix) + display_width(command) > *columns)
    else {
        return format!("{prefix}{command}\n");
    };

    let indent = " ".repeat((display_width(prefix) + 2).min(columns / 4));
    let mut lines = prefix.to_owned();
    let mut line_width = display_width(prefix);
    for (index, part) in split_before_flags(command).into_iter().enumerate() {
        if index > 0 && line_width + display_width(part) + "  \\".len() > columns {
            lines += &format!(" \\\n{indent}");
            line_width = indent.len();
        } else if index > 0 {
            lines.push(' ');
            line_width += 1;
        }
        lines += part;
        line_width += display_width(part);
    }
    lines + "\n"
}

/// Splits `command` at each space that stands before a flag, unless that space is quoted, escaped
/// or in a comment.
fn split_before_flags(command: &str) -> Vec<&str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    let mut quote = None;
    let mut characters = command.char_indices();
    while let Some((offset, character)) = characters.next() {
        match (character, quote) {
            // `$` stands for the quotes `$'…'`, in which a backslash escapes the next character.
            ('\\', None | Some('"' | '$')) => drop(characters.next()),
            ('\'', None) if command[..offset].ends_with('$') => quote = Some('$'),
            ('\'' | '"', None) => quote = Some(character),
            ('\'', Some('\'' | '$')) | ('"', Some('"')) => quote = None,
            (' ', None) if command[offset..].starts_with(" #") => break,
            (' ', None) if command[offset..].starts_with(" -") => {
                parts.push(&command[start..offset]);
                start = offset + 1;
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
