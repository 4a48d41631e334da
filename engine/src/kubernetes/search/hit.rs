//! What a search of one value finds.

use std::ops::Range;

use crate::base::text::visible;

/// Bytes of a line that are shown on each side of a match.
const AROUND: usize = 60;
/// Bytes of a match that are shown.
const LONGEST: usize = 200;

/// A line that matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hit {
    /// The path to the text, with ` > ` before each layer of packing.
    pub field: String,
    /// `None` if it may be secret.
    pub text: Option<String>,
    /// Where the match, or the base64 that has it, begins in the outermost text.
    pub offset: usize,
}

/// The result for one value.
#[derive(Debug, Default)]
pub(crate) struct Searched {
    pub hits: Vec<Hit>,
    /// The first reason why a part was not searched.
    pub unopened: Option<String>,
    /// Whether that reason is the encryption of an API server.
    pub is_encrypted: bool,
}

/// Whether a line ends here. Among binary bytes, each piece of text is a line.
pub(super) fn ends_line(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r' | 0)
}

/// The part of its line around a match, safe for a terminal, and where that part ends.
pub(super) fn excerpt(bytes: &[u8], found: Range<usize>) -> (String, usize) {
    let last = found.end.min(found.start + LONGEST);
    let before = bytes[..found.start].iter().rev().take(AROUND).take_while(|it| !ends_line(it));
    let after = bytes[last..].iter().take(AROUND).take_while(|it| !ends_line(it));
    let (mut start, mut end) = (found.start - before.count(), last + after.count());
    let is_within_letter = |at: &usize| bytes.get(*at).is_some_and(|byte| byte >> 6 == 2);
    start += (start..found.start).take_while(is_within_letter).count();
    end += (end..end + 3).take_while(is_within_letter).count();
    let cut = |next: Option<&u8>| if next.is_none_or(ends_line) { "" } else { "…" };
    let text = visible(bytes[start..end].trim_ascii());
    (format!("{}{text}{}", cut(bytes[..start].last()), cut(bytes.get(end))), end.max(found.end))
}
