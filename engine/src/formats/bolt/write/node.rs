//! Tree pages that are being filled.

use std::{io::Write, ops::Range};

use byteorder::{ByteOrder, LittleEndian};

use super::{
    super::{layout, page::PageId},
    Output, PageSize, WriteError, output,
};

/// A written page, and the key by which its parent refers to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WrittenPage {
    pub(super) first_key: Vec<u8>,
    pub(super) page: PageId,
}

/// Encodes a position or a size as a field of an element.
fn field_bytes(value: usize) -> [u8; 4] {
    // Pages are shorter than 2^31 bytes, so all positions and sizes fit into 32 bits.
    u32::try_from(value).expect("positions and sizes in a page fit 32 bits").to_le_bytes()
}

/// Appends the element table of a leaf to `out`. Each of the `elements` consists of its flags, its
/// key length and its value length.
fn append_leaf_table(
    elements: impl ExactSizeIterator<Item = (u32, usize, usize)>,
    out: &mut Vec<u8>,
) {
    let mut data_offset = elements.len() * layout::ELEMENT;
    out.reserve(data_offset);
    for (index, (flags, ksize, vsize)) in elements.enumerate() {
        // A position is relative to its own element.
        let position = field_bytes(data_offset - index * layout::ELEMENT);
        let element = [flags.to_le_bytes(), position, field_bytes(ksize), field_bytes(vsize)];
        out.extend_from_slice(element.as_flattened());
        data_offset += ksize + vsize;
    }
}

/// A leaf for which the writer has only left room. The caller writes its content.
#[derive(Debug, Hash)]
pub(crate) struct Reserved {
    pub page: PageId,
    /// The indexes of its entries among all reserved entries.
    pub entries: Range<usize>,
}

impl Reserved {
    /// Returns the length of the page header and the element table.
    pub fn head_bytes(&self) -> usize {
        OpenLeaf::size_of(self.entries.len(), 0)
    }

    /// Appends the page header and the element table. `sizes` are the lengths of the keys and
    /// values.
    pub fn head(
        &self,
        page_size: PageSize,
        sizes: impl ExactSizeIterator<Item = (usize, usize)> + Clone,
        out: &mut Vec<u8>,
    ) {
        let used = self.head_bytes() + sizes.clone().map(|(key, value)| key + value).sum::<usize>();
        // The writer has checked that both fit.
        let (count, overflow) =
            (sizes.len() as u16, (output::page_count(used, page_size) - 1) as u32);
        out.extend_from_slice(&output::header(self.page.0, layout::FLAG_LEAF, count, overflow));
        append_leaf_table(sizes.map(|(key, value)| (0, key, value)), out);
    }
}

/// A leaf page that is being filled.
#[derive(Debug, Default)]
pub(super) struct OpenLeaf {
    /// Flags, key length and value length of each element.
    elements: Vec<(u32, usize, usize)>,
    first_key: Vec<u8>,
    /// Total length of keys and values.
    len: usize,
    /// Keys and values, as they will be on the page.
    data: Vec<u8>,
    /// Stop copying data after this many bytes. If only sizes are needed, this is the maximum
    /// length of an inline bucket.
    max_data_len: usize,
}

impl OpenLeaf {
    /// Creates an empty leaf that stores at most `max_data_len` bytes of data.
    pub(super) fn new(max_data_len: usize) -> Self {
        Self { max_data_len, ..Self::default() }
    }

    pub(super) fn count(&self) -> usize {
        self.elements.len()
    }

    /// Returns the number of bytes used on the page, including its header.
    pub(super) fn size(&self) -> usize {
        Self::size_of(self.elements.len(), self.len)
    }

    /// Returns the number of bytes that a leaf with `count` elements and `data` bytes of keys and
    /// values uses.
    pub(super) fn size_of(count: usize, data: usize) -> usize {
        layout::PAGE_HEADER + count * layout::ELEMENT + data
    }

    pub(super) fn has_buckets(&self) -> bool {
        self.elements.iter().any(|(flags, ..)| flags & layout::LEAF_FLAG_BUCKET != 0)
    }

    /// Adds an element without its bytes. [`OpenLeaf::write`] then skips the page.
    pub(super) fn reserve(&mut self, flags: u32, key: &[u8], value_len: usize) {
        if self.elements.is_empty() {
            self.first_key.extend_from_slice(key);
        }
        self.elements.push((flags, key.len(), value_len));
        self.len += key.len() + value_len;
    }

    /// Adds an element, and copies its key and value unless the leaf exceeds `max_data_len`.
    pub(super) fn push(&mut self, flags: u32, key: &[u8], value: &[u8]) {
        self.reserve(flags, key, value.len());
        if self.len <= self.max_data_len {
            self.data.extend_from_slice(key);
            self.data.extend_from_slice(value);
        }
    }

