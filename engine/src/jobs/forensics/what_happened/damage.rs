//! Describes the damage of an input, with the keys that it affects.

use std::collections::BTreeSet;

use super::{EventKind, history::Change};
use crate::{
    base::{
        finding::{Finding, Severity},
        limits::Limits,
        progress::Progress,
    },
    error::Error,
    formats::bolt::Bucket,
    input::member,
    jobs::{Input, StateRead, backup::verify::run_checks_after_db},
    keyspace::{
        mvcc::{KeyName, Record},
        schema::{Store, bucket},
        snapshot::{Image, Verification},
    },
};

const MAX_LISTED_KEYS: usize = 10;
const MAX_FINDING_BYTES: usize = 300;

/// Finds the changes whose records a damaged db should have, but cannot give.
pub(super) struct AffectedKeys<'a> {
    damaged: Option<Bucket<'a>>,
    /// The last entry that the damaged db has applied.
    last_index: u64,
    compact_revision: i64,
    /// The keys with such a record after the compaction.
    since_compaction: BTreeSet<&'a [u8]>,
    /// The keys whose last record before the compaction is such a record.
    at_compaction: BTreeSet<&'a [u8]>,
}

impl<'a> AffectedKeys<'a> {
    pub fn new(input: &'a Input, compact_revision: i64) -> Self {
        let db = input.db_before_rebuild().map(|file| Image::of_member(file).db(Limits::default()));
        let store = db.and_then(Result::ok).map(Store::new);
        let last_index = input.meta_on_disk().and_then(|meta| meta.consistent_index);
        Self {
            damaged: store.and_then(|store| store.bucket(bucket::KEY).ok()?),
            last_index: last_index.unwrap_or_default(),
            compact_revision,
            since_compaction: BTreeSet::new(),
            at_compaction: BTreeSet::new(),
        }
    }

    pub fn add(&mut self, change: &Change<'a>) {
        let Some((damaged, revision)) = self.damaged.as_ref().zip(change.revision()) else {
            return;
        };
        let record = change.record();
        let is_compacted = revision <= self.compact_revision;
        if is_compacted {
            self.at_compaction.remove(change.key());
        }
        let is_expected = change.is_proven()
            && record.key.revision.sub >= 0
            && change.index.is_some_and(|index| index <= self.last_index)
            && !(is_compacted && change.is_deletion());
        let is_stored = || {
            let item = damaged.item(&record.key.encode()).ok().flatten();
            let stored = item.and_then(|item| Record::decode(&item).ok());
            stored.is_some_and(|it| (it.kv.key, it.kv.value) == (change.key(), change.value()))
        };
        if is_expected && !is_stored() {
            let keys =
                if is_compacted { &mut self.at_compaction } else { &mut self.since_compaction };
            keys.insert(change.key());
        }
    }

    /// Adds keys whose records are readable, but wrong.
    pub fn extend(&mut self, keys: &'a BTreeSet<Vec<u8>>) {
        self.since_compaction.extend(keys.iter().map(Vec::as_slice));
    }

    /// Returns the number of affected keys, and the first of them.
    pub fn finish(&self) -> (u64, Vec<KeyName>) {
        let keys = || self.since_compaction.union(&self.at_compaction);
        (keys().count() as u64, keys().take(MAX_LISTED_KEYS).map(|key| (*key).into()).collect())
    }
}

/// Returns the damage that a verification finds in the other files of a member whose db is intact.
pub(super) fn damage_beside_db(
    input: &Input,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Error> {
    if input.member_files().is_none() || input.is_salvaged() || input.is_backup_series() {
        return Ok(Vec::new());
    }
    let mut findings =
        run_checks_after_db(input, Verification::default(), reading, progress)?.findings;
    findings.retain(|finding| finding.severity == Severity::Damage);
    Ok(findings)
}

/// Returns the damage of an input that was read as `state`, if it has any.
pub(super) fn damage_of(
    state: &StateRead,
    (affected_keys, keys): (u64, Vec<KeyName>),
) -> Option<EventKind> {
    if state.integrity().is_intact() {
        return None;
    }
    let findings = state.counted_findings().filter(|finding| finding.counts(&[]));
    let first = findings.min_by_key(|finding| finding.severity != Severity::Damage);
    let mut finding = first.map(Finding::message_for_people).unwrap_or_default();
    // A long list of keys would push other events off the screen, and `verify` prints it.
    if let Some(start_of_list) = finding.find(": ").filter(|_| finding.len() > MAX_FINDING_BYTES) {
        finding.truncate(start_of_list);
    }
    Some(EventKind::Damage { finding, affected_keys, keys })
}
