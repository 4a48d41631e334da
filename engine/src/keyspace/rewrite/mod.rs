//! Rewrites a database so that it has no free pages, its pages are full, and it has only the wanted
//! records.
//!
//! Everything that is not removed or replaced is copied, including buckets that etcd does not know.
//! The new file is verified while it is being written: its page tree is checked and its content
//! compared with the source. On request it is read back from disk for this. To change only a few
//! records, use [`Patch`](crate::bolt::patch::Patch), which copies the existing pages.

mod filling;
mod follow;
mod layout;

use std::{
    borrow::Cow,
    collections::BTreeMap,
    fs::File,
    io::{self, Seek, SeekFrom, Write},
    sync::{Arc, Mutex, PoisonError},
};

pub use self::follow::FollowError;
pub(crate) use self::{
    filling::LeafPageFiller,
    layout::{Complete, Layout},
};
use self::{follow::Follower, layout::Placer};
use crate::{
    base::large_file::{Bulk, ReadBack, Route},
    base::os,
    base::progress::{Interrupted, Progress},
    formats::bolt::{
        self, Bucket, Db, TxId,
        write::{
            BucketOptions, BucketWriter, Fill, FreelistKind, Options, PageSize, Summary, Unsealed,
            WriteError, Writer,
        },
    },
    keyspace::mvcc::{self, Cut, Decision, ValueEncoding},
    keyspace::schema::{Store, bucket, meta},
    keyspace::status_hash::{LeafSelection, Sum},
};

/// A callback that receives the bytes of the new file in order.
pub type Seen = Box<dyn FnMut(&[u8]) + Send>;

/// All keys and values of a bucket.
pub type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// Why a database could not be rewritten.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    /// A page of the database could not be read.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// A record could not be read.
    #[error(transparent)]
    KeySpace(#[from] mvcc::Error),
    /// The new file could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// There is a plain value among the top-level buckets.
    #[error("top-level {} is a plain value, expected a bucket", name.escape_ascii())]
    NotBucket {
        /// Its key.
        name: Vec<u8>,
    },
    /// The new file could not be synced.
    #[error("cannot sync the new file")]
    Sync(#[source] io::Error),
    /// The source was different when it was read a second time.
    #[error("the source changed between two reads")]
    Changed,
    /// The new file is damaged when it is read back.
    #[error(
        "damage was detected when reading back the written data, so the disk cannot be trusted"
    )]
    Damaged(#[from] FollowError),
    /// The new file has different content when it is read back.
    #[error(
        "the data read back differs from what was written (hash {found:08x}, expected {expected:08x}), so the disk cannot be trusted"
    )]
    Differs {
        /// Status hash of the data that was written.
        expected: u32,
        /// Status hash of the data that was read back.
        found: u32,
    },
}

bolt::from_read_error!(Error);

impl Error {
    /// Returns whether the input is damaged.
    pub fn is_damage(&self) -> bool {
        match self {
            Error::Bolt(error) => error.is_damage(),
            Error::KeySpace(error) => error.is_damage(),
            Error::NotBucket { .. } => true,
            _ => false,
        }
    }

    /// Returns the I/O error, if writing failed.
    ///
    /// # Errors
    /// This error, if it has another cause.
    pub(crate) fn into_io(self) -> Result<io::Error, Error> {
        match self {
            Error::Write(WriteError::Io { source, .. }) | Error::Sync(source) => Ok(source),
            other => Err(other),
        }
    }
}

/// A summary of the rewritten database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rewritten {
    /// Length of the database in bytes.
    pub size_bytes: u64,
    /// Number of records in bucket `key` that were removed.
    pub records_removed: u64,
}

/// A plan to rewrite a database. The pages of the source must be sound.
#[derive(Debug)]
pub struct Rewrite<'a> {
    db: Db<'a>,
    cut: Option<Cut<'a>>,
    /// The new content of the replaced buckets, by their names.
    replaced: BTreeMap<Vec<u8>, Records>,
    /// The records to add at the end of the bucket `key`.
    appended: Records,
    /// Whether a server opens the new file next.
    is_for_server: bool,
}

impl<'a> Rewrite<'a> {
    /// Creates a plan that keeps everything in `db`.
    pub fn new(db: Db<'a>) -> Self {
        Self {
            db,
            cut: None,
            replaced: BTreeMap::new(),
            appended: Records::new(),
            is_for_server: false,
        }
    }

    /// Shortens the start of a server: the new file stores a freelist, and stays in the page cache
    /// if it fits. The records of a cut are packed tightly, because the server waits for the disk.
    pub(crate) fn optimized_for_etcd_startup(self) -> Self {
        Self { is_for_server: true, ..self }
    }

