//! Predicts the long runs of free pages from the branch pages, which are a small part of a file.
//!
//! The prediction is right for an intact db of etcd. It misses the pages of nested buckets and
//! trusts what it reads, so a caller must compare it with the result of a check.

use std::ops::Range;

use super::{Bucket, Db, PageId, bucket::Root, layout, page::Node, page_set::PageSet};

/// Returns the runs of at least `min_pages` free pages in order, or `None` if a page is damaged.
pub(crate) fn predict_free_runs(db: &Db<'_>, min_pages: u64) -> Option<Vec<Range<u64>>> {
    let first_pages = PageSet::new(db.pages_in_file());
    for page in [PageId(0), PageId(1)].into_iter().chain(db.meta().freelist) {
        first_pages.insert(page);
    }

    insert_tree(db, db.meta().root, &first_pages)?;
    for item in db.root().items() {
        if let Root::Page(root) = Bucket::from_item(*db, &item.ok()?).ok()?.root() {
            insert_tree(db, root, &first_pages)?;
        }
    }

    // A gap begins with the overflow pages of the page before it.
    let mut runs = Vec::new();
    for gap in first_pages.gaps().filter(|gap| gap.end - gap.start >= min_pages) {
        let overflow = match gap.start {
            ..=layout::META_PAGES => 0,
            start => db.header(PageId(start - 1)).ok()?.overflow,
        };
        let start = gap.start + u64::from(overflow);
        if gap.end.saturating_sub(start) >= min_pages {
            runs.push(start..gap.end);
        }
    }
    Some(runs)
}

/// Inserts the first page of each node. All leaves have the same depth, so only one is read.
fn insert_tree(db: &Db<'_>, root: PageId, first_pages: &PageSet) -> Option<()> {
    let mut height = 0;
    let mut leftmost = root;
    while let Node::Branch(branch) = db.node(leftmost).ok()? {
        leftmost = branch.child_page(0).ok()?;
        height += 1;
        if height > db.limits().max_depth {
            return None;
        }
    }
    insert_subtree(db, root, height, first_pages)
}

/// Inserts `page` and the `height` levels below it, without reading the leaves. Returns `None` if a
/// page is damaged or is referenced twice.
fn insert_subtree(db: &Db<'_>, page: PageId, height: usize, first_pages: &PageSet) -> Option<()> {
    if !first_pages.insert(page) {
        return None;
    }
    let Some(child_height) = height.checked_sub(1) else { return Some(()) };

    let Node::Branch(branch) = db.node(page).ok()? else { return None };
    (0..branch.count()).try_for_each(|index| {
        insert_subtree(db, branch.child_page(index).ok()?, child_height, first_pages)
    })
}
