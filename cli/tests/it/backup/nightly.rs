//! The nightly job without a server: names, pruning, ages and shards. Guards against a shelf that loses its newest backup, and against
//! an old or unchecked backup that raises no alarm.

use std::{collections::BTreeSet, fs, path::Path, time::SystemTime};

use serde_json::Value;

use crate::{
    backup::parts::sh,
    inspect::facts::case,
    recovery::recover::{run, said, shown},
};

const DAY: u64 = 86_400;
const RECIPIENT: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// `a` is an archive with the revisions up to 53, and `n1` a member of another cluster.
fn two_clusters() -> tempfile::TempDir {
    let dir = case("archive-before-with-wal-dir");
    crate::inspect::facts::case_into("quorum-committed-37", dir.path());
    fs::create_dir(dir.path().join("shelf")).unwrap();
    dir
}

fn saved(dir: &Path, words: &str) -> String {
    said(dir, &format!("save {words}"), 0)["path"].as_str().unwrap().to_owned()
}

fn shelf(dir: &Path) -> BTreeSet<String> {
    let files = fs::read_dir(dir.join("shelf")).unwrap();
    files.map(|file| format!("shelf/{}", file.unwrap().file_name().display())).collect()
}

fn lines(dir: &Path, words: &str, code: i32) -> Vec<Value> {
    let ran = run(dir, &format!("verify {words} -w json"));
    assert_eq!(ran.status.code(), Some(code), "{words}: {ran:?}");
    serde_json::Deserializer::from_slice(&ran.stdout).into_iter().map(Result::unwrap).collect()
}

#[test]
fn each_kind_of_output_has_the_digest_that_sha256sum_prints() {
    let dir = two_clusters();
    let dir = dir.path();
    for line in [
        "save n1 plain.db",
        "save plain.db copy.db",
        "save plain.db small.db --compact",
        "save n1 shelf/",
        "save plain.db small.zst --compact",
        &format!("save plain.db out.age --encrypt {RECIPIENT}"),
        "convert small.zst back.db",
        "convert n1/member/snap/db raw.db",
    ] {
        let answer = said(dir, line, 0);
        assert_ne!(answer["sha256"], answer["fileSha256"]);
        sh(
            dir,
            &format!("echo {} {} | sha256sum -c --quiet", answer["fileSha256"], answer["path"]),
        );
    }
}

/// `true` stands in for a server that fails. The record of a failed test is evidence too.
#[test]
#[cfg(feature = "live")]
#[ignore = "slow: runs in the gate"]
fn a_test_restore_records_its_time_the_version_and_the_file() {
    use etcdsnap_engine::time::Time;
    let dir = two_clusters();
    let dir = dir.path();
    ["n1 plain.db", "n1 packed.zst"].iter().for_each(|words| _ = saved(dir, words));
    sh(dir, "gzip -k plain.db; tar cf n1.tar n1");
    for path in ["plain.db", "packed.zst", "plain.db.gz", "n1.tar", "n1", "a"] {
        let began = now();
        let test = &said(dir, &format!("verify {path} --rehearse true"), 1)["rehearsal"];
        let time = Time::parse(test["time"].as_str().unwrap()).unwrap().seconds();
        assert!((began..=now()).contains(&time.unsigned_abs()), "{test}");
        assert_eq!(test["etcdsnapVersion"], env!("CARGO_PKG_VERSION"));
        match dir.join(path).is_file() {
            true => sh(dir, &format!("echo {} {path} | sha256sum -c --quiet", test["fileSha256"])),
            false => assert_eq!(test.get("fileSha256"), Some(&Value::Null), "{path}"),
        }
    }
}