    /// Whether the source is [abridged](mvcc::abridged). Only [`Rewrite::write_all_but_key_leaves`]
    /// can then write the new file.
    pub(crate) fn has_compressed_values(&self) -> bool {
        self.db.has_compressed_values()
    }

    /// Creates a plan that keeps what `cut` selects from `db`, and adjusts leases and compaction
    /// marks.
    ///
    /// # Errors
    /// If a page is damaged.
    pub fn with_cut(db: Db<'a>, cut: Cut<'a>) -> Result<Self, Error> {
        let mut rewrite = Self::new(db);
        if let Some(mark) = cut.compaction() {
            let mut records = rewrite.records(bucket::META)?;
            for key in [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT] {
                records.insert(key.into(), mark.encode().to_vec());
            }
            rewrite.replace(bucket::META, records);
        }

        if cut.summary().leases_dropped > 0 {
            let mut records = rewrite.records(bucket::LEASE)?;
            records.retain(|key, _| {
                let id = <[u8; 8]>::try_from(key.as_slice()).map(i64::from_be_bytes);
                id.map_or(true, |id| cut.keeps_lease(id))
            });
            rewrite.replace(bucket::LEASE, records);
        }

        rewrite.cut = Some(cut);
        Ok(rewrite)
    }

    /// Returns the selection of records, if there is one.
    pub fn cut(&self) -> Option<&Cut<'a>> {
        self.cut.as_ref()
    }

    /// Returns a copy of all records that the bucket `name` will contain. Use it only for small
    /// buckets, and not for `key`.
    ///
    /// # Errors
    /// If a page is damaged.
    pub fn records(&self, name: &str) -> Result<Records, bolt::Error> {
        if let Some(records) = self.replaced.get(name.as_bytes()) {
            return Ok(records.clone());
        }
        let Some(bucket) = Store::new(self.db).bucket(name)? else { return Ok(Records::new()) };
        bucket
            .items()
            .map(|item| item.map(|item| (item.key.to_vec(), item.value.to_vec())))
            .collect()
    }

    /// Replaces or creates bucket `name`.
    pub fn replace(&mut self, name: &str, records: Records) {
        self.replaced.insert(name.into(), records);
    }

    /// Appends a record to bucket `key`.
    pub fn append(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.appended.insert(key, value);
    }

    /// Computes the size of the new database without writing it.
    ///
    /// # Errors
    /// If the database cannot be read.
    pub fn measure(&self, progress: &dyn Progress) -> Result<Rewritten, Error> {
        let (unsealed, Written { removed, .. }) =
            self.write_pages(Discard, true, None, progress)?;
        Ok(Rewritten { size_bytes: unsealed.summary().size_bytes, records_removed: removed })
    }

    /// Returns an upper limit for the size of the new database in bytes: the size of the old one
    /// plus what may be added.
    pub fn bound(&self) -> u64 {
        const MAX_ADDED_BYTES: u64 = 1 << 20;
        self.db.original_bytes().unwrap_or(self.db.size_bytes()).saturating_add(MAX_ADDED_BYTES)
    }

    /// Returns the two meta pages of the new database. Computing them requires a pass over the old
    /// one.
    ///
    /// # Errors
    /// If the database cannot be read.
    pub fn metas(&self, progress: &dyn Progress) -> Result<Vec<u8>, Error> {
        let (unsealed, _) = self.write_pages(Discard, true, None, progress)?;
        Ok(unsealed.metas(self.txid())?.concat())
    }

    /// Writes the database to the empty `file`, and verifies its pages and its content. The caller
    /// may append to the returned writer. It must then finish the writer, sync the file and read it
    /// back.
    ///
    /// `seen` receives the whole file from the first byte to the last. This requires another pass
    /// over the source, because the metas at the start depend on everything that follows.
    ///
    /// # Errors
    /// If the database cannot be read, writing fails, or the written data differs from the source.
    pub fn write_file<'f>(
        &self,
        file: &'f File,
        read_back: ReadBack,
        seen: Option<Seen>,
        progress: &dyn Progress,
    ) -> Result<(Rewritten, Bulk<'f>), Error> {
        // The metas are normally written last, but an append-only file must begin with them.
        let metas_come_first = os::is_append_only(file).map_err(Error::Sync)?;
        let needs_metas = metas_come_first || seen.is_some();
        let metas = needs_metas.then(|| self.metas(progress)).transpose()?;
        let mut seen = seen;
        if let (Some(seen), Some(metas)) = (&mut seen, &metas) {
            seen(metas);
        }

        // The follower checks the pages as they are written.
        let follower = Arc::new(Mutex::new(Some(Follower::new(self.db.meta().page_size))));
        let shared_follower = Arc::clone(&follower);
        let reader = Box::new(move |offset, bytes: &[u8]| {
            let mut follower = shared_follower.lock().map_err(|_| io::ErrorKind::Other)?;
            // What the caller appends is not a part of the database.
            let Some(follower) = follower.as_mut() else { return Ok(()) };
            if let Some(seen) = &mut seen
                && offset > 0
            {
                seen(bytes);
            }
            let checked = follower.feed(offset, bytes);
            checked
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, Error::Damaged(error)))
        });

        let route = if self.is_for_server { Route::to_reader(self.bound()) } else { Route::Direct };
        let mut bulk = Bulk::begin(route, file, self.bound(), Some(read_back), Some(reader))
            .map_err(Error::Sync)?;
        if let Some(metas) = metas.as_ref().filter(|_| metas_come_first) {
            bulk.write_all(metas).map_err(Error::Sync)?;
        }
        let (unsealed, Written { removed, sum, .. }) = self.write(&mut bulk, progress)?;
        let Summary { size_bytes, .. } = unsealed.summary();
        progress.begin("sync", size_bytes);
        file.sync_data().map_err(Error::Sync)?;

        if metas.is_some_and(|metas| {
            unsealed.metas(self.txid()).is_ok_and(|written| written.concat() != metas)
        }) {
            return Err(Error::Changed);
        }
        if !metas_come_first {
            unsealed.seal(self.txid())?;
        }
        bulk.flush().map_err(Error::Sync)?;

        // Compare the status hash of the written pages with that of the source.
        let follower = follower.lock().unwrap_or_else(PoisonError::into_inner).take();
        let found = follower.ok_or(Error::Changed)?.finish()?;
        let (expected, found) = (sum.crc.value(), found.crc.value());
        if found != expected {
            return Err(Error::Differs { expected, found });
        }
        progress.advance(size_bytes);
        Ok((Rewritten { size_bytes, records_removed: removed }, bulk))
    }

    /// Returns the transaction id of the new file. It is that of the source, limited to valid
    /// values.
    pub fn txid(&self) -> TxId {
        TxId(self.db.meta().txid.0.clamp(1, u64::MAX - 1))
    }

    /// The names of all buckets in the new database, in order.
    fn bucket_names(&self) -> Result<Vec<Cow<'a, [u8]>>, Error> {
        let mut names: BTreeMap<Cow<'a, [u8]>, ()> =
            self.replaced.keys().map(|name| (Cow::Owned(name.clone()), ())).collect();
        for item in self.db.root().items() {
            let item = item?;
            if !item.is_bucket() {
                return Err(Error::NotBucket { name: item.key.to_vec() });
            }
            names.insert(Cow::Borrowed(item.key), ());
        }
        Ok(names.into_keys().collect())
    }

    /// Writes all pages except the metas.
    pub(crate) fn write<W: Write + Seek>(
        &self,
        out: W,
        progress: &dyn Progress,
    ) -> Result<(Unsealed<W>, Written), Error> {
        self.write_pages(out, false, None, progress)
    }

    /// Writes all buckets to `out`, and leaves the meta pages to the caller. With `sizes_only`, it
    /// only measures them. With a `placer`, it only reserves room for the records of the bucket
    /// `key`.
    fn write_pages<W: Write + Seek>(
        &self,
        out: W,
        sizes_only: bool,
        mut placer: Option<&mut Placer<'_>>,
        progress: &dyn Progress,
    ) -> Result<(Unsealed<W>, Written), Error> {
        let stage = if sizes_only { "measure" } else { "write" };
        progress.begin(stage, self.db.bytes_in_file());

        let options = Options {
            page_size: PageSize::new(self.db.meta().page_size)?,
            root_fill: Fill::FULL,
            root_sequence: self.db.meta().sequence,
            freelist: if self.is_for_server { FreelistKind::Stored } else { FreelistKind::Absent },
            sizes_only,
            ..Options::default()
        };
        let mut writer = Writer::new(out, options)?;
        let mut written = Written { is_hashing: !sizes_only, ..Written::default() };

        for name in self.bucket_names()? {
            let old = self.db.root().bucket(&name)?;
            let mut options = bucket_options(old.as_ref());
            if self.is_for_server && self.cut.is_some() && is_key_bucket(&name) {
                options.fill = Fill::TIGHT;
            }
            let mut new = writer.bucket(&name, options)?;

            written.sum.crc.update(&name);
            match (self.replaced.get(name.as_ref()), &old, &self.cut) {
                (Some(records), ..) => written.put_all(&mut new, records)?,
                (None, Some(old), cut)
                    if is_key_bucket(&name) && (cut.is_some() || self.has_compressed_values()) =>
                {
                    written.put_kept(&mut new, old, self, placer.as_deref_mut(), progress)?;
                }
                (None, Some(old), _) => {
                    copy_bucket(&mut new, old, Some(&mut written), 0, progress)?
                }
                (None, None, _) => {}
            }

            match (is_key_bucket(&name), &mut placer) {
                (true, Some(placer)) => self
                    .appended
                    .iter()
                    .try_for_each(|(key, value)| placer.put(&mut new, key, value))?,
                (true, None) => written.put_all(&mut new, &self.appended)?,
                (false, _) => {}
            }
            new.close()?;
        }

        if let Some(placer) = placer {
            placer.layout.leaves = writer.take_reserved();
        }
        Ok((writer.finish()?, written))
    }
}

