//! The opened files, and what every request needs of them.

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

/// The default of etcd's limit on the size of a request.
const MAX_REQUEST_BYTES: usize = 3 << 19;

/// A store that is served from files.
#[derive(Debug)]
pub struct Served {
    pub(super) opened: Opened,
    /// If `opened` is an outline, the unpacked snapshot, once a request has needed its pages.
    unpacked: OnceLock<Opened>,
    /// Held while the snapshot is unpacked, so that this happens only once.
    unpacking: Mutex<()>,
    pub(super) versions: Versions,
    pub(super) key_counts: KeyCounts,
    /// The header of a response, without the revision.
    header: ResponseHeader,
    /// The last revision of the file that reads see. The index may have later ones, for watches.
    pub(super) shown: i64,
    /// Whether the file has later revisions than the ones that are served.
    is_past: bool,
    /// Size of the used pages in bytes. Determined when it is first asked for, because that reads every page header.
    pub(super) used_bytes: OnceLock<u64>,
    /// What clients have written, if they may write.
    changes: Option<RwLock<Changes>>,
    /// The latest revision.
    revision: AtomicI64,
    /// The users and roles, if they decide which requests are answered.
    pub(super) auth: Option<Mutex<Auth>>,
    /// The limit on the log entry of a write, in bytes.
    max_request_bytes: usize,
}

/// The whole database with everything that clients have written.
pub(super) struct Whole<'w> {
    pub store: Store<'w>,
    pub header: ResponseHeader,
    /// Whether this is the database of the file, without any changes.
    pub is_file: bool,
}

impl Served {
    /// Serves `opened` at the revision `shown`; its last one is `newest`. `versions` must be the index of its key space. To
    /// accept writes, the index must end at `shown`.
    ///
    /// # Errors
    /// If a page is damaged.
    pub fn new(
        opened: Opened,
        versions: Versions,
        shown: i64,
        newest: i64,
    ) -> Result<Self, bolt::Error> {
        let header = {
            let store = Store::new(opened.database()?);
            let metadata = opened.wal().and_then(|wal| wal.metadata).unwrap_or_default();
            // A snapshot does not say which member it is from, so it answers as the first one.
            let first = members::members(&store)?.records.first().map(|member| member.id.0);
            // The db of 3.4 has no term.
            let term = MetaRecords::read(&store)?.0.term.or(opened.wal().and_then(|wal| wal.term));
            ResponseHeader {
                cluster_id: metadata.cluster_id.unwrap_or_default(),
                member_id: metadata.node_id.or(first).unwrap_or_default(),
                revision: 0,
                raft_term: term.unwrap_or_default(),
            }
        };
        let is_past = shown < newest;
        let revision = AtomicI64::new(shown);
        let (used_bytes, changes) = (OnceLock::new(), None);
        let (auth, unpacked) = (None, OnceLock::new());
        Ok(Self {
            opened,
            unpacked,
            unpacking: Mutex::default(),
            versions,
            key_counts: KeyCounts::default(),
            header,
            shown,
            is_past,
            used_bytes,
            changes,
            revision,
            auth,
            max_request_bytes: MAX_REQUEST_BYTES,
        })
    }

    /// Sets the limit on the size of a write. `None` is etcd's default.
    pub(crate) fn limited(self, max_request_bytes: Option<usize>) -> Self {
        Self { max_request_bytes: max_request_bytes.unwrap_or(MAX_REQUEST_BYTES), ..self }
    }

    /// The limit on the size of a write, like etcd's flag of this name.
    pub fn max_request_bytes(&self) -> usize {
        self.max_request_bytes
    }

    /// Refuses a write whose log entry would be too long for etcd.
    pub(super) fn check_size(&self, request: &impl prost::Message) -> Result<(), Error> {
        /// The header of an entry with the longest request id, and the tag of the request.
        const AROUND: usize = 15;
        let len = request.encoded_len();
        let fits = len + prost::length_delimiter_len(len) + AROUND <= self.max_request_bytes;
        if fits || !self.is_writable() { Ok(()) } else { Err(Error::TooLarge) }
    }

    /// Accepts writes. They are kept in memory, and the files never change.
    ///
    /// # Errors
    /// If a record of the file is damaged.
    pub fn writable(mut self) -> Result<Self, Error> {
        let member = MemberId(self.header.member_id);
        let changes = Changes::new(&self.store()?, &self.versions, member)?;
        self.changes = Some(RwLock::new(changes));
        Ok(self)
    }

