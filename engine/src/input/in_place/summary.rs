//! The summary of a page: all that it holds, but not the values of the key space.
//!
//! Which tree a page belongs to, if any, is only known after the pass. So a leaf counts as one of the key space if it looks
//! like one, and all other pages are kept as they are.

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

/// The rank of a page that is not a leaf of the key space. That of such a leaf is its first revision.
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
    pub fn page(&mut self, page: &Page<'_>, offset: u64, out: &mut Vec<u8>) -> i64 {
        let start = out.len();
        if let Ok(Node::Leaf(leaf)) = page.node()
            && let Some(rank) = self.records(leaf, page, offset, out)
        {
            return rank;
        }
        out.truncate(start);
        out.push(PAGE);
        put_field(used(page).unwrap_or(page.bytes()), out);
        UNRANKED
    }

    /// Like [`Summariser::page`], for a `leaf` on that page. Returns `None` unless it is a regular one of the key space.
    pub fn records(
        &mut self,
        leaf: Leaf<'_>,
        page: &Page<'_>,
        offset: u64,
        out: &mut Vec<u8>,
    ) -> Option<i64> {
        let rank = RecordKey::parse(leaf.items().next()?.ok()?.key).ok()?.revision.main;
        let content = leaf.packed().ok()?.filter(|_| leaf.unpacked().is_none())?;
        out.push(RECORDS);
        out.extend_from_slice(&crc32c(content).to_le_bytes());
        for number in [page.header.overflow.into(), content.len() as u64, leaf.count() as u64] {
            encode_varint(number, out);
        }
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
            let offset = offset + start_of(item.value, page) as u64;
            self.record.clear();
            abridged::abridge((item.value, &kv), offset, note, &mut self.record)?;
            put_field(&self.record, out);
        }
        Some(rank)
    }
}

fn start_of(part: &[u8], page: &Page<'_>) -> usize {
    part.as_ptr().addr() - page.bytes().as_ptr().addr()
}

/// A page of a tree up to the end of its last element.
fn used<'p>(page: &Page<'p>) -> Option<&'p [u8]> {
    let last = match page.node().ok()? {
        Node::Branch(branch) => branch.child(branch.count() - 1).ok()?.key,
        Node::Leaf(leaf) => leaf.item(leaf.count().checked_sub(1)?).ok()?.value,
    };
    page.bytes().get(..start_of(last, page) + last.len())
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
    rest: &'s [u8],
}

impl<'s> Summary<'s> {
    /// Reads the summary of page `id` at the beginning of `bytes`.
    pub fn decode(id: PageId, bytes: &'s [u8]) -> Result<Self, Stop> {
        match bytes.split_first() {
            Some((&PAGE, mut rest)) => Ok(Self::Page(Page::alone(id, field(&mut rest)?)?)),
            Some((&RECORDS, rest)) => {
                let Some((crc, mut rest)) = rest.split_first_chunk() else {
                    return Err(Stop::Doubt);
                };
                let overflow = number(&mut rest)?;
                let crc = Crc32c::known(u32::from_le_bytes(*crc), number(&mut rest)?);
                let sum = Sum { crc, entries: number(&mut rest)? };
                Ok(Self::Records(Records { overflow, sum, rest }))
            }
            _ => Err(Stop::Doubt),
        }
    }
}

impl<'s> Records<'s> {
    /// Takes the next key and its abridged record. There are `sum.entries`, and at least one.
    pub fn take(&mut self) -> Result<(RecordKey, &'s [u8]), Stop> {
        let (main, sub) = (number(&mut self.rest)?, number(&mut self.rest)?);
        let revision = Revision { main: main.cast_signed(), sub: (sub >> 1).cast_signed() };
        Ok((RecordKey { revision, tombstone: sub & 1 == 1 }, field(&mut self.rest)?))
    }
}

fn put_field(field: &[u8], out: &mut Vec<u8>) {
    encode_varint(field.len() as u64, out);
    out.extend_from_slice(field);
}

fn number(rest: &mut &[u8]) -> Result<u64, Stop> {
    decode_varint(rest).map_err(|_| Stop::Doubt)
}

fn field<'r>(rest: &mut &'r [u8]) -> Result<&'r [u8], Stop> {
    let len = usize::try_from(number(rest)?).map_err(|_| Stop::Doubt)?;
    rest.split_off(..len).ok_or(Stop::Doubt)
}
