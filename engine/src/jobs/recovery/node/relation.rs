//! Compares an old data dir with the node's present data by their raft logs. This works with a
//! damaged db, and while etcd runs.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{
    Node,
    data::query_db,
    db_copies::have_conflicting_records,
    history::requested_writes,
    old_dirs::last_write_time,
    unasked::{is_routine, is_unasked},
};
use crate::{
    base::{
        ids::{ClusterId, MemberId},
        time::Time,
    },
    formats::wal::EntryProposer,
    formats::{pb::wire::EntryRef, wal::Log},
    input::{
        clock::Processes,
        datadir::{MemberFiles, raft_identity},
        member::{Options, is_recreated_wal},
    },
    keyspace::schema::MetaRecords,
    recovery::ledger::log_entries::{WalEntries, split_after_index},
};

/// How an old data dir relates to the node's present data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Relation {
    /// It is an earlier state of the same raft log.
    Behind,
    /// It continues the same raft log, or a restore that followed it, with more writes, and the
    /// present data has taken none since.
    Ahead,
    /// Both continue the same history, each with writes of its own.
    Forked,
    /// After its last write, etcd started on a restore in its place, or on another cluster to which
    /// clients have written.
    Replaced,
    /// The files do not show it.
    #[default]
    Unknown,
}

/// What the files of one member dir show of its raft log.
pub(super) struct MemberLog<'a> {
    wal: Option<&'a Log<'a>>,
    entries: WalEntries<'a>,
    db: PathBuf,
    /// The consistent index of its db, or 0 if that cannot be read.
    applied: u64,
    cluster: Option<ClusterId>,
    member: Option<MemberId>,
    voters: Vec<MemberId>,
    /// When it was last written, in Unix seconds.
    modified: i64,
    /// When its first segment was created, in Unix seconds.
    created: Option<i64>,
    /// Whether etcd began the WAL beside a db that already had data.
    has_new_wal: bool,
}

impl<'a> MemberLog<'a> {
    /// `wal` is the log in `files`, and `voters` are those that they list.
    pub fn new(
        files: &MemberFiles,
        wal: Option<&'a Log<'a>>,
        voters: Vec<MemberId>,
        reading: &Options,
    ) -> Self {
        let identity = raft_identity(&files.wal_dir);
        let applied =
            query_db(&files.db, reading, |store| Ok(MetaRecords::read(store)?.0.consistent_index));
        Self {
            wal,
            entries: wal
                .map(|wal| WalEntries::from_wal(wal, voters.len() == 1))
                .unwrap_or_default(),
            db: files.db.clone(),
            applied: applied.flatten().unwrap_or_default(),
            cluster: identity.map(|identity| identity.cluster),
            member: identity.map(|identity| identity.member),
            voters,
            modified: last_write_time(files).map_or(0, Time::seconds),
            created: wal_creation_time(files).map(Time::seconds),
            has_new_wal: wal.is_some_and(|wal| has_new_wal(files, wal, reading)),
        }
    }

    /// The index of the last entry that its WAL or its db has.
    pub fn last_index(&self) -> u64 {
        self.last_wal_index().max(self.applied)
    }

    pub fn is_restored(&self) -> bool {
        self.entries.restore_index.is_some()
    }

    fn last_wal_index(&self) -> u64 {
        self.entries.entries.last().map_or(0, |entry| entry.index)
    }

    /// Whether both belong to the same cluster. If one has no WAL, and thus no cluster id, the
    /// member ids in its db decide.
    fn has_same_cluster(&self, other: &Self) -> bool {
        match (self.cluster, other.cluster) {
            (Some(own), Some(theirs)) => own == theirs,
            (Some(_), None) => self.member.is_some_and(|id| other.voters.contains(&id)),
            (None, _) => {
                self.voters.iter().any(|id| other.voters.contains(id) || other.member == Some(*id))
            }
        }
    }

    /// Whether its WAL has every entry after those in the db of `old`.
    pub fn continues_db_of(&self, old: &Self) -> bool {
        old.applied > 0
            && (self.entries.has_entry(old.applied + 1) || self.last_wal_index() == old.applied)
    }

    /// Whether its db lists the member that its WAL names, and is thus not a file of another
    /// cluster.
    fn has_own_db(&self) -> bool {
        self.member.is_some_and(|id| self.voters.contains(&id))
    }

    /// When this member first started on its WAL, in Unix seconds.
    pub fn first_start(&self) -> Option<i64> {
        Some(self.own_starts().first()?.seconds())
    }

