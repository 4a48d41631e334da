//! Lists all pages of a file.

use std::path::Path;

use serde::Serialize;

use super::map::{FilePages, WithinBucket, element_count, with_page_map};
use crate::{
    base::progress::Progress,
    error::Error,
    formats::bolt::{
        Db, PageId,
        map::{PageMap, PageUse},
        page::PageFlags,
    },
    input::member::Options,
    jobs::{Answered, Long, Sink, reading::sink::sink_error},
};

/// A page that is not an overflow page.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Page {
    /// The page number.
    pub id: PageId,
    /// How the page is used.
    #[serde(rename = "type")]
    pub usage: PageUse,
    /// The bucket that the page belongs to.
    #[serde(rename = "bucketBase64")]
    pub bucket: WithinBucket,
    /// Number of elements; `None` for a free page.
    pub items: Option<u64>,
    /// Number of overflow pages that follow; `None` for a free page.
    pub overflow: Option<u32>,
    /// The type that its header states; `None` if the file ends before the page.
    #[serde(skip)]
    pub flags: Option<PageFlags>,
}

/// Lists the pages of the file at `path` in order. Calls `begin` to create a sink, and `render` to
/// convert each page for it.
///
/// # Errors
/// If the file cannot be read or is not a bbolt file, or if the sink fails.
pub fn pages<T, S: Sink<T>>(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
    render: impl Fn(Page) -> T,
    begin: impl Fn(&FilePages) -> S,
) -> Result<Answered<Long<FilePages, S>>, Error> {
    with_page_map(path, &reading.without_hash_check(), true, progress, |db, map| {
        let head = FilePages::new(db, map);
        let mut sink = begin(&head);
        for page in listed_pages(db, map) {
            sink.push(render(page)).map_err(sink_error)?;
        }
        Ok(Long { head, sink })
    })
}

/// Returns all pages except overflow pages, like bbolt's own page listing.
fn listed_pages<'m>(db: &'m Db<'_>, map: &'m PageMap) -> impl Iterator<Item = Page> + 'm {
    // `PageMap` counts the freelist's overflow pages as freelist pages; skip those too.
    let continues_freelist = |id, usage| {
        usage == PageUse::Freelist && !map.buckets().is_empty() && db.meta().freelist != Some(id)
    };
    map.runs()
        .filter(|run| !matches!(run.usage, PageUse::Overflow(_)))
        .flat_map(|run| (0..run.pages).map(move |offset| (PageId(run.first.0 + offset), run.usage)))
        .filter(move |(id, usage)| !continues_freelist(*id, *usage))
        .map(|(id, usage)| {
            let header = db.header(id).ok();
            let overflow = header.filter(|_| usage != PageUse::Free).map(|header| header.overflow);
            Page {
                id,
                usage,
                bucket: WithinBucket::of(map, Some(usage)),
                items: element_count(usage, db, id),
                overflow,
                flags: header.map(|header| header.flags),
            }
        })
}
