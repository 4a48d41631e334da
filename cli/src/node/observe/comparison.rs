//! Looks for this node's last writes in a running cluster. Revisions alone do not tell: a recovery raises them, and two histories reuse them.

use anyhow::Result;
use etcdsnap_engine::{
    jobs::node::{History, Mark, Write},
    pb::wire::KeyValueRef,
    time::Time,
};

use crate::{
    live::Denial,
    node::{
        members::Member,
        observation::{Comparison, Observation, Origin},
    },
};

/// No cluster that `--apply` has made has a lower revision.
const RAISED: i64 = 1_000_000_000;
/// How far the clocks of two nodes may differ.
const SKEW_SECONDS: i64 = 2;

pub(super) fn compare(
    seen: &Observation,
    mut history: History,
    cluster: &Member<'_>,
) -> Comparison {
    let status = &cluster.status;
    let position = (history.committed.0, history.committed.1.max(history.applied));
    // A damaged db may show writes that never were. If the log is the damaged part, the db may have gone further.
    if seen.files.known().is_some_and(|it| !it.are_sound) && history.committed.1 >= history.applied
    {
        (history.revision, history.first, history.stored) = (None, None, Vec::new());
    }
    if seen.founding.as_ref().is_some_and(|it| it.lacks_kubeadm_config) {
        history.stored.retain(|it| !it.is_unasked);
        history.first.take_if(|_| seen.settings.serves_kubernetes);
    }
    // Only the log has the id of the cluster. Without it, the members in the db tell.
    let is_listed = |id| status.members.iter().flatten().any(|it| Some(it.id) == id);
    let has_same_members = history.applied > history.last_index
        && seen.data.others.iter().flatten().any(|it| is_listed(it.id));
    let own = if has_same_members { Some(status.cluster) } else { seen.data.cluster };
    let mark = Mark::of(status.cluster, own, position, Time::from_seconds(seen.now))
        .filter(|_| status.revision >= RAISED);
    let (origin, last) = match mark {
        Some(Mark::Recovered { index, term }) => (Origin::Recovered, Some((term, index))),
        Some(Mark::Restored { index, time }) if !has_written_since(&history, index, time) => {
            (Origin::Restored, None)
        }
        Some(Mark::Restored { index, .. }) => (Origin::RestoredBefore, Some((None, index))),
        _ if own == Some(status.cluster) => (Origin::Same, None),
        _ => (Origin::Unmarked, None),
    };
    let is_ahead = origin == Origin::Same
        && status
            .details
            .iter()
            .any(|it| history.committed.0 > it.position.0 || history.committed.1 > it.position.1);
    let mut search = Search {
        cluster,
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
        found: Comparison {
            origin,
            revision: history.revision.or(seen.data.revision),
            is_ahead,
            lacks_history: history.revision.is_none() && history.logged.is_empty(),
            ..Comparison::default()
        },
    };
    if let Err(error) = search.run(&history) {
        search.found.unread = Some(format!("{error:#}"));
    }
    search.found
}

/// Whether this node may have taken writes after a restore, which set the entries up to `index` aside at `time`.
fn has_written_since(history: &History, index: u64, time: Time) -> bool {
    let is_touched = history.modified.is_none_or(|it| it.seconds() > time.seconds() + SKEW_SECONDS);
    // A start alone touches the files too. Only the log can show that the later entries were no writes.
    let is_taken = |it: &Write| it.is_committed || it.entry.1 <= history.applied;
    is_touched
        && (history.applied > index.max(history.last_index)
            || history.logged.iter().any(|it| is_taken(it) && it.entry.1 > index))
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
    cluster: &'s Member<'s>,
    /// The requests after the entry at which the cluster left this history.
    later: Vec<&'s Write>,
    /// Whether the db has gone past that entry, and no log shows by which writes.
    is_db_later: bool,
    /// The oldest revision that the cluster can show.
    floor: i64,
    found: Comparison,
}

impl Search<'_> {
    fn run(&mut self, history: &History) -> Result<()> {
        if history.stored.is_empty() && history.logged.is_empty() {
            return Ok(());
        }
        let (mut low, mut high) = (1, self.cluster.status.revision);
        while low < high {
            let middle = low.midpoint(high);
            match self.cluster.get(b"health", middle) {
                Err(error) if error.denial == Some(Denial::Compacted) => low = middle + 1,
                read => high = read.map(|_| middle)?,
            }
        }
        self.floor = low;
        if history.revision.is_some() {
            self.in_db(history)?;
        }
        if history.revision.is_none()
            || (self.found.lacking == 0 && history.committed.1 > history.applied)
        {
            self.in_log(history)?;
        }
        Ok(())
    }

    /// The revision and the sum of the value that `key` had at `revision`, or as near to that as the cluster can show.
    fn version(&self, key: &[u8], revision: i64) -> Result<Option<(i64, u64)>> {
        let answer =
            self.cluster.get(key, revision.min(self.cluster.status.revision).max(self.floor))?;
        let record = answer.kvs.first().map(|it| KeyValueRef::decode(it)).transpose()?;
        Ok(record.map(|it| (it.mod_revision, Write::sum(it.value))))
    }

    fn lacks(&mut self, write: &Write) {
        const NAMED: usize = 5;
        self.found.lacking += 1;
        self.found
            .keys
            .extend((self.found.keys.len() < NAMED).then(|| write.key.escape_ascii().to_string()));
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
                self.found.shares_writes = true;
                return Ok(());
            } else if theirs.map(|(_, sum)| sum) == write.value {
                continue;
            } else if is_later
                || write.revision >= self.floor
                || theirs.is_some_and(|(revision, _)| revision <= write.revision)
            {
                self.lacks(write);
            } else {
                self.found.hidden += 1;
            }
        }
        if let Some(first) = &history.first {
            self.found.shares_writes = is_shared(first, self.version(&first.key, first.revision)?);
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
        if !matches!(self.found.origin, Origin::Same | Origin::Unmarked) {
            return Ok(());
        }
        let mut differing = Vec::new();
        for write in history.logged.iter().filter(|it| it.is_committed && it.value.is_some()) {
            if self.version(&write.key, i64::MAX)?.map(|(_, sum)| sum) == write.value {
                self.found.shares_writes = true;
                break;
            }
            differing.push(write);
        }
        let oldest =
            differing.iter().rev().filter(|it| !it.is_unasked).min_by_key(|it| it.is_conditional);
        let is_foreign = || {
            !self.found.shares_writes
                && self.floor == 1
                && oldest.is_some_and(|it| self.cluster.never_had(&it.key))
        };
        if self.found.is_ahead || is_foreign() {
            differing.iter().for_each(|write| self.lacks(write));
        } else if self.found.origin == Origin::Unmarked {
            self.found.hidden += differing.len() as u64;
        }
        Ok(())
    }
}