    fn table(&self) -> Vec<u8> {
        let mut table = Vec::new();
        append_leaf_table(self.elements.iter().copied(), &mut table);
        table
    }

    /// Returns the page as it is stored in the value of an inline bucket.
    pub(super) fn inline_image(&self) -> Vec<u8> {
        let count = u16::try_from(self.count()).expect("an inline page is smaller than a page");
        let mut image = Vec::with_capacity(self.size());
        image.extend_from_slice(&output::header(0, layout::FLAG_LEAF, count, 0));
        image.extend_from_slice(&self.table());
        image.extend_from_slice(&self.data);
        image
    }

    /// Writes the page and starts a new leaf. If not all of its data was stored, the page is only
    /// allocated.
    pub(super) fn write<W: Write>(
        &mut self,
        out: &mut Output<W>,
    ) -> Result<WrittenPage, WriteError> {
        let page = if self.data.len() == self.len {
            out.write_page(layout::FLAG_LEAF, self.count(), &self.table(), &self.data)?
        } else {
            out.skip(self.count(), self.size())?
        };
        let written = WrittenPage { first_key: std::mem::take(&mut self.first_key), page };
        self.elements.clear();
        self.data.clear();
        self.len = 0;
        Ok(written)
    }
}

/// A branch page that is being filled.
#[derive(Debug, Default)]
pub(super) struct OpenBranch {
    /// Key length and page of each child.
    elements: Vec<(usize, PageId)>,
    /// The keys, as they will be on the page.
    keys: Vec<u8>,
    /// How many elements, from the first on, fill one page.
    fitting: usize,
}

/// bbolt's rebalancing asserts that a branch has at least two children.
const MIN_CHILDREN: usize = 2;

impl OpenBranch {
    pub(super) fn count(&self) -> usize {
        self.elements.len()
    }

    /// Returns the child, if there is exactly one.
    pub(super) fn only_child(&self) -> Option<PageId> {
        match self.elements[..] {
            [(_, child)] => Some(child),
            _ => None,
        }
    }

    fn size(&self) -> usize {
        layout::PAGE_HEADER + self.elements.len() * layout::ELEMENT + self.keys.len()
    }

    /// Adds a child. It counts as fitting on the page if the page stays within `threshold` bytes,
    /// or would have too few children without it.
    pub(super) fn push(&mut self, child: &WrittenPage, threshold: usize) {
        let all_fit = self.fitting == self.elements.len();
        self.elements.push((child.first_key.len(), child.page));
        self.keys.extend_from_slice(&child.first_key);
        let count = self.elements.len();
        if all_fit
            && (count <= MIN_CHILDREN || (self.size() <= threshold && count < layout::MAX_COUNT))
        {
            self.fitting = count;
        }
    }

    /// Returns how many elements to write as a full page, or `None` until enough of them follow for
    /// another page.
    pub(super) fn full_page_count(&self) -> Option<usize> {
        (self.elements.len() >= self.fitting + MIN_CHILDREN).then_some(self.fitting)
    }

    /// If the last elements of a level need two pages, returns how many go to the first one: all
    /// but the minimum for the second page.
    pub(super) fn final_split(&self, page_size: usize) -> Option<usize> {
        let count = self.elements.len();
        let too_many = count > self.fitting && self.size() > page_size;
        (too_many && count >= 2 * MIN_CHILDREN).then(|| count - MIN_CHILDREN)
    }

    /// Writes a page with the first `count` elements and keeps the others.
    pub(super) fn write<W: Write>(
        &mut self,
        out: &mut Output<W>,
        count: usize,
    ) -> Result<WrittenPage, WriteError> {
        let mut table = vec![0; count * layout::ELEMENT];
        let mut keys_len = 0;
        for (index, &(ksize, child)) in self.elements.iter().take(count).enumerate() {
            let offset = index * layout::ELEMENT;
            let element = &mut table[offset..offset + layout::ELEMENT];
            let pos = (count - index) * layout::ELEMENT + keys_len;
            let to_u32 =
                |size| u32::try_from(size).expect("positions and sizes in a page fit 32 bits");
            LittleEndian::write_u32(&mut element[layout::BRANCH_POS..], to_u32(pos));
            LittleEndian::write_u32(&mut element[layout::BRANCH_KSIZE..], to_u32(ksize));
            LittleEndian::write_u64(&mut element[layout::BRANCH_CHILD..], child.0);
            keys_len += ksize;
        }

        let page = out.write_page(layout::FLAG_BRANCH, count, &table, &self.keys[..keys_len])?;
        let first_key_len = self.elements.first().map_or(0, |&(ksize, _)| ksize);
        let written = WrittenPage { first_key: self.keys[..first_key_len].to_vec(), page };

        self.elements.drain(..count);
        self.keys.drain(..keys_len);
        // At most MIN_CHILDREN elements remain, and they always fit.
        self.fitting = self.elements.len();
        Ok(written)
    }
}
