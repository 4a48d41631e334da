//! Members that have applied the same entries hold different data. Guards against advice that leaves such a member in its
//! cluster or replaces another one, and against calling lag, a restore or another cluster a divergence.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::ward::{Node, Ward, eventually};
use crate::support::{
    gateway::{int, key, list, text},
    peers::{Line, Needs},
    suite::Suite,
};

const ALL_DIRS: &str = "etcdsnap doctor DATA-DIR OTHER-DATA-DIRS";
const ALL_SNAPSHOTS: &str = "etcdsnap doctor m0.db m1.db m2.db";

/// How the first member goes wrong.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// It skips three entries, so that later conditional writes fail on it.
    Skips,
    /// It applies three entries twice, so that it has the highest revision.
    Repeats,
    /// Two of its values change, and its revision stays right.
    Values,
}

type Test = fn(&Path, Line) -> Result<()>;

pub fn trials(suite: &mut Suite) {
    let tests: [(&str, Line, Test); 6] = [
        ("its_backup_is_marked_and_prunes_nothing", Line::V35, nightly),
        ("a_running_member_that_skipped_entries_is_replaced", Line::V34, skipped),
        ("snapshots_lead_to_a_leader_with_a_higher_revision", Line::V37, repeated),
        ("two_of_five_voters_are_no_quorum", Line::V35, five),
        ("of_two_members_none_is_chosen", Line::V36, two),
        ("lag_a_restore_and_another_cluster_are_no_divergence", Line::V36, harmless),
    ];
    for (name, usual, test) in tests {
        for line in Line::swept(&[usual]) {
            let name = format!("diverged::{name}::{}", line.tag());
            suite.add(name, Needs::lines(&[line]), move |dir| test(dir, line));
        }
    }
}

fn skipped(dir: &Path, line: Line) -> Result<()> {
    let mut ward = diverged(dir, line, 3, Fault::Skips)?;
    update(&ward, "late", 40)?;
    ensure!(save(&ward, 0)?.contains("has diverged from a quorum"));
    ensure!(save(&ward, 1)?.contains("a quorum agrees with"));

    let said = ward.json(ALL_DIRS)?;
    ensure!(said["nextStep"] == "save the data of m0, then replace m0", "{said:#}");
    ensure!(!said.to_string().contains("endpoint health"), "{said:#}");
    // A learner can be promoted several seconds before it serves clients.
    ensure!(commands(&said, "endpoint status --write-out=json && break") == 1, "{said:#}");
    let said = ward.json("etcdsnap doctor ../m0 ../m1")?;
    ensure!(commands(&said, "snapshot save") == 3, "{said:#}");
    ensure!(commands(&said, "member remove") == 0, "{said:#}");

    // The first member refuses this compaction, because it lacks the revision.
    let revision = status(&ward.nodes[1])?.0;
    let compaction = json!({"revision": revision, "physical": true});
    ward.nodes[1].gateway().call("kv/compaction", &compaction)?;
    for rounds in [0, 200] {
        update(&ward, "later", rounds)?;
        (0..3).try_for_each(|number| save(&ward, number).map(drop))?;
        blames(&ward.json(ALL_SNAPSHOTS)?, "m0.db")?;
        chooses_none(&ward.json("etcdsnap doctor m0.db m1.db")?)?;
    }

    ward.follow(ALL_DIRS)?;
    ward.sh("test -s m0-i*.db && test -d ../m0.damaged")?;
    agree(&ward)
}

