//! A leaf page that was recognised by its content.

use super::super::{Item, PageId, layout};
use crate::base::raw::Raw;

/// A leaf page. Parts of it may be missing.
#[derive(Clone, Copy, Debug)]
pub struct Found<'a> {
    /// The page's number. For an inline bucket, the page that contains it.
    pub page: PageId,
    /// Whether the id in its header is its real number.
    pub own_id: bool,
    bytes: &'a [u8],
    count: usize,
}

/// An element of a leaf page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// The key and the value are complete.
    Whole(Item<'a>),
    /// The key is complete, but the value is cut off. The item contains the part that exists.
    Cut(Item<'a>),
    /// The element's bounds are invalid, or its key is missing.
    Lost {
        /// The element's index.
        index: usize,
    },
}

impl<'a> Found<'a> {
    pub(super) fn new(page: PageId, own_id: bool, bytes: &'a [u8], count: usize) -> Self {
        Self { page, own_id, bytes, count }
    }

    /// Returns the leaf inside the value of an inline bucket on page `page`.
    pub fn inline(page: PageId, value: &'a [u8]) -> Option<Self> {
        let bytes = value.get(layout::BUCKET_HEADER..)?;
        let raw = Raw::new(bytes);
        let flags = raw.u16_le(layout::PAGE_FLAGS)?;
        let count = usize::from(raw.u16_le(layout::PAGE_COUNT)?);
        (flags == layout::FLAG_LEAF && table_end(count) <= bytes.len()).then_some(Self {
            page,
            own_id: true,
            bytes,
            count,
        })
    }

    /// Returns the number of elements.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the bytes of the page, as far as they exist.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the offset of the first byte after the last element. The rest of the page is slack
    /// space.
    pub fn end(&self) -> usize {
        let last = self.count.checked_sub(1).and_then(|last| element(self.bytes, last));
        let end = last.and_then(|last| last.start.checked_add(last.ksize)?.checked_add(last.vsize));
        end.unwrap_or(table_end(self.count)).min(self.bytes.len())
    }

    /// Iterates over all elements in order. Elements that overlap an earlier one are lost.
    pub fn pieces(self) -> Pieces<'a> {
        Pieces { leaf: self, index: 0, min_start: table_end(self.count) }
    }

    /// Iterates over the complete elements among [`Found::pieces`].
    pub(crate) fn items(self) -> impl Iterator<Item = Item<'a>> {
        self.pieces().filter_map(|piece| match piece {
            Piece::Whole(item) => Some(item),
            Piece::Cut(_) | Piece::Lost { .. } => None,
        })
    }

    /// Returns element `index`, even if it overlaps an earlier one.
    pub fn piece(&self, index: usize) -> Piece<'a> {
        self.piece_from(index, table_end(self.count))
    }

    /// Returns element `index`. It is lost if its data begins before offset `min_start`, if bbolt
    /// never writes such an element, or if its key is cut off.
    fn piece_from(&self, index: usize, min_start: usize) -> Piece<'a> {
        let lost = Piece::Lost { index };
        let Some(entry) = element(self.bytes, index) else { return lost };
        if entry.start < min_start || entry.flags > layout::LEAF_FLAG_BUCKET || entry.ksize == 0 {
            return lost;
        }

        let raw = Raw::new(self.bytes);
        let Some(key) = raw.slice(entry.start, entry.ksize) else { return lost };
        let value_start = entry.start + entry.ksize;
        let item = |value| Item { page: self.page, index, flags: entry.flags, key, value };
        match raw.slice(value_start, entry.vsize) {
            Some(value) => Piece::Whole(item(value)),
            None => Piece::Cut(item(raw.tail(value_start).unwrap_or_default())),
        }
    }

    /// Whether all elements are complete, in key order, and where bbolt puts them.
    pub fn is_whole(&self) -> bool {
        let mut expected_start = table_end(self.count);
        let mut previous_key: &[u8] = &[];
        (0..self.count).all(|index| {
            let Some(entry) = element(self.bytes, index) else { return false };
            let Piece::Whole(item) = self.piece(index) else { return false };
            let is_in_place = entry.start == expected_start && previous_key < item.key;
            expected_start = entry.start.saturating_add(entry.ksize).saturating_add(entry.vsize);
            previous_key = item.key;
            is_in_place
        })
    }

    /// Returns the first and the last key, if both exist.
    pub fn ends(&self) -> Option<(&'a [u8], &'a [u8])> {
        let key = |index| match self.piece(index) {
            Piece::Whole(item) | Piece::Cut(item) => Some(item.key),
            Piece::Lost { .. } => None,
        };
        Some((key(0)?, key(self.count.checked_sub(1)?)?))
    }
}

/// An iterator over the elements of a leaf page, in order.
#[derive(Clone, Debug)]
pub struct Pieces<'a> {
    leaf: Found<'a>,
    index: usize,
    /// The end of the data that was returned so far. An element that begins before it overlaps.
    min_start: usize,
}

impl<'a> Iterator for Pieces<'a> {
    type Item = Piece<'a>;

    fn next(&mut self) -> Option<Piece<'a>> {
        let index = self.index;
        if index >= self.leaf.count {
            return None;
        }
        self.index += 1;

        let piece = self.leaf.piece_from(index, self.min_start);
        if let Piece::Whole(item) | Piece::Cut(item) = &piece {
            let len = item.key.len() + item.value.len();
            let end = element(self.leaf.bytes, index).map(|entry| entry.start.saturating_add(len));
            self.min_start = self.min_start.max(end.unwrap_or_default());
        }
        Some(piece)
    }
}

/// An entry of the element table, with unchecked bounds.
pub(super) struct Element {
    pub(super) flags: u32,
    /// Offset from the start of the page.
    pub(super) start: usize,
    pub(super) ksize: usize,
    pub(super) vsize: usize,
}

/// Parses entry `index` of the element table of the leaf in `bytes`.
pub(super) fn element(bytes: &[u8], index: usize) -> Option<Element> {
    let entry_offset = table_end(index);
    let raw = Raw::new(bytes);
    let field = |offset| raw.u32_le(entry_offset + offset);
    Some(Element {
        flags: field(layout::LEAF_FLAGS)?,
        start: entry_offset.checked_add(usize::try_from(field(layout::LEAF_POS)?).ok()?)?,
        ksize: usize::try_from(field(layout::LEAF_KSIZE)?).ok()?,
        vsize: usize::try_from(field(layout::LEAF_VSIZE)?).ok()?,
    })
}

/// Returns the offset of the end of a table with `count` elements, from the start of the page.
pub(super) fn table_end(count: usize) -> usize {
    layout::PAGE_HEADER + count * layout::ELEMENT
}
