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

/// The copies of the record `key` in `file`: that of its tree, or else those on any leaf.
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

/// The consistent index, if `item` is the bucket `meta` in a root.
pub fn index_in(item: &Item<'_>) -> Option<u64> {
    meta_number(item, meta::CONSISTENT_INDEX).map(u64::from_be_bytes)
}

/// The revision of the last compaction, if `item` is the bucket `meta` in a root. Of its two marks, the lower one counts, so that
/// damage to one cannot raise the result.
pub fn compaction_in(item: &Item<'_>) -> Option<i64> {
    let mark = |name| meta_number(item, name).map(i64::from_be_bytes);
    mark(meta::SCHEDULED_COMPACT).min(mark(meta::FINISHED_COMPACT))
}

/// The first eight bytes of the record `name`, if `item` is the bucket `meta` in a root.
fn meta_number(item: &Item<'_>, name: &str) -> Option<[u8; 8]> {
    let settings =
        Found::inline(item.page, item.value).filter(|_| item.key == bucket::META.as_bytes())?;
    settings.items().find(|it| it.key == name.as_bytes())?.value.first_chunk().copied()
}

/// Whether `copy`, a part of the file, first differs from `right` in a sector that is visibly not its own: one of zeros, one that
/// another page has taken, or one that has spoiled the next revision too.
pub fn is_overwritten(pages: &Pages<'_>, copy: &[u8], right: &[u8]) -> bool {
    let file = pages.bytes();
    let start = copy.as_ptr().addr() - file.as_ptr().addr();
    let Some(first) = copy.iter().zip(right).position(|(one, other)| one != other) else {
        return false;
    };
    let (from, end) = ((start + first) / SECTOR * SECTOR, start + copy.len());
    let sector = &file[from..file.len().min(from + SECTOR)];
    let page = from / pages.page_size();
    let is_taken = page > start / pages.page_size()
        && pages.header(PageId(page as u64)).is_some_and(|it| it.id == page as u64);
    let next = file.get(end..end.next_multiple_of(SECTOR).min(end + 2)).unwrap_or_default();
    sector.iter().all(|byte| *byte == 0) || is_taken || next.iter().any(|byte| *byte != 0)
}
