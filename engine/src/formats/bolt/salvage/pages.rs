//! Splits any bytes into pages and recognises pages by their content.

use super::{
    super::{
        PageId, layout,
        meta::{self, Meta},
        page::PageHeader,
    },
    found::{Found, element, table_end},
    page_size::{Guess, USUAL_PAGE_SIZE, guess},
};
use crate::base::raw::Raw;

/// Maximum length of the element table of a leaf that no tree reaches, in bytes. bbolt splits
/// leaves at about one page.
const MAX_TABLE_BYTES: usize = 64 << 10;
/// How many pages are checked to decide whether a leaf's header or its last element gives the right
/// length.
const MAX_DISPUTED_PAGES: usize = 256;

/// How the page size was determined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sizing {
    /// A valid meta gives the page size.
    Meta,
    /// The page ids give it: most pages carry their own number if the size is right.
    Voted,
    /// The page size is unknown. The assumed one is the most common size, or a step that reaches
    /// the pages in the image of a disk.
    Assumed,
}

impl Sizing {
    /// Returns the stable word for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Sizing::Meta => "meta",
            Sizing::Voted => "page-ids",
            Sizing::Assumed => "assumed",
        }
    }
}

/// A file as a sequence of pages.
#[derive(Clone, Debug)]
pub struct Pages<'a> {
    file: Raw<'a>,
    page_size: usize,
    /// `None` if a meta gives the page size.
    guess: Option<Guess>,
    /// The valid metas, the newer first.
    metas: Vec<Meta>,
}

/// A node of a tree.
#[derive(Clone, Copy, Debug)]
pub enum NodeAt<'a> {
    /// A leaf.
    Leaf(Found<'a>),
    /// A branch page whose elements are all complete.
    Branch(Branches<'a>),
}

/// A branch page whose elements are complete, adjacent and in key order.
#[derive(Clone, Copy, Debug)]
pub struct Branches<'a> {
    /// The page's number.
    pub page: PageId,
    /// Whether the id in its header is its real number.
    pub own_id: bool,
    bytes: &'a [u8],
    count: usize,
}

impl<'a> Branches<'a> {
    /// Returns the number of children.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the bytes of the page, including its overflow pages.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the key and the page of child `index`.
    pub fn child(&self, index: usize) -> Option<(&'a [u8], PageId)> {
        let entry_offset = table_end(index);
        let raw = Raw::new(self.bytes);
        let pos = usize::try_from(raw.u32_le(entry_offset + layout::BRANCH_POS)?).ok()?;
        let len = usize::try_from(raw.u32_le(entry_offset + layout::BRANCH_KSIZE)?).ok()?;
        let key = raw.slice(entry_offset.checked_add(pos)?, len)?;
        Some((key, PageId(raw.u64_le(entry_offset + layout::BRANCH_CHILD)?)))
    }

    /// Returns the offset of the end of the last element, if all elements are complete, adjacent
    /// and in order.
    fn end(&self) -> Option<usize> {
        let raw = Raw::new(self.bytes);
        let mut expected_start = table_end(self.count);
        let mut previous_key: Option<&[u8]> = None;
        for index in 0..self.count {
            let entry_offset = table_end(index);
            let pos = usize::try_from(raw.u32_le(entry_offset + layout::BRANCH_POS)?).ok()?;
            let (key, _) = self.child(index)?;
            let is_ordered = previous_key.is_none_or(|previous_key| previous_key < key);
            if entry_offset.checked_add(pos)? != expected_start
                || key.len() > layout::MAX_KEY
                || !is_ordered
            {
                return None;
            }
            expected_start += key.len();
            previous_key = Some(key);
        }
        Some(expected_start)
    }
}

impl<'a> Pages<'a> {
    /// Accepts any bytes. The page size comes from a valid meta, or else from the page ids in the
    /// headers.
    pub fn open(bytes: &'a [u8]) -> Self {
        let file = Raw::new(bytes);
        // If a db begins one page into the file, its meta 0 is mistaken for meta 1.
        let is_shifted = |size: u32| {
            header_at(file, size as usize, PageId(1)).is_some_and(|header| header.id == 0)
                && matches!(guess(file), Guess::Displaced(_))
        };
        if let Ok(chosen) = meta::choose(file)
            && (chosen.slots.iter().all(Result::is_ok) || !is_shifted(chosen.active.page_size))
        {
            let mut metas: Vec<Meta> =
                chosen.slots.iter().filter_map(|slot| slot.as_ref().ok()).copied().collect();
            metas.sort_by_key(|meta| (std::cmp::Reverse(meta.txid), meta.slot));
            let page_size = chosen.active.page_size as usize;
            return Self { file, page_size, guess: None, metas };
        }

        let guess = guess(file);
        let page_size = match guess {
            Guess::InPlace(size) | Guess::Displaced(size) => size,
            Guess::Unknown | Guess::Nothing => USUAL_PAGE_SIZE,
        };
        Self { file, page_size, guess: Some(guess), metas: Vec::new() }
    }

