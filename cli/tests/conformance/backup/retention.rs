//! The nightly job beside real members. Guards against a worse backup that displaces a better one, and against runs that fail each other.

use std::{fs, path::Path, time::SystemTime};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    support::{
        files::names,
        fleet::Fleet,
        gateway::{Gateway, id, key},
        markdown::repository,
        peers::{Line, Needs},
        store_servers::{Store, s3_servers},
        suite::Suite,
        workdir::Desk,
    },
    undo::eventually,
};

const KEEP: &str = "--keep-daily=7 --keep-weekly=4";
const ENCRYPT: &str = "--encrypt age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    suite.add("retention::a_cut_off_member_fails_its_run_and_displaces_nothing", needs(), cut_off);
    suite.add("retention::a_corrupt_member_is_neither_fresh_nor_preferred", needs(), corrupt);
    suite.add("retention::the_backup_before_an_empty_start_stays", needs(), empty_start);
    suite.add("retention::a_second_run_keeps_the_backup_of_the_night", needs(), second_run);
    suite.add("retention::three_nodes_save_to_one_folder_at_once", needs(), at_once);
    for (server, needs) in s3_servers() {
        let name = format!("retention::three_nodes_prune_pairs_in_{server}");
        suite.add(&name, needs.and_lines(&[Line::V36]), move |dir| in_bucket(server, dir));
    }
}

fn start(dir: &Path, size: usize) -> Result<(Fleet, Desk)> {
    fs::create_dir(dir.join("shelf"))?;
    Ok((Fleet::start(Line::V36, dir, size, &[])?, Desk::new(dir)))
}

fn fill(gateway: &Gateway, keys: usize) -> Result<()> {
    (0..keys).try_for_each(|n| {
        gateway.call("kv/put", &json!({"key": key(format!("/{n}").as_bytes())})).map(drop)
    })
}

/// Waits until the member has applied every write.
fn catch_up(gateway: &Gateway) -> Result<()> {
    eventually(|| gateway.call("kv/range", &json!({"key": key(b"/")}))).map(drop)
}

/// The last 02:00 UTC that is some minutes ago.
fn last_night() -> Result<u64> {
    Ok((SystemTime::UNIX_EPOCH.elapsed()?.as_secs() - 7300) / 86_400 * 86_400 + 7200)
}

fn save(fleet: &Fleet, member: usize, time: u64, words: &str) -> String {
    let url = &fleet.client_urls[member];
    format!("etcdsnap save --endpoints {url} --dial-timeout 20s --created {time} {words}")
}

/// The revisions of the backups without a mark, the oldest first.
fn revisions(dir: &Path) -> Result<Vec<u64>> {
    let revision = |name: &String| name.split_once("-r")?.1.split_once(".db")?.0.parse().ok();
    Ok(names(&dir.join("shelf"))?.iter().filter_map(revision).collect())
}

