//! Splits a log into numbered lines.

use std::io::{self, BufRead};

use anyhow::{Result, ensure};

/// The longest line that is accepted. etcd can quote a request of 1.5 MiB in a line, and escape
/// each of its bytes as four.
const MAX_LINE_BYTES: usize = 8 << 20;

/// The lines of a log, which end with CR, LF or both.
pub struct Lines<R> {
    log: R,
    /// The number of the last line that was read or skipped.
    pub number: u64,
    /// Whether that line has ended with a CR.
    is_after_return: bool,
}

impl<R: BufRead> Lines<R> {
    pub fn new(log: R) -> Self {
        Self { log, number: 0, is_after_return: false }
    }

    /// Reads the next line into `line`. Returns false at the end of the log.
    pub fn read(&mut self, line: &mut Vec<u8>) -> Result<bool> {
        while let Some(terminator) = self.read_to_terminator(line)? {
            // CR LF ends only one line.
            if std::mem::replace(&mut self.is_after_return, terminator == b'\r') && line.is_empty()
            {
                continue;
            }
            self.number += 1;
            ensure!(
                line.len() <= MAX_LINE_BYTES,
                "line {} is longer than {} MiB. If this is a log file, shorten its lines with `cut -b -100000`",
                self.number,
                MAX_LINE_BYTES >> 20
            );
            return Ok(true);
        }
        Ok(false)
    }

    /// Skips the next lines in the buffer that have fewer than `min_letters` ASCII letters. A stream
    /// can have a billion of them before it reaches its limit.
    pub fn skip_short(&mut self, min_letters: usize) -> io::Result<()> {
        let (mut number, mut is_after_return) = (self.number, self.is_after_return);
        let (bytes, mut start, mut index, mut letters) = (self.log.fill_buf()?, 0, 0, 0);
        // The program is optimised for size, and an iterator would cost a call for each byte.
        while index < bytes.len() && letters < min_letters {
            match bytes[index] {
                terminator @ (b'\n' | b'\r') => {
                    number += u64::from(!is_after_return || index > start);
                    (start, letters, is_after_return) = (index + 1, 0, terminator == b'\r');
                }
                b'a'..=b'z' | b'A'..=b'Z' => letters += 1,
                0 => break,
                _ => {}
            }
            index += 1;
        }
        (self.number, self.is_after_return) = (number, is_after_return);
        self.log.consume(start);
        Ok(())
    }

    /// Reads into `line` up to a CR or LF, and returns that byte, or `None` at the end of the log. A
    /// line that is too long or has no terminator is returned as if it ended with LF.
    fn read_to_terminator(&mut self, line: &mut Vec<u8>) -> io::Result<Option<u8>> {
        line.clear();
        loop {
            let bytes = self.log.fill_buf()?;
            if bytes.is_empty() || line.len() > MAX_LINE_BYTES {
                return Ok((!line.is_empty()).then_some(b'\n'));
            }
            let len = memchr::memchr2(b'\r', b'\n', bytes).unwrap_or(bytes.len());
            let (text, terminator) = (&bytes[..len], bytes.get(len).copied());
            // Zeros come from UTF-16, and from the hole in a log that was truncated while it was
            // open.
            if memchr::memchr(0, text).is_some() {
                line.extend(text.iter().filter(|byte| **byte != 0));
            } else {
                line.extend_from_slice(text);
            }
            self.log.consume(len + usize::from(terminator.is_some()));
            if terminator.is_some() {
                return Ok(terminator);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_lines_are_counted_wherever_a_buffer_ends() {
        for capacity in 1..24 {
            let log = &b"a\rb\r\nlong\n\nc\r\0\n\0d\nlast"[..];
            let mut lines = Lines::new(io::BufReader::with_capacity(capacity, log));
            let (mut line, mut long) = (Vec::new(), Vec::new());
            while lines.skip_short(4).is_ok() && lines.read(&mut line).unwrap() {
                long.extend((line.len() >= 4).then_some(lines.number));
            }
            assert_eq!(long, [3, 7], "{capacity}");
        }
    }
}
