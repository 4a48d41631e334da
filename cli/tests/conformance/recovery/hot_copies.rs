//! Data dirs that were copied while their server wrote to them, and servers that were killed during a compaction.
//!
//! Guards against treating files from different moments as one state. For such a copy, `etcdsnap` must either return
//! the same state as a server that starts with it, or fail with an explanation. It must never call a copy healthy
//! that lacks acknowledged writes. The files of a killed server always belong to one moment, even during a
//! compaction.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::wal::{Encoder, Payload, records};
use fastrand::Rng;
use serde_json::{Value, json};

use crate::support::{
    advice::doctor,
    clients::while_writing,
    dataset::seed,
    files::{copy_tree, names},
    gateway::{Gateway, int, key},
    judge::{Verdict, agrees, judge},
    ledger::{Floor, Ledger, keys},
    ours,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::{Suite, is_long},
};

/// Number of additional keys. They make compactions slower and the db larger.
const OTHERS: usize = 300;

/// Maximum number of writes in a transaction.
const AT_ONCE: usize = 100;

pub fn trials(suite: &mut Suite) {
    for line in Line::swept(&[Line::V34, Line::V36]) {
        suite.add(
            format!("hot_copies::of_a_running_{}", line.tag()),
            Needs::lines(&[line]),
            move |dir| running(line, dir),
        );
        suite.add(
            format!("hot_copies::{}_killed_while_it_compacts", line.tag()),
            Needs::lines(&[line]),
            move |dir| killed(line, dir),
        );
    }
}

/// Returns the number of copies for each version.
fn copies() -> usize {
    if is_long() { 60 } else { 4 }
}

/// Returns the number of kills for each version.
fn kills() -> usize {
    if is_long() { 40 } else { 2 }
}

/// Returns flags for a compaction with small batches and pauses between them.
fn slow(line: Line, batch: usize) -> String {
    let name = match line {
        Line::V34 | Line::V35 => "experimental-compaction-batch-limit",
        Line::V36 | Line::V37 => "compaction-batch-limit",
    };
    format!("--{name}={batch}")
}

/// The order in which to copy the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    DbFirst,
    LogFirst,
    /// Like [`Order::DbFirst`], but copies the db in pieces.
    TornDb,
    /// Copies only the db, in pieces.
    DbAlone,
}

const ORDERS: [Order; 4] = [Order::TornDb, Order::LogFirst, Order::DbAlone, Order::DbFirst];

/// A copy, and the writes that were acknowledged before it began.
struct Copy {
    dir: PathBuf,
    order: Order,
    revision: i64,
}

/// Writes every additional key again.
fn put_others(gateway: &Gateway, rng: &mut Rng) -> Result<i64> {
    let mut revision = 0;
    for first in (0..OTHERS).step_by(AT_ONCE) {
        let put = |n: usize, rng: &mut Rng| {
            let value = vec![b'a' + rng.u8(..26); rng.usize(50..600)];
            json!({"request_put": {"key": key(format!("other-{n:04}").as_bytes()), "value": key(&value)}})
        };
        let puts: Vec<Value> = (first..first + AT_ONCE).map(|n| put(n, rng)).collect();
        let answer = gateway.call("kv/txn", &json!({"success": puts}))?;
        revision = int(&answer["header"]["revision"])?;
    }
    Ok(revision)
}

fn compact(gateway: &Gateway, revision: i64) -> Result<()> {
    gateway.send("kv/compaction", &json!({"revision": revision.to_string()})).map(drop)
}

fn pause(rng: &mut Rng, most: u64) {
    std::thread::sleep(Duration::from_millis(rng.u64(..most)));
}

/// Copies a file in several pieces, with pauses between them.
fn copy_in_pieces(from: &Path, to: &Path, pieces: u64, rng: &mut Rng) -> Result<()> {
    let mut source = File::open(from)?;
    let mut target = File::create(to)?;
    let piece = (source.metadata()?.len() / pieces / 4096 + 1) * 4096;
    for _ in 0..pieces {
        std::io::copy(&mut Read::by_ref(&mut source).take(piece), &mut target)?;
        pause(rng, 250);
    }
    // Copy the rest without pauses, because the file may grow faster than it is copied.
    std::io::copy(&mut source, &mut target)?;
    Ok(())
}