fn nightly(dir: &Path, line: Line) -> Result<()> {
    let ward = diverged(dir, line, 3, Fault::Skips)?;
    update(&ward, "late", 40)?;
    let save = |number: usize, words: &str, code: i32| {
        let url = &ward.nodes[number].client_url;
        let ran =
            ward.output(&format!("etcdsnap save --dial-timeout 20s --endpoints {url} {words}"))?;
        ensure!(ran.code == Some(code), "{ran}");
        Ok(ran.stderr_text())
    };
    let is_stale = |input: &str| {
        Ok::<_, anyhow::Error>(
            ward.output(&format!("etcdsnap verify {input} --max-age 26h"))?.code == Some(1),
        )
    };

    ward.sh("mkdir shelf named")?;
    save(1, "named/last.db", 0)?;
    let url = &ward.nodes[1].client_url;
    ward.sh(&format!(
        "cp named/last.db good.db; SOURCE_DATE_EPOCH=$(date -d '2 days ago' +%s) etcdsnap save --endpoints {url} shelf/"
    ))?;

    ensure!(save(0, "shelf/ --keep-last 1", 1)?.contains("a quorum contradicts"));
    ward.sh("test $(ls shelf | wc -l) = 2 && test -s shelf/*.diverged.db.zst")?;
    ensure!(is_stale("shelf")?);
    ward.sh("etcdsnap prune shelf --keep-last 1; test $(ls shelf | wc -l) = 2")?;

    ensure!(save(0, "named/last.db", 1)?.contains("is kept as"));
    ward.sh("cmp good.db named/last.kept-r*.db")?;
    ensure!(is_stale("named/last.db")?);
    Ok(())
}

fn repeated(dir: &Path, line: Line) -> Result<()> {
    let mut ward = diverged(dir, line, 3, Fault::Repeats)?;
    let own = ward.nodes[0].gateway().call("maintenance/status", &json!({}))?;
    let transfer = json!({"targetID": own["header"]["member_id"]});
    eventually(|| {
        let mut answers = ward.nodes.iter();
        answers
            .find_map(|node| node.gateway().call("maintenance/transfer-leadership", &transfer).ok())
            .context("no leader")
    })?;
    for number in [1, 0, 2] {
        put(&ward, &format!("between{number}-"), 5)?;
        let warned = save(&ward, number)?;
        ensure!(warned.contains("sender-diverged"), "{warned}");
    }
    let all = Vec::from_iter(ward.nodes.iter().map(|node| node.client_url.as_str())).join(",");
    let saved = ward.json(&format!("etcdsnap save --any --endpoints {all} any.db"))?;
    ensure!(saved["memberName"] != "m0", "{saved:#}");

    blames(&ward.json(ALL_SNAPSHOTS)?, "m0.db")?;
    chooses_none(&ward.json("etcdsnap doctor m0.db m2.db")?)?;
    // These names do not say which member to remove.
    ward.sh("cp m0.db a.db && cp m1.db b.db && cp m2.db c.db")?;
    let said = ward.json("etcdsnap doctor a.db b.db c.db")?;
    blames(&said, "a.db")?;
    ensure!(commands(&said, "member remove") == 0, "{said:#}");

    ward.follow(ALL_SNAPSHOTS)?;
    agree(&ward)
}

fn five(dir: &Path, line: Line) -> Result<()> {
    let mut ward = diverged(dir, line, 5, Fault::Values)?;
    (0..4).try_for_each(|number| save(&ward, number).map(drop))?;
    chooses_none(&ward.json(ALL_SNAPSHOTS)?)?;
    blames(&ward.json(&format!("{ALL_SNAPSHOTS} m3.db"))?, "m0.db")?;
    ward.nodes.iter_mut().try_for_each(Node::stop)?;
    ward.follow(ALL_DIRS)?;
    agree(&ward)
}

fn two(dir: &Path, line: Line) -> Result<()> {
    let mut ward = diverged(dir, line, 2, Fault::Skips)?;
    ensure!(save(&ward, 0)?.contains("no quorum to confirm"));
    save(&ward, 1)?;
    chooses_none(&ward.json("etcdsnap doctor m0.db m1.db")?)?;
    ward.follow(ALL_DIRS)?;
    ward.sh("test -s m0-i*.db && test -s m1-i*.db && test ! -e ../m0.damaged")
}

