//! Determines how each page of a file is used.

use std::path::Path;

use serde::{Serialize, Serializer};

use crate::{
    base::finding::{Code, Place},
    base::limits::Limits,
    base::progress::Progress,
    error::Error,
    formats::bolt::{
        Db, PageId,
        db::MissingTail,
        map::{PageCounts, PageMap, PageUse},
    },
    input::member::Options,
    jobs::{Answered, Input, KeyName, ask},
};

/// Totals of a file's pages.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FilePages {
    /// Page size in bytes.
    pub page_size: u64,
    /// Number of the database's pages that are in the file.
    pub total: u64,
    /// Number of the database's pages that are missing because the file is too short.
    pub missing: u64,
    /// Number of pages of each type.
    pub counts: PageCounts,
    /// Number of references to pages that are already used elsewhere.
    pub shared: u64,
    /// The first problems, in page order.
    pub problems: Vec<Problem>,
    /// Number of further problems.
    #[serde(skip)]
    pub more_problems: u64,
    /// Whether no meta page is valid. The use of each page then comes from its own header, and the
    /// page size is the one that fits most headers.
    #[serde(skip)]
    pub by_headers: bool,
    /// The missing end of the file; `None` if the file is complete.
    #[serde(skip)]
    pub missing_tail: Option<MissingTail>,
}

/// A part of the file that cannot be read.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// The kind of damage.
    pub code: Code,
    /// The damaged place.
    #[serde(rename = "where", serialize_with = "place_as_text")]
    pub place: Place,
    /// Describes the damage.
    pub message: String,
}

fn place_as_text<S: Serializer>(place: &Place, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(place)
}

impl FilePages {
    pub(super) fn new(db: &Db<'_>, map: &PageMap) -> Self {
        let problems = map.problems().iter().map(|problem| Problem {
            code: problem.code(),
            place: problem.place(),
            message: problem.bbolt_message(),
        });
        Self {
            page_size: db.page_size(),
            total: map.len(),
            missing: db.meta().high_water_mark.0.saturating_sub(map.len()),
            counts: *map.counts(),
            shared: map.shared(),
            problems: problems.collect(),
            more_problems: map.problems_dropped(),
            by_headers: map.buckets().is_empty(),
            missing_tail: db.missing_tail(),
        }
    }

    /// Returns whether every page is present, readable, and used only once.
    pub fn is_whole(&self) -> bool {
        self.problems.is_empty()
            && self.more_problems == 0
            && self.shared == 0
            && self.missing_tail.is_none()
    }
}

/// The bucket that a page belongs to. In JSON, the names of its path in base64, or `null`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WithinBucket {
    /// The page does not belong to a bucket.
    None,
    /// The page belongs to one of the last buckets of a file that has too many to number each.
    Later,
    /// The page belongs to a bucket, but without a readable tree it is unknown which.
    Unknown,
    /// The path of the bucket, from the top-level bucket down. The root bucket has no names.
    Path {
        /// The names.
        names: Vec<KeyName>,
        /// Whether the path is too long and its first names are omitted.
        is_cut: bool,
    },
}

impl WithinBucket {
    /// Returns the bucket of a page with the given `usage`.
    pub(super) fn of(map: &PageMap, usage: Option<PageUse>) -> Self {
        let Some(number) = usage.and_then(PageUse::bucket).map(usize::from) else {
            return WithinBucket::None;
        };
        if map.buckets().is_empty() {
            WithinBucket::Unknown
        } else if number >= PageMap::NUMBERED_BUCKETS {
            WithinBucket::Later
        } else {
            let level = map.buckets().get(number).map_or(0, |bucket| bucket.level);
            Self::path(map.path(number).into_iter().map(KeyName::from).collect(), level)
        }
    }

    /// Creates the path of a bucket at `level` from its last `names`.
    pub(super) fn path(names: Vec<KeyName>, level: u64) -> Self {
        WithinBucket::Path { is_cut: (names.len() as u64) < level, names }
    }
}

impl Serialize for WithinBucket {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            WithinBucket::None | WithinBucket::Unknown | WithinBucket::Later => {
                serializer.serialize_none()
            }
            WithinBucket::Path { names, .. } => {
                serializer.collect_seq(names.iter().map(KeyName::base64))
            }
        }
    }
}

/// Maps the pages of the file at `path`, damaged or not, and calls `query`. If no meta page is
/// valid and the caller `accepts_headers`, takes the use of each page from its own header.
pub(super) fn with_page_map<T>(
    path: &Path,
    reading: &Options,
    accepts_headers: bool,
    progress: &dyn Progress,
    query: impl Fn(&Db<'_>, &PageMap) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    let db_only =
        Options { no_wal: true, any_program: true, accept_loss: true, ..reading.without_salvage() };
    ask(path, &db_only, progress, |input: &Input| match input.database() {
        Ok(db) => query(&db, &PageMap::read(&db, progress)?),
        Err(error) => {
            let without_meta = Db::without_meta(input.bytes(), Limits::default(), &error);
            match without_meta.filter(|_| accepts_headers) {
                Some(db) => query(&db, &PageMap::by_headers(&db, error)),
                None => Err(input.add_context_to_bolt_error(error)),
            }
        }
    })
}

/// Returns the number of elements in page `id`, or `None` for a free or overflow page. A long
/// freelist stores its count after the header.
pub(super) fn element_count(usage: PageUse, db: &Db<'_>, id: PageId) -> Option<u64> {
    use crate::formats::bolt::layout;
    let header = db.header(id).ok()?;
    match usage {
        PageUse::Free | PageUse::Overflow(_) => None,
        PageUse::Freelist if header.count == layout::FREELIST_COUNT_IN_BODY => {
            let page = db.page(id).ok()?;
            let body = page.bytes().get(layout::PAGE_HEADER..)?.first_chunk()?;
            Some(u64::from_le_bytes(*body))
        }
        _ => Some(u64::from(header.count)),
    }
}