fn copy(from: &Path, to: &Path, order: Order, rng: &mut Rng) -> Result<()> {
    let snap = to.join("member/snap");
    fs::create_dir_all(&snap)?;
    let db = |rng: &mut Rng| {
        let pieces = if order == Order::LogFirst || order == Order::DbFirst { 1 } else { 3 };
        copy_in_pieces(&from.join("member/snap/db"), &snap.join("db"), pieces, rng)
    };
    let log = || -> Result<()> {
        copy_tree(&from.join("member/wal"), &to.join("member/wal"))?;
        for name in names(&from.join("member/snap"))?.iter().filter(|name| name.ends_with(".snap"))
        {
            // The server may delete a file in the meantime.
            let _ = fs::copy(from.join("member/snap").join(name), snap.join(name));
        }
        Ok(())
    };
    match order {
        Order::DbAlone => db(rng),
        Order::DbFirst | Order::TornDb => {
            db(rng)?;
            pause(rng, 300);
            log()
        }
        Order::LogFirst => {
            log()?;
            pause(rng, 300);
            db(rng)
        }
    }
}

fn running(line: Line, dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed().wrapping_mul(101).wrapping_add(line as u64));
    let mut spec = Spec::single(line, &dir.join("live"), &free_url()?);
    spec.extra.push(slow(line, 20));
    if rng.bool() {
        spec.extra.push(format!("--snapshot-count={}", rng.u32(50..300)));
    }
    let member = Member::start(spec.clone())?;
    let gateway = member.gateway();
    let mut made = Vec::new();
    let ledger = while_writing(vec![member.client_url.clone()], rng.u64(..), |crowd| {
        for number in 0..copies() {
            let revision = put_others(&gateway, &mut rng)?;
            put_others(&gateway, &mut rng)?;
            crowd.wait_for(rng.u64(5..30))?;
            if rng.u32(..4) > 0 {
                compact(&gateway, revision + rng.i64(0..2))?;
                pause(&mut rng, 200);
            }
            let one = Copy {
                dir: dir.join(format!("copy-{number}")),
                order: ORDERS[number % ORDERS.len()],
                revision: crowd.newest(),
            };
            copy(&spec.data_dir, &one.dir, one.order, &mut rng)?;
            made.push(one);
        }
        Ok(())
    })?;
    member.sigkill()?;
    let mut said = Vec::new();
    for one in made {
        let spec = Spec { data_dir: one.dir.clone(), ..spec.clone() };
        let place = dir.join("place");
        fs::create_dir_all(&place)?;
        let what = || format!("{:?} at revision {}", one.order, one.revision);
        said.push(
            match one.order {
                Order::DbAlone => alone(&one, &ledger),
                _ => judged(&one, &spec, &ledger, &place),
            }
            .with_context(what)?,
        );
        fs::remove_dir_all(&place)?;
        fs::remove_dir_all(&one.dir)?;
    }
    said.sort();
    eprintln!("conformance: {line} hot copies: {}", said.join("; "));
    Ok(())
}

/// Runs every command with a copy. Each must either succeed or explain why it cannot.
fn asked(path: &Path) -> Result<()> {
    for words in [
        &["info"][..],
        &["verify"],
        &["get"],
        &["hashkv"],
        &["restore", "--dry-run", "--data-dir", "/nowhere"],
    ] {
        let mut args: Vec<&OsStr> = vec![OsStr::new(words[0]), path.as_os_str()];
        args.extend(words[1..].iter().map(OsStr::new));
        if words[0] == "get" {
            args.push(OsStr::new("other-0000"));
        }
        let ran = ours::etcdsnap(&args)?;
        ensure!(ran.code != Some(2) || words[0] == "restore", "{ran}");
    }
    Ok(())
}

