//! Intact members whose settings, release or way of being copied are unusual.
//!
//! The dangers: an intact member is called damaged, or tolerance hides real damage.

use std::{fs, os::unix::fs::symlink, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::damage::campaign;
use crate::support::{
    gateway::{int, key},
    peers::{Line, Needs, bbolt, programs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    suite.add("settings::a_raised_ttl_is_no_damage", Needs::lines(&[Line::V36]), raised_ttl);
    let name = "settings::a_put_that_3_4_accepts_after_a_restart_is_no_damage";
    suite.add(name, Needs::lines(&[Line::V34]), retried_put);
    let name = "settings::the_db_of_a_hot_copy_is_restored_with_every_write_in_the_copy";
    suite.add(name, Needs::lines(&[Line::V36]), hot_copy);
    let name = "settings::a_transaction_that_later_patch_releases_deny_is_no_damage";
    suite.add(name, Needs::lines(&[Line::V34]), permitted_by_early_patch);
    suite.add("settings::a_second_learner_is_no_damage", Needs::lines(&[Line::V37]), two_learners);
    let name = "settings::recover_names_a_transaction_that_was_refused_for_its_read";
    suite.add(name, Needs::lines(&[Line::V36]), failing_read);
    let name = "settings::the_output_of_etcdutl_backup_is_no_damage";
    suite.add(name, Needs::lines(&[Line::V35]), etcdutl_backup);

    for (name, mode) in [("members", "draws 1 --count 20"), ("copies", "copies 1 --count 3")] {
        let needs = Needs::lines(&Line::ALL).and_bbolt().and_tools(&["python3", "rsync"]);
        let releases = Line::ALL.map(|line| format!("--etcd {}", line.folder())).join(" ");
        suite.add(format!("settings::drawn_{name}"), needs, move |dir| {
            fs::create_dir_all(dir.join("peers/bbolt"))?;
            symlink(bbolt()?, dir.join("peers/bbolt/bbolt"))?;
            campaign(dir, &format!("settings {mode} {releases}"))
        });
    }
}

fn require_intact(desk: &Desk) -> Result<()> {
    let commands =
        ["verify m0", "doctor m0", "save m0 backup.db", "restore m0 --data-dir restored"];
    commands.iter().try_for_each(|words| desk.ok(&format!("etcdsnap {words}")).map(drop))
}

fn recover_without_db(desk: &Desk, doubt: &str) -> Result<()> {
    desk.ok("cp -a m0 no-db; rm no-db/member/snap/db")?;
    desk.expect("etcdsnap recover no-db --output recovered.db", 1, &[doubt]).map(drop)
}

fn permitted_by_early_patch(dir: &Path) -> Result<()> {
    let mut spec = Spec::cluster(Line::V34, dir, 1)?.remove(0);
    spec.extra = vec!["--backend-batch-interval=1h".into()];
    let (desk, member) = (Desk::new(dir), Member::start(spec)?);
    let mut gateway = member.gateway();
    gateway.call("auth/role/add", &json!({"name": "app"}))?;
    let permission = json!({"permType": "WRITE", "key": key(b"/a")});
    gateway.call("auth/role/grant", &json!({"name": "app", "perm": permission}))?;
    for user in ["root", "app"] {
        gateway.call("auth/user/add", &json!({"name": user, "password": "secret"}))?;
        gateway.call("auth/user/grant", &json!({"user": user, "role": user}))?;
    }
    gateway.call("auth/enable", &json!({}))?;
    gateway.log_in("app", "secret")?;
    let put = json!({"key": key(b"/a"), "value": key(b"acknowledged"), "prev_kv": true});
    gateway.call("kv/txn", &json!({"success": [{"request_put": put}]}))?;
    desk.ok("cp -a m0 crashed")?;
    member.sigterm()?;

    for words in ["keys crashed", "save crashed crashed.db", "restore crashed --data-dir new"] {
        desk.expect(&format!("etcdsnap {words}"), 0, &["unknown-outcome"])?;
    }
    require_intact(&desk)?;
    recover_without_db(&desk, "only some patch releases")?;
    ensure!(desk.ok("etcdsnap keys recovered.db")? == "/a\n");
    Ok(())
}

fn two_learners(dir: &Path) -> Result<()> {
    let mut spec = Spec::cluster(Line::V37, dir, 1)?.remove(0);
    spec.extra = vec!["--max-learners=2".into(), "--strict-reconfig-check=false".into()];
    let (desk, member) = (Desk::new(dir), Member::start(spec)?);
    put(&member, "/a", "0")?;
    let gateway = member.gateway();
    let add = || {
        gateway.call("cluster/member/add", &json!({"peerURLs": [free_url()?], "isLearner": true}))
    };
    for learner in [add()?, add()?] {
        gateway.call("cluster/member/remove", &json!({"ID": learner["member"]["ID"]}))?;
    }
    member.sigterm()?;
    require_intact(&desk)
}

fn failing_read(dir: &Path) -> Result<()> {
    let (desk, member) =
        (Desk::new(dir), Member::start(Spec::cluster(Line::V36, dir, 1)?.remove(0))?);
    let read = json!({"request_range": {"key": key(b"/a"), "revision": "1000"}});
    let write = json!({"request_put": {"key": key(b"/refused"), "value": key(b"never")}});
    ensure!(member.gateway().call("kv/txn", &json!({"success": [read, write]})).is_err());
    put(&member, "/a", "0")?;
    member.sigterm()?;

    require_intact(&desk)?;
    recover_without_db(&desk, "refused this transaction")
}

fn put(member: &Member, name: &str, lease: &str) -> Result<()> {
    let request = json!({"key": key(name.as_bytes()), "value": key(b"intact"), "lease": lease});
    member.gateway().call("kv/put", &request).map(drop)
}

/// Makes the server commit its db, without a write.
fn commit(desk: &Desk, member: &Member) -> Result<()> {
    let url = &member.client_url;
    desk.ok(&format!("rm -f commit.db; etcdsnap save --endpoints {url} commit.db")).map(drop)
}

fn retried_put(dir: &Path) -> Result<()> {
    let (desk, member) =
        (Desk::new(dir), Member::start(Spec::cluster(Line::V34, dir, 1)?.remove(0))?);
    put(&member, "/first", "0")?;
    ensure!(put(&member, "/retried", "7").is_err());
    member.gateway().call("lease/grant", &json!({"ID": "7", "TTL": "3600"}))?;
    commit(&desk, &member)?;
    let spec = member.spec.clone();
    member.sigkill()?;

    let member = Member::start(spec)?;
    let retried = member.gateway().call("kv/range", &json!({"key": key(b"/retried")}))?;
    ensure!(int(&retried["count"])? == 1, "{retried}");
    put(&member, "/last", "0")?;
    member.sigterm()?;

    require_intact(&desk)?;
    ensure!(desk.ok("etcdsnap keys backup.db")? == "/first\n/last\n/retried\n");
    recover_without_db(&desk, "etcd 3.4 may have applied")?;

    desk.ok("LC_ALL=C sed -i s/intact/intacx/g m0/member/snap/db")?;
    desk.expect("etcdsnap verify m0", 1, &["DAMAGED"]).map(drop)
}

fn hot_copy(dir: &Path) -> Result<()> {
    let (desk, member) =
        (Desk::new(dir), Member::start(Spec::cluster(Line::V36, dir, 1)?.remove(0))?);
    let mut written = 0;
    for (copy, order, code) in [("db-first", ["snap", "wal"], 0), ("wal-first", ["wal", "snap"], 1)]
    {
        for part in order {
            for _ in 0..10 {
                put(&member, &format!("/app/{written}"), "0")?;
                written += 1;
            }
            commit(&desk, &member)?;
            desk.ok(&format!("mkdir -p {copy}/member; cp -a m0/member/{part} {copy}/member/"))?;
        }
        let restore = format!("etcdsnap snapshot restore {copy}/member/snap/db --skip-hash-check");
        desk.expect(&format!("{restore} --data-dir {copy}.new"), code, &[])?;
        ensure!(desk.json(&format!("keys {copy}.new --count-only"))?["count"] == written);
    }

    desk.expect("etcdsnap log wal-first/member/snap/db --past -w json", 1, &["lost-entries"])?;

    // A copy can read one part of a segment before etcd writes it, and the next part afterwards.
    desk.ok("cp -a db-first gap")?;
    let segment = dir.join("gap/member/wal/0000000000000000-0000000000000000.wal");
    let mut wal = fs::read(&segment)?;
    let at = wal.windows(7).position(|it| it == b"/app/15").context("no such put")?;
    wal[at..at + 7].fill(0);
    fs::write(segment, wal)?;
    let restore = "etcdsnap restore gap/member/snap/db --skip-hash-check --data-dir gap.new";
    desk.expect(restore, 1, &["the WAL is damaged"])?;
    ensure!(desk.json("keys gap.new --count-only")?["count"] == 15);

    // With a token, nothing would keep this member apart from one that got the db alone.
    let (a, b) = ("http://127.0.0.1:1", "http://127.0.0.1:2");
    let restore = format!(
        "etcdsnap restore db-first/member/snap/db --skip-hash-check --name a \
         --initial-advertise-peer-urls {a} --initial-cluster a={a},b={b} --data-dir"
    );
    desk.expect(&format!("{restore} named --initial-cluster-token t"), 2, &["later writes"])?;
    desk.ok(&format!("{restore} derived"))?;
    ensure!(desk.json("keys derived --count-only")?["count"] == 20);
    Ok(())
}

fn etcdutl_backup(dir: &Path) -> Result<()> {
    let mut spec = Spec::cluster(Line::V35, dir, 1)?.remove(0);
    spec.extra = vec!["--backend-batch-interval=1h".into()];
    let (desk, member) = (Desk::new(dir), Member::start(spec.clone())?);
    put(&member, "/in-db", "0")?;
    commit(&desk, &member)?;
    put(&member, "/in-wal", "0")?;
    member.sigkill()?;
    let etcdutl = programs(Line::V35)?.etcdutl.display();
    desk.ok(&format!("mv m0 old; '{etcdutl}' backup --with-v3 --data-dir old --backup-dir m0"))?;

    desk.ok(
        "etcdsnap verify m0; etcdsnap restore m0/member/snap/db --skip-hash-check --data-dir new",
    )?;
    ensure!(desk.ok("etcdsnap keys new")? == "/in-db\n/in-wal\n");
    let diagnosis = desk.json("doctor m0")?;
    ensure!(diagnosis["members"][0]["role"] == "voter", "{diagnosis}");
    let first_command = diagnosis["next"][0]["command"].to_string();
    ensure!(first_command.contains("etcdsnap recover m0"), "{diagnosis}");
    ensure!(!diagnosis.to_string().contains("No acknowledged write is lost"), "{diagnosis}");
    desk.ok("etcdsnap recover m0 --output recovered.db")?;

    spec.extra = vec!["--force-new-cluster".into()];
    let member = Member::start(spec)?;
    put(&member, "/later", "0")?;
    member.sigterm()?;
    require_intact(&desk)
}

fn raised_ttl(dir: &Path) -> Result<()> {
    let mut spec = Spec::cluster(Line::V36, dir, 1)?.remove(0);
    spec.extra = vec!["--election-timeout=10000".into(), "--heartbeat-interval=100".into()];
    let member = Member::start(spec)?;
    let (desk, gateway) = (Desk::new(dir), member.gateway());
    let granted = gateway.call("lease/grant", &json!({"ID": "7", "TTL": "10"}))?;
    ensure!(int(&granted["TTL"])? == 15, "{granted}");
    gateway.call("kv/put", &json!({"key": key(b"/leader"), "value": key(b"one"), "lease": "7"}))?;
    desk.ok(&format!("etcdsnap save --endpoints {} online.db", member.client_url))?;
    member.sigterm()?;

    require_intact(&desk)?;
    desk.ok("cp -a m0 no-db; rm no-db/member/snap/db")?;
    let recovered = desk.json("recover no-db online.db --data-dir recovered")?;
    ensure!(recovered["keys"] == 1, "{recovered}");

    // No setting gives less than the request, or more than 75 seconds.
    let path = dir.join("m0/member/snap/db");
    let intact = fs::read(&path)?;
    for ttl in [9, 76] {
        let mut damaged = intact.clone();
        for (at, _) in intact.windows(4).enumerate().filter(|(_, it)| *it == [0x08, 7, 0x10, 15]) {
            damaged[at + 3] = ttl;
        }
        fs::write(&path, damaged)?;
        desk.expect("etcdsnap verify m0", 1, &["value-changed"])?;
    }
    Ok(())
}
