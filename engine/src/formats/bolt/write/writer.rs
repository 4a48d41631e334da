//! Writes buckets, which may be nested, to one sequence of pages.

use std::io::{Seek, SeekFrom, Write};

use super::{
    super::{layout, page::PageId},
    BucketName, BucketOptions, Fill, FreelistKind, Options, Output, Reserved, Tree, Unsealed,
    WriteError,
};

/// A bucket that is being filled.
#[derive(Debug)]
struct OpenBucket {
    name: BucketName,
    sequence: u64,
    tree: Tree,
}

/// Writes a new bbolt file. Buckets and entries must be in key order; see the [module](super).
///
/// ```
/// use std::io::Cursor;
/// use etcdsnap_engine::bolt::{Db, TxId, write::{BucketOptions, Options, Writer}};
///
/// let mut writer = Writer::new(Cursor::new(Vec::new()), Options::default())?;
/// let mut fruit = writer.bucket(b"fruit", BucketOptions::default())?;
/// fruit.put(b"apple", b"red")?;
/// fruit.put(b"pear", b"green")?;
/// let (file, _) = writer.finish()?.seal(TxId(1))?;
///
/// let bytes = file.into_inner();
/// let db = Db::from_bytes(&bytes, Default::default())?;
/// let fruit = db.root().bucket(b"fruit")?.expect("just written");
/// assert_eq!(fruit.get(b"pear")?, Some(&b"green"[..]));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Writer<W: Write> {
    options: Options,
    out: Output<W>,
    freelist: Option<PageId>,
    /// The root bucket, followed by the nested buckets that are currently open.
    open: Vec<OpenBucket>,
}

/// A bucket that is being filled. It ends with [`BucketWriter::close`], or implicitly when it is
/// dropped and the writer is used again. In that case, the next call returns any error.
#[derive(Debug)]
pub struct BucketWriter<'w, W: Write> {
    writer: &'w mut Writer<W>,
    /// Its index in the stack of open buckets; 0 is the root bucket.
    depth: usize,
}

impl<W: Write + Seek> Writer<W> {
    /// Writes to `out`, whose existing content is overwritten from the start.
    ///
    /// # Errors
    /// [`WriteError::Io`] if seeking or writing fails.
    pub fn new(mut out: W, options: Options) -> Result<Self, WriteError> {
        // Pages 0 and 1 stay empty until the metas are written.
        out.seek(SeekFrom::Start(layout::META_PAGES * u64::from(options.page_size.bytes())))
            .map_err(|source| WriteError::Io { page: PageId(layout::META_PAGES), source })?;

        let mut writer = Self::starting_at_page(out, options, PageId(layout::META_PAGES));
        writer.freelist = match options.freelist {
            FreelistKind::Absent => None,
            FreelistKind::Stored => Some(writer.out.write_freelist(std::iter::empty())?),
        };
        Ok(writer)
    }

    /// Creates a writer that writes only the pages from `first` on to `out`, and no freelist. A
    /// bucket can include leaves among the earlier pages with
    /// [`BucketWriter::reuse_existing_leaf`].
    pub(crate) fn starting_at_page(out: W, options: Options, first: PageId) -> Self {
        let out = Output::new(out, options.page_size, first);
        let root = OpenBucket {
            name: BucketName::default(),
            sequence: options.root_sequence,
            tree: new_tree(&options, options.root_fill),
        };
        Self { options, out, freelist: None, open: vec![root] }
    }

    /// Opens the top-level bucket `name`, which must be greater than the previous one.
    ///
    /// # Errors
    /// If the name is refused, or the previous buckets could not be written.
    pub fn bucket(
        &mut self,
        name: &[u8],
        options: BucketOptions,
    ) -> Result<BucketWriter<'_, W>, WriteError> {
        self.open_bucket(0, name, options)
    }

    /// Returns the leaves that [`BucketWriter::reserve`] has left out of the closed buckets.
    pub(crate) fn take_reserved(&mut self) -> Vec<Reserved> {
        self.out.take_reserved()
    }

    /// Closes all buckets and writes all pages except the metas.
    ///
    /// # Errors
    /// [`WriteError::Io`], [`WriteError::Broken`] or [`WriteError::TooLarge`].
    pub fn finish(mut self) -> Result<Unsealed<W>, WriteError> {
        self.close_below(0)?;
        let root = self.open.pop().expect("the root bucket is never closed");
        let root = root.tree.finish(&mut self.out)?;
        let high_water_mark = self.out.next();
        let out = self.out.into_inner()?;
        Ok(Unsealed::new(out, &self.options, root, high_water_mark, self.freelist))
    }
}

