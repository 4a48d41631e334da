//! Kills the archiver at each change of a file, and lets a store fail. No moment that `info` has promised may be lost.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{Archiver, caught_up, eventually, now, put, serve, spans};
use crate::faults::real_disks::Namespace;
use crate::support::{
    gateway::{int, text},
    machine::Ability,
    meddler,
    peers::{Line, Needs},
    server::free_url,
    store_servers::Store,
    suite::{Suite, is_long},
    tracer::{CHANGES, Fault, Tracer},
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    suite.add(
        "undo::a_kill_at_any_step_loses_no_moment",
        needs().and_abilities(&[Ability::Tracing]),
        killed,
    );
    suite.add(
        "undo::a_full_disk_loses_no_moment",
        needs().and_abilities(&[Ability::Mounting]),
        full,
    );
    let with = |tools| Needs { stores: true, ..needs() }.and_tools(tools);
    suite.add("undo::azure_has_one_writer", with(&["azurite", "curl", "openssl"]), azure);
    let needs = with(&["moto_server", "curl"]);
    suite.add("undo::an_archiver_that_is_denied_at_its_start_fails", needs.clone(), denied);
    suite.add("undo::an_archiver_that_stores_nothing_is_not_healthy", needs.clone(), unproductive);
    suite.add("undo::a_failing_store_loses_no_moment_and_has_one_writer", needs, store);
}

fn killed(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(&dir.join("work"));
    std::fs::create_dir_all(desk.dir.join("tmp"))?;
    let member = serve(Line::V36, &mut desk, &[])?;
    let archiver = Archiver::start(&desk, "data start $E")?;
    for _ in 0..4 {
        put(&member.gateway(), "k", "")?;
        caught_up(&desk, "start")?;
    }
    archiver.stop()?;
    let mut tracer = Tracer::new(&desk.dir)?;
    tracer.scope = "a";
    let promised = spans(&desk, "start")?.pop().context("a span")?;
    let history =
        |dest| desk.ok(&format!("etcdsnap history {dest} k --to {}", promised["lastIndex"]));
    let revision = put(&member.gateway(), "k", "")?;
    for nth in (1..=48).step_by(if is_long() { 1 } else { 11 }) {
        for keep in ["1h", "10ms"] {
            // From this state, the archiver stores a piece and a base, merges, and removes.
            desk.ok("rm -rf a; cp -r start a; touch a/writer")?;
            let words = format!(
                "archive data a --endpoints {} --interval 100ms --base-every 10ms --keep {keep}",
                member.client_url
            );
            let traced = tracer.run(&words, Fault { kinds: CHANGES, effect: "kill" }, nth)?;
            ensure!(traced.code == 137, "{}", traced.said);
            desk.ok("etcdsnap verify a")?;
            let left = spans(&desk, "a")?;
            ensure!(
                left.len() == 1 && text(&left[0]["to"]) >= text(&promised["to"]),
                "call {nth}: {left:?}"
            );
            ensure!(keep != "1h" || history("a")? == history("start")?, "call {nth}");
            let archiver = Archiver::start(&desk, "data a $E --interval 100ms")?;
            caught_up(&desk, "a")?;
            archiver.stop()?;
            ensure!(
                spans(&desk, "a")?.len() == 1
                    && int(&desk.json("status a")?["revision"])? == revision
            );
        }
    }
    Ok(())
}

