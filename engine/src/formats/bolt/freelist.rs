//! The freelist page: the ids of all free pages, if the file stores them.

use super::{
    db::Db,
    error::Error,
    layout,
    page::{Page, PageFlags, PageId},
};
use crate::base::raw::Raw;

/// The stored freelist of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Freelist {
    /// The page that stores the list.
    pub page: PageId,
    /// The number of overflow pages that follow that page.
    pub overflow: u32,
    /// The ids as stored: free and pending pages. bbolt writes them in ascending order.
    pub ids: Vec<PageId>,
}

impl Freelist {
    /// Reads the freelist of `db`. Returns `None` if the file does not store one, which is the case
    /// for every file that etcd writes on Linux.
    ///
    /// Reading a database never needs the freelist: all pages that the trees do not reach are free.
    ///
    /// # Errors
    /// If its page cannot be read, is not a freelist, or is too short for its number of ids.
    pub fn read(db: &Db<'_>) -> Result<Option<Freelist>, Error> {
        let Some(id) = db.meta().freelist else { return Ok(None) };
        Self::of(&db.page(id)?).map(Some)
    }

    /// Reads the freelist on `page`.
    pub(crate) fn of(page: &Page<'_>) -> Result<Freelist, Error> {
        let id = page.id;
        if page.header.flags != PageFlags(layout::FLAG_FREELIST) {
            return Err(Error::WrongKind {
                page: id,
                found: page.header.flags,
                expected: "freelist",
            });
        }
        let ids = Self::ids(page).ok_or(Error::Elements {
            page: id,
            count: Self::count(page).map_or(0, |(count, _)| count),
            len: page.bytes().len(),
        })?;
        Ok(Freelist { page: id, overflow: page.header.overflow, ids })
    }

    /// Returns the number of ids, and the offset of the first one. A number that is too large for
    /// the page header is stored before the ids.
    fn count(page: &Page<'_>) -> Option<(u64, usize)> {
        if page.header.count == layout::FREELIST_COUNT_IN_BODY {
            let count = Raw::new(page.bytes()).u64_le(layout::PAGE_HEADER)?;
            Some((count, layout::PAGE_HEADER + layout::FREELIST_ENTRY))
        } else {
            Some((u64::from(page.header.count), layout::PAGE_HEADER))
        }
    }

    /// Returns the ids on `page`, or `None` if the page is too short for them.
    fn ids(page: &Page<'_>) -> Option<Vec<PageId>> {
        let (count, start) = Self::count(page)?;
        let len = usize::try_from(count).ok()?.checked_mul(layout::FREELIST_ENTRY)?;
        let body = Raw::new(page.bytes()).slice(start, len)?;
        let (entries, _) = body.as_chunks::<{ layout::FREELIST_ENTRY }>();
        Some(entries.iter().map(|entry| PageId(u64::from_le_bytes(*entry))).collect())
    }
}
