//! Generates nights: a random life of a real cluster, random faults, `recover` on what is left, and real servers on the result.
//!
//! The client's record is the judge. Guards against a missing write that an input holds, any other loss without a warning, and
//! a revision that goes back.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use serde_json::{Value, json};

use crate::{
    recovery::{
        chronicle::{Chronicle, Keys},
        rebuilt::places_of,
    },
    support::{
        dataset::seed,
        facts::keys_at,
        files::names,
        gateway::{Gateway, bytes, int, key, list, text},
        ours,
        peers::{Line, Needs},
        run::Ran,
        server::{Member, Spec},
        suite::{Suite, is_long},
    },
};

/// The client writes less than this to a segment or a db.
const WRITTEN: u64 = 1 << 19;

pub fn trials(suite: &mut Suite) {
    let (count, first) = if is_long() { (300, seed()) } else { (8, 0) };
    for number in 0..count {
        let line = Line::ALL[number % Line::ALL.len()];
        let rng = Rng::with_seed(first.wrapping_mul(1009).wrapping_add(number as u64));
        suite.add(format!("generated::night_{number:03}"), Needs::lines(&[line]), move |dir| {
            night(line, rng, dir)
        });
    }
}

fn night(line: Line, mut rng: Rng, dir: &Path) -> Result<()> {
    let mut life = Chronicle::live(line, dir, &mut rng)?;
    end(&mut life, &mut rng)?;
    let left = Left::after_faults(&mut life, &mut rng)?;
    let outcome = judge(&life, &left, dir).with_context(|| life.told.join(", "))?;
    eprintln!("conformance: night {outcome}: {}", life.told.join(", "));
    Ok(())
}

/// The beginning of a file, which has all that the client wrote to it.
fn head(path: &Path) -> Result<Vec<u8>> {
    let mut head = Vec::new();
    File::open(path)?.take(WRITTEN).read_to_end(&mut head)?;
    Ok(head)
}

fn segments(data_dir: &Path) -> Result<Vec<PathBuf>> {
    let wal = data_dir.join("member/wal");
    Ok(names(&wal)?
        .into_iter()
        .filter(|name| name.ends_with(".wal"))
        .map(|name| wal.join(name))
        .collect())
}

/// Ends the cluster while the client writes: its disks fill, or its power is cut.
fn end(life: &mut Chronicle, rng: &mut Rng) -> Result<()> {
    if rng.bool() {
        life.leave_one_behind(rng)?;
    }
    let gateway = Gateway::with_timeout(
        &life.fleet.client_urls[life.fleet.leader()?],
        Duration::from_secs(3),
    );
    let is_full = rng.u8(..4) == 0;
    life.told.push(if is_full { "full disks" } else { "power cut" }.into());
    for n in life.fleet.running().into_iter().filter(|_| is_full) {
        let last = segments(&life.fleet.specs[n].data_dir)?.pop().context("no segment")?;
        let used = head(&last)?.iter().rposition(|byte| *byte != 0).unwrap_or_default() as u64;
        // A disk runs out of whole sectors.
        life.fleet.limit_files(n, (used + rng.u64(200..3000)).next_multiple_of(512))?;
    }
    let (client, fleet, pause) = (&mut life.client, &mut life.fleet, rng.u64(..150));
    std::thread::scope(|scope| {
        let writing = scope.spawn(move || (0..300).try_for_each(|_| client.write(&gateway)));
        std::thread::sleep(Duration::from_millis(pause));
        while is_full && !writing.is_finished() {
            std::thread::sleep(Duration::from_millis(10));
        }
        fleet.kill_all()
    })
}

/// What the admin finds in the morning.
#[derive(Debug, Default)]
struct Left {
    dirs: Vec<PathBuf>,
    backups: Vec<PathBuf>,
    /// Whether one of the dirs still has its db.
    has_db: bool,
    /// A value, and what a flipped bit has made of it in one db.
    flipped: Option<(String, String)>,
}

