//! What follows a restore: the next restore, the diagnosis, and the backups from before it.
//! `testdata/lives/rollbacks` draws whole lives.
//!
//! The dangers: clients see a revision twice, and the abandoned data wins over the restored cluster.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{
    recovery::typed::link_peers,
    support::{
        gateway::{int, key, list, text},
        markdown::repository,
        peers::{self, Line, Needs},
        server::{Member, Spec, start_cluster},
        suite::{Suite, is_long},
        workdir::Desk,
    },
};

const BUMP: i64 = 1_000_000_000;

pub fn trials(suite: &mut Suite) {
    type Test = fn(&Path) -> Result<()>;
    let tests: [(&str, Test); 9] = [
        ("a_watcher_learns_of_a_restore_that_reuses_the_token", watcher),
        ("one_run_raises_its_bump_above_an_earlier_restore", second_restore),
        ("separate_nodes_refuse_a_bump_that_is_too_low", per_node),
        ("doctor_repairs_the_restored_cluster_beside_an_abandoned_backup", repair),
        ("a_cluster_that_repeats_a_restore_without_evidence_is_healthy", repeated_unknowingly),
        ("a_restore_by_etcdutl_is_named_and_its_fork_is_found", by_etcdutl),
        ("save_counts_the_earlier_backups_and_prune_ages_them_out", retention),
        ("nospace_is_cleared_only_with_a_derived_id", nospace),
        ("the_last_releases_restore_without_a_bump_is_recognised", unbumped),
    ];
    for (name, test) in tests {
        suite.add(format!("rollbacks::{name}"), Needs::lines(&[Line::V36]), test);
    }

    let needs = Needs::lines(&Line::ALL).and_tools(&["python3"]);
    suite.add("rollbacks::drawn_lives", needs, |dir| {
        let script = repository().join("testdata/lives/run.py");
        let count = if is_long() { 100 } else { 3 };
        link_peers(dir)?;
        let campaign = format!("python3 -B '{}' peers \"$PROGRAM\" rollbacks", script.display());
        Desk::new(dir)
            .ok(&format!("{campaign} draws 1 --count {count} --jobs 3 --keep draws"))
            .map(drop)
    });
}

/// Members in the directories `m0`, `m1` and so on, and their backups in `backups`.
struct Cluster {
    desk: Desk,
    specs: Vec<Spec>,
    members: Vec<Member>,
}

impl Cluster {
    fn new(dir: &Path, size: usize) -> Result<Self> {
        let specs = Spec::cluster(Line::V36, dir, size)?;
        fs::create_dir(dir.join("backups"))?;
        Ok(Self { desk: Desk::new(dir), members: start_cluster(specs.clone())?, specs })
    }

    fn start(&mut self) -> Result<i64> {
        self.members = start_cluster(self.specs.clone())?;
        int(&self.call("kv/range", &json!({"key": key(b"/")}))?["header"]["revision"])
    }

    fn kill(&mut self) -> Result<()> {
        self.members.drain(..).try_for_each(Member::sigkill)
    }

    fn call(&self, path: &str, body: &Value) -> Result<Value> {
        self.members[0].gateway().call(path, body)
    }

    /// Writes `count` values to eight keys, and returns the revision.
    fn work(&self, tag: &str, count: usize) -> Result<i64> {
        let put = |number: usize| {
            let (name, value) = (format!("/config/{}", number % 8), format!("{tag}-{number}"));
            self.call(
                "kv/put",
                &json!({"key": key(name.as_bytes()), "value": key(value.as_bytes())}),
            )
        };
        let answers = (0..count).map(put).collect::<Result<Vec<_>>>()?;
        int(&answers.last().context("no write")?["header"]["revision"])
    }

    fn save_to(&self, words: &str) -> Result<String> {
        self.desk.ok(&format!("etcdsnap save --endpoints {} {words}", self.members[0].client_url))
    }

    /// Writes, saves to `backups`, and returns the path and the revision of the backup.
    fn night(&self, tag: &str, flags: &str) -> Result<(String, i64)> {
        let revision = self.work(tag, 20)?;
        let saved: Value =
            serde_json::from_str(&self.save_to(&format!("backups/ {flags} -w json"))?)?;
        // The names of backups count whole seconds.
        std::thread::sleep(Duration::from_millis(1050));
        Ok((text(&saved["path"]), revision))
    }

