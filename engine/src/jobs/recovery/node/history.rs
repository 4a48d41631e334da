//! The last writes of a node, which a caller can look for in a running cluster.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hasher as _},
    path::Path,
};

use super::{
    Node, OldDir,
    data::{ask_member, glance},
    old_dirs::modified,
    unasked::{is_routine, is_unasked},
};
use crate::{
    base::collections::StableSort,
    base::{progress::Progress, time::Time},
    error::Error,
    formats::pb::{txnpb::Request, wire::EntryRef},
    input::{datadir::MemberFiles, member::Options},
    keyspace::mvcc::{KeySpace, Record},
    keyspace::schema::{MetaRecords, Store},
    recovery::ledger::log_entries::WalEntries,
};

/// How many records and entries are read, and how many of their keys are kept.
const READ: usize = 100_000;
const KEPT: usize = 1000;

/// The last write to one key.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Write {
    /// The key, or the first one of a deleted range.
    pub key: Vec<u8>,
    /// The [`Write::sum`] of its value; `None` for a deletion.
    pub value: Option<u64>,
    /// Its revision, or 0 if it comes from the log.
    pub revision: i64,
    /// The term and the index of its entry, or zeros if it comes from the db.
    pub entry: (u64, u64),
    /// Whether the node knows that a majority has stored it.
    pub is_committed: bool,
    /// Whether it depends on a comparison that only the db could decide.
    pub is_conditional: bool,
    /// Whether Kubernetes writes that key into any empty store.
    pub is_unasked: bool,
}

/// What the files of a node show of its history. The lists have the newest write first, and leave out heartbeats and events.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct History {
    /// The last committed revision, if the db can be read.
    pub revision: Option<i64>,
    /// The writes in that db.
    pub stored: Vec<Write>,
    /// Its oldest record.
    pub first: Option<Write>,
    /// The requests in the log.
    pub logged: Vec<Write>,
    /// The term and the index of the last entry that is known to be committed.
    pub committed: (u64, u64),
    /// The index of the last entry that the db contains.
    pub applied: u64,
    /// The index of the last entry that the log shows.
    pub last_index: u64,
    /// When the log was last written, or the db if that has gone further.
    pub modified: Option<Time>,
}

impl Write {
    /// Stands for a value, within one process.
    pub fn sum(value: &[u8]) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write(value);
        hasher.finish()
    }
}

impl Node {
    /// Reads what it can of the db and of the log.
    pub fn history(&self, reading: &Options, progress: &dyn Progress) -> History {
        self.history_in(&self.member_dir(), &self.reading(reading), progress)
    }

    /// Like [`Node::history`], for one of the node's old data dirs.
    pub fn history_of(&self, dir: &OldDir, reading: &Options, progress: &dyn Progress) -> History {
        let reading = Options { wal_dir: dir.wal_dir.clone(), ..Options::new(reading.access) };
        self.history_in(&dir.path, &reading, progress)
    }

    fn history_in(&self, member: &Path, reading: &Options, progress: &dyn Progress) -> History {
        let mut history =
            ask_member(member, reading, progress, |store, committed| self.stored(store, committed))
                // A member without a usable log cannot be opened as a whole.
                .or_else(|| {
                    glance(&member.join("snap/db"), reading, |store| self.stored(store, None))
                })
                .unwrap_or_default();
        let Ok(files) = MemberFiles::list(member, reading.wal_dir.as_deref()) else {
            return history;
        };
        let of_db = files.db.metadata().and_then(|it| it.modified()).ok().map(Time::from);
        history.modified = modified(&files).into_iter().chain(of_db).max_by_key(|it| it.seconds());
        let Ok(raft) = reading.open_raft_files(&files) else { return history };
        let log = WalEntries::from_wal(raft.as_log(), false);
        history.last_index = log.entries.last().map_or(log.commit_index, |last| last.index);
        if history.last_index >= history.applied {
            history.modified = modified(&files);
        }
        history.committed =
            log.up_to(log.commit_index).last().map_or((0, 0), |last| (last.term, last.index));
        history.logged = self.logged(&log);
        history
    }

    pub(super) fn logged(&self, log: &WalEntries<'_>) -> Vec<Write> {
        self.last_of_each(
            log.entries
                .iter()
                .rev()
                .take(READ)
                .flat_map(|entry| requested(entry, entry.index <= log.commit_index)),
        )
    }

    fn stored(&self, store: &Store<'_>, committed: Option<i64>) -> Result<History, Error> {
        let space = KeySpace::open(store)?;
        let revision = committed.unwrap_or(space.current_revision());
        let write = |record: &Record<'_>| Write {
            key: record.kv.key.to_vec(),
            value: (!record.key.tombstone).then(|| Write::sum(record.kv.value)),
            revision: record.key.revision.main,
            is_committed: record.key.revision.main <= revision,
            ..Write::default()
        };
        let items =
            space.bucket().map(|bucket| bucket.last_items(READ)).transpose()?.unwrap_or_default();
        let mut records = items.iter().map(Record::decode).collect::<Result<Vec<_>, _>>()?;
        records.stable_sort_by_key(|record| record.key.revision.main);
        let first =
            space.bucket().and_then(|bucket| Record::decode(&bucket.items().next()?.ok()?).ok());
        Ok(History {
            revision: Some(revision),
            stored: self.last_of_each(records.iter().rev().map(write)),
            first: first.as_ref().map(write).filter(|first| !first.key.is_empty()),
            applied: MetaRecords::read(store)?.0.consistent_index.unwrap_or_default(),
            ..History::default()
        })
    }

    fn last_of_each(&self, writes: impl Iterator<Item = Write>) -> Vec<Write> {
        let mut seen = HashSet::new();
        let last = writes.filter(|it| {
            !is_routine(self.prefix(), &it.key) && seen.insert((it.key.clone(), it.is_committed))
        });
        last.take(KEPT)
            .map(|it| Write { is_unasked: is_unasked(self.prefix(), &it.key), ..it })
            .collect()
    }
}

/// The writes that `entry` asks for.
pub(super) fn requested(entry: &EntryRef<'_>, is_committed: bool) -> Vec<Write> {
    let Some(asked) = entry.request() else { return Vec::new() };
    let write = |request: &Request, is_conditional| {
        let (key, value) = match request {
            Request::Put(put) => (&put.key, Some(Write::sum(&put.value))),
            Request::DeleteRange(range) => (&range.key, None),
            Request::Range(_) | Request::Txn(_) => return None,
        };
        Some(Write {
            key: key.clone(),
            value,
            entry: (entry.term, entry.index),
            is_committed,
            is_conditional,
            ..Write::default()
        })
    };
    let plain = asked.put.map(Request::Put).or(asked.delete_range.map(Request::DeleteRange));
    let txns = asked.txn.iter().flat_map(|txn| txn.iter());
    let inner = txns.flat_map(|(.., txn)| {
        txn.success.iter().chain(txn.failure.iter().filter(|_| !txn.compare.is_empty()))
    });
    plain
        .iter()
        .filter_map(|it| write(it, false))
        .chain(inner.filter_map(|op| write(op.request.as_ref()?, true)))
        .collect()
}
