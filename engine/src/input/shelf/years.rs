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
use crate::base::time::Time;

const DAY: i64 = 86_400;
/// A Monday.
const FIRST_DAY: i64 = 20_003 * DAY;
const BACKUP_TIME_OF_DAY: i64 = 7200;
const BACKUP_HOST_COUNT: usize = 3;
const HOSTS_WITH_RELIABLE_CLOCK: usize = 1;
const MAX_JITTER_WITHIN_SAME_DAY: i64 = 7000;
const KEPT_DAYS: usize = 7;
const KEPT_WEEKS: usize = 4;
const KEEP_ALL_DAYS: usize = 3;

type RetentionPlanner = fn(&[RetentionCandidate], &Policy, Time) -> RetentionPlan;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    LostNewestDataOfPeriod,
    LostNewestWithCertsAndConfig,
    LastBackupOfTimelineLostOrUnflagged,
    KeptTooManyWithoutWarning,
    FalseAlarm,
}

/// Greater is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TimelineAndRevision {
    timeline: usize,
    revision: i64,
}

#[derive(Clone, Copy, Debug)]
struct SimulatedBackup {
    actually_taken_at: i64,
    time_by_host_clock: i64,
    timeline_and_revision: TimelineAndRevision,
    is_from_partitioned_member: bool,
    has_node_files: bool,
    /// Whether a plan has pointed it out to the user.
    was_named_in_prune_warning: bool,
}

#[derive(Clone, Copy)]
struct PartitionedMember {
    backup_host: usize,
    stale_state: TimelineAndRevision,
}

enum Incident {
    RestartEmpty,
    RestoreOlderBackup,
    PartitionMember,
    MissetClock,
    RepairClocksAndNetwork,
    Nothing,
}

impl Incident {
    fn draw(random: &mut Rng) -> Self {
        match random.u32(..300) {
            0 => Self::RestartEmpty,
            1 => Self::RestoreOlderBackup,
            2..5 => Self::PartitionMember,
            5..8 => Self::MissetClock,
            8..70 => Self::RepairClocksAndNetwork,
            _ => Self::Nothing,
        }
    }
}

struct SimulatedCluster {
    random: Rng,
    has_wrong_clocks: bool,
    saves_node_files: bool,
    timeline_and_revision: TimelineAndRevision,
    clock_offsets: [i64; BACKUP_HOST_COUNT],
    partitioned: Option<PartitionedMember>,
}

impl SimulatedCluster {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        Self {
            has_wrong_clocks: random.bool(),
            saves_node_files: random.bool(),
            random,
            timeline_and_revision: TimelineAndRevision { timeline: 0, revision: 1000 },
            clock_offsets: [0; BACKUP_HOST_COUNT],
            partitioned: None,
        }
    }

    fn run_one_day_with_random_incident(&mut self) {
        let TimelineAndRevision { timeline, revision } = self.timeline_and_revision;
        match Incident::draw(&mut self.random) {
            Incident::RestartEmpty => {
                self.timeline_and_revision =
                    TimelineAndRevision { timeline: timeline + 1, revision: 1 };
            }
            Incident::RestoreOlderBackup => {
                let restored_revision = self.random.i64(revision / 2..=revision);
                self.timeline_and_revision =
                    TimelineAndRevision { timeline: timeline + 1, revision: restored_revision };
            }
            Incident::PartitionMember => {
                let backup_host = self.random.usize(..BACKUP_HOST_COUNT);
                self.partitioned = Some(PartitionedMember {
                    backup_host,
                    stale_state: self.timeline_and_revision,
                });
            }
            Incident::MissetClock if self.has_wrong_clocks => {
                let offset_days = self.random.choice([-400, -20, -2, 2, 20, 400]).unwrap();
                let offset = offset_days * DAY
                    + self.random.i64(-MAX_JITTER_WITHIN_SAME_DAY..MAX_JITTER_WITHIN_SAME_DAY);
                let backup_host =
                    self.random.usize(..BACKUP_HOST_COUNT - HOSTS_WITH_RELIABLE_CLOCK);
                self.clock_offsets[backup_host] = offset;
            }
            Incident::RepairClocksAndNetwork => {
                self.clock_offsets = [0; BACKUP_HOST_COUNT];
                self.partitioned = None;
            }
            Incident::MissetClock | Incident::Nothing => {}
        }

        let writes_of_day = self.random.i64(30..200);
        self.timeline_and_revision.revision += writes_of_day;
    }

    fn take_nightly_backups(&mut self, day: i64) -> Vec<SimulatedBackup> {
        let mut backup_hosts = Vec::from_iter(0..BACKUP_HOST_COUNT);
        self.random.shuffle(&mut backup_hosts);

        let mut backups = Vec::new();
        let mut actually_taken_at = FIRST_DAY + day * DAY + BACKUP_TIME_OF_DAY;
        for backup_host in backup_hosts {
            let seconds_since_previous_host = self.random.i64(1..100);
            actually_taken_at += seconds_since_previous_host;
            let lag_in_revisions = self.random.i64(0..10);
            let lagging_state = TimelineAndRevision {
                revision: self.timeline_and_revision.revision - lag_in_revisions,
                ..self.timeline_and_revision
            };
            let partitioned = self.partitioned.filter(|member| member.backup_host == backup_host);

            backups.push(SimulatedBackup {
                actually_taken_at,
                time_by_host_clock: actually_taken_at + self.clock_offsets[backup_host],
                timeline_and_revision: partitioned
                    .map_or(lagging_state, |member| member.stale_state),
                is_from_partitioned_member: partitioned.is_some(),
                has_node_files: self.saves_node_files && self.random.bool(),
                was_named_in_prune_warning: false,
            });
        }
        backups
    }
}

