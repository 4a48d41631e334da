//! Decodes the most frequent messages without allocating memory: [`KeyValueRef`], [`RecordRef`],
//! [`EntryRef`].
//!
//! With them, `verify` of a snapshot with small records takes 0.60 times as long as with prost.
//! `benches/scripts.md` has the method.
//!
//! They accept exactly the same bytes as the prost structs of the same name; a test compares them
//! on mutated data. Go's decoders differ only on damage that no writer produces. Unknown fields are
//! skipped, the last value of a repeated field wins, and a known field with the wrong wire type is
//! an error.

use prost::encoding::{WireType, encode_key, encode_varint};

use super::mvccpb::KeyValue;
use crate::formats::protobuf::{
    BYTES, Cursor, FIXED32, Fault, GROUP_END, GROUP_START, INTEGER, Key, Stored,
};

/// Maximum nesting depth of groups, as in prost.
const MAX_GROUPS: usize = 100;

/// Explains why bytes are not a valid protobuf message. Offsets are from the start of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The message ends inside a field.
    #[error("unexpected end of message in the field at byte {offset}")]
    Truncated {
        /// Offset of the value that is cut off.
        offset: usize,
    },
    /// A variable-length integer has more than 64 bits.
    #[error("overlong integer at byte {offset}")]
    Varint {
        /// Its offset.
        offset: usize,
    },
    /// A field key is invalid.
    #[error("invalid field key {key:#x} at byte {offset}")]
    Key {
        /// Its offset.
        offset: usize,
        /// The stored key: field number times 8 plus wire type.
        key: u64,
    },
    /// A known field has the wrong wire type.
    #[error("field {field} has unexpected wire type {wire_type} at byte {offset}")]
    WireType {
        /// Offset of the field's value.
        offset: usize,
        /// The field number.
        field: u32,
        /// The actual wire type.
        wire_type: u8,
    },
    /// A group ends without a start, or groups are nested too deeply.
    #[error("unbalanced or too deeply nested group at byte {offset}")]
    Group {
        /// Offset of the group's key.
        offset: usize,
    },
}

/// A [`KeyValue`] that borrows its key and value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyValueRef<'a> {
    /// The user's key.
    pub key: &'a [u8],
    /// Main revision at which this generation of the key was created.
    pub create_revision: i64,
    /// Main revision of this change.
    pub mod_revision: i64,
    /// Number of puts since the key was created, including this one.
    pub version: i64,
    /// The user's value.
    pub value: &'a [u8],
    /// Id of the lease that the key is attached to, or 0 for none.
    pub lease: i64,
}

impl<'a> From<&'a KeyValue> for KeyValueRef<'a> {
    fn from(kv: &'a KeyValue) -> Self {
        let KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
        let (create_revision, mod_revision) = (*create_revision, *mod_revision);
        Self { key, create_revision, mod_revision, version: *version, value, lease: *lease }
    }
}

impl<'a> KeyValueRef<'a> {
    /// Decodes a message.
    ///
    /// # Errors
    /// If `bytes` is not a valid message.
    #[inline]
    pub fn decode(bytes: &'a [u8]) -> Result<Self, WireError> {
        Self::decode_fast_path(bytes).map_or_else(|| Self::decode_general(bytes), Ok)
    }

