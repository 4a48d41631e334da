//! Reads some keys of one backup: through the index of a compressed snapshot, or else from all its records.

use std::{collections::BTreeMap, ops::Range, path::Path};

use super::follow::{Content, Seen, State};
use crate::{
    base::collections::CollectTree,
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

/// An index is only trusted for so many bytes of keys, and as many of values.
const INDEXED_BYTES: u64 = 256 << 20;

/// The keys of a backup.
pub(super) struct Keys<'k> {
    pub sorted: &'k [&'k [u8]],
    /// Reads the last value of some of them.
    pub fetch: &'k dyn Fn(&[&[u8]]) -> Fetched,
}

type Fetched = Result<Vec<Record>, Error>;
/// Keys, each with its object if that is known.
pub(super) type Chosen<'k> = Vec<(&'k [u8], Option<ObjectName>)>;

/// Selects keys in two steps.
pub(super) struct Reader<'r> {
    pub which: &'r Which,
    pub choose: &'r dyn for<'k> Fn(&Keys<'k>) -> Result<Chosen<'k>, Error>,
    pub past: bool,
    pub progress: &'r dyn Progress,
}

impl Reader<'_> {
    pub fn read(
        &self,
        path: &Path,
        reading: &member::Options,
    ) -> Result<Answered<State<Record>>, Error> {
        let indexed = |container: &Container, facts: &Facts, _| Ok(self.by_index(container, facts));
        if !self.past
            && let Some(answered) =
                ask_without_decompressing(path, reading, self.progress, indexed)?
        {
            return Ok(answered);
        }
        ask(path, &reading.with_needed_content(NeededContent::Records), self.progress, |input| {
            self.by_records(input)
        })
    }

    /// Returns `None` for any trouble. Reading all records then gets around it, or names it.
    fn by_index(&self, container: &Container, facts: &Facts) -> Option<State<Record>> {
        let (Which::Key(from) | Which::Prefix(from)) = self.which;
        let (mut places, mut bytes) = (Vec::new(), 0);
        let is_whole = container.keys(from, |entry| {
            let is_wanted = self.which.has(entry.key);
            if is_wanted && is_readable_by_clients(entry.key) {
                places.push((entry.key.to_vec(), entry.record.clone()));
            }
            bytes += (entry.key.len() + size_of::<(Vec<u8>, Range<u64>)>()) as u64;
            is_wanted && bytes <= INDEXED_BYTES
        });
        (is_whole.ok()? && bytes <= INDEXED_BYTES).then_some(())?;
        let fetch = |keys: &[&[u8]]| -> Fetched {
            self.progress.go_on()?;
            let unusable = || mvcc::Error::Value {
                reason: "the key index does not point to the value".into(),
            };
            Ok(indexed(container, &places, keys).ok_or_else(unusable)?)
        };
        let sorted = Vec::from_iter(places.iter().map(|(key, _)| key.as_slice()));
        let chosen = (self.choose)(&Keys { sorted: &sorted, fetch: &fetch }).ok()?;
        let records = fetch(&Vec::from_iter(chosen.iter().map(|(key, _)| *key))).ok()?;
        let mut state = State::new(facts.revision, facts.members.iter().copied().collect_set());
        for ((key, object), record) in chosen.into_iter().zip(records) {
            let writes = vec![(record.mod_revision, Some(record))];
            state.keys.insert(key.into(), Seen { object, writes });
        }
        Some(state)
    }

    fn by_records(&self, input: &Input) -> Result<State<Record>, Error> {
        let space = input.key_space(self.progress)?;
        let all = self.writes(&space)?;
        let complete = |records: &[KeyValueRef<'_>]| -> Fetched {
            Ok(input.values().map_records_with_values(records, self.progress, |kv| {
                Record::from_put(&kv, true)
            })?)
        };
        let of = |key: &[u8]| all.get(key).map_or(&[][..], Vec::as_slice);
        let last_put = |key: &&[u8]| Some(of(key).iter().rfind(|it| !it.key.tombstone)?.kv);
        let fetch = |keys: &[&[u8]]| complete(&Vec::from_iter(keys.iter().filter_map(last_put)));
        let sorted = Vec::from_iter(all.keys().copied().filter(|key| last_put(key).is_some()));
        let chosen = (self.choose)(&Keys { sorted: &sorted, fetch: &fetch })?;
        let records = chosen.iter().flat_map(|(key, _)| of(key)).map(|it| it.kv);
        let mut records = complete(&Vec::from_iter(records))?.into_iter();
        let mut state = State::of(input, space.current_revision())?;
        for (key, object) in chosen {
            let writes = of(key).iter().zip(&mut records);
            let writes = writes
                .map(|(it, record)| (it.key.revision.main, (!it.key.tombstone).then_some(record)));
            state.keys.insert(key.into(), Seen { object, writes: writes.collect() });
        }
        Ok(state)
    }

    /// The last record of each key, and for the past all that a revision still leads to.
    fn writes<'a>(
        &self,
        space: &mvcc::KeySpace<'a>,
    ) -> Result<BTreeMap<&'a [u8], Vec<mvcc::Record<'a>>>, Error> {
        let (mut all, which) = (BTreeMap::<_, Vec<_>>::new(), self.which);
        let is_other =
            |it: &mvcc::Record<'_>| !which.has(it.kv.key) || !is_readable_by_clients(it.kv.key);
        changes(
            space,
            &Span::default(),
            self.progress,
            |records| records.filter(|it| !it.as_ref().is_ok_and(is_other)).collect(),
            |records: Vec<mvcc::Record<'a>>| {
                for record in records {
                    let own = all.entry(record.kv.key).or_insert_with(|| Vec::with_capacity(1));
                    if !self.past || record.key.revision.main <= space.compact_revision() {
                        own.clear();
                    }
                    own.push(record);
                }
                Ok::<_, Error>(())
            },
        )?;
        Ok(all)
    }
}

fn indexed(
    container: &Container,
    places: &[(Vec<u8>, Range<u64>)],
    keys: &[&[u8]],
) -> Option<Vec<Record>> {
    let place = |key: &&[u8]| {
        Some(places[places.binary_search_by_key(key, |(own, _)| own.as_slice()).ok()?].1.clone())
    };
    let ranges: Vec<_> = keys.iter().map(place).collect::<Option<_>>()?;
    let bytes = ranges.iter().fold(0_u64, |sum, it| sum.saturating_add(it.end - it.start));
    (bytes <= INDEXED_BYTES).then_some(())?;
    let found = container.pieces(&ranges, |record| {
        KeyValueRef::decode(record).ok().map(|kv| (kv.key.to_vec(), Record::from_put(&kv, true)))
    });
    let found = found.ok()??.into_iter().zip(keys);
    found.map(|((own, record), key)| (own == *key).then_some(record)).collect()
}

impl Content for Record {
    fn is_encrypted(&self) -> bool {
        Encrypted::parse(value(self)).is_some()
    }
}

/// The value of a record that a [`Reader`] has read.
pub(super) fn value(record: &Record) -> &[u8] {
    record.value.as_deref().expect("a reader keeps every value")
}
