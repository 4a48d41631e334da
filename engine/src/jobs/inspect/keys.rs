//! Lists the keys that exist at a revision, and their values.

use std::{collections::HashSet, io, path::Path};

pub use crate::jobs::reading::key_value::KeyValue;
use crate::{
    base::progress::Progress,
    error::{Cause, Error},
    formats::pb::wire::KeyValueRef,
    input::container::{Container, Facts},
    input::member::{self, NeededContent, Proof},
    jobs::{
        Answered, Input, Long, Sink, ask, ask_about_few, ask_without_decompressing, at,
        reading::{
            index::{IndexScope, KeyRange},
            key_value::{copy_batch, copy_without_value},
            past::{WalHistory, nearest_db_revision},
            sink::sink_error,
        },
        require_non_negative_revision,
    },
};

/// Maximum size of the keys and values in an answer from the key index of a compressed snapshot. A
/// larger answer is read by a scan of the whole snapshot.
const MAX_INDEXED_BYTES: u64 = 64 << 20;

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
    /// Whether to read one key from the WAL if the revision is compacted. The job fails unless the
    /// files prove the answer. Revisions and the version of the key are 0 if they are not proven.
    pub past: bool,
}

impl Options {
    /// Returns the maximum number of keys to list.
    fn max_listed(&self) -> usize {
        match usize::try_from(self.limit) {
            _ if self.count_only => 0,
            Ok(0) | Err(_) => usize::MAX,
            Ok(limit) => limit,
        }
    }

    fn head(&self, revision: i64, count: usize) -> Head {
        Head { revision, more: !self.count_only && count > self.max_listed(), count }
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
    /// Returns whether `key` is selected.
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(selected) => key == selected,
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
    /// The latest revision of the store, whichever revision was requested; 0 if no record of the db
    /// can be read.
    pub revision: i64,
    /// Whether the limit cut off some keys.
    pub more: bool,
    /// Number of all matching keys, regardless of the limit.
    pub count: usize,
}

/// Lists keys in order. Calls `begin` to create a sink, and `render` to convert each key for it.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, the revision is compacted or in the
/// future, or the sink fails.
pub fn keys<T, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(KeyValue) -> T,
    begin: impl Fn(&Head) -> S,
) -> Result<Answered<Long<Head, S>>, Error> {
    let (reading, revision) = at::resolve(
        path,
        &options.reading,
        options.revision,
        at::Reach::StateInWal(options.past),
        progress,
    )?;
    let options = &Options { reading, revision, ..options.clone() };
    require_non_negative_revision(options.revision)?;

    // A compressed snapshot may be able to answer from its key index. A `Reader` would have to open
    // and decrypt the file again for this shortcut.
    let indexed = match options.reading.is_open_and_still_compressed(path) || options.past {
        true => None,
        false => {
            ask_without_decompressing(path, &options.reading, progress, |container, facts, _| {
                read_by_index(container, facts, options)
            })?
        }
    };
    if let Some(Answered { answer: (head, found), committed, state }) = indexed {
        let mut sink = begin(&head);
        found.into_iter().try_for_each(|kv| sink.push(render(kv))).map_err(sink_error)?;
        return Ok(Answered { answer: Long { head, sink }, committed, state });
    }

    let question = |input: &Input| {
        input.limit_answer_to(|key| options.which.has(key));
        let mut sink = None;
        let head = list_keys(input, options, progress, &mut |head, kv| {
            sink.get_or_insert_with(|| begin(head)).push(render(kv)).map_err(sink_error)
        })?;
        Ok(Long { sink: sink.unwrap_or_else(|| begin(&head)), head })
    };
    let reading =
        options.reading.at_revision(options.revision).with_needed_content(NeededContent::Records);
    match options.which {
        Which::Prefix(_) if options.past => Err(Cause::Option(
            "past versions can only be read for one key, not for a prefix".into(),
        )
        .into()),
        // If the key is absent, a damaged record may have hidden it, so all records must be
        // verified.
        Which::Key(_) if !options.past => {
            let is_absent = |answer: &Long<Head, S>| answer.head.count == 0;
            ask_about_few(path, &reading, progress, question, is_absent)
        }
        _ => ask(
            path,
            &reading.searching_wal_history_if(options.past && options.revision != 0),
            progress,
            question,
        ),
    }
}

