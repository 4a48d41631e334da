//! Groups backups into series. A series has the backups of one cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::{BackupFacts, is_clearly_later};
use crate::{
    base::collections::{SharedSort, set_of},
    base::{ids::MemberId, time::Time},
    input::shelf::{DateOrder, day_in_path},
};

/// What it takes for a backup to join a series. The jobs differ on purpose.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Grouping {
    /// For a recovery, which must not miss a backup of its cluster: a common cluster id or member. If the ids are unknown, the same job.
    IdsOrElseJob,
    /// For `prune`, which must not let one backup replace that of another cluster: a common cluster id. Without one, the same job
    /// and members that do not contradict.
    ClusterIdOrElseJobAndMembers,
    /// For a search through time: members that do not contradict.
    #[cfg(any(feature = "search", test))]
    Members,
}

/// A series while it grows.
#[derive(Default)]
struct Series {
    /// The positions of its backups.
    positions: Vec<usize>,
    /// The members and the owner of the WAL of all its backups together.
    together: BackupFacts,
}

/// Groups `backups` into series, which are the backups that seem to come from one cluster by the rule `grouping`. Returns the
/// positions of those in each series, in their given order.
///
/// With [`Grouping::IdsOrElseJob`], the series are sorted by their last backups, and otherwise by their first ones.
pub(crate) fn group_into_series(backups: &[&BackupFacts], grouping: Grouping) -> Vec<Vec<usize>> {
    let mut all: Vec<Series> = Vec::new();
    for (position, backup) in backups.iter().enumerate() {
        let accepts = |series: &Series| series.accepts(backup, backups, grouping);
        let number = if grouping == Grouping::IdsOrElseJob {
            // After a recovery, a backup without ids most likely continues the latest series.
            let latest = all.iter().rposition(accepts).map(|number| all.remove(number));
            all.push(latest.unwrap_or_default());
            all.len() - 1
        } else if let Some(number) = all.iter().position(accepts) {
            number
        } else {
            all.push(Series::default());
            all.len() - 1
        };
        all[number].add(position, backup);
    }
    all.into_iter().map(|series| series.positions).collect()
}

impl Series {
    /// Whether `backup` may join this series under the rule `grouping`. The series names its own backups by their positions in
    /// `backups`. Two backups are of the same `job` if their paths differ only in dates and numbers.
    fn accepts(&self, backup: &BackupFacts, backups: &[&BackupFacts], grouping: Grouping) -> bool {
        let mut own = self.positions.iter().map(|position| backups[*position]);
        match grouping {
            Grouping::IdsOrElseJob => {
                let by_ids = own.clone().rev().find_map(|other| other.has_cluster_of(backup));
                by_ids.unwrap_or_else(|| own.next_back().is_some_and(|last| last.job == backup.job))
            }
            Grouping::ClusterIdOrElseJobAndMembers => {
                own.next().is_some_and(|first| match first.cluster.zip(backup.cluster) {
                    Some((one, other)) => one == other,
                    None => first.job == backup.job && self.together.may_replace(backup),
                })
            }
            #[cfg(any(feature = "search", test))]
            Grouping::Members => may_share_members(&self.together.members, &backup.members),
        }
    }

    /// Adds `backup`, which is at `position` in the list that is being grouped, to this series. The series remembers all member ids of
    /// its backups, and the first member that a copied WAL names, so that the next backup is compared with all of them at once.
    fn add(&mut self, position: usize, backup: &BackupFacts) {
        self.positions.push(position);
        self.together.members.extend(&backup.members);
        self.together.wal_owner = self.together.wal_owner.or(backup.wal_owner);
    }
}

impl BackupFacts {
    /// Whether this backup and `other` may have the same origin, so that `prune` may delete the older one because the newer one stays.
    /// The caller compares their ages. Copies of data dirs must come from the same member, because each can have writes that the others
    /// lack.
    pub fn may_replace(&self, other: &Self) -> bool {
        let owners = self.wal_owner.zip(other.wal_owner);
        may_share_members(&self.members, &other.members)
            && owners.is_none_or(|(own, theirs)| own == theirs)
    }
}

/// Whether both sets may be the members of one cluster. An empty set stands for unknown members.
pub(crate) fn may_share_members(one: &BTreeSet<MemberId>, other: &BTreeSet<MemberId>) -> bool {
    one.is_empty() || other.is_empty() || !one.is_disjoint(other)
}

/// If a copy has given all backups of a job the same time, replaces their times by the dates in their paths.
///
/// A job is a set of backups whose paths differ only in dates and numbers.
pub(crate) fn set_times_from_paths(backups: &mut [BackupFacts]) {
    let mut jobs: BTreeMap<String, Vec<&mut BackupFacts>> = BTreeMap::new();
    for backup in backups.iter_mut().filter(|backup| !backup.has_exact_time) {
        jobs.entry(backup.job.clone()).or_default().push(backup);
    }
    for mut files in jobs.into_values() {
        let times = set_of(files.iter().filter_map(|file| file.time));
        if is_clearly_later(times.last().copied(), times.first().copied()) {
            continue;
        }
        let Some(days) = days_in_paths(&files) else { continue };
        for (file, day) in files.iter_mut().zip(days) {
            file.time = Some(day);
        }
    }
}

/// The day in the path of each of the `files`. Returns `None` unless they name several days, and every way to read all their dates
/// puts the files into the same order.
fn days_in_paths(files: &[&mut BackupFacts]) -> Option<Vec<Time>> {
    let days_by = |order: DateOrder| -> Option<Vec<Time>> {
        files.iter().map(|file| day_in_path(&file.path, order)).collect()
    };
    let ranking = |days: &[Time]| {
        let mut positions = Vec::from_iter(0..days.len());
        positions.shared_sort_by_key(|position| days[*position]);
        positions
    };
    let names_several_days = |days: &Vec<Time>| days.iter().any(|day| Some(day) != days.first());
    let mut readings = DateOrder::ALL.into_iter().filter_map(days_by).filter(names_several_days);
    let days = readings.next()?;
    readings.all(|other| ranking(&other) == ranking(&days)).then_some(days)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn backup(path: &str, members: &[u64]) -> BackupFacts {
        BackupFacts {
            time: Some(Time::from_seconds(0)),
            members: members.iter().copied().map(MemberId).collect(),
            ..BackupFacts::of_name(Path::new(path))
        }
    }

    #[test]
    fn each_job_has_its_own_rule_for_a_series() {
        let all = [
            backup("a-20261201", &[1]),
            backup("a-20261202", &[2]),
            backup("b-20261203", &[1]),
            backup("a-20261204", &[]),
        ];
        let groups = |grouping| group_into_series(&Vec::from_iter(&all), grouping);
        assert_eq!(groups(Grouping::IdsOrElseJob), [vec![0, 2], vec![1, 3]]);
        assert_eq!(groups(Grouping::ClusterIdOrElseJobAndMembers), [vec![0, 3], vec![1], vec![2]]);
        assert_eq!(groups(Grouping::Members), [vec![0, 2, 3], vec![1]]);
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
            let mut both = [backup(earlier, &[]), backup(later, &[])];
            set_times_from_paths(&mut both);
            assert_eq!(both[1].order_to(&both[0]).is_later(), is_ordered, "{earlier}");
            assert!(!both[0].order_to(&both[1]).is_later(), "{earlier}");
        }
    }
}
