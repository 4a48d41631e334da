//! Finds the entry of a member's WAL that deleted a key. The WAL reaches further back than the history.

use std::path::Path;

use crate::{
    base::progress::Progress,
    error::Error,
    formats::pb::requestpb::KeyWrite,
    input::clock::{Bounds, Processes, writes},
    input::member::{Options, Unpack, WalFacts},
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
        let Some((report, files)) = input.report().zip(input.raft_files()) else { return Ok(None) };
        let log = files.log();
        let (entries, mut last) = (log.unbroken_to(report.applied_to()), None);
        // Other keys have times that hold for this entry too.
        let times = writes::read(
            &entries,
            &Processes::of_log(&log),
            progress,
            |_| true,
            |key, ended| {
                if let Some(index) =
                    ended.deleted_by.filter(|_| ended.put.is_some() && which.has(&key))
                {
                    last = Some((index, key));
                }
            },
        )?;
        let Some((index, key)) = last else { return Ok(None) };
        let request = entries
            .iter()
            .find(|logged| logged.entry.index == index)
            .and_then(|logged| logged.request());
        let prefix =
            request.iter().flat_map(|request| request.writes()).find_map(|write| match write {
                KeyWrite::Delete(range)
                    if key.starts_with(&range.key) && is_prefix(&range.key, &range.range_end) =>
                {
                    Some(Which::Prefix(range.key.clone()))
                }
                _ => None,
            });
        let is_replayable = input.wal().is_some_and(WalFacts::is_complete);
        Ok(Some(Deletion {
            index,
            written: times.written(index),
            keys: prefix.unwrap_or_else(|| which.clone()),
            is_replayable,
        }))
    });
    Ok(found?.answer)
}

fn is_prefix(key: &[u8], end: &[u8]) -> bool {
    key.split_last().zip(end.split_last()).is_some_and(|((last, own), (next, other))| {
        own == other && last.checked_add(1) == Some(*next)
    })
}
