//! One mishap at a time, with its exact outcome.

use super::{
    DAY, HOUR, SECOND,
    bed::{Bed, Site, duration},
    store::{DEST, Requests},
};
use crate::{
    base::{ids::ClusterId, progress::Silent},
    input::archive::Stores,
    jobs::{
        archive::{Incident, Options},
        moments::moments,
    },
};

fn week(_: usize, options: &mut Options) {
    (options.keep, options.base_every) = (Some(duration(7 * DAY)), duration(DAY / 2));
}

fn clock_steps(site: &Site) -> usize {
    site.count(|it| matches!(it, Incident::ClockStep { .. }))
}

#[test]
fn a_clock_that_is_ahead_removes_nothing_and_stops_nothing() {
    for (restarts, returns) in [(false, true), (true, true), (false, false), (true, false)] {
        let site = Site::new(0, week);
        let mut bed = Bed::new(&site, &[0]);
        bed.work(4, DAY);
        let bases = site.bases();
        for wall_ms in [30 * DAY, if returns { 0 } else { 30 * DAY }] {
            site.offsets(0).wall_ms = wall_ms;
            if restarts {
                bed.start(0);
            }
            bed.work(8, 4 * SECOND);
        }
        assert!(bases.len() == 5 && site.bases().starts_with(&bases));
        assert_eq!(clock_steps(&site), 1 + usize::from(returns));
        let put = bed.record.last().unwrap().clone();
        bed.work(2, DAY);
        assert!(!returns || site.before(put.ms + HOUR).unwrap().0 == put.keys);
        assert!(site.bases().starts_with(&bases));
        bed.work(8, DAY + HOUR);
        assert_eq!(site.bases().len(), 8, "{restarts} {returns}");
    }
}

#[test]
fn a_clock_that_is_behind_brings_no_later_write_and_is_named() {
    for restarts in [false, true] {
        let site = Site::new(0, week);
        let mut bed = Bed::new(&site, &[0]);
        bed.work(2, DAY);
        site.offsets(0).wall_ms = -9 * HOUR;
        if restarts {
            bed.start(0);
        }
        bed.work(8, 4 * SECOND);
        let good = bed.record.last().unwrap().clone();
        bed.work(3, HOUR);
        for wall_ms in [-9 * HOUR, 0] {
            site.offsets(0).wall_ms = wall_ms;
            bed.work(2, SECOND);
            let (keys, warnings) = site.before(good.ms + HOUR / 2).unwrap();
            assert!(keys == good.keys && warnings.contains(&"archive-clock"), "{warnings:?}");
            let found = moments(DEST.as_ref(), &site.reading(), &Silent).unwrap().findings;
            assert!(
                matches!(&found[..], [one] if one.message.contains("ran backwards")),
                "{found:?}"
            );
        }
    }
}

#[test]
fn two_wrong_clocks_of_about_one_size_are_not_confused() {
    let site = Site::new(0, |_, _| {});
    let mut bed = Bed::new(&site, &[0]);
    let after = [1000 * DAY, 0, -990 * DAY, 0].map(|wall_ms| {
        site.offsets(0).wall_ms = wall_ms;
        bed.work(3, if wall_ms == 0 { DAY } else { HOUR });
        bed.record.last().unwrap().clone()
    });
    // The archiver of this test only looks once an hour, so the time of the next write is vague.
    let expected = (after[1].keys.clone(), vec!["archive-gap"]);
    assert_eq!(site.before(after[1].ms + SECOND).unwrap(), expected);
}

#[test]
fn a_stranger_is_refused_unless_it_is_named() {
    // The last two share a name, or data.
    for (name, kept, is_refused) in [("test", 0, true), ("prod", 0, false), ("test", 5, false)] {
        let site = Site::new(0, |node, options| {
            options.accepted_cluster = Some(ClusterId(node as u64 + 6))
        });
        let mut bed = Bed::new(&site, &[0]);
        let old = site.newest();
        site.cluster().id = 7;
        site.cluster().name = name;
        site.cluster().start_anew(kept);
        bed.work(8, 5 * SECOND);
        let refusals = site.count(|it| *it == Incident::OtherCluster { cluster: ClusterId(7) });
        assert_eq!([refusals == 1, bed.ends.len() == 1, site.newest() == old], [is_refused; 3]);
        bed.start(1);
        bed.settle();
        assert_eq!(site.newest(), bed.record.last().unwrap().keys);
    }
}

