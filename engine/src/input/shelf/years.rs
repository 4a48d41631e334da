//! Seeded years of three nightly writers. Guards against a plan that removes the needed backup, or lets a folder grow in silence.
//!
//! The judge knows what the plan does not: the true time of each backup, and the history of its cluster.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use super::{Candidate, Plan, Policy};
use crate::base::collections::SharedSort;
use crate::base::time::Time;

const DAY: i64 = 86_400;
/// A Monday.
const START: i64 = 20_003 * DAY;

type Planner = fn(&[Candidate], &Policy, Time) -> Plan;

#[derive(Clone, Copy, Debug)]
struct Backup {
    taken: i64,
    dated: i64,
    /// The history and the revision. Greater is better.
    state: (u32, i64),
    is_cut_off: bool,
    has_tar: bool,
    is_named: bool,
}

#[derive(Default)]
struct Year {
    written: Vec<Backup>,
    /// Positions in `written`.
    folder: Vec<usize>,
    /// The best healthy backup so far, and those with which a history has visibly ended.
    best: Option<Backup>,
    ends: Vec<Backup>,
    faults: BTreeSet<&'static str>,
}

impl Year {
    fn live(seed: u64, planner: Planner) -> BTreeSet<&'static str> {
        let (mut year, mut random) = (Self::default(), Rng::with_seed(seed));
        let within = if seed % 2 == 1 { "3d" } else { "0d" }.parse().unwrap();
        let policy = Policy { daily: 7, weekly: 4, within, ..Policy::default() };
        let (has_wrong_clocks, has_tars) = (random.bool(), random.bool());
        let (mut state, mut clocks, mut cut_off) = ((0, 1000), [0; 3], None);
        for day in 0..365 {
            match random.u32(..300) {
                0 => state = (state.0 + 1, 1),
                1 => state = (state.0 + 1, random.i64(state.1 / 2..=state.1)),
                2..5 => cut_off = Some((random.usize(..3), state)),
                5..8 if has_wrong_clocks => {
                    let days = random.choice([-400, -20, -2, 2, 20, 400]).unwrap();
                    clocks[random.usize(..2)] = days * DAY + random.i64(-7000..7000);
                }
                8..70 => (clocks, cut_off) = ([0; 3], None),
                _ => {}
            }
            state.1 += random.i64(30..200);
            let (mut writers, mut taken) = ([0, 1, 2], START + day * DAY + 7200);
            random.shuffle(&mut writers);
            for writer in writers {
                taken += random.i64(1..100);
                let stale = cut_off.filter(|it| it.0 == writer).map(|it| it.1);
                let new = Backup {
                    taken,
                    dated: taken + clocks[writer],
                    state: stale.unwrap_or((state.0, state.1 - random.i64(0..10))),
                    is_cut_off: stale.is_some(),
                    has_tar: has_tars && random.bool(),
                    is_named: false,
                };
                year.note_end(new);
                year.save(new, &policy, planner);
            }
            year.judge_losses(day);
            year.judge_growth(day, has_wrong_clocks);
        }
        year.faults
    }

    fn save(&mut self, new: Backup, policy: &Policy, planner: Planner) {
        self.folder.push(self.written.len());
        self.written.push(new);
        self.folder.shared_sort_by_key(|at| (-self.written[*at].dated, -self.written[*at].state.1));
        let candidates = Vec::from_iter(self.present().map(|one| Candidate {
            time: Time::from_seconds(one.dated),
            stored: Time::from_seconds(one.taken),
            revision: Some(one.state.1),
            member: None,
            excluded: one.is_cut_off.then_some("no leader"),
            has_node_files: one.has_tar,
            is_new: one.taken == new.taken,
        }));
        let plan = planner(&candidates, policy, Time::from_seconds(new.dated));
        for (place, at) in self.folder.iter().enumerate() {
            // What a writer with a wrong clock calls the future excuses no growth.
            let is_uncounted = matches!(plan.reasons[place][..], ["no leader", ..])
                || self.written[*at].dated > new.taken;
            self.written[*at].is_named |=
                is_uncounted || plan.falls.iter().any(|it| it.0 == place || it.1 == place);
        }
        let mut reasons = plan.reasons.iter();
        self.folder.retain(|_| !reasons.next().unwrap().is_empty());
    }

    fn present(&self) -> impl Iterator<Item = &Backup> {
        self.folder.iter().map(|at| &self.written[*at])
    }

    /// A lower revision with an earlier date proves nothing: it may be an old backup that somebody has copied back.
    fn note_end(&mut self, new: Backup) {
        if new.is_cut_off || self.best.is_some_and(|best| best.state > new.state) {
            return;
        }
        let end = self.best.replace(new);
        self.ends.extend(end.filter(|end| end.state.1 > new.state.1 && new.dated >= new.taken));
    }

    fn judge_losses(&mut self, today: i64) {
        for (days, count) in [(1, 7), (7, 4)] {
            for period in (0..=today / days).rev().take(count) {
                let span = START + period * days * DAY..START + (period + 1) * days * DAY;
                for (needs_tar, fault) in [(false, "lost the best"), (true, "lost a pair")] {
                    let fits = |it: &&Backup| {
                        span.contains(&it.dated) && !it.is_cut_off && (it.has_tar || !needs_tar)
                    };
                    let own = self.written.iter().skip((3 * period * days) as usize);
                    let own = own.take(3 * days as usize).filter(|it| it.dated == it.taken);
                    let best = own.filter(fits).map(|it| it.state).max();
                    if self.present().filter(fits).map(|it| it.state).max() < best {
                        self.faults.insert(fault);
                    }
                }
            }
        }
        let stays = |end: &Backup| {
            self.present().any(|it| it.state == end.state && !it.is_cut_off && it.is_named)
        };
        if !self.ends.iter().all(stays) {
            self.faults.insert("lost or did not name an end");
        }
    }

    fn judge_growth(&mut self, today: i64, has_wrong_clocks: bool) {
        let silent = self.present().filter(|it| !it.is_named);
        let older = silent.filter(|it| it.taken < START + (today - 3) * DAY);
        // Three more days and three more weeks, the oldest backup, and perhaps a pair beside each.
        if older.count() > if self.present().any(|it| it.has_tar) { 14 } else { 7 } {
            self.faults.insert("grew in silence");
        }
        let histories = self.best.map_or(0, |best| best.state.0) as usize;
        let named = self.present().filter(|it| it.is_named && !it.is_cut_off).count();
        if !has_wrong_clocks && named > 2 * histories {
            self.faults.insert("raised a false alarm");
        }
    }
}

