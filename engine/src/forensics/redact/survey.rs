//! Determines what each page contains, from the tree or else from the page itself.

use crate::{
    base::limits::Limits,
    base::progress::{Interrupted, Progress},
    base::raw::Raw,
    formats::bolt::{
        Bucket, Db, Item, Leaf, PageId, ReadError,
        bucket::Root,
        layout,
        page::{Node, PageHeader},
    },
    keyspace::schema::bucket,
};

/// The class of the records on a page, which usually names their bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Class {
    /// No tree reaches the page.
    Unknown,
    /// Names of buckets.
    Buckets,
    Key,
    Meta,
    Cluster,
    Lease,
    Alarm,
    Auth,
    Users,
    Roles,
    Members,
    Removed,
    /// Records of a bucket that etcd does not use.
    Other,
    Freelist,
}

impl Class {
    /// Returns the class of the bucket `name` in a bucket of class `parent`.
    pub(super) fn of(parent: Class, name: &[u8]) -> Class {
        if !matches!(parent, Class::Buckets | Class::Unknown) {
            return Class::Other;
        }
        match std::str::from_utf8(name) {
            Ok(bucket::KEY) => Class::Key,
            Ok(bucket::META) => Class::Meta,
            Ok(bucket::CLUSTER) => Class::Cluster,
            Ok(bucket::LEASE) => Class::Lease,
            Ok(bucket::ALARM) => Class::Alarm,
            Ok(bucket::AUTH) => Class::Auth,
            Ok(bucket::AUTH_USERS) => Class::Users,
            Ok(bucket::AUTH_ROLES) => Class::Roles,
            Ok(bucket::MEMBERS) => Class::Members,
            Ok(bucket::MEMBERS_REMOVED) => Class::Removed,
            _ => Class::Other,
        }
    }
}

/// Consecutive pages that belong together, and how to render them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Segment {
    /// The first page.
    pub(super) first: u64,
    /// Number of pages.
    pub(super) pages: u64,
    pub(super) view: View,
}

/// How to render a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    /// A meta page.
    Meta,
    /// A branch, leaf or freelist page. Its header says which.
    Tree(Class),
    /// Another page that something refers to, or whose header has the right page number.
    Header,
    /// A page that was not recognised.
    Blank,
}

/// Maximum length in bytes of consecutive pages to treat as one, to limit the cost of a damaged
/// header.
const MAX_SEGMENT_BYTES: u64 = 1 << 30;

/// What is known about every page.
pub(super) struct Survey<'a> {
    file: &'a [u8],
    page_size: u64,
    /// Number of complete pages in the file, including those after the high water mark.
    pages: u64,
    /// The class of each page. Overflow pages stay `Unknown`.
    classes: Vec<Class>,
    /// Pages that something refers to but that cannot be read.
    suspects: Vec<PageId>,
}

impl<'a> Survey<'a> {
    /// Examines every page that the trees of both metas reach.
    ///
    /// # Errors
    /// If this is not a bbolt file, or the work was interrupted. A file without a valid meta is
    /// accepted if enough of its pages have the right page number.
    pub(super) fn new(
        file: &'a [u8],
        limits: Limits,
        progress: &dyn Progress,
    ) -> Result<Self, ReadError> {
        let (db, page_size) = match Db::from_bytes(file, limits) {
            Ok(db) => (Some(db), db.page_size()),
            Err(error) => (None, guessed_page_size(file).ok_or(error)?),
        };
        let pages = file.len() as u64 / page_size;
        let classes = vec![Class::Unknown; usize::try_from(pages).unwrap_or(0)];
        let mut survey = Self { file, page_size, pages, classes, suspects: Vec::new() };

        if let Some(db) = db {
            let active = *db.meta();
            let older = db.metas().slots.iter().flatten().find(|meta| meta.slot != active.slot);
            for meta in [Some(&active), older].into_iter().flatten() {
                survey.walk(&db, meta.root, progress)?;
                if let Some(id) = meta.freelist {
                    match db.page(id) {
                        Ok(_) => survey.claim_page(id, Class::Freelist),
                        Err(_) => survey.suspects.push(id),
                    }
                }
            }
        }
        survey.suspects.sort_unstable();
        survey.suspects.dedup();
        Ok(survey)
    }

    /// Returns the size of all complete pages in bytes.
    pub(super) fn paged_bytes(&self) -> u64 {
        self.pages.saturating_mul(self.page_size)
    }

    fn class(&self, id: u64) -> Class {
        let class = usize::try_from(id).ok().and_then(|id| self.classes.get(id));
        class.copied().unwrap_or(Class::Unknown)
    }

    /// Assigns `class` to the page `id`, unless it already has one.
    fn claim_page(&mut self, id: PageId, class: Class) {
        if let Some(known) = usize::try_from(id.0).ok().and_then(|id| self.classes.get_mut(id))
            && *known == Class::Unknown
        {
            *known = class;
        }
    }

