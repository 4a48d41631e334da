//! Single records in a damaged db.

use crate::{
    base::{
        limits::Limits,
        progress::{Interrupted, Progress},
    },
    formats::bolt::{
        Item, PageId,
        page_set::PageSet,
        salvage::{Found, Pages, scan},
    },
    keyspace::{
        schema::{Store, bucket, meta},
        snapshot::Image,
    },
};

/// The smallest unit that a disk loses, in bytes.
const SECTOR: usize = 512;

/// The values that the damaged db `file` has for `key`, an encoded revision in the bucket `key`. If a normal lookup finds one, that is the
/// only result. Otherwise all leaf pages are scanned, also free ones, which can give several copies.
pub fn copies<'a>(
    file: &'a [u8],
    key: &[u8],
    progress: &dyn Progress,
) -> Result<Vec<&'a [u8]>, Interrupted> {
    let db = Image::split(file).db(Limits::default());
    let bucket = db.and_then(|db| Store::new(db).bucket(bucket::KEY));
    if let Ok(Some(bucket)) = bucket
        && let Ok(Some(value)) = bucket.get(key)
    {
        return Ok(vec![value]);
    }
    let pages = Pages::open(file);
    let leaves = scan(&pages, &PageSet::new(pages.count()), progress)?;
    let items = leaves.iter().flat_map(|leaf| leaf.open(&pages).items());
    Ok(items.filter(|item| item.key == key).map(|item| item.value).collect())
}

/// The consistent index, if `item`, an element of a bbolt leaf page, is etcd's inline bucket `meta`.
pub fn index_in(item: &Item<'_>) -> Option<u64> {
    meta_number(item, meta::CONSISTENT_INDEX).map(u64::from_be_bytes)
}

/// The revision of the last compaction, if `item`, an element of a bbolt leaf page, is etcd's inline bucket `meta`. etcd stores
/// both the scheduled and the finished compaction there. The lower one counts, so that damage to one cannot raise the result.
pub fn compaction_in(item: &Item<'_>) -> Option<i64> {
    let mark = |name| meta_number(item, name).map(i64::from_be_bytes);
    mark(meta::SCHEDULED_COMPACT).min(mark(meta::FINISHED_COMPACT))
}

/// If `item`, an element of a bbolt leaf page, is etcd's inline bucket `meta`, returns the first eight bytes of its value for `name`.
fn meta_number(item: &Item<'_>, name: &str) -> Option<[u8; 8]> {
    if item.key != bucket::META.as_bytes() {
        return None;
    }
    let settings = Found::inline(item.page, item.value)?;
    settings.items().find(|it| it.key == name.as_bytes())?.value.first_chunk().copied()
}

/// Whether visible disk damage explains why `value`, which must be a slice of the db file in `pages`, differs from `expected`.
///
/// It looks at the first differing byte. There are three signs: its sector is all zeros; it lies in an overflow page that now has a page
/// header of its own; or the bytes after the value are not zero, as padding and the high bytes of the next revision would be.
pub fn is_overwritten(pages: &Pages<'_>, value: &[u8], expected: &[u8]) -> bool {
    let file = pages.bytes();
    let start = value.as_ptr().addr() - file.as_ptr().addr();
    let Some(first_difference) = value.iter().zip(expected).position(|(one, other)| one != other)
    else {
        return false;
    };
    let (sector_start, end) = ((start + first_difference) / SECTOR * SECTOR, start + value.len());
    let sector = &file[sector_start..file.len().min(sector_start + SECTOR)];
    let page = sector_start / pages.page_size();
    let is_page_reused = page > start / pages.page_size()
        && pages.header(PageId(page as u64)).is_some_and(|header| header.id == page as u64);
    let bytes_after = file.get(end..end.next_multiple_of(SECTOR).min(end + 2)).unwrap_or_default();
    let is_zeroed = sector.iter().all(|byte| *byte == 0);
    let is_next_key_damaged = bytes_after.iter().any(|byte| *byte != 0);
    is_zeroed || is_page_reused || is_next_key_damaged
}
