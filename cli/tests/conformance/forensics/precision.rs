//! Measures precision and recall of `salvage` and `carve` on members whose every write is known.
//!
//! Guards against a wrong key without a mark, a live record that is offered as an old one, and a wrong record in the
//! tier `certain`. `benches/scripts.md` explains the terms.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::bolt::Db;
use etcdsnap_engine::limits::Limits;
use etcdsnap_engine::schema::{RecordKey, Revision};
use fastrand::Rng;
use serde_json::{Value, json};

use crate::{
    forensics::{
        carved::carve,
        remains::{Remains, used},
        salvaged::doubtful,
    },
    support::{
        broken::{Damage, live, records},
        dataset::seed,
        gateway::{bytes as unbase64, int, key, text},
        ours,
        peers::{Line, Needs},
        recorder::{Writes, record},
        scores::Scores,
        server::{Member, Spec, free_url},
        suite::{Suite, is_long},
    },
};

const STATES: &[&str] = &["live", "superseded", "deleted", "compacted"];
const FIGURES: &[&str] = &["precision", "recall", "limit"];

pub fn trials(suite: &mut Suite) {
    suite.add("recovery::precision_and_recall", Needs::lines(&Line::ALL), measure);
    suite.add(
        "recovery::a_key_is_doubtful_if_its_change_depends_on_a_lost_key",
        Needs::lines(&[Line::V36]),
        wrong_branch,
    );
}

/// The results for all files.
struct Results {
    salvage: Scores,
    keys: Scores,
    carve: Scores,
    tiers: Scores,
    /// Broken promises: how often, and the first case.
    broken: BTreeMap<&'static str, (usize, String)>,
}

fn measure(dir: &Path) -> Result<()> {
    let keys = &["wrong", "unprovable", "doubtful", "right with WAL", "doubtful with WAL"];
    let tiers = &["certain", "inferred", "unknown"];
    let mut results = Results {
        salvage: Scores::new("`salvage` by state", STATES, FIGURES),
        keys: Scores::new("Keys after `salvage`", keys, &["share"]),
        carve: Scores::new("`carve` by state", STATES, FIGURES),
        tiers: Scores::new("`carve` by tier", tiers, &["share", "precision"]),
        broken: BTreeMap::new(),
    };
    let (requests, times) = if is_long() { (2400, 25) } else { (400, 1) };
    for line in Line::ALL {
        let (data, seed) = (dir.join(line.tag()), seed() ^ line as u64);
        let writes = record(line, &data, seed, requests)?;
        let db = data.join("member/snap/db");
        let mut bytes = fs::read(&db)?;
        let size = Db::from_bytes(&bytes, Limits::default())?.size_bytes();
        bytes.truncate(used(&bytes).max(usize::try_from(size)?));
        let truth = Truth::new(&writes, &bytes)?;
        let mut rng = Rng::with_seed(seed);
        let damages = Damage::ALL.into_iter().flat_map(|it| (0..times).map(move |n| (Some(it), n)));
        for (damage, time) in std::iter::once((None, 0)).chain(damages) {
            let broken = damage.map_or_else(|| bytes.clone(), |it| it.done_to(&bytes, &mut rng));
            fs::write(&db, &broken)?;
            let row = damage.map_or("none", Damage::name);
            let (left, name) = (truth.remains.within(&broken), format!("{line} {row} {time}"));
            let mut case =
                Case { truth: &truth, broken: &broken, left, row, name, results: &mut results };
            case.salvage(&db, dir)?;
            case.carve(&db)?;
            if time < 5 && (is_long() || damage == Some(Damage::Truncated)) {
                case.salvage_with_log(&data, dir)?;
            }
        }
    }
    for scores in [&results.salvage, &results.keys, &results.carve, &results.tiers] {
        eprintln!("\n{}", scores.table());
    }
    ensure!(results.broken.is_empty(), "{:#?}", results.broken);
    Ok(())
}

/// What is known about a member before the damage.
struct Truth<'a> {
    writes: &'a Writes,
    remains: Remains<'a>,
    /// The state of each write as of the db's last commit. Later writes are not listed.
    states: BTreeMap<RecordKey, &'static str>,
}

impl<'a> Truth<'a> {
    fn new(writes: &'a Writes, bytes: &'a [u8]) -> Result<Self> {
        let stored = writes.iter().map(|(key, write)| (key.encode(), write.message.clone()));
        let remains = Remains::of(bytes, stored)?;
        ensure!(remains.history.is_subset(&remains.within(bytes)), "the recorder is wrong");
        let last = *remains.history.last().context("no records")?;
        Ok(Self { writes, remains, states: states(writes, |key| *key <= last) })
    }

