//! Reads some keys of one backup: through the index of a compressed snapshot, or else from all its
//! records.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::Path,
};

use super::follow::{BackupState, Content, KeyWrites};
use crate::{
    base::progress::Progress,
    error::Error,
    formats::pb::wire::KeyValueRef,
    input::container::{Container, Facts},
    input::member::{self, NeededContent},
    jobs::{
        Answered, Input, Record, ask, ask_without_decompressing, keys::Which,
        kube_history::ObjectName,
    },
    keyspace::mvcc::{
        self, is_readable_by_clients,
        log::{Span, changes},
    },
    kubernetes::kube::Encrypted,
};

/// Maximum number of bytes of keys, and again of values, that are read through the key index.
const MAX_INDEXED_BYTES: u64 = 256 << 20;

/// The keys of a backup.
pub(super) struct BackupKeys<'k> {
    /// The keys in ascending order.
    pub sorted: &'k [&'k [u8]],
    /// Reads the last value of each of the given keys.
    pub fetch: &'k dyn Fn(&[&[u8]]) -> Fetched,
}

type Fetched = Result<Vec<Record>, Error>;
/// Keys, each with its object if that is known.
pub(super) type ChosenKeys<'k> = Vec<(&'k [u8], Option<ObjectName>)>;

/// Reads keys from a backup. It first lists the keys that `which` selects, then lets `choose` pick
/// those whose values are read.
pub(super) struct KeyReader<'r> {
    pub which: &'r Which,
    pub choose: &'r dyn for<'k> Fn(&BackupKeys<'k>) -> Result<ChosenKeys<'k>, Error>,
    /// Whether to read the earlier revisions of each key too.
    pub past: bool,
    pub progress: &'r dyn Progress,
}

