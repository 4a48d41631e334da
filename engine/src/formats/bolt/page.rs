//! Pages: the header, and the elements of leaf and branch pages.

use std::fmt;

use serde::Serialize;

use super::{error::Error, layout};
use crate::base::{raw::Raw, source};

/// Number of a page. Its offset in the file is `id × page size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct PageId(pub u64);

impl fmt::Display for PageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Id of a bbolt transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct TxId(pub u64);

impl fmt::Display for TxId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Flags of a page header. bbolt knows four values; all others are kept so that they can be shown.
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
    /// Its number. For an inline page, that of the page that contains it.
    pub id: PageId,
    /// Its header.
    pub header: PageHeader,
    bytes: &'a [u8],
}

/// A page of a tree.
#[derive(Clone, Copy, Debug)]
pub enum Node<'a> {
    /// Refers to other pages.
    Branch(Branch<'a>),
    /// Holds keys and values.
    Leaf(Leaf<'a>),
}

impl Node<'_> {
    /// If the count is too low and nothing else is wrong: the first element, which now seems misplaced, and the number
    /// of elements that are no longer counted.
    pub(super) fn removed_elements(&self) -> Option<(Unpacked, u64)> {
        let (elements, kind) = match self {
            Node::Branch(branch) => (branch.elements, Kind::Branch),
            Node::Leaf(leaf) => (leaf.elements, Kind::Leaf),
        };
        elements.unpacked(kind).zip(elements.removed(kind))
    }
}

impl<'a> Page<'a> {
    pub(super) fn new(id: PageId, header: PageHeader, bytes: &'a [u8]) -> Self {
        Self { id, header, bytes }
    }

    /// Wraps page `id`. `bytes` must contain the whole page with its overflow pages; they need not come from a file.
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

    /// Wraps `bytes` as page `id` without any check other than that there is a header. Used for pages that no tree
    /// reaches.
    pub fn claimed(id: PageId, bytes: &'a [u8]) -> Option<Self> {
        Some(Self { id, header: PageHeader::parse(Raw::new(bytes))?, bytes })
    }

    /// The number of physical pages, including overflow pages.
    pub fn physical(&self) -> u64 {
        1 + u64::from(self.header.overflow)
    }

    /// All bytes of the page, including the header and the overflow pages.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The page as a node of a tree.
    ///
    /// # Errors
    /// If it is neither a branch nor a leaf, is a branch without elements, or is too short for its elements.
    pub fn node(&self) -> Result<Node<'a>, Error> {
        match self.header.flags.0 {
            layout::FLAG_BRANCH => {
                Ok(Node::Branch(Branch { elements: self.elements()? }.not_empty()?))
            }
            layout::FLAG_LEAF => Ok(Node::Leaf(Leaf { elements: self.elements()? })),
            _ => Err(Error::WrongKind {
                page: self.id,
                found: self.header.flags,
                expected: "branch or leaf",
            }),
        }
    }

    fn elements(&self) -> Result<Elements<'a>, Error> {
        let count = usize::from(self.header.count);
        let data = layout::PAGE_HEADER + count * layout::ELEMENT;
        if data > self.bytes.len() || count > layout::MAX_COUNT {
            return Err(Error::Elements {
                page: self.id,
                count: count as u64,
                len: self.bytes.len(),
            });
        }
        Ok(Elements { page: self.id, count, data, raw: Raw::new(self.bytes) })
    }
}

/// The element table of a branch or leaf page, which is known to fit on the page.
#[derive(Clone, Copy, Debug)]
struct Elements<'a> {
    page: PageId,
    count: usize,
    data: usize,
    raw: Raw<'a>,
}

impl<'a> Elements<'a> {
    fn offset(&self, index: usize) -> usize {
        layout::PAGE_HEADER + index * layout::ELEMENT
    }

