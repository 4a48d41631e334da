//! The lines and words of a systemd unit. Source: `systemd.syntax(7)`.

use std::ops::Range;

/// The lines of `text` that are no comments, with their places. A backslash at the end continues a line.
pub(super) fn lines(text: &str) -> Vec<Range<usize>> {
    let (mut lines, mut open, mut at) = (Vec::new(), None, 0);
    for line in text.split_inclusive('\n') {
        let (start, content) = (at + (line.len() - line.trim_start().len()), line.trim());
        at += line.len();
        if content.starts_with(['#', ';']) || (content.is_empty() && open.is_none()) {
            continue;
        }
        let first = *open.get_or_insert(start);
        if !content.ends_with('\\') || at == text.len() {
            lines.push(first..(start + content.len()).min(text.len()).max(first));
            open = None;
        }
    }
    lines
}

/// Splits the part `within` of `text` into words without their quotes, each with its place.
pub(super) fn words(text: &str, within: Range<usize>) -> Vec<(String, Range<usize>)> {
    let mut words: Vec<(String, Range<usize>)> = Vec::new();
    let (mut quote, mut is_open) = (None, false);
    let part = text.get(within.clone()).unwrap_or_default();
    let mut letters = part.char_indices().peekable();
    while let Some((at, mut letter)) = letters.next() {
        let is_escaped =
            letter == '\\' && letters.peek().is_some_and(|(_, next)| !matches!(next, '\n' | '\r'));
        if letter == '\n'
            && part.get(at..).is_some_and(|rest| rest.trim_start().starts_with(['#', ';']))
        {
            // A comment between continued lines.
            while letters.next_if(|(_, next)| *next != '\n').is_some() {}
        }
        if is_escaped {
            letter = letters.next().map_or(letter, |(_, next)| next);
        } else if letter == '\\' || (letter.is_whitespace() && quote.is_none()) {
            is_open &= quote.is_some();
            continue;
        }
        if !is_open {
            words.push((String::new(), within.start + at..within.start + at));
            is_open = true;
        }
        let Some((word, place)) = words.last_mut() else { continue };
        place.end = within.start + letters.peek().map_or(part.len(), |(next, _)| *next);
        match (quote, letter) {
            (None, '"' | '\'') if !is_escaped => quote = Some(letter),
            (Some(open), _) if open == letter && !is_escaped => quote = None,
            _ => word.push(letter),
        }
    }
    words
}

/// Whether `assignment` ends in what a shell would take for a comment.
pub(super) fn has_trailing_comment(assignment: &str) -> bool {
    let mut later_words = words(assignment, 0..assignment.len()).into_iter().skip(1);
    later_words.any(|(_, place)| assignment[place].starts_with('#'))
}

/// Puts `text` in double quotes, unless it needs none.
pub(super) fn quoted(text: &str) -> String {
    if !text.is_empty()
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@%+[]".contains(c))
    {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
