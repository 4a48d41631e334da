//! Reads the events of a watch in batches.
//!
//! Source: etcd `server/storage/mvcc/watchable_store.go` (`syncWatchers`) and
//! `server/etcdserver/api/v3rpc/watch.go`.

use super::{Error, Served, state::State};
use crate::{
    base::progress::Silent,
    formats::pb::{
        rpcpb::{Event, EventType, FilterType, WatchCreateRequest},
        wire::KeyValueRef,
    },
    input::replay::kv::Interval,
    keyspace::mvcc::Record,
};

/// The maximum number of revisions in one response, as in etcd.
const MAX_REVISIONS: usize = 1_000;
/// After this many bytes of events, the response ends with the current revision. etcd has no such
/// limit.
const ENOUGH_BYTES: usize = 4 << 20;
/// After this many records, the batch ends even if it has no events, so that the caller can decide
/// whether to go on.
const ENOUGH_RECORDS: usize = 100_000;

/// The keys and the kinds of events that a watch reports.
#[derive(Clone, Debug)]
pub struct Watched {
    key: Vec<u8>,
    range_end: Vec<u8>,
    wants_prev_kv: bool,
    wants_puts: bool,
    wants_deletions: bool,
    /// Whether it asks for progress notifications. Caches do, such as that of an API server.
    is_cache: bool,
}

/// The next events of a watch.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The events. There may be none although later revisions have some.
    pub events: Vec<Event>,
    /// The first revision that was not read.
    pub next: i64,
    /// Whether the latest revision was read.
    pub is_last: bool,
}

impl Watched {
    /// Converts a client's request. Returns `None` if the range is empty, which etcd refuses.
    pub fn new(request: &WatchCreateRequest) -> Option<Self> {
        // The smallest key is a zero byte.
        let key = if request.key.is_empty() { vec![0] } else { request.key.clone() };
        let range_end = request.range_end.clone();
        let is_open = range_end.is_empty() || range_end == [0];
        if !is_open && key >= range_end {
            return None;
        }
        let reports = |filter: FilterType| !request.filters.contains(&(filter as i32));
        Some(Self {
            key,
            range_end,
            wants_prev_kv: request.prev_kv,
            wants_puts: reports(FilterType::Noput),
            wants_deletions: reports(FilterType::Nodelete),
            is_cache: request.progress_notify,
        })
    }

    fn reports(&self, record: &Record<'_>) -> bool {
        let wanted = if record.key.tombstone { self.wants_deletions } else { self.wants_puts };
        wanted && Interval::new(&self.key, &self.range_end).contains(record.kv.key)
    }
}

impl Served {
    /// Returns the compact revision if `from` is older, so that a watch cannot start at `from`.
    pub fn compacted(&self, from: i64) -> Option<i64> {
        let oldest = self.read(|state| Ok(state.compact_revision())).ok()?;
        (from < oldest).then_some(oldest)
    }

    /// Reads the next events of a watch from revision `from` on. The events of one revision are
    /// never divided.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn events(&self, watched: &Watched, from: i64) -> Result<Batch, Error> {
        self.read(|state| {
            State { last_in_file: self.last_file_revision(watched), ..state }.events(watched, from)
        })
    }

    /// Returns the last revision that a watch can receive now. If an earlier revision is served,
    /// watches continue through the rest of the file. The watch of a cache does not, because a
    /// cache must agree with reads.
    pub fn last_for(&self, watched: &Watched) -> i64 {
        self.last_file_revision(watched).max(self.revision())
    }

    fn last_file_revision(&self, watched: &Watched) -> i64 {
        if watched.is_cache { self.read_revision } else { self.versions.revision() }
    }
}

impl<'s> State<'s> {
    /// Collects the events from revision `from` on, first from the file and then from the writes of
    /// clients. A batch only ends between two revisions.
    fn events(&self, watched: &Watched, from: i64) -> Result<Batch, Error> {
        let in_file = self.served.versions.changes(self.served.key_bucket()?, from);
        let in_file = in_file.take_while(
            |item| !matches!(item, Ok(record) if record.key.revision.main > self.last_in_file),
        );
        let written = self.changes.into_iter().flat_map(|changes| changes.since(from).map(Ok));

        let next = self.revision().saturating_add(1);
        let mut batch = Batch { events: Vec::new(), next, is_last: true };
        let (mut revisions, mut bytes, mut last_revision) = (0_usize, 0_usize, from);
        // The records of all events, in order. Reading their values together is much faster if they
        // are compressed.
        let (values, mut records) = (self.served.values(), Vec::new());
        for (records_read, record) in in_file.chain(written).enumerate() {
            let record = record?;
            let revision = record.key.revision.main;
            let is_enough = revisions >= MAX_REVISIONS
                || bytes >= ENOUGH_BYTES
                || records_read >= ENOUGH_RECORDS;
            if revision != last_revision && is_enough {
                (batch.next, batch.is_last) = (revision, false);
                break;
            }
            if !watched.reports(&record) {
                last_revision = revision;
                continue;
            }
            if revision != last_revision || revisions == 0 {
                revisions += 1;
            }
            last_revision = revision;

            let (kind, kv, previous) = self.event(watched, &record)?;
            for kv in std::iter::once(kv).chain(previous) {
                bytes = bytes.saturating_add(kv.key.len() + values.len_bytes(kv.value));
                records.push(kv);
            }
            batch.events.push(Event {
                r#type: kind as i32,
                kv: Vec::new(),
                prev_kv: previous.map(|_| Vec::new()),
            });
        }

        // The events have empty placeholders, in the same order as `records`.
        let fields = batch
            .events
            .iter_mut()
            .flat_map(|event| std::iter::once(&mut event.kv).chain(&mut event.prev_kv));
        for (field, encoded) in
            fields.zip(values.map_records_with_values(&records, &Silent, |kv| kv.encode())?)
        {
            *field = encoded;
        }
        Ok(batch)
    }

    /// Returns the kind of an event, its record, and the previous record if the watch asks for it.
    fn event(
        &self,
        watched: &Watched,
        record: &Record<'s>,
    ) -> Result<(EventType, KeyValueRef<'s>, Option<KeyValueRef<'s>>), Error> {
        let (kv, revision) = (record.kv, record.key.revision.main);
        let is_new = !record.key.tombstone && kv.create_revision == kv.mod_revision;
        let prev_kv = if watched.wants_prev_kv && !is_new {
            self.previous_record(kv.key, revision)?
        } else {
            None
        };
        let (kind, kv) = match record.key.tombstone {
            true => (EventType::Delete, KeyValueRef { mod_revision: revision, ..kv }),
            false => (EventType::Put, kv),
        };
        Ok((kind, kv, prev_kv))
    }

    /// Returns the record of `key` just before `revision`, unless that revision is compacted.
    fn previous_record(&self, key: &[u8], revision: i64) -> Result<Option<KeyValueRef<'s>>, Error> {
        match self.at(revision.saturating_sub(1)) {
            Ok(view) => Ok(view.record(key)?),
            Err(Error::Compacted) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
