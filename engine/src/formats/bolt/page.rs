//! Pages: the header, and the elements of leaf and branch pages.

use std::fmt;

use serde::Serialize;

use super::{error::Error, layout};
use crate::base::{raw::Raw, source};

/// The number of a page. Its offset in the file is `id × page size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct PageId(pub u64);

impl fmt::Display for PageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The id of a bbolt transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct TxId(pub u64);

impl fmt::Display for TxId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The flags of a page header. bbolt knows four values; all others are kept so that they can be
/// shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct PageFlags(pub u16);

impl PageFlags {
    /// Whether bbolt knows these flags.
    pub fn is_known(self) -> bool {
        matches!(
            self.0,
            layout::FLAG_BRANCH | layout::FLAG_LEAF | layout::FLAG_META | layout::FLAG_FREELIST
        )
    }
}

impl fmt::Display for PageFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            layout::FLAG_BRANCH => f.write_str("branch"),
            layout::FLAG_LEAF => f.write_str("leaf"),
            layout::FLAG_META => f.write_str("meta"),
            layout::FLAG_FREELIST => f.write_str("freelist"),
            other => write!(f, "unknown<{other:02x}>"),
        }
    }
}

/// The 16 bytes at the start of a page, not yet validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PageHeader {
    /// The page id in the header.
    pub id: u64,
    /// The type of the page.
    pub flags: PageFlags,
    /// Number of elements; see [`layout::FREELIST_COUNT_IN_BODY`] for freelists.
    pub count: u16,
    /// How many overflow pages follow.
    pub overflow: u32,
}

impl PageHeader {
    /// Parses the header at the start of `page`. Returns `None` if there are fewer than 16 bytes.
    pub fn parse(page: Raw<'_>) -> Option<PageHeader> {
        Some(PageHeader {
            id: page.u64_le(layout::PAGE_ID)?,
            flags: PageFlags(page.u16_le(layout::PAGE_FLAGS)?),
            count: page.u16_le(layout::PAGE_COUNT)?,
            overflow: page.u32_le(layout::PAGE_OVERFLOW)?,
        })
    }
}

/// A page with a validated header: its id matches its position, and all of it is in the file.
#[derive(Clone, Copy, Debug)]
pub struct Page<'a> {
    /// The id of the page. For an inline page, the id of the page that contains it.
    pub id: PageId,
    /// The parsed header.
    pub header: PageHeader,
    bytes: &'a [u8],
}

/// A page of a tree.
#[derive(Clone, Copy, Debug)]
pub enum Node<'a> {
    /// A branch page, which refers to other pages.
    Branch(Branch<'a>),
    /// A leaf page, which holds keys and values.
    Leaf(Leaf<'a>),
}

impl Node<'_> {
    /// Detects a page whose only fault is that the count in its header is too low. Returns the
    /// first element, which seems misplaced as a result, and the number of elements that are not
    /// counted.
    pub(super) fn removed_elements(&self) -> Option<(Unpacked, u64)> {
        let (elements, kind) = match self {
            Node::Branch(branch) => (branch.elements, Kind::Branch),
            Node::Leaf(leaf) => (leaf.elements, Kind::Leaf),
        };
        elements.first_unpacked(kind).zip(elements.removed_count(kind))
    }
}

impl<'a> Page<'a> {
    pub(super) fn new(id: PageId, header: PageHeader, bytes: &'a [u8]) -> Self {
        Self { id, header, bytes }
    }

    /// Wraps page `id`. `bytes` must contain the whole page with its overflow pages; they need not
    /// come from a file.
    ///
    /// # Errors
    /// If the header has another page's id or flags that bbolt does not know.
    pub fn alone(id: PageId, bytes: &'a [u8]) -> Result<Self, Error> {
        let len = bytes.len() as u64;
        let page = Self::claimed(id, bytes).ok_or(Error::BeyondEnd { page: id, offset: 0, len })?;
        if page.header.id != id.0 {
            return Err(Error::PageIdDiffers { page: id, found: page.header.id });
        }
        if !page.header.flags.is_known() {
            return Err(Error::UnknownFlags { page: id, flags: page.header.flags });
        }
        Ok(page)
    }

