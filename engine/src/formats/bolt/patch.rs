//! Changes a database by appending pages. Existing pages stay as they are, new pages follow the
//! high water mark, and new metas refer to the new root.
//!
//! A restore changes a few small buckets and appends a record or two to a large one. With a patch,
//! it copies the file and writes a few pages instead of rewriting everything. As in bbolt's own
//! commits, replaced pages become free. A patch stores no freelist, so bbolt finds free pages by
//! walking the trees; `freed` adds one.

mod freed;

use std::{
    collections::BTreeMap,
    io::{self, Seek, SeekFrom, Write},
};

use super::{
    Bucket, Db, Error, Item, TxId,
    bucket::Root,
    db::MissingTail,
    layout,
    meta::Meta,
    page::{Leaf, Node, PageId},
    write::{
        BucketName, BucketOptions, Fill, Output, PageSize, Tree, WriteError, bucket_value,
        sealing_metas,
    },
};

/// The reason why a database could not be patched.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PatchError {
    /// A page of the database could not be read.
    #[error(transparent)]
    Read(#[from] Error),
    /// A new key or value violates bbolt's rules.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// The file ends before its high water mark, so new pages cannot be appended.
    #[error("the file is only {} bytes long, but the database requires {}", missing.found, missing.expected)]
    MissingTail {
        /// The actual and the expected length.
        missing: MissingTail,
    },
    /// The elements of the database are together longer than its pages, so some of them overlap.
    #[error("page {page}: its elements overlap others")]
    Overlap {
        /// The page at which copying stopped.
        page: PageId,
    },
    /// There is no top-level bucket with this name.
    #[error("no bucket {}", name.escape_ascii())]
    NoBucket {
        /// The requested name.
        name: Vec<u8>,
    },
    /// The name belongs to a plain value, not to a bucket.
    #[error("top-level key {} is a plain value, not a bucket", name.escape_ascii())]
    NotBucket {
        /// The requested name.
        name: Vec<u8>,
    },
}

/// Collects changes to a database. The pages of the database should be sound; see
/// [`check`](super::check::check).
///
/// If they are not, the result is an error, or new pages that are as damaged as the old ones.
#[derive(Debug)]
pub struct Patch<'a> {
    db: Db<'a>,
    output: Output<Vec<u8>>,
    page_size: PageSize,
    buckets: BTreeMap<Vec<u8>, ChangedBucket>,
    /// How many bytes of elements may still be copied. Each page is copied at most once.
    budget: u64,
}

/// A changed top-level bucket. More entries can be appended to its tree.
#[derive(Debug)]
struct ChangedBucket {
    name: BucketName,
    sequence: u64,
    tree: Tree,
}

/// The data that turns a copy of the database into the patched one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Patched {
    /// The newer of the new metas. `slot` is its page.
    pub meta: Meta,
    /// File offset of `pages`, in bytes: the old high water mark.
    pub offset: u64,
    /// The new pages.
    pub pages: Vec<u8>,
    /// Pages 0 and 1.
    pub metas: [Vec<u8>; 2],
}

impl<'a> Patch<'a> {
    /// Starts a patch of `db` without changes.
    ///
    /// # Errors
    /// [`PatchError::MissingTail`] if the file is shorter than the database.
    pub fn new(db: &Db<'a>) -> Result<Self, PatchError> {
        if let Some(missing) = db.missing_tail() {
            return Err(PatchError::MissingTail { missing });
        }
        let meta = db.meta();
        let page_size = PageSize::new(meta.page_size)?;
        let output = Output::new(Vec::new(), page_size, meta.high_water_mark);
        let budget = db.size_bytes();
        Ok(Self { db: *db, output, page_size, buckets: BTreeMap::new(), budget })
    }