fn store(dir: &Path) -> Result<()> {
    let (store, mut desk) = Store::s3("moto_server", dir, false)?;
    let member = serve(Line::V36, &mut desk, &[])?;
    let through = |url: String| Desk {
        dir: dir.to_owned(),
        variables: [desk.variables.clone(), vec![("AWS_ENDPOINT_URL", url)]].concat(),
    };
    let plain = meddler::start(&store.url, |request| match request.has("if-none-match") {
        true => request.refuse(501, "NotImplemented", ""),
        false => request.pass(),
    })?;
    let careless = meddler::start(&store.url, |request| request.without("if-none-match").pass())?;
    for url in [plain, careless] {
        let line = "timeout 60 \"$PROGRAM\" archive data s3://bucket/a $E";
        through(url).expect(line, 2, &["cannot lock out a second writer"])?;
    }

    let (count, is_full) = (AtomicUsize::new(0), Arc::new(AtomicBool::new(false)));
    let seen_full = Arc::clone(&is_full);
    let failing =
        meddler::start(&store.url, move |request| match count.fetch_add(1, Relaxed) % 14 {
            _ if seen_full.load(Relaxed) && request.creates() => {
                request.refuse(403, "QuotaExceeded", "")
            }
            3 => request.refuse(503, "SlowDown", ""),
            // The store has done it, but the answer is lost.
            10 => request.pass().and_then(|_| request.refuse(500, "InternalError", "")),
            _ => request.pass(),
        })?;
    let (failing, words) =
        (through(failing), "data s3://bucket/a $E --interval 500ms --base-every 3s");
    let archiver = Archiver::start(&failing, words)?;
    caught_up(&desk, "s3://bucket/a")?;
    let write = || {
        (0..5).try_for_each(|_| {
            put(&member.gateway(), "k", "").map(|_| std::thread::sleep(Duration::from_millis(200)))
        })
    };
    write()?;
    desk.expect(&format!("timeout 60 \"$PROGRAM\" archive {words}"), 2, &["another archiver"])?;
    is_full.store(true, Relaxed);
    write()?;
    archiver.says("QuotaExceeded")?;
    is_full.store(false, Relaxed);
    archiver.says("its HashKV matches the member's")?;
    drop(archiver);
    let archiver = Archiver::start(&failing, words)?;
    archiver.says("continuing")?;
    write()?;
    archiver.stop()?;
    ensure!(
        desk.ok("etcdsnap verify s3://bucket/a >&2; etcdsnap history s3://bucket/a k")?
            .lines()
            .count()
            == 15
    );
    Ok(())
}

/// Returns a desk whose store answers with `status` if a file is created and `is_refused` accepts
/// the request line.
fn refusing(
    (store, desk): (&Store, &Desk),
    status: u16,
    is_refused: impl Fn(&str) -> bool + Send + Sync + 'static,
) -> Result<Desk> {
    let url = meddler::start(&store.url, move |request| {
        match request.creates() && is_refused(&request.line) {
            true => request.refuse(status, "Refused", ""),
            false => request.pass(),
        }
    })?;
    let variables = [desk.variables.clone(), vec![("AWS_ENDPOINT_URL", url)]].concat();
    Ok(Desk { dir: desk.dir.clone(), variables })
}

fn denied(dir: &Path) -> Result<()> {
    let (store, mut desk) = Store::s3("moto_server", dir, false)?;
    let member = serve(Line::V36, &mut desk, &[])?;
    let archive = "timeout 60 \"$PROGRAM\" archive data";
    let no_pieces = refusing((&store, &desk), 403, |line| !line.contains("/writer-"))?;
    no_pieces.expect(
        &format!("{archive} s3://bucket/a $E"),
        2,
        &["storing the WAL failed", "403"],
    )?;
    let no_bases = refusing((&store, &desk), 403, |line| line.contains("/base-"))?;
    no_bases.expect(
        &format!("{archive} s3://bucket/b $E"),
        2,
        &["making a base snapshot failed"],
    )?;
    let read_only = refusing((&store, &desk), 403, |_| true)?;
    let standby = format!("{archive} s3://bucket/c $E --standby");
    read_only.expect(&standby, 2, &["taking the lock failed"])?;

    // An archive that exists waits for a member that is down, but not for one that refuses the user.
    let archiver = Archiver::start(&desk, "data a $E")?;
    archiver.says("stored a base")?;
    archiver.stop()?;
    for (path, request) in [
        ("auth/user/add", json!({"name": "root", "password": "right"})),
        ("auth/role/add", json!({"name": "root"})),
        ("auth/user/grant", json!({"user": "root", "role": "root"})),
        ("auth/enable", json!({})),
    ] {
        member.gateway().call(path, &request)?;
    }
    for (user, why) in [("", "--user"), ("--user root:wrong", "invalid user ID or password")] {
        desk.expect(&format!("{archive} a $E {user}"), 2, &["asking the member failed", why])?;
    }
    Ok(())
}

