//! The queries of a [`Kv`].

use std::{
    fmt,
    ops::{Bound, RangeBounds},
    path::Path,
    sync::Arc,
};

use super::{Events, KeyValues, open::IndexedInput};
use crate::{
    base::progress::{Progress, Silent},
    error::{Cause, Error},
    input::member::{Committed, Options},
    jobs::{
        StateRead, at,
        reading::{
            index::{KeyRange, key_after},
            key_value::{KeyValue, copy_batch},
        },
        require_non_negative_revision,
    },
    keyspace::mvcc,
};

/// The keys of an input at one revision, like a read transaction of an embedded database.
///
/// [`Reader::kv`](crate::Reader::kv) creates it. Clones are cheap and share one index, and you can
/// send them and their iterators to other threads.
///
/// ```
/// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
/// use etcdsnap_engine::Reader;
///
/// let kv = Reader::open("backup.db")?.kv()?;
/// for item in kv.prefix("/app/") {
///     let item = item?;
///     println!("{} = {}", item.key.escape_ascii(), item.value.escape_ascii());
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Missing data
///
/// `None` from [`Kv::get`] means that the key is absent, and an iterator that ends without an error
/// has returned every item. If [`Options::salvage`] or [`Options::from_wal`] has left you with only
/// a part of the data, you get an error in place of that `None`, and after the last item. The items
/// may then be outdated.
///
/// The pages, the sequence of the revisions, the WAL and the SHA-256 checksum of a snapshot are
/// checked. But the keys and values in a member's db have no checksums, so a changed byte in one of
/// them can go unnoticed.
///
/// # Compressed snapshots
///
/// A read decompresses only the chunks that hold its values. Once the reads add up to one and a
/// half passes over the snapshot, each decompressed chunk is also kept in an unnamed file in
/// `TMPDIR`, so any number of reads costs a few passes. For an encrypted snapshot, that file is in
/// memory. If it does not fit, reads are slower but still succeed. [`KeyValues::keys_only`] and
/// [`KeyValues::try_count`] decompress nothing.
///
/// # Changes to the file
///
/// A `Kv` never follows its path to a newer state, and it survives the removal of its file. A
/// loaded db is also unaffected by writes. A mapped db and a compressed snapshot are read on
/// demand, so every read fails once the size or the modification time of the file has changed.
/// That check misses a writer that resets the time, or that writes within the same few
/// milliseconds as the last write before the file was opened.
#[derive(Clone)]
pub struct Kv {
    pub(super) shared: Arc<IndexedInput>,
    revision: i64,
}

impl Kv {
    pub(in crate::jobs) fn open(
        path: &Path,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let (reading, revision) = at::resolve(path, reading, 0, at::Reach::Db, progress)?;
        let shared = IndexedInput::open(path, &reading, progress)?;
        Self::at_revision(Arc::new(shared), revision)
    }

    /// Selects `revision`, where 0 is the latest. If the input may lack records, a future revision
    /// is reported as possibly lost.
    fn at_revision(shared: Arc<IndexedInput>, revision: i64) -> Result<Self, Error> {
        match shared.index.readable(require_non_negative_revision(revision)?) {
            Ok(revision) => Ok(Self { shared, revision }),
            Err(error @ mvcc::Error::Future { .. }) => {
                shared.require_proof_of_absence()?;
                Err(shared.input.add_context_to_mvcc_error(error))
            }
            Err(error) => Err(shared.input.add_context_to_mvcc_error(error)),
        }
    }

