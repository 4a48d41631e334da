//! Finds the entry of a member's WAL that deleted a key. The WAL reaches further back than the
//! history.

use std::{collections::HashSet, path::Path};

use rayon::prelude::*;

use crate::{
    base::progress::Progress,
    error::Error,
    input::clock::Bounds,
    input::member::{NeededContent, Opened, Options, WalFacts},
    input::replay::kv::Interval,
    input::wal_changes::{EffectOnKeys, Outcome, WalChanges, Write, WriteKind, operations},
    jobs::{ask, keys::Which},
    keyspace::snapshot::Depth,
};

/// A deletion of keys in the WAL.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deletion {
    /// Raft index of the entry.
    pub index: u64,
    /// When the entry was written.
    pub written: Bounds,
    /// The prefix that the entry deleted, or else the keys that were asked for.
    pub keys: Which,
    /// Whether the WAL has all entries since the first, and so gives the exact state before this
    /// one.
    pub is_replayable: bool,
    /// Whether the files prove that the entry deleted one of the keys. Otherwise etcd may have
    /// refused it, or found no such key.
    pub is_proven: bool,
    /// Whether the WAL still has the value of a deleted key.
    pub has_values: bool,
    /// Whether a later entry may have written the deleted key again.
    pub is_put_again: bool,
    /// For a prefix, the deletions that end with this entry.
    pub run: Option<DeletionRun>,
}

/// The last deletions below a prefix, with no put below that prefix between them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletionRun {
    /// Raft index of the first deletion.
    pub first_index: u64,
    /// Number of keys that these entries are known to have deleted.
    pub keys: u64,
    /// How many of these keys have no value in the WAL.
    pub keys_without_value: u64,
    /// Number of other keys below the prefix that earlier entries deleted, and that are still
    /// absent.
    pub earlier_keys: u64,
}

impl DeletionRun {
    /// Describes the deletions below `prefix` from the last put below it up to the entry
    /// `last_index`.
    fn ending_at(last_index: u64, prefix: &[u8], wal: &WalChanges<'_>) -> Self {
        let is_put = |write: &Write<'_>| {
            write.kind == WriteKind::Put
                && write.effect != EffectOnKeys::Unchanged
                && write.key.starts_with(prefix)
        };
        let last_put = wal.requests().rfind(|request| {
            request.index < last_index
                && request.outcome != Outcome::Overruled
                && request.writes.iter().any(is_put)
        });
        let last_put_index = last_put.map_or(0, |request| request.index);

        let mut first_index = last_index;
        let mut in_run = HashSet::new();
        let mut with_value = HashSet::new();
        let mut earlier = HashSet::new();
        for deleted in wal.deleted_keys().iter().filter(|deleted| deleted.key.starts_with(prefix)) {
            let Some(index) = deleted.deleted_by.filter(|index| *index <= last_index) else {
                continue;
            };
            if index > last_put_index {
                first_index = first_index.min(index);
                in_run.insert(deleted.key);
                with_value.extend(deleted.value.map(|_| deleted.key));
            } else if !deleted.is_put_again {
                earlier.insert(deleted.key);
            }
        }

        Self {
            first_index,
            keys: in_run.len() as u64,
            keys_without_value: in_run.difference(&with_value).count() as u64,
            earlier_keys: earlier.difference(&in_run).count() as u64,
        }
    }
}

/// Finds the last deletion of one of the keys.
///
/// # Errors
/// If the input cannot be read.
pub fn deletion(
    path: &Path,
    which: &Which,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Option<Deletion>, Error> {
    let reading =
        Options { depth: Depth::Small, ..reading.with_needed_content(NeededContent::Records) };
    let found = ask(path, &reading.without_hash_check().accepting_loss(), progress, |input| {
        let Some(report) = input.wal_replay() else { return Ok(None) };
        if !wal_mentions_keys(input, which) {
            return Ok(None);
        }

        let wal = WalChanges::read(input, progress)?;
        let is_replayable = input.wal().is_some_and(WalFacts::can_rebuild_db);
        let last = wal.deleted_keys().iter().rev().find_map(|deleted| {
            let index = deleted.deleted_by.filter(|index| *index <= report.applied_to())?;
            which.has(deleted.key).then_some((index, deleted))
        });
        let Some((index, deleted)) = last else {
            return Ok(possible_deletion(&wal, which, report.applied_to()));
        };

        let key = deleted.key;
        let request =
            wal.requests().rfind(|it| it.index == index && it.outcome != Outcome::Overruled);
        let mut writes = request.iter().flat_map(|request| &request.writes);
        let range =
            writes.find(|it| key.starts_with(it.key) && is_prefix_range(it.key, it.range_end));
        let run = match which {
            Which::Prefix(prefix) => Some(DeletionRun::ending_at(index, prefix, &wal)),
            Which::Key(_) => None,
        };
        let is_one_entry = run.as_ref().is_none_or(|run| run.first_index == index);
        let prefix = range.filter(|_| is_one_entry).map(|range| Which::Prefix(range.key.to_vec()));
        let has_values = match &run {
            Some(run) => run.keys_without_value < run.keys,
            None => deleted.value.is_some(),
        };
        Ok(Some(Deletion {
            index,
            written: wal.write_time_bounds(index),
            keys: prefix.unwrap_or_else(|| which.clone()),
            is_replayable,
            is_proven: deleted.is_proven,
            has_values,
            is_put_again: deleted.is_put_again,
            run,
        }))
    });
    Ok(found?.answer)
}

/// Finds the last request that may have deleted keys which are older than the WAL.
fn possible_deletion(wal: &WalChanges<'_>, which: &Which, last_index: u64) -> Option<Deletion> {
    let may_delete = |write: &Write<'_>| {
        let is_uncertain = match write.kind {
            WriteKind::Delete => write.effect == EffectOnKeys::Unknown,
            WriteKind::DeleteRange => write.may_remove_others,
            WriteKind::Put | WriteKind::RevokeLease => false,
        };
        is_uncertain && overlaps(which, write.key, write.range_end)
    };
    let request = wal.requests().rfind(|request| {
        request.index <= last_index
            && request.outcome != Outcome::Overruled
            && request.writes.iter().any(may_delete)
    })?;

    Some(Deletion {
        index: request.index,
        written: request.write_time_bounds,
        keys: which.clone(),
        is_replayable: false,
        is_proven: false,
        has_values: false,
        is_put_again: false,
        run: None,
    })
}

/// Returns whether any request in the WAL writes one of the keys. This is much faster than
/// inferring the outcomes of the requests.
fn wal_mentions_keys(input: &Opened, which: &Which) -> bool {
    let Some(files) = input.as_originally_opened().raft_files() else { return false };
    files.as_log().entries.par_iter().any(|logged| {
        let mut writes = operations(&logged.entry).into_iter();
        writes.any(|it| it.kind != WriteKind::RevokeLease && overlaps(which, it.key, it.range_end))
    })
}

/// Returns whether the range from `key` to `range_end` has one of the keys that `which` selects.
fn overlaps(which: &Which, key: &[u8], range_end: &[u8]) -> bool {
    let (Which::Key(first) | Which::Prefix(first)) = which;
    which.has(key) || Interval::new(key, range_end).contains(first)
}

/// Returns whether `end` is `key` with its last byte incremented, which is how etcd's clients
/// request a prefix.
fn is_prefix_range(key: &[u8], end: &[u8]) -> bool {
    key.split_last().zip(end.split_last()).is_some_and(|((last, key_head), (next, end_head))| {
        key_head == end_head && last.checked_add(1) == Some(*next)
    })
}
