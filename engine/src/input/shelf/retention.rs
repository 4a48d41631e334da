//! Plans which backups of one cluster stay. It reads no file and no clock.
//!
//! A later backup is not always a better one, so the plan corrects what [`Policy`] decides by times
//! alone. A *drop* is a fall of the cluster's revision, as after a restore. It ends one *timeline*
//! and begins the next.

use std::{cmp::Reverse, time::Duration};

use super::{
    GeneratedName,
    policy::{DATED_IN_FUTURE, Policy, calendar_period},
};
use crate::base::{ids::MemberId, time::Time};

/// Runs that begin so close together may see their revisions in any order: members lag, and clocks
/// differ.
pub(crate) const CONCURRENT_BACKUP_WINDOW: Duration = Duration::from_secs(300);
const BACKUP_TIME_RESOLUTION: Duration = Duration::from_secs(1);

/// What the plan knows of a backup.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetentionCandidate {
    /// When it was taken, by the clock of its writer.
    pub time_by_writer_clock: Time,
    /// The time in its manifest, if that was read. It is earlier if the backup's name was redated.
    pub taken_at: Option<Time>,
    /// When it arrived, by the clock of the storage. A copy changes this time, so it is only used
    /// to keep more backups.
    pub stored_at: Time,
    pub revision: Option<i64>,
    pub member: Option<MemberId>,
    /// Why it counts for no rule.
    pub exemption_reason: Option<&'static str>,
    /// Whether the node's certificates and configuration were saved with it.
    pub has_node_files: bool,
    pub was_just_saved: bool,
}

impl RetentionCandidate {
    /// Why this backup is kept without counting for any rule, if it is.
    fn exemption_from_rules(&self, now: Time) -> Option<&'static str> {
        self.exemption_reason.or((self.time_by_writer_clock > now).then_some(DATED_IN_FUTURE))
    }

    /// Whether this backup, which is listed after `peak`, shows that the revision went backwards.
    fn shows_drop_from(&self, peak: &Self) -> bool {
        // Without the manifest, only the order of arrival shows that a name was redated.
        let may_be_redated = self.stored_at < peak.stored_at
            && self.time_by_writer_clock
                <= peak.time_by_writer_clock.plus(GeneratedName::MAX_REDATING);
        !may_be_redated && has_cluster_revision_dropped(&peak.as_taken(), &self.as_taken())
    }

    /// This backup with the time in its manifest, if that is earlier.
    fn as_taken(&self) -> Self {
        let listed = self.time_by_writer_clock;
        Self { time_by_writer_clock: self.taken_at.map_or(listed, |it| it.min(listed)), ..*self }
    }

    fn is_writer_clock_ahead(&self) -> bool {
        self.time_by_writer_clock > self.stored_at.plus(CONCURRENT_BACKUP_WINDOW)
    }
}

/// A candidate with its position in the caller's list.
#[derive(Clone, Copy)]
struct ListedBackup {
    /// The newest candidate has the position 0.
    position: usize,
    backup: RetentionCandidate,
}

impl ListedBackup {
    fn is_newer_by_writer_clock(&self, other: &Self) -> bool {
        self.position < other.position
    }
}

/// The two backups between which the revision went backwards.
struct RevisionDrop<'b> {
    before: &'b ListedBackup,
    after: &'b ListedBackup,
}

impl RevisionDrop<'_> {
    /// Whether `listed` belongs to a timeline after this drop.
    fn precedes(&self, listed: &ListedBackup) -> bool {
        let is_at_or_after_drop = !self.after.is_newer_by_writer_clock(listed);
        if is_at_or_after_drop {
            return true;
        }

        let is_between_both_backups = listed.is_newer_by_writer_clock(self.before);
        let belongs_to_old_timeline =
            || has_cluster_revision_dropped(&listed.backup, &self.after.backup);
        is_between_both_backups && !belongs_to_old_timeline()
    }
}

/// The drops in one order of the backups.
struct RevisionHistory<'b> {
    revision_drops: Vec<RevisionDrop<'b>>,
    /// The backup with the highest revision since the last drop.
    highest_since_last_drop: Option<&'b ListedBackup>,
}

/// Of the backups in one period, the greatest is the best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct BackupRank {
    timeline_number: usize,
    revision: Option<i64>,
}

