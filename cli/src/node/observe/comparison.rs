//! Looks for the last writes of this node's data dirs in a running cluster, or in the new data of
//! `--apply`. Revisions alone cannot show whether a write survives: a recovery bumps them, and two
//! histories reuse them.
//!
//! The *fork* is the raft entry at which the other side left the local history. It is known from
//! the [`Mark`] that `--apply` encodes in the id of a new cluster.

use std::collections::BTreeSet;

use anyhow::Result;
use etcdsnap_engine::{
    ids::ClusterId,
    internal::node::{History, Mark, OldDir, Relation, Versions, Voter, Write},
    pb::wire::KeyValueRef,
    time::Time,
};

use crate::{
    live::Denial,
    node::{
        Host,
        members::Member,
        observation::{
            ClusterOrigin, DirComparison, ListedMember, Observation, WriteComparison,
            have_common_url,
        },
    },
};

/// No cluster that `--apply` has made has a lower revision.
const MIN_BUMPED_REVISION: i64 = 1_000_000_000;
/// How far the clocks of two nodes may differ.
const CLOCK_SKEW_SECONDS: i64 = 2;

/// The data dir whose writes are looked for.
struct LocalDir<'s> {
    history: &'s History,
    cluster: Option<ClusterId>,
    /// The other voters that it lists.
    others: &'s [Voter],
    /// The revision of its db.
    revision: Option<i64>,
    /// Whether its raft log is known to have writes that the node's present data lacks.
    has_own_writes: bool,
}

/// The data in which the writes are looked for.
#[derive(Clone, Copy)]
enum Target<'t> {
    Cluster(&'t Member<'t>),
    NewData(&'t Versions),
}

/// The last writes of the node's old dirs.
pub struct OldWrites(Vec<(OldDir, History)>);

impl OldWrites {
    pub fn read(host: &Host<'_>, observation: &Observation) -> Self {
        let history = |dir: &OldDir| host.node.history_of(dir, &host.reading, &host.context.ui);
        Self(observation.relevant_old_dirs().map(|dir| (dir.clone(), history(dir))).collect())
    }

    /// Returns the keys that a comparison looks up.
    pub fn keys(&self) -> BTreeSet<Vec<u8>> {
        let histories = self.0.iter().map(|(_, history)| history);
        let writes = histories.flat_map(|it| it.stored.iter().chain(&it.first).chain(&it.logged));
        writes.map(|write| write.key.clone()).collect()
    }

    /// Compares each old dir with `new_data`, which must have the versions of [`OldWrites::keys`].
    pub fn in_new_data(
        &self,
        observation: &Observation,
        new_data: &Versions,
    ) -> Vec<DirComparison> {
        self.compare_all(observation, Target::NewData(new_data))
    }

    /// Compares each old dir with a running cluster.
    pub(super) fn in_cluster(
        &self,
        observation: &Observation,
        cluster: &Member<'_>,
    ) -> Vec<DirComparison> {
        self.compare_all(observation, Target::Cluster(cluster))
    }

    fn compare_all(&self, observation: &Observation, target: Target<'_>) -> Vec<DirComparison> {
        let compare_dir = |(dir, history): &(OldDir, History)| {
            let local = LocalDir {
                history,
                cluster: dir.cluster,
                others: &dir.others,
                revision: dir.revision,
                has_own_writes: dir.relation == Relation::Forked,
            };
            DirComparison {
                path: dir.path.clone(),
                comparison: compare(observation, &local, target),
            }
        };
        self.0.iter().map(compare_dir).collect()
    }
}

/// Compares the `history` of the node's current data with a running cluster.
pub(super) fn compare_current_data(
    observation: &Observation,
    mut history: History,
    cluster: &Member<'_>,
) -> WriteComparison {
    // A damaged db may show writes that never happened, so only the WAL counts. But if the db has
    // gone further, the WAL may be the damaged part.
    if observation.file_diagnosis.known().is_some_and(|it| !it.is_content_intact)
        && history.committed.1 >= history.applied
    {
        (history.revision, history.first, history.stored) = (None, None, Vec::new());
    }

    // What Kubernetes writes into any empty store is no loss.
    if observation.fresh_bootstrap.as_ref().is_some_and(|it| it.lacks_kubeadm_config) {
        history.stored.retain(|it| !it.is_unasked);
        history.first.take_if(|_| observation.settings.serves_kubernetes);
    }

    let local = LocalDir {
        history: &history,
        cluster: observation.data.cluster,
        others: observation.data.others.as_deref().unwrap_or_default(),
        revision: observation.data.revision,
        has_own_writes: false,
    };
    compare(observation, &local, Target::Cluster(cluster))
}