    /// The `size` bytes at position `pos` relative to element `index`. They must be after the element table.
    fn data(&self, index: usize, pos: u32, size: u64) -> Result<&'a [u8], Error> {
        let start = self.offset(index) as u64 + u64::from(pos);
        let slice = (start >= self.data as u64)
            .then(|| self.raw.slice(usize::try_from(start).ok()?, usize::try_from(size).ok()?))
            .flatten();
        slice.ok_or(Error::ElementBounds {
            page: self.page,
            index,
            start,
            size,
            data: self.data,
            len: self.raw.len(),
        })
    }

    /// Offset of the element's data from the start of the page, and its length.
    fn span(&self, index: usize, kind: Kind) -> Option<(u64, u64)> {
        let at = self.offset(index);
        let read = |field| self.raw.u32_le(at + field).map(u64::from);
        let (pos, size) = match kind {
            Kind::Branch => (read(layout::BRANCH_POS)?, read(layout::BRANCH_KSIZE)?),
            Kind::Leaf => {
                (read(layout::LEAF_POS)?, read(layout::LEAF_KSIZE)? + read(layout::LEAF_VSIZE)?)
            }
        };
        Some((at as u64 + pos, size))
    }

    /// The first element whose data does not follow that of the previous element directly. The data of the first
    /// element must follow the element table. Source: bbolt `node.write`, the same in every version.
    fn unpacked(&self, kind: Kind) -> Option<Unpacked> {
        self.unpacked_from(self.data as u64, kind)
    }

    /// How many elements the table has lost at its end, if the page is regular apart from that. Source: bbolt
    /// `surgeon.ClearPageElements`, which only lowers the count.
    fn removed(&self, kind: Kind) -> Option<u64> {
        let (last_start, last_size) = self.span(self.count.checked_sub(1)?, kind)?;
        let (start, _) = self.span(0, kind)?;
        let unused = start.checked_sub(self.data as u64)?;
        let is_regular = unused.is_multiple_of(layout::ELEMENT as u64)
            && self.unpacked_from(start, kind).is_none()
            && last_start + last_size <= self.raw.len() as u64;
        (unused > 0 && is_regular).then_some(unused / layout::ELEMENT as u64)
    }

    fn unpacked_from(&self, mut expected: u64, kind: Kind) -> Option<Unpacked> {
        for index in 0..self.count {
            let (start, size) = self.span(index, kind)?;
            if start != expected {
                return Some(Unpacked { page: self.page, index, expected, start });
            }
            expected = start + size;
        }
        None
    }

    /// How many elements, from the first on, fit on the page together. If it is less than their number, some elements
    /// overlap.
    fn disjoint(&self, kind: Kind) -> usize {
        let mut left = self.raw.len().saturating_sub(self.data) as u64;
        (0..self.count)
            .find(|&index| {
                let rest = self.span(index, kind).and_then(|(_, size)| left.checked_sub(size));
                rest.map(|rest| left = rest).is_none()
            })
            .unwrap_or(self.count)
    }

    fn missing(&self) -> Error {
        Error::Elements { page: self.page, count: self.count as u64, len: self.raw.len() }
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Branch,
    Leaf,
}

