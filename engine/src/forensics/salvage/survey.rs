//! Finds the trees of a file.

use std::io::Cursor;

use super::{
    Error,
    followed::WalkedTree,
    report::{BucketFrom, Tree},
    root::{Root, recognise_roots},
    write::write_buckets,
};
use crate::{
    base::progress::{Interrupted, Progress},
    base::raw::Raw,
    formats::bolt::{
        self, TxId,
        page_set::PageSet,
        salvage::{Budget, Candidate, Gap, Pages, scan},
        write::{Options, Writer},
    },
    keyspace::schema::bucket,
};

/// The trees of a file, as far as they can be read. No records are copied; they stay in the file.
#[derive(Debug)]
pub struct Survey<'a> {
    pub(super) pages: Pages<'a>,
    /// The newest tree that contains a key space.
    pub(super) main_tree: Option<WalkedTree<'a>>,
    /// The tree before the main tree, unless it cannot add anything.
    pub(super) older: Option<WalkedTree<'a>>,
    /// The missing parts of the newest meta's root, if it no longer leads to a key space.
    pub(super) lost_root: Vec<Gap<'a>>,
    /// All leaves of the file, if it has no tree.
    pub(super) leaves: Vec<Candidate>,
    /// Whether both metas are valid. If one is lost, it may have been that of the newest commit.
    pub(super) has_both_metas: bool,
}

impl<'a> Survey<'a> {
    /// Surveys `bytes`, which may have any content. Follows the trees of the meta pages, or if
    /// there are none, those whose roots it recognises by their content.
    ///
    /// # Errors
    /// [`Error::Bolt`] for a big-endian file or if the work was interrupted.
    pub fn read(bytes: &'a [u8], progress: &dyn Progress) -> Result<Self, Error> {
        if let Err(error @ bolt::Error::BigEndian { .. }) = bolt::meta::choose(Raw::new(bytes)) {
            return Err(error.into());
        }

        let pages = Pages::open(bytes);
        let (mut trees, lost_root) = follow_metas(&pages, progress)?;
        let mut leaves = Vec::new();
        if trees.is_empty() {
            let all_leaves = scan(&pages, &PageSet::new(pages.count()), progress)?;
            for root in recognise_roots(&pages, &all_leaves).into_iter().take(2) {
                let (reached, budget) = (PageSet::new(pages.count()), Budget::of(&pages));
                trees.push(WalkedTree::follow(&pages, root, reached, &budget, progress)?);
            }
            if trees.is_empty() {
                leaves = all_leaves;
            }
        }

        let mut trees = trees.into_iter();
        let (main_tree, older) = (trees.next(), trees.next());
        let has_both_metas = pages.metas().len() > 1;
        Ok(Self { pages, main_tree, older, lost_root, leaves, has_both_metas })
    }

    /// Whether both metas and the tree of the newer one show no damage. Values can still be
    /// damaged.
    pub(crate) fn looks_intact(&self) -> bool {
        let is_intact =
            |main_tree: &WalkedTree<'_>| main_tree.root.tree.is_newest() && main_tree.is_whole();
        self.has_both_metas && self.main_tree.as_ref().is_some_and(is_intact)
    }

    /// Copies all buckets except `key` from the tree of the newest valid meta. This is enough to
    /// check, before anything is saved, whether a WAL continues from this db. Returns `None` if the
    /// bucket `meta` is incomplete, because it contains the index of the last applied entry.
    ///
    /// # Errors
    /// If memory runs out.
    pub(crate) fn without_keys(&self) -> Result<Option<WithoutKeys>, Error> {
        let main_tree = self.main_tree.as_ref().filter(|main_tree| main_tree.root.tree.is_newest());
        let is_whole = |main_tree: &&WalkedTree<'_>| {
            let meta = main_tree.small.get(bucket::META.as_bytes());
            meta.is_some_and(|meta| meta.from == BucketFrom::Tree)
        };
        let Some(main_tree) = main_tree.filter(is_whole) else { return Ok(None) };

        let mut writer = Writer::new(Cursor::new(Vec::new()), Options::default())?;
        let small = main_tree.small.iter().map(|(name, bucket)| (name, &bucket.records));
        write_buckets(&mut writer, small)?;
        let (db, _) = writer.finish()?.seal(TxId(1))?;
        let revision = main_tree.keys.end(&self.pages).map_or(0, |last| last.revision.main);
        Ok(Some(WithoutKeys { db: db.into_inner(), revision }))
    }
}

/// The part of a db that is needed to check whether a WAL continues from it.
#[derive(Clone, Debug)]
pub struct WithoutKeys {
    /// A db with all buckets except `key`.
    pub db: Vec<u8>,
    /// The highest revision in the tree of the bucket `key`; 0 for none.
    pub revision: i64,
}

/// Follows the trees of the metas. Returns those with a key space, the newest first, and the
/// missing parts of a newest root without one.
fn follow_metas<'a>(
    pages: &Pages<'a>,
    progress: &dyn Progress,
) -> Result<(Vec<WalkedTree<'a>>, Vec<Gap<'a>>), Interrupted> {
    let (mut trees, mut lost_root) = (Vec::<WalkedTree<'a>>::new(), Vec::new());
    for (age, meta) in pages.metas().iter().enumerate() {
        let tree = Tree::OfMeta { slot: meta.slot, txid: meta.txid.0, newest: age == 0 };
        let (budget, high_water_mark) = (Budget::of(pages), meta.high_water_mark.0);
        let (root, reached) =
            Root::read(pages, meta.root, high_water_mark, tree, &budget, progress)?;
        if root.has_key_bucket() {
            trees.push(WalkedTree::follow(pages, root, reached, &budget, progress)?);
        } else if age == 0 {
            lost_root = root.gaps;
        }
    }

    // An older tree with the same key space adds nothing to an intact newer one.
    if let [newer, older] = trees.as_slice()
        && newer.is_whole()
        && newer.has_keys_of(older)
    {
        trees.truncate(1);
    }
    Ok((trees, lost_root))
}
