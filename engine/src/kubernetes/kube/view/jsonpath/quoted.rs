//! Parses quoted texts, with Go's escapes.

use super::{super::Error, parse::syntax_error};

/// Parses the quoted text at the beginning of `text`. Also returns the rest after the closing
/// quote.
pub(super) fn unquote(text: &str) -> Result<(String, &str), Error> {
    let mut chars = text.chars();
    let quote = chars.next();
    let mut value = String::new();
    loop {
        match chars.next() {
            None | Some('\n') => return Err(syntax_error(text, "an unclosed quote")),
            c if c == quote => return Ok((value, chars.as_str())),
            Some('\\') => value.push(
                parse_escape(&mut chars).ok_or_else(|| syntax_error(text, "an unknown escape"))?,
            ),
            Some(c) => value.push(c),
        }
    }
}

/// Returns the first position of `wanted` outside of quotes.
pub(super) fn find_unquoted(text: &str, wanted: char) -> Option<usize> {
    let mut quote = None;
    let mut is_escaped = false;
    text.find(|c: char| {
        let is_found = c == wanted && quote.is_none();
        match quote {
            _ if is_escaped => {}
            None if matches!(c, '"' | '\'') => quote = Some(c),
            Some(open) if open == c => quote = None,
            _ => {}
        }
        is_escaped = c == '\\' && !is_escaped;
        is_found
    })
}

/// Returns the character for an escape, whose backslash was already read.
fn parse_escape(chars: &mut std::str::Chars<'_>) -> Option<char> {
    let digits = match chars.next()? {
        'n' => return Some('\n'),
        't' => return Some('\t'),
        'r' => return Some('\r'),
        'a' => return Some('\u{7}'),
        'b' => return Some('\u{8}'),
        'v' => return Some('\u{b}'),
        'f' => return Some('\u{c}'),
        c @ ('\\' | '"' | '\'') => return Some(c),
        'x' => 2,
        'u' => 4,
        'U' => 8,
        _ => return None,
    };
    let code = (0..digits)
        .try_fold(0_u32, |code, _| code.checked_mul(16)?.checked_add(chars.next()?.to_digit(16)?));
    char::from_u32(code?)
}
