//! Writes texts: with or without quotes, folded at 80 columns, or as a block of lines.

use super::{plain::reads_as_string, write::Writer};

/// A text is folded at the first space after this column.
const FOLD_COLUMN: usize = 80;

/// The style of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    Plain,
    SingleQuoted,
    DoubleQuoted,
    Block,
}

/// Writes a text. Its other lines are indented by `indent`. Keys are never folded.
pub(super) fn write_string(out: &mut Writer, text: &str, indent: usize, is_key: bool) {
    if is_simple(text) {
        return out.push_ascii(text);
    }
    match choose_style(text, is_key) {
        Style::Plain => write_folded(out, text, indent, is_key, false),
        Style::SingleQuoted => {
            out.push('\'');
            write_folded(out, text, indent, is_key, true);
            out.push('\'');
        }
        Style::DoubleQuoted => write_double_quoted(out, text, indent, is_key),
        Style::Block => write_block(out, text, indent),
    }
}

/// Bytes that never need quotes, except a colon at the end.
static SIMPLE_BYTES: [bool; 256] = {
    let mut simple = [false; 256];
    let mut byte = 0_u8;
    while byte < 0x80 {
        simple[byte as usize] = byte.is_ascii_alphanumeric()
            || matches!(byte, b'-' | b'.' | b'/' | b':' | b'=' | b'@' | b'_');
        byte += 1;
    }
    simple
};

/// Returns whether a text is certainly written as it is. This is a fast test for most texts;
/// [`choose_style`] decides about the others.
fn is_simple(text: &str) -> bool {
    // Longer words than "false" only have a meaning if they begin with a digit or a sign. Shorter
    // ones may be false, no, null, on, off, true or yes.
    let bytes = text.as_bytes();
    (bytes.len() > "false".len()
        || bytes.first().is_some_and(|first| !b"fnotyFNOTY".contains(first)))
        && bytes.first().is_some_and(u8::is_ascii_alphabetic)
        && bytes.last() != Some(&b':')
        && bytes.iter().all(|byte| SIMPLE_BYTES[usize::from(*byte)])
}

/// Chooses the style that Go's `yaml` uses. Several lines become a block if that can represent
/// them. Escapes, or a text that looks like another type, need double quotes.
fn choose_style(text: &str, is_key: bool) -> Style {
    let is_printable_ascii = |byte| matches!(byte, b' '..=b'~');
    let needs_escapes =
        !text.bytes().all(is_printable_ascii) && text.chars().any(|c| !is_printable(c));
    if text.contains('\n') {
        let fits = !is_key && !needs_escapes && !text.contains(" \n") && !text.ends_with(' ');
        return if fits { Style::Block } else { Style::DoubleQuoted };
    }
    if needs_escapes || !reads_as_string(text) {
        return Style::DoubleQuoted;
    }
    if text.starts_with(' ') || text.ends_with(' ') || has_indicator(text) {
        return Style::SingleQuoted;
    }
    Style::Plain
}

/// Returns whether a part of the text would have a special meaning without quotes.
fn has_indicator(text: &str) -> bool {
    let is_blank = |rest: &str| rest.is_empty() || rest.starts_with([' ', '\t']);
    let first = text.chars().next().unwrap_or(' ');
    let starts_with_indicator = match first {
        '?' | '-' => is_blank(&text[1..]) || text.starts_with("---"),
        '.' => text.starts_with("..."),
        _ => "#,[]{}&*!|>'\"%@`".contains(first),
    };
    let has_space = text.bytes().any(|byte| byte == b' ');
    starts_with_indicator
        || text.ends_with(':')
        || has_space && (text.contains(" #") || text.contains(": "))
}

/// Returns whether both YAML and Go's `yaml` consider a character as printable.
fn is_printable(c: char) -> bool {
    match c {
        '\n' | ' '..='~' => true,
        // These are line breaks in YAML, but kubectl does not escape them.
        '\u{2028}' | '\u{2029}' => false,
        '\u{feff}' | '\u{fffe}' | '\u{ffff}' => false,
        '\u{a0}'..='\u{ffff}' => true,
        _ => false,
    }
}