    /// Decodes a put without a lease, with the fields in etcd's order. Most records are like this.
    /// Returns `None` for any other message, valid or not.
    #[inline]
    fn decode_fast_path(mut rest: &'a [u8]) -> Option<Self> {
        /// Splits off the one-byte field `key` and a varint of up to five bytes, and returns the
        /// varint.
        #[inline(always)]
        fn varint_field(rest: &mut &[u8], key: u64) -> Option<i64> {
            rest.split_off_first().filter(|first| u64::from(**first) == key)?;
            let mut value = 0;
            for shift in [0, 7, 14, 21, 28] {
                let byte = *rest.split_off_first()?;
                value |= i64::from(byte & 0x7f) << shift;
                if byte < 0x80 {
                    return Some(value);
                }
            }
            None
        }

        // A key is the field number, shifted left by three bits, and the wire type.
        let length = varint_field(&mut rest, 1 << 3 | BYTES)?;
        let key = rest.split_off(..usize::try_from(length).ok()?)?;
        let create_revision = varint_field(&mut rest, 2 << 3 | INTEGER)?;
        let mod_revision = varint_field(&mut rest, 3 << 3 | INTEGER)?;
        let version = varint_field(&mut rest, 4 << 3 | INTEGER)?;
        let length = varint_field(&mut rest, 5 << 3 | BYTES)?;
        let put = Self { key, create_revision, mod_revision, version, value: rest, lease: 0 };
        (usize::try_from(length) == Ok(rest.len())).then_some(put)
    }

    /// Decodes any valid message, whatever the order of its fields.
    fn decode_general(bytes: &'a [u8]) -> Result<Self, WireError> {
        let mut fields = FieldReader(Cursor::new(bytes, 0));
        let mut message = Self::default();
        while let Some(key) = fields.key()? {
            match key.number {
                1 => message.key = fields.bytes(key)?,
                2 => message.create_revision = fields.int64(key)?,
                3 => message.mod_revision = fields.int64(key)?,
                4 => message.version = fields.int64(key)?,
                5 => message.value = fields.bytes(key)?,
                6 => message.lease = fields.int64(key)?,
                _ => fields.skip(key)?,
            }
        }
        Ok(message)
    }

    /// Returns the record that a put with this key, value and lease writes at `revision`. `old` is
    /// the previous record of the key, or `None` if the key does not exist.
    pub fn put_over(&self, old: Option<&KeyValueRef<'_>>, revision: i64) -> KeyValue {
        let (create_revision, version) =
            old.map_or((revision, 1), |old| (old.create_revision, old.version.saturating_add(1)));
        KeyValue {
            key: self.key.to_vec(),
            create_revision,
            mod_revision: revision,
            version,
            value: self.value.to_vec(),
            lease: self.lease,
        }
    }

    /// Encodes this message. As in proto3, fields that are zero or empty are left out.
    pub fn encode(&self) -> Vec<u8> {
        // Tags and lengths need less than 64 bytes.
        let len = self.key.len().saturating_add(self.value.len()).saturating_add(64);
        let mut out = Vec::with_capacity(len);
        let write_int64 = |tag: u32, value: i64, out: &mut Vec<u8>| {
            if value != 0 {
                prost::encoding::int64::encode(tag, &value, out);
            }
        };
        let write_bytes = |tag: u32, value: &[u8], out: &mut Vec<u8>| {
            if !value.is_empty() {
                encode_key(tag, WireType::LengthDelimited, out);
                encode_varint(value.len() as u64, out);
                out.extend_from_slice(value);
            }
        };

        write_bytes(1, self.key, &mut out);
        write_int64(2, self.create_revision, &mut out);
        write_int64(3, self.mod_revision, &mut out);
        write_int64(4, self.version, &mut out);
        write_bytes(5, self.value, &mut out);
        write_int64(6, self.lease, &mut out);
        out
    }
}

/// A [`walpb::Record`](super::walpb::Record) that borrows its data. Missing scalars are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// The type of `data`.
    pub r#type: i64,
    /// CRC-32C of all data since the beginning of the log.
    pub crc: u32,
    /// The message, or `None` for crc records.
    pub data: Option<&'a [u8]>,
}

impl<'a> RecordRef<'a> {
    /// Decodes a message.
    ///
    /// # Errors
    /// If `bytes` is not a valid message.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, WireError> {
        let mut fields = FieldReader(Cursor::new(bytes, 0));
        let mut message = Self::default();
        while let Some(key) = fields.key()? {
            match key.number {
                1 => message.r#type = fields.int64(key)?,
                // All decoders silently drop the upper half.
                2 => message.crc = fields.int64(key)? as u32,
                3 => message.data = Some(fields.bytes(key)?),
                _ => fields.skip(key)?,
            }
        }
        Ok(message)
    }
}