    /// Replaces the contents of the top-level bucket `name` with `entries`, which must be in key
    /// order. Creates the bucket if necessary. More entries can be appended.
    ///
    /// # Errors
    /// If the name, a key or a value is refused. Do not use this patch for the bucket any further.
    pub fn replace_bucket<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &mut self,
        name: &[u8],
        options: BucketOptions,
        entries: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), PatchError> {
        // The empty tree only serves to validate the name.
        let root_name = BucketName::default();
        Tree::new(self.page_size, Fill::FULL).accept_key(&root_name, name, 0)?;
        if let Some(item) = self.db.root().item(name)?
            && !item.is_bucket()
        {
            return Err(PatchError::NotBucket { name: name.to_vec() });
        }

        let tree = Tree::new(self.page_size, options.fill);
        let bucket =
            ChangedBucket { name: BucketName(name.to_vec()), sequence: options.sequence, tree };
        self.buckets.insert(name.to_vec(), bucket);
        for (key, value) in entries {
            self.append(name, key.as_ref(), value.as_ref())?;
        }
        Ok(())
    }

    /// Appends an entry to the top-level bucket `name`. Only the pages on the path to the last
    /// entry are rewritten. They are filled to 90 percent, as bbolt does for growing data.
    ///
    /// # Errors
    /// [`PatchError::NoBucket`] if there is no such bucket; [`WriteError::Order`] if `key` is not
    /// greater than every key in the bucket; or an error if a page on the path is damaged.
    pub fn append(&mut self, name: &[u8], key: &[u8], value: &[u8]) -> Result<(), PatchError> {
        if !self.buckets.contains_key(name) {
            let changed = self.reopen_bucket(name)?;
            self.buckets.insert(name.to_vec(), changed);
        }

        let changed = self
            .buckets
            .get_mut(name)
            .ok_or_else(|| PatchError::NoBucket { name: name.to_vec() })?;
        changed.tree.accept_key(&changed.name, key, value.len())?;
        changed.tree.put(&mut self.output, 0, key, value)?;
        Ok(())
    }

    /// Whether this patch changes the top-level bucket `name`.
    pub fn has_bucket(&self, name: &[u8]) -> bool {
        self.buckets.contains_key(name)
    }

    /// Prepares the bucket `name` for appending. The right edge of its tree is copied into a new
    /// tree, which shares all other pages with the old one.
    fn reopen_bucket(&mut self, name: &[u8]) -> Result<ChangedBucket, PatchError> {
        let item = self
            .db
            .root()
            .item(name)?
            .ok_or_else(|| PatchError::NoBucket { name: name.to_vec() })?;
        if !item.is_bucket() {
            return Err(PatchError::NotBucket { name: name.to_vec() });
        }

        let bucket = Bucket::from_item(self.db, &item)?;
        let name = BucketName(name.to_vec());
        let mut tree = Tree::new(self.page_size, Fill::DENSE);
        // The last leaf may be empty, so the last key can be on another page.
        let last_item = bucket.last()?;
        let leaf = match bucket.root() {
            Root::Inline(leaf) => leaf,
            Root::Page(root) => self.copy_right_edge(&mut tree, root)?,
        };

        for item in leaf.items() {
            let Item { flags, key, value, .. } = item?;
            charge_budget(&mut self.budget, leaf.page(), key.len() + value.len())?;
            tree.accept_key(&name, key, value.len())?;
            tree.put(&mut self.output, flags, key, value)?;
        }
        if let Some(last_item) = last_item
            && leaf.count() == 0
        {
            tree.accept_key(&name, last_item.key, 0)?;
        }
        Ok(ChangedBucket { name, sequence: bucket.sequence(), tree })
    }

    /// Copies all but the last child of each branch on the right edge into `tree`, and returns the
    /// last leaf.
    fn copy_right_edge(&mut self, tree: &mut Tree, root: PageId) -> Result<Leaf<'a>, PatchError> {
        let limit = self.db.limits().max_depth;
        let mut branches = Vec::new();
        let mut id = root;
        let leaf = loop {
            match self.db.node(id)? {
                Node::Leaf(leaf) => break leaf,
                Node::Branch(_) if branches.len() >= limit => {
                    return Err(Error::TooDeep { page: id, limit }.into());
                }
                Node::Branch(branch) => {
                    id = branch.child_page(branch.count() - 1)?;
                    branches.push(branch);
                }
            }
        };

        let levels = branches.len();
        for (depth, branch) in branches.into_iter().enumerate() {
            for index in 0..branch.count() - 1 {
                let child = branch.child(index)?;
                charge_budget(&mut self.budget, branch.page(), child.key.len())?;
                let level = levels - 1 - depth;
                tree.add_existing_child(&mut self.output, level, child.key, child.page)?;
            }
        }
        Ok(leaf)
    }

    /// Finishes the patch: rewrites the root bucket and creates two metas with the same state. One
    /// has the transaction id of the database, the other the next id.
    ///
    /// # Errors
    /// If a page of the root bucket is damaged, or the database has used all transaction ids.
    pub fn finish(mut self) -> Result<Patched, PatchError> {
        let mut bucket_values = BTreeMap::new();
        for (name, ChangedBucket { sequence, tree, .. }) in self.buckets {
            bucket_values.insert(name, bucket_value(tree, sequence, true, &mut self.output)?);
        }

        // Merge the changed buckets with the other elements of the old root bucket, in key order.
        let root_name = BucketName::default();
        let mut root = Tree::new(self.page_size, Fill::DENSE);
        let mut put = |flags, key: &[u8], value: &[u8]| {
            root.accept_key(&root_name, key, value.len())?;
            root.put(&mut self.output, flags, key, value)
        };
        let budget = &mut self.budget;
        let mut bucket_values = bucket_values.into_iter().peekable();
        for item in self.db.root().items() {
            let item = item?;
            charge_budget(budget, item.page, item.key.len() + item.value.len())?;
            while let Some((name, value)) =
                bucket_values.next_if(|(name, _)| name.as_slice() < item.key)
            {
                put(layout::LEAF_FLAG_BUCKET, &name, &value)?;
            }
            match bucket_values.next_if(|(name, _)| name.as_slice() == item.key) {
                Some((name, value)) => put(layout::LEAF_FLAG_BUCKET, &name, &value)?,
                None => put(item.flags, item.key, item.value)?,
            }
        }
        for (name, value) in bucket_values {
            put(layout::LEAF_FLAG_BUCKET, &name, &value)?;
        }

        let old_meta = *self.db.meta();
        let root = root.finish(&mut self.output)?;
        let high_water_mark = self.output.next();
        let txid = TxId(old_meta.txid.0.saturating_add(1));
        let slot = u8::from(txid.0 % 2 == 1);
        let meta = Meta { slot, root, freelist: None, high_water_mark, txid, ..old_meta };
        Ok(Patched {
            meta,
            offset: old_meta.size_bytes(),
            pages: self.output.into_inner()?,
            metas: sealing_metas(meta)?,
        })
    }
}