/// Returns whether the clients' keys in `path` differ from those that were acknowledged up to `revision`.
fn lacks(path: &Path, ledger: &Ledger, revision: i64) -> Result<Option<String>> {
    let content = ours::content(path, &[])?;
    let checked = ledger.up_to(revision).check(Floor::Everything, &keys(&content.keys)?);
    Ok(checked.err().map(|error| format!("{error:#}")))
}

/// Compares the results of `etcdsnap` for a copy with those of a server that starts with it.
fn judged(one: &Copy, spec: &Spec, ledger: &Ledger, place: &Path) -> Result<String> {
    let advice = doctor(&[&one.dir])?;
    asked(&one.dir)?;
    let verdict = judge(spec, place);
    // If the server did not start, its copy still exists.
    let _ = fs::remove_dir_all(place.join("judged"));
    if let Some(files) = advice.in_the_way {
        starts_without(&files, spec, place).with_context(|| format!("{}", advice.ran))?;
    }
    let saved = ours::save(&one.dir, &place.join("first.db"), &[])?;
    let server = if verdict.is_ok() { "starts" } else { "refuses" };
    let said = format!("{:?}: {}, the server {server}", one.order, advice.verdict);
    let about = || format!("{}\n{saved}\nthe server: {:?}", advice.ran, verdict.as_ref().err());
    if saved.code != Some(0) {
        ensure!(saved.code == Some(1), "{}", about());
        ensure!(advice.verdict != "healthy" && advice.ran.code == Some(1), "{}", about());
        return Ok(format!("{said}, no snapshot"));
    }
    if let Some(lacks) = lacks(&one.dir, ledger, one.revision).with_context(about)? {
        ensure!(advice.verdict != "healthy", "{lacks}\n{}", about());
    }
    if !ours::verify(&one.dir.join("member/snap/db"), &[])?.1.sound {
        ensure!(advice.verdict != "healthy", "{}", about());
        let rebuilt = judge_the_log(spec, place).with_context(about)?;
        agrees(&one.dir, &rebuilt, place, &[]).with_context(about)?;
        return Ok(format!("{said}, rebuilt"));
    }
    match &verdict {
        Ok(verdict) => agrees(&one.dir, verdict, place, &[]).with_context(about)?,
        Err(_) => ensure!(advice.verdict != "healthy", "{}", about()),
    }
    Ok(said)
}

/// Checks that a server starts after `files` were moved away, as `doctor` promised.
fn starts_without(files: &[PathBuf], spec: &Spec, place: &Path) -> Result<()> {
    let copy = place.join("without");
    copy_tree(&spec.data_dir, &copy)?;
    for file in files {
        fs::remove_file(copy.join(file.strip_prefix(&spec.data_dir)?))?;
    }
    Member::start(Spec { data_dir: copy.clone(), ..spec.clone() })?.sigkill()?;
    fs::remove_dir_all(&copy)?;
    Ok(())
}

/// Starts the server with the log alone.
///
/// A server may start with a torn db and serve what is left of it, so it cannot judge a state rebuilt from the log.
fn judge_the_log(spec: &Spec, place: &Path) -> Result<Verdict> {
    let log = place.join("log");
    let wal = log.join("member/wal");
    copy_tree(&spec.data_dir.join("member/wal"), &wal)?;
    if spec.line == Line::V37 {
        without_snapshots(&wal)?;
    }
    let verdict = judge(&Spec { data_dir: log.clone(), ..spec.clone() }, place)?;
    fs::remove_dir_all(&log)?;
    Ok(verdict)
}

/// Removes the snapshot records from a log. 3.7 does not start without a db if there is one.
fn without_snapshots(wal: &Path) -> Result<()> {
    let mut crc = 0;
    for name in names(wal)?.iter().filter(|name| name.ends_with(".wal")) {
        let path = wal.join(name);
        let segment = fs::read(&path)?;
        let mut kept = Encoder::new(crc);
        for record in records(&segment) {
            // A segment that was copied while the server wrote to it may end within a record.
            let Ok(record) = record else { break };
            match record.payload()? {
                Payload::Metadata(owner) => kept.metadata(&owner),
                Payload::Entry(entry) => kept.entry(&entry),
                Payload::State(state) => kept.state(&state),
                Payload::Snapshot(snapshot) if snapshot.index() == 0 => kept.snapshot(&snapshot),
                Payload::Snapshot(_) | Payload::Crc => {}
            }
        }
        let bytes;
        (bytes, crc) = kept.finish();
        fs::write(&path, bytes)?;
    }
    Ok(())
}

