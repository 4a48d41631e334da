//! Seeded years of three nightly writers. Guards against a plan that removes the needed backup, or
//! lets a folder grow in silence.
//!
//! The judge knows what the plan does not: the true time of each backup, and the history of its
//! cluster.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use fastrand::Rng;

use super::{Policy, RetentionCandidate, RetentionPlan};
use crate::base::collections::SharedSort;
use crate::base::time::Time;

const DAY: i64 = 86_400;
/// A Monday.
const FIRST_DAY: i64 = 20_003 * DAY;
const BACKUP_TIME_OF_DAY: i64 = 7200;
const WRITER_COUNT: usize = 3;
const KEPT_DAYS: usize = 7;
const KEPT_WEEKS: usize = 4;

type Planner = fn(&[RetentionCandidate], &Policy, Time) -> RetentionPlan;

/// Greater is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClusterState {
    timeline: usize,
    revision: i64,
}

#[derive(Clone, Copy, Debug)]
struct SimulatedBackup {
    true_time: i64,
    writer_time: i64,
    state: ClusterState,
    is_from_partitioned_member: bool,
    has_node_files: bool,
    /// Whether a plan has pointed it out to the user.
    was_reported: bool,
}

#[derive(Clone, Copy)]
struct PartitionedMember {
    writer: usize,
    stale_state: ClusterState,
}

struct SimulatedCluster {
    random: Rng,
    has_wrong_clocks: bool,
    saves_node_files: bool,
    state: ClusterState,
    clock_offsets: [i64; WRITER_COUNT],
    partitioned: Option<PartitionedMember>,
}

impl SimulatedCluster {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        Self {
            has_wrong_clocks: random.bool(),
            saves_node_files: random.bool(),
            random,
            state: ClusterState { timeline: 0, revision: 1000 },
            clock_offsets: [0; WRITER_COUNT],
            partitioned: None,
        }
    }

    fn run_one_day_with_random_incident(&mut self) {
        let ClusterState { timeline, revision } = self.state;
        match self.random.u32(..300) {
            0 => self.state = ClusterState { timeline: timeline + 1, revision: 1 },
            1 => {
                let restored_revision = self.random.i64(revision / 2..=revision);
                self.state = ClusterState { timeline: timeline + 1, revision: restored_revision };
            }
            2..5 => {
                let writer = self.random.usize(..WRITER_COUNT);
                self.partitioned = Some(PartitionedMember { writer, stale_state: self.state });
            }
            5..8 if self.has_wrong_clocks => {
                let offset_days = self.random.choice([-400, -20, -2, 2, 20, 400]).unwrap();
                let offset = offset_days * DAY + self.random.i64(-7000..7000);
                let writer = self.random.usize(..WRITER_COUNT - 1);
                self.clock_offsets[writer] = offset;
            }
            8..70 => {
                self.clock_offsets = [0; WRITER_COUNT];
                self.partitioned = None;
            }
            _ => {}
        }

        self.state.revision += self.random.i64(30..200);
    }

    fn take_nightly_backups(&mut self, day: i64) -> Vec<SimulatedBackup> {
        let mut writers = Vec::from_iter(0..WRITER_COUNT);
        self.random.shuffle(&mut writers);

        let mut backups = Vec::new();
        let mut true_time = FIRST_DAY + day * DAY + BACKUP_TIME_OF_DAY;
        for writer in writers {
            true_time += self.random.i64(1..100);
            let lag = self.random.i64(0..10);
            let lagging_state = ClusterState { revision: self.state.revision - lag, ..self.state };
            let partitioned = self.partitioned.filter(|member| member.writer == writer);

            backups.push(SimulatedBackup {
                true_time,
                writer_time: true_time + self.clock_offsets[writer],
                state: partitioned.map_or(lagging_state, |member| member.stale_state),
                is_from_partitioned_member: partitioned.is_some(),
                has_node_files: self.saves_node_files && self.random.bool(),
                was_reported: false,
            });
        }
        backups
    }
}

