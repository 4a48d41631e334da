//! Reads protobuf's wire format: fields with a number and a value, but without names.

use std::num::NonZero;

use super::Error;

/// Reads the fields of a message, which is a part of a value. Errors contain the offset in the whole value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader<'a> {
    /// The bytes that were not read yet.
    rest: &'a [u8],
    /// Offset of the message's end in the whole value.
    end: usize,
}

/// A field with its number and stored value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Field<'a> {
    pub(super) number: u32,
    pub(super) stored: Stored<'a>,
}

/// A stored value, by its wire type.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stored<'a> {
    Integer(u64),
    Fixed64(u64),
    Fixed32(u32),
    /// A text, bytes or a message.
    Bytes(Reader<'a>),
}

pub(super) const INTEGER: u64 = 0;
const FIXED64: u64 = 1;
pub(super) const BYTES: u64 = 2;
const FIXED32: u64 = 5;

impl<'a> Reader<'a> {
    /// Creates a reader for the message that begins at the offset `at` of `value`.
    pub(super) fn new(value: &'a [u8], at: usize) -> Self {
        Self { rest: value.get(at..).unwrap_or_default(), end: value.len() }
    }

    /// Returns the bytes that were not read yet.
    pub(super) fn bytes(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns the next field, or `None` at the end.
    ///
    /// # Errors
    /// If the bytes are not a valid message.
    #[inline(always)]
    pub(super) fn next(&mut self) -> Result<Option<Field<'a>>, Error> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let start = *self;
        let key = self.integer()?;
        let number = u32::try_from(key >> 3).ok().filter(|number| (1..1 << 29).contains(number));
        let Some(number) = number else {
            return Err(start.damaged("a field number that no message has"));
        };
        let stored = match key & 7 {
            INTEGER => Stored::Integer(self.integer()?),
            FIXED64 => Stored::Fixed64(u64::from_le_bytes(self.fixed()?)),
            FIXED32 => Stored::Fixed32(u32::from_le_bytes(self.fixed()?)),
            BYTES => {
                let inner = self.integer().map(|length| self.take(length))?;
                Stored::Bytes(
                    inner.ok_or_else(|| start.damaged("a field longer than its message"))?,
                )
            }
            _ => return Err(start.damaged("a wire type that Kubernetes does not use")),
        };
        Ok(Some(Field { number, stored }))
    }

    /// Splits off the next `length` bytes.
    #[inline(always)]
    fn take(&mut self, length: u64) -> Option<Self> {
        let rest = self.rest.split_off(..usize::try_from(length).ok()?)?;
        Some(Self { rest, end: self.end - self.rest.len() })
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let Some((number, rest)) = self.rest.split_first_chunk() else {
            return Err(self.damaged("a number beyond the end of its message"));
        };
        self.rest = rest;
        Ok(*number)
    }

    /// Reads a varint.
    #[inline]
    pub(super) fn integer(&mut self) -> Result<u64, Error> {
        let (value, rest) =
            varint(self.rest).ok_or_else(|| self.damaged("a number without an end"))?;
        self.rest = rest;
        Ok(value)
    }

    /// Creates an error at the next byte.
    #[cold]
    pub(super) fn damaged(&self, found: &'static str) -> Error {
        let offset = self.end.saturating_sub(self.rest.len());
        Error::Damaged { format: "protobuf", offset, found: found.into() }
    }
}

/// Splits off a varint: groups of seven bits, the lowest first. Most have one or two bytes.
#[inline(always)]
pub(super) fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    match bytes {
        [low @ ..0x80, rest @ ..] => Some((u64::from(*low), rest)),
        [low, high @ ..0x80, rest @ ..] => {
            Some((u64::from(low & 0x7f) | u64::from(*high) << 7, rest))
        }
        _ => {
            let (value, length) = long_varint(bytes)?;
            Some((value, bytes.get(length.get()..)?))
        }
    }
}

/// Returns a varint and its length. The result fits into two registers, so the callers need no stack for it.
#[inline(never)]
fn long_varint(bytes: &[u8]) -> Option<(u64, NonZero<usize>)> {
    let mut value = 0_u64;
    for (at, byte) in bytes.iter().take(10).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * at);
        if *byte < 0x80 {
            return Some((value, NonZero::new(at + 1)?));
        }
    }
    None
}
