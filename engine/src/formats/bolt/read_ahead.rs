//! Determines which bytes of the file a scan of a branch needs next, so that they can be requested
//! from the disk in advance.

use std::ops::Range;

use super::{Db, PageId, page::Branch};

/// One request covers two children whose ids differ by at most this. The pages between them are
/// often overflow pages.
const MAX_ID_DISTANCE: u64 = 3;
/// Children that form fewer runs than this are left to the kernel, which reads adjacent pages
/// faster by itself, with larger pages in its cache.
const MIN_RUNS: usize = 3;

/// Calls `request` for the `children` of `branch`, and then for their overflow pages.
pub(super) fn children(
    db: &Db<'_>,
    branch: &Branch<'_>,
    children: Range<usize>,
    mut request: impl FnMut(&[u8]),
) {
    let mut ids: Vec<_> = children.filter_map(|index| branch.child_page(index).ok()).collect();
    ids.sort_unstable();
    let runs: Vec<_> =
        ids.chunk_by(|previous, next| next.0 - previous.0 <= MAX_ID_DISTANCE).collect();
    if runs.len() < MIN_RUNS {
        return;
    }

    let offset = |id: u64| usize::try_from(id.saturating_mul(db.page_size())).unwrap_or(usize::MAX);
    let run_bounds = || runs.iter().filter_map(|run| run.first().zip(run.last()));
    for (PageId(first), PageId(last)) in run_bounds() {
        db.bytes()
            .get(offset(*first)..offset(last.saturating_add(1)))
            .into_iter()
            .for_each(&mut request);
    }

    // The overflow pages of the last child in each run lie beyond the range that was requested.
    for page in run_bounds().filter_map(|(_, last)| db.page(*last).ok()) {
        page.bytes()
            .get(offset(1)..)
            .filter(|overflow| !overflow.is_empty())
            .into_iter()
            .for_each(&mut request);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;
    use crate::formats::bolt::{
        TxId,
        bucket::Root,
        page::Node,
        write::{BucketOptions, Options, Writer},
    };

    /// Returns the requested pages and the pages below the root of a bucket with 40 values of `len` bytes.
    fn requested_and_needed(len: usize) -> [Vec<u64>; 2] {
        let mut writer = Writer::new(Cursor::new(Vec::new()), Options::default()).unwrap();
        let mut bucket = writer.bucket(b"b", BucketOptions::default()).unwrap();
        (0..40).for_each(|key| bucket.put(&[key], &vec![7; len]).unwrap());
        bucket.close().unwrap();
        let file = writer.finish().unwrap().seal(TxId(2)).unwrap().0.into_inner();
        let db = Db::from_bytes(&file, Default::default()).unwrap();
        let Root::Page(root) = db.root().bucket(b"b").unwrap().unwrap().root() else { panic!() };
        let Node::Branch(branch) = db.node(root).unwrap() else { panic!() };
        let pages = |bytes: &[u8]| {
            let first = db.offset_of(bytes).unwrap() / db.page_size();
            first..first + bytes.len() as u64 / db.page_size()
        };
        let mut requested = Vec::new();
        children(&db, &branch, 0..branch.count(), |bytes| requested.extend(pages(bytes)));
        requested.sort_unstable();
        let leaves = branch.children().map(|child| db.page(child.unwrap().page).unwrap());
        [requested, leaves.flat_map(|leaf| pages(leaf.bytes())).collect()]
    }

    #[test]
    fn distant_children_are_requested_once_with_their_overflow() {
        let [requested, needed] = requested_and_needed(20_000);
        assert_eq!(requested, needed);
    }

    #[test]
    fn adjacent_children_are_left_to_the_kernel() {
        assert_eq!(requested_and_needed(1000)[0], [0; 0]);
    }
}