fn cut_off(dir: &Path) -> Result<()> {
    let ((mut fleet, desk), night) = (start(dir, 3)?, last_night()?);
    fill(&fleet.gateway(0), 20)?;
    catch_up(&fleet.gateway(2))?;
    fleet.kill(2)?;
    catch_up(&fleet.gateway(0))?;
    let words = format!("shelf/ {KEEP} --metrics m.prom");
    for days in (0..13).rev() {
        fill(&fleet.gateway(0), 5)?;
        desk.ok(&save(&fleet, 0, night - days * 86_400, &words))?;
    }
    let (healthy, success) = (revisions(dir)?, desk.ok("grep last_success m.prom")?);
    ensure!(healthy.ends_with(&[56, 61, 66, 71, 76, 81, 86]), "{healthy:?}");

    // A member only serves once it has had a leader, so this one loses its peers instead of starting alone.
    fleet.kill(1)?;
    eventually(|| {
        let status = fleet.gateway(0).call("maintenance/status", &json!({}))?;
        ensure!(id(&status["leader"])? == 0);
        Ok(())
    })?;
    for days in (0..13).rev() {
        desk.expect(&save(&fleet, 0, night - days * 86_400 + 5, &words), 2, &["without a leader"])?;
    }
    desk.expect("cat m.prom", 0, &["etcdsnap_save_success 0", &success])?;
    desk.ok(&save(&fleet, 0, night, "file.db"))?;
    desk.expect(&format!("etcdsnap prune shelf {KEEP}"), 0, &["removed: 0", "without a leader"])?;
    ensure!(revisions(dir)? == healthy);
    desk.expect(
        "etcdsnap verify shelf --max-age 26h | tail -1",
        0,
        &["-r86.db.zst is the newest"],
    )?;
    desk.expect("rm shelf/*-r8[16].db.zst; etcdsnap verify shelf --max-age 26h", 1, &["STALE"])?;
    fleet.start_again(&[1])?;
    catch_up(&fleet.gateway(1))?;
    desk.ok(&save(&fleet, 1, night + 9, &words))?;
    desk.expect("cat m.prom", 0, &["uncounted_backups 13", "revision_falls 0"]).map(drop)
}

fn corrupt(dir: &Path) -> Result<()> {
    let ((mut fleet, desk), night) = (start(dir, 1)?, last_night()?);
    let gateway = fleet.gateway(0);
    let alarm = |member| {
        let request = json!({"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": member});
        gateway.call("maintenance/alarm", &request)
    };
    fill(&gateway, 4)?;
    desk.ok(&save(&fleet, 0, night - 2 * 86_400, "shelf/"))?;
    fill(&gateway, 4)?;
    alarm(json!("7"))?;
    desk.ok(&format!("mkdir other; {}", save(&fleet, 0, night, "other/")))?;
    alarm(gateway.call("maintenance/status", &json!({}))?["header"]["member_id"].clone())?;
    desk.expect(&save(&fleet, 0, night, "shelf/ --keep-last 1"), 1, &["-r9.corrupt.db.zst"])?;
    desk.expect(&save(&fleet, 0, night, "file.db"), 1, &["CORRUPT alarm"])?;
    fleet.kill(0)?;
    desk.expect("etcdsnap save n1 shelf/ --keep-last 1", 1, &["-r9.corrupt.db.zst"])?;
    ensure!(revisions(dir)? == [5]);
    desk.expect("etcdsnap verify shelf --max-age 26h", 1, &["STALE"])?;
    desk.expect("etcdsnap doctor shelf -w json", 1, &["-r5.db.zst from the 3 backups"]).map(drop)
}

fn empty_start(dir: &Path) -> Result<()> {
    let ((mut fleet, desk), night) = (start(dir, 1)?, last_night()?);
    let words = format!("shelf/ {KEEP} {ENCRYPT} --metrics m.prom -q; cat m.prom");
    fill(&fleet.gateway(0), 100)?;
    for days in [31, 30] {
        desk.expect(&save(&fleet, 0, night - days * 86_400, &words), 0, &["revision_falls 0"])?;
    }
    let last = names(&dir.join("shelf"))?.remove(1);
    fleet.kill(0)?;
    fs::remove_dir_all(dir.join("n1"))?;
    fleet.start_again(&[0])?;
    for days in (0..30).rev() {
        fill(&fleet.gateway(0), 4)?;
        let told = ["backwards from 101 to 5", &format!("{last} is kept"), "revision_falls 1"];
        desk.expect(&save(&fleet, 0, night - days * 86_400, &words), 0, &told)?;
    }
    ensure!(revisions(dir)?.starts_with(&[101, 5]) && revisions(dir)?.ends_with(&[121]));
    fs::remove_file(dir.join("shelf").join(last))?;
    desk.expect(&save(&fleet, 0, night + 9, &words), 0, &["revision_falls 0"])?;
    ensure!(!revisions(dir)?.contains(&5));
    Ok(())
}