impl KeyReader<'_> {
    /// Reads the chosen keys of the backup at `path`. The key index of a compressed snapshot is
    /// tried first, unless earlier revisions are needed.
    pub fn read(
        &self,
        path: &Path,
        reading: &member::Options,
    ) -> Result<Answered<BackupState<Record>>, Error> {
        let try_index =
            |container: &Container, facts: &Facts, _| Ok(self.read_by_index(container, facts));
        if !self.past
            && let Some(answered) =
                ask_without_decompressing(path, reading, self.progress, try_index)?
        {
            return Ok(answered);
        }
        ask(
            path,
            &reading.with_needed_content(NeededContent::Records).accepting_loss(),
            self.progress,
            |input| self.read_by_scan(input),
        )
    }

    /// Reads the chosen keys through the key index of a compressed snapshot. Returns `None` on any
    /// failure: the scan of all records then either succeeds or reports the cause.
    fn read_by_index(&self, container: &Container, facts: &Facts) -> Option<BackupState<Record>> {
        let (Which::Key(first_key) | Which::Prefix(first_key)) = self.which;
        let (mut record_ranges, mut bytes) = (Vec::new(), 0);
        let is_index_intact = container.keys(first_key, |entry| {
            let is_wanted = self.which.has(entry.key);
            if is_wanted && is_readable_by_clients(entry.key) {
                record_ranges.push((entry.key.to_vec(), entry.record.clone()));
            }
            bytes += (entry.key.len() + size_of::<(Vec<u8>, Range<u64>)>()) as u64;
            is_wanted && bytes <= MAX_INDEXED_BYTES
        });
        (is_index_intact.ok()? && bytes <= MAX_INDEXED_BYTES).then_some(())?;

        let fetch = |keys: &[&[u8]]| -> Fetched {
            self.progress.go_on()?;
            let unusable = || mvcc::Error::Value {
                reason: "the key index does not point to the value".into(),
            };
            Ok(fetch_indexed(container, &record_ranges, keys).ok_or_else(unusable)?)
        };
        let sorted = Vec::from_iter(record_ranges.iter().map(|(key, _)| key.as_slice()));
        let chosen = (self.choose)(&BackupKeys { sorted: &sorted, fetch: &fetch }).ok()?;
        let records = fetch(&Vec::from_iter(chosen.iter().map(|(key, _)| *key))).ok()?;

        let mut state = BackupState::new(
            facts.revision,
            facts.members.iter().copied().collect::<BTreeSet<_>>(),
        );
        for ((key, object), record) in chosen.into_iter().zip(records) {
            let writes = vec![(record.mod_revision, Some(record))];
            state.keys.insert(key.into(), KeyWrites { object, writes });
        }
        Some(state)
    }

    /// Reads the chosen keys by a scan of all records. Deleted keys are included if a put of them
    /// is kept.
    fn read_by_scan(&self, input: &Input) -> Result<BackupState<Record>, Error> {
        let space = input.key_space(self.progress)?;
        let records_by_key = self.scan_records(&space)?;
        let with_values = |records: &[KeyValueRef<'_>]| -> Fetched {
            Ok(input.values().map_records_with_values(records, self.progress, |kv| {
                Record::from_put(&kv, true)
            })?)
        };
        let records_of = |key: &[u8]| records_by_key.get(key).map_or(&[][..], Vec::as_slice);
        let last_put = |key: &&[u8]| Some(records_of(key).iter().rfind(|it| !it.key.tombstone)?.kv);

        let fetch = |keys: &[&[u8]]| with_values(&Vec::from_iter(keys.iter().filter_map(last_put)));
        let sorted =
            Vec::from_iter(records_by_key.keys().copied().filter(|key| last_put(key).is_some()));
        let chosen = (self.choose)(&BackupKeys { sorted: &sorted, fetch: &fetch })?;
        let records = chosen.iter().flat_map(|(key, _)| records_of(key)).map(|it| it.kv);
        let mut records = with_values(&Vec::from_iter(records))?.into_iter();

        let mut state = BackupState::of(input, space.current_revision())?;
        for (key, object) in chosen {
            let writes = records_of(key).iter().zip(&mut records);
            let writes = writes.map(|(stored, record)| {
                (stored.key.revision.main, (!stored.key.tombstone).then_some(record))
            });
            state.keys.insert(key.into(), KeyWrites { object, writes: writes.collect() });
        }
        Ok(state)
    }

    /// Returns the last record of each selected key. With `past`, returns all of its records that
    /// can still be read at some revision.
    fn scan_records<'a>(
        &self,
        space: &mvcc::KeySpace<'a>,
    ) -> Result<BTreeMap<&'a [u8], Vec<mvcc::Record<'a>>>, Error> {
        let (mut records_by_key, which) = (BTreeMap::<_, Vec<_>>::new(), self.which);
        let is_unwanted = |record: &mvcc::Record<'_>| {
            !which.has(record.kv.key) || !is_readable_by_clients(record.kv.key)
        };
        changes(
            space,
            &Span::default(),
            self.progress,
            |records| records.filter(|record| !record.as_ref().is_ok_and(is_unwanted)).collect(),
            |records: Vec<mvcc::Record<'a>>| {
                for record in records {
                    let key_records = records_by_key
                        .entry(record.kv.key)
                        .or_insert_with(|| Vec::with_capacity(1));
                    if !self.past || record.key.revision.main <= space.compact_revision() {
                        key_records.clear();
                    }
                    key_records.push(record);
                }
                Ok::<_, Error>(())
            },
        )?;
        Ok(records_by_key)
    }
}

/// Reads the records of `keys` from a compressed snapshot. `record_ranges` is sorted by key.
/// Returns `None` if the records are too large, or if one is unreadable or has another key.
fn fetch_indexed(
    container: &Container,
    record_ranges: &[(Vec<u8>, Range<u64>)],
    keys: &[&[u8]],
) -> Option<Vec<Record>> {
    let range_of = |key: &&[u8]| {
        let index =
            record_ranges.binary_search_by_key(key, |(stored_key, _)| stored_key.as_slice());
        Some(record_ranges[index.ok()?].1.clone())
    };
    let ranges: Vec<_> = keys.iter().map(range_of).collect::<Option<_>>()?;
    let bytes = ranges.iter().fold(0_u64, |sum, it| sum.saturating_add(it.end - it.start));
    (bytes <= MAX_INDEXED_BYTES).then_some(())?;

    let found = container.pieces(&ranges, |record| {
        KeyValueRef::decode(record).ok().map(|kv| (kv.key.to_vec(), Record::from_put(&kv, true)))
    });
    let found = found.ok()??.into_iter().zip(keys);
    found.map(|((stored_key, record), key)| (stored_key == *key).then_some(record)).collect()
}

impl Content for Record {
    fn is_encrypted(&self) -> bool {
        Encrypted::parse(value(self)).is_some()
    }
}

/// Returns the value of a record that a [`KeyReader`] has read.
pub(super) fn value(record: &Record) -> &[u8] {
    record.value.as_deref().expect("a reader keeps every value")
}
