//! Holds the opened files, and gives each request locked access to them.

use std::sync::{
    Mutex, OnceLock, PoisonError, RwLock,
    atomic::{AtomicI64, Ordering},
};

use super::{Error, changes::Changes, counts::KeyCounts, state::State, write::Transaction};
use crate::{
    base::{ids::MemberId, limits::Limits, progress::Silent},
    formats::bolt::{self, Bucket},
    formats::pb::rpcpb::ResponseHeader,
    input::in_place::ValueReader,
    input::member::Opened,
    input::replay::{auth::Auth, patch_with},
    keyspace::mvcc::Versions,
    keyspace::schema::{MetaRecords, Store, bucket, members},
    keyspace::snapshot::Image,
};

/// The default of etcd's limit on the size of a request: 1.5 MiB.
const DEFAULT_MAX_REQUEST_BYTES: usize = 3 << 19;

/// A store that is served from files.
#[derive(Debug)]
pub struct Served {
    pub(super) opened: Opened,
    /// The unpacked snapshot, if `opened` is still compressed and a request has needed its pages.
    unpacked: OnceLock<Opened>,
    /// Held while the snapshot is unpacked, so that this happens only once.
    unpacking: Mutex<()>,
    pub(super) versions: Versions,
    pub(super) key_counts: KeyCounts,
    /// The header of a response, without the revision.
    header: ResponseHeader,
    /// The last revision of the file that reads see. The index may have later ones, for watches.
    pub(super) read_revision: i64,
    /// Whether the file has later revisions than the ones that are served.
    is_past: bool,
    /// The size of the file's used pages in bytes. It is computed on first use, because that reads
    /// every page header.
    pub(super) used_bytes: OnceLock<u64>,
    /// What clients have written, if they may write.
    changes: Option<RwLock<Changes>>,
    /// The latest revision.
    revision: AtomicI64,
    /// The users and roles, if they are enforced.
    pub(super) auth: Option<Mutex<Auth>>,
    /// The limit on the log entry of a write, in bytes.
    max_request_bytes: usize,
}

/// The whole database with everything that clients have written.
pub(super) struct WholeDb<'w> {
    pub store: Store<'w>,
    pub header: ResponseHeader,
    /// Whether this is the database of the file, without any changes.
    pub is_file: bool,
}

impl Served {
    /// Serves `opened` as it was at `read_revision`. `last_revision` is the last revision in the
    /// file, and `versions` must be the index of its key space. To accept writes, the index must
    /// end at `read_revision`.
    ///
    /// # Errors
    /// If a page is damaged.
    pub fn new(
        opened: Opened,
        versions: Versions,
        read_revision: i64,
        last_revision: i64,
    ) -> Result<Self, bolt::Error> {
        let header = {
            let store = Store::new(opened.database()?);
            let metadata = opened.wal().and_then(|wal| wal.metadata).unwrap_or_default();
            // A snapshot does not say which member it is from, so it answers as the first one.
            let first_member = members::members(&store)?.records.first().map(|member| member.id.0);
            // A db of etcd 3.4 does not record the term.
            let term = MetaRecords::read(&store)?.0.term.or(opened.wal().and_then(|wal| wal.term));
            ResponseHeader {
                cluster_id: metadata.cluster_id.unwrap_or_default(),
                member_id: metadata.node_id.or(first_member).unwrap_or_default(),
                revision: 0,
                raft_term: term.unwrap_or_default(),
            }
        };

        let is_past = read_revision < last_revision;
        let revision = AtomicI64::new(read_revision);
        let (used_bytes, changes) = (OnceLock::new(), None);
        let (auth, unpacked) = (None, OnceLock::new());
        Ok(Self {
            opened,
            unpacked,
            unpacking: Mutex::default(),
            versions,
            key_counts: KeyCounts::default(),
            header,
            read_revision,
            is_past,
            used_bytes,
            changes,
            revision,
            auth,
            max_request_bytes: DEFAULT_MAX_REQUEST_BYTES,
        })
    }

    /// Sets the limit on the size of a write. `None` is etcd's default.
    pub(crate) fn limited(self, max_request_bytes: Option<usize>) -> Self {
        Self { max_request_bytes: max_request_bytes.unwrap_or(DEFAULT_MAX_REQUEST_BYTES), ..self }
    }

    /// Returns the limit on the size of a write, like etcd's flag of this name.
    pub fn max_request_bytes(&self) -> usize {
        self.max_request_bytes
    }

    /// Refuses a write whose log entry would be too long for etcd.
    pub(super) fn check_size(&self, request: &impl prost::Message) -> Result<(), Error> {
        /// The size of an entry's header with the longest request id, plus the request's tag.
        const ENTRY_OVERHEAD_BYTES: usize = 15;
        let len = request.encoded_len();
        let fits =
            len + prost::length_delimiter_len(len) + ENTRY_OVERHEAD_BYTES <= self.max_request_bytes;
        if fits || !self.is_writable() { Ok(()) } else { Err(Error::TooLarge) }
    }

    /// Makes the store accept writes. They are kept in memory, and the files never change.
    ///
    /// # Errors
    /// If a record of the file is damaged.
    pub fn writable(mut self) -> Result<Self, Error> {
        let member = MemberId(self.header.member_id);
        let changes = Changes::new(&self.store()?, &self.versions, member)?;
        self.changes = Some(RwLock::new(changes));
        Ok(self)
    }

