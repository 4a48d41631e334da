//! Damages files of real servers in every way at random places, salvages them, and starts real servers with the
//! results.
//!
//! Prints which share of records and keys was recovered for each kind of damage. `benches/scripts.md` has the method.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::sync::Mutex;

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::bolt::Db;
use etcdsnap_engine::limits::Limits;
use etcdsnap_engine::schema::{Store, auth};
use fastrand::Rng;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::{
    forensics::remains::{Limit, Remains},
    support::{
        boot,
        broken::{Damage, Lives, is_same, live, records, untouched},
        dataset::{Dataset, loaded, seed},
        facts::{keys_at, latest_hashkv},
        gateway::{bytes as unbase64, key, list, text},
        load::ROOT_PASSWORD,
        ours,
        peers::{self, Line, Needs},
        restore_flags::RestoreFlags,
        run::Ran,
        server::{Member, Spec, free_url, start_cluster},
        suite::{Suite, is_long},
    },
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        for damage in Damage::ALL {
            suite.add(
                format!("salvaged::{}_in_{}_data", damage.name(), line.tag()),
                Needs::lines(&[line]).and_bbolt(),
                move |dir| matrix(&*loaded(line)?, damage, dir),
            );
        }
        suite.add(
            format!("salvaged::the_record_of_gaps_ends_when_{}_runs", line.tag()),
            Needs::lines(&[line]),
            move |dir| record_ends_when_etcd_runs(&*loaded(line)?, dir),
        );
    }
    suite.add("salvaged::a_sound_member_loses_nothing", Needs::lines(&[Line::V36]), |dir| {
        let set = loaded(Line::V36)?;
        let flags = RestoreFlags::single(dir.join("data"), &free_url()?);
        let (ran, said) = salvage(&set.data_dir, &flags, &[])?;
        ensure!(ran.code == Some(0) && said["whole"] == true, "{ran}");
        boot::single_member_serves(Line::V36, &flags, &boot::Expected::from(&*set))
    });
    suite.add("salvaged::the_input_stays_as_it_is", Needs::lines(&[Line::V36]), |dir| {
        let set = loaded(Line::V36)?;
        let bytes = fs::read(set.db())?;
        let broken = Damage::Branch.done_to(&bytes, &mut Rng::with_seed(seed()));
        let path = dir.join("broken.db");
        fs::write(&path, &broken)?;
        let before = fs::metadata(&path)?.modified()?;
        let flags = RestoreFlags::single(dir.join("data"), &free_url()?);
        let (ran, _) = salvage(&path, &flags, &["--dry-run"])?;
        ensure!(ran.code == Some(1) && !flags.data_dir.exists(), "{ran}");
        salvage(&path, &flags, &[])?;
        ensure!(
            fs::read(&path)? == broken && fs::metadata(&path)?.modified()? == before,
            "changed"
        );
        Ok(())
    });
}

/// etcd's own tool restores a partial salvage for three members, which then agree, and make ordinary backups.
fn record_ends_when_etcd_runs(set: &Dataset, dir: &Path) -> Result<()> {
    let has_record = |path: &Path| -> Result<bool> {
        let (_, verified) = ours::verify(path, &[])?;
        Ok(verified.findings.iter().any(|finding| finding.code == "partial-salvage"))
    };
    let [broken, saved, later] = ["broken.db", "saved.db", "later.db"].map(|name| dir.join(name));
    let bytes = fs::read(set.db())?;
    fs::write(&broken, Damage::Branch.done_to(&bytes, &mut Rng::with_seed(seed())))?;
    let ran = ours::etcdsnap(&[Path::new("salvage"), &broken, Path::new("--output"), &saved])?;
    ensure!(ran.code == Some(1) && has_record(&saved)?, "{ran}");

    // etcdutl wants the checksum that a snapshot ends with.
    let snapshot = dir.join("snapshot.db");
    let saved_bytes = fs::read(&saved)?;
    fs::write(&snapshot, [&saved_bytes[..], &Sha256::digest(&saved_bytes)].concat())?;

    let specs = Spec::cluster(set.line, dir, 3)?;
    for spec in &specs {
        let flags = RestoreFlags {
            name: spec.name.clone(),
            initial_cluster: spec.initial_cluster.clone(),
            ..RestoreFlags::single(spec.data_dir.clone(), &spec.peer_url)
        };
        let ran = peers::restore(set.line, &snapshot, &flags)?;
        ensure!(ran.code == Some(0), "{ran}");
    }

    let has_auth = auth::enabled(&Store::new(Db::from_bytes(&saved_bytes, Limits::default())?))?;
    let members = start_cluster(specs)?;
    let mut hashes = Vec::new();
    for member in &members {
        hashes.push(latest_hashkv(member, &boot::gateway(member, has_auth)?, has_auth)?);
    }
    ensure!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");

    let user = has_auth.then(|| format!("root:{ROOT_PASSWORD}"));
    let args = ["snapshot".as_ref(), "save".as_ref(), later.as_os_str()];
    peers::etcdctl(set.line, &members[0].client_url, user.as_deref(), &args)?;
    let (ran, _) = ours::verify(&later, &[])?;
    ensure!(ran.code == Some(0) && !has_record(&later)?, "{ran}");
    Ok(())
}

