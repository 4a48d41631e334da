//! Reads the trees of a compressed snapshot, one level at a time.

use std::{borrow::Cow, io, ops::Range};

use crate::{
    base::{limits::Limits, progress::Progress, raw::Raw},
    formats::bolt::{
        self, Db, Leaf, PageId,
        freelist::Freelist,
        layout,
        meta::{self, Meta},
        page::{Node, Page},
        page_set::PageSet,
        write::WriteError,
    },
    input::archive,
    input::container::{Container, Window},
};

/// No longer page is read into memory. With etcd's default limit for requests, a page has less than 8 MiB.
const LONGEST_PAGE_BYTES: u64 = 16 << 20;

/// Why there is no outline.
pub(super) enum Stop {
    /// The snapshot is damaged, or etcd would not have written it.
    Doubt,
    /// A file cannot be read or written, or the caller stopped the work.
    Failed(archive::Error),
}

impl Stop {
    pub fn unless(holds: bool) -> Result<(), Self> {
        holds.then_some(()).ok_or(Self::Doubt)
    }

    /// Turns a doubt into `None`.
    pub fn optional<T>(result: Result<T, Self>) -> Result<Option<T>, archive::Error> {
        match result {
            Ok(found) => Ok(Some(found)),
            Err(Self::Doubt) => Ok(None),
            Err(Self::Failed(error)) => Err(error),
        }
    }
}

impl<E: Into<archive::Error>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl From<bolt::Error> for Stop {
    fn from(_: bolt::Error) -> Self {
        Self::Doubt
    }
}

impl From<WriteError> for Stop {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Io { source, .. } => source.into(),
            _ => Self::Doubt,
        }
    }
}

/// Bytes in memory, and their offset in the snapshot.
#[derive(Clone, Copy)]
pub(super) struct Placed<'b> {
    pub bytes: &'b [u8],
    pub offset: u64,
}

impl Placed<'_> {
    /// The place of a `part` of these bytes in the snapshot.
    pub fn range_of(&self, part: &[u8]) -> Range<u64> {
        let start = self.offset + (part.as_ptr().addr() - self.bytes.as_ptr().addr()) as u64;
        start..start + part.len() as u64
    }
}

/// The pages of a compressed snapshot.
pub(super) struct Pages<'c> {
    container: &'c Container,
    pub meta: Meta,
    /// The pages that something refers to. Each is read only once, so a hostile tree ends.
    used: PageSet,
    progress: &'c dyn Progress,
}

/// The checksum of the key by which a branch refers to a page. bbolt uses the first key of that page.
type KeySum = u32;

/// What a page of a tree holds.
enum Content<T> {
    Children(Box<[(PageId, KeySum)]>),
    Leaf(T),
}

impl<'c> Pages<'c> {
    pub fn open(
        container: &'c Container,
        page_size: u32,
        progress: &'c dyn Progress,
    ) -> Result<Self, Stop> {
        Stop::unless(layout::WRITTEN_PAGE_SIZES.contains(&page_size))?;
        let head = 0..2 * u64::from(page_size);
        let metas = container.pieces(&[head], |head| {
            let db = Db::from_bytes(head, Limits::default()).ok()?;
            db.meta_header(PageId(0)).and(db.meta_header(PageId(1))).ok()?;
            meta::choose(Raw::new(head)).ok()
        })?;
        let metas = metas.and_then(|mut metas| metas.pop()).ok_or(Stop::Doubt)?;
        let meta = metas.active;
        Stop::unless(metas.slots.iter().all(Result::is_ok))?;
        Stop::unless(meta.size_bytes() <= container.plain_bytes())?;
        progress.begin("read", meta.size_bytes());
        let pages = Self { container, meta, used: PageSet::new(meta.high_water_mark.0), progress };
        [PageId(0), PageId(1)]
            .into_iter()
            .chain(meta.freelist)
            .try_for_each(|id| pages.claim(id))?;
        Ok(pages)
    }

