//! Finds the entry of a member's WAL that deleted a key. The WAL reaches further back than the history.

use std::path::Path;

use crate::{
    base::progress::Progress,
    error::Error,
    input::clock::Bounds,
    input::member::{Options, Unpack, WalFacts},
    input::wal_changes::{Outcome, WalChanges},
    jobs::{ask, keys::Which},
    keyspace::snapshot::Depth,
};

/// A deletion of keys whose values the WAL still has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deletion {
    /// Raft index of the entry.
    pub index: u64,
    /// When it was written.
    pub written: Bounds,
    /// The prefix that the entry deleted, or else the keys that were asked for.
    pub keys: Which,
    /// Whether the WAL has all entries since the first, and so gives the exact state before this one.
    pub is_replayable: bool,
    /// Whether a later entry may have written the deleted key again.
    pub is_put_again: bool,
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
    let reading = Options { depth: Depth::Small, ..reading.needing(Unpack::Records) };
    let found = ask(path, &reading, progress, |input| {
        let Some(report) = input.report() else { return Ok(None) };
        let wal = WalChanges::read(input, progress)?;
        let last = wal.deleted_keys().iter().rev().find_map(|deleted| {
            let index = deleted.deleted_by.filter(|index| *index <= report.applied_to())?;
            (deleted.value.is_some() && which.has(deleted.key)).then_some((index, deleted))
        });
        let Some((index, deleted)) = last else { return Ok(None) };
        let key = deleted.key;
        let request =
            wal.requests().rfind(|it| it.index == index && it.outcome != Outcome::Overruled);
        let mut writes = request.iter().flat_map(|request| &request.writes);
        let range = writes.find(|it| key.starts_with(it.key) && is_prefix(it.key, it.range_end));
        let prefix = range.map(|range| Which::Prefix(range.key.to_vec()));
        let is_replayable = input.wal().is_some_and(WalFacts::is_complete);
        Ok(Some(Deletion {
            index,
            written: wal.written(index),
            keys: prefix.unwrap_or_else(|| which.clone()),
            is_replayable,
            is_put_again: deleted.is_put_again,
        }))
    });
    Ok(found?.answer)
}

fn is_prefix(key: &[u8], end: &[u8]) -> bool {
    key.split_last().zip(end.split_last()).is_some_and(|((last, own), (next, other))| {
        own == other && last.checked_add(1) == Some(*next)
    })
}