#[derive(Default)]
struct SimulatedDirectory {
    ever_written: Vec<SimulatedBackup>,
    retained: Vec<SimulatedBackup>,
    best_healthy_state: Option<ClusterState>,
    /// The states with which a timeline has visibly ended.
    timeline_ends: Vec<ClusterState>,
    faults: BTreeSet<&'static str>,
}

impl SimulatedDirectory {
    fn save_and_prune(&mut self, new_backup: SimulatedBackup, policy: &Policy, planner: Planner) {
        self.ever_written.push(new_backup);
        self.retained.push(new_backup);
        self.retained
            .shared_sort_by_key(|backup| Reverse((backup.writer_time, backup.state.revision)));

        let candidates = Vec::from_iter(self.retained.iter().map(|backup| RetentionCandidate {
            time: Time::from_seconds(backup.writer_time),
            stored_at: Time::from_seconds(backup.true_time),
            revision: Some(backup.state.revision),
            member: None,
            exclusion_reason: backup.is_from_partitioned_member.then_some("no leader"),
            has_node_files: backup.has_node_files,
            is_new: backup.true_time == new_backup.true_time,
        }));
        let plan = planner(&candidates, policy, Time::from_seconds(new_backup.writer_time));

        for (position, backup) in self.retained.iter_mut().enumerate() {
            let is_excluded = matches!(plan.keep_reasons[position][..], ["no leader", ..]);
            // What a writer with a wrong clock calls the future excuses no growth.
            let is_dated_in_future = backup.writer_time > new_backup.true_time;
            let is_at_revision_drop = plan
                .revision_drops
                .iter()
                .any(|&(before, after)| before == position || after == position);
            backup.was_reported |= is_excluded || is_dated_in_future || is_at_revision_drop;
        }

        let mut keep_reasons = plan.keep_reasons.iter();
        self.retained.retain(|_| !keep_reasons.next().unwrap().is_empty());
    }

    /// A lower revision with an earlier date proves nothing: it may be an old backup that somebody
    /// has copied back.
    fn track_timeline_end(&mut self, new_backup: SimulatedBackup) {
        if new_backup.is_from_partitioned_member || self.best_healthy_state > Some(new_backup.state)
        {
            return;
        }

        let Some(previous_best) = self.best_healthy_state.replace(new_backup.state) else { return };
        let is_backdated = new_backup.writer_time < new_backup.true_time;
        if new_backup.state.revision < previous_best.revision && !is_backdated {
            self.timeline_ends.push(previous_best);
        }
    }

    fn check_for_losses(&mut self, today: i64) {
        for (days_per_period, kept_periods) in [(1, KEPT_DAYS), (7, KEPT_WEEKS)] {
            for period in (0..=today / days_per_period).rev().take(kept_periods) {
                self.check_best_of_period_is_retained(period * days_per_period, days_per_period);
            }
        }

        let is_retained_and_reported = |state: &ClusterState| {
            self.retained.iter().any(|backup| {
                backup.state == *state && !backup.is_from_partitioned_member && backup.was_reported
            })
        };
        if !self.timeline_ends.iter().all(is_retained_and_reported) {
            self.faults.insert("lost or did not name an end");
        }
    }

    fn check_best_of_period_is_retained(&mut self, start_day: i64, day_count: i64) {
        let start_time = FIRST_DAY + start_day * DAY;
        let period = start_time..start_time + day_count * DAY;
        let correctly_dated = self
            .ever_written
            .iter()
            .skip(WRITER_COUNT * start_day as usize)
            .take(WRITER_COUNT * day_count as usize)
            .filter(|backup| backup.writer_time == backup.true_time);

        for (needs_node_files, fault) in [(false, "lost the best"), (true, "lost a pair")] {
            let qualifies = |backup: &&SimulatedBackup| {
                period.contains(&backup.writer_time)
                    && !backup.is_from_partitioned_member
                    && (backup.has_node_files || !needs_node_files)
            };
            let best_written =
                correctly_dated.clone().filter(qualifies).map(|backup| backup.state).max();
            let best_retained =
                self.retained.iter().filter(qualifies).map(|backup| backup.state).max();
            if best_retained < best_written {
                self.faults.insert(fault);
            }
        }
    }

