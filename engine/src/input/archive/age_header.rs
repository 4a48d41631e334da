//! Limits the header of an age file, which is read before anything is authenticated.

use std::io::{self, BufRead, Read, Seek, SeekFrom};

use super::Error;

/// Maximum number of recipients of one file. A key is tried on each of them.
pub(super) const MAX_RECIPIENTS: usize = 1024;
/// Besides those of the recipients, a header has a stanza with our label and a random one.
const MAX_STANZAS: usize = MAX_RECIPIENTS + 2;
/// Maximum length of a header. A post-quantum recipient, which is the longest, takes 1.6 kB.
const MAX_BYTES: usize = 2 << 20;

/// A reader that gives age the whole header when it asks for a line. age parses the header again
/// after each line, which would take quadratic time.
pub(super) struct WholeHeader<R>(pub R);

impl<R: BufRead> BufRead for WholeHeader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.0.fill_buf()
    }

    fn consume(&mut self, len: usize) {
        self.0.consume(len);
    }

    fn read_until(&mut self, line_end: u8, header: &mut Vec<u8>) -> io::Result<usize> {
        let (start, mut stanzas) = (header.len(), 0);
        loop {
            let line_start = header.len();
            let room_bytes = (MAX_BYTES + 1).saturating_sub(line_start) as u64;
            self.0.by_ref().take(room_bytes).read_until(line_end, header)?;
            let line = header.get(line_start..).unwrap_or_default();
            stanzas += usize::from(line.starts_with(b"-> "));

            // A damaged header runs into the payload. That is for age to report.
            let is_damaged = line.iter().any(|byte| !matches!(byte, b'\n' | b' '..=b'~'));
            if !is_damaged && (header.len() > MAX_BYTES || stanzas > MAX_STANZAS) {
                return Err(Error::LongHeader.into());
            } else if is_damaged || line.is_empty() || line.starts_with(b"---") {
                return Ok(header.len() - start);
            }
        }
    }
}

impl<R: Read> Read for WholeHeader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl<R: Seek> Seek for WholeHeader<R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.0.seek(to)
    }
}