impl Left {
    fn after_faults(life: &mut Chronicle, rng: &mut Rng) -> Result<Self> {
        let (mut left, loses_all_dbs) = (Self::default(), rng.u8(..3) == 0);
        for n in &life.members {
            let dir = &life.fleet.specs[*n].data_dir;
            let db = dir.join("member/snap/db");
            let fault = match rng.u8(..10) {
                0..=2 if life.members.len() > 1 => "dir lost",
                kind if loses_all_dbs || kind == 3 => {
                    if rng.bool() { fs::remove_file(&db) } else { fs::write(&db, b"") }?;
                    "db lost"
                }
                4..=6 if left.flipped.is_none() => {
                    left.flipped = flip(dir, rng)?;
                    if left.flipped.is_some() { "value flipped" } else { "intact" }
                }
                _ => "intact",
            };
            left.dirs.extend((fault != "dir lost").then(|| dir.clone()));
            left.has_db |= !fault.ends_with("lost");
            life.told.push(format!("n{} {fault}", n + 1));
        }
        // Whoever keeps any backup keeps the newest ones.
        let kept = if left.has_db && rng.bool() { 0 } else { rng.usize(1..4) };
        left.backups =
            life.backups.iter().rev().take(kept).map(|backup| backup.path.clone()).collect();
        life.told.push(format!("{} backups", left.backups.len()));
        Ok(left)
    }

    /// The values of the client that any of the files has.
    fn marks(&self) -> Result<BTreeSet<String>> {
        let mut files = self.backups.clone();
        for dir in &self.dirs {
            files.extend(
                segments(dir)?
                    .into_iter()
                    .chain([dir.join("member/snap/db")])
                    .filter(|file| file.exists()),
            );
        }
        files.iter().try_fold(BTreeSet::new(), |all, file| Ok(&all | &marks(&head(file)?)))
    }
}

fn marks(bytes: &[u8]) -> BTreeSet<String> {
    let starts = places_of(b"<mark ", bytes)
        .into_iter()
        .filter_map(|at| bytes.get(at..at + "<mark 00000>".len()));
    starts.map(|mark| String::from_utf8_lossy(mark).into_owned()).collect()
}

/// Flips a bit of a value that both the db and the log have. Returns the value before and after.
fn flip(dir: &Path, rng: &mut Rng) -> Result<Option<(String, String)>> {
    let path = dir.join("member/snap/db");
    let mut db = fs::read(&path)?;
    let logged = segments(dir)?
        .iter()
        .try_fold(BTreeSet::new(), |all, file| anyhow::Ok(&all | &marks(&head(file)?)))?;
    let both: Vec<String> = marks(&db).intersection(&logged).cloned().collect();
    let Some(mark) = rng.choice(both) else { return Ok(None) };
    for at in places_of(mark.as_bytes(), &db) {
        db[at + 1] ^= 0x20;
    }
    fs::write(path, db)?;
    Ok(Some((mark.clone(), mark.replace('m', "M"))))
}

fn recover(inputs: &[PathBuf], more: &[String], out: &Path) -> Result<(Ran, Value)> {
    let mut args: Vec<OsString> =
        ["recover", "-w", "json", "--all-members"].map(OsString::from).to_vec();
    args.extend([out].into_iter().chain(inputs.iter().map(PathBuf::as_path)).map(OsString::from));
    args.extend(more.iter().map(OsString::from));
    let ran = ours::etcdsnap(&args)?;
    let said = serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))?;
    ensure!(matches!(ran.code, Some(0 | 1)) && (out.exists() || ran.code == Some(1)), "{ran}");
    Ok((ran, said))
}

fn has(findings: &Value, code: &str) -> bool {
    list(findings).iter().any(|finding| finding["code"] == code)
}

