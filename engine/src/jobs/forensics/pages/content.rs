//! Shows one page of any type, even if it is damaged.

use std::path::Path;

use serde::{Serialize, Serializer};

use super::{
    elements::{Element, read_elements},
    map::{FilePages, WithinBucket, with_page_map},
};
use crate::{
    base::progress::Progress,
    error::{Cause, Error},
    formats::bolt::{
        Db, PageId, TxId,
        freelist::Freelist,
        map::{PageMap, PageUse},
        page::PageHeader,
    },
    input::member::Options,
    jobs::Answered,
    keyspace::schema::bucket,
};

/// The contents of a page.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PageContent {
    /// The page number.
    pub id: PageId,
    /// Offset of the page in bytes from the start of the file.
    pub offset: u64,
    /// How the page is used; `None` for a page after the end of the database, which JSON calls
    /// `unallocated`.
    #[serde(rename = "type", serialize_with = "serialize_usage")]
    pub usage: Option<PageUse>,
    /// The bucket that the page belongs to.
    #[serde(rename = "bucketBase64")]
    pub bucket: WithinBucket,
    /// For an overflow page, the page that it continues.
    pub continues: Option<PageId>,
    /// The first bytes, parsed as a page header. They are arbitrary data in an overflow page or a
    /// free page.
    pub header: PageHeader,
    /// Descriptions of what cannot be read.
    pub problems: Vec<String>,
    /// The decoded meta, if this is a valid meta page.
    pub meta: Option<ActiveMeta>,
    /// The free pages, if this is the freelist.
    pub freelist: Option<Vec<PageId>>,
    /// The elements. A free page still has its old ones.
    pub elements: Vec<Element>,
    /// The raw bytes, without those of overflow pages. JSON has them in hex.
    #[serde(rename = "hex", serialize_with = "bytes_as_hex")]
    pub bytes: Vec<u8>,
    /// Totals of the file's pages.
    #[serde(skip)]
    pub file: FilePages,
}

/// The fields of a meta page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ActiveMeta {
    /// Page size in bytes.
    pub page_size: u32,
    /// Root page of the root bucket.
    pub root: PageId,
    /// First page of the freelist; `None` if it is not stored.
    pub freelist: Option<PageId>,
    /// The first page after the end of the database.
    pub high_water_mark: PageId,
    /// Id of the transaction that wrote the meta page.
    pub txid: TxId,
    /// Whether this is the active meta.
    pub active: bool,
}

fn serialize_usage<S: Serializer>(
    usage: &Option<PageUse>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(usage.map_or("unallocated", PageUse::word))
}

fn bytes_as_hex<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&hex::encode(bytes))
}

impl PageContent {
    /// Returns whether the page is undamaged and its use is known from the tree.
    pub fn is_sound(&self) -> bool {
        let is_damaged = matches!(self.usage, Some(PageUse::Damaged(_)));
        self.problems.is_empty() && !is_damaged && !self.file.by_headers
    }

    /// Returns whether the page is unused. Its elements are then old ones.
    pub fn is_unused(&self) -> bool {
        matches!(self.usage, Some(PageUse::Free | PageUse::Unreachable) | None)
    }
}

/// Reads page `id` of the file at `path`.
///
/// # Errors
/// If the file cannot be read, is not a bbolt file, or has no such page.
pub fn page(
    path: &Path,
    id: PageId,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<PageContent>, Error> {
    with_page_map(path, reading, true, progress, |db, map| read_page(db, map, id))
}

/// Decodes page `id` according to its use. Damage is listed in the result, so the only error is a
/// page that is not in the file.
fn read_page(db: &Db<'_>, map: &PageMap, id: PageId) -> Result<PageContent, Error> {
    let page = db.page_as_it_stands(id).ok_or_else(|| {
        let last = (db.bytes().len() as u64 / db.page_size()).saturating_sub(1);
        let size = db.page_size();
        let message = format!(
            "page {id} is not in the file, which has pages 0 to {last} ({size} bytes each)"
        );
        Error::new(Cause::Option(message.into()))
    })?;

    let usage = map.usage(id);
    let page_size = usize::try_from(db.page_size()).unwrap_or(usize::MAX);
    let mut content = PageContent {
        id,
        offset: id.0.saturating_mul(db.page_size()),
        usage,
        bucket: WithinBucket::of(map, usage),
        continues: map.owner(db, id),
        header: page.header,
        problems: Vec::new(),
        meta: None,
        freelist: None,
        elements: Vec::new(),
        bytes: page.bytes().get(..page_size).unwrap_or(page.bytes()).to_vec(),
        file: FilePages::new(db, map),
    };

    let may_hold_records = may_hold_key_records(map, usage);
    match usage {
        Some(PageUse::Meta) => content.read_meta(db),
        Some(PageUse::Freelist) => match Freelist::read(db) {
            Ok(freelist) => content.freelist = freelist.map(|freelist| freelist.ids),
            Err(error) => content.problems.push(error.bbolt_message()),
        },
        // An overflow page has data instead of a header.
        Some(PageUse::Overflow(_)) => {}
        Some(PageUse::Branch(_) | PageUse::Leaf(_) | PageUse::Damaged(_)) => {
            let page_error = db.page(id).err().map(|error| error.bbolt_message());
            let (elements, problems) = read_elements(db, &page.node(), may_hold_records);
            (content.elements, content.problems) =
                (elements, page_error.into_iter().chain(problems).collect());
            content.problems.dedup();
        }
        // Show the old elements as far as they can be parsed. Errors do not matter, because nothing
        // uses the page.
        Some(PageUse::Free | PageUse::Unreachable) | None => {
            content.elements = read_elements(db, &page.node(), may_hold_records).0;
        }
    }
    Ok(content)
}

/// Returns whether the elements of a page may be records of the key space. For free pages, and in
/// files without a readable tree, the bucket is unknown, so they may be.
fn may_hold_key_records(map: &PageMap, usage: Option<PageUse>) -> bool {
    let Some(number) = usage.and_then(PageUse::bucket) else { return true };
    let found = map.buckets().get(usize::from(number));
    map.buckets().is_empty()
        || found.is_some_and(|found| found.level == 1 && found.name == bucket::KEY.as_bytes())
}

impl PageContent {
    /// Adds the fields of this meta page, or the reason why it is invalid.
    fn read_meta(&mut self, db: &Db<'_>) {
        let slot = usize::try_from(self.id.0).ok().and_then(|slot| db.metas().slots.get(slot));
        match slot {
            Some(Ok(meta)) => {
                self.meta = Some(ActiveMeta {
                    page_size: meta.page_size,
                    root: meta.root,
                    freelist: meta.freelist,
                    high_water_mark: meta.high_water_mark,
                    txid: meta.txid,
                    active: meta.slot == db.meta().slot,
                });
            }
            Some(Err(error)) => self.problems.push(format!("meta {}: {error}", self.id)),
            None => {}
        }
    }
}