    /// Wraps `bytes` as page `id`, and only checks that there is room for a header. Use it for
    /// pages that no tree reaches.
    pub fn claimed(id: PageId, bytes: &'a [u8]) -> Option<Self> {
        Some(Self { id, header: PageHeader::parse(Raw::new(bytes))?, bytes })
    }

    /// Returns the number of physical pages, including overflow pages.
    pub fn physical(&self) -> u64 {
        1 + u64::from(self.header.overflow)
    }

    /// All bytes of the page, including the header and the overflow pages.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Interprets the page as a node of a tree.
    ///
    /// # Errors
    /// If it is neither a branch nor a leaf, is a branch without elements, or is too short for its
    /// elements.
    pub fn node(&self) -> Result<Node<'a>, Error> {
        match self.header.flags.0 {
            layout::FLAG_BRANCH => {
                Ok(Node::Branch(Branch { elements: self.elements()? }.require_children()?))
            }
            layout::FLAG_LEAF => Ok(Node::Leaf(Leaf { elements: self.elements()? })),
            _ => Err(Error::WrongKind {
                page: self.id,
                found: self.header.flags,
                expected: "branch or leaf",
            }),
        }
    }

    /// Returns the element table, after checking that it fits on the page.
    fn elements(&self) -> Result<Elements<'a>, Error> {
        let count = usize::from(self.header.count);
        let table_end = layout::PAGE_HEADER + count * layout::ELEMENT;
        if table_end > self.bytes.len() || count > layout::MAX_COUNT {
            return Err(Error::Elements {
                page: self.id,
                count: count as u64,
                len: self.bytes.len(),
            });
        }
        Ok(Elements { page: self.id, count, table_end, raw: Raw::new(self.bytes) })
    }
}

/// The element table of a branch or leaf page, which is known to fit on the page.
#[derive(Clone, Copy, Debug)]
struct Elements<'a> {
    page: PageId,
    count: usize,
    /// The offset at which the table ends, and the keys and values begin.
    table_end: usize,
    raw: Raw<'a>,
}

impl<'a> Elements<'a> {
    fn offset(&self, index: usize) -> usize {
        layout::PAGE_HEADER + index * layout::ELEMENT
    }

