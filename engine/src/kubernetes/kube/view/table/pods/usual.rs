//! Reads protobuf messages as API servers write them: sorted fields, which are integers or bytes.
//!
//! A pod has some 170 fields to read or skip, so each instruction counts. Unlike
//! `protobuf::Cursor`, these functions keep no offsets and give no reasons: they return `None` for
//! anything unusual.

use super::super::super::age::Stamp;
use crate::{
    base::time::Time,
    formats::protobuf::{BYTES, INTEGER, varint},
};

/// The prefix of every object in protobuf.
pub(super) const MAGIC: &[u8] = b"k8s\0";
/// The first second of the year 10000, which RFC 3339 cannot represent.
const TOO_LATE: i64 = 253_402_300_800;

/// A stored field.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    /// The content, unless the field is an integer.
    pub(super) bytes: Option<&'a [u8]>,
    integer: u64,
    /// Whether the previous field had the same number.
    pub(super) is_repeated: bool,
}

/// Splits off the first field of a message, and returns it with its number.
#[inline(always)]
pub(super) fn next<'a>(message: &mut &'a [u8]) -> Option<(u64, Field<'a>)> {
    let is_usual = |key: u64| (8..1 << 14).contains(&key) && matches!(key & 7, INTEGER | BYTES);
    let (key, rest) = varint(message).filter(|(key, _)| is_usual(*key))?;
    let (field, rest) = value(key, rest)?;
    *message = rest;
    Some((key >> 3, field))
}

/// Calls `take` with the number of each field in a message. Returns `None` if the message is
/// damaged, its fields are not sorted, or `take` returns `None`.
///
/// Each number up to `LAST`, at most 31, gets its own copy of `take`, which must be inlined. Only
/// the arm for that number remains of it, so the fields are read one after the other without a jump
/// table. `LAST` does not change the result.
#[inline(never)]
pub(super) fn each_field<'a, const LAST: u64>(
    mut message: &'a [u8],
    mut take: impl FnMut(u64, Field<'a>) -> Option<()>,
) -> Option<()> {
    let mut previous_number = 0;
    macro_rules! expect {
        ($($number:literal)*) => {$(
            // As a constant, the condition keeps the unused copies away from the optimiser.
            if const { $number <= LAST } {
                while let Some((key, rest)) = key_of($number, message) {
                    let field;
                    (field, message) = value(key.into(), rest)?;
                    take($number, Field { is_repeated: $number == previous_number, ..field })?;
                    previous_number = $number;
                }
            }
        )*};
    }
    expect!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
    while !message.is_empty() {
        let (number, field) =
            next(&mut message).filter(|(number, _)| *number >= previous_number)?;
        take(number, Field { is_repeated: number == previous_number, ..field })?;
        previous_number = number;
    }
    Some(())
}

/// Calls [`each_field`] with a message, the last number that it usually has, and a closure, which
/// is inlined.
macro_rules! each {
    ($message:expr, $last:literal, $($take:tt)*) => {
        super::usual::each_field::<$last>($message, #[cfg_attr(not(debug_assertions), inline(always))] $($take)*)
    };
}
pub(super) use each;

/// Splits off the key of the first field if it has this number, which is below 32. Returns the
/// key's first byte.
#[inline(always)]
fn key_of(number: u8, message: &[u8]) -> Option<(u8, &[u8])> {
    match (number, message) {
        (..16, [key, rest @ ..]) | (16.., [key, 1, rest @ ..])
            if key & !(BYTES as u8) == number << 3 =>
        {
            Some((*key, rest))
        }
        _ => None,
    }
}

/// Splits off the value that follows `key`, whose wire type is that of integers or of bytes.
#[inline(always)]
fn value(key: u64, rest: &[u8]) -> Option<(Field<'_>, &[u8])> {
    let (integer, mut rest) = varint(rest)?;
    let bytes = match key & BYTES {
        INTEGER => None,
        _ => Some(rest.split_off(..usize::try_from(integer).ok()?)?),
    };
    Some((Field { bytes, integer, is_repeated: false }, rest))
}

impl<'a> Field<'a> {
    /// Returns the content of a field that is not a list.
    #[inline(always)]
    pub(super) fn message(self) -> Option<&'a [u8]> {
        self.bytes.filter(|_| !self.is_repeated)
    }

    /// Returns the content of a string field, or `None` if it is repeated or not UTF-8.
    #[inline(always)]
    pub(super) fn text(self) -> Option<&'a str> {
        // Most texts of a status are one of these, and comparing is faster than validating.
        const COMMON: [&str; 8] = [
            "",
            "True",
            "Ready",
            "Running",
            "Initialized",
            "PodScheduled",
            "ContainersReady",
            "PodReadyToStartContainers",
        ];
        let bytes = self.message()?;
        for common in &COMMON {
            if bytes == common.as_bytes() {
                return Some(common);
            }
        }
        std::str::from_utf8(bytes).ok()
    }

    #[inline(always)]
    pub(super) fn integer(self) -> Option<i64> {
        (self.bytes.is_none() && !self.is_repeated).then_some(self.integer.cast_signed())
    }

    /// Reads a `metav1.Time`. Returns `None` for a time that the general decoder would show
    /// differently.
    #[inline(always)]
    pub(super) fn stamp(self) -> Option<Stamp> {
        let mut stamp = Stamp::Unset;
        each!(self.message()?, 2, |number, field| {
            match (number, field.integer()?) {
                (1, seconds @ 0..TOO_LATE) => stamp = Stamp::At(Time::from_seconds(seconds)),
                // Kubernetes stores whole seconds.
                (2, 0) => {}
                _ => return None,
            }
            Some(())
        })?;
        Some(stamp)
    }

    /// Adds an item to a list, and lets `read` fill it in place.
    #[inline(always)]
    pub(super) fn push<T: Default>(
        self,
        list: &mut Vec<T>,
        read: impl FnOnce(&mut T, &'a [u8]) -> Option<()>,
    ) -> Option<()> {
        list.push(T::default());
        read(list.last_mut()?, self.bytes?)
    }
}
