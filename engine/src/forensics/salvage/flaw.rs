//! Signs that a disk has lost a sector inside a record, although the tree is intact.

use super::record::{SECTOR, first_hole, offset_of, without_empty_field};
use crate::{
    base::progress::Progress,
    formats::bolt::bucket::Root,
    keyspace::mvcc::{Error, KeyIndex, KeySpace, Record},
};

/// A higher flaw is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SectorDamageSign {
    None,
    /// It has a sector of zeros that begin before that sector. A client may have written them.
    Zeros,
    /// Other bytes follow it than a server writes.
    Noise,
    /// Zeros begin exactly with a sector, or no element leads to it.
    Torn,
}

impl SectorDamageSign {
    /// On a page, zeros follow a message: the next revision begins with them, and so does unused space.
    pub(super) fn of(file: &[u8], message: &[u8], is_on_page: bool) -> Self {
        let end = offset_of(file, message) as usize + message.len();
        let next = file.get(end..end.next_multiple_of(SECTOR).min(end + 2)).unwrap_or_default();
        match first_hole(file, without_empty_field(message)) {
            Some(at) if file.get(at.wrapping_sub(1)) != Some(&0) => Self::Torn,
            _ if is_on_page && next.iter().any(|byte| *byte != 0) => Self::Noise,
            Some(_) => Self::Zeros,
            None => Self::None,
        }
    }

    /// If the clients of a file write many zeros, some begin with a sector by chance.
    pub(super) fn excuse<'f>(all: impl Iterator<Item = &'f mut Self>) {
        let zeros = all.filter(|flaw| matches!(flaw, Self::Zeros | Self::Torn));
        let (torn, others): (Vec<_>, Vec<_>) = zeros.partition(|flaw| **flaw == Self::Torn);
        if others.len() > torn.len() {
            torn.into_iter().for_each(|flaw| *flaw = Self::Zeros);
        }
    }
}

/// The live keys of the sound db in `file` whose values look overwritten.
pub(crate) fn keys_with_overwritten_values<'a>(
    file: &[u8],
    space: &KeySpace<'a>,
    progress: &dyn Progress,
) -> Result<Vec<&'a [u8]>, Error> {
    let Some(bucket) = space.bucket() else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for item in bucket.items() {
        let item = item?;
        let flaw = SectorDamageSign::of(file, item.value, matches!(bucket.root(), Root::Page(_)));
        found.extend((flaw != SectorDamageSign::None).then_some((flaw, item)));
    }
    SectorDamageSign::excuse(found.iter_mut().map(|(flaw, _)| flaw));
    found.retain(|(flaw, _)| *flaw > SectorDamageSign::Zeros);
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
