//! Compares the times of revisions with real clocks.
//!
//! Guards against bounds that look certain but are wrong. The real times come from the clocks of writers and
//! watchers, and from the servers' logs.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::time::Time;
use serde_json::{Value, json};

use crate::support::{
    api_server::Cluster,
    gateway::{Gateway, int, key, list},
    ours,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
};

/// Maximum delay before a server logs its start on a busy machine.
const LATE: Duration = Duration::from_secs(1);

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        suite.add(
            format!("clock::{}_wrote_when_the_file_says", line.tag()),
            Needs::lines(&[line]),
            move |dir| two_runs(line, dir),
        );
    }
    suite.add(
        "clock::a_real_control_plane_wrote_when_the_file_says",
        Needs::lines(&[Line::V36]).and_kube(),
        kubernetes,
    );
}

fn now() -> Time {
    SystemTime::now().into()
}

/// Returns the bound `name` of a revision's time.
fn end(change: &Value, name: &str) -> Result<Option<Time>> {
    let Some(text) = change[name].as_str() else { return Ok(None) };
    Time::parse(text).map(Some).with_context(|| format!("{name}: {text}"))
}

/// Returns the lines of `log` or `wal`.
fn lines(command: &str, data: &Path) -> Result<Vec<Value>> {
    let ran = ours::succeed(&ours::words(&[command], data, &["-w", "json", "--no-values"]))?;
    ran.stdout_text().lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

/// Returns when the server last started, according to its log.
fn started(log: &str) -> Result<Time> {
    let line = log.lines().rfind(|line| line.contains("\"starting etcd server\""));
    let line: Value = serde_json::from_str(line.context("no start in the log")?)?;
    let text = line["ts"].as_str().context("a line without a time")?;
    // Before 3.7, time zones have no colon.
    let text = match text.split_at_checked(text.len().saturating_sub(2)) {
        Some((front, minutes)) if !text.ends_with('Z') && !front.ends_with(':') => {
            format!("{front}:{minutes}")
        }
        _ => text.to_owned(),
    };
    Time::parse(&text).with_context(|| format!("the server's time {text}"))
}

/// Puts some keys, with a lease whose id the client chose and with one whose id the server chose. Returns each
/// revision with the times before and after it.
fn write(gateway: &Gateway, run: i64) -> Result<Vec<(i64, Time, Time)>> {
    let chosen = 7_000 + run;
    gateway.call("lease/grant", &json!({"ID": chosen.to_string(), "TTL": "600"}))?;
    let given = int(&gateway.call("lease/grant", &json!({"TTL": "600"}))?["ID"])?;
    let mut written = Vec::new();
    for n in 0..20_u8 {
        let lease = [0, chosen, given][usize::from(n) % 3].to_string();
        let put = json!({"key": key(&[b'k', n]), "value": key(b"same"), "lease": lease});
        let before = now();
        let revision = int(&gateway.call("kv/put", &put)?["header"]["revision"])?;
        written.push((revision, before, now()));
    }
    Ok(written)
}

/// Kills a server and starts another one with its files.
fn two_runs(line: Line, dir: &Path) -> Result<()> {
    let mut spec = Spec::single(line, &dir.join("m1"), &free_url()?);
    if line == Line::V34 {
        spec.extra = vec!["--logger=zap".into()];
    }
    let (mut written, mut starts, mut between) = (Vec::new(), Vec::new(), Vec::new());
    for run in 0..2 {
        let member = Member::start(spec.clone())?;
        written.extend(write(&member.gateway(), run)?);
        starts.push(started(&member.log()?)?);
        member.sigkill()?;
        between.push(now());
        thread::sleep(Duration::from_millis(20));
    }
    let data = &spec.data_dir;
    let info = ours::succeed(&ours::words(&["info"], data, &["-w", "json"]))?;
    let info: Value = serde_json::from_slice(&info.stdout)?;
    let found = list(&info["starts"]);
    ensure!(found.len() == starts.len(), "{} starts: {}", starts.len(), info["starts"]);
    for (found, logged) in found.iter().zip(&starts) {
        let time = end(found, "time")?.context("a start without a time")?;
        let apart = time.since(*logged).max(logged.since(time));
        // The server initialises its id generator shortly before it logs this line.
        ensure!(apart < LATE && found["exact"] == json!(true), "{found}, the log says {logged}");
        ensure!(found["memberId"] == info["memberId"], "{found} of {}", info["memberId"]);
    }
    let changes = lines("log", data)?;
    ensure!(changes.len() == written.len(), "{} changes", changes.len());
    for (change, (revision, before, after)) in changes.iter().zip(&written) {
        ensure!(int(&change["revision"])? == *revision, "{change} is revision {revision}");
        let (from, to) = (end(change, "notBefore")?, end(change, "notAfter")?);
        ensure!(from.is_some_and(|from| from <= *after), "{change}, written by {after}");
        ensure!(to.is_none_or(|to| to >= *before), "{change}, written after {before}");
        ensure!(change["proposer"] == info["memberId"], "{change}");
        ensure!(change["raftIndex"].is_u64(), "{change}");
    }
    let last = written.get(19).context("the first run wrote")?.0;
    let at = between.first().context("the first run ended")?.to_string();
    let hash = ours::succeed(&ours::words(&["hashkv"], data, &["--at", &at, "-w", "json"]))?;
    let hash: Value = serde_json::from_slice(&hash.stdout)?;
    ensure!(int(&hash["hashRevision"])? == last, "at {at}: {hash}, expected {last}");
    Ok(())
}

/// Revisions with the times at which a watcher received them.
type Arrivals = Arc<Mutex<Vec<(i64, Time)>>>;

fn watch(member: &Member, arrivals: Arrivals) -> thread::JoinHandle<()> {
    let gateway = Gateway::with_timeout(&member.client_url, Duration::from_secs(600));
    thread::spawn(move || {
        // This ends when the server does.
        let _ended = gateway.watch(1, |answer| {
            let at = now();
            for event in list(&answer["events"]) {
                let revision = int(&event["kv"]["mod_revision"])?;
                if let Ok(mut arrivals) = arrivals.lock() {
                    arrivals.push((revision, at));
                }
            }
            Ok(false)
        });
    })
}

/// Nothing is encrypted.
const NO_KEYS: &str = r#"{"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
    "resources": [{"resources": ["secrets"], "providers": [{"identity": {}}]}]}"#;

