//! Adds a freelist to a patch, which spares bbolt a walk over every page when it opens the file.
//!
//! A page that is listed by mistake gets overwritten. So this module does not ask the patch what it
//! has replaced: it reads which old trees the new pages still refer to, and frees the rest.

use std::collections::BTreeSet;

use super::{PatchError, Patched};
use crate::formats::bolt::{
    Db, Error, Leaf, PageId,
    bucket::{Root, root_of},
    layout,
    meta::Meta,
    page::{Node, Page},
    page_set::PageSet,
    write::{Output, PageSize, sealing_metas},
};

impl Patched {
    /// Returns the same patch with a stored freelist. `used` must come from a check that found the
    /// pages of `db` sound.
    pub(crate) fn with_freelist(&self, db: &Db<'_>, used: &PageSet) -> Result<Self, PatchError> {
        let (first_new, end) = (db.meta().high_water_mark, self.meta.high_water_mark);
        let in_use = PageSet::new(end.0);
        for id in (0..first_new.0).map(PageId).filter(|id| used.contains(*id)) {
            in_use.insert(id);
        }

        // Walk the new pages, and collect the old subtrees that they share.
        let (mut shared, mut pending) = (BTreeSet::new(), vec![self.meta.root]);
        while let Some(id) = pending.pop() {
            let Some(new_index) = id.0.checked_sub(first_new.0) else {
                shared.insert(id);
                continue;
            };
            let bytes = self.pages.get((new_index * db.page_size()) as usize..).unwrap_or_default();
            for id in queue_children(&Page::alone(id, bytes)?, &mut pending)? {
                in_use.insert(id);
            }
        }

        // Free the old freelist, and all pages of the old tree outside the shared subtrees.
        pending.extend(db.meta().freelist.into_iter().chain([db.meta().root]));
        while let Some(id) = pending.pop() {
            if !shared.contains(&id) && in_use.contains(id) {
                queue_children(&db.page(id)?, &mut pending)?.for_each(|id| in_use.remove(id));
            }
        }

        let mut output = Output::new(self.pages.clone(), PageSize::new(self.meta.page_size)?, end);
        let freelist = Some(output.write_freelist(in_use.gaps().flatten())?);
        let meta = Meta { freelist, high_water_mark: output.next(), ..self.meta };
        Ok(Self {
            meta,
            offset: self.offset,
            pages: output.into_inner()?,
            metas: sealing_metas(meta)?,
        })
    }
}

/// Adds the children of `page`, or the roots of its buckets, to `pending`. Returns the ids of
/// `page` itself and of its overflow pages.
fn queue_children(
    page: &Page<'_>,
    pending: &mut Vec<PageId>,
) -> Result<impl Iterator<Item = PageId> + use<>, Error> {
    match (page.header.flags.0 != layout::FLAG_FREELIST).then(|| page.node()).transpose()? {
        Some(Node::Branch(branch)) => {
            branch.children().try_for_each(|child| child.map(|child| pending.push(child.page)))?;
        }
        Some(Node::Leaf(leaf)) => queue_bucket_roots(leaf, pending)?,
        None => {}
    }
    Ok((page.id.0..page.id.0 + page.physical()).map(PageId))
}

/// Adds the root pages of the buckets in `leaf` to `pending`, including those inside inline
/// buckets.
fn queue_bucket_roots(leaf: Leaf<'_>, pending: &mut Vec<PageId>) -> Result<(), Error> {
    let mut leaves = vec![leaf];
    while let Some(leaf) = leaves.pop() {
        for item in leaf.items() {
            let item = item?;
            match item.is_bucket().then(|| root_of(&item)).transpose()? {
                Some((Root::Page(root), _)) => pending.push(root),
                Some((Root::Inline(inner), _)) => leaves.push(inner),
                None => {}
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use crate::{
        base::progress::Silent,
        formats::bolt::{
            Db, TxId,
            check::{check, used_pages},
            freelist::Freelist,
            patch::Patch,
            write::{BucketOptions, Options, PageSize, Writer},
        },
    };

    /// The check demands that each page is either reached or listed. The longest value needs the long form of the count.
    #[test]
    fn exactly_the_replaced_pages_are_listed_patch_after_patch() {
        for (records, dropped_pages) in [(0, 0), (3, 1), (5000, 40), (90, 0x1_0000)] {
            let options = Options { page_size: PageSize::new(1024).unwrap(), ..Options::default() };
            let mut writer = Writer::new(Cursor::new(Vec::new()), options).unwrap();
            for (name, pages) in [(b"appended", 2), (b"replaced", dropped_pages), (b"unharmed", 2)]
            {
                let mut bucket = writer.bucket(name, BucketOptions::default()).unwrap();
                (0..records).for_each(|n: u32| bucket.put(&n.to_be_bytes(), &[7; 90]).unwrap());
                let mut nested = bucket.bucket(b"nested", BucketOptions::default()).unwrap();
                nested.put(b"long", &vec![1; pages * 1024]).unwrap();
            }
            let mut file = writer.finish().unwrap().seal(TxId(2)).unwrap().0;
            for key in [b"x", b"y"] {
                let db = Db::from_bytes(file.get_ref(), Default::default()).unwrap();
                let mut patch = Patch::new(&db).unwrap();
                patch.append(b"appended", key, &[2; 3000]).unwrap();
                patch
                    .replace_bucket(b"replaced", BucketOptions::default(), [(key, [3; 2000])])
                    .unwrap();
                let used = used_pages(&db, &Silent).unwrap().unwrap();
                let patched = patch.finish().unwrap().with_freelist(&db, &used).unwrap();
                patched.write_pages(&mut file).unwrap();
                patched.write_metas(&mut file).unwrap();
                let db = Db::from_bytes(file.get_ref(), Default::default()).unwrap();
                assert_eq!(check(&db, &Silent).unwrap(), []);
                assert!(Freelist::read(&db).unwrap().unwrap().ids.len() > dropped_pages);
            }
        }
    }
}
