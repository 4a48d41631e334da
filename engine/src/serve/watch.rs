//! The events of a watch, read from the file piece by piece.
//!
//! Source: etcd `server/storage/mvcc/watchable_store.go` (`syncWatchers`) and `server/etcdserver/api/v3rpc/watch.go`.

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

/// Most revisions in one response, as in etcd.
const MOST_REVISIONS: usize = 1_000;
/// After this many bytes of events, the response ends with the current revision. etcd has no such limit.
const ENOUGH_BYTES: usize = 4 << 20;
/// After this many records without a result, the caller can decide whether to go on.
const ENOUGH_RECORDS: usize = 100_000;

/// Which events a watch reports.
#[derive(Clone, Debug)]
pub struct Watched {
    key: Vec<u8>,
    range_end: Vec<u8>,
    previous: bool,
    puts: bool,
    deletions: bool,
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
    /// Reads what a client asks for. Returns `None` if the range is empty, which etcd refuses.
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
            previous: request.prev_kv,
            puts: reports(FilterType::Noput),
            deletions: reports(FilterType::Nodelete),
            is_cache: request.progress_notify,
        })
    }

    fn reports(&self, record: &Record<'_>) -> bool {
        let wanted = if record.key.tombstone { self.deletions } else { self.puts };
        wanted && Interval::new(&self.key, &self.range_end).contains(record.kv.key)
    }
}

impl Served {
    /// The oldest revision that a watch can start at, if `from` is older.
    pub fn compacted(&self, from: i64) -> Option<i64> {
        let oldest = self.read(|state| Ok(state.compact_revision())).ok()?;
        (from < oldest).then_some(oldest)
    }

    /// Reads the next events of a watch from revision `from` on. The events of one revision are never divided.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn events(&self, watched: &Watched, from: i64) -> Result<Batch, Error> {
        self.read(|state| State { last: self.last_in_file(watched), ..state }.events(watched, from))
    }

    /// The last revision that a watch can receive now. If an earlier revision is served, watches go on through the rest of the
    /// file. A cache must agree with reads, so its watch does not.
    pub fn last_for(&self, watched: &Watched) -> i64 {
        self.last_in_file(watched).max(self.revision())
    }

    fn last_in_file(&self, watched: &Watched) -> i64 {
        if watched.is_cache { self.shown } else { self.versions.revision() }
    }
}

impl<'s> State<'s> {
    fn events(&self, watched: &Watched, from: i64) -> Result<Batch, Error> {
        let in_file = self.served.versions.changes(self.served.keys()?, from);
        let in_file =
            in_file.take_while(|one| !matches!(one, Ok(one) if one.key.revision.main > self.last));
        let since = self.changes.into_iter().flat_map(|changes| changes.since(from).map(Ok));
        let next = self.revision().saturating_add(1);
        let mut batch = Batch { events: Vec::new(), next, is_last: true };
        let (mut revisions, mut bytes, mut last) = (0_usize, 0_usize, from);
        // The records of all events, in order. Reading their values together is much faster if they are compressed.
        let (values, mut records) = (self.served.values(), Vec::new());
        for (read, record) in in_file.chain(since).enumerate() {
            let record = record?;
            let revision = record.key.revision.main;
            let is_enough =
                revisions >= MOST_REVISIONS || bytes >= ENOUGH_BYTES || read >= ENOUGH_RECORDS;
            if revision != last && is_enough {
                (batch.next, batch.is_last) = (revision, false);
                break;
            }
            if !watched.reports(&record) {
                last = revision;
                continue;
            }
            if revision != last || revisions == 0 {
                revisions += 1;
            }
            last = revision;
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
        let prev_kv =
            if watched.previous && !is_new { self.previous(kv.key, revision)? } else { None };
        let (kind, kv) = match record.key.tombstone {
            true => (EventType::Delete, KeyValueRef { mod_revision: revision, ..kv }),
            false => (EventType::Put, kv),
        };
        Ok((kind, kv, prev_kv))
    }

    /// The key as it was before `revision`, unless that is compacted.
    fn previous(&self, key: &[u8], revision: i64) -> Result<Option<KeyValueRef<'s>>, Error> {
        match self.at(revision.saturating_sub(1)) {
            Ok(view) => Ok(view.record(key)?),
            Err(Error::Compacted) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
