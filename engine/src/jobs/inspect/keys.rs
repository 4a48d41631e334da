//! The keys that exist at a revision, and their values.

use std::{io, path::Path};

use serde::Serialize;

use crate::{
    base::parallel,
    base::progress::Progress,
    error::{Cause, Error},
    formats::pb::wire::KeyValueRef,
    input::container::{Container, Facts},
    input::member::{self, Unpack},
    jobs::{
        Answered, Input, Long, Sink, ask, ask_about_few, ask_container, not_negative,
        reading::{
            json::base64,
            past::{Past, db_revision},
            sink::full,
        },
    },
    keyspace::mvcc::View,
};

/// If the keys and values of an answer have more bytes, a compressed snapshot is read by its outline instead of its index.
const INDEXED_BYTES: u64 = 64 << 20;

/// Selects the keys.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// A key, or all keys with a prefix.
    pub which: Which,
    /// The revision to read; 0 is the latest.
    pub revision: i64,
    /// The maximum number of keys; 0 for all.
    pub limit: u64,
    /// Whether to omit values.
    pub keys_only: bool,
    /// Whether to count the keys without listing them.
    pub count_only: bool,
    /// Whether to read one key from the WAL if the revision is compacted. The job fails unless the files prove the answer.
    /// Revisions and the version of the key are 0 if they are not proven.
    pub past: bool,
}

impl Options {
    /// How many keys are listed at most.
    fn listed(&self) -> usize {
        match usize::try_from(self.limit) {
            _ if self.count_only => 0,
            Ok(0) | Err(_) => usize::MAX,
            Ok(limit) => limit,
        }
    }

    fn head(&self, revision: i64, count: usize) -> Head {
        Head { revision, more: !self.count_only && count > self.listed(), count }
    }
}

/// A key, or all keys with a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Which {
    /// One key.
    Key(Vec<u8>),
    /// All keys with this prefix.
    Prefix(Vec<u8>),
}

impl Which {
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(own) => key == own,
            Self::Prefix(prefix) => key.starts_with(prefix),
        }
    }
}

impl Default for Which {
    /// Selects all keys.
    fn default() -> Self {
        Which::Prefix(Vec::new())
    }
}

/// The fields besides the keys in etcdctl's answer to a range request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// The latest revision of the store, whichever revision was requested; 0 if no record of the db can be read.
    pub revision: i64,
    /// Whether the limit cut off some keys.
    pub more: bool,
    /// Number of all matching keys, regardless of the limit.
    pub count: usize,
}

/// A key with its value, as etcdctl prints it: JSON omits zero fields and has bytes in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "base64")]
    pub key: Vec<u8>,
    /// Revision that created the key.
    #[serde(skip_serializing_if = "is_zero")]
    pub create_revision: i64,
    /// Revision of the last write.
    #[serde(skip_serializing_if = "is_zero")]
    pub mod_revision: i64,
    /// Number of writes since the key was created.
    #[serde(skip_serializing_if = "is_zero")]
    pub version: i64,
    /// The value; empty if values are omitted.
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "base64")]
    pub value: Vec<u8>,
    /// Id of the lease; 0 if the key is not attached to one.
    #[serde(skip_serializing_if = "is_zero")]
    pub lease: i64,
    /// Length of the value in bytes, even if values are omitted.
    #[serde(skip)]
    pub value_bytes: usize,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_zero(value: &i64) -> bool {
    *value == 0
}

/// Lists keys in order. Calls `begin` to create a sink, and `render` to convert each key for it.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, the revision is compacted or in the future, or the sink
/// fails.
pub fn keys<T, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(KeyValue) -> T,
    begin: impl Fn(&Head) -> S,
) -> Result<Answered<Long<Head, S>>, Error> {
    not_negative(options.revision)?;
    let indexed = ask_container(path, &options.reading, progress, |container, facts, _| {
        by_index(container, facts, options)
    })?;
    if let Some(Answered { answer: (head, found), committed, state }) = indexed {
        let mut sink = begin(&head);
        found.into_iter().try_for_each(|kv| sink.push(render(kv))).map_err(full)?;
        return Ok(Answered { answer: Long { head, sink }, committed, state });
    }
    let question = |input: &Input| {
        let mut sink = None;
        let head = list(input, options, progress, &mut |head, kv| {
            sink.get_or_insert_with(|| begin(head)).push(render(kv)).map_err(full)
        })?;
        Ok(Long { sink: sink.unwrap_or_else(|| begin(&head)), head })
    };
    let reading = options.reading.at_revision(options.revision).needing(Unpack::Records);
    match options.which {
        Which::Prefix(_) if options.past => Err(Cause::Option(
            "past versions can only be read for one key, not for a prefix".into(),
        )
        .into()),
        // If the key is absent, a damaged record may have hidden it, so all records must be verified.
        Which::Key(_) if !options.past => {
            let is_absent = |answer: &Long<Head, S>| answer.head.count == 0;
            ask_about_few(path, &reading, progress, question, is_absent)
        }
        _ => ask(path, &reading, progress, question),
    }
}

