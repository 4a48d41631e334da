//! Recognises the kind of a record by its data.
//!
//! The checksum of a record does not cover its kind. But servers write each message in one form,
//! and these forms differ.

use prost::encoding::encode_varint;

use super::{Kind, Record};
use crate::formats::protobuf::{self, Reader, Stored};

// The one-byte protobuf keys of the fields of a `walpb::Record`.
pub(super) const TYPE_KEY: u8 = 0x08;
pub(super) const CRC_KEY: u8 = 0x10;
pub(super) const DATA_KEY: u8 = 0x1a;

/// The shape of a record's data: which of the protobuf fields 1 to 4 it has, and their wire types.
/// Entries, hard states, metadata and snapshot marks all use only these fields.
#[derive(Clone, Copy, Default)]
struct Form {
    /// Fields 1 to 3, if they are integers.
    numbers: [Option<u64>; 3],
    /// Whether fields 3 and 4 exist as bytes.
    bytes: [bool; 2],
}

impl Form {
    /// Parses `data`. Returns `None` if it has other fields, or if they are not in ascending order.
    /// Servers write neither.
    fn of(data: &[u8]) -> Option<Self> {
        let mut form = Self::default();
        let (mut fields, mut number) = (Reader::new(data, 0), 0);
        // Servers write these keys in one byte.
        while let Some(key) = fields.bytes().first() {
            let field = fields.next().ok()?.filter(|field| *key < 0x80 && field.number > number)?;
            number = field.number;
            match field.stored {
                Stored::Integer(value) => *form.numbers.get_mut(number as usize - 1)? = Some(value),
                Stored::Bytes(_) => *form.bytes.get_mut((number as usize).checked_sub(3)?)? = true,
                _ => return None,
            }
        }
        Some(form)
    }

    /// Whether servers write messages of `kind` in this form.
    fn fits(&self, kind: Kind) -> bool {
        let Self { numbers: [first, second, third], bytes: [has_conf_state, has_data] } = *self;
        match kind {
            // Only membership changes have a type other than 0, and they always have data.
            Kind::ENTRY => {
                let max_type = if has_data { 2 } else { 0 };
                second.is_some() && third.is_some() && first.unwrap_or_default() <= max_type
            }
            Kind::STATE => first.is_some_and(|term| term > 0) && !has_conf_state && !has_data,
            Kind::METADATA => third.is_none() && !has_conf_state && !has_data,
            Kind::SNAPSHOT => third.is_none() && !has_data,
            _ => false,
        }
    }
}

/// Offset of the second record of a segment, which is always the metadata.
const METADATA_OFFSET: u64 = 16;

/// Returns the kind that the data of `record` has, if the record states another kind. Returns
/// `None` if the stated kind fits, or if no kind does.
pub(super) fn actual_kind(record: &Record<'_>) -> Option<Kind> {
    let stated = record.kind;
    let Some(data) = record.data else { return (stated != Kind::CRC).then_some(Kind::CRC) };
    let form = Form::of(data)?;

    let is_owner = form.numbers.iter().take(2).all(|id| id.is_some_and(|id| id > 0));
    if record.offset == METADATA_OFFSET && is_owner && form.fits(Kind::METADATA) {
        return (stated != Kind::METADATA).then_some(Kind::METADATA);
    }

    // Ids are hashes, so numbers this small are the index and the term of a snapshot.
    let is_mark = form.numbers.iter().flatten().all(|number| *number <= u64::from(u32::MAX));
    if stated == Kind::METADATA
        && record.offset != METADATA_OFFSET
        && is_mark
        && form.fits(Kind::SNAPSHOT)
    {
        return Some(Kind::SNAPSHOT);
    }

    if form.fits(stated) {
        return None;
    }
    [Kind::ENTRY, Kind::STATE, Kind::SNAPSHOT].into_iter().find(|kind| form.fits(*kind))
}

/// Parses a variable-length integer. Returns its value and its length in bytes.
pub(super) fn varint(bytes: &[u8]) -> Option<(u64, usize)> {
    protobuf::varint(bytes).map(|(value, rest)| (value, bytes.len() - rest.len()))
}

/// Encodes the bytes before the data of a record, as servers write them: its type, its checksum and
/// the length of its data.
pub(super) fn encode_header(kind: Kind, crc: u32, data_len: usize) -> Vec<u8> {
    let mut header = vec![TYPE_KEY, u8::try_from(kind.0).unwrap_or_default(), CRC_KEY];
    encode_varint(u64::from(crc), &mut header);
    header.push(DATA_KEY);
    encode_varint(data_len as u64, &mut header);
    header
}
