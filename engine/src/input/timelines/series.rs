//! Groups backups into series. A series has the backups of one cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::{BackupFacts, is_clearly_later};
use crate::{
    base::{ids::MemberId, time::Time},
    input::shelf::{DateOrder, day_in_path},
};

/// What it takes for a backup to join a series. The jobs differ on purpose.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SeriesGrouping {
    /// For a recovery, which must not miss a backup of its cluster: a common cluster id or member.
    /// If the ids are unknown, the same path pattern.
    ForRecovery,
    /// For `prune`, which must not let one backup replace that of another cluster: a common cluster
    /// id. Without one, the same path pattern and members that do not contradict.
    ForPruning,
    /// For a search through time: members that do not contradict.
    #[cfg(any(feature = "search", test))]
    Members,
}

/// The backups that seem to come from one cluster.
#[derive(Default)]
struct Series {
    /// The positions of its backups.
    positions: Vec<usize>,
    /// The members and the owner of the WAL of all its backups together.
    combined_facts: BackupFacts,
}

/// Groups `backups` into series, which are the backups that seem to come from one cluster by the
/// rule `grouping`. Returns the positions of those in each series, in their given order.
///
/// For a recovery, the series are sorted by their last backups, and otherwise by their first ones.
pub(crate) fn group_into_series(
    backups: &[&BackupFacts],
    grouping: SeriesGrouping,
) -> Vec<Vec<usize>> {
    // After a recovery, a backup without ids most likely continues the latest series.
    let prefers_latest_series = grouping == SeriesGrouping::ForRecovery;

    let mut all_series: Vec<Series> = Vec::new();
    for (position, backup) in backups.iter().enumerate() {
        let is_of_same_cluster =
            |series: &Series| series.seems_same_cluster_as(backup, backups, grouping);
        let matching_series = if prefers_latest_series {
            all_series.iter().rposition(is_of_same_cluster)
        } else {
            all_series.iter().position(is_of_same_cluster)
        };

        let series_index = matching_series.unwrap_or(all_series.len());
        if matching_series.is_none() {
            all_series.push(Series::default());
        }
        all_series[series_index].add(position, backup);

        if prefers_latest_series {
            let most_recently_extended = all_series.remove(series_index);
            all_series.push(most_recently_extended);
        }
    }
    all_series.into_iter().map(|series| series.positions).collect()
}

impl Series {
    /// Whether `candidate` belongs to this series by the rule `grouping`. The positions of the
    /// series refer to `all_backups`.
    fn seems_same_cluster_as(
        &self,
        candidate: &BackupFacts,
        all_backups: &[&BackupFacts],
        grouping: SeriesGrouping,
    ) -> bool {
        let mut series_backups = self.positions.iter().map(|position| all_backups[*position]);

        match grouping {
            SeriesGrouping::ForRecovery => {
                for backup in series_backups.clone().rev() {
                    if let Some(is_same_cluster) = backup.is_same_cluster_as(candidate) {
                        return is_same_cluster;
                    }
                }
                series_backups
                    .next_back()
                    .is_some_and(|last| last.path_pattern == candidate.path_pattern)
            }
            SeriesGrouping::ForPruning => {
                let Some(first) = series_backups.next() else { return false };
                if first.cluster.is_some() && candidate.cluster.is_some() {
                    return first.cluster == candidate.cluster;
                }
                first.path_pattern == candidate.path_pattern
                    && self.combined_facts.may_have_same_origin_as(candidate)
            }
            #[cfg(any(feature = "search", test))]
            SeriesGrouping::Members => {
                may_share_members(&self.combined_facts.members, &candidate.members)
            }
        }
    }

    /// Adds a backup. The series remembers all member ids of its backups, and the first member that
    /// a copied WAL names, so that the next backup is compared with all of them at once.
    fn add(&mut self, position: usize, backup: &BackupFacts) {
        self.positions.push(position);
        self.combined_facts.members.extend(&backup.members);
        self.combined_facts.wal_owner = self.combined_facts.wal_owner.or(backup.wal_owner);
    }
}

impl BackupFacts {
    /// Whether this backup and `other` may have the same origin, so that `prune` may delete the
    /// older one because the newer one stays. The caller compares their ages. Copies of data dirs
    /// must come from the same member, because each can have writes that the others lack.
    pub fn may_have_same_origin_as(&self, other: &Self) -> bool {
        let has_other_wal_owner = self.wal_owner.is_some()
            && other.wal_owner.is_some()
            && self.wal_owner != other.wal_owner;
        may_share_members(&self.members, &other.members) && !has_other_wal_owner
    }
}

