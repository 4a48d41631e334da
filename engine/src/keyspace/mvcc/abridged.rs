//! Encodes and decodes *abridged* records, which have a [`ValueLocator`] in place of their value. A
//! database of such records (an outline) stands for a larger one, its *original*.
//!
//! Lengths and checksums answer most questions about a value. This module cannot read the value
//! itself.

use std::ops::Range;

use prost::encoding::{decode_varint, encode_varint, encoded_len_varint, fixed64};
use twox_hash::XxHash3_64;

use crate::{
    base::crc32c::{Crc32c, crc32c},
    formats::{bolt::Db, pb::wire::KeyValueRef},
};

/// A put of an empty value has no locator. It ends with its offset in this field instead, which
/// decoders skip.
const OFFSET_FIELD: u32 = 15;
/// Precedes a value that the WAL has added, and that the original lacks. No locator begins with
/// this byte, because offset 0 belongs to a meta page.
const ADDED: u8 = 0;

/// Says where a value is in the original. An empty value has no locator.
#[derive(Clone, Default)]
pub(crate) struct ValueLocator<'a> {
    /// The byte range of the value in the original.
    pub place: Range<u64>,
    pub sums: Option<Sums>,
    /// What a job has noted about it. Only a locator with sums has a note.
    pub note: &'a [u8],
}

/// The CRC-32C and the XXH3 of a value. etcd's hashes need the first. Together they have 96 bits,
/// which are enough to tell two values apart.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sums(u32, u64);

impl Sums {
    pub fn of(value: &[u8]) -> Self {
        Self(crc32c(value), XxHash3_64::oneshot(value))
    }
}

impl<'a> ValueLocator<'a> {
    /// Appends the locator as the body of a protobuf bytes field: its own length, the offset and
    /// the length of the value, and then any checksums and note.
    fn encode(&self, out: &mut Vec<u8>) {
        let (start, len) = (self.place.start, self.len_bytes() as u64);
        let extra_len =
            self.sums.map_or(0, |_| size_of::<u32>() + size_of::<u64>() + self.note.len());
        encode_varint(
            (encoded_len_varint(start) + encoded_len_varint(len) + extra_len) as u64,
            out,
        );

        encode_varint(start, out);
        encode_varint(len, out);
        if let Some(Sums(crc32, xxh3)) = self.sums {
            out.extend_from_slice(&crc32.to_le_bytes());
            out.extend_from_slice(&xxh3.to_le_bytes());
            out.extend_from_slice(self.note);
        }
    }

    /// Decodes the field `value` of an abridged record. Returns `None` if it is empty, or has an
    /// added value.
    pub fn decode(mut field: &'a [u8]) -> Option<Self> {
        field.first().filter(|first| **first != ADDED)?;
        let start = decode_varint(&mut field).ok()?;
        let place = start..start.checked_add(decode_varint(&mut field).ok()?)?;

        let Some((crc32, rest)) = field.split_first_chunk() else {
            return Some(Self { place, ..Self::default() });
        };
        let (xxh3, note) = rest.split_first_chunk()?;
        let sums = Some(Sums(u32::from_le_bytes(*crc32), u64::from_le_bytes(*xxh3)));
        Some(Self { place, sums, note })
    }

    pub fn len_bytes(&self) -> usize {
        (self.place.end - self.place.start) as usize
    }
}

/// Returns the bytes of `record` before the length prefix of `value`, and those after `value`,
/// which must be a slice of `record`.
fn split_around_value<'r>(record: &'r [u8], value: &[u8]) -> Option<(&'r [u8], &'r [u8])> {
    let start = value.as_ptr().addr().checked_sub(record.as_ptr().addr())?;
    let (head, rest) = record.split_at_checked(start)?;
    // A padded varint ends with 0, and encoding the length again would give other bytes.
    head.last().filter(|last| **last != 0)?;
    let len = start.checked_sub(encoded_len_varint(value.len() as u64))?;
    Some((head.get(..len)?, rest.get(value.len()..)?))
}

