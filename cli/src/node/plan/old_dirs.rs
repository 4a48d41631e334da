//! The one rule for the other data dirs of this member: a plan names each that may hold writes
//! which its result lacks.

use std::path::Path;

use etcdsnap_engine::{
    finding::counted,
    jobs::node::{Mark, OldDir, Relation},
    time::Time,
};

use crate::node::{
    AbandonedDir, Observation,
    observation::{ClusterOrigin, DirComparison, WriteComparison},
};

/// Once the cluster has gone on without a directory for so long, only writes that it is proven to
/// lack still need a decision.
const RECENT_SECONDS: i64 = 24 * 3600;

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
    /// If false, somebody has already chosen, and the plan only names the dir.
    pub needs_consent: bool,
}

/// The data that the node will have after a rejoin or `--apply`.
pub(super) struct ReplacementData<'d> {
    pub display_name: &'static str,
    pub revision: i64,
    /// In Unix seconds.
    pub last_write_time: i64,
    pub comparisons: &'d [DirComparison],
    /// Whether the plan compares the node's current data with it too.
    pub is_also_compared_with_current_data: bool,
    pub is_deliberate_rollback: bool,
    /// Whether it is a running cluster in which this node has served.
    pub is_running_cluster_that_node_joined: bool,
}

/// Literal names for the released fields of an [`OldDir`].
pub(super) trait OldDirFacts {
    fn has_client_writes(&self) -> bool;
    fn was_replaced_by_later_restore(&self) -> bool;
    fn relation_to_current_data(&self) -> Relation;
}

impl OldDirFacts for OldDir {
    fn has_client_writes(&self) -> bool {
        !self.is_unused
    }

    fn was_replaced_by_later_restore(&self) -> bool {
        self.has_successor
    }

    fn relation_to_current_data(&self) -> Relation {
        self.relation
    }
}

/// The path that people know: that of the data dir, unless `member` itself was renamed.
pub(super) fn data_dir_of(dir: &OldDir) -> &Path {
    match dir.path.parent() {
        Some(parent) if dir.path.ends_with("member") => parent,
        _ => &dir.path,
    }
}

pub(super) fn is_recent_at(dir: &OldDir, unix_time: i64) -> bool {
    dir.modified + RECENT_SECONDS >= unix_time
}

impl Observation {
    /// The old dirs whose writes the user has not given up, the most promising first.
    pub fn old_dirs_not_abandoned(&self) -> impl Iterator<Item = &OldDir> {
        self.old_dirs.iter().filter(|dir| !self.abandoned_dirs.contains(&AbandonedDir::of(dir)))
    }

    pub(super) fn old_dir_in_use(&self) -> Option<&OldDir> {
        self.old_dirs.iter().find(|dir| dir.is_running)
    }

    /// The old dir that continues the history of the current data, if that has taken no writes
    /// since.
    pub(super) fn old_dir_with_newer_writes(&self) -> Option<&OldDir> {
        self.old_dirs_not_abandoned().find(|dir| dir.relation_to_current_data() == Relation::Ahead)
    }

    /// The most promising comes first.
    pub fn old_dirs_to_recover_from(&self) -> Vec<&OldDir> {
        if !self.has_lost_data() {
            let dir =
                self.old_dir_with_newer_writes().or_else(|| self.old_dir_with_db_for_current_wal());
            return Vec::from_iter(dir);
        }

        let mut candidates = self.old_dirs_not_abandoned();
        let Some(best_dir) = candidates.next() else { return Vec::new() };
        let mut chosen_dirs = vec![best_dir];

        // An older dir only helps if the later dbs are unreadable, and if it has the same history.
        for dir in candidates {
            let has_readable_db = chosen_dirs.iter().any(|chosen| chosen.revision.is_some());
            if !has_readable_db && dir.cluster == best_dir.cluster && dir.has_client_writes() {
                chosen_dirs.push(dir);
            }
        }
        chosen_dirs
    }

