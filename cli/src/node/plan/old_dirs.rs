//! Applies the one rule for the old dirs of this member: a plan names each one that may hold writes
//! which its result lacks.

use std::path::{Path, PathBuf};

use etcdsnap_engine::{
    finding::counted,
    ids::ClusterId,
    internal::node::{Mark, OldDir, Relation},
    time::Time,
};

use crate::node::{
    IgnoredDir, Observation,
    observation::{ClusterOrigin, DirComparison, WriteComparison},
};

const SECONDS_PER_DAY: i64 = 24 * 3600;

/// An old data dir that may hold writes which the current data lacks.
pub struct OldDirWarning<'o> {
    pub dir: &'o OldDir,
    pub text: String,
}

/// An old data dir that may hold writes which the result of a plan lacks.
#[derive(Debug)]
pub(super) struct OldDirRisk<'o> {
    pub dir: &'o OldDir,
    pub text: String,
    /// Whether the user must accept the loss. If not, the plan only names the dir.
    pub needs_consent: bool,
}

/// The data that the node will have after a rejoin or `--apply`.
pub(super) struct ReplacementData<'d> {
    pub display_name: &'static str,
    pub revision: i64,
    /// When it was last written, in Unix seconds.
    pub last_write_time: i64,
    pub comparisons: &'d [DirComparison],
    /// Whether it has every write of the current data, or the plan lists those that it lacks.
    pub covers_current_data: bool,
    pub is_deliberate_rollback: bool,
    /// Whether it is a running cluster in which this node has served.
    pub is_joined_cluster: bool,
}

/// Returns the path that people know: that of the data dir, unless `member` itself was renamed.
pub(super) fn data_dir_of(dir: &OldDir) -> &Path {
    match dir.path.parent() {
        Some(parent) if dir.has_data_dir_layout() => parent,
        _ => &dir.path,
    }
}

/// Returns whether `dir` had been idle for more than a day at `unix_time`. Once the cluster has
/// gone on without it for that long, only writes that are proven to be missing still need a
/// decision.
pub(super) fn is_stale_at(dir: &OldDir, unix_time: i64) -> bool {
    dir.modified + SECONDS_PER_DAY < unix_time
}

impl Observation {
    /// Returns the old dirs whose writes the user has not given up, the most promising first.
    pub fn relevant_old_dirs(&self) -> impl Iterator<Item = &OldDir> {
        self.old_dirs.iter().filter(|dir| !self.ignored_dirs.contains(&IgnoredDir::of(dir)))
    }

    /// Returns the old dir to which the running etcd still writes.
    pub(super) fn other_dir_in_use(&self) -> Option<&OldDir> {
        self.old_dirs.iter().find(|dir| dir.is_running)
    }

    /// Returns the old dir that continues the history of the current data, if that has taken no
    /// writes since.
    pub(super) fn newer_old_dir(&self) -> Option<&OldDir> {
        self.relevant_old_dirs().find(|dir| dir.relation == Relation::Ahead)
    }

    /// Returns the old dirs that a recovery should read, the most promising first. After a loss of
    /// data, these are the best one, and further ones until one has a readable db.
    pub fn old_dirs_to_recover_from(&self) -> Vec<&OldDir> {
        if !self.has_lost_data() {
            let dir = self.newer_old_dir().or_else(|| self.old_db_for_wal());
            return Vec::from_iter(dir);
        }

        let mut dirs_best_first = self.relevant_old_dirs();
        let Some(best_dir) = dirs_best_first.next() else { return Vec::new() };
        let mut inputs = vec![best_dir];

        for other_dir in dirs_best_first {
            let still_needs_db = !inputs.iter().any(|input| input.has_readable_db());
            if still_needs_db
                && (other_dir.is_file || other_dir.cluster == best_dir.cluster)
                && !other_dir.is_unused
            {
                inputs.push(other_dir);
            }
        }
        inputs
    }

    pub fn paths_to_recover_from(&self) -> Vec<PathBuf> {
        self.old_dirs_to_recover_from().into_iter().map(|dir| data_dir_of(dir).to_owned()).collect()
    }

