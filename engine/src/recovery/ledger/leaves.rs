//! Reads single records from the leaf pages of a damaged db, and looks for signs of disk damage.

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
const SECTOR_SIZE: usize = 512;

/// How many leading bytes of a big-endian revision are expected to be zero.
const REVISION_ZERO_PREFIX_LEN: usize = 2;

/// The values that the damaged db `db_file` has for `key`, an encoded revision in the bucket `key`.
/// If a normal lookup finds one, that is the only result. Otherwise all leaf pages are scanned,
/// also free ones, which can give several copies.
pub fn find_values_on_any_page<'a>(
    db_file: &'a [u8],
    key: &[u8],
    progress: &dyn Progress,
) -> Result<Vec<&'a [u8]>, Interrupted> {
    if let Ok(db) = Image::split(db_file).db(Limits::default())
        && let Ok(Some(key_bucket)) = Store::new(db).bucket(bucket::KEY)
        && let Ok(Some(value)) = key_bucket.get(key)
    {
        return Ok(vec![value]);
    }

    let pages = Pages::open(db_file);
    let no_pages_to_skip = PageSet::new(pages.count());
    let leaves = scan(&pages, &no_pages_to_skip, progress)?;
    let items = leaves.iter().flat_map(|leaf| leaf.open(&pages).items());
    Ok(items.filter(|item| item.key == key).map(|item| item.value).collect())
}

/// The consistent index, if `item`, an element of a bbolt leaf page, is etcd's inline bucket
/// `meta`.
pub fn consistent_index_in_meta_bucket(item: &Item<'_>) -> Option<u64> {
    number_in_meta_bucket(item, meta::CONSISTENT_INDEX).map(u64::from_be_bytes)
}

/// The revision of the last compaction, if `item`, an element of a bbolt leaf page, is etcd's
/// inline bucket `meta`. etcd stores both the scheduled and the finished compaction there. The
/// lower one counts, so that damage to one cannot raise the result.
pub fn compact_revision_in_meta_bucket(item: &Item<'_>) -> Option<i64> {
    let read_revision = |name| number_in_meta_bucket(item, name).map(i64::from_be_bytes);
    read_revision(meta::SCHEDULED_COMPACT).min(read_revision(meta::FINISHED_COMPACT))
}

/// If `item`, an element of a bbolt leaf page, is etcd's inline bucket `meta`, returns the first
/// eight bytes of its value for `name`.
fn number_in_meta_bucket(item: &Item<'_>, name: &str) -> Option<[u8; 8]> {
    if item.key != bucket::META.as_bytes() {
        return None;
    }

    let meta_bucket = Found::inline(item.page, item.value)?;
    let field = meta_bucket.items().find(|field| field.key == name.as_bytes())?;
    field.value.first_chunk().copied()
}

/// Whether visible disk damage explains why `value`, which must be a slice of the db file in
/// `pages`, differs from `expected`.
///
/// It looks at the first differing byte. There are three signs: its sector is all zeros; it lies in
/// an overflow page that now has a page header of its own; or the bytes after the value are not
/// zero, as padding and the high bytes of the next revision would be.
pub fn differs_by_disk_damage(pages: &Pages<'_>, value: &[u8], expected: &[u8]) -> bool {
    let Some(first_differing_byte) =
        value.iter().zip(expected).position(|(actual, expected)| actual != expected)
    else {
        return false;
    };
    let file = pages.bytes();
    let value_start = value.as_ptr().addr() - file.as_ptr().addr();
    let value_end = value_start + value.len();

    let sector_start = (value_start + first_differing_byte) / SECTOR_SIZE * SECTOR_SIZE;
    let sector = &file[sector_start..file.len().min(sector_start + SECTOR_SIZE)];
    let is_sector_zeroed = sector.iter().all(|byte| *byte == 0);

    let page = sector_start / pages.page_size();
    let is_overflow_page = page > value_start / pages.page_size();
    let has_own_page_header =
        || pages.header(PageId(page as u64)).is_some_and(|header| header.id == page as u64);
    let is_page_reused = is_overflow_page && has_own_page_header();

    is_sector_zeroed || is_page_reused || is_next_key_garbled(file, value_end)
}

/// Whether the bytes after a value are not zero. Padding or the next key, a big-endian revision,
/// follows there, and both begin with zeros. Only the value's own sector is checked, because damage
/// in the next one says nothing about the value.
fn is_next_key_garbled(file: &[u8], next_key_offset: usize) -> bool {
    let sector_end = next_key_offset.next_multiple_of(SECTOR_SIZE);
    let high_bytes_end = sector_end.min(next_key_offset + REVISION_ZERO_PREFIX_LEN);
    let high_bytes_of_revision = file.get(next_key_offset..high_bytes_end).unwrap_or_default();
    high_bytes_of_revision.iter().any(|byte| *byte != 0)
}
