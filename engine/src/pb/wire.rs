//! Decodes the most frequent messages without allocating memory: [`KeyValueRef`], [`RecordRef`], [`EntryRef`].
//!
//! They accept exactly the same bytes as the prost structs of the same name; a test compares them on mutated data. Go's
//! decoders differ only on damage that no writer produces. Unknown fields are skipped, the last value of a repeated
//! field wins, and a known field with the wrong wire type is an error.

use prost::encoding::{WireType, encode_key, encode_varint};

use super::mvccpb::KeyValue;

/// Maximum nesting depth of groups, as in prost.
const MAX_GROUPS: usize = 100;

/// Why bytes are not a valid protobuf message. Offsets are from the start of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The message ends inside a field.
    #[error("message ends inside the field at byte {offset}")]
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
    #[error("field {field} has wire type {wire_type} at byte {offset}")]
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
        Self::decode_usual(bytes).map_or_else(|| Self::decode_any(bytes), Ok)
    }

    /// Decodes a put without a lease, with the fields in etcd's order. Most records are like this.
    #[inline]
    fn decode_usual(mut rest: &'a [u8]) -> Option<Self> {
        /// Splits off a key of one byte and an integer of up to five.
        #[inline(always)]
        fn number(rest: &mut &[u8], key: u8) -> Option<i64> {
            rest.split_off_first().filter(|first| **first == key)?;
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
        let length = number(&mut rest, 1 << 3 | BYTES)?;
        let key = rest.split_off(..usize::try_from(length).ok()?)?;
        let create_revision = number(&mut rest, 2 << 3 | VARINT)?;
        let mod_revision = number(&mut rest, 3 << 3 | VARINT)?;
        let version = number(&mut rest, 4 << 3 | VARINT)?;
        let length = number(&mut rest, 5 << 3 | BYTES)?;
        let put = Self { key, create_revision, mod_revision, version, value: rest, lease: 0 };
        (usize::try_from(length) == Ok(rest.len())).then_some(put)
    }

    fn decode_any(bytes: &'a [u8]) -> Result<Self, WireError> {
        let mut fields = Fields::new(bytes);
        let mut message = Self::default();
        while let Some(key) = fields.key()? {
            match key.field {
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

    /// The record that a put with this key, value and lease writes at `revision` if the key was `old` before.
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

    /// Encodes this message.
    pub fn encode(&self) -> Vec<u8> {
        // Tags and lengths need less than 64 bytes.
        let len = self.key.len().saturating_add(self.value.len()).saturating_add(64);
        let mut out = Vec::with_capacity(len);
        let number = |tag: u32, value: i64, out: &mut Vec<u8>| {
            if value != 0 {
                prost::encoding::int64::encode(tag, &value, out);
            }
        };
        let bytes = |tag: u32, value: &[u8], out: &mut Vec<u8>| {
            if !value.is_empty() {
                encode_key(tag, WireType::LengthDelimited, out);
                encode_varint(value.len() as u64, out);
                out.extend_from_slice(value);
            }
        };
        bytes(1, self.key, &mut out);
        number(2, self.create_revision, &mut out);
        number(3, self.mod_revision, &mut out);
        number(4, self.version, &mut out);
        bytes(5, self.value, &mut out);
        number(6, self.lease, &mut out);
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
        let mut fields = Fields::new(bytes);
        let mut message = Self::default();
        while let Some(key) = fields.key()? {
            match key.field {
                1 => message.r#type = fields.int64(key)?,
                2 => message.crc = fields.uint32(key)?,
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
        let mut fields = Fields::new(bytes);
        let mut message = Self::default();
        while let Some(key) = fields.key()? {
            match key.field {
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
    /// Position of the value from the start of the message. For [`SpanKind::Bytes`], this excludes the length prefix.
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
    let mut fields = Fields::new(bytes);
    let mut ended = false;
    std::iter::from_fn(move || {
        if ended {
            return None;
        }
        let span = fields.span().transpose()?;
        ended = span.is_err();
        Some(span)
    })
}

const VARINT: u8 = 0;
const FIXED64: u8 = 1;
const BYTES: u8 = 2;
const GROUP_START: u8 = 3;
const GROUP_END: u8 = 4;
const FIXED32: u8 = 5;

/// The number, wire type and offset of a field.
#[derive(Clone, Copy)]
struct Key {
    field: u32,
    wire_type: u8,
    offset: usize,
}

/// Iterates over the fields of a message. `offset` never exceeds the length of `bytes`.
struct Fields<'a> {
    bytes: &'a [u8],
    offset: usize,
}

impl<'a> Fields<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, offset: 0 }
    }

    /// The key of the next field, or `None` at the end of the message.
    fn key(&mut self) -> Result<Option<Key>, WireError> {
        if self.offset >= self.bytes.len() {
            return Ok(None);
        }
        let offset = self.offset;
        let key = self.varint()?;
        let wire_type = (key & 7) as u8;
        match u32::try_from(key) {
            Ok(narrow) if narrow >> 3 > 0 && wire_type <= FIXED32 => {
                Ok(Some(Key { field: narrow >> 3, wire_type, offset }))
            }
            _ => Err(WireError::Key { offset, key }),
        }
    }

    /// Most integers have a single byte: field keys, short lengths, versions.
    #[inline]
    fn varint(&mut self) -> Result<u64, WireError> {
        match self.bytes.get(self.offset) {
            Some(&byte) if byte < 0x80 => {
                self.offset += 1;
                Ok(byte.into())
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, WireError> {
        let offset = self.offset;
        let mut value = 0u64;
        let rest = self.bytes.get(offset..).unwrap_or_default();
        for (place, &byte) in rest.iter().take(10).enumerate() {
            // The tenth byte can only contribute one bit.
            if place == 9 && byte > 1 {
                return Err(WireError::Varint { offset });
            }
            value |= u64::from(byte & 0x7f) << (7 * place);
            if byte < 0x80 {
                self.offset = offset + place + 1;
                return Ok(value);
            }
        }
        Err(WireError::Truncated { offset })
    }

    fn take(&mut self, len_bytes: u64) -> Result<&'a [u8], WireError> {
        let truncated = WireError::Truncated { offset: self.offset };
        let len = usize::try_from(len_bytes).map_err(|_| truncated)?;
        let end = self.offset.checked_add(len).ok_or(truncated)?;
        let taken = self.bytes.get(self.offset..end).ok_or(truncated)?;
        self.offset = end;
        Ok(taken)
    }

    fn expect(&self, key: Key, wire_type: u8) -> Result<(), WireError> {
        if key.wire_type == wire_type {
            return Ok(());
        }
        Err(WireError::WireType { offset: self.offset, field: key.field, wire_type: key.wire_type })
    }

    fn bytes(&mut self, key: Key) -> Result<&'a [u8], WireError> {
        self.expect(key, BYTES)?;
        let len_bytes = self.varint()?;
        self.take(len_bytes)
    }

    fn int64(&mut self, key: Key) -> Result<i64, WireError> {
        self.expect(key, VARINT)?;
        // Negative numbers are stored in two's complement.
        self.varint().map(u64::cast_signed)
    }

    fn uint32(&mut self, key: Key) -> Result<u32, WireError> {
        self.expect(key, VARINT)?;
        // All decoders silently drop the upper half.
        self.varint().map(|value| value as u32)
    }

    fn span(&mut self) -> Result<Option<Span>, WireError> {
        let Some(key) = self.key()? else { return Ok(None) };
        let start = self.offset;
        self.skip(key)?;
        let (kind, start) = match key.wire_type {
            VARINT => (SpanKind::Varint, start),
            FIXED64 | FIXED32 => (SpanKind::Fixed, start),
            GROUP_START => (SpanKind::Group, start),
            // `skip` has already decoded the length, so this cannot fail.
            _ => {
                let mut again = Fields { bytes: self.bytes, offset: start };
                again.varint()?;
                (SpanKind::Bytes, again.offset)
            }
        };
        Ok(Some(Span { field: key.field, kind, value: start..self.offset }))
    }

    /// Skips a field, including groups.
    fn skip(&mut self, key: Key) -> Result<(), WireError> {
        // Field numbers of the open groups, in a fixed array to avoid allocation.
        let mut open = [0u32; MAX_GROUPS];
        let mut depth = 0usize;
        let mut key = key;
        loop {
            let unbalanced = WireError::Group { offset: key.offset };
            if key.wire_type == GROUP_END {
                let innermost = depth.checked_sub(1).ok_or(unbalanced)?;
                if open.get(innermost) != Some(&key.field) {
                    return Err(unbalanced);
                }
                depth = innermost;
            } else if depth >= MAX_GROUPS {
                return Err(unbalanced);
            } else {
                match key.wire_type {
                    VARINT => drop(self.varint()?),
                    FIXED64 => drop(self.take(8)?),
                    FIXED32 => drop(self.take(4)?),
                    GROUP_START => {
                        *open.get_mut(depth).ok_or(unbalanced)? = key.field;
                        depth += 1;
                    }
                    // `key` has already refused all wire types other than these and BYTES.
                    _ => {
                        let len_bytes = self.varint()?;
                        self.take(len_bytes)?;
                    }
                }
            }
            if depth == 0 {
                return Ok(());
            }
            key = self.key()?.ok_or(WireError::Truncated { offset: self.offset })?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pb::walpb;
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
        let entry = crate::pb::raftpb::Entry::decode(bytes).ok()?;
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
