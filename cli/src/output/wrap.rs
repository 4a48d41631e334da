//! Wraps sentences to the width of the terminal.

use textwrap::{Options, WordSplitter, core::display_width};

use super::terminal::{Tone, coloured, columns, error_coloured, error_columns};

/// Wraps `text` to the width of standard output. `first` precedes the first line, and the other
/// lines are indented by its width. Without a width, as in a pipe, the text stays on one line.
/// Colours do not count towards the width.
pub fn wrapped(first: &str, text: &str) -> String {
    within(first, text, columns())
}

/// Formats a finding for standard output, wrapped and with its severity in colour.
pub fn finding_line(line: &str) -> String {
    indented_finding_line("", line)
}

/// Like [`finding_line`], with `indent` before the label.
pub fn indented_finding_line(indent: &str, line: &str) -> String {
    let (label, tone, text) = split_label(line);
    within(&format!("{indent}{}", coloured(label, tone)), text, columns())
}

/// Formats a line for standard error, wrapped and with its first word, such as `error`, in colour.
pub fn error_line(line: &str) -> String {
    let (label, tone, text) = split_label(line);
    within(&error_coloured(label, tone), text, error_columns())
}

/// Splits `line` into its label, such as `error: `, the tone of that label, and the rest. The label
/// is empty if the line has none.
fn split_label(line: &str) -> (&str, Tone, &str) {
    let labels = [
        ("error: ", Tone::Bad),
        ("damage: ", Tone::Bad),
        ("warning: ", Tone::Uneasy),
        ("note: ", Tone::Plain),
        ("rebuilt: ", Tone::Plain),
        ("left out: ", Tone::Plain),
        ("possible data loss: ", Tone::Plain),
        ("  ", Tone::Plain),
    ];
    let found = labels.into_iter().find(|(label, _)| line.starts_with(label));
    let (label, tone) = found.unwrap_or(("", Tone::Plain));
    let (label, rest) = line.split_at(label.len());
    (label, tone, rest)
}

/// Like [`wrapped`], with a given width.
pub fn within(first: &str, text: &str, columns: Option<usize>) -> String {
    // `textwrap` would drop `first` before an empty text.
    let Some(columns) = columns.filter(|_| !text.is_empty()) else {
        return format!("{first}{text}\n");
    };
    let indent = " ".repeat(display_width(first).min(columns / 2));
    // A word is never split, because it may be a path or a flag.
    let options = Options::new(columns)
        .initial_indent(first)
        .subsequent_indent(&indent)
        .break_words(false)
        .word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(text, options) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_at_words_and_go_on_under_the_first() {
        let text = "entry 19 is included: a client may know it";
        assert_eq!(within("  note: ", text, None), format!("  note: {text}\n"));
        let expected =
            "  note: entry 19 is\n        included: a\n        client may know\n        it\n";
        assert_eq!(within("  note: ", text, Some(24)), expected);
        assert_eq!(within("  note: ", "", Some(24)), "  note: \n");
        assert_eq!(within("", "use --data-dir", Some(12)), "use\n--data-dir\n");
        // A word that is wider than the terminal is not broken, because it may be a path.
        assert_eq!(within("", "a /var/lib/etcd/member b", Some(6)), "a\n/var/lib/etcd/member\nb\n");
        assert_eq!(
            within("\x1b[33mwarning\x1b[0m: ", "a b", Some(11)),
            "\x1b[33mwarning\x1b[0m: a\n     b\n"
        );
    }
}
