//! Looks for the last writes of this node's data dirs in a running cluster, or in the next data. Revisions alone do not tell: a
//! recovery raises them, and two histories reuse them.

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
const RAISED: i64 = 1_000_000_000;
/// How far the clocks of two nodes may differ.
const SKEW_SECONDS: i64 = 2;

/// The data dir whose writes are looked for.
struct Subject<'s> {
    history: &'s History,
    cluster: Option<ClusterId>,
    /// The other voters that it lists.
    others: &'s [Voter],
    /// The revision of its db.
    revision: Option<i64>,
    /// Whether its raft log is known to have writes that the node's present data lacks.
    has_own_writes: bool,
}

/// Where they are looked for.
#[derive(Clone, Copy)]
enum Target<'t> {
    Cluster(&'t Member<'t>),
    NextData(&'t Versions),
}

/// The last writes of the node's old dirs.
pub struct OldWrites(Vec<(OldDir, History)>);

impl OldWrites {
    pub fn read(host: &Host<'_>, seen: &Observation) -> Self {
        let history = |dir: &OldDir| host.node.history_of(dir, &host.reading, &host.context.ui);
        Self(seen.old_dirs_not_ignored_by_user().map(|dir| (dir.clone(), history(dir))).collect())
    }

    /// The keys that a comparison asks for.
    pub fn keys(&self) -> BTreeSet<Vec<u8>> {
        let histories = self.0.iter().map(|(_, history)| history);
        let writes = histories.flat_map(|it| it.stored.iter().chain(&it.first).chain(&it.logged));
        writes.map(|write| write.key.clone()).collect()
    }

    /// `next` must have the versions of [`OldWrites::keys`].
    pub fn in_next_data(&self, seen: &Observation, next: &Versions) -> Vec<DirComparison> {
        self.compare_all(seen, Target::NextData(next))
    }

    pub(super) fn in_cluster(
        &self,
        seen: &Observation,
        cluster: &Member<'_>,
    ) -> Vec<DirComparison> {
        self.compare_all(seen, Target::Cluster(cluster))
    }

    fn compare_all(&self, seen: &Observation, target: Target<'_>) -> Vec<DirComparison> {
        let compare_dir = |(dir, history): &(OldDir, History)| {
            let subject = Subject {
                history,
                cluster: dir.cluster,
                others: &dir.others,
                revision: dir.revision,
                has_own_writes: dir.relation == Relation::Forked,
            };
            DirComparison { path: dir.path.clone(), comparison: compare(seen, &subject, target) }
        };
        self.0.iter().map(compare_dir).collect()
    }
}

/// Compares the `history` of the node's present data with a running cluster.
pub(super) fn compare_present(
    seen: &Observation,
    mut history: History,
    cluster: &Member<'_>,
) -> WriteComparison {
    // A damaged db may show writes that never were. If the log is the damaged part, the db may have gone further.
    if seen.file_diagnosis.known().is_some_and(|it| !it.is_content_intact)
        && history.committed.1 >= history.applied
    {
        (history.revision, history.first, history.stored) = (None, None, Vec::new());
    }
    if seen.fresh_bootstrap.as_ref().is_some_and(|it| it.lacks_kubeadm_config) {
        history.stored.retain(|it| !it.is_unasked);
        history.first.take_if(|_| seen.settings.serves_kubernetes);
    }
    let subject = Subject {
        history: &history,
        cluster: seen.data.cluster,
        others: seen.data.others.as_deref().unwrap_or_default(),
        revision: seen.data.revision,
        has_own_writes: false,
    };
    compare(seen, &subject, Target::Cluster(cluster))
}

fn compare(seen: &Observation, subject: &Subject<'_>, target: Target<'_>) -> WriteComparison {
    let history = subject.history;
    let (origin, last) = origin(seen, subject, target);
    let mut search = Search {
        target,
        later: history
            .logged
            .iter()
            .filter(|it| last.is_some_and(|last| is_later(it, last)))
            .collect(),
        is_db_later: last
            .is_some_and(|(_, index)| history.applied > index.max(history.committed.1))
            && (history.applied > history.last_index
                || history.logged.iter().all(|it| it.is_committed)),
        floor: 0,
        found: WriteComparison {
            cluster_origin: origin,
            local_revision: history.revision.or(subject.revision),
            is_local_log_ahead: origin == ClusterOrigin::SameAsLocal
                && (subject.has_own_writes || target.is_before(history.committed)),
            is_local_history_unreadable: history.revision.is_none() && history.logged.is_empty(),
            ..WriteComparison::default()
        },
    };
    if let Err(error) = search.run(history) {
        search.found.cluster_read_error = Some(format!("{error:#}"));
    }
    search.found
}