    fn check_for_silent_growth(&mut self, today: i64) {
        let three_days_ago = FIRST_DAY + (today - 3) * DAY;
        let old_unreported_count = self
            .retained
            .iter()
            .filter(|backup| !backup.was_reported && backup.true_time < three_days_ago)
            .count();

        // Three more days and three more weeks, the oldest backup, and perhaps one with node files
        // beside each.
        let has_node_files = self.retained.iter().any(|backup| backup.has_node_files);
        let max_kept_by_policy = if has_node_files { 14 } else { 7 };
        if old_unreported_count > max_kept_by_policy {
            self.faults.insert("grew in silence");
        }
    }

    fn check_for_false_alarms(&mut self) {
        const REPORTS_PER_REVISION_DROP: usize = 2;

        let ended_timelines = self.best_healthy_state.map_or(0, |state| state.timeline);
        let reported_count = self
            .retained
            .iter()
            .filter(|backup| backup.was_reported && !backup.is_from_partitioned_member)
            .count();
        if reported_count > REPORTS_PER_REVISION_DROP * ended_timelines {
            self.faults.insert("raised a false alarm");
        }
    }
}

fn faults_in_simulated_year(seed: u64, planner: Planner) -> BTreeSet<&'static str> {
    let within = if seed % 2 == 1 { "3d" } else { "0d" }.parse().unwrap();
    let policy =
        Policy { daily: KEPT_DAYS as u64, weekly: KEPT_WEEKS as u64, within, ..Policy::default() };
    let mut cluster = SimulatedCluster::new(seed);
    let mut directory = SimulatedDirectory::default();

    for day in 0..365 {
        cluster.run_one_day_with_random_incident();
        for backup in cluster.take_nightly_backups(day) {
            directory.track_timeline_end(backup);
            directory.save_and_prune(backup, &policy, planner);
        }

        directory.check_for_losses(day);
        directory.check_for_silent_growth(day);
        if !cluster.has_wrong_clocks {
            directory.check_for_false_alarms();
        }
    }
    directory.faults
}

fn seeds_by_fault(year_count: u64, planner: Planner) -> BTreeMap<&'static str, Vec<u64>> {
    let mut seeds: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for seed in 0..year_count {
        for fault in faults_in_simulated_year(seed, planner) {
            seeds.entry(fault).or_default().push(seed);
        }
    }
    seeds
}

/// `ETCDSNAP_YEARS=1000` takes minutes without full optimisation.
#[test]
fn seeded_years_keep_the_best_of_each_period_and_name_all_growth() {
    let years = std::env::var("ETCDSNAP_YEARS")
        .map_or(crate::sweep::sample_or(4, 40), |text| text.parse().unwrap());
    assert_eq!(seeds_by_fault(years, RetentionPlan::new), BTreeMap::new());

    // In this year, a wrong clock dates a backup just before three runs that overlap.
    assert_eq!(faults_in_simulated_year(137, RetentionPlan::new), BTreeSet::new());
}

/// The plan of release 35720b8.
fn plan_by_times(backups: &[RetentionCandidate], policy: &Policy, now: Time) -> RetentionPlan {
    let times = Vec::from_iter(backups.iter().map(|backup| backup.time));
    let mut reasons = policy.reasons(&times, now);

    let with_highest_revision =
        (0..backups.len()).rev().max_by_key(|position| backups[*position].revision).unwrap();
    reasons[with_highest_revision].push("highest");
    let new_backup = backups.iter().position(|backup| backup.is_new).unwrap();
    reasons[new_backup].push("new");

    RetentionPlan { keep_reasons: reasons, revision_drops: Vec::new() }
}

#[test]
fn the_judge_finds_the_faults_of_a_plan_that_goes_by_times() {
    let year_count = 20;
    let faults = seeds_by_fault(year_count, plan_by_times);
    for fault in ["lost the best", "lost a pair", "lost or did not name an end"] {
        assert!(faults.contains_key(fault), "{faults:?}");
    }

    let keep_too_many: Planner =
        |backups, policy, now| RetentionPlan::new(backups, &Policy { daily: 30, ..*policy }, now);
    assert!(seeds_by_fault(1, keep_too_many).contains_key("grew in silence"));
}
