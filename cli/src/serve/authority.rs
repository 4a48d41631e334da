//! Accepts requests with an invalid `:authority`.
//!
//! The clients of etcd 3.5 send `#initially=[127.0.0.1:2379]` as the authority of their requests.
//! etcd ignores the field, but the HTTP/2 library of this server refuses such a request. So this
//! module replaces the value of every authority with letters. The server does not use the value.
//!
//! The headers of a request are compressed with a table that both sides keep (RFC 7541), so nothing
//! else may change: not the length in the frame, and not the length of the decoded value, which
//! decides when entries leave the table. The letters are chosen so that both stay the same.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};

/// The connection preface, with which each client begins (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
/// The type of the frames with headers.
const HEADERS: u8 = 1;
/// The flags of such a frame that put further fields before the headers.
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
/// Maximum length of a frame. This server keeps the default of HTTP/2.
const MAX_FRAME_BYTES: usize = 16 << 10;
/// Index of `:authority` in the static table.
const AUTHORITY_INDEX: usize = 1;

/// Reads requests from a connection, and gives each a valid authority.
#[derive(Debug)]
pub struct WithAuthority<C> {
    /// The connection. Responses are written to it directly.
    pub connection: C,
    /// Bytes that were read from the connection and not yet passed on.
    buffer: Vec<u8>,
    /// How many of them can be passed on.
    ready_len: usize,
    /// How many more bytes can be passed on as they are. After them, a frame starts.
    passthrough: usize,
}

impl<C> WithAuthority<C> {
    /// Wraps a new connection.
    pub fn new(connection: C) -> Self {
        Self { connection, buffer: Vec::new(), ready_len: 0, passthrough: PREFACE.len() }
    }

    /// Processes the received bytes, and determines how many can be passed on.
    fn advance(&mut self) {
        loop {
            let waiting = self.buffer.len().saturating_sub(self.ready_len);
            let passthrough = self.passthrough.min(waiting);
            (self.ready_len, self.passthrough) =
                (self.ready_len + passthrough, self.passthrough - passthrough);
            let Some(rest) = self.buffer.get_mut(self.ready_len..) else { return };
            let Some((&mut [a, b, c, kind, flags, ..], body)) =
                rest.split_first_chunk_mut::<FRAME_HEADER_BYTES>()
            else {
                return;
            };
            let len = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
            if kind == HEADERS && len <= MAX_FRAME_BYTES {
                // Wait for the whole frame.
                let Some(body) = body.get_mut(..len) else { return };
                replace_authority(body, flags);
            }
            self.passthrough = FRAME_HEADER_BYTES + len;
        }
    }
}

impl<C: AsyncRead + Unpin> WithAuthority<C> {
    /// Waits until the client has sent the connection preface, or bytes that differ from it.
    pub async fn read_preface(&mut self) -> io::Result<()> {
        while self.buffer.len() < PREFACE.len() && PREFACE.starts_with(&self.buffer) {
            if self.connection.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        self.advance();
        Ok(())
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for WithAuthority<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.ready_len == 0 {
            let mut bytes = [0; 4096];
            let mut bytes = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut self.connection).poll_read(context, &mut bytes))?;
            if bytes.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.buffer.extend_from_slice(bytes.filled());
            self.advance();
        }
        let len = self.ready_len.min(out.remaining());
        out.put_slice(self.buffer.get(..len).unwrap_or_default());
        self.buffer.drain(..len);
        self.ready_len -= len;
        Poll::Ready(Ok(()))
    }
}

/// Replaces the authority in the body of a HEADERS frame. It leaves a frame alone that it cannot
/// parse, and the HTTP/2 library then refuses that frame.
fn replace_authority(body: &mut [u8], flags: u8) {
    let pad_length_bytes = if flags & PADDED == 0 { 0 } else { 1 };
    let priority_bytes = if flags & PRIORITY == 0 { 0 } else { 5 };
    let mut fields = Fields { bytes: body, offset: pad_length_bytes + priority_bytes };
    while fields.next_field().is_some() {}
}

/// A cursor over the fields of compressed headers.
struct Fields<'b> {
    bytes: &'b mut [u8],
    offset: usize,
}