/// Runs `salvage -w json` and returns its report.
fn salvage(path: &Path, flags: &RestoreFlags, more: &[&str]) -> Result<(Ran, Value)> {
    let mut args: Vec<std::ffi::OsString> = vec![
        "salvage".into(),
        path.into(),
        "-w".into(),
        "json".into(),
        "--output".into(),
        flags.data_dir.clone().into(),
        "--bump-revision=0".into(),
    ];
    // The flags are those of `restore`, except for the target.
    let mut restore = flags.args().into_iter();
    while let Some(word) = restore.next() {
        if word == OsStr::new("--data-dir") {
            restore.next();
        } else {
            args.push(word);
        }
    }
    args.extend(more.iter().map(Into::into));
    let ran = ours::etcdsnap(&args)?;
    let said = serde_json::from_slice(&ran.stdout).unwrap_or_default();
    Ok((ran, said))
}

/// Returns the keys that a report marks as doubtful.
pub fn doubtful(said: &Value) -> Result<BTreeSet<Vec<u8>>> {
    list(&said["doubtful"]).iter().map(|one| unbase64(&text(&one["keyBase64"]))).collect()
}

fn matrix(set: &Dataset, damage: Damage, dir: &Path) -> Result<()> {
    let bytes = fs::read(set.db())?;
    let remains =
        Remains::of(&bytes, records(&bytes).into_iter().map(|(key, it)| (key, it.value)))?;
    let times = if is_long() { 50 } else { 1 };
    let mut rng = Rng::with_seed(seed() ^ (damage as u64) << 8 ^ set.line as u64);
    for time in 0..times {
        let broken = damage.done_to(&bytes, &mut rng);
        let place = dir.join(time.to_string());
        fs::create_dir(&place)?;
        // Servers start slowly, so start only one for each kind and version.
        one(set, damage, &remains, &broken, &place, time == 0)
            .with_context(|| format!("{} {} time {time}", set.line, damage.name()))?;
        fs::remove_dir_all(&place)?;
    }
    Ok(())
}

fn one(
    set: &Dataset,
    damage: Damage,
    remains: &Remains<'_>,
    broken: &[u8],
    dir: &Path,
    boots: bool,
) -> Result<()> {
    let path = dir.join("broken.db");
    fs::write(&path, broken)?;
    let bytes = remains.bytes;
    let wanted = untouched(bytes, broken);
    let flags = RestoreFlags::single(dir.join("data"), &free_url()?);
    let (ran, said) = salvage(&path, &flags, &[])?;
    if ran.code == Some(2) {
        ensure!(wanted.is_empty(), "{} records are there: {ran}", wanted.len());
        return Ok(());
    }
    let db = flags.data_dir.join("member/snap/db");
    peers::bbolt_check(&db)?;
    let out = fs::read(&db)?;
    let (before, after) = (records(bytes), records(&out));
    let lost =
        wanted.iter().find(|(key, value)| after.get(*key).map(|is| &is.value) != Some(*value));
    ensure!(lost.is_none(), "record {:02x?} is left behind: {ran}", lost.map(|lost| lost.0));
    verbatim(&before, &after, broken)?;
    let doubtful = doubtful(&said)?;
    let (was, is) = (live(bytes), live(&out));
    for (key, revision) in &is {
        ensure!(
            was.get(key) == Some(revision) && is_same(&before, &after, *revision)
                || doubtful.contains(key),
            "key {} at {revision}, which was {:?}, is not doubtful: {ran}",
            key.escape_ascii(),
            was.get(key)
        );
    }
    ensure!(
        said["keys"]["live"] == is.len() && said["keys"]["doubtful"] == doubtful.len(),
        "{ran}"
    );
    let whole = said["whole"] == true;
    ensure!(ran.code == Some(i32::from(!whole)), "exit code against the report: {ran}");
    ensure!(!whole || is.len() == was.len() && after.len() == before.len(), "called whole: {ran}");
    note(damage, &before, &after, &was, &is, doubtful.len(), remains.limit(broken, &is));
    if boots {
        serves_exactly(set, &flags, &out)?;
    }
    Ok(())
}