    /// Finds an old db that completes the current WAL, if the node's files do not suffice. The db
    /// may have been renamed, or copied by a stop. If only the data dir was moved, the separate WAL
    /// needs the db that has gone with it.
    fn old_db_for_wal(&self) -> Option<&OldDir> {
        let files = self.file_diagnosis.known()?;
        let needs_other_db = files.damage.is_some() && !files.is_recoverable_without_backup;
        if !needs_other_db {
            return None;
        }

        self.relevant_old_dirs().find(|dir| {
            let has_db_without_wal = dir.has_readable_db() && !dir.has_readable_wal();
            has_db_without_wal && !dir.is_unused && dir.is_earlier_state_of_current_data()
        })
    }

    pub fn old_dir_warnings(&self) -> Vec<OldDirWarning<'_>> {
        let mut warnings = Vec::new();
        for dir in self.relevant_old_dirs() {
            if let Some(extra_writes) = self.describe_writes_only_in(dir) {
                let text = format!("{}, and {extra_writes}", describe_dir(dir));
                warnings.push(OldDirWarning { dir, text });
            }
        }
        warnings
    }

    /// Returns the end of a sentence about the writes that only `dir` may have, or `None` if it has
    /// none.
    fn describe_writes_only_in(&self, dir: &OldDir) -> Option<&'static str> {
        if dir.is_unused {
            return None;
        }
        if self.has_lost_data() {
            return Some("may contain writes that are not in any backup");
        }

        match dir.relation {
            Relation::Behind => None,
            Relation::Ahead => Some("contains newer writes than the current data"),
            Relation::Forked => Some(
                "has diverged from the current data: each contains writes that are missing from the other",
            ),
            _ if self.was_fully_recovered_from(dir) => None,
            Relation::Replaced => Some(
                "may contain writes that were discarded when the current cluster replaced the old cluster",
            ),
            _ => Some("may contain writes that are missing from the current data"),
        }
    }

    /// Returns whether the current cluster id shows a recovery that included every entry of `dir`.
    fn was_fully_recovered_from(&self, dir: &OldDir) -> bool {
        let Some(cluster_id) = self.data.cluster else { return false };
        decode_recovered_index(cluster_id, dir, Time::from_seconds(self.now))
            .is_some_and(|recovered_index| recovered_index >= dir.last_index)
    }

    /// Lists the old dirs that may have writes which `replacement` lacks.
    pub(super) fn old_dirs_at_risk(
        &self,
        replacement: &ReplacementData<'_>,
    ) -> Vec<OldDirRisk<'_>> {
        let mut risks = Vec::new();
        for dir in self.relevant_old_dirs() {
            if dir.is_earlier_state_of_current_data() && replacement.covers_current_data {
                continue;
            }

            if let Some(missing_writes) = replacement.describe_missing_writes(dir) {
                risks.push(OldDirRisk {
                    dir,
                    text: format!("{}, and {missing_writes}", describe_dir(dir)),
                    needs_consent: self.needs_consent_to_discard(dir, replacement),
                });
            }
        }
        risks
    }

    /// Returns whether the user must accept the loss of the writes in `dir`. That is so if it was
    /// used recently or a loss is proven, unless somebody has already chosen to discard them.
    fn needs_consent_to_discard(&self, dir: &OldDir, replacement: &ReplacementData<'_>) -> bool {
        let comparison = replacement.comparison_with(dir);
        let has_nothing_to_lose = dir.is_unused
            || comparison.is_some_and(|comparison| comparison.is_local_history_unreadable);
        if has_nothing_to_lose || self.was_discarded_on_purpose(dir, replacement) {
            return false;
        }

        let was_recently_used = !is_stale_at(dir, replacement.last_write_time);
        let is_loss_proven =
            comparison.is_some_and(|comparison| comparison.local_only_key_count > 0);
        let was_given_up = replacement.is_joined_cluster;
        was_recently_used || (is_loss_proven && !was_given_up)
    }

    /// Returns whether this command or an earlier restore deliberately gives up the writes in
    /// `dir`.
    fn was_discarded_on_purpose(&self, dir: &OldDir, replacement: &ReplacementData<'_>) -> bool {
        let was_replaced_by_current_data =
            dir.relation == Relation::Replaced && !self.has_lost_data();
        let was_replaced = was_replaced_by_current_data || dir.has_successor;
        let was_recently_used = !is_stale_at(dir, replacement.last_write_time);
        // A user who has just replaced a damaged db did not intend a rollback.
        let may_have_been_damaged = !dir.has_readable_db() && was_recently_used;

        replacement.is_deliberate_rollback
            || (was_replaced && !may_have_been_damaged)
            || replacement.is_presumed_rollback_of(dir)
    }
}

