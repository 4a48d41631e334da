//! Signs that a disk has lost a sector inside a record, although the tree is intact.

use super::record::{SECTOR, first_hole, offset_of, without_empty_field};
use crate::{
    base::progress::Progress,
    formats::bolt::bucket::Root,
    keyspace::mvcc::{Error, KeyIndex, KeySpace, Record},
};

/// A sign that a sector of a record was lost or overwritten. A later variant is a stronger sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SectorDamageSign {
    None,
    /// The record has a sector of zeros, and the zeros begin before that sector. A client may have
    /// written them.
    Zeros,
    /// The bytes after the record are not those that a server writes.
    Noise,
    /// Zeros begin exactly at a sector boundary, or no element leads to the record.
    Torn,
}

impl SectorDamageSign {
    /// Examines `message`, which is a slice of `file`. If it `is_on_page`, and not in an inline
    /// bucket, zeros must follow it: the next revision begins with them, and so does unused space.
    pub(super) fn of(file: &[u8], message: &[u8], is_on_page: bool) -> Self {
        let end = offset_of(file, message) as usize + message.len();
        let following =
            file.get(end..end.next_multiple_of(SECTOR).min(end + 2)).unwrap_or_default();
        match first_hole(file, without_empty_field(message)) {
            Some(offset) if file.get(offset.wrapping_sub(1)) != Some(&0) => Self::Torn,
            _ if is_on_page && following.iter().any(|byte| *byte != 0) => Self::Noise,
            Some(_) => Self::Zeros,
            None => Self::None,
        }
    }

    /// Downgrades `Torn` to `Zeros` if most runs of zeros do not begin at a sector boundary. If the
    /// clients of a file write many zeros, some begin there by chance.
    pub(super) fn excuse_chance_zeros<'f>(signs: impl Iterator<Item = &'f mut Self>) {
        let zeros = signs.filter(|sign| matches!(sign, Self::Zeros | Self::Torn));
        let (torn, others): (Vec<_>, Vec<_>) = zeros.partition(|sign| **sign == Self::Torn);
        if others.len() > torn.len() {
            torn.into_iter().for_each(|sign| *sign = Self::Zeros);
        }
    }
}

/// Returns the keys of the sound db in `file` whose current value, or one of whose tombstones,
/// looks overwritten.
pub(crate) fn keys_with_overwritten_values<'a>(
    file: &[u8],
    space: &KeySpace<'a>,
    progress: &dyn Progress,
) -> Result<Vec<&'a [u8]>, Error> {
    let Some(bucket) = space.bucket() else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for item in bucket.items() {
        let item = item?;
        let sign = SectorDamageSign::of(file, item.value, matches!(bucket.root(), Root::Page(_)));
        found.extend((sign != SectorDamageSign::None).then_some((sign, item)));
    }

    SectorDamageSign::excuse_chance_zeros(found.iter_mut().map(|(sign, _)| sign));
    found.retain(|(sign, _)| *sign > SectorDamageSign::Zeros);
    if found.is_empty() {
        return Ok(Vec::new());
    }

    let (index, mut keys) =
        (KeyIndex::build(Some(bucket), KeyIndex::ALL_REVISIONS, progress)?, Vec::new());
    for (_, item) in found {
        let Record { key, kv } = Record::decode(&item)?;
        // A deletion with another key leaves the deleted one alive.
        let matters = key.tombstone || index.get(kv.key)?.is_some_and(|live| live.key == key);
        keys.extend(matters.then_some(kv.key));
    }
    Ok(keys)
}