    /// Returns the `size` bytes at position `pos` relative to element `index`. They must lie after
    /// the element table and within the page.
    fn data(&self, index: usize, pos: u32, size: u64) -> Result<&'a [u8], Error> {
        let start = self.offset(index) as u64 + u64::from(pos);
        let slice = (start >= self.table_end as u64)
            .then(|| self.raw.slice(usize::try_from(start).ok()?, usize::try_from(size).ok()?))
            .flatten();
        slice.ok_or(Error::ElementBounds {
            page: self.page,
            index,
            start,
            size,
            data: self.table_end,
            len: self.raw.len(),
        })
    }

    /// Returns the offset of the element's data from the start of the page, and its length. Neither
    /// is checked against the bounds of the page.
    fn span(&self, index: usize, kind: Kind) -> Option<(u64, u64)> {
        let offset = self.offset(index);
        let read = |field| self.raw.u32_le(offset + field).map(u64::from);
        let (pos, size) = match kind {
            Kind::Branch => (read(layout::BRANCH_POS)?, read(layout::BRANCH_KSIZE)?),
            Kind::Leaf => {
                (read(layout::LEAF_POS)?, read(layout::LEAF_KSIZE)? + read(layout::LEAF_VSIZE)?)
            }
        };
        Some((offset as u64 + pos, size))
    }

    /// Returns the first element whose data does not directly follow that of the previous element.
    /// The data of the first element must follow the element table. Source: bbolt `node.write`, the
    /// same in every version.
    fn first_unpacked(&self, kind: Kind) -> Option<Unpacked> {
        self.first_unpacked_from(self.table_end as u64, kind)
    }

    /// Returns how many elements the table has lost at its end, if the page has no other fault.
    /// Their entries remain as a gap between the table and the first key. Source: bbolt
    /// `surgeon.ClearPageElements`, which only lowers the count.
    fn removed_count(&self, kind: Kind) -> Option<u64> {
        let (last_start, last_size) = self.span(self.count.checked_sub(1)?, kind)?;
        let (first_start, _) = self.span(0, kind)?;
        let gap = first_start.checked_sub(self.table_end as u64)?;
        let is_regular = gap.is_multiple_of(layout::ELEMENT as u64)
            && self.first_unpacked_from(first_start, kind).is_none()
            && last_start + last_size <= self.raw.len() as u64;
        (gap > 0 && is_regular).then_some(gap / layout::ELEMENT as u64)
    }

    /// Like [`Self::first_unpacked`], but expects the data of the first element at offset
    /// `expected`.
    fn first_unpacked_from(&self, mut expected: u64, kind: Kind) -> Option<Unpacked> {
        for index in 0..self.count {
            let (start, size) = self.span(index, kind)?;
            if start != expected {
                return Some(Unpacked { page: self.page, index, expected, start });
            }
            expected = start + size;
        }
        None
    }

    /// Returns how many elements, from the first on, fit on the page together. If that is not all
    /// of them, some elements overlap or lie outside the page.
    fn disjoint(&self, kind: Kind) -> usize {
        let mut free_bytes = self.raw.len().saturating_sub(self.table_end) as u64;
        (0..self.count)
            .find(|&index| {
                let remaining =
                    self.span(index, kind).and_then(|(_, size)| free_bytes.checked_sub(size));
                remaining.map(|remaining| free_bytes = remaining).is_none()
            })
            .unwrap_or(self.count)
    }

    /// Returns the error for an entry of the table that lies beyond the end of the page.
    fn bounds_error(&self) -> Error {
        Error::Elements { page: self.page, count: self.count as u64, len: self.raw.len() }
    }
}

/// The type of a tree page, which determines the layout of its elements.
#[derive(Clone, Copy)]
enum Kind {
    Branch,
    Leaf,
}

/// An element whose data is not where bbolt puts it, so it may overlap other elements. bbolt
/// *packs* a page: it writes the keys and values in order and without gaps, directly after the
/// element table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unpacked {
    /// The page, or for an inline bucket the page that contains it.
    pub page: PageId,
    /// The element's index in its page.
    pub index: usize,
    /// Expected offset of its data, from the start of the page.
    pub expected: u64,
    /// Actual offset of its data.
    pub start: u64,
}

impl fmt::Display for Unpacked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { page, index, expected, start } = self;
        write!(
            f,
            "page {page} element {index}: begins at byte {start} of its page, but the previous element ends at byte {expected}, so elements may overlap"
        )
    }
}

/// A leaf page.
#[derive(Clone, Copy, Debug)]
pub struct Leaf<'a> {
    elements: Elements<'a>,
}

/// A key and its value in a leaf page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Item<'a> {
    /// The page, or for an inline bucket the page that contains it.
    pub page: PageId,
    /// The element's index in its page.
    pub index: usize,
    /// Element flags; see [`layout::LEAF_FLAG_BUCKET`].
    pub flags: u32,
    /// The key.
    pub key: &'a [u8],
    /// The value. For a bucket, its header and inline page.
    pub value: &'a [u8],
}

impl Item<'_> {
    /// Whether the value is a bucket.
    pub fn is_bucket(&self) -> bool {
        self.flags & layout::LEAF_FLAG_BUCKET != 0
    }
}

impl<'a> Leaf<'a> {
    /// Returns the id of the page. For an inline bucket, this is the page that contains it.
    pub fn page(&self) -> PageId {
        self.elements.page
    }

    /// Returns the number of elements.
    pub fn count(&self) -> usize {
        self.elements.count
    }

    /// Whether the header counts no element, although the remains of one follow it. bbolt writes an
    /// empty page with nothing but zeros after its header.
    pub(crate) fn was_emptied(&self) -> bool {
        let first_element = || self.elements.raw.slice(layout::PAGE_HEADER, layout::ELEMENT);
        self.count() == 0
            && first_element().is_some_and(|bytes| bytes.iter().any(|byte| *byte != 0))
    }