    /// Checks the freelist after all trees were read. Returns the size of the pages that are not free, in bytes.
    pub fn finish(self) -> Result<u64, Stop> {
        self.each(self.meta.freelist.as_slice(), |_, page, _| {
            Stop::unless(
                Freelist::of(&page)?.ids.into_iter().eq(self.used.gaps().flatten().map(PageId)),
            )
        })?;
        Ok(self.used.len() * u64::from(self.meta.page_size))
    }

    /// Calls `read` with each leaf of the tree at `root`, and returns the results in the order of the keys.
    pub fn leaves<T: Send>(
        &self,
        root: PageId,
        read: impl Fn(Leaf<'_>, Placed<'_>) -> Result<T, Stop> + Sync,
    ) -> Result<Vec<T>, Stop> {
        self.claim(root)?;
        let (mut level, mut sums) = (vec![root], Vec::new());
        for _ in 0..Limits::default().max_depth {
            let is_named = |at: usize, key: Option<&[u8]>| {
                sums.get(at).is_none_or(|sum| key.map(crc32fast::hash) == Some(*sum))
            };
            let contents = self.each(&level, |at, page, placed| match page.node()? {
                Node::Leaf(leaf) => {
                    Stop::unless(is_named(at, leaf.items().next().transpose()?.map(|it| it.key)))?;
                    read(leaf, placed).map(Content::Leaf)
                }
                Node::Branch(branch) => {
                    Stop::unless(
                        branch.unpacked().is_none() && is_named(at, Some(branch.child(0)?.key)),
                    )?;
                    let children = branch.children().map(|child| {
                        let child = child?;
                        self.claim(child.page).map(|()| (child.page, crc32fast::hash(child.key)))
                    });
                    children.collect::<Result<_, _>>().map(Content::Children)
                }
            })?;
            let mut below = (Vec::new(), Vec::new());
            let leaves = contents.into_iter().filter_map(|content| match content {
                Content::Leaf(leaf) => Some(leaf),
                Content::Children(children) => {
                    below.extend(children);
                    None
                }
            });
            let leaves: Vec<T> = leaves.collect();
            (level, sums) = below;
            if !leaves.is_empty() {
                // bbolt keeps all leaves at the same depth.
                return Stop::unless(level.is_empty()).map(|()| leaves);
            }
        }
        Err(Stop::Doubt)
    }

    fn claim(&self, id: PageId) -> Result<(), Stop> {
        Stop::unless(id < self.meta.high_water_mark && self.used.insert(id))
    }

    fn offset(&self, id: PageId) -> u64 {
        id.0 * u64::from(self.meta.page_size)
    }

    /// Calls `read` with each of these claimed pages and its position among them.
    fn each<T: Send>(
        &self,
        ids: &[PageId],
        read: impl Fn(usize, Page<'_>, Placed<'_>) -> Result<T, Stop> + Sync,
    ) -> Result<Vec<T>, Stop> {
        let read = |at: usize, window: &Window<'_>| {
            let id = ids[at];
            let bytes = self.bytes(id, window)?;
            read(at, Page::alone(id, &bytes)?, Placed { bytes: &bytes, offset: self.offset(id) })
        };
        let results = self.container.visit(ids.iter().map(|id| self.offset(*id)), |at, window| {
            Stop::optional(read(at, window)).map_err(io::Error::from)
        });
        results?.ok_or(Stop::Doubt)
    }

    /// Reads a page with its overflow pages.
    fn bytes<'w>(&self, id: PageId, window: &'w Window<'_>) -> Result<Cow<'w, [u8]>, Stop> {
        self.progress.go_on()?;
        let (start, page_size) = (self.offset(id), u64::from(self.meta.page_size));
        let first = window.get(&(start..start + page_size))?.ok_or(Stop::Doubt)?;
        let pages = Page::alone(id, &first)?.physical();
        Stop::unless(pages * page_size <= LONGEST_PAGE_BYTES)?;
        (1..pages).try_for_each(|overflow| self.claim(PageId(id.0 + overflow)))?;
        self.progress.advance(pages * page_size);
        window.get(&(start..start + pages * page_size))?.ok_or(Stop::Doubt)
    }
}