/// Where `target` comes from. If its id has a mark, also the term and the index of the entry at which it left the old history.
fn origin(
    seen: &Observation,
    subject: &Subject<'_>,
    target: Target<'_>,
) -> (ClusterOrigin, Option<(Option<u64>, u64)>) {
    let (history, members) = (subject.history, target.members());
    let Some(cluster) = target.cluster() else { return (ClusterOrigin::Unknown, None) };
    // Only the log has the id of the cluster. Without it, the members in the db tell.
    let has_same_members = history.applied > history.last_index
        && subject.others.iter().any(|voter| members.iter().any(|it| Some(it.id) == voter.id));
    let own = if has_same_members { Some(cluster) } else { subject.cluster };
    let position = (history.committed.0, history.committed.1.max(history.applied));
    let mark = Mark::of(cluster, own, position, Time::from_seconds(seen.now));
    match mark.filter(|_| target.revision() >= RAISED) {
        Some(Mark::Recovered { index, term }) if Mark::names_old_cluster(cluster) => {
            (ClusterOrigin::RecoveredFromLocalCluster, Some((term, index)))
        }
        Some(Mark::Recovered { index, term }) => (ClusterOrigin::Unknown, Some((term, index))),
        // Nobody chose to go back on a node without data.
        Some(Mark::Restored { index: 0, .. }) => (ClusterOrigin::Unknown, None),
        Some(Mark::Restored { index, time }) => {
            // The index is one of the restoring node's cluster, which is this node's only if it lists that node.
            let is_listed = |member: &ListedMember| {
                seen.has_address_of(member)
                    || subject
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
        _ if own == Some(cluster) => (ClusterOrigin::SameAsLocal, None),
        _ => (ClusterOrigin::Unknown, None),
    }
}

/// Whether `history` may have writes from after a restore at `time`, which set its entries up to `index` aside.
fn has_written_since(history: &History, index: Option<u64>, time: Time) -> bool {
    let is_touched = history.modified.is_none_or(|it| it.seconds() > time.seconds() + SKEW_SECONDS);
    let Some(index) = index else { return is_touched };
    // A start alone touches the files too. Only the log can show that the later entries were no writes.
    let is_taken = |it: &Write| it.is_committed || it.entry.1 <= history.applied;
    is_touched
        && (history.applied > index.max(history.last_index)
            || history.logged.iter().any(|it| is_taken(it) && it.entry.1 > index))
}

impl<'t> Target<'t> {
    fn cluster(self) -> Option<ClusterId> {
        match self {
            Self::Cluster(member) => Some(member.status.cluster),
            Self::NextData(next) => next.cluster,
        }
    }

    fn revision(self) -> i64 {
        match self {
            Self::Cluster(member) => member.status.revision,
            Self::NextData(next) => next.revision,
        }
    }

    fn members(self) -> &'t [ListedMember] {
        match self {
            Self::Cluster(member) => member.status.members.as_deref().unwrap_or_default(),
            Self::NextData(_) => &[],
        }
    }

    /// Whether its raft log has not reached this term or this index.
    fn is_before(self, (term, index): (u64, u64)) -> bool {
        match self {
            Self::Cluster(member) => member
                .status
                .details
                .iter()
                .any(|it| term > it.raft.term || index > it.raft.committed_index),
            Self::NextData(next) => index > next.applied,
        }
    }

    /// The oldest revision that it can show.
    fn floor(self) -> Result<i64> {
        let member = match self {
            Self::Cluster(member) => member,
            Self::NextData(next) => return Ok(next.oldest_revision),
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

    /// The `mod_revision` of `key` at `revision`, and the sum of its value.
    fn version(self, key: &[u8], revision: i64) -> Result<Option<(i64, u64)>> {
        match self {
            Self::Cluster(member) => {
                let answer = member.get(key, revision)?;
                let record = answer.kvs.first().map(|it| KeyValueRef::decode(it)).transpose()?;
                Ok(record.map(|it| (it.mod_revision, Write::sum(it.value))))
            }
            Self::NextData(next) => Ok(next.at(key, revision)),
        }
    }

    /// Whether its history, which must be complete, has no write of `key`.
    fn never_had(self, key: &[u8]) -> bool {
        match self {
            Self::Cluster(member) => member.never_had(key),
            Self::NextData(next) => !next.has_record_of(key),
        }
    }
}

/// Whether `write` came after the entry with that term and index, and no election has overruled it.
fn is_later(write: &Write, (term, index): (Option<u64>, u64)) -> bool {
    /// The term in a mark is only certain near its entry.
    const NEAR: u64 = 1000;
    let (own_term, own_index) = write.entry;
    if own_index > index {
        write.is_committed || term.is_none_or(|term| own_term >= term)
    } else {
        index - own_index < NEAR && term.is_some_and(|term| own_term > term)
    }
}

struct Search<'s> {
    target: Target<'s>,
    /// The requests after the entry at which the cluster left this history.
    later: Vec<&'s Write>,
    /// Whether the db has gone past that entry, and no log shows by which writes.
    is_db_later: bool,
    /// The oldest revision that the cluster can show.
    floor: i64,
    found: WriteComparison,
}

impl Search<'_> {
    fn run(&mut self, history: &History) -> Result<()> {
        if history.stored.is_empty() && history.logged.is_empty() {
            return Ok(());
        }
        self.floor = self.target.floor()?;
        if history.revision.is_some() {
            self.in_db(history)?;
        }
        if history.revision.is_none()
            || (self.found.local_only_key_count == 0 && history.committed.1 > history.applied)
        {
            self.in_log(history)?;
        }
        Ok(())
    }

    /// The revision and the sum of the value that `key` had at `revision`, or as near to that as the cluster can show.
    fn version(&self, key: &[u8], revision: i64) -> Result<Option<(i64, u64)>> {
        self.target.version(key, revision.min(self.target.revision()).max(self.floor))
    }

    fn lacks(&mut self, write: &Write) {
        self.found.local_only_key_count += 1;
        name(write, &mut self.found.local_only_keys);
    }

    fn may_lack(&mut self, write: &Write) {
        self.found.compacted_key_count += 1;
        name(write, &mut self.found.compacted_keys);
    }

    /// Two histories that share a write also share all earlier ones.
    fn in_db(&mut self, history: &History) -> Result<()> {
        let is_shared = |write: &Write, theirs: Option<(i64, u64)>| {
            theirs.is_some() && theirs == write.value.map(|sum| (write.revision, sum))
        };
        for write in &history.stored {
            let is_later = self.is_db_later || self.later.iter().any(|it| it.key == write.key);
            // The cluster has either committed or overruled any other open entry.
            if !write.is_committed && !is_later {
                continue;
            }
            let theirs = self.version(&write.key, write.revision)?;
            if is_shared(write, theirs) {
                self.found.cluster_has_some_local_write = true;
                return Ok(());
            } else if theirs.map(|(_, sum)| sum) == write.value {
                continue;
            } else if is_later
                || write.revision >= self.floor
                || theirs.is_some_and(|(revision, _)| revision <= write.revision)
            {
                self.lacks(write);
            } else {
                self.may_lack(write);
            }
        }
        if let Some(first) = &history.first {
            self.found.cluster_has_some_local_write =
                is_shared(first, self.version(&first.key, first.revision)?);
        }
        Ok(())
    }

    /// A log has no revisions, and a request in it may have failed. So only a whole history can be missed, or the part after a mark.
    fn in_log(&mut self, history: &History) -> Result<()> {
        for write in self.later.clone() {
            if self.version(&write.key, 0)?.map(|(_, sum)| sum) != write.value {
                self.lacks(write);
            }
        }
        if self.found.local_only_key_count > 0
            || !matches!(
                self.found.cluster_origin,
                ClusterOrigin::SameAsLocal | ClusterOrigin::Unknown
            )
        {
            return Ok(());
        }
        let mut differing = Vec::new();
        for write in history.logged.iter().filter(|it| it.is_committed && it.value.is_some()) {
            if self.version(&write.key, i64::MAX)?.map(|(_, sum)| sum) == write.value {
                self.found.cluster_has_some_local_write = true;
                break;
            }
            differing.push(write);
        }
        let oldest =
            differing.iter().rev().filter(|it| !it.is_unasked).min_by_key(|it| it.is_conditional);
        let is_foreign = || {
            !self.found.cluster_has_some_local_write
                && self.floor == 1
                && oldest.is_some_and(|it| self.target.never_had(&it.key))
        };
        if self.found.is_local_log_ahead || is_foreign() {
            differing.iter().for_each(|write| self.lacks(write));
        } else if self.found.cluster_origin == ClusterOrigin::Unknown {
            differing.iter().for_each(|write| self.may_lack(write));
        }
        Ok(())
    }
}

/// Adds the key of `write` to `names`, unless they are enough for a message.
fn name(write: &Write, names: &mut Vec<String>) {
    const NAMED: usize = 5;
    if names.len() < NAMED {
        names.push(write.key.escape_ascii().to_string());
    }
}