/// Looks for the writes of `local` in `target`. A failed read is recorded in the result.
fn compare(observation: &Observation, local: &LocalDir<'_>, target: Target<'_>) -> WriteComparison {
    let history = local.history;
    let (origin, fork) = origin(observation, local, target);
    let mut search = WriteSearch {
        target,
        writes_after_fork: history
            .logged
            .iter()
            .filter(|it| fork.is_some_and(|fork| is_after_fork(it, fork)))
            .collect(),
        is_db_past_fork: fork
            .is_some_and(|(_, index)| history.applied > index.max(history.committed.1))
            && (history.applied > history.last_index
                || history.logged.iter().all(|it| it.is_committed)),
        oldest_revision: 0,
        comparison: WriteComparison {
            cluster_origin: origin,
            local_revision: history.revision.or(local.revision),
            is_local_log_ahead: origin == ClusterOrigin::SameAsLocal
                && (local.has_own_writes || target.is_behind(history.committed)),
            is_local_history_unreadable: history.revision.is_none() && history.logged.is_empty(),
            ..WriteComparison::default()
        },
    };
    if let Err(error) = search.run(history) {
        search.comparison.cluster_read_error = Some(format!("{error:#}"));
    }
    search.comparison
}

/// Finds out where `target` comes from. If its id shows a fork, this also returns the term and the
/// index of that entry.
fn origin(
    observation: &Observation,
    local: &LocalDir<'_>,
    target: Target<'_>,
) -> (ClusterOrigin, Option<(Option<u64>, u64)>) {
    let (history, members) = (local.history, target.members());
    let Some(cluster) = target.cluster() else { return (ClusterOrigin::Unknown, None) };

    // Only the WAL has the cluster id. If the db has gone past the WAL, the members in the db
    // identify the cluster.
    let has_same_members = history.applied > history.last_index
        && local.others.iter().any(|voter| members.iter().any(|it| Some(it.id) == voter.id));
    let own_cluster = if has_same_members { Some(cluster) } else { local.cluster };

    let position = (history.committed.0, history.committed.1.max(history.applied));
    let mark = Mark::of(cluster, own_cluster, position, Time::from_seconds(observation.now));
    match mark.filter(|_| target.revision() >= MIN_BUMPED_REVISION) {
        Some(Mark::Recovered { index, term }) if Mark::names_old_cluster(cluster) => {
            (ClusterOrigin::RecoveredFromLocalCluster, Some((term, index)))
        }
        Some(Mark::Recovered { index, term }) => (ClusterOrigin::Unknown, Some((term, index))),
        // A restore on a node without data was no deliberate rollback.
        Some(Mark::Restored { index: 0, .. }) => (ClusterOrigin::Unknown, None),
        Some(Mark::Restored { index, time }) => {
            // The index belongs to the cluster of the restoring node. It applies to the local
            // history only if that lists the same machines.
            let is_listed = |member: &ListedMember| {
                observation.has_address_of(member)
                    || local
                        .others
                        .iter()
                        .any(|it| have_common_url(&it.peer_urls, &member.peer_urls))
            };
            let index = (!members.is_empty() && members.iter().all(is_listed)).then_some(index);
            if has_written_since(history, index, time) {
                (
                    ClusterOrigin::RestoredMaybeBeforeLocalWrites,
                    Some((None, index.unwrap_or_default())),
                )
            } else {
                (ClusterOrigin::RestoredAfterLocalWrites, None)
            }
        }
        _ if own_cluster == Some(cluster) => (ClusterOrigin::SameAsLocal, None),
        _ => (ClusterOrigin::Unknown, None),
    }
}