#[derive(Default)]
struct SimulatedDirectory {
    ever_written: Vec<SimulatedBackup>,
    retained: Vec<SimulatedBackup>,
    newest_backed_up_data: Option<TimelineAndRevision>,
    /// The states with which a timeline has visibly ended.
    last_states_before_revision_drops: Vec<TimelineAndRevision>,
    violations: BTreeSet<Violation>,
}

impl SimulatedDirectory {
    fn save_and_prune(
        &mut self,
        new_backup: SimulatedBackup,
        policy: &Policy,
        planner: RetentionPlanner,
    ) {
        self.ever_written.push(new_backup);
        self.retained.push(new_backup);
        self.retained.sort_by_key(|backup| {
            Reverse((backup.time_by_host_clock, backup.timeline_and_revision.revision))
        });

        let candidates = Vec::from_iter(self.retained.iter().map(|backup| RetentionCandidate {
            time_by_writer_clock: Time::from_seconds(backup.time_by_host_clock),
            taken_at: None,
            stored_at: Time::from_seconds(backup.actually_taken_at),
            revision: Some(backup.timeline_and_revision.revision),
            member: None,
            exemption_reason: backup.is_from_partitioned_member.then_some("no leader"),
            has_node_files: backup.has_node_files,
            was_just_saved: backup.actually_taken_at == new_backup.actually_taken_at,
        }));
        let plan = planner(&candidates, policy, Time::from_seconds(new_backup.time_by_host_clock));

        for (position, backup) in self.retained.iter_mut().enumerate() {
            let is_excluded = matches!(plan.keep_reasons[position][..], ["no leader", ..]);
            // What a writer with a wrong clock calls the future excuses no growth.
            let is_dated_in_future = backup.time_by_host_clock > new_backup.actually_taken_at;
            let is_at_revision_drop = plan
                .revision_drops
                .iter()
                .any(|&(before, after)| before == position || after == position);
            backup.was_named_in_prune_warning |=
                is_excluded || is_dated_in_future || is_at_revision_drop;
        }

        let mut keep_reasons = plan.keep_reasons.iter();
        self.retained.retain(|_| !keep_reasons.next().unwrap().is_empty());
    }