/// What was written from the source.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Written {
    /// Number of records in bucket `key` that were removed.
    pub(crate) removed: u64,
    /// Whether to compute the status hash.
    is_hashing: bool,
    /// The expected status hash, computed from the source and not from the written data.
    pub(crate) sum: Sum,
}

impl Written {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        if self.is_hashing {
            self.sum.add(key, value);
        }
    }

    /// Writes all `records` to the bucket `new`, and adds them to the status hash.
    fn put_all<W: Write>(
        &mut self,
        new: &mut BucketWriter<'_, W>,
        records: &Records,
    ) -> Result<(), WriteError> {
        records.iter().try_for_each(|(key, value)| {
            self.add(key, value);
            new.put(key, value)
        })
    }

    /// Copies the records of the bucket `key` that the cut of `rewrite` keeps, and counts the
    /// others. Runs of unchanged records are hashed in one piece.
    fn put_kept<W: Write + Seek>(
        &mut self,
        new: &mut BucketWriter<'_, W>,
        old: &Bucket<'_>,
        rewrite: &Rewrite<'_>,
        mut placer: Option<&mut Placer<'_>>,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        for leaf in old.leaves() {
            let leaf = leaf?;
            progress.go_on()?;
            leaf.prefetch();
            let mut unchanged = LeafSelection::new(&leaf)?;
            for item in leaf.items() {
                let item = item?;
                let decision = rewrite.cut().map(|cut| cut.decide(&item)).transpose()?;
                match (decision.unwrap_or(Decision::Keep(item.value.into())), &mut placer) {
                    (Decision::Keep(record), Some(placer)) => {
                        placer.put_abridged(new, &item, &record)?
                    }
                    // An abridged source is only measured here, so zeros stand in for the record.
                    (Decision::Keep(record), None) if rewrite.has_compressed_values() => {
                        new.put(item.key, &vec![0; ValueEncoding::Locator.record_bytes(&record)])?
                    }
                    (Decision::Keep(Cow::Borrowed(value)), None) if self.is_hashing => {
                        unchanged.select(&item, &mut self.sum);
                        new.put(item.key, value)?;
                    }
                    (Decision::Keep(value), None) => {
                        unchanged.skip(&item, &mut self.sum);
                        self.add(item.key, &value);
                        new.put(item.key, &value)?;
                    }
                    (Decision::Drop, _) => {
                        unchanged.skip(&item, &mut self.sum);
                        self.removed += 1;
                    }
                }
            }
            unchanged.flush(&mut self.sum);
            progress.advance(leaf.len_bytes());
        }
        Ok(())
    }
}

