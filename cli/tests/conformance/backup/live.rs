//! Snapshots of running members, under load and over a bad network.
//!
//! Guards against a backup that lacks an acknowledged write or fails verification, and against losing the previous one.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use rustix::process::Signal;
use serde_json::json;

use crate::support::{
    dataset::seed,
    files::{names, sha256},
    gateway::{Gateway, int, key},
    peers::{Line, Needs, programs},
    proxy::{self, Piece},
    server::{Member, Spec, free_url, start_cluster},
    suite::{Suite, is_long},
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        suite.add(
            format!("live::a_snapshot_of_{}_has_every_acknowledged_write", line.tag()),
            Needs::lines(&[line]),
            move |dir| under_load(line, dir),
        );
    }
    for line in Line::swept(&[Line::V34, Line::V37]) {
        suite.add(
            format!("live::a_bad_network_never_spoils_a_backup_of_{}", line.tag()),
            Needs::lines(&[line]),
            move |dir| bad_network(line, dir),
        );
    }
    suite.add("live::the_healthiest_member_is_asked", Needs::lines(&[Line::V36]), cluster);
    suite.add(
        "live::a_learner_is_named_and_replaces_no_later_backup",
        Needs::lines(&[Line::V36]),
        learner,
    );
}

/// Writes a value of `len` bytes, and returns its revision.
fn put(gateway: &Gateway, number: usize, len: usize) -> Result<i64> {
    let body = json!({"key": key(number.to_string().as_bytes()), "value": key(&vec![b'v'; len])});
    int(&gateway.call("kv/put", &body)?["header"]["revision"])
}

/// Starts a member with this many megabytes.
fn filled(line: Line, dir: &Path, megabytes: usize) -> Result<Member> {
    let member = Member::start(Spec::single(line, &dir.join("data"), &free_url()?))?;
    (0..megabytes).try_for_each(|number| put(&member.gateway(), number, 1 << 20).map(drop))?;
    Ok(member)
}

fn under_load(line: Line, dir: &Path) -> Result<()> {
    let (member, desk) = (filled(line, dir, 3)?, Desk::new(dir));
    let (url, gateway) = (&member.client_url, member.gateway());
    let (acknowledged, is_done) = (AtomicI64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut numbers = (0..).take_while(|_| !is_done.load(SeqCst));
            numbers.try_for_each(|number| {
                put(&gateway, number, 500).map(|at| acknowledged.store(at, SeqCst))
            })
        });
        let saved = ["a.db", "a.zst", "a.db --compact", "a.zst --compact", "a.db"]
            .iter()
            .try_for_each(|out| {
                let before = acknowledged.load(SeqCst);
                let saved = desk.json(&format!("save --endpoints {url} {out}"))?;
                ensure!(
                    int(&saved["revision"])? >= before && saved["memberName"] == "m1",
                    "{saved}"
                );
                desk.ok("etcdsnap verify a.*").map(drop)
            });
        is_done.store(true, SeqCst);
        writer.join().ok().context("the writer panicked")?.and(saved)
    })?;
    let etcdctl = programs(line)?.etcdctl.display();
    desk.ok(&format!(
        "export ETCDCTL_ENDPOINTS={url}; {etcdctl} snapshot save theirs.db; etcdsnap save - > ours.db
        cmp <(etcdsnap keys ours.db -w json) <(etcdsnap keys theirs.db -w json)
        etcdsnap save dry.db --dry-run; test ! -e dry.db"
    ))?;
    member.sigkill()?;
    ensure!(
        desk.json("info a.zst")?["clusterId"] == desk.json("info data")?["clusterId"],
        "another cluster"
    );
    Ok(())
}