fn harmless(dir: &Path, line: Line) -> Result<()> {
    let mut ward = Ward::new(dir, line, 3, &[])?;
    let is_quiet = |ward: &Ward, inputs: &str| -> Result<()> {
        let said = ward.json(&format!("etcdsnap doctor {inputs}"))?;
        let findings = list(&said["findings"]);
        ensure!(findings.iter().all(|it| it["code"] != "content-differs"), "{said:#}");
        ensure!(!text(&said["summary"]).contains("diverged"), "{said:#}");
        Ok(())
    };
    for number in 0..3 {
        put(&ward, &format!("between{number}-"), 3)?;
        let warned = save(&ward, number)?;
        ensure!(!warned.contains("diverged"), "{warned}");
    }
    // Exits with 0.
    ward.sh(&format!("{ALL_SNAPSHOTS} BACKUP"))?;
    ward.sh("etcdsnap save m2.db --rev 30 cut.db && etcdsnap doctor m2.db cut.db")?;
    ward.nodes[0].stop()?;
    put(&ward, "missed", 10)?;
    is_quiet(&ward, "DATA-DIR OTHER-DATA-DIRS")?;

    // The restore and the new cluster have the old member ids, and reach the old raft index.
    let index = status(&ward.nodes[2])?.1;
    save(&ward, 2)?;
    ward.sh("mv m2.db old.db")?;
    for (name, is_restored) in [("restored", true), ("other", false)] {
        for node in &mut ward.nodes {
            node.server = None;
            std::fs::remove_dir_all(&node.spec.data_dir)?;
        }
        for Node { spec, .. } in ward.nodes.iter().filter(|_| is_restored) {
            ward.sh(&format!(
                "etcdsnap restore BACKUP --data-dir {} --name {} --initial-cluster {} --initial-advertise-peer-urls {} \
                 --initial-cluster-token conformance",
                spec.data_dir.display(), spec.name, spec.initial_cluster, spec.peer_url
            ))?;
        }
        ward.nodes.iter_mut().try_for_each(Node::start)?;
        put(&ward, name, 1)?;
        put(&ward, name, index - status(&ward.nodes[2])?.1)?;
        save(&ward, 2)?;
        is_quiet(&ward, "old.db m2.db")?;
        is_quiet(&ward, "BACKUP m2.db")?;
    }
    Ok(())
}

/// Starts a cluster whose first member has this fault.
fn diverged(dir: &Path, line: Line, size: usize, fault: Fault) -> Result<Ward> {
    let mut ward = Ward::new(dir, line, size, &[])?;
    update(&ward, "early", 20)?;
    put(&ward, "last", 3)?;
    ward.nodes[0].stop()?;
    let path = ward.nodes[0].spec.data_dir.join("member/snap/db");
    let mut db = std::fs::read(&path)?;
    match fault {
        Fault::Skips => move_index(&mut db, 3)?,
        Fault::Repeats => move_index(&mut db, -3)?,
        Fault::Values => {
            for value in [b"value07", b"value08"] {
                ends_of(&db, value).into_iter().for_each(|end| db[end] = b'y');
            }
        }
    }
    std::fs::write(&path, db)?;
    // A single member of two cannot write.
    if size == 2 {
        ward.nodes[0].start()?;
    }
    update(&ward, "missed", 4)?;
    if size > 2 {
        ward.nodes[0].start()?;
    }
    put(&ward, "back", 1)?;
    Ok(ward)
}

/// Moves the consistent index in a db by so many entries, as bugs of etcd have done.
fn move_index(db: &mut [u8], entries: i64) -> Result<()> {
    let places = ends_of(db, b"consistent_index");
    let newest = places.iter().map(|at| db[*at..*at + 8].to_vec()).max().context("no index")?;
    let moved = i64::from_be_bytes(newest.as_slice().try_into()?) + entries;
    for at in places {
        if db[at..at + 8] == newest {
            db[at..at + 8].copy_from_slice(&moved.to_be_bytes());
        }
    }
    Ok(())
}

/// The offset after each occurrence of `word`.
fn ends_of(bytes: &[u8], word: &[u8]) -> Vec<usize> {
    let found = bytes.windows(word.len()).enumerate().filter(|(_, window)| *window == word);
    found.map(|(start, _)| start + word.len()).collect()
}