    fn set_aside(&mut self, dir: &str) -> Result<()> {
        self.kill()?;
        self.desk.ok(&format!("mkdir {dir}; mv m? {dir}")).map(drop)
    }

    fn restore_flags(spec: &Spec) -> String {
        let Spec { name, initial_cluster, peer_url, .. } = spec;
        format!(
            "--name {name} --data-dir {name} --initial-cluster {initial_cluster} --initial-advertise-peer-urls {peer_url}"
        )
    }

    fn restore_each(&self, words: &str, code: i32) -> Result<String> {
        let restore = |spec| format!("etcdsnap restore {words} {} 2>&1", Self::restore_flags(spec));
        self.specs.iter().map(|spec| self.desk.expect(&restore(spec), code, &[])).collect()
    }

    fn backup_count(&self) -> Result<usize> {
        Ok(fs::read_dir(self.desk.dir.join("backups"))?.count())
    }
}

fn watcher(dir: &Path) -> Result<()> {
    let mut cluster = Cluster::new(dir, 1)?;
    let (backup, revision) = cluster.night("good", "")?;
    let seen = cluster.work("bad", 40)?;
    let id = |cluster: &Cluster| {
        Ok::<_, anyhow::Error>(
            cluster.call("maintenance/status", &json!({}))?["header"]["cluster_id"].clone(),
        )
    };
    let old_id = id(&cluster)?;

    cluster.desk.expect(
        &format!("etcdsnap restore {backup} --data-dir beside"),
        0,
        &["--apply"],
    )?;
    cluster.set_aside("old")?;
    let said = cluster.restore_each(&format!("{backup} --initial-cluster-token conformance"), 0)?;
    ensure!(said.contains("stays in the input") && said.contains("cluster: "), "{said}");
    ensure!(!said.contains("warning") && !said.contains("--apply"), "{said}");
    ensure!(cluster.start()? == revision + BUMP && id(&cluster)? != old_id);

    let stale = cluster.call("kv/range", &json!({"key": key(b"/"), "revision": seen.to_string()}));
    ensure!(stale.is_err_and(|error| format!("{error:#}").contains("compacted")));
    Ok(())
}

fn second_restore(dir: &Path) -> Result<()> {
    let mut cluster = Cluster::new(dir, 1)?;
    let monday = cluster.work("monday", 20)?;
    cluster.save_to("monday.db")?;
    cluster.work("tuesday", 20)?;
    cluster.save_to("tuesday.db")?;
    cluster.set_aside("old-1")?;
    cluster.restore_each("tuesday.db", 0)?;
    cluster.desk.ok("mkdir unstarted; cp m0/member/snap/db unstarted")?;
    cluster.start()?;
    cluster.work("between", 100)?;
    cluster.set_aside("old-2")?;

    let revision_after = |cluster: &Cluster, words: &str| {
        int(&cluster.desk.json(&format!("restore {words} --dry-run"))?["revision"])
    };
    ensure!(revision_after(&cluster, "monday.db --bump-revision 5")? == monday + 5);
    cluster.desk.expect(
        "etcdsnap restore monday.db --bump-revision 5 --dry-run",
        0,
        &["goes backwards", "old-2/m0"],
    )?;

    // Another cluster beside the same dirs gets the usual bump.
    fs::create_dir(dir.join("other"))?;
    let other = Cluster::new(&dir.join("other"), 1)?;
    let unrelated = other.work("unrelated", 20)?;
    other.save_to("../unrelated.db")?;
    ensure!(revision_after(&cluster, "unrelated.db")? == unrelated + BUMP);

    // The cluster ID in a WAL proves the earlier restore without its db.
    fs::rename(dir.join("old-2/m0/member/snap/db"), dir.join("other/db"))?;
    ensure!(revision_after(&cluster, "tuesday.db")? == monday + 20 + 2 * BUMP);
    // So does a WAL whose db is still as the restore wrote it.
    fs::rename(dir.join("unstarted/db"), dir.join("old-2/m0/member/snap/db"))?;
    ensure!(revision_after(&cluster, "monday.db")? == monday + 2 * BUMP);
    fs::rename(dir.join("other/db"), dir.join("old-2/m0/member/snap/db"))?;

    // `recover` finds the earlier restore although it is not among its inputs.
    let recover =
        |target: &str| cluster.desk.json(&format!("recover monday.db --data-dir {target}"));
    let (usual, raised) = (recover("other/far/away/m0")?, recover("recovered")?);
    ensure!(int(&usual["revision"])? == monday + BUMP, "{usual}");
    ensure!(int(&raised["revision"])? == monday + 2 * BUMP, "{raised}");
    ensure!(usual["clusterId"] != raised["clusterId"], "{raised}");

    let advice = ["--bump-revision 2000000000"];
    cluster.desk.expect("etcdsnap recover monday.db --output recovered.db", 0, &advice)?;
    let salvaged = cluster.desk.json("salvage monday.db --output salvaged")?;
    ensure!(int(&salvaged["revision"])? == monday + 2 * BUMP, "{salvaged}");

    ensure!(cluster.restore_each("monday.db", 0)?.contains("old-2/m0"));
    cluster.desk.expect("etcdsnap doctor m0 tuesday.db", 0, &["m0 was restored", "not run yet"])?;
    ensure!(cluster.start()? == monday + 2 * BUMP);
    Ok(())
}

