//! The result of searching one value, and the excerpts that show its matches.

use std::ops::Range;

use crate::base::text::visible;

/// Bytes of a line that are shown on each side of a match.
const CONTEXT_BYTES: usize = 60;
/// Bytes of a match that are shown.
const MAX_MATCH_BYTES: usize = 200;

/// A line that matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hit {
    /// The path to the text, with ` > ` before each layer of packing.
    pub field: String,
    /// The excerpt of the line, or `None` if it may be secret.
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

/// Returns whether `byte` ends a line. NUL does too, so that each text in binary data is a line.
pub(super) fn ends_line(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r' | 0)
}

/// Returns the match `found` with the nearby part of its line, made safe for a terminal, and the
/// offset at which that part ends. An ellipsis marks where the line was cut.
pub(super) fn excerpt(bytes: &[u8], found: Range<usize>) -> (String, usize) {
    let match_end = found.end.min(found.start + MAX_MATCH_BYTES);
    let before =
        bytes[..found.start].iter().rev().take(CONTEXT_BYTES).take_while(|it| !ends_line(it));
    let after = bytes[match_end..].iter().take(CONTEXT_BYTES).take_while(|it| !ends_line(it));
    let (mut start, mut end) = (found.start - before.count(), match_end + after.count());

    // Do not cut a UTF-8 character, which has up to three continuation bytes.
    let is_continuation = |offset: &usize| bytes.get(*offset).is_some_and(|byte| byte >> 6 == 2);
    start += (start..found.start).take_while(is_continuation).count();
    end += (end..end + 3).take_while(is_continuation).count();

    let ellipsis = |next: Option<&u8>| if next.is_none_or(ends_line) { "" } else { "…" };
    let text = visible(bytes[start..end].trim_ascii());
    (
        format!("{}{text}{}", ellipsis(bytes[..start].last()), ellipsis(bytes.get(end))),
        end.max(found.end),
    )
}