    /// If only the data dir was moved, the separate WAL needs the db that has gone with it.
    fn old_dir_with_db_for_current_wal(&self) -> Option<&OldDir> {
        let files = self.file_diagnosis.known()?;
        let needs_other_db = files.damage.is_some() && !files.is_recoverable_without_backup;
        if !needs_other_db {
            return None;
        }

        self.old_dirs_not_abandoned().find(|dir| {
            let has_db_without_wal = dir.revision.is_some() && dir.cluster.is_none();
            has_db_without_wal && dir.relation_to_current_data() == Relation::Behind
        })
    }

    pub fn old_dir_warnings(&self) -> Vec<OldDirWarning<'_>> {
        let mut warnings = Vec::new();
        for dir in self.old_dirs_not_abandoned() {
            if let Some(extra_writes) = self.describe_writes_only_in(dir) {
                let text = format!("{}, and {extra_writes}", describe_dir(dir));
                warnings.push(OldDirWarning { dir, text });
            }
        }
        warnings
    }

    fn describe_writes_only_in(&self, dir: &OldDir) -> Option<&'static str> {
        if !dir.has_client_writes() {
            return None;
        }
        if self.has_lost_data() {
            return Some("may contain writes that are not in any backup");
        }

        match dir.relation_to_current_data() {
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

    fn was_fully_recovered_from(&self, dir: &OldDir) -> bool {
        let Some(cluster_id) = self.data.cluster else { return false };
        let Some(old_cluster_id) = dir.cluster else { return false };

        let now = Time::from_seconds(self.now);
        let unknown_term = 0;
        let end_of_old_log = (unknown_term, dir.last_index);
        let origin_encoded_in_id = Mark::of(cluster_id, Some(old_cluster_id), end_of_old_log, now);
        let Some(Mark::Recovered { index: recovered_index, .. }) = origin_encoded_in_id else {
            return false;
        };

        let is_index_from_old_cluster = Mark::names_old_cluster(cluster_id);
        is_index_from_old_cluster && recovered_index >= dir.last_index
    }

    pub(super) fn old_dirs_at_risk(
        &self,
        replacement: &ReplacementData<'_>,
    ) -> Vec<OldDirRisk<'_>> {
        let mut risks = Vec::new();
        for dir in self.old_dirs_not_abandoned() {
            if dir.relation_to_current_data() == Relation::Behind
                && replacement.is_also_compared_with_current_data
            {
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

    fn needs_consent_to_discard(&self, dir: &OldDir, replacement: &ReplacementData<'_>) -> bool {
        let comparison = replacement.comparison_with(dir);
        let is_unreadable =
            comparison.is_some_and(|comparison| comparison.is_local_history_unreadable);
        if !dir.has_client_writes() || is_unreadable {
            return false;
        }

        // Whoever has just replaced a damaged db did not want to go back.
        let is_recent = is_recent_at(dir, replacement.last_write_time);
        let was_recently_damaged = is_recent && dir.revision.is_none();
        let was_replaced = dir.was_replaced_by_later_restore()
            || (dir.relation_to_current_data() == Relation::Replaced && !self.has_lost_data());
        let was_discarded_on_purpose = replacement.is_deliberate_rollback
            || (was_replaced && !was_recently_damaged)
            || replacement.was_restored_after_last_write_to(dir);
        if was_discarded_on_purpose {
            return false;
        }

        let is_loss_proven =
            comparison.is_some_and(|comparison| comparison.local_only_key_count > 0);
        let was_given_up_by_earlier_join = replacement.is_running_cluster_that_node_joined;
        is_recent || (is_loss_proven && !was_given_up_by_earlier_join)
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

    fn was_restored_after_last_write_to(&self, dir: &OldDir) -> bool {
        let Some(comparison) = self.comparison_with(dir) else { return false };

        match comparison.cluster_origin {
            ClusterOrigin::RestoredAfterLocalWrites => true,
            // A restore by hand leaves no mark, but this node has served its cluster since. If
            // `dir` is itself a restore, it may be the later one.
            ClusterOrigin::Unknown => {
                let may_share_history =
                    comparison.cluster_has_some_local_write || comparison.compacted_key_count > 0;
                self.is_running_cluster_that_node_joined && may_share_history && !dir.is_restored
            }
            ClusterOrigin::SameAsLocal
            | ClusterOrigin::RecoveredFromLocalCluster
            | ClusterOrigin::RestoredMaybeBeforeLocalWrites => false,
        }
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
