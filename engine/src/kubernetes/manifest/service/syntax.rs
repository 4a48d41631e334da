//! Splits a systemd unit into lines and words. Source: `systemd.syntax(7)`.

use std::ops::Range;

/// Returns the byte ranges of the lines of `text` that are not comments. A backslash at the end
/// continues a line.
pub(super) fn lines(text: &str) -> Vec<Range<usize>> {
    let (mut lines, mut line_start, mut offset) = (Vec::new(), None, 0);
    for line in text.split_inclusive('\n') {
        let (start, content) = (offset + (line.len() - line.trim_start().len()), line.trim());
        offset += line.len();
        if content.starts_with(['#', ';']) || (content.is_empty() && line_start.is_none()) {
            continue;
        }
        let first = *line_start.get_or_insert(start);
        if !content.ends_with('\\') || offset == text.len() {
            lines.push(first..(start + content.len()).min(text.len()).max(first));
            line_start = None;
        }
    }
    lines
}

/// Splits the part `within` of `text` into words without their quotes, each with its byte range in
/// `text`.
pub(super) fn words(text: &str, within: Range<usize>) -> Vec<(String, Range<usize>)> {
    let mut words: Vec<(String, Range<usize>)> = Vec::new();
    let (mut quote, mut in_word) = (None, false);
    let part = text.get(within.clone()).unwrap_or_default();
    let mut chars = part.char_indices().peekable();
    while let Some((offset, mut ch)) = chars.next() {
        let is_escaped =
            ch == '\\' && chars.peek().is_some_and(|(_, next)| !matches!(next, '\n' | '\r'));
        if ch == '\n'
            && part.get(offset..).is_some_and(|rest| rest.trim_start().starts_with(['#', ';']))
        {
            // Skip a comment between continued lines.
            while chars.next_if(|(_, next)| *next != '\n').is_some() {}
        }
        if is_escaped {
            ch = chars.next().map_or(ch, |(_, next)| next);
        } else if ch == '\\' || (ch.is_whitespace() && quote.is_none()) {
            in_word &= quote.is_some();
            continue;
        }

        if !in_word {
            words.push((String::new(), within.start + offset..within.start + offset));
            in_word = true;
        }
        let Some((word, place)) = words.last_mut() else { continue };
        place.end = within.start + chars.peek().map_or(part.len(), |(next, _)| *next);
        match (quote, ch) {
            (None, '"' | '\'') if !is_escaped => quote = Some(ch),
            (Some(opening), _) if opening == ch && !is_escaped => quote = None,
            _ => word.push(ch),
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