/// Whether both sets may be the members of one cluster. An empty set stands for unknown members.
pub(crate) fn may_share_members(members: &BTreeSet<MemberId>, other: &BTreeSet<MemberId>) -> bool {
    let is_either_unknown = members.is_empty() || other.is_empty();
    is_either_unknown || !members.is_disjoint(other)
}

/// If a copy has given all backups of a job the same time, replaces their times by the dates in
/// their paths.
///
/// A job is a set of backups whose paths differ only in dates and numbers.
pub(crate) fn set_times_from_paths(backups: &mut [BackupFacts]) {
    let mut by_path_pattern: BTreeMap<String, Vec<&mut BackupFacts>> = BTreeMap::new();
    for backup in backups.iter_mut().filter(|backup| !backup.has_exact_time) {
        by_path_pattern.entry(backup.path_pattern.clone()).or_default().push(backup);
    }

    for mut files in by_path_pattern.into_values() {
        let mtimes = BTreeSet::from_iter(files.iter().filter_map(|file| file.time));
        let were_copied_together =
            !is_clearly_later(mtimes.last().copied(), mtimes.first().copied());
        if !were_copied_together {
            continue;
        }

        let Some(days) = unambiguous_days_in_paths(&files) else { continue };
        for (file, day) in files.iter_mut().zip(days) {
            file.time = Some(day);
        }
    }
}

/// The day in the path of each of the `files`. Returns `None` unless they name several days, and
/// every way to read all their dates puts the files into the same order.
fn unambiguous_days_in_paths(files: &[&mut BackupFacts]) -> Option<Vec<Time>> {
    let parse_days = |order: DateOrder| -> Option<Vec<Time>> {
        files.iter().map(|file| day_in_path(&file.path, order)).collect()
    };
    let chronological_order = |days: &[Time]| {
        let mut positions = Vec::from_iter(0..days.len());
        positions.sort_by_key(|position| days[*position]);
        positions
    };
    let names_several_days = |days: &Vec<Time>| days.iter().any(|day| Some(day) != days.first());

    let mut interpretations =
        DateOrder::ALL.into_iter().filter_map(parse_days).filter(names_several_days);
    let days = interpretations.next()?;
    let is_order_unambiguous =
        interpretations.all(|other| chronological_order(&other) == chronological_order(&days));
    is_order_unambiguous.then_some(days)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn backup_with_members(path: &str, members: &[u64]) -> BackupFacts {
        BackupFacts {
            time: Some(Time::from_seconds(0)),
            members: members.iter().copied().map(MemberId).collect(),
            ..BackupFacts::from_name(Path::new(path))
        }
    }

    #[test]
    fn each_job_has_its_own_rule_for_a_series() {
        let backups = [
            backup_with_members("a-20261201", &[1]),
            backup_with_members("a-20261202", &[2]),
            backup_with_members("b-20261203", &[1]),
            backup_with_members("a-20261204", &[]),
        ];
        let groups = |grouping| group_into_series(&Vec::from_iter(&backups), grouping);

        assert_eq!(groups(SeriesGrouping::ForRecovery), [vec![0, 2], vec![1, 3]]);
        assert_eq!(groups(SeriesGrouping::ForPruning), [vec![0, 3], vec![1], vec![2]]);
        assert_eq!(groups(SeriesGrouping::Members), [vec![0, 2, 3], vec![1]]);
    }

    #[test]
    fn dates_in_paths_order_a_copy_unless_they_are_ambiguous() {
        for (earlier, later, is_ordered) in [
            ("30-11-2026/snapshot.db.gz", "01-12-2026/snapshot.db.gz", true),
            ("12-31-2026/snapshot.db", "01-01-2027/snapshot.db", true),
            ("2026-11-30/snapshot.db", "2026-12-01/snapshot.db", true),
            ("etcd-01.12.2026.db", "etcd-02.12.2026.db", true),
            ("12-11-2026/snapshot.db", "01-12-2026/snapshot.db", false),
            ("2026-11-30/monday.db", "2026-11-30/tuesday.db", false),
        ] {
            let mut backups = [backup_with_members(earlier, &[]), backup_with_members(later, &[])];
            set_times_from_paths(&mut backups);

            let [earlier_backup, later_backup] = backups;
            assert_eq!(later_backup.order_to(&earlier_backup).is_later(), is_ordered, "{earlier}");
            assert!(!earlier_backup.order_to(&later_backup).is_later(), "{earlier}");
        }
    }
}