    /// Returns whether a write has this state. A compacted one is also superseded or deleted.
    fn has(&self, key: RecordKey, state: &str) -> bool {
        match self.states.get(&key) {
            Some(_) if state == "compacted" => !self.remains.history.contains(&key),
            own => *own.unwrap_or(&"uncommitted") == state,
        }
    }
}

/// Returns the states of the writes in a history that only has the `wanted` ones.
fn states(
    writes: &Writes,
    wanted: impl Fn(&RecordKey) -> bool,
) -> BTreeMap<RecordKey, &'static str> {
    let mut newest = BTreeMap::new();
    let states =
        writes.iter().rev().filter(|(key, _)| wanted(key)).map(|(key, write)| {
            match *newest.entry(&write.key).or_insert(key) {
                newest if newest.tombstone => (*key, "deleted"),
                newest if newest == key => (*key, "live"),
                _ => (*key, "superseded"),
            }
        });
    states.collect()
}

/// The result of a salvage; empty if it found nothing.
#[derive(Default)]
struct Saved {
    /// The records, and whether each has the bytes that were written.
    records: BTreeMap<RecordKey, bool>,
    keys: BTreeMap<Vec<u8>, Revision>,
    doubtful: BTreeSet<Vec<u8>>,
}

impl Saved {
    fn of(path: &Path, dir: &Path, writes: &Writes, more: &[&str]) -> Result<Self> {
        let out = dir.join("saved.db");
        let flags = ["salvage", "-w", "json", "--output", out.to_str().context("no text")?];
        let ran = ours::etcdsnap(&ours::words(&flags, path, more))?;
        if ran.code == Some(2) {
            ensure!(ran.stderr_text().contains("no etcd data"), "{ran}");
            return Ok(Self::default());
        }
        let (bytes, said) = (fs::read(&out)?, serde_json::from_slice(&ran.stdout)?);
        let mut saved = Self { keys: live(&bytes), doubtful: doubtful(&said)?, ..Self::default() };
        for (key, record) in records(&bytes) {
            let key = RecordKey::parse(&key)?;
            saved
                .records
                .insert(key, writes.get(&key).is_some_and(|it| it.message == record.value));
        }
        Ok(saved)
    }

    fn is_exact(&self, key: RecordKey) -> bool {
        self.records.get(&key) == Some(&true)
    }
}

/// One damaged file.
struct Case<'a> {
    truth: &'a Truth<'a>,
    broken: &'a [u8],
    /// The writes of which the file has a complete copy.
    left: BTreeSet<RecordKey>,
    row: &'static str,
    name: String,
    results: &'a mut Results,
}