    /// Whether clients may write.
    pub fn is_writable(&self) -> bool {
        self.changes.is_some()
    }

    /// Whether the file has later revisions than the ones that are served.
    pub fn is_past(&self) -> bool {
        self.is_past
    }

    /// The latest revision that is served.
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::Acquire)
    }

    /// The header of a response.
    pub fn header(&self) -> ResponseHeader {
        self.header_at(self.revision())
    }

    /// The header of a response that reports an earlier revision.
    pub fn header_at(&self, revision: i64) -> ResponseHeader {
        ResponseHeader { revision, ..self.header }
    }

    /// The database of the file.
    pub(crate) fn store(&self) -> Result<Store<'_>, bolt::Error> {
        Ok(Store::new(self.opened.database()?))
    }

    pub(super) fn keys(&self) -> Result<Option<Bucket<'_>>, bolt::Error> {
        self.store()?.bucket(bucket::KEY)
    }

    pub(super) fn values(&self) -> ValueReader<'_> {
        self.opened.values().with_unpacked(self.unpacked.get().map(Opened::bytes))
    }

    /// The input with all its pages. A compressed snapshot is unpacked for the first caller.
    fn unpacked(&self) -> Result<&Opened, Error> {
        let Some(snapshot) = self.opened.still_compressed_db() else { return Ok(&self.opened) };
        let _only_caller = self.unpacking.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(unpacked) = self.unpacked.get() {
            return Ok(unpacked);
        }

        // The whole copy replaces the spool, so it gets its space. Other requests may start a new
        // spool until the copy is complete.
        snapshot.value_spool.release();
        let unpacked =
            self.opened.decompress_if_still_compressed(&Silent).map_err(Error::Unpack)?;
        let unpacked = unpacked.map_or(&self.opened, |it| self.unpacked.get_or_init(|| it));
        snapshot.value_spool.release();
        Ok(unpacked)
    }

    /// Answers a request that reads.
    pub(super) fn read<T>(
        &self,
        read: impl FnOnce(State<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let changes = self.changes.as_ref();
        let changes = changes.map(|changes| changes.read().unwrap_or_else(PoisonError::into_inner));
        self.settled(read(State { served: self, changes: changes.as_deref(), last: self.shown }))
    }

    /// Answers a request that can write. Meanwhile, nobody else reads or writes. If it fails, nothing changes.
    pub(super) fn transact<T>(
        &self,
        work: impl FnOnce(&mut Transaction<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let changes = self.changes.as_ref();
        let mut changes =
            changes.map(|changes| changes.write().unwrap_or_else(PoisonError::into_inner));
        let before = self.revision();
        let mut transaction = Transaction {
            served: self,
            changes: changes.as_deref_mut(),
            main: before.saturating_add(1),
            is_write: false,
        };
        let done = self.settled(work(&mut transaction));
        let is_write = transaction.is_write;
        if let Some(changes) = changes.as_deref_mut().filter(|_| is_write) {
            match done {
                Ok(_) => changes.index = changes.index.saturating_add(1),
                Err(_) => changes.undo(before),
            }
            self.revision.store(changes.revision, Ordering::Release);
        }
        done
    }

    /// Reads the whole database.
    pub(super) fn read_whole<T>(
        &self,
        read: impl FnOnce(Whole<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (content, header) = self.read(|state| {
            let content = state.changes.and_then(Changes::content);
            Ok((content, state.header()))
        })?;
        let opened = self.unpacked()?;
        let store = Store::new(opened.database()?);
        let Some(content) = content else {
            return self.settled(read(Whole { store, header, is_file: true }));
        };
        if self.is_past {
            return Err(Error::PastSnapshot);
        }
        let changed = opened.patched_copy(&patch_with(store.db(), content)?);
        let changed = changed.map_err(Error::Moved)?;
        let db = Image::of_member(changed.bytes()).db(Limits::default())?;
        let answer = read(Whole { store: Store::new(db), header, is_file: false });
        changed.check().map_err(|source| Error::Moved(self.opened.file_changed_error(source)))?;
        self.settled(answer)
    }

    /// Returns `answer` if the file did not change since it was opened. Every answer passes through here.
    pub(super) fn settled<T>(&self, answer: Result<T, Error>) -> Result<T, Error> {
        // A changed file is also the likely reason for damage that was not there when it was opened.
        for opened in std::iter::once(&self.opened).chain(self.unpacked.get()) {
            opened.check_state().map_err(Error::Moved)?;
        }
        answer
    }
}
