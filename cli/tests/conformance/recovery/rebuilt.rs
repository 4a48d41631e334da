//! Lost or damaged databases with a complete log: `etcdsnap` rebuilds the same state as a server.
//!
//! Guards against losing data that is still in the log because the db is lost, and against accepting a db whose
//! values were changed. The expected state comes from a server that starts with the same files after the db was moved
//! away.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fastrand::Rng;
use serde_json::json;

use crate::support::{
    admin::Admin,
    advice::{Desk, doctor},
    boot,
    dataset::seed,
    facts::{self, Content},
    files::{copy_tree, names},
    gateway::{Reply, key},
    judge::{Verdict, agrees, judge, small_buckets_agree},
    load::Counts,
    ours,
    peers::{HashKv, Line, Needs},
    server::{Member, Spec, free_url},
    suite::{Suite, is_long},
    writer::Writer,
};

/// Uses only the log.
const FROM_WAL: [&str; 1] = ["--from-wal"];

/// Number of connections that write keys and leases.
const WRITERS: u64 = 3;

/// Page size of a db in bytes.
const PAGE: usize = 4096;

/// The unit in which the kernel writes, in bytes.
const SECTOR: usize = 512;

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        suite.add(
            format!("rebuilt::as_{}_rebuilds_a_lost_db", line.tag()),
            Needs::lines(&[line]),
            move |dir| lost(line, dir),
        );
        suite.add(
            format!("rebuilt::what_{}_refused_is_no_damage", line.tag()),
            Needs::lines(&[line]),
            move |dir| refused(line, dir),
        );
    }
}

/// A transaction contains an invalid range. Up to 3.6, the member that receives the request rejects the transaction,
/// but applies a part of it when it replays its log. Its db is still sound.
fn refused(line: Line, dir: &Path) -> Result<()> {
    let spec = Spec::single(line, &dir.join("data"), &free_url()?);
    let member = Member::start(spec.clone())?;
    let gateway = member.gateway();
    let put = |name: &[u8]| json!({"key": key(name), "value": key(b"value")});
    gateway.call("kv/put", &put(b"before"))?;
    let future = json!({"key": key(b"before"), "revision": "9999999"});
    let txn = json!({"success": [{"request_put": put(b"in it")}, {"request_range": future}]});
    ensure!(matches!(gateway.send("kv/txn", &txn)?, Reply::Refused(_)), "{line} takes {txn}");
    gateway.call("kv/put", &put(b"after"))?;
    member.wait_until_idle(&gateway)?;
    member.sigkill()?;
    let verdict = judge(&spec, dir)?;
    agrees(&spec.data_dir, &verdict, dir, &[])?;
    let advice = doctor(&[&spec.data_dir])?;
    ensure!(advice.ran.code == Some(0) && advice.verdict == "healthy", "{}", advice.ran);
    let (ran, _) = ours::verify(&spec.data_dir, &["--against-wal"])?;
    ensure!(ran.code == Some(0), "{ran}");
    Ok(())
}

/// Returns the number of randomly damaged databases for each version.
fn places() -> usize {
    if is_long() { 250 } else { 9 }
}

/// Returns the number of changed values for each version.
fn changes() -> usize {
    if is_long() { 20 } else { 2 }
}

/// A member with a complete log, and the state that a server creates from the log alone.
struct Subject {
    spec: Spec,
    data_dir: PathBuf,
    /// The db of the killed member.
    db: Vec<u8>,
    verdict: Verdict,
}

impl Subject {
    fn make(line: Line, rng: &mut Rng, dir: &Path) -> Result<Self> {
        let mut spec = Spec::single(line, &dir.join("data"), &free_url()?);
        if rng.bool() {
            spec.extra.push(format!("--snapshot-count={}", rng.u32(40..200)));
        }
        write(Member::start(spec.clone())?, rng.bool(), rng)?;
        let without = dir.join("without");
        copy_tree(&spec.data_dir, &without)?;
        // 3.7 does not start without a db if its log has a snapshot record. With the db, it has the same state.
        if line < Line::V37 || spec.extra.is_empty() {
            let snap = without.join("member/snap");
            for name in names(&snap)? {
                // A server with a snapfile but without a db does not start.
                if name == "db" || name.ends_with(".snap") {
                    fs::remove_file(snap.join(name))?;
                }
            }
        }
        let verdict = judge(&Spec { data_dir: without.clone(), ..spec.clone() }, dir)
            .with_context(|| format!("{:?}", spec.extra))?;
        fs::remove_dir_all(&without)?;
        let db = fs::read(spec.data_dir.join("member/snap/db"))?;
        Ok(Subject { data_dir: spec.data_dir.clone(), spec, db, verdict })
    }

