//! The last check of an answer before it reaches a terminal.
//!
//! JSON and YAML escape the control characters of ASCII, but not DEL, the C1 controls or direction marks. This writer replaces
//! those with the `\uXXXX` of JSON, so a document keeps its meaning. It leaves colours and line breaks alone.

use std::io::{self, Write};

use super::visible;

/// Escapes what it is given, line by line. The caller must flush it.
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

    fn write_pending(&mut self) -> io::Result<()> {
        let mut text = String::new();
        for chunk in self.pending.utf8_chunks() {
            for letter in chunk.valid().chars() {
                if is_safe(letter) {
                    text.push(letter);
                } else {
                    for unit in letter.encode_utf16(&mut [0; 2]) {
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

fn is_safe(letter: char) -> bool {
    letter < '\x7f' || visible(letter.encode_utf8(&mut [0; 4]).as_bytes()).starts_with(letter)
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
