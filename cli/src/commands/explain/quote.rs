//! Cuts the words of a known message out of a line, exactly as the log has them.

use std::ops::Range;

/// Returns the text of `line` that matches `parts`, with `…` between the parts.
pub fn quote(line: &[u8], parts: &[String]) -> String {
    let line = String::from_utf8_lossy(line);
    let mut rest = &*line;
    let mut quoted = Vec::new();
    for part in parts {
        if let Some(range) = find_literally(rest, part).or_else(|| find_escaped(rest, part)) {
            quoted.push(&rest[range.clone()]);
            rest = &rest[range.end..];
        }
    }
    quoted.join("…")
}

fn find_literally(text: &str, part: &str) -> Option<Range<usize>> {
    let start = text.to_ascii_lowercase().find(part)?;
    Some(start..start + part.len())
}

/// Finds `part` in `text`, ignoring the quotes, backslashes and spaces that JSON and pasting
/// change.
fn find_escaped(text: &str, part: &str) -> Option<Range<usize>> {
    let is_stable =
        |letter: &char| letter.is_ascii_graphic() && !matches!(letter, '\\' | '"' | '\'');

    // Blank out JSON's escape for an apostrophe, so that the offsets stay those of `text`.
    let same_length = text.replace("\\u0027", "      ").to_ascii_lowercase();
    let stable = same_length.char_indices().filter(|(_, letter)| is_stable(letter));
    let (offsets, letters): (Vec<usize>, String) = stable.unzip();

    let wanted = String::from_iter(part.chars().filter(is_stable));
    let found = &offsets[letters.find(&wanted)?..][..wanted.len()];
    Some(*found.first()?..found.last()? + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quote_keeps_the_case_and_the_escapes_of_the_log() {
        let parts = ["cannot open \"db\" at".to_owned(), "denied".to_owned()];
        let line = br#"{"msg":"Cannot  open \"db\" at /x: DENIED"}"#;
        assert_eq!(quote(line, &parts), r#"Cannot  open \"db\" at…DENIED"#);
    }
}