/// Appends the abridged form of `record`, which decodes to `kv` and is at `offset` in the original.
/// With a `note`, the locator gets sums. Returns `None` if [`expand`] would not give the same bytes
/// around the value.
pub(crate) fn abridge(
    (record, kv): (&[u8], &KeyValueRef<'_>),
    offset: u64,
    note: Option<&[u8]>,
    out: &mut Vec<u8>,
) -> Option<()> {
    if kv.value.is_empty() {
        out.extend_from_slice(record);
        if kv.version != 0 {
            fixed64::encode(OFFSET_FIELD, &offset, out);
        }
        return (kv.encode() == record).then_some(());
    }

    let (head, tail) = split_around_value(record, kv.value)?;
    let end = offset + (record.len() - tail.len()) as u64;
    let (place, sums) = (end - kv.value.len() as u64..end, note.map(|_| Sums::of(kv.value)));

    out.extend_from_slice(head);
    ValueLocator { place, sums, note: note.unwrap_or_default() }.encode(out);
    out.extend_from_slice(tail);
    Some(())
}

/// Returns the value in a `field` that is not a locator.
fn added_value(field: &[u8]) -> &[u8] {
    field.trim_prefix(&[ADDED])
}

/// An abridged record in parts.
enum Parts<'r> {
    /// The bytes before the length prefix of the value, its locator, and the bytes after the value.
    Around(&'r [u8], ValueLocator<'r>, &'r [u8]),
    /// The original record, which has no value or an added one.
    Bare(Vec<u8>),
}

impl<'r> Parts<'r> {
    fn of(record: &'r [u8]) -> Self {
        let Ok(kv) = KeyValueRef::decode(record) else { return Self::Bare(record.to_vec()) };
        match ValueLocator::decode(kv.value).zip(split_around_value(record, kv.value)) {
            Some((locator, (head, tail))) => Self::Around(head, locator, tail),
            None => Self::Bare(KeyValueRef { value: added_value(kv.value), ..kv }.encode()),
        }
    }

    /// Returns the length of the record in the original.
    fn len_bytes(&self) -> usize {
        match self {
            Self::Around(head, locator, tail) => {
                let len = locator.len_bytes();
                head.len() + encoded_len_varint(len as u64) + len + tail.len()
            }
            Self::Bare(record) => record.len(),
        }
    }
}

/// Rebuilds the original of an abridged `record`. `read` fetches the bytes of a located value.
pub(crate) fn expand<E>(
    record: &[u8],
    read: impl FnOnce(&Range<u64>) -> Result<Vec<u8>, E>,
) -> Result<Vec<u8>, E> {
    Ok(match Parts::of(record) {
        Parts::Around(head, locator, tail) => {
            let mut head = head.to_vec();
            encode_varint(locator.len_bytes() as u64, &mut head);
            [&head, &read(&locator.place)?, tail].concat()
        }
        Parts::Bare(record) => record,
    })
}

/// Returns the byte range in the original that holds the abridged `record` of a put.
pub(crate) fn byte_range_in_snapshot(record: &[u8]) -> Option<Range<u64>> {
    let parts = Parts::of(record);
    let len = parts.len_bytes() as u64;
    let start = match parts {
        Parts::Around(_, locator, tail) => {
            (locator.place.end + tail.len() as u64).checked_sub(len)?
        }
        Parts::Bare(bare) => u64::from_le_bytes(*record.get(bare.len()..)?.last_chunk()?),
    };
    Some(start..start + len)
}

/// Adds `key` and the original of an abridged `record` to `crc`, by using the stored checksum in
/// place of the value. Returns `None` if the locator has no checksums.
pub(super) fn add_to_crc(crc: &mut Crc32c, key: &[u8], record: &[u8]) -> Option<()> {
    match Parts::of(record) {
        Parts::Around(head, locator, tail) => {
            let (len, mut before) = (locator.len_bytes() as u64, Vec::with_capacity(256));
            before.extend_from_slice(key);
            before.extend_from_slice(head);
            encode_varint(len, &mut before);
            crc.update(&before);
            crc.join(&Crc32c::known(locator.sums?.0, len));
            crc.update(tail);
        }
        Parts::Bare(record) => crc.update(&[key, &record].concat()),
    }
    Some(())
}

/// What the field `value` holds in the records of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueEncoding {
    /// The field holds the value itself.
    Bytes,
    /// The field holds a [`ValueLocator`], or [`ADDED`] and the value.
    Locator,
}

