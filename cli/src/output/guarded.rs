//! Escapes dangerous characters in an answer just before it reaches a terminal.
//!
//! JSON and YAML escape the control characters of ASCII, but not DEL, the C1 controls or direction
//! marks. This writer replaces those with the `\uXXXX` of JSON, so a document keeps its meaning. It
//! leaves colours and line breaks alone.

use std::io::{self, Write};

use super::visible;

/// A writer that escapes its input line by line. The caller must flush it.
pub struct Guarded<W> {
    out: W,
    /// The beginning of a line, which may end within a character.
    pending: Vec<u8>,
}

impl<W: Write> Guarded<W> {
    /// Wraps the terminal `out`.
    pub fn new(out: W) -> Self {
        Self { out, pending: Vec::new() }
    }

    /// Escapes and writes the pending bytes, including those that are not valid UTF-8.
    fn write_pending(&mut self) -> io::Result<()> {
        let mut text = String::new();
        for chunk in self.pending.utf8_chunks() {
            for character in chunk.valid().chars() {
                if is_safe(character) {
                    text.push(character);
                } else {
                    for unit in character.encode_utf16(&mut [0; 2]) {
                        text += &format!("\\u{unit:04x}");
                    }
                }
            }
            text += &visible(chunk.invalid());
        }
        self.pending.clear();
        self.out.write_all(text.as_bytes())
    }
}

/// Whether `character` is passed on unchanged: it is ASCII other than DEL, or [`visible`] does not
/// escape it.
fn is_safe(character: char) -> bool {
    character < '\x7f'
        || visible(character.encode_utf8(&mut [0; 4]).as_bytes()).starts_with(character)
}

impl<W: Write> Write for Guarded<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.pending.extend_from_slice(line);
            if line.ends_with(b"\n") {
                self.write_pending()?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write_pending()?;
        self.out.flush()
    }
}