    /// A lower revision with an earlier date proves nothing: it may be an old backup that somebody
    /// has copied back.
    fn record_drop_that_pruning_must_notice(&mut self, new_backup: SimulatedBackup) {
        let is_from_lagging_member =
            self.newest_backed_up_data > Some(new_backup.timeline_and_revision);
        if new_backup.is_from_partitioned_member || is_from_lagging_member {
            return;
        }

        let Some(previous_newest) =
            self.newest_backed_up_data.replace(new_backup.timeline_and_revision)
        else {
            return;
        };
        let has_revision_dropped =
            new_backup.timeline_and_revision.revision < previous_newest.revision;
        let may_look_like_old_backup = new_backup.time_by_host_clock < new_backup.actually_taken_at;
        if has_revision_dropped && !may_look_like_old_backup {
            self.last_states_before_revision_drops.push(previous_newest);
        }
    }

    fn check_for_losses(&mut self, today: i64) {
        for (days_per_period, kept_periods) in [(1, KEPT_DAYS), (7, KEPT_WEEKS)] {
            for period in (0..=today / days_per_period).rev().take(kept_periods) {
                self.check_newest_data_of_period_is_retained(
                    period * days_per_period,
                    days_per_period,
                );
            }
        }

        let is_retained_and_reported = |timeline_and_revision: &TimelineAndRevision| {
            self.retained.iter().any(|backup| {
                backup.timeline_and_revision == *timeline_and_revision
                    && !backup.is_from_partitioned_member
                    && backup.was_named_in_prune_warning
            })
        };
        if !self.last_states_before_revision_drops.iter().all(is_retained_and_reported) {
            self.violations.insert(Violation::LastBackupOfTimelineLostOrUnflagged);
        }
    }

    fn check_newest_data_of_period_is_retained(&mut self, start_day: i64, day_count: i64) {
        let start_time = FIRST_DAY + start_day * DAY;
        let period = start_time..start_time + day_count * DAY;
        let correctly_dated = self
            .ever_written
            .iter()
            .skip(BACKUP_HOST_COUNT * start_day as usize)
            .take(BACKUP_HOST_COUNT * day_count as usize)
            .filter(|backup| backup.time_by_host_clock == backup.actually_taken_at);

        for (needs_node_files, violation) in [
            (false, Violation::LostNewestDataOfPeriod),
            (true, Violation::LostNewestWithCertsAndConfig),
        ] {
            let qualifies = |backup: &&SimulatedBackup| {
                period.contains(&backup.time_by_host_clock)
                    && !backup.is_from_partitioned_member
                    && (backup.has_node_files || !needs_node_files)
            };
            let newest_written = correctly_dated
                .clone()
                .filter(qualifies)
                .map(|backup| backup.timeline_and_revision)
                .max();
            let newest_retained = self
                .retained
                .iter()
                .filter(qualifies)
                .map(|backup| backup.timeline_and_revision)
                .max();
            if newest_retained < newest_written {
                self.violations.insert(violation);
            }
        }
    }

    fn check_excess_backups_are_warned_of(&mut self, today: i64) {
        let start_of_keep_all_window = FIRST_DAY + (today - KEEP_ALL_DAYS as i64) * DAY;
        let old_unreported_count = self
            .retained
            .iter()
            .filter(|backup| {
                !backup.was_named_in_prune_warning
                    && backup.actually_taken_at < start_of_keep_all_window
            })
            .count();

        let current_period = 1;
        let older_daily_backups = KEPT_DAYS - current_period - KEEP_ALL_DAYS;
        let older_weekly_backups = KEPT_WEEKS - current_period;
        let oldest_backup = 1;
        let older_periods = older_daily_backups + older_weekly_backups + oldest_backup;
        let may_keep_second_backup_for_certs =
            self.retained.iter().any(|backup| backup.has_node_files);
        let backups_per_period = if may_keep_second_backup_for_certs { 2 } else { 1 };
        let max_kept_by_policy = older_periods * backups_per_period;
        if old_unreported_count > max_kept_by_policy {
            self.violations.insert(Violation::KeptTooManyWithoutWarning);
        }
    }