/// Gives a controller manager work: it creates, replaces and deletes pods.
fn work(cluster: &Cluster) -> Result<()> {
    let _manager = cluster.controller_manager()?;
    for command in [
        "create namespace shop",
        "create deployment web --image=web:1 --replicas=20",
        "wait deployment/web --for=jsonpath={.status.replicas}=20 --timeout=50s",
        "set image deployment/web web=web:2",
        "create job once --image=once",
        "scale deployment/web --replicas=3",
        "delete namespace shop --timeout=50s",
    ] {
        cluster.kubectl(&command.split(' ').chain(["-n", "shop"]).collect::<Vec<_>>())?;
        thread::sleep(Duration::from_secs(3));
    }
    Ok(())
}

/// An API server and a controller manager write, and a watcher notes when each revision arrives.
fn kubernetes(dir: &Path) -> Result<()> {
    let member = Member::start(Spec::single(Line::V36, &dir.join("m1"), &free_url()?))?;
    let arrivals = Arrivals::default();
    let watcher = watch(&member, arrivals.clone());
    std::fs::write(dir.join("encryption.json"), NO_KEYS)?;
    work(&Cluster::above(dir, &member.client_url)?)?;
    member.wait_until_idle(&member.gateway())?;
    let data = member.spec.data_dir.clone();
    member.sigkill()?;
    drop(watcher.join());
    let arrivals = arrivals.lock().map_err(|_| anyhow::anyhow!("the watcher panicked"))?;
    let (changes, entries) = (lines("log", &data)?, lines("wal", &data)?);
    let mut widths = Vec::new();
    for change in &changes {
        let revision = int(&change["revision"])?;
        let heard = arrivals.iter().find(|(at, _)| *at == revision).context("never heard of")?.1;
        let width = |line: &Value| {
            let (from, to) = (end(line, "notBefore")?, end(line, "notAfter")?);
            let contains =
                from.is_some_and(|from| from <= heard) && to.is_none_or(|to| to >= heard);
            ensure!(contains, "{line}, heard of at {heard}");
            // The last revisions have no upper bound.
            Ok(to.zip(from).map_or(Duration::MAX, |(to, from)| to.since(from)))
        };
        widths.push(width(change)?);
        let is_its = |one: &&Value| one["type"] == "entry" && one["index"] == change["raftIndex"];
        entries.iter().find(is_its).map(width).transpose()?;
    }
    widths.sort_unstable();
    let (all, open) =
        (widths.len(), widths.iter().filter(|width| **width == Duration::MAX).count());
    let median = widths.get(all / 2).context("no revisions")?;
    eprintln!(
        "conformance: {all} revisions, median width {median:?}, {open} without an upper bound"
    );
    ensure!(*median < Duration::from_secs(15), "the median width is {median:?}");
    Ok(())
}