impl<W: Write> Writer<W> {
    /// Opens bucket `name` inside the open bucket at depth `parent`, after closing all deeper ones.
    /// The parent only gets its element when the new bucket is closed.
    fn open_bucket(
        &mut self,
        parent: usize,
        name: &[u8],
        options: BucketOptions,
    ) -> Result<BucketWriter<'_, W>, WriteError> {
        self.close_below(parent)?;
        let limit = self.options.limits.max_depth;
        if parent >= limit {
            return Err(WriteError::TooDeep { name: name.to_vec(), limit });
        }

        let parent_bucket = &mut self.open[parent];
        parent_bucket.tree.accept_key(&parent_bucket.name, name, 0)?;
        self.open.push(OpenBucket {
            name: BucketName(name.to_vec()),
            sequence: options.sequence,
            tree: new_tree(&self.options, options.fill),
        });
        Ok(BucketWriter { writer: self, depth: parent + 1 })
    }

    /// Closes all buckets deeper than `depth` and adds each one to its parent.
    fn close_below(&mut self, depth: usize) -> Result<(), WriteError> {
        while self.open.len() > depth + 1
            && let Some(OpenBucket { name: BucketName(name), sequence, tree }) = self.open.pop()
        {
            let value = bucket_value(tree, sequence, self.options.inline, &mut self.out)?;
            let parent = self.open.last_mut().expect("the root bucket is never closed");
            parent.tree.put(&mut self.out, layout::LEAF_FLAG_BUCKET, &name, &value)?;
        }
        Ok(())
    }
}

fn new_tree(options: &Options, fill: Fill) -> Tree {
    let new = if options.sizes_only { Tree::sizes_only } else { Tree::new };
    new(options.page_size, fill)
}

/// Finishes the tree of a bucket, and returns the value that defines the bucket: its root page and
/// its sequence. An inline bucket has root 0, and its page follows.
pub(in crate::formats::bolt) fn bucket_value<W: Write>(
    tree: Tree,
    sequence: u64,
    inline: bool,
    out: &mut Output<W>,
) -> Result<Vec<u8>, WriteError> {
    let image = if inline { tree.inline_image() } else { None };
    let root = if image.is_some() { PageId(0) } else { tree.finish(out)? };
    let mut value = root.0.to_le_bytes().to_vec();
    value.extend_from_slice(&sequence.to_le_bytes());
    value.extend_from_slice(&image.unwrap_or_default());
    Ok(value)
}

impl<W: Write> BucketWriter<'_, W> {
    /// Adds an entry. `key` must be greater than the previous key or bucket name.
    ///
    /// # Errors
    /// If key or value is refused; [`WriteError::Io`].
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), WriteError> {
        self.writer.close_below(self.depth)?;
        let bucket = &mut self.writer.open[self.depth];
        bucket.tree.accept_key(&bucket.name, key, value.len())?;
        bucket.tree.put(&mut self.writer.out, 0, key, value)
    }

    /// Reserves room for an entry, whose leaf the caller writes. The bucket must have only reserved
    /// entries, and must not be inline.
    pub(crate) fn reserve(&mut self, key: &[u8], value_len: usize) -> Result<(), WriteError>
    where
        W: Seek,
    {
        self.writer.close_below(self.depth)?;
        let (bucket, out) = (&mut self.writer.open[self.depth], &mut self.writer.out);
        bucket.tree.accept_key(&bucket.name, key, value_len)?;
        out.leave_gaps();
        bucket.tree.leaf_for(out, key.len() + value_len).map(|leaf| leaf.reserve(0, key, value_len))
    }

    /// Adds all entries of the existing leaf at `page`. `ends` are its first and last key.
    pub(crate) fn reuse_existing_leaf(
        &mut self,
        page: PageId,
        ends: (&[u8], &[u8]),
    ) -> Result<(), WriteError> {
        self.writer.close_below(self.depth)?;
        let bucket = &mut self.writer.open[self.depth];
        bucket.tree.accept_key(&bucket.name, ends.0, 0)?;
        bucket.tree.add_existing_leaf(&mut self.writer.out, page, ends)
    }

    /// Opens the nested bucket `name`, which must be greater than the previous key.
    ///
    /// # Errors
    /// Those of [`Writer::bucket`], and [`WriteError::TooDeep`].
    pub fn bucket(
        &mut self,
        name: &[u8],
        options: BucketOptions,
    ) -> Result<BucketWriter<'_, W>, WriteError> {
        self.writer.open_bucket(self.depth, name, options)
    }

    /// Closes the bucket.
    ///
    /// # Errors
    /// [`WriteError::Io`], [`WriteError::Broken`] or [`WriteError::TooLarge`].
    pub fn close(self) -> Result<(), WriteError> {
        self.writer.close_below(self.depth - 1)
    }
}