/// Returns whether `history` may have writes from after a restore at `time`, which set aside the
/// entries up to `index`.
fn has_written_since(history: &History, index: Option<u64>, time: Time) -> bool {
    let is_modified =
        history.modified.is_none_or(|it| it.seconds() > time.seconds() + CLOCK_SKEW_SECONDS);
    let Some(index) = index else { return is_modified };
    // A start alone modifies the files too. Only the WAL can show that the later entries were no
    // writes.
    let took_effect = |it: &Write| it.is_committed || it.entry.1 <= history.applied;
    is_modified
        && (history.applied > index.max(history.last_index)
            || history.logged.iter().any(|it| took_effect(it) && it.entry.1 > index))
}

impl<'t> Target<'t> {
    fn cluster(self) -> Option<ClusterId> {
        match self {
            Self::Cluster(member) => Some(member.status.cluster),
            Self::NewData(new_data) => new_data.cluster,
        }
    }

    fn revision(self) -> i64 {
        match self {
            Self::Cluster(member) => member.status.revision,
            Self::NewData(new_data) => new_data.revision,
        }
    }

    fn members(self) -> &'t [ListedMember] {
        match self {
            Self::Cluster(member) => member.status.members.as_deref().unwrap_or_default(),
            Self::NewData(_) => &[],
        }
    }

    /// Returns whether its raft log has not reached this term or this index.
    fn is_behind(self, (term, index): (u64, u64)) -> bool {
        match self {
            Self::Cluster(member) => member
                .status
                .details
                .iter()
                .any(|it| term > it.raft.term || index > it.raft.committed_index),
            Self::NewData(new_data) => index > new_data.applied,
        }
    }

    /// Returns the oldest revision that has not been compacted. For a running cluster, this takes a
    /// binary search.
    fn oldest_revision(self) -> Result<i64> {
        let member = match self {
            Self::Cluster(member) => member,
            Self::NewData(new_data) => return Ok(new_data.oldest_revision),
        };
        let (mut low, mut high) = (1, member.status.revision);
        while low < high {
            let middle = low.midpoint(high);
            match member.get(b"health", middle) {
                Err(error) if error.denial == Some(Denial::Compacted) => low = middle + 1,
                read => high = read.map(|_| middle)?,
            }
        }
        Ok(low)
    }

    /// Returns the `mod_revision` of `key` at `revision`, and the checksum of its value.
    fn version(self, key: &[u8], revision: i64) -> Result<Option<(i64, u64)>> {
        match self {
            Self::Cluster(member) => {
                let answer = member.get(key, revision)?;
                let record = answer.kvs.first().map(|it| KeyValueRef::decode(it)).transpose()?;
                Ok(record.map(|it| (it.mod_revision, Write::sum(it.value))))
            }
            Self::NewData(new_data) => Ok(new_data.at(key, revision)),
        }
    }

    /// Returns whether its history, which must be uncompacted, has no write of `key`.
    fn never_had(self, key: &[u8]) -> bool {
        match self {
            Self::Cluster(member) => member.never_had(key),
            Self::NewData(new_data) => !new_data.has_record_of(key),
        }
    }
}

/// Returns whether `write` came after the fork with that term and index, and no election has
/// overruled it.
fn is_after_fork(write: &Write, (term, index): (Option<u64>, u64)) -> bool {
    /// The term in a mark is only certain within this many entries of the fork.
    const MAX_TERM_DISTANCE: u64 = 1000;
    let (own_term, own_index) = write.entry;
    if own_index > index {
        write.is_committed || term.is_none_or(|term| own_term >= term)
    } else {
        index - own_index < MAX_TERM_DISTANCE && term.is_some_and(|term| own_term > term)
    }
}

/// The state of one comparison.
struct WriteSearch<'s> {
    target: Target<'s>,
    /// The requests in the local WAL that came after the fork.
    writes_after_fork: Vec<&'s Write>,
    /// Whether the local db has gone past the fork, and no WAL shows by which writes.
    is_db_past_fork: bool,
    /// The oldest revision that the target can show.
    oldest_revision: i64,
    comparison: WriteComparison,
}