fn unproductive(dir: &Path) -> Result<()> {
    let (store, mut desk) = Store::s3("moto_server", dir, false)?;
    let _member = serve(Line::V36, &mut desk, &[])?;
    let archiver = Archiver::start(&desk, "data s3://bucket/a $E")?;
    archiver.says("stored a base")?;
    archiver.stop()?;

    let (is_failing, url) = (Arc::new(AtomicBool::new(true)), free_url()?);
    let seen_failing = Arc::clone(&is_failing);
    let failing = refusing((&store, &desk), 400, move |line| {
        seen_failing.load(Relaxed) && !line.contains("/writer-")
    })?;
    let address = url.trim_start_matches("http://");
    let archiver =
        Archiver::start(&failing, &format!("data s3://bucket/a $E --listen-metrics {address}"))?;
    let health_says = |words: &str| {
        let curl = format!("curl -s --noproxy '*' -w '%{{http_code}}' {url}/health");
        eventually(|| desk.expect(&curl, 0, &[words]).map(drop))
    };
    archiver.says("storing the WAL failed and will be retried")?;
    health_says("has not stored anything")?;
    ensure!(!archiver.said().contains("works again"), "{}", archiver.said());

    is_failing.store(false, Relaxed);
    archiver.says("storing the WAL works again")?;
    health_says("writer\n200")?;
    archiver.stop().map(drop)
}

fn full(dir: &Path) -> Result<()> {
    let (mut desk, namespace) = (Desk::new(dir), Namespace::new(dir)?);
    let member = serve(Line::V36, &mut desk, &[])?;
    namespace.ok("mkdir out; mount -t tmpfs -o size=4m none out")?;
    let archiver =
        Archiver::start_with(&namespace.launcher, &desk, "data out/a $E --interval 100ms")?;
    archiver.says("stored a base")?;
    namespace.ok("! yes > out/ballast")?;
    put(&member.gateway(), "k", "unsent")?;
    archiver.says("will be retried")?;
    put(&member.gateway(), "k", "early")?;
    std::thread::sleep(Duration::from_secs(3));
    let between = now();
    put(&member.gateway(), "k", "late")?;
    namespace.ok("rm out/ballast")?;
    archiver.stop()?;
    namespace.ok("cp -r out/a a")?;
    let get = "etcdsnap get a k --print-value-only";
    let values = desk.ok(&format!("etcdsnap verify a >&2; {get} --before {between}; {get}"))?;
    ensure!(values == "early\nlate\n" && spans(&desk, "a")?.len() == 1, "{values}");
    Ok(())
}

fn azure(dir: &Path) -> Result<()> {
    let (_store, mut desk) = Store::azure(dir, "YSBrZXkgb2YgYSB0ZXN0")?;
    let (member, words) = (serve(Line::V36, &mut desk, &[])?, "data az://bucket/a $E");
    let archiver = Archiver::start(&desk, words)?;
    archiver.says("stored a base")?;
    desk.expect(&format!("timeout 60 \"$PROGRAM\" archive {words}"), 2, &["another archiver"])?;
    put(&member.gateway(), "k", "in-azure")?;
    archiver.stop()?;
    desk.expect("etcdsnap verify az://bucket/a; etcdsnap get az://bucket/a k", 0, &["in-azure"])
        .map(drop)
}
