//! Compares what `serve --scratch` keeps in memory with what a real server writes.
//!
//! Guards against a transaction that chooses another branch, a revision that is off by one, and a saved result that no
//! server starts on.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use serde_json::Value;

use crate::support::{
    dataset::{Dataset, loaded, seed},
    facts::latest_hashkv,
    files::{copy_tree, traces},
    fixtures::Fixture,
    ours,
    peers::{self, HashKv, Line, Needs, kube, programs},
    restore_flags::RestoreFlags,
    run::run,
    server::{Member, Spec, free_url},
    serving::{Serving, ask, overhear},
    suite::{Suite, is_long},
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    for line in [Line::V36, Line::V37] {
        suite.add(
            format!("scratch::answers_are_those_of_a_server_of_{}", line.tag()),
            Needs::lines(&[line, Line::V37]),
            move |dir| answers(&*loaded(line)?, dir),
        );
    }
    suite.add(
        "scratch::a_lease_expires_and_a_kill_leaves_no_trace",
        Needs::lines(&[Line::V36]),
        expires,
    );
    suite.add(
        "scratch::an_api_server_repairs_a_store",
        Needs::lines(&[Line::V36]).and_fixtures().and_kube(),
        repairs,
    );
    suite.add(
        "scratch::a_client_that_syncs_never_reaches_the_live_cluster",
        Needs::lines(&[Line::V37]),
        stays,
    );
    suite.add(
        "scratch::large_requests_are_refused_as_by_a_server",
        Needs::lines(&[Line::V37]),
        large,
    );
}

/// The file is a snapshot of a member that still runs.
fn stays(dir: &Path) -> Result<()> {
    let (live, desk) =
        (Member::start(Spec::single(Line::V37, &dir.join("data"), &free_url()?))?, Desk::new(dir));
    desk.ok(&format!("etcdsnap save --endpoints {} --dial-timeout 30s a.db", live.client_url))?;
    desk.expect("etcdsnap members a.db", 0, &[&live.client_url])?;
    let calls = || -> Result<Vec<String>> {
        let metrics = ureq::get(format!("{}/metrics", live.client_url))
            .call()?
            .body_mut()
            .read_to_string()?;
        Ok(metrics
            .lines()
            .filter(|line| line.starts_with("grpc_server_started_total"))
            .map(Into::into)
            .collect())
    };
    let (before, serving) = (calls()?, Serving::start(&dir.join("a.db"), &["--scratch"])?);
    let (url, etcdctl) = (&serving.url, &programs(Line::V37)?.etcdctl);
    let endpoints = desk.ok(&format!("{} {url}", etcdctl.with_file_name("synced").display()))?;
    ensure!(endpoints.trim() == url, "the client now has {endpoints}");
    let etcdctl = format!("{} --endpoints {url}", etcdctl.display());
    desk.ok(&format!("{etcdctl} defrag --cluster || true; {etcdctl} get synced/19 | grep value"))?;
    ensure!(!before.is_empty() && calls()? == before, "the live member got a call");
    Ok(())
}

fn large(dir: &Path) -> Result<()> {
    let (desk, etcdctl) = (Desk::new(dir), &programs(Line::V37)?.etcdctl);
    desk.ok("etcdsnap bench --make a.db --size 1MiB")?;
    for (limit, flags) in [(3 << 19, vec![]), (100_000, vec!["--max-write-bytes=100000"])] {
        let mut spec = Spec::single(Line::V37, &dir.join(limit.to_string()), &free_url()?);
        spec.extra = flags.iter().map(|flag| flag.replace("write", "request")).collect();
        let server = Member::start(spec)?;
        let serving =
            Serving::start(&dir.join("a.db"), &[&["--scratch"], flags.as_slice()].concat())?;
        // A put adds 25 bytes to its value, or 24 if the id of the request is short.
        let puts =
            [limit - 25, limit - 23, limit + 600_000, 5 << 20].map(|bytes| (bytes, "%s", "put k"));
        let transactions =
            [r"\nput k %s\n\n\n", r"\nget %s\n\n\n"].map(|format| (limit, format, "txn"));
        let mut refused = 0;
        for (bytes, format, command) in puts.into_iter().chain(transactions) {
            let error = |url: &str| -> Result<Option<String>> {
                let ran = desk.run(&format!(
                    "printf '{format}' $(head -c {bytes} /dev/zero | tr '\\0' x) | {} --endpoints {url} --max-request-bytes 9000000 --command-timeout 60s {command}",
                    etcdctl.display()
                ))?;
                Ok(ran.stderr_text().lines().last().filter(|_| ran.code != Some(0)).map(Into::into))
            };
            let (ours, theirs) = (error(&serving.url)?, error(&server.client_url)?);
            ensure!(
                ours == theirs,
                "{command} of {bytes} bytes: {ours:?}, and a server says {theirs:?}"
            );
            refused += usize::from(ours.is_some());
        }
        ensure!(refused == 4, "{refused} requests were refused");
    }
    Ok(())
}

