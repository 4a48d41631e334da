//! Who writes: standbys, a lock that is no longer the archive's, and a slow store.
//!
//! The danger: nobody writes, or two do, and the archive lacks an acknowledged write.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{Archiver, caught_up, eventually, put, serve, spans};
use crate::support::{
    fleet::Fleet,
    gateway::text,
    meddler,
    peers::{Line, Needs},
    server::free_url,
    store_servers::Store,
    suite::Suite,
    workdir::Desk,
};

const BUCKET: &str = "s3://bucket/a";

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_tools(&["curl"]);
    let with_s3 = || Needs { stores: true, ..needs() }.and_tools(&["moto_server", "curl"]);
    suite.add("undo::a_standby_has_every_write_after_a_member_is_killed", with_s3(), |dir| {
        let (_store, desk) = Store::s3("moto_server", dir, false)?;
        taken_over(&desk, BUCKET, Fleet::kill)
    });
    suite.add("undo::a_standby_has_every_write_after_a_member_is_removed", needs(), |dir| {
        taken_over(&Desk::new(dir), "a", |fleet, member| {
            let status = fleet.gateway(member).call("maintenance/status", &json!({}))?;
            fleet.remove((member + 1) % 3, &text(&status["header"]["member_id"]))
        })
    });
    suite.add("undo::a_writer_notices_another_lock_file_or_directory", needs(), replaced);
    suite.add("undo::a_slow_store_gets_every_write", with_s3(), slow);
}

fn taken_over(desk: &Desk, dest: &str, lose: fn(&mut Fleet, usize) -> Result<()>) -> Result<()> {
    let (mut fleet, urls) =
        (Fleet::start(Line::V36, &desk.dir, 3, &[])?, [free_url()?, free_url()?, free_url()?]);
    let archivers = (0..3).map(|node| {
        let (endpoint, address) =
            (&fleet.client_urls[node], urls[node].trim_start_matches("http://"));
        let flags = format!("--standby --listen-metrics {address} --metrics-label node={node}");
        Archiver::start(desk, &format!("n{} {dest} --endpoints {endpoint} {flags}", node + 1))
    });
    let archivers = archivers.collect::<Result<Vec<_>>>()?;
    let ask = |node: usize, path| {
        desk.ok(&format!("curl -s --noproxy '*' -w '%{{http_code}}' {}/{path}", urls[node]))
    };
    let writer_beside = |standbys| {
        let roles = [ask(0, "health")?, ask(1, "health")?, ask(2, "health")?];
        ensure!(
            roles.iter().filter(|role| *role == "standby\n200").count() == standbys,
            "{roles:?}"
        );
        roles.iter().position(|role| role == "writer\n200").with_context(|| archivers[0].said())
    };
    let first = eventually(|| writer_beside(2))?;
    let (other, mut written) = ((first + 1) % 3, Vec::new());
    ensure!(
        ask(first, "metrics")?
            .contains(&format!("etcdsnap_archive_writer{{node=\"{first}\"}} 1\n"))
    );
    ensure!(!ask(other, "metrics")?.contains("lag_seconds") && ask(other, "x")?.ends_with("404"));
    let gateway = fleet.gateway(other);
    let mut write = || {
        let key = format!("{:05}", written.len());
        eventually(|| put(&gateway, &key, "")).map(|_| written.push(key))
    };
    (0..20).try_for_each(|_| write())?;
    lose(&mut fleet, first)?;
    eventually(|| {
        write()
            .and_then(|()| ask(first, "health")?.ends_with("503").then_some(()).context("healthy"))
    })?;
    eventually(|| write().and_then(|()| writer_beside(1)))?;
    write()?;
    caught_up(desk, dest)?;
    archivers.into_iter().try_for_each(|archiver| archiver.stop().map(drop))?;
    ensure!(
        desk.ok(&format!("etcdsnap verify {dest} >&2; etcdsnap keys {dest}"))?.lines().eq(&written)
    );
    ensure!(spans(desk, dest)?.len() == 1);
    Ok(())
}

fn replaced(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = serve(Line::V36, &mut desk, &[])?;
    let write =
        |value| put(&member.gateway(), "k", value).and_then(|_| caught_up(&desk, "mount/a"));
    // As with a mount, the name changes its meaning at once.
    let mount = |disk| desk.ok(&format!("mkdir -p {disk}; ln -s {disk} new; mv -T new mount"));
    let words = "data mount/a $E --metrics later/m.prom --listen-metrics 0";
    mount("disk")?;
    let archiver = Archiver::start(&desk, words)?;
    write("first")?;
    archiver.says("at http://127.0.0.1:")?;
    archiver.says("writing the metrics failed")?;
    eventually(|| desk.ok("mkdir -p later; grep -x 'etcdsnap_archive_writer 1' later/m.prom"))?;

    desk.ok("rm mount/a/writer")?;
    archiver.says("lost its lock")?;
    write("cleaned")?;
    desk.expect(&format!("timeout 60 \"$PROGRAM\" archive {words}"), 2, &["another archiver"])?;

    desk.ok("mkdir -p root/a")?;
    mount("root")?;
    archiver.says("the continuous archive is gone")?;
    archiver.stop()?;

    let archiver = Archiver::start(&desk, words)?;
    write("unmounted")?;
    mount("disk")?;
    write("mounted")?;
    archiver.stop()?;
    let values = ["first", "cleaned", "unmounted", "mounted"];
    let history =
        desk.expect("etcdsnap verify disk/a >&2; etcdsnap history disk/a k --values", 0, &values)?;
    ensure!(spans(&desk, "disk/a")?.len() == 1, "{history}");
    Ok(())
}

fn slow(dir: &Path) -> Result<()> {
    let (store, mut desk) = Store::s3("moto_server", dir, false)?;
    let (member, delay) = (serve(Line::V36, &mut desk, &[])?, Arc::new(AtomicU64::new(0)));
    let (seen, mut slow) =
        (Arc::clone(&delay), Desk { dir: dir.into(), variables: desk.variables.clone() });
    let url = meddler::start(&store.url, move |request| {
        request.pass().inspect(|_| std::thread::sleep(Duration::from_millis(seen.load(Relaxed))))
    })?;
    slow.variables.push(("AWS_ENDPOINT_URL", url));
    let archiver = Archiver::start(&slow, &format!("data {BUCKET} $E"))?;
    archiver.says("stored a base")?;
    delay.store(1600, Relaxed);
    for value in 0..60 {
        put(&member.gateway(), "k", &value.to_string())?;
        std::thread::sleep(Duration::from_millis(250));
    }
    caught_up(&desk, BUCKET)?;
    desk.expect(&format!("etcdsnap get {BUCKET} k"), 0, &["k\n59\n"])?;
    delay.store(0, Relaxed);
    archiver.stop().map(drop)
}