    fn db_path(&self) -> PathBuf {
        self.data_dir.join("member/snap/db")
    }
}

/// Writes keys, leases, users, alarms and members, and kills the member. `auth` is whether authentication stays on.
///
/// No transaction here has an invalid range, because servers up to 3.6 reject such a transaction if a client waits
/// for it, but apply a part of it during a replay.
pub fn write(member: Member, auth: bool, rng: &mut Rng) -> Result<()> {
    let revision = AtomicI64::new(1);
    let (seed, writes) = (rng.u64(..1 << 32), rng.u64(50..150));
    let pause = rng.u64(..400);
    std::thread::scope(|scope| -> Result<()> {
        let writers: Vec<_> = (0..WRITERS)
            .map(|number| {
                let mut writer = Writer::new(member.gateway(), seed, number, &revision);
                scope.spawn(move || writer.run(writes))
            })
            .collect();
        let mut admin =
            Admin { gateway: member.gateway(), counts: Counts::default(), revision: &revision };
        admin.run(&member, (WRITERS * writes) as i64 / 3)?;
        for writer in writers {
            writer.join().map_err(|_| anyhow::anyhow!("a connection panicked"))??;
        }
        admin.auth_on()?;
        if !auth {
            admin.auth_off()?;
        }
        Ok(())
    })?;
    // The backend may or may not commit the pending writes.
    std::thread::sleep(Duration::from_millis(pause));
    member.sigkill()
}

fn lost(line: Line, dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed().wrapping_mul(61).wrapping_add(line as u64));
    let subject = Subject::make(line, &mut rng, dir)?;
    agrees(&subject.data_dir, &subject.verdict, dir, &[]).context("before anything is lost")?;
    agrees(&subject.data_dir, &subject.verdict, dir, &FROM_WAL).context("--from-wal")?;
    gone(&subject, &mut rng, dir)?;
    let mut counts = [0; 3];
    for place in 0..places() {
        let (bytes, what) = damage(&subject.db, place, &mut rng);
        fs::write(subject.db_path(), &bytes)?;
        let kind = damaged(&subject, place % 4 == 0, dir)
            .with_context(|| format!("place {place}: {what}"))?;
        counts[kind as usize] += 1;
    }
    for _ in 0..changes() {
        changed(&subject, &mut rng)?;
    }
    eprintln!(
        "conformance: {line} of {} damaged dbs {} were rebuilt, {} were named as different, {} are as they were; seed {}",
        places(),
        counts[Seen::Rebuilt as usize],
        counts[Seen::Named as usize],
        counts[Seen::Whole as usize],
        seed()
    );
    Ok(())
}

/// The db is missing, or nothing in it can be read.
fn gone(subject: &Subject, rng: &mut Rng, dir: &Path) -> Result<()> {
    let db = subject.db_path();
    let zeros = vec![0; subject.db.len()];
    let noise: Vec<u8> = (0..subject.db.len()).map(|_| rng.u8(..)).collect();
    let mut headless = subject.db.clone();
    headless[..2 * PAGE].fill(0);
    let mut stumped = subject.db.clone();
    // The checksums of both metas.
    stumped[16 + 56] ^= 1;
    stumped[PAGE + 16 + 56] ^= 1;
    let whats: [(&str, Option<&[u8]>); 6] = [
        ("removed", None),
        ("0 bytes", Some(&[])),
        ("zeros", Some(&zeros)),
        ("random bytes", Some(&noise)),
        ("metas zeroed", Some(&headless)),
        ("metas broken", Some(&stumped)),
    ];
    let told = whats[rng.usize(1..whats.len())].0;
    for (what, bytes) in whats {
        match bytes {
            Some(bytes) => fs::write(&db, bytes)?,
            None => fs::remove_file(&db)?,
        }
        agrees(&subject.data_dir, &subject.verdict, dir, &[]).context(what)?;
        let advice = doctor(&[&subject.data_dir]).context(what)?;
        ensure!(advice.verdict == "recoverable", "{what}: {}", advice.ran);
        ensure!(
            advice.recover_from.as_deref() == Some(&subject.data_dir),
            "{what}: {}",
            advice.ran
        );
        if what == "removed" || what == told || is_long() {
            followed(subject, dir).context(what)?;
        }
    }
    Ok(())
}