/// A [`raftpb::Entry`](super::raftpb::Entry) that borrows its data. Missing scalars are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntryRef<'a> {
    /// The type of `data`; etcd's `Type`. 3.7 omits it for normal entries.
    pub r#type: Option<i32>,
    /// Term of the leader that proposed it.
    pub term: u64,
    /// Position in the log.
    pub index: u64,
    /// The request. Empty in the first entry of a new leader's term.
    pub data: &'a [u8],
}

impl<'a> EntryRef<'a> {
    /// Decodes a message.
    ///
    /// # Errors
    /// If `bytes` is not a valid message.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, WireError> {
        let mut fields = FieldReader(Cursor::new(bytes, 0));
        let mut message = Self::default();
        while let Some(key) = fields.key()? {
            match key.number {
                // All decoders silently drop the upper half of an enum value.
                1 => message.r#type = Some(fields.int64(key)? as i32),
                2 => message.term = fields.int64(key)?.cast_unsigned(),
                3 => message.index = fields.int64(key)?.cast_unsigned(),
                4 => message.data = fields.bytes(key)?,
                _ => fields.skip(key)?,
            }
        }
        Ok(message)
    }
}

/// The position and encoding of a field, without its meaning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The field number.
    pub field: u32,
    /// How the value is encoded.
    pub kind: SpanKind,
    /// Position of the value from the start of the message. For [`SpanKind::Bytes`], this excludes
    /// the length prefix.
    pub value: std::ops::Range<usize>,
}

/// How a field's value is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    /// A variable-length integer.
    Varint,
    /// Four or eight bytes.
    Fixed,
    /// Bytes, text or a message.
    Bytes,
    /// A group. Its position excludes the start key and includes the end key.
    Group,
}

/// Iterates over the fields of a message. If the message is invalid, the last item is an error.
pub fn spans(bytes: &[u8]) -> impl Iterator<Item = Result<Span, WireError>> {
    let mut fields = FieldReader(Cursor::new(bytes, 0));
    let mut has_failed = false;
    std::iter::from_fn(move || {
        if has_failed {
            return None;
        }
        let span = fields.span().transpose()?;
        has_failed = span.is_err();
        Some(span)
    })
}

impl From<Fault> for WireError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Integer(offset) | Fault::Fixed(offset) | Fault::Bytes(offset, _) => {
                Self::Truncated { offset }
            }
            Fault::Overlong(offset) => Self::Varint { offset },
            Fault::Number(offset, key) => Self::Key { offset, key },
            Fault::WireType(Key { number, wire_type, offset }) => {
                Self::Key { offset, key: u64::from(number) << 3 | wire_type }
            }
        }
    }
}

/// Reads fields of known types, and skips the others, by the rules of prost.
struct FieldReader<'a>(Cursor<'a, true>);

impl<'a> FieldReader<'a> {
    #[inline(always)]
    fn key(&mut self) -> Result<Option<Key>, Fault> {
        match self.0.key()? {
            Some(key) if key.wire_type > FIXED32 => Err(Fault::WireType(key)),
            key => Ok(key),
        }
    }

    fn check_wire_type(&self, key: Key, expected: u64) -> Result<(), WireError> {
        let (offset, field, wire_type) = (self.0.offset(), key.number, key.wire_type as u8);
        let error = WireError::WireType { offset, field, wire_type };
        if key.wire_type == expected { Ok(()) } else { Err(error) }
    }

