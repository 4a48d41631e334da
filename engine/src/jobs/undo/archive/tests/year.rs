//! A year of three archivers: calm weeks that pass in one step, and between them a mishap that passes in steps of seconds.
//!
//! The judge has only the client's record and the true time. `ETCDSNAP_YEARS` sets the number of years, and `ETCDSNAP_SEED` the first seed.

use std::{ops::Range, path::PathBuf};

use super::{
    DAY, HOUR, SECOND,
    bed::{Acknowledged, Bed, Site, duration},
    store::{DEST, Wire},
};
use crate::{
    base::progress::Silent,
    input::member::Moment,
    jobs::{archive::Incident, moments::moments},
};

const KEEP: i64 = 45 * DAY;

#[derive(Clone, Copy, Debug)]
enum Mishap {
    Clock,
    Kill,
    PowerLoss,
    BadStore,
    LostMember,
    Pause,
    Purge,
    NewHistory,
}

struct Year<'y> {
    bed: Bed<'y>,
    site: &'y Site,
    random: fastrand::Rng,
    /// The writes that the archive must have, each with its run. The first `judged` of the record are here, or in a gap.
    promised: Vec<(PathBuf, Acknowledged)>,
    judged: usize,
    /// The last writes of the clusters that were emptied.
    last_copies: Vec<(PathBuf, Acknowledged)>,
    wrong_clocks: Vec<Range<i64>>,
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_year_of_mishaps_loses_no_moment_and_misdates_none() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let (first, years) = (
        number("ETCDSNAP_SEED").unwrap_or(0),
        number("ETCDSNAP_YEARS").unwrap_or(crate::sweep::sample_or(1, 16)),
    );
    // Handing such small work to other threads would cost more than the work.
    let pool = rayon::ThreadPoolBuilder::new().num_threads(1).build().unwrap();
    let fails = |seed: &u64| pool.install(|| std::panic::catch_unwind(|| live(*seed)).is_err());
    let failed = Vec::from_iter((first..first + years).filter(fails).take(5));
    assert!(failed.is_empty(), "the seeds {failed:?} fail");
}

fn live(seed: u64) {
    let site = &Site::new(seed, |_, options| {
        (options.keep, options.base_every) = (Some(duration(KEEP)), duration(20 * DAY));
    });
    let (bed, random) = (Bed::new(site, &[0, 1, 2]), fastrand::Rng::with_seed(!seed));
    let (promised, last_copies, wrong_clocks) = Default::default();
    let mut year = Year {
        judged: bed.record.len() - 1,
        bed,
        site,
        random,
        promised,
        last_copies,
        wrong_clocks,
    };
    let began = site.now();
    while site.now() < began + 365 * DAY {
        year.bed.tick(year.random.i64(DAY..40 * DAY));
        let first = year.bed.record.len();
        year.suffer();
        year.promise();
        year.judge(first);
    }
    year.judge_the_end();
}