/// Subtracts an element with `len` bytes of key and value from the budget. The budget is the size
/// of the database, so it only runs out if elements overlap.
fn charge_budget(budget: &mut u64, page: PageId, len: usize) -> Result<(), PatchError> {
    let bytes = len as u64 + layout::ELEMENT as u64;
    *budget = budget.checked_sub(bytes).ok_or(PatchError::Overlap { page })?;
    Ok(())
}

impl Patched {
    /// Returns all writes with their file offsets in bytes. The metas come last.
    pub fn writes(&self) -> [(u64, &[u8]); 3] {
        let [first, second] = &self.metas;
        [(self.offset, &self.pages), (0, first), (first.len() as u64, second)]
    }

    /// Writes the new pages to `out`, a copy of the database. Afterwards truncate the copy to
    /// [`Meta::size_bytes`], and sync it before you write the metas.
    ///
    /// # Errors
    /// If seeking or writing fails.
    pub fn write_pages<W: Write + Seek>(&self, out: &mut W) -> io::Result<()> {
        out.seek(SeekFrom::Start(self.offset))?;
        out.write_all(&self.pages)?;
        out.flush()
    }

    /// Writes the new metas, which activate the patch.
    ///
    /// # Errors
    /// If seeking or writing fails.
    pub fn write_metas<W: Write + Seek>(&self, out: &mut W) -> io::Result<()> {
        out.seek(SeekFrom::Start(0))?;
        out.write_all(&self.metas.concat())?;
        out.flush()
    }
}