impl ReplacementData<'_> {
    fn comparison_with(&self, dir: &OldDir) -> Option<&WriteComparison> {
        let entry = self.comparisons.iter().find(|entry| entry.path == dir.path)?;
        Some(&entry.comparison)
    }

    /// Returns the end of a sentence, or `None` if the replacement has all writes of `dir`.
    fn describe_missing_writes(&self, dir: &OldDir) -> Option<String> {
        let replacement_name = self.display_name;
        let comparison = match self.comparison_with(dir) {
            Some(comparison)
                if !comparison.is_local_history_unreadable
                    && comparison.cluster_read_error.is_none() =>
            {
                comparison
            }
            _ => return Some(format!("could not be compared with {replacement_name}")),
        };

        if comparison.local_only_key_count > 0 {
            let count = counted(comparison.local_only_key_count, "key", "keys");
            let examples = comparison.local_only_keys.join(" ");
            return Some(format!(
                "contains writes to at least {count} that are missing from {replacement_name}: {examples}"
            ));
        }

        if let Some(revision) = comparison.local_revision
            && revision > self.revision
        {
            return Some(format!(
                "is at revision {revision}, while {replacement_name} is only at revision {}",
                self.revision
            ));
        }

        let is_same_timeline = matches!(
            comparison.cluster_origin,
            ClusterOrigin::SameAsLocal | ClusterOrigin::RecoveredFromLocalCluster
        );
        if comparison.compacted_key_count > 0 && !is_same_timeline {
            let count = counted(comparison.compacted_key_count, "key", "keys");
            let examples = comparison.compacted_keys.join(" ");
            return Some(format!(
                "may contain writes to {count} that are missing from {replacement_name}: {examples}"
            ));
        }
        None
    }

    /// Returns whether the replacement seems to be a deliberate rollback of the history in `dir`.
    fn is_presumed_rollback_of(&self, dir: &OldDir) -> bool {
        let Some(comparison) = self.comparison_with(dir) else { return false };

        match comparison.cluster_origin {
            ClusterOrigin::RestoredAfterLocalWrites => true,
            ClusterOrigin::Unknown => self.may_be_external_rollback(dir, comparison),
            ClusterOrigin::SameAsLocal
            | ClusterOrigin::RecoveredFromLocalCluster
            | ClusterOrigin::RestoredMaybeBeforeLocalWrites => false,
        }
    }

    /// Guesses whether another tool has restored this cluster from the history in `dir`. Such a
    /// restore does not show in the cluster id.
    fn may_be_external_rollback(&self, dir: &OldDir, comparison: &WriteComparison) -> bool {
        let may_hide_shared_writes = comparison.compacted_key_count > 0;
        let may_share_history = comparison.cluster_has_some_local_write || may_hide_shared_writes;

        let dir_may_be_restore = dir.is_restored;
        let has_left_dir_for_cluster = self.is_joined_cluster && !dir_may_be_restore;
        may_share_history && has_left_dir_for_cluster
    }
}

/// Returns the raft index up to which `new_cluster_id` was recovered from the cluster of `old_dir`,
/// if it was. The id has room only for the low bits of that index, so the end of the old WAL
/// supplies the rest.
fn decode_recovered_index(new_cluster_id: ClusterId, old_dir: &OldDir, now: Time) -> Option<u64> {
    const UNKNOWN_TERM: u64 = 0;

    let old_cluster_id = old_dir.cluster?;
    if !Mark::names_old_cluster(new_cluster_id) {
        return None;
    }

    let end_of_old_wal = (UNKNOWN_TERM, old_dir.last_index);
    // `now` only completes the time of a restore, which does not matter here.
    let mark = Mark::of(new_cluster_id, Some(old_cluster_id), end_of_old_wal, now)?;
    match mark {
        Mark::Recovered { index, .. } => Some(index),
        _ => None,
    }
}

fn describe_dir(dir: &OldDir) -> String {
    let description = if dir.is_file {
        "a copy of this member's db"
    } else if dir.is_running {
        "the data dir that etcd uses"
    } else {
        "an old data dir of this member"
    };
    format!("{} is {description}", dir.path.display())
}