#[test]
fn the_end_of_a_history_stays_until_it_is_released_or_restored() {
    for (kept, stays) in [(0, true), (1, true), (9, false)] {
        let site = Site::new(0, |node, options| {
            week(node, options);
            options.released_histories = vec![node as u64];
        });
        let mut bed = Bed::new(&site, &[0]);
        bed.work(2, DAY);
        bed.work(2, SECOND);
        let (last, time) = (site.newest(), site.now() + 5);
        site.cluster().start_anew(kept);
        bed.work(6, 4 * DAY);
        assert_eq!(site.count(|it| *it == Incident::HistoryEnded { history: 1 }), 1);
        assert_eq!(
            site.count(|it| *it == Incident::HistoryKept { history: 1 }),
            usize::from(stays)
        );
        assert_eq!(site.before(time).ok().map(|(keys, _)| keys), stays.then_some(last));
        bed.kill(0);
        bed.start(1);
        bed.settle();
        assert!(!site.world().objects.keys().any(|name| name.contains("history1")));
    }
}

#[test]
fn a_damaged_base_replaces_nothing() {
    let site = Site::new(0, week);
    let mut bed = Bed::new(&site, &[0]);
    bed.work(2, 3 * DAY);
    let bases = site.bases();
    site.world().objects.get_mut(bases[1].to_str().unwrap()).unwrap().0 = vec![0; 9].into();
    bed.tick(5 * DAY);
    assert_eq!(site.bases(), bases);
    bed.tick(3 * DAY);
    assert_eq!(site.bases(), bases[2..]);
}

#[test]
fn a_gap_a_mismatch_and_a_new_version_are_told_apart() {
    let site = Site::new(0, week);
    let mut bed = Bed::new(&site, &[0]);
    let counts = || {
        [
            site.count(|it| matches!(it, Incident::Base { from_member: true, .. })),
            site.count(|it| matches!(it, Incident::Gap { .. })),
            site.count(|it| *it == Incident::Mismatch),
        ]
    };
    // The next base takes several portions.
    bed.work(200, SECOND);
    bed.work(1, DAY);
    assert_eq!((counts(), site.bases().len()), ([1, 0, 0], 2));
    site.cluster().version = "3.5.2";
    bed.settle();
    assert_eq!(counts(), [2, 0, 0]);
    site.cluster().records[3].value = vec![0; 8];
    bed.work(1, DAY);
    assert_eq!(counts(), [3, 0, 1]);
    bed.put(0);
    site.cluster().purge(0);
    bed.work(3, SECOND);
    assert_eq!(counts(), [4, 1, 1]);
}

#[test]
fn a_standby_takes_over_within_twenty_seconds_without_a_gap() {
    let site = Site::new(0, |node, options| options.standby = node == 1);
    let mut bed = Bed::new(&site, &[0, 1, 2]);
    bed.work(30, SECOND);
    assert!(matches!(&bed.ends[..], [one] if one.contains("another archiver")), "{:?}", bed.ends);
    site.cluster().disks[0].is_cut_off = true;
    bed.work(20, SECOND - 10);
    assert_eq!((bed.writers(), site.newest()), (vec![1], bed.record.last().unwrap().keys.clone()));
    assert_eq!(moments(DEST.as_ref(), &site.reading(), &Silent).unwrap().spans.len(), 1);
}

#[test]
fn the_lag_behind_a_slow_store_is_a_few_round_trips() {
    let site = Site::new(0, |_, _| {});
    let mut bed = Bed::new(&site, &[0, 1]);
    site.world().wires[0].latency_ms = 1600;
    for _ in 0..40 {
        bed.work(1, SECOND);
        let put = bed.record.last().unwrap();
        assert!(site.newest() == put.keys && site.now() - put.ms < 5 * 1600);
    }
    assert_eq!(site.count(|it| *it == Incident::Writing), 1);
}

