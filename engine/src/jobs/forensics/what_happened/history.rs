//! Presents the changes that `log --past` lists, with what the detectors need to know about each.

use super::{Span, file_times::FileTimes, keys::ObjectName};
#[cfg(feature = "kube")]
use crate::kubernetes::kube::{ObjectKey, Prefixes, default_prefix};
use crate::{
    base::progress::Progress,
    error::Error,
    input::clock::{Bounds, Clock},
    jobs::{
        Input,
        reading::past::{ChangeMerger, MergedChange, WalHistory},
    },
    keyspace::mvcc::{self, KeySpace, Record, is_readable_by_clients, log::changes},
};

/// A place in the history.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    /// The revision that was created here, if that is proven.
    pub revision: Option<i64>,
    /// The newest revision that is known to exist here.
    pub reached: i64,
    pub index: Option<u64>,
    pub written: Bounds,
}

impl Span {
    pub(super) fn between(first: Position, last: Position) -> Self {
        Self {
            first_revision: first.revision,
            last_revision: last.revision,
            first_entry: first.index,
            last_entry: last.index,
            time: Bounds {
                not_before: first.written.not_before,
                not_after: last.written.not_after,
            },
        }
    }
}

/// A put or a deletion of one key.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    merged: MergedChange<'a, 'a>,
    /// Counts the requests that change keys, from 1. It is the clock of the detectors.
    pub request: u64,
    /// Whether it only shows the state at the beginning of the history, or after a gap: it has
    /// survived a compaction, or a restore has brought it back.
    pub is_baseline: bool,
    pub reached: i64,
    pub index: Option<u64>,
    pub user: Option<&'a [u8]>,
    pub ends_lease: bool,
    pub object: Option<ObjectName<'a>>,
}

impl<'a> Change<'a> {
    pub fn record(&self) -> &Record<'a> {
        &self.merged.record
    }

    pub fn key(&self) -> &'a [u8] {
        self.merged.record.kv.key
    }

    pub fn value(&self) -> &'a [u8] {
        self.merged.record.kv.value
    }

    pub fn is_deletion(&self) -> bool {
        self.merged.record.key.tombstone
    }

    pub fn is_proven(&self) -> bool {
        self.merged.certainly_took_effect()
    }

    pub fn revision(&self) -> Option<i64> {
        Some(self.merged.record.key.revision.main).filter(|revision| *revision > 0)
    }

    /// The end of the range, if this stands for the unknown keys of a range deletion.
    pub fn range_end(&self) -> Option<&'a [u8]> {
        Some(self.merged.wal_only_details()?.range_end).filter(|end| !end.is_empty())
    }

    pub fn is_only_in_wal(&self) -> bool {
        !self.merged.is_in_db
    }

    /// Whether a running Kubernetes cluster makes this change all the time.
    pub fn is_background(&self) -> bool {
        self.object.map_or_else(|| self.key() == b"compact_rev_key", |it| it.is_background())
    }
}

/// The history of one input, which can be read several times.
pub(super) struct History<'a> {
    pub input: &'a Input,
    pub space: &'a KeySpace<'a>,
    pub clock: &'a Clock,
    pub past: &'a WalHistory<'a>,
    pub file_times: &'a FileTimes,
    pub progress: &'a dyn Progress,
}

impl<'a> History<'a> {
    /// Passes all changes to `take` in order, and returns the revisions to which restores have
    /// bumped the history.
    pub fn each_change(&self, take: &mut dyn FnMut(&Change<'a>)) -> Result<Vec<i64>, Error> {
        let mut reader = ChangeReader { history: self, state: ReaderState::default() };
        let mut merger = ChangeMerger::new(self.past);
        let mut pass_on = |batch: Vec<MergedChange<'a, 'a>>| {
            batch.into_iter().filter_map(|merged| reader.read(merged)).for_each(|it| take(&it));
        };
        changes(
            self.space,
            &mvcc::log::Span::default(),
            self.progress,
            |records| records.collect(),
            |records: Vec<Record<'a>>| {
                pass_on(merger.interleave_with(records));
                Ok::<_, Error>(())
            },
        )?;
        pass_on(merger.remaining_wal_changes());
        Ok(reader.state.bumps)
    }

    /// Whether the WAL has the first entries of a new cluster. It may lack later ones.
    pub fn begins_with_bootstrap(&self) -> bool {
        self.input.wal().is_some_and(|wal| {
            wal.first_index == Some(1)
                && wal.restored.is_none()
                && !wal.was_recreated_for_existing_db
        })
    }

    pub fn position_of(&self, change: &Change<'_>) -> Position {
        let Change { reached, index, .. } = *change;
        let written = change.merged.write_time_bounds(|revision| self.clock.written(revision));
        let written = self.file_times.narrow(index, written);
        Position { revision: change.revision(), reached, index, written }
    }
}

struct ChangeReader<'h, 'a> {
    history: &'h History<'a>,
    state: ReaderState,
}

#[derive(Default)]
struct ReaderState {
    requests: u64,
    /// The revision of the last request, or else its raft index.
    last_request: (i64, Option<u64>),
    reached: i64,
    bumps: Vec<i64>,
    #[cfg(feature = "kube")]
    prefixes: Prefixes,
}

impl<'a> ChangeReader<'_, 'a> {
    fn read(&mut self, merged: MergedChange<'a, 'a>) -> Option<Change<'a>> {
        let (History { input, space, past, .. }, state) = (self.history, &mut self.state);
        let (key, revision) = (merged.record.kv.key, merged.record.key.revision.main);
        state.reached = state.reached.max(revision);
        if merged.is_in_db && !is_readable_by_clients(key) {
            state.bumps.push(revision);
            return None;
        }

        let origin = past.origin_of(input, &merged);
        let is_left_by_compaction =
            merged.is_in_db && merged.wal_details.is_none() && revision <= space.compact_revision();
        let is_baseline = is_left_by_compaction || state.bumps.last() == Some(&revision);
        let request = (revision, origin.index.filter(|_| revision == 0));
        if !is_baseline && request != state.last_request {
            (state.requests, state.last_request) = (state.requests + 1, request);
        }
        Some(Change {
            merged,
            request: state.requests,
            is_baseline,
            reached: state.reached,
            index: origin.index,
            user: origin.user,
            ends_lease: origin.revokes_lease,
            object: state.object_of(key),
        })
    }
}

impl ReaderState {
    /// Parses `key` if it lies below the prefix of an API server. These prefixes are found on the
    /// way, because an API server creates the namespace `default` at its first start.
    #[cfg(feature = "kube")]
    fn object_of<'k>(&mut self, key: &'k [u8]) -> Option<ObjectName<'k>> {
        let object: ObjectKey<'k> = self.prefixes.parse(key).or_else(|| {
            match default_prefix(key) {
                Some(prefix) => self.prefixes.add(&prefix),
                None if key.ends_with(b"/namespaces/default") => {
                    self.prefixes.add_clusters([key]);
                }
                None => return None,
            }
            self.prefixes.parse(key)
        })?;
        let ObjectKey { group, resource, namespace, name } = object;
        let namespace = if object.is_namespace() { name } else { namespace };
        Some(ObjectName { group, resource, namespace, name })
    }

    #[cfg(not(feature = "kube"))]
    fn object_of<'k>(&mut self, _: &'k [u8]) -> Option<ObjectName<'k>> {
        None
    }
}