impl Case<'_> {
    fn promise(&mut self, promise: &'static str, holds: bool, key: RecordKey) {
        if !holds {
            let first = (0, format!("{}: {}", self.name, key.revision));
            self.results.broken.entry(promise).or_insert(first).0 += 1;
        }
    }

    /// Checks the marks of `saved`. Returns how many of its keys are right, and how many it should have.
    fn right_keys(&mut self, saved: &Saved, states: &BTreeMap<RecordKey, &str>) -> (usize, usize) {
        let mut right = 0;
        for (name, &revision) in &saved.keys {
            let key = RecordKey { revision, tombstone: false };
            let is_right = saved.is_exact(key) && states.get(&key) == Some(&"live");
            self.promise("a wrong key is doubtful", is_right || saved.doubtful.contains(name), key);
            right += usize::from(is_right);
        }
        (right, states.values().filter(|state| **state == "live").count())
    }

    fn salvage(&mut self, db: &Path, dir: &Path) -> Result<()> {
        let Self { truth, row, .. } = *self;
        let saved = Saved::of(db, dir, truth.writes, &[ours::NO_WAL])?;
        let claims = states(truth.writes, |key| saved.records.contains_key(key));
        for (&key, &is_exact) in &saved.records {
            let claim = claims.get(&key).context("a record that no client wrote")?;
            self.results.salvage.count(row, claim, "precision", is_exact && truth.has(key, claim));
        }
        for (&key, state) in &truth.states {
            let state = if truth.has(key, "compacted") { "compacted" } else { state };
            self.results.salvage.count(row, state, "recall", saved.is_exact(key));
            self.results.salvage.count(row, state, "limit", self.left.contains(&key));
        }
        let (_, all) = self.right_keys(&saved, &truth.states);
        let limit = truth.remains.limit(self.broken, &saved.keys);
        self.results.keys.add(row, "wrong", "share", (limit.wrong, all));
        self.results.keys.add(row, "unprovable", "share", (limit.unprovable, all));
        self.results.keys.add(row, "doubtful", "share", (saved.doubtful.len(), all));
        Ok(())
    }

    fn salvage_with_log(&mut self, data: &Path, dir: &Path) -> Result<()> {
        let saved = Saved::of(data, dir, self.truth.writes, &[])?;
        let (right, all) = self.right_keys(&saved, &states(self.truth.writes, |_| true));
        self.results.keys.add(self.row, "right with WAL", "share", (right, all));
        self.results.keys.add(self.row, "doubtful with WAL", "share", (saved.doubtful.len(), all));
        Ok(())
    }

    fn carve(&mut self, db: &Path) -> Result<()> {
        let Self { truth, row, .. } = *self;
        let mut found = BTreeSet::new();
        for record in carve(db, &[])? {
            found.extend(self.carved(&record)?);
        }
        // `carve` leaves out what other commands can read.
        let db = Db::from_bytes(self.broken, Limits::default()).ok();
        let tree = db.and_then(|db| db.root().bucket(b"key").ok().flatten());
        for &key in truth.states.keys() {
            if tree.is_some_and(|tree| matches!(tree.get(&key.encode()), Ok(Some(_)))) {
                continue;
            }
            let (is_found, is_left) = (found.contains(&key), self.left.contains(&key));
            self.promise(
                "all is carved from a sound file",
                row != "none" || is_found == is_left,
                key,
            );
            for state in STATES.iter().filter(|state| truth.has(key, state)) {
                self.results.carve.count(row, state, "recall", is_found);
                self.results.carve.count(row, state, "limit", is_left);
            }
        }
        Ok(())
    }

    /// Judges a carved record. Returns its revision if it is complete and as it was written.
    fn carved(&mut self, record: &Value) -> Result<Option<RecordKey>> {
        let Self { truth, row, .. } = *self;
        let revision = Revision { main: int(&record["revision"])?, sub: int(&record["sub"])? };
        let key = RecordKey { revision, tombstone: record["deletion"] == true };
        let name = unbase64(&text(&record["keyBase64"]))?;
        let value = unbase64(&text(&record["valueBase64"]))?;
        let write = truth.writes.get(&key).filter(|write| write.key == name);
        let is_exact = write.is_some_and(|write| write.value == value);
        let is_part =
            record["complete"] == false && write.is_some_and(|it| it.value.starts_with(&value));
        let (state, tier) = (text(&record["state"]), text(&record["tier"]));
        let is_right = (is_exact || is_part) && (state == "unknown" || truth.has(key, &state));
        let may_be_live = state == "live" || state == "unknown";
        self.promise(
            "a live record is not called old",
            may_be_live || !truth.has(key, "live"),
            key,
        );
        self.promise(
            "the key of a deleted record does not exist",
            state != "deleted" || truth.has(key, "deleted"),
            key,
        );
        self.promise("a certain record is right", tier != "certain" || is_right && is_exact, key);
        self.promise(
            "a sound file has every state",
            row != "none" || tier != "unknown" && is_right,
            key,
        );
        self.results.carve.count(row, &state, "precision", is_right);
        self.results.tiers.count(row, &tier, "precision", is_right);
        for column in ["certain", "inferred", "unknown"] {
            self.results.tiers.count(row, column, "share", column == tier);
        }
        Ok(is_exact.then_some(key))
    }
}

/// The WAL has a transaction that changes `target` if `guard` exists, and the db has lost `guard`.
fn wrong_branch(dir: &Path) -> Result<()> {
    let data = dir.join("data");
    let member = Member::start(Spec::single(Line::V36, &data, &free_url()?))?;
    let others = (0..20).map(|number| format!("other-{number}"));
    for name in ["guard".to_owned()].into_iter().chain(others).chain(["target".to_owned()]) {
        let put = json!({"key": key(name.as_bytes()), "value": key(&[b'v'; 900])});
        member.gateway().call("kv/put", &put)?;
    }
    let (spec, db) = (member.sigterm()?, data.join("member/snap/db"));
    let mut bytes = fs::read(&db)?;
    let member = Member::start(spec)?;
    let exists = json!({"key": key(b"guard"), "target": "VERSION", "version": "1"});
    let put = json!({"request_put": {"key": key(b"target"), "value": key(b"new")}});
    let answer =
        member.gateway().call("kv/txn", &json!({"compare": [exists], "success": [put]}))?;
    ensure!(answer["succeeded"] == true, "{answer}");
    member.sigterm()?;
    let end = used(&bytes);
    let pages = bytes[..end].chunks_mut(4096);
    pages.filter(|page| page.windows(5).any(|at| at == b"guard")).for_each(|page| page.fill(0));
    fs::write(&db, bytes)?;
    // With this flag, the WAL does not replace the db, as if its first segments were gone.
    let saved = Saved::of(&data, dir, &Writes::new(), &["--include-freed"])?;
    ensure!(saved.doubtful == [b"target".to_vec()].into(), "doubtful: {:?}", saved.doubtful);
    Ok(())
}
