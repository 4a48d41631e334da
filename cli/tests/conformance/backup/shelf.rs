//! A shelf of backups over many nights. Guards against pruning the last sound backup, and against damage that no night sees.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::support::{files::names, fixtures::Fixture, peers::Needs, suite::Suite, workdir::Desk};

pub fn trials(suite: &mut Suite) {
    let with_age = Needs::default().and_tools(&["age", "age-keygen", "tar"]).and_fixtures();
    suite.add("shelf::file_times_prune_each_series_of_recognised_backups", with_age, by_file_time);
    suite.add(
        "shelf::pruning_keeps_sound_backups_of_each_cluster",
        Needs::default().and_fixtures(),
        pruning,
    );
    suite.add("shelf::a_few_nights_verify_everything", Needs::default(), nights);
}

fn by_file_time(dir: &Path) -> Result<()> {
    let desk = crate::backup::packings::with_snapshot(dir)?;
    std::fs::rename(
        Fixture::unpack("kube-36", dir)?.root.join("snapshot.db"),
        dir.join("other.db"),
    )?;
    desk.ok("mkdir -p b/older; etcdsnap convert s.db s.age --encrypt $(age-keygen -y key); cp s.db b/older/plain-0.db
        for day in 1 2 3 4; do
          cp s.db b/plain-$day.db; cp s.age b/secret-$day.age; tar czf b/keys-$day.tar.gz notes; touch -d 2026-01-0$day b/*-$day.*
        done; : > b/plain-4.db; mv other.db b/plain-5.db; touch -d 2025-01-01 b/plain-5.db")?;
    desk.flip("b/plain-3.db", |len| len - 1)?;
    let before = names(&dir.join("b"))?;
    desk.expect("etcdsnap prune b --keep-last 1", 2, &["removed: 0 of 9"])?;
    ensure!(names(&dir.join("b"))? == before, "files went without the flag");
    desk.expect(
        "etcdsnap prune b --keep-last 1 --by-file-time",
        1,
        &["secret-4.age could not be verified", "kept: damaged"],
    )?;
    // plain-5.db is the only backup of another cluster.
    let gone: Vec<_> =
        before.into_iter().filter(|name| !dir.join("b").join(name).exists()).collect();
    ensure!(gone == ["plain-1.db", "secret-1.age", "secret-2.age", "secret-3.age"], "{gone:?}");
    ensure!(dir.join("b/older/plain-0.db").exists(), "a subfolder was pruned");
    let told = desk.run("etcdsnap restore b --data-dir new")?.stderr_text();
    ensure!(told.contains("3 clusters or backup series") && !told.contains("next:"), "{told}");

    desk.ok("mkdir c; tar cf c/all-1.tar s.db b/plain-5.db; tar cf c/all-2.tar s.db; cp s.age c/secret-1.age
        age -r $(age-keygen -y key) < /dev/null > c/secret-2.age; touch -d 2026-01-01 c/*-1.*")?;
    desk.expect("etcdsnap prune c --keep-last 1 --by-file-time", 2, &["removed: 0 of 4"])?;
    desk.expect("etcdsnap list c", 1, &["DAMAGED"]).map(drop)
}

fn pruning(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    let other = Fixture::unpack("kube-36", dir)?.root.join("data");
    // The times of the files are in the opposite order of those in the manifests.
    desk.ok(&format!(
        "etcdsnap bench --make s.db --size 1MiB; mkdir b; cp s.db b/plain.db; echo notes > b/README; touch b/x.zst.tmp-1
        for day in 6 5 4 3 2 1; do SOURCE_DATE_EPOCH=$((day * 86400)) etcdsnap save s.db b/$day.zst; done
        SOURCE_DATE_EPOCH=1 etcdsnap save {} b/other.zst; truncate -s -5 b/5.zst",
        other.display()
    ))?;
    desk.flip("b/6.zst", |len| len / 2)?;
    let before = names(&dir.join("b"))?;
    desk.expect("etcdsnap list b", 1, &["1970-01-03", "plain.db", "DAMAGED", "x.zst.tmp-1"])?;
    desk.expect("etcdsnap prune b --keep-last 0", 2, &["no retention rule"])?;
    desk.expect("etcdsnap prune b --keep-daily 2 --dry-run", 1, &["would remove: 2 of 8"])?;
    ensure!(names(&dir.join("b"))? == before, "a dry run removed files");
    desk.expect("etcdsnap prune b --keep-last 1", 1, &["kept: damaged"])?;
    let left = names(&dir.join("b"))?;
    ensure!(
        left == ["4.zst", "5.zst", "6.zst", "README", "other.zst", "plain.db", "x.zst.tmp-1"],
        "{left:?}"
    );
    desk.expect(
        "etcdsnap verify b --verbose",
        1,
        &["4.zst: OK", "5.zst: DAMAGED", "6.zst: DAMAGED", "plain.db: OK"],
    )?;
    desk.ok("mkdir c; etcdsnap bench --make newer.db --size 2MiB; etcdsnap save newer.db c/newer.zst; etcdsnap save s.db c/late.zst")?;
    desk.expect("etcdsnap prune c --keep-last 1", 0, &["kept: highest revision"])?;
    desk.expect("rm b/[56].zst; touch b/7.zst; etcdsnap verify b", 2, &["7.zst is empty"]).map(drop)
}

fn nights(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok("etcdsnap bench --make s.db --size 10MiB; mkdir b; etcdsnap save s.db b/a.zst")?;
    let night = "etcdsnap verify b --subset 25% --state b/state.json";
    let verified = || {
        Ok::<_, anyhow::Error>(
            desk.json("list b --state b/state.json")?["backups"][0]["verified"].is_string(),
        )
    };
    for _ in 0..4 {
        ensure!(!verified()?, "verified too early");
        desk.ok(night)?;
    }
    ensure!(verified()?, "four quarters are not everything");
    desk.expect("etcdsnap verify b --max-duration 0s", 0, &["the metadata and 1 of "])?;
    desk.flip("b/a.zst", |len| len * 9 / 10)?;
    let codes: Vec<_> = (0..6).map(|_| Ok(desk.run(night)?.code)).collect::<Result<_>>()?;
    ensure!(codes[0] == Some(0) && codes[3..] == [Some(1); 3], "{codes:?}");
    desk.expect("etcdsnap list b --state b/state.json", 1, &["DAMAGED"])?;
    desk.expect("etcdsnap verify b --state s.db", 2, &["state file"])?;
    desk.ok("etcdsnap verify s.db").map(drop)
}
