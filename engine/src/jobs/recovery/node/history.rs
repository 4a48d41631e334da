//! Reads the last writes of a node, which a caller can look for in a running cluster.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hasher as _},
    path::Path,
};

use super::{
    Node, OldDir,
    data::{query_db, query_member},
    old_dirs::last_write_time,
    unasked::{is_routine, is_unasked},
};
use crate::{
    base::{progress::Progress, time::Time},
    error::Error,
    formats::pb::{txnpb::Request, wire::EntryRef},
    input::{datadir::MemberFiles, member::Options},
    keyspace::mvcc::{KeySpace, Record},
    keyspace::schema::{MetaRecords, Store},
    recovery::ledger::log_entries::WalEntries,
};

/// How many of the last records of the db, and of the last entries of the log, are read.
const MAX_READ_ITEMS: usize = 100_000;
/// How many writes each list of a [`History`] keeps.
const MAX_KEPT_WRITES: usize = 1000;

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

/// What the files of a node show of its history. The lists have the newest write first, and leave
/// out heartbeats and events.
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
    /// Hashes a value. The hash can only be compared within one process.
    pub fn sum(value: &[u8]) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write(value);
        hasher.finish()
    }
}

impl Node {
    /// Reads the last writes in the node's db and log. Whatever cannot be read is left out.
    pub fn history(&self, reading: &Options, progress: &dyn Progress) -> History {
        self.history_in(&self.member_dir(), &self.reading(reading), progress)
    }

    /// Like [`Node::history`], for one of the node's old data dirs.
    pub fn history_of(&self, dir: &OldDir, reading: &Options, progress: &dyn Progress) -> History {
        let reading = Options { wal_dir: dir.wal_dir.clone(), ..Options::new(reading.access) };
        self.history_in(&dir.path, &reading, progress)
    }

    /// Reads the history of the member dir `member`, first from its db and then from its log.
    fn history_in(&self, member: &Path, reading: &Options, progress: &dyn Progress) -> History {
        let mut history = query_member(member, reading, progress, |store, committed| {
            self.db_history(store, committed)
        })
        // A member without a usable log cannot be opened as a whole.
        .or_else(|| {
            query_db(&member.join("snap/db"), reading, |store| self.db_history(store, None))
        })
        .unwrap_or_default();

        let Ok(files) = MemberFiles::list(member, reading.wal_dir.as_deref()) else {
            return history;
        };
        let db_modified = files.db.metadata().and_then(|it| it.modified()).ok().map(Time::from);
        history.modified =
            last_write_time(&files).into_iter().chain(db_modified).max_by_key(|it| it.seconds());

        let Ok(raft) = reading.open_raft_files(&files) else { return history };
        let log = WalEntries::from_wal(raft.as_log(), false);
        history.last_index = log.entries.last().map_or(log.commit_index, |last| last.index);
        if history.last_index >= history.applied {
            history.modified = last_write_time(&files);
        }
        history.committed =
            log.up_to(log.commit_index).last().map_or((0, 0), |last| (last.term, last.index));
        history.logged = self.logged_writes(&log);
        history
    }

    /// Returns the last write to each key that the entries of `log` request, newest first.
    pub(super) fn logged_writes(&self, log: &WalEntries<'_>) -> Vec<Write> {
        self.last_write_per_key(
            log.entries
                .iter()
                .rev()
                .take(MAX_READ_ITEMS)
                .flat_map(|entry| requested_writes(entry, entry.index <= log.commit_index)),
        )
    }

    /// Fills in the fields of a [`History`] that come from the db. `committed` is the last
    /// committed revision, if `store` has later ones.
    fn db_history(&self, store: &Store<'_>, committed: Option<i64>) -> Result<History, Error> {
        let space = KeySpace::open(store)?;
        let revision = committed.unwrap_or(space.current_revision());
        let to_write = |record: &Record<'_>| Write {
            key: record.kv.key.to_vec(),
            value: (!record.key.tombstone).then(|| Write::sum(record.kv.value)),
            revision: record.key.revision.main,
            is_committed: record.key.revision.main <= revision,
            ..Write::default()
        };

        let items = space
            .bucket()
            .map(|bucket| bucket.last_items(MAX_READ_ITEMS))
            .transpose()?
            .unwrap_or_default();
        let mut records = items.iter().map(Record::decode).collect::<Result<Vec<_>, _>>()?;
        records.sort_by_key(|record| record.key.revision.main);
        let first =
            space.bucket().and_then(|bucket| Record::decode(&bucket.items().next()?.ok()?).ok());
        Ok(History {
            revision: Some(revision),
            stored: self.last_write_per_key(records.iter().rev().map(to_write)),
            first: first.as_ref().map(to_write).filter(|first| !first.key.is_empty()),
            applied: MetaRecords::read(store)?.0.consistent_index.unwrap_or_default(),
            ..History::default()
        })
    }

    /// Keeps the newest committed and the newest uncommitted write of each key, except for routine
    /// keys. `writes` must have the newest first.
    fn last_write_per_key(&self, writes: impl Iterator<Item = Write>) -> Vec<Write> {
        let mut seen = HashSet::new();
        let last = writes.filter(|write| {
            !is_routine(self.prefix(), &write.key)
                && seen.insert((write.key.clone(), write.is_committed))
        });
        last.take(MAX_KEPT_WRITES)
            .map(|write| Write { is_unasked: is_unasked(self.prefix(), &write.key), ..write })
            .collect()
    }
}

/// Returns the writes that `entry` requests. The outcome of a transaction is unknown here, so the
/// writes of both branches are returned as conditional.
pub(super) fn requested_writes(entry: &EntryRef<'_>, is_committed: bool) -> Vec<Write> {
    let Some(raft_request) = entry.request() else { return Vec::new() };
    let to_write = |request: &Request, is_conditional| {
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

    let plain =
        raft_request.put.map(Request::Put).or(raft_request.delete_range.map(Request::DeleteRange));
    let txns = raft_request.txn.iter().flat_map(|txn| txn.iter());
    let txn_ops = txns.flat_map(|(.., txn)| {
        txn.success.iter().chain(txn.failure.iter().filter(|_| !txn.compare.is_empty()))
    });
    plain
        .iter()
        .filter_map(|it| to_write(it, false))
        .chain(txn_ops.filter_map(|op| to_write(op.request.as_ref()?, true)))
        .collect()
}