fn per_node(dir: &Path) -> Result<()> {
    let mut cluster = Cluster::new(dir, 3)?;
    let ((monday, revision), (tuesday, _)) =
        (cluster.night("monday", "")?, cluster.night("tuesday", "")?);
    cluster.set_aside("old")?;
    cluster.restore_each(&tuesday, 0)?;
    cluster.start()?;
    cluster.night("restored", "")?;
    cluster.kill()?;
    cluster.desk.ok("rm -r m? old")?;

    cluster.desk.expect(
        &format!("etcdsnap recover {monday} --name m0 --data-dir m0"),
        2,
        &["restored before", "--bump-revision 2000000000"],
    )?;
    let said = cluster.restore_each(&monday, 2)?;
    let words = Vec::from_iter(said.split_whitespace());
    ensure!(
        words.join(" ").contains("including those on which this restore has succeeded"),
        "{said}"
    );
    let flags =
        words.windows(4).find(|it| it[0] == "--initial-cluster-token").context("no flags")?;
    ensure!(!dir.join("m0").exists());
    ensure!(
        !cluster.restore_each(&format!("{monday} {}", flags.join(" ")), 0)?.contains("warning")
    );
    ensure!(cluster.start()? == revision + 2 * BUMP);
    Ok(())
}

fn repeated_unknowingly(dir: &Path) -> Result<()> {
    let mut cluster = Cluster::new(dir, 1)?;
    cluster.work("good", 20)?;
    cluster.desk.ok("mkdir alone")?;
    cluster.save_to("alone/good.db")?;
    for (tag, writes) in [("first", 40), ("second", 1)] {
        cluster.kill()?;
        cluster.desk.ok("rm -r m0")?;
        cluster.restore_each("alone/good.db", 0)?;
        cluster.start()?;
        cluster.work(tag, writes)?;
        cluster.night(tag, "")?;
    }
    cluster.kill()?;

    let answer = cluster.desk.json("doctor m0 backups")?;
    ensure!(answer["verdict"] == "healthy", "{answer}");
    Ok(())
}

fn repair(dir: &Path) -> Result<()> {
    let mut cluster = Cluster::new(dir, 3)?;
    let (good, fork) = cluster.night("good", "")?;
    cluster.night("mistake", "")?;
    cluster.set_aside("old")?;
    cluster.restore_each(&good, 0)?;
    cluster.start()?;
    let revision = cluster.work("after", 20)?;
    cluster.call("kv/compaction", &json!({"revision": revision.to_string(), "physical": true}))?;
    cluster.kill()?;

    let desk = &cluster.desk;
    ensure!(desk.json("doctor m0 m1 m2 backups")?["verdict"] == "healthy");
    desk.ok("rm m2/member/snap/db")?;
    desk.expect("etcdsnap doctor m0 m1 m2 backups", 1, &["2 of 3 voters are intact", "rejoin"])?;

    desk.ok("rm m[01]/member/snap/db")?;
    let answer = desk.json("recover m0 m1 m2 backups --output recovered.db")?;
    let discarded = list(&answer["recovery"]["ledger"]).iter().find(|line| line["writes"] == 20);
    ensure!(
        discarded.is_some_and(|it| it["revisions"] == json!([fork + 1, fork + 20])),
        "{answer}"
    );
    ensure!(!answer.to_string().contains("no-majority"), "{answer}");
    desk.expect("etcdsnap get recovered.db /config/3", 0, &["after-19"]).map(drop)
}