/// Follows the advice of `doctor` on a copy, after which the server has everything.
fn followed(subject: &Subject, dir: &Path) -> Result<()> {
    let place = dir.join("followed");
    let spec = Spec { data_dir: place.join("m1"), ..subject.spec.clone() };
    fs::create_dir(&place)?;
    copy_tree(&subject.data_dir, &spec.data_dir)?;
    let advice = doctor(&[&spec.data_dir])?;
    let said = || format!("{}", advice.ran);
    let desk = Desk::new(spec.line, &place)?;
    let verdict = &subject.verdict;
    if let Some(before) = advice.before_start() {
        before.into_iter().try_for_each(|line| desk.run(line)).with_context(said)?;
        let member = Member::start(spec).with_context(said)?;
        let content = facts::content(&boot::gateway(&member, verdict.auth)?)?;
        boot::compare_content(&content, &verdict.content).with_context(said)?;
    } else {
        let members = desk.follow(&advice.recovery()).with_context(said)?;
        let content = facts::content(&boot::gateway(&members[0], verdict.auth)?)?;
        // The revision was raised, which adds a record without a key.
        let revision = verdict.content.revision;
        let mut keys = content.keys.clone();
        keys.retain(|kv| !kv.key.is_empty());
        let content = Content { revision, keys, ..content };
        boot::compare_content(&content, &verdict.content).with_context(said)?;
    }
    fs::remove_dir_all(&place)?;
    Ok(())
}

/// Damages a db in one way. Returns a description.
fn damage(db: &[u8], kind: usize, rng: &mut Rng) -> (Vec<u8>, String) {
    let mut bytes = db.to_vec();
    let pages = bytes.len() / PAGE;
    let page = |rng: &mut Rng| rng.usize(..pages) * PAGE;
    let what = match kind % 9 {
        0 => {
            let at = page(rng);
            bytes[at..at + PAGE].fill(0);
            format!("page {} zeroed", at / PAGE)
        }
        1 => {
            let at = page(rng);
            bytes[at..at + PAGE].fill_with(|| rng.u8(..));
            format!("page {} overwritten", at / PAGE)
        }
        2 => {
            // The rest of the page is from an older version.
            let (at, from) = (page(rng), page(rng));
            let cut = rng.usize(1..PAGE / SECTOR) * SECTOR;
            bytes.copy_within(from + cut..from + PAGE, at + cut);
            format!("page {} torn at {cut}, the rest is of page {}", at / PAGE, from / PAGE)
        }
        3 => {
            let at = page(rng) + rng.usize(..PAGE / SECTOR) * SECTOR;
            bytes[at..at + SECTOR].fill(0);
            format!("sector at {at} zeroed")
        }
        4 => {
            let at = rng.usize(..bytes.len());
            bytes.truncate(at);
            format!("cut at {at}")
        }
        5 => {
            let count = rng.usize(2..pages.max(3));
            for _ in 0..count {
                let at = page(rng);
                bytes[at..at + PAGE].fill(0);
            }
            format!("{count} pages zeroed")
        }
        6 => {
            let (at, bit) = (rng.usize(..bytes.len()), rng.u8(..8));
            bytes[at] ^= 1 << bit;
            format!("bit {bit} at {at} flipped")
        }
        7 => {
            let (at, from) = (page(rng), page(rng));
            bytes.copy_within(from..from + PAGE, at);
            format!("page {} written in the place of page {}", from / PAGE, at / PAGE)
        }
        _ => {
            let from = rng.usize(..bytes.len());
            let to = (from + rng.usize(1..3 * PAGE)).min(bytes.len());
            bytes[from..to].fill_with(|| rng.u8(..));
            format!("bytes {from} to {to} overwritten")
        }
    };
    (bytes, what)
}

/// The result for a damaged db.
#[derive(Clone, Copy, Debug)]
enum Seen {
    /// Everything that was read equals the state from the log.
    Whole,
    /// Like [`Seen::Whole`], although the db itself is damaged.
    Rebuilt,
    /// The db differs from the state in the log, and `doctor` reports it.
    Named,
}