impl WriteSearch<'_> {
    /// Compares the writes in the db. It also compares those in the WAL if the db is unreadable, or
    /// if it shows no loss and the WAL has committed more.
    fn run(&mut self, history: &History) -> Result<()> {
        if history.stored.is_empty() && history.logged.is_empty() {
            return Ok(());
        }
        self.oldest_revision = self.target.oldest_revision()?;
        if history.revision.is_some() {
            self.compare_db_writes(history)?;
        }
        if history.revision.is_none()
            || (self.comparison.local_only_key_count == 0 && history.committed.1 > history.applied)
        {
            self.compare_wal_writes(history)?;
        }
        Ok(())
    }

    /// Looks up `key` in the target at `revision`, or as near to that as the target can show.
    fn version(&self, key: &[u8], revision: i64) -> Result<Option<(i64, u64)>> {
        self.target.version(key, revision.min(self.target.revision()).max(self.oldest_revision))
    }

    fn record_missing(&mut self, write: &Write) {
        self.comparison.local_only_key_count += 1;
        add_example_key(write, &mut self.comparison.local_only_keys);
    }

    fn record_maybe_missing(&mut self, write: &Write) {
        self.comparison.compacted_key_count += 1;
        add_example_key(write, &mut self.comparison.compacted_keys);
    }

    /// Looks up the writes in the local db, the newest first. It stops at the first one that the
    /// target has, because two histories that share a write also share all earlier ones.
    fn compare_db_writes(&mut self, history: &History) -> Result<()> {
        let is_shared = |write: &Write, theirs: Option<(i64, u64)>| {
            theirs.is_some() && theirs == write.value.map(|sum| (write.revision, sum))
        };
        for write in &history.stored {
            let is_after_fork =
                self.is_db_past_fork || self.writes_after_fork.iter().any(|it| it.key == write.key);
            // The target has either committed or overruled an uncommitted entry before the fork.
            if !write.is_committed && !is_after_fork {
                continue;
            }
            let theirs = self.version(&write.key, write.revision)?;
            if is_shared(write, theirs) {
                self.comparison.cluster_has_some_local_write = true;
                return Ok(());
            } else if theirs.map(|(_, sum)| sum) == write.value {
                continue;
            } else if is_after_fork
                || write.revision >= self.oldest_revision
                || theirs.is_some_and(|(revision, _)| revision <= write.revision)
            {
                self.record_missing(write);
            } else {
                self.record_maybe_missing(write);
            }
        }

        if let Some(first) = &history.first {
            self.comparison.cluster_has_some_local_write =
                is_shared(first, self.version(&first.key, first.revision)?);
        }
        Ok(())
    }

    /// Looks up the requests in the local WAL. They have no revisions, and may have failed. So this
    /// can only find that the part after the fork is missing, or a whole history.
    fn compare_wal_writes(&mut self, history: &History) -> Result<()> {
        for write in self.writes_after_fork.clone() {
            if self.version(&write.key, 0)?.map(|(_, sum)| sum) != write.value {
                self.record_missing(write);
            }
        }

        if self.comparison.local_only_key_count > 0
            || !matches!(
                self.comparison.cluster_origin,
                ClusterOrigin::SameAsLocal | ClusterOrigin::Unknown
            )
        {
            return Ok(());
        }

        let mut differing = Vec::new();
        for write in history.logged.iter().filter(|it| it.is_committed && it.value.is_some()) {
            if self.version(&write.key, i64::MAX)?.map(|(_, sum)| sum) == write.value {
                self.comparison.cluster_has_some_local_write = true;
                break;
            }
            differing.push(write);
        }

        // The target has an unrelated history if it was never compacted, and never had the key of
        // this early write.
        let oldest =
            differing.iter().rev().filter(|it| !it.is_unasked).min_by_key(|it| it.is_conditional);
        let is_foreign = || {
            !self.comparison.cluster_has_some_local_write
                && self.oldest_revision == 1
                && oldest.is_some_and(|it| self.target.never_had(&it.key))
        };
        if self.comparison.is_local_log_ahead || is_foreign() {
            differing.iter().for_each(|write| self.record_missing(write));
        } else if self.comparison.cluster_origin == ClusterOrigin::Unknown {
            differing.iter().for_each(|write| self.record_maybe_missing(write));
        }
        Ok(())
    }
}

/// Adds the key of `write` to `names`, unless they are already enough for a message.
fn add_example_key(write: &Write, names: &mut Vec<String>) {
    const MAX_EXAMPLES: usize = 5;
    if names.len() < MAX_EXAMPLES {
        names.push(write.key.escape_ascii().to_string());
    }
}