    /// Returns whether clients may write.
    pub fn is_writable(&self) -> bool {
        self.changes.is_some()
    }

    /// Returns whether the file has later revisions than the ones that are served.
    pub fn is_past(&self) -> bool {
        self.is_past
    }

    /// Returns the latest revision that is served.
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::Acquire)
    }

    /// Returns the header of a response at the latest revision.
    pub fn header(&self) -> ResponseHeader {
        self.header_at(self.revision())
    }

    /// Returns the header of a response that reports `revision`.
    pub fn header_at(&self, revision: i64) -> ResponseHeader {
        ResponseHeader { revision, ..self.header }
    }

    /// Returns the database of the file, without the writes of clients.
    pub(crate) fn store(&self) -> Result<Store<'_>, bolt::Error> {
        Ok(Store::new(self.opened.database()?))
    }

    pub(super) fn key_bucket(&self) -> Result<Option<Bucket<'_>>, bolt::Error> {
        self.store()?.bucket(bucket::KEY)
    }

    /// Returns the reader for the values of records. It uses the unpacked snapshot if there is one.
    pub(super) fn values(&self) -> ValueReader<'_> {
        self.opened.values().with_unpacked(self.unpacked.get().map(Opened::bytes))
    }

    /// Returns the input with all its pages. A compressed snapshot is unpacked for the first
    /// caller.
    fn unpacked(&self) -> Result<&Opened, Error> {
        let Some(snapshot) = self.opened.still_compressed_db() else { return Ok(&self.opened) };
        let _only_caller = self.unpacking.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(unpacked) = self.unpacked.get() {
            return Ok(unpacked);
        }

        // The unpacked copy replaces the spool, so free the spool's space for it. Other requests
        // may start a new spool until the copy is complete.
        snapshot.value_spool.release();
        let unpacked =
            self.opened.decompress_if_still_compressed(&Silent).map_err(Error::Unpack)?;
        let unpacked = unpacked.map_or(&self.opened, |it| self.unpacked.get_or_init(|| it));
        snapshot.value_spool.release();
        Ok(unpacked)
    }

    /// Runs `read` on the current state, and keeps writers out until it returns.
    pub(super) fn read<T>(
        &self,
        read: impl FnOnce(State<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let changes = self.changes.as_ref();
        let changes = changes.map(|changes| changes.read().unwrap_or_else(PoisonError::into_inner));
        self.if_unchanged(read(State {
            served: self,
            changes: changes.as_deref(),
            last_in_file: self.read_revision,
        }))
    }

    /// Runs `work` as a transaction, and keeps other readers and writers out until it returns. If
    /// it fails, the records that it added are removed again.
    pub(super) fn transact<T>(
        &self,
        work: impl FnOnce(&mut Transaction<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let changes = self.changes.as_ref();
        let mut changes =
            changes.map(|changes| changes.write().unwrap_or_else(PoisonError::into_inner));
        let revision_before = self.revision();
        let mut transaction = Transaction {
            served: self,
            changes: changes.as_deref_mut(),
            revision: revision_before.saturating_add(1),
            is_write: false,
        };
        let result = self.if_unchanged(work(&mut transaction));

        let is_write = transaction.is_write;
        if let Some(changes) = changes.as_deref_mut().filter(|_| is_write) {
            match result {
                Ok(_) => changes.raft_index = changes.raft_index.saturating_add(1),
                Err(_) => changes.undo(revision_before),
            }
            self.revision.store(changes.revision, Ordering::Release);
        }
        result
    }

    /// Runs `read` on the whole database. If clients have written anything, that is a copy of the
    /// file's db with their writes patched in.
    pub(super) fn read_whole_db<T>(
        &self,
        read: impl FnOnce(WholeDb<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (db_changes, header) = self.read(|state| {
            let db_changes = state.changes.and_then(Changes::db_changes);
            Ok((db_changes, state.header()))
        })?;
        let opened = self.unpacked()?;
        let store = Store::new(opened.database()?);
        let Some(db_changes) = db_changes else {
            return self.if_unchanged(read(WholeDb { store, header, is_file: true }));
        };
        if self.is_past {
            return Err(Error::PastSnapshot);
        }

        let patched = opened.patched_copy(&patch_with(store.db(), db_changes)?);
        let patched = patched.map_err(Error::Moved)?;
        let db = Image::of_member(patched.bytes()).db(Limits::default())?;
        let answer = read(WholeDb { store: Store::new(db), header, is_file: false });
        patched
            .check_contents()
            .map_err(|source| Error::Moved(self.opened.file_changed_error(source)))?;
        self.if_unchanged(answer)
    }

    /// Returns `answer` if the content of the file did not change since it was opened. Every answer
    /// passes through here. The file may have been renamed or removed, as when a backup job runs.
    pub(super) fn if_unchanged<T>(&self, answer: Result<T, Error>) -> Result<T, Error> {
        // A changed file is also the likely reason for damage that was not there when it was
        // opened.
        for opened in std::iter::once(&self.opened).chain(self.unpacked.get()) {
            opened.check_contents_unchanged().map_err(Error::Moved)?;
        }
        answer
    }
}