fn second_run(dir: &Path) -> Result<()> {
    let keep = ["--keep-within=3d", "--keep-daily=7", "--keep-weekly=4"];
    for file in ["nightly/cronjob.yaml", "bucket/save.yaml", "systemd/etcdsnap-backup.service"] {
        let job = fs::read_to_string(repository().join("cli/dist/deploy").join(file))?;
        ensure!(keep.iter().all(|flag| job.contains(flag)), "{file} has another policy");
    }
    let ((fleet, desk), night) = (start(dir, 1)?, last_night()?);
    let words = format!("shelf/ {}", keep.join(" "));
    fill(&fleet.gateway(0), 100)?;
    for days in [3, 2, 1] {
        fill(&fleet.gateway(0), 1)?;
        desk.ok(&save(&fleet, 0, night - days * 86_400, &words))?;
    }
    fleet.gateway(0).call("kv/deleterange", &json!({"key": key(b"/"), "range_end": key(b"0")}))?;
    desk.expect(&save(&fleet, 0, night - 16 * 3600, &words), 0, &["keys:       0\n"])?;
    ensure!(revisions(dir)? == [102, 103, 104, 105]);
    Ok(())
}

/// After one write, three runs begin in the same second. None may fail or warn about the folder.
fn race(fleet: &Fleet, desk: &Desk, time: u64, words: &str) -> Result<()> {
    fill(&fleet.gateway(0), 1)?;
    let runs =
        (0..3).map(|n| format!("{} & p{n}=$!; ", save(fleet, n % fleet.specs.len(), time, words)));
    let ran = desk.run(&(String::from_iter(runs) + "wait $p0; wait $p1; wait $p2"))?;
    ensure!(ran.code == Some(0) && !ran.stderr_text().contains("is kept"), "{ran}");
    Ok(())
}

fn at_once(dir: &Path) -> Result<()> {
    let ((fleet, desk), night) = (start(dir, 3)?, last_night()?);
    desk.ok(&save(&fleet, 0, night - 40 * 86_400, "shelf/"))?;
    desk.ok("cd shelf; old=$(ls); mv $old $old.tmp-1; touch -d '40 days ago' $old.tmp-1 other.tmp-2; touch $old.tmp-3")?;
    for days in (0..15).rev() {
        race(&fleet, &desk, night - days * 86_400, &format!("shelf/ {KEEP}"))?;
    }
    desk.ok("rm shelf/*.tmp-2 shelf/*.tmp-3; [ ! -e shelf/*.tmp-1 ]; etcdsnap verify shelf --max-age 26h")?;
    let left = revisions(dir)?;
    ensure!(left.len() <= 13 && (10..=16).all(|it| left.contains(&it)), "{left:?}");
    Ok(())
}

fn in_bucket(server: &str, dir: &Path) -> Result<()> {
    let ((store, desk), night) = (Store::s3(server, dir, false)?, last_night()?);
    let (fleet, _) = start(dir, 1)?;
    let words = format!("s3://bucket/own/ --keep-daily 2 {ENCRYPT}");
    for days in (0..4).rev() {
        fill(&fleet.gateway(0), 1)?;
        let time = night - days * 86_400;
        let said = desk.ok(&format!(
            "{} | sed -n 's|Snapshot saved at s3://||p'",
            save(&fleet, 0, time, &words)
        ))?;
        let tar = store.curl(&format!("{}.node.tar.zst.age", said.trim()));
        desk.ok(&format!("echo keys > tar; {tar} -T tar"))?;
        race(&fleet, &desk, time + 9, &words)?;
    }
    let kept = [
        "-r6.db.zst.age<",
        "-r6.db.zst.age.node",
        "-r7.db",
        "-r8.db.zst.age<",
        "-r8.db.zst.age.node",
        "-r9.db",
    ];
    let listed = desk.expect(&store.curl("bucket"), 0, &kept)?;
    ensure!((2..6).all(|old| !listed.contains(&format!("-r{old}.db"))), "{listed}");
    Ok(())
}