/// The seeds that show each fault.
fn faults(years: u64, planner: Planner) -> BTreeMap<&'static str, Vec<u64>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for seed in 0..years {
        Year::live(seed, planner).into_iter().for_each(|it| all.entry(it).or_default().push(seed));
    }
    all
}

/// `ETCDSNAP_YEARS=1000` takes minutes without full optimisation.
#[test]
fn seeded_years_keep_the_best_of_each_period_and_name_all_growth() {
    let years = std::env::var("ETCDSNAP_YEARS")
        .map_or(crate::sweep::sample_or(4, 40), |text| text.parse().unwrap());
    assert_eq!(faults(years, Plan::new), BTreeMap::new());
    // In this year, a wrong clock dates a backup just before three runs that overlap.
    assert_eq!(Year::live(137, Plan::new), BTreeSet::new());
}

#[test]
fn the_judge_finds_the_faults_of_a_plan_that_goes_by_times() {
    // The plan of release 35720b8.
    let found = faults(20, |all, policy, now| {
        let mut reasons = policy.reasons(&Vec::from_iter(all.iter().map(|it| it.time)), now);
        reasons[(0..all.len()).rev().max_by_key(|at| all[*at].revision).unwrap()].push("highest");
        reasons[all.iter().position(|it| it.is_new).unwrap()].push("new");
        Plan { reasons, falls: Vec::new() }
    });
    for fault in ["lost the best", "lost a pair", "lost or did not name an end"] {
        assert!(found.contains_key(fault), "{found:?}");
    }
    let hoarder: Planner = |all, policy, now| Plan::new(all, &Policy { daily: 30, ..*policy }, now);
    assert!(faults(1, hoarder).contains_key("grew in silence"));
}