    /// Assigns a class to each page below `root`. Each page is visited once, so a page that two
    /// buckets share belongs to the first one.
    fn walk(
        &mut self,
        db: &Db<'a>,
        root: PageId,
        progress: &dyn Progress,
    ) -> Result<(), Interrupted> {
        let limit = db.limits().max_depth;
        let mut pending = vec![(root, Class::Buckets, 0)];
        while let Some((id, class, depth)) = pending.pop() {
            progress.go_on()?;
            if self.class(id.0) != Class::Unknown || depth > limit {
                continue;
            }
            let Ok(page) = db.page(id) else {
                // A damaged branch may refer to the same page thousands of times.
                if self.suspects.last() != Some(&id) && (self.suspects.len() as u64) < self.pages {
                    self.suspects.push(id);
                }
                continue;
            };
            self.claim_page(id, class);
            match page.node() {
                Ok(Node::Branch(branch)) => {
                    for index in (0..branch.count()).rev() {
                        let Ok(child) = branch.child_page(index) else { continue };
                        if self.class(child.0) == Class::Unknown {
                            pending.push((child, class, depth + 1));
                        }
                    }
                }
                Ok(Node::Leaf(leaf)) if matches!(class, Class::Buckets | Class::Other) => {
                    for_each_bucket_root(db, class, &leaf, 0, &mut |id, class| {
                        pending.push((id, class, depth + 1));
                    });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the segment that begins at `page`: a tree page with its overflow pages, or any other
    /// single page.
    pub(super) fn segment(&self, page: u64) -> Segment {
        let single_page = |view| Segment { first: page, pages: 1, view };
        if page < 2 {
            return single_page(View::Meta);
        }
        let class = self.class(page);
        let header = self.header(page);
        let Some(header) = header else { return single_page(View::Blank) };
        if class == Class::Unknown && header.id != page {
            let is_suspect = self.suspects.binary_search(&PageId(page)).is_ok();
            return single_page(if is_suspect { View::Header } else { View::Blank });
        }

        let is_tree_page = matches!(
            header.flags.0,
            layout::FLAG_BRANCH | layout::FLAG_LEAF | layout::FLAG_FREELIST
        );
        if !is_tree_page {
            return single_page(View::Header);
        }

        let claimed_pages = 1 + u64::from(header.overflow);
        let max_pages = (MAX_SEGMENT_BYTES / self.page_size).min(self.pages - page);
        let mut pages = 1;
        while pages < claimed_pages.min(max_pages) && !self.begins_other_page(class, page + pages) {
            pages += 1;
        }
        Segment { first: page, pages, view: View::Tree(class) }
    }

    /// Returns whether another page begins at `page`, inside the range that a page of class `class`
    /// claims.
    fn begins_other_page(&self, class: Class, page: u64) -> bool {
        if self.class(page) != Class::Unknown {
            return true;
        }
        // A page that the tree does not reach may have been reused in part. One that it does reach
        // is unchanged.
        class == Class::Unknown
            && self.header(page).is_some_and(|header| header.id == page && header.flags.is_known())
    }

    fn header(&self, page: u64) -> Option<PageHeader> {
        header(self.file, self.page_size, page)
    }

    /// Returns the bytes of `segment`.
    pub(super) fn bytes(&self, segment: &Segment) -> &'a [u8] {
        let start = usize::try_from(segment.first.saturating_mul(self.page_size)).ok();
        let len = usize::try_from(segment.pages.saturating_mul(self.page_size)).ok();
        let slice = start.zip(len).and_then(|(start, len)| Raw::new(self.file).slice(start, len));
        slice.unwrap_or_default()
    }

    /// Iterates over all pages of the file in order.
    pub(super) fn segments(&self) -> impl Iterator<Item = Segment> {
        let mut next = 0;
        std::iter::from_fn(move || {
            (next < self.pages).then(|| {
                let segment = self.segment(next);
                next = segment.first + segment.pages;
                segment
            })
        })
    }
}

fn header(file: &[u8], page_size: u64, page: u64) -> Option<PageHeader> {
    let offset = usize::try_from(page.checked_mul(page_size)?).ok()?;
    PageHeader::parse(Raw::new(Raw::new(file).slice(offset, layout::PAGE_HEADER)?))
}

/// Calls `on_root` for the root page of every bucket in `leaf`, including those in its inline
/// buckets.
fn for_each_bucket_root<'a>(
    db: &Db<'a>,
    class: Class,
    leaf: &Leaf<'a>,
    depth: usize,
    on_root: &mut dyn FnMut(PageId, Class),
) {
    let nested = |item: &Item<'a>| Bucket::from_item(*db, item).ok().map(|found| found.root());
    for item in leaf.items().take(leaf.disjoint()).flatten().filter(Item::is_bucket) {
        let class = Class::of(class, item.key);
        match nested(&item) {
            Some(Root::Page(id)) => on_root(id, class),
            Some(Root::Inline(leaf)) if depth < db.limits().max_depth => {
                for_each_bucket_root(db, class, &leaf, depth + 1, on_root);
            }
            _ => {}
        }
    }
}

/// Returns the page size from 1 to 64 KiB with which most headers have the right page number, or
/// `None` if fewer than one page in 64 has such a header.
fn guessed_page_size(file: &[u8]) -> Option<u64> {
    let count_valid_headers = |size: u64| {
        let pages = file.len() as u64 / size;
        let has_own_id = |page: &u64| {
            header(file, size, *page)
                .is_some_and(|header| header.id == *page && header.flags.is_known())
        };
        ((2..pages).filter(has_own_id).count() as u64, size)
    };
    let sizes = (10..=16).map(|shift| 1_u64 << shift);
    let (count, size) =
        sizes.map(count_valid_headers).max_by_key(|(count, size)| (*count, *size))?;
    (count > 0 && count >= file.len() as u64 / size / 64).then_some(size)
}