/// Answers from the key index of a compressed snapshot, and reads only the chunks that hold the
/// keys. Returns `None` if the index cannot answer: the revision is an earlier one, the answer is
/// too long, or a part that it needs is damaged.
fn read_by_index(
    container: &Container,
    facts: &Facts,
    options: &Options,
) -> io::Result<Option<(Head, Vec<KeyValue>)>> {
    if ![0, facts.revision].contains(&options.revision) {
        return Ok(None);
    }

    let (Which::Key(first_key) | Which::Prefix(first_key)) = &options.which;
    let is_wanted = |key: &[u8]| options.which.has(key);
    let (mut record_ranges, mut count, mut bytes) = (Vec::new(), 0, 0_u64);
    let is_index_intact = container.keys(first_key, |entry| {
        if !is_wanted(entry.key) {
            return false;
        }
        count += 1;
        if count <= options.max_listed() {
            let record_bytes = entry.record.end - entry.record.start;
            let kept_bytes = if options.keys_only && record_bytes <= MAX_INDEXED_BYTES {
                entry.key.len() as u64
            } else {
                record_bytes
            };
            bytes = bytes.saturating_add(kept_bytes).saturating_add(size_of::<KeyValue>() as u64);
            record_ranges.push(entry.record.clone());
        }
        bytes <= MAX_INDEXED_BYTES
    })?;
    if !is_index_intact || bytes > MAX_INDEXED_BYTES {
        return Ok(None);
    }

    let found = container.pieces(&record_ranges, |record| {
        let kv = KeyValueRef::decode(record).ok().filter(|kv| is_wanted(kv.key))?;
        Some(KeyValue::copy_from(&kv, !options.keys_only))
    })?;
    Ok(found.map(|found| (options.head(facts.revision, count), found)))
}

/// Calls `emit` for the selected keys, in order. A single key is looked up in the WAL if the db
/// cannot be read at the revision, or may have lost the key's record.
fn list_keys(
    input: &Input,
    options: &Options,
    progress: &dyn Progress,
    emit: &mut dyn FnMut(&Head, KeyValue) -> Result<(), Error>,
) -> Result<Head, Error> {
    let space = input.key_space(progress)?;
    let db_revision = nearest_db_revision(input, &space, options.revision, options.past)?;
    let (scope, range) = match &options.which {
        Which::Key(key) => {
            (IndexScope::HistoryOfKey { key, revision: db_revision }, KeyRange::single_key(key))
        }
        Which::Prefix(prefix) => {
            (IndexScope::AllKeys { revision: db_revision }, KeyRange::with_prefix(prefix))
        }
    };
    let index = input.index_for(scope, &options.reading, progress)?;
    let keys = index.at(space.bucket().copied(), db_revision)?;

    let newest = if input.is_wal_only() { 0 } else { space.current_revision() };
    let needs_proof = options.past && input.has_holes() && input.wal().is_some();
    if let Which::Key(key) = &options.which
        && options.revision != 0
        && (options.revision != db_revision || needs_proof)
    {
        let past = WalHistory::read(input, &space, &|candidate| candidate == key, progress)?;
        let stored = if options.revision <= db_revision { keys.get(key)? } else { None };
        let mut stored = stored.filter(|record| input.is_proven_up_to(record, options.revision));
        if let Some(record) = stored.as_mut().filter(|it| input.proof_of(it) != Proof::Proven) {
            (record.kv.version, record.kv.create_revision) = (0, 0);
        }
        let found = past.value_at(key, options.revision, stored)?;
        let head = options.head(newest, usize::from(found.is_some()));
        for record in found.iter().take(options.max_listed()) {
            emit(&head, KeyValue::copy_from(&record.kv, !options.keys_only))?;
        }
        return Ok(head);
    }

    let positions = range.positions_in_index(&keys)?;
    let head = options.head(newest, keys.count(positions.clone()));

    // Salvage may only have assumed the values of some keys. Those keys are marked in the answer.
    let mut assumed_keys = HashSet::new();
    if input.losses().is_some() {
        for record in keys.records(positions.clone()).take(options.max_listed()) {
            let record = record?;
            let is_assumed = input.proof_of(&record) >= Proof::ValueAssumed;
            assumed_keys.extend(is_assumed.then_some(record.kv.key));
        }
    }

    let mut emit = |head: &Head, kv: KeyValue| {
        emit(head, KeyValue { assumed: assumed_keys.contains(kv.key.as_slice()), ..kv })
    };
    let mut records = keys.records(positions).take(options.max_listed());

    let values = input.values();
    if options.keys_only {
        for record in records {
            emit(&head, copy_without_value(record?, values))?;
        }
    } else {
        while let Some(batch) =
            copy_batch(&mut records, values, values.copy_batch_bytes(), progress)?
        {
            batch.into_iter().try_for_each(|kv| emit(&head, kv))?;
        }
    }
    Ok(head)
}
