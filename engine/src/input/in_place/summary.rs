//! The summary of a page: everything that it holds except the values of the key space.
//!
//! Which tree a page belongs to, if any, is only known after the pass. So a leaf counts as one of
//! the key space if it looks like one, and all other pages are kept as they are.

use prost::encoding::{decode_varint, encode_varint};

use super::{StreamingScanNeeds, stop::Stop};
use crate::{
    base::crc32c::{Crc32c, crc32c},
    formats::bolt::{
        Leaf, PageId,
        page::{Node, Page},
    },
    keyspace::mvcc::{Record, abridged},
    keyspace::schema::{RecordKey, Revision},
    keyspace::status_hash::Sum,
};

/// The first byte of a summary. Space that was given back reads as neither.
const PAGE: u8 = 1;
const RECORDS: u8 = 2;

/// The rank, by which summaries are sorted, of a page that is not a leaf of the key space. The rank
/// of such a leaf is its first revision.
pub(super) const UNRANKED: i64 = i64::MAX;

/// Writes summaries.
pub(super) struct Summariser {
    wanted: StreamingScanNeeds,
    record: Vec<u8>,
    note: Vec<u8>,
}

impl Summariser {
    pub fn new(wanted: StreamingScanNeeds) -> Self {
        Self { wanted, record: Vec::new(), note: Vec::new() }
    }

    /// Appends the summary of `page`, which is at `offset` in the snapshot. Returns its rank.
    pub fn summarise_page(&mut self, page: &Page<'_>, offset: u64, out: &mut Vec<u8>) -> i64 {
        let start = out.len();
        if let Ok(Node::Leaf(leaf)) = page.node()
            && let Some(rank) = self.summarise_records(leaf, page, offset, out)
        {
            return rank;
        }

        out.truncate(start);
        out.push(PAGE);
        write_field(used_bytes(page).unwrap_or(page.bytes()), out);
        UNRANKED
    }

    /// Like [`Summariser::summarise_page`], for a `leaf` on that page. Returns `None` unless it is
    /// a regular leaf of the key space; `out` may then end with a partial summary.
    pub fn summarise_records(
        &mut self,
        leaf: Leaf<'_>,
        page: &Page<'_>,
        offset: u64,
        out: &mut Vec<u8>,
    ) -> Option<i64> {
        let rank = RecordKey::parse(leaf.items().next()?.ok()?.key).ok()?.revision.main;
        let content = leaf.packed().ok()?.filter(|_| leaf.unpacked().is_none())?;

        // These fields give the leaf's share of the status hash and of the page totals.
        out.push(RECORDS);
        out.extend_from_slice(&crc32c(content).to_le_bytes());
        for number in [page.header.overflow.into(), content.len() as u64, leaf.count() as u64] {
            encode_varint(number, out);
        }

        // Each record is its revision, with the tombstone mark in the lowest bit of the sub
        // revision, and then its abridged form.
        for item in leaf.items() {
            let item = item.ok().filter(|item| item.flags == 0)?;
            let Record { key, kv } = Record::decode(&item).ok()?;
            encode_varint(key.revision.main.cast_unsigned(), out);
            encode_varint(key.revision.sub.cast_unsigned() << 1 | u64::from(key.tombstone), out);

            self.note.clear();
            self.wanted.value_annotator.unwrap_or(super::wanted::note_encryption)(
                kv.key,
                kv.value,
                &mut self.note,
            );
            let note = (self.wanted.needs_value_checksums || !self.note.is_empty())
                .then_some(self.note.as_slice());
            let offset = offset + offset_in_page(item.value, page) as u64;
            self.record.clear();
            abridged::abridge((item.value, &kv), offset, note, &mut self.record)?;
            write_field(&self.record, out);
        }
        Some(rank)
    }
}

/// Where `part`, which must be a slice of `page`, begins in it.
fn offset_in_page(part: &[u8], page: &Page<'_>) -> usize {
    part.as_ptr().addr() - page.bytes().as_ptr().addr()
}

/// A page of a tree up to the end of its last element.
fn used_bytes<'p>(page: &Page<'p>) -> Option<&'p [u8]> {
    let last = match page.node().ok()? {
        Node::Branch(branch) => branch.child(branch.count() - 1).ok()?.key,
        Node::Leaf(leaf) => leaf.item(leaf.count().checked_sub(1)?).ok()?.value,
    };
    page.bytes().get(..offset_in_page(last, page) + last.len())
}

/// A summary as it is read.
pub(super) enum Summary<'s> {
    Page(Page<'s>),
    Records(Records<'s>),
}

/// A leaf of the key space.
#[derive(Clone, Copy)]
pub(super) struct Records<'s> {
    pub overflow: u64,
    /// The status hash of the records with their values.
    pub sum: Sum,
    /// The encoded records that are not taken yet.
    rest: &'s [u8],
}

impl<'s> Summary<'s> {
    /// Reads the summary of page `id` at the beginning of `bytes`.
    pub fn decode(id: PageId, bytes: &'s [u8]) -> Result<Self, Stop> {
        match bytes.split_first() {
            Some((&PAGE, mut rest)) => Ok(Self::Page(Page::alone(id, read_field(&mut rest)?)?)),
            Some((&RECORDS, rest)) => {
                let Some((crc, mut rest)) = rest.split_first_chunk() else {
                    return Err(Stop::Doubt);
                };
                let overflow = read_varint(&mut rest)?;
                let crc = Crc32c::known(u32::from_le_bytes(*crc), read_varint(&mut rest)?);
                let sum = Sum { crc, entries: read_varint(&mut rest)? };
                Ok(Self::Records(Records { overflow, sum, rest }))
            }
            _ => Err(Stop::Doubt),
        }
    }
}

impl<'s> Records<'s> {
    /// Takes the next key and its abridged record. There are `sum.entries`, and at least one.
    pub fn take(&mut self) -> Result<(RecordKey, &'s [u8]), Stop> {
        let (main, sub) = (read_varint(&mut self.rest)?, read_varint(&mut self.rest)?);
        let revision = Revision { main: main.cast_signed(), sub: (sub >> 1).cast_signed() };
        Ok((RecordKey { revision, tombstone: sub & 1 == 1 }, read_field(&mut self.rest)?))
    }
}

/// Appends `field` with its length in front.
fn write_field(field: &[u8], out: &mut Vec<u8>) {
    encode_varint(field.len() as u64, out);
    out.extend_from_slice(field);
}

fn read_varint(rest: &mut &[u8]) -> Result<u64, Stop> {
    decode_varint(rest).map_err(|_| Stop::Doubt)
}

/// Takes a field that [`write_field`] has written.
fn read_field<'r>(rest: &mut &'r [u8]) -> Result<&'r [u8], Stop> {
    let len = usize::try_from(read_varint(rest)?).map_err(|_| Stop::Doubt)?;
    rest.split_off(..len).ok_or(Stop::Doubt)
}
