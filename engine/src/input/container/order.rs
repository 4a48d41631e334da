//! Stores and reads the revisions of the live records.
//!
//! They follow each block of the index in a frame that zstd skips, so a reader need not know them.
//! They are a hint: whoever uses them must confirm them with the pages.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
};

use prost::encoding::{decode_varint, encode_varint};

use super::{
    Container, Contents, Entry, index,
    layout::{SECTION_MAGIC, SKIPPABLE_HEADER_BYTES, Section, encode_length},
    read::section,
    zstd,
};
use crate::keyspace::schema::{RecordKey, Revision};

/// The length in bytes of the key that precedes the record of a put on its page.
const KEY_BYTES: u64 = 17;

/// Encodes the revisions of the entries in `block`, which it reads from the bbolt key in front of
/// each record. Returns `None` if an entry is no record in `contents`.
pub(super) fn frame(block: &[Entry<'_>], contents: Contents<'_>) -> Option<Vec<u8>> {
    let (pages_offset, bytes) = match contents {
        Contents::File { bytes, .. } => (0, bytes),
        Contents::Database { metas, pages } => (metas.len() as u64, pages),
    };

    let mut payload = Vec::new();
    for entry in block {
        let start =
            usize::try_from(entry.record.start.checked_sub(pages_offset + KEY_BYTES)?).ok()?;
        let key = RecordKey::parse(bytes.get(start..)?.get(..KEY_BYTES as usize)?).ok()?;
        encode_varint(key.revision.main.cast_unsigned(), &mut payload);
        encode_varint(key.revision.sub.cast_unsigned(), &mut payload);
    }
    Some([&SECTION_MAGIC.to_le_bytes()[..], &encode_length(payload.len()).ok()?, &payload].concat())
}

/// Calls `pick` with each entry of a decompressed `block` and its revision, and collects the
/// results. The revisions follow the zstd frame in the `stored` form of the block.
fn pick_entries<T>(
    stored: &[u8],
    block: &[u8],
    pick: impl Fn(Revision, Entry<'_>) -> Option<T>,
) -> Option<Vec<T>> {
    let mut rest = stored.get(zstd::frame_bytes(stored)? + SKIPPABLE_HEADER_BYTES as usize..)?;
    let mut next_varint = || decode_varint(&mut rest).ok().map(u64::cast_signed);
    let mut selected = Vec::new();
    for entry in index::decode(block)? {
        selected.extend(pick(Revision { main: next_varint()?, sub: next_varint()? }, entry));
    }
    Some(selected)
}

impl Container {
    /// Reads the section `KEYS` at `place`, and collects what `pick` returns for its entries.
    /// Returns `None` if the section is damaged or lacks the revisions.
    fn pick_from_block<T>(
        &self,
        place: &Range<u64>,
        pick: impl Fn(Revision, Entry<'_>) -> Option<T>,
    ) -> io::Result<Option<Vec<T>>> {
        let Some(stored) = self.payload(Section::Keys, place)? else { return Ok(None) };
        Ok(index::decompress(&stored)?.and_then(|block| pick_entries(&stored, &block, pick)))
    }

    /// Whether each of these keys is live with its revision. Returns `None` if the index lacks the
    /// revisions, or cannot be read.
    pub(crate) fn are_writes_live(&self, writes: &BTreeMap<&[u8], Revision>) -> Option<bool> {
        let directory = section(&*self.file, &self.frames, Section::Directory).ok()??;
        let first_entries = index::decode(&directory)?;
        let block_of =
            |key: &&[u8]| first_entries.partition_point(|first| first.key <= *key).checked_sub(1);

        let mut found = 0;
        for number in BTreeSet::from_iter(writes.keys().filter_map(block_of)) {
            // The revision is compared first, because keys often share long prefixes.
            let is_wanted = |revision, entry: Entry<'_>| {
                writes.iter().find(|it| *it.1 == revision && *it.0 == entry.key)
            };
            found +=
                self.pick_from_block(self.frames.blocks().get(number)?, is_wanted).ok()??.len();
        }
        Some(found == writes.len())
    }

    /// The bytes of the snapshot that hold each live record, in the order of the revisions. Returns
    /// `None` if the index lacks these, is damaged, or lists more than the snapshot can hold.
    pub(crate) fn live_records(&self) -> io::Result<Option<impl Iterator<Item = Range<u64>>>> {
        let (mut live, mut remaining_bytes) = (Vec::new(), self.plain_bytes());
        for place in self.frames.blocks() {
            let Some(records) =
                self.pick_from_block(place, |revision, it| Some((revision, it.record)))?
            else {
                return Ok(None);
            };
            for (_, record) in &records {
                let len = (record.end - record.start).saturating_add(KEY_BYTES);
                if record.end > self.plain_bytes() || len > remaining_bytes {
                    return Ok(None);
                }
                remaining_bytes -= len;
            }
            live.extend(records);
        }

        live.sort_unstable_by_key(|(revision, _)| *revision);
        Ok(Some(live.into_iter().map(|(_, record)| record)))
    }
}
