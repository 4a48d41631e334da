//! Reads protobuf's wire format: fields with a number and a value. This module knows no message.
//!
//! Start at [`Cursor`]. Its users turn a [`Fault`] into their own errors.

use std::num::NonZero;

// The wire types.
pub const INTEGER: u64 = 0;
pub const FIXED64: u64 = 1;
pub const BYTES: u64 = 2;
pub const GROUP_START: u64 = 3;
pub const GROUP_END: u64 = 4;
pub const FIXED32: u64 = 5;

/// The length of a varint with 64 bits.
const MAX_VARINT_BYTES: usize = 10;

/// Reads the fields of a message, which may be a part of a longer value. Like prost, a `STRICT`
/// cursor refuses an integer with more than 64 bits; like Go, the other one drops those bits.
#[derive(Clone, Copy, Debug)]
pub struct Cursor<'a, const STRICT: bool> {
    rest: &'a [u8],
    /// Offset of the message's end in the whole value.
    end: usize,
}

/// The number, wire type and offset of a field.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    pub number: u32,
    pub wire_type: u64,
    pub offset: usize,
}

/// A field with its number and stored value.
#[derive(Clone, Copy, Debug)]
pub struct Field<'a> {
    pub number: u32,
    pub stored: Stored<'a>,
}

/// A stored value, by its wire type.
#[derive(Clone, Copy, Debug)]
pub enum Stored<'a> {
    Integer(u64),
    Fixed64(u64),
    Fixed32(u32),
    /// A text, bytes or a message.
    Bytes(Reader<'a>),
}

/// The cursor that reads as Go does.
pub type Reader<'a> = Cursor<'a, false>;

/// Why bytes are not a valid message. Each `usize` is an offset in the whole value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// The message ends inside an integer.
    Integer(usize),
    /// An integer has too many bits.
    Overlong(usize),
    /// The message ends inside a number of four or eight bytes.
    Fixed(usize),
    /// The message ends inside the bytes of this field.
    Bytes(usize, Key),
    /// This stored key has no valid field number.
    Number(usize, u64),
    /// The field starts or ends a group, or has an unknown wire type.
    WireType(Key),
}

impl<'a, const STRICT: bool> Cursor<'a, STRICT> {
    /// Creates a cursor for the message that begins at `offset` in `value`.
    pub fn new(value: &'a [u8], offset: usize) -> Self {
        Self { rest: value.get(offset..).unwrap_or_default(), end: value.len() }
    }

    /// The bytes that were not read yet.
    pub fn bytes(&self) -> &'a [u8] {
        self.rest
    }

    /// The offset of the next byte in the whole value.
    pub fn offset(&self) -> usize {
        self.end - self.rest.len()
    }

    /// Reads the next field, or returns `None` at the end.
    #[inline(always)]
    pub fn next(&mut self) -> Result<Option<Field<'a>>, Fault> {
        let Some(key) = self.key()? else { return Ok(None) };
        Ok(Some(Field { number: key.number, stored: self.value(key)? }))
    }

    /// Reads the key of the next field, or returns `None` at the end.
    #[inline(always)]
    pub fn key(&mut self) -> Result<Option<Key>, Fault> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let (offset, key) = (self.offset(), self.integer()?);
        // The low three bits are the wire type. The rest is the field number, which is at least 1.
        match u32::try_from(key) {
            Ok(narrow @ 8..) => Ok(Some(Key { number: narrow >> 3, wire_type: key & 7, offset })),
            _ => Err(Fault::Number(offset, key)),
        }
    }

    /// Reads the value after `key`.
    #[inline(always)]
    pub fn value(&mut self, key: Key) -> Result<Stored<'a>, Fault> {
        Ok(match key.wire_type {
            INTEGER => Stored::Integer(self.integer()?),
            FIXED64 => Stored::Fixed64(u64::from_le_bytes(self.fixed()?)),
            FIXED32 => Stored::Fixed32(u32::from_le_bytes(self.fixed()?)),
            BYTES => Stored::Bytes(Cursor { rest: self.delimited(key)?, end: self.offset() }),
            _ => return Err(Fault::WireType(key)),
        })
    }

    /// Reads a length, and that many bytes.
    #[inline(always)]
    pub fn delimited(&mut self, key: Key) -> Result<&'a [u8], Fault> {
        let len = usize::try_from(self.integer()?).unwrap_or(usize::MAX);
        self.rest.split_off(..len).ok_or(Fault::Bytes(self.offset(), key))
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (number, rest) = self.rest.split_first_chunk().ok_or(Fault::Fixed(self.offset()))?;
        self.rest = rest;
        Ok(*number)
    }

    /// Reads a varint.
    #[inline(always)]
    pub fn integer(&mut self) -> Result<u64, Fault> {
        // The tenth byte can only contribute one bit.
        let fits =
            |rest: &[u8]| self.rest.len() - rest.len() < MAX_VARINT_BYTES || self.rest[9] <= 1;
        let Some((value, rest)) = varint(self.rest).filter(|(_, rest)| !STRICT || fits(rest))
        else {
            let fault =
                if self.rest.len() < MAX_VARINT_BYTES { Fault::Integer } else { Fault::Overlong };
            return Err(fault(self.offset()));
        };
        self.rest = rest;
        Ok(value)
    }
}

/// Splits off a varint: groups of seven bits, the lowest first. Most have one or two bytes.
#[inline(always)]
pub fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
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

/// Returns a varint and its length. The result fits into two registers, so the callers need no
/// stack for it.
#[inline(never)]
fn long_varint(bytes: &[u8]) -> Option<(u64, NonZero<usize>)> {
    let mut value = 0_u64;
    for (index, byte) in bytes.iter().take(MAX_VARINT_BYTES).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * index);
        if *byte < 0x80 {
            return Some((value, NonZero::new(index + 1)?));
        }
    }
    None
}