    /// When this member's processes started, by the ids of their requests. The earliest comes
    /// first.
    fn own_starts(&self) -> Vec<Time> {
        let starts = self.wal.into_iter().flat_map(|wal| Processes::of_log(wal).starts());
        starts.filter(|start| start.member_id == self.member).map(|start| start.time).collect()
    }

    /// The entries since the first process of this member that started after `time`.
    fn entries_since_restart(&self, time: Time) -> &[EntryRef<'a>] {
        let Some(wal) = self.wal else { return &[] };
        let processes = Processes::of_log(wal);
        let first = wal.entries.iter().find(|logged| {
            let start = EntryProposer::of_entry(logged).id.and_then(|id| processes.of(id));
            start.is_some_and(|start| start.member_id == self.member && start.time > time)
        });
        self.entries.after(first.map_or(u64::MAX, |first| first.entry.index.saturating_sub(1)))
    }

    /// Whether its WAL began at `time` or later. A copy has new files, so the ids of the requests
    /// must show it too.
    fn began_after(&self, time: i64) -> bool {
        let Some(wal) = self.wal else { return false };
        self.created >= Some(time)
            && Processes::of_log(wal).starts().iter().all(|start| start.time.seconds() >= time)
    }
}

/// Whether etcd began `wal` beside the db in `files`, which already had data.
pub(super) fn has_new_wal(files: &MemberFiles, wal: &Log<'_>, reading: &Options) -> bool {
    query_db(&files.db, reading, |store| Ok(is_recreated_wal(files, wal, store.db()))) == Some(true)
}

/// Returns when the first segment of the WAL was created. A copy that keeps the times of its files
/// is as old as its original.
pub(super) fn wal_creation_time(files: &MemberFiles) -> Option<Time> {
    let (_, first) = files.segments.first()?;
    let file = first.metadata().ok()?;
    [file.created(), file.modified()].into_iter().flatten().min().map(Time::from)
}

impl Node {
    /// Decides how `old` relates to the `present` data. An entry that both logs share is the best
    /// evidence. Without one, it compares the times at which etcd started, the files' times, the
    /// raft indexes and the records.
    pub(super) fn relation(
        &self,
        old: &MemberLog<'_>,
        present: &MemberLog<'_>,
        reading: &Options,
    ) -> Relation {
        if let Some(shared) = present.entries.last_shared_index(&old.entries.entries) {
            return self.relation_after_shared(shared, old, present);
        }
        if let Some(relation) = self.relation_after_purge(old, present) {
            return relation;
        }
        if let Some(relation) = self.relation_of_later_cluster(old, present) {
            return relation;
        }
        if self.was_founded_beside(old, present) {
            return Relation::Forked;
        }

        if present.is_restored() {
            // People restore into a new directory while the old etcd still runs, so only the start
            // counts.
            let is_later = present.first_start() >= Some(old.modified);
            if is_later {
                return Relation::Replaced;
            }
            // A db without a WAL may also be a copy of the restored one.
            if old.cluster.is_some() {
                return Relation::Unknown;
            }
        }

        let is_same_log = old.has_same_cluster(present)
            && present.entries.first_conflict_with(&old.entries.entries, 0).is_none();
        let is_behind = old.last_index() <= present.last_index();
        // A WAL with every entry would have the requests of an earlier state too.
        let may_be_earlier_state = is_same_log && is_behind && !present.entries.has_entry(1);
        if !may_be_earlier_state && present.began_after(old.modified) {
            return if self.is_unused(present) { Relation::Unknown } else { Relation::Replaced };
        }

        if !old.has_same_cluster(present) || old.last_index() == 0 || present.last_index() == 0 {
            Relation::Unknown
        } else if present.has_own_db()
            && !self.is_unused(old)
            && !self.is_unused(present)
            && have_conflicting_records(&old.db, &present.db, reading)
        {
            // A restore with the old token keeps the ids, and a later rejoin hides that restore.
            if present.began_after(old.modified) { Relation::Replaced } else { Relation::Forked }
        } else if !is_same_log {
            Relation::Unknown
        } else if is_behind && (old.cluster.is_none() || old.modified <= present.modified) {
            // etcd writes its db after its WAL, so the time of a db alone says nothing here.
            Relation::Behind
        } else if !is_behind && old.modified >= present.modified {
            Relation::Ahead
        } else {
            Relation::Unknown
        }
    }