fn bad_network(line: Line, dir: &Path) -> Result<()> {
    let (member, desk) = (Arc::new(filled(line, dir, 3)?), Desk::new(dir));
    let (url, out) = (member.client_url.clone(), dir.join("out/a"));
    desk.ok(&format!("mkdir out; etcdsnap save --endpoints {url} out/a"))?;
    // Returns what the program said if it failed.
    let save = |proxy: String, more: &str| {
        let before = sha256(&out)?;
        let ran = desk.run(&format!(
            "etcdsnap save --endpoints {proxy} out/a --command-timeout 30s {more}"
        ))?;
        ensure!(ran.code == Some(0) || ran.code == Some(2) && sha256(&out)? == before, "{ran}");
        ensure!(names(&dir.join("out"))? == ["a"], "files were left behind: {ran}");
        desk.ok("etcdsnap verify out/a")?;
        Ok((ran.code != Some(0)).then(|| ran.stderr_text()))
    };
    let is_late = |piece: &Piece<'_>| piece.is_answer && piece.offset > 1 << 20;
    let was_cut = AtomicBool::new(false);
    let once = proxy::start(&url, move |piece| !is_late(&piece) || was_cut.swap(true, SeqCst))?;
    ensure!(save(once, "")?.is_none(), "no second attempt");
    let was_cut = AtomicBool::new(false);
    let at_once = proxy::start(&url, move |_| was_cut.swap(true, SeqCst))?;
    ensure!(save(at_once, "--dial-timeout 20s")?.is_none(), "no second connection");
    let changing = proxy::start(&url, |piece| {
        piece.bytes.chunks_mut(64).filter(|run| **run == [b'v'; 64]).for_each(|run| run[32] = b'w');
        true
    })?;
    ensure!(
        save(changing, "")?.is_some_and(|said| said.contains("SHA-256")),
        "changed values were saved"
    );
    for round in 0..if is_long() { 40 } else { 4 } {
        let rng = Mutex::new(Rng::with_seed(seed() + round));
        let random = proxy::start(&url, move |piece| {
            let Ok(mut rng) = rng.lock() else { return false };
            match rng.u32(..200) {
                0 => return false,
                1 => piece.bytes[rng.usize(..piece.bytes.len())] ^= rng.u8(1..),
                2..5 => std::thread::sleep(Duration::from_millis(rng.u64(..100))),
                _ => {}
            }
            true
        })?;
        save(random, if round % 2 == 0 { "--compress" } else { "" })?;
    }
    // The snapshot must be larger than the buffers of the connection.
    (0..20).try_for_each(|number| put(&member.gateway(), number, 1 << 20).map(drop))?;
    let victim = Arc::downgrade(&member);
    let killing = proxy::start(&url, move |piece| {
        !is_late(&piece)
            || victim.upgrade().is_some_and(|member| member.signal(Signal::KILL).is_ok())
    })?;
    ensure!(
        save(killing, "")?.is_some_and(|said| said.contains("3 attempts")),
        "the kill went unnoticed"
    );
    Ok(())
}

fn cluster(dir: &Path) -> Result<()> {
    let (mut members, desk) = (start_cluster(Spec::cluster(Line::V36, dir, 3)?)?, Desk::new(dir));
    let all = members.iter().map(|member| member.client_url.as_str()).collect::<Vec<_>>().join(",");
    desk.expect(&format!("etcdsnap save --endpoints {all} a.db"), 2, &["--any"])?;
    let any = format!("save --endpoints {all} --any a.db");
    let saved = desk.json(&any)?;
    ensure!(saved["leader"] == saved["memberId"], "{saved}");
    members.sort_by_key(|member| saved["endpoint"] == member.client_url);
    let revision = put(&members[2].gateway(), 0, 1)?;
    let of_follower =
        desk.json(&format!("save --dial-timeout 20s --endpoints {} a.db", members[0].client_url))?;
    ensure!(of_follower["leaderRevision"] == revision, "{of_follower}");
    members.drain(1..).try_for_each(Member::sigkill)?;
    desk.expect(&format!("etcdsnap {any}"), 0, &["sender-behind", "cannot connect"]).map(drop)
}

fn learner(dir: &Path) -> Result<()> {
    let (first_url, second_url, desk) = (free_url()?, free_url()?, Desk::new(dir));
    let leader = Member::start(Spec::single(Line::V36, &dir.join("m1"), &first_url))?;
    let added = json!({"peerURLs": [second_url], "isLearner": true});
    leader.gateway().call("cluster/member/add", &added)?;
    let mut second = Spec::single(Line::V36, &dir.join("m2"), &second_url);
    second.name = "m2".into();
    second.initial_cluster = format!("m1={first_url},m2={second_url}");
    second.extra = vec!["--initial-cluster-state=existing".into()];
    let learner = Member::spawn(second)?;
    let save = format!("etcdsnap save a.db --dial-timeout 60s --endpoints {}", learner.client_url);
    desk.expect(&save, 0, &["is a learner"])?;
    desk.ok("etcdsnap bench --make later.db --size 1MiB; cp later.db a.db")?;
    desk.expect(&save, 2, &["later revision"])?;
    desk.ok(&format!("cmp a.db later.db; etcdsnap save a.db --endpoints {}", leader.client_url))
        .map(drop)
}