impl<'b> RevisionHistory<'b> {
    /// Compares each backup with the highest revision since the last drop. The backups are ordered
    /// by their writers' clocks or by their arrival.
    fn find_revision_drops(oldest_first: impl Iterator<Item = &'b ListedBackup>) -> Self {
        let mut revision_drops = Vec::new();
        let mut highest_since_last_drop: Option<&ListedBackup> = None;

        for next in oldest_first.filter(|listed| listed.backup.revision.is_some()) {
            let Some(peak) = highest_since_last_drop else {
                highest_since_last_drop = Some(next);
                continue;
            };

            // Of two equal states, the one that the rules prefer stays.
            let is_newer_copy_of_peak =
                next.backup.revision == peak.backup.revision && next.is_newer_by_writer_clock(peak);
            if next.backup.shows_drop_from(&peak.backup) {
                revision_drops.push(RevisionDrop { before: peak, after: next });
                highest_since_last_drop = Some(next);
            } else if next.backup.revision > peak.backup.revision || is_newer_copy_of_peak {
                highest_since_last_drop = Some(next);
            }
        }
        Self { revision_drops, highest_since_last_drop }
    }

    /// The backup with the highest revision in the latest timeline. Of equally good backups, it
    /// returns the newest.
    fn best_backup(
        &self,
        newest_first: impl DoubleEndedIterator<Item = &'b ListedBackup>,
    ) -> Option<&'b ListedBackup> {
        newest_first.rev().max_by_key(|listed| BackupRank {
            timeline_number: self
                .revision_drops
                .iter()
                .filter(|drop| drop.precedes(listed))
                .count(),
            revision: listed.backup.revision,
        })
    }
}

/// Which backups stay, and why.
#[derive(Debug)]
pub(crate) struct RetentionPlan {
    /// Why each candidate stays. One without a reason goes.
    pub keep_reasons: Vec<Vec<&'static str>>,
    /// The positions of the backups before and after each drop of the revision.
    pub revision_drops: Vec<(usize, usize)>,
}

impl RetentionPlan {
    /// Applies `policy`, and also keeps what a wrong clock or a drop would otherwise cost. The
    /// candidates are sorted by time and revision, the newest first. All writers must break ties
    /// alike, or each removes the backup of the other.
    pub fn new(newest_first: &[RetentionCandidate], policy: &Policy, now: Time) -> Self {
        let keep_reasons = newest_first
            .iter()
            .map(|backup| Vec::from_iter(backup.exemption_from_rules(now)))
            .collect();
        let mut plan = Self { keep_reasons, revision_drops: Vec::new() };

        let all_backups: Vec<_> = newest_first
            .iter()
            .enumerate()
            .map(|(position, &backup)| ListedBackup { position, backup })
            .collect();
        let mut eligible = all_backups.clone();
        eligible.retain(|listed| listed.backup.exemption_from_rules(now).is_none());
        plan.apply_policy(policy, &eligible, now);
        plan.apply_without_fast_clocks(policy, &eligible, now);

        for listed in all_backups.iter().filter(|listed| listed.backup.was_just_saved) {
            plan.keep(listed.position, "new");
        }

        // An old snapshot that was compressed only lately has a late time.
        let newest_with_highest_revision =
            eligible.iter().rev().max_by_key(|listed| listed.backup.revision);
        plan.ensure_kept(newest_with_highest_revision, "highest revision");

        let newest_with_node_files = eligible.iter().find(|listed| listed.backup.has_node_files);
        plan.ensure_kept(newest_with_node_files, "newest with certificates and configuration");

        // A wrong clock can hide a drop, which the order of arrival still shows.
        let by_writer_clock = eligible.iter().rev();
        let by_arrival = redate_and_sort_by_arrival(&all_backups);
        plan.keep_around_revision_drops(&[
            RevisionHistory::find_revision_drops(by_writer_clock),
            RevisionHistory::find_revision_drops(by_arrival.iter()),
        ]);
        plan
    }

    /// Applies `policy` again without the backups of writers whose clocks are ahead, because these
    /// must not use up the periods of the others.
    fn apply_without_fast_clocks(
        &mut self,
        policy: &Policy,
        newest_first: &[ListedBackup],
        now: Time,
    ) {
        let mut plausibly_dated = newest_first.to_vec();
        plausibly_dated.retain(|listed| !listed.backup.is_writer_clock_ahead());

        let has_fast_clock = plausibly_dated.len() < newest_first.len();
        if has_fast_clock {
            self.apply_policy(policy, &plausibly_dated, now);
        }
    }

    /// Keeps what `policy` selects. A rule that goes by the calendar keeps the best backup of each
    /// period, which need not be the newest.
    fn apply_policy(&mut self, policy: &Policy, newest_first: &[ListedBackup], now: Time) {
        let times =
            Vec::from_iter(newest_first.iter().map(|listed| listed.backup.time_by_writer_clock));
        let history = RevisionHistory::find_revision_drops(newest_first.iter().rev());

        for (chosen_by_time, rules) in newest_first.iter().zip(policy.reasons(&times, now)) {
            for rule in rules {
                match backups_in_same_period(rule, chosen_by_time, newest_first) {
                    Some(same_period) => {
                        self.keep_best_of_period(rule, chosen_by_time, &same_period, &history);
                    }
                    None => self.keep(chosen_by_time.position, rule),
                }
            }
        }
    }