/// Recovers what is left, answers what `recover` asks, and compares the new cluster with the client's record.
fn judge(life: &Chronicle, left: &Left, dir: &Path) -> Result<&'static str> {
    let (out, mut outcome) = (dir.join("recovered"), "whole");
    let inputs = [left.dirs.as_slice(), &left.backups].concat();
    if inputs.is_empty() {
        return Ok("without files");
    }
    let (mut ran, mut said) = recover(&inputs, &[], &out)?;
    if !out.exists() {
        let (source, bump) = life.restores.last().cloned().unzip();
        let (backup, more) = if has(&said["findings"], "restore-unknown") && !left.has_db {
            (
                source,
                vec![format!("--restored-with-bump={}", bump.context("asked without a restore")?)],
            )
        } else if has(&said["findings"], "snapshot-unrelated") && source.is_some() && !left.has_db {
            // A compaction has removed what would show that one backup continues another.
            (left.backups.first().cloned(), Vec::new())
        } else if left.flipped.is_some()
            && list(&said["differences"]).iter().any(|one| one["keysDiffering"].as_u64() <= Some(1))
        {
            // Two members differ, and no log proves which is right. The value may be an old one of its key.
            return Ok("refused, with the flipped record named");
        } else if !left.has_db && left.backups.is_empty() && (life.has_gaps || source.is_some()) {
            return Ok("without any db");
        } else {
            bail!("nothing was written: {ran}");
        };
        (ran, said) = recover(&[left.dirs.as_slice(), backup.as_slice()].concat(), &more, &out)?;
        ensure!(out.exists(), "nothing was written, even with the answer: {ran}");
        outcome = "whole after a question";
    }
    let (revision, mut served) = served(life.line, &said).with_context(|| format!("{ran}"))?;
    let is_named = !list(&said["recovery"]["unsettled"]).is_empty()
        || has(&said["warnings"], "write-not-in-db");
    for (value, _) in served.values_mut() {
        if let Some((right, _)) = left.flipped.as_ref().filter(|(_, wrong)| wrong == value) {
            ensure!(is_named, "{value} is served, and nothing names it: {ran}");
            (*value, outcome) = (right.clone(), "with a flipped value named");
        }
    }
    let moments = &life.client.moments;
    let last = moments.len() - 1;
    let reached = match moments.iter().rposition(|moment| moment.keys == served) {
        _ if life.client.pending.as_ref() == Some(&served) => last,
        reached => reached.with_context(|| format!("the client never saw {served:?}: {ran}"))?,
    };
    let marks = left.marks()?;
    let held = moments
        .iter()
        .rposition(|moment| moment.mark.as_ref().is_some_and(|mark| marks.contains(mark)));
    let is_left_out = !list(&said["recovery"]["leftOut"]).is_empty();
    let is_unknown =
        list(&said["recovery"]["ledger"]).iter().any(|line| line["status"] == "unknown");
    // A restore can leave nothing that ties an input to the state, and so can a log that no db connects to.
    ensure!(!is_unknown || life.has_gaps || !life.restores.is_empty(), "a false alarm: {ran}");
    ensure!(
        (is_left_out || is_unknown) == (ran.code == Some(1)) || is_named,
        "the exit code disagrees: {ran}"
    );
    // Only a log that no db connects to can hold writes that cannot be applied.
    ensure!(!is_left_out || life.has_gaps, "writes are left out of logs without gaps: {ran}");
    ensure!(
        held <= Some(reached) || is_left_out || (is_unknown && life.has_gaps),
        "moment {held:?} is in the files, and {reached} is served: {ran}"
    );
    if reached < last {
        ensure!(
            is_left_out || has(&said["warnings"], "no-majority"),
            "moments {reached} to {last} are lost in silence: {ran}"
        );
        outcome =
            if is_left_out { "with writes left out and named" } else { "with a warning of loss" };
    }
    // Nothing shows a bump if all files since it are lost.
    let is_shown = !left.dirs.is_empty()
        || life.backups.last().is_some_and(|it| it.generation == life.restores.len());
    let highest = moments[..=if is_shown { last } else { reached }]
        .iter()
        .map(|moment| moment.revision)
        .max();
    ensure!(
        Some(revision) > highest,
        "the revision goes back from {highest:?} to {revision}: {ran}"
    );
    Ok(outcome)
}

/// Starts the members as `recover` says, and returns their revision and their keys. They must agree, and accept a write.
fn served(line: Line, said: &Value) -> Result<(i64, Keys)> {
    let start = |one: &Value| {
        let mut words: Vec<String> = list(&one["start"]).iter().skip(1).map(text).collect();
        words.extend(
            ["--unsafe-no-fsync", "--heartbeat-interval=50", "--election-timeout=500"]
                .map(String::from),
        );
        Member::spawn_as_told(Spec::single(line, Path::new(&text(&one["dataDir"])), ""), &words)
    };
    let mut members = list(&said["restored"]).iter().map(start).collect::<Result<Vec<_>>>()?;
    members.iter_mut().try_for_each(Member::wait_until_healthy)?;
    let read =
        members.iter().map(|member| keys_at(&member.gateway(), 0)).collect::<Result<Vec<_>>>()?;
    ensure!(read.iter().all(|one| *one == read[0]), "the members differ: {read:?}");
    let written = members[0]
        .gateway()
        .call("kv/put", &json!({"key": key(b"morning"), "value": key(b"1")}))?;
    let (revision, kvs) = &read[0];
    ensure!(int(&written["header"]["revision"])? == revision + 1, "{written}");
    let word = |encoded: &str| Ok::<_, anyhow::Error>(String::from_utf8(bytes(encoded)?)?);
    let keys = kvs
        .iter()
        .filter(|kv| !kv.key.is_empty())
        .map(|kv| Ok((word(&kv.key)?, (word(&kv.value)?, kv.lease))));
    Ok((*revision, keys.collect::<Result<_>>()?))
}