#[test]
#[ignore = "slow: runs in the release checks"]
fn thirty_nights_never_lose_the_newest_sound_backup() {
    for flags in
        ["--keep-last 1", &format!("--keep-daily 3 --encrypt {RECIPIENT}"), "--keep-within 2d"]
    {
        let dir = two_clusters();
        let dir = dir.path();
        sh(dir, "cp -r a broken; truncate -s 900 broken/*/base*");
        let first = now() - 500 * DAY;
        let strangers = ["n1 shelf/", "a shelf/by-hand.db.zst"]
            .map(|words| saved(dir, &format!("{words} --created {}", first - DAY)));
        let (mut highest, mut named) = ((0, String::new()), BTreeSet::new());
        for night in 0..30 {
            let clock = match night {
                7 | 8 => first + (night + 400) * DAY,
                13 | 14 => night * DAY,
                19 => now() + 30 * DAY,
                _ => first + night * DAY,
            };
            let (before, words) = (shelf(dir), format!("shelf/ {flags} --created {clock}"));
            if [3, 4, 5, 9, 15].contains(&night) {
                assert!(!run(dir, &format!("save broken {words}")).status.success());
                assert_eq!(shelf(dir), before);
                continue;
            }
            // The cluster is restored to an early revision with its old id.
            let revision = if night < 24 { night + 20 } else { night - 20 };
            let answer = said(dir, &format!("save a --rev {revision} {words}"), 0);
            let newest = answer["path"].as_str().unwrap().to_owned();
            let falls = answer["pruned"]["falls"].as_array().into_iter().flatten();
            named = falls
                .flat_map(|it| ["before", "after"].map(|end| it[end].as_str().unwrap().to_owned()))
                .collect();
            assert!(newest.contains(&format!("-r{revision}.db.zst")), "{newest}");
            highest = highest.max((revision, newest.clone()));
            let after = shelf(dir);
            assert!(
                strangers.iter().chain([&newest, &highest.1]).all(|it| after.contains(it)),
                "{night}: {after:?}"
            );
            if night == 11 {
                fs::write(dir.join(newest), "").unwrap();
            }
        }
        // Two strangers, those from the future, the ruin and those around a fall stay beside those of the rule.
        let by_rule: usize = flags.split(' ').nth(1).unwrap()[..1].parse().unwrap();
        assert!(named.contains(&highest.1) && named.len() <= 6, "{named:#?}");
        let others = &shelf(dir) - &named;
        assert!((4 + by_rule..=6 + by_rule).contains(&others.len()), "{others:#?}");
    }
}

#[test]
fn stale_backups_with_a_mark_take_no_place_and_are_no_fall() {
    let dir = two_clusters();
    let dir = dir.path();
    let mut healthy = Vec::new();
    for night in 0..6 {
        let time = 1_700_000_000 + night * DAY;
        let answer = said(
            dir,
            &format!("save a --rev {} shelf/ --created {time} --keep-daily 3", 40 + night),
            0,
        );
        assert_eq!(answer["pruned"]["falls"], Value::Null);
        healthy.push(answer["path"].as_str().unwrap().to_owned());
        let stale = saved(dir, &format!("a --rev 21 shelf/ --created {}", time + 900));
        fs::rename(dir.join(&stale), dir.join(stale.replace(".db", ".no-leader.db"))).unwrap();
    }
    let (stale, left): (Vec<_>, Vec<_>) =
        shelf(dir).into_iter().partition(|it| it.contains("no-leader"));
    assert_eq!((stale.len(), &left[..]), (6, &healthy[3..]));
    assert!(shown(dir, &format!("save {} shelf/", stale[0]), 2).contains("without a leader"));
}

#[test]
fn a_fall_is_named_without_a_rule_and_across_cluster_ids() {
    let dir = two_clusters();
    let dir = dir.path();
    saved(dir, "a shelf/ --created 1700000000");
    assert!(
        shown(dir, "save a --rev 50 shelf/ --created 1700001000", 0)
            .contains("backwards from 53 to 50")
    );
    assert!(
        shown(dir, "prune shelf --keep-last 1", 0)
            .contains("last before the revision went backwards")
    );
    assert!(
        shown(dir, "save n1 shelf/ --created 1700002000", 0).contains("backwards from 50 to 9")
    );
    assert!(!shown(dir, "save n1 shelf/", 0).contains("backwards"));
}

#[test]
fn a_name_that_was_dated_later_is_no_drop() {
    // Without the key, only a revision below a half counts as a drop.
    for (idle, flags) in [(52, String::new()), (21, format!("--encrypt {RECIPIENT}"))] {
        let dir = two_clusters();
        let dir = dir.path();
        let save = |revision: u64, second: u64, keep: &str| {
            let time = 1_700_000_000 + second;
            shown(
                dir,
                &format!("save a --rev {revision} shelf/ --created {time} {flags} {keep}"),
                0,
            )
        };
        let mut told = String::from_iter([idle, idle, idle, 53].map(|it| save(it, 0, "")));
        assert_eq!(shelf(dir).len(), 4);
        if flags.is_empty() {
            told += &shown(dir, "prune shelf --keep-last 1 --dry-run", 0);
        }
        told += &save(53, 10, "");
        told += &save(53, 20, "--keep-last 1");
        assert!(!told.contains("backwards") && shelf(dir).len() == 1, "{told}");
    }
}

