//! Recognises the kind of a record by its data.
//!
//! The checksum of a record does not cover its kind. But servers write each message in one form, and these forms differ.

use prost::encoding::encode_varint;

use super::{Kind, Record};
use crate::formats::protobuf::{self, Reader, Stored};

/// A message of one of the four kinds of data: the values of its fields 1 to 4.
#[derive(Clone, Copy, Default)]
struct Form {
    /// Fields 1 to 3, if they are integers.
    numbers: [Option<u64>; 3],
    /// Whether fields 3 and 4 exist as bytes.
    bytes: [bool; 2],
}

impl Form {
    /// Parses `data`. Returns `None` if it has other fields, or not in ascending order. Servers write neither.
    fn of(data: &[u8]) -> Option<Self> {
        let mut form = Self::default();
        let (mut fields, mut last) = (Reader::new(data, 0), 0);
        // Servers write these keys in one byte.
        while let Some(key) = fields.bytes().first() {
            let field = fields.next().ok()?.filter(|field| *key < 0x80 && field.number > last)?;
            last = field.number;
            match field.stored {
                Stored::Integer(value) => *form.numbers.get_mut(last as usize - 1)? = Some(value),
                Stored::Bytes(_) => *form.bytes.get_mut((last as usize).checked_sub(3)?)? = true,
                _ => return None,
            }
        }
        Some(form)
    }

    /// Whether servers write messages of `kind` in this form.
    fn is(&self, kind: Kind) -> bool {
        let Self { numbers: [first, second, third], bytes: [conf_state, data] } = *self;
        match kind {
            // Only membership changes have a type other than 0, and they always have data.
            Kind::ENTRY => {
                let known = if data { 2 } else { 0 };
                second.is_some() && third.is_some() && first.unwrap_or_default() <= known
            }
            Kind::STATE => first.is_some_and(|term| term > 0) && !conf_state && !data,
            Kind::METADATA => third.is_none() && !conf_state && !data,
            Kind::SNAPSHOT => third.is_none() && !data,
            _ => false,
        }
    }
}

/// Offset of the second record of a segment, which is always the metadata.
const SECOND: u64 = 16;

/// The kind of the data in `record`, if the record states another kind.
pub(super) fn other_kind(record: &Record<'_>) -> Option<Kind> {
    let stated = record.kind;
    let Some(data) = record.data else { return (stated != Kind::CRC).then_some(Kind::CRC) };
    let form = Form::of(data)?;
    let is_owner = form.numbers.iter().take(2).all(|id| id.is_some_and(|id| id > 0));
    if record.offset == SECOND && is_owner && form.is(Kind::METADATA) {
        return (stated != Kind::METADATA).then_some(Kind::METADATA);
    }
    // Ids are hashes, so numbers this small are the index and the term of a snapshot.
    let is_mark = form.numbers.iter().flatten().all(|number| *number <= u64::from(u32::MAX));
    if stated == Kind::METADATA && record.offset != SECOND && is_mark && form.is(Kind::SNAPSHOT) {
        return Some(Kind::SNAPSHOT);
    }
    if form.is(stated) {
        return None;
    }
    [Kind::ENTRY, Kind::STATE, Kind::SNAPSHOT].into_iter().find(|kind| form.is(*kind))
}

/// Parses a variable-length integer. Returns its value and its length in bytes.
pub(super) fn varint(bytes: &[u8]) -> Option<(u64, usize)> {
    protobuf::varint(bytes).map(|(value, rest)| (value, bytes.len() - rest.len()))
}

/// The bytes before the data of a record, as servers write them.
pub(super) fn front(kind: Kind, crc: u32, data_len: usize) -> Vec<u8> {
    let mut front = vec![0x08, u8::try_from(kind.0).unwrap_or_default(), 0x10];
    encode_varint(u64::from(crc), &mut front);
    front.push(0x1a);
    encode_varint(data_len as u64, &mut front);
    front
}