impl ValueEncoding {
    pub fn of(db: &Db<'_>) -> Self {
        if db.has_compressed_values() { Self::Locator } else { Self::Bytes }
    }

    #[inline]
    pub fn decode(self, field: &[u8]) -> Value<'_> {
        match self {
            Self::Bytes => Value::Bytes(field),
            Self::Locator => ValueLocator::decode(field)
                .map_or_else(|| Value::Bytes(added_value(field)), Value::Located),
        }
    }

    /// Converts a new `record` to the form in which a database with this encoding stores it.
    pub fn stored(self, record: Vec<u8>) -> Vec<u8> {
        match (self == Self::Locator).then(|| KeyValueRef::decode(&record)) {
            Some(Ok(kv)) if !kv.value.is_empty() => {
                KeyValueRef { value: &[&[ADDED], kv.value].concat(), ..kv }.encode()
            }
            _ => record,
        }
    }

    /// Returns the length that an encoded `record` has in the original.
    #[inline]
    pub fn record_bytes(self, record: &[u8]) -> usize {
        match self {
            Self::Bytes => record.len(),
            Self::Locator => Parts::of(record).len_bytes(),
        }
    }

    /// Splits `kv` into its value and its other fields, so that it can be compared with a record of
    /// any encoding.
    pub fn decode_for_comparison(self, kv: KeyValueRef<'_>) -> (KeyValueRef<'_>, Value<'_>) {
        (KeyValueRef { value: &[], ..kv }, self.decode(kv.value))
    }

    /// Whether `record`, which has this encoding, equals `other`, which has `other_encoding`.
    #[inline]
    pub fn are_records_equal(self, record: &[u8], (other_encoding, other): (Self, &[u8])) -> bool {
        if (self, other_encoding) == (Self::Bytes, Self::Bytes) {
            return record == other;
        }
        matches!(
            (KeyValueRef::decode(record), KeyValueRef::decode(other)),
            (Ok(one), Ok(other)) if self.decode_for_comparison(one) == other_encoding.decode_for_comparison(other)
        )
    }
}

/// A value, or what is known about it. A locator without checksums is not equal to any value.
pub(crate) enum Value<'a> {
    Bytes(&'a [u8]),
    Located(ValueLocator<'a>),
}

impl Value<'_> {
    #[inline]
    pub fn len_bytes(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Located(locator) => locator.len_bytes(),
        }
    }

    pub fn crc32c(&self) -> Option<u32> {
        match self {
            Self::Bytes(bytes) => Some(crc32c(bytes)),
            Self::Located(locator) => Some(locator.sums?.0),
        }
    }

    pub fn matches_bytes(&self, bytes: &[u8]) -> bool {
        match self {
            Self::Bytes(own) => *own == bytes,
            Self::Located(it) => it.len_bytes() == bytes.len() && it.sums == Some(Sums::of(bytes)),
        }
    }
}

impl PartialEq for Value<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (any, Self::Bytes(bytes)) | (Self::Bytes(bytes), any) => any.matches_bytes(bytes),
            (Self::Located(one), Self::Located(other)) => {
                one.sums.is_some() && (one.len_bytes(), one.sums) == (other.len_bytes(), other.sums)
            }
        }
    }
}

/// Returns the error for a job that needs the checksum of a value, but has not asked for it.
pub(crate) fn missing_checksums_error() -> super::Error {
    super::Error::Value { reason: "value checksums were omitted when the file was read".into() }
}