impl Year<'_> {
    fn suffer(&mut self) {
        use Mishap::*;
        let all =
            [Clock, Clock, Kill, PowerLoss, BadStore, LostMember, Pause, Pause, Purge, NewHistory];
        let (mishap, site) = (self.random.choice(all).unwrap(), self.site);
        site.say(format!("{mishap:?}"));
        match mishap {
            Clock => self.wrong_clock(),
            Kill => self.kill(),
            PowerLoss => self.power_loss(),
            BadStore => {
                let (latency_ms, failures) = (self.random.i64(0..2000), self.random.u8(..128));
                site.world().wires[..3].fill_with(|| Wire {
                    latency_ms,
                    failures,
                    ..Wire::default()
                });
                self.bed.work(6, 3 * SECOND);
                site.world().wires = Default::default();
            }
            LostMember => self.lose_member(),
            Pause => self.pause(),
            Purge => self.break_run(|year| {
                year.bed.put(0);
                (0..3).for_each(|member| year.site.cluster().purge(member));
            }),
            NewHistory => self.break_run(Self::new_history),
        }
    }

    fn writer(&mut self) -> usize {
        if self.bed.writers().is_empty() {
            self.bed.settle();
        }
        self.bed.writers()[0]
    }

    /// Stops the writer within one of its next requests.
    fn cut(&mut self) -> usize {
        let node = self.writer();
        self.site.world().wires[node].cut_after = Some(self.random.u32(..14));
        while self.site.world().wires[node].hanging.is_none() && self.bed.writers().contains(&node)
        {
            self.bed.work(1, 4 * SECOND);
        }
        node
    }

    /// Lets the hanging request arrive.
    fn mend(&self, node: usize) {
        let mut world = self.site.world();
        if let Some(change) = std::mem::take(&mut world.wires[node]).hanging {
            world.apply(change);
        }
    }

    fn kill(&mut self) {
        let node = self.cut();
        self.bed.kill(node);
        self.bed.work(self.random.u8(..4), 7 * SECOND);
        if self.random.bool() {
            self.mend(node);
        }
        self.bed.start(node);
    }

    fn power_loss(&mut self) {
        self.cut();
        (0..3).for_each(|node| self.bed.kill(node));
        self.bed.work(2, self.random.i64(SECOND..DAY));
        (0..3).for_each(|node| self.bed.start(node));
    }

    fn lose_member(&mut self) {
        let (node, is_down, site) = (self.writer(), self.random.bool(), self.site);
        let set = |state| {
            let disk = &mut site.cluster().disks[node];
            (disk.is_down, disk.is_cut_off) = state;
        };
        set((is_down, !is_down));
        self.bed.work(3, 6 * SECOND);
        assert!(!self.bed.writers().contains(&node), "the writer has not let go");
        self.bed.settle();
        set((false, false));
    }

    fn pause(&mut self) {
        let (node, site) = (self.cut(), self.site);
        let paused = site.now();
        self.bed.work(4, 7 * SECOND);
        self.bed.settle();
        let (woken, last) = (site.now(), self.bed.put(0));
        self.bed.settle();
        let read = || [paused - 2 * SECOND, woken].map(|ms| site.before(ms).ok());
        let before = read();
        // The running time of a suspended machine stands still.
        if self.random.bool() && site.world().wires[node].hanging.is_some() {
            site.offsets(node).running_ms -= site.now() - paused;
        }
        self.mend(node);
        (0..3).for_each(|_| self.bed.tick(4 * SECOND));
        for (before, after) in before.into_iter().zip(read()) {
            let exact = before.filter(|(_, warnings)| !is_doubtful(warnings));
            assert!(
                exact.is_none() || exact == after,
                "a late request changed {exact:?} to {after:?}"
            );
        }
        assert_eq!(site.newest(), last.keys);
    }

    fn wrong_clock(&mut self) {
        self.bed.put(0);
        self.bed.settle();
        let (site, began) = (self.site, self.site.now());
        let most = self.random.choice([HOUR, DAY, 100 * DAY, 5000 * DAY]).unwrap();
        let offset = self.random.i64(HOUR / 4..most) * if self.random.bool() { 1 } else { -1 };
        let nodes = [vec![self.writer()], vec![self.random.usize(..3)], vec![0, 1, 2]];
        let nodes = self.random.choice(nodes).unwrap();
        site.say(format!("the clocks of {nodes:?} are off by {offset}"));
        for wall_ms in [offset, 0] {
            nodes.iter().for_each(|node| site.offsets(*node).wall_ms = wall_ms);
            match self.random.u8(..5) {
                0 => (0..3).for_each(|node| self.bed.start(node)),
                1 => self.kill(),
                2 => self.lose_member(),
                _ => {}
            }
            self.bed.put(0);
            self.bed.settle();
            self.bed.work(2, self.random.choice([2 * SECOND, HOUR, DAY]).unwrap());
            self.wrong_clocks.push(began..site.now());
            let since = self.bed.record.partition_point(|put| put.ms < began);
            let chosen = self.random.usize(since - 1..self.bed.record.len());
            self.judge_time(self.bed.record[chosen].ms - 2);
        }
    }

    /// Nothing is promised from the break to the next base.
    fn break_run(&mut self, cause: fn(&mut Self)) {
        self.promise();
        cause(self);
        self.bed.put(0);
        match self.random.u8(..4) {
            0 => self.kill(),
            1 => self.pause(),
            _ => self.bed.tick(SECOND),
        }
        self.bed.put(0);
        self.bed.settle();
        self.judged = self.bed.record.len() - 1;
    }

    fn new_history(&mut self) {
        let (mut cluster, is_emptied) = (self.site.cluster(), self.random.u8(..3) == 0);
        let kept = if is_emptied { 0 } else { self.random.usize(1..=cluster.records.len()) };
        cluster.id += self.random.u64(..2);
        cluster.start_anew(kept);
        self.last_copies.extend(self.promised.last().filter(|_| is_emptied).cloned());
    }

    fn promise(&mut self) {
        self.bed.put(1);
        self.bed.settle();
        let run = self.site.bases().pop().unwrap().parent().unwrap().to_owned();
        self.promised
            .extend(self.bed.record[self.judged..].iter().map(|put| (run.clone(), put.clone())));
        self.judged = self.bed.record.len();
    }

    /// Reads the oldest moment that must be kept, and one of the writes from `first` on.
    fn judge(&mut self, first: usize) {
        let horizon = self.site.now() - KEEP;
        let oldest = self.promised.partition_point(|(_, put)| put.ms <= horizon).saturating_sub(1);
        self.judge_revision(&self.promised[oldest]);
        let any = self.random.usize(oldest..self.promised.len());
        self.judge_revision(&self.promised[any]);
        let recent = self.bed.record[self.random.usize(first..self.bed.record.len())].ms;
        let ms = self.random.choice([horizon, self.promised[any].1.ms - 2, recent - 2]).unwrap();
        self.judge_time(ms.max(horizon).max(self.bed.record[0].ms + HOUR));
    }

    fn judge_revision(&self, (run, put): &(PathBuf, Acknowledged)) {
        let read = self.site.read(run, Some(Moment::Revision(put.revision)));
        assert!(read.as_ref().is_ok_and(|(keys, _)| *keys == put.keys), "{put:?} is {read:?}");
    }

    fn judge_time(&self, ms: i64) {
        let (keys, warnings) =
            self.site.before(ms).unwrap_or_else(|error| panic!("{ms}: {error:?}"));
        let record = &self.bed.record;
        let found = record.iter().rposition(|put| put.keys == keys).expect("a state that existed");
        let is_later = record[found].ms >= ms;
        assert!(!is_later || warnings.contains(&"archive-clock"), "{ms} has {:?}", record[found]);
        let lacks = record.get(found + 1).is_some_and(|next| next.ms < ms - 2 * SECOND);
        let is_excused =
            is_doubtful(&warnings) || self.wrong_clocks.iter().any(|it| it.contains(&ms));
        assert!(!lacks || is_excused, "{ms} lacks {:?}", record[found + 1]);
    }

    fn judge_the_end(&mut self) {
        let site = self.site;
        let found = moments(DEST.as_ref(), &site.reading(), &Silent).unwrap();
        assert!(found.is_sound(), "{:?}", found.findings);
        assert_eq!(site.count(|it| matches!(it, Incident::Mismatch | Incident::Damage)), 0);
        assert!(self.bed.ends.is_empty(), "{:?}", self.bed.ends);
        // Whatever has happened, files expire again: two bases stay, and the ends of histories.
        self.bed.work(2, KEEP + DAY);
        let histories = site.count(|it| matches!(it, Incident::HistoryEnded { .. }));
        assert!((2..=2 + histories).contains(&site.bases().len()), "{:?}", site.bases());
        self.last_copies.iter().for_each(|copy| self.judge_revision(copy));
    }
}

/// The warning about an earlier history says nothing about the time.
fn is_doubtful(warnings: &[&str]) -> bool {
    warnings.iter().any(|code| *code != "archive-history")
}