/// An element whose data is not where bbolt puts it. It may overlap other elements.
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
    /// The page, or for an inline bucket the page that contains it.
    pub fn page(&self) -> PageId {
        self.elements.page
    }

    /// Number of elements.
    pub fn count(&self) -> usize {
        self.elements.count
    }

    /// Whether it counts no element, but has the remains of one. bbolt writes an empty page with
    /// nothing but zeros after its header.
    pub(crate) fn was_emptied(&self) -> bool {
        let first_element = || self.elements.raw.slice(layout::PAGE_HEADER, layout::ELEMENT);
        self.count() == 0 && first_element().is_some_and(|bytes| bytes.iter().any(|it| *it != 0))
    }

    /// Length of the page with its overflow pages in bytes. For an inline bucket, the length of its inline page.
    pub fn len_bytes(&self) -> u64 {
        self.elements.raw.len() as u64
    }

    /// Element `index`.
    ///
    /// # Errors
    /// If its key or value lies outside the page.
    #[inline]
    pub fn item(&self, index: usize) -> Result<Item<'a>, Error> {
        let at = self.elements.offset(index);
        let raw = self.elements.raw;
        let read = |field| raw.u32_le(at + field).ok_or_else(|| self.elements.missing());
        let (flags, pos) = (read(layout::LEAF_FLAGS)?, read(layout::LEAF_POS)?);
        let (ksize, vsize) = (read(layout::LEAF_KSIZE)?, read(layout::LEAF_VSIZE)?);
        let size = u64::from(ksize) + u64::from(vsize);
        let data = self.elements.data(index, pos, size)?;
        let (key, value) = data.split_at(ksize as usize);
        Ok(Item { page: self.elements.page, index, flags, key, value })
    }

    /// Asks the processor to load the start of the first elements before they are read one by one. It cannot predict
    /// the positions of long records.
    pub(crate) fn prefetch(&self) {
        const MOST: usize = 32;
        for index in 0..self.count().min(MOST) {
            let start = self.elements.span(index, Kind::Leaf).map(|(start, _)| start);
            let bytes =
                start.and_then(|start| self.elements.raw.tail(usize::try_from(start).ok()?));
            bytes.into_iter().for_each(source::prefetch);
        }
    }

    /// All elements in order.
    pub fn items(self) -> impl Iterator<Item = Result<Item<'a>, Error>> + 'a {
        (0..self.elements.count).map(move |index| self.item(index))
    }

    /// The first element whose data is not where bbolt puts it, or `None` if all data directly follows the element
    /// table in order.
    pub fn unpacked(&self) -> Option<Unpacked> {
        self.elements.unpacked(Kind::Leaf)
    }

    /// How many elements, from the first on, fit on the page together. If it is less than [`Leaf::count`], elements
    /// overlap, and reading all of them costs more than the size of the page.
    pub fn disjoint(&self) -> usize {
        self.elements.disjoint(Kind::Leaf)
    }

    /// The error for the first element that no longer fits on the page, or `None` if all elements fit.
    pub fn overdrawn(&self) -> Option<Error> {
        let (page, index) = (self.page(), self.disjoint());
        (index < self.count())
            .then(|| self.item(index).err().unwrap_or(Error::SharedBytes { page, index }))
    }

    /// The keys and values of all elements as one slice. Returns `None` if they are not adjacent and in order, as bbolt
    /// writes them, or if one of them is a bucket.
    ///
    /// # Errors
    /// If an element lies outside the page.
    pub fn packed(&self) -> Result<Option<&'a [u8]>, Error> {
        let mut next = None;
        let mut total = 0_u64;
        for index in 0..self.elements.count {
            let at = self.elements.offset(index);
            let raw = self.elements.raw;
            let read = |field| raw.u32_le(at + field).ok_or_else(|| self.elements.missing());
            let start = at as u64 + u64::from(read(layout::LEAF_POS)?);
            let bucket = read(layout::LEAF_FLAGS)? & layout::LEAF_FLAG_BUCKET != 0;
            if bucket || next.is_some_and(|expected| expected != start) {
                return Ok(None);
            }
            let size = u64::from(read(layout::LEAF_KSIZE)?) + u64::from(read(layout::LEAF_VSIZE)?);
            next = Some(start + size);
            total += size;
        }
        if self.elements.count == 0 {
            return Ok(Some(&[]));
        }
        let first = self.elements.raw.u32_le(self.elements.offset(0) + layout::LEAF_POS);
        self.elements.data(0, first.ok_or_else(|| self.elements.missing())?, total).map(Some)
    }

    /// Index of the first element whose key is greater than or equal to `key`.
    ///
    /// # Errors
    /// If an element that is compared is outside the page.
    pub fn lower_bound(&self, key: &[u8]) -> Result<usize, Error> {
        partition(self.count(), |index| Ok(self.item(index)?.key < key))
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
    fn not_empty(self) -> Result<Self, Error> {
        if self.elements.count == 0 {
            Err(Error::EmptyBranch { page: self.elements.page })
        } else {
            Ok(self)
        }
    }

    /// The page.
    pub fn page(&self) -> PageId {
        self.elements.page
    }

    /// Number of children, at least 1.
    pub fn count(&self) -> usize {
        self.elements.count
    }

    /// Like [`Leaf::unpacked`].
    pub fn unpacked(&self) -> Option<Unpacked> {
        self.elements.unpacked(Kind::Branch)
    }

    /// Like [`Leaf::disjoint`].
    pub fn disjoint(&self) -> usize {
        self.elements.disjoint(Kind::Branch)
    }

    /// Like [`Leaf::overdrawn`].
    pub fn overdrawn(&self) -> Option<Error> {
        let (page, index) = (self.page(), self.disjoint());
        (index < self.count())
            .then(|| self.child(index).err().unwrap_or(Error::SharedBytes { page, index }))
    }

    /// Child `index`.
    ///
    /// # Errors
    /// If its key lies outside the page.
    pub fn child(&self, index: usize) -> Result<Child<'a>, Error> {
        let key = self.key(index)?;
        Ok(Child { key, page: self.child_page(index)? })
    }

    /// The page of child `index`. Its key is not checked.
    ///
    /// # Errors
    /// If there is no such element.
    pub fn child_page(&self, index: usize) -> Result<PageId, Error> {
        let at = self.elements.offset(index);
        self.elements
            .raw
            .u64_le(at + layout::BRANCH_CHILD)
            .map(PageId)
            .ok_or_else(|| self.elements.missing())
    }

    fn key(&self, index: usize) -> Result<&'a [u8], Error> {
        let at = self.elements.offset(index);
        let raw = self.elements.raw;
        let read = |field| raw.u32_le(at + field).ok_or_else(|| self.elements.missing());
        let (pos, ksize) = (read(layout::BRANCH_POS)?, read(layout::BRANCH_KSIZE)?);
        self.elements.data(index, pos, u64::from(ksize))
    }

    /// All children in order.
    pub fn children(self) -> impl Iterator<Item = Result<Child<'a>, Error>> + 'a {
        (0..self.elements.count).map(move |index| self.child(index))
    }

    /// Index of the child that can contain `key`: the last one whose key is not greater, or the first one.
    ///
    /// # Errors
    /// If an element that is compared is outside the page.
    pub fn child_for(&self, key: &[u8]) -> Result<usize, Error> {
        let above = partition(self.count(), |index| Ok(self.key(index)? <= key))?;
        Ok(above.saturating_sub(1))
    }
}

/// Binary search: the first index in `0..count` for which `before` is false. All indexes for which it is true must come
/// first.
fn partition(count: usize, before: impl Fn(usize) -> Result<bool, Error>) -> Result<usize, Error> {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low + (high - low) / 2;
        if before(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}
