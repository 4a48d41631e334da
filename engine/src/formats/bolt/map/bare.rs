//! Maps a file that has no valid meta, using the header of each page.

use super::{PageCode, PageMap, PageUse, walk::count_pages};
use crate::formats::bolt::{
    Db, Error, PageId,
    layout::{FLAG_BRANCH, FLAG_FREELIST, FLAG_LEAF, META_PAGES},
};

/// Maps the pages of `db` by their headers. `why` explains the missing meta and is the only problem
/// in the result.
pub(super) fn read(db: &Db<'_>, why: Error) -> PageMap {
    let pages = usize::try_from(db.pages_in_file()).unwrap_or(usize::MAX);
    let mut codes = vec![PageCode::UNCLAIMED.0; pages];
    // How many of the next pages are overflow pages, unless they carry their own id.
    let mut overflow_left = 0;
    for (id, code) in codes.iter_mut().enumerate() {
        let id = PageId(id as u64);
        let header = db.header(id).ok().filter(|header| header.id == id.0);
        let header_usage = header.and_then(|header| match header.flags.0 {
            _ if id.0 < META_PAGES => None,
            FLAG_BRANCH => Some(PageUse::Branch(PageCode::LAST_BUCKET)),
            FLAG_LEAF => Some(PageUse::Leaf(PageCode::LAST_BUCKET)),
            FLAG_FREELIST => Some(PageUse::Freelist),
            _ => None,
        });
        let usage = match header_usage {
            _ if id.0 < META_PAGES => PageUse::Meta,
            Some(usage) => {
                overflow_left = header.map_or(0, |header| header.overflow);
                usage
            }
            None if overflow_left > 0 => {
                overflow_left -= 1;
                PageUse::Overflow(PageCode::LAST_BUCKET)
            }
            None => PageUse::Unreachable,
        };
        *code = PageCode::new(usage).0;
    }

    let counts = count_pages(&codes);
    PageMap {
        codes,
        buckets: Vec::new(),
        problems: vec![why],
        problems_dropped: 0,
        shared: 0,
        counts,
    }
}