fn by_etcdutl(dir: &Path) -> Result<()> {
    let mut cluster = Cluster::new(dir, 1)?;
    let fork = cluster.work("shared", 60)?;
    cluster.save_to("old.db")?;
    cluster.work("discarded", 80)?;
    cluster.save_to("new.db")?;
    cluster.set_aside("old")?;
    ensure!(cluster.desk.json("info old/m0")?["restored"].is_null());

    let etcdutl = peers::programs(Line::V36)?.etcdutl.display();
    let flags = Cluster::restore_flags(&cluster.specs[0]);
    cluster.desk.ok(&format!("'{etcdutl}' snapshot restore old.db {flags}"))?;
    cluster.start()?;
    let revision = cluster.work("after", 30)?;
    cluster.call("kv/compaction", &json!({"revision": revision.to_string(), "physical": true}))?;
    cluster.kill()?;

    let desk = &cluster.desk;
    desk.expect("etcdsnap info m0", 0, &["Restored:", "without a bump"])?;
    desk.expect("etcdsnap doctor m0 --verbose", 0, &["was restored without a bump", "[restored]"])?;
    let answer = desk.json("recover m0 old.db new.db --output recovered.db")?;
    let discarded = list(&answer["recovery"]["ledger"]).iter().find(|it| it["path"] == "new.db");
    ensure!(
        discarded.is_some_and(|it| it["revisions"] == json!([fork + 1, fork + 80])),
        "{answer}"
    );
    Ok(())
}

fn retention(dir: &Path) -> Result<()> {
    const KEEP: &str = "--keep-last 4";
    let mut cluster = Cluster::new(dir, 1)?;
    let earlier = ["1", "2", "3", "4"].map(|night| cluster.night(night, KEEP).map(|it| it.0));
    let earlier = earlier.into_iter().collect::<Result<Vec<_>>>()?;
    cluster.set_aside("old")?;
    cluster.restore_each(&earlier[1], 0)?;
    cluster.start()?;
    cluster.night("5", KEEP)?;

    cluster.work("6", 1)?;
    let said = cluster.save_to("backups/ --keep-last 2 --metrics save.prom")?;
    let prune = "etcdsnap prune backups/ --across-restores --keep-last 2";
    ensure!(
        said.contains("before a restore, which are kept too: 4") && said.contains(prune),
        "{said}"
    );
    cluster.desk.expect(
        "cat save.prom",
        0,
        &["backups_before_restore 4", "uncounted_backups 0"],
    )?;
    ensure!(cluster.backup_count()? == 6);

    cluster.desk.expect(prune, 0, &["last before a restore", "may have been restored"])?;
    let is_kept = Vec::from_iter(earlier.iter().map(|path| dir.join(path).exists()));
    ensure!(is_kept == [false, true, false, true] && cluster.backup_count()? == 4, "{is_kept:?}");
    Ok(())
}

fn nospace(dir: &Path) -> Result<()> {
    let mut cluster = Cluster::new(dir, 1)?;
    cluster.work("before", 3)?;
    let member = cluster.call("maintenance/status", &json!({}))?["header"]["member_id"].clone();
    cluster.call(
        "maintenance/alarm",
        &json!({"action": "ACTIVATE", "memberID": member, "alarm": "NOSPACE"}),
    )?;
    cluster.save_to("full.db")?;
    cluster.set_aside("old")?;

    let as_etcdutl =
        "etcdsnap restore full.db --dry-run --initial-cluster-token t --bump-revision 0";
    cluster.desk.expect(as_etcdutl, 0, &["NOSPACE", "etcdctl alarm disarm"])?;
    ensure!(!cluster.restore_each("full.db", 0)?.contains("warning"));
    cluster.start()?;
    cluster.work("after", 1).map(drop)
}

/// Release 0.1.8 restored data without Kubernetes under a derived ID, but without a bump.
fn unbumped(dir: &Path) -> Result<()> {
    let mut cluster = Cluster::new(dir, 1)?;
    let (good, _) = cluster.night("good", "")?;
    cluster.night("mistake", "")?;
    cluster.set_aside("old")?;
    cluster.restore_each(&format!("{good} --bump-revision 0"), 0)?;
    cluster.start()?;
    cluster.work("after", 30)?;
    let said = cluster.save_to("backups/ --keep-last 1")?;
    ensure!(said.contains("before a restore, which are kept too: 2"), "{said}");

    cluster.kill()?;
    ensure!(cluster.desk.json("doctor m0 backups")?["verdict"] == "healthy");
    Ok(())
}
