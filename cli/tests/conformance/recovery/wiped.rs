//! Members lose their data dir or their db, and etcd starts again on what is left.

use std::{
    fs,
    path::Path,
    thread::sleep,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::time::Time;
use rustix::process::Signal;
use serde_json::json;

use super::ward::{Node, Ward, eventually};
use crate::support::{
    gateway::key,
    peers::{Line, Needs},
    server::{Member, Spec, free_url, start_cluster},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    suite.add("wiped::a_cluster_with_a_wiped_voter_is_not_healthy", needs(), wiped_voter);
    suite.add("wiped::the_db_of_a_failed_start_is_no_divergence", needs(), failed_start);
    suite.add("wiped::a_sole_member_is_noticed_and_its_backup_is_kept", needs(), wiped_sole_member);
    suite.add("wiped::a_member_that_panics_is_named_and_replaced", needs(), lost_last_writes);
    suite.add("wiped::an_empty_voter_rejoins_if_the_third_member_runs", needs(), empty_voter);
    for (line, state, is_stopped) in [(Line::V35, "running", false), (Line::V37, "stopped", true)] {
        suite.add(
            format!("wiped::a_{state}_member_that_has_split_off_is_saved_and_rejoins"),
            Needs::lines(&[line]),
            move |dir| split_member(dir, line, is_stopped),
        );
    }
}

pub fn put_keys(member: &Member, prefix: &str, count: usize) -> Result<()> {
    for number in 0..count {
        member
            .gateway()
            .call("kv/put", &json!({ "key": key(format!("{prefix}{number}").as_bytes()) }))?;
    }
    Ok(())
}

fn start_and_fail(spec: Spec) -> Result<()> {
    let mut member = Member::spawn(spec)?;
    for _ in 0..600 {
        if member.has_ended()? {
            return Ok(());
        }
        sleep(Duration::from_millis(100));
    }
    anyhow::bail!("etcd is still running: {}", member.log()?)
}

fn wiped_voter(dir: &Path) -> Result<()> {
    let mut members = start_cluster(Spec::cluster(Line::V36, dir, 3)?)?;
    put_keys(&members[0], "/app/", 10)?;
    let wiped = members.remove(0).sigterm()?;
    fs::remove_dir_all(&wiped.data_dir)?;
    start_and_fail(wiped)?;

    let answer =
        Desk::new(dir).expect("etcdsnap doctor m0 m1 m2 --verbose", 1, &["member add m0"])?;

    ensure!(answer.starts_with("RECOVERABLE: 1 voting member has lost its data"), "{answer}");
    ensure!(
        !answer.contains("stop it first") && !answer.contains("no recovery is required"),
        "{answer}"
    );
    Ok(())
}

/// The files of the member are intact, but its leader knows that it once had more entries.
fn lost_last_writes(dir: &Path) -> Result<()> {
    let mut ward = Ward::new(dir, Line::V36, 3, &[])?;
    ward.nodes[0].stop()?;
    ward.sh("cp -a DATA-DIR DATA-DIR.on-disk")?;
    ward.nodes[0].start()?;
    ward.write("later")?;
    ward.is_well()?;
    ward.nodes[0].stop()?;
    ward.sh("rm -r DATA-DIR; mv DATA-DIR.on-disk DATA-DIR")?;

    let doctor = "etcdsnap doctor DATA-DIR OTHER-DATA-DIRS";
    let down = json!([ward.nodes[0].spec.data_dir]);
    eventually(|| {
        let answer = ward.json(doctor)?;
        ensure!(answer["down"] == down && answer["verdict"] == "healthy", "{answer}");
        Ok(())
    })?;
    ward.follow_also(doctor, &["only if the start fails"])?;

    ensure!(ward.is_well()? == 80);
    Ok(())
}

/// The second member was stopped before the last writes, which only the third one still has.
fn empty_voter(dir: &Path) -> Result<()> {
    let mut ward = Ward::new(dir, Line::V36, 3, &[])?;
    ward.nodes[1].stop()?;
    ward.write("later")?;
    ward.nodes[0].stop()?;
    // The third member must not send its data to the empty one.
    let third = ward.nodes[2].server.take().context("it does not run")?;
    third.signal(Signal::STOP)?;
    fs::remove_dir_all(&ward.nodes[0].spec.data_dir)?;
    ward.nodes[0].start()?;
    eventually(|| {
        let answer = ward.json("etcdsnap doctor DATA-DIR")?;
        ensure!(answer["findings"].to_string().contains("only-bootstrapped"), "{answer}");
        Ok(())
    })?;
    ward.nodes[0].server.take().context("it does not run")?.sigkill()?;
    third.signal(Signal::CONT)?;
    ward.nodes[2].server = Some(third);
    eventually(|| ward.nodes[2].gateway().call("maintenance/status", &json!({})))?;

    ward.follow(&format!("etcdsnap doctor DATA-DIR {}", ward.nodes[1].spec.data_dir.display()))?;

    ensure!(ward.is_well()? == 80);
    Ok(())
}

/// The settings of the wiped member list no other, as on kubeadm's first node.
fn split_member(dir: &Path, line: Line, is_stopped: bool) -> Result<()> {
    let mut ward = Ward::new(dir, line, 3, &[])?;
    let alone = &mut ward.nodes[0];
    alone.stop()?;
    fs::remove_dir_all(&alone.spec.data_dir)?;
    alone.spec.initial_cluster = format!("{}={}", alone.spec.name, alone.spec.peer_url);
    alone.start()?;
    let server = alone.server.as_mut().context("it does not run")?;
    server.wait_until_healthy()?;
    put_keys(server, "only-here", 1)?;
    ward.write("later")?;
    if is_stopped {
        ward.nodes.iter_mut().try_for_each(Node::stop)?;
    }

    ward.follow("etcdsnap doctor DATA-DIR OTHER-DATA-DIRS")?;

    ensure!(ward.is_well()? == 80);
    ward.sh("etcdsnap keys recovered-*.db | grep only-here")
}

fn failed_start(dir: &Path) -> Result<()> {
    let mut specs = Spec::cluster(Line::V36, dir, 2)?;
    specs.iter_mut().for_each(|spec| spec.extra.push("--snapshot-count=10".into()));
    let members = start_cluster(specs.clone())?;
    put_keys(&members[0], "/app/", 25)?;
    sleep(Duration::from_secs(2));
    members.into_iter().try_for_each(Member::sigkill)?;
    fs::remove_file(dir.join("m0/member/snap/db"))?;
    start_and_fail(specs.remove(0))?;

    let desk = Desk::new(dir);
    desk.ok("test -s m0/member/snap/db; etcdsnap recover m0 m1 --output new.db")?;

    ensure!(desk.ok("etcdsnap keys new.db")?.lines().count() == 25);
    Ok(())
}

fn wiped_sole_member(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    let save = |member: &Member| format!("etcdsnap save --endpoints {} last.db", member.client_url);
    let member = Member::start(Spec::single(Line::V36, &dir.join("m1"), &free_url()?))?;
    put_keys(&member, "/app/", 30)?;
    desk.ok(&format!("{} 2> said; test ! -s said; cp last.db good", save(&member)))?;

    let spec = member.sigterm()?;
    fs::remove_dir_all(&spec.data_dir)?;
    let wiped_at = Time::from(SystemTime::now()).seconds();
    let member = Member::start(spec)?;
    let started_at = Time::from(SystemTime::now()).seconds();

    desk.expect(&save(&member), 0, &["[empty-store]", "from 31 to 1"])?;
    desk.ok("cmp good last.kept-r31.db")?;
    desk.expect("etcdsnap verify last.db", 0, &["[empty-store]"])?;

    put_keys(&member, "/defaults/", 2)?;
    member.sigterm()?;
    let answer = desk.ok("etcdsnap doctor m1")?;
    let mut times = (wiped_at..=started_at).map(|second| Time::from_seconds(second).to_string());
    times.find(|time| answer.contains(&format!("bootstrapped at {time}"))).context(answer)?;
    Ok(())
}