    /// Whether a database may lie somewhere within the file, as in the image of a disk.
    pub(crate) fn may_be_disk_image(&self) -> bool {
        matches!(self.guess, Some(Guess::Displaced(_) | Guess::Unknown))
    }

    /// Whether the pages do not lie where their ids say. A reference then leads to a wrong one,
    /// whose keys may well fit.
    pub(super) fn are_displaced(&self) -> bool {
        matches!(self.guess, Some(Guess::Displaced(_)))
    }

    /// Returns the page size in bytes.
    pub fn page_size(&self) -> usize {
        self.page_size
    }

    /// Returns how the page size was determined.
    pub fn sizing(&self) -> Sizing {
        match self.guess {
            None => Sizing::Meta,
            Some(Guess::InPlace(_)) => Sizing::Voted,
            Some(_) => Sizing::Assumed,
        }
    }

    /// Returns the valid metas, the newer first.
    pub fn metas(&self) -> &[Meta] {
        &self.metas
    }

    /// Returns all bytes of the file.
    pub fn bytes(&self) -> &'a [u8] {
        self.file.tail(0).unwrap_or_default()
    }

    /// Returns the number of pages in the file, including an incomplete last page.
    pub fn count(&self) -> u64 {
        self.file.len().div_ceil(self.page_size) as u64
    }

    /// Returns the file offset of a page, even if the file ends before it.
    pub fn offset(&self, page: PageId) -> u64 {
        page.0.saturating_mul(self.page_size as u64)
    }

    /// Returns the bytes from the start of `page`, up to `pages` pages or the end of the file.
    pub fn from(&self, page: PageId, pages: u64) -> &'a [u8] {
        let start = usize::try_from(self.offset(page)).unwrap_or(usize::MAX);
        let rest = self.file.tail(start).unwrap_or_default();
        let len = pages.saturating_mul(self.page_size as u64);
        rest.get(..usize::try_from(len).unwrap_or(usize::MAX).min(rest.len())).unwrap_or_default()
    }

    /// Returns the header of `page`, without checking its fields.
    pub fn header(&self, page: PageId) -> Option<PageHeader> {
        header_at(self.file, self.page_size, page)
    }

    /// Returns the number of pages that `len` bytes need.
    pub fn pages_of(&self, len: usize) -> u64 {
        (len.div_ceil(self.page_size) as u64).max(1)
    }

    /// Quickly checks whether `page` is a leaf, from its header and the first and last entry of its
    /// element table. Returns the number of elements, the number of pages, and whether it carries
    /// its own id. Returns `None` if it is not a leaf or is empty.
    pub(super) fn probe_leaf(&self, page: PageId) -> Option<(usize, u64, bool)> {
        let bytes = self.from(page, u64::MAX);
        let raw = Raw::new(bytes);
        // The cheapest check comes first. It rules out most pages that are not leaves.
        let first = element(bytes, 0)?;
        if first.flags > layout::LEAF_FLAG_BUCKET
            || first.ksize == 0
            || first.ksize > layout::MAX_KEY
        {
            return None;
        }

        // The header states the number of elements. The position of the first key implies it too,
        // because that key directly follows the table.
        let header = PageHeader::parse(raw)?;
        let own_id = header.id == page.0;
        let by_table = first.start.checked_sub(layout::PAGE_HEADER)?;
        let by_table =
            by_table.is_multiple_of(layout::ELEMENT).then_some(by_table / layout::ELEMENT);
        let by_header = (header.flags.0 == layout::FLAG_LEAF && header.count > 0)
            .then_some(usize::from(header.count));
        let count = match (by_header, by_table) {
            (Some(header), _) if self.has_valid_last_element(bytes, header) => header,
            (_, Some(table))
                if !(own_id && by_header.is_none() && header.flags.is_known())
                    && self.has_valid_last_element(bytes, table) =>
            {
                table
            }
            // The last element is damaged, or the file ends before it.
            (Some(header), Some(table)) if header == table => header,
            _ => return None,
        };

        if count > layout::MAX_COUNT || table_end(count) > MAX_TABLE_BYTES.min(bytes.len()) {
            return None;
        }
        let last = element(bytes, count - 1)?;
        let end = last.start.checked_add(last.ksize)?.checked_add(last.vsize)?;
        Some((count, self.pages_of(end), own_id))
    }

    /// Whether a leaf with `count` elements would end in an element that bbolt can have written,
    /// and whose data lies between the table and the end of `bytes`.
    fn has_valid_last_element(&self, bytes: &[u8], count: usize) -> bool {
        let check = || {
            if count == 0 || count > layout::MAX_COUNT {
                return None;
            }
            let last = element(bytes, count - 1)?;
            let end = last.start.checked_add(last.ksize)?.checked_add(last.vsize)?;
            let has_valid_fields = last.flags <= layout::LEAF_FLAG_BUCKET
                && (1..=layout::MAX_KEY).contains(&last.ksize);
            Some(has_valid_fields && last.start >= table_end(count) && end <= bytes.len())
        };
        check().unwrap_or(false)
    }

    /// Recognises `page`, which a tree refers to, by its content. Returns `None` if it is not a
    /// tree page. `below` is the first page number that cannot belong to it.
    pub fn node(&self, page: PageId, below: u64) -> Option<NodeAt<'a>> {
        let header = self.header(page)?;
        let own_id = header.id == page.0;
        let max_pages = below.saturating_sub(page.0).max(1);
        if header.flags.0 == layout::FLAG_LEAF && header.count == 0 && own_id {
            return Some(NodeAt::Leaf(Found::new(page, true, self.from(page, 1), 0)));
        }

        if let Some((count, pages, own_id)) = self.probe_leaf(page) {
            let open =
                |pages: u64| Found::new(page, own_id, self.from(page, pages.min(max_pages)), count);
            // If the last element is damaged, use the length in the header.
            let leaf = open(pages);
            let header_pages = u64::from(header.overflow).saturating_add(1);
            let is_last_damaged = header_pages < pages
                && (!leaf.is_whole()
                    || own_id && self.has_own_header_within(page, header_pages, pages));
            let leaf = if is_last_damaged { open(header_pages) } else { leaf };
            return Some(NodeAt::Leaf(leaf));
        }

        self.branch(page, own_id, &header, max_pages).map(NodeAt::Branch)
    }

    /// Like [`Pages::node`], but also returns `None` for a branch.
    pub fn leaf(&self, page: PageId, below: u64) -> Option<Found<'a>> {
        match self.node(page, below)? {
            NodeAt::Leaf(leaf) => Some(leaf),
            NodeAt::Branch(_) => None,
        }
    }

    /// Whether one of the pages `from..to` after `page` carries its own id, which means that it is
    /// not part of `page`.
    fn has_own_header_within(&self, page: PageId, from: u64, to: u64) -> bool {
        (from..to).take(MAX_DISPUTED_PAGES).any(|offset| {
            let id = page.0.saturating_add(offset);
            self.header(PageId(id)).is_some_and(|header| header.id == id && header.flags.is_known())
        })
    }

    /// Recognises `page` as an intact branch of at most `max_pages` pages. It tries the count in
    /// the header first, and then the count that the position of the first key implies.
    fn branch(
        &self,
        page: PageId,
        own_id: bool,
        header: &PageHeader,
        max_pages: u64,
    ) -> Option<Branches<'a>> {
        let bytes = self.from(page, u64::from(header.overflow).saturating_add(1).min(max_pages));
        let first_pos = Raw::new(bytes).u32_le(table_end(0) + layout::BRANCH_POS)?;
        let by_table = usize::try_from(first_pos).ok()? / layout::ELEMENT;
        let counts = [
            (header.flags.0 == layout::FLAG_BRANCH).then_some(usize::from(header.count)),
            Some(by_table),
        ];

        counts
            .into_iter()
            .flatten()
            .filter(|count| *count > 0 && *count <= layout::MAX_COUNT)
            .find_map(|count| {
                let found = Branches { page, own_id, bytes, count };
                let end = found.end()?;
                let len = usize::try_from(self.pages_of(end))
                    .ok()?
                    .saturating_mul(self.page_size)
                    .min(bytes.len());
                Some(Branches { bytes: bytes.get(..len)?, ..found })
            })
    }
}

fn header_at(file: Raw<'_>, page_size: usize, page: PageId) -> Option<PageHeader> {
    let offset = usize::try_from(page.0).ok()?.checked_mul(page_size)?;
    PageHeader::parse(Raw::new(file.slice(offset, layout::PAGE_HEADER)?))
}