    /// Keeps the best backup of one period, and also the best one that has node files.
    fn keep_best_of_period<'b>(
        &mut self,
        rule: &'static str,
        chosen_by_time: &'b ListedBackup,
        same_period: &[&'b ListedBackup],
        history: &RevisionHistory<'b>,
    ) {
        // An unknown revision is not a low one.
        let can_rank_by_revision = chosen_by_time.backup.revision.is_some();
        let best = if can_rank_by_revision {
            history.best_backup(same_period.iter().copied()).unwrap_or(chosen_by_time)
        } else {
            chosen_by_time
        };
        self.keep(best.position, rule);

        let with_node_files =
            same_period.iter().copied().filter(|listed| listed.backup.has_node_files);
        if let Some(best_with_node_files) = history.best_backup(with_node_files) {
            self.keep(best_with_node_files.position, rule);
        }
    }

    /// Keeps the backups on both sides of each drop in any of the `histories`, and records the
    /// drops.
    fn keep_around_revision_drops(&mut self, histories: &[RevisionHistory<'_>]) {
        let mut drop_positions = Vec::new();
        for history in histories {
            // This backup is needed to detect the next drop.
            self.ensure_kept(history.highest_since_last_drop, "highest revision");
            for RevisionDrop { before, after } in &history.revision_drops {
                drop_positions.push((before.position, after.position));
            }
        }
        drop_positions.sort_by_key(|positions| Reverse(*positions));
        drop_positions.dedup();

        for &(before, after) in &drop_positions {
            self.keep(before, "last before the revision went backwards");
            // Without it, no drop would be visible once the revision has caught up.
            self.keep(after, "first after the revision went backwards");
        }
        self.revision_drops = drop_positions;
    }

    fn keep(&mut self, position: usize, reason: &'static str) {
        if let Some(reasons) = self.keep_reasons.get_mut(position)
            && !reasons.contains(&reason)
        {
            reasons.push(reason);
        }
    }

    /// Keeps `listed` for this `reason`, unless it already has another.
    fn ensure_kept(&mut self, listed: Option<&ListedBackup>, reason: &'static str) {
        let Some(listed) = listed else { return };
        let would_be_removed = self.keep_reasons.get(listed.position).is_some_and(Vec::is_empty);
        if would_be_removed {
            self.keep(listed.position, reason);
        }
    }
}

/// The backups in the period of `newest_of_period`, from that one on. Returns `None` unless `rule`
/// goes by the calendar.
fn backups_in_same_period<'b>(
    rule: &str,
    newest_of_period: &ListedBackup,
    newest_first: &'b [ListedBackup],
) -> Option<Vec<&'b ListedBackup>> {
    let period_of =
        |listed: &ListedBackup| calendar_period(rule, listed.backup.time_by_writer_clock);
    let period = period_of(newest_of_period)?;

    let same_period = newest_first
        .iter()
        .skip_while(|listed| listed.is_newer_by_writer_clock(newest_of_period))
        .take_while(|listed| period_of(listed) == Some(period));
    Some(same_period.collect())
}

/// Sorts the backups by their arrival, the oldest first, and dates none later than it arrived.
/// Those that the caller has exempted from the policy are left out.
fn redate_and_sort_by_arrival(newest_first: &[ListedBackup]) -> Vec<ListedBackup> {
    let mut backups = Vec::from_iter(newest_first.iter().rev().copied());
    backups.retain(|listed| listed.backup.exemption_reason.is_none());
    backups.sort_by_key(|listed| listed.backup.stored_at);

    for ListedBackup { backup, .. } in &mut backups {
        backup.time_by_writer_clock = backup.time_by_writer_clock.min(backup.stored_at);
    }
    backups
}

/// Whether `next` has a lower revision than `peak`, and the lag of a member does not explain that.
pub(crate) fn has_cluster_revision_dropped(
    peak: &RetentionCandidate,
    next: &RetentionCandidate,
) -> bool {
    if next.revision >= peak.revision {
        return false;
    }

    let is_same_member = peak.member.is_some() && peak.member == next.member;
    let max_time_out_of_order =
        if is_same_member { BACKUP_TIME_RESOLUTION } else { CONCURRENT_BACKUP_WINDOW };
    let is_too_late =
        next.time_by_writer_clock > peak.time_by_writer_clock.plus(max_time_out_of_order);

    // A lagging member is assumed to have at least half of the revision.
    let min_lagging_revision = peak.revision.map(|revision| revision / 2);
    let is_too_low = next.revision < min_lagging_revision;
    let may_be_old_backup = next.time_by_writer_clock < peak.time_by_writer_clock;
    is_too_late || (is_too_low && !may_be_old_backup)
}
