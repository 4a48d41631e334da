//! Finds the pages whose use is unknown.

use super::{
    followed::WalkedTree,
    leftover::Leftovers,
    report::LostPages,
    sources::{Hidden, Sources},
};
use crate::formats::bolt::{
    PageId, layout,
    page_set::PageSet,
    salvage::{Candidate, Gap, NodeAt, Pages},
};

/// The pages of the database whose use is known.
pub(super) struct Census {
    known: PageSet,
}

impl Census {
    /// Returns the number of pages whose use is unknown.
    pub(super) fn unknown(&self) -> u64 {
        self.known.limit().0 - self.known.len()
    }

    /// Notes that the use of `page` has been proven.
    pub(super) fn explain(&mut self, page: PageId) {
        self.known.insert(page);
    }

    /// Judges the pages of unknown use, given the pages that the trees have `lost`.
    ///
    /// Most files have such pages: they are the overflow pages of freed leaves. A leaf without its
    /// header looks the same. So a page counts as a possible leaf only if it lies next to visible
    /// damage.
    ///
    /// Between two records, the revisions reveal a missed leaf, unless it had only the end of a
    /// transaction. At the end of the history, nothing reveals it. So the end counts as complete
    /// only if all visible damage is zeros: a zeroed leaf does not look like an overflow page.
    pub(super) fn hidden(&self, sources: &Sources<'_>, lost: &[LostPages]) -> Hidden {
        if self.unknown() == 0 {
            return Hidden::Nothing;
        }

        let pages = &sources.pages;
        let lost_metas = (0..2).filter(|slot| pages.metas().iter().all(|meta| meta.slot != *slot));
        let mut damaged = lost_metas.map(u64::from).chain(lost.iter().map(|lost| lost.first.0));
        let is_unknown =
            |page| PageId(page) < self.known.limit() && !self.known.contains(PageId(page));
        let has_unknown_neighbour =
            |page: u64| (page.saturating_sub(1)..=page.saturating_add(1)).any(is_unknown);
        let is_zeroed = |page| {
            let bytes = pages.from(PageId(page), 1);
            !bytes.is_empty() && bytes.iter().all(|byte| *byte == 0)
        };

        let leftovers = Leftovers::new(sources);
        if damaged.clone().any(has_unknown_neighbour)
            || !self.known.gaps().all(|run| leftovers.is_leftover(&run))
        {
            Hidden::Anything
        } else if damaged.all(is_zeroed) {
            Hidden::Nothing
        } else {
            Hidden::End
        }
    }
}

/// Examines the pages of the database. A page is known if it is a meta, belongs to a tree, is a
/// recognised leaf, is the lost root, or if its header and content agree on its type.
pub(super) fn take_census(
    pages: &Pages<'_>,
    main_tree: Option<&WalkedTree<'_>>,
    older: Option<&WalkedTree<'_>>,
    candidates: &[Candidate],
    lost_root: &[Gap<'_>],
) -> Census {
    let tree_limit = main_tree.map_or(pages.count(), |main_tree| main_tree.root.high_water_mark);
    // If the newest root is lost, the main tree is an older tree, and the last commit may have
    // added pages.
    let meta_limits = pages.metas().iter().map(|meta| meta.high_water_mark.0);
    // A lost meta may have had any page that is not blank.
    let last_byte = || pages.bytes().iter().rposition(|byte| *byte != 0);
    let lost_meta_limit = (pages.metas().len() == 1).then(last_byte).flatten();
    let lost_meta_limit = lost_meta_limit.map(|offset| (offset / pages.page_size()) as u64 + 1);
    let page_limit =
        meta_limits.chain(lost_meta_limit).fold(tree_limit, u64::max).min(pages.count());

    let known = PageSet::new(page_limit);
    let mark_known = |first: u64, count: u64| {
        for page in first..first.saturating_add(count).min(page_limit) {
            known.insert(PageId(page));
        }
    };
    mark_known(0, 2);
    lost_root.iter().for_each(|gap| mark_known(gap.page.0, 1));
    candidates.iter().for_each(|found| mark_known(found.page.0, u64::from(found.pages)));

    let is_reached =
        |page| [main_tree, older].into_iter().flatten().any(|tree| tree.reached.contains(page));
    let mut page = 2;
    while page < page_limit {
        let count = match recordless_pages(pages, PageId(page), page_limit) {
            0 => u64::from(is_reached(PageId(page))),
            count => count,
        };
        mark_known(page, count);
        page = page.saturating_add(count.max(1));
    }
    Census { known }
}

/// Returns the number of pages that the freelist, empty leaf or branch at `page` occupies. These
/// contain no records. Returns 0 if there is none.
fn recordless_pages(pages: &Pages<'_>, page: PageId, page_limit: u64) -> u64 {
    let Some(header) = pages.header(page).filter(|header| header.id == page.0) else { return 0 };
    let has_no_records = match header.flags.0 {
        layout::FLAG_FREELIST => true,
        layout::FLAG_LEAF => header.count == 0,
        layout::FLAG_BRANCH => matches!(pages.node(page, page_limit), Some(NodeAt::Branch(_))),
        _ => false,
    };
    if has_no_records { u64::from(header.overflow) + 1 } else { 0 }
}