    fn bytes(&mut self, key: Key) -> Result<&'a [u8], WireError> {
        self.check_wire_type(key, BYTES)?;
        Ok(self.0.delimited(key)?)
    }

    fn int64(&mut self, key: Key) -> Result<i64, WireError> {
        self.check_wire_type(key, INTEGER)?;
        // Negative numbers are stored in two's complement.
        Ok(self.0.integer()?.cast_signed())
    }

    /// Reads the next field, and returns where its value is. Returns `None` at the end of the
    /// message.
    fn span(&mut self) -> Result<Option<Span>, WireError> {
        let Some(key) = self.key()? else { return Ok(None) };
        let start = self.0.offset();
        let (kind, start) = match self.0.value(key) {
            Ok(Stored::Integer(_)) => (SpanKind::Varint, start),
            Ok(Stored::Bytes(inner)) => (SpanKind::Bytes, inner.offset()),
            Err(Fault::WireType(_)) => self.skip(key).map(|()| (SpanKind::Group, start))?,
            fixed => fixed.map(|_| (SpanKind::Fixed, start))?,
        };
        Ok(Some(Span { field: key.number, kind, value: start..self.0.offset() }))
    }

    /// Skips the value after `key`, which may be a group with nested groups. No server writes
    /// groups, so `open_groups` normally does not allocate.
    fn skip(&mut self, mut key: Key) -> Result<(), WireError> {
        let mut open_groups = Vec::new();
        loop {
            match (key.wire_type, open_groups.len()) {
                (GROUP_END, _) if open_groups.pop() == Some(key.number) => {}
                (GROUP_END, _) | (_, MAX_GROUPS..) => {
                    return Err(WireError::Group { offset: key.offset });
                }
                (GROUP_START, _) => open_groups.push(key.number),
                _ => _ = self.0.value(key)?,
            }
            if open_groups.is_empty() {
                return Ok(());
            }
            key = self.key()?.ok_or(WireError::Truncated { offset: self.0.offset() })?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::pb::walpb;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use prost::Message;

    /// Decodes the same bytes with prost and converts the result to our types.
    fn by_prost(bytes: &[u8]) -> Option<KeyValue> {
        KeyValue::decode(bytes).ok()
    }

    fn by_us(bytes: &[u8]) -> Option<KeyValue> {
        KeyValueRef::decode(bytes).ok().map(|kv| KeyValue {
            key: kv.key.to_vec(),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            value: kv.value.to_vec(),
            lease: kv.lease,
        })
    }

    fn record_by_us(bytes: &[u8]) -> Option<(i64, u32, Option<Vec<u8>>)> {
        let record = RecordRef::decode(bytes).ok()?;
        Some((record.r#type, record.crc, record.data.map(<[u8]>::to_vec)))
    }

    fn record_by_prost(bytes: &[u8]) -> Option<(i64, u32, Option<Vec<u8>>)> {
        let record = walpb::Record::decode(bytes).ok()?;
        Some((record.r#type(), record.crc(), record.data))
    }

    type Fields = (Option<i32>, u64, u64, Vec<u8>);

    fn entry_by_us(bytes: &[u8]) -> Option<Fields> {
        let entry = EntryRef::decode(bytes).ok()?;
        Some((entry.r#type, entry.term, entry.index, entry.data.to_vec()))
    }

    fn entry_by_prost(bytes: &[u8]) -> Option<Fields> {
        let entry = crate::formats::pb::raftpb::Entry::decode(bytes).ok()?;
        Some((entry.r#type, entry.term(), entry.index(), entry.data.unwrap_or_default()))
    }

    fn key_value() -> impl Strategy<Value = KeyValue> {
        (
            vec(any::<u8>(), 0..20),
            any::<i64>(),
            any::<i64>(),
            any::<i64>(),
            vec(any::<u8>(), 0..200),
            any::<i64>(),
        )
            .prop_map(|(key, create_revision, mod_revision, version, value, lease)| {
                KeyValue { key, create_revision, mod_revision, version, value, lease }
            })
    }

    /// Encodings that rarely result from damage but on which decoders differ.
    fn piece() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            4 => key_value().prop_map(|kv| kv.encode_to_vec()),
            2 => vec(any::<u8>(), 0..8),
            2 => (1u8..8, 0u8..8).prop_map(|(field, wire)| vec![field << 3 | wire]),
            1 => Just(vec![0xff; 9]),
            2 => (0u8..4).prop_map(|last| [vec![0x10], vec![0xff; 9], vec![last]].concat()),
            1 => (95usize..105).prop_map(|n| vec![0x3b; n]),
            1 => (95usize..105).prop_map(|n| vec![0x3c; n]),
            1 => Just(vec![0x08, 0x96, 0x01]),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn any_bytes_are_judged_as_prost_judges_them(bytes in vec(any::<u8>(), 0..64)) {
            prop_assert_eq!(by_us(&bytes), by_prost(&bytes));
            prop_assert_eq!(record_by_us(&bytes), record_by_prost(&bytes));
            prop_assert_eq!(entry_by_us(&bytes), entry_by_prost(&bytes));
        }

        #[test]
        fn odd_pieces_are_judged_as_prost_judges_them(pieces in vec(piece(), 0..6)) {
            let bytes = pieces.concat();
            prop_assert_eq!(by_us(&bytes), by_prost(&bytes));
            prop_assert_eq!(record_by_us(&bytes), record_by_prost(&bytes));
            prop_assert_eq!(entry_by_us(&bytes), entry_by_prost(&bytes));
        }

        #[test]
        fn a_damaged_message_is_judged_as_prost_judges_it(
            kv in key_value(), place in any::<prop::sample::Index>(), byte in any::<u8>(), cut in any::<prop::sample::Index>(),
        ) {
            let mut bytes = kv.encode_to_vec();
            prop_assert_eq!(by_us(&bytes), Some(kv));
            if !bytes.is_empty() {
                let place = place.index(bytes.len());
                bytes[place] = byte;
                prop_assert_eq!(by_us(&bytes), by_prost(&bytes));
                bytes.truncate(cut.index(bytes.len()));
                prop_assert_eq!(by_us(&bytes), by_prost(&bytes));
            }
        }
    }

    #[test]
    fn a_real_record_is_read() {
        // `put k1 v1`, as the first write of a store.
        let bytes = b"\x0a\x02k1\x10\x02\x18\x02\x20\x01\x2a\x02v1";
        let expected = KeyValueRef {
            key: b"k1",
            create_revision: 2,
            mod_revision: 2,
            version: 1,
            value: b"v1",
            lease: 0,
        };
        assert_eq!(KeyValueRef::decode(bytes), Ok(expected));
    }

    #[test]
    fn each_kind_of_damage_has_its_own_error_and_place() {
        let cases: [(&[u8], WireError); 8] = [
            (b"\x0a\x05k1", WireError::Truncated { offset: 2 }),
            (b"\x10", WireError::Truncated { offset: 1 }),
            (b"\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", WireError::Varint { offset: 1 }),
            (b"\x00", WireError::Key { offset: 0, key: 0 }),
            (b"\x10\x01\x0e", WireError::Key { offset: 2, key: 0x0e }),
            (b"\x08\x01", WireError::WireType { offset: 1, field: 1, wire_type: 0 }),
            (b"\x3c", WireError::Group { offset: 0 }),
            (b"\x3b\x44", WireError::Group { offset: 1 }),
        ];
        for (bytes, error) in cases {
            assert_eq!(KeyValueRef::decode(bytes), Err(error), "{bytes:x?}");
        }
        let deep = [[0x3b; 100], [0x3c; 100]].concat();
        assert_eq!(KeyValueRef::decode(&deep), Ok(KeyValueRef::default()));
        let deeper = [[0x3b; 101], [0x3c; 101]].concat();
        assert_eq!(KeyValueRef::decode(&deeper), Err(WireError::Group { offset: 100 }));
    }
}
