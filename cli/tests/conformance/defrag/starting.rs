//! Starts a real etcd while `defrag` is paused at one of its system calls.
//!
//! Guards against an etcd that serves a file which is no longer its db, and so loses its writes at the next restart.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::json;

use super::stopped::{DEFRAG, StoppedMember};
use crate::support::{
    gateway::key,
    machine::Ability,
    peers::{Line, Needs},
    server::Member,
    suite::Suite,
    tracer::{CHANGES, Fault, Traced, Tracer},
};

pub fn trials(suite: &mut Suite) {
    let needs = |line| Needs::lines(&[line]).and_abilities(&[Ability::Tracing]);
    for line in Line::swept(&[Line::V36]) {
        let name = format!("defrag::{}_can_start_at_any_call", line.tag());
        suite.add(name, needs(line), move |dir| start_at_each_call(line, dir));
    }
    for line in Line::ALL {
        let name = format!("defrag::{}_does_not_serve_a_copy_that_was_taken_back", line.tag());
        suite.add(name, needs(line), move |dir| start_before_swap_back(line, dir));
    }
    let name = "defrag::a_start_and_a_kill_during_the_swap_lose_no_write";
    suite.add(name, needs(Line::V36), start_and_kill);
}

fn tracer(member: &StoppedMember) -> Result<Tracer> {
    let mut tracer = Tracer::new(&member.desk.dir)?;
    tracer.scope = "out";
    Ok(tracer)
}

/// Runs `defrag` without a fault, and returns the kind and the file name of each call that changes or syncs a file.
fn list_calls(member: &StoppedMember) -> Result<Vec<String>> {
    let ran = tracer(member)?.run(DEFRAG, Fault { kinds: CHANGES, effect: "" }, 0)?;
    ensure!(ran.code == 0, "without a fault: {}", ran.said);
    let calls = ran.calls.iter().filter(|call| call.counts);
    let name = |path: &Path| path.file_name().unwrap_or_default().display().to_string();
    Ok(calls.map(|call| format!("{} {}", call.kind, name(&call.path))).collect())
}

/// The number of the call that renames the copy over the db.
fn swap_call(member: &StoppedMember) -> Result<usize> {
    let calls = list_calls(member)?;
    Ok(calls.iter().position(|call| call == "rename db").context("no rename")? + 1)
}

fn wait_until(what: &str, mut condition: impl FnMut() -> bool) -> Result<()> {
    let start = Instant::now();
    while !condition() {
        ensure!(start.elapsed() < Duration::from_secs(60), "timed out until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// Runs `defrag`, and `meanwhile` just before its `nth` call.
fn run_paused<T>(
    member: &StoppedMember,
    effect: &'static str,
    nth: usize,
    meanwhile: impl FnOnce() -> Result<T>,
) -> Result<(Traced, T)> {
    let (tracer, marker) = (tracer(member)?, member.desk.dir.join("../paused"));
    std::thread::scope(|scope| {
        let run = scope.spawn(|| tracer.run(DEFRAG, Fault { kinds: CHANGES, effect }, nth));
        let result = wait_until("the pause", || marker.exists()).and_then(|()| meanwhile());
        fs::remove_file(&marker)?;
        Ok((run.join().map_err(|_| anyhow!("the tracer has panicked"))??, result?))
    })
}

/// Starts etcd, and returns once it has opened its db.
fn spawn_etcd(member: &StoppedMember) -> Result<Member> {
    let (etcd, db) = (Member::spawn(member.spec.clone())?, member.db());
    wait_until("etcd opens its db", || {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", etcd.process_id()));
        let mut descriptors = descriptors.into_iter().flatten().flatten();
        descriptors.any(|fd| fs::read_link(fd.path()).is_ok_and(|path| path == db))
    })?;
    Ok(etcd)
}

/// Writes the key `name`, and stops etcd.
fn write_and_stop(mut etcd: Member, name: &str) -> Result<()> {
    etcd.wait_until_healthy()?;
    etcd.gateway().call("kv/put", &json!({"key": key(name.as_bytes())}))?;
    etcd.sigterm().map(drop)
}

/// Checks the db file alone, because the WAL would hide a lost write for some time.
fn ensure_in_db(member: &StoppedMember, name: &str) -> Result<()> {
    let db = "out/data/member/snap/db";
    member.desk.expect(&format!("etcdsnap verify {db}; etcdsnap keys {db}"), 0, &[name]).map(drop)
}

fn start_at_each_call(line: Line, dir: &Path) -> Result<()> {
    let member = StoppedMember::new(line, dir)?;
    let mut codes = BTreeSet::new();
    for (place, call) in list_calls(&member)?.iter().enumerate() {
        let name = format!("before-call-{place}.");
        let (ran, etcd) = run_paused(&member, "pause", place + 1, || spawn_etcd(&member))?;
        let context = || format!("before {call}, exit code {}: {}", ran.code, ran.said);
        let is_refused = ran.code == 2 && ran.said.contains("another process");
        ensure!(ran.code == 0 || is_refused, context());
        write_and_stop(etcd, &name).with_context(context)?;
        ensure_in_db(&member, &name).with_context(context)?;
        member.ensure_no_leftovers().with_context(context)?;
        codes.insert(ran.code);
    }
    ensure!(codes.len() == 2, "the exit code was always {codes:?}");
    Ok(())
}

/// etcd opens the copy after the swap, which is then undone because another process has the old file open.
fn start_before_swap_back(line: Line, dir: &Path) -> Result<()> {
    let member = StoppedMember::new(line, dir)?;
    let (ran, (_reader, mut etcd)) = run_paused(&member, "pause", swap_call(&member)? + 1, || {
        Ok((File::open(member.snap_dir().join("db.before-defrag"))?, spawn_etcd(&member)?))
    })?;
    ensure!(ran.code == 2 && ran.said.contains("not changed"), "{}", ran.said);
    ensure!(etcd.wait_until_healthy().is_err() && etcd.has_ended()?, "etcd serves the copy");
    write_and_stop(Member::spawn(member.spec.clone())?, "afterwards")?;
    ensure_in_db(&member, "afterwards")?;
    member.ensure_no_leftovers()
}

/// etcd opens the old file just before the swap, and `defrag` is killed before it can undo that.
fn start_and_kill(dir: &Path) -> Result<()> {
    let member = StoppedMember::new(Line::V36, dir)?;
    let (_, mut etcd) =
        run_paused(&member, "pause-and-kill", swap_call(&member)?, || spawn_etcd(&member))?;
    etcd.wait_until_healthy()?;
    member.desk.expect(&format!("etcdsnap {DEFRAG}"), 2, &["Stop etcd first"])?;
    write_and_stop(etcd, "in-the-old-file")?;
    let said = member.desk.run(&format!("etcdsnap {DEFRAG}"))?;
    ensure!(said.code == Some(2), "{said}");
    let stderr = said.stderr_text();
    let (_, advice) = stderr.split_once("while etcd is stopped: ").context(stderr.clone())?;
    member.desk.ok(advice)?;
    member.desk.json(DEFRAG)?;
    ensure_in_db(&member, "in-the-old-file")?;
    write_and_stop(Member::spawn(member.spec.clone())?, "afterwards")
}
