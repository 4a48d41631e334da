//! Checks whether bytes are a record of the bucket `key`, wherever they were found.

use crate::{
    formats::{bolt::Item, pb::wire::KeyValueRef, protobuf},
    keyspace::schema::{RecordKey, Revision},
};

/// Maximum number of changes in a transaction, higher than any real one.
const MAX_SUB: i64 = 1 << 32;

/// The tag of the field `key`, with which every `mvccpb.KeyValue` begins.
pub(super) const KEY_TAG: u8 = 0x0a;

/// Returns the record in `item` if its key and value are consistent.
pub(super) fn record<'a>(item: &Item<'a>) -> Option<(RecordKey, KeyValueRef<'a>)> {
    if item.is_bucket() {
        return None;
    }
    let key = revision(item.key)?;
    let kv = KeyValueRef::decode(item.value).ok()?;
    is_consistent(key, &kv).then_some((key, kv))
}

/// Parses a key of the bucket `key` if a server can have written it.
pub(super) fn revision(key: &[u8]) -> Option<RecordKey> {
    let key = RecordKey::parse(key).ok()?;
    (key.revision.main >= 1 && key.revision.sub < MAX_SUB).then_some(key)
}

/// Returns whether `kv` can belong to a record with the key `key`.
pub(super) fn is_consistent(key: RecordKey, kv: &KeyValueRef<'_>) -> bool {
    if kv.key.is_empty() {
        return false;
    }
    if key.tombstone {
        let bare = KeyValueRef { key: kv.key, ..KeyValueRef::default() };
        return *kv == bare;
    }
    let main = key.revision.main;
    kv.mod_revision == main && (1..=main).contains(&kv.create_revision) && kv.version >= 1
}

/// Returns whether this is the record that `restore --bump-revision` writes: a revision with an
/// empty value. This is only reliable for a record in a tree.
pub(super) fn is_bump(item: &Item<'_>) -> bool {
    item.value.is_empty()
        && !item.is_bucket()
        && revision(item.key).is_some_and(|key| !key.tombstone)
}

/// The smallest unit that a disk loses, in bytes.
pub(super) const SECTOR: usize = 512;

/// Returns whether a sector of zeros begins within `part`, which must be a slice of `file`. Values
/// rarely have one, but holes always do.
pub(super) fn has_hole(file: &[u8], part: &[u8]) -> bool {
    first_hole(file, part).is_some()
}

/// Returns the offset in `file` of the first sector of zeros that begins within `part`.
pub(super) fn first_hole(file: &[u8], part: &[u8]) -> Option<usize> {
    let start = usize::try_from(offset_of(file, part)).unwrap_or(usize::MAX).min(file.len());
    let mut sectors = (start.next_multiple_of(SECTOR)..start + part.len()).step_by(SECTOR);
    sectors.find(|offset| file.iter().skip(*offset).take(SECTOR).all(|byte| *byte == 0))
}

/// Removes the last byte of `value` if it is the length of an empty protobuf field. Many values end
/// so, and in a large file some of them have this zero as the only used byte of a sector.
pub(super) fn without_empty_field(value: &[u8]) -> &[u8] {
    // The mask selects the continuation bit and the wire type of a tag. Type 2 has a length.
    match value {
        [rest @ .., 0] if rest.last().is_some_and(|tag| tag & 0x87 == 2) => rest,
        _ => value,
    }
}

/// A revision or raft index of this size is noise. The limit is needed because a deletion, unlike a
/// put, does not repeat its revision in its value.
pub(super) const MAX_PLAUSIBLE: i64 = 1 << 53;

/// The lowest possible revision.
pub(super) const START: RecordKey =
    RecordKey { revision: Revision { main: 0, sub: 0 }, tombstone: false };

/// A key that is greater than that of every record.
pub(super) const END: RecordKey =
    RecordKey { revision: Revision { main: i64::MAX, sub: i64::MAX }, tombstone: true };

/// Reads the client's key from the beginning of a record whose end may be missing.
pub(super) fn user_key(value: &[u8]) -> Option<Vec<u8>> {
    stored_key(value).map(<[u8]>::to_vec)
}

/// Like [`user_key`], but borrows the key from `value`.
pub(super) fn stored_key(value: &[u8]) -> Option<&[u8]> {
    let kv = KeyValueRef::decode(value).map(|kv| kv.key).ok();
    let kv = kv.or_else(|| {
        // The message is incomplete, but it begins with the key.
        let (len, rest) = protobuf::varint(value.strip_prefix(&[KEY_TAG])?)?;
        rest.get(..usize::try_from(len).ok()?)
    });
    kv.filter(|key| !key.is_empty())
}

/// Returns the offset of `slice` in `file`.
pub(super) fn offset_of(file: &[u8], slice: &[u8]) -> u64 {
    slice.as_ptr().addr().wrapping_sub(file.as_ptr().addr()) as u64
}

#[cfg(test)]
mod tests {
    use super::{has_hole, stored_key};

    #[test]
    fn a_key_of_any_length_is_read_from_a_cut_record() {
        for len in [1, 128, 20_000] {
            let key = vec![b'k'; len];
            let mut value = vec![0x0a];
            prost::encoding::encode_varint(len as u64, &mut value);
            value.extend(&key);
            // The record ends after the tag of the next field.
            value.push(0x10);
            assert_eq!(stored_key(&value), Some(key.as_slice()), "{len}");
        }
    }

    #[test]
    fn a_hole_may_end_after_the_value() {
        // The value begins 24 bytes before a sector, and ends 3 bytes after the beginning of the next one.
        let is_hit = |zeros: std::ops::Range<usize>| {
            let mut file = vec![b'v'; 2048];
            file[zeros].fill(0);
            has_hole(&file, &file[488..1027])
        };
        assert!(is_hit(512..1024));
        assert!(is_hit(1024..1536));
        assert!(!is_hit(513..1024), "not a whole sector");
        assert!(!is_hit(1024..1100), "the sector has other data");
        assert!(!is_hit(1536..2048), "after the value");
    }
}