    fn check_for_false_alarms(&mut self) {
        const BACKUPS_ADJACENT_TO_REVISION_DROP: usize = 2;

        let ended_timelines = self.newest_backed_up_data.map_or(0, |newest| newest.timeline);
        let reported_count = self
            .retained
            .iter()
            .filter(|backup| {
                backup.was_named_in_prune_warning && !backup.is_from_partitioned_member
            })
            .count();
        if reported_count > BACKUPS_ADJACENT_TO_REVISION_DROP * ended_timelines {
            self.violations.insert(Violation::FalseAlarm);
        }
    }
}

fn violations_in_year_of_pruning(seed: u64, planner: RetentionPlanner) -> BTreeSet<Violation> {
    let uses_keep_within_rule = seed % 2 == 1;
    let keep_all_days = if uses_keep_within_rule { KEEP_ALL_DAYS } else { 0 };
    let keep_all_younger_than = format!("{keep_all_days}d").parse().unwrap();
    let policy = Policy {
        daily: KEPT_DAYS as u64,
        weekly: KEPT_WEEKS as u64,
        within: keep_all_younger_than,
        ..Policy::default()
    };
    let mut cluster = SimulatedCluster::new(seed);
    let mut directory = SimulatedDirectory::default();

    for day in 0..365 {
        cluster.run_one_day_with_random_incident();
        for backup in cluster.take_nightly_backups(day) {
            directory.record_drop_that_pruning_must_notice(backup);
            directory.save_and_prune(backup, &policy, planner);
        }

        directory.check_for_losses(day);
        directory.check_excess_backups_are_warned_of(day);
        if !cluster.has_wrong_clocks {
            directory.check_for_false_alarms();
        }
    }
    directory.violations
}

fn simulate_one_year_per_seed(
    seed_count: u64,
    planner: RetentionPlanner,
) -> BTreeMap<Violation, Vec<u64>> {
    let mut seeds: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for seed in 0..seed_count {
        for violation in violations_in_year_of_pruning(seed, planner) {
            seeds.entry(violation).or_default().push(seed);
        }
    }
    seeds
}

/// `ETCDSNAP_YEARS=1000` takes minutes without full optimisation.
#[test]
fn seeded_years_keep_the_best_of_each_period_and_name_all_growth() {
    let years = std::env::var("ETCDSNAP_YEARS")
        .map_or(crate::sweep::sample_or(4, 40), |text| text.parse().unwrap());
    assert_eq!(simulate_one_year_per_seed(years, RetentionPlan::new), BTreeMap::new());

    // In this year, a wrong clock dates a backup just before three runs that overlap.
    assert_eq!(violations_in_year_of_pruning(137, RetentionPlan::new), BTreeSet::new());
}

/// The plan of release 35720b8.
fn naive_plan_by_backup_times(
    backups: &[RetentionCandidate],
    policy: &Policy,
    now: Time,
) -> RetentionPlan {
    let times = Vec::from_iter(backups.iter().map(|backup| backup.time_by_writer_clock));
    let mut reasons = policy.reasons(&times, now);

    let with_highest_revision =
        (0..backups.len()).rev().max_by_key(|position| backups[*position].revision).unwrap();
    reasons[with_highest_revision].push("highest");
    let new_backup = backups.iter().position(|backup| backup.was_just_saved).unwrap();
    reasons[new_backup].push("new");

    RetentionPlan { keep_reasons: reasons, revision_drops: Vec::new() }
}

#[test]
fn the_judge_finds_the_faults_of_a_plan_that_goes_by_times() {
    let seed_count = 20;
    let violations = simulate_one_year_per_seed(seed_count, naive_plan_by_backup_times);
    for violation in [
        Violation::LostNewestDataOfPeriod,
        Violation::LostNewestWithCertsAndConfig,
        Violation::LastBackupOfTimelineLostOrUnflagged,
    ] {
        assert!(violations.contains_key(&violation), "{violations:?}");
    }

    const FAR_MORE_DAYS_THAN_REQUESTED: u64 = 30;
    let keep_too_many: RetentionPlanner = |backups, policy, now| {
        RetentionPlan::new(backups, &Policy { daily: FAR_MORE_DAYS_THAN_REQUESTED, ..*policy }, now)
    };
    assert!(
        simulate_one_year_per_seed(1, keep_too_many)
            .contains_key(&Violation::KeptTooManyWithoutWarning)
    );
}