/// Reads only the chunks that hold the keys. Returns `None` if the index cannot answer: the revision is an earlier one,
/// the answer is too long, or a part that it needs is damaged.
fn by_index(
    container: &Container,
    facts: &Facts,
    options: &Options,
) -> io::Result<Option<(Head, Vec<KeyValue>)>> {
    if ![0, facts.revision].contains(&options.revision) {
        return Ok(None);
    }
    let (Which::Key(from) | Which::Prefix(from)) = &options.which;
    let is_wanted = |key: &[u8]| options.which.has(key);
    let (mut records, mut count, mut bytes) = (Vec::new(), 0, 0_u64);
    let is_whole = container.keys(from, |entry| {
        if !is_wanted(entry.key) {
            return false;
        }
        count += 1;
        if count <= options.listed() {
            let whole = entry.record.end - entry.record.start;
            let kept = if options.keys_only && whole <= INDEXED_BYTES {
                entry.key.len() as u64
            } else {
                whole
            };
            bytes = bytes.saturating_add(kept).saturating_add(size_of::<KeyValue>() as u64);
            records.push(entry.record.clone());
        }
        bytes <= INDEXED_BYTES
    })?;
    if !is_whole || bytes > INDEXED_BYTES {
        return Ok(None);
    }
    let found = container.pieces(&records, |record| {
        let kv = KeyValueRef::decode(record).ok().filter(|kv| is_wanted(kv.key))?;
        Some(KeyValue::of(&kv, !options.keys_only))
    })?;
    Ok(found.map(|found| (options.head(facts.revision, count), found)))
}

/// Number of keys whose records are looked up in parallel.
const LOOKUPS: usize = 1024;

/// Calls `each` for the selected keys, in order.
fn list(
    input: &Input,
    options: &Options,
    progress: &dyn Progress,
    each: &mut dyn FnMut(&Head, KeyValue) -> Result<(), Error>,
) -> Result<Head, Error> {
    let space = input.key_space(progress)?;
    let in_db = db_revision(input, &space, options.revision, options.past)?;
    let view = View::at(&space, Some(in_db), progress)?;
    let newest = if input.is_wal_only() { 0 } else { space.current_revision() };
    if let Which::Key(key) = &options.which
        && ![0, in_db].contains(&options.revision)
    {
        let past = Past::read(input, &space, &|one| one == key, progress)?;
        let stored = if options.revision < in_db { view.get(key)? } else { None };
        let found = past.value_at(key, options.revision, stored)?;
        let head = options.head(newest, usize::from(found.is_some()));
        for record in found.iter().take(options.listed()) {
            each(&head, KeyValue::of(&record.kv, !options.keys_only))?;
        }
        return Ok(head);
    }
    let one;
    let keys = match &options.which {
        Which::Key(key) => {
            one = view.get(key)?.map(|record| record.kv.key);
            one.as_slice()
        }
        Which::Prefix(prefix) => view.keys(prefix),
    };
    let head = options.head(newest, keys.len());
    let values = input.values();
    let records = keys[..keys.len().min(options.listed())]
        .chunks(LOOKUPS)
        .flat_map(|keys| parallel::filter_map(keys, |key| view.get(key).transpose()));
    let records = records.map(|record| record.map(|record| record.kv));
    let mut push = |kv| each(&head, kv);
    if options.keys_only {
        for kv in records {
            let kv = kv?;
            push(KeyValue { value_bytes: values.len_bytes(kv.value), ..KeyValue::of(&kv, false) })?;
        }
    } else {
        for batch in values.batches(records, |kv| kv.key.len() + values.len_bytes(kv.value)) {
            let found = values.records(&batch?, progress, |kv| KeyValue::of(&kv, true))?;
            found.into_iter().try_for_each(&mut push)?;
        }
    }
    Ok(head)
}

impl KeyValue {
    fn of(kv: &KeyValueRef<'_>, value: bool) -> Self {
        Self {
            key: kv.key.to_vec(),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            value: if value { kv.value.to_vec() } else { Vec::new() },
            lease: kv.lease,
            value_bytes: kv.value.len(),
        }
    }
}