/// Checks that everything that was recovered is in the file byte for byte.
fn verbatim(
    before: &BTreeMap<Vec<u8>, Lives>,
    after: &BTreeMap<Vec<u8>, Lives>,
    broken: &[u8],
) -> Result<()> {
    for (key, is) in after {
        if before.get(key).is_some_and(|was| was.value == is.value) {
            continue;
        }
        let len = key.len() + is.value.len();
        let stands = broken.windows(len).any(|at| at.starts_with(key) && at.ends_with(&is.value));
        ensure!(stands, "record {key:02x?} stands nowhere in the file");
    }
    Ok(())
}

/// Checks that a real server serves exactly the saved keys.
fn serves_exactly(set: &Dataset, flags: &RestoreFlags, out: &[u8]) -> Result<()> {
    let expected: BTreeSet<(String, i64)> =
        live(out).into_iter().map(|(name, revision)| (key(&name), revision.main)).collect();
    let member = Member::start(boot::spec(set.line, flags))?;
    // Authentication was enabled and disabled during the load, so it may be enabled in the result.
    let db = Db::from_bytes(out, Limits::default())?;
    let gateway = boot::gateway(&member, auth::enabled(&Store::new(db))?)?;
    let (_, served) = keys_at(&gateway, 0)?;
    let served: BTreeSet<_> = served.into_iter().map(|kv| (kv.key, kv.mod_revision)).collect();
    ensure!(served == expected, "served {} keys, saved {}", served.len(), expected.len());
    let put = serde_json::json!({"key": key(b"after-salvage"), "value": key(b"written")});
    gateway.call("kv/put", &put)?;
    member.sigterm()?;
    Ok(())
}

/// Number of records, unchanged keys and doubtful keys in all files with this kind of damage.
#[derive(Clone, Copy, Default)]
struct Share {
    files: usize,
    records: (usize, usize),
    keys: (usize, usize),
    doubtful: usize,
    /// Records that were recovered byte for byte.
    exact: usize,
    limit: Limit,
}

fn note<V: PartialEq>(
    damage: Damage,
    before: &BTreeMap<Vec<u8>, Lives>,
    after: &BTreeMap<Vec<u8>, Lives>,
    was: &BTreeMap<Vec<u8>, V>,
    is: &BTreeMap<Vec<u8>, V>,
    doubtful: usize,
    limit: Limit,
) {
    static SHARES: Mutex<BTreeMap<Damage, Share>> = Mutex::new(BTreeMap::new());
    let Ok(mut shares) = SHARES.lock() else { return };
    let share = shares.entry(damage).or_default();
    share.files += 1;
    share.records.0 += before.keys().filter(|key| after.contains_key(*key)).count();
    share.records.1 += before.len();
    share.keys.0 += was.iter().filter(|(key, value)| is.get(*key) == Some(*value)).count();
    share.keys.1 += was.len();
    share.doubtful += doubtful;
    let exact =
        before.iter().filter(|(key, was)| after.get(*key).is_some_and(|is| is.value == was.value));
    share.exact += exact.count();
    share.limit += limit;
    let percent = |of: usize, all: usize| 100.0 * of as f64 / all.max(1) as f64;
    eprintln!(
        "conformance: recovered: {} after {} files: records {:.2} %, keys {:.2} %, doubtful {:.2} %; \
         exact records {:.2} % of {:.2} % that remain, wrong keys {:.2} %, unprovable {:.2} %",
        damage.name(),
        share.files,
        percent(share.records.0, share.records.1),
        percent(share.keys.0, share.keys.1),
        percent(share.doubtful, share.keys.1),
        percent(share.exact, share.records.1),
        percent(share.limit.records, share.records.1),
        percent(share.limit.wrong, share.keys.1),
        percent(share.limit.unprovable, share.keys.1)
    );
}