/// Writes a text that is plain, or is between single quotes. Beyond [`FOLD_COLUMN`], a single space
/// between words becomes a line break.
fn write_folded(out: &mut Writer, text: &str, indent: usize, is_key: bool, is_quoted: bool) {
    if !is_quoted && (is_key || out.column() + text.len() <= FOLD_COLUMN || !text.contains(' ')) {
        return out.push_str(text);
    }

    let mut previous = 'x';
    for (index, c) in text.char_indices() {
        let rest = &text[index + c.len_utf8()..];
        let is_inside = index > 0 && !rest.is_empty() && !rest.starts_with(' ');
        if c == ' ' && previous != ' ' && is_inside && !is_key && out.column() > FOLD_COLUMN {
            out.new_line(indent);
        } else {
            if c == '\'' && is_quoted {
                out.push('\'');
            }
            out.push(c);
        }
        previous = c;
    }
}

/// Writes a text with double quotes and escapes. If a line is folded before a second space, a
/// backslash keeps that space from being read as indentation.
fn write_double_quoted(out: &mut Writer, text: &str, indent: usize, is_key: bool) {
    out.push('"');
    if text.bytes().all(|byte| matches!(byte, b'!'..=b'~') && byte != b'"' && byte != b'\\') {
        out.push_str(text);
        return out.push('"');
    }

    let mut follows_space = false;
    // Go's `yaml` escapes every character of a text that begins with a byte order mark.
    let has_bom = text.starts_with('\u{feff}');
    for (index, c) in text.char_indices() {
        let rest = &text[index + c.len_utf8()..];
        let is_space = c == ' ' && !has_bom;
        if has_bom || !is_printable(c) || matches!(c, '\n' | '"' | '\\') {
            write_escape(out, c);
        } else if is_space
            && !follows_space
            && !is_key
            && out.column() > FOLD_COLUMN
            && index > 0
            && !rest.is_empty()
        {
            out.new_line(indent);
            if rest.starts_with(' ') {
                out.push('\\');
            }
        } else {
            out.push(c);
        }
        follows_space = is_space;
    }
    out.push('"');
}

/// Writes the escape for a character, in its short form if it has one.
fn write_escape(out: &mut Writer, c: char) {
    let short = match c {
        '\0' => '0',
        '\u{7}' => 'a',
        '\u{8}' => 'b',
        '\t' => 't',
        '\n' => 'n',
        '\u{b}' => 'v',
        '\u{c}' => 'f',
        '\r' => 'r',
        '\u{1b}' => 'e',
        '"' | '\\' => c,
        '\u{85}' => 'N',
        '\u{a0}' => '_',
        '\u{2028}' => 'L',
        '\u{2029}' => 'P',
        _ => {
            let code = u32::from(c);
            let text = match code {
                0..0x100 => format!("\\x{code:02X}"),
                0x100..0x1_0000 => format!("\\u{code:04X}"),
                _ => format!("\\U{code:08X}"),
            };
            return text.chars().for_each(|c| out.push(c));
        }
    };
    out.push('\\');
    out.push(short);
}

/// Writes a text as a literal block, line by line. The header gives the indentation if the text
/// begins with white space, and says whether final line feeds are stripped (`-`) or all kept (`+`).
fn write_block(out: &mut Writer, text: &str, indent: usize) {
    out.push('|');
    if text.starts_with([' ', '\n']) {
        out.push('2');
    }
    if !text.ends_with('\n') {
        out.push('-');
    } else if text == "\n" || text.ends_with("\n\n") {
        out.push('+');
    }

    let lines = text.trim_suffix('\n');
    for line in lines.split('\n') {
        out.new_line(if line.is_empty() { 0 } else { indent });
        out.push_str(line);
    }
}