/// Checks the result of `verify` for a db that was copied without its log.
fn alone(one: &Copy, ledger: &Ledger) -> Result<String> {
    let db = one.dir.join("member/snap/db");
    asked(&db)?;
    let (ran, verified) = ours::verify(&db, &[])?;
    if !verified.sound {
        ensure!(ran.code == Some(1), "{ran}");
        return Ok(format!("{:?}: damaged", one.order));
    }
    let revision = ours::status(&db, &[])?.revision;
    let lacks = lacks(&db, ledger, revision)?;
    // Without a digest, nothing proves that these bytes belong together.
    let reports_missing_digest =
        verified.findings.iter().any(|finding| finding.code == "no-trailer");
    ensure!(lacks.is_none() || reports_missing_digest, "{lacks:?}: {ran}");
    Ok(format!("{:?}: sound{}", one.order, if lacks.is_some() { ", and it is not" } else { "" }))
}

fn killed(line: Line, dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed().wrapping_mul(103).wrapping_add(line as u64));
    let mut spec = Spec::single(line, &dir.join("data"), &free_url()?);
    // Make the number of records a multiple of the batch size, so that the last batch is full (etcd#17780).
    let batch = [7, 10, 20, 50][rng.usize(..4)];
    spec.extra.push(slow(line, batch));
    let (mut pending, mut without) = (0, 0);
    for number in 0..kills() {
        let what = || format!("kill {number}, {batch} revisions at once");
        let member = Member::start(spec.clone()).with_context(what)?;
        let gateway = member.gateway();
        put_others(&gateway, &mut rng)?;
        put_others(&gateway, &mut rng)?;
        let name = key(format!("gone-{number}").as_bytes());
        gateway.call("kv/put", &json!({"key": name, "value": name}))?;
        let answer = gateway.call("kv/deleterange", &json!({"key": name}))?;
        // The deletion is the latest of the compacted revisions, an older one, or a later one.
        let revision = int(&answer["header"]["revision"])? + rng.i64(-1..1);
        gateway.call("kv/put", &json!({"key": name, "value": name}))?;
        compact(&gateway, revision)?;
        // Each batch is followed by a pause of ten milliseconds. Some compactions finish before the kill.
        let batches = 2 * OTHERS as u64 / batch as u64 + 1;
        std::thread::sleep(Duration::from_micros(rng.u64(..batches * 13_000)));
        member.sigkill()?;

        let advice = doctor(&[&spec.data_dir])?;
        let about = || format!("{}: {}", what(), advice.ran);
        ensure!(advice.verdict == "healthy" && advice.ran.code == Some(0), "{}", about());
        let (ran, verified) = ours::verify(&spec.data_dir.join("member/snap/db"), &[])?;
        ensure!(verified.sound, "{}: {ran}", what());
        let found = |code: &str| verified.findings.iter().any(|finding| finding.code == code);
        pending += usize::from(found("compaction-pending"));
        // The available 3.4 may be older than 3.4.34.
        ensure!(line == Line::V34 || !found("mark-record"), "{}: {ran}", what());
        without += usize::from(found("mark-record"));
        let place = dir.join("place");
        fs::create_dir_all(&place)?;
        let verdict = judge(&spec, &place).with_context(about)?;
        agrees(&spec.data_dir, &verdict, &place, &[]).with_context(about)?;
        fs::remove_dir_all(&place)?;
    }
    eprintln!(
        "conformance: {line} killed {} times, {pending} compactions not finished, {without} without the record at the mark",
        kills()
    );
    Ok(())
}