#[test]
fn a_drop_soon_after_a_name_that_was_dated_later_is_reported() {
    let dir = two_clusters();
    let dir = dir.path();
    (0..3).for_each(|_| _ = saved(dir, "n1 shelf/ --created 1700000000"));
    let told = shown(dir, "save n1 --rev 8 shelf/ --created 1700000010 --keep-last 1", 0);
    assert!(told.contains("backwards from 9 to 8"), "{told}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn twenty_runs_in_one_second_each_get_a_name() {
    let dir = two_clusters();
    let dir = dir.path();
    let at_once = |flags: &str| {
        let line = format!("save n1 shelf/ {flags}");
        std::thread::scope(|scope| {
            (0..20).for_each(|_| _ = scope.spawn(|| shown(dir, &line, 0)));
        });
    };
    at_once("--created 1700000000");
    assert_eq!(shelf(dir).len(), 20);
    at_once("--created 1700001000 --keep-last 3");
    saved(dir, "n1 shelf/ --created 1700002000 --keep-last 3");
    assert_eq!(shelf(dir).len(), 3);
}

#[test]
fn node_files_go_with_their_backup_and_keep_it_beside_one_without() {
    for command in ["prune shelf", "save a --rev 45 shelf/ --created 1700260000"] {
        let dir = two_clusters();
        let dir = dir.path();
        let backups = [(40, 0), (41, 1), (42, 2), (43, 2), (44, 3)].map(|(revision, day)| {
            saved(
                dir,
                &format!(
                    "a --rev {revision} shelf/ --created {}",
                    1_700_000_000 + day * DAY + revision
                ),
            )
        });
        let tars = [0, 1, 2, 4].map(|at| format!("{}.node.tar.zst.age", backups[at]));
        tars.iter().for_each(|tar| fs::write(dir.join(tar), "keys").unwrap());
        // A killed run has left the first tar.
        fs::remove_file(dir.join(&backups[0])).unwrap();
        let before = shelf(dir);
        assert!(shown(dir, &format!("{command} --keep-daily 2 --dry-run"), 0).contains(&tars[1]));
        assert_eq!(shelf(dir), before);
        shown(dir, &format!("{command} --keep-daily 2"), 0);
        assert_eq!(
            &before - &shelf(dir),
            [&tars[0], &backups[1], &tars[1]].map(String::clone).into()
        );
    }
}

#[test]
fn a_job_that_is_set_up_wrongly_says_so_and_removes_nothing() {
    let dir = two_clusters();
    let dir = dir.path();
    let cluster = said(dir, "doctor n1", 0)["members"][0]["clusterId"].as_str().unwrap().to_owned();
    let old = saved(dir, "n1 shelf/ --created 1700000000");
    assert_eq!(old, format!("shelf/etcd-20231114T221320Z-{cluster:0>16}-r9.db.zst"));
    shown(dir, "save n1 plain.db", 0);
    for (words, code, told) in [
        ("n1 out.zst --keep-last 1", 2, "end the output path with a slash"),
        ("n1 shelf/ --keep-last 0", 2, "no retention rule would keep"),
        ("n1 unmounted/", 2, "create or mount it"),
        ("plain.db shelf/", 2, "does not contain its cluster"),
        ("n1 shelf/ --keep-last 1 --dry-run", 0, &format!("would remove: {old}")),
        ("n1 out.zst --metrics none/m.prom -q", 0, "no metrics are written"),
    ] {
        let said = shown(dir, &format!("save {words}"), code);
        assert!(said.contains(told) && shelf(dir) == [old.clone()].into(), "{said}");
    }
    fs::write(dir.join(&old), "").unwrap();
    assert!(
        shown(dir, "save n1 shelf/ --keep-last 1 --metrics m.prom -q", 0)
            .contains(&format!("warning: {old} is kept"))
    );
    assert!(shown(dir, "verify plain.db --metrics m.prom", 2).contains("a separate file"));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn each_job_needs_a_sound_backup_that_is_neither_old_nor_from_the_future() {
    let dir = two_clusters();
    let dir = dir.path();
    let stale = |count: usize, code: i32| {
        let lines = lines(dir, "shelf --max-age 26h --metrics shelf/m.prom", code);
        assert_eq!(lines.iter().filter(|it| it["fresh"] == false).count(), count, "{lines:#?}");
        sh(
            dir,
            &format!(
                "grep -qx 'etcdsnap_verify_stale_jobs {count}' shelf/m.prom; grep -qx 'etcdsnap_verify_success {}' shelf/m.prom",
                u8::from(code == 0)
            ),
        );
    };
    stale(1, 2);
    saved(dir, &format!("n1 shelf/ --created {}", now() + DAY));
    assert!(shown(dir, "verify shelf --max-age 26h", 1).contains("dated in the future"));
    let old = saved(dir, &format!("n1 shelf/ --created {}", now() - 27 * 3600));
    stale(1, 1);
    // After a recovery, the job has another cluster.
    let new = saved(dir, &format!("a shelf/ --created {}", now() - 25 * 3600));
    stale(0, 0);
    sh(
        dir,
        &format!(
            "for day in 2020-01-0 daily/2020/01/0 at-2020010; do mkdir -p shelf/${{day}}1 shelf/${{day}}2; cp {old} shelf/${{day}}1; cp {new} shelf/${{day}}2; done"
        ),
    );
    stale(0, 0);
    sh(
        dir,
        &format!(
            "mkdir shelf/c-100001 shelf/c-100002; cp {old} shelf/c-100001; cp {new} shelf/c-100002"
        ),
    );
    stale(1, 1);
    saved(dir, "n1 shelf/events-1.db");
    stale(1, 1);
    sh(dir, &format!("touch -d '2 days ago' shelf/events-1.db; truncate -s -900 {new}"));
    stale(3, 1);
    sh(dir, "grep -qx 'etcdsnap_verify_damaged_backups 1' shelf/m.prom");
}

#[test]
fn an_archive_is_as_old_as_its_newest_moment() {
    let dir = case("archive-stale");
    let dir = dir.path();
    sh(dir, "mkdir shelf; cp -r a shelf; tar cf a.tar a");
    for path in ["a", "shelf", "a.tar"] {
        let answer = said(dir, &format!("verify {path} --max-age 1s"), 1);
        assert!(answer["sound"] == true && answer["fresh"] == false, "{answer}");
        assert!(
            answer["job"]["time"].as_str().unwrap().starts_with("2026-12-28T04:13:20"),
            "{answer}"
        );
    }
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn eight_shards_verify_each_backup_of_a_thousand_clusters_once() {
    let dir = two_clusters();
    let dir = dir.path();
    saved(dir, "n1 one.zst");
    let mut all = Vec::new();
    for cluster in 0..1000 {
        fs::create_dir(dir.join(format!("shelf/cluster-{cluster}"))).unwrap();
        all.extend(
            (1..=1 + usize::from(cluster < 20))
                .map(|day| format!("shelf/cluster-{cluster}/2026-01-0{day}.db.zst")),
        );
    }
    all.iter().for_each(|path| fs::hard_link(dir.join("one.zst"), dir.join(path)).unwrap());
    let shard =
        |root: &str, index: usize| lines(dir, &format!("{root} --shard {index}/8 --max-age 1d"), 0);
    let shards = Vec::from_iter((0..8).map(|index| shard("shelf", index)));
    let paths = |lines: &[Value]| {
        Vec::from_iter(
            lines.iter().map(|it| it["path"].as_str().unwrap().replace("moved", "shelf")),
        )
    };
    let mut verified = paths(&shards.concat());
    verified.sort();
    all.sort();
    assert_eq!(verified, all);
    let jobs = Vec::from_iter(
        shards.iter().map(|lines| lines.iter().filter(|it| it["fresh"] == true).count()),
    );
    assert_eq!(
        jobs,
        [117, 133, 127, 125, 129, 123, 116, 130],
        "a job must keep its shard in every release"
    );
    sh(dir, "mv shelf moved");
    assert_eq!(paths(&shard("moved", 3)), paths(&shards[3]));
    assert_eq!((0..8).map(|index| shard("moved/cluster-99", index).len()).sum::<usize>(), 1);
    let globbed =
        Vec::from_iter((20..60).map(|cluster| format!("moved/cluster-{cluster}"))).join(" ");
    assert!((1..20).contains(&shard(&globbed, 0).len()));
    for words in ["shelf --shard 0/2", "shelf --shard 1/2", "moved --shard 8/8"] {
        shown(dir, &format!("verify {words}"), 2);
    }
}

#[test]
fn restore_does_not_print_another_sha256_than_save() {
    let dir = two_clusters();
    let embedded = said(dir.path(), "save n1 plain.db", 0)["sha256"].as_str().unwrap().to_owned();
    let told = shown(dir.path(), "restore plain.db --data-dir new", 0);
    assert!(
        told.contains("etcd's embedded SHA-256 checksum") && !told.contains(&embedded),
        "{told}"
    );
}