/// Writes `count` new keys through the last member, and waits for all members.
fn put(ward: &Ward, prefix: &str, count: i64) -> Result<()> {
    let gateway = ward.nodes[ward.nodes.len() - 1].gateway();
    for number in 0..count {
        let name = key(format!("{prefix}{number}").as_bytes());
        eventually(|| gateway.call("kv/put", &json!({"key": name, "value": name})))?;
    }
    catch_up(ward)
}

/// Updates ten keys in turn, each on the condition that it is unchanged, as an API server does.
fn update(ward: &Ward, prefix: &str, count: usize) -> Result<()> {
    let gateway = ward.nodes[ward.nodes.len() - 1].gateway();
    for number in 0..count {
        let name = key(format!("/locks/{}", number % 10).as_bytes());
        let value = key(format!("{prefix}{number}").as_bytes());
        eventually(|| {
            let old = gateway.call("kv/range", &json!({"key": name}))?;
            let revision = int(&old["kvs"][0]["mod_revision"])?;
            let compare =
                json!({"key": name, "target": "MOD", "result": "EQUAL", "mod_revision": revision});
            let put = json!({"requestPut": {"key": name, "value": value}});
            gateway.call("kv/txn", &json!({"compare": [compare], "success": [put]}))
        })?;
    }
    catch_up(ward)
}

/// A linearizable read waits until its member has applied every committed entry.
fn catch_up(ward: &Ward) -> Result<()> {
    for node in ward.nodes.iter().filter(|node| node.server.is_some()) {
        eventually(|| node.gateway().call("kv/range", &json!({"key": key(b"none")})))?;
    }
    Ok(())
}

/// The revision and the applied index of a member.
fn status(node: &Node) -> Result<(i64, i64)> {
    let status = node.gateway().call("maintenance/status", &json!({}))?;
    Ok((int(&status["header"]["revision"])?, int(&status["raftAppliedIndex"])?))
}

/// Saves the snapshot of a member under its name, and returns the warnings. None of them may speak of lag.
fn save(ward: &Ward, number: usize) -> Result<String> {
    let url = &ward.nodes[number].client_url;
    let ran =
        ward.output(&format!("etcdsnap save --dial-timeout 20s --endpoints {url} m{number}.db"))?;
    let warnings = ran.stderr_text();
    let code = i32::from(warnings.contains("has diverged from a quorum"));
    ensure!(ran.code == Some(code) && !warnings.contains("sender-behind"), "{ran}");
    Ok(warnings)
}

/// The number of steps whose command contains `words`.
fn commands(said: &Value, words: &str) -> usize {
    list(&said["next"]).iter().filter(|step| text(&step["command"]).contains(words)).count()
}

fn blames(said: &Value, path: &str) -> Result<()> {
    let mut messages = list(&said["findings"]).iter().map(|finding| text(&finding["message"]));
    ensure!(messages.any(|message| message.contains(&format!("{path} is wrong"))), "{said:#}");
    ensure!(text(&said["summary"]).contains("diverged"), "{said:#}");
    ensure!(said["recoverFrom"].as_str().is_some_and(|chosen| chosen != path), "{said:#}");
    ensure!(!said["findings"].to_string().contains("different clusters"), "{said:#}");
    Ok(())
}

fn chooses_none(said: &Value) -> Result<()> {
    ensure!(text(&said["summary"]).contains("diverged"), "{said:#}");
    ensure!(said["recoverFrom"].is_null() && commands(said, "member remove") == 0, "{said:#}");
    ensure!(commands(said, "snapshot save") >= 2, "{said:#}");
    Ok(())
}

/// Checks that all members are voters, have every acknowledged write, and serve the same keys at the same revision.
fn agree(ward: &Ward) -> Result<()> {
    ward.is_well()?;
    update(ward, "after", 10)?;
    let mut served = Vec::new();
    for node in &ward.nodes {
        let all = json!({"key": key(b"\0"), "range_end": key(b"\0")});
        let answer = node.gateway().call("kv/range", &all)?;
        served.push((answer["header"]["revision"].clone(), answer["kvs"].clone()));
    }
    ensure!(served.iter().all(|one| *one == served[0]), "the members still differ");
    Ok(())
}