/// Sends the same random requests to both. etcdutl restores the result, and a server has the same keys.
fn answers(set: &Dataset, dir: &Path) -> Result<()> {
    let (data, theirs, saved) = (dir.join("data"), dir.join("theirs"), dir.join("saved.db"));
    copy_tree(&set.data_dir, &data)?;
    copy_tree(&set.data_dir, &theirs)?;
    let before = traces(&data)?;
    let server = Member::start(Spec::single(set.line, &theirs, &free_url()?))?;
    let serving = Serving::start(&data, &["--scratch", "--save", &saved.display().to_string()])?;
    let requests = if is_long() { 30_000 } else { 400 };
    let least = set.latest().compact_revision.max(1);
    let ran = run(Command::new(programs(Line::V37)?.etcd.with_file_name("twin"))
        .args(["-seed", &seed().to_string(), "-requests", &requests.to_string()])
        .args(["-least", &least.to_string(), &format!("-3.7={}", set.line == Line::V37)])
        .args([&serving.url, &server.client_url]))?;
    ensure!(ran.code == Some(0), "{ran}");
    let told: Value = serde_json::from_slice(&ran.stdout)?;
    eprintln!("conformance: {requests} requests on {}: {told}", set.line);
    let hash: HashKv = serde_json::from_value(told)?;
    serving.stop(Signal::TERM)?;
    server.sigkill()?;
    ensure!(traces(&data)? == before, "the data dir has changed");
    ensure!(ours::hashkv(&saved, 0, &[])? == hash, "the saved store has another HashKV");
    let flags = RestoreFlags::single(dir.join("restored"), &free_url()?);
    let restored = peers::restore(set.line, &saved, &flags)?;
    ensure!(restored.code == Some(0), "{restored}");
    let member = Member::start(Spec::single(set.line, &flags.data_dir, &flags.advertise))?;
    let found = latest_hashkv(&member, &member.gateway(), false)?;
    ensure!(found == hash, "a server has {found:?} after a restore, wanted {hash:?}");
    Ok(())
}

/// Without ClusterRoles, an API server must write some before it is ready. Then kubectl can write too.
fn repairs(dir: &Path) -> Result<()> {
    let fixture = Fixture::unpack("kube-36", dir)?;
    let data = fixture.root.join("data");
    let [broken, repaired] = ["broken.db", "repaired.db"].map(|name| dir.join(name));
    let serving = Serving::start(&data, &["--scratch", "--save", &broken.display().to_string()])?;
    for kind in ["clusterroles", "clusterrolebindings"] {
        let prefix = format!("/registry/{kind}/");
        let deleted = ask(Line::V36, &serving.url, &["del", &prefix, "--prefix"])?;
        ensure!(deleted.stdout_text().trim().parse::<u32>()? > 10, "{deleted}");
    }
    serving.stop(Signal::INT)?;
    let (apiserver, keys) = (&kube()?.apiserver, fixture.root.join("encryption.json"));
    let mut args = ours::words(&["kube", "up"], &broken, &["--scratch", "--apiserver"]);
    args.extend([apiserver.as_os_str(), "--encryption-config".as_ref(), keys.as_os_str()]);
    args.extend(["--save".as_ref(), repaired.as_os_str()]);
    let (running, line) = Serving::run(&args, &broken)?;
    let config = line.trim().strip_prefix("export KUBECONFIG=").context("no kubeconfig")?;
    let kubectl = |args: &[&str]| -> Result<String> {
        let mut command = Command::new(&kube()?.kubectl);
        let ran = run(command.env("HOME", dir).env("KUBECONFIG", config).args(args))?;
        ensure!(ran.code == Some(0), "{ran}");
        Ok(ran.stdout_text())
    };
    ensure!(kubectl(&["get", "clusterroles"])?.lines().count() > 50, "no new ClusterRoles");
    kubectl(&["create", "namespace", "rescue"])?;
    kubectl(&["delete", "secrets", "--all", "-n", "shop"])?;
    running.stop(Signal::INT)?;
    let shown = |kind: &str| {
        let args = ours::words(&["kube", "get"], &repaired, &[kind, "-A", "-o", "name"]);
        Ok::<_, anyhow::Error>(ours::succeed(&args)?.stdout_text())
    };
    ensure!(shown("namespaces")?.contains("namespace/rescue"), "the namespace is missing");
    ensure!(shown("clusterroles")?.lines().count() > 50, "the ClusterRoles are missing");
    fs::remove_file(repaired)?;
    Ok(())
}

/// A watch sees the deletion. After SIGKILL, the files are as before, and there is no output.
fn expires(dir: &Path) -> Result<()> {
    let (data, saved) = (dir.join("data"), dir.join("saved.db"));
    copy_tree(&loaded(Line::V36)?.data_dir, &data)?;
    let before = traces(&data)?;
    let inside = data.join("member/snap/db").display().to_string();
    ensure!(Serving::start(&data, &["--access-log", &inside]).is_err(), "it logs into its input");
    let serving = Serving::start(
        &data,
        &["--scratch", "--expire-leases", "--save", &saved.display().to_string()],
    )?;
    let granted = ask(Line::V36, &serving.url, &["lease", "grant", "5"])?.stdout_text();
    let lease = granted.split(' ').nth(1).context("no lease")?;
    let put = ask(Line::V36, &serving.url, &["put", "brief", "v", "--lease", lease, "-w", "json"])?;
    let revision = serde_json::from_slice::<Value>(&put.stdout)?["header"]["revision"].to_string();
    let watch = ["watch", "brief", "--rev", &revision];
    let seen = overhear(Line::V36, &serving.url, &watch, Some("DELETE"), &dir.join("watch"))?;
    ensure!(seen.contains("DELETE"), "{seen}");
    drop(serving);
    ensure!(traces(&data)? == before && !saved.exists(), "the kill left traces");
    Ok(())
}