impl Fields<'_> {
    /// Passes over one field, and replaces its value if it is the authority.
    fn next_field(&mut self) -> Option<()> {
        let first = *self.bytes.get(self.offset)?;
        let name_index = match first {
            // Name and value are in a table.
            0x80.. => return self.read_integer(7).map(|_| ()),
            // A literal field that is added to the table.
            0x40.. => self.read_integer(6)?,
            // A new size of the table.
            0x20.. => return self.read_integer(5).map(|_| ()),
            // A literal field that is not added to the table.
            _ => self.read_integer(4)?,
        };

        // Index 0 means that the name follows as a string.
        if name_index == 0 {
            self.skip_string()?;
        }
        let is_huffman = *self.bytes.get(self.offset)? & 0x80 != 0;
        let value = self.skip_string()?;
        if name_index == AUTHORITY_INDEX {
            let value = self.bytes.get_mut(value)?;
            if is_huffman { huffman::replace(value)? } else { value.fill(b'a') }
        }
        Some(())
    }

    /// Reads an integer that starts in the lowest `bits` bits of its first byte (RFC 7541, 5.1).
    fn read_integer(&mut self, bits: u32) -> Option<usize> {
        let prefix_max = (1_usize << bits) - 1;
        let mut number = usize::from(*self.bytes.get(self.offset)?) & prefix_max;
        self.offset += 1;
        if number < prefix_max {
            return Some(number);
        }
        for shift in [0, 7, 14] {
            let byte = usize::from(*self.bytes.get(self.offset)?);
            self.offset += 1;
            number += (byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    /// Skips a string literal, and returns the range of its bytes (RFC 7541, 5.2).
    fn skip_string(&mut self) -> Option<std::ops::Range<usize>> {
        let len = self.read_integer(7)?;
        let start = self.offset;
        self.offset = start + len;
        (self.offset <= self.bytes.len()).then_some(start..self.offset)
    }
}

/// The Huffman code with which strings may be compressed (RFC 7541, appendix B).
mod huffman {
    /// How many symbols have codes of each length in bits. Codes are numbered in the order of their
    /// lengths.
    const CODES_PER_LENGTH: [u32; 31] = [
        0, 0, 0, 0, 0, 10, 26, 32, 6, 0, 5, 3, 2, 6, 2, 3, 0, 0, 0, 3, 8, 13, 26, 29, 12, 4, 15,
        19, 29, 0, 4,
    ];
    /// The codes of `a`, `b`, `B` and `X`, which have 5 to 8 bits.
    const LETTERS: [(u32, usize); 4] =
        [(0b0_0011, 5), (0b10_0011, 6), (0b101_1101, 7), (0b1111_1100, 8)];

    /// Replaces a text with letters, without changing its encoded or decoded length. Returns `None`
    /// if this is impossible because the text is longer encoded than plain.
    pub fn replace(text: &mut [u8]) -> Option<()> {
        let (symbols, bits) = (count(text), text.len() * 8);
        let mut spare_bits = bits.checked_sub(symbols * 5)?;
        if spare_bits > symbols * 3 {
            return None;
        }

        // Each letter takes 5 bits, and up to 3 more until the spare bits are used up.
        text.fill(0);
        let mut offset = 0;
        for _ in 0..symbols {
            let extra_bits = spare_bits.min(3);
            spare_bits -= extra_bits;
            let (code, len) = *LETTERS.get(extra_bits)?;
            for bit in (0..len).rev() {
                if code >> bit & 1 == 1 {
                    *text.get_mut(offset / 8)? |= 0x80 >> (offset % 8);
                }
                offset += 1;
            }
        }
        Some(())
    }

    /// Counts the symbols in a text, and ignores the padding after the last one. The codes of one
    /// length are consecutive numbers, so their count suffices to recognise them.
    pub fn count(text: &[u8]) -> usize {
        let bits =
            text.iter().flat_map(|byte| (0..8).rev().map(move |bit| u32::from(byte >> bit & 1)));
        let (mut symbols, mut code, mut first_code, mut len) = (0, 0_u32, 0_u32, 0_usize);
        for bit in bits {
            len += 1;
            code = code << 1 | bit;
            first_code <<= 1;
            let codes_of_len = CODES_PER_LENGTH.get(len).copied().unwrap_or_default();
            if code - first_code < codes_of_len {
                symbols += 1;
                (code, first_code, len) = (0, 0, 0);
            } else {
                first_code += codes_of_len;
            }
            if len >= CODES_PER_LENGTH.len() {
                break;
            }
        }
        symbols
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symbols_are_counted() {
        // Examples of RFC 7541, appendix C.
        let www_example_com =
            [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        assert_eq!(huffman::count(&www_example_com), "www.example.com".len());
        let no_cache = [0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf];
        assert_eq!(huffman::count(&no_cache), "no-cache".len());
        let date = [
            0xd0, 0x7a, 0xbe, 0x94, 0x10, 0x54, 0xd4, 0x44, 0xa8, 0x20, 0x05, 0x95, 0x04, 0x0b,
            0x81, 0x66, 0xe0, 0x82, 0xa6, 0x2d, 0x1b, 0xff,
        ];
        assert_eq!(huffman::count(&date), "Mon, 21 Oct 2013 20:13:21 GMT".len());
    }

    #[test]
    fn both_lengths_stay_and_the_text_becomes_letters() {
        let mut text = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        huffman::replace(&mut text).unwrap();
        assert_eq!(huffman::count(&text), "www.example.com".len());
        // 96 bits in 15 symbols: 7 of 8 bits, and 8 of 5 bits.
        let expected = "11111100".repeat(7) + &"00011".repeat(8);
        let bits: String = text.iter().map(|byte| format!("{byte:08b}")).collect();
        assert_eq!(bits, expected);
    }

    #[test]
    fn only_the_authority_of_a_request_changes() {
        // :method POST, :scheme http, :path /a, :authority #[b], te: x.
        let headers = b"\x83\x86\x44\x02/a\x41\x04#[b]\x40\x02te\x01x";
        let mut body = headers.to_vec();
        replace_authority(&mut body, 4);
        assert_eq!(body, b"\x83\x86\x44\x02/a\x41\x04aaaa\x40\x02te\x01x");
        for end in 0..headers.len() {
            replace_authority(&mut headers[..end].to_vec(), 4);
        }
    }

    #[tokio::test]
    async fn a_connection_passes_through_in_pieces_of_any_size() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let mut sent = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        sent.extend(b"\x00\x00\x00\x04\x00\x00\x00\x00\x00");
        sent.extend(b"\x00\x00\x06\x01\x04\x00\x00\x00\x01\x41\x04#[b]");
        sent.extend(b"\x00\x00\x06\x00\x01\x00\x00\x00\x01\x41\x04#[b]");
        let mut expected = sent.clone();
        expected[44..48].fill(b'a');
        for size in [1, 2, 7, 40, 100] {
            let (mut client, server) = tokio::io::duplex(1000);
            let mut server = WithAuthority::new(server);
            let mut received = Vec::new();
            for piece in sent.chunks(size) {
                client.write_all(piece).await.unwrap();
                tokio::task::yield_now().await;
            }
            drop(client);
            server.read_preface().await.unwrap();
            server.read_to_end(&mut received).await.unwrap();
            assert_eq!(received, expected, "pieces of {size}");
        }
    }
}