    /// Returns the length of the page with its overflow pages, in bytes. For an inline bucket, this
    /// is the length of its inline page.
    pub fn len_bytes(&self) -> u64 {
        self.elements.raw.len() as u64
    }

    /// Returns element `index`.
    ///
    /// # Errors
    /// If its key or value lies outside the page.
    #[inline]
    pub fn item(&self, index: usize) -> Result<Item<'a>, Error> {
        let offset = self.elements.offset(index);
        let raw = self.elements.raw;
        let read = |field| raw.u32_le(offset + field).ok_or_else(|| self.elements.bounds_error());
        let (flags, pos) = (read(layout::LEAF_FLAGS)?, read(layout::LEAF_POS)?);
        let (ksize, vsize) = (read(layout::LEAF_KSIZE)?, read(layout::LEAF_VSIZE)?);
        let size = u64::from(ksize) + u64::from(vsize);
        let data = self.elements.data(index, pos, size)?;
        let (key, value) = data.split_at(ksize as usize);
        Ok(Item { page: self.elements.page, index, flags, key, value })
    }

    /// Asks the processor to load the start of the first elements before they are read one by one.
    /// It cannot predict the positions of long records.
    pub(crate) fn prefetch(&self) {
        const MAX_ELEMENTS: usize = 32;

        for index in 0..self.count().min(MAX_ELEMENTS) {
            let start = self.elements.span(index, Kind::Leaf).map(|(start, _)| start);
            let bytes =
                start.and_then(|start| self.elements.raw.tail(usize::try_from(start).ok()?));
            bytes.into_iter().for_each(source::prefetch);
        }
    }

    /// Iterates over all elements in order.
    pub fn items(self) -> impl Iterator<Item = Result<Item<'a>, Error>> + 'a {
        (0..self.elements.count).map(move |index| self.item(index))
    }

    /// Returns the first element whose data is not where bbolt puts it, or `None` if all data
    /// directly follows the element table in order.
    pub fn unpacked(&self) -> Option<Unpacked> {
        self.elements.first_unpacked(Kind::Leaf)
    }

    /// Returns how many elements, from the first on, fit on the page together. If that is less than
    /// [`Leaf::count`], elements overlap, and reading all of them costs more than the size of the
    /// page.
    pub fn disjoint(&self) -> usize {
        self.elements.disjoint(Kind::Leaf)
    }

    /// Returns the error for the first element that does not fit on the page beside the earlier
    /// ones, or `None` if all elements fit.
    pub fn overdrawn(&self) -> Option<Error> {
        let (page, index) = (self.page(), self.disjoint());
        (index < self.count())
            .then(|| self.item(index).err().unwrap_or(Error::SharedBytes { page, index }))
    }

    /// Returns the keys and values of all elements as one slice. Returns `None` if they are not
    /// adjacent and in order, as bbolt writes them, or if one of them is a bucket.
    ///
    /// # Errors
    /// If an element lies outside the page.
    pub fn packed(&self) -> Result<Option<&'a [u8]>, Error> {
        let mut previous_end = None;
        let mut total_size = 0_u64;
        for index in 0..self.elements.count {
            let offset = self.elements.offset(index);
            let raw = self.elements.raw;
            let read =
                |field| raw.u32_le(offset + field).ok_or_else(|| self.elements.bounds_error());
            let start = offset as u64 + u64::from(read(layout::LEAF_POS)?);
            let is_bucket = read(layout::LEAF_FLAGS)? & layout::LEAF_FLAG_BUCKET != 0;
            if is_bucket || previous_end.is_some_and(|expected| expected != start) {
                return Ok(None);
            }
            let size = u64::from(read(layout::LEAF_KSIZE)?) + u64::from(read(layout::LEAF_VSIZE)?);
            previous_end = Some(start + size);
            total_size += size;
        }

        if self.elements.count == 0 {
            return Ok(Some(&[]));
        }
        let first_pos = self.elements.raw.u32_le(self.elements.offset(0) + layout::LEAF_POS);
        self.elements
            .data(0, first_pos.ok_or_else(|| self.elements.bounds_error())?, total_size)
            .map(Some)
    }

    /// Returns the index of the first element whose key is greater than or equal to `key`.
    ///
    /// # Errors
    /// If an element that is compared is outside the page.
    pub fn lower_bound(&self, key: &[u8]) -> Result<usize, Error> {
        partition_point(self.count(), |index| Ok(self.item(index)?.key < key))
    }
}

