//! Writes JSON like Go: escapes `<`, `>` and `&`, and writes integers without a fraction.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::{
    Serializer,
    ser::{CompactFormatter, Formatter, PrettyFormatter},
};

use super::number;

/// Formats a value on one line.
pub(super) fn compact(value: &impl Serialize) -> String {
    to_go_json(value, CompactFormatter)
}

/// Formats a value with an indentation of four spaces, as if it were nested `depth` levels deep. Its
/// first line is not indented.
pub(super) fn indented(value: &impl Serialize, depth: usize) -> String {
    let mut formatter = PrettyFormatter::with_indent(b"    ");
    for _ in 0..depth {
        // This is the only way to set the formatter's depth.
        let _ = formatter.begin_array(&mut io::sink());
    }
    to_go_json(value, formatter)
}

fn to_go_json(value: &impl Serialize, formatter: impl Formatter) -> String {
    let mut text = Vec::new();
    // Writing to memory cannot fail, and every value can be serialised.
    let _ = value.serialize(&mut Serializer::with_formatter(&mut text, GoFormatter(formatter)));
    String::from_utf8(text).unwrap_or_default()
}

/// Adds Go's numbers and escapes to another formatter.
struct GoFormatter<F>(F);

/// Defines methods of [`Formatter`] that call the same method of the wrapped formatter.
macro_rules! delegate {
    ($($name:ident($($argument:ident: $kind:ty),*);)*) => {
        $(fn $name<W: ?Sized + Write>(&mut self, out: &mut W, $($argument: $kind),*) -> io::Result<()> {
            self.0.$name(out, $($argument),*)
        })*
    };
}

impl<F: Formatter> Formatter for GoFormatter<F> {
    delegate! {
        begin_array();
        end_array();
        begin_array_value(first: bool);
        end_array_value();
        begin_object();
        end_object();
        begin_object_key(first: bool);
        begin_object_value();
        end_object_value();
    }

    fn write_f64<W: ?Sized + Write>(&mut self, out: &mut W, value: f64) -> io::Result<()> {
        out.write_all(number::json(value).as_bytes())
    }

    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        out: &mut W,
        mut text: &str,
    ) -> io::Result<()> {
        // Almost no text needs an escape, and bytes are much faster to test than characters.
        if !text.bytes().any(|byte| matches!(byte, b'<' | b'>' | b'&' | 0x80..)) {
            return out.write_all(text.as_bytes());
        }
        let needs_escape = |c| matches!(c, '<' | '>' | '&' | '\u{2028}' | '\u{2029}');
        while let Some(index) = text.find(needs_escape) {
            let (before, rest) = text.split_at(index);
            out.write_all(before.as_bytes())?;
            let mut chars = rest.chars();
            write!(out, "\\u{:04x}", chars.next().map_or(0, u32::from))?;
            text = chars.as_str();
        }
        out.write_all(text.as_bytes())
    }
}
