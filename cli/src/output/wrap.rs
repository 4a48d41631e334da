//! Wraps sentences to the width of the terminal.

use unicode_width::UnicodeWidthStr as _;

use super::terminal::{Tone, coloured, columns, error_coloured, error_columns};

/// Wraps `text` to the width of standard output. `first` precedes the first line, and the other lines are indented by
/// its width. Without a width, as in a pipe, the text stays on one line. Colours do not count towards the width.
pub fn wrapped(first: &str, text: &str) -> String {
    within(first, text, columns())
}

/// Formats a finding for standard output, wrapped and with its severity in colour.
pub fn finding_line(line: &str) -> String {
    indented_finding_line("", line)
}

pub fn indented_finding_line(indent: &str, line: &str) -> String {
    let (lead, tone, text) = parts(line);
    within(&format!("{indent}{}", coloured(lead, tone)), text, columns())
}

/// Formats a line for standard error, wrapped and with its first word, such as `error`, in colour.
pub fn error_line(line: &str) -> String {
    let (lead, tone, text) = parts(line);
    within(&error_coloured(lead, tone), text, error_columns())
}

/// Splits `line` into its first word, such as `error`, and the rest. Also returns the tone of that word.
fn parts(line: &str) -> (&str, Tone, &str) {
    let leads = [
        ("error: ", Tone::Bad),
        ("damage: ", Tone::Bad),
        ("warning: ", Tone::Uneasy),
        ("note: ", Tone::Plain),
        ("rebuilt: ", Tone::Plain),
        ("left out: ", Tone::Plain),
        ("possible data loss: ", Tone::Plain),
        ("  ", Tone::Plain),
    ];
    let found = leads.into_iter().find(|(lead, _)| line.starts_with(lead));
    let (lead, tone) = found.unwrap_or(("", Tone::Plain));
    let (lead, rest) = line.split_at(lead.len());
    (lead, tone, rest)
}

/// Like [`wrapped`], with a given width.
pub fn within(first: &str, text: &str, columns: Option<usize>) -> String {
    let Some(columns) = columns else { return format!("{first}{text}\n") };
    let indent = width(first).min(columns / 2);
    let mut out = first.to_owned();
    let mut used = width(first);
    let mut empty = true;
    for word in text.split(' ') {
        let wide = width(word);
        if !empty && used + 1 + wide > columns {
            out.push('\n');
            out.push_str(&" ".repeat(indent));
            used = indent;
            empty = true;
        }
        if !empty {
            out.push(' ');
            used += 1;
        }
        out.push_str(word);
        used += wide;
        empty = false;
    }
    out.push('\n');
    out
}

/// Returns the width of `text` in columns, without the escape sequences of colours.
pub(super) fn width(text: &str) -> usize {
    let mut parts = text.split('\x1b');
    let plain = parts.next().unwrap_or_default().width();
    plain
        + parts.map(|part| part.split_once('m').map_or(0, |(_, rest)| rest.width())).sum::<usize>()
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
        // A word that is wider than the terminal is not broken, because it may be a path.
        assert_eq!(within("", "a /var/lib/etcd/member b", Some(6)), "a\n/var/lib/etcd/member\nb\n");
        assert_eq!(
            within("\x1b[33mwarning\x1b[0m: ", "a b", Some(11)),
            "\x1b[33mwarning\x1b[0m: a\n     b\n"
        );
    }
}