    /// Returns the revision that the queries read.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// assert_eq!(kv.revision(), 5);
    /// assert_eq!(kv.at(3)?.revision(), 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the same input at another `revision`, where 0 is the latest. This reads nothing.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// let colour = kv.at(3)?.get("/app/colour")?.ok_or("no colour")?;
    /// assert_eq!(colour.value, b"red");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If the revision is negative, [compacted](Error::is_compacted) or
    /// [in the future](Error::is_future_revision). A continuous archive refuses every other
    /// revision: open it again with [`Options::moment`].
    pub fn at(&self, revision: i64) -> Result<Self, Error> {
        let state = self.state();
        if state.is_continuous() && ![0, self.revision].contains(&revision) {
            let message = format!(
                "revision {revision} may need another base snapshot: open the continuous archive again with that revision in `Options::moment`"
            );
            return Err(Error::new(Cause::Option(message.into())).at(&state.path));
        }

        Self::at_revision(Arc::clone(&self.shared), revision)
    }

    /// Reads one key, or returns `None` if it does not exist at this revision.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// let colour = kv.get("/app/colour")?.ok_or("no colour")?;
    /// assert_eq!(colour.value, b"blue");
    /// assert_eq!(colour.mod_revision, 4);
    /// assert_eq!(kv.get("/app/shape")?, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If the file has changed or cannot be read, or if the key may be [lost](Kv#missing-data).
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        self.get_bytes(key.as_ref())
    }

    fn get_bytes(&self, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        if !mvcc::is_readable_by_clients(key) {
            return Ok(None);
        }

        let batch = self.shared.read(self.revision, |keys| {
            let mut records = keys.records(keys.place_of(key)?);
            copy_batch(&mut records, self.shared.input.values(), usize::MAX, &Silent)
        })?;

        match batch {
            Some(mut batch) => Ok(batch.pop()),
            None => self.shared.require_proof_of_absence().map(|()| None),
        }
    }

    /// Iterates over the keys that begin with `prefix`, in byte order. `""` selects all keys.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// let first_ten = kv.prefix("/app/").take(10).collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!(first_ten[1].key, b"/app/size");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> KeyValues {
        KeyValues::new(self.clone(), KeyRange::with_prefix(prefix.as_ref()))
    }

    /// Iterates over the keys in `range`, in byte order. A reversed range is empty.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// let before_size = kv.range("/app/".."/app/size").collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!(before_size.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn range<K: AsRef<[u8]>>(&self, range: impl RangeBounds<K>) -> KeyValues {
        let start = match range.start_bound() {
            Bound::Included(key) => key.as_ref().to_vec(),
            Bound::Excluded(key) => key_after(key.as_ref()),
            Bound::Unbounded => Vec::new(),
        };
        let end = match range.end_bound() {
            Bound::Included(key) => Some(key_after(key.as_ref())),
            Bound::Excluded(key) => Some(key.as_ref().to_vec()),
            Bound::Unbounded => None,
        };
        KeyValues::new(self.clone(), KeyRange { start, end })
    }

    /// Iterates over the puts and deletions of `key` that compaction has left, from the oldest up
    /// to this revision. As in a watch, a deletion has only its `key` and its `mod_revision`.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// use etcdsnap_engine::ChangeType;
    ///
    /// for event in kv.history("/app/colour") {
    ///     let (change, item) = event?;
    ///     assert_eq!(change, ChangeType::Put);
    ///     println!("revision {}: {}", item.mod_revision, item.value.escape_ascii());
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn history(&self, key: impl AsRef<[u8]>) -> Events {
        Events::new(self.clone(), key.as_ref().to_vec())
    }

    /// Describes the files that were read, and the WAL entries that were applied.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// for finding in kv.state().findings() {
    ///     eprintln!("{finding}");
    /// }
    /// assert_eq!(kv.state().entries_applied(), None); // A snapshot has no WAL.
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn state(&self) -> &StateRead {
        &self.shared.state
    }

    /// Returns how much of the input is known to be committed. The WAL of a crashed member can end
    /// with entries that its cluster never committed.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// # let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// let revision = kv.committed().revision_committed.ok_or("unknown")?;
    /// assert!(kv.at(revision)?.get("/app/colour")?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn committed(&self) -> Committed {
        self.shared.committed
    }
}

impl fmt::Debug for Kv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kv")
            .field("path", &self.state().path)
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}