/// A branch page; it has at least one element.
#[derive(Clone, Copy, Debug)]
pub struct Branch<'a> {
    elements: Elements<'a>,
}

/// An element of a branch page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Child<'a> {
    /// The key of the element. It is not greater than any key below the child.
    pub key: &'a [u8],
    /// The child page.
    pub page: PageId,
}

impl<'a> Branch<'a> {
    fn require_children(self) -> Result<Self, Error> {
        if self.elements.count == 0 {
            Err(Error::EmptyBranch { page: self.elements.page })
        } else {
            Ok(self)
        }
    }

    /// Returns the id of the page.
    pub fn page(&self) -> PageId {
        self.elements.page
    }

    /// Returns the number of children, which is at least 1.
    pub fn count(&self) -> usize {
        self.elements.count
    }

    /// Returns the first element whose key is not where bbolt puts it; see [`Leaf::unpacked`].
    pub fn unpacked(&self) -> Option<Unpacked> {
        self.elements.first_unpacked(Kind::Branch)
    }

    /// Returns how many elements fit on the page together; see [`Leaf::disjoint`].
    pub fn disjoint(&self) -> usize {
        self.elements.disjoint(Kind::Branch)
    }

    /// Returns the error for the first element that does not fit; see [`Leaf::overdrawn`].
    pub fn overdrawn(&self) -> Option<Error> {
        let (page, index) = (self.page(), self.disjoint());
        (index < self.count())
            .then(|| self.child(index).err().unwrap_or(Error::SharedBytes { page, index }))
    }

    /// Returns child `index`.
    ///
    /// # Errors
    /// If its key lies outside the page.
    pub fn child(&self, index: usize) -> Result<Child<'a>, Error> {
        let key = self.key(index)?;
        Ok(Child { key, page: self.child_page(index)? })
    }

    /// Returns the page of child `index`. Its key is not checked.
    ///
    /// # Errors
    /// If there is no such element.
    pub fn child_page(&self, index: usize) -> Result<PageId, Error> {
        let offset = self.elements.offset(index);
        self.elements
            .raw
            .u64_le(offset + layout::BRANCH_CHILD)
            .map(PageId)
            .ok_or_else(|| self.elements.bounds_error())
    }

    fn key(&self, index: usize) -> Result<&'a [u8], Error> {
        let offset = self.elements.offset(index);
        let raw = self.elements.raw;
        let read = |field| raw.u32_le(offset + field).ok_or_else(|| self.elements.bounds_error());
        let (pos, ksize) = (read(layout::BRANCH_POS)?, read(layout::BRANCH_KSIZE)?);
        self.elements.data(index, pos, u64::from(ksize))
    }

    /// Iterates over all children in order.
    pub fn children(self) -> impl Iterator<Item = Result<Child<'a>, Error>> + 'a {
        (0..self.elements.count).map(move |index| self.child(index))
    }

    /// Returns the index of the child that can contain `key`: the last one whose key is not
    /// greater, or the first one.
    ///
    /// # Errors
    /// If an element that is compared is outside the page.
    pub fn child_for(&self, key: &[u8]) -> Result<usize, Error> {
        let first_greater = partition_point(self.count(), |index| Ok(self.key(index)? <= key))?;
        Ok(first_greater.saturating_sub(1))
    }
}

/// Finds the first index in `0..count` for which `is_before` is false, by binary search. All
/// indexes for which it is true must come first.
fn partition_point(
    count: usize,
    is_before: impl Fn(usize) -> Result<bool, Error>,
) -> Result<usize, Error> {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low + (high - low) / 2;
        if is_before(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}