/// The first release renews every three seconds, and takes over when the number has stood still for twelve.
#[test]
fn the_lock_is_that_of_the_first_release() {
    let site = Site::new(0, |_, _| {});
    let mut bed = Bed::new(&site, &[0]);
    let claims = || {
        let number = |name: &String| name.split_once("/writer-")?.1.parse::<u64>().ok();
        Vec::from_iter(site.world().objects.keys().filter_map(number))
    };
    let newest = || claims().into_iter().max().unwrap();
    for _ in 0..30 {
        let before = newest();
        (0..8).for_each(|_| bed.tick(SECOND));
        assert!(newest() > before);
    }
    let stores: &dyn Stores = &*site.reading().unpacking.stores.unwrap();
    let path = |number| format!("{DEST}/writer-{number}");
    for round in 0..30 {
        let seen = claims();
        assert!(stores.create_exclusively(path(newest() + 1).as_ref(), b"old\n").unwrap());
        seen.into_iter().for_each(|number| stores.delete(path(number).as_ref()).unwrap());
        let own = claims();
        bed.tick(if round == 0 { 12 } else { 3 } * SECOND);
        assert_eq!((bed.writers(), claims()), (Vec::new(), own));
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn an_idle_day_takes_under_thirty_thousand_requests() {
    let site = Site::new(0, |_, options| options.keep = Some(duration(7 * DAY)));
    let mut bed = Bed::new(&site, &[0]);
    (0..300).for_each(|_| bed.tick(SECOND));
    site.world().requests = Requests::default();
    for _ in 0..3600 {
        bed.tick(SECOND);
        let world = site.world();
        let mut pieces = world.objects.iter().filter(|(name, _)| name.ends_with(".piece"));
        assert!(pieces.any(|(_, (_, written))| world.now_ms - written < 60 * SECOND));
    }
    let idle = std::mem::take(&mut site.world().requests);
    (0..5).for_each(|_| bed.work(120, SECOND - 10));
    let busy = site.world().requests;
    println!("an idle hour: {idle:?}; 600 busy intervals with a base: {busy:?}");
    assert!(24 * (idle.lock + idle.reading + idle.writing) < 30_000);
    assert!((600..900).contains(&(busy.writing + busy.lock)));
}

#[test]
fn a_writer_and_a_standby_end_after_ten_seconds_beside_an_abandoned_wal() {
    for (id, puts, is_removed, why) in [
        (2, 8, false, "the WAL belongs to member"),
        (1, 2, false, "after entry 8 of term 2, but the member is at entry 2 "),
        (1, 20, false, "after entry 8 of term 2, but the member is at entry 20 "),
        (1, 8, true, "the WAL no longer exists"),
    ] {
        let site = Site::new(0, week);
        let mut bed = Bed::new(&site, &[0, 1, 2]);
        let dirs = [0, 1].map(|_| tempfile::tempdir().unwrap());
        for (disk, dir) in site.cluster().disks.iter_mut().zip(&dirs) {
            let old = std::mem::replace(&mut disk.wal_dir, dir.path().into());
            if is_removed {
                std::fs::remove_dir_all(old).unwrap();
            }
        }
        site.cluster().id = id;
        site.cluster().start_anew(4);
        (0..puts).for_each(|key| drop(bed.put(key)));
        (0..10).for_each(|_| bed.tick(SECOND));
        assert_eq!(bed.ends, [""; 0]);
        bed.tick(SECOND);
        assert!(
            bed.ends.len() == 2 && bed.ends.iter().all(|it| it.contains(why)),
            "{:?}",
            bed.ends
        );
        // The third sees the new WAL at the old path.
        bed.settle();
        assert_eq!(site.newest(), bed.record.last().unwrap().keys);
    }
}

#[test]
fn a_member_that_is_down_or_not_current_ends_no_archiver() {
    let site = Site::new(0, week);
    let mut bed = Bed::new(&site, &[0]);
    let wal_dir = site.cluster().disks[0].wal_dir.clone();
    std::fs::remove_dir_all(&wal_dir).unwrap();
    site.cluster().disks[0].is_cut_off = true;
    for is_down in [true, false] {
        site.cluster().disks[0].is_down = is_down;
        bed.work(3, HOUR);
    }
    std::fs::create_dir(wal_dir).unwrap();
    site.cluster().start_anew(4);
    site.cluster().disks[0].is_cut_off = false;
    let put = bed.put(0);
    bed.settle();
    assert!(bed.ends.is_empty() && site.newest() == put.keys, "{:?}", bed.ends);
}