fn damaged(subject: &Subject, thorough: bool, dir: &Path) -> Result<Seen> {
    let (data_dir, verdict) = (&subject.data_dir, &subject.verdict);
    let own = ours::hashkv(data_dir, 0, &FROM_WAL).context("--from-wal")?;
    ensure!(own == verdict.hash, "--from-wal {own:?}, the server rebuilds {:?}", verdict.hash);
    let advice = doctor(&[data_dir])?;
    // The db file alone cannot be repaired with a log.
    let alone = ours::etcdsnap(&ours::words(&["verify"], &subject.db_path(), &[]))?;
    let read = ours::etcdsnap(&ours::words(&["hashkv", "-w", "json"], data_dir, &[]))?;
    let hash: Option<HashKv> = serde_json::from_slice(&read.stdout).ok();
    // The hash of a server skips records that a compaction has superseded, but the comparison with the log does not.
    let differs = alone.code == Some(0) && ours::verify(data_dir, &[])?.0.code == Some(1);
    if differs {
        refuses_to_save(subject, dir)?;
    }
    let is_equal = !differs
        && hash == Some(verdict.hash)
        && (alone.code != Some(0) || small_buckets_agree(data_dir, verdict, dir)?);
    if !is_equal {
        ensure!(advice.ran.code == Some(1), "{hash:?}, and doctor is content: {}", advice.ran);
        ensure!(alone.code == Some(0), "the db is damaged and the log not used: {read}\n{alone}");
        let (ran, _) = ours::verify(data_dir, &["--against-wal"])?;
        ensure!(ran.code == Some(1), "--against-wal finds no difference: {ran}");
        return Ok(Seen::Named);
    }

    if thorough && read.code == Some(0) {
        agrees(data_dir, verdict, dir, &[])?;
    }
    if alone.code == Some(0) {
        return Ok(Seen::Whole);
    }
    // With one meta page left, etcd opens the db and applies the log to it.
    if advice.verdict == "healthy" && ours::diagnosed(data_dir)?.contains(&"torn-meta".to_owned()) {
        followed(subject, dir)?;
        return Ok(Seen::Rebuilt);
    }
    ensure!(advice.verdict == "recoverable", "the db is damaged, the log complete: {}", advice.ran);
    ensure!(read.code == Some(0), "{read}");
    Ok(Seen::Rebuilt)
}

/// The damage has changed a record, although all pages are sound. `save` must not seal that with a digest.
fn refuses_to_save(subject: &Subject, dir: &Path) -> Result<()> {
    let (undamaged, saved) = (dir.join("undamaged.db"), dir.join("refused.db"));
    fs::write(&undamaged, &subject.db)?;
    let hash = |db: &Path| -> Result<serde_json::Value> {
        let ran = ours::etcdsnap(&ours::words(&["status", "-w", "json"], db, &[]))?;
        let status: serde_json::Value = serde_json::from_slice(&ran.stdout)?;
        Ok(status["hash"].clone())
    };
    ensure!(
        hash(&subject.db_path())? != hash(&undamaged)?,
        "verify finds damage, but no record changed"
    );
    let out = saved.to_str().context("a path of this test is text")?;
    let ran = ours::etcdsnap(&ours::words(&["save", "--data-dir"], &subject.data_dir, &[out]))?;
    ensure!(ran.code == Some(1) && !saved.exists(), "{ran}");
    Ok(())
}

/// A value in the db differs from the one in the log, but all pages are sound.
fn changed(subject: &Subject, rng: &mut Rng) -> Result<()> {
    let mut keys = subject.verdict.content.keys.clone();
    rng.shuffle(&mut keys);
    for kv in keys {
        let (name, value) = (STANDARD.decode(&kv.key)?, STANDARD.decode(&kv.value)?);
        if value.len() < 16 || !name.starts_with(b"app/") {
            continue;
        }
        let mut db = subject.db.clone();
        let at = rng.usize(..value.len());
        let mut found = 0;
        for start in places_of(&value, &subject.db) {
            db[start + at] ^= 1 << rng.u8(..8);
            found += 1;
        }
        if found == 0 {
            // Its record is only in the log.
            continue;
        }
        fs::write(subject.db_path(), &db)?;
        let name = String::from_utf8(name)?;
        let what = || format!("the value of {name} changed at {at}");
        let (own, wal) = (
            ours::hashkv(&subject.data_dir, 0, &[]).with_context(what)?,
            ours::hashkv(&subject.data_dir, 0, &FROM_WAL).with_context(what)?,
        );
        ensure!(own != subject.verdict.hash, "{}: nothing changed", what());
        ensure!(wal == subject.verdict.hash, "{}: --from-wal {wal:?}", what());
        let advice = doctor(&[&subject.data_dir]).with_context(what)?;
        ensure!(advice.ran.code == Some(1), "{}: {}", what(), advice.ran);
        for format in ["json", "simple"] {
            let args = ["--against-wal", "-w", format];
            let ran = ours::etcdsnap(&ours::words(&["verify"], &subject.data_dir, &args))?;
            ensure!(ran.code == Some(1), "{}: {ran}", what());
            ensure!(ran.stdout_text().contains(&name), "{}, but not named: {ran}", what());
        }
        return Ok(());
    }
    bail!("no value of the db can be changed")
}

pub fn places_of(value: &[u8], db: &[u8]) -> Vec<usize> {
    db.windows(value.len()).enumerate().filter(|(_, is)| *is == value).map(|(at, _)| at).collect()
}