    /// The relation of two copies of one data dir whose WALs no longer share an entry.
    ///
    /// File times cannot decide this, because etcd writes to a stale WAL when it starts.
    fn relation_after_purge(
        &self,
        old: &MemberLog<'_>,
        present: &MemberLog<'_>,
    ) -> Option<Relation> {
        if old.member.is_none() || old.member != present.member || old.cluster != present.cluster {
            return None;
        }
        let old_starts = old.own_starts();
        let present_starts = present.own_starts();
        let old_began = *old_starts.first()?;
        let present_began = *present_starts.first()?;

        // A cluster that is bootstrapped or restored again can get the same ids, but a new WAL.
        let old_first_index = old.entries.entries.first()?.index;
        let present_first_index = present.entries.entries.first()?.index;
        if old_first_index > present_first_index && present_began <= old_began && !old.is_restored()
        {
            let has_own_writes =
                self.has_write(present.entries_since_restart(old_began), is_unasked);
            return match has_own_writes {
                // A leader may have sent this member the entries that it had missed.
                true if present.voters.len() > 1 && present.last_index() >= old.last_index() => {
                    None
                }
                true => Some(Relation::Forked),
                false => Some(Relation::Ahead),
            };
        }

        if old_first_index < present_first_index
            && old_began <= present_began
            && !present.is_restored()
        {
            let has_own_writes =
                self.has_write(old.entries_since_restart(present_began), is_unasked);
            return match has_own_writes {
                true => (present.voters.len() == 1).then_some(Relation::Forked),
                false => (old.last_index() < present_first_index).then_some(Relation::Behind),
            };
        }
        None
    }

    /// The relation if the present data is from before the restore or the recovery that began the
    /// cluster of `old`.
    fn relation_of_later_cluster(
        &self,
        old: &MemberLog<'_>,
        present: &MemberLog<'_>,
    ) -> Option<Relation> {
        // A cluster that etcd has founded on an empty data dir continues nothing.
        let has_other_origin =
            old.is_restored() || (!old.entries.has_entry(1) && !old.has_same_cluster(present));
        if !has_other_origin || self.is_unused(old) || self.is_unused(present) {
            return None;
        }
        let started = old.first_start()?;
        if started >= present.modified && present.last_index() > 0 {
            Some(Relation::Ahead)
        } else if present.first_start()? < started {
            Some(Relation::Forked)
        } else {
            None
        }
    }

    /// Whether etcd founded the cluster of `old` while the present data was out of its sight, as
    /// on a disk that was not mounted, and clients have written to both.
    fn was_founded_beside(&self, old: &MemberLog<'_>, present: &MemberLog<'_>) -> bool {
        let present_began = present.first_start().into_iter().chain(present.created).min();
        let is_founded_later = present_began.is_some() && present_began < old.first_start();
        is_founded_later
            && old.entries.has_entry(1)
            && !old.is_restored()
            && !old.has_same_cluster(present)
            && !self.is_unused(old)
            && !self.is_unused(present)
    }

    /// The relation of two logs that are equal up to the entry `shared`.
    fn relation_after_shared(
        &self,
        shared: u64,
        old: &MemberLog<'_>,
        present: &MemberLog<'_>,
    ) -> Relation {
        let has_conflict =
            present.entries.first_conflict_with(&old.entries.entries, shared).is_some();
        let (first, last) = if has_conflict {
            // A later leader may have overwritten the entries that were not committed.
            (shared, old.entries.commit_index.max(old.applied))
        } else {
            (shared.max(present.applied), u64::MAX)
        };
        let (_, later_entries) = split_after_index(old.entries.up_to(last), first);
        let is_db_further = old.applied > old.last_wal_index().max(present.last_index());
        if !is_db_further && !self.has_write(later_entries, is_routine) {
            Relation::Behind
        } else if self.has_write(present.entries.after(shared), is_unasked) {
            Relation::Forked
        } else {
            Relation::Ahead
        }
    }

    /// Whether the WAL shows that no client has written since the cluster was founded or restored.
    pub(super) fn is_unused(&self, log: &MemberLog<'_>) -> bool {
        log.entries.has_entry(1)
            && !log.has_new_wal
            && log.applied <= log.last_wal_index()
            && log.entries.last_known_index <= log.last_wal_index()
            && !self.has_write(&log.entries.entries, is_unasked)
    }

    /// Whether one of `entries` asks for a write of a key that `is_ignored` does not accept.
    fn has_write(&self, entries: &[EntryRef<'_>], is_ignored: fn(&str, &[u8]) -> bool) -> bool {
        let mut writes = entries.iter().flat_map(|entry| requested_writes(entry, false));
        writes.any(|write| !is_ignored(self.prefix(), &write.key))
    }
}