fn is_key_bucket(name: &[u8]) -> bool {
    name == bucket::KEY.as_bytes()
}

/// Returns the options for the copy of a bucket: full pages, and the same sequence number.
fn bucket_options(old: Option<&Bucket<'_>>) -> BucketOptions {
    BucketOptions { fill: Fill::FULL, sequence: old.map_or(0, Bucket::sequence) }
}

/// Copies a bucket with its nested buckets. Only buckets that etcd does not know contain nested
/// buckets, and their content is not part of the status hash.
fn copy_bucket<W: Write>(
    new: &mut BucketWriter<'_, W>,
    old: &Bucket<'_>,
    mut written: Option<&mut Written>,
    depth: usize,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let limit = old.db().limits().max_depth;
    for leaf in old.leaves() {
        let leaf = leaf?;
        progress.go_on()?;
        if let Some(written) = &mut written
            && written.is_hashing
        {
            written.sum.add_leaf(&leaf)?;
        }
        for item in leaf.items() {
            let item = item?;
            if !item.is_bucket() {
                new.put(item.key, item.value)?;
                continue;
            }
            if depth >= limit {
                return Err(bolt::Error::TooDeep { page: item.page, limit }.into());
            }
            let nested = Bucket::from_item(*old.db(), &item)?;
            let mut inner = new.bucket(item.key, bucket_options(Some(&nested)))?;
            copy_bucket(&mut inner, &nested, None, depth + 1, progress)?;
            inner.close()?;
        }
        progress.advance(leaf.len_bytes());
    }
    Ok(())
}

/// A writer that discards everything.
struct Discard;

impl Write for Discard {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for Discard {
    fn seek(&mut self, _: SeekFrom) -> io::Result<u64> {
        Ok(0)
    }
}
