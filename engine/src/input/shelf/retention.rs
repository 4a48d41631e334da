//! Plans which backups of one cluster stay. It reads no file and no clock.
//!
//! A later backup is not always a better one, so the plan corrects what [`Policy`] decides by times alone.

use std::time::Duration;

use super::policy::{FUTURE, Policy, period};
use crate::base::collections::SharedSort;
use crate::base::{ids::MemberId, time::Time};

/// Runs that begin so close together may see their revisions in any order: members lag, and clocks differ.
pub(crate) const OVERLAP: Duration = Duration::from_secs(300);

/// What the plan knows of a backup.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    /// By the clock of its writer.
    pub time: Time,
    /// By the clock of the storage. A copy changes it, so it only ever keeps more backups.
    pub stored: Time,
    pub revision: Option<i64>,
    pub member: Option<MemberId>,
    /// Why it counts for no rule.
    pub excluded: Option<&'static str>,
    pub has_node_files: bool,
    pub is_new: bool,
}

/// A candidate with its position.
type Placed = (usize, Candidate);

#[derive(Debug)]
pub(crate) struct Plan {
    /// Why each candidate stays. One without a reason goes.
    pub reasons: Vec<Vec<&'static str>>,
    /// The positions of the backups before and after each fall of the revision.
    pub falls: Vec<(usize, usize)>,
}

impl Plan {
    /// `candidates` are sorted by time and revision, the newest first. All writers must break ties alike, or each removes the
    /// backup of the other.
    pub fn new(candidates: &[Candidate], policy: &Policy, now: Time) -> Self {
        let reason = |one: &Candidate| one.excluded.or((one.time > now).then_some(FUTURE));
        let reasons = candidates.iter().map(|one| Vec::from_iter(reason(one))).collect();
        let mut plan = Self { reasons, falls: Vec::new() };
        let all = || candidates.iter().copied().enumerate();
        let counted = Vec::from_iter(all().filter(|(_, one)| reason(one).is_none()));
        plan.apply(policy, &counted, now);
        // A writer whose clock is ahead must not use up the periods of the others.
        let mut timely = counted.clone();
        timely.retain(|(_, one)| one.time <= one.stored.plus(OVERLAP));
        if timely.len() < counted.len() {
            plan.apply(policy, &timely, now);
        }
        all().filter(|(_, one)| one.is_new).for_each(|(at, _)| plan.keep(at, "new"));
        // An old snapshot that was compressed only lately has a late time.
        plan.rescue(counted.iter().rev().max_by_key(|(_, one)| one.revision), "highest revision");
        plan.rescue(
            counted.iter().find(|(_, one)| one.has_node_files),
            "newest with certificates and configuration",
        );

        // A wrong clock can hide a fall, which the order of arrival still shows.
        let mut arrived = Vec::from_iter(all().rev().filter(|(_, one)| one.excluded.is_none()));
        arrived.shared_sort_by_key(|(_, one)| one.stored);
        arrived.iter_mut().for_each(|(_, one)| one.time = one.time.min(one.stored));
        for (falls, peak) in [falls(counted.iter().rev()), falls(arrived.iter())] {
            // The next backup may show that this one has ended a history.
            plan.rescue(peak, "highest revision");
            plan.falls.extend(falls);
        }
        plan.falls.shared_sort_by(|one, other| other.cmp(one));
        plan.falls.dedup();
        for (before, after) in plan.falls.clone() {
            plan.keep(before, "last before the revision went backwards");
            // Without it, no fall would be visible once the revision has caught up.
            plan.keep(after, "first after the revision went backwards");
        }
        plan
    }

    /// Gives the place of each period to its best backup, and keeps its best pair too.
    fn apply(&mut self, policy: &Policy, backups: &[Placed], now: Time) {
        let times = Vec::from_iter(backups.iter().map(|(_, one)| one.time));
        let (falls, _) = falls(backups.iter().rev());
        let rank = |(at, one): &&Placed| {
            // A backup between the two sides of a fall belongs to the later one, unless the revision fell from it too.
            let follows = |(before, after): &&(usize, usize)| {
                let is_alike = |(other, it): &Placed| other == after && !has_fallen(one, it);
                after >= at || (before > at && backups.iter().any(is_alike))
            };
            (falls.iter().filter(follows).count(), one.revision)
        };
        for ((at, one), rules) in backups.iter().zip(policy.reasons(&times, now)) {
            for rule in rules {
                let Some(own) = period(rule, one.time) else {
                    self.keep(*at, rule);
                    continue;
                };
                let older = backups.iter().skip_while(|(other, _)| other < at);
                let mut rivals =
                    Vec::from_iter(older.take_while(|(_, it)| period(rule, it.time) == Some(own)));
                rivals.reverse();
                let best = rivals.iter().copied().max_by_key(rank);
                // An unknown revision is not a low one.
                self.keep(best.filter(|_| one.revision.is_some()).map_or(*at, |it| it.0), rule);
                rivals.retain(|(_, it)| it.has_node_files);
                if let Some((pair, _)) = rivals.into_iter().max_by_key(rank) {
                    self.keep(*pair, rule);
                }
            }
        }
    }

    fn keep(&mut self, at: usize, reason: &'static str) {
        if let Some(reasons) = self.reasons.get_mut(at).filter(|it| !it.contains(&reason)) {
            reasons.push(reason);
        }
    }

    /// Keeps a backup that would go.
    fn rescue(&mut self, one: Option<&Placed>, reason: &'static str) {
        if let Some((at, _)) = one.filter(|it| self.reasons.get(it.0).is_some_and(Vec::is_empty)) {
            self.keep(*at, reason);
        }
    }
}

/// Returns the falls among `backups`, which come oldest first, and the backup with the highest revision since the last fall.
fn falls<'b>(
    backups: impl Iterator<Item = &'b Placed>,
) -> (Vec<(usize, usize)>, Option<&'b Placed>) {
    let (mut falls, mut peak) = (Vec::new(), None::<&Placed>);
    for next in backups.filter(|(_, one)| one.revision.is_some()) {
        match peak {
            Some((at, high)) if has_fallen(high, &next.1) => falls.push((*at, next.0)),
            // Of two equal states, the one that the rules prefer stays.
            Some((at, high)) if (high.revision, next.0) > (next.1.revision, *at) => continue,
            _ => {}
        }
        peak = Some(next);
    }
    (falls, peak)
}

/// Whether `next` has a lower revision than `high`, and the lag of a member does not explain that.
pub(crate) fn has_fallen(high: &Candidate, next: &Candidate) -> bool {
    let is_one_member = high.member.is_some() && high.member == next.member;
    let overlap = if is_one_member { Duration::from_secs(1) } else { OVERLAP };
    let is_halved = next.revision < high.revision.map(|revision| revision / 2);
    next.revision < high.revision
        && (next.time > high.time.plus(overlap) || (is_halved && next.time >= high.time))
}
